"""A fallback that keeps doing a plugin's work names it in the log. Built-in plugins need none."""

import cProfile
import pstats
from collections.abc import Sequence
from typing import Any
from unittest.mock import patch

import pytest
from support.chain_multicast import Chain, FixedChain
from support.server.virtual_cluster import MS, Till, first_entry

from distinv.api import calls
from distinv.config import SECOND, Config, Limits, Timing
from distinv.election.api import Nominate, SendElection
from distinv.election.bully import Bully
from distinv.election.ring import Ring
from distinv.multicast.fanout import Fanout, fanout
from distinv.multicast.group import group
from distinv.testing.simulator.hostile import Silent
from distinv.testing.virtual_hosts import ELECTIONS, Server
from distinv.testing.virtual_network import BROADCAST, Faults, VirtualNetwork
from distinv.wire.messages import JOIN_ONLY


class PluginCluster(VirtualNetwork):
    """Voters and copies with the default timing. Every plugin goes by the name "mine"."""

    def __init__(self, voters: int = 3, *, copies: int = 0, seed: int = 1, **plugins: Any) -> None:
        timing = Timing(alarm_us=plugins.pop("alarm_us", Timing().alarm_us))
        super().__init__(seed, config=Config(timing=timing, limits=Limits(voters_max=voters)))
        self.plugins = {"group": BROADCAST} | plugins
        ids = {number: 100 * seed + number for number in range(1, voters + 1)}
        log = [first_entry(7, ids)]
        self.servers = [Server(self, number, log, node=ids[number]) for number in ids]
        for number in range(copies):
            copy = Server(self, voters + 1 + number, expect=JOIN_ONLY)
            copy.settings.never_vote = True
            self.servers.append(copy)
        for server in self.servers:
            self.start(server)
        self.till = Till(self)
        self.write()
        self.run(100 * MS)

    def start(self, server: Server) -> None:
        settings = server.settings
        settings.election_label = "mine"
        settings.multicast_label = "mine"
        settings.discovery_label = "mine"
        with patch.dict(ELECTIONS, mine=Bully):
            server.start(**self.plugins)

    @property
    def leader(self) -> Server:
        assert self.run(60 * SECOND, lambda: any(server.serves for server in self.servers))
        return next(server for server in self.servers if server.serves)

    @property
    def followers(self) -> list[Server]:
        leader = self.leader
        return [server for server in self.servers if server is not leader]

    def write(self, times: int = 1, pause_us: int = 0) -> int:
        """Commit some commands, and return the time that the last one took."""
        for _ in range(times):
            self.run(pause_us)
            began = self.now
            completion = self.till.wait(self.till.submit(calls.put_item("mug"), seconds=60))
            assert completion.error is None
        return self.now - began

    def fail_over(self) -> None:
        leader = self.leader
        leader.crash()
        self.write()
        self.start(leader)
        self.run(500 * MS)

    def warnings(self, kind: str = "") -> list[str]:
        lines = [line for server in self.servers for line in server.lines]
        named = f"{kind} 'mine'"
        return [line.text for line in lines if line.level == "warning" and named in line.text]


# --- multicasts -------------------------------------------------------------------------------


class Dropping(Fanout):
    def __init__(self, every: int) -> None:
        self.every = every
        self.sent = 0

    def on_send(self, peers: Sequence[int], body: bytes, now: int) -> Any:
        self.sent += 1
        return super().on_send(peers, body, now) if self.sent % self.every else ()


@pytest.mark.slow
@pytest.mark.parametrize(("voters", "hop"), [(3, 0), (5, 0), (5, 1), (5, 2)])
def test_chain_is_fast_again_after_a_relay_crashes(voters: int, hop: int) -> None:
    cluster = PluginCluster(voters, multicast=Chain)
    relay = cluster.followers[hop]
    relay.crash()
    assert cluster.write(8, 200 * MS) < 5 * MS
    cluster.start(relay)
    assert cluster.write(8, 200 * MS) < 5 * MS
    cluster.run(5 * MS)
    assert len({server.engine.node.log.last for server in cluster.servers}) == 1
    assert cluster.warnings() == []


def test_multicast_learns_which_peers_are_down() -> None:
    reports, audiences, lost = [], [], []

    class Listening(Chain):
        def on_peers_down(self, peers: Sequence[int], now: int) -> Any:
            reports.append(peers)
            return ()

        def on_send(self, peers: Sequence[int], body: bytes, now: int) -> Any:
            audiences.append(peers)
            return super().on_send(peers, body, now)

        def on_peer_lost(self, peer: int, now: int) -> Any:
            lost.append(peer)
            return super().on_peer_lost(peer, now)

    cluster = PluginCluster(multicast=Listening)
    silent, other = cluster.followers
    cluster.partition([silent], cluster.servers)
    cluster.write(pause_us=SECOND)
    assert (reports, audiences[-1]) == ([(silent.id,)], (other.id,))
    cluster.blocked.clear()
    cluster.write(pause_us=SECOND)
    assert (reports[1:], audiences[-1]) == ([()], (silent.id, other.id))
    assert lost == []  # No message was lost, so the plugin keeps its streams.


def test_multicast_that_keeps_its_dead_relay_is_named_once() -> None:
    cluster = PluginCluster(multicast=FixedChain)
    cluster.write()
    relay, other = cluster.followers
    relay.crash()
    assert cluster.write(8) > 300 * MS
    (warning,) = cluster.warnings("multicast")
    assert other.name in warning


@pytest.mark.slow
def test_multicast_whose_relays_cannot_reach_each_other_is_named() -> None:
    cluster = PluginCluster(multicast=Chain)
    relay, other = cluster.followers
    cluster.partition([relay], [other])
    cluster.write(20, 200 * MS)
    assert len(cluster.warnings("multicast")) == 1


@pytest.mark.slow
@pytest.mark.parametrize(("every", "pause_us"), [(1, 0), (2, 0), (50, 0), (1, 3 * SECOND)])
def test_multicast_that_drops_messages_is_named(every: int, pause_us: int) -> None:
    cluster = PluginCluster(multicast=lambda context: Dropping(every), alarm_us=2 * SECOND)
    cluster.write(6 * every, pause_us)
    assert cluster.warnings("multicast")


@pytest.mark.slow
def test_multicast_that_rarely_drops_a_message_is_not_named() -> None:
    cluster = PluginCluster(multicast=lambda context: Dropping(31), alarm_us=2 * SECOND)
    cluster.write(6 * 31, 100 * MS)
    assert cluster.warnings() == []


# --- elections --------------------------------------------------------------------------------


class Chatting(Silent):
    def on_suspect(self, leader: int | None, now: int) -> Any:
        return [SendElection(member, b"?") for member in self.members]


class HighestEvenIfDead(Silent):
    def on_suspect(self, leader: int | None, now: int) -> Any:
        return [Nominate(max(self.members))]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("election", "failovers"), [(Silent, 1), (HighestEvenIfDead, 1), (Chatting, 5)]
)
def test_election_that_leaves_its_work_to_the_watchdog_is_named(
    election: type, failovers: int
) -> None:
    cluster = PluginCluster(election=election)
    for _ in range(failovers):
        cluster.fail_over()
    assert "watchdog" in cluster.warnings("election")[0]


# --- discoveries ------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("later", "warnings"),
    [([], 3), ([("10.9.9.9", 4747)], 3), ([("10.0.0.1", 4747)], 0), ([BROADCAST], 0)],
)
def test_discovery_is_named_if_it_leads_to_no_server(later: list[Any], warnings: int) -> None:
    targets = [BROADCAST]
    cluster = PluginCluster(targets=lambda: targets)
    targets[:] = later
    cluster.run(70 * SECOND)
    assert len(cluster.warnings("discovery")) == warnings


@pytest.mark.slow
@pytest.mark.parametrize("voters", [3, 5])
def test_discovery_is_not_named_while_other_servers_are_down(voters: int) -> None:
    cluster = PluginCluster(voters)
    for server in cluster.followers[:2]:
        server.crash()
    cluster.run(70 * SECOND)
    assert cluster.warnings() == []


# --- the built-in plugins ---------------------------------------------------------------------

NETWORKS = {
    "clean": Faults(),
    "lossy": Faults(loss_percent=10, duplicate_percent=5, delay_us=(100, 3 * MS)),
    "slow": Faults(loss_percent=2, delay_us=(45 * MS, 55 * MS)),
}


def test_ordinary_command_runs_no_code_that_watches_a_fallback() -> None:
    cluster = PluginCluster()
    profile = cProfile.Profile()
    profile.runcall(cluster.write, 3)
    called = str(list(pstats.Stats(profile).stats))
    assert "multicaster" in called
    for name in ("missed_entries", "late_nominations", "discovery_watch", "on_peers_down"):
        assert name not in called


def disturb(cluster: PluginCluster, rounds: int) -> None:
    """Crash leaders and followers, cut a server off, and take the quorum away."""
    for _ in range(rounds):
        cluster.fail_over()
        cluster.write(10, 20 * MS)
    for _ in range(rounds):
        cluster.partition(cluster.followers[:1], cluster.servers)
        cluster.write(5, 300 * MS)
        cluster.blocked.clear()
        cluster.write(5, 100 * MS)
    for _ in range(rounds):
        for server in cluster.servers[1:]:
            server.crash()
        cluster.run(2 * SECOND)
        for server in cluster.servers[1:]:
            cluster.start(server)
        cluster.write(5, 100 * MS)


@pytest.mark.slow
@pytest.mark.parametrize("network", NETWORKS)
@pytest.mark.parametrize("voters", [3, 5])
@pytest.mark.parametrize(("election", "multicast"), [(Bully, fanout), (Ring, group)])
def test_built_in_plugins_cause_no_warning(
    election: type, multicast: Any, voters: int, network: str
) -> None:
    cluster = PluginCluster(voters, copies=1, election=election, multicast=multicast)
    cluster.faults = NETWORKS[network]
    disturb(cluster, 6)
    assert cluster.warnings() == []


@pytest.mark.slow
@pytest.mark.parametrize("voters", [3, 5])
@pytest.mark.parametrize("writes_meanwhile", [0, 5])
def test_silent_follower_returns_to_the_group(voters: int, writes_meanwhile: int) -> None:
    cluster = PluginCluster(voters, multicast=group)
    cluster.write(5, 200 * MS)
    silent = cluster.followers[0]
    cluster.partition([silent], cluster.servers)
    for _ in range(writes_meanwhile):
        cluster.write(pause_us=200 * MS)
    cluster.run(SECOND)
    cluster.blocked.clear()
    cluster.write(15, 200 * MS)

    def is_broadcast_or_for_another(source: Any, destination: Any, data: bytes) -> bool:
        return destination != silent.address or (source, BROADCAST, data) in cluster.recorded

    cluster.recorded = []
    cluster.intercept = is_broadcast_or_for_another
    cluster.write()
    cluster.run(5 * MS)
    assert silent.engine.node.log.last == cluster.leader.engine.node.log.last


@pytest.mark.slow
def test_group_causes_no_warning_with_a_copy_behind_a_narrow_line() -> None:
    cluster = PluginCluster(copies=1, multicast=group)
    copy = cluster.servers[-1]
    cluster.write(10, 200 * MS)
    free_at = 0

    def cross(source: Any, destination: Any, data: bytes) -> bool:
        nonlocal free_at
        if destination != copy.address:
            return True
        if free_at < cluster.now + SECOND:
            free_at = max(free_at, cluster.now) + len(data) * SECOND // 30_000
            cluster.at(free_at + 50 * MS, cluster.deliver, source, destination, data)
        return False

    cluster.intercept = cross
    items = []
    for number in range(200):
        items += calls.put_item(f"item-{number}", name="x" * 200).operations
    for _ in range(12):
        assert cluster.till.wait(cluster.till.submit(calls.together(items, None))).error is None
        cluster.write(5, 500 * MS)
    seq = cluster.leader.machine.seq
    assert cluster.run(60 * SECOND, lambda: copy.machine.seq == seq)
    assert cluster.warnings() == []
