"""Finish a multi-partition order using only the state in the partitions. Any client may do this.

**Invariant: an order is sold exactly once in all of its partitions, or in none.**

The protocol is two-phase commit. An *attempt* has one reservation in each partition of the order.
The reservation in the lowest partition is the *primary*. The others are *secondaries*, and their
references point to the primary.

1. The primary's final state is the only decision. The order is sold if the primary is fulfilled,
   and not sold if it is released or expires. A reservation ends exactly once, as ordered by one
   log, and its final state is kept until an operator archives it.
2. The primary is fulfilled only by a caller that has seen every secondary committed. A committed
   reservation does not expire, and fulfilling it cannot fail for lack of stock.
3. A secondary is fulfilled or released only after the primary has ended, and with the same outcome.
4. The primary is fulfilled under the caller's idempotency key, so at most one attempt is sold.

`ordering` enforces rules 2 and 4, and this module enforces rule 3. No rule depends on clocks or on
failure detection. A caller that resumes too late finds that its primary has ended, and its attempt
to fulfill the primary is rejected.
"""

import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

from attrs import frozen
from msgspec.structs import replace

from distinv._util.plain_data import PlainData
from distinv.api import query_builders
from distinv.client.stopping import with_stop_cause
from distinv.client.window import run_in_window
from distinv.errors import (
    DistinvError,
    IdempotencyKeyReused,
    InvalidRequest,
    OutcomeUnknown,
    ReservationClosed,
    StorageError,
    TooManyKeys,
    Unavailable,
    UnknownReservation,
)
from distinv.inventory.protocol.commands import Fulfill, Kind, Metadata, Release
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.history import KeyUse, Record, replayed_outcome
from distinv.inventory.protocol.outcomes import Accepted
from distinv.model import Cursor, Reservation, ReservationState, datetime_of
from distinv.partitions.requests import PartitionRequests, gather, raise_first, try_each
from distinv.partitions.results import merged
from distinv.partitions.routing import RESERVED

ORDER = f"{RESERVED}order:"
OPEN: tuple[ReservationState, ...] = ("held", "committed")
_REFERENCE = re.compile(
    rf"(?P<order>{ORDER}[0-9a-f]{{32}}:(?P<mask>[0-9a-f]{{1,16}}))(?::(?P<primary>[0-9]{{1,18}}))?"
)


@frozen
class FinishReport(PlainData):
    """Result of `finish_orders`: the number of interrupted orders with each outcome."""

    sold: int
    """Number of orders that had been decided and are now fulfilled in every partition."""
    released: int
    """Number of orders that were aborted. Their units are available again."""


@frozen
class OrderAttempt:
    order: str
    """The reference of the primary reservation, `distinv:order:ID:MASK`. MASK is a bit mask of the
    partitions, in hex.
    """
    numbers: tuple[int, ...]
    """The partition numbers in ascending order."""
    primary: int
    """Id of the primary reservation, which is in the order's lowest-numbered partition."""

    @property
    def reference(self) -> str:
        """The reference that is stored in each secondary reservation.

        It also serves as the order's key if the caller gave no idempotency key.
        """
        return f"{self.order}:{self.primary}"


def order_reference(order_id: str, numbers: tuple[int, ...]) -> str:
    """Return the reference of an order's primary reservation. See `OrderAttempt.order`."""
    mask = sum(1 << (number - 1) for number in numbers)
    return f"{ORDER}{order_id}:{mask:x}"


def attempt_of(reference: str | None, reservation: int, count: int) -> OrderAttempt | None:
    """Return the attempt that a reservation belongs to, or None.

    `count` is the number of partitions.
    """
    found = _REFERENCE.fullmatch(reference or "")
    if found is None:
        return None
    mask = int(found["mask"], 16)
    if not 0 < mask < 1 << count:
        return None  # The mask names no partition, or one that does not exist.
    numbers = tuple(bit + 1 for bit in range(count) if mask & (1 << bit))
    # A secondary's reference names the primary. Otherwise, this reservation is the primary.
    primary = int(found["primary"] or reservation)
    return OrderAttempt(found["order"], numbers, primary)


def attempt_sold_by(accepted: Accepted, count: int) -> OrderAttempt | None:
    """Return the order attempt that a fulfill command completed, or None. `accepted` is the outcome
    of that command.
    """
    rows = accepted.reservations
    return attempt_of(rows[0].reference, rows[0].id, count) if rows else None


async def finish(requests: PartitionRequests, attempt: OrderAttempt) -> Accepted | None:
    """Finish an order attempt.

    If the order was sold, complete it and return its outcome. Otherwise, abort it and return None.
    """
    return await apply_decision(requests, attempt, await decide(requests, attempt))


async def decide(requests: PartitionRequests, attempt: OrderAttempt) -> int | None:
    """Release the primary reservation if it is still open.

    Return the seq at which it was fulfilled, or None if it was not fulfilled.
    """
    number = attempt.numbers[0]
    prepared = query_builders.get_reservation(attempt.primary)
    try:
        primary = await requests.query(number, prepared)
    except UnknownReservation:
        raise lost_reservation(attempt, number) from None
    if primary.reference != attempt.order:
        raise lost_reservation(attempt, number)
    if primary.state in OPEN:
        try:
            await requests.send(number, Release(primary.id))
        except ReservationClosed:  # The original caller has already ended the reservation.
            primary = await requests.query(number, prepared)
    return primary.version if primary.state == "fulfilled" else None


async def apply_decision(
    requests: PartitionRequests, attempt: OrderAttempt, sold_at: int | None
) -> Accepted | None:
    """Fulfill or release the secondary reservations according to the result of `decide`."""
    first, *others = attempt.numbers

    if sold_at is None:
        await gather(others, partial(_release_secondaries, requests, attempt))
        return None
    decision = await _record(requests, first, sold_at)
    outcomes = await gather(others, partial(_complete_secondary, requests, attempt, decision))
    return sale(replayed_outcome(decision), outcomes)


async def _release_secondaries(
    requests: PartitionRequests, attempt: OrderAttempt, number: int
) -> None:
    """Release the open reservations that an aborted attempt has in one partition."""
    for secondary in await find(requests, number, reference=attempt.reference):
        if secondary.state in OPEN:
            await requests.send(number, Release(secondary.id))


async def _complete_secondary(
    requests: PartitionRequests, attempt: OrderAttempt, decision: Record, number: int
) -> Accepted:
    """Make sure that a sold order is fulfilled in one partition, and return its outcome there.

    `decision` is the command that fulfilled the primary. The secondary gets its metadata and key.
    """
    found = await find(requests, number, reference=attempt.reference)
    if not found:
        raise lost_reservation(attempt, number)
    # There can be extra reservations if a caller resumed after the idempotency key of its step had
    # expired.
    secondary, *surplus = found
    if await _may_be_surplus(requests, number, secondary, decision):
        raise lost_reservation(attempt, number)
    for extra in surplus:
        await requests.send(number, Release(extra.id))
    if secondary.state == "fulfilled":
        return replayed_outcome(await _record(requests, number, secondary.version))
    # The correction of a late sale comes before the sale's own effect.
    about = next(effect.about for effect in decision.effects if effect.kind == Kind.FULFILL)
    return await fulfill(requests, attempt, number, secondary.id, about, _key_of(decision))


def _key_of(command: Record) -> str | None:
    """Return the idempotency key with which a command was sent, if any."""
    for effect in command.effects:
        if isinstance(effect.subject, KeyUse):
            return effect.subject.key
    return None


async def _may_be_surplus(
    requests: PartitionRequests, number: int, secondary: Reservation, decision: Record
) -> bool:
    """Return whether the partition may have archived the real secondary, which was fulfilled.

    The real one was made before the decision. Clock skew can only cause a needless error, and only
    for an order that is old enough to be archived.
    """
    decided_at = datetime_of(decision.time_us)
    if secondary.state not in OPEN or secondary.created_at <= decided_at:
        return False
    try:
        await requests.query(number, query_builders.ledger(since=decided_at, limit=1))
    except InvalidRequest:  # That time is archived.
        return True
    return False


async def fulfill(
    requests: PartitionRequests,
    attempt: OrderAttempt,
    number: int,
    secondary: int,
    about: Metadata,
    key: str | None,
) -> Accepted:
    """Fulfill one of the remaining reservations of a sold order, unless another client has already
    done so.
    """
    with suppress(ReservationClosed):
        # The key is sent only so that this partition can detect later reuse of it. An error about
        # the key must therefore not stop the sale.
        with suppress(IdempotencyKeyReused, TooManyKeys):
            return await requests.send(number, Fulfill(secondary, about), key=key)
        return await requests.send(number, Fulfill(secondary, about))
    ended = await requests.query(number, query_builders.get_reservation(secondary))
    if ended.state != "fulfilled":
        raise lost_reservation(attempt, number)
    return replayed_outcome(await _record(requests, number, ended.version))


def sale(decision: Accepted, others: dict[int, Accepted]) -> Accepted:
    """Merge the partitions' outcomes into one that looks like the outcome of a plain `ship`."""
    whole = merged([decision, *others.values()])
    return replace(whole, time_us=decision.time_us, replayed=decision.replayed, reservations=())


async def finish_all(
    requests: PartitionRequests, check: Callable[[int], Awaitable[None]], timeout_s: float
) -> FinishReport:
    """Finish every order attempt that has an open reservation.

    Errors are raised only after all attempts have been processed. `check` is called for each
    partition first. `timeout_s` applies to each attempt separately.
    """

    async def scan(number: int) -> list[Reservation]:
        await check(number)
        return await open_reservations(requests, number)

    found, errors = await try_each(requests.numbers, scan)
    down = frozenset(errors)
    count = len(requests.numbers)
    attempts = [attempt_of(row.reference, row.id, count) for rows in found.values() for row in rows]
    sold: list[bool] = []

    async def finish_one(attempt: OrderAttempt) -> None:
        first = attempt.numbers[0]
        if first in down:
            return
        try:
            sold.append(await finish_reachable(requests.within(timeout_s), attempt, down))
        except OutcomeUnknown as error:
            silent = Unavailable("a partition stopped responding; try again")
            errors.setdefault(first, with_stop_cause(silent, error))
        except DistinvError as error:
            errors.setdefault(first, error)

    await run_in_window(finish_one, [attempt for attempt in dict.fromkeys(attempts) if attempt])
    raise_first(errors)
    return FinishReport(sold=sold.count(True), released=sold.count(False))


async def finish_reachable(
    requests: PartitionRequests, attempt: OrderAttempt, down: frozenset[int]
) -> bool:
    """Finish an order attempt in all partitions that are reachable, and return whether the order
    was sold.

    The partition that holds the primary reservation must be reachable.
    """
    up = tuple(number for number in attempt.numbers if number not in down)
    return await finish(requests, OrderAttempt(attempt.order, up, attempt.primary)) is not None


async def open_reservations(
    requests: PartitionRequests, number: int, after: int | None = None
) -> list[Reservation]:
    # List held reservations first, so that one committed in between appears in the second list.
    found: list[Reservation] = []
    for state in OPEN:
        found += await find(requests, number, state, after=after)
    return found


async def find(
    requests: PartitionRequests,
    number: int,
    state: ReservationState | None = None,
    *,
    reference: str | None = None,
    after: Cursor | None = None,
) -> list[Reservation]:
    """Return all matching reservations in a partition, oldest first."""
    build = partial(query_builders.list_reservations, state, reference=reference)
    return [row async for page in requests.pages(number, build, after) for row in page]


async def _record(requests: PartitionRequests, number: int, seq: int) -> Record:
    """Read the command at `seq` from a partition's history."""
    (row,) = (await requests.query(number, query_builders.command_at(seq))).rows
    return Record(row.seq, row.time_us, row.actor, effects_of(row))


async def credential_of(requests: PartitionRequests, number: int, seq: int) -> str | None:
    """Return the name of the credential that has sent a keyed command, if any has."""
    record = await _record(requests, number, seq)
    use = record.effects[-1].subject
    return record.actor if isinstance(use, KeyUse) and use.has_credential else None


def lost_reservation(attempt: OrderAttempt, number: int) -> StorageError:
    return StorageError(
        f"partition {number} no longer has its reservation for {attempt.reference}. Either the "
        "partition was restored from a backup, or the reservation was archived or released "
        "manually. Compare the ledgers and archives of the partitions. Then fulfill or release "
        "each reservation that has this reference."
    )
