"""A store commits the orders of an import in groups, and reveals none before it is durable."""

import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from support.checked_store import intercept
from support.files.reports import report_of

from distinv import InsufficientStock, InventoryStore, calls
from distinv.api.backend import WINDOW, backend_of
from distinv.api.blocking import run_now
from distinv.files.booking.orders.sending import sender

ORDERS = 250


@pytest.fixture
def store(tmp_path: Path) -> Iterator[InventoryStore]:
    (tmp_path / "live").mkdir()
    with InventoryStore(tmp_path / "live" / "store.db") as store:
        store.execute([calls.put_item("A"), calls.put_item("B")])
        store.receive({"A": ORDERS, "B": 1})
        yield store


def write_orders(folder: Path, skus: str) -> Path:
    path = folder / "orders.csv"
    rows = [f"order-{number},{sku},1\n" for number, sku in enumerate(skus)]
    path.write_text("reference,sku,quantity\n" + "".join(rows))
    return path


def sold_after_crash(store: InventoryStore) -> int:
    with TemporaryDirectory() as folder:
        shutil.copytree(Path(store.machine.path).parent, folder, dirs_exist_ok=True)
        with InventoryStore(Path(folder) / "store.db") as copy:
            return ORDERS - copy.level("A").on_hand


@pytest.mark.slow
def test_orders_share_commits_and_are_durable_when_reported(
    store: InventoryStore, tmp_path: Path
) -> None:
    durable = [200]  # The first groups are small, and checking each would take long.

    def progress(done: int, total: int) -> None:
        if done > durable[-1]:
            durable.append(sold_after_crash(store))
        assert done <= durable[-1]

    store.import_file(write_orders(tmp_path, "A" * ORDERS), kind="orders", progress=progress)
    assert durable[-1] == ORDERS
    assert len(durable) < 10


@pytest.mark.slow
@pytest.mark.parametrize("before", [0, 180, 185])
def test_rejected_order_stops_the_import_as_early_as_on_a_cluster(
    store: InventoryStore, tmp_path: Path, before: int
) -> None:
    def begin(original: Any, *arguments: Any) -> Any:
        if store.seq == seq_of_preview:
            store.ship({"B": 1})
        return original(*arguments)

    seq_of_preview = store.seq
    intercept(store, "begin_each", begin)
    report = report_of(
        store.import_file, write_orders(tmp_path, "A" * before + "B" + "A" * 60), kind="orders"
    )
    assert report.refused == 1
    earlier_groups = before - before % sender._ORDERS_AT_ONCE
    assert report.applied == sold_after_crash(store) == earlier_groups + WINDOW - 1


def buffer_sales(store: InventoryStore) -> int:
    """Begin sales until one stays uncommitted, and return their number."""
    backend = backend_of(store)
    for sold in range(1, ORDERS):
        if backend.is_buffered(run_now(backend.begin(calls.ship({"A": 1}), None))):
            return sold
    raise AssertionError("no sale was buffered")


CALLS: dict[str, Callable[[InventoryStore, Path], object]] = {
    "query": lambda store, folder: store.level("A"),
    "command": lambda store, folder: store.ship({"B": 1}),
    "resolve": lambda store, folder: store.resolve("sale"),
    "watch": lambda store, folder: next(iter(store.watch(after=0))),
    "state_digest": lambda store, folder: store.state_digest(),
    "backup": lambda store, folder: store.backup(folder / "backup.db"),
    "close": lambda store, folder: store.close(),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", CALLS)
def test_other_call_commits_the_buffered_commands(
    store: InventoryStore, tmp_path: Path, name: str
) -> None:
    sold = buffer_sales(store)
    CALLS[name](store, tmp_path)
    assert sold_after_crash(store) == sold


@pytest.mark.parametrize("name", ["query", "command"])
def test_other_caller_suspends_buffering(store: InventoryStore, tmp_path: Path, name: str) -> None:
    needed = buffer_sales(store)
    CALLS[name](store, tmp_path)
    assert buffer_sales(store) == needed > 1


def test_commands_that_are_begun_together_have_their_own_outcomes(store: InventoryStore) -> None:
    backend = backend_of(store)
    sales = [calls.ship({"A": 1}), calls.ship({"B": 2}), calls.ship({"A": 2})]
    first, short, last = run_now(backend.begin_each(sales))
    with pytest.raises(InsufficientStock):
        run_now(backend.end(short))
    assert run_now(backend.end(last)).seq == run_now(backend.end(first)).seq + 2
    assert sold_after_crash(store) == 3
