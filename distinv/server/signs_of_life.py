"""The messages that a server sends in the middle of a long turn, so that it does not seem dead.

They are ordinary heartbeats, acknowledgements and pongs, which every release understands.
Invariants:

1. Building them neither uses the store nor changes the node, because a command is half applied.
2. They bypass the links' queues, whose messages must wait for the end of the turn.
3. A driver asks for them only while its work advances, so a stuck store causes an election.
4. They end after `Timing.link_idle_us`, so an endless loop causes an election too.
"""

from heapq import nlargest

from distinv.core.events import Send
from distinv.server.engine import Engine
from distinv.transport.api import Address
from distinv.wire.codec import encode
from distinv.wire.messages import BUSY_PONG, Pong

_CLIENTS_MAX = 256
"""Number of clients that a busy leader notifies, in a few milliseconds. The others back off."""


def signs_of_life(engine: Engine, busy_since: int, now: int) -> list[tuple[Address, bytes]]:
    """Return the datagrams to send once per heartbeat interval during a long turn."""
    if now - busy_since > engine.context.timing.link_idle_us:
        return []  # Invariant 4.
    datagrams = []
    for send in engine.node.signs_of_life(now) + _pongs(engine):
        datagram = engine.endpoint.separate_datagram(send.to, encode(send.message))
        if datagram is not None:
            datagrams.append(datagram)
    return datagrams


def _pongs(engine: Engine) -> list[Send]:
    """Return a leader's pongs for its most recent clients, whose pings it cannot read now."""
    if not engine.node.owns_log or not engine.node.serving:
        return []  # Another server may serve these clients sooner.
    last_seen = engine.client_handler.clients
    recent = nlargest(_CLIENTS_MAX, last_seen, key=last_seen.__getitem__)
    pong = Pong(BUSY_PONG, engine.self_id, None)
    return [Send(client, pong) for client in recent]
