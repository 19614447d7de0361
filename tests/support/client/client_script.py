"""Scripted behaviors for fake servers, and helpers to inspect the requests they received."""

from distinv.entry import NodeId
from distinv.wire.messages import Message, Ping, Query, Request
from support.client.client_world import SECOND, FakeServer, Intercept, World


def requests(server: FakeServer) -> list[Request]:
    return [message for message in server.received if isinstance(message, Request)]


def numbers(server: FakeServer) -> list[tuple[int, int, bytes]]:
    """Return the number, attempt and command of every request that the server received."""
    return [(each.number, each.copy, each.command) for each in requests(server)]


def swallow(server: FakeServer, peer: NodeId, message: Message) -> bool:
    """Accept every command and never reply."""
    return isinstance(message, Request)


def swallow_reads(server: FakeServer, peer: NodeId, message: Message) -> bool:
    """Accept every read and never reply."""
    return isinstance(message, Query)


def serving(number: int) -> Intercept:
    """Make the server process requests as if it led, while its pongs still name the real leader."""

    def serve(server: FakeServer, peer: NodeId, message: Message) -> bool:
        world = server.world
        if isinstance(message, Ping):
            return False
        named, world.leader = world.leader, number
        server.handle(peer, message)
        world.leader = named
        return True

    return serve


def leaderless(server: FakeServer, peer: NodeId, message: Message) -> bool:
    """Reply as a live server in a minority partition, which has no leader."""
    world = server.world
    named, world.leader = world.leader, None
    server.handle(peer, message)
    world.leader = named
    return True


def own_outcome(world: World, number: int) -> int:
    """Request the outcome of a command in the client's own session, and return the call id."""
    assert world.client.knows(world.client.session, number)
    return world.client.outcome_of(world.client.session, number, world.now + SECOND)
