"""Divides the traced steps of a run into elections.

An election ends when a server wins. It begins with the first step since any server last led, or
earlier if the winner had already lost its leader then, as in a partition.
"""

from distinv.core.events import LogMessage
from distinv.testing.election_report import ElectionReport, summarize


class Elections:
    def __init__(self) -> None:
        self.reports: list[ElectionReport] = []
        self._steps: list[LogMessage] = []
        self._steps_with_leader = 0
        """Number of the steps that were taken before a leader's latest turn."""
        self._first_step_of: dict[str, int] = {}
        """For each server without a leader, the position of its first step since it had one."""

    def on_leading(self) -> None:
        self._steps_with_leader = len(self._steps)

    def on_step(self, server: str, step: LogMessage, *, has_leader: bool) -> ElectionReport | None:
        """Record a step. Return the election's report if the server has won."""
        position = len(self._steps)
        self._steps.append(step)
        if step.nominated_by:
            first = min(self._first_step_of.get(server, position), self._steps_with_leader)
            self.reports.append(summarize(server, step, self._steps[first:]))
            self._steps = []
            self._steps_with_leader = 0
            self._first_step_of = {}
            return self.reports[-1]
        if step.ends_election:
            self._first_step_of.pop(server, None)
        elif not has_leader:
            self._first_step_of.setdefault(server, position)
        return None
