"""Limits on how many disks and voters the simulator may take away from a cluster.

A cluster cannot make progress without a majority of its voters. The simulator may therefore require
progress only if a majority of the voters keep their disks. This must hold for every voter set that
any server considers active, and for every voter set that may come next.

A corrupted disk counts as lost immediately. The affected server keeps running, voting and taking
part in voter changes, but it cannot restart.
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
        """Whether the run lasts long enough for a leader to replace or evict unresponsive
        voters.
        """
        self._lost: list[NodeId] = []
        """Ids of servers whose disks were lost."""
        self._removed: list[NodeId] = []
        """Servers whose removal from the voters was requested. It may take effect much later."""

    # --- fault phase --------------------------------------------------------------------------

    def may_lose(self, server: SimServer, *, rots: bool = False) -> bool:
        """Return whether the fault budget allows the server to lose its disk.

        If `rots` is true, the disk would be corrupted now and lost when the server next starts.
        """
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
        """Return whether the simulator may ask the cluster to remove this server from the voters.

        Removal is unsafe in two cases. First, suppose that one of three voters has a corrupted
        disk. Removing another voter could make the corrupted server the only voter, and its next
        crash would stop the cluster. Second, a leader may not have noticed yet that a server lost
        its disk. The leader could then promote that server to replace the removed voter.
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
        """Return whether most voters would still be healthy after removals and evictions.

        This assumes the worst case, in which the voter set shrinks as far as possible and keeps
        every unhealthy server.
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
        """Return whether wiping this server's disk could lead to the creation of a second cluster.

        Uninitialized servers create a cluster once they have found the expected number of servers.
        The ids of wiped servers count toward that number, because peers remember old ids for a
        while.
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
        """Return how many of these voters will remain after all pending removals.

        Return 0 if all of them are being removed. Another server then replaces the last voter.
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
        """Choose the servers that recover when fault injection ends.

        The result is the smallest possible quorum if that is safe. Otherwise it is every server
        with an intact disk.

        The remaining servers must never be able to form a majority, because they may look healthy
        for long enough to be promoted. A voter that lost its disk counts as faulty until it is
        replaced. Pending removals matter too: five voters may shrink to three, and two of those
        three may have stalled disks.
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
