"""The bully election, which nominates the live server with the highest id.

See H. Garcia-Molina, "Elections in a Distributed Computing System", IEEE Transactions on Computers
C-31(1), 1982, section IV. A server that suspects the leader sends ELECTION to all higher ids. A
server that answers takes over and does the same. A server that receives no ANSWER has won, and
announces this with COORDINATOR.

Differences from the paper:

- The winner is only nominated, and the core's quorum decides. The paper's assumptions (no lost
  messages, bounded delays) therefore matter only for speed. The announcement merely makes the other
  servers wait instead of competing.
- The suspected leader is neither contacted nor waited for, so the highest remaining server wins
  immediately instead of after a timeout.
- An announcement from a lower id is not challenged immediately. That server may become the leader.
  If it does not do so in time, the election restarts and the higher id gets its turn.
- Elections are numbered, and answers to earlier elections are dropped.

```
phase     event                                                 next phase
IDLE      suspicion, or ELECTION from a lower id                ASKING
          COORDINATOR, no leader known                          WAITING
ASKING    ANSWER to this election                               ANSWERED
          COORDINATOR                                           WAITING
          no answer in time, or no higher id:
            won, COORDINATOR to all, Nominate(self)             WAITING
ANSWERED  COORDINATOR                                           WAITING
          no COORDINATOR in time                                ASKING, or IDLE *
WAITING   no leader in time                                     ASKING, or IDLE *
          suspicion, after winning while it had a leader:
            wins again                                          WAITING
any       a leader is elected, or no longer a voter             IDLE

* IDLE if this server still has a leader, which means that another server wanted the election.
```
"""

from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from typing import Annotated, TypeAlias

import msgspec

from distinv.election.api import ElectionAction, ElectionContext, Nominate, SendElection
from distinv.election.backoff import backoff_us
from distinv.entry import Ballot, NodeId
from distinv.errors import BadDatagram

_Number: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class ElectionCall(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """The ELECTION message, which asks a server with a higher id whether it is alive."""

    number: _Number
    """The sender's election number, which the answer echoes."""


class Answer(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The ANSWER message: the sender is alive and takes over the election."""

    number: _Number


class Coordinator(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """The COORDINATOR message: the sender has won and is about to lead, or already leads."""


BullyMessage: TypeAlias = ElectionCall | Answer | Coordinator

_NAMES = {ElectionCall: "ELECTION", Answer: "ANSWER", Coordinator: "COORDINATOR"}
_BODY_BYTES_MAX = 32
_encode = msgspec.msgpack.Encoder().encode
_decoder: msgspec.msgpack.Decoder[BullyMessage] = msgspec.msgpack.Decoder(BullyMessage)
_COORDINATOR = _encode(Coordinator())


def decode_untrusted(body: bytes) -> BullyMessage:
    """Decode a message of the bully election.

    Raises:
        BadDatagram: The body is too long or malformed.
    """
    if len(body) > _BODY_BYTES_MAX:
        raise BadDatagram("bully message is too long")
    try:
        return _decoder.decode(body)
    except msgspec.MsgspecError as error:
        raise BadDatagram(f"invalid bully message: {error}") from error


class Phase(Enum):
    """Phase of the bully election. The module docstring lists the transitions."""

    IDLE = "idle"
    ASKING = "asking"
    ANSWERED = "answered"
    WAITING = "waiting"


class Bully:
    """One server's part of the bully election."""

    __slots__ = (
        "_deadline",
        "_leader",
        "_members",
        "_nominee",
        "_number",
        "_random",
        "_rounds",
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
        self._nominee: NodeId | None = None
        """The announced winner that this server is waiting for. Meaningful only in WAITING."""
        self._number = context.random.getrandbits(32)
        """The election number. It starts at a random value, so that a restarted server does not
        accept answers to its old elections.
        """
        self._rounds = 0
        """Number of elections started since the last leader."""
        self._deadline: int | None = None

    # --- events from the core -----------------------------------------------------------------

    def on_suspect(self, leader: NodeId | None, now: int) -> Iterable[ElectionAction]:
        had_leader = self._leader is not None
        self._leader = None
        self._suspected = leader
        if self.phase is Phase.IDLE:
            return self._start(now)
        if self.phase is Phase.ASKING and not self._higher():
            return self._win(now)  # The only higher id is now suspected.
        if had_leader and self.phase is Phase.WAITING and self._nominee == self.self_id:
            # The core ignored the earlier nomination, because it was still in contact with that
            # leader.
            return self._win(now)
        return ()

    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> Iterable[ElectionAction]:
        self._leader = leader
        self._suspected = None
        self._rounds = 0
        self._become_idle()
        return ()

    def on_members(self, voters: Sequence[NodeId], now: int) -> Iterable[ElectionAction]:
        self._members = tuple(voters)
        if self.self_id not in self._members:
            self._become_idle()
        return ()

    def deadline(self) -> int | None:
        return self._deadline

    def on_deadline(self, now: int) -> Iterable[ElectionAction]:
        if self._deadline is None or now < self._deadline:
            return ()
        if self.phase is Phase.ASKING:
            return self._win(now)  # No higher id has answered.
        # The phase is ANSWERED or WAITING, so the election has produced no leader in time.
        if self._leader is not None:
            self._become_idle()  # Only another server wanted the election.
            return ()
        return self._start(now)

    # --- messages from peers ------------------------------------------------------------------

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[ElectionAction]:
        if source not in self._members or self.self_id not in self._members:
            return ()
        try:
            message = decode_untrusted(body)
        except BadDatagram:
            return ()
        if isinstance(message, ElectionCall):
            return self._on_call(source, message, now)
        if isinstance(message, Answer):
            self._on_answer(source, message, now)
        elif source != self.self_id:  # The only other message is COORDINATOR.
            self._on_coordinator(source, now)
        return ()

    def describe_message(self, body: bytes, name_of: Callable[[NodeId], str]) -> str:
        """Return a message's name for the debug log."""
        return _NAMES[type(decode_untrusted(body))]

    def _on_call(self, source: NodeId, call: ElectionCall, now: int) -> list[ElectionAction]:
        if source >= self.self_id:
            return []  # Only lower ids send ELECTION.
        if self._leader == self.self_id:
            return [SendElection(source, _COORDINATOR)]
        actions: list[ElectionAction] = [SendElection(source, _encode(Answer(call.number)))]
        if self.phase is Phase.WAITING and self._nominee == self.self_id:
            # Repeat the announcement in case it was lost.
            actions.append(SendElection(source, _COORDINATOR))
        elif self.phase is Phase.IDLE:
            actions.extend(self._start(now))
        return actions

    def _on_answer(self, source: NodeId, answer: Answer, now: int) -> None:
        if self.phase is Phase.ASKING and answer.number == self._number and source > self.self_id:
            self._enter(Phase.ANSWERED, now + self._timeout_us())

    def _on_coordinator(self, source: NodeId, now: int) -> None:
        if self._leader is None and self.phase is not Phase.WAITING:
            # In WAITING the deadline is left alone, so that repeated announcements cannot postpone
            # it.
            self._nominee = source
            self._enter(Phase.WAITING, now + self._timeout_us())

    # --- transitions --------------------------------------------------------------------------

    def _start(self, now: int) -> list[ElectionAction]:
        if self.self_id not in self._members:
            self._become_idle()
            return []
        self._number += 1
        self._rounds += 1
        higher = self._higher()
        if not higher:
            return self._win(now)
        self._enter(Phase.ASKING, now + self._timing.election_answer_us)
        call = _encode(ElectionCall(self._number))
        return [SendElection(member, call) for member in higher]

    def _win(self, now: int) -> list[ElectionAction]:
        self._nominee = self.self_id
        self._enter(Phase.WAITING, now + self._timeout_us())
        actions: list[ElectionAction] = [Nominate(self.self_id)]
        actions.extend(
            SendElection(member, _COORDINATOR) for member in self._members if member != self.self_id
        )
        return actions

    def _enter(self, phase: Phase, deadline: int) -> None:
        self.phase = phase
        self._deadline = deadline

    def _become_idle(self) -> None:
        self.phase = Phase.IDLE
        self._nominee = None
        self._deadline = None

    # --- helpers ------------------------------------------------------------------------------

    def _higher(self) -> list[NodeId]:
        """Return the voters with higher ids, except for the suspected leader."""
        return [
            member
            for member in self._members
            if member > self.self_id and member != self._suspected
        ]

    def _timeout_us(self) -> int:
        return backoff_us(self._timing, self._random, self._rounds)
