"""What a written quantity is in an item's smallest unit: never a thousand times too much."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec

from distinv.errors import InvalidQuantity
from distinv.files.import_rows import ImportRow
from distinv.files.notation import Marks, Written
from distinv.files.words import PACKS, PIECES
from distinv.inventory.protocol.outcomes import ItemRow


class Units:
    """For the rows of one file. Items without decimals are counted in pieces, and seldom matter."""

    def __init__(
        self,
        marks: Marks,
        items: Mapping[str, ItemRow | None],
        in_units: bool | None,
        *,
        is_plain: bool,
    ) -> None:
        """`in_units`: whether 25 of an item in kg is 25 kg; None: as the file shows.

        `is_plain`: its headings are distinv's own words, and so its numbers are smallest units.
        """
        self._marks = marks
        self._items = items
        self.weighed = {sku: item for sku, item in items.items() if item is not None and item.scale}
        self.in_units = in_units
        self._is_plain = is_plain
        self.note = ""
        """What to tell of what was taken for granted."""

    def look(self, rows: Iterable[ImportRow]) -> None:
        """Find out whether the numbers of weighed items are in units: some have a fraction then."""
        if self.in_units is not None or not self.weighed:
            return
        for row in rows:
            if row.written and row.sku in self.weighed:
                try:
                    written = self._marks.read(row.written)
                except InvalidQuantity:
                    continue
                if not written.is_whole:
                    self.in_units = True
                    return

    def settled(self, row: ImportRow) -> ImportRow:
        """The row with its quantity in the item's smallest unit. Raises InvalidQuantity."""
        item = self.weighed.get(row.sku)
        if item is None and not row.written and not row.unit:
            return row
        written = self._marks.read(row.written) if row.written else Written(row.quantity, 0)
        if item is None:
            quantity = written.times(0)
            known = self._items.get(row.sku)
            unit = written.unit or row.unit
            if unit and not _counts_pieces(unit, known):
                said = row.written or f"{row.quantity} {unit}"
                raise InvalidQuantity(
                    f"{said!r:.60}: how many of {row.sku!r} are that? Give their number; or, when "
                    "the unit does not matter, pass its column over (--map 'HEADING=')."
                )
            if quantity is None:
                raise InvalidQuantity(
                    f"{row.written!r:.60} of {row.sku!r} is not a whole number, and the item has "
                    "no decimals: its scale, which is fixed while there is stock."
                )
        else:
            quantity = self._weigh(row, written, item)
        return msgspec.structs.replace(row, quantity=quantity, written="")

    def _weigh(self, row: ImportRow, written: Written, item: ItemRow) -> int:
        said = written.unit or row.unit
        in_units = self.in_units
        if said and not _is_same(said, item.unit):
            raise InvalidQuantity(
                f"{row.sku!r} is kept in {item.unit!r}, and this is in {said!r:.60}: convert it."
            )
        if said:
            in_units = True
        if in_units is None and written.digits:
            if not self._is_plain or written.places:
                raise InvalidQuantity(
                    f"{row.written or row.quantity} of {row.sku!r}: are these {item.unit}, or "
                    f"thousandths and their like ({item.scale} decimals)? Say in_units=True "
                    "(--in-units), or in_units=False (--no-in-units)."
                )
            self.note = (
                f"quantities of weighed items are in their smallest unit: 1 of {row.sku!r} is "
                f"{10**-item.scale:.{item.scale}f} {item.unit} (--in-units: 1 {item.unit})"
            )
        quantity = written.times(item.scale if in_units else 0)
        if quantity is None:
            raise InvalidQuantity(
                f"{row.written!r:.60} of {row.sku!r} has more decimals than the item: {item.scale}."
            )
        return quantity


def _counts_pieces(unit: str, item: ItemRow | None) -> bool:
    """Whether a quantity in this unit is a number of the item's own units."""
    small = unit.casefold()
    if item is None:
        return small not in PACKS
    return _is_same(unit, item.unit) or (small in PIECES and item.unit.casefold() in PIECES)


def _is_same(one: str, other: str) -> bool:
    return one.casefold() == other.casefold()
