"""Servers whose shared limits differ take no part with one another, and say so."""

from __future__ import annotations

import pytest
from attrs import evolve
from virtual_cluster import log_of, new_network, start

from distinv.config import Limits
from distinv.testing.virtual_hosts import Server
from distinv.testing.virtual_network import VirtualNetwork

OTHER = {"keys_max": 5}
COMPLAINT = "keys_max is 5 here and 1000000 there"


def configured(server: Server, **limits: int) -> Server:
    """Restart the server with these limits."""
    server.config = evolve(server.config, limits=evolve(Limits(), **limits))
    server.crash()
    server.start()
    return server


@pytest.fixture
def network() -> VirtualNetwork:
    return new_network()


def cluster(network: VirtualNetwork) -> list[Server]:
    entries = log_of(9, 1, has_client_data=False, voters=3)
    return [start(network, number, entries) for number in (1, 2, 3)]


def leaders(network: VirtualNetwork) -> list[str]:
    return [server.name for server in network.hosts.values() if server.serves]


def follows(server: Server) -> bool:
    return server.engine.node.leader is not None


def test_a_majority_goes_on_without_a_server_that_is_configured_otherwise(
    network: VirtualNetwork,
) -> None:
    one, _, odd = cluster(network)
    configured(odd, **OTHER)
    network.run(10_000_000)
    assert len(leaders(network)) == 1
    assert not follows(odd)
    assert odd.engine.node.applied < one.engine.node.applied
    assert len(odd.logged(COMPLAINT)) == 2, "once for each of the others"
    (line,) = one.logged("configured otherwise")
    assert "server s3 at 10.0.0.3:4747" in line
    assert "keys_max is 1000000 here and 5 there" in line

    configured(odd)
    assert network.run(10_000_000, lambda: follows(odd) and odd.engine.node.applied > 1)


def test_a_leader_that_is_configured_otherwise_leads_nobody(network: VirtualNetwork) -> None:
    servers = cluster(network)
    assert network.run(10_000_000, lambda: leaders(network))
    (leader,) = [server for server in servers if server.engine.node.serving]
    configured(leader, **OTHER)
    network.run(10_000_000)
    assert len(leaders(network)) == 1
    assert not follows(leader)


def test_limits_are_changed_one_server_after_the_other(network: VirtualNetwork) -> None:
    servers = cluster(network)
    assert network.run(10_000_000, lambda: leaders(network))
    for server in servers:
        configured(server, **OTHER)
        network.run(1_000_000)
        assert network.run(10_000_000, lambda: leaders(network)), (
            "there is always a majority that agrees"
        )
    assert network.run(10_000_000, lambda: all(map(follows, servers)))


def test_no_cluster_is_born_while_its_servers_are_configured_differently(
    network: VirtualNetwork,
) -> None:
    one, odd = start(network, 1), configured(start(network, 2), **OTHER)
    network.run(10_000_000)
    assert [server.engine.cluster_id for server in (one, odd)] == [0, 0]
    assert odd.logged(COMPLAINT)
    configured(odd)
    assert network.run(10_000_000, lambda: one.engine.cluster_id == odd.engine.cluster_id != 0)


def test_a_blank_server_that_is_configured_otherwise_joins_no_cluster(
    network: VirtualNetwork,
) -> None:
    start(network, 1, log_of(9, 1, has_client_data=False))
    odd = configured(start(network, 2), **OTHER)
    network.run(10_000_000)
    assert odd.engine.cluster_id == 0
    assert odd.engine.node.log.last_index == 0
    assert odd.logged(COMPLAINT)


def test_servers_of_an_earlier_release_may_have_any(network: VirtualNetwork) -> None:
    """They do not tell theirs. All are configured alike, and the first one is upgraded."""
    servers = [configured(server, **OTHER) for server in cluster(network)]
    for earlier in servers[1:]:
        earlier.engine.endpoint.speaks = (1, 1)
        earlier.engine._presence._limits = ()
    assert network.run(10_000_000, lambda: leaders(network) and all(map(follows, servers)))
    assert not servers[0].logged("configured otherwise")
