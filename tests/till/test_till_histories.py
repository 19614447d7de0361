"""Random histories of two tills and a checkout, compared with a model of the shelf.

The model knows only what really moved, and when. Once the paperwork is in, the levels, the ledger
and the report by event date must equal it.

Bags are in the catalog, but are never received or counted. Gift cards are not in the catalog.
Set `DISTINV_TILL_SEEDS=1000:2000` for other seeds.
"""

import csv
import os
import random
from collections import Counter
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial

import pytest
from attrs import frozen
from support.sweeps import sweep
from support.till_shop import DAY, HOUR, MINUTE, Killed

from distinv import InsufficientStock, OrderStatus, Refused, UnknownItem
from distinv.api.backend import WINDOW
from distinv.api.till_references import is_of_till
from distinv.sync import Checkout

SKUS = ("MUG", "VASE", "NEW")
KITS = {"PAIR": Counter(MUG=1, VASE=1), "TWIN": Counter(MUG=2), "ONE": Counter(VASE=1)}
SEEDS = range(*map(int, os.environ.get("DISTINV_TILL_SEEDS", "0:300").split(":")))
PAUSES = (1, 1, 1, 3, 20, 90, 4 * MINUTE, 20 * MINUTE, 5 * HOUR)
COMMAND_FAULTS = ("killed", "applied", "applied and killed", "delayed", "delayed and killed")


@frozen
class Movement:
    reference: str
    column: str
    lines: Counter
    at: datetime


class History:
    def __init__(self, shop, seed, kits=None):
        self.shop = shop
        self.kits = kits or {}
        self.chance = random.Random(seed)
        self.began = shop.now
        self.movements = []
        self.returnable = {}
        self.orders = {}
        self.paperwork = []
        self.entered_since_backup = []
        self.archived_entries = []
        self.archived_until = None
        self.paper = {"till-1": [], "till-2": []}
        self.voids = []
        self.switched_off = set()
        self.is_flaky = True
        self.numbers = iter(range(1, 10_000))
        shop.stock(MUG=0, VASE=0, BAG=0)
        for sku, parts in self.kits.items():
            shop.store.put_item(sku, components=parts)
        for name in ("till-1", "till-2"):
            ahead = self.chance.choice([0, -10 * MINUTE, 3 * HOUR, -400 * DAY])
            shop.open_till(name, ahead=ahead).connection.fault = self.fault
        self.back_up()

    def run(self, steps=70, backlogs=0):
        events = {
            self.sell: 10,
            self.take_back: 3,
            self.sync: 6,
            self.deliver: 5,
            self.enter_paperwork: 2,
            self.count: 3,
            self.order: 1.5,
            self.finish_order: 1.5,
            self.switch_network: 2,
            self.restart: 1,
            self.change_catalog: 1.5,
            self.mistype: 2,
            self.dismiss_gift_cards: 2,
            self.take_stock: 1.5,
            self.fill_cart: 1.5,
            self.switch_off_or_on: 1,
            self.replace_till: 0.5,
            self.deliver_delayed: 1.5,
            self.roll_back_journal: 0.7,
            self.close_for_weeks: 0.3,
            self.archive: 0.5,
            self.back_up: 0.5,
            self.restore: 0.6,
        }
        schedule = self.chance.choices(list(events), list(events.values()), k=steps)
        for _ in range(backlogs):
            schedule.insert(self.chance.randrange(steps), self.catch_up)
        for event in schedule:
            self.shop.wait(self.chance.choice(PAUSES))
            event()
        self.close_books()
        self.check_books()

    # --- the shelf ----------------------------------------------------------------------------

    def moved(self, column, since=None, until=None):
        total = Counter()
        for movement in self.movements:
            is_within = (since or self.began) <= movement.at <= (until or self.shop.now)
            if movement.column == column and is_within:
                total += movement.lines
        return total

    def shelf(self, until=None):
        moved = partial(self.moved, until=until)
        return moved("received") + moved("returned") - moved("sold")

    def some_of(self, units):
        return +Counter({sku: self.chance.randint(0, min(3, most)) for sku, most in units.items()})

    def move(self, reference, column, lines):
        self.movements.append(Movement(reference, column, lines, self.shop.now))
        return self.movements[-1]

    # --- the tills ----------------------------------------------------------------------------

    def desk(self):
        running = [desk for desk in self.shop.desks if desk.name not in self.switched_off]
        return self.chance.choice(running)

    def packed(self, lines):
        """Return the same goods, some of them as kits."""
        for sku, parts in self.kits.items():
            while parts <= lines and self.chance.random() < 0.7:
                lines = lines - parts + Counter([sku])
        return lines

    def ring_up(self, desk, method, lines, **options):
        lines = self.packed(lines)
        number = next(self.numbers)
        self.paper[desk.name].append((method, number, lines, self.shop.now, options))
        return getattr(desk, method)(number, lines, **options)

    def mistype(self):
        """Ring up what never happened, and notice it only after some other events."""
        desk = self.desk()
        method = self.chance.choice(["sell", "sell", "take_back"])
        reference = self.ring_up(desk, method, Counter(self.chance.choices([*SKUS, "BAG"], k=20)))
        events = [partial(self.sync, desk)] * 3
        events += [self.count, self.back_up, self.restart, self.sell, self.deliver, self.restore]
        for event in self.chance.sample(events, self.chance.randint(0, 4)):
            self.shop.wait(self.chance.choice(PAUSES))
            event()
        desk.void(reference.rpartition(":")[2])
        self.voids.append(reference)

    def dismiss_gift_cards(self):
        for desk in self.shop.desks:
            for receipt in desk.unbooked():
                if receipt.lines == {"GIFT": 1}:
                    desk.dismiss(receipt.number)

    def switch_off_or_on(self):
        if self.switched_off:
            self.switched_off.clear()
            return
        desk = self.desk()
        desk.restart()
        self.switched_off.add(desk.name)
        self.shop.wait(12 * HOUR)

    def replace_till(self):
        """Lose a journal, and enter its receipts again from paper."""
        desk = self.desk()
        self.shop.deliver_delayed()
        desk.restart(b"")
        for method, number, lines, at, options in self.paper[desk.name]:
            if getattr(desk, method)(number, lines, occurred_at=at, **options) in self.voids:
                desk.void(number)

    def sell(self):
        desk = self.desk()
        if lines := self.some_of(self.shelf()):
            bags = +Counter(BAG=self.chance.randint(0, 1))
            gift_cards = +Counter(GIFT=self.chance.choice([0, 0, 0, 1]))
            reference = self.ring_up(desk, "sell", lines + bags + gift_cards)
            self.move(reference, "sold", lines + bags)
            self.returnable[reference] = Counter(lines)
            if self.chance.random() < 0.2:
                self.shop.wait(1)
                self.count()
            if self.chance.random() < 0.7:
                self.sync(desk)

    def take_back(self):
        if not self.returnable:
            return
        desk = self.desk()
        sale = self.chance.choice(list(self.returnable))
        if lines := self.some_of(self.returnable[sale]):
            self.returnable[sale] -= lines
            shown = sale if self.chance.random() < 0.8 else None
            self.move(self.ring_up(desk, "take_back", lines, sale=shown), "returned", lines)
            self.sync(desk)

    def ring_up_backlog(self, desk):
        """Fill more than a window, and return the references of the mistakes in it."""
        goods = Counter(MUG=2 * WINDOW, VASE=2 * WINDOW)
        self.enter(self.move(f"delivery-{next(self.numbers)}", "received", goods))
        mistakes = []
        for _ in range(WINDOW + self.chance.randint(5, 25)):
            self.shop.wait(1)
            lines = Counter([self.chance.choice(list(goods))])
            sales = [sale for sale, units in self.returnable.items() if lines <= units]
            kind = self.chance.choices(["sale", "gift", "return", "mistake"], [30, 1, 3, 2])[0]
            if kind == "mistake":
                mistakes.append(self.ring_up(desk, "sell", lines))
            elif kind == "return" and sales:
                sale = self.chance.choice(sales)
                self.returnable[sale] -= lines
                self.move(self.ring_up(desk, "take_back", lines, sale=sale), "returned", lines)
            else:
                sale = self.ring_up(desk, "sell", lines + Counter(GIFT=int(kind == "gift")))
                self.move(sale, "sold", lines)
                self.returnable[sale] = Counter(lines)
        return mistakes

    def catch_up(self):
        """Send a backlog, with voids, a backup and faults between the commands of a window."""
        desk = self.desk()
        mistakes = self.ring_up_backlog(desk)
        self.voids += mistakes
        events = [partial(desk.void, mistake.rpartition(":")[2]) for mistake in mistakes]
        events.append(self.back_up)
        self.chance.shuffle(events)

        def interfere(is_command):
            if is_command and events and self.chance.random() < 0.1:
                events.pop()()
            return self.fault(is_command) if is_command and self.chance.random() < 0.1 else None

        desk.connection.is_up = True
        desk.connection.fault = interfere
        self.sync(desk)
        desk.connection.fault = self.fault
        for mistake in mistakes:
            desk.void(mistake.rpartition(":")[2])
        if self.chance.random() < 0.4:
            self.restore()

    def fault(self, is_command):
        if not self.is_flaky:
            return None
        if self.chance.random() < 0.05:
            self.deliver_delayed()
        if is_command and self.chance.random() < 0.25:
            return self.chance.choice(COMMAND_FAULTS)
        return "killed" if self.chance.random() < 0.01 else None

    def sync(self, desk=None):
        desk = desk or self.desk()
        try:
            desk.sync()
        except Killed:
            desk.restart()

    def sync_reliably(self):
        was_flaky = self.is_flaky
        self.is_flaky = False
        for desk in self.shop.desks:
            desk.connection.is_up = True
            desk.sync()
        self.is_flaky = was_flaky

    def deliver_delayed(self):
        self.shop.deliver_delayed()

    def switch_network(self):
        self.desk().connection.is_up = self.chance.random() < 0.6

    def restart(self):
        self.desk().restart()

    def roll_back_journal(self):
        desk = self.desk()
        copy = desk.restart()
        desk.connection.is_up = True
        self.sync(desk)
        self.chance.choice(
            [self.enter_paperwork] * 3 + [self.close_for_weeks] * 2 + [self.archive]
        )()
        desk.restart(copy)

    def close_for_weeks(self):
        self.shop.wait(HOUR)
        self.shop.deliver_delayed()  # A session, and thus a command, expires before any key does.
        self.shop.wait(self.chance.randint(8, 15) * DAY)
        self.back_up()  # The tills do not keep their receipts forever.

    # --- the web shop -------------------------------------------------------------------------

    def checkout(self):
        return Checkout(self.shop.store, "web", since=self.began)

    def order(self):
        number = str(next(self.numbers))
        if lines := self.some_of(dict.fromkeys(SKUS, 2)):
            with suppress(InsufficientStock, UnknownItem):
                self.checkout().reserve(number, self.packed(lines))
                self.orders[number] = lines

    def fill_cart(self):
        with suppress(Refused):
            self.shop.store.reserve({self.chance.choice(SKUS): 2}, ttl=30 * MINUTE)

    def finish_order(self):
        if not self.orders:
            return
        number, lines = self.orders.popitem()
        checkout = self.checkout()
        (reservation,) = self.shop.store.iter_reservations(reference=checkout.reference(number))
        assert reservation.state == "committed"
        assert {line.sku: line.quantity for line in reservation.lines} == lines
        if lines - self.shelf():  # An offline till has sold the goods.
            checkout.cancel(number)
            return
        checkout.ship(number, self.packed(lines), occurred_at=self.shop.now)
        self.entered_since_backup.append(self.move(checkout.reference(number), "sold", lines))

    # --- the office ---------------------------------------------------------------------------

    def deliver(self):
        lines = Counter({self.chance.choice(SKUS): self.chance.randint(1, 9)})
        delivery = self.move(f"delivery-{next(self.numbers)}", "received", lines)
        if self.chance.random() < 0.5:
            self.enter(delivery)
        else:
            self.paperwork.append(delivery)

    def count(self):
        sku = self.chance.choice(SKUS)
        is_on_paper = self.chance.random() < 0.3
        units = self.shelf()[sku]
        counted_at = self.shop.now
        if is_on_paper:
            self.shop.wait(1)
            self.sync()
            self.shop.wait(HOUR)
        with suppress(Refused):
            self.shop.count(sku, units, counted_at)

    def enter(self, movement):
        store = self.shop.store
        book = store.purchase if movement.column == "sold" else store.receive
        try:
            book(
                movement.lines,
                reference=movement.reference,
                reason=movement.column,
                occurred_at=movement.at,
                happened="BAG" in movement.lines,
            )
        except Refused:
            self.paperwork.append(movement)
        else:
            self.entered_since_backup.append(movement)

    def enter_paperwork(self):
        self.shop.wait(6 * MINUTE)
        paperwork = self.paperwork
        self.paperwork = []
        for movement in paperwork:
            self.enter(movement)

    def change_catalog(self):
        self.shop.store.put_item(self.chance.choice(SKUS), discontinued=self.chance.random() < 0.3)

    def take_stock(self):
        """Count what is on the shelf, and enter 0 for the rest of the list."""
        store = self.shop.store
        count = store.open_count()
        for sku, units in self.shelf().items():
            with suppress(UnknownItem):
                store.record_count(count, {sku: units})
        for level in list(store.iter_uncounted(count)):
            if level.sku != "BAG":
                store.record_count(count, {level.sku: 0})
        try:
            store.apply_count(count)
        except Refused:
            store.discard_count(count)
            return
        for level in store.iter_levels():
            if level.sku != "BAG":
                assert level.on_hand - level.shortfall == self.shelf()[level.sku]

    def entries(self):
        return [*self.archived_entries, *self.shop.store.iter_ledger()]

    def archive(self):
        self.shop.wait(HOUR)
        self.shop.deliver_delayed()
        if any(map(self.standing, self.voids)):  # Nobody can correct an archived entry.
            return
        self.archived_entries = self.entries()
        self.archived_until = self.shop.now
        self.shop.archive()

    def back_up(self):
        self.backup = self.shop.back_up(), self.archived_entries
        self.entered_since_backup = []

    def restore(self):
        path, self.archived_entries = self.backup
        self.shop.replace_store(path)
        self.orders.clear()
        self.checkout().reconcile(lambda order: OrderStatus("cancelled"), grace=0)
        self.paperwork += self.entered_since_backup
        self.entered_since_backup = []
        self.sync()
        self.sync_reliably()

    def booked(self, reference):
        units = Counter()
        for entry in self.entries():
            if entry.reference == reference and entry.kind != "already_counted":
                assert entry.occurred_at == self.movement(reference).at
                units[entry.sku] += abs(entry.delta)
        return units

    def standing(self, reference):
        """Return whether the books have uncorrected units of a receipt."""
        entries = [entry for entry in self.entries() if entry.reference == reference]
        return sum(entry.delta for entry in entries if entry.kind != "already_counted") != 0

    def movement(self, reference):
        return next(each for each in self.movements if each.reference == reference)

    def decide(self, desk, receipt):
        """Look a receipt up in the archive, as a person would."""
        assert self.archived_until is not None or "dismissed" in receipt.reason, receipt
        if receipt.is_void:
            desk.dismiss(receipt.number)
            return
        movement = self.movement(receipt.reference)
        missing = movement.lines - self.booked(receipt.reference)
        if missing == Counter(receipt.lines) - Counter(GIFT=1):
            desk.book_anyway(receipt.number)
            return
        desk.dismiss(receipt.number)
        if missing:
            self.paperwork.append(
                Movement(movement.reference, movement.column, missing, movement.at)
            )

    def close_books(self):
        self.is_flaky = False
        self.shop.wait(HOUR)
        self.shop.deliver_delayed()
        while self.orders:
            self.finish_order()
        for sku in SKUS:
            self.shop.store.put_item(sku, discontinued=False)
        self.enter(self.move("last delivery", "received", Counter(dict.fromkeys(SKUS, 1))))
        for cause in ("person", "person", "sale", "person", "sale", None):
            self.enter_paperwork()
            self.sync_reliably()
            self.sync_reliably()
            self.dismiss_gift_cards()
            for desk in self.shop.desks:
                for receipt in desk.unbooked():
                    if receipt.waits_for == cause:
                        self.decide(desk, receipt)

    def check_books(self):
        store = self.shop.store
        assert [desk.unbooked() for desk in self.shop.desks] == [[], []]
        assert not self.paperwork
        for movement in self.movements:
            if is_of_till(movement.reference):
                assert self.booked(movement.reference) == movement.lines, movement
        for level in store.levels(SKUS):
            assert level.on_hand == level.available == self.shelf()[level.sku]
            assert not level.shortfall
        assert self.shop.net("BAG") == -self.moved("sold")["BAG"]
        assert not any(map(self.standing, self.voids))
        since = (self.archived_until or self.began) + timedelta(seconds=0.5)
        ends = [each.at + timedelta(seconds=0.5) for each in self.movements if each.at > since]
        self.check_report(since, self.chance.choice(ends))
        self.check_report(since, ends[-1])

    def check_report(self, since, until):
        path = self.shop.folder / "report.csv"
        self.shop.store.export(path, what="report", since=since, until=until, dated_by="event")
        with path.open() as file:
            rows = list(csv.DictReader(file))
        expected = {
            name: self.moved(name, since, until) for name in ("received", "sold", "returned")
        }
        expected |= {"closing": self.shelf(until), "count_difference": Counter()}
        expected["closing"]["BAG"] = -self.moved("sold", until=until)["BAG"]
        for column, units in expected.items():
            assert Counter({row["sku"]: int(row[column]) for row in rows}) == units, column


@pytest.mark.parametrize("seed", sweep(SEEDS, default=20))
def test_tills_and_a_checkout_book_what_happened_on_the_shelf(shop, seed):
    History(shop, seed).run()


@pytest.mark.parametrize("seed", sweep(SEEDS, default=3))
def test_backlogs_longer_than_a_window_book_what_happened_on_the_shelf(shop, seed):
    History(shop, seed).run(steps=20, backlogs=1)


@pytest.mark.parametrize("seed", sweep(SEEDS, default=4))
def test_receipts_with_kits_book_what_happened_on_the_shelf(shop, seed):
    History(shop, seed, KITS).run()


@pytest.mark.parametrize("seed", sweep(SEEDS, default=1))
def test_backlogs_with_kits_book_what_happened_on_the_shelf(shop, seed):
    History(shop, seed, KITS).run(steps=20, backlogs=1)
