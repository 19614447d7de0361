"""Tests that a peer's process is adopted only after it echoes a fresh challenge."""

import pytest
from lossy_network import ROUGH, SECOND, Faults, Host, Network, both_connected, pair
from support.sweeps import sweep

from distinv.config import Timing
from distinv.transport.api import Address
from distinv.wire.events import DuplicateSeen, Incoming, Notice, PeerSeen
from distinv.wire.seal import KeySeal, PlainSeal, Seal

SEALS: list[Seal] = [PlainSeal(), KeySeal(bytes(32))]
each_seal = pytest.mark.parametrize("seal", SEALS, ids=["plain", "key"])


def replay(network: Network, to: Host, recorded: list[tuple[Address, Address, bytes]]) -> None:
    for source, destination, data in recorded:
        if destination == to.address:
            network.after(10, network.deliver, source, to.address, data)
    network.run(SECOND)


@each_seal
def test_handshake_connects_both_sides(seal: Seal) -> None:
    network = Network(1)
    a, b = network.host(1, seal=seal), network.host(2, seal=seal)
    a.connect_to(b)
    assert not a.endpoint.connected(b.id)
    assert network.run(10_000, lambda: both_connected(a, b))
    assert a.events == [PeerSeen(b.id, b.address)]
    assert b.events == [PeerSeen(a.id, a.address)]
    assert b.endpoint.address_of(a.id) == a.address


@pytest.mark.parametrize(
    ("one", "other", "common"), [((1, 1), (1, 3), 1), ((1, 3), (2, 5), 3), ((2, 2), (2, 2), 2)]
)
def test_handshake_selects_newest_common_protocol(
    one: tuple[int, int], other: tuple[int, int], common: int
) -> None:
    network = Network(1)
    a, b = network.host(1, speaks=one), network.host(2, speaks=other)
    assert a.endpoint.protocol_of(b.id) == 0
    a.connect_to(b)
    assert network.run(10_000, lambda: both_connected(a, b))
    assert a.endpoint.protocol_of(b.id) == b.endpoint.protocol_of(a.id) == common


def test_both_sides_report_a_protocol_mismatch() -> None:
    network = Network(1)
    a, b = network.host(1, speaks=(1, 2)), network.host(2, speaks=(3, 4))
    a.connect_to(b)
    network.run(SECOND)
    assert not a.endpoint.connected(b.id)
    assert not b.endpoint.connected(a.id)
    words = "the peer supports protocol versions {}, but this process supports versions {}"
    assert a.events == [
        Notice("version_mismatch", b.address, words.format("3 to 4", "1 to 2")),
    ]
    assert b.events == [
        Notice("version_mismatch", a.address, words.format("1 to 2", "3 to 4")),
    ]
    sent = a.endpoint.stats.sent_datagrams, b.endpoint.stats.sent_datagrams
    network.run(SECOND)
    assert (a.endpoint.stats.sent_datagrams, b.endpoint.stats.sent_datagrams) == sent


def test_simultaneous_handshakes_succeed() -> None:
    network = Network(1)
    a, b = network.host(1), network.host(2)
    a.connect_to(b)
    b.connect_to(a)
    network.run(SECOND)
    assert both_connected(a, b)
    assert not a.resets() + b.resets()
    sent = a.endpoint.stats.sent_datagrams + b.endpoint.stats.sent_datagrams
    assert sent <= 6, "the Hellos must stop once both sides are connected"


def test_messages_queued_before_handshake_arrive_in_order() -> None:
    network = Network(1, ROUGH)
    a, b = network.host(1), network.host(2)
    for number in range(20):
        a.send(b, b"%d" % number)
    network.run(SECOND)
    assert not b.incoming
    a.connect_to(b)
    assert network.run(10 * SECOND, lambda: len(b.bodies) == 20)
    assert b.bodies == [b"%d" % number for number in range(20)]


def test_peer_restart_causes_exactly_one_link_reset() -> None:
    network = Network(1)
    a, b = pair(network)
    a.send(b, b"before")
    network.run(SECOND)
    restarted = network.host(2)
    a.send(b, b"lost with the process")
    assert network.run(SECOND, lambda: "restarted" in a.resets())
    assert restarted.bodies == []
    a.send(restarted, b"after")
    network.run(SECOND)
    assert restarted.bodies == [b"after"]
    assert a.resets() == ["restarted"]
    assert [type(event) for event in a.events[-1:]] == [PeerSeen]


def test_peer_restart_is_detected_from_its_beacon() -> None:
    """The restarted peer starts no handshake, and no messages are queued for it."""
    network = Network(1)
    a, _ = pair(network)
    restarted = network.host(2)
    restarted.send_to(a, b"beacon")
    network.run(SECOND)
    assert both_connected(a, restarted)
    assert a.resets() == ["restarted"]


@each_seal
@pytest.mark.parametrize("seed", range(10))
def test_replay_from_previous_boot_does_not_reset_the_link(seal: Seal, seed: int) -> None:
    network = Network(seed, Faults(duplicate_percent=20, delay_us=(100, 5_000)))
    network.recorded = []
    a, b = pair(network, seal=seal)
    a.send(b, b"to the first", b"x" * 5_000)
    b.send(a, b"from the first", b"y" * 5_000)
    b.send_now(a, b"heartbeat of the first")
    network.run(SECOND)
    recorded, network.recorded = network.recorded, None
    restarted = network.host(2, seal=seal)
    restarted.connect_to(a)
    network.run(SECOND)
    assert both_connected(a, restarted)
    a.take_bodies()
    events = list(a.events)
    replay(network, a, recorded)
    replay(network, restarted, recorded)
    assert a.events == events
    assert not a.bodies
    assert not restarted.bodies
    a.send(restarted, b"still connected")
    restarted.send(a, b"likewise")
    network.run(SECOND)
    assert (restarted.bodies, a.bodies) == ([b"still connected"], [b"likewise"])
    assert a.resets() == ["restarted"]


@each_seal
def test_replay_cannot_revive_a_forgotten_peer(seal: Seal) -> None:
    network = Network(1)
    network.recorded = []
    a, b = pair(network, seal=seal)
    b.send(a, b"once")
    network.run(SECOND)
    recorded, network.recorded = network.recorded, None
    assert a.take_bodies() == [b"once"]
    del network.hosts[b.address]
    a.endpoint.forget(b.id)
    replay(network, a, recorded)
    assert not a.endpoint.connected(b.id)
    assert not a.bodies


def test_replay_is_rejected_after_forget_and_reconnect() -> None:
    """The replay window is new, but its floor is the datagram that completed the handshake."""
    network = Network(1)
    network.recorded = []
    a, b = pair(network)
    b.send(a, b"once")
    b.send_now(a, b"once")
    network.run(SECOND)
    a.endpoint.forget(b.id)
    a.take_bodies()
    a.connect_to(b)
    network.run(SECOND)
    assert both_connected(a, b)
    recorded, network.recorded = network.recorded, None
    replay(network, a, recorded)
    assert not a.bodies


def test_peer_resets_its_link_after_the_other_side_forgets_it() -> None:
    network = Network(1)
    a, b = pair(network)
    a.send(b, b"1")
    b.send(a, b"1")
    network.run(SECOND)
    b.endpoint.forget(a.id)
    a.send(b, b"lost with the memory")
    assert network.run(SECOND, lambda: a.resets() == ["forgotten"])
    a.send(b, b"2")
    b.send(a, b"2")
    network.run(SECOND)
    assert (b.bodies, a.bodies) == ([b"1", b"2"], [b"1", b"2"])
    assert a.resets() == ["forgotten"]
    assert not b.resets()


@pytest.mark.parametrize("seed", sweep(range(40), default=10))
def test_peers_reconnect_after_restart_or_forget_despite_loss(seed: int) -> None:
    network = Network(seed, ROUGH)
    a, b = pair(network)
    for step in range(6):
        match network.random.randrange(3):
            case 0:
                b.endpoint.forget(a.id)
            case 1:
                a.endpoint.forget(b.id)
            case 2:
                b = network.host(2)
        b.take_bodies()
        word = b"word %d" % step
        a.endpoint.connect(b.id, b.address, network.now)
        send_until_delivered(a, b, word)
        assert b.bodies[-1] == word


def send_until_delivered(a: Host, b: Host, word: bytes) -> None:
    """Send `word` until it arrives, resending after each link reset as real callers do."""
    resets = -1
    while word not in b.bodies:
        if len(a.resets()) != resets:
            resets = len(a.resets())
            a.send(b, word)
        a.network.run(SECOND // 10)
        assert a.network.now < 100 * SECOND


def test_responder_completes_handshake_if_final_hello_is_lost() -> None:
    """The initiator's final Hello is lost, and it has nothing else to send."""
    network = Network(1)
    a, b = network.host(1), network.host(2)
    network.intercept = lambda source, *_: source == b.address or a.endpoint.connected(b.id) == 0
    a.connect_to(b)
    network.run(SECOND)
    assert a.endpoint.connected(b.id)
    assert not b.endpoint.connected(a.id)
    network.intercept = lambda *_: True
    b.send(a, b"hello")
    network.run(SECOND)
    assert a.bodies == [b"hello"]


def test_handshake_is_retried_once_the_peer_address_becomes_known() -> None:
    """The peer's address is known only from a Hello whose handshake did not complete."""
    network = Network(1)
    a, b = network.host(1), network.host(2)
    a.send(b, b"waits")
    passed: list[Address] = []
    network.intercept = lambda source, *_: not passed and not passed.append(source)
    b.connect_to(a)
    network.run(5 * SECOND)
    assert passed == [b.address]
    assert not both_connected(a, b)
    network.intercept = lambda *_: True
    network.run(2 * SECOND)
    assert b.bodies == [b"waits"]


def test_unanswered_handshake_stops_after_four_attempts() -> None:
    network = Network(1)
    a = network.host(1)
    nobody = Host(network, ("10.0.0.9", 9), a.endpoint)
    nobody.stop()
    a.endpoint.connect(nobody.id, nobody.address, network.now)
    a.turn()
    network.run(10 * SECOND)
    assert a.endpoint.stats.sent_datagrams == 4


def test_handshake_is_retried_while_messages_are_queued() -> None:
    network = Network(1)
    a, b = network.host(1), network.host(2)
    del network.hosts[b.address]
    a.connect_to(b)
    a.send(b, b"waits")
    network.run(10 * SECOND)
    assert 10 <= a.endpoint.stats.sent_datagrams <= 20, "expected about one Hello per second"
    network.run(40 * SECOND)
    assert a.resets() == ["idle"]
    assert a.endpoint.address_of(b.id) is None
    assert a.endpoint.deadline() is None


def test_idle_peer_is_forgotten() -> None:
    network = Network(1)
    a, b = pair(network)
    network.run(Timing().link_idle_us + SECOND)
    assert a.resets() == b.resets() == ["idle"]
    assert not a.endpoint.connected(b.id)
    assert a.endpoint.deadline() is None


def test_replies_to_datagrams_for_previous_boot_are_rate_limited() -> None:
    network = Network(1)
    a, b = pair(network)
    restarted = network.host(2)
    network.intercept = lambda source, *_: source != a.address
    network.recorded = []
    for _ in range(100):
        a.send_now(b, b"for the first")
    for _, destination, data in list(network.recorded):
        if destination == restarted.address:
            restarted.on_datagram(data, a.address)
    assert restarted.endpoint.stats.sent_datagrams == 1
    assert restarted.endpoint.dropped["earlier process"] == 100
    assert not restarted.incoming


def test_peer_is_followed_to_new_address() -> None:
    network = Network(1)
    a, b = pair(network)
    del network.hosts[b.address]
    moved = Host(network, ("10.0.0.1", 99), b.endpoint)
    moved.send(a, b"from elsewhere")
    network.run(SECOND)
    assert a.endpoint.address_of(b.id) == moved.address
    assert a.events[-1] == PeerSeen(b.id, moved.address)
    a.send(moved, b"to elsewhere")
    network.run(SECOND)
    assert moved.bodies == [b"to elsewhere"]
    assert not a.resets()


def test_late_datagram_from_old_address_does_not_move_peer() -> None:
    network = Network(1)
    a, b = pair(network)
    network.recorded = []
    network.intercept = lambda *_: False
    b.send_now(a, b"late")
    b.send_now(a, b"in time")
    (_, _, late), (_, _, in_time) = network.recorded
    a.on_datagram(in_time, ("10.0.0.1", 99))
    a.on_datagram(late, b.address)
    assert a.bodies == [b"in time", b"late"]
    assert a.endpoint.address_of(b.id) == ("10.0.0.1", 99)


def test_replay_from_another_address_does_not_move_peer() -> None:
    network = Network(1)
    network.recorded = []
    a, b = pair(network)
    b.send_now(a, b"1")
    b.send_now(a, b"2")
    network.run(SECOND)
    for _, destination, data in network.recorded:
        if destination == a.address:
            a.on_datagram(data, ("6.6.6.6", 6))
    assert a.endpoint.address_of(b.id) == b.address


# --- duplicate ids ----------------------------------------------------------------------------


def test_endpoint_detects_two_peer_processes_with_the_same_id() -> None:
    network = Network(1)
    a, b = pair(network)
    network.faults = Faults(delay_us=(20_000, 20_000))  # Slow enough to avoid the Hello rate limit.
    duplicate = network.host(2, port=22)
    duplicate.connect_to(a)
    network.run(SECOND)
    assert a.resets() == ["restarted"]
    b.send_now(a, b"but I am alive")
    network.run(SECOND)
    assert a.notices() == ["same_id"]
    sent = a.endpoint.stats.sent_datagrams
    network.run(SECOND)
    assert a.endpoint.stats.sent_datagrams == sent, "the exchange of Hellos must end"
    assert a.endpoint.address_of(duplicate.id) == duplicate.address
    assert a.resets() == ["restarted"], "the link must not flap"


def test_peer_reconnects_after_a_process_with_the_same_id_stops() -> None:
    """A server on a copied directory stops once detected, so the original must reconnect."""
    network = Network(1)
    a, b = pair(network)
    duplicate = network.host(2, port=22)
    duplicate.connect_to(a)
    network.run(SECOND // 10)
    del network.hosts[duplicate.address]
    silent_at = network.now
    while network.now < silent_at + Timing().suspect_ceiling_us - SECOND // 5:
        b.send(a, b"the copy may be there still")
        network.run(SECOND // 10)
    assert a.endpoint.address_of(b.id) == duplicate.address
    assert not a.bodies
    b.send(a, b"later")
    timeout_us = 2 * Timing().link_retransmit_ceiling_us
    assert network.run(timeout_us, lambda: a.bodies[-1:] == [b"later"])
    assert a.endpoint.address_of(b.id) == b.address
    assert a.resets() == ["restarted", "restarted"]


def test_processes_with_same_id_exchange_messages_without_a_link() -> None:
    """Messages between two processes with the same id are unordered and not fresh."""
    network = Network(1)
    a, duplicate = network.host(1), network.host(1, port=11)
    for _ in range(2):
        a.send_to(duplicate, b"who are you?")
        duplicate.send_to(a, b"the same")
        network.run(SECOND)
    assert a.events == [DuplicateSeen(duplicate.address, a.endpoint.seals[0])] * 2
    assert duplicate.events == [DuplicateSeen(a.address, duplicate.endpoint.seals[0])] * 2
    assert (
        a.incoming
        == [
            Incoming(a.id, duplicate.address, b"the same", False, False, 0, False, a.endpoint._seal)
        ]
        * 2
    )
    assert not a.endpoint.connected(duplicate.id)
    assert a.endpoint.deadline() is None, "no state may be kept for the duplicate"


def test_message_from_another_cluster_with_our_own_id_is_delivered() -> None:
    """This happens if a data directory is copied before its cluster is bootstrapped."""
    network = Network(1)
    a, duplicate = network.host(1, cluster_id=7), network.host(1, port=11, cluster_id=8)
    duplicate.send_to(a, b"who are you?")
    network.run(SECOND)
    assert a.incoming == [
        Incoming(a.id, duplicate.address, b"who are you?", False, True, 8, False, a.endpoint._seal)
    ]


def test_endpoint_does_not_connect_to_a_replay_of_its_previous_run() -> None:
    """The replay is reported as a duplicate; only an identity check can show if it is alive."""
    network = Network(1)
    network.recorded = []
    a, b = pair(network)
    a.send(b, b"in order")
    a.send_now(b, b"at once")
    a.send_to(b, b"beacon")
    network.run(SECOND)
    recorded, network.recorded = network.recorded, None
    restarted = network.host(1)
    for source, _, data in recorded:
        if source == a.address:
            restarted.on_datagram(data, ("10.0.0.1", 77))
    heard = DuplicateSeen(("10.0.0.1", 77), restarted.endpoint.seals[0])
    assert all(event == heard for event in restarted.events)
    assert restarted.events
    assert {each.body for each in restarted.incoming} == {b"at once", b"beacon"}
    assert not any(each.fresh or each.known for each in restarted.incoming)
    network.run(SECOND)
    assert not restarted.endpoint.connected(a.id)


def test_stale_hello_does_not_reset_the_link() -> None:
    """The Hello carries an old challenge, and arrives after a newer Hello."""
    network = Network(1)
    a, b = pair(network)
    network.recorded = []
    b.endpoint.connect(a.id, ("10.0.0.9", 9), network.now)
    b.turn()
    ((_, _, overtaken),) = network.recorded
    b.endpoint.forget(a.id)
    b.connect_to(a)
    network.run(SECOND)
    assert a.resets() == ["forgotten"]
    a.on_datagram(overtaken, b.address)
    a.send(b, b"undisturbed")
    network.run(SECOND)
    assert b.bodies == [b"undisturbed"]
    assert a.resets() == ["forgotten"]
