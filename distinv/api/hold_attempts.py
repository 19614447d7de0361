"""Decide what a failed `hold` block may release.

Invariant: a block never releases a reservation that anybody else has committed.

A block counts the commits that were sent from its own context and confirmed. The server counts all
commits, and rejects the release if there are more. Any doubt thus keeps the reservation. Servers
before protocol 4 do not count, so there a block releases only a reservation that is still held.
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
from distinv.api.builders.reservations import amend, commit, extend, own_commits
from distinv.api.locations import with_outcome
from distinv.api.values import closed_error, reading_replayed_result
from distinv.errors import ReservationClosed, VersionMismatch
from distinv.inventory.protocol.commands import Commit, Kind, Release
from distinv.model import Reservation

T = TypeVar("T")

OPEN_ATTEMPTS: list[HoldAttempt] = []
"""The open blocks of all threads."""
_enclosing: ContextVar[tuple[HoldAttempt, ...]] = ContextVar("holds", default=())


@define(eq=False)
class HoldAttempt:
    """One run of a `hold` block."""

    backend: Backend
    reservation: Reservation
    key: str | UUID | None
    has_rival: bool = False
    """Whether another attempt uses this client, so that a commit could be from either."""
    commits: int = 0

    @contextmanager
    def observing(self) -> Iterator[None]:
        """Observe the commits that the client sends while the block is open."""
        OPEN_ATTEMPTS.append(self)
        _enclosing.set((self, *[each for each in _enclosing.get() if each in OPEN_ATTEMPTS]))
        for other in _attempts(self.backend, {self.reservation.id}):
            if other is not self:
                self.has_rival = other.has_rival = True
        try:
            yield
        finally:
            OPEN_ATTEMPTS.remove(self)

    async def join(self, timeout: Timeout) -> Reservation:
        """Return the reservation if it is still open. A retry repeats a commit that it finds."""
        found = self.reservation
        if found.state not in ("held", "committed"):
            raise closed_error(found)
        if found.state == "held":
            return found
        if not found.replayed:  # The caller passed `commit=True`.
            self.commits = 1
            return found
        with reading_replayed_result(str(self.key)):
            return evolve(await self.backend.send(commit(found), timeout), replayed=True)

    async def undo(self, release: Callable[..., Awaitable[object]]) -> None:
        """Release the reservation, unless somebody else may rely on its commit."""
        found = self.reservation
        token = own_commits.set((found.id, self.commits))
        try:
            await release(found, if_held=True)
        except VersionMismatch:
            if found.state == "held":
                # This amendment changes nothing, but fails the command after a commit.
                check = amend(found, found.lines, if_version=found.version)
                call = evolve(check, operations=(*check.operations, Release(found.id)))
                await self.backend.send(call, None)
        finally:
            own_commits.reset(token)


async def send_observed(backend: Backend, call: Call[T], timeout: Timeout) -> T:
    """Send a command, and tell the open blocks what it did to their reservations."""
    kinds = {each.kind for each in call.operations}
    if kinds.isdisjoint((Kind.RESERVE, Kind.COMMIT)):
        return await backend.send(call, timeout)
    ids = [each.reservation for each in call.operations if isinstance(each, Commit)]
    value, accepted = await backend.send(with_outcome(call), timeout)
    if accepted.replayed and Kind.RESERVE in kinds:
        for attempt in _attempts(backend, {row.id for row in accepted.reservations}):
            attempt.has_rival = True
    for attempt in _enclosing.get():
        if attempt.backend is backend and not attempt.has_rival:
            attempt.commits += ids.count(attempt.reservation.id)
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
