"""Compute the balance of an order from its sales, and from the chains of reversals that follow."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Literal

from attrs import Factory, define

from distinv.files.checking.preview import Key


@define(eq=False)
class Movement:
    """The changes of stock that one operation has booked."""

    seq: int
    time_us: int
    kind: Literal["sale", "return", "cancellation", "undo"]
    reference: str
    occurred_us: int | None
    import_id: str
    is_amendment: bool
    day: str
    deltas: Counter[Key] = Factory(Counter)
    is_parcel: bool = False
    target: int = 0
    """Seq of the command that this one reverses."""
    totals: Counter[Key] | None = None
    """The target's units that are reversed afterwards, or None for all."""
    restores: bool = False
    """Whether the target is a reversal, whose own target can now be reversed again."""


@define(eq=False)
class Part:
    """The units of a movement that concern one sale."""

    movement: Movement
    is_out: bool
    units: Counter[Key]
    parent: Part | None = None
    restores: bool = False
    left: Counter[Key] = Factory(lambda self: self.units.copy(), takes_self=True)
    """The units that are not reversed."""

    def reverse(self, by: Movement, deltas: Counter[Key]) -> Part:
        """Apply a reversal, and remove the units that this part accounts for from `deltas`."""
        sign, units = 1 if self.is_out else -1, Counter[Key]()
        for key in deltas:
            # A return may have put the goods at another location.
            for own in [key] if self.left[key] else [at for at in self.left if at[0] == key[0]]:
                if (share := min(sign * deltas[key], self.left[own] - units[own])) > 0:
                    units[own] += share
                    deltas[key] -= sign * share
        if not any(by.deltas.values()) and (self.is_out or by.restores):  # Nothing was restocked.
            units = self.left - (Counter() if by.totals is None else self.units - by.totals)
        # Before protocol 4, a sale stayed reversed, so imports reverse the undo of its return.
        restores = by.restores and not (self.is_out and (by.import_id or by.kind == "undo"))
        self.left -= units
        part = step = Part(by, not self.is_out, units, self, restores)
        while step.restores and step.parent and (restored := step.parent.parent):
            left, step = restored.left, step.parent
            restored.left = left + units if restored.is_out == part.is_out else left - units
        return part


@define
class Balance:
    """The units of one order that are sold, open and back, excluding what was undone."""

    history: Literal["whole", "unsure", "near", "cut"] = "whole"
    """Whether the archive has no part of the order, may have one, is close to it, or has one."""
    sales: dict[int, Counter[Key]] = Factory(dict)
    """The units of each sale, by seq."""
    open: Counter[str] = Factory(Counter)
    """Units of each SKU that open reservations will sell."""
    amended: Counter[Key] = Factory(Counter)
    """Units that were taken back because the order had changed, or were cancelled and resold."""
    back: Counter[str] = Factory(Counter)
    """Units of each SKU that were returned or cancelled."""
    cancelled: Counter[Key] = Factory(Counter)
    """The part of `back` that an import has cancelled. These goods never left."""
    elsewhere: Counter[str] = Factory(Counter)
    """Units of each SKU that came back under other references."""
    reversible: dict[int, Counter[Key]] = Factory(dict)
    """Units that can still be reversed, by the seq of a sale or of the undo of a return."""
    is_composed: bool = False
    """Whether the sales are known to add up, so that none of them repeats another."""
    sold_by: list[Movement] = Factory(list)
    returned_by: list[Movement] = Factory(list)

    def add(self, reference: str, parts: Iterable[Part]) -> None:
        """Add the parts that are in effect."""
        for part in sorted(parts, key=lambda part: (part.movement.time_us, part.movement.seq)):
            by = part.movement
            if part.is_out:
                self.reversible.setdefault(by.seq, Counter()).update(part.left)
                if by.kind == "sale":
                    self._sell(by, part.units)
            elif by.reference != reference:
                self.elsewhere += by_sku(part.left)
            elif by.is_amendment:
                self.amended += part.left
            elif part.left:
                self.back += by_sku(part.left)
                self.cancelled.update(part.left if by.kind == "cancellation" else ())
                self.returned_by.append(by)

    def take(self, sku: str, location: str | None, wanted: int) -> Iterator[tuple[int, Key, int]]:
        """Use up reversible units, the latest first, and yield them as (seq, level, quantity)."""
        for seq, units in reversed(self.reversible.items()):
            for key in sorted([at for at in units if at == (sku, location or at[1])]):
                if share := min(wanted, units[key]):
                    units[key] -= share
                    wanted -= share
                    yield seq, key, share

    def _sell(self, sale: Movement, units: Counter[Key]) -> None:
        self.sales.setdefault(sale.seq, Counter()).update(units)
        self.sold_by.append(sale)
        self.is_composed |= sale.is_amendment or sale.is_parcel or units != -sale.deltas
        if sale.is_amendment and (reinstated := units & self.cancelled):
            self.cancelled -= reinstated
            self.back -= by_sku(reinstated)
            self.amended += reinstated


def after_undo(sale: Part, others: Sequence[Part]) -> None:
    """Remove the items that an undo has taken back from a sale, along with their returns."""
    back = [part for part in others if not part.is_out]
    out = by_sku(sale.units - sum([part.left for part in back], Counter[Key]()))
    undone = {sku for part in back if part.movement.kind == "undo" for sku, _ in part.left}
    # The undo found nothing left of the items that the import had taken back itself.
    own = [part for part in back if part.movement.import_id == sale.movement.import_id]
    parts = back if undone and not out else own
    undone |= {sku for part in parts for sku, _ in part.left if not out[sku]}
    for part in back:
        void = Counter({key: units for key, units in part.left.items() if key[0] in undone})
        sale.units, part.left = sale.units - void, part.left - void


def by_sku(units: Mapping[Key, int]) -> Counter[str]:
    total: Counter[str] = Counter()
    for (sku, _), each in units.items():
        total[sku] += each
    return total
