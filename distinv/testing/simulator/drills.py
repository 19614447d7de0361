"""Faults that strike a cluster at full strength, each with a check of its own.

All leave a cluster that works, so the checks of safety and liveness alone would not notice if it
handled them badly.
"""

from collections.abc import Callable
from itertools import combinations
from random import Random

from distinv.core.leader import Leader
from distinv.core.quorum import majority
from distinv.server.peers.stop_safety import membership_problem
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.testing.simulator.cluster.cluster import LEADER, SimCluster
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.settings import MS
from distinv.testing.simulator.scenario import Overdue
from distinv.testing.virtual_network import BROADCAST

_BACKLOG_ENTRIES = 80
_ENTRY_US = 60 * MS
"""Time that a server needs for each entry of its backlog."""
_YIELD_US = 1_500 * MS
"""Time for which a leader may apply its backlog while another voter could serve."""
_NOTICE_INTERVALS = 10
"""Multiple of `compare_us` within which the leader must know about a cut."""


class Drills:
    """Each drill needs a leader with at least two other voters, and does nothing otherwise."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._random = Random(f"drills {cluster.world.seed} {cluster.plan.stream}")

    def crash_leader_during_backlog(self) -> None:
        """Check that a voter with a backlog does not keep the leadership. Raises Overdue."""
        world = self._world
        leader, followers = self._voters()
        if leader is None:
            return
        # The built-in elections nominate the highest id.
        highest = max(followers, key=lambda server: server.node_id)
        late = self._random.choice([highest, highest, *followers])
        late.crash()
        backlog_to = self._committed() + _BACKLOG_ENTRIES
        self._wait(lambda: self._committed() >= backlog_to)
        late.long_turns.add_backlog(backlog_to, _ENTRY_US)
        self._cluster.start(late)
        self._wait(lambda: late.disk.last_index >= backlog_to)
        leader.crash()
        self._wait(lambda: self._has_serving_leader() or _is_leader(late))
        if _is_leader(late):
            world.run_until(world.now + _YIELD_US, lambda: late.leads or not _is_leader(late))
        if _is_leader(late) and not late.leads:
            raise Overdue(f"{late.name} keeps the leadership while it applies its backlog")
        self._wait(self._has_serving_leader)
        late.long_turns.add_backlog(0, 0)
        self._cluster.start(leader)

    def restart_with_outdated_list(self) -> None:
        """Cut the power, and keep the only listed server down. Raises Overdue."""
        world = self._world
        world.run_until(world.now + 2 * world.timing.beacon_us, lambda: False)
        leader, followers = self._voters()
        if leader is None:
            return
        lost = self._random.choice([leader, *followers])
        servers = self._cluster.quorum
        world.note("world", f"the power fails, and the servers list only {lost.name}")
        for server in servers:
            server.crash()
            server.listed = [lost.address]
            if server is not lost:
                self._cluster.start(server)
        if not world.run_until(
            world.now + self._cluster.plan.progress_us, self._has_serving_leader
        ):
            raise Overdue(f"the servers do not find each other without {lost.name}")
        for server in servers:
            server.listed = [BROADCAST]
        self._cluster.start(lost)

    def cut_between_followers(self) -> None:
        """Check `/readyz` and the status during lasting cuts. Raises SafetyViolation."""
        world = self._world
        leader, followers = self._voters()
        if leader is None:
            return
        pairs = list(combinations(followers, 2))
        cuts = self._random.choice([pairs, self._random.sample(pairs, len(pairs) // 2 + 1)])
        is_one_way = self._random.random() < 0.3
        for one, other in cuts:
            world.note("network", f"{one.name} cannot reach {other.name}")
            world.block(one.host, other.host)
            if not is_one_way:
                world.block(other.host, one.host)
        ballots = world.history.ballots
        world.run_until(world.now + _NOTICE_INTERVALS * world.timing.compare_us, lambda: False)
        # A leader with a wrong clock may have handed over, and then has had less time.
        if self._voters() == (leader, followers) and world.history.ballots == ballots:
            _check_readiness(leader, followers, cuts)
        world.heal_network()

    def _voters(self) -> tuple[SimServer | None, list[SimServer]]:
        """Return the leader and the other voters, unless some are down or the set is changing."""
        for leader in self._cluster.servers_at(LEADER):
            assert leader.engine is not None
            node = leader.engine.consensus
            followers = [
                each for each in self._cluster.quorum if each.node_id in node.other_voters()
            ]
            is_complete = len(followers) == len(node.voters) - 1
            if len(followers) >= 2 and is_complete and len(node.sets) == 1:
                return leader, followers
        return None, []

    def _committed(self) -> int:
        return len(self._world.history.hashes) - 1

    def _has_serving_leader(self) -> bool:
        return bool(self._cluster.servers_at(LEADER))

    def _wait(self, is_done: Callable[[], bool]) -> None:
        world = self._world
        if not world.run_until(world.now + self._cluster.plan.progress_us, is_done):
            raise Overdue("the cluster has made no progress while a server had a backlog")


def _is_leader(server: SimServer) -> bool:
    return server.engine is not None and isinstance(server.engine.node.role, Leader)


def _check_readiness(
    leader: SimServer, followers: list[SimServer], cuts: list[tuple[SimServer, SimServer]]
) -> None:
    assert leader.engine is not None
    expected = sorted(tuple(sorted([one.node_id, other.node_id])) for one, other in cuts)
    if list(leader.engine.control.status().cuts) != expected:
        raise SafetyViolation(f"{leader.name} does not report exactly the voters that are cut off")
    fewest_cuts = min(sum(follower in pair for pair in cuts) for follower in followers)
    can_elect = len(followers) - fewest_cuts >= majority(len(followers) + 1)
    problem = _problem_of(leader)
    if can_elect and problem:
        raise SafetyViolation(f"{leader.name} could be stopped, but is not ready: {problem}")
    if not can_elect and not problem:
        raise SafetyViolation(f"{leader.name} is ready, although no other leader could be elected")
    for follower in followers:
        if problem := _problem_of(follower):
            raise SafetyViolation(f"{follower.name} is not ready in a shop that works: {problem}")


def _problem_of(server: SimServer) -> str:
    assert server.engine is not None
    server_list = server.engine.peers.announcer.server_list
    return membership_problem(server.engine.node, server_list, is_fetching=False)
