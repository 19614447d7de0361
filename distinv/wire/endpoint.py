"""One process's end of every link: seal, frame and links composed, without I/O.

A driver hands in what was received and the time, and sends what `flush` returns. After every
`receive_untrusted` and `on_deadline` it takes the events, *before* it looks at the messages
received: a `LinkReset` belongs before the first message of the new link.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence
from itertools import count
from random import Random

from distinv.config import Limits, Timing
from distinv.credentials import Claims
from distinv.entry import NodeId
from distinv.errors import BadDatagram, ConfigError
from distinv.transport.api import Address
from distinv.wire.events import (
    DuplicateHeard,
    EndpointEvent,
    Incoming,
    LinkReset,
    Notice,
    PeerSeen,
    Stats,
)
from distinv.wire.frame import (
    ACK_BYTES_MAX,
    CHUNK_BYTES,
    DATA_BYTES,
    DATAGRAM_BYTES_MAX,
    HEADER_BYTES,
    SPEAKS,
    VERSION,
    WRONG_KEY,
    Chunk,
    Header,
    Hello,
    Unordered,
    encode_header,
    encode_plain_header,
    encode_unordered,
    mismatch,
    packed,
    parse_chunks_untrusted,
    parse_header_untrusted,
    version_untrusted,
)
from distinv.wire.handshake import Meeting
from distinv.wire.link import NEVER, WINDOW_FLOOR_SEGMENTS, LinkContext
from distinv.wire.path import (
    IP_AND_UDP_BYTES,
    NETWORK_PAYLOAD_BYTES_MAX,
    SMALL_PAYLOAD_BYTES,
    Path,
)
from distinv.wire.peer import Peer
from distinv.wire.seal import Opener, PlainSeal, Seal

PAYLOAD_BYTES_MIN = 576
"""The least that a transport must carry; it holds the longest acknowledgement."""


class Endpoint:
    """The links of one process (`self_id`, `boot`) to all its peers.

    `boot` is a random number of this run, never used before: with a key it keeps nonces apart.
    `payload_bytes` is the largest datagram to make. Times are microseconds of one monotonic
    clock. Raises ConfigError for a `payload_bytes` that cannot be.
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
        cluster_id: int = 0,
        speaks: tuple[int, int] = SPEAKS,
    ) -> None:
        self.speaks = speaks
        self.cluster_id = cluster_id
        self.stats = Stats()
        self.dropped: dict[str, int] = {}
        """Datagrams and messages dropped, by reason."""
        self._id = self_id
        self._boot = boot
        self._seal = seal
        """For whoever is not known to speak otherwise."""
        self._fingerprint = seal.fingerprint
        self._others: Sequence[Seal] = ()
        """What else is opened."""
        self._timing = timing
        self._limits = limits
        self._room_bytes = payload_bytes - HEADER_BYTES - seal.overhead_bytes
        if (
            not PAYLOAD_BYTES_MIN <= payload_bytes <= DATAGRAM_BYTES_MAX
            or self._room_bytes < ACK_BYTES_MAX
        ):
            raise ConfigError(f"datagrams of {payload_bytes} bytes cannot be used")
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
        self._counter = 0
        self._peers: OrderedDict[NodeId, Peer] = OrderedDict()
        """The one not heard of for the longest time comes first."""
        self._touched: dict[NodeId, Peer] = {}
        """Those whose `wake_at` may have changed since the last flush."""
        self._timers: dict[NodeId, int] = {}
        self._soonest = NEVER
        """The first of the timers."""
        self._strays: dict[tuple[Address, Seal], list[bytes]] = {}
        """Unordered chunks for addresses."""
        self._answers: list[tuple[Address, bytes]] = []
        """Whole datagrams in clear for the next flush."""
        self.events: list[EndpointEvent] = []
        """What happened since the last `take_events`."""
        self._noticed: OrderedDict[tuple[str, Address, bool], int] = OrderedDict()
        """When each warning may be repeated."""
        self._speaker: tuple[Seal, Claims | None] = seal, None
        """How to answer who sent the datagram in hand, and what that one may do."""

    @property
    def unordered_bytes(self) -> int:
        """The longest body of an unordered message."""
        return self._room_bytes - CHUNK_BYTES

    @property
    def boot(self) -> int:
        """This run of the process."""
        return self._boot

    # --- receiving --------------------------------------------------------------------------

    def receive_untrusted(self, data: bytes, address: Address, now: int) -> list[Incoming]:
        """The messages that became deliverable. Raises nothing; garbage is counted in `dropped`."""
        stats = self.stats
        stats.received_datagrams += 1
        stats.received_bytes += len(data)
        try:
            if data[2:3] != _VERSION_BYTE:
                self._refuse_version_untrusted(data, address, now)
            header = parse_header_untrusted(data)
            if header.flags & WRONG_KEY:
                return self._take_wrong_key_untrusted(data, header, address, now)
            if header.fingerprint == self._fingerprint:
                seal, starts = self._seal, HEADER_BYTES
                self._speaker = seal, None
            else:
                found = self._find_untrusted(header, data[HEADER_BYTES:])
                if found is None:
                    if header.receiver_boot not in (0, self._boot):
                        raise BadDatagram("earlier process")  # which had another key
                    self._answer_wrong_key(header, address, now)
                    raise BadDatagram("other key")
                seal, starts = found.seal, HEADER_BYTES + found.starts
                self._speaker = found.answers, found.claims
                if found.sender != header.sender:
                    header = Header(*header[:3], found.sender, *header[4:])
            body = seal.open_untrusted(
                header.sender_boot, header.counter, data[:starts], data[starts:]
            )
            chunks = parse_chunks_untrusted(body)
            if header.cluster_id != self.cluster_id and self._is_foreign(header):
                detail = f"it belongs to cluster {header.cluster_id:016x}"
                self._notice("foreign_cluster", address, detail, now)
                return self._unfresh(chunks, header, address)
            return self._take(header, chunks, address, now)
        except BadDatagram as error:
            self._drop(str(error))
            return []

    def _find_untrusted(self, header: Header, sealed: bytes) -> Opener | None:
        """What opens a datagram that is not sealed with the first key."""
        for other in self._others:
            if header.fingerprint == other.fingerprint:
                return Opener(other, other, 0, header.sender, None)
        for seal in (self._seal, *self._others):
            found = seal.find_untrusted(header.fingerprint, header.sender, sealed)
            if found is not None:
                return found
        return None

    def change_seals(self, seals: Sequence[Seal]) -> None:
        """Seal with the first from now on, and open with all of them.

        Who speaks under another of them is answered under that.
        """
        before = [self._seal, *self._others]
        self._seal, *self._others = seals
        self._fingerprint = self._seal.fingerprint
        kept = {seal.key_print: seal for seal in seals}
        for peer in [*self._peers.values()]:
            if peer.seal in before:
                # Who has no kept key may have another one as well.
                peer.seal = kept.get(peer.seal.key_print, self._seal)
            elif peer.seal.key_print not in kept:
                self._lose(peer, "evicted")  # its credential is worth nothing any more

    @property
    def seals(self) -> tuple[Seal, ...]:
        """What it opens with; it seals with the first."""
        return self._seal, *self._others

    @property
    def key_prints(self) -> tuple[bytes, ...]:
        """The fingerprints of the cluster keys that it opens with; none without a key."""
        prints = [seal.key_print for seal in (self._seal, *self._others)]
        return tuple([each for each in prints if any(each)])

    def speakers(self) -> list[tuple[NodeId, Address | None, bytes, int]]:
        """The processes known, where they are, which cluster key each goes back to, and when it
        was heard."""
        return [
            (peer.id, peer.address, peer.seal.key_print, peer.heard_at)
            for peer in self._peers.values()
            if peer.boot
        ]

    def _refuse_version_untrusted(self, data: bytes, address: Address, now: int) -> None:
        version = version_untrusted(data)
        detail = mismatch((version, version), (VERSION, VERSION))
        self._notice("version_mismatch", address, detail, now)
        raise BadDatagram("version")

    def _is_foreign(self, header: Header) -> bool:
        return bool(self.cluster_id and header.cluster_id and header.cluster_id != self.cluster_id)

    def _take(
        self, header: Header, chunks: Sequence[Chunk], address: Address, now: int
    ) -> list[Incoming]:
        """A datagram that somebody of this cluster made, at some time, for somebody."""
        if header.sender == self._id:
            return self._take_own(header, chunks, address)
        peer = self._peers.get(header.sender)
        if peer is None:
            if not header.receiver_boot and _hello_of(chunks) is None:
                return self._unfresh(chunks, header, address)
            peer = self._add(header.sender, now)
        known = peer.handshake.boot == header.sender_boot
        if known:
            if not peer.handshake.seen.accept(header.counter):
                raise BadDatagram("replay")
            peer.heard_at = now
            if peer.seal is not self._speaker[0]:
                self._answer_in_kind(peer)
            self._peers.move_to_end(peer.id)
        self._touched[peer.id] = peer
        if (
            known
            and header.receiver_boot == self._boot
            and address == peer.address
            and not (chunks and type(chunks[0]) is Hello)
        ):
            peer.heard_here_at = now
        else:
            unfresh = self._take_unusual(peer, header, chunks, address, now)
            if unfresh is not None:
                return unfresh
        bodies: list[bytes] = []
        if not peer.take(chunks, now, bodies):
            peer.restart_sender()
            self._reset_event(peer, "refused")
        if not bodies:
            return []
        cluster_id, sender, (seal, claims) = header.cluster_id, peer.id, self._speaker
        return [
            Incoming(sender, address, body, True, False, cluster_id, True, seal, claims)
            for body in bodies
        ]

    def _answer_in_kind(self, peer: Peer) -> None:
        """It is answered under what it speaks under, which it can open; but once it has shown that
        it has the same key as this process, it is spoken to under that."""
        if peer.seal is not self._seal:
            peer.seal = self._speaker[0]

    def _take_own(
        self, header: Header, chunks: Sequence[Chunk], address: Address
    ) -> list[Incoming]:
        """Under this process's own id: there is no link to oneself, nor to who says to be it."""
        if header.sender_boot == self._boot:
            raise BadDatagram("own")
        self.events.append(DuplicateHeard(address, self._speaker[0]))
        return self._unfresh(chunks, header, address)

    def _take_unusual(
        self, peer: Peer, header: Header, chunks: Sequence[Chunk], address: Address, now: int
    ) -> list[Incoming] | None:
        """Greetings, another process or address. None: the links' chunks count as well."""
        if header.receiver_boot not in (0, self._boot):
            peer.offer(address, header.sender_boot, self._speaker[0], now)
            raise BadDatagram("earlier process")
        hello = _hello_of(chunks)
        if hello is not None and self._meet(peer, hello, header, address, now) is Meeting.DUPLICATE:
            return []
        if peer.handshake.boot != header.sender_boot:
            peer.offer(address, header.sender_boot, self._speaker[0], now)
            return self._unfresh(chunks, header, address)
        if address == peer.address:
            peer.heard_here_at = now
        else:
            for_us = header.receiver_boot != 0 or hello is not None
            self._heard_elsewhere(peer, header.counter, address, now, for_us=for_us)
        if header.receiver_boot == 0:
            # To whom it may concern, from a process that is known, and not had before.
            return self._unfresh(chunks, header, address, known=True)
        return None

    def _heard_elsewhere(
        self, peer: Peer, counter: int, address: Address, now: int, *, for_us: bool
    ) -> None:
        """The known process speaks from another address than the one that it is sent to.

        The newest datagram that is `for_us` shows the way back, whatever is in it. An announcement
        does not: it leaves by every address that its sender has. But when nothing comes from the
        present address any more, the peer is asked to answer from the new one.
        """
        if not for_us:
            if peer.seems_moved(now):
                peer.offer(address, 0, peer.seal, now)
        elif peer.handshake.is_newest(counter) and peer.may_move(now):
            peer.found(address)
            self.events.append(PeerSeen(peer.id, address))

    def _unfresh(
        self, chunks: Sequence[Chunk], header: Header, address: Address, *, known: bool = False
    ) -> list[Incoming]:
        """The unordered messages of a datagram of which nothing else counts."""
        foreign = self._is_foreign(header)
        known = known and not foreign
        cluster_id, (seal, claims) = header.cluster_id, self._speaker
        return [
            Incoming(
                *(header.sender, address, chunk.body, False, foreign, cluster_id, known),
                seal,
                claims,
            )
            for chunk in chunks
            if isinstance(chunk, Unordered)
        ]

    def _meet(
        self, peer: Peer, hello: Hello, header: Header, address: Address, now: int
    ) -> Meeting:
        names_us = header.receiver_boot == self._boot
        boot = header.sender_boot
        if peer.address is None:
            peer.learn(address, now)
        silent = now - peer.heard_at > self._timing.suspect_ceiling_us
        meeting = peer.handshake.on_hello(hello, boot, header.counter, names_us, silent=silent)
        if meeting is Meeting.DUPLICATE:
            self._notice("same_id", address, _SAME_ID, now)
            return meeting
        if meeting is Meeting.MISMATCH:
            self._notice("version_mismatch", address, mismatch(hello.speaks, self.speaks), now)
        if meeting is Meeting.RESTARTED:
            self._drop_links(peer, "restarted")
        elif meeting is Meeting.FORGOTTEN:
            self._drop_links(peer, "forgotten")
            peer.seal = self._speaker[0]  # it may have another key by now
        if meeting in (Meeting.ADOPTED, Meeting.RESTARTED):
            peer.found(address)
            peer.seal = self._speaker[0]
            peer.heard_at = now
            self._peers.move_to_end(peer.id)
            self.events.append(PeerSeen(peer.id, address))
        if hello.wants_answer:
            peer.greet(address, boot, self._speaker[0], hello.challenge)
        elif boot == peer.boot:
            peer.path.on_answer()
        return meeting

    # --- other keys -------------------------------------------------------------------------

    def _answer_wrong_key(self, header: Header, address: Address, now: int) -> None:
        """Somebody with another key: name it here, and let the other side name ours."""
        theirs = _key_name(header.fingerprint).replace("the key", "the key or credential")
        detail = f"it has {theirs}, this process has {_key_name(self._seal.key_print)}"
        if not self._notice("wrong_key", address, detail, now):
            return
        answer = encode_header(
            Header(
                flags=WRONG_KEY,
                fingerprint=self._fingerprint,
                cluster_id=0,
                sender=self._id,
                sender_boot=self._boot,
                receiver_boot=header.sender_boot,
                counter=header.counter,
            )
        )
        self._answers.append((address, answer + _CLEAR.seal(0, 0, answer, b"")))

    def _take_wrong_key_untrusted(
        self, data: bytes, header: Header, address: Address, now: int
    ) -> list[Incoming]:
        """Never answered. It repeats our boot, which only those know who received from us."""
        _CLEAR.open_untrusted(0, 0, data[:HEADER_BYTES], data[HEADER_BYTES:])
        asked = header.receiver_boot == self._boot
        if not asked or header.fingerprint == self._fingerprint:
            raise BadDatagram("wrong key unasked")
        if header.fingerprint == self._seal.key_print:
            detail = (
                "it has the right cluster key, and its release knows no credentials: upgrade it"
            )
            self._notice("version_mismatch", address, detail, now)
        else:
            own = _key_name(self._seal.key_print)
            detail = f"it has {_key_name(header.fingerprint)}, this process has {own}"
            self._notice("wrong_key", address, detail, now, refused=True)
        return []

    # --- sending ----------------------------------------------------------------------------

    def connect(self, peer: NodeId, address: Address, now: int, seal: Seal | None = None) -> None:
        """`peer` may live at `address`: get in touch with it, unless it is there already.

        `seal`: what it was heard to speak under.
        """
        known = self._peers.get(peer) or self._add(peer, now)
        if not known.handshake.boot:
            known.seal = seal or known.seal
            known.seek(now, address)
        elif known.address != address:
            known.offer(address, 0, known.seal, now)
        self._touched[known.id] = known

    def send(self, peer: NodeId, body: bytes, now: int) -> bool:
        """Queue one ordered message, also for a peer that is yet to be found.

        False: the queue was full. Everything in it is gone, and a LinkReset says so.
        Raises ValueError for a body of more than `Limits.message_bytes`.
        """
        if len(body) > self._limits.message_bytes:
            raise ValueError(f"a message of {len(body)} bytes")
        known = self._peers.get(peer) or self._add(peer, now)
        self._touched[known.id] = known
        known.wake_at = 0
        if not known.push(body):
            known.restart_sender()
            self._reset_event(known, "queue_full")
            return False
        if not known.handshake.boot:
            known.seek(now)
        return True

    def send_now(self, peer: NodeId, body: bytes, now: int) -> None:
        """Send one unordered message at most once, ahead of the ordered ones.

        It is dropped when it does not fit one datagram or the peer's process is not known; but
        then the peer is sought, if it has an address.
        """
        known = self._peers.get(peer)
        if known is None:
            self._drop("unknown peer")
            return
        self._touched[known.id] = known
        if not known.handshake.boot:
            known.seek(now)
            self._drop("unknown peer")
            return
        chunk = self._unordered(body)
        if chunk is not None:
            known.urgent.append(chunk)
            known.wake_at = 0

    def send_to(self, address: Address, body: bytes, now: int, seal: Seal | None = None) -> None:
        """Send one unordered message to whoever lives at `address`.

        It arrives not fresh; known, where this process is. `seal`: what they were heard to speak
        under.
        """
        chunk = self._unordered(body)
        if chunk is not None:
            self._strays.setdefault((address, seal or self._seal), []).append(chunk)

    def _unordered(self, body: bytes) -> bytes | None:
        if CHUNK_BYTES + len(body) > self._room_bytes:
            self._drop("unordered message too long")
            return None
        return encode_unordered(body)

    def reset(self, peer: NodeId, now: int) -> None:
        """Abandon everything queued or under way to `peer`. No LinkReset: the caller knows."""
        known = self._peers.get(peer)
        if known is not None:
            known.restart_sender()
            self._touched[known.id] = known

    def mark_client(self, peer: NodeId) -> None:
        """`peer` speaks up whenever it waits for something: stop repeating when it is silent."""
        known = self._peers.get(peer)
        if known is not None:
            known.is_client = True

    def suspend(self, peer: NodeId) -> None:
        """Hold back the ordered messages for `peer` until it is heard again."""
        known = self._peers.get(peer)
        if known is not None:
            known.is_client = known.suspended = True
            self._touched[peer] = known

    def acknowledge_all(self, now: int) -> None:
        """Before closing: the next flush sends every acknowledgement that is owed."""
        for peer in self._peers.values():
            peer.acknowledge(now)
            self._touched[peer.id] = peer

    def forget(self, peer: NodeId) -> None:
        """Drop all that is known of `peer`, without an event. It may come back by itself."""
        self._peers.pop(peer, None)
        self._touched.pop(peer, None)
        if self._timers.pop(peer, None) is not None:
            self._soonest = min(self._timers.values(), default=NEVER)

    def address_of(self, peer: NodeId) -> Address | None:
        """Where the peer lives or is sought."""
        known = self._peers.get(peer)
        return None if known is None else known.address

    def protocol_of(self, peer: NodeId) -> int:
        """The newest protocol that the peer's present process and this one speak; 0: not known."""
        known = self._peers.get(peer)
        return 0 if known is None else known.handshake.protocol

    def boot_of(self, peer: NodeId) -> int:
        """The boot of the peer's present process; 0 while that is not known."""
        known = self._peers.get(peer)
        return 0 if known is None else known.handshake.boot

    def connected(self, peer: NodeId) -> bool:
        """Whether the peer's present process is known."""
        known = self._peers.get(peer)
        return known is not None and bool(known.handshake.boot)

    # --- turns ------------------------------------------------------------------------------

    def flush(self, now: int) -> list[tuple[Address, bytes]]:
        """The datagrams to send now; to one peer never more than a link's window."""
        out, self._answers = self._answers, []
        if self._strays:
            strays, self._strays = self._strays, {}
            for (address, seal), chunks in strays.items():
                bodies = packed(chunks, self._room_bytes)
                out += [(address, self._datagram(0, body, seal)) for body in bodies]
        if self._touched:
            touched, self._touched = self._touched, {}
            for peer in touched.values():
                if peer.greet_at <= now:
                    peer.seek_again(now)
                if peer.greeting is not None:
                    self._greet(peer, out)
                if peer.suspended and not peer.urgent and peer.greeting is None:
                    self._timers.pop(peer.id, None)
                    continue
                home, boot = peer.address, peer.handshake.boot
                if boot and home is not None and peer.wake_at <= now:
                    if peer.path.unproven:
                        self._probe_path(peer, home, now, out)
                    for body in peer.flush(now):
                        out.append((home, self._datagram(boot, body, peer.seal)))
                at = peer.wake_at if boot else peer.greet_at
                if at < NEVER:
                    self._timers[peer.id] = at
                else:
                    self._timers.pop(peer.id, None)
            self._soonest = min(self._timers.values(), default=NEVER)
        if out:
            self.stats.sent_datagrams += len(out)
            for _, data in out:
                self.stats.sent_bytes += len(data)
        return out

    def _probe_path(
        self, peer: Peer, address: Address, now: int, out: list[tuple[Address, bytes]]
    ) -> None:
        probe = peer.take_probe(now)
        if probe is None:
            return
        out.append((address, self._datagram(peer.boot, probe, peer.seal)))
        if peer.path.is_diagnosed:
            detail = (
                f"datagrams of {self._payload_bytes} bytes do not arrive there, but small ones do: "
                f"the path MTU is probably below {self._payload_bytes + IP_AND_UDP_BYTES}. Sending "
                f"at most {SMALL_PAYLOAD_BYTES} bytes, which is slower, until that changes. Check "
                "the MTU of tunnels on the way"
            )
            self._notice("small_mtu", address, detail, now)

    def _greet(self, peer: Peer, out: list[tuple[Address, bytes]]) -> None:
        greeting = peer.take_separate_greeting()
        if greeting is not None:
            data = self._datagram(greeting.boot, greeting.chunk, greeting.seal)
            out.append((greeting.address, data))

    def _datagram(self, receiver_boot: int, body: bytes, seal: Seal | None = None) -> bytes:
        seal = seal or self._seal
        self._counter += 1
        header = encode_plain_header(
            seal.fingerprint,
            self.cluster_id,
            self._id,
            self._boot,
            receiver_boot,
            self._counter,
        )
        return header + seal.seal(self._boot, self._counter, header, body)

    def deadline(self) -> int | None:
        """When to call `on_deadline`; valid after `flush`."""
        soonest = self._soonest
        for peer in self._peers.values():
            idle_at = peer.heard_at + self._timing.link_idle_us
            return idle_at if idle_at < soonest else soonest
        return None

    def on_deadline(self, now: int) -> None:
        """The time of `deadline` has come. Call `flush` afterwards."""
        for id in [id for id, at in self._timers.items() if at <= now]:
            peer = self._peers[id]
            peer.on_deadline(now)
            self._touched[peer.id] = peer
        while self._peers:
            peer = next(iter(self._peers.values()))
            if peer.heard_at + self._timing.link_idle_us > now:
                return
            self._lose(peer, "idle")

    def take_events(self) -> list[EndpointEvent]:
        """What happened since the last call. See it before the messages received meanwhile."""
        events, self.events = self.events, []
        return events

    def check(self) -> None:
        """Assert what always holds; for tests."""
        assert len(self._peers) <= self._limits.peers_max
        assert self._timers.keys() <= self._peers.keys()
        heard = [peer.heard_at for peer in self._peers.values()]
        assert heard == sorted(heard), "the one not heard of for the longest time comes first"
        for peer in self._peers.values():
            peer.check()

    # --- peers ------------------------------------------------------------------------------

    def _add(self, id: NodeId, now: int) -> Peer:
        if len(self._peers) >= self._limits.peers_max:
            self._lose(next(iter(self._peers.values())), "evicted")
        path = Path(self._room_bytes, self._small_room_bytes, self._timing)
        peer = self._peers[id] = Peer(id, self._context, path, self._seal, now)
        return peer

    def _lose(self, peer: Peer, reason: str) -> None:
        self.forget(peer.id)
        if peer.in_use:
            self._reset_event(peer, reason)

    def _drop_links(self, peer: Peer, reason: str) -> None:
        peer.drop_links(restarted=reason == "restarted")
        self._reset_event(peer, reason)

    def _reset_event(self, peer: Peer, reason: str) -> None:
        self.stats.resets += 1
        self.events.append(LinkReset(peer.id, reason))

    # --- what is counted and told -----------------------------------------------------------

    def _drop(self, reason: str) -> None:
        self.dropped[reason] = self.dropped.get(reason, 0) + 1

    def _notice(
        self, kind: str, address: Address, detail: str, now: int, *, refused: bool = False
    ) -> bool:
        """Warn, unless the same was said a moment ago; whether it was said."""
        key = (kind, address, refused)
        if self._noticed.get(key, now) > now:
            return False
        self._noticed[key] = now + self._timing.notice_us
        self._noticed.move_to_end(key)
        if len(self._noticed) > self._limits.notices_max:
            self._noticed.popitem(last=False)
        self.events.append(Notice(kind, address, detail, refused))
        return True


_VERSION_BYTE = bytes([VERSION])
_CLEAR = PlainSeal()
_SAME_ID = "two processes have this id: was a data directory copied?"


def _hello_of(chunks: Sequence[Chunk]) -> Hello | None:
    """A Hello comes first, so that what follows it in the datagram already counts."""
    first = chunks[0] if chunks else None
    return first if isinstance(first, Hello) else None


def _key_name(fingerprint: bytes) -> str:
    return f"the key {fingerprint.hex()}" if any(fingerprint) else "no key"


__all__ = [
    "Endpoint",
    "EndpointEvent",
    "Incoming",
    "LinkReset",
    "Notice",
    "PeerSeen",
    "Stats",
    "DuplicateHeard",
]
