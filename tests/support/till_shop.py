"""A shop for the tests of `Till`: a store with a manual clock, behind an unreliable connection."""

import shutil

from msgspec.structs import replace

from distinv import InventoryStore, OutcomeUnknown, Unavailable
from distinv.api.backend import Backend, backend_of
from distinv.api.blocking import run_now
from distinv.errors import DistinvError, Refused
from distinv.inventory.protocol.query_results import History
from distinv.methods.blocking_methods import BlockingInventory
from distinv.model import datetime_of
from distinv.sync import Till
from support.inventory.archiving import archive_up_to, last_command

MINUTE = 60
HOUR = 60 * MINUTE
DAY = 24 * HOUR


class Killed(BaseException):
    """The till's process ends here."""


class Connection(Backend):
    """The way from a till to the store. `fault` returns what happens to the next request."""

    resolve = next_history = None

    def __init__(self, shop):
        self.shop = shop
        self.is_up = True
        self.fault = lambda is_command: None
        self.requests = 0

    def fail_next_command(self, fault):
        faults = iter([fault])
        self.fault = lambda is_command: next(faults, None) if is_command else None

    async def query(self, prepared):
        self._begin(is_command=False)
        result = await backend_of(self.shop.store).query(prepared)
        return (
            replace(result, cluster=self.shop.cluster_id) if isinstance(result, History) else result
        )

    async def send(self, call, timeout):
        fault = self._begin(is_command=True)
        if fault is None:
            return await backend_of(self.shop.store).send(call, timeout)
        if fault.startswith("delayed"):
            self.shop.delayed.append(call)
        else:
            self.shop.apply(call)
        raise Killed if fault.endswith("killed") else OutcomeUnknown("No response.")

    async def begin(self, call, timeout):
        """Report a failure only in `end`, so that the rest of the window is still sent."""
        try:
            return await self.send(call, timeout)
        except DistinvError as error:
            return error

    async def end(self, begun):
        if isinstance(begun, DistinvError):
            raise begun
        return begun

    def set_bookmark(self, name, seq):
        backend_of(self.shop.store).set_bookmark(name, seq)

    def bookmark(self, name):
        return None if self.shop.cluster_id else backend_of(self.shop.store).bookmark(name)

    def _begin(self, *, is_command):
        if not self.is_up:
            raise Unavailable("The network is down.")
        self.requests += 1
        fault = self.fault(is_command)
        if fault == "killed":
            raise Killed
        return fault


class Remote(BlockingInventory):
    def __init__(self, connection):
        self._backend = connection


class Desk:
    """A till with its connection and its clock, which can be restarted."""

    def __init__(self, shop, name, *, ahead=0, location="main"):
        self.shop = shop
        self.name = name
        self.ahead = ahead
        self.location = location
        self.path = shop.folder / f"{name}.db"
        self.connection = Connection(shop)
        self.start()

    def __getattr__(self, name):
        return getattr(self.till, name)

    def start(self):
        self.till = Till(
            Remote(self.connection),
            self.name,
            journal=self.path,
            location=self.location,
            background=False,
            clock=lambda: self.shop.now_us + self.ahead * 1_000_000,
        )

    def restart(self, journal=None):
        """Restart the till, perhaps with another journal. Return a copy of the one that it had."""
        self.till.close()
        copy = self.path.read_bytes()
        if journal is not None:
            self.path.write_bytes(journal)
        self.start()
        return copy

    def waiting(self):
        return {each.number: (each.waits_for, dict(each.lines)) for each in self.unbooked()}


class TillShop:
    def __init__(self, folder):
        self.folder = folder
        self.now_us = 1_800_000_000_000_000
        self.delayed = []
        self.desks = []
        self.files = 0
        self.cluster_id = 0
        self.store = InventoryStore(clock=lambda: self.now_us)

    def close(self):
        for desk in self.desks:
            desk.close()
        self.store.close()

    def open_till(self, name="till-1", **options):
        self.desks.append(Desk(self, name, **options))
        return self.desks[-1]

    @property
    def now(self):
        return datetime_of(self.now_us)

    def wait(self, seconds):
        self.now_us += seconds * 1_000_000

    def stock(self, **units):
        for sku, quantity in units.items():
            self.store.put_item(sku)
            if quantity:
                self.store.receive({sku: quantity})

    def on_hand(self, sku="MUG"):
        return self.store.level(sku).on_hand

    def net(self, sku="MUG"):
        level = self.store.level(sku)
        return level.on_hand - level.shortfall

    def count(self, sku, units, at=None):
        self.store.set_on_hand(sku, units, reason="count", force=True, occurred_at=at)

    def apply(self, call):
        try:
            run_now(backend_of(self.store).send(call, None))
        except Refused:
            return

    def deliver_delayed(self):
        while self.delayed:
            self.apply(self.delayed.pop())

    def archive(self, seq=None):
        """Let the keys expire, and archive the commands up to `seq`, or all of them."""
        self.wait(8 * DAY)
        if record := last_command(self.store.machine, seq or self.store.seq):
            archive_up_to(self.store, record.seq)

    def new_path(self):
        self.files += 1
        return self.folder / f"store-{self.files}"

    def back_up(self):
        path = self.new_path()
        self.store.backup(path)
        return path

    def replace_store(self, backup=None):
        """Restore a backup or start a new inventory, and restart the tills."""
        self.store.close()
        self.delayed.clear()
        path = ":memory:" if backup is None else shutil.copy(backup, self.new_path())
        self.store = InventoryStore(path, clock=lambda: self.now_us)
        for desk in self.desks:
            desk.restart()
