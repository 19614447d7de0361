"""Decide what a failed `hold` block may release, when attempts with one key share a reservation.

Invariant: once an attempt has been told that the reservation is committed, no other attempt
releases it.

The server decides each race. A block releases either with `if_held`, or under an idempotency key
that another attempt can use up first with a command that changes no stock. Only one of those two
commands is accepted, in every protocol version. Each reservation has two such keys:

- "shared" is used up by an attempt that finds the reservation already committed. It guards the
  release by the block whose commit came first.
- "retried" is used up by every later attempt. It guards the release by the first attempt, if the
  outcome of its commit is unknown or the servers lack `if_held`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import TYPE_CHECKING, TypeVar
from uuid import UUID

from attrs import define, evolve

from distinv.api.arguments import Timeout
from distinv.api.builders.base import Call
from distinv.api.builders.reservations import commit, extend
from distinv.api.locations import with_outcome
from distinv.api.query_builders import get_reservation
from distinv.api.values import closed_error, reading_replayed_result
from distinv.errors import IdempotencyKeyReused, ReservationClosed, VersionMismatch
from distinv.inventory.protocol.commands import Commit, Kind
from distinv.inventory.protocol.outcomes import Accepted, State
from distinv.model import Reservation

if TYPE_CHECKING:  # `backend` imports this module.
    from distinv.api.backend import Backend

T = TypeVar("T")

OPEN_ATTEMPTS: list[HoldAttempt] = []
"""The open blocks with a key, in all threads."""
_enclosing: ContextVar[tuple[HoldAttempt, ...]] = ContextVar("holds", default=())


@define(eq=False)
class HoldAttempt:
    """One run of a `hold` block."""

    backend: Backend
    reservation: Reservation
    key: str | UUID | None
    has_rival: bool = False
    """Whether another attempt uses this client, so that a commit could be from either."""
    committed_first: bool = False
    commits_in_doubt: int = 0

    @contextmanager
    def observing(self) -> Iterator[None]:
        """Observe the commits that the client sends while the block is open."""
        if self.key is not None:
            OPEN_ATTEMPTS.append(self)
            _enclosing.set((self, *[each for each in _enclosing.get() if each in OPEN_ATTEMPTS]))
            for other in _attempts(self.backend, {self.reservation.id}):
                if other is not self:
                    self.has_rival = other.has_rival = True
        try:
            yield
        finally:
            if self.key is not None:
                OPEN_ATTEMPTS.remove(self)

    async def join(self, timeout: Timeout) -> Reservation:
        """Announce a retry to earlier attempts, and return the reservation if it is still open."""
        found = self.reservation
        if found.state not in ("held", "committed"):
            raise closed_error(found)
        if found.replayed:
            call = extend(found, ttl=1e-6, idempotency_key=self._guard("retried"))
            if not (latest := await self._use_up(call, timeout)).replayed:
                found = evolve(latest, replayed=True)
            if found.state == "committed":
                await self.share(timeout)
        else:
            self.committed_first = found.state == "committed"  # The caller passed `commit=True`.
        return found

    async def share(self, timeout: Timeout) -> None:
        """Keep the block that committed the reservation from releasing it."""
        try:
            call = commit(self.reservation, idempotency_key=self._guard("shared"))
            await self._use_up(call, timeout)
        except ReservationClosed as error:
            if error.state != "fulfilled":
                raise

    async def undo(self, release: Callable[..., Awaitable[object]]) -> None:
        """Release the reservation, unless another attempt may rely on its commit."""
        found = self.reservation
        is_alone = not (found.replayed or self.has_rival)
        if self.key is None:
            await release(found)
        elif self.committed_first:
            await release(found, idempotency_key=self._guard("shared"))
        elif self.commits_in_doubt and is_alone:
            await release(found, idempotency_key=self._guard("retried"))
        else:
            try:
                await release(found, if_held=True)
            except VersionMismatch:
                if is_alone and (await self.backend.query(get_reservation(found))).state == "held":
                    await release(found, idempotency_key=self._guard("retried"))

    def is_caller(self) -> bool:
        """Return whether the current call certainly comes from this attempt."""
        return not self.has_rival and (not self.reservation.replayed or self in _enclosing.get())

    def _guard(self, name: str) -> str:
        return f"distinv-hold/{self.reservation.id}/{name}"

    async def _use_up(self, call: Call[Reservation], timeout: Timeout) -> Reservation:
        with suppress(IdempotencyKeyReused), reading_replayed_result(str(self.key)):
            return await self.backend.send(call, timeout)
        raise closed_error(evolve(self.reservation, state="released"))


async def send_observed(backend: Backend, call: Call[T], timeout: Timeout) -> T:
    """Send a command, and tell the open blocks what it did to their reservations."""
    kinds = {each.kind for each in call.operations}
    if kinds.isdisjoint((Kind.RESERVE, Kind.COMMIT)):
        return await backend.send(call, timeout)
    ids = {each.reservation for each in call.operations if isinstance(each, Commit)}
    is_own = {attempt: attempt.is_caller() for attempt in _attempts(backend, ids)}
    for attempt, own in is_own.items():
        attempt.commits_in_doubt += own
    value, accepted = await backend.send(with_outcome(call), timeout)
    if accepted.replayed and Kind.RESERVE in kinds:
        for attempt in _attempts(backend, {row.id for row in accepted.reservations}):
            attempt.has_rival = True
    for attempt, own in is_own.items():
        attempt.commits_in_doubt -= own
        if _was_held(attempt.reservation.id, call, accepted):
            attempt.committed_first = own
        elif not (own and attempt.committed_first):
            await attempt.share(timeout)
    return value


def _attempts(backend: Backend, ids: set[int]) -> list[HoldAttempt]:
    attempts = OPEN_ATTEMPTS.copy()  # Other threads change the list.
    return [each for each in attempts if each.backend is backend and each.reservation.id in ids]


def _was_held(number: int, call: Call[object], accepted: Accepted) -> bool:
    """Return whether a reservation was still held before a command that commits it."""
    first = next(each for each in call.operations if getattr(each, "reservation", 0) == number)
    row = next((each for each in accepted.reservations if each.id == number), None)
    if accepted.replayed or row is None:
        return False
    return row.version == accepted.seq if isinstance(first, Commit) else row.state == State.HELD
