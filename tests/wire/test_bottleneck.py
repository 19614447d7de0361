"""A link limits its bytes in flight on a slow line, and only there."""

import pytest
from lossy_network import SECOND, Faults, Network, pair

from distinv.transport.api import Address
from distinv.wire.bottleneck import FLOOR_BYTES, UNLIMITED, Bottleneck, Sample

FITTING_BYTES = 18_750
"""The bytes that cross 1 Mbit/s in a round trip of 100 ms and a queue of 50 ms."""


class Path:
    """A path with a round trip of 100 ms, which acknowledges every 10 ms."""

    def __init__(self) -> None:
        self.bottleneck = Bottleneck(50_000)
        self.now = 0
        self.acknowledge(1, delay_us=0)

    def acknowledge(
        self, count: int, *, delay_us: int, size: int = 1_250, flight: int = 200_000
    ) -> int:
        """Return the limit after `count` acknowledgements."""
        for _ in range(count):
            self.now += 10_000
            self.bottleneck.on_ack(Sample(size, 100_000 + delay_us, flight), flight, self.now)
        return self.bottleneck.limit_bytes


def test_bottleneck_follows_the_rate_of_the_line_until_the_queue_is_gone() -> None:
    path = Path()
    assert path.acknowledge(8, delay_us=80_000) == FITTING_BYTES
    assert path.acknowledge(200, delay_us=0) == UNLIMITED


def test_bottleneck_ignores_a_busy_receiver() -> None:
    assert Path().acknowledge(20, delay_us=300_000, size=64_000) == UNLIMITED


def test_bottleneck_ignores_a_few_late_acknowledgements() -> None:
    path = Path()
    for _ in range(10):
        assert path.acknowledge(3, delay_us=300_000) == UNLIMITED
        path.acknowledge(1, delay_us=0)


def test_bottleneck_ignores_a_window_that_nearly_fits() -> None:
    assert Path().acknowledge(20, delay_us=140_000, flight=30_000) == UNLIMITED


def test_bottleneck_ignores_a_delay_that_a_small_window_cannot_cause() -> None:
    path = Path()
    for _ in range(100):
        path.bottleneck.on_requested(1, 9)
        assert path.acknowledge(1, delay_us=SECOND, size=1, flight=9) == UNLIMITED


def test_bottleneck_ignores_a_window_that_is_acknowledged_at_once() -> None:
    assert Path().acknowledge(20, delay_us=SECOND, size=20_000, flight=20_000) == UNLIMITED


def test_bottleneck_recovers_from_a_longer_route() -> None:
    path = Path()
    path.acknowledge(8, delay_us=80_000)
    assert path.acknowledge(100, delay_us=300_000, flight=FITTING_BYTES) >= 2 * FITTING_BYTES


def test_bottleneck_leaves_the_floor_if_the_delay_remains() -> None:
    path = Path()
    assert path.acknowledge(8, delay_us=300_000, size=200) == FLOOR_BYTES
    assert path.acknowledge(8, delay_us=300_000, size=200, flight=FLOOR_BYTES) > FLOOR_BYTES


def test_bottleneck_shrinks_once_for_a_loss_behind_a_queue() -> None:
    path = Path()
    path.acknowledge(8, delay_us=80_000)
    for _ in range(2):
        path.bottleneck.on_repaired(1, FITTING_BYTES)
        assert path.bottleneck.limit_bytes == FITTING_BYTES * 3 // 4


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
