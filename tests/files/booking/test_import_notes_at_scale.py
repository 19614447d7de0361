"""The work for a delivery note must not grow with the orders that the other notes belong to."""

import sqlite3
from contextlib import closing

import pytest
from support.inventory.work_meter import counted_work

from distinv import InventoryStore, calls


def one_open_order(shop, skus, deliver):
    shop.expect(dict.fromkeys(skus, 5), reference="PO-1")


def one_order_received_by_hand(shop, skus, deliver):
    shop.expect(dict.fromkeys(skus, 5), reference="PO-1")
    shop.receive(dict.fromkeys(skus, 5), against="PO-1")


def orders_begun_by_one_import(shop, skus, deliver):
    for sku in skus:
        shop.expect({sku: 5}, reference=f"PO-{sku}")
    deliver("FIRST", 1)


def lines_of_python(path, prepare, notes):
    """Return the work of importing a file that has one note for each ordered item."""
    skus = [f"S{number}" for number in range(notes)]

    def deliver(prefix, units):
        rows = [f"{prefix}-{sku},{sku},{units}" for sku in skus]
        path.write_text("\n".join(["delivery note,sku,quantity", *rows]))
        report = shop.import_file(path, kind="receive", against="auto", repeated_file="book")
        assert report.applied == notes

    with InventoryStore() as shop, closing(sqlite3.connect(":memory:")) as unused:
        shop.execute([calls.put_item(sku) for sku in skus])
        prepare(shop, skus, deliver)
        with counted_work(unused) as work:
            deliver("DN", 3)
    return work["lines"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "prepare", [one_open_order, one_order_received_by_hand, orders_begun_by_one_import]
)
def test_work_of_importing_notes_is_linear(tmp_path, prepare):
    path = tmp_path / "notes.csv"
    lines_of_python(path, prepare, 2)  # The first import fills caches.
    few, more, most = [lines_of_python(path, prepare, notes) for notes in (30, 80, 130)]
    assert most - more < 1.05 * (more - few)
