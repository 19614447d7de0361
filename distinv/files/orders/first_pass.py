"""First pass over a file of orders: group the lines by reference, and collect their statuses."""

from __future__ import annotations

import re

from msgspec.structs import replace

from distinv.errors import InvalidRequest
from distinv.files.booking.tally import Tally
from distinv.files.orders.days import day_of, with_day
from distinv.files.orders.statuses import OrderStatuses, Place
from distinv.files.reading.cell_formats import is_blank, is_total
from distinv.files.reading.corrections import INHERITED_CHARS
from distinv.files.reading.first_pass import FirstPass
from distinv.files.reading.import_rows import FileKind, ImportRow
from distinv.files.reading.spool import Spool
from distinv.files.reading.table import Row, Table
from distinv.inventory.protocol.commands import Metadata, check_metadata

_TOTALS = ("returned_quantity", "cancelled_quantity")
_MINUS = re.compile(r"(?<![eE])[-−(]")


class OrderPass(FirstPass):
    """Spools every readable line, because even a cancelled order may have to be taken back."""

    def __init__(self, table: Table, kind: FileKind, tally: Tally, spool: Spool) -> None:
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
        self._skips_no_code |= not table.is_json and not table.is_plain
        self._prefix = table.options.reference_prefix or ""
        self._reference = self._day = ""
        self._error: InvalidRequest | None = None

    def _take(self, row: Row) -> None:
        values, table = row.values, self.table
        if is_total(str(values.get("sku", "total"))) and is_total(str(values.get("reference", ""))):
            self.tally.ignore(row.line, "with a total")
            return
        place: Place = "line" if "sku" in values or "quantity" in values else "header"
        previous = self._reference
        if "reference" in values:
            if self._prefix and values["reference"] != "":
                values["reference"] = f"{self._prefix}{values['reference']}"
            self._reference = str(values["reference"])[:INHERITED_CHARS]
        elif self._reference and not row.problem and not table.is_json:
            values["reference"], place = self._reference, "continuation"
            self.notes["lines without an order reference were added to the preceding order"] = None
        reference, self._error = self._reference, None
        if "date" in values or reference != previous:  # Only an order's first line may be dated.
            self._day = day_of(values.get("date"), values.get("status", {}))
        self.has_locations |= "location" in values
        rows = self._parts_of(row)
        is_negative = bool(rows) and (rows[0].quantity < 0 or bool(_MINUS.search(rows[0].written)))
        status = self.statuses.add(reference, values, place, is_negative and not rows[0].column)
        if self._error is not None or not rows:
            sku, about = str(values.get("sku", "")), Metadata("", reference)
            stub = ImportRow(row.line, sku, about=about, status=status)
            if "reference" in values and (sku or "quantity" not in values):
                self.emptied.setdefault(reference, []).append(stub)
            if self._error and row.problem:  # The cells may be shifted, and with them the status.
                self.reject(stub, self._error)
            elif self._error:
                self.unreadable.append((stub, self._error))
            elif "status" in values or "cancelled" in values:
                self.status_lines.setdefault(reference, []).append(row.line)
            return
        for each in rows:
            if day := self._day:
                each = replace(each, about=replace(each.about, note=with_day(each.about.note, day)))
            part = self.references.setdefault(reference, len(self.references))
            self._add(replace(each, status=status) if status else each, part)

    def _parts_of(self, row: Row) -> list[ImportRow]:
        """Read a line as one row for each of its quantities that is not 0."""
        values = row.values
        others = [at for at in _TOTALS if at in values and not is_blank(values[at])]
        if others and is_blank(values.get("quantity")):
            values["quantity"] = 0
        rows = [] if (ordered := self._read_row(row)) is None else [ordered]
        for column in others if self._error is None else ():
            if other := self._read_row(Row(row.line, values | {"quantity": values[column]})):
                rows.append(replace(other, column=column))
        if rows and not is_blank(sale := values.get("sale_reference")):
            sale = f"{self._prefix}{sale}"
            try:
                check_metadata(Metadata(reference=sale))
            except InvalidRequest as error:
                self._error = error
            else:
                self.sales.add(sale)
            rows = [replace(each, sale=sale) for each in rows]
        return rows

    def _parse(self, row: Row) -> ImportRow:
        parsed = super()._parse(row)
        if not parsed.about.reference:
            raise InvalidRequest("the order reference is missing; enter it in the reference column")
        return parsed

    def _reject(self, row: Row, error: InvalidRequest) -> None:
        self._error = error.with_traceback(None)

    def reject(self, row: ImportRow, error: InvalidRequest) -> None:
        """Reject a line, and with it the rest of its order."""
        self.tally.reject_for(row.line, error)
        self.tally.invalid_orders.add(row.about.reference)
