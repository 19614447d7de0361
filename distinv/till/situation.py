"""Decides, without I/O, what a till can book of a receipt now, and what the rest waits for."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from typing import Any

from attrs import frozen

from distinv.api import calls
from distinv.inventory.protocol.history import RETURNED
from distinv.till.records import Claim, Entry, Units, Wait, fingerprint, total
from distinv.till.shelf import Age, Shelf

_LINES_MAX = 500
"""The lines of one step. A whole receipt may exceed the limits of a claim or a late movement."""
_NAMED_MAX = 5

WAIT_FOR_TIME = Wait(
    "time", "The receipt will be booked when it is five minutes old, in case a count includes it."
)


@frozen
class Step:
    """A command, which the servers may accept for only some of its units."""

    build: Callable[[Units], calls.Call[Any]]
    units: Units
    adds_units: bool = True
    """Whether the command adds to the units that are booked or claimed."""


def purchase(units: Units, location: str) -> Step:
    return Step(partial(calls.purchase, location=location), units)


def claim(units: Units, location: str) -> Step:
    return Step(partial(calls.backorder, location=location), units)


def receive(units: Units, location: str) -> Step:
    return Step(partial(calls.receive, location=location, reason=RETURNED), units)


def reverse(units: Units, location: str, seq: int) -> Step:
    return Step(partial(calls.reverse, seq, location=location, reason=RETURNED), units)


def release(open_claim: Claim) -> Step:
    return Step(lambda _: calls.release(open_claim.id), Counter(open_claim.open), adds_units=False)


@frozen
class Situation:
    entry: Entry
    location: str
    time_us: int
    age: Age
    shelf: Shelf
    original: dict[int, Units] | None
    """The result of `read_original`, if the receipt is a return that needs its sale."""

    def fingerprint(self) -> str:
        """Return a value that changes with anything on which the next steps depend."""
        shelf = self.shelf
        # The servers may reject a step because of a change that is undone at once.
        has_steps = bool(self.steps())
        items: list[object] = []
        for sku, units in sorted(self.entry.missing.items()):
            level = shelf.levels.get(sku)
            if level is None:
                continue
            items.append((sku, sku in shelf.discontinued, self._is_due(sku), self._is_counted(sku)))
            if not self.entry.sale.is_return:
                items.append((min(units, shelf.free(sku)), level.version if has_steps else None))
        original = {seq: dict(units) for seq, units in (self.original or {}).items()}
        return fingerprint(shelf.is_sellable, items, original, self.entry.progress.trace)

    def steps(self) -> list[Step]:
        """Return the commands that the servers should accept now. Each outdates the others."""
        steps = self._steps_of_return() if self.entry.sale.is_return else self._steps_of_sale()
        is_doubtful = bool(self.entry.progress.doubt)
        return [step for step in steps if step.units and not (is_doubtful and step.adds_units)]

    def _steps_of_sale(self) -> Iterator[Step]:
        trace = self.entry.progress.trace
        for each in trace.claims:
            units = self._part(Counter(each.open), partial(self._arrived, each))
            yield Step(partial(calls.fulfill, each.id, reason="sold"), units, adds_units=False)
        unclaimed = self.entry.missing - trace.claimed
        yield purchase(self._part(unclaimed, self._available), self.location)
        if self.shelf.is_sellable:
            yield claim(self._part(unclaimed, self._unless_discontinued), self.location)

    def _steps_of_return(self) -> Iterator[Step]:
        due = Counter(
            {sku: units for sku, units in self.entry.missing.items() if self._is_due(sku)}
        )
        if self.original is None:
            yield receive(self._part(due, self._unless_discontinued), self.location)
            return
        movements = self.entry.progress.trace.movements
        for seq, sold in sorted(self.original.items(), reverse=True):
            left = sold - total(each.units for each in movements if (each.reverses or 0) == seq)
            if not seq:
                yield receive(self._part(due & left, self._unless_discontinued), self.location)
                continue
            units = self._part(due & left, lambda _, wanted: wanted)
            yield reverse(units, self.location, seq)
            if len(units) > 1:  # One item may be irreversible, for example after a change of unit.
                yield from (
                    reverse(Counter({sku: units[sku]}), self.location, seq) for sku in units
                )

    def _part(self, units: Units, possible: Callable[[str, int], int]) -> Units:
        known = [sku for sku in units if sku in self.shelf.levels]
        part = +Counter({sku: possible(sku, units[sku]) for sku in known})
        return Counter(dict(islice(part.items(), _LINES_MAX)))

    def _available(self, sku: str, wanted: int) -> int:
        return self._may_leave(sku, wanted, self.shelf.levels[sku].available)

    def _arrived(self, open_claim: Claim, sku: str, wanted: int) -> int:
        return self._may_leave(
            sku, wanted, wanted if open_claim.is_committed else self.shelf.free(sku)
        )

    def _may_leave(self, sku: str, wanted: int, stock: int) -> int:
        if not self._is_due(sku):
            return 0
        if self._is_counted(sku):
            return wanted
        return min(wanted, stock) if self.shelf.is_sellable else 0

    def _unless_discontinued(self, sku: str, wanted: int) -> int:
        return 0 if sku in self.shelf.discontinued else wanted

    def _is_due(self, sku: str) -> bool:
        if self.age is Age.PROMPT:
            count = self.shelf.counts.get(sku)
            return count is None or count.time_us <= self.time_us
        return self.age is Age.LATE

    def _is_counted(self, sku: str) -> bool:
        """Return whether an applied count already reflects the receipt."""
        count = self.shelf.counts.get(sku)
        return count is not None and count.applied_seq > 0 and count.time_us > self.time_us

    # --- explanations -------------------------------------------------------------------------

    def wait(self) -> Wait:
        """Explain why there is no step. `waits_for` is that of the first of several obstacles."""
        if self.shelf.is_sellable is None:
            return Wait("catalog", f"The location {self.location!r} does not exist. Create it.")
        obstacles: dict[Wait, list[str]] = {}
        for sku, units in self.entry.missing.items():
            obstacles.setdefault(self._obstacle(sku, units), []).append(sku)
        if len(obstacles) > 1:
            obstacles.pop(WAIT_FOR_TIME, None)
        if WAIT_FOR_TIME in obstacles:
            return WAIT_FOR_TIME
        reasons = [f"{_named(skus)}: {wait.reason}" for wait, skus in obstacles.items()]
        return Wait(next(iter(obstacles)).waits_for, " ".join(reasons))

    def _obstacle(self, sku: str, units: int) -> Wait:
        if sku not in self.shelf.levels:
            return Wait("catalog", "unknown item. Add it to the catalog.")
        if self.entry.sale.is_return:
            return self._obstacle_of_return(sku)
        if self._is_counted(sku):
            return WAIT_FOR_TIME
        if not self.shelf.is_sellable:
            return Wait("catalog", f"the location {self.location!r} is not sellable.")
        if not self._is_due(sku) and self.shelf.free(sku) >= units:
            return WAIT_FOR_TIME
        if sku in self.shelf.discontinued:
            return Wait("catalog", "discontinued and out of stock. Reactivate or count the item.")
        return Wait(
            "stock",
            "sold, but not in the books, or reserved for others. Enter the missing delivery, or "
            "count the stock.",
        )

    def _obstacle_of_return(self, sku: str) -> Wait:
        if self.original is not None and not any(sku in sold for sold in self.original.values()):
            return self._wait_for_sale()
        if not self._is_due(sku):
            return WAIT_FOR_TIME
        needs_receive = self.original is None or sku in self.original.get(0, ())
        if needs_receive and sku in self.shelf.discontinued:
            return Wait("catalog", "discontinued. Reactivate the item.")
        return self._wait_for_sale()

    def _wait_for_sale(self) -> Wait:
        return Wait(
            "sale",
            f"the sale {self.entry.sale.original!r} has too few booked units left to return. "
            "Unless it is still to be booked, call `book_anyway` or `dismiss`.",
        )


def _named(skus: list[str]) -> str:
    names = ", ".join(map(repr, skus[:_NAMED_MAX]))
    others = len(skus) - _NAMED_MAX
    return f"{names} and {others} more" if others > 0 else names
