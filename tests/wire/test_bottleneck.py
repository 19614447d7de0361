"""A link limits its bytes in flight on a slow line, and only there."""

import pytest
from lossy_network import SECOND, Faults, Network, pair

from benchmarks.harness.virtual_lines import MESSAGE_BYTES, Line, transfer
from distinv.transport.api import Address
from distinv.wire.bottleneck import Bottleneck
from distinv.wire.delay_window import UNLIMITED


def test_overflow_sets_a_limit_that_grows_until_it_ends() -> None:
    bottleneck = Bottleneck(100_000)
    bottleneck.on_requested(40_000, 80_000)
    assert bottleneck.limit_bytes == UNLIMITED
    bottleneck.on_requested(1, 80_000)
    assert bottleneck.limit_bytes == 10_000
    sent = bottleneck.delay_window.on_send(0, is_app_limited=False)
    bottleneck.on_ack(sent, acked_bytes=8_000, flight_bytes=0, is_repair=True, now=1)
    assert bottleneck.limit_bytes == 11_000
    bottleneck.on_ack(sent, acked_bytes=400_000, flight_bytes=0, is_repair=False, now=2)
    assert bottleneck.limit_bytes == UNLIMITED


def test_small_window_cannot_overflow_a_buffer() -> None:
    bottleneck = Bottleneck(100_000)
    for _ in range(100):
        bottleneck.on_requested(1_000, 9_000)
    assert bottleneck.limit_bytes == UNLIMITED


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


def test_first_window_overflows_a_shallow_buffer_only_once() -> None:
    line = Line(mbit=1, round_trip_ms=100, buffer_ms=100)
    assert transfer(line, messages=2, seed=1).dropped_bytes < 1.25 * 2 * MESSAGE_BYTES


@pytest.mark.slow
def test_leftover_limit_does_not_slow_the_repairs_on_a_fast_network() -> None:
    def duration_us(limit_bytes: int) -> int:
        network = Network(1, Faults(loss_percent=10, delay_us=(200, 201)))
        a, b = pair(network)
        a.send(b, b"first")
        network.run(5 * SECOND)
        a.endpoint._peers[b.id]._sender._bottleneck._set_overflow_limit(limit_bytes)
        began = network.now
        for count in range(2, 40):
            a.send(b, bytes(15_000))
            assert network.run(5 * SECOND, lambda count=count: len(b.bodies) == count)
        return network.now - began

    assert duration_us(500_000) == duration_us(UNLIMITED)
