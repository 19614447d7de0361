"""Engine behavior that cannot be tested on its components in isolation."""

from collections.abc import Sequence
from random import Random
from typing import Any
from zlib import crc32

import pytest
from attrs import evolve
from support.server.virtual_cluster import log_of, new_network, start

from distinv.config import Limits
from distinv.core import events
from distinv.election.api import ElectionContext
from distinv.entry import (
    Ballot,
    EntryKind,
    NodeId,
    make_entry,
)
from distinv.multicast.api import (
    Deliver,
    Group,
    MulticastAction,
)
from distinv.server.engine import Engine
from distinv.testing.simulator.hostile import Silent
from distinv.testing.virtual_network import BROADCAST
from distinv.transport.api import Address
from distinv.wire.codec import encode
from distinv.wire.endpoint import Endpoint
from distinv.wire.messages import Append, MulticastBody, Ping, Pull

ME, PEER = NodeId(1), NodeId(2)
ONE = Ballot(1, ME)
SERVER: Address = ("10.0.0.1", 4747)


class Contexts:
    """An election factory that records its contexts."""

    def __init__(self) -> None:
        self.seen: list[ElectionContext] = []

    def __call__(self, context: ElectionContext) -> Silent:
        self.seen.append(context)
        return Silent(context)


def engine(**options: Any) -> Engine:
    """Return the engine of one of three voters, for the test to drive manually."""
    return start(
        new_network(), ME, log_of(77, 1, has_client_data=False, voters=3), **options
    ).engine


def test_server_id_is_not_announced_until_durable() -> None:
    """If a crash could erase two of three proposed ids, the cluster would never bootstrap."""
    host = start(new_network(), ME)
    server, storage = host.engine, host.storage
    server.on_deadline(0)
    turn = server.end_turn(0)
    assert turn.write is not None
    assert turn.datagrams == []
    ticket = storage.stage(turn.write.records)
    server.on_deadline(10_000)
    assert server.end_turn(10_000).datagrams == []
    storage.make_durable(ticket)
    server.persisted(turn.write.write_id, 20_000)
    server.on_deadline(20_000)
    assert [address for address, _ in server.end_turn(20_000).datagrams] == [BROADCAST]


def test_catch_up_reads_only_durable_entries_from_storage() -> None:
    """Reading an entry that is still being written would stop the leader with a storage error."""
    network = new_network()
    network.config = evolve(network.config, limits=Limits(log_cache_bytes=0))
    entries = log_of(77, ME, has_client_data=False)
    for _ in range(5):
        entries.append(make_entry(entries[-1].position, ONE, 0, EntryKind.NOOP, b"x"))
    server = start(network, ME, entries).engine
    node = server.node
    node.advance_commit(6)
    server.applier.commit = 6
    while server.machine.position.index < 6:
        server.apply_more(0)
    assert node.log.body(3) is None
    node.raise_promise(Ballot(2, ME))
    node.append(make_entry(node.log.last, Ballot(2, ME), 0, EntryKind.NOOP, b""))
    assert node.durability.durable_index == 6
    pull = Pull(Ballot(3, PEER), entries[1].position, 7, Ballot(2, ME))
    for effect in node.step(events.Received(PEER, pull), 0):
        server._handlers[type(effect)](effect, 0)


def test_follower_write_does_not_wait_for_apply() -> None:
    """With a single client, each `Append` carries a new entry and commits the previous one.

    Applying that entry first would delay the write that the leader is waiting for.
    """
    server = engine()
    peer = peer_of(server, PEER, ("10.0.0.2", 4747))
    two, last = Ballot(2, PEER), server.node.log.last
    entries = [make_entry(last, two, 1, EntryKind.NOOP, b"")]
    entries.append(make_entry(entries[0].position, two, 2, EntryKind.NOOP, b""))

    def hear(message: Append) -> None:
        peer.send(ME, encode(message), 0)
        for _, data in peer.flush(0):
            server.receive(data, ("10.0.0.2", 4747), 0)

    hear(Append(two, last, (entries[0],), 1, 0))
    write = server.end_turn(0).write
    assert write is not None
    server.persisted(write.write_id, 0)
    server.end_turn(0)
    assert not server.has_output
    hear(Append(two, entries[0].position, (entries[1],), 2, 0))
    assert server.apply_waiting
    assert server.has_output
    assert server.end_turn(0).write is not None


def test_plugin_gets_its_own_random_generator() -> None:
    """A plugin can reseed its generator without making cluster ids or backoff predictable."""
    contexts = Contexts()
    server = engine(election=contexts)
    (context,) = contexts.seen
    assert context.random is not server.node.random
    before = server.node.random.getstate()
    context.random.seed(0)
    assert server.node.random.getstate() == before


class Holding:
    """A multicast strategy that holds messages until its deadline or until it receives "now"."""

    def __init__(self) -> None:
        self.held: list[MulticastAction] = []
        self.due: int | None = None

    def on_send(self, peers: Sequence[NodeId], body: bytes, now: int) -> list[MulticastAction]:
        return [Group(body)]

    def on_message(self, source: NodeId, body: bytes, now: int) -> list[MulticastAction]:
        if body == b"now":
            return self._release()
        self.held.append(Deliver(source, body))
        return []

    def on_peer_lost(self, peer: NodeId, now: int) -> list[MulticastAction]:
        return []

    def on_deadline(self, now: int) -> list[MulticastAction]:
        self.due = None
        return self._release()

    def deadline(self) -> int | None:
        return self.due

    def _release(self) -> list[MulticastAction]:
        held, self.held = self.held, []
        return held


def peer_of(server: Engine, id: NodeId, address: Address) -> Endpoint:
    """Return the endpoint of another process that is connected to `server`."""
    peer = new_network().endpoint(id, boot=id + 100, random=Random(id))
    peer.connect(ME, SERVER, 0)
    for _ in range(3):
        for _, data in peer.flush(0):
            server.receive(data, address, 0)
        for _, data in server.endpoint.flush(0):
            peer.receive_untrusted(data, SERVER, 0)
    assert server.endpoint.connected(id)
    return peer


@pytest.mark.parametrize("released_by", ["another peer", "a deadline"])
def test_delayed_multicast_is_delivered_from_original_sender(released_by: str) -> None:
    """The source must not depend on whether another peer or a deadline released the message."""
    multicast = Holding()
    server = engine(multicast=lambda context: multicast)
    addresses: dict[NodeId, Address] = {id: (f"10.0.0.{id}", 4747) for id in (PEER, NodeId(3))}
    peers = {id: peer_of(server, id, address) for id, address in addresses.items()}

    def say(id: NodeId, body: bytes) -> None:
        peers[id].send_to(SERVER, encode(MulticastBody(body, crc32(b"fanout"))), 1_000)
        for _, data in peers[id].flush(1_000):
            server.receive(data, addresses[id], 1_000)

    two = Ballot(2, PEER)
    say(PEER, encode(Append(two, server.node.log.last, (), 0, 0)))
    say(PEER, encode(Ping(1)))  # A `Ping` must not be accepted through multicast.
    assert server.node.leader is None
    if released_by == "a deadline":
        multicast.due = 2_000
        server.on_deadline(2_000)
    else:
        say(NodeId(3), b"now")
    assert server.node.leader == PEER
    assert server.node.leader_ballot == two
    assert not server.client_handler.clients


def test_node_knows_whether_a_multicast_strategy_is_used() -> None:
    assert not engine().node.multicast
    assert engine(multicast=lambda context: Holding()).node.multicast
