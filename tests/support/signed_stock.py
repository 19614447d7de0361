"""A model of one level, whose stock is a number that can be negative.

The stock is the level's events, added up in the order of time. The model has no ledger, and neither
covers nor pays off anything: the shortfall is what the stock lacks for the reservations.
"""

from collections import Counter
from dataclasses import dataclass, field
from operator import attrgetter
from typing import NamedTuple


@dataclass(eq=False)
class Move:
    time: int
    column: str
    """The column of the stock report."""
    units: int
    entered: int = 0
    """The time of entry. A correction has that of its mistake."""


@dataclass(eq=False)
class Figure:
    """A count, or a plain `set_on_hand`."""

    time: int
    quantity: int
    is_count: bool
    entered: int = 0


@dataclass(eq=False)
class Paperwork:
    """The entry of an earlier move. A plain set in between absorbs only the corrections of moves
    that were entered before it.
    """

    time: int
    move: Move


Event = Move | Figure | Paperwork


@dataclass(eq=False)
class Order:
    id: int
    units: int
    is_waiting: bool
    deadline: int | None


class Quantities(NamedTuple):
    on_hand: int
    shortfall: int
    available: int


@dataclass
class SignedLevel:
    events: list[Event] = field(default_factory=list)
    orders: list[Order] = field(default_factory=list)

    def changed(self, added=(), removed=()) -> SignedLevel:
        kept = [event for event in self.events if event not in removed]
        return SignedLevel(sorted([*kept, *added], key=attrgetter("time")), list(self.orders))

    def columns(self, until: int | None = None) -> Counter[str]:
        """Return the changes up to a time by their column. Their total is the stock."""
        sums: Counter[str] = Counter()
        for event in self.events:
            if until is not None and event.time > until:
                break
            if isinstance(event, Move):
                sums[event.column] += event.units
            elif isinstance(event, Figure):
                column = "count_difference" if event.is_count else "adjusted"
                sums[column] += event.quantity - sums.total()
            elif self._passes_plain_set(event):
                sums["adjusted"] += event.move.units
        return sums

    def has_absorbed(self, since: int) -> bool:
        """Return whether a plain set absorbs a correction that was entered after a time."""
        later = [each for each in self.events if isinstance(each, Paperwork) and each.time > since]
        return any(map(self._is_absorbed, later))

    def _is_absorbed(self, paperwork: Paperwork) -> bool:
        since_entry = self.figures_after(paperwork.move.entered)
        return any(not each.is_count and each.time < paperwork.time for each in since_entry)

    def _passes_plain_set(self, paperwork: Paperwork) -> bool:
        if self._is_absorbed(paperwork):
            return False
        later = self.figures_after(paperwork.move.time)
        between = [figure for figure in later if figure.time < paperwork.time]
        if not between or between[-1].is_count:
            return False
        return not any(figure.is_count and figure.entered < paperwork.time for figure in between)

    def figures_after(self, time: int) -> list[Figure]:
        return [event for event in self.events if event.time > time and isinstance(event, Figure)]

    def is_set_after(self, time: int) -> bool:
        return any(not figure.is_count for figure in self.figures_after(time))

    @property
    def stock(self) -> int:
        return self.columns().total()

    @property
    def held(self) -> int:
        return sum(order.units for order in self.orders if not order.is_waiting)

    @property
    def waiting(self) -> int:
        return sum(order.units for order in self.orders if order.is_waiting)

    @property
    def shortfall(self) -> int:
        return max(0, self.held - self.stock)

    def quantities(self) -> Quantities:
        stock = self.stock
        on_hand = max(stock, self.held)
        return Quantities(on_hand, on_hand - stock, max(0, stock - self.held - self.waiting))
