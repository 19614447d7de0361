"""The condition of the other servers' stores, as their reports describe it.

Every server sends a `StoreReport` at regular intervals. `repair.py` bases its decisions on a survey
of these reports.
"""

from attrs import frozen

from distinv.entry import NodeId
from distinv.wire.messages import ServerInfo, StoreReport


@frozen
class Survey:
    """The other servers and their reports, at one moment."""

    servers: dict[NodeId, ServerInfo]
    """All other servers of the cluster, including the unreachable ones."""
    last_reports: dict[NodeId, StoreReport]
    """The last report of each server that has ever sent one, however old it is."""
    recent_reports: dict[NodeId, StoreReport]
    """The last reports of the servers that are still reporting."""
    has_voters: bool
    """Whether the log has a voter set. A shared log has none, and all of its servers are equal."""

    def running(self) -> list[NodeId]:
        return [peer for peer, server in self.servers.items() if server.role != "unreachable"]

    def suspects(self) -> dict[NodeId, bool]:
        """Return the servers that last reported a bad store, and whether each has withdrawn."""
        return {
            peer: report.withdrawn for peer, report in self.last_reports.items() if report.suspect
        }

    def intact(self) -> list[NodeId]:
        """Return the reporting servers whose stores are neither empty nor suspect."""
        return [
            peer
            for peer, report in self.recent_reports.items()
            if report.applied > 0 and not report.suspect
        ]

    def majority(self) -> int:
        """Return the number of equal states that outvote another state.

        The number is at least two, because one server's word is no better than another's.
        """
        comparable = [peer for peer in self.servers if self._is_comparable(peer)]
        servers_with_self = len(comparable) + self._undiscovered() + 1
        return max(2, servers_with_self // 2 + 1)

    def _undiscovered(self) -> int:
        """Return the number of running relays that another relay knows, and this one does not.

        Without them, a relay that has just started could take a minority for a majority.
        """
        most = max((report.relays for report in self.recent_reports.values()), default=0)
        return max(0, most - len(self.servers))

    def _is_comparable(self, peer: NodeId) -> bool:
        """Return whether a server is expected to take part in the comparison of states."""
        report = self.recent_reports.get(peer)
        if report is not None:
            # An abstaining server needs a snapshot first. A disputed store is not copied, so
            # waiting for that server would deadlock.
            return not report.abstains
        server = self.servers[peer]
        if server.role != "unreachable":
            return True
        # The leader still lists a learner or a former voter that has stopped, perhaps permanently.
        return server.votes or not self.has_voters

    def can_take_over(self, peer: NodeId) -> bool:
        """Return whether a server could accept the commands of this server's clients."""
        if self.has_voters and not self.servers[peer].votes:
            return False  # A learner cannot lead.
        report = self.recent_reports.get(peer)
        return report is None or not report.withdrawn

    def is_anyone_silent(self) -> bool:
        return len(self.recent_reports) < len(self.servers)

    def is_comparison_incomplete(self) -> bool:
        """Return whether a server that is expected to compare its state sends no reports."""
        silent = [peer for peer in self.servers if peer not in self.recent_reports]
        return any(self._is_comparable(peer) for peer in silent)

    def is_majority_silent(self) -> bool:
        """Return whether more than half of all servers, including this one, send no reports."""
        silent = len(self.servers) - len(self.recent_reports)
        return 2 * silent > len(self.servers) + 1

    def needing_snapshot(self, base: int) -> set[NodeId]:
        """Return the servers that cannot apply a log that is compacted up to the index `base`."""
        behind = set()
        for peer, report in self.last_reports.items():
            # A server whose store lags needs no snapshot if its own log reaches the base.
            stored_index = max(report.applied, self.servers[peer].index)
            if stored_index < base:
                behind.add(peer)
        if base > 0:
            # A server with an empty store would need the log from its first entry.
            for peer, report in self.recent_reports.items():
                if report.applied == 0:
                    behind.add(peer)
        return behind
