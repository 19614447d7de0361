"""The true state of the shop, and the figures that its books must show. It uses no distinv."""

from collections import Counter
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal

SKUS = ("MUG", "CUP", "JUG", "BOWL")
LOCATIONS = ("main", "york")
KIT = "SET"
PARTS = Counter(MUG=1, CUP=2)


def with_kit(units: Counter[str]) -> dict[str, int]:
    """Return the lines of a document that lists one kit instead of its parts, if it has them."""
    if not units >= PARTS:
        return dict(units)
    return {KIT: 1, **(units - PARTS)}


@dataclass(eq=False)
class Record:
    """A purchase order, or a shipment from `source`."""

    name: str
    location: str
    began_at: datetime
    on_the_way: Counter[str]
    """The units that have not really arrived."""
    outstanding: Counter[str]
    """The units whose arrival has not been entered."""
    source: str | None = None


@dataclass(eq=False)
class Sale:
    number: str
    location: str
    units: Counter[str]


@dataclass(eq=False)
class Goods:
    """Units that have been put on a shelf together."""

    kind: Literal["delivery", "return", "turned back"]
    """The last is the rest of a shipment that has come back to its source."""
    units: Counter[str]
    location: str
    arrived_at: datetime
    record: Record | None = None
    sale: Sale | None = None
    number: str = ""
    """The number of the delivery note, or the reference of the return."""
    is_second_pallet: bool = False
    """Whether equal goods have arrived earlier under the same number."""
    routes: list[str] = field(default_factory=list)
    """The routes that have brought the goods to the books, in their order."""
    is_entered: bool = False
    counted: set[str] = field(default_factory=set)
    """The items that have been counted since the goods arrived."""

    @property
    def is_diverted(self) -> bool:
        if self.kind != "delivery" or self.record is None:
            return False
        return self.location != self.record.location


@dataclass
class Surplus:
    sku: str
    location: str
    found_at: datetime


class Tally:
    def __init__(self) -> None:
        self.shelves = {location: Counter[str]() for location in LOCATIONS}
        self.records: list[Record] = []
        self.goods: list[Goods] = []
        self._surpluses: list[Surplus] = []

    def arrive(self, goods: Goods) -> Goods:
        self.goods.append(goods)
        self.shelves[goods.location] += goods.units
        if goods.record:
            goods.record.on_the_way -= goods.units
        return goods

    def enter(self, goods: Goods) -> None:
        if goods.record and not goods.is_entered:
            goods.record.outstanding -= goods.units
        goods.is_entered = True

    def take_out_again(self, goods: Goods) -> None:
        """Note that the only entry of a delivery has been reversed."""
        goods.is_entered = False
        goods.routes.pop()
        if goods.record:
            goods.record.outstanding += goods.units

    def count(self, sku: str, location: str, now: datetime) -> int:
        if self.shelves[location][sku] > self.in_books(location)[sku]:
            self._surpluses.append(Surplus(sku, location, now))
        for goods in self.goods:
            if goods.location == location and sku in goods.units:
                goods.counted.add(sku)
        return self.shelves[location][sku]

    def in_books(self, location: str) -> Counter[str]:
        """Return the units on the shelves, less those that nobody has entered or counted."""
        units = self.shelves[location].copy()
        for goods in self.goods:
            if goods.location == location and not goods.is_entered:
                for sku in goods.units.keys() - goods.counted:
                    units[sku] -= goods.units[sku]
        return +units

    def is_expected(self, goods: Goods) -> bool:
        """Return whether an open record of their location expects one of the goods' items."""
        records = [record for record in self.records if record.location == goods.location]
        return any(record.outstanding & goods.units for record in records)

    def has_surplus_for(self, goods: Goods) -> bool:
        """Return whether a count since their record began has found too many of their items."""
        if goods.record is None:
            return False
        for surplus in self._surpluses:
            is_of_goods = surplus.location == goods.location and surplus.sku in goods.units
            if is_of_goods and surplus.found_at > goods.record.began_at:
                return True
        return False
