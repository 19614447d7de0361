"""Which disks a run may lose, and who heals at its end, so that progress can be demanded then.

Nobody can go on without a majority of the voters, so a demand for progress is fair only while a
majority keeps its disks: of every voter set that some server may believe in, and of those that may
still follow. A rotten disk counts as lost from the moment at which it rots: its server works on,
votes, and takes part in changes of the voters, but it cannot start again.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from distinv.core.birth import odd_voters
from distinv.core.leader import Leader
from distinv.core.quorum import majority
from distinv.entry import NodeId

if TYPE_CHECKING:
    from distinv.config import Limits
    from distinv.testing.simulator.plan import Plan
    from distinv.testing.simulator.servers import SimServer


class AtStake:
    """The voters of one run, and what has become of their disks."""

    def __init__(
        self, plan: Plan, servers: Sequence[SimServer], limits: Limits, *, evicts: bool
    ) -> None:
        self._plan = plan
        self._servers = servers
        self._limits = limits
        self._evicts = evicts
        """Leaders have time to replace voters that are silent, or to let them go."""
        self._lost: list[NodeId] = []
        """Ids that went with their disks."""
        self._removed: list[NodeId] = []
        """Who shall not vote on request. That may be carried out much later."""

    # --- while things go wrong ----------------------------------------------------------------

    def may_lose(self, server: SimServer, *, rots: bool = False) -> bool:
        """Whether its disk, too, may be lost, now or (when it `rots`) at the next start."""
        sets = self.sets()
        if not sets or not server.disk.last_index:
            return False
        votes = any(server.node_id in voters for voters in sets)
        if not votes and any(_present(voters, self._removed) for voters in sets):
            return False  # it is about to get the vote of who is removed
        rotten = self._rotten()
        lost = [*self._lost, *rotten, server.node_id]
        most = odd_voters(self._plan.servers, self._limits.voters_max)
        if len({*rotten, server.node_id}) > most - majority(most):
            return False  # whoever rots without knowing it may yet be given a vote
        if (rots or rotten) and not self._may_shrink(lost, self._removed):
            return False
        return all(_present(voters, lost) <= len(voters) - majority(len(voters)) for voters in sets)

    def may_remove(self, server: SimServer) -> bool:
        """Whether it may be requested that this server shall not vote.

        Of three voters one has a rotten disk: if another one is removed, that may be the only one
        left, and nobody can go on when it fails. Nor may a leader still count on a server whose
        disk has just gone: it would get the vote instead.
        """
        if self._counted_on(self._lost):
            return False
        rotten = self._rotten()
        return not rotten or self._may_shrink(
            [*self._lost, *rotten], [*self._removed, server.node_id]
        )

    def _counted_on(self, nodes: Sequence[NodeId]) -> bool:
        """Whether some leader believes that one of these is there."""
        roles = [server.engine.node.role for server in self._servers if server.engine is not None]
        return any(
            node in role.peers and role.reaches(node)
            for role in roles
            if isinstance(role, Leader)
            for node in nodes
        )

    def _may_shrink(self, lost: Sequence[NodeId], removed: Sequence[NodeId]) -> bool:
        """Whether a majority is well in the smallest set to which requests and evictions can lead,
        even if all that are not well are in it."""
        eligible = {node for node in lost if node not in self._lost or self._counted_on([node])}
        for voters in self.sets():
            stay = [voter for voter in voters if voter not in removed]
            count = odd_voters(max(1, len(stay)), self._limits.voters_max)
            if self._evicts:
                count = min(count, self._limits.voters_min)
            elsewhere = eligible - set(voters)  # they look well, and may yet be given a vote
            # Requests are carried out one at a time: the first set may hold the others' subjects.
            kept = voters if len(voters) - len(stay) > 1 else stay
            if _present(kept, lost) + len(elsewhere) > count - majority(count):
                return False
        return True

    def might_begin_anew(self, server: SimServer) -> bool:
        """With a blank disk, it and others like it could be as many as they wait for, and form a
        cluster of their own. Blank ones remember ids of the past for a while."""
        blank = [each for each in self._servers if each is server or not each.disk.last_index]
        remembered = len(self._lost) + 1 if len(blank) > 1 else 0
        return len(blank) + remembered >= min(self._plan.expect(each.number) for each in blank)

    def lose(self, server: SimServer) -> None:
        """Its disk is gone, and with it its id."""
        self._lost.append(server.node_id)
        server.lose_disk()

    def change_vote(self, server: SimServer, *, votes: bool) -> None:
        """A leader was told that this server shall vote, or shall not."""
        if votes:
            self._removed = [node for node in self._removed if node != server.node_id]
        else:
            self._removed.append(server.node_id)

    def _left_by_requests(self, voters: Sequence[NodeId]) -> int:
        """How many of these voters are left when all requests are carried out.

        When none stays, somebody else takes the place of the last one.
        """
        stay = [voter for voter in voters if voter not in self._removed]
        return odd_voters(len(stay), self._limits.voters_max) if stay else 0

    def _rotten(self) -> list[NodeId]:
        return [each.node_id for each in self._servers if each.disk.rotten]

    def sets(self) -> list[tuple[NodeId, ...]]:
        """Voter sets that any server may believe to be in play, now or after a restart."""
        return list(dict.fromkeys(each for server in self._servers for each in server.voter_sets()))

    # --- when it heals ------------------------------------------------------------------------

    def choose_quorum(self) -> list[SimServer]:
        """Everybody whose disk is whole; or as few of the voters as may decide.

        Those that stay broken may look well for long enough to be given votes: there must not be
        room for so many of them that they decide. Ids that went with their disks take room, too:
        they vote until somebody else does in their place. And requests may still be carried out: of
        five voters three are left, and two of them may be those whose disks have just stopped.
        """
        whole = [server for server in self._servers if not server.disk.rotten]
        sets = self.sets()
        ids = {server.node_id for server in self._servers}
        ghosts = {voter for voters in sets for voter in voters} - ids
        most = odd_voters(len(self._servers) + len(ghosts), self._limits.voters_max)
        fewest = min([self._left_by_requests(voters) for voters in sets], default=0)
        broken = most - majority(most)
        if self._plan.heal_all or self._evicts or not fewest or broken >= majority(fewest):
            return whole  # so does a cluster that is not born yet

        def needed(voters: tuple[NodeId, ...]) -> int:
            return majority(max(most, len(voters)))

        chosen: list[SimServer] = []
        for number in self._plan.quorum:
            server = self._servers[number] if number < len(self._servers) else None
            if server not in whole or server is None or not server.disk.last_index:
                continue
            there = [each.node_id for each in chosen]
            missing = [voters for voters in sets if _present(voters, there) < needed(voters)]
            if any(server.node_id in voters for voters in missing):
                chosen.append(server)
        there = [each.node_id for each in chosen]
        enough = all(_present(voters, there) >= needed(voters) for voters in sets)
        return chosen if enough else whole


def _present(voters: Sequence[NodeId], nodes: Sequence[NodeId]) -> int:
    return len([voter for voter in voters if voter in nodes])
