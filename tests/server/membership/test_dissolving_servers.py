"""Servers that meet another cluster with the same name, or learn that theirs has dissolved."""

from typing import Any

import pytest
from support.server.handler_harness import HandlerHarness
from support.server.virtual_cluster import log_of, new_network, start

from distinv.entry import NO_BALLOT, NodeId
from distinv.inventory.apply.machine import StateMachine
from distinv.server.context import LeadershipView
from distinv.server.peers.dissolving import Dissolved
from distinv.testing.virtual_hosts import Server
from distinv.testing.virtual_network import VirtualNetwork
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.messages import (
    Beacon,
    ClusterDissolved,
    ClusterProbe,
    ClusterProbeReply,
    Discover,
    RequestNotAppended,
)

SECOND_US = 1_000_000
MINUTE_US = 60 * SECOND_US
ALARM = "another cluster is also named 'shop'"


@pytest.fixture
def network() -> VirtualNetwork:
    return new_network()


def lone(
    network: VirtualNetwork,
    number: int,
    cluster_id: int,
    *,
    has_client_data: bool = False,
    voters: int = 1,
) -> Server:
    log = log_of(cluster_id, number, has_client_data=has_client_data, voters=voters)
    return start(network, number, log)


def verdict(server: Server) -> Dissolved | None:
    return server.engine.reset_reason(server.network.now)


def has_dissolved(server: Server) -> bool:
    return server.engine.node.log.dissolved is not None


class Outsider:
    """A scripted non-member that sends arbitrary messages and collects the replies."""

    def __init__(self, cluster_id: int, number: int = 99) -> None:
        self.address = (f"10.0.0.{number}", 4747)
        self.cluster_id = cluster_id
        self._endpoint = VirtualNetwork(number).endpoint(number, cluster_id=cluster_id)

    def say(self, server: Server, *messages: Any) -> list[Any]:
        """Send messages to the server, and return its replies within the next millisecond."""
        network, endpoint = server.network, self._endpoint
        for message in messages:
            endpoint.send_to(server.address, encode(message), network.now)
        network.recorded = []
        for _, data in endpoint.flush(network.now):
            network.deliver(self.address, server.address, data)
        network.run(1_000)
        return [
            decode_untrusted(incoming.body)
            for source, destination, data in network.recorded
            if destination == self.address
            for incoming in endpoint.receive_untrusted(data, source, network.now)
        ]

    def beacon(self, leader: int = 9, name: str = "shop") -> Beacon:
        return Beacon(name, self.cluster_id, "s99", leader, None, NO_BALLOT, 3, 0, ())


# --- two clusters meet ------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("has_client_data", "goes", "stays"), [((), 88, 77), ((88,), 77, 88), ((77,), 88, 77)]
)
def test_unused_cluster_dissolves_when_it_meets_another(
    network: VirtualNetwork, has_client_data: tuple[int, ...], goes: int, stays: int
) -> None:
    servers = {
        each: lone(network, each, each, has_client_data=each in has_client_data)
        for each in (77, 88)
    }
    assert network.run(MINUTE_US, lambda: verdict(servers[goes]) is not None)
    assert verdict(servers[goes]) == Dissolved(goes, stays)
    network.run(MINUTE_US)
    assert not has_dissolved(servers[stays])
    assert all(server.logged(ALARM) for server in servers.values())


@pytest.mark.slow
def test_two_clusters_with_client_data_never_dissolve(network: VirtualNetwork) -> None:
    one, other = (
        lone(network, 1, 77, has_client_data=True),
        lone(network, 2, 88, has_client_data=True),
    )
    network.recorded = []
    network.run(MINUTE_US)
    beacons = 2 * MINUTE_US // one.config.timing.beacon_us
    sent = [data for _, _, data in network.recorded if b"leader" in data or b"follower" in data]
    assert len(sent) < 3 * beacons, "they must not keep answering each other"
    probes_and_replies = len(network.recorded) - len(sent)
    assert probes_and_replies <= 2 * beacons
    network.run(4 * MINUTE_US)
    assert not has_dissolved(one)
    assert not has_dissolved(other)
    assert [5 <= len(server.logged(ALARM)) <= 6 for server in (one, other)] == [True, True]


@pytest.mark.slow
@pytest.mark.parametrize("has_client_data", [False, True])
def test_clusters_find_each_other_even_if_only_one_receives_broadcasts(
    network: VirtualNetwork, has_client_data: bool
) -> None:
    """For example, only one of the two was configured with static addresses."""
    one, other = (
        lone(network, 1, 77, has_client_data=True),
        lone(network, 2, 88, has_client_data=has_client_data),
    )
    other.hears_broadcasts = False
    assert network.run(MINUTE_US, lambda: verdict(other) is not None) is not has_client_data
    assert one.logged(ALARM)
    assert other.logged(ALARM)


# --- replayed beacons -------------------------------------------------------------------------


def alone(network: VirtualNetwork) -> Server:
    """Return the leader of an unused single-server cluster."""
    server = lone(network, 1, 88)
    assert network.run(10 * SECOND_US, lambda: server.engine.node.serving)
    return server


def probes(heard: list[Any]) -> list[ClusterProbe]:
    return [message for message in heard if isinstance(message, ClusterProbe)]


def await_probe(server: Server, other: Outsider) -> int:
    """Send the other cluster's beacons until the server probes it, and return the nonce."""
    for _ in range(100):
        asked = probes(other.say(server, other.beacon()))
        if asked:
            return asked[0].nonce
        server.network.run(SECOND_US // 10)
    raise AssertionError("the server sent no probe")


@pytest.mark.slow
def test_beacons_alone_do_not_dissolve_a_cluster(network: VirtualNetwork) -> None:
    server = alone(network)
    past = Outsider(77)
    for _ in range(300):
        past.say(server, past.beacon())
        network.run(SECOND_US)
    assert not has_dissolved(server)


def test_first_beacon_of_another_cluster_triggers_no_probe(network: VirtualNetwork) -> None:
    server = alone(network)
    other = Outsider(77)
    assert probes(other.say(server, other.beacon(), other.beacon())) == []
    network.run(SECOND_US)
    assert len(probes(other.say(server, other.beacon(), other.beacon()))) == 1


@pytest.mark.slow
def test_long_silent_cluster_is_treated_as_newly_seen(network: VirtualNetwork) -> None:
    server = alone(network)
    other = Outsider(77)
    await_probe(server, other)
    network.run(MINUTE_US)
    assert probes(other.say(server, other.beacon())) == []


def test_only_reply_to_latest_cluster_probe_counts(network: VirtualNetwork) -> None:
    server = alone(network)
    other, third = Outsider(77), Outsider(66, 98)
    first = await_probe(server, other)
    network.run(SECOND_US)
    second = await_probe(server, other)
    assert first != second
    for answer in (
        ClusterProbeReply(first, 77, "s99", True),
        ClusterProbeReply(0, 77, "s99", True),
        ClusterProbeReply(second, 66, "s99", True),
    ):
        third.say(server, answer)
    assert not has_dissolved(server)
    other.say(server, ClusterProbeReply(second, 77, "s99", True))
    assert has_dissolved(server)
    assert verdict(server) == Dissolved(88, 77)


def test_unsolicited_cluster_probe_reply_is_ignored(network: VirtualNetwork) -> None:
    server = alone(network)
    other = Outsider(77)
    other.say(server, other.beacon(), ClusterProbeReply(0, 77, "s99", True))
    assert network.now < server.config.timing.beacon_us
    assert not has_dissolved(server)


def test_late_cluster_probe_reply_is_ignored(network: VirtualNetwork) -> None:
    server = alone(network)
    other = Outsider(77)
    nonce = await_probe(server, other)
    network.run(server.config.timing.beacon_us + SECOND_US)
    other.say(server, ClusterProbeReply(nonce, 77, "s99", True))
    network.run(SECOND_US)
    assert not has_dissolved(server)


@pytest.mark.slow
@pytest.mark.parametrize("case", ["leaderless", "other name", "has_client_data", "not leading"])
def test_only_the_alarm_probes_when_dissolving_is_impossible(
    network: VirtualNetwork, case: str
) -> None:
    server = lone(
        network,
        1,
        88,
        has_client_data=case == "has_client_data",
        voters=3 if case == "not leading" else 1,
    )
    other = Outsider(77)
    leader, name = 0 if case == "leaderless" else 9, "barn" if case == "other name" else "shop"
    for _ in range(30):
        for probe in probes(other.say(server, other.beacon(leader, name))):
            assert case in ("has_client_data", "not leading")
            assert probe.nonce == server.engine.peers.announcer.namesakes.candidates[77].nonce
            other.say(server, ClusterProbeReply(probe.nonce, 77, "s99", True))
        network.run(SECOND_US)
    assert not has_dissolved(server)


@pytest.mark.slow
def test_number_of_tracked_clusters_is_bounded(network: VirtualNetwork) -> None:
    server = alone(network)
    bound = server.config.limits.servers_max
    for cluster_id in range(1_000, 1_000 + 3 * bound):
        other = Outsider(cluster_id)
        other.say(server, other.beacon())
        network.run(10_000)
    assert len(server.engine.peers.dissolving._others) == bound
    await_probe(server, Outsider(77))


@pytest.mark.slow
def test_only_cluster_with_leader_answers_a_probe(network: VirtualNetwork) -> None:
    server = alone(network)
    other, ask = Outsider(77), ClusterProbe("shop", 5)
    assert other.say(server, ask) == [ClusterProbeReply(5, 88, "s1", False)]
    assert other.say(server, ClusterProbe("barn", 5)) == []
    for quiet in (lone(new_network(), 1, 88, voters=3), start(new_network(), 1)):
        assert other.say(quiet, ask) == []
    network = new_network()
    has_client_data = lone(network, 1, 88, has_client_data=True)
    network.run(10 * SECOND_US)
    assert other.say(has_client_data, ask) == [ClusterProbeReply(5, 88, "s1", True)]


def test_dissolving_cluster_announces_no_leader(network: VirtualNetwork) -> None:
    """Uninitialized servers must not join it, and no other cluster may dissolve in its favor."""
    server = alone(network)
    other, blank = Outsider(77), Outsider(0)
    nonce = await_probe(server, other)
    assert blank.say(server, blank.beacon(0))[0].leader == 1
    other.say(server, ClusterProbeReply(nonce, 77, "s99", True))
    assert blank.say(server, blank.beacon(0))[0].leader == 0
    assert other.say(server, ClusterProbe("shop", 5)) == []


def test_dissolving_cluster_explains_rejection_to_client() -> None:
    harness = HandlerHarness()
    harness.context.view = LeadershipView(True, False, True, NodeId(1), None, True)
    harness.ask(1)
    (answer,) = harness.replies()
    assert isinstance(answer, RequestNotAppended)
    assert (answer.reason, answer.detail) == (
        "no_leader",
        "this cluster is dissolving in favor of another cluster with the same name",
    )


# --- stragglers -------------------------------------------------------------------------------


def test_straggler_is_notified_of_dissolution(network: VirtualNetwork) -> None:
    """The straggler's former peers have joined another cluster."""
    straggler = lone(network, 1, 88, voters=3)
    member = start(network, 2, log_of(77, 2, has_client_data=True), remembered=[Dissolved(88, 77)])
    assert network.run(10 * SECOND_US, lambda: verdict(straggler) == Dissolved(88, 77))
    assert member.logged(ALARM) == [], "a dissolved cluster is not a duplicate"
    assert member.engine.reset_reason(network.now) is None


def test_uninitialized_server_does_not_join_dissolved_cluster(
    network: VirtualNetwork,
) -> None:
    straggler = lone(network, 1, 88, voters=3)
    blank = start(network, 2, remembered=[Dissolved(88, 77)], joins=77)
    assert network.run(10 * SECOND_US, lambda: verdict(straggler) == Dissolved(88, 77))
    assert blank.logged("found cluster") == []
    assert blank.engine.node.bootstrap is not None
    assert blank.engine.node.bootstrap.cluster_id == 77


def test_server_waiting_to_join_dissolved_cluster_is_notified(network: VirtualNetwork) -> None:
    waiting = start(network, 1, joins=88)
    start(network, 2, log_of(77, 2, has_client_data=True), remembered=[Dissolved(88, 77)])
    assert network.run(10 * SECOND_US, lambda: waiting.engine.cluster_id == 77)
    assert waiting.logged("was dissolved; looking for another") != []


def test_only_latest_dissolved_clusters_are_remembered(network: VirtualNetwork) -> None:
    gone = [Dissolved(cluster_id, 77) for cluster_id in range(100, 120)]
    member = start(network, 2, log_of(77, 2, has_client_data=True), remembered=gone)
    bound = member.config.limits.dissolved_remembered
    assert member.engine.peers.dissolving.remembered == tuple(gone[-bound:])
    blank = Outsider(0)
    heard = blank.say(member, blank.beacon(0))
    shown = [each for each in heard if isinstance(each, ClusterDissolved)]
    assert shown == [ClusterDissolved("shop", each.cluster_id, 77) for each in gone[-bound:]]


def test_client_of_dissolved_cluster_is_notified(network: VirtualNetwork) -> None:
    member = start(network, 2, log_of(77, 2, has_client_data=True), remembered=[Dissolved(88, 77)])
    client = Outsider(88)
    dissolved, beacon = client.say(member, Discover("shop"))
    assert (dissolved, beacon.cluster_id) == (ClusterDissolved("shop", 88, 77), 77)
    assert client.say(member, Discover("barn")) == []
    (beacon,) = Outsider(66).say(member, Discover("shop"))
    assert beacon.cluster_id == 77


@pytest.mark.parametrize("case", ["other name", "other cluster", "own member", "no cluster"])
def test_irrelevant_dissolution_report_is_ignored(network: VirtualNetwork, case: str) -> None:
    straggler, outsider = (
        lone(network, 1, 88, voters=3),
        Outsider(88 if case == "own member" else 77),
    )
    network.run(SECOND_US)
    name = "barn" if case == "other name" else "shop"
    named = {"other cluster": 66, "no cluster": 0}.get(case, 88)
    outsider.say(straggler, ClusterDissolved(name, named, 77))
    assert verdict(straggler) is None


def test_cluster_with_leader_ignores_dissolution_report(
    network: VirtualNetwork,
) -> None:
    server = alone(network)
    Outsider(77).say(server, ClusterDissolved("shop", 88, 77))
    assert verdict(server) is None


def test_dissolution_report_is_consumed_once(network: VirtualNetwork) -> None:
    straggler, outsider = lone(network, 1, 88, voters=3), Outsider(77)
    network.run(SECOND_US)
    outsider.say(straggler, ClusterDissolved("shop", 88, 77))
    assert verdict(straggler) == Dissolved(88, 77)
    assert verdict(straggler) is None


@pytest.mark.slow
def test_store_with_client_data_is_never_archived(network: VirtualNetwork) -> None:
    entries = log_of(88, 1, has_client_data=True, voters=3)
    machine = StateMachine()
    for entry in entries:
        machine.apply(entry)
    straggler, outsider = start(network, 1, entries, machine=machine), Outsider(77)
    for _ in range(100):
        network.run(SECOND_US)
        outsider.say(straggler, ClusterDissolved("shop", 88, 77))
        assert verdict(straggler) is None
    network.run(SECOND_US)
    alarms = straggler.logged("has dissolved, but this server holds client data")
    assert len(alarms) == 2, "logged once a minute"
    assert f"{88:016x}" in alarms[0]
