"""Limits on how many disks and voters the simulator may take away from a cluster.

A cluster needs a majority of its voters to make progress, so a majority must keep their disks. This
rule applies to every voter set that is in use or may be used next.

A damaged journal counts as lost, because its server may have to rejoin under a new id.
"""

from __future__ import annotations

from collections.abc import Sequence

from distinv.config import Limits
from distinv.core.bootstrap import odd_voters
from distinv.core.leader import Leader
from distinv.core.quorum import majority
from distinv.entry import NodeId
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.settings import PlanSettings


class FaultBudget:
    """Tracks a run's voters and their disks, and decides which further faults are allowed."""

    def __init__(self, plan: PlanSettings, servers: Sequence[SimServer], limits: Limits) -> None:
        self._plan = plan
        self._servers = servers
        self._limits = limits
        self._wiped: list[NodeId] = []
        """Ids of servers whose disks were wiped."""
        self._removed: list[NodeId] = []
        """Voters whose removal has been requested, and may still be pending."""
        self._demoted: list[NodeId] = []
        """Servers whose removal has ever been requested."""

    @property
    def _lost(self) -> list[NodeId]:
        """The ids that will never take part again."""
        return [*self._wiped, *[node for each in self._servers for node in each.lost_ids]]

    # --- fault phase --------------------------------------------------------------------------

    def may_lose(self, server: SimServer, *, rots: bool = False) -> bool:
        """Return whether the fault budget allows the server to lose its disk.

        Pass `rots=True` if the disk will be corrupted instead of wiped.
        """
        sets = self.sets()
        if not sets or not server.disk.last_index:
            return False
        if rots and self.might_form_second_cluster(server):
            return False
        others = [each.disk for each in self._servers if each is not server]
        if not any(disk.last_index and not disk.rotten for disk in others):
            return False  # Only this server knows that the bootstrap has succeeded.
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

    def may_damage(self, server: SimServer) -> bool:
        """Allow damage to a store if enough intact ones remain to outvote and repair it."""
        known = () if server.engine is None else server.engine.servers()
        voting = sum(each.votes or self._plan.shared_log for each in known)
        if any(len(voters) == 1 for voters in self.sets()):
            return False
        bad = [each for each in self._servers if each is server or each.is_spoiled]
        return voting >= 3 and len(bad) <= voting - majority(voting)

    def may_remove(self, server: SimServer) -> bool:
        """Return whether it is safe to remove this server from the voters.

        Removal is unsafe if it could leave a server with a corrupted disk as the only voter. It is
        also unsafe while the leader is unaware that some server has lost its disk, because the
        leader could promote that server to fill the vacancy.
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
        """Return whether a majority of the voters would still be healthy after the voter set
        shrinks.

        Assume the worst case, in which the set shrinks as far as it can and loses its healthy
        voters first.
        """
        eligible = {
            node for node in lost if node not in self._lost or self._considered_reachable([node])
        }
        for voters in self.sets():
            stay = [voter for voter in voters if voter not in removed]
            count = odd_voters(max(1, len(stay)), self._limits.voters_max)
            if self._plan.evicts:
                count = min(count, self._limits.voters_min)
            elsewhere = eligible - set(voters)  # These look healthy and may still be promoted.
            # Removals happen one at a time, so the first new set may still contain servers whose
            # removal is pending.
            kept = voters if len(voters) - len(stay) > 1 else stay
            if _count_in(kept, lost) + len(elsewhere) > count - majority(count):
                return False
        return True

    def might_form_second_cluster(self, server: SimServer) -> bool:
        """Return whether wiping this server's disk could create a second cluster.

        Servers with empty disks create a new cluster once they have discovered enough server ids. A
        wiped server gets a new id while its peers still remember the old id, so it can count twice
        toward that threshold.
        """
        uninitialized = [
            each
            for each in self._servers
            if each is server or each.disk.rotten or not each.disk.last_index
        ]
        remembered = len(self._lost) + 1 if len(uninitialized) > 1 else 0
        return len(uninitialized) + remembered >= min(
            self._plan.expect(each.number) for each in uninitialized
        )

    def lose(self, server: SimServer) -> None:
        """Wipe the server's disk, and record its id as lost."""
        self._wiped.append(server.node_id)
        server.lose_disk()

    def change_vote(self, server: SimServer, *, votes: bool) -> None:
        """Record a request to add the server to the voters or to remove it."""
        if votes:
            self._removed = [node for node in self._removed if node != server.node_id]
        else:
            self._removed.append(server.node_id)
            self._demoted.append(server.node_id)

    def was_demoted(self, server: SimServer) -> bool:
        """Return whether the server may be staying without a vote at the operator's request."""
        return server.node_id in self._demoted

    def _left_after_removals(self, voters: Sequence[NodeId]) -> int:
        """Return how many of these voters will remain after all pending removals."""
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

        Normally only the smallest possible quorum recovers, and the other servers stay faulty. If
        there is a risk that faulty servers become a majority of the voters, every server with an
        intact disk recovers instead.

        The risk arises if faulty servers look healthy for long enough to be promoted, or if pending
        removals shrink the voter set. A voter that lost its disk counts as faulty until it is
        replaced.
        """
        if self._plan.heal_all:
            return list(self._servers)
        intact = [server for server in self._servers if not server.disk.rotten]
        sets = self.sets()
        ids = {server.node_id for server in self._servers}
        lost_ids = {voter for voters in sets for voter in voters} - ids
        lost_ids.update(self._rotten())  # These servers may return under new ids.
        most = odd_voters(len(self._servers) + len(lost_ids), self._limits.voters_max)
        fewest = min([self._left_after_removals(voters) for voters in sets], default=0)
        broken = most - majority(most)
        if self._plan.evicts or not fewest or broken >= majority(fewest):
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
