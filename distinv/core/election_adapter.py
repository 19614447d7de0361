"""Adapter between an election plugin and the core, which limits the harm that a plugin can do.

The adapter logs the plugin's errors, validates its nominees, and rate-limits its messages and
nominations. After a random time without a leader, the core's watchdog starts a campaign
independently of these limits, so no plugin can keep a cluster leaderless.
"""

from collections.abc import Callable, Iterable, Sequence

from distinv._util.plugin_errors.missing_results import required_result
from distinv.config import Timing
from distinv.core.events import Effect, LogMessage, Send
from distinv.core.late_nominations import LateNominations
from distinv.election.api import Election, ElectionAction, Nominate, SendElection
from distinv.entry import Ballot, NodeId
from distinv.wire.messages import ElectionMessage, NominateHint

_ACTIONS_MAX = 64
"""Maximum number of actions per call. A well-behaved election needs one per member."""

_SENDS_MAX = 64
"""Maximum number of messages per heartbeat interval.

Without this limit, an election that sends several messages for each message it receives would flood
the network and drown out the leader's heartbeats.
"""

_CALLS_PER_GAP = 10
"""Maximum number of `on_deadline` calls per heartbeat interval, so that a plugin whose deadline is
always due cannot keep the server busy.
"""


class ElectionAdapter:
    """Calls the election plugin and carries out the actions that the plugin returns."""

    def __init__(self, label: str, election: Election, self_id: NodeId, timing: Timing) -> None:
        self.label = label
        self.election = election
        self._self_id = self_id
        self._gap_us = timing.heartbeat_us
        self.members: tuple[NodeId, ...] = ()
        """The voters that the plugin was last told about."""
        self._next_nomination = 0
        self._not_before = 0
        """Earliest time of the next `on_deadline` call, whatever deadline the plugin requests."""
        self._timing = timing
        self.lateness = LateNominations(label, timing)
        self.failure = ""
        """The latest error of the current plugin, if it has had one."""
        self._last_error = ""
        """The last plugin error that was logged."""
        self._last_error_at = -timing.alarm_us
        self._deadline_error: Exception | None = None
        """An error from `deadline`, which cannot log. The next event logs it."""
        self._sends_left = _SENDS_MAX
        self._sends_until = 0
        self._out: list[Effect] = []
        self.nominated: str | None = None
        """Reason for a nomination of this node that has not been handled yet, or None."""
        self.was_called = False
        """Whether there may be effects or a nomination that the node has not collected yet."""

    def replace(self, label: str, election: Election, now: int) -> None:
        """Continue with another plugin, and tell it who the voters are."""
        self._log_deadline_error(now)
        self.label, self.election, self.failure = label, election, ""
        self.lateness = LateNominations(label, self._timing)
        self.on_members(self.members, now)

    def take_effects(self) -> list[Effect]:
        out, self._out = self._out, []
        return out

    def deadline(self) -> int | None:
        try:
            return self._due()
        except Exception as error:  # A plugin can raise anything.
            self._deadline_error = error
            return None

    def _due(self) -> int | None:
        due = self.election.deadline()
        if due is None:
            return None
        if not isinstance(due, int):
            raise TypeError(f"deadline() returned {due!r}, which is neither an int nor None")
        return due if due > self._not_before else self._not_before

    def on_suspect(self, leader: NodeId | None, now: int) -> None:
        if leader is not None:
            # Lift the rate limit: nominations made while the leader was reachable had no effect.
            self._next_nomination = now
        self.lateness.on_suspect(leader, now)
        self._call("on_suspect", lambda: self.election.on_suspect(leader, now), now)

    def on_message(self, source: NodeId, message: ElectionMessage, now: int) -> None:
        if message.label == self.label and source in self.members:
            self._call(
                "on_message", lambda: self.election.on_message(source, message.body, now), now
            )

    def on_leader(
        self, leader: NodeId, ballot: Ballot, now: int, *, by_own_watchdog: bool = False
    ) -> None:
        if warning := self.lateness.on_leader(ballot, now, by_own_watchdog=by_own_watchdog):
            self._out.append(LogMessage("warning", warning))
        self._call("on_leader", lambda: self.election.on_leader(leader, ballot, now), now)

    def on_members(self, voters: Sequence[NodeId], now: int) -> None:
        self.members = tuple(voters)
        self._call("on_members", lambda: self.election.on_members(self.members, now), now)

    def on_deadline(self, now: int) -> None:
        self._log_deadline_error(now)
        try:
            due = self._due()
        except Exception as error:  # A plugin can raise anything.
            self._log_error(error, now)
            return
        if due is not None and due <= now:
            self._not_before = now + self._gap_us // _CALLS_PER_GAP
            self._call("on_deadline", lambda: self.election.on_deadline(now), now)

    def _call(self, method: str, call: Callable[[], Iterable[ElectionAction]], now: int) -> None:
        self._log_deadline_error(now)
        self.was_called = True
        try:
            actions = required_result("election", method, call())
            for count, action in enumerate(actions):
                if count >= _ACTIONS_MAX:
                    raise ValueError(
                        f"more than {_ACTIONS_MAX} actions in one call; dropping the rest"
                    )
                self._act(action, now)
        except Exception as error:  # A plugin can raise anything.
            self._log_error(error, now)

    def _log_deadline_error(self, now: int) -> None:
        if self._deadline_error is not None:
            self._log_error(self._deadline_error, now)
            self._deadline_error = None

    def _log_error(self, error: Exception, now: int) -> None:
        """Log a plugin error at a limited rate, since a bug usually recurs on every call."""
        self.was_called = True
        text = self.failure = f"election {self.label!r} failed: {error!r}"
        timing = self._timing
        gap_us = timing.alarm_us if text == self._last_error else timing.notice_us
        if now - self._last_error_at >= gap_us:
            self._last_error, self._last_error_at = text, now
            self._out.append(LogMessage("error", text, error))

    def _act(self, action: ElectionAction, now: int) -> None:
        if not _is_valid(action):
            wanted = "SendElection(to: int, body: bytes) or Nominate(node: int)"
            self._log_error(TypeError(f"{action!r:.200} is not an action: return {wanted}"), now)
        elif isinstance(action, SendElection):
            if now >= self._sends_until:
                self._sends_until = now + self._gap_us
                self._sends_left = _SENDS_MAX
            if action.to in self.members and self._sends_left:
                self._sends_left -= 1
                self.lateness.on_action(action.to)
                self._out.append(Send(action.to, ElectionMessage(self.label, action.body)))
        elif action.node in self.members and now >= self._next_nomination:
            self._next_nomination = now + self._gap_us
            self.lateness.on_action(action.node)
            if action.node == self._self_id:
                self.nominated = f"the {self.label!r} election nominates this server"
            else:
                self._out.append(Send(action.node, NominateHint(self.label)))


def _is_valid(action: ElectionAction) -> bool:
    if isinstance(action, SendElection):
        return isinstance(action.to, int) and isinstance(action.body, bytes)
    return isinstance(action, Nominate) and isinstance(action.node, int)
