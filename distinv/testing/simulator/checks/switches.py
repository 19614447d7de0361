"""The checks of `distinv switch`: requests against the switches in the committed log.

A retried request may enter the log twice, and a switch does not name its request. A committed
switch is therefore accepted if any request with the same names could have caused it.
"""

from bisect import bisect
from collections.abc import Iterable

from attrs import define

from distinv.errors import DistinvError, InvalidRequest, Unavailable
from distinv.wire.batch import PluginSwitch

BUILT_IN = frozenset({"", "bully", "ring", "fanout", "group"})
"""The names that every server knows. An empty name keeps the current plugin."""


def describe(switch: PluginSwitch) -> str:
    names = (("election", switch.election), ("multicast", switch.multicast))
    return "switch to " + " and ".join(f"the {kind} {name}" for kind, name in names if name)


@define(eq=False)
class SwitchCall:
    """A client's request for a switch."""

    client: str
    switch: PluginSwitch
    after: int
    """Index of the last committed entry when the call began."""
    blocked: bool
    """Whether a server that lacks the plugin has been a voter ever since the call began."""
    ended: bool = False
    error: DistinvError | None = None

    @property
    def names(self) -> set[str]:
        return {self.switch.election, self.switch.multicast}

    @property
    def rejected(self) -> bool:
        """Whether the last attempt was rejected. An earlier one may have taken effect."""
        return isinstance(self.error, InvalidRequest) or "was rejected" in str(self.error)

    @property
    def failed(self) -> bool:
        """Whether the client was told that the switch has not happened."""
        return isinstance(self.error, InvalidRequest | Unavailable)


class Switches:
    """All requested and all committed switches of a run. A violation raises `AssertionError`."""

    def __init__(self, lacking: str, *, shared_log: bool) -> None:
        """`lacking` is the name of the server that has only the built-in plugins."""
        self._lacking = lacking
        self._shared_log = shared_log
        self._lacking_votes: bool | None = None
        """Whether that server is in the last committed voter set, or None if there is no set."""
        self.calls: list[SwitchCall] = []
        self.succeeded_at: int | None = None
        """The virtual time at which a client last learned that its switch had succeeded."""
        self.committed: list[tuple[int, PluginSwitch]] = []
        """Each committed switch, with the index of its entry."""
        self._choices: list[tuple[str, str]] = [("", "")]
        """The selected election and multicast at first, and after each committed switch."""
        self._causes: list[list[SwitchCall]] = []
        """For each committed switch, the requests that could have caused it."""

    def chosen_at(self, index: int) -> tuple[str, str]:
        """Return the election and the multicast that the log selects up to an index, or ""."""
        return self._choices[bisect(self.committed, index, key=lambda each: each[0])]

    def begin(self, client: str, switch: PluginSwitch, after: int) -> SwitchCall:
        call = SwitchCall(client, switch, after, blocked=False)
        call.blocked = self._lacking_votes is not False and not call.names <= BUILT_IN
        self.calls.append(call)
        return call

    def on_voters(self, names: Iterable[str]) -> None:
        self._lacking_votes = self._lacking in names
        for call in self.calls:
            call.blocked &= self._lacking_votes

    def on_committed(self, index: int, switch: PluginSwitch) -> None:
        """Check that a switch was possible, and that it was requested."""
        what = f"entry {index} contains a {describe(switch)}"
        calls = [call for call in self.calls if call.switch == switch]
        assert calls, f"{what}, which no client requested"
        assert not self._shared_log, f"{what}, although the cluster uses a shared log"
        assert "missing" not in calls[0].names, f"{what}, which no server has"
        assert "broken" not in calls[0].names, f"{what}, which no server can create"
        election, multicast = self._choices[-1]
        # Selecting the current plugin again is harmless, even if a silent voter lacks it.
        if (({switch.election} - {election}) | ({switch.multicast} - {multicast})) - BUILT_IN:
            calls = [call for call in calls if not call.blocked]
            assert calls, f"{what}, which the voter {self._lacking} lacks"
        self._choices.append((switch.election or election, switch.multicast or multicast))
        self.committed.append((index, switch))
        self._causes.append(calls)
        self._check_causes()

    def on_ended(
        self, call: SwitchCall, error: DistinvError | None, *, revoked: bool = False
    ) -> None:
        """Check the result that a client received. `revoked` means that it has lost its access."""
        call.ended, call.error = True, error
        what = f"the {describe(call.switch)} of {call.client}"
        if error is None:
            found = any(at > call.after and each == call.switch for at, each in self.committed)
            assert found, f"{what} was acknowledged, but is not in any committed log entry"
        elif call.rejected and not (revoked and "was revoked" in str(error)):
            assert self._may_reject(call, str(error)), f"{what} was wrongly rejected: {error}"
        self._check_causes()

    def _may_reject(self, call: SwitchCall, reason: str) -> bool:
        if self._shared_log or call.names & {"missing", "broken"}:
            return True
        return not call.names <= BUILT_IN and ("cannot reach" in reason or self._lacking in reason)

    def _check_causes(self) -> None:
        for (index, switch), calls in zip(self.committed, self._causes):
            assert not all(call.failed for call in calls), (
                f"the {describe(switch)} took effect at entry {index}, although "
                f"{calls[-1].client} was told that it had failed: {calls[-1].error!r}"
            )

    def rewind(self, index: int) -> None:
        """Discard the switches after `index`, because the cluster was restored from a backup."""
        kept = bisect(self.committed, index, key=lambda each: each[0])
        del self.committed[kept:], self._causes[kept:], self._choices[kept + 1 :]
        self.on_voters(())  # A restore can change the voters without an entry.
        for call in self.calls:
            call.after = min(call.after, index)
