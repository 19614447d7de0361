"""A link limits its bytes in flight on a slow line, and only there."""

import pytest
from lossy_network import SECOND, Faults, Network, pair

from distinv.transport.api import Address
from distinv.wire.bottleneck import FLOOR_BYTES, UNLIMITED, Bottleneck


def acknowledge(bottleneck: Bottleneck, count: int, delay_us: int, size: int = 1_250) -> None:
    """Acknowledge every 10 ms, on a path with a round trip of 100 ms."""
    for number in range(count):
        bottleneck.on_ack(
            acked_bytes=size,
            flight_bytes=200_000,
            sample_us=100_000 + delay_us,
            shortest_us=100_000,
            now=number * 10_000,
        )


def test_bottleneck_follows_the_rate_of_the_line_until_the_queue_is_gone() -> None:
    bottleneck = Bottleneck(50_000)
    acknowledge(bottleneck, 4, delay_us=80_000)
    assert bottleneck.limit_bytes == 18_750
    acknowledge(bottleneck, 200, delay_us=0)
    assert bottleneck.limit_bytes == UNLIMITED


def test_bottleneck_ignores_a_busy_receiver() -> None:
    bottleneck = Bottleneck(50_000)
    acknowledge(bottleneck, 20, delay_us=300_000, size=64_000)
    assert bottleneck.limit_bytes == UNLIMITED


def test_bottleneck_ignores_a_delay_that_a_small_window_cannot_cause() -> None:
    bottleneck = Bottleneck(50_000)
    for now in range(0, SECOND, 10_000):
        bottleneck.on_ack(acked_bytes=1, flight_bytes=9, sample_us=SECOND, shortest_us=1, now=now)
        bottleneck.on_requested(1, 9)
    assert bottleneck.limit_bytes == UNLIMITED


def test_bottleneck_recovers_from_a_longer_route() -> None:
    bottleneck = Bottleneck(50_000)
    acknowledge(bottleneck, 100, delay_us=300_000)
    assert bottleneck.limit_bytes > 2 * FLOOR_BYTES


@pytest.mark.parametrize("outage_us", [0, SECOND])
def test_link_does_not_flood_a_slow_line(outage_us: int) -> None:
    network = Network(1, Faults(delay_us=(50_000, 50_001)))
    a, b = pair(network)
    a.send(b, b"first")
    network.run(SECOND)
    up_at = free_at = network.now + outage_us

    def cross(source: Address, destination: Address, data: bytes) -> bool:
        nonlocal free_at
        if source == a.address and network.now >= max(up_at, free_at - 200_000):
            free_at = max(free_at, network.now) + 8 * len(data)
            network.at(free_at + 50_000, network.deliver, source, destination, data)
        return source == b.address

    network.intercept = cross
    a.send(b, bytes(400_000))
    assert a.endpoint.is_delivering(b.id, network.now)
    network.run(outage_us)
    lost_bytes = a.endpoint.stats.sent_bytes if outage_us else 0
    assert network.run(6 * SECOND, lambda: len(b.bodies) == 2)
    assert a.endpoint.stats.sent_bytes - lost_bytes < 1_000_000
    network.run(SECOND)
    assert a.endpoint.is_delivering(b.id, up_at)
    assert not a.endpoint.is_delivering(b.id, network.now)
    assert not a.endpoint.is_delivering(99, 0)


@pytest.mark.slow
def test_leftover_limit_does_not_slow_the_repairs_on_a_fast_network() -> None:
    def duration_us(limit_bytes: int) -> int:
        network = Network(1, Faults(loss_percent=10, delay_us=(200, 201)))
        a, b = pair(network)
        a.send(b, b"first")
        network.run(5 * SECOND)
        a.endpoint._peers[b.id]._sender._bottleneck.limit_bytes = limit_bytes
        began = network.now
        for count in range(2, 40):
            a.send(b, bytes(15_000))
            assert network.run(5 * SECOND, lambda count=count: len(b.bodies) == count)
        return network.now - began

    assert duration_us(500_000) == duration_us(UNLIMITED)
