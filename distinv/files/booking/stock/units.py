"""Convert quantities to an item's smallest unit without confusing, say, kilograms and grams."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from fractions import Fraction

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.errors import InvalidQuantity
from distinv.files.booking.stock.names import ignoring
from distinv.files.formats.cell_formats import ParsedNumber
from distinv.files.questions import UnclearQuantity, answer
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.table import Table
from distinv.files.words import FRACTIONAL_UNITS, PACKS, PIECES
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import Question

NEW_ITEM = ItemRow("", "", "each", 0, {}, False, 0)
"""The defaults of an item that does not exist yet."""
_USUAL_SCALE = 3
"""The least scale to offer, because the next file may be more precise than the first."""


class UnitConverter:
    """Converts the quantities in one file to each item's smallest unit."""

    def __init__(
        self, table: Table, items: Mapping[str, ItemRow | None], in_units: bool | None
    ) -> None:
        """Set up the conversion for one file.

        If `in_units` is True, 25 means 25 kg. If it is False, 25 means 25 g. If it is None, the
        unit is detected. An export defaults to the smallest unit.
        """
        self._table = table
        self._items = items
        self.scaled_items = {sku: item for sku, item in items.items() if item and item.scale}
        """The items that allow decimals."""
        self.in_units = in_units
        self.defaults_to_smallest = table.has_export_headings
        self.of_new_items: dict[str, str] = {}
        """The unit with which to create each new item, unless it is counted in pieces."""
        self.new_scaled_items: dict[str, ItemRow] = {}
        """The items to create with decimals."""
        self._offered_scale = 0
        """The scale that suits the fractions of all new items in a stock list."""

    def plan_new_items(self, rows: Iterable[ImportRow]) -> None:
        """Give `new_item_scale` to the new items that have a fraction, or a unit such as kg."""
        measured = set()
        for row in rows:
            if not (row.written or row.unit) or self._items.get(row.sku):
                continue
            try:
                number = self._number(row)
            except InvalidQuantity:
                continue  # `convert` reports it later.
            unit = self._unit_of_new_item(row.sku, number.unit or row.unit)
            if _as_whole(number) is None or unit.casefold() in FRACTIONAL_UNITS:
                measured.add(row.sku)
                self._offered_scale = max(self._offered_scale, _scale_for(number))
        if scale := self._table.options.new_item_scale:
            for sku in measured:
                unit = self.of_new_items.get(sku, NEW_ITEM.unit)
                self.new_scaled_items[sku] = replace(NEW_ITEM, sku=sku, unit=unit, scale=scale)
            self.scaled_items |= self.new_scaled_items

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
        return replace(row, quantity=quantity, written=None)

    def summand(self, row: ImportRow) -> Fraction | int:
        """Return a converted row's share of a total, in a list that creates items with decimals."""
        item = self.scaled_items.get(row.sku)
        if item and self.in_units and self._table.options.new_item_scale:
            return Fraction(row.quantity, 10**item.scale)
        return row.quantity

    def _whole_quantity(self, row: ImportRow, number: ParsedNumber) -> int:
        """Return the quantity of an item without decimals. Raises InvalidQuantity."""
        quantity = _as_whole(number)
        if unit := number.unit or row.unit:
            self._check_unit(row, unit, is_in_column=not number.unit)
        if quantity is None:
            if not (self._items.get(row.sku) or NEW_ITEM).sku:
                raise self._fraction_of_new_item(row)
            raise InvalidQuantity(
                Message(
                    "{quantity!r:.60} is not a whole number, but {sku!r} does not allow decimals. "
                    "Enter a whole number, or change the item's scale while it has no stock.",
                    quantity=_shown(row),
                    sku=row.sku,
                )
            )
        return quantity

    def _fraction_of_new_item(self, row: ImportRow) -> InvalidQuantity:
        """Return the error for a fraction. A stock list offers to create items with decimals."""
        cause = Message(
            "{quantity!r:.60} is not a whole number, but the new item {sku!r} would have no "
            "decimal places",
            quantity=_shown(row),
            sku=row.sku,
        )
        scale = self._offered_scale
        if not scale:
            return InvalidQuantity(cause)
        label = Message("create such items with {scale} decimal places", scale=scale)
        options = {"new_item_scale": scale}
        if self.in_units is not False:
            options["in_units"] = True  # A later file may happen to have only whole kilograms.
        return UnclearQuantity.of(
            Question("new_item_scale", "", cause, (answer(label, **options),))
        )

    def _check_unit(self, row: ImportRow, unit: str, *, is_in_column: bool) -> None:
        """Raise InvalidQuantity unless the item is counted in `unit`: 3 boxes are not 3 pieces."""
        item = self._items.get(row.sku)
        item_unit = item.unit if item else self._unit_of_new_item(row.sku, unit)
        if _is_same_unit(unit, item_unit):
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
        if stated_unit and not _is_same_unit(stated_unit, item.unit):
            cause = Message(
                "{sku!r} is measured in {unit!r}, but this line uses {stated!r:.60}; "
                "convert the quantity",
                sku=row.sku,
                unit=item.unit,
                stated=stated_unit,
            )
            raise self._wrong_unit(cause, is_in_column=not number.unit)
        in_units = True if stated_unit else self.in_units
        is_smallest = self.defaults_to_smallest and not number.places
        if in_units is None and number.digits and not is_smallest:  # Zero is the same in both.
            raise _which_unit(row, item)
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


def _is_same_unit(one: str, other: str) -> bool:
    spellings = {one.casefold(), other.casefold()}
    return len(spellings) == 1 or spellings <= PIECES


def _scale_for(number: ParsedNumber) -> int:
    """Return the scale to offer for a number. One that fits no scale must be rounded anyway."""
    for scale in range(_USUAL_SCALE, LIMITS.scale_max + 1):
        if number.times(scale) is not None:
            return scale
    return _USUAL_SCALE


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
    return (row.written or "").removeprefix("=") or str(row.quantity)
