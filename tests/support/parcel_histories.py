"""A random shop with two locations and a till, beside a model of its shelves.

The shop names each parcel's location and time. Parcels leave from wherever the goods are, and they
and the delivery notes are entered late and in any order. Once all are in, books and shelf agree.
"""

import random
import shutil
from collections import Counter
from contextlib import suppress
from functools import partial
from itertools import product

from attrs import Factory, define

from distinv import (
    InsufficientStock,
    InventoryStore,
    Line,
    OrderStatus,
    OutcomeUnknown,
    Refused,
    calls,
)
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from support.checkout_shop import Clock, archive, net

SKUS = ("MUG", "VASE")
LOCATIONS = ("main", "store")
LEVELS = tuple(product(SKUS, LOCATIONS))


def units_of(lines):
    return sum([Counter({line.sku: line.quantity}) for line in lines], Counter())


@define
class Order:
    lines: list
    is_preorder: bool
    is_cancelled: bool = False
    parcels: list = Factory(list)
    """The parcels that the shop's database has, in the order of their entry."""
    packed: Counter = Factory(Counter)

    @property
    def wanted(self):
        if self.is_cancelled:
            return Counter()
        return units_of(self.lines) - units_of(line for _, lines in self.parcels for line in lines)

    def status(self):
        state = "placed" if self.wanted else "shipped"
        if self.is_cancelled:
            state = "cancelled"
        return OrderStatus(state, self.lines, parcels=list(self.parcels), preorder=self.is_preorder)


class ParcelHistory:
    def __init__(self, seed, folder, open_checkout):
        self.chance = random.Random(seed)
        self.folder = folder
        self.clock = Clock()
        self.open_checkout = partial(open_checkout, since=self.clock.later(), locations=LOCATIONS)
        self.shelf = Counter()
        self.orders = {}
        self.unreported = []
        self.paperwork = []
        self.entered_since_backup = []
        self.late_commands = []
        self.is_flaky = False
        self.open_store()
        self.store.put_location("store", sellable=True)
        for sku in SKUS:
            self.store.put_item(sku)
        self.back_up()

    def open_store(self):
        self.store = InventoryStore(self.folder / "store", clock=self.clock)
        backend = backend_of(self.store)
        backend.send = partial(self.send, backend.send)
        self.checkout = self.open_checkout(self.store, "web")

    def run(self, steps):
        events = {
            self.place: 3,
            self.cancel: 0.5,
            self.pack: 8,
            self.report_parcel: 5,
            self.undo_mistaken_parcel: 0.5,
            self.deliver: 4,
            self.sell_at_till: 2,
            self.enter_paperwork: 3,
            self.count: 4,
            self.interrupted_run: 3,
            self.apply_late_command: 2,
            self.reconcile: 3,
            self.catch_up: 1,
            self.archive: 0.4,
            self.back_up: 0.7,
            self.restore: 1,
        }
        try:
            for event in self.chance.choices(list(events), list(events.values()), k=steps):
                self.clock.later()
                event()
            self.catch_up()
        finally:
            self.store.close()

    def pop_any(self, pending):
        return pending.pop(self.chance.randrange(len(pending)))

    # --- faults -------------------------------------------------------------------------------

    async def send(self, send, call, timeout):
        if not self.is_flaky or self.chance.random() < 0.6:
            return await send(call, timeout)
        if self.chance.random() < 0.5:
            await send(call, timeout)
        else:
            self.late_commands.append(partial(send, call, timeout))
        raise OutcomeUnknown

    def apply_late_command(self):
        if self.late_commands:
            with suppress(Refused):
                run_now(self.pop_any(self.late_commands)())

    def interrupted_run(self):
        self.is_flaky = True
        self.reconcile()
        self.is_flaky = False

    # --- the shop -----------------------------------------------------------------------------

    def place(self):
        number = str(len(self.orders))
        lines = [Line(sku, self.chance.randint(1, 4)) for sku in SKUS]
        order = Order(lines, is_preorder=self.chance.random() < 0.4)
        self.orders[number] = order
        with suppress(InsufficientStock):  # A clerk enters the order anyway.
            reserved = self.checkout.reserve(number, lines, preorder=order.is_preorder)
            if not order.is_preorder:
                order.lines = reserved

    def cancel(self):
        if self.orders:
            self.chance.choice(list(self.orders.values())).is_cancelled = True

    def pack(self):
        if not self.orders:
            return
        order = self.chance.choice(list(self.orders.values())[-2:])
        lines = []
        for sku, ordered in units_of(order.lines).items():
            location = self.chance.choice(LOCATIONS)
            with_replacement = ordered + 1 - order.packed[sku]
            units = min(self.chance.randint(1, 2), with_replacement, self.shelf[sku, location])
            self.shelf[sku, location] -= units
            order.packed[sku] += units
            lines.append(Line(sku, units, location))
        self.unreported.append((order, (self.clock.later(), lines)))

    def report_parcel(self):
        if self.unreported:
            order, parcel = self.pop_any(self.unreported)
            order.parcels.append(parcel)

    def undo_mistaken_parcel(self):
        self.catch_up()
        for number, order in self.orders.items():
            if order.wanted["MUG"]:
                line = Line("MUG", 1, self.chance.choice(LOCATIONS))
                order.parcels.append((self.clock.later(), [line]))
                self.reconcile()
                *_, sale = self.store.iter_ledger(reference=f"checkout:web:{number}")
                self.store.reverse(sale.seq, reason="correction")
                order.parcels.pop()
                return

    # --- the shelves and the office -----------------------------------------------------------

    def deliver(self):
        location = self.chance.choice(LOCATIONS)
        lines = [Line(sku, self.chance.randint(1, 5), location) for sku in SKUS]
        self.shelf.update({(line.sku, location): line.quantity for line in lines})
        self.paperwork.append(calls.receive(lines, occurred_at=self.clock.later()))

    def sell_at_till(self):
        """Sell any unit on the shelf, even a reserved one, with the command that a till sends."""
        sku = self.chance.choice(SKUS)
        if self.shelf[sku, "store"]:
            self.shelf[sku, "store"] -= 1
            line = Line(sku, 1, "store")
            self.paperwork.append(
                calls.purchase(line, occurred_at=self.clock.later(), happened=True)
            )

    def enter_paperwork(self):
        if self.paperwork:
            movement = self.pop_any(self.paperwork)
            self.store.execute([movement])
            self.entered_since_backup.append(movement)

    def count(self):
        sku, location = self.chance.choice(LEVELS)
        units = self.shelf[sku, location]
        with suppress(InsufficientStock):  # The count may be below the committed units.
            self.store.set_on_hand(sku, units, location=location, reason="count", force=True)

    def archive(self):
        self.catch_up()
        self.late_commands.clear()  # None is a month late.
        archive(self.store, self.clock)

    def back_up(self):
        (self.folder / "backup").unlink(missing_ok=True)
        self.store.backup(self.folder / "backup")
        self.entered_since_backup = []

    def restore(self):
        self.store.close()
        shutil.copy(self.folder / "backup", self.folder / "store")
        self.open_store()
        self.late_commands.clear()  # The programs are restarted.
        self.paperwork += self.entered_since_backup
        self.entered_since_backup = []

    # --- the rule -----------------------------------------------------------------------------

    def reconcile(self):
        """Run the reconciler, and return the orders that it could not finish."""
        statuses = {number: order.status() for number, order in self.orders.items()}
        failed = []
        try:
            self.checkout.reconcile(statuses.get, orders=statuses, grace=0)
        except* (InsufficientStock, OutcomeUnknown) as group:
            failed = [error.__notes__[-1].split()[-1].rstrip(".") for error in group.exceptions]
        return failed

    def catch_up(self):
        """Run the reconciler once, before the missing deliveries are entered, and compare."""
        while self.unreported:
            self.report_parcel()
        failed = self.reconcile()
        while self.paperwork:
            self.enter_paperwork()
        for sku, location in LEVELS:
            assert net(self.store, location, sku) == self.shelf[sku, location]
        for number, order in self.orders.items():
            reservations = self.store.iter_reservations(reference=f"checkout:web:{number}")
            live = [row for row in reservations if row.state in ("committed", "waiting")]
            if number not in failed:
                assert units_of(line for row in live for line in row.lines) == order.wanted
