"""Tests of peers that change address: a new router, NAT rebinding, or two network interfaces."""

import pytest
from lossy_network import SECOND, Host, Network, pair

from distinv.config import Timing
from distinv.transport.api import Address
from distinv.wire.events import PeerSeen
from distinv.wire.seal import KeySeal, PlainSeal, Seal

BEACON_US = Timing().beacon_unjoined_us
ATTACKER: Address = ("6.6.6.6", 6)
each_seal = pytest.mark.parametrize("seal", [PlainSeal(), KeySeal(bytes(32))], ids=["plain", "key"])


def move(host: Host, address: Address) -> None:
    """Change a host's address without restarting its process."""
    hosts = host.network.hosts
    if hosts.get(host.address) is host:
        del hosts[host.address]
    host.address = address
    hosts[address] = host


def exchange(a: Host, b: Host) -> None:
    """Swap the addresses of two hosts."""
    first, second = a.address, b.address
    move(a, second)
    move(b, first)


def announce(*hosts: Host, rounds: int = 4) -> None:
    """Make all hosts send beacons to each other, as servers without a leader do."""
    for _ in range(rounds):
        for host in hosts:
            for other in hosts:
                if other is not host:
                    host.send_to(other, b"beacon")
        hosts[0].network.run(BEACON_US)


def seen_addresses(host: Host) -> list[Address]:
    """Return the addresses at which this host has seen peers, in order."""
    return [event.address for event in host.events if isinstance(event, PeerSeen)]


# --- real address changes ---------------------------------------------------------------------


@each_seal
def test_peers_that_both_moved_reconnect_through_beacons(seal: Seal) -> None:
    """Neither peer knows the other's new address, so only broadcasts get through."""
    network = Network(1)
    a, b = pair(network, seal=seal)
    move(a, ("192.168.178.1", 1))
    move(b, ("192.168.178.2", 2))
    announce(a, b)
    assert a.endpoint.address_of(b.id) == b.address
    assert b.endpoint.address_of(a.id) == a.address
    assert seen_addresses(a)[-1] == b.address
    a.send(b, b"in the new network")
    b.send(a, b"likewise")
    network.run(SECOND)
    assert (b.bodies, a.bodies) == ([b"in the new network"], [b"likewise"])
    assert not a.resets() + b.resets()


def test_peers_that_swapped_addresses_reconnect() -> None:
    """After the swap, a datagram for the other peer comes back to its sender."""
    network = Network(1)
    a, b = pair(network)
    exchange(a, b)
    announce(a, b)
    a.send(b, b"to where I was")
    network.run(SECOND)
    assert b.bodies == [b"to where I was"]
    assert b.endpoint.address_of(a.id) == a.address


def test_peer_notices_at_once_that_two_other_peers_swapped_addresses() -> None:
    """A peer that receives a misdirected datagram replies with a Hello, revealing its address."""
    network = Network(1)
    a, b = pair(network)
    c = network.host(3)
    for each in (a, b):
        c.connect_to(each)
        network.run(SECOND)
    exchange(a, b)
    c.send(a, b"for the first")
    c.send(b, b"for the second")
    network.run(SECOND)
    assert (a.bodies, b.bodies) == ([b"for the first"], [b"for the second"])
    assert not c.resets()


def test_server_follows_client_after_nat_rebinding() -> None:
    network = Network(1)
    server, client = pair(network)
    client.send(server, b"before")
    network.run(SECOND)
    move(client, ("10.0.0.1", 40_002))
    client.endpoint.forget(server.id)
    client.connect_to(server)  # The client sends nothing but the handshake.
    network.run(SECOND)
    server.send(client, b"an answer")
    network.run(SECOND)
    assert client.bodies == [b"an answer"]


# --- forged address changes -------------------------------------------------------------------


@each_seal
def test_replayed_hello_does_not_move_peer(seal: Seal) -> None:
    """The Hello is first delivered late, after newer datagrams, and then a second time."""
    network = Network(1)
    a, b = pair(network, seal=seal)
    network.recorded = []
    network.intercept = lambda *_: False
    a.endpoint.connect(b.id, ATTACKER, network.now)  # This makes it send a Hello.
    a.turn()
    b.on_datagram(network.recorded[0][2], a.address)
    answer = network.recorded[1][2]
    network.intercept = lambda *_: True
    b.send(a, b"later")
    network.run(SECOND)
    known = seen_addresses(a)
    for _ in range(2):
        a.on_datagram(answer, ATTACKER)
    assert a.endpoint.dropped == {"replay": 1}
    assert seen_addresses(a) == known
    assert a.endpoint.address_of(b.id) == b.address


def test_spoofed_peer_address_is_corrected_by_the_next_genuine_datagram() -> None:
    """An attacker who can intercept datagrams could drop them anyway, so this is sufficient."""
    network = Network(1)
    a, b = pair(network)
    network.recorded = []
    network.intercept = lambda *_: False
    b.send_now(a, b"intercepted")
    network.intercept = lambda *_: True
    a.on_datagram(network.recorded[0][2], ATTACKER)
    assert a.endpoint.address_of(b.id) == ATTACKER
    b.send_now(a, b"the next")
    network.run(SECOND)
    assert a.endpoint.address_of(b.id) == b.address


# --- peers with two addresses -----------------------------------------------------------------

WIRE, AIR = "10.0.0.1", "172.16.0.1"


def two_networks(network: Network, *hosts: Host) -> None:
    """Put the hosts on two networks. A datagram is sent on its destination's network."""

    def route(source: Address, destination: Address, data: bytes) -> bool:
        network.after(1_000, network.deliver, (destination[0], source[1]), destination, data)
        return False

    network.intercept = route
    for host in hosts:
        for name in (WIRE, AIR):
            network.hosts[name, host.address[1]] = host


def test_beacons_from_alternating_addresses_do_not_move_peer() -> None:
    """Beacons are sent on both networks, and there is no other traffic."""
    network = Network(1)
    a, b = pair(network)
    two_networks(network, a, b)
    known = seen_addresses(a)
    for _ in range(5):
        for name in (AIR, WIRE):
            b.endpoint.send_to((name, a.address[1]), b"beacon", network.now)
        b.turn()
        network.run(5 * SECOND)
    assert seen_addresses(a) == known
    assert a.endpoint.stats.received_datagrams > 10


@pytest.mark.slow
def test_servers_sharing_two_networks_settle_on_one_network() -> None:
    """One server uses Ethernet and the other Wi-Fi. If both switched, they would swap forever."""
    network = Network(1)
    a, b = pair(network)
    two_networks(network, a, b)
    known = len(seen_addresses(a))
    network.recorded = []
    b.send_now(a, b"by radio")
    a.on_datagram(network.recorded[0][2], (AIR, b.address[1]))
    for _ in range(2_000):
        a.send_now(b, b"busy")
        b.send_now(a, b"busy")
        network.run(1_000)
    assert len(seen_addresses(a)) - known < 10
    at_a, at_b = b.endpoint.address_of(a.id), a.endpoint.address_of(b.id)
    assert at_a is not None
    assert at_b is not None
    assert at_a[0] == at_b[0], "both must end up on the same network"
