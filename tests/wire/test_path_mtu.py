"""Tests of paths that silently drop large datagrams, and of packet loss that looks similar."""

import pytest
from lossy_network import ROUGH, SECOND, Faults, Host, Network, pair

from distinv.wire.events import Notice
from distinv.wire.seal import KeySeal

IP_AND_UDP_BYTES = 28
LARGE = bytes(range(256)) * 40


def limit(network: Network, mtu: int) -> None:
    network.intercept = lambda source, destination, data: len(data) + IP_AND_UDP_BYTES <= mtu


def chat(network: Network, a: Host, b: Host, seconds: int) -> None:
    """Exchange heartbeats for a while, as two servers do."""
    for _ in range(seconds * 20):
        a.send_now(b, b"beat")
        b.send_now(a, b"beat")
        network.run(SECOND // 20)
    a.take_bodies(), b.take_bodies()


def largest_datagram(network: Network, a: Host, b: Host) -> int:
    """Return the size of the largest datagram that carries a large message."""
    network.recorded = []
    a.send(b, LARGE)
    largest = max(len(data) for _, _, data in network.recorded)
    assert network.run(5 * SECOND, lambda: LARGE in b.bodies)
    b.take_bodies()
    return largest


@pytest.mark.parametrize("payload_bytes", [1_200, 8_900])
@pytest.mark.parametrize("mtu", [576, 700, 1_000, 1_227])
def test_messages_arrive_promptly_on_a_path_with_a_small_mtu(mtu: int, payload_bytes: int) -> None:
    network = Network(mtu)
    a, b = pair(network, seal=KeySeal(bytes(32)), payload_bytes=payload_bytes)
    limit(network, mtu)
    bodies = [b"before", LARGE, b"after", bytes(900), b"last"]
    a.send(b, *bodies)
    b.send(a, *bodies)
    assert network.run(SECOND * 3 // 10, lambda: a.bodies == b.bodies == bodies)
    assert a.resets() == b.resets() == []


@pytest.mark.parametrize("seed", range(10))
def test_stream_survives_mtu_drop_under_packet_loss(seed: int) -> None:
    network = Network(seed, ROUGH)
    a, b = pair(network)
    bodies = [network.random.randbytes(network.random.randrange(3_000)) for _ in range(40)]
    for number, body in enumerate(bodies):
        if number == 20:
            limit(network, 576)
        a.send(b, body)
        network.run(5_000)
        a.endpoint.check()
    assert network.run(60 * SECOND, lambda: b.bodies == bodies)


def test_small_mtu_is_reported_once_and_large_datagrams_resume_later() -> None:
    network = Network(1)
    a, b = pair(network)
    limit(network, 1_220)
    assert largest_datagram(network, a, b) == 1_200
    chat(network, a, b, 10)
    (notice,) = [event for event in a.events if isinstance(event, Notice)]
    assert (notice.kind, notice.address) == ("small_mtu", b.address)
    assert "path MTU is probably below 1228" in notice.detail
    assert largest_datagram(network, a, b) == 548
    limit(network, 1_500)
    chat(network, a, b, 2)
    assert largest_datagram(network, a, b) == 1_200


def test_partition_is_not_mistaken_for_small_mtu() -> None:
    network = Network(1)
    a, b = pair(network)
    limit(network, 0)
    a.send(b, LARGE)
    chat(network, a, b, 20)
    limit(network, 1_500)
    chat(network, a, b, 1)
    assert (largest_datagram(network, a, b), a.notices()) == (1_200, [])


@pytest.mark.slow
def test_packet_loss_is_not_mistaken_for_small_mtu() -> None:
    network = Network(1, ROUGH)
    a, b = pair(network)
    for _ in range(100):
        largest_datagram(network, a, b)
    network.faults = Faults()
    chat(network, a, b, 1)
    assert (largest_datagram(network, a, b), a.notices()) == (1_200, [])


def test_large_unordered_message_is_still_sent_after_mtu_fallback() -> None:
    network = Network(1)
    a, b = pair(network)
    limit(network, 1_000)
    largest_datagram(network, a, b)
    a.send_now(b, bytes(800))
    assert network.run(SECOND, lambda: b.bodies == [bytes(800)])


def test_busy_peer_that_only_sends_heartbeats_is_not_mistaken_for_small_mtu() -> None:
    network = Network(1)
    a, b = pair(network)
    network.intercept = lambda source, destination, data: source == b.address
    a.send(b, LARGE)
    chat(network, a, b, 5)
    limit(network, 1_500)
    chat(network, a, b, 2)
    assert (largest_datagram(network, a, b), a.notices()) == (1_200, [])
