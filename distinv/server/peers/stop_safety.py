"""The part of `/readyz` that makes it safe to stop servers in turn.

Invariant: if three or more servers are running and all of them are ready, then any one of them may
stop. The others still include a majority of every voter set that is active in any of their logs,
and one of them reaches that majority.

Such a set is *in use*. A set has a *spare* if a majority is still running after any one of its
voters stops. One server that is not ready is enough to hold back an operator, so the servers divide
the work. This way, the voters stay ready while one of them is down:

1. Each server vouches for its own log: it is not ready while it needs or may need a snapshot.
2. A server that does not vote in every set in use is ready only if each set has a spare. This
   covers learners, and new voters whose promotion another voter could still forget.
3. If three or more servers pass rule 2 as voters, the leader is ready only if each set has a spare.
   This covers five voters of which two are down.
4. In that case, the leader is also ready only if another voter reaches a majority without it
   (`contacts.py`). The followers stay ready, so that the shop remains reachable.
5. A voter that has just started is not ready until it has heard from the running voters, or until
   rule 4 has had time to take effect.

A server that has just stopped counts as running until the leader misses it, after `quorum_us`. A
link that has just failed counts as working for about six times `compare_us`.
"""

from collections.abc import Collection, Mapping
from typing import cast

from distinv.core.follower import Follower
from distinv.core.leader import Leader
from distinv.core.quorum import VoterSets, is_quorum
from distinv.core.replica import Replica
from distinv.core.sequencer import Sequencer
from distinv.entry import NodeId
from distinv.server.peers.server_list import ServerList

_SERVERS_MIN = 3
"""The smallest cluster that can survive the loss of a server."""


def membership_problem(sequencer: Sequencer, server_list: ServerList, *, is_fetching: bool) -> str:
    """Return why this server must hold back an operator, or "" if it need not.

    `is_fetching` says whether the server is receiving or checking a snapshot.
    """
    if not sequencer.owns_log:
        return ""  # A shared log has no voters.
    node = cast("Replica", sequencer)
    # The next two tests are rule 1.
    if is_fetching and not node.is_repairing:  # A repair is reported as `Tick.withdrawn`.
        return "the server is fetching a snapshot"
    if _may_need_snapshot(node):
        return "the server is catching up with the leader"
    running = server_list.stored_indexes()
    sets = _sets_in_use(node, running)
    # Rule 2 covers a server that lacks a vote, and rules 3 and 4 cover the leader.
    if not _votes_in_all(sets, node.self_id):
        return _learner_problem(node, server_list, sets, running)
    if isinstance(node.role, Leader):
        return _leader_problem(node, server_list, sets, running)
    # Rule 5 covers a follower that votes.
    for voter in node.other_voters():
        if voter in running and voter != node.leader and server_list.contacts.is_awaiting(voter):
            return f"the server has not heard from the voter {node.name_of(voter)} yet"
    return ""


def _may_need_snapshot(node: Replica) -> bool:
    """Return whether committed entries may be missing, and the leader has not sent any yet."""
    if node.bootstrap is not None:
        return True
    if not isinstance(node.role, Follower) or node.role.verified:
        return False
    if not node.role.leader_commit:
        return True  # The lag is not known yet.
    return node.role.leader_commit > node.log.last_index


def _sets_in_use(node: Replica, running: Mapping[NodeId, int]) -> VoterSets:
    """Return the voter sets that a running voter considers active, or would after a restart.

    A restarted server relies on the last two voter entries in its log (see `core/quorum.py`).
    """
    stored_by_all = running[node.self_id]
    for voter in node.voters:
        if running.get(voter):  # A voter at an unknown position is subject to rule 1.
            stored_by_all = min(stored_by_all, running[voter])
    earlier = [index for index in node.log.voter_indexes if index <= stored_by_all]
    later = [index for index in node.log.voter_indexes if index > stored_by_all]
    return [node.log.voters_at(index).ids for index in earlier[-2:] + later]


def _votes_in_all(sets: VoterSets, server: NodeId) -> bool:
    return all(server in voters for voters in sets)


def _has_spare(sets: VoterSets, running: Collection[NodeId]) -> bool:
    for stopped in running:
        others = [server for server in running if server != stopped]
        if not is_quorum(sets, others):
            return False
    return is_quorum(sets, running)


def _learner_problem(
    node: Replica, server_list: ServerList, sets: VoterSets, running: Mapping[NodeId, int]
) -> str:
    # A new leader lists every voter as running at first, but knows only a live voter's position.
    confirmed = [server for server, index in running.items() if index]
    is_safe = len(running) < _SERVERS_MIN or _has_spare(sets, confirmed)
    if is_safe and server_list.shows_absent_servers():
        return ""
    if node.is_voter(node.self_id):
        # The server votes in the newest set, but an earlier set without it is still in use.
        return "the server is waiting for the other voters to store the new voter set"
    if is_safe:
        return "the server has no vote, and does not know yet which voters are running"
    return (
        "the server has no vote, and the cluster cannot lose a voter. If this lasts, see `distinv "
        "status`: start or remove a voter that is down, or promote a server that was removed"
    )


def _leader_problem(
    node: Replica, server_list: ServerList, sets: VoterSets, running: Collection[NodeId]
) -> str:
    voters = [server for server in running if _votes_in_all(sets, server)]
    # Rules 3 and 4 need three running voters. If one of three is down, the leader stays ready.
    if len(voters) < _SERVERS_MIN:
        return ""
    if not _has_spare(sets, running):
        return (
            "the server is the leader, and the cluster cannot lose another voter. Start or remove "
            "the voters that are down; see `distinv status`"
        )
    cuts = server_list.cuts()
    others = [server for server in running if server != node.self_id]
    for successor in voters:
        if successor != node.self_id and is_quorum(sets, _reached_by(successor, others, cuts)):
            return ""
    return (
        "the server is the leader, and the other voters cannot elect another, because they cannot "
        "reach each other; see `distinv doctor`"
    )


def _reached_by(
    server: NodeId, others: Collection[NodeId], cuts: Collection[tuple[NodeId, NodeId]]
) -> list[NodeId]:
    return [
        other for other in others if (server, other) not in cuts and (other, server) not in cuts
    ]
