"""A chain of 20 shops: its store, and the jobs of its back office.

`python -m benchmarks.shop.chain` runs one job, and prints its duration in seconds. Each job has a
process of its own, so that it cannot delay the till's event loop.
"""

import csv
import random
import subprocess
import sys
import time
from collections import deque
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path

from attrs import define, field

from distinv import InventoryStore, calls, sync

SHOPS = ("main", *(f"shop-{number:02}" for number in range(1, 20)))
CLOSING_SHOP = SHOPS[-1]
"""The shop that a job closes and reopens. The till does not sell there."""
LARGE_COMMAND_LINES = 5_000
DELIVERY_LINES = 500
CARTS_PER_COMMAND = 50
OPENED_AGO = timedelta(days=60)
MONTH_END_AGO = timedelta(days=45)
TRADED_AGO = timedelta(days=30)


def skus_of(levels: int) -> list[str]:
    return [f"SKU-{number:06}" for number in range(levels // len(SHOPS))]


def random_lines(rng: random.Random, skus: list[str], count: int, quantity: int) -> dict[str, int]:
    return dict.fromkeys(rng.sample(skus, min(count, len(skus))), quantity)


# --- the store --------------------------------------------------------------------------------


def build_store(path: Path, skus: list[str]) -> None:
    """Book the opening stock before the month's end, and deliveries and orders after it."""
    rng = random.Random(1)
    with InventoryStore(path, clock=_clock_behind(OPENED_AGO)) as store:
        store.execute([calls.put_location(shop) for shop in SHOPS])
        for first in range(0, len(skus), DELIVERY_LINES):
            _stock_items(store, skus[first : first + DELIVERY_LINES], rng)
    with InventoryStore(path, clock=_clock_behind(TRADED_AGO)) as store:
        _trade(store, skus, rng)


def _clock_behind(age: timedelta) -> Callable[[], int]:
    age_us = age // timedelta(microseconds=1)
    return lambda: time.time_ns() // 1_000 - age_us


def _stock_items(store: InventoryStore, skus: list[str], rng: random.Random) -> None:
    """Stock about 800 units of each item. One item in 20 is below its reorder point."""
    store.execute(
        [calls.put_item(sku, name=f"Article {sku}", barcodes=[f"B{sku}"]) for sku in skus]
    )
    for shop in SHOPS:
        store.receive({sku: rng.randint(20, 60) for sku in skus}, location=shop)
    points = {sku: 900 if rng.random() < 0.05 else 100 for sku in skus}
    store.execute([calls.set_reorder_point(sku, reorder_point=points[sku]) for sku in skus])


def _trade(store: InventoryStore, skus: list[str], rng: random.Random) -> None:
    """Book an order for every five items, with occasional deliveries and unshipped orders."""
    for number in range(len(skus) // 5):
        shop = rng.choice(SHOPS)
        if number % 25 == 0:
            store.receive(random_lines(rng, skus, DELIVERY_LINES, 6), location=shop)
        lines = random_lines(rng, skus, 3, 1)
        reference = f"order-{number}"
        if number % 5 == 0:
            store.reserve(lines, location=shop, reference=reference, commit=True)
        else:
            store.purchase(lines, location=shop, reference=reference, idempotency_key=reference)


# --- the jobs ---------------------------------------------------------------------------------


@define
class BackOffice:
    """The jobs, which run in the order of `JOBS`."""

    inventory: sync.InventoryClient
    skus: list[str]
    directory: Path
    cluster_arguments: list[str]
    """The options that connect a `distinv` command to the cluster."""
    _rng: random.Random = field(factory=random.Random)

    def idle(self) -> None:
        """Do nothing, to show the machine's noise."""
        time.sleep(3)

    def receive(self) -> None:
        self.inventory.receive(self._large_command(5), location=SHOPS[1])

    def transfer(self) -> None:
        self.inventory.transfer(self._large_command(1), SHOPS[0], SHOPS[2])

    def stocktake(self) -> None:
        count = self.inventory.open_count(location=SHOPS[3])
        self.inventory.record_count(count, self._large_command(50))
        receipt = self.inventory.apply_count(count)
        (self.directory / "stocktake.seq").write_text(str(receipt.seq))

    def undo_stocktake(self) -> None:
        self.inventory.reverse(int((self.directory / "stocktake.seq").read_text()))

    def close_shop(self) -> None:
        self.inventory.put_location(CLOSING_SHOP, sellable=False)
        self.inventory.put_location(CLOSING_SHOP, sellable=True)

    def import_delivery(self) -> None:
        path = self.directory / "delivery.csv"
        with path.open("w", newline="") as file:
            writer = csv.writer(file)
            writer.writerow(["sku", "location", "quantity"])
            writer.writerows([sku, SHOPS[5], 2] for sku in self.skus)
        self.inventory.import_file(path, kind="receive")

    def list_shop(self) -> None:
        _read_all(self.inventory.iter_levels(location=SHOPS[7]))

    def reorder_points(self) -> None:
        _read_all(self.inventory.iter_reorder_points())

    def history(self) -> None:
        for sku in self._rng.sample(self.skus, 20):
            _read_all(self.inventory.iter_ledger(sku=sku))

    def digest(self) -> None:
        self.inventory.digest()

    def doctor(self) -> None:
        self._run_command("doctor")

    def live_stock(self) -> None:
        sync.LiveStock(self.inventory).available(self.skus[0])

    def export(self) -> None:
        self.inventory.export(self.directory / "stock.csv")

    def export_month_end(self) -> None:
        self.inventory.export(self.directory / "month.csv", at=datetime.now(UTC) - MONTH_END_AGO)

    def expire_carts(self) -> None:
        """Reserve 5,000 carts that expire at the same moment, and wait until they are released."""
        expires_at = time.monotonic() + 8
        for _ in range(5_000 // CARTS_PER_COMMAND):
            ttl = max(1, expires_at - time.monotonic())
            carts = []
            for _ in range(CARTS_PER_COMMAND):
                lines = random_lines(self._rng, self.skus, 2, 1)
                carts.append(calls.reserve(lines, ttl=ttl, location=self._rng.choice(SHOPS)))
            self.inventory.execute(carts)
        while self.inventory.list_reservations("held", limit=1, newest_first=True).items:
            time.sleep(0.5)

    def backup(self) -> None:
        self._run_command("backup", str(self.directory / "chain.backup"))

    def archive(self) -> None:
        day = (datetime.now(UTC) - MONTH_END_AGO).date()
        self._run_command("archive", "--before", str(day), "--to", str(self.directory / "old"))
        time.sleep(5)  # The servers delete the history after the command has returned.

    def _large_command(self, quantity: int) -> dict[str, int]:
        return random_lines(self._rng, self.skus, LARGE_COMMAND_LINES, quantity)

    def _run_command(self, *arguments: str) -> None:
        command = [sys.executable, "-m", "distinv", *arguments, *self.cluster_arguments]
        subprocess.run(command, stdout=sys.stderr, check=True)


def _read_all(rows: Iterable[object]) -> None:
    deque(rows, maxlen=0)


JOBS: dict[str, Callable[[BackOffice], None]] = {
    "idle": BackOffice.idle,
    "receive": BackOffice.receive,
    "transfer": BackOffice.transfer,
    "stocktake": BackOffice.stocktake,
    "undo-stocktake": BackOffice.undo_stocktake,
    "close-shop": BackOffice.close_shop,
    "import": BackOffice.import_delivery,
    "list-shop": BackOffice.list_shop,
    "reorder-points": BackOffice.reorder_points,
    "history": BackOffice.history,
    "digest": BackOffice.digest,
    "doctor": BackOffice.doctor,
    "live-stock": BackOffice.live_stock,
    "export": BackOffice.export,
    "export-month-end": BackOffice.export_month_end,
    "expire-carts": BackOffice.expire_carts,
    "backup": BackOffice.backup,
    "archive": BackOffice.archive,
}


def main() -> None:
    job, levels, directory, cluster, addresses = sys.argv[1:]
    with sync.InventoryClient(cluster, servers=addresses.split(",")) as inventory:
        arguments = ["--cluster", cluster, "--servers", addresses]
        office = BackOffice(inventory, skus_of(int(levels)), Path(directory), arguments)
        began = time.perf_counter()
        JOBS[job](office)
        print(time.perf_counter() - began)


if __name__ == "__main__":
    main()
