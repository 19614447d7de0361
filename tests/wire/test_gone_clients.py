"""A link to a client that has gone rests, and loses nothing if the client comes back."""

from __future__ import annotations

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


def test_repeating_to_a_silent_client_ends_until_it_is_heard() -> None:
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


def test_repeating_to_a_silent_server_goes_on() -> None:
    network, server, client = server_and_client()
    network.intercept = lambda *_: False
    client.send(server, b"request")
    network.run(10 * SECOND)
    network.intercept = lambda *_: True
    assert network.run(2 * SECOND, lambda: server.bodies == [b"request"])


def test_a_suspended_client_that_forgot_the_server_is_greeted() -> None:
    network, server, client = server_and_client()
    server.endpoint.suspend(client.id)
    client.endpoint.forget(server.id)
    client.greet(server)
    assert network.run(SECOND, lambda: client.endpoint.connected(server.id))


def test_unordered_messages_pass_a_suspended_link() -> None:
    """A follower that has forwarded commands is a client of its leader, and needs heartbeats."""
    network, server, client = server_and_client()
    server.endpoint.suspend(client.id)
    server.send_now(client, b"heartbeat")
    assert network.run(SECOND, lambda: client.bodies == [b"heartbeat"])


@pytest.mark.parametrize("owed", [False, True])
def test_a_closing_endpoint_sends_the_acknowledgement_that_it_owes(owed: bool) -> None:
    network, server, client = server_and_client()
    if owed:
        server.send(client, b"reply")
        assert network.run(SECOND, lambda: bool(client.bodies))
    network.recorded = []
    client.endpoint.acknowledge_all(network.now)
    client.turn()
    del network.hosts[client.address]
    network.run(5 * SECOND)
    assert [source for source, _, _ in network.recorded] == [client.address] * owed


def test_an_unknown_peer_is_not_added_by_being_marked() -> None:
    network = Network(1)
    server, client = network.host(1), network.host(2)
    server.endpoint.mark_client(client.id)
    server.endpoint.suspend(client.id)
    assert server.endpoint.deadline() is None
