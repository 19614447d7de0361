"""The ring election, in which a server wins when its id has traveled around the whole ring.

See E. Chang and R. Roberts, "An Improved Algorithm for Decentralized Extrema-Finding in Circular
Configurations of Processes", Communications of the ACM 22(5), 1979. The voters form a ring in
ascending order of id. An ELECTION message carries the highest id seen so far. Each server forwards
the message, substituting its own id if that is higher. A server that has already forwarded a higher
id drops the message instead. A server wins when it receives its own id, and announces this with
ELECTED.

Differences from the paper, whose ring is unidirectional, reliable and complete:

- Every hop is acknowledged. A successor that stays silent for `Timing.election_answer_us` is
  skipped for the rest of the election, and the message goes to the next server. A suspected leader
  is skipped from the start.
- Elections are numbered. A higher number supersedes a server's current election, and messages with
  a lower number are dropped. Acknowledgements carry the current number, so that a server that was
  paused can catch up. Within one election, a server forwards only ids higher than any that it has
  forwarded before. Together with the hop limit, this ensures that no message circulates forever,
  even if the server with the highest id crashes in the meantime.
- The winner is only nominated, and the core's quorum decides.

```
phase          event                                            next phase
IDLE           suspicion, or ELECTION with a higher number      PARTICIPATING
               ELECTED with a higher number                     ELECTED
PARTICIPATING  its own id came back, or all others are silent:
                 won, ELECTED circulates, Nominate(self)        ELECTED
               ELECTED                                          ELECTED
               neither in time                                  PARTICIPATING, or IDLE *
ELECTED        no leader in time                                PARTICIPATING, or IDLE *
any            a leader is elected, or no longer a voter        IDLE

* IDLE if this server still has a leader, which means that another server wanted the election.
```
"""

from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from typing import Annotated, TypeAlias

import msgspec
from attrs import define

from distinv.election.api import ElectionAction, ElectionContext, Nominate, SendElection
from distinv.election.backoff import backoff_us, jitter_us
from distinv.entry import Ballot, NodeId
from distinv.errors import BadDatagram

_NUMBER_MAX = 2**63 - 1
_Number: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=_NUMBER_MAX)]
_Id: TypeAlias = Annotated[int, msgspec.Meta(ge=1, le=2**63 - 1)]
_Hops: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=65_535)]


class Token(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """The ELECTION message, which carries the highest id among the servers that it has visited."""

    number: _Number
    """The election number."""
    candidate: _Id
    hops: _Hops
    """Number of servers that have forwarded the message."""
    serial: _Number
    """The sender's serial number, which the acknowledgement echoes."""


class Elected(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The ELECTED message, which announces that `candidate` has won."""

    number: _Number
    candidate: _Id
    hops: _Hops
    serial: _Number


class Ack(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Acknowledgement of a `Token` or `Elected` message."""

    serial: _Number
    number: _Number
    """The highest election number that the sender knows."""


RingMessage: TypeAlias = Token | Elected | Ack

_BODY_BYTES_MAX = 64
_NUMBER_JUMP_MAX = 2**32
"""Largest plausible increase in the election number. Numbers normally increase by one."""
_TRIES = 3
"""Number of times that a message is sent to one successor within `election_answer_us`, since
datagrams can be lost.
"""

_encode = msgspec.msgpack.Encoder().encode
_decoder: msgspec.msgpack.Decoder[RingMessage] = msgspec.msgpack.Decoder(RingMessage)


def decode_untrusted(body: bytes) -> RingMessage:
    """Decode a message of the ring election.

    Raises:
        BadDatagram: The body is too long or malformed.
    """
    if len(body) > _BODY_BYTES_MAX:
        raise BadDatagram("ring message is too long")
    try:
        return _decoder.decode(body)
    except msgspec.MsgspecError as error:
        raise BadDatagram(f"invalid ring message: {error}") from error


class Phase(Enum):
    """Phase of the ring election. The module docstring lists the transitions."""

    IDLE = "idle"
    PARTICIPATING = "participating"
    ELECTED = "elected"


@define
class _Hop:
    """The message that was sent to a successor and is not acknowledged yet."""

    message: Token | Elected
    target: NodeId
    tries: int
    deadline: int


class Ring:
    """One server's part of the ring election. Its state is one message in flight, a few integers
    and the voters.
    """

    __slots__ = (
        "_best",
        "_deadline",
        "_hop",
        "_leader",
        "_members",
        "_number",
        "_random",
        "_rounds",
        "_serial",
        "_silent",
        "_suspected",
        "_timing",
        "phase",
        "self_id",
    )

    def __init__(self, context: ElectionContext) -> None:
        self.self_id = context.self_id
        self.phase = Phase.IDLE
        self._timing = context.timing
        self._random = context.random
        self._members: tuple[NodeId, ...] = ()
        self._leader: NodeId | None = None
        """The current leader, or None if there is none or it is suspected."""
        self._suspected: NodeId | None = None
        self._number = 0
        """The highest known election number. In the IDLE phase, that election is over, and its
        messages are stale.
        """
        self._best: int = 0
        """The highest id forwarded in this election."""
        self._silent: tuple[NodeId, ...] = ()
        """Servers that failed to acknowledge in this election. Only voters are listed, so the size
        is bounded.
        """
        self._hop: _Hop | None = None
        self._serial = context.random.getrandbits(32)
        self._rounds = 0
        """Number of elections started since the last leader."""
        self._deadline: int | None = None
        """Time at which to abandon this election."""

    # --- events from the core -----------------------------------------------------------------

    def on_suspect(self, leader: NodeId | None, now: int) -> Iterable[ElectionAction]:
        self._leader = None
        self._suspected = leader
        if self.phase is Phase.IDLE:
            return self._start(now)
        if self._hop is not None and self._hop.target == leader:
            return self._skip(self._hop, now)
        return ()

    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> Iterable[ElectionAction]:
        self._leader = leader
        self._suspected = None
        self._rounds = 0
        self._become_idle()
        return ()

    def on_members(self, voters: Sequence[NodeId], now: int) -> Iterable[ElectionAction]:
        self._members = tuple(voters)
        self._silent = tuple(member for member in self._silent if member in self._members)
        if self.self_id not in self._members:
            self._become_idle()
        return ()

    def deadline(self) -> int | None:
        if self._hop is None or self._deadline is None:
            return self._deadline
        return min(self._hop.deadline, self._deadline)

    def on_deadline(self, now: int) -> Iterable[ElectionAction]:
        if self._deadline is not None and now >= self._deadline:
            if self._leader is None:
                return self._start(now)
            self._become_idle()
        elif self._hop is not None and now >= self._hop.deadline:
            return self._repeat(self._hop, now)
        return ()

    # --- messages from peers ------------------------------------------------------------------

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[ElectionAction]:
        if source not in self._members or self.self_id not in self._members:
            return ()
        try:
            message = decode_untrusted(body)
        except BadDatagram:
            return ()
        if isinstance(message, Ack):
            self._on_ack(source, message, now)
            return ()
        if message.number > self._number + _NUMBER_JUMP_MAX:
            return ()
        actions = self._on_forwarded(message, now)
        ack = _encode(Ack(message.serial, self._number))
        return [SendElection(source, ack), *actions]

    def describe_message(self, body: bytes, name_of: Callable[[NodeId], str]) -> str:
        """Return a message's name for the debug log."""
        message = decode_untrusted(body)
        if isinstance(message, Ack):
            return "ACK"
        kind = "ELECTION" if isinstance(message, Token) else "ELECTED"
        return f"{kind}({name_of(NodeId(message.candidate))})"

    def _on_ack(self, source: NodeId, ack: Ack, now: int) -> None:
        hop = self._hop
        if hop is None or hop.target != source or hop.message.serial != ack.serial:
            return
        self._hop = None
        if self._number < ack.number <= self._number + _NUMBER_JUMP_MAX:
            # This server missed elections, so its number was too low and its message was dropped.
            # Restart with a higher number, but only after a random delay, so that a peer cannot
            # make this server spin.
            self._number = ack.number
            self._deadline = now + 1 + jitter_us(self._timing, self._random)

    def _on_forwarded(self, message: Token | Elected, now: int) -> list[ElectionAction]:
        """Handle a circulating message. The caller sends the acknowledgement."""
        if message.candidate not in self._members or message.number < self._number:
            return []
        if message.number > self._number:
            self._join(message.number, now)
        elif self.phase is not Phase.PARTICIPATING:
            return []
        if isinstance(message, Elected):
            return self._on_elected(message, now)
        return self._on_token(message, now)

    def _on_token(self, token: Token, now: int) -> list[ElectionAction]:
        if self._leader == self.self_id:
            # This server already leads and the initiator has not noticed, so no nomination is
            # needed.
            self._enter_elected(now)
            return self._forward(Elected(token.number, self.self_id, 0, 0), now)
        if token.candidate == self.self_id:
            return self._win(now) if self._best == self.self_id else []
        if max(token.candidate, self.self_id) <= self._best:
            return []
        if token.candidate > self.self_id:
            self._best = token.candidate
            hops = token.hops + 1
        else:
            self._best = self.self_id
            hops = 0
        return self._forward(Token(token.number, self._best, hops, 0), now)

    def _on_elected(self, elected: Elected, now: int) -> list[ElectionAction]:
        self._enter_elected(now)
        hops = elected.hops + 1
        return self._forward(Elected(elected.number, elected.candidate, hops, 0), now)

    # --- transitions --------------------------------------------------------------------------

    def _start(self, now: int) -> list[ElectionAction]:
        if self.self_id not in self._members or self._number >= _NUMBER_MAX:
            self._become_idle()
            return []
        self._rounds += 1
        self._join(self._number + 1, now)
        self._best = self.self_id
        return self._forward(Token(self._number, self.self_id, 0, 0), now)

    def _join(self, number: int, now: int) -> None:
        """Join election `number`, discarding the state of earlier elections."""
        self.phase = Phase.PARTICIPATING
        self._number = number
        self._best = 0
        self._silent = ()
        self._hop = None
        round_us = self._timing.election_answer_us * (len(self._members) + 1)
        self._deadline = now + round_us + jitter_us(self._timing, self._random)

    def _win(self, now: int) -> list[ElectionAction]:
        self._enter_elected(now)
        passed = self._forward(Elected(self._number, self.self_id, 0, 0), now)
        return [Nominate(self.self_id), *passed]

    def _enter_elected(self, now: int) -> None:
        self.phase = Phase.ELECTED
        self._hop = None
        self._deadline = now + backoff_us(self._timing, self._random, self._rounds)

    def _become_idle(self) -> None:
        self.phase = Phase.IDLE
        self._silent = ()
        self._hop = None
        self._deadline = None

    # --- one hop ------------------------------------------------------------------------------

    def _forward(self, message: Token | Elected, now: int) -> list[ElectionAction]:
        """Send the message to the next live server, superseding any message in flight."""
        self._hop = None
        target = self._successor()
        if message.hops > len(self._members):
            return []
        if target is None:
            # No other server responds, so this server's own token counts as having completed the
            # ring.
            own = isinstance(message, Token) and message.candidate == self.self_id
            return self._win(now) if own else []
        self._serial += 1
        message = msgspec.structs.replace(message, serial=self._serial)
        self._hop = _Hop(message, target, 1, now + self._try_us())
        return [SendElection(target, _encode(message))]

    def _repeat(self, hop: _Hop, now: int) -> list[ElectionAction]:
        if hop.tries >= _TRIES:
            return self._skip(hop, now)
        hop.tries += 1
        hop.deadline = now + self._try_us()
        return [SendElection(hop.target, _encode(hop.message))]

    def _skip(self, hop: _Hop, now: int) -> list[ElectionAction]:
        self._silent = (*self._silent, hop.target)
        return self._forward(hop.message, now)

    def _successor(self) -> NodeId | None:
        """Return the next server in the ring that is not known to be silent, or None."""
        position = self._members.index(self.self_id)
        ring = self._members[position + 1 :] + self._members[:position]
        for member in ring:
            if member != self._suspected and member not in self._silent:
                return member
        return None

    def _try_us(self) -> int:
        return max(1, self._timing.election_answer_us // _TRIES)
