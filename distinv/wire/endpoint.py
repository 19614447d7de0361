"""A process's end of all its links: encryption, framing and reliable delivery, without I/O.

The driver passes in received datagrams and the time, and sends the datagrams that `flush` returns.
After each `receive_untrusted` and `on_deadline` it must handle the events *before* the received
messages, because a `LinkReset` precedes the first message of the new link.

An ordinary datagram comes from a connected peer at its known address, and passes through
`receive_untrusted`, `_handle` and `Peer.take`. `slow_path.py` handles handshakes, broadcasts and
changes of address. `notices.py` reports peers with another key, version or cluster.
"""

from collections import OrderedDict
from collections.abc import Callable, Sequence
from itertools import count
from random import Random

from distinv.config import Limits, Timing
from distinv.credentials import Claims
from distinv.entry import NodeId
from distinv.errors import BadDatagram, ConfigError
from distinv.transport.api import PORT_PROBE, Address
from distinv.wire.events import (
    EndpointEvent,
    Incoming,
    Stats,
)
from distinv.wire.frame import (
    ACK_BYTES_MAX,
    CHUNK_BYTES,
    DATA_BYTES,
    DATAGRAM_BYTES_MAX,
    HEADER_BYTES,
    VERSION,
    WRONG_KEY,
    Chunk,
    Header,
    Hello,
    encode_plain_header,
    encode_unordered,
    packed,
    parse_chunks_untrusted,
    parse_header_untrusted,
)
from distinv.wire.gate import AccountGate
from distinv.wire.link import NEVER, WINDOW_FLOOR_SEGMENTS, LinkContext
from distinv.wire.notices import Notices
from distinv.wire.path import (
    NETWORK_PAYLOAD_BYTES_MAX,
    SMALL_PAYLOAD_BYTES,
    Path,
)
from distinv.wire.peer import Peer
from distinv.wire.seal import Opener, Seal
from distinv.wire.slow_path import Arrival, SlowPath
from distinv.wire.transfer import TransferProgress
from distinv.wire.versions import PROTOCOL_VERSIONS

PAYLOAD_BYTES_MIN = 576
"""Minimum datagram size that a transport must support; fits the longest acknowledgement."""


class Endpoint:
    """The links from one process to all of its peers.

    `boot` is a random number that identifies this run of the process. Datagrams are numbered after
    `counter`, which must be random too on a real network: see `seal`. `payload_bytes` limits the
    datagram size; an invalid size raises ConfigError. Times are microseconds on a monotonic clock.
    """

    def __init__(
        self,
        *,
        self_id: NodeId,
        boot: int,
        seal: Seal,
        random: Random,
        timing: Timing,
        limits: Limits,
        payload_bytes: int,
        counter: int = 0,
        cluster_id: int = 0,
        speaks: tuple[int, int] = PROTOCOL_VERSIONS,
    ) -> None:
        self.speaks = speaks
        self.cluster_id = cluster_id
        self.is_reliable: Callable[[Address], bool] = lambda address: False
        """Whether the transport repairs losses on the way to an address. See `link`."""
        self.gate: AccountGate | None = None
        """The check of each sender's account, for a server without a key."""
        self.stats = Stats()
        self.dropped: dict[str, int] = {}
        """Number of dropped datagrams and messages, by reason."""
        self.self_id = self_id
        self.boot = boot
        self._seal = seal
        """The primary seal, used unless a peer is known to use a different one."""
        self._fingerprint = seal.fingerprint
        self._others: Sequence[Seal] = ()
        """Additional seals that are accepted on incoming datagrams."""
        self._timing = timing
        self._limits = limits
        self._room_bytes = payload_bytes - HEADER_BYTES - seal.overhead_bytes
        if not PAYLOAD_BYTES_MIN <= payload_bytes <= DATAGRAM_BYTES_MAX:
            raise ConfigError(
                f"invalid datagram size: the transport's payload_bytes is {payload_bytes}, but "
                f"must be from {PAYLOAD_BYTES_MIN} to {DATAGRAM_BYTES_MAX}"
            )
        if self._room_bytes < ACK_BYTES_MAX:
            raise ConfigError(
                f"invalid datagram size: {payload_bytes} bytes leave too little room beside the "
                f"seal's {seal.overhead_bytes}; increase the transport's payload_bytes"
            )
        self._payload_bytes = payload_bytes
        self._small_room_bytes = self._room_bytes
        if payload_bytes <= NETWORK_PAYLOAD_BYTES_MAX:
            self._small_room_bytes -= payload_bytes - SMALL_PAYLOAD_BYTES
        self._context = LinkContext(
            timing=timing,
            limits=limits,
            random=random,
            segment_bytes=min(
                self._small_room_bytes - DATA_BYTES,
                limits.link_window_bytes // WINDOW_FLOOR_SEGMENTS,
            ),
            next_epoch=count(1).__next__,
            stats=self.stats,
            speaks=speaks,
        )
        self._counter = counter
        self._peers: OrderedDict[NodeId, Peer] = OrderedDict()
        """Known peers, least recently seen first."""
        self._touched: dict[NodeId, Peer] = {}
        """Peers whose `wake_at` may have changed since the last flush."""
        self._timers: dict[NodeId, int] = {}
        self._soonest = NEVER
        """Earliest deadline in `_timers`."""
        self._by_address: dict[tuple[Address, Seal], list[bytes]] = {}
        """Unordered chunks queued by `send_to`, by destination address and seal."""
        self.events: list[EndpointEvent] = []
        """Events since the last `take_events`."""
        self._notices = Notices(self_id, boot, self._context, self.events)
        self._slow_path = SlowPath(
            boot,
            self._context,
            self._notices,
            self._peers,
            lambda address: self.is_reliable(address),
        )

    @property
    def unordered_bytes(self) -> int:
        """Maximum body size of an unordered message."""
        return self._room_bytes - CHUNK_BYTES

    # --- receiving --------------------------------------------------------------------------

    def receive_untrusted(self, data: bytes, address: Address, now: int) -> list[Incoming]:
        """Process a datagram and return the messages that are ready for delivery.

        Never raises; invalid datagrams are counted in `dropped`.
        """
        stats = self.stats
        stats.received_datagrams += 1
        stats.received_bytes += len(data)
        try:
            if data[2:3] != _VERSION_BYTE:  # The version follows the two bytes of the magic.
                if data == PORT_PROBE:
                    return []
                self._notices.reject_version_untrusted(data, address, now)
            header = parse_header_untrusted(data)
            if header.flags & WRONG_KEY:
                self._notices.take_wrong_key_untrusted(data, header, self._seal, address, now)
                return []
            if header.fingerprint == self._fingerprint:  # The sender uses our primary key.
                seal = reply_seal = self._seal
                body_offset = HEADER_BYTES
                claims = None
            else:
                found = self._find_untrusted(header, data[HEADER_BYTES:], address, now)
                seal = found.seal
                reply_seal = found.reply_seal
                body_offset = HEADER_BYTES + found.body_offset
                claims = found.claims
                if found.sender != header.sender:
                    # Copy the header with another `sender`, which is the field at index 3.
                    header = Header(*header[:3], found.sender, *header[4:])
            body = seal.open_untrusted(
                header.sender_boot, header.counter, data[:body_offset], data[body_offset:]
            )
            chunks = parse_chunks_untrusted(body)
            if self.gate is not None:
                self.gate.check(header, chunks, address, self._notices, now)
            return self._handle(header, chunks, address, reply_seal, claims, now)
        except BadDatagram as error:
            self._drop(str(error))
            return []

    def _handle(
        self,
        header: Header,
        chunks: Sequence[Chunk],
        address: Address,
        seal: Seal,
        claims: Claims | None,
        now: int,
    ) -> list[Incoming]:
        """Handle an authenticated datagram, which may be stale or misdirected.

        Return the messages that it completes. Anything unusual is left to the slow path.
        """
        sender = header.sender
        cluster_id = header.cluster_id
        peer = self._peers.get(sender)
        # A process without a cluster has the id 0, and may talk to any cluster.
        is_foreign = cluster_id != self.cluster_id and 0 not in (cluster_id, self.cluster_id)
        if peer is None or is_foreign or sender == self.self_id:
            arrival = Arrival(header, chunks, address, seal, claims, is_foreign)
            if not self._slow_path.admits(arrival, self.self_id, now):
                return arrival.unordered()
            peer = self._add(sender, now)

        # Only the process that completed the handshake has counters that can expose a replay.
        is_adopted = peer.handshake.boot == header.sender_boot
        if is_adopted:
            if not peer.handshake.seen.accept(header.counter):
                raise BadDatagram("replay")
            peer.seen_at = now
            if peer.seal is not self._seal:  # A link that uses our primary key keeps it.
                peer.seal = seal
            self._peers.move_to_end(sender)
        self._touched[sender] = peer

        is_on_link = is_adopted and header.receiver_boot == self.boot and address == peer.address
        is_handshake = chunks and type(chunks[0]) is Hello
        if is_on_link and not is_handshake:
            peer.seen_here_at = now
        else:
            arrival = Arrival(header, chunks, address, seal, claims)
            unordered = self._slow_path.handle(peer, arrival, now)
            if unordered is not None:
                return unordered

        bodies: list[bytes] = []
        can_read_our_stream = peer.take(chunks, now, bodies)
        if not can_read_our_stream:
            peer.restart_sender()
            self._notices.on_reset(peer.id, "refused")
        messages = []
        for body in bodies:
            # The booleans say that the message is `fresh`, not `foreign`, and `known`.
            message = Incoming(sender, address, body, True, False, cluster_id, True, seal, claims)
            messages.append(message)
        return messages

    # --- sending ----------------------------------------------------------------------------

    def connect(self, peer: NodeId, address: Address, now: int, seal: Seal | None = None) -> None:
        """Start a handshake with `peer` at `address`, unless it is already connected there.

        `seal` is the seal that the peer was seen using, if any.
        """
        known = self._peers.get(peer) or self._add(peer, now)
        if not known.handshake.boot:
            known.seal = seal or known.seal
            known.start_handshake(now, address)
        elif known.address != address:
            known.challenge(address, 0, known.seal, now)
        self._touched[known.id] = known

    def send(self, peer: NodeId, body: bytes, now: int) -> bool:
        """Queue an ordered message, even if the peer is not connected yet.

        Return False if the queue was full. The earlier messages are then discarded and a
        `LinkReset` is emitted. Raises ValueError if the body exceeds `Limits.message_bytes`.
        """
        if len(body) > self._limits.message_bytes:
            raise ValueError(f"a message of {len(body)} bytes exceeds the size limit")
        known = self._peers.get(peer) or self._add(peer, now)
        self._touched[known.id] = known
        known.wake_at = 0
        if known.is_backlogged(now) or not known.push(body):
            known.restart_sender()
            self._notices.on_reset(known.id, "queue_full")
            # Without this message, a burst that overflows on every retry could deliver nothing.
            known.push(body)
            return False
        if not known.handshake.boot:
            known.start_handshake(now)
        return True

    def send_now(self, peer: NodeId, body: bytes, now: int) -> None:
        """Send an unordered message at most once, ahead of any ordered messages.

        The message is dropped if it does not fit in one datagram, or if the peer is not connected.
        In the latter case a handshake is started, provided that the peer has an address.
        """
        known = self._peers.get(peer)
        if known is None:
            self._drop("unknown peer")
            return
        self._touched[known.id] = known
        if not known.handshake.boot:
            known.start_handshake(now)
            self._drop("unknown peer")
            return
        chunk = self._unordered(body)
        if chunk is not None:
            known.urgent.append(chunk)

    def send_to(self, address: Address, body: bytes, now: int, seal: Seal | None = None) -> None:
        """Send an unordered message to whichever process listens at `address`.

        At the receiver, `Incoming.fresh` is False. `Incoming.known` is True if the receiver has
        completed a handshake with this process. Pass `seal` if you know which key the receiver
        uses.

        It needs no link, so it serves discovery, beacons, identity probes and group multicast.
        """
        chunk = self._unordered(body)
        if chunk is not None:
            self._by_address.setdefault((address, seal or self._seal), []).append(chunk)

    def separate_datagram(self, peer: NodeId, body: bytes) -> tuple[Address, bytes] | None:
        """Return a datagram with only this short unordered message, and leave all queues alone.

        Return None if the peer is not connected.
        """
        known = self._peers.get(peer)
        if known is None or known.address is None or not known.boot:
            return None
        data = self._datagram(known.boot, encode_unordered(body), known.seal)
        self.stats.sent_datagrams += 1
        self.stats.sent_bytes += len(data)
        return known.address, data

    def _unordered(self, body: bytes) -> bytes | None:
        if CHUNK_BYTES + len(body) > self._room_bytes:
            self._drop("unordered message too long")
            return None
        return encode_unordered(body)

    def reset(self, peer: NodeId, now: int) -> None:
        """Discard everything queued or in flight to `peer`, without emitting a `LinkReset`."""
        known = self._peers.get(peer)
        if known is not None:
            known.restart_sender()
            self._touched[known.id] = known

    def mark_client(self, peer: NodeId) -> None:
        """Mark `peer` as a client. Retransmission to a client pauses while the client is silent.

        The pause cannot delay a reply, because a client keeps sending pings while it waits for one.
        """
        known = self._peers.get(peer)
        if known is not None:
            known.is_client = True

    def expect_reply(self, peer: NodeId, now: int) -> None:
        """Let the reply to the message that has just arrived carry its acknowledgement."""
        known = self._peers.get(peer)
        if known is not None:
            known.expect_reply(now)

    def suspend(self, peer: NodeId) -> None:
        """Hold back ordered messages to `peer` until it sends something again."""
        known = self._peers.get(peer)
        if known is not None:
            known.is_client = known.suspended = True
            self._touched[peer] = known

    def acknowledge_all(self, now: int) -> None:
        """Make the next flush send all pending acknowledgements. Call this before closing."""
        for peer in self._peers.values():
            peer.acknowledge(now)
            self._touched[peer.id] = peer

    def forget(self, peer: NodeId) -> None:
        """Drop all state for `peer` without emitting an event. The peer may reconnect later."""
        self._peers.pop(peer, None)
        self._touched.pop(peer, None)
        if self._timers.pop(peer, None) is not None:
            self._soonest = min(self._timers.values(), default=NEVER)

    def address_of(self, peer: NodeId) -> Address | None:
        """Return the peer's current address, which may be unverified, or None."""
        known = self._peers.get(peer)
        return None if known is None else known.address

    def protocol_of(self, peer: NodeId) -> int:
        """Return the protocol version negotiated with the peer, or 0 if it is not connected."""
        known = self._peers.get(peer)
        return 0 if known is None else known.handshake.protocol

    def boot_of(self, peer: NodeId) -> int:
        """Return the boot id of the peer's current process, or 0 if it is not connected."""
        known = self._peers.get(peer)
        return 0 if known is None else known.handshake.boot

    def transfers_of(self, peer: NodeId) -> tuple[TransferProgress, TransferProgress]:
        """Return the progress of large messages from the peer, and of those to the peer."""
        known = self._peers.get(peer)
        if known is None:
            return TransferProgress(NEVER), TransferProgress(NEVER)
        return known.transfers

    def is_delivering(self, peer: NodeId, since: int) -> bool:
        """Return whether the link to the peer has a backlog, or a slow transfer after `since`."""
        known = self._peers.get(peer)
        if known is None:
            return False
        _, outgoing = known.transfers
        return known.has_backlog or outgoing.slow_at > max(since, 0)

    def round_trip_to(self, peer: NodeId) -> int:
        """Return the shortest round trip to the peer in microseconds, or 0 if it is unknown."""
        known = self._peers.get(peer)
        return 0 if known is None else known.round_trip_us

    def connected(self, peer: NodeId) -> bool:
        """Return whether the handshake with the peer has completed."""
        known = self._peers.get(peer)
        return known is not None and bool(known.handshake.boot)

    # --- turns ------------------------------------------------------------------------------

    def flush(self, now: int) -> list[tuple[Address, bytes]]:
        """Return the datagrams to send now, at most one link window per peer."""
        out = self._notices.replies
        self._notices.replies = []
        if self._by_address:
            self._flush_by_address(out)
        if self._touched:
            self._flush_peers(now, out)
        if out:
            self.stats.sent_datagrams += len(out)
            for _, data in out:
                self.stats.sent_bytes += len(data)
        return out

    def _flush_by_address(self, out: list[tuple[Address, bytes]]) -> None:
        """Pack the messages of `send_to` into datagrams that any process may accept."""
        queued = self._by_address
        self._by_address = {}
        for (address, seal), chunks in queued.items():
            for body in packed(chunks, self._room_bytes):
                out.append((address, self._datagram(0, body, seal)))

    def _flush_peers(self, now: int, out: list[tuple[Address, bytes]]) -> None:
        """Collect the datagrams of the peers that have had activity, and reset their timers."""
        touched = self._touched
        self._touched = {}
        for peer in touched.values():
            if peer.hello_at <= now:
                peer.retry_handshake(now)
            if peer.pending_hello is not None:
                self._send_separate_hello(peer, out)
            if peer.suspended and not peer.urgent and peer.pending_hello is None:
                self._timers.pop(peer.id, None)  # The peer's next datagram resumes the link.
                continue
            boot = peer.handshake.boot
            if not boot:
                due_at = peer.hello_at  # Messages wait until the handshake is complete.
            else:
                address = peer.address
                if address is not None and (peer.urgent or peer.wake_at <= now):
                    if peer.path.unproven:
                        self._probe_path(peer, address, now, out)
                    for body in peer.flush(now):
                        out.append((address, self._datagram(boot, body, peer.seal)))
                due_at = peer.wake_at
            if due_at < NEVER:
                self._timers[peer.id] = due_at
            else:
                self._timers.pop(peer.id, None)
        self._soonest = min(self._timers.values(), default=NEVER)

    def _probe_path(
        self, peer: Peer, address: Address, now: int, out: list[tuple[Address, bytes]]
    ) -> None:
        """Send any probe that is due, to find out whether full-size datagrams reach the peer."""
        probe = peer.take_probe(now)
        if probe is None:
            return
        out.append((address, self._datagram(peer.boot, probe, peer.seal)))
        if peer.path.is_diagnosed:
            self._notices.on_small_mtu(self._payload_bytes, address, now)

    def _send_separate_hello(self, peer: Peer, out: list[tuple[Address, bytes]]) -> None:
        pending_hello = peer.take_separate_hello()
        if pending_hello is not None:
            data = self._datagram(pending_hello.boot, pending_hello.chunk, pending_hello.seal)
            out.append((pending_hello.address, data))

    def _datagram(self, receiver_boot: int, body: bytes, seal: Seal | None = None) -> bytes:
        """Encrypt `body` for the process with this boot id, or for any process if that is 0."""
        seal = seal or self._seal
        self._counter += 1
        header = encode_plain_header(
            seal.fingerprint, self.cluster_id, self.self_id, self.boot, receiver_boot, self._counter
        )
        return header + seal.seal(self.boot, self._counter, header, body)

    def deadline(self) -> int | None:
        """Return the time at which to call `on_deadline`. Only valid after `flush`."""
        soonest = self._soonest
        for peer in self._peers.values():  # Only the first matters: it has been silent longest.
            idle_at = peer.seen_at + self._timing.link_idle_us
            return idle_at if idle_at < soonest else soonest
        return None

    def on_deadline(self, now: int) -> None:
        """Run the timers that are due and drop idle peers. Call `flush` afterwards."""
        due = [peer_id for peer_id, due_at in self._timers.items() if due_at <= now]
        for peer_id in due:
            peer = self._peers[peer_id]
            reliable = peer.address is not None and self.is_reliable(peer.address)
            peer.on_deadline(now, reliable=reliable)
            self._touched[peer.id] = peer
        while self._peers:
            peer = next(iter(self._peers.values()))
            if peer.seen_at + self._timing.link_idle_us > now:
                return
            self._evict(peer, "idle")

    def take_events(self) -> list[EndpointEvent]:
        """Return and clear the pending events. Handle them before any received messages."""
        events = self.events[:]
        del self.events[:]
        return events

    def check(self) -> None:
        """Assert the invariants (used by tests)."""
        assert len(self._peers) <= self._limits.peers_max
        assert self._timers.keys() <= self._peers.keys()
        seen = [peer.seen_at for peer in self._peers.values()]
        assert seen == sorted(seen), "peers must be ordered by last-seen time"
        for peer in self._peers.values():
            peer.check()

    # --- keys -------------------------------------------------------------------------------

    def _find_untrusted(self, header: Header, sealed: bytes, address: Address, now: int) -> Opener:
        """Find a way to decrypt a datagram that does not use our primary key.

        Raise BadDatagram if none of our keys matches.
        """
        for other in self._others:
            if header.fingerprint == other.fingerprint:
                return Opener(other, other, 0, header.sender, None)
        for seal in (self._seal, *self._others):
            found = seal.find_untrusted(header.fingerprint, header.sender, sealed)
            if found is not None:
                return found
        if header.receiver_boot not in (0, self.boot):
            # It was sent to an earlier run of this process, which had another key.
            raise BadDatagram("earlier process")
        self._notices.on_wrong_key(header, self._seal, address, now)
        raise BadDatagram("other key")

    def change_seals(self, seals: Sequence[Seal]) -> None:
        """Replace the seals. The first is the default for encryption, and all can decrypt.

        Replies to a peer are encrypted with the seal that the peer uses.
        """
        before = [self._seal, *self._others]
        self._seal, *self._others = seals
        self._fingerprint = self._seal.fingerprint
        kept = {seal.key_print: seal for seal in seals}
        for peer in [*self._peers.values()]:
            if peer.seal in before:
                # If the peer's key was dropped, try the primary key, which it may also have.
                peer.seal = kept.get(peer.seal.key_print, self._seal)
            elif peer.seal.key_print not in kept:
                self._evict(peer, "evicted")  # Its credential is no longer valid.

    @property
    def seals(self) -> tuple[Seal, ...]:
        """All seals accepted for decryption. The first is used for encryption."""
        return self._seal, *self._others

    @property
    def key_prints(self) -> tuple[bytes, ...]:
        """Fingerprints of the accepted cluster keys; empty if there is no key."""
        prints = [seal.key_print for seal in (self._seal, *self._others)]
        # The seal of a cluster without a key has a fingerprint of zeros.
        return tuple([key_print for key_print in prints if any(key_print)])

    def connected_peers(self) -> list[tuple[NodeId, Address | None, bytes, int]]:
        """Return (id, address, key fingerprint, last-seen time) for each connected peer."""
        return [
            (peer.id, peer.address, peer.seal.key_print, peer.seen_at)
            for peer in self._peers.values()
            if peer.boot
        ]

    # --- peers ------------------------------------------------------------------------------

    def _add(self, id: NodeId, now: int) -> Peer:
        if len(self._peers) >= self._limits.peers_max:
            self._evict(next(iter(self._peers.values())), "evicted")
        path = Path(self._room_bytes, self._small_room_bytes, self._timing)
        peer = self._peers[id] = Peer(id, self._context, path, self._seal, now)
        return peer

    def _evict(self, peer: Peer, reason: str) -> None:
        self.forget(peer.id)
        if peer.in_use:
            self._notices.on_reset(peer.id, reason)

    def _drop(self, reason: str) -> None:
        self.dropped[reason] = self.dropped.get(reason, 0) + 1


_VERSION_BYTE = bytes([VERSION])
