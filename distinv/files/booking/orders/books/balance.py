"""Compute the balance of an order from its sales, and from the reversals that follow.

Units are `Counter`s: `a - b` stops at 0, `a & b` is the minimum, and `a <= b` compares every key.
"""

from collections import Counter
from collections.abc import Callable, Container, Iterable
from typing import Literal, TypeAlias

from attrs import Factory, define

from distinv.files.booking.history.quantities import by_sku
from distinv.files.booking.orders.books.reversals import BookedOperation, SalePart
from distinv.files.booking.orders.books.take_back import Cause, TakeBack
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import MAIN

Coverage: TypeAlias = Literal["whole", "unsure", "near", "cut"]
"""The extent to which the ledger shows an order after old history has been archived.

- `whole`: the archive has no part of the order.
- `unsure`: the archive may have a part.
- `near`: likewise, and the first known sale is so close to the archive that this is plausible.
- `cut`: the archive has a part.
"""


@define
class OrderBalance:
    """The units of one order that are sold, open and back, excluding what was undone."""

    has_locations: bool
    """Whether the file names locations. If not, an earlier sale matches at any location."""
    history: Coverage = "whole"
    sales: dict[int, Counter[LevelKey]] = Factory(dict)
    """The units of each sale, by seq."""
    open: Counter[str] = Factory(Counter)
    """Units of each SKU that open reservations will sell."""
    reserved: Counter[LevelKey] = Factory(Counter)
    """Units that wait in an import's own reservation. They are not among the `open` ones."""
    amended: Counter[LevelKey] = Factory(Counter)
    """Units that were taken back because the order had changed, or were cancelled and resold."""
    back: Counter[str] = Factory(Counter)
    """Units of each SKU that were returned or cancelled."""
    cancelled: Counter[LevelKey] = Factory(Counter)
    """The part of `back` that an import has cancelled. These goods never left."""
    elsewhere: Counter[str] = Factory(Counter)
    """Units of each SKU that came back under other references."""
    unlisted: Counter[str] = Factory(Counter)
    """The part of `elsewhere` whose references are not in the file."""
    reversible: dict[int, Counter[LevelKey]] = Factory(dict)
    """Units that can still be reversed, by the seq of a sale or of the undo of a return."""
    is_composed: bool = False
    """Whether the sales are known to add up, so that none of them repeats another."""
    sold_by: list[BookedOperation] = Factory(list)
    returned_by: list[BookedOperation] = Factory(list)
    sold_by_time: dict[LevelKey, Counter[int]] = Factory(dict)
    """The sold units of each level by their time, less the receipts that have cancelled them."""

    def add(self, reference: str, parts: Iterable[SalePart], listed: Container[str]) -> None:
        """Sort the parts that are in effect into sales, amendments and returns, oldest first.

        `listed` has the references in the file.
        """
        # Seqs of different partitions cannot be compared, so the time comes first.
        for part in sorted(parts, key=lambda part: (part.movement.time_us, part.movement.seq)):
            movement = part.movement
            # `_dated` needs the units that are left of each time of sale. A cancellation without a
            # target was booked as a receipt, as in partitions, and uses up units of its time.
            if movement.kind in ("sale", "cancellation") and not movement.target:
                for level in part.units:
                    sold = self.sold_by_time.setdefault(level, Counter())
                    sold.subtract(movement.deltas_by_time(level))
            # Units leave by a sale, or by the undo of a return. Both can be reversed, but only the
            # first counts as selling.
            if part.is_out:
                self.reversible.setdefault(movement.seq, Counter()).update(part.left)
                if movement.kind == "sale":
                    self._sell(movement, part.units)
            elif movement.reference != reference:
                self.elsewhere += by_sku(part.left)
                if movement.reference not in listed:
                    self.unlisted += by_sku(part.left)
            elif movement.is_amendment:
                self.amended += part.left
            elif part.left:
                self.back += by_sku(part.left)
                self.returned_by.append(movement)
                if movement.kind == "cancellation":
                    self.cancelled.update(part.left)

    def _sell(self, sale: BookedOperation, units: Counter[LevelKey]) -> None:
        """Add a sale, of which `units` have not been undone."""
        self.sales.setdefault(sale.seq, Counter()).update(units)
        self.sold_by.append(sale)
        is_partly_undone = units != sale.outgoing
        # Each of these is only a part of its order. Two parcels of 1 mug make an order of 2, so
        # `match_sales` must not take one for a repetition of the other.
        if sale.is_amendment or sale.is_parcel or is_partly_undone:
            self.is_composed = True
        if sale.is_amendment:
            # Cancelled units that are sold again are no longer back, and must count as sold once.
            reinstated = units & self.cancelled
            self.cancelled -= reinstated
            self.back -= by_sku(reinstated)
            self.amended += reinstated

    def is_undone_but_for_returns(self, is_undone: Callable[[BookedOperation], bool]) -> bool:
        """Return whether undos have left only the units that had come back."""
        if not self.sold_by or self.open or self.reserved:
            return False
        if any(units.total() for units in self.reversible.values()):
            return False
        return all(map(is_undone, self.sold_by))

    def comparable(self, units: Counter[LevelKey]) -> Counter[LevelKey]:
        """Return booked units as the file would list them: all at `MAIN` if it has no locations.

        Otherwise, an order that was shipped from a branch would look changed.
        """
        if self.has_locations:
            return units
        return Counter({(sku, MAIN): quantity for sku, quantity in by_sku(units).items()})

    def match_sales(self, kept: Counter[LevelKey], ordered: Counter[LevelKey]) -> Counter[LevelKey]:
        """Return the units that were sold for an order, including those that have come back.

        The file lists the `ordered` units, and says that the `kept` ones are still sold. If only
        one of several sales is that order, the others are made irreversible in this balance.
        """
        sales = {seq: self.comparable(units) for seq, units in self.sales.items()}
        total = sum(sales.values(), Counter()) - self.comparable(self.amended)
        # Several sales are added up if the ledger shows that they belong together, or if their sum
        # fits the file, as sales of 2 and 3 mugs do if the file lists 5.
        if len(sales) <= 1 or self.amended or self.is_composed or kept <= total <= ordered:
            return total
        # Earlier releases sold an order again, and sold orders that reuse a reference.
        for seq in reversed(sales):
            if sales[seq] in (kept, ordered):
                for other in sales.keys() - {seq}:
                    self.reversible[other].clear()
                return sales[seq]
        return total

    def take(self, sku: str, location: str | None, wanted: int, cause: Cause) -> list[TakeBack]:
        """Use up at most `wanted` reversible units, the latest first. None means any location.

        They are deducted here, so that two returns in one file cannot reverse the same units.
        """
        taken = []
        for seq, units in reversed(self.reversible.items()):
            locations = sorted(sold_at for sold_sku, sold_at in units if sold_sku == sku)
            for sold_at in locations:
                if location and sold_at != location:
                    continue
                if share := min(wanted, units[sku, sold_at]):
                    units[sku, sold_at] -= share
                    wanted -= share
                    taken += self._dated(TakeBack(seq, sku, sold_at, share, sold_at, cause))
        return taken

    def _dated(self, back: TakeBack) -> list[TakeBack]:
        """Divide units among the times at which they were sold, the latest first."""
        # A sale that is only planned, or the undo of a return, has no time of sale in the ledger.
        if back.seq not in self.sales:
            return [back]
        sold = self.sold_by_time.get((back.sku, back.location), Counter())
        parts = []
        left = back.quantity
        for time_us in sorted(+sold, reverse=True):
            if share := min(left, sold[time_us]):
                sold[time_us] -= share
                left -= share
                parts.append(back._replace(quantity=share, sold_us=time_us))
        if left:
            parts.append(back._replace(quantity=left))
        return parts

    def take_all(self, units: Counter[LevelKey], cause: Cause) -> list[TakeBack]:
        """Use up reversible units for levels of the file. The goods return to where they left."""
        taken = []
        for (sku, location), wanted in sorted(units.items()):
            taken += self.take(sku, location if self.has_locations else None, wanted, cause)
        return taken
