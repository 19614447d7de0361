"""Where a known process is reached: a new router, a forgetful NAT, a machine with two cards."""

from __future__ import annotations

import pytest
from lossy_network import SECOND, Host, Network, pair

from distinv.config import Timing
from distinv.transport.api import Address
from distinv.wire.endpoint import PeerSeen
from distinv.wire.seal import KeySeal, PlainSeal, Seal

BEACON_US = Timing().beacon_unjoined_us
STRANGE: Address = ("6.6.6.6", 6)
each_seal = pytest.mark.parametrize("seal", [PlainSeal(), KeySeal(bytes(32))], ids=["plain", "key"])


def move(host: Host, address: Address) -> None:
    """The machine has another address from now on; the process goes on."""
    hosts = host.network.hosts
    if hosts.get(host.address) is host:
        del hosts[host.address]
    host.address = address
    hosts[address] = host


def exchange(a: Host, b: Host) -> None:
    """Each has the other's address now."""
    first, second = a.address, b.address
    move(a, second)
    move(b, first)


def announce(*hosts: Host, rounds: int = 4) -> None:
    """All say to all that they are there, as servers without a leader do."""
    for _ in range(rounds):
        for host in hosts:
            for other in hosts:
                if other is not host:
                    host.send_to(other, b"beacon")
        hosts[0].network.run(BEACON_US)


def places(host: Host) -> list[Address]:
    """Where it found others, one after the other."""
    return [event.address for event in host.events if isinstance(event, PeerSeen)]


# --- it has moved -----------------------------------------------------------------------------


@each_seal
def test_two_that_have_both_moved_find_each_other_by_their_announcements(seal: Seal) -> None:
    """Neither knows where to write to, so all that they hear is what goes to everybody."""
    network = Network(1)
    a, b = pair(network, seal=seal)
    move(a, ("192.168.178.1", 1))
    move(b, ("192.168.178.2", 2))
    announce(a, b)
    assert a.endpoint.address_of(b.id) == b.address
    assert b.endpoint.address_of(a.id) == a.address
    assert places(a)[-1] == b.address
    a.send(b, b"in the new network")
    b.send(a, b"likewise")
    network.run(SECOND)
    assert (b.bodies, a.bodies) == ([b"in the new network"], [b"likewise"])
    assert not a.resets() + b.resets()


def test_two_that_have_exchanged_their_addresses_find_each_other() -> None:
    """What one sends to the other comes back to itself."""
    network = Network(1)
    a, b = pair(network)
    exchange(a, b)
    announce(a, b)
    a.send(b, b"to where I was")
    network.run(SECOND)
    assert b.bodies == [b"to where I was"]
    assert b.endpoint.address_of(a.id) == a.address


def test_a_third_hears_at_once_that_two_have_exchanged_their_addresses() -> None:
    """Who gets what is meant for the other greets, and the greeting shows where it is."""
    network = Network(1)
    a, b = pair(network)
    c = network.host(3)
    for each in (a, b):
        c.greet(each)
        network.run(SECOND)
    exchange(a, b)
    c.send(a, b"for the first")
    c.send(b, b"for the second")
    network.run(SECOND)
    assert (a.bodies, b.bodies) == ([b"for the first"], [b"for the second"])
    assert not c.resets()


def test_a_server_follows_a_client_whose_nat_gave_it_another_port() -> None:
    network = Network(1)
    server, client = pair(network)
    client.send(server, b"before")
    network.run(SECOND)
    move(client, ("10.0.0.1", 40_002))
    client.endpoint.forget(server.id)
    client.greet(server)  # that is all it says
    network.run(SECOND)
    server.send(client, b"an answer")
    network.run(SECOND)
    assert client.bodies == [b"an answer"]


# --- it has not -------------------------------------------------------------------------------


@each_seal
def test_a_recorded_greeting_moves_nobody(seal: Seal) -> None:
    """Neither one that has arrived, nor one that was kept back until later ones had."""
    network = Network(1)
    a, b = pair(network, seal=seal)
    network.recorded = []
    network.intercept = lambda *_: False
    a.endpoint.connect(b.id, STRANGE, network.now)  # to make it ask
    a.turn()
    b.on_datagram(network.recorded[0][2], a.address)
    answer = network.recorded[1][2]
    network.intercept = lambda *_: True
    b.send(a, b"later")
    network.run(SECOND)
    known = places(a)
    for _ in range(2):
        a.on_datagram(answer, STRANGE)
    assert a.endpoint.dropped == {"replay": 1}
    assert places(a) == known
    assert a.endpoint.address_of(b.id) == b.address


def test_a_datagram_that_was_intercepted_and_sent_from_elsewhere_does_not_matter_for_long() -> None:
    """Who can do that can as well drop all; the next one that passes shows the true address."""
    network = Network(1)
    a, b = pair(network)
    network.recorded = []
    network.intercept = lambda *_: False
    b.send_now(a, b"intercepted")
    network.intercept = lambda *_: True
    a.on_datagram(network.recorded[0][2], STRANGE)
    assert a.endpoint.address_of(b.id) == STRANGE
    b.send_now(a, b"the next")
    network.run(SECOND)
    assert a.endpoint.address_of(b.id) == b.address


# --- it has two addresses ---------------------------------------------------------------------

WIRE, AIR = "10.0.0.1", "172.16.0.1"


def two_networks(network: Network, *hosts: Host) -> None:
    """All are in both, and what is sent to an address leaves by its network."""

    def route(source: Address, destination: Address, data: bytes) -> bool:
        network.after(1_000, network.deliver, (destination[0], source[1]), destination, data)
        return False

    network.intercept = route
    for host in hosts:
        for name in (WIRE, AIR):
            network.hosts[name, host.address[1]] = host


def test_announcements_from_two_addresses_in_turn_move_nobody() -> None:
    """They leave by both, and the two servers have nothing else to say to each other."""
    network = Network(1)
    a, b = pair(network)
    two_networks(network, a, b)
    known = places(a)
    for _ in range(5):
        for name in (AIR, WIRE):
            b.endpoint.send_to((name, a.address[1]), b"beacon", network.now)
        b.turn()
        network.run(5 * SECOND)
    assert places(a) == known
    assert a.endpoint.stats.received_datagrams > 10


def test_two_servers_do_not_chase_each_other_from_network_to_network() -> None:
    """One writes by cable and the other by radio: both follow, and miss each other again."""
    network = Network(1)
    a, b = pair(network)
    two_networks(network, a, b)
    known = len(places(a))
    network.recorded = []
    b.send_now(a, b"by radio")
    a.on_datagram(network.recorded[0][2], (AIR, b.address[1]))
    for _ in range(2_000):
        a.send_now(b, b"busy")
        b.send_now(a, b"busy")
        network.run(1_000)
    assert len(places(a)) - known < 10
    at_a, at_b = b.endpoint.address_of(a.id), a.endpoint.address_of(b.id)
    assert at_a is not None
    assert at_b is not None
    assert at_a[0] == at_b[0], "in the end they use the same"
