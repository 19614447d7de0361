"""A random shop that moves its orders between all states, beside a model of its shelf.

Its calls are lost, repeated or late. Counts, returns, undone shipments, archives and restores come
in between. After each run of the reconciler, an order either has an error or agrees with the shop.
"""

import random
import shutil
from collections import Counter
from contextlib import suppress
from functools import partial

from attrs import Factory, define

from distinv import (
    InsufficientStock,
    InventoryStore,
    OrderStatus,
    OutcomeUnknown,
    Refused,
    ReservationClosed,
    UnknownReservation,
)
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from support.checkout_shop import Clock, archive, net

SKUS = ("MUG", "VASE")


@define
class Order:
    lines: Counter
    is_cancelled: bool = False
    is_preorder: bool = False
    parcels: list = Factory(list)
    before_go_live: Counter = Factory(Counter)
    are_parcels_booked: bool = False

    @property
    def shipped(self):
        return sum([contents for _, contents in self.parcels], Counter())

    @property
    def wanted(self):
        return Counter() if self.is_cancelled else self.lines - self.shipped

    def status(self):
        state = "placed" if self.wanted else "shipped"
        if self.is_cancelled:
            state = "cancelled"
        facts = {"parcels": list(self.parcels)}
        if len(self.parcels) == 1:
            facts = {"shipped": self.shipped, "occurred_at": self.parcels[0][0]}
        return OrderStatus(state, self.lines, preorder=self.is_preorder, **facts)


class RandomShop:
    def __init__(self, seed, folder, open_checkout):
        """`open_checkout(store, "web", since=...)` returns something like a blocking `Checkout`."""
        self.chance = random.Random(seed)
        self.folder = folder
        self.open_checkout = open_checkout
        self.clock = Clock()
        parcel = Counter(MUG=1)
        self.orders = {
            "done": Order(Counter(MUG=1)),
            "begun": Order(Counter(MUG=3)),
        }
        for order in self.orders.values():
            order.parcels.append((self.clock.later(), parcel))
            order.before_go_live = parcel
        self.since = self.clock.later()
        self.shelf = Counter()
        self.arrivals = []
        """The deliveries and returns since the backup, which a person enters again."""
        self.sales = {}
        """The ledger's entries with sold units, including archived ones."""
        self.late_calls = []
        self.late_commands = []
        self.is_flaky = False
        self.open_store()
        for sku in SKUS:
            self.store.put_item(sku)
        self.deliver()
        self.back_up()

    def open_store(self):
        self.store = InventoryStore(self.folder / "store", clock=self.clock)
        backend = backend_of(self.store)
        backend.send = partial(self.send, backend.send)
        self.checkout = self.open_checkout(self.store, "web", since=self.since)

    def run(self, steps):
        events = {
            self.place: 5,
            self.cancel: 2,
            self.ship: 5,
            self.deliver: 2,
            self.take_back: 1,
            self.count: 2,
            self.ship_by_mistake: 1,
            self.deliver_late: 4,
            self.interrupted_run: 2,
            self.run_on_empty_database: 1,
            self.reconcile: 2,
            self.archive: 1,
            self.back_up: 0.5,
            self.restore: 0.7,
        }
        try:
            for event in self.chance.choices(list(events), list(events.values()), k=steps):
                self.clock.later()
                event()
            self.deliver(units=100)
            assert not self.reconcile()
            assert not list(self.store.iter_reservations("waiting"))
            seq = self.store.seq
            self.reconcile()
            assert self.store.seq == seq, "a run with nothing to do sent a command"
        finally:
            self.store.close()

    # --- faults -------------------------------------------------------------------------------

    async def send(self, send, call, timeout):
        if not self.is_flaky or self.chance.random() < 0.7:
            return await send(call, timeout)
        if self.chance.random() < 0.5:
            await send(call, timeout)
        else:
            self.late_commands.append(lambda: run_now(send(call, timeout)))
        raise OutcomeUnknown

    def attempt(self, call):
        self.is_flaky = True
        try:
            call()
        except* InsufficientStock, ReservationClosed, UnknownReservation, OutcomeUnknown:
            pass
        self.is_flaky = False

    def call(self, method, *arguments, **options):
        """Make a call now, later, both or never."""
        call = partial(method, *arguments, **options)
        if self.chance.random() < 0.6:
            self.attempt(call)
        if self.chance.random() < 0.4:
            self.late_calls.append(call)

    def deliver_late(self):
        self.chance.shuffle(self.late_calls)
        self.chance.shuffle(self.late_commands)
        if self.late_commands:
            with suppress(Refused):
                self.late_commands.pop()()
        if self.late_calls:
            self.attempt(self.late_calls.pop())

    def interrupted_run(self):
        self.attempt(partial(self.checkout.reconcile, self.status_of, orders=self.orders, grace=0))

    def run_on_empty_database(self):
        self.checkout.reconcile(lambda number: OrderStatus("cancelled"), grace=0)

    # --- the shop -----------------------------------------------------------------------------

    def status_of(self, number):
        return self.orders[number].status()

    def some_units(self):
        return +Counter({sku: self.chance.randrange(4) for sku in SKUS})

    def place(self):
        """Place, edit or reopen an order."""
        number = self.chance.choice(["1", "2", "3", "begun"])
        order = self.orders.setdefault(number, Order(Counter()))
        order.lines = order.shipped + self.some_units()
        order.is_cancelled = False
        order.is_preorder = self.chance.random() < 0.5
        order.are_parcels_booked = not order.parcels
        self.call(self.checkout.reserve, number, order.lines, preorder=order.is_preorder)

    def cancel(self):
        number = self.chance.choice(list(self.orders))
        self.orders[number].is_cancelled = True
        self.call(self.checkout.cancel, number)

    def note_parcel(self):
        """Add a parcel to some order, and return its number."""
        numbers = [number for number, order in self.orders.items() if order.wanted & self.shelf]
        if not numbers:
            return None
        number = self.chance.choice(numbers)
        order = self.orders[number]
        possible = order.wanted & self.shelf
        time = self.clock.later()
        order.parcels.append((time, possible & self.some_units() or possible))
        # `ship` takes a single time, so it cannot report several parcels at once.
        if order.are_parcels_booked:
            self.call(self.checkout.ship, number, order.shipped, occurred_at=time)
        order.are_parcels_booked = False
        return number

    def ship(self):
        if number := self.note_parcel():
            _, contents = self.orders[number].parcels[-1]
            self.shelf -= contents

    def ship_by_mistake(self):
        self.deliver(units=12)  # Enough for all orders.
        if self.reconcile() or not (number := self.note_parcel()):
            return
        order = self.orders[number]
        self.checkout.ship(number, order.shipped, occurred_at=order.parcels[-1][0])
        *_, sale = self.store.iter_ledger(reference=f"checkout:web:{number}")
        for event in self.chance.sample([self.count, self.deliver_late, self.interrupted_run], 1):
            self.clock.later()
            event()
        self.clock.later()
        self.store.reverse(sale.seq, reason="correction")
        self.deliver_late()
        if self.chance.random() < 0.5:
            assert isinstance(self.reconcile(disputed=number)[number], ReservationClosed)
        order.parcels.pop()

    # --- the warehouse and the office ---------------------------------------------------------

    def deliver(self, units=0):
        lines = {sku: units or self.chance.randint(1, 3) for sku in SKUS}
        self.arrivals.append((self.clock.later(), lines))
        self.shelf.update(lines)
        self.store.receive(lines)

    def take_back(self):
        sales = [entry for entry in self.store.iter_ledger() if entry.kind == "fulfill"]
        if not sales:
            return
        sale = self.chance.choice(sales)
        time = self.clock.later()
        if any(left == sale.occurred_at for left, _ in self.order_of(sale).parcels):
            with suppress(Refused):
                self.store.reverse(sale.seq, {sale.sku: 1}, reason="returned")
                self.arrivals.append((time, {sale.sku: 1}))
                self.shelf[sale.sku] += 1

    def order_of(self, entry):
        return self.orders[entry.reference.removeprefix("checkout:web:")]

    def count(self):
        sku = self.chance.choice(SKUS)
        with suppress(Refused):  # The count may be below the committed units.
            self.store.set_on_hand(sku, self.shelf[sku], reason="count", force=True)

    def archive(self):
        if self.reconcile():
            return
        self.forget_late_calls()  # None is a month late.
        seq = self.chance.choice([None, self.chance.randint(1, self.store.seq)])
        archive(self.store, self.clock, seq)

    def forget_late_calls(self):
        self.late_calls.clear()
        self.late_commands.clear()

    def back_up(self):
        (self.folder / "backup").unlink(missing_ok=True)
        self.store.backup(self.folder / "backup")
        self.arrivals.clear()

    def restore(self):
        self.store.close()
        shutil.copy(self.folder / "backup", self.folder / "store")
        self.open_store()
        self.forget_late_calls()  # The programs are restarted.
        self.sales = {seq: each for seq, each in self.sales.items() if seq <= self.store.seq}
        for time, lines in self.arrivals:
            self.store.receive(lines, occurred_at=time)
        for order in self.orders.values():
            order.are_parcels_booked = not order.parcels

    # --- the rule -----------------------------------------------------------------------------

    def reconcile(self, disputed=None):
        """Run the reconciler without faults, check the rule, and return the errors by order."""
        errors = {}
        try:
            self.checkout.reconcile(self.status_of, orders=self.orders, grace=0)
        except ExceptionGroup as group:
            errors = {error.__notes__[-1].split()[-1][:-1]: error for error in group.exceptions}
        sold = self.sold_by_reference()
        for number, order in self.orders.items():
            reference = f"checkout:web:{number}"
            booked = order.before_go_live + sold.get(reference, Counter())
            if number == disputed:
                assert booked < order.shipped
                continue
            assert booked == order.shipped
            if number not in errors:
                order.are_parcels_booked = True
                assert self.open_units(reference) == order.wanted
            elif not isinstance(errors[number], InsufficientStock):
                raise errors[number]
        assert Counter({sku: net(self.store, sku=sku) for sku in SKUS}) == self.shelf
        return errors

    def sold_by_reference(self):
        known = set(self.sales)
        for entry in self.store.iter_ledger():
            if "sold" in entry.breakdown and entry.seq not in known:
                self.sales.setdefault(entry.seq, []).append(entry)
        sold = {}
        for entries in self.sales.values():
            for entry in entries:
                sold.setdefault(entry.reference, Counter())[entry.sku] -= entry.breakdown["sold"]
        return sold

    def open_units(self, reference):
        units = Counter()
        for reservation in self.store.iter_reservations(reference=reference):
            if reservation.state in ("committed", "waiting"):
                units.update({line.sku: line.quantity for line in reservation.lines})
        return units
