"""Decide what a failed `hold` block may release, when attempts with one key share a reservation.

Invariant: once an attempt has been told that the reservation is committed, no other attempt
releases it.

The server decides each race. It counts the commits of a reservation, and rejects a release if there
are more than the block has sent.

That is not enough if the outcome of a commit is unknown, or before protocol 4. Then only the first
attempt releases, under an idempotency key that every later attempt uses up before it begins.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TypeVar
from uuid import UUID

from attrs import define, evolve

from distinv.api.arguments import Timeout
from distinv.api.backend import Backend
from distinv.api.builders.base import Call
from distinv.api.builders.reservations import commit, extend, own_commits
from distinv.api.locations import with_outcome
from distinv.api.query_builders import get_reservation
from distinv.api.values import closed_error, reading_replayed_result
from distinv.errors import (
    IdempotencyKeyReused,
    Refused,
    ReservationClosed,
    Unavailable,
    VersionMismatch,
)
from distinv.inventory.protocol.commands import Commit, Kind
from distinv.inventory.protocol.outcomes import Accepted, State
from distinv.model import Reservation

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
    commits: int = 0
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
        if not found.replayed:
            if found.state == "committed":  # The caller passed `commit=True`.
                self.committed_first, self.commits = True, 1
            return found
        with reading_replayed_result(str(self.key)):
            try:
                call = extend(found, ttl=1e-6, idempotency_key=self._guard)
                if not (latest := await self.backend.send(call, timeout)).replayed:
                    found = latest
            except IdempotencyKeyReused:
                raise closed_error(evolve(found, state="released")) from None
            if found.state == "committed":
                found = await self.backend.send(commit(found), timeout)
        return evolve(found, replayed=True)

    async def undo(self, release: Callable[..., Awaitable[object]]) -> None:
        """Release the reservation, unless another attempt may rely on its commit."""
        found = self.reservation
        if self.key is None:
            await release(found)
            return
        is_alone = not (found.replayed or self.has_rival)
        in_doubt = self.commits_in_doubt if is_alone else 0
        token = own_commits.set((found.id, self.commits + in_doubt))
        try:
            await release(found, if_held=True, idempotency_key=self._guard if in_doubt else None)
        except VersionMismatch:
            is_own, query = self.committed_first or in_doubt, get_reservation(found)
            if is_alone and (is_own or (await self.backend.query(query)).state == "held"):
                await release(found, idempotency_key=self._guard)
        finally:
            own_commits.reset(token)

    def is_caller(self) -> bool:
        """Return whether the current commit counts as one by this attempt.

        The first attempt may leave its first commit to another thread.
        """
        is_repeated = self.reservation.replayed or self.commits or self.commits_in_doubt
        return not self.has_rival and (not is_repeated or self in _enclosing.get())

    @property
    def _guard(self) -> str:
        return f"distinv-hold/{self.reservation.id}/retried"


async def send_observed(backend: Backend, call: Call[T], timeout: Timeout) -> T:
    """Send a command, and tell the open blocks what it did to their reservations."""
    kinds = {each.kind for each in call.operations}
    if kinds.isdisjoint((Kind.RESERVE, Kind.COMMIT)):
        return await backend.send(call, timeout)
    ids = [each.reservation for each in call.operations if isinstance(each, Commit)]
    callers = [each for number in ids for each in _attempts(backend, {number}) if each.is_caller()]
    for attempt in callers:
        attempt.commits_in_doubt += 1
    try:
        value, accepted = await backend.send(with_outcome(call), timeout)
    except (Refused, Unavailable):
        for attempt in callers:
            attempt.commits_in_doubt -= 1
        raise
    if accepted.replayed and Kind.RESERVE in kinds:
        for attempt in _attempts(backend, {row.id for row in accepted.reservations}):
            attempt.has_rival = True
    for attempt in callers:
        attempt.commits_in_doubt -= 1
        attempt.commits += 1
        attempt.committed_first |= _was_held(attempt.reservation.id, call, accepted)
    # A replay succeeds even after a release, so ask again before the block takes a payment.
    for attempt in _attempts(backend, set(ids)) if accepted.replayed else ():
        try:
            with reading_replayed_result(call.idempotency_key):
                await backend.send(extend(attempt.reservation), timeout)
        except ReservationClosed as error:
            if error.state != "fulfilled":
                raise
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
