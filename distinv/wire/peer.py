"""All that an endpoint knows of one peer: where it is, which process, and both links."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import frozen

from distinv.entry import NodeId
from distinv.transport.api import Address
from distinv.wire.frame import (
    ACK_BYTES,
    Ack,
    Announce,
    Chunk,
    Data,
    Refuse,
    Unordered,
    packed,
    padded,
    room_after,
)
from distinv.wire.handshake import Handshake
from distinv.wire.link import NEVER, LinkContext, LinkReceiver, LinkSender, jittered
from distinv.wire.path import Path
from distinv.wire.seal import Seal

_MOVES = 2
_TIMEOUTS_TO_SUSPEND = 4
"""About a second of repeating."""


@frozen
class Greeting:
    """A Hello to send at the next flush."""

    address: Address
    boot: int
    """The process it is for, 0 for whoever lives there."""
    seal: Seal
    chunk: bytes


class Peer:
    """One entry of the endpoint's table; its owner decides when it is heard, flushed, forgotten."""

    def __init__(self, id: NodeId, context: LinkContext, path: Path, seal: Seal, now: int) -> None:
        self.id = id
        self.path = path
        self.seal = seal
        """What it can open."""
        self.address: Address | None = None
        self.heard_here_at: int | None = None
        """When something last came from `address`; None while nothing has since it was taken."""
        self._heard_elsewhere_at: int | None = None
        """When it was first heard from another address after that."""
        self._moves_left = 0
        self._moves_from = now
        """When it may move again as often as ever."""
        self.heard_at = now
        self.is_client = False
        """A client sends whenever it waits for something, so its silence may suspend the link."""
        self.suspended = False
        """The stream to it rests until it is heard again. Nothing is dropped."""
        self.handshake = Handshake(context.random, context.limits.replay_window, context.speaks)
        self.urgent: list[bytes] = []
        """Unordered chunks for the next flush."""
        self.greeting: Greeting | None = None
        self._context = context
        self.wake_at = 0
        """When `flush` has something to do, once the process is known. Who hands it something to
        send sets 0."""
        self._begin_stream()
        self._receiver = LinkReceiver(0, context)
        """Of the newest epoch; they are counted from 1."""
        self.greet_at = NEVER
        """When `seek_again` has something to do. Invariant: never once the process is known."""
        self._greetings = 0
        self._offer_after = now

    @property
    def boot(self) -> int:
        return self.handshake.boot

    @property
    def in_use(self) -> bool:
        """Somebody may count on this peer's links."""
        return bool(self.boot) or not self._sender.idle

    # --- links ------------------------------------------------------------------------------

    def _begin_stream(self) -> None:
        self._sender = LinkSender(self._context.next_epoch(), self._context)
        self.push = self._sender.push
        """Queue an ordered message; False when the queue has no room for it."""
        self.wake_at = 0

    def restart_sender(self) -> None:
        """Abandon what is queued and under way; go on under a new epoch, and say so."""
        self._begin_stream()
        self._sender.announce()

    def drop_links(self, *, restarted: bool) -> None:
        """The peer's memory of us is gone, and with `restarted` the process itself.

        A process that only forgot goes on counting epochs, so its links are told apart.
        """
        self._begin_stream()
        self.urgent.clear()
        if restarted:
            self._receiver = LinkReceiver(0, self._context)

    def take(self, chunks: Sequence[Chunk], now: int, bodies: list[bytes]) -> bool:
        """Take the chunks of a fresh datagram; False when the peer refuses our stream."""
        sender, receiver = self._sender, self._receiver
        data = refused = self.suspended = False
        for chunk in chunks:
            if type(chunk) is Data or type(chunk) is Announce:
                if chunk.epoch > receiver.epoch:
                    self._receiver = receiver = LinkReceiver(chunk.epoch, self._context)
                if chunk.epoch < receiver.epoch:
                    continue  # of an abandoned stream
                if type(chunk) is Data:
                    receiver.on_data(chunk, now, bodies)
                    data = True
                else:
                    receiver.on_announce(chunk, now)
            elif type(chunk) is Ack:
                sender.on_ack(chunk, now)
            elif type(chunk) is Unordered:
                bodies.append(chunk.body)
            elif type(chunk) is Refuse:
                refused |= chunk.epoch == sender.epoch
        if data and receiver.ask_at < NEVER:
            receiver.end_datagram(now)
        if self.wake_at:
            self.wake_at = min(sender.wake_at, receiver.ack_at, receiver.ask_at)
        return not refused

    def acknowledge(self, now: int) -> None:
        """Send the acknowledgement that is owed at the next flush."""
        if self._receiver.ack_at < NEVER:
            self._receiver.ack_at = self.wake_at = now

    def take_probe(self, now: int) -> bytes | None:
        """The body of a datagram that probes the path, if one is due. Call it before `flush`."""
        path = self.path
        if (path.probes or self._sender.repairing) and path.probe(now, self.heard_at):
            return padded(self.handshake.probe(), path.full_bytes)
        return None

    def flush(self, now: int) -> Sequence[bytes]:
        """The bodies of the datagrams to send now, as large as the path allows.

        What bypasses the order goes first, then the acknowledgement, then the stream. An
        acknowledgement that is not due yet goes as soon as there is anything else to send.
        """
        sender, receiver, room_bytes = self._sender, self._receiver, self.path.room_bytes
        chunks, self.urgent = self.urgent, []
        if self.greeting is not None:
            chunks.insert(0, self.greeting.chunk)
            self.greeting = None
        owed = receiver.ack_at < NEVER
        if receiver.ack_at <= now or receiver.ask_at <= now or (owed and chunks):
            chunks.append(receiver.take_ack(now))
            owed = False
        room = room_bytes - sum(map(len, chunks))
        if room < 0:
            room = room_after(chunks, room_bytes, room_bytes)
        stream = sender.take_chunks(room - ACK_BYTES if owed else room, room_bytes, now)
        if owed and stream:
            chunks.append(receiver.take_ack(now))
        chunks += stream
        self.wake_at = min(sender.wake_at, receiver.ack_at, receiver.ask_at)
        if sum(map(len, chunks)) > self.path.small_bytes:
            self.path.unproven = True
            return packed(chunks, room_bytes)
        return [b"".join(chunks)] if chunks else ()

    # --- getting in touch -------------------------------------------------------------------

    def seek(self, now: int, address: Address | None = None) -> None:
        """Something is wanted of a peer whose process is not known, perhaps at a new address."""
        if address is not None and address != self.address:
            self.address = address
            self.greet_at = NEVER
        if self.greet_at == NEVER:
            self._greetings = 0
            self.greet_at = now

    def learn(self, address: Address, now: int) -> None:
        """It spoke from there. Should that come to nothing, what waits for it seeks it there."""
        self.address = address
        if self.in_use and not self.boot:
            self._greetings = 0
            self.greet_at = now + self._context.timing.link_retransmit_us

    def found(self, address: Address) -> None:
        self.address = address
        self.heard_here_at = self._heard_elsewhere_at = None
        self.greet_at = NEVER

    def may_move(self, now: int) -> bool:
        """Whether to follow it to another address, from which it writes to this process.

        Twice in a row: a datagram that somebody intercepted and sent on from elsewhere is undone
        by the next true one. But two servers that share two networks could chase each other from
        one to the other with every datagram; so they rest, and the random part lets one of them
        move alone.
        """
        if now >= self._moves_from:
            rest_us = self._context.timing.suspect_floor_us
            self._moves_from = now + jittered(self._context.random, rest_us)
            self._moves_left = _MOVES
        self._moves_left -= 1
        return self._moves_left >= 0

    def seems_moved(self, now: int) -> bool:
        """It announces itself from another address: whether it has left the present one."""
        elsewhere_at, here_at = self._heard_elsewhere_at, self.heard_here_at
        if elsewhere_at is None or (here_at is not None and here_at >= elsewhere_at):
            self._heard_elsewhere_at = elsewhere_at = now
        return now - elsewhere_at >= self._context.timing.suspect_floor_us

    def greet(self, address: Address, boot: int, seal: Seal, echo: int = 0) -> None:
        """Send a Hello at the next flush; it replaces one that still waits."""
        self.greeting = Greeting(address, boot, seal, self.handshake.hello_to(boot, echo))
        self.wake_at = 0

    def offer(self, address: Address, boot: int, seal: Seal, now: int) -> None:
        """A process we do not believe in speaks: let it prove itself. Rate-limited."""
        if now >= self._offer_after and self.greeting is None:
            self._offer_after = now + self._context.timing.link_nak_us
            self.greet(address, boot, seal)

    def take_separate_greeting(self) -> Greeting | None:
        """A greeting that cannot ride on the links' datagrams."""
        greeting = self.greeting
        if greeting is None or (
            greeting.boot == self.boot != 0 and greeting.address == self.address
        ):
            return None
        self.greeting = None
        return greeting

    # --- time -------------------------------------------------------------------------------

    def on_deadline(self, now: int) -> None:
        self._sender.on_deadline(now)
        if self.is_client and self._sender.timeouts >= _TIMEOUTS_TO_SUSPEND:
            silent_us = now - self.heard_at
            self.suspended = silent_us > self._context.timing.link_retransmit_ceiling_us

    def seek_again(self, now: int) -> None:
        """At `greet_at`: greet a peer that something is wanted of, again and again."""
        self.greet_at = NEVER
        if self.address is None:
            return
        self.greet(self.address, 0, self.seal)
        timing = self._context.timing
        wait_us = min(
            timing.link_retransmit_us << min(self._greetings, 10),
            timing.link_retransmit_ceiling_us,
        )
        self._greetings += 1
        if self._greetings < self._context.limits.hello_attempts or not self._sender.idle:
            self.greet_at = now + jittered(self._context.random, wait_us)

    def check(self) -> None:
        """Assert what always holds; for tests."""
        assert self.greet_at == NEVER or not self.boot, "seeks whom it knows"
        assert self.address is not None or not self.boot, "knows whom, but not where"
        self._sender.check()
        self._receiver.check()
