"""An election plugin for distinv that nominates the least busy server.

A server that suspects the leader has failed asks every other voter for its load. It waits up to
`election_answer_us`, then nominates the least busy of the voters that replied. Ties go to the
highest id, so that servers that ask at the same time nominate the same candidate.

Measuring load requires no system calls. The core calls an election at the requested deadline, or
later if the event loop is busy, so the average delay serves as the load.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, TypeAlias

import msgspec

from distinv.election.api import (
    ElectionAction,
    ElectionContext,
    ElectionFactory,
    Nominate,
    SendElection,
)
from distinv.entry import Ballot, NodeId
from distinv.plugins.hookspecs import hookimpl

_SAMPLE_US = 500_000
"""Interval between delay samples, long enough to make their cost negligible."""
_SMOOTHING = 8
"""Each sample has a weight of 1/8 in the moving average, which thus covers about four seconds."""
_ROUNDS_MAX = 4
"""Each failed round doubles the wait for a leader, up to 16 times `election_answer_us`."""

_Number: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class LoadRequest(msgspec.Struct, frozen=True, array_like=True, tag=1):
    number: _Number
    """Request id, echoed in the reply."""


class LoadReply(msgspec.Struct, frozen=True, array_like=True, tag=2):
    number: _Number
    load: Annotated[int, msgspec.Meta(ge=0, le=64)]


_encode = msgspec.msgpack.Encoder().encode
_decoder: msgspec.msgpack.Decoder[LoadRequest | LoadReply] = msgspec.msgpack.Decoder(
    LoadRequest | LoadReply
)


class LowestLoad:
    """The election state of one server. See `distinv.election.api` for the calling convention."""

    def __init__(self, context: ElectionContext) -> None:
        self.self_id = context.self_id
        self._timing = context.timing
        self._random = context.random
        self._voters: tuple[NodeId, ...] = ()
        self._suspected: NodeId | None = None
        self._number = context.random.getrandbits(32)
        self._rounds = 0
        self._loads: dict[NodeId, int] = {}
        """Replies to the pending request; empty if no request is pending."""
        self._delay_us = 0
        self._sample_at: int | None = None
        self._decide_at: int | None = None
        """Time to evaluate the replies or, if no request is pending, to send a new one."""

    @property
    def load(self) -> int:
        """The delay on a log2 scale, 0 below 1 ms, so that small differences do not matter."""
        return (self._delay_us // 1_000).bit_length()

    def on_suspect(self, leader: NodeId | None, now: int) -> Iterable[ElectionAction]:
        self._suspected = leader
        return self._ask(now) if self._decide_at is None else ()

    def on_leader(self, leader: NodeId, ballot: Ballot, now: int) -> Iterable[ElectionAction]:
        self._suspected = None
        self._rounds = 0
        self._loads = {}
        self._decide_at = None
        return ()

    def on_members(self, voters: Sequence[NodeId], now: int) -> Iterable[ElectionAction]:
        self._voters = tuple(voters)
        self._loads = {voter: load for voter, load in self._loads.items() if voter in voters}
        if self.self_id not in self._voters:
            self._loads = {}
            self._decide_at = self._sample_at = None
        elif self._sample_at is None:
            self._sample_at = now + _SAMPLE_US
        return ()

    def on_message(self, source: NodeId, body: bytes, now: int) -> Iterable[ElectionAction]:
        if source not in self._voters or self.self_id not in self._voters:
            return ()
        try:
            message = _decoder.decode(body)
        except msgspec.MsgspecError:
            return ()
        if isinstance(message, LoadRequest):
            return (SendElection(source, _encode(LoadReply(message.number, self.load))),)
        if not self._loads or message.number != self._number:
            return ()
        self._loads[source] = message.load
        all_replied = all(voter in self._loads for voter in self._others())
        return self._decide(now) if all_replied else ()

    def deadline(self) -> int | None:
        if self._sample_at is None or self._decide_at is None:
            return self._sample_at
        return min(self._sample_at, self._decide_at)

    def on_deadline(self, now: int) -> Iterable[ElectionAction]:
        if self._sample_at is not None and now >= self._sample_at:
            self._delay_us += (now - self._sample_at - self._delay_us) // _SMOOTHING
            self._sample_at = now + _SAMPLE_US
        if self._decide_at is None or now < self._decide_at:
            return ()
        return self._decide(now) if self._loads else self._ask(now)

    def _others(self) -> list[NodeId]:
        """Return all voters except this server and the suspected leader."""
        return [voter for voter in self._voters if voter not in (self.self_id, self._suspected)]

    def _ask(self, now: int) -> list[ElectionAction]:
        if self.self_id not in self._voters:
            return []
        self._number += 1
        self._loads = {self.self_id: self.load}
        self._decide_at = now + self._timing.election_answer_us
        request = _encode(LoadRequest(self._number))
        return [SendElection(voter, request) for voter in self._others()]

    def _decide(self, now: int) -> list[ElectionAction]:
        loads = self._loads
        best = min(loads, key=lambda voter: (loads[voter], -voter))
        self._loads = {}
        answer_us = self._timing.election_answer_us
        wait_us = (answer_us << min(self._rounds, _ROUNDS_MAX)) + self._random.randrange(answer_us)
        self._rounds += 1
        self._decide_at = now + wait_us
        return [Nominate(best)]


@hookimpl
def distinv_elections() -> Mapping[str, ElectionFactory]:
    return {"lowest-load": LowestLoad}
