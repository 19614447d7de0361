"""Follow a sale through its reversals, the reversals of those, and so on.

One command can sell or reverse the goods of several orders, so each movement is divided into parts
that concern one sale. Units are `Counter`s: `a - b` stops at 0, and `a & b` is the minimum.
"""

from collections import Counter
from collections.abc import Sequence
from itertools import product
from typing import Literal, NamedTuple, TypeAlias

from attrs import Factory, define

from distinv.files.booking.history.quantities import by_sku
from distinv.inventory.protocol.level_key import LevelKey

MovementKind: TypeAlias = Literal["sale", "return", "cancellation", "undo"]


class DatedLine(NamedTuple):
    level: LevelKey
    delta: int
    occurred_us: int | None


@define(eq=False)
class BookedOperation:
    """The changes of stock that one operation has booked."""

    seq: int
    time_us: int
    kind: MovementKind
    reference: str
    occurred_us: int | None
    import_id: str
    """The import that sent the operation, or ""."""
    is_amendment: bool
    """Whether an import sent it to change the lines of an order that was already booked."""
    day: str
    """The order's day according to the imported file, or "". See `days.day_of`."""
    dated_text: str
    """See `ImportMark.dated_text`."""
    is_signed: bool
    """Whether the note confirms `import_id`. Other programs use keys such as `order:17` too."""
    deltas: Counter[LevelKey] = Factory(Counter)
    other_times: tuple[DatedLine, ...] = ()
    """The lines of a sale that did not happen at `occurred_us`, which is the first line's time."""
    unlisted: tuple[str, ...] = ()
    """See `ImportMark.unlisted`."""
    is_put_back: bool = False
    """See `TakeBack.is_put_back`."""
    is_correction: bool = False
    """Whether a reversal says that the goods never left."""
    is_only_recorded: bool = False
    """Whether `deltas` has goods that added no stock. See `TakeBack.adds_stock`."""
    is_parcel: bool = False
    """Whether it fulfills a reservation, which can be shipped in several parcels."""
    has_left: bool = False
    """Whether the file of a sale has shown that its goods were shipped."""
    target: int = 0
    """Seq of the command that this one reverses."""
    totals: Counter[LevelKey] | None = None
    """The target's units that are reversed afterwards, or None for all."""
    restores: bool = False
    """Whether the target is a reversal, whose own target can now be reversed again."""

    @property
    def happened_us(self) -> int:
        """The time that the operation states, or else the time of its booking."""
        return self.occurred_us or self.time_us

    @property
    def outgoing(self) -> Counter[LevelKey]:
        """The units that left the stock, as positive numbers."""
        return -self.deltas

    @property
    def incoming(self) -> Counter[LevelKey]:
        """The units that entered the stock."""
        return +self.deltas

    def deltas_by_time(self, level: LevelKey) -> Counter[int]:
        """Divide the change of a level among the times at which it happened."""
        others = [line for line in self.other_times if line.level == level]
        rest = self.deltas[level] - sum(line.delta for line in others)
        deltas: Counter[int] = Counter()
        for line in [DatedLine(level, rest, self.occurred_us), *others]:
            deltas[min(self.time_us, line.occurred_us or self.time_us)] += line.delta
        return deltas


type Unclaimed = dict[BookedOperation, Counter[LevelKey]]
"""The changes of each reversal that no part accounts for yet."""


@define(eq=False)
class SalePart:
    """The units of a movement that concern one sale."""

    movement: BookedOperation
    is_out: bool
    """Whether the units left the stock."""
    units: Counter[LevelKey]
    parent: SalePart | None = None
    """The part that this one reverses."""
    restores: bool = False
    """Whether this part only cancels its parent, and so does not count as a movement itself."""
    left: Counter[LevelKey] = Factory(lambda self: self.units.copy(), takes_self=True)
    """The units that are not reversed."""

    def reverse(self, reversal: BookedOperation, unclaimed: Counter[LevelKey]) -> SalePart:
        """Apply a reversal to this part, and return the matching part of the reversal."""
        units = self._claim(unclaimed, self._affected_by(reversal))
        moved_nothing = not any(reversal.deltas.values())
        if moved_nothing and (self.is_out or reversal.restores):
            # The goods were not restocked, so only the totals show how many were reversed.
            units = self.left.copy()
            if reversal.totals is not None:
                units -= self.units - reversal.totals
        # Before protocol 4, a sale stayed reversed, so imports reverse the undo of its return.
        # Such a reversal is a return of its own.
        is_by_importer = bool(reversal.import_id) or reversal.kind == "undo"
        restores = reversal.restores and not (self.is_out and is_by_importer)
        self.left -= units
        part = SalePart(reversal, not self.is_out, units, self, restores)
        part._restore_ancestors()
        return part

    def _affected_by(self, reversal: BookedOperation) -> Counter[LevelKey]:
        """Return the most units that a reversal can have taken from each level of this part.

        Its changes show where the goods went. Only its totals show where they were sold.
        """
        if self.parent is not None or reversal.totals is None:
            return self.left
        reversed_before = self.units - self.left
        return self.left & (reversal.totals - reversed_before)

    def _claim(self, unclaimed: Counter[LevelKey], most: Counter[LevelKey]) -> Counter[LevelKey]:
        """Remove from a reversal's changes up to `most` units of this part, and return them.

        One reversal can cover several sales, and each of its units must count for only one of them.
        """
        sign = 1 if self.is_out else -1  # A reversal moves goods in the opposite direction.
        units: Counter[LevelKey] = Counter()

        def claim(level: LevelKey, own: LevelKey) -> None:
            share = min(sign * unclaimed[level], most[own] - units[own])
            if share > 0:
                units[own] += share
                unclaimed[level] -= sign * share

        for level in unclaimed:
            claim(level, level)
        unmatched = most - units  # A return may have put these goods at another location.
        for (sku, destination), (own_sku, origin) in product(unclaimed, unmatched):
            if sku == own_sku:
                claim((sku, destination), (sku, origin))
        return units

    def _restore_ancestors(self) -> None:
        """Pass the effect of a restoring part up its chain.

        Cancelling a return gives the units back to the sale. Cancelling that cancellation gives
        them back to the return and takes them from the sale again, and so on in alternation.
        """
        step = self
        while step.restores and step.parent and step.parent.parent:
            restored = step.parent.parent
            if restored.is_out == self.is_out:
                restored.left = restored.left + self.units
            else:
                restored.left = restored.left - self.units
            step = step.parent


@define
class Chains:
    """The commands that have been read from the history, linked by what they reverse."""

    commands: dict[int, list[BookedOperation]] = Factory(dict)
    """The sales and reversals of each command, by its seq."""
    reversals: dict[int, list[BookedOperation]] = Factory(dict)
    """The reversals among them, by the seq that they reverse."""
    undone_imports: set[str] = Factory(set)

    def parts_of(self, reference: str, movements: Sequence[BookedOperation]) -> list[SalePart]:
        """Return the parts that are in effect, given the movements under an order's reference."""
        parts: list[SalePart] = []
        unclaimed: Unclaimed = {}
        for movement in movements:
            if movement in unclaimed:
                continue  # The chain of an earlier movement has covered this reversal.
            foreign_sales = [
                sale for sale in self.commands.get(movement.target, ()) if sale.outgoing
            ]
            # If this order returns the goods of another, only its own returns count for it.
            for sale in foreign_sales:
                chain = self._follow(sale, reference, unclaimed)
                parts += [part for part in chain if part.movement in movements and not part.is_out]
            # A delivery may have the same number as the order, but reversing it is not a sale.
            reverses_delivery = movement.kind != "sale" and movement.outgoing
            if not foreign_sales and not reverses_delivery:
                parts += self._follow(movement, reference, unclaimed)
        return parts

    def _follow(
        self, first: BookedOperation, reference: str, unclaimed: Unclaimed
    ) -> list[SalePart]:
        """Apply all later reversals to a movement of an order, and return the parts in effect."""
        root = SalePart(first, bool(first.outgoing), first.outgoing or first.incoming)
        parts = [root]
        for reversal in self.reversals_from(first):
            for part in parts.copy():
                if part.movement.seq != reversal.target:
                    continue
                if not self._is_for_another(reversal, part, reference):
                    changes = unclaimed.setdefault(reversal, reversal.deltas.copy())
                    parts.append(part.reverse(reversal, changes))
        # A restoring part has already given its units back to its ancestors, so it would count
        # twice.
        parts = [part for part in parts if not part.restores]
        if not root.is_out:
            # Reversing a return that had no sale does not make one.
            return [part for part in parts if not part.is_out]
        if first.import_id in self.undone_imports or first.kind == "undo":
            _remove_undone(root, parts)
        return [part for part in parts if part.units]

    def reversals_from(self, first: BookedOperation) -> list[BookedOperation]:
        """Return the reversals of a movement, their reversals and so on, the oldest first.

        A return can itself be reversed, so only the whole chain shows which goods are still out.
        """
        found = list(self.reversals.get(first.seq, ()))
        for reversal in found:  # The loop also visits what it appends.
            found += [later for later in self.reversals.get(reversal.seq, ()) if later not in found]
        return sorted(found, key=lambda reversal: reversal.seq)

    def _is_for_another(self, reversal: BookedOperation, part: SalePart, reference: str) -> bool:
        """Return whether a reversal concerns another order that shares a command with a part.

        A reversal names only the command, so its reference must tell the orders apart.
        """
        # Suppose that one command sold a mug each for orders 17 and 18. A reversal under 18 then
        # does not concern 17, but one without a reference, or under a credit note's number, may.
        if reversal.reference in ("", reference):
            return False
        command = self.commands.get(reversal.target, ())
        with_same_goods = [movement for movement in command if movement.outgoing & part.units]
        if part.parent and reversal.import_id:
            # An undo uses one reference for all orders. The return that it undid has the order's.
            return len(with_same_goods) > 1 and reversal.reference != part.parent.movement.reference
        if reversal.reference == part.movement.reference:
            return False
        return any(movement.reference == reversal.reference for movement in with_same_goods)


def _remove_undone(sale: SalePart, chain: Sequence[SalePart]) -> None:
    """Remove the items that an undo has taken back from a sale, along with their corrections.

    The next import then sells them as new, instead of taking them for returned. Units that a
    customer has returned since stay sold and back, because that import may not list their return.
    """
    back = [part for part in chain if not part.is_out]
    undone_skus = _undone_skus(sale, back)
    for part in back:
        if _is_later_return(part.movement, sale.movement):
            continue
        void: Counter[LevelKey] = Counter()
        for (sku, location), units in part.left.items():
            if sku in undone_skus:
                void[sku, location] = units
        sale.units = sale.units - void
        part.left = part.left - void


def _is_later_return(reversal: BookedOperation, sale: BookedOperation) -> bool:
    """Return whether goods of a sale have really come back, other than by its own import."""
    if sale.kind != "sale" or reversal.kind != "return":
        return False
    return not reversal.is_correction and reversal.import_id != sale.import_id


def _undone_skus(sale: SalePart, back: Sequence[SalePart]) -> set[str]:
    """Return the items of a sale that count as undone, given the parts that took goods back."""
    undone: set[str] = set()
    all_back: Counter[LevelKey] = Counter()
    for part in back:
        all_back += part.left
        if part.movement.kind == "undo":
            undone.update(sku for sku, _ in part.left)
    still_out = by_sku(sale.units - all_back)
    is_fully_undone = bool(undone) and not still_out
    # The undo found nothing left of the items that had already come back. They count as undone if
    # the rest of the sale does, or if the undone import had taken them back itself.
    for part in back:
        if is_fully_undone or part.movement.import_id == sale.movement.import_id:
            undone.update(sku for sku, _ in part.left if not still_out[sku])
    return undone
