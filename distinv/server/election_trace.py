"""Debug log lines for the messages of an election, including the quorum's vote.

The trace only watches the node's effects, so it works with any election plugin and cannot change a
decision. A server without a trace runs none of this code.

Lines are logged at the end of a turn, when a peer may already have answered. Each line therefore
carries the time of its step, by which the logs of the servers on one machine can be merged. The
lines also count the messages, so that nobody has to parse their text.
"""

from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from distinv.core.events import LeaderChanged, LogMessage, Send
from distinv.core.node import Node
from distinv.entry import NodeId
from distinv.wire.messages import (
    ElectionMessage,
    NominateHint,
    Prepare,
    PrepareRejected,
    PreVote,
    PreVoteReply,
    Promise,
)

LINES_MAX = 100
"""Number of lines between two changes of the leader. Without a quorum, elections never end."""
_DESCRIPTION_CHARS_MAX = 80
_PLUGIN_MESSAGES = (ElectionMessage, NominateHint)
_VOTE_MESSAGES = (PreVote, PreVoteReply, Prepare, Promise, PrepareRejected)
_TRACED = frozenset(_PLUGIN_MESSAGES + _VOTE_MESSAGES)
_NO_MESSAGES = LogMessage("debug", "")

_Handlers = dict[type, Callable[[Any, int], None]]


class ElectionTrace:
    """Adds to `lines`, the log of the current turn, and passes each effect on to `handlers`."""

    def __init__(
        self,
        node: Node,
        lines: list[LogMessage],
        handlers: _Handlers,
        clock_ns: Callable[[], int],
        *,
        is_limited: bool = True,
    ) -> None:
        self._lines_max = LINES_MAX if is_limited else None
        self._omitted = _NO_MESSAGES
        """Counts the messages beyond the limit, which the line with the result then reports."""
        self._node = node
        self._lines = lines
        self._handlers = handlers
        self._clock_ns = clock_ns
        self._leader: NodeId | None = None
        """The leader according to the effects so far. The node is already at its step's end."""
        self._line_count = 0
        self._last_line: LogMessage | None = None
        self._last_description = ""
        self._has_logged_error = False

    def handlers(self) -> _Handlers:
        """Return the effect handlers that replace the given ones."""
        return {
            **self._handlers,
            Send: self._on_send,
            LogMessage: self._on_log_message,
            LeaderChanged: self._on_leader_changed,
        }

    def _on_leader_changed(self, effect: LeaderChanged, now: int) -> None:
        if effect.leader != self._leader:
            self._leader = effect.leader
            self._line_count = 0
            if effect.leader is not None:
                self._log_result(effect.leader)
            self._omitted = _NO_MESSAGES
        self._handlers[LeaderChanged](effect, now)

    def _log_result(self, leader: NodeId) -> None:
        node = self._node
        line = replace(
            self._line(f"knows that {node.name_of(leader)} has won"),
            ends_election=True,
            plugin_messages=self._omitted.plugin_messages,
            vote_messages=self._omitted.vote_messages,
            nominated_by=node.campaigns.nominated_by if leader == node.self_id else "",
        )
        self._lines.append(line)

    def _on_log_message(self, effect: LogMessage, now: int) -> None:
        """Add the time to the node's own lines, from its suspicion until it has a leader again."""
        if self._node.leader is None or self._leader is None:
            effect = replace(effect, election_ns=self._clock_ns())
        self._handlers[LogMessage](effect, now)

    def _on_send(self, effect: Send, now: int) -> None:
        if type(effect.message) in _TRACED:
            self._log_send(effect.message, self._node.name_of(effect.to))
        self._handlers[Send](effect, now)

    def _log_send(self, message: object, receiver: str) -> None:
        """Log a message. One that goes to several servers takes a single line."""
        if self._line_count == self._lines_max:
            self._omitted = _counted(self._omitted, message)
            return
        description = self._describe(message)
        lines = self._lines
        # The last line can gain a receiver only if the driver has not taken it yet, and nothing
        # else has been logged since.
        if lines and lines[-1] is self._last_line and description == self._last_description:
            previous = lines.pop()
            line = replace(previous, text=f"{previous.text}, {receiver}")
        else:
            line = self._line(f"sends {description} to {receiver}")
            self._line_count += 1
        line = _counted(line, message)
        lines.append(line)
        self._last_line = line
        self._last_description = description
        if self._line_count == self._lines_max:
            lines.append(self._line("omitting further election messages until the leader changes"))

    def _log_error(self, error: Exception) -> None:
        if not self._has_logged_error:
            self._has_logged_error = True
            self._lines.append(LogMessage("debug", "describe_message() failed", error))

    def _line(self, text: str) -> LogMessage:
        return LogMessage("debug", text, election_ns=self._clock_ns())

    def _describe(self, message: object) -> str:
        """Return a message in words, or "" if it is not part of an election."""
        match message:
            case ElectionMessage():
                election = self._node.running_election()
                if message.label != self._node.election_adapter.label:
                    election = None  # A switch has replaced the plugin that wrote the message.
                return describe_body(election, message.body, self._node.name_of, self._log_error)
            case NominateHint():
                return "a nomination"
            case PreVote():
                return "a pre-vote request"
            case PreVoteReply(granted=True):
                return "its pre-vote"
            case PreVoteReply():
                return "a refusal (it still has a leader)"
            case Prepare():
                return f"a vote request for term {message.ballot.term}"
            case Promise():
                return f"its vote for term {message.ballot.term}"
            case PrepareRejected():
                return f"a refusal of term {message.ballot.term}"
        return ""


def _counted(line: LogMessage, message: object) -> LogMessage:
    if isinstance(message, _PLUGIN_MESSAGES):
        return replace(line, plugin_messages=line.plugin_messages + 1)
    return replace(line, vote_messages=line.vote_messages + 1)


def describe_body(
    election: Any,
    body: bytes,
    name_of: Callable[[NodeId], str],
    on_error: Callable[[Exception], None] = lambda error: None,
) -> str:
    """Return an election plugin's description of its message, or else the bytes."""
    description = None
    try:
        if hasattr(election, "describe_message"):
            description = election.describe_message(body, name_of)
    except Exception as error:  # A plugin can raise anything.
        on_error(error)
    if not (isinstance(description, str) and description and description.isprintable()):
        description = repr(body)
    if len(description) > _DESCRIPTION_CHARS_MAX:
        return description[:_DESCRIPTION_CHARS_MAX] + "..."
    return description
