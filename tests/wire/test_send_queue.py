"""The send queue of a link: a responsive peer gets every legal burst, and memory is bounded."""

import pytest
from attrs import evolve
from lossy_network import CLEAN, ROUGH, SECOND, Host, Network, pair

from distinv.config import Limits
from distinv.testing.virtual_network import Faults
from distinv.wire.link import SNAPSHOT_WINDOW_CHUNKS, queue_capacity

LIMITS = Limits(
    message_bytes=10_000,
    client_window_bytes=30_000,
    snapshot_chunk_bytes=2_000,
    link_window_bytes=4_000,
    link_queue_bytes=1_000,
)
LARGEST = bytes(LIMITS.message_bytes)
COMMANDS = [bytes(300)] * (LIMITS.client_window_bytes // 300)
CHUNKS = [bytes(LIMITS.snapshot_chunk_bytes)] * SNAPSHOT_WINDOW_CHUNKS


def cut_off_pair() -> tuple[Network, Host, Host]:
    """Return two connected hosts whose datagrams are all lost, and fill the first one's window."""
    network = Network(1)
    a, b = pair(network, limits=LIMITS)
    network.intercept = lambda *_: False
    a.send(b, bytes(LIMITS.link_window_bytes))
    return network, a, b


@pytest.mark.parametrize("faults", [CLEAN, ROUGH], ids=["clean", "rough"])
@pytest.mark.parametrize("queue_bytes", [0, 1_000, 20_000])
def test_responsive_peer_gets_full_windows_and_the_largest_message(
    queue_bytes: int, faults: Faults
) -> None:
    network = Network(1, faults)
    a, b = pair(network, limits=evolve(LIMITS, link_queue_bytes=queue_bytes))
    burst = [*COMMANDS, *CHUNKS, LARGEST]
    assert a.send(b, *burst)
    assert network.run(60 * SECOND, lambda: b.bodies == burst)
    assert a.resets() == []


def test_default_queue_is_not_enlarged() -> None:
    assert queue_capacity(Limits()) == Limits().link_queue_bytes


@pytest.mark.parametrize("is_client", [False, True])
def test_long_queue_does_not_grow_for_an_unresponsive_peer(is_client: bool) -> None:
    network, a, b = cut_off_pair()
    if is_client:
        a.endpoint.mark_client(b.id)
    a.send(b, bytes(LIMITS.link_queue_bytes))
    network.run(3 * SECOND)
    assert not a.send(b, b"afterwards")
    assert a.resets() == ["queue_full"]
    network.intercept = lambda *_: True
    b.send(a, b"back")
    network.run(SECOND)
    assert b.bodies == [b"afterwards"]


def test_short_queue_is_kept_for_an_unresponsive_peer() -> None:
    network, a, b = cut_off_pair()
    network.run(10 * SECOND)
    assert a.send(b, b"short")
    network.intercept = lambda *_: True
    network.run(3 * SECOND)
    assert b.bodies[1:] == [b"short"]


def test_long_queue_is_kept_for_a_peer_that_was_silent_because_the_link_was_idle() -> None:
    network = Network(1)
    a, b = pair(network, limits=LIMITS)
    network.run(10 * SECOND)
    assert a.send(b, LARGEST, LARGEST)


def test_long_queue_is_kept_for_a_peer_that_is_heard_but_acknowledges_nothing() -> None:
    """A server in a long turn sends only signs of life."""
    network, a, b = cut_off_pair()
    network.intercept = lambda source, *_: source == b.address
    a.send(b, LARGEST)
    for _ in range(50):
        b.send_now(a, b"alive")
        network.run(SECOND // 10)
    assert a.send(b, LARGEST)


def test_message_that_overflows_the_queue_starts_the_new_stream() -> None:
    network = Network(1)
    a, b = pair(network, limits=LIMITS)
    fitting = [LARGEST] * (queue_capacity(LIMITS) // len(LARGEST))
    last = b"!" * len(LARGEST)
    assert not a.send(b, *fitting, last)
    network.run(SECOND)
    assert a.resets() == ["queue_full"]
    assert b.bodies == [last]
