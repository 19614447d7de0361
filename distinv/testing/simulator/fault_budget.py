"""The fault budget: limits on disk loss and vote removal that keep the liveness check fair.

A cluster cannot make progress without a majority of its voters. The simulator can therefore require
progress only if a majority keeps its disks, both in every voter set that some server considers
active and in every set that may follow. A corrupted disk counts as lost from the moment of
corruption: its server keeps running, voting and taking part in reconfigurations, but cannot
restart.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from distinv.core.bootstrap import odd_voters
from distinv.core.leader import Leader
from distinv.core.quorum import majority
from distinv.entry import NodeId

if TYPE_CHECKING:
    from distinv.config import Limits
    from distinv.testing.simulator.plan import Plan
    from distinv.testing.simulator.servers import SimServer


class FaultBudget:
    """Tracks a run's voters and their disks, and decides which further faults are allowed."""

    def __init__(
        self, plan: Plan, servers: Sequence[SimServer], limits: Limits, *, evicts: bool
    ) -> None:
        self._plan = plan
        self._servers = servers
        self._limits = limits
        self._evicts = evicts
        """Whether the run is long enough for leaders to replace or evict silent voters."""
        self._lost: list[NodeId] = []
        """Ids of servers whose disks were lost."""
        self._removed: list[NodeId] = []
        """Servers whose removal from the voters was requested. It may take effect much later."""

    # --- fault phase --------------------------------------------------------------------------

    def may_lose(self, server: SimServer, *, rots: bool = False) -> bool:
        """Return whether the server may lose its disk, now or (with `rots`) at its next start."""
        sets = self.sets()
        if not sets or not server.disk.last_index:
            return False
        votes = any(server.node_id in voters for voters in sets)
        if not votes and any(_count_in(voters, self._removed) for voters in sets):
            return False  # This learner is about to replace a removed voter.
        rotten = self._rotten()
        lost = [*self._lost, *rotten, server.node_id]
        most = odd_voters(self._plan.servers, self._limits.voters_max)
        if len({*rotten, server.node_id}) > most - majority(most):
            return False  # A server with undetected corruption may still be promoted.
        if (rots or rotten) and not self._may_shrink(lost, self._removed):
            return False
        return all(
            _count_in(voters, lost) <= len(voters) - majority(len(voters)) for voters in sets
        )

    def may_remove(self, server: SimServer) -> bool:
        """Return whether the server's removal from the voters may be requested.

        If one of three voters has a corrupted disk, removing another could leave the corrupted one
        as the only voter, and its next crash would stop the cluster. Removal is also unsafe while a
        leader still considers a server with a lost disk reachable, because that server could be
        promoted as the replacement.
        """
        if self._considered_reachable(self._lost):
            return False
        rotten = self._rotten()
        return not rotten or self._may_shrink(
            [*self._lost, *rotten], [*self._removed, server.node_id]
        )

    def _considered_reachable(self, nodes: Sequence[NodeId]) -> bool:
        """Return whether any leader considers one of these nodes reachable."""
        roles = [server.engine.node.role for server in self._servers if server.engine is not None]
        return any(
            node in role.peers and role.reaches(node)
            for role in roles
            if isinstance(role, Leader)
            for node in nodes
        )

    def _may_shrink(self, lost: Sequence[NodeId], removed: Sequence[NodeId]) -> bool:
        """Return whether a majority stays healthy if removals and evictions shrink the voter set.

        This assumes the worst case: the smallest possible set, containing every unhealthy server.
        """
        eligible = {
            node for node in lost if node not in self._lost or self._considered_reachable([node])
        }
        for voters in self.sets():
            stay = [voter for voter in voters if voter not in removed]
            count = odd_voters(max(1, len(stay)), self._limits.voters_max)
            if self._evicts:
                count = min(count, self._limits.voters_min)
            elsewhere = eligible - set(voters)  # These look healthy and may still be promoted.
            # Removals happen one at a time, so the first new set may still contain servers whose
            # removal is pending.
            kept = voters if len(voters) - len(stay) > 1 else stay
            if _count_in(kept, lost) + len(elsewhere) > count - majority(count):
                return False
        return True

    def might_form_second_cluster(self, server: SimServer) -> bool:
        """Return whether wiping this disk could let uninitialized servers form a second cluster.

        That happens if there are as many uninitialized servers as they expect for a bootstrap. They
        remember old ids for a while, so those ids count too.
        """
        uninitialized = [
            each for each in self._servers if each is server or not each.disk.last_index
        ]
        remembered = len(self._lost) + 1 if len(uninitialized) > 1 else 0
        return len(uninitialized) + remembered >= min(
            self._plan.expect(each.number) for each in uninitialized
        )

    def lose(self, server: SimServer) -> None:
        """Wipe the server's disk, and record its id as lost."""
        self._lost.append(server.node_id)
        server.lose_disk()

    def change_vote(self, server: SimServer, *, votes: bool) -> None:
        """Record a request to add the server to the voters or to remove it."""
        if votes:
            self._removed = [node for node in self._removed if node != server.node_id]
        else:
            self._removed.append(server.node_id)

    def _left_after_removals(self, voters: Sequence[NodeId]) -> int:
        """Return how many of these voters remain once all pending removals are done.

        The result is 0 if all are removed, in which case another server replaces the last voter.
        """
        stay = [voter for voter in voters if voter not in self._removed]
        return odd_voters(len(stay), self._limits.voters_max) if stay else 0

    def _rotten(self) -> list[NodeId]:
        return [each.node_id for each in self._servers if each.disk.rotten]

    def sets(self) -> list[tuple[NodeId, ...]]:
        """Return the voter sets that any server may consider active, now or after a restart."""
        return list(dict.fromkeys(each for server in self._servers for each in server.voter_sets()))

    # --- liveness phase -----------------------------------------------------------------------

    def choose_quorum(self) -> list[SimServer]:
        """Choose the servers to heal: a minimal quorum if that is safe, else all with intact disks.

        Servers that stay faulty may look healthy for long enough to be promoted, so they must never
        be able to form a majority. The ids of lost disks count as faulty voters until they are
        replaced. Pending removals matter too: five voters may shrink to three, two of which may
        have just had their disks stall.
        """
        intact = [server for server in self._servers if not server.disk.rotten]
        sets = self.sets()
        ids = {server.node_id for server in self._servers}
        lost_ids = {voter for voters in sets for voter in voters} - ids
        most = odd_voters(len(self._servers) + len(lost_ids), self._limits.voters_max)
        fewest = min([self._left_after_removals(voters) for voters in sets], default=0)
        broken = most - majority(most)
        if self._plan.heal_all or self._evicts or not fewest or broken >= majority(fewest):
            return intact  # A cluster that is not bootstrapped yet also ends up here.

        def needed(voters: tuple[NodeId, ...]) -> int:
            return majority(max(most, len(voters)))

        chosen: list[SimServer] = []
        for number in self._plan.quorum:
            server = self._servers[number] if number < len(self._servers) else None
            if server not in intact or server is None or not server.disk.last_index:
                continue
            chosen_ids = [each.node_id for each in chosen]
            missing = [voters for voters in sets if _count_in(voters, chosen_ids) < needed(voters)]
            if any(server.node_id in voters for voters in missing):
                chosen.append(server)
        chosen_ids = [each.node_id for each in chosen]
        enough = all(_count_in(voters, chosen_ids) >= needed(voters) for voters in sets)
        return chosen if enough else intact


def _count_in(voters: Sequence[NodeId], nodes: Sequence[NodeId]) -> int:
    return len([voter for voter in voters if voter in nodes])
