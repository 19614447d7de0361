"""From rows to what users hold: receipts, items, levels, and refusals as errors."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Literal, TypeVar

from attrs import evolve, frozen

from distinv import errors
from distinv.errors import DistinvError, OutcomeUnknown, Unavailable
from distinv.inventory.protocol import outcomes, queries
from distinv.inventory.protocol.outcomes import Accepted, Outcome, Refused, Trimmed, Voided
from distinv.inventory.protocol.queries import Fate
from distinv.model import (
    Count,
    CountLine,
    Item,
    LedgerEntry,
    Level,
    Line,
    Location,
    LowStock,
    Receipt,
    Reservation,
    ReservationState,
    Shortage,
    datetime_of,
    levels_later,
)

T = TypeVar("T")

Refusal = DistinvError
"""What a refused command raises: a Rejected, a NotFound or an InvalidRequest, with its seq."""


def accepted_or_raise(outcome: Outcome) -> Accepted:
    """The outcome when it was accepted. Raises the refusal otherwise."""
    match outcome:
        case Accepted():
            return outcome
        case Refused():
            raise refusal_of(outcome)
        case Trimmed(seq=seq, time_us=time_us, code="", replayed=replayed):
            return Accepted(seq, time_us, replayed=replayed)
        case Trimmed(seq=seq, code=code):
            raise class_of(code)(seq=seq)
        case Voided():
            raise Unavailable("The command was given up before it took effect.")


def refusal_of(refused: Refused) -> Refusal:
    """The error that a refusal stands for."""
    error = _error_of(refused)
    error.operation = refused.operation
    return error


def _error_of(refused: Refused) -> Refusal:
    kind, message, seq = class_of(refused.code), refused.message, refused.seq
    match refused.detail:
        case outcomes.Shortages(rows=rows):
            shortages = tuple(
                Shortage(row.sku, row.location, row.requested, row.available) for row in rows
            )
            if kind is errors.CountBelowCommitted:
                return errors.CountBelowCommitted(message, shortages=shortages, seq=seq)
            return errors.InsufficientStock(message, shortages=shortages, seq=seq)
        case outcomes.ClosedState(state=state):
            if kind is errors.ReservationExpired:
                return errors.ReservationExpired(message, state="expired", seq=seq)
            return errors.ReservationClosed(message, state=_STATES.get(state, ""), seq=seq)
        case outcomes.CurrentLevel(level=row):
            return errors.StaleVersion(message, current=level_of(row, seq), seq=seq)
        case outcomes.CurrentVersion(version=version):
            return errors.StaleVersion(message, current=version, seq=seq)
        case outcomes.OriginalSeq(seq=original):
            return errors.IdempotencyKeyReused(message, original_seq=original, seq=seq)
        case None:
            return kind(message, seq=seq)


def receipt_of(accepted: Accepted, key: str | None) -> Receipt:
    seq, rows, reservations = accepted.seq, accepted.levels, accepted.reservations
    receipt = Receipt(
        seq,
        datetime_of(accepted.time_us),
        (),
        key,
        accepted.replayed,
        tuple([reservation_of(row, seq) for row in reservations]) if reservations else (),
    )
    if not rows:
        return receipt
    return levels_later(receipt, lambda: tuple([level_of(row, seq) for row in rows]))


def level_of(row: outcomes.LevelRow, as_of: int) -> Level:
    return Level(
        row.sku, row.location, row.on_hand, row.reserved, row.committed, row.version, as_of=as_of
    )


def item_of(row: outcomes.ItemRow, as_of: int) -> Item:
    return Item(
        row.sku,
        row.name,
        row.unit,
        row.scale,
        row.attributes,
        row.discontinued,
        row.version,
        as_of=as_of,
    )


def location_of(row: outcomes.LocationRow) -> Location:
    return Location(row.name, row.sellable, row.version)


def ledger_entry_of(row: queries.LedgerRow) -> LedgerEntry:
    occurred = row.occurred_at_us
    return LedgerEntry(
        row.seq,
        datetime_of(row.time_us),
        row.sku,
        row.location,
        row.delta,
        row.on_hand_after,
        row.kind,
        row.reason,
        row.reference or None,
        row.actor,
        row.note or None,
        None if occurred is None else datetime_of(occurred),
    )


_STATES: dict[int, ReservationState] = {
    outcomes.State.HELD: "held",
    outcomes.State.COMMITTED: "committed",
    outcomes.State.FULFILLED: "fulfilled",
    outcomes.State.RELEASED: "released",
    outcomes.State.EXPIRED: "expired",
}
_COUNT_STATES: dict[int, Literal["open", "applied", "discarded"]] = {
    outcomes.CountState.OPEN: "open",
    outcomes.CountState.APPLIED: "applied",
    outcomes.CountState.DISCARDED: "discarded",
}


def state_number(name: str) -> int:
    """Raises InvalidRequest."""
    for number, known in _STATES.items():
        if known == name:
            return int(number)
    raise errors.InvalidRequest(
        f"A reservation is {', '.join(_STATES.values())}, not {name!r:.60}."
    )


def reservation_of(row: outcomes.ReservationRow, as_of: int) -> Reservation:
    """A state of a later release is presented as an open one that sets nothing aside."""
    lines = row.lines if row.state in _STATES else ()
    return Reservation(
        row.id,
        _STATES.get(row.state, "held"),
        tuple(Line(sku, quantity, location) for sku, location, quantity in lines),
        datetime_of(row.deadline_us) if row.deadline_us else None,
        datetime_of(row.created_us),
        row.reference or None,
        row.actor,
        row.version,
        as_of=as_of,
    )


def count_of(row: outcomes.CountRow, as_of: int) -> Count:
    return Count(
        row.id,
        row.location,
        _COUNT_STATES.get(row.state, "open"),
        tuple(CountLine(line.sku, line.counted, line.expected) for line in row.lines),
        datetime_of(row.created_us),
        row.reference or None,
        row.version,
        as_of=as_of,
    )


def low_stock_of(row: outcomes.ThresholdRow) -> LowStock:
    point = row.reorder_point
    return LowStock(row.sku, row.available, point if point >= 0 else None)


def last_item(accepted: Accepted, key: str | None) -> Item:
    item = item_of(_last(accepted.items, accepted, key), accepted.seq)
    return evolve(item, replayed=True) if accepted.replayed else item


def last_location(accepted: Accepted, key: str | None) -> Location:
    location = location_of(_last(accepted.locations, accepted, key))
    return evolve(location, replayed=True) if accepted.replayed else location


def last_reservation(accepted: Accepted, key: str | None) -> Reservation:
    reservation = reservation_of(_last(accepted.reservations, accepted, key), accepted.seq)
    return evolve(reservation, replayed=True) if accepted.replayed else reservation


def over(reservation: Reservation) -> errors.ReservationClosed:
    """Why nothing is set aside for a key that was used before."""
    state = reservation.state
    kind = errors.ReservationExpired if state == "expired" else errors.ReservationClosed
    return kind(
        f"The key was used before, for reservation {reservation.id}, which is {state}: reserve "
        "anew with another key.",
        state=state,
        seq=reservation.as_of,
    )


@contextmanager
def read_anew(key: str | None) -> Iterator[None]:
    """While what a key had done before is read. `Unavailable` says that nothing was applied: that
    is not so here."""
    try:
        yield
    except Unavailable as error:
        raise OutcomeUnknown(
            "The key was used before, and its command was applied then. What became of it cannot "
            f"be read just now: {error}",
            idempotency_key=key,
        ) from error


def last_count(accepted: Accepted, key: str | None) -> Count:
    count = count_of(_last(accepted.counts, accepted, key), accepted.seq)
    return evolve(count, replayed=True) if accepted.replayed else count


def last_count_lines(accepted: Accepted, key: str | None) -> tuple[CountLine, ...]:
    return last_count(accepted, key).lines


def _last(rows: Sequence[T], accepted: Accepted, key: str | None) -> T:
    if rows:
        return rows[-1]
    raise OutcomeUnknown(
        "It was applied, but its answer is no longer kept: read it.",
        idempotency_key=key,
        seq=accepted.seq,
    )


_BY_CODE: dict[str, type[DistinvError]] = {
    kind.code: kind
    for kind in vars(errors).values()
    if isinstance(kind, type)
    and issubclass(kind, errors.InvalidRequest | errors.NotFound | errors.Rejected)
}


def class_of(code: str) -> type[DistinvError]:
    """The class of a refusal's code; one from a newer server is at least a Rejected."""
    return _BY_CODE.get(code, errors.Rejected)


@frozen
class Resolution:
    """What is known about a key, see `Fate`."""

    key: str
    fate: Fate
    session: int
    """Of an undecided number: the session to close through the log before asking again."""
    outcome: Outcome | None

    def conclude(self) -> Receipt | Refusal | None:
        """The receipt, the refusal as a value, or None: it had no effect.

        For an explicit key None means "not so far". Raises OutcomeUnknown when nothing is known
        any more, or nothing is decided yet.
        """
        if self.fate is Fate.ABSENT or self.fate is Fate.NEVER:
            return None
        if self.outcome is None:
            raise OutcomeUnknown(
                f"Nothing certain is known about {self.key!r}: {self.fate}.",
                idempotency_key=self.key,
            )
        if isinstance(self.outcome, Voided):
            return None
        try:
            return receipt_of(accepted_or_raise(self.outcome), self.key)
        except DistinvError as refusal:
            return refusal


def resolution_of(key: str, answer: queries.Resolved) -> Resolution:
    outcome = outcomes.decode_outcome(answer.outcome) if answer.outcome else None
    return Resolution(key, Fate(answer.fate), answer.session, outcome)
