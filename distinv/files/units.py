"""Convert quantities to an item's smallest unit without confusing, say, kilograms and grams."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec

from distinv.errors import InvalidQuantity
from distinv.files.cell_formats import NumberFormat, ParsedNumber
from distinv.files.import_rows import ImportRow
from distinv.files.words import PACKS, PIECES
from distinv.inventory.protocol.outcomes import ItemRow


class Units:
    """Converts the quantities in one file to each item's smallest unit."""

    def __init__(
        self,
        number_format: NumberFormat,
        items: Mapping[str, ItemRow | None],
        in_units: bool | None,
        *,
        is_plain: bool,
    ) -> None:
        """Set up the conversion for one file.

        If `in_units` is True, 25 means 25 kg. If it is False, 25 means 25 g. If it is None, the
        unit is detected.

        `is_plain` marks a file with distinv's own headings, which defaults to the smallest unit.
        """
        self._number_format = number_format
        self._items = items
        self.scaled_items = {
            sku: item for sku, item in items.items() if item is not None and item.scale
        }
        self.in_units = in_units
        self._is_plain = is_plain
        self.note = ""
        """Message that tells the user which unit the import assumed, if any."""

    def infer_unit(self, rows: Iterable[ImportRow]) -> None:
        """Set `in_units` if the file gives a fractional quantity for an item that allows
        decimals.
        """
        if self.in_units is not None or not self.scaled_items:
            return
        for row in rows:
            if row.written and row.sku in self.scaled_items:
                try:
                    written = self._number_format.read(row.written)
                except InvalidQuantity:
                    continue
                if not written.is_whole:
                    self.in_units = True
                    return

    def convert(self, row: ImportRow) -> ImportRow:
        """Return the row with its quantity in the item's smallest unit. Raises InvalidQuantity."""
        item = self.scaled_items.get(row.sku)
        if item is None and not row.written and not row.unit:
            return row
        written = (
            self._number_format.read(row.written) if row.written else ParsedNumber(row.quantity, 0)
        )
        if item is None:
            quantity = written.times(0)
            known = self._items.get(row.sku)
            unit = written.unit or row.unit
            if unit and not _counts_pieces(unit, known):
                stated = row.written or f"{row.quantity} {unit}"
                raise InvalidQuantity(
                    f"cannot convert {stated!r:.60} to a quantity of {row.sku!r}. Enter the number "
                    "of individual units, or ignore the unit column with --map 'HEADING=' if it "
                    "does not matter."
                )
            if quantity is None:
                raise InvalidQuantity(
                    f"{row.written!r:.60} is not a whole number, but {row.sku!r} does not allow "
                    "decimals. Enter a whole number, or change the item's scale while it has no "
                    "stock."
                )
        else:
            quantity = self._scale_quantity(row, written, item)
        return msgspec.structs.replace(row, quantity=quantity, written="")

    def _scale_quantity(self, row: ImportRow, written: ParsedNumber, item: ItemRow) -> int:
        stated = written.unit or row.unit
        in_units = self.in_units
        if stated and not _is_same(stated, item.unit):
            raise InvalidQuantity(
                f"{row.sku!r} is measured in {item.unit!r}, but this line uses {stated!r:.60}; "
                "convert the quantity"
            )
        if stated:
            in_units = True
        if in_units is None and written.digits:
            if not self._is_plain or written.places:
                raise InvalidQuantity(
                    f"the quantity {row.written or row.quantity} of {row.sku!r} could be in "
                    f"{item.unit} or in the item's smallest unit ({item.scale} decimal places); "
                    f"use in_units=True (--in-units) for {item.unit}, or in_units=False "
                    "(--no-in-units) for the smallest unit"
                )
            self.note = (
                "quantities of items with decimals were read in the smallest unit: for "
                f"{row.sku!r}, 1 means {10**-item.scale:.{item.scale}f} {item.unit}. Use "
                f"--in-units if 1 should mean 1 {item.unit}"
            )
        quantity = written.times(item.scale if in_units else 0)
        if quantity is None:
            raise InvalidQuantity(
                f"{row.written!r:.60} has too many decimal places for {row.sku!r}, which allows "
                f"{item.scale}; round the quantity"
            )
        return quantity


def _counts_pieces(unit: str, item: ItemRow | None) -> bool:
    """Return whether a quantity in `unit` can be used for the item without conversion."""
    folded = unit.casefold()
    if item is None:
        return folded not in PACKS
    return _is_same(unit, item.unit) or (folded in PIECES and item.unit.casefold() in PIECES)


def _is_same(one: str, other: str) -> bool:
    return one.casefold() == other.casefold()
