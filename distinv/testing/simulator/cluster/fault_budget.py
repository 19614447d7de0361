"""Limits on how many disks and voters the simulator may take away from a cluster.

A cluster needs a majority of its voters to make progress, so a majority must keep their disks. This
rule applies to every voter set that is in use or may be used next.

A damaged journal counts as lost, because its server may have to rejoin under a new id.
"""

from collections.abc import Sequence

from distinv.config import Limits
from distinv.core.bootstrap import odd_voters
from distinv.core.leader import Leader
from distinv.core.quorum import majority
from distinv.entry import NodeId
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.settings import PlanSettings

type VoterIds = tuple[NodeId, ...]


class FaultBudget:
    """Tracks a run's voters and their disks, and decides which further faults are allowed."""

    def __init__(self, plan: PlanSettings, servers: Sequence[SimServer], limits: Limits) -> None:
        self._plan = plan
        self._servers = servers
        self._limits = limits
        self._wiped: list[NodeId] = []
        """Ids of servers whose disks were wiped."""
        self.forgotten_ids: list[NodeId] = []
        """The ids that only a wiped disk knew, so that no server can name them as its own."""
        self._removed: list[NodeId] = []
        """Voters whose removal has been requested, and may still be pending."""
        self._demoted: list[NodeId] = []
        """Servers whose removal has ever been requested."""

    @property
    def _lost(self) -> list[NodeId]:
        """The ids that will never take part again."""
        given_up = [node for server in self._servers for node in server.lost_ids]
        return [*self._wiped, *given_up]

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
        if not any(_has_intact_log(other) for other in self._servers if other is not server):
            return False  # Only this server knows that the bootstrap has succeeded.
        if self._may_replace_voter(server, sets):
            return False
        return self._keeps_majority_without(server, sets, rots=rots)

    def _may_replace_voter(self, server: SimServer, sets: Sequence[VoterIds]) -> bool:
        """Return whether a server is a learner that may be about to replace a removed voter."""
        if any(server.node_id in voters for voters in sets):
            return False
        return any(_count_in(voters, self._removed) for voters in sets)

    def _keeps_majority_without(
        self, server: SimServer, sets: Sequence[VoterIds], *, rots: bool
    ) -> bool:
        """Return whether every present and future voter set can spare this server's disk too."""
        rotten = self._rotten()
        most_voters = odd_voters(self._plan.servers, self._limits.voters_max)
        if len({*rotten, server.node_id}) > _spare(most_voters):
            return False  # A server with undetected corruption may still be promoted.
        lost = [*self._lost, *rotten, server.node_id]
        if (rots or rotten) and not self._may_shrink(lost, self._removed):
            return False
        return all(_count_in(voters, lost) <= _spare(len(voters)) for voters in sets)

    def may_damage(self, server: SimServer) -> bool:
        """Allow damage to a store if enough intact ones remain to outvote and repair it."""
        if server.engine is None:
            return False
        known = server.engine.servers()
        if self._plan.shared_log:  # Relays have no votes, and all of them compare their stores.
            voting = len(known)
        else:
            voting = len([peer for peer in known if peer.votes])
        if voting < 3 or any(len(voters) == 1 for voters in self.sets()):
            return False
        spoiled = [other for other in self._servers if other is server or other.is_spoiled]
        return len(spoiled) <= _spare(voting)

    def may_remove(self, server: SimServer) -> bool:
        """Return whether it is safe to remove this server from the voters.

        Removal is unsafe if it could leave a server with a corrupted disk as the only voter. It is
        also unsafe while the leader is unaware that some server has lost its disk, because the
        leader could promote that server to fill the vacancy.
        """
        if self._considered_reachable(self._lost):
            return False
        rotten = self._rotten()
        if not rotten:
            return True
        return self._may_shrink([*self._lost, *rotten], [*self._removed, server.node_id])

    def _considered_reachable(self, nodes: Sequence[NodeId]) -> bool:
        """Return whether any leader considers one of these nodes reachable."""
        roles = [server.engine.node.role for server in self._servers if server.engine is not None]
        leaders = [role for role in roles if isinstance(role, Leader)]
        for leader in leaders:
            if any(node in leader.peers and leader.reaches(node) for node in nodes):
                return True
        return False

    def _may_shrink(self, lost: Sequence[NodeId], removed: Sequence[NodeId]) -> bool:
        """Return whether a majority of the voters would still be healthy after the set shrinks.

        Assume the worst case, in which the set shrinks as far as it can and loses its healthy
        voters first.
        """
        seemingly_healthy = {
            node for node in lost if node not in self._lost or self._considered_reachable([node])
        }
        for voters in self.sets():
            staying = [voter for voter in voters if voter not in removed]
            smallest_size = odd_voters(max(1, len(staying)), self._limits.voters_max)
            if self._plan.evicts:
                smallest_size = min(smallest_size, self._limits.voters_min)
            promotable = seemingly_healthy - set(voters)
            # Removals happen one at a time, so the first new set may still contain servers whose
            # removal is pending.
            pending_removals = len(voters) - len(staying)
            kept = voters if pending_removals > 1 else staying
            if _count_in(kept, lost) + len(promotable) > _spare(smallest_size):
                return False
        return True

    def might_form_second_cluster(self, server: SimServer) -> bool:
        """Return whether wiping this server's disk could create a second cluster.

        Servers with empty disks create a new cluster once they have discovered enough server ids. A
        wiped server gets a new id while its peers still remember the old id, so it can count twice
        toward that threshold.
        """
        empty = [other for other in self._servers if other is server or not _has_intact_log(other)]
        known_ids = len(empty)
        if len(empty) > 1:  # The other empty servers may remember this id, and all lost ones.
            known_ids += 1 + len(self._lost)
        return known_ids >= min(self._plan.expect(other.number) for other in empty)

    def lose(self, server: SimServer) -> None:
        """Wipe the server's disk, and record its id as lost."""
        self._wiped.append(server.node_id)
        self.forgotten_ids += [server.node_id, *server.affiliation.ids]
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
        ids = (server.node_id, *server.affiliation.ids)  # A removal outlasts the journal.
        return server.never_vote or any(node in self._demoted for node in ids)

    def _left_after_removals(self, voters: Sequence[NodeId]) -> int:
        """Return how many of these voters will remain after all pending removals."""
        staying = [voter for voter in voters if voter not in self._removed]
        if not staying:
            return 0
        return odd_voters(len(staying), self._limits.voters_max)

    def _rotten(self) -> list[NodeId]:
        """Return the ids of the servers whose journals are damaged."""
        return [server.node_id for server in self._servers if server.disk.rotten]

    def sets(self) -> list[VoterIds]:
        """Return the voter sets that any server may consider active, now or after a restart."""
        all_sets = [voters for server in self._servers for voters in server.voter_sets()]
        return list(dict.fromkeys(all_sets))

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
        most_voters = self._most_voters(sets)
        if self._plan.evicts or self._may_be_outvoted(sets, faulty=_spare(most_voters)):
            return intact
        smallest = self._smallest_quorum(sets, most_voters)
        if smallest is None:
            return intact
        return smallest

    def _most_voters(self, sets: Sequence[VoterIds]) -> int:
        """Return the largest possible voter set, in which lost ids vote beside their successors."""
        present_ids = {server.node_id for server in self._servers}
        lost_ids = {voter for voters in sets for voter in voters} - present_ids
        lost_ids.update(self._rotten())  # These servers may return under new ids.
        return odd_voters(len(self._servers) + len(lost_ids), self._limits.voters_max)

    def _may_be_outvoted(self, sets: Sequence[VoterIds], faulty: int) -> bool:
        """Return whether so many faulty servers could be a majority after the pending removals."""
        fewest_voters = min([self._left_after_removals(voters) for voters in sets], default=0)
        if not fewest_voters:
            return True  # A cluster that is not bootstrapped yet also ends up here.
        return faulty >= majority(fewest_voters)

    def _smallest_quorum(
        self, sets: Sequence[VoterIds], most_voters: int
    ) -> list[SimServer] | None:
        """Choose servers in the plan's order until each voter set has a majority of them.

        That majority must suffice even if a set grows to `most_voters`. Return None if there are
        too few servers with an intact log.
        """
        chosen: list[SimServer] = []

        def sets_without_majority() -> list[VoterIds]:
            chosen_ids = [server.node_id for server in chosen]
            return [
                voters
                for voters in sets
                if _count_in(voters, chosen_ids) < majority(max(most_voters, len(voters)))
            ]

        for number in self._plan.quorum:
            if number >= len(self._servers) or not _has_intact_log(self._servers[number]):
                continue
            candidate = self._servers[number]
            if any(candidate.node_id in voters for voters in sets_without_majority()):
                chosen.append(candidate)
        if sets_without_majority():
            return None
        return chosen


def _has_intact_log(server: SimServer) -> bool:
    """Return whether a server's journal has entries and is not damaged."""
    return bool(server.disk.last_index) and not server.disk.rotten


def _spare(voters: int) -> int:
    """Return how many of this number of voters can fail while a majority remains."""
    return voters - majority(voters)


def _count_in(voters: Sequence[NodeId], nodes: Sequence[NodeId]) -> int:
    """Return how many of the voters are among `nodes`."""
    return len([voter for voter in voters if voter in nodes])
