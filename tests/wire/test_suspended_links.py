"""Tests that the link to a silent client is suspended, and resumes without losing data."""

import pytest
from lossy_network import SECOND, Host, Network, pair


def server_and_client() -> tuple[Network, Host, Host]:
    network = Network(1)
    server, client = pair(network)
    server.endpoint.mark_client(client.id)
    return network, server, client


def datagrams_in(network: Network, seconds: int) -> int:
    network.recorded = []
    network.run(seconds * SECOND)
    return len(network.recorded)


def test_retransmission_to_silent_client_pauses_until_it_returns() -> None:
    network, server, client = server_and_client()
    network.intercept = lambda *_: False
    server.send(client, b"reply")
    assert 4 <= datagrams_in(network, 2) <= 6
    server.send(client, b"server list")
    assert datagrams_in(network, 20) == 0
    network.intercept = lambda *_: True
    client.send_now(server, b"ping")
    assert network.run(SECOND // 10, lambda: client.bodies == [b"reply", b"server list"])
    assert server.resets() == []


def test_retransmission_to_silent_server_continues() -> None:
    network, server, client = server_and_client()
    network.intercept = lambda *_: False
    client.send(server, b"request")
    network.run(10 * SECOND)
    network.intercept = lambda *_: True
    assert network.run(2 * SECOND, lambda: server.bodies == [b"request"])


def test_suspended_client_can_repeat_the_handshake() -> None:
    network, server, client = server_and_client()
    server.endpoint.suspend(client.id)
    client.endpoint.forget(server.id)
    client.connect_to(server)
    assert network.run(SECOND, lambda: client.endpoint.connected(server.id))


def test_unordered_messages_bypass_a_suspended_link() -> None:
    """A follower that forwards commands counts as a client, but still needs heartbeats."""
    network, server, client = server_and_client()
    server.endpoint.suspend(client.id)
    server.send_now(client, b"heartbeat")
    assert network.run(SECOND, lambda: client.bodies == [b"heartbeat"])


@pytest.mark.parametrize("ack_pending", [False, True])
def test_closing_endpoint_sends_pending_ack(ack_pending: bool) -> None:
    network, server, client = server_and_client()
    if ack_pending:
        server.send(client, b"reply")
        assert network.run(SECOND, lambda: bool(client.bodies))
    network.recorded = []
    client.endpoint.acknowledge_all(network.now)
    client.turn()
    del network.hosts[client.address]
    network.run(5 * SECOND)
    assert [source for source, _, _ in network.recorded] == [client.address] * ack_pending


def test_marking_or_suspending_an_unknown_peer_has_no_effect() -> None:
    network = Network(1)
    server, client = network.host(1), network.host(2)
    server.endpoint.mark_client(client.id)
    server.endpoint.suspend(client.id)
    assert server.endpoint.deadline() is None


def test_separate_datagram_bypasses_a_suspended_link_and_its_queues() -> None:
    network, server, client = server_and_client()
    server.endpoint.suspend(client.id)
    server.endpoint.send(client.id, b"reply", network.now)
    server.endpoint.send_now(client.id, b"queued", network.now)
    datagram = server.endpoint.separate_datagram(client.id, b"heartbeat")
    assert datagram is not None
    address, data = datagram
    arrived = client.endpoint.receive_untrusted(data, server.address, network.now)
    assert address == client.address
    assert [(message.body, message.fresh) for message in arrived] == [(b"heartbeat", True)]


def test_separate_datagram_needs_a_handshake() -> None:
    network = Network(1)
    server, client = network.host(1), network.host(2)
    assert server.endpoint.separate_datagram(client.id, b"heartbeat") is None
    server.endpoint.connect(client.id, client.address, network.now)
    assert server.endpoint.separate_datagram(client.id, b"heartbeat") is None
