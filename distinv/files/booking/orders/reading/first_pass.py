"""First pass over a file of orders: group the lines by reference, and collect their statuses."""

import re
from collections.abc import Iterable, Iterator
from datetime import date
from functools import cached_property
from typing import Any

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv._util.times import parse_time
from distinv.api.arguments import time_us_of
from distinv.errors import InvalidRequest
from distinv.files.booking.documents.sales import line_reference
from distinv.files.booking.jobs.first_pass import FirstPass
from distinv.files.booking.jobs.spool import Spool
from distinv.files.booking.orders.reading.daily_numbers import DailyNumber, day_for_reference
from distinv.files.booking.orders.reading.days import day_of, with_clock
from distinv.files.booking.orders.reading.line_roles import Place
from distinv.files.booking.orders.reading.order import undated
from distinv.files.booking.orders.reading.statuses import OrderStatuses
from distinv.files.booking.report.tally import WITH_A_TOTAL, Tally
from distinv.files.formats.cell_formats import is_blank, is_total
from distinv.files.formats.date_spellings import latest_instant_us, tidied
from distinv.files.reading.layouts.columns import system_of
from distinv.files.reading.rows.columns import RETURNED_AT
from distinv.files.reading.rows.corrections import INHERITED_CHARS
from distinv.files.reading.rows.date_columns import cells_of, note_use, time_columns
from distinv.files.reading.rows.import_rows import FileKind, ImportRow, time_in
from distinv.files.reading.rows.row_reader import Row
from distinv.files.reading.rows.table import Table
from distinv.files.words import heading_of, status_key
from distinv.inventory.protocol.commands import Metadata, check_metadata
from distinv.model import Question

_TOTALS = ("returned_quantity", "cancelled_quantity")
_MINUS = re.compile(r"(?<![eE])[-−(]")
"""Matches a minus sign or an accountant's parenthesis, but not the sign of an exponent."""
_CONTINUED = Message("lines without an order reference were added to the preceding order")


class OrderPass(FirstPass):
    """Spools every readable line, because even a cancelled order may have to be taken back."""

    def __init__(
        self, table: Table, kind: FileKind, tally: Tally, spool: Spool, file_id: str, today: date
    ) -> None:
        """`file_id` tells this file's sales from those of others, if they have no numbers."""
        super().__init__(table, kind, tally, spool)
        self.statuses = OrderStatuses(table)
        self.references: dict[str, int] = {}
        """The position of each order in the spool."""
        self.sales: set[str] = set()
        """The references that returns state for their sales."""
        self.has_locations = False
        self.unreadable: list[tuple[ImportRow, InvalidRequest]] = []
        """Lines whose error counts only if their status makes them a sale or a return."""
        self.status_lines: dict[str, list[int]] = {}
        """For each order, the lines that have a status but no goods."""
        self.emptied: dict[str, list[ImportRow]] = {}
        """For each order, the lines without units. One without a SKU stands for the whole order."""
        self.bare_lines: dict[str, list[ImportRow]] = {}
        """For each order, the lines that are not spooled, such as a tip, with their times."""
        self.cancelled_us: dict[str, int] = {}
        """For each order that states when it was cancelled, the latest time that this can mean."""
        if not table.is_json and not table.is_plain:
            self._is_from_shop = True  # A shop's export lists fees and tips without a SKU.
        system = system_of(table.headings)
        self._has_summaries = system is not None and system.has_summaries
        self._units_to_ship = system.units_to_ship if system else ()
        self._prefix = table.options.order_prefix
        self._file_id = file_id
        self._today = today
        self._daily_date = ""
        """The latest date in the file, for the lines that inherit it."""
        self.daily_numbers: dict[str, DailyNumber] = {}
        """The parts of each reference to which the option `daily_numbers` has added a day."""
        self._reference = ""
        """The reference of the current line, which the next line may inherit."""
        self._day = ""
        self._time_line = 0
        self._time_cell = ""
        """The cell that `_time_cells` has yielded last, and the number of its line."""
        self._error: InvalidRequest | None = None
        """The error in the current line."""

    @property
    def is_unnumbered(self) -> bool:
        """Whether each line is a sale of its own. A column of order numbers outranks the option."""
        return bool(self.table.options.unnumbered_sales) and not self.table.heading_for("reference")

    def unspooled_skus(self) -> list[str]:
        return [row.sku for rows in self.emptied.values() for row in rows]

    def _take(self, row: Row) -> None:
        """Record a line's statuses, and spool its rows with the other rows of their order."""
        values = row.values
        has_no_item = "sku" not in values or is_total(str(values["sku"]))
        # A footer can have its label "Total" in the column of order numbers. A line that names an
        # item is no footer, whatever its reference is.
        if has_no_item and is_total(str(values.get("reference", ""))):
            self.tally.ignore(row.line, WITH_A_TOTAL)
            return
        previous_reference = self._reference
        place = self._assign_to_order(row)
        # Some exports date only the first line of each order, and some sheets that of each day.
        if "date" in values:
            self._day = day_of(values["date"], values.get("status", {}))
            if self.is_unnumbered:
                self._day = with_clock(self._day, self._written_time(row))
        elif self._reference != previous_reference and not self.is_unnumbered:
            self._day = ""
        if "location" in values:
            self.has_locations = True
        if "cancelled" in values:
            self._note_cancellation_times(values["cancelled"].values())
        if self._units_to_ship and "status" in values:
            self._name_units_to_ship(values)
        self._error = None
        rows = self._parts_of(row)
        is_negative = bool(rows) and _is_negative(rows[0])
        status = self.statuses.add(self._reference, values, place, is_negative)
        if rows and self._error is None:
            self._spool_rows(rows, status)
        else:
            self._keep_without_units(row, status)

    def _name_units_to_ship(self, values: dict[str, Any]) -> None:
        """Replace a number of unshipped units with the status that it amounts to."""
        ordered = str(values.get("quantity", ""))
        for label, cell in values["status"].items():
            units = str(cell).strip()
            if heading_of(label) in self._units_to_ship and units.isdigit():
                words = {ordered: "unshipped", "0": "shipped"}
                values["status"][label] = words.get(units, "partial")

    def _written_time(self, row: Row) -> str:
        """Return a line's date, together with its time of day if that has a column of its own."""
        # `_time_cells` is a second pass over the file, which advances in step with this one.
        while self._time_line < row.line and (found := next(self._time_cells, None)):
            self._time_line, self._time_cell = found
        if self._time_line == row.line:
            return tidied(self._time_cell)
        return tidied(str(row.values["date"]))

    @cached_property
    def _time_cells(self) -> Iterator[tuple[int, str]]:
        for column in time_columns(self.table):
            if column.label == self.table.heading_for("date") and column.clock_place is not None:
                note_use(self.table, column)
                return cells_of(self.table, column)
        return iter(())

    def _assign_to_order(self, row: Row) -> Place:
        """Give a line its prefixed or inherited reference, and return its place in the order.

        Many exports name an order only in its first line. The prefix keeps apart the equal numbers
        of two shops.
        """
        values = row.values
        if self.is_unnumbered:
            values["reference"] = line_reference("", self._file_id, row.line)
        if "reference" in values:
            # An empty reference gets no prefix, so that `_parse` still rejects it as missing.
            if values["reference"] != "":
                values["reference"] = self._reference_of(row)
            self._reference = str(values["reference"])[:INHERITED_CHARS]
        elif self._reference and not row.problem and not self.table.is_json:
            values["reference"] = self._reference
            self.notes[_CONTINUED] = None
            return "continuation"
        return "line" if "sku" in values or "quantity" in values else "header"

    def _reference_of(self, row: Row) -> Any:
        number = row.values["reference"]
        plain = f"{self._prefix}{number}" if self._prefix else number
        if not self.table.options.daily_numbers or self.is_unnumbered:
            return plain
        if written := row.values.get("date") or row.values.get("occurred_at"):
            self._daily_date = day_for_reference(day_of(written, {}), self._today)
        if not self._daily_date:
            return plain
        reference = f"{self._prefix}{self._daily_date}/{number}"
        self.daily_numbers[reference] = DailyNumber(str(plain), self._daily_date)
        return reference

    def _note_cancellation_times(self, cells: Iterable[object]) -> None:
        for cell in cells:
            if time_us := latest_instant_us(tidied(str(cell))):
                earlier_us = self.cancelled_us.get(self._reference, 0)
                self.cancelled_us[self._reference] = max(earlier_us, time_us)

    def _spool_rows(self, rows: list[ImportRow], status: int) -> None:
        """Spool a line's rows at their order's position, so that they are read back together."""
        position = self.references.setdefault(self._reference, len(self.references))
        for row in rows:
            if status or self._day:
                row = replace(row, status=status, day=self._day)
            self._add(row, position)

    def _keep_without_units(self, row: Row, status: int) -> None:
        """Remember a line without a usable quantity, because its status may still cancel a sale."""
        values = row.values
        reference = self._reference
        sku = str(values.get("sku", ""))
        stub = ImportRow(row.line, sku, about=Metadata(reference=reference), status=status)
        # A line without units, such as a tip or a header, may have the only date of its order.
        if "reference" in values and not row.problem and not row.skip:
            about = Metadata(reference=reference, occurred=_time_of(row))
            self.bare_lines.setdefault(reference, []).append(replace(stub, about=about))
        # A quantity without a SKU is a charge or a mistake, and does not stand for the order.
        if "reference" in values and (sku or "quantity" not in values):
            self.emptied.setdefault(reference, []).append(stub)
        if self._error and row.problem:  # The cells may be shifted, and with them the status.
            self.reject(stub, self._error)
        # The error may not matter, because a later line can still cancel the order.
        elif self._error:
            self.unreadable.append((stub, self._error))
        # If the order is rejected, the file of rejected lines needs this line for its status.
        elif "status" in values or "cancelled" in values:
            self.status_lines.setdefault(reference, []).append(row.line)

    def _parts_of(self, row: Row) -> list[ImportRow]:
        """Read a line as one row each for its ordered, returned and cancelled units, if any."""
        values = row.values
        totals = [column for column in _TOTALS if column in values and not is_blank(values[column])]
        if totals and is_blank(values.get("quantity")):
            values["quantity"] = 0  # A line that only reports a return needs no ordered quantity.
        ordered = self._read_row(row)
        rows = [] if ordered is None else [ordered]
        # A line with an unreadable quantity is not spooled at all, so its totals are not needed.
        if self._error is None:
            for column in totals:
                total = self._read_row(self._total_of(row, column))
                if total is not None:
                    rows.append(self._with_return_time(replace(total, column=column), row))
        if rows and not is_blank(values.get("sale_reference")):
            return self._with_sale(rows, f"{self._prefix}{values['sale_reference']}")
        return rows

    def _total_of(self, row: Row, column: str) -> Row:
        """Return a line as the row of its returned or cancelled units.

        These cells are then parsed and checked like any other quantity.
        """
        values = row.values | {"quantity": row.values[column]}
        if not self.table.heading_for("occurred_at"):
            # An option has dated the order. Its goods came back later, possibly after a count.
            values.pop("occurred_at", None)
        return Row(row.line, values)

    def _with_return_time(self, total: ImportRow, row: Row) -> ImportRow:
        """Give returned units the time in the column `returned_at`, instead of their order's."""
        if total.column != "returned_quantity" or is_blank(row.values.get(RETURNED_AT)):
            return total
        spans = self.table.dates.spans
        try:
            time_us = time_us_of(time_in(row, RETURNED_AT, spans.zone))
        except InvalidRequest as error:
            self._reject(row, error)
            return total
        # The shop's clock may be ahead.
        return replace(undated(total), returned_us=min(time_us, spans.now_us))

    def _with_sale(self, rows: list[ImportRow], sale: str) -> list[ImportRow]:
        """Link rows to the sale that they return, and remember to look it up in the ledger."""
        try:
            check_metadata(Metadata(reference=sale))
        except InvalidRequest as error:
            self._error = error
        else:
            self.sales.add(sale)
        return [replace(row, sale=sale) for row in rows]

    def _parse(self, row: Row) -> ImportRow:
        """Parse a line, which needs a reference so that later imports can recognize its order."""
        parsed = super()._parse(row)
        if not parsed.about.reference:
            raise InvalidRequest(
                Message("the order reference is missing; enter it in the reference column")
            )
        return parsed

    def _has_goods(self, row: Row, name: str) -> bool:
        if self._has_summaries or self.table.meaning_of(status_key(name)) == "charge":
            return False
        if name and self.table.layout.grouped and is_blank(row.values.get("quantity")):
            return True  # The quantity has been lost.
        return super()._has_goods(row, name)

    def _reject(self, row: Row, error: InvalidRequest) -> None:
        """Hold a line's error back, because it does not matter if the order turns out unsold."""
        self._error = error.with_traceback(None)  # A traceback would keep its frames in memory.

    def ask(self, reference: str, lines: Iterable[int], question: Question) -> None:
        """Reject lines that need an answer, and with them the rest of their order."""
        for line in lines:
            self.tally.reject(line, InvalidRequest.code, question)
        self.tally.invalid_orders.add(reference)

    def reject(self, row: ImportRow, error: InvalidRequest) -> None:
        """Reject a line and the rest of its order, which would look changed if partly booked."""
        self.tally.reject_for(row.line, error)
        self.tally.invalid_orders.add(row.about.reference)


def _time_of(row: Row) -> int | None:
    """Return the time of a line that books nothing, and so needs no readable one."""
    if "occurred_at" not in row.values:
        return None
    try:
        return time_us_of(parse_time(str(row.values["occurred_at"]).strip()))
    except InvalidRequest, ValueError, OverflowError:
        return None


def _is_negative(row: ImportRow) -> bool:
    """Return whether an ordered quantity is negative, even if its text is not parsed yet."""
    if row.column:
        return False  # The sign of a returned or cancelled quantity means nothing.
    return row.quantity < 0 or bool(row.written and _MINUS.search(row.written))
