"""One command while it is applied: what it has changed so far, and how to take that back.

An operation makes every check first and then every change, so one that refuses has changed nothing.
A command of several operations applies them one after the other, each on what the one before left,
and takes all of them back when one refuses.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial
from typing import Any, TypeAlias, TypeVar

import msgspec

from distinv.config import Limits
from distinv.inventory.protocol.commands import About, Operation
from distinv.inventory.protocol.history import SET_ASIDE, Kind, Subject
from distinv.inventory.protocol.outcomes import (
    CountRow,
    Detail,
    ItemRow,
    LocationRow,
    ReservationRow,
    ShortageRow,
    Shortages,
)
from distinv.inventory.protocol.refusals import Reason, Value
from distinv.inventory.state.cells import ItemCell, LevelCell, PlaceCell
from distinv.inventory.state.tables import LedgerRow, Shift, Tables


class Refusal(Exception):
    """Stops a command inside apply; the log's state gets it as a value."""

    def __init__(self, reason: Reason, *values: Value, detail: Detail | None = None) -> None:
        super().__init__(reason, *values)
        self.reason = reason
        self.values = values
        self.detail = detail


class Transaction(msgspec.Struct):
    tables: Tables
    limits: Limits
    seq: int
    time_us: int
    actor: str
    undoable: bool
    """It may be taken back half-way."""
    protocol: int
    at: int = 0
    """Which of the command's operations is in hand."""
    effects: list[tuple[Any, ...]] = []
    """One `history.Effect` per operation, as a plain tuple."""
    shifts: list[Shift] = []
    """Every change of a level."""
    items: list[ItemCell] = []
    locations: list[PlaceCell] = []
    reopened: list[LocationRow] = []
    """The locations that it has put on sale, as they were before."""
    weight: int = 0
    """How much was done so far, in lines: they cost the time, whoever has given them."""
    subjects: list[Subject] = []
    """The reservations and stocktakes, as each operation left them."""
    changes: list[tuple[Callable[..., None], tuple[Any, ...]]] = []
    """How to take back what was done, while it is `undoable`."""

    def undo(self) -> None:
        """Take back every operation applied so far."""
        for function, arguments in reversed(self.changes):
            function(*arguments)
        self.tables.thresholds.forget_crossed()

    def remember(self, function: Callable[..., None], *arguments: Any) -> None:
        """How to take back the change that follows."""
        if self.undoable:
            self.changes.append((function, arguments))

    def record(
        self,
        kind: Kind,
        about: About,
        shifts: Sequence[Shift] = (),
        subject: Subject | None = None,
        item: ItemRow | None = None,
        place: LocationRow | None = None,
    ) -> None:
        """What an operation does, and make its checked changes of levels: one ledger line each."""
        lines: Sequence[LedgerRow] = ()
        if shifts:
            if self.undoable:
                self._remember_levels(shifts)
            self.shifts += shifts
            lines = self.tables.shift_levels(shifts, self.seq, chained=kind not in SET_ASIDE)
            self.weight += len(lines)
        self.weight += 1
        if subject is None:
            self.effects.append((kind, about, lines, item, place))
            return
        self.effects.append((kind, about, lines, item, place, subject))
        if isinstance(subject, ReservationRow | CountRow):
            self.subjects.append(subject)
            self.weight += len(subject.lines)

    def _remember_levels(self, shifts: Iterable[Shift]) -> None:
        for shift in shifts:
            cell = shift[0]
            was = cell.version, cell.chain
            self.remember(self.tables.restore_level, shift, cell.item, cell.place, *was)


OperationT = TypeVar("OperationT", bound=Operation)
Apply: TypeAlias = Callable[[Transaction, OperationT], None]

APPLY: dict[type[Operation], Apply[Any]] = {}


def applies(kind: type[OperationT]) -> Callable[[Apply[OperationT]], Apply[OperationT]]:
    """Register the function that applies an operation.

    It may use only the transaction and the operation: no clock, no random numbers. To refuse, it
    raises Refusal or NotFound before it has changed anything.
    """
    if kind in APPLY:
        raise TypeError(f"{kind.__name__} has two functions that apply it.")
    return partial(APPLY.setdefault, kind)


# --- what several operations check ------------------------------------------------------------


def check_for_sale(wanted: Collection[tuple[LevelCell, int]]) -> None:
    """All of it is where it may be sold, and there."""
    short = False
    for cell, quantity in wanted:
        if not cell.place.sellable:
            raise Refusal(Reason.NOT_SOLD_FROM, cell.place.name)
        short |= cell.on_hand - cell.reserved - cell.committed < quantity
    if short:
        raise too_few(_shortages(wanted))


def check_available(wanted: Collection[tuple[LevelCell, int]]) -> None:
    """All shortages are told, not the first only."""
    for cell, quantity in wanted:
        if cell.on_hand - cell.reserved - cell.committed < quantity:
            raise too_few(_shortages(wanted))


def _shortages(wanted: Iterable[tuple[LevelCell, int]]) -> tuple[ShortageRow, ...]:
    return tuple(
        ShortageRow(cell.item.sku, cell.place.name, quantity, cell.available)
        for cell, quantity in wanted
        if cell.available < quantity
    )


def too_few(
    short: tuple[ShortageRow, ...],
    one: Reason = Reason.TOO_FEW,
    several: Reason = Reason.SEVERAL_TOO_FEW,
) -> Refusal:
    """The text tells of the first, and how many more there are."""
    first = short[0]
    values = (first.requested, first.sku, first.location, first.available)
    if len(short) == 1:
        return Refusal(one, *values, detail=Shortages(short))
    return Refusal(several, *values, len(short) - 1, detail=Shortages(short))


def check_room(transaction: Transaction, cell: LevelCell, quantity: int) -> None:
    if cell.on_hand + quantity > transaction.limits.level_max:
        raise Refusal(Reason.NO_ROOM, cell.item.sku, cell.place.name)
