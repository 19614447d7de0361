"""An endpoint's unusual datagrams: handshakes, broadcasts, and those from a new address."""

from collections import OrderedDict
from collections.abc import Callable, Sequence

import msgspec
from attrs import frozen

from distinv.credentials import Claims
from distinv.entry import NodeId
from distinv.errors import BadDatagram
from distinv.transport.api import Address
from distinv.wire.events import (
    DuplicateSeen,
    Incoming,
    PeerSeen,
)
from distinv.wire.frame import (
    Chunk,
    Header,
    Hello,
    Unordered,
    mismatch,
)
from distinv.wire.handshake import HandshakeResult
from distinv.wire.link import LinkContext
from distinv.wire.notices import Notices
from distinv.wire.peer import Peer
from distinv.wire.preference import compare
from distinv.wire.seal import Seal

_SAME_ID = "two processes have the same id: was a data directory copied?"


class Arrival(msgspec.Struct):
    """An authenticated datagram. `Incoming` explains the fields."""

    header: Header
    chunks: Sequence[Chunk]
    address: Address
    seal: Seal
    claims: Claims | None
    foreign: bool = False

    def hello(self) -> Hello | None:
        """Return the datagram's Hello, if any. A Hello is always the first chunk."""
        first = self.chunks[0] if self.chunks else None
        return first if isinstance(first, Hello) else None

    def unordered(self, *, known: bool = False) -> list[Incoming]:
        """Return only the unordered messages, marked as possible replays."""
        return [
            Incoming(
                self.header.sender,
                self.address,
                chunk.body,
                fresh=False,
                foreign=self.foreign,
                cluster_id=self.header.cluster_id,
                known=known,
                seal=self.seal,
                claims=self.claims,
            )
            for chunk in self.chunks
            if isinstance(chunk, Unordered)
        ]


@frozen
class SlowPath:
    _boot: int
    _context: LinkContext
    _notices: Notices
    _peers: OrderedDict[NodeId, Peer]
    _is_reliable: Callable[[Address], bool]

    def admits(self, arrival: Arrival, self_id: NodeId, now: int) -> bool:
        """Return whether a stranger wants a link and may have one."""
        header = arrival.header
        if arrival.foreign:
            self._notices.on_foreign(header, arrival.address, now)
            return False
        if header.sender == self_id:
            if header.sender_boot == self._boot:
                raise BadDatagram("own")
            self._notices.events.append(DuplicateSeen(arrival.address, arrival.seal))
            return False
        return header.receiver_boot != 0 or arrival.hello() is not None

    def handle(self, peer: Peer, arrival: Arrival, now: int) -> list[Incoming] | None:
        """Handle an unusual datagram: a handshake, or one with an unexpected boot id or address.

        Return the messages to deliver, or None if the caller should continue with normal
        processing.
        """
        header, address = arrival.header, arrival.address
        if header.receiver_boot not in (0, self._boot):
            peer.challenge(address, header.sender_boot, arrival.seal, now)
            raise BadDatagram("earlier process")
        if peer.awaits_better(address, now):
            return arrival.unordered()
        hello = arrival.hello()
        if (
            hello is not None
            and self._on_hello(peer, hello, arrival, now) is HandshakeResult.DUPLICATE
        ):
            return []
        if peer.handshake.boot != header.sender_boot:
            peer.challenge(address, header.sender_boot, arrival.seal, now)
            return arrival.unordered()
        if address == peer.address:
            peer.seen_here_at = now
        elif compare(address, peer.address):
            arrival.address = self._on_alias(peer, header, hello, address, now)
        else:
            for_us = header.receiver_boot != 0 or hello is not None
            self._on_other_address(peer, header.counter, address, now, for_us=for_us)
        if header.receiver_boot == 0:
            # The sender is verified and the datagram is not a replay, but the datagram is not
            # addressed to a specific process.
            return arrival.unordered(known=True)
        return None

    def _on_alias(
        self, peer: Peer, header: Header, hello: Hello | None, address: Address, now: int
    ) -> Address:
        """Handle a datagram from a peer's address of another rank. Return the address to report.

        A preferred address is used as soon as it has worked in both directions. A worse one is used
        only after the current address has gone silent.
        """
        better = compare(address, peer.address) < 0
        silence_us = peer.preference.silence_us(peer.seen_here_at, now)
        if not header.receiver_boot:
            gone = silence_us >= self._context.timing.suspect_ceiling_us
            if gone or (better and peer.preference.may_try_better(now)):
                peer.challenge(address, 0, peer.seal, now)
        elif silence_us >= self._context.timing.suspect_floor_us or (
            better and not (hello and hello.wants_reply)
        ):
            self._on_other_address(peer, header.counter, address, now, for_us=True)
        assert peer.address is not None, "a connected peer has an address"
        # Behind a balancer, a connection of either family may be the only one that the peer reads.
        return address if self._is_reliable(address) else peer.address

    def _on_other_address(
        self, peer: Peer, counter: int, address: Address, now: int, *, for_us: bool
    ) -> None:
        """Handle a datagram that a known peer sent from a new address.

        If the datagram was addressed to this process (`for_us`), switch to the new address.

        A broadcast does not prove that the peer has moved, because peers broadcast from all of
        their addresses. For a broadcast, start a handshake at the new address if the old address
        has gone silent.
        """
        if not for_us:
            if peer.seems_moved(now):
                peer.challenge(address, 0, peer.seal, now)
        elif peer.handshake.is_newest(counter) and peer.may_move(now):
            peer.found(address)
            self._notices.events.append(PeerSeen(peer.id, address))

    def _on_hello(self, peer: Peer, hello: Hello, arrival: Arrival, now: int) -> HandshakeResult:
        header, address = arrival.header, arrival.address
        addressed_to_us = header.receiver_boot == self._boot
        boot = header.sender_boot
        if peer.address is None:
            peer.learn(address, now)
        silent = now - peer.seen_at > self._context.timing.suspect_ceiling_us
        result = peer.handshake.on_hello(
            hello, boot, header.counter, addressed_to_us, silent=silent
        )
        if result is HandshakeResult.DUPLICATE:
            self._notices.warn("same_id", address, _SAME_ID, now)
            return result
        if result is HandshakeResult.MISMATCH:
            self._notices.warn(
                "version_mismatch", address, mismatch(hello.speaks, self._context.speaks), now
            )
        if result is HandshakeResult.RESTARTED:
            peer.drop_links(restarted=True)
            self._notices.on_reset(peer.id, "restarted")
        elif result is HandshakeResult.FORGOTTEN:
            peer.drop_links(restarted=False)
            self._notices.on_reset(peer.id, "forgotten")
            peer.seal = arrival.seal  # Its key may have changed in the meantime.
        if result in (HandshakeResult.ADOPTED, HandshakeResult.RESTARTED):
            peer.on_connected(address, now, restarted=result is HandshakeResult.RESTARTED)
            peer.seal = arrival.seal
            self._peers.move_to_end(peer.id)
            self._notices.events.append(PeerSeen(peer.id, address))
        if hello.wants_reply:
            peer.send_hello(address, boot, arrival.seal, hello.challenge)
        elif boot == peer.boot:
            peer.path.on_probe_reply()
        return result
