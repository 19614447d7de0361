"""Random commands on a tiny catalog, for tests that compare two views of the same history."""

from collections.abc import Callable
from random import Random
from typing import Any

from distinv import Line, calls
from distinv.api.calls import Call, together
from distinv.model import datetime_of
from support.overwrites import overwrite_call

SKUS, LOCATIONS = ("A", "B", "C"), ("main", "back")
OPENING = calls.execute(
    [
        calls.put_location("back", sellable=True),
        *map(calls.put_item, SKUS),
        calls.receive([Line(sku, 6, location) for sku in SKUS[:2] for location in LOCATIONS]),
    ]
)


class RandomCommands:
    """Draws commands that refer to recent seqs and ids. Many of them are rejected."""

    def __init__(self, seed: int, protocol: int) -> None:
        self.random, self.protocol = Random(seed), protocol
        self.reservations = self.counts = 0
        """The highest ids so far. The caller updates them with `saw`."""

    def saw(self, receipt: Any) -> None:
        """Note the ids in the raw outcome of an accepted command."""
        self.reservations = max([self.reservations, *[row.id for row in receipt.reservations]])
        self.counts = max([self.counts, *[row.id for row in receipt.counts]])

    def draw(self, seq: int, now_us: int) -> Call[Any]:
        """Return one command, whose result is its raw outcome."""
        parts = [self._one(seq, now_us) for _ in range(self.random.choice([1, 1, 1, 1, 2, 4]))]
        key = self.random.choice([None, None, f"key-{seq}", f"key-{seq - 1}"])
        return together(calls.execute(parts).operations, key)

    def _one(self, seq: int, now_us: int) -> Call[Any]:
        pick, number = self.random.choice, self.random.randint
        sku, (here, there) = pick(SKUS), self.random.sample(LOCATIONS, 2)
        lines = {each: number(1, 3) for each in (sku, pick([sku, sku, *SKUS]))}
        order = max(1, self.reservations - pick([0, 0, 0, 1, 2, 4]))
        count = max(1, self.counts - pick([0, 0, 1, 2]))
        earlier = max(1, seq - number(0, 12))
        about: dict[str, Any] = {
            "occurred_at": pick([None, datetime_of(now_us - number(0, 7_200) * 1_000_000)]),
            "reference": pick([None, "order"]),
            "reason": pick([None, None, "count", "returned"]),
        }
        at = about | {"location": here}
        builders: list[Callable[[], Call[Any]]] = [
            *[lambda: calls.receive(lines, **at)] * 2,
            lambda: calls.purchase(lines, **at),
            lambda: calls.adjust(sku, pick([-2, 1]), **at),
            lambda: calls.transfer(lines, here, there, **about),
            lambda: overwrite_call(sku, number(0, 6), **at),
            lambda: calls.set_on_hand(sku, 0, if_on_hand=number(0, 3), **at),
            lambda: calls.reverse(earlier, **about),
            lambda: calls.reserve(lines, ttl=pick([600, 6_000]), **at),
            lambda: pick([calls.commit, calls.extend])(order, **about),
            *[lambda: pick([calls.fulfill, calls.release])(order, **about)] * 2,
            lambda: calls.open_count(**at | {"occurred_at": None}),
            *[lambda: calls.record_count(count, lines, **about)] * 2,
            lambda: calls.apply_count(count, on_shortage=pick(["reject", "release_held"])),
            lambda: pick([calls.discard_count(count), calls.delete_location("back")]),
            lambda: pick([calls.delete_item(sku), calls.put_item(sku, attributes={"ean": "1"})]),
            lambda: calls.put_location("back", sellable=pick([True, True, False])),
            lambda: calls.set_reorder_point(sku, reorder_point=pick([None, 0, 4])),
        ]
        if self.protocol >= 3:
            choice: dict[str, Any] = {"locations": [here, there], "keep": number(0, 1)}
            where = pick([{}, {}, {"location": here}, {"restock": False}])
            builders += [
                lambda: calls.ship(lines, late=pick(["auto", "apply"]), **choice, **about),
                lambda: calls.reserve(lines, commit=pick([True, False]), **choice, **about),
                *[lambda: calls.backorder(lines, at_most=pick([None, 6]), **at)] * 2,
                *[lambda: calls.amend(order, lines, location=pick([None, None, here]))] * 2,
                *[lambda: pick([calls.fulfill, calls.release])(order, {sku: 1}, **about)] * 4,
                *[lambda: calls.reverse(earlier, {sku: 1}, **where, **about)] * 3,
                lambda: calls.record_count(count, lines, add=True),
                lambda: calls.remove_from_count(count, [sku]),
                lambda: calls.apply_count(count, if_version=earlier),
                lambda: calls.put_item(sku, barcodes=pick([[], ["1"], ["1", "2"]])),
            ]
        if self.protocol >= 8:
            builders += [
                *[lambda: calls.purchase(lines, happened=True, **at)] * 3,
                *[lambda: calls.receive(lines, happened=True, **at)] * 2,
                lambda: calls.fulfill(order, happened=True, **about),
                lambda: calls.reverse(earlier, happened=True, **about),
                lambda: calls.execute(
                    [
                        calls.reserve(lines, ttl=600, **at),
                        calls.purchase({sku: 4}, happened=True, **at),
                    ]
                ),
            ]
        if self.protocol >= 9:
            builders += [
                lambda: calls.adjust(sku, pick([-4, 1]), happened=True, **at),
                lambda: calls.transfer(lines, here, there, happened=True, **about),
            ]
        return pick(builders)()
