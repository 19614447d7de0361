"""The cost of one election, added up from the servers' traces (`server/election_trace.py`)."""

from collections.abc import Sequence

from attrs import frozen

from distinv.core.events import LogMessage

_NOMINATORS = {
    "plugin": "the plugin",
    "watchdog": "the core's fallback (the watchdog)",
    "handover": "a handover",
}


@frozen
class ElectionReport:
    """One election, from the first suspicion until a server has won.

    Attributes:
        leader: Name of the winner.
        nominated_by: "plugin", "watchdog" for the core's fallback, or "handover" if a leader or a
            candidate chose the winner.
        duration_us: Length of the election, without the time needed to notice a failure.
        plugin_messages: Number of messages and nominations sent, including lost ones.
        vote_messages: Number of the core's requests and responses for pre-votes and votes.
    """

    leader: str
    nominated_by: str
    duration_us: int
    plugin_messages: int
    vote_messages: int

    def __str__(self) -> str:
        return (
            f"{self.leader} won in {self.duration_us / 1_000:.1f} ms, nominated by "
            f"{_NOMINATORS[self.nominated_by]}: {self.plugin_messages} plugin messages, "
            f"{self.vote_messages} vote messages"
        )


def time_ns(step: LogMessage) -> int:
    assert step.election_ns is not None, "the line is not a step of an election"
    return step.election_ns


def summarize(leader: str, victory: LogMessage, steps: Sequence[LogMessage]) -> ElectionReport:
    """Add up all steps of an election. `victory` is the one in which `leader` knows it has won."""
    return ElectionReport(
        leader=leader,
        nominated_by=victory.nominated_by,
        duration_us=(time_ns(victory) - min(map(time_ns, steps))) // 1_000,
        plugin_messages=sum(step.plugin_messages for step in steps),
        vote_messages=sum(step.vote_messages for step in steps),
    )
