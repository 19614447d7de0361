"""Convert quantities to an item's smallest unit without confusing, say, kilograms and grams."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress

import msgspec

from distinv._util.messages import Message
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
        """The items that allow decimals."""
        self.in_units = in_units
        self.defaults_to_smallest = table.is_plain and not table.is_unit_in_doubt
        self.of_new_items: dict[str, str] = {}
        """The unit with which to create each new item, unless it is counted in pieces."""
        self._read_in_smallest: ItemRow | None = None
        """The last item whose quantity was assumed to be in the smallest unit."""

    def infer_unit(self, rows: Iterable[ImportRow]) -> None:
        """Set `in_units` if the file has a fraction for an item that allows decimals.

        The smallest unit has no fractions, so one 1.5 shows that the whole file is in kg, not in g.
        """
        if self.in_units is not None or not self.scaled_items:
            return
        for row in rows:
            with suppress(InvalidQuantity):  # `convert` reports it later.
                if row.sku in self.scaled_items and _as_whole(self._number(row)) is None:
                    self.in_units = True
                    return

    def _number(self, row: ImportRow) -> ParsedNumber:
        """Parse a row's quantity. Only one that is not a plain integer is kept as `written`."""
        if row.written:
            return self._table.number_format.read(row.written)
        return ParsedNumber(row.quantity, 0)

    def convert(self, row: ImportRow) -> ImportRow:
        """Return the row with its quantity in the item's smallest unit. Raises InvalidQuantity."""
        number = self._number(row)
        if item := self.scaled_items.get(row.sku):
            quantity = self._scaled_quantity(row, number, item)
        else:
            quantity = self._whole_quantity(row, number)
        return msgspec.structs.replace(row, quantity=quantity, written="")

    def _whole_quantity(self, row: ImportRow, number: ParsedNumber) -> int:
        """Return the quantity of an item without decimals. Raises InvalidQuantity."""
        quantity = _as_whole(number)
        if unit := number.unit or row.unit:
            self._check_unit(row, unit, is_in_column=not number.unit)
        if quantity is None:
            raise InvalidQuantity(
                Message(
                    "{quantity!r:.60} is not a whole number, but {sku!r} does not allow decimals. "
                    "Enter a whole number, or change the item's scale while it has no stock.",
                    quantity=_shown(row),
                    sku=row.sku,
                )
            )
        return quantity

    def _check_unit(self, row: ImportRow, unit: str, *, is_in_column: bool) -> None:
        """Raise InvalidQuantity unless the item is counted in `unit`: 3 boxes are not 3 pieces."""
        item = self._items.get(row.sku)
        item_unit = item.unit if item else self._unit_of_new_item(row.sku, unit)
        if unit.casefold() == item_unit.casefold():
            return
        if unit.casefold() in PIECES and item_unit.casefold() in PIECES:
            return
        cause = Message(
            "cannot convert {quantity!r:.60} to a quantity of {sku!r}, whose unit is {unit!r}; "
            "convert the quantity",
            quantity=f"{_shown(row)} {unit}" if is_in_column else row.written,
            sku=row.sku,
            unit=item_unit,
        )
        raise self._wrong_unit(cause, is_in_column=is_in_column)

    def _unit_of_new_item(self, sku: str, stated: str) -> str:
        """Return the unit that a new item will have. Its first real unit, such as kg, is kept."""
        if stated.casefold() in PACKS or not is_text(stated, LIMITS.reason_chars, 1):
            return "each"  # Neither a pack of unknown size nor an invalid name becomes a unit.
        if stated.casefold() in PIECES:
            return self.of_new_items.get(sku, stated)
        return self.of_new_items.setdefault(sku, stated)

    def _wrong_unit(self, cause: str, *, is_in_column: bool) -> InvalidQuantity:
        """Return the error for a wrong unit. If the unit has its own column, offer to ignore it."""
        question = ignoring(self._table, "unit", cause, Message("take the numbers as they are"))
        if question and is_in_column:
            return UnclearQuantity.of(question)
        return InvalidQuantity(cause)

    def _scaled_quantity(self, row: ImportRow, number: ParsedNumber, item: ItemRow) -> int:
        """Return the quantity of an item with decimals in its smallest unit: 1500 for 1.5 kg."""
        stated_unit = number.unit or row.unit
        if stated_unit and stated_unit.casefold() != item.unit.casefold():
            cause = Message(
                "{sku!r} is measured in {unit!r}, but this line uses {stated!r:.60}; "
                "convert the quantity",
                sku=row.sku,
                unit=item.unit,
                stated=stated_unit,
            )
            raise self._wrong_unit(cause, is_in_column=not number.unit)
        in_units = True if stated_unit else self.in_units
        if in_units is None and number.digits:  # Zero is the same in both units.
            if not self.defaults_to_smallest or number.places:
                raise _which_unit(row, item)
            self._read_in_smallest = item
        quantity = number.times(item.scale) if in_units else _as_whole(number)
        if quantity is None:
            raise InvalidQuantity(
                Message(
                    "{quantity!r:.60} has too many decimal places for {sku!r}, which allows "
                    "{scale}; round the quantity",
                    quantity=_shown(row),
                    sku=row.sku,
                    scale=item.scale,
                )
            )
        return quantity

    @property
    def note(self) -> str:
        """A message that tells the user which unit the import assumed, or "" if it assumed none."""
        item = self._read_in_smallest
        if item is None:
            return ""
        return Message(
            "quantities of items with decimals were read in the smallest unit: for {sku!r}, 1 "
            "means {smallest}. To mean {unit}, write the unit after the number, as in '1 {unit}'",
            sku=item.sku,
            smallest=_smallest_unit(item),
            unit=item.unit,
        )


def _which_unit(row: ImportRow, item: ItemRow) -> UnclearQuantity:
    """Ask whether bare numbers are in the item's unit or in its smallest unit."""
    smallest = _smallest_unit(item)
    cause = Message(
        "the quantity {quantity} of {sku!r} could be in {unit} or in the item's smallest unit "
        "({smallest})",
        quantity=_shown(row),
        sku=row.sku,
        unit=item.unit,
        smallest=smallest,
    )
    answers = (
        answer(Message("read 1 as 1 {unit}", unit=item.unit), in_units=True),
        answer(Message("read 1 as {smallest}", smallest=smallest), in_units=False),
    )
    return UnclearQuantity.of(Question("in_units", "", cause, answers))


def _smallest_unit(item: ItemRow) -> str:
    """Return an item's smallest quantity as text, such as "0.001 kg"."""
    return f"{10**-item.scale:.{item.scale}f} {item.unit}"


def _as_whole(number: ParsedNumber) -> int | None:
    """Return a number as an int, or None if it has a fraction."""
    return number.times(0)  # The argument is a power of ten.


def _shown(row: ImportRow) -> str:
    """Return the quantity for a message, without the `=` that marks a numeric cell internally."""
    return row.written.removeprefix("=") or str(row.quantity)
