"""`undo` against a twin inventory that has had only the real commands.

Set DISTINV_UNDO_SEEDS=0:2000 to run more histories, and pass `-s` to see the totals.
"""

import os
from collections import Counter
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import cache
from random import Random

import pytest
from support.overwrites import overwrite_call
from support.sweeps import sweep
from support.undoing import archive_all, run_undo

from distinv import InsufficientStock, InventoryStore, Refused, calls
from distinv.inventory.protocol.kinds import Kind
from distinv.undoing.selection import Selection

SKUS = [f"SKU-{number}" for number in range(8)]
NEW_SKUS = ["NEW-1", "NEW-2"]
PLACES = ["main", "back"]
STEPS = 30
CASES = 30
SEEDS_PER_CASE = 10


class Twins:
    """Each method that is named after a step returns a function, which books it in a store."""

    def __init__(self, seed):
        self.random = Random(seed)
        self.now = datetime(2027, 1, 1, tzinfo=UTC)
        self.shop = InventoryStore(clock=self._clock)
        self.twin = InventoryStore(clock=self._clock)
        self.mistakes = set()
        self.sales = []
        """The real sales: their SKU, and their seq in each store."""
        self.orders = {}
        """The real open reservations, which only the shop has."""
        self.spoiled_orders = set()
        self.incomparable = set()
        for store in self.shop, self.twin:
            store.put_location("back")
            for sku in SKUS:
                store.put_item(sku, name=sku.lower(), barcodes=[f"code {sku}"])
                store.set_reorder_point(sku, 5)
            store.receive(dict.fromkeys(SKUS[:-1], 12))

    def _clock(self):
        return int(self.now.timestamp() * 1_000_000)

    def sku(self):
        return self.random.choice(SKUS + NEW_SKUS[:1])

    def lines(self, most=9):
        return {self.sku(): self.random.randint(1, most) for _ in range(self.random.randint(1, 2))}

    def where_and_when(self):
        options = {"location": self.random.choice([*PLACES, "main"])}
        if self.random.random() < 0.2:
            minutes = self.random.randrange(15, 400, 30)
            options["occurred_at"] = self.now - timedelta(minutes=minutes)
        return options

    # --- steps that can be real or mistaken -----------------------------------------------------

    def receive(self):
        return calls.receive(self.lines(40), happened=True, **self.where_and_when())

    def ship(self):
        return calls.ship(self.lines(), happened=True, **self.where_and_when())

    def adjust(self):
        return calls.adjust({self.sku(): self.random.choice([-4, 3])}, happened=True)

    def transfer(self):
        source, destination = self.random.sample(PLACES, 2)
        return calls.transfer(self.lines(), source, destination, happened=True)

    def overwrite(self):
        levels = self.lines(30).items()
        return calls.execute([overwrite_call(*level) for level in levels])

    def count(self):
        quantity = self.random.randint(0, 30)
        options = self.where_and_when()
        return calls.set_on_hand(self.sku(), quantity, force=True, reason="count", **options)

    def exchange(self):
        steps = calls.receive(self.lines(), happened=True), calls.ship(self.lines(), happened=True)
        return calls.execute(steps)

    def edit(self):
        unique = str(self.now)
        fields = {"name": unique, "barcodes": [unique], "attributes": {"color": unique}}
        chosen = self.random.sample(sorted(fields.items()), self.random.randint(1, 2))
        return calls.put_item(self.random.choice(SKUS + NEW_SKUS), **dict(chosen))

    def reorder_point(self):
        return calls.set_reorder_point(self.sku(), self.random.choice([None, 1, 2, 3]))

    # --- steps that are only mistakes -----------------------------------------------------------

    def discontinue(self):
        return calls.put_item(self.sku(), discontinued=True)

    def change_unit(self):
        return calls.put_item(SKUS[-1], unit="kg", scale=3)

    def delete(self):
        sku = self.sku()
        steps = [overwrite_call(sku, 0, location=place) for place in PLACES]
        return calls.execute([*steps, calls.delete_item(sku)])

    def close_location(self):
        return calls.put_location("back", sellable=False)

    def reserve(self):
        return self.random.choice([calls.reserve, calls.backorder])(self.lines(3))

    def end_order(self):
        number = self.random.choice([*self.orders, 0])
        self.spoiled_orders.add(number)
        return self.random.choice([calls.release, calls.fulfill])(number)

    def take_back(self):
        sku, seq, _ = self.random.choice([*self.sales, ("", 0, 0)])
        if self.random.random() < 0.5:
            return calls.reverse(seq, reason="correction")
        return calls.reverse(seq, {sku: 1}, reason="returned")

    # --- the day --------------------------------------------------------------------------------

    def both(self, call):
        """Book a real step, unless the shop refuses it. Return its seq in each store."""
        seq = self.shop.execute([call]).seq
        is_edit = call.operations[0].kind == Kind.PUT_ITEM
        for sku in NEW_SKUS:
            is_needed = not is_edit and repr(sku) in repr(call.operations)
            if is_needed and not exists(self.twin, sku):  # Only a mistake has created it.
                self.twin.put_item(sku)
        try:
            return seq, self.twin.execute([call]).seq
        except InsufficientStock as error:
            # The twin cannot book a back-dated count that the sales since then exceed.
            assert call.operations[0].about.reason == "count"
            self.incomparable.update(shortage.sku for shortage in error.shortages)
            raise

    def real_step(self):
        kind = self.random.choice(["any"] * 5 + ["sale"] * 3 + ["return", "order", "stocktake"])
        if kind == "any":
            steps = [self.receive, self.ship, self.transfer, self.count, self.edit] * 3
            steps += [self.adjust, self.overwrite, self.exchange, self.reorder_point]
            self.both(self.random.choice(steps)())
        elif kind == "sale":
            sku = self.random.choice(SKUS)
            self.sales.append((sku, *self.both(calls.ship({sku: 3}, happened=True))))
        elif kind == "return" and self.sales:
            sku, *seqs = self.random.choice(self.sales)
            for store, seq in zip((self.shop, self.twin), seqs):
                store.reverse(seq, {sku: 1}, reason="returned")
        elif kind == "order":
            self.order()
        elif kind == "stocktake":
            self.stocktake([self.shop, self.twin])

    def order(self):
        unspoiled = sorted(self.orders.keys() - self.spoiled_orders)
        if unspoiled and self.random.random() < 0.5:
            self.shop.fulfill(unspoiled[0])
            self.twin.ship(self.orders.pop(unspoiled[0]), happened=True)
        else:
            lines = {self.random.choice(SKUS): 2}
            self.orders[self.shop.commit(self.shop.reserve(lines)).id] = lines

    def stocktake(self, stores):
        lines = {sku: self.random.randint(0, 20) for sku in self.random.sample(SKUS, 2)}
        for store in stores:
            number = store.open_count().id
            store.record_count(number, lines)
            store.apply_count(number)

    def mistake(self):
        steps = [self.receive, self.ship, self.adjust, self.transfer, self.overwrite, self.count]
        steps += [self.exchange, self.edit, self.reorder_point, self.discontinue, self.change_unit]
        steps += [self.delete, self.close_location, self.reserve, self.end_order, self.take_back]
        step = self.random.choice([*steps, None])
        first = self.shop.seq + 1
        try:
            if step is None:
                self.stocktake([self.shop])
            else:
                self.shop.execute([step()])
        finally:
            self.mistakes.update(range(first, self.shop.seq + 1))

    def archive(self):
        self.now += timedelta(days=8)
        self.sales.clear()
        archive_all(self.shop)

    def run(self):
        """Play a day. A quarter of the days begin with real steps that are then archived."""
        if self.random.random() < 0.25:
            self.steps(10, share_of_mistakes=0)
            self.archive()
        self.steps(STEPS, share_of_mistakes=0.25)

    def steps(self, number, share_of_mistakes):
        for _ in range(number):
            self.now += timedelta(minutes=30)
            step = self.mistake if self.random.random() < share_of_mistakes else self.real_step
            with suppress(Refused):
                step()


def exists(store, sku):
    return any(item.sku == sku for item in store.iter_items())


def state_of(store, sku):
    if not exists(store, sku):
        return None
    item = store.get_item(sku)
    levels = [store.level(sku, place) for place in PLACES]
    stock = [level.on_hand - level.shortfall for level in levels]
    fields = item.name, item.unit, item.scale, item.attributes, item.barcodes, item.discontinued
    return stock, fields, store.get_reorder_point(sku)


def check_history(seed, totals):
    twins = Twins(seed)
    twins.run()
    shop = twins.shop
    selection = Selection(frozenset(twins.mistakes or [10**6]))

    def run(*, is_listing):
        return run_undo(shop, selection, is_listing=is_listing)

    wrong_before = {sku for sku in SKUS if state_of(shop, sku) != state_of(twins.twin, sku)}
    seq = shop.seq
    listing = run(is_listing=True)
    assert shop.seq == seq
    outcome = run(is_listing=False)
    text = " ".join(leftover.reason for leftover in outcome.leftovers)
    if listing.commands == outcome.commands:  # Otherwise, the servers have refused a step.
        for listed, real in zip(listing.stock, outcome.stock, strict=True):
            assert listed.after is None or listed == real
            totals["predicted"] += listed.after is not None
            totals["levels"] += 1

    for sku in SKUS + NEW_SKUS:
        is_named = repr(sku) in text
        if not is_named and sku not in twins.incomparable:
            assert state_of(shop, sku) == state_of(twins.twin, sku), sku
        totals["wrong"] += sku in wrong_before
        totals["put right"] += sku in wrong_before and not is_named
    if "'back'" not in text:
        assert all(location.sellable for location in shop.list_locations())
    for reservation in shop.iter_reservations():
        is_open = reservation.state in ("waiting", "held", "committed")
        if is_open != (reservation.id in twins.orders):
            assert f"reservation {reservation.id} " in text

    digest = shop.digest().value
    states = [state_of(shop, sku) for sku in SKUS + NEW_SKUS]
    again = run(is_listing=False)
    assert [state_of(shop, sku) for sku in SKUS + NEW_SKUS] == states
    assert shop.digest().value == digest
    assert not any("undone" in result for _command, result in again.commands)
    shop.close()
    twins.twin.close()


@cache
def totals_of(seed):
    """Check a history once per process, and return its figures."""
    totals = Counter()
    try:
        check_history(seed, totals)
    except Exception as error:
        error.add_note(f"seed {seed}")
        raise
    return totals


@pytest.mark.parametrize("case", sweep(range(CASES), default=1))
def test_undo_gives_the_inventory_without_the_mistakes_or_names_the_item(case):
    first = case * SEEDS_PER_CASE
    seeds = os.environ.get("DISTINV_UNDO_SEEDS", f"{first}:{first + SEEDS_PER_CASE}")
    totals = sum(map(totals_of, range(*map(int, seeds.split(":")))), Counter())
    print(dict(totals))
    # Naming every item, or predicting nothing, would also pass `check_history`. Ten histories are
    # too few for a tight bound, so the next test has that.
    assert totals["put right"] > totals["wrong"] / 3
    assert totals["predicted"] > totals["levels"] * 2 / 3


@pytest.mark.slow
@pytest.mark.extended
def test_undo_puts_70_percent_of_the_wrong_items_right_over_all_seeds():
    totals = sum(map(totals_of, range(CASES * SEEDS_PER_CASE)), Counter())
    print(dict(totals))
    assert totals["put right"] / totals["wrong"] >= 0.7
