"""Both ends of a link report the progress of a large message."""

from lossy_network import SECOND, Faults, Network, pair


def test_transfer_is_open_until_its_last_segment_and_slow_after_a_while() -> None:
    network = Network(1, Faults(delay_us=(200_000, 200_000)))
    a, b = pair(network)
    a.send(b, bytes(2_000_000))
    assert network.run(5 * SECOND, lambda: b.endpoint.transfers_of(a.id)[0].is_slow)
    assert network.run(5 * SECOND, lambda: a.endpoint.transfers_of(b.id)[1].is_slow)
    network.run(10 * SECOND)
    assert len(b.bodies) == 1
    assert 400_000 <= a.endpoint.round_trip_to(b.id) <= 410_000
    assert a.endpoint.round_trip_to(99) == 0
    transfers = *a.endpoint.transfers_of(b.id), *b.endpoint.transfers_of(a.id)
    assert not any(transfer.is_open for transfer in transfers)


def test_small_messages_and_unknown_peers_have_no_transfer() -> None:
    network = Network(1)
    a, b = pair(network)
    a.send(b, b"order")
    network.run(SECOND)
    for host, peer in (a, b.id), (b, a.id), (a, 99):
        assert [transfer.advanced_at for transfer in host.endpoint.transfers_of(peer)] == [0, 0]
