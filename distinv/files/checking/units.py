"""Convert quantities to an item's smallest unit without confusing, say, kilograms and grams."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress

import msgspec

from distinv.errors import InvalidQuantity
from distinv.files.checking.names import ignoring
from distinv.files.questions import UnclearQuantity, answer
from distinv.files.reading.cell_formats import ParsedNumber
from distinv.files.reading.import_rows import ImportRow
from distinv.files.reading.table import Table
from distinv.files.words import PACKS, PIECES
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import Question


class Units:
    """Converts the quantities in one file to each item's smallest unit."""

    def __init__(
        self, table: Table, items: Mapping[str, ItemRow | None], in_units: bool | None
    ) -> None:
        """Set up the conversion for one file.

        If `in_units` is True, 25 means 25 kg. If it is False, 25 means 25 g. If it is None, the
        unit is detected. A file with distinv's own headings defaults to the smallest unit.
        """
        self._table = table
        self._items = items
        self.scaled_items = {sku: item for sku, item in items.items() if item and item.scale}
        self.in_units = in_units
        self.defaults_to_smallest = table.is_plain
        self.of_new_items: dict[str, str] = {}
        """The unit with which to create each new item, unless it is counted in pieces."""
        self.note = ""
        """Message that tells the user which unit the import assumed, if any."""

    def infer_unit(self, rows: Iterable[ImportRow]) -> None:
        """Set `in_units` if the file has a fraction for an item that allows decimals."""
        for row in rows if self.in_units is None and self.scaled_items else ():
            with suppress(InvalidQuantity):
                if row.sku in self.scaled_items and self._number(row).times(0) is None:
                    self.in_units = True
                    return

    def _number(self, row: ImportRow) -> ParsedNumber:
        read = self._table.number_format.read
        return read(row.written) if row.written else ParsedNumber(row.quantity, 0)

    def convert(self, row: ImportRow) -> ImportRow:
        """Return the row with its quantity in the item's smallest unit. Raises InvalidQuantity."""
        item, written = self.scaled_items.get(row.sku), self._number(row)
        if item is None:
            quantity = written.times(0)
            if unit := written.unit or row.unit:
                self._check_unit(row, unit, is_in_column=not written.unit)
            if quantity is None:
                raise InvalidQuantity(
                    f"{_shown(row)!r:.60} is not a whole number, but {row.sku!r} does not allow "
                    "decimals. Enter a whole number, or change the item's scale while it has no "
                    "stock."
                )
        else:
            quantity = self._scale_quantity(row, written, item)
        return msgspec.structs.replace(row, quantity=quantity, written="")

    def _check_unit(self, row: ImportRow, unit: str, *, is_in_column: bool) -> None:
        """Raise InvalidQuantity unless the item, which has no decimals, is counted in `unit`."""
        item, folded = self._items.get(row.sku), unit.casefold()
        if item is not None:
            own = item.unit
        elif folded in PACKS or not is_text(unit, LIMITS.reason_chars, 1):
            own = "each"
        elif folded in PIECES:
            own = self.of_new_items.get(row.sku, unit)
        else:
            own = self.of_new_items.setdefault(row.sku, unit)
        if folded != own.casefold() and not {folded, own.casefold()} <= PIECES:
            stated = f"{_shown(row)} {unit}" if is_in_column else row.written
            cause = (
                f"cannot convert {stated!r:.60} to a quantity of {row.sku!r}, whose unit is "
                f"{own!r}; convert the quantity"
            )
            raise self._wrong_unit(cause, is_in_column=is_in_column)

    def _wrong_unit(self, cause: str, *, is_in_column: bool) -> InvalidQuantity:
        asked = ignoring(self._table, "unit", cause, "take the numbers as they are")
        return UnclearQuantity.of(asked) if asked and is_in_column else InvalidQuantity(cause)

    def _scale_quantity(self, row: ImportRow, written: ParsedNumber, item: ItemRow) -> int:
        stated = written.unit or row.unit
        in_units = True if stated else self.in_units
        if stated and stated.casefold() != item.unit.casefold():
            cause = (
                f"{row.sku!r} is measured in {item.unit!r}, but this line uses {stated!r:.60}; "
                "convert the quantity"
            )
            raise self._wrong_unit(cause, is_in_column=not written.unit)
        if in_units is None and written.digits:
            smallest = f"{10**-item.scale:.{item.scale}f} {item.unit}"
            if not self.defaults_to_smallest or written.places:
                cause = (
                    f"the quantity {_shown(row)} of {row.sku!r} could be in {item.unit} or in the "
                    f"item's smallest unit ({smallest})"
                )
                answers = (
                    answer(f"read 1 as 1 {item.unit}", in_units=True),
                    answer(f"read 1 as {smallest}", in_units=False),
                )
                raise UnclearQuantity.of(Question("in_units", "", cause, answers))
            self.note = (
                "quantities of items with decimals were read in the smallest unit: for "
                f"{row.sku!r}, 1 means {smallest}. To mean {item.unit}, write the unit after the "
                f"number, as in '1 {item.unit}'"
            )
        quantity = written.times(item.scale if in_units else 0)
        if quantity is None:
            raise InvalidQuantity(
                f"{_shown(row)!r:.60} has too many decimal places for {row.sku!r}, which allows "
                f"{item.scale}; round the quantity"
            )
        return quantity


def _shown(row: ImportRow) -> str:
    """Return the quantity as the user sees it in the file."""
    return row.written.removeprefix("=") or str(row.quantity)
