"""Turn the figures of a stock list or a count sheet into the stock that is booked."""

from collections.abc import Callable, Iterable
from functools import partial

from attrs import evolve
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api.backend import Backend
from distinv.files.booking.report.reporting import can_report
from distinv.files.booking.stock.for_sale_lists import (
    SubtractedOrders,
    check_nothing_left_since,
    for_sale_of,
)
from distinv.files.booking.stock.preview import Preview
from distinv.files.booking.stock.shortfalls import (
    ask_about_shortfalls,
    booked_shortfalls,
    exported_shortfalls,
)
from distinv.files.booking.stock.units import UnitConverter
from distinv.files.formats.cell_formats import clean
from distinv.files.formats.export_columns import SELLABLE_COLUMN
from distinv.files.reading.rows.import_rows import FileKind, ImportRow, key_of
from distinv.files.reading.rows.table import Table
from distinv.files.words import NO
from distinv.inventory.protocol import rules
from distinv.inventory.protocol.level_key import LevelKey

Rows = Callable[[], Iterable[ImportRow]]
_COUNTED_AS_ZERO = Message("negative stock was counted as 0")
_WAITING_ADDED = Message("the units of waiting orders were added to those that are for sale")


def with_negative_stock(kind: FileKind, backend: Backend, table: Table) -> FileKind:
    """Return the kind with the rule for this file's negative figures."""
    kind = evolve(kind, can_be_short=kind.name == "set" and can_report(backend))
    # Waiting orders may explain a negative figure of what is for sale.
    is_allowed = _is_answered(kind, table) or for_sale_of(table.used_layout()) is not None
    return evolve(kind, allows_negative_stock=is_allowed)


def _is_answered(kind: FileKind, table: Table) -> bool:
    choice = table.options.negative_stock
    return choice == "zero" or (choice == "shortfall" and kind.can_be_short)


def exported_as_unsellable(table: Table, rows: Rows) -> set[str]:
    """Return the locations that distinv's own export states to be unsellable."""
    if SELLABLE_COLUMN not in table.headings:
        return set()
    position = table.headings.index(SELLABLE_COLUMN)
    lines = {
        row.line
        for row in table.cell_rows()
        if position < len(row.cells) and clean(str(row.cells[position])).casefold() in NO
    }
    return {row.location for row in rows() if row.line in lines}


class ListedStock:
    """Call `load` first. A stock list also needs the three methods for its later steps."""

    def __init__(self, backend: Backend, table: Table, kind: FileKind) -> None:
        self._backend = backend
        self._table = table
        self._kind = kind
        layout = table.used_layout()
        self._for_sale = for_sale_of(layout)
        self._is_for_sale = self._for_sale is not None and layout.stock_figures is not None
        """Without this, `_for_sale` rests only on a heading such as `Available`."""
        self._subtracted = SubtractedOrders(table.options, self._for_sale)
        self._shortfalls = table.options.shortfalls
        if self._for_sale and self._for_sale.lacks_owed_goods:
            self._shortfalls = "clear"
        self._owed: dict[LevelKey, int] = {}
        """The shortfalls that are kept."""
        self.notes: dict[str, None] = {}

    async def load(self) -> None:
        await self._subtracted.load(self._backend)

    def booked(self, row: ImportRow) -> ImportRow:
        """Return a row with the net stock that it sets. Raises InvalidRequest."""
        listed = row
        if self._for_sale:
            row = self._with_waiting_units(row, self._for_sale.reference)
        if row.quantity < 0:
            if not _is_answered(self._kind, self._table):
                raise self._kind.negative_stock_error(listed.quantity)
            if self._table.options.negative_stock == "zero":
                self.notes[_COUNTED_AS_ZERO] = None
                return replace(listed, quantity=0)  # This is no longer the shop's figure.
            rules.check_delta(row.quantity)
        elif owed := self._owed.get(key_of(row)):
            row = replace(row, quantity=row.quantity - owed)
        return row

    def _with_waiting_units(self, row: ImportRow, reference: str) -> ImportRow:
        waiting = self._subtracted.units_missing_from(row)
        if waiting:
            self.notes[_WAITING_ADDED] = None
        if not self._is_for_sale:  # A mere guess must not replace the file's own reference.
            reference = row.about.reference or reference
        about = replace(row.about, reference=reference)
        return replace(row, quantity=row.quantity + waiting, about=about)

    async def before_preview(self, preview: Preview, units: UnitConverter, rows: Rows) -> None:
        """Find the shortfalls that are kept. Raises InvalidRequest for an outdated export."""
        if self._is_for_sale:
            await self._backend.run_blocking(partial(self._subtracted.ask_about_shop, rows()))
            await check_nothing_left_since(self._backend, rows(), preview.included)
            await self._subtracted.check_none_released(self._backend, rows())
        else:
            await self._backend.run_blocking(partial(self._subtracted.ask_about_figures, rows()))
        if self._shortfalls == "keep":
            booked = await booked_shortfalls(self._backend, preview, rows)
            self._owed = booked | await self._exported_shortfalls(units, rows)

    async def after_preview(self, preview: Preview, units: UnitConverter, rows: Rows) -> None:
        """Raise AnswerNeeded if the list would clear shortfalls, and nobody has decided that."""
        if self._shortfalls is None:
            exported = await self._exported_shortfalls(units, rows)
            ask_about_shortfalls(self._backend, preview.cleared_shortfalls | exported)

    async def after_booking(self, rows: Rows) -> None:
        await self._subtracted.record_as_seen(self._backend, rows())

    async def _exported_shortfalls(self, units: UnitConverter, rows: Rows) -> dict[LevelKey, int]:
        return await self._backend.run_blocking(
            partial(exported_shortfalls, self._table, units, rows())
        )
