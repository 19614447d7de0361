"""A link learns a round-trip time that is longer than its initial timers."""

import pytest
from lossy_network import SECOND, Faults, Host, Network, pair


def exchange(network: Network, a: Host, b: Host, messages: int) -> int:
    """Send messages one at a time, and return the number of retransmissions."""
    before = a.endpoint.stats.repaired_segments
    for _ in range(messages):
        a.send(b, b"order")
        network.run(SECOND)
    assert len(b.take_bodies()) == messages
    return a.endpoint.stats.repaired_segments - before


@pytest.mark.parametrize("delay_us", [8_000, 40_000, 150_000])
def test_handshake_prevents_premature_retransmissions(delay_us: int) -> None:
    network = Network(1, Faults(delay_us=(delay_us, delay_us + 1)))
    a, b = pair(network)
    assert exchange(network, a, b, 10) == exchange(network, b, a, 10) == 0


def test_link_adapts_when_its_path_becomes_slower() -> None:
    network = Network(1)
    a, b = pair(network)
    exchange(network, a, b, 10)
    network.faults = Faults(delay_us=(40_000, 40_001))
    assert exchange(network, a, b, 25) > 0
    assert exchange(network, a, b, 10) == 0


def test_waiting_for_a_peer_to_start_does_not_slow_down_repairs() -> None:
    network = Network(1)
    a = network.host(1)
    a.endpoint.connect(2, ("10.0.0.1", 2), network.now)
    a.turn()
    network.run(2 * SECOND)
    b = network.host(2)
    a.connect_to(b)
    network.run(SECOND)
    network.faults, clean = Faults(loss_percent=100), network.faults
    a.send(b, b"order")
    network.faults = clean
    network.run(SECOND // 20)
    assert b.bodies == [b"order"]


def test_downtime_of_a_restarted_peer_does_not_slow_down_repairs() -> None:
    network = Network(1)
    a, _ = pair(network)
    network.run(SECOND // 3)
    b = network.host(2)
    b.connect_to(a)
    network.run(SECOND // 20)
    network.faults, clean = Faults(loss_percent=100), network.faults
    a.send(b, b"order")
    network.faults = clean
    network.run(SECOND // 20)
    assert b.bodies == [b"order"]
