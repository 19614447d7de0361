"""The preview of a stock list with a time."""

import pytest
from support.dated_shop import DatedShop, hour
from support.files.text_imports import TextImporter
from support.inventory.archiving import archive_up_to
from support.overwrites import send_overwrite

from distinv.api.history import later_movements
from distinv.files.booking.jobs import batching


@pytest.fixture
def shop():
    with DatedShop() as shop:
        for sku in "ABC":
            shop.put_item(sku)
            shop.receive({sku: 10})
        shop.at(2)
        yield shop


@pytest.fixture
def load(shop, tmp_path):
    importer = TextImporter(shop, tmp_path / "list.csv", occurred_at=hour(1))
    return lambda *rows, **options: importer.load("set", "sku,on_hand", *rows, **options)


def changes_of(report):
    return {change.sku: (change.before, change.after) for change in report.largest_changes}


def test_preview_keeps_later_sales_and_counts_the_levels_that_it_leaves_out(shop, load):
    shop.ship({"A": 1})
    send_overwrite(shop, "B", 4)
    shop.set_on_hand("C", 4, force=True, reason="count")
    report = load("A,800", "B,1", "C,1", dry_run=True)
    assert changes_of(report) == {"A": (9, 799)}
    assert report.totals == {"main": {"each": 802}}
    assert any("leave out 2 of the levels" in note for note in report.notes)


def test_nothing_is_applied_if_a_line_is_below_its_reservations(shop, load, monkeypatch):
    monkeypatch.setattr(batching, "BATCH_ROWS", 1)
    shop.ship({"C": 1})
    shop.reserve({"C": 5})
    report = load("A,5", "B,5", "C,5")
    assert [error.line for error in report.errors] == [4]
    assert shop.level("A").on_hand == 10


def test_order_that_ships_during_the_preview_is_no_shortage(shop, load, monkeypatch):
    order = shop.reserve({"A": 5}, commit=True)
    read = later_movements.LaterMovements.load

    async def ship_and_read(self, times_us):
        shop.fulfill(order)
        await read(self, times_us)

    monkeypatch.setattr(later_movements.LaterMovements, "load", ship_and_read)
    assert load("A,6").applied == 1
    assert shop.level("A").on_hand == 1


def test_history_that_is_too_long_is_left_to_the_servers(shop, load, monkeypatch):
    monkeypatch.setattr(later_movements, "_HISTORY_LINES_MAX", 1)
    shop.receive({"A": 5})
    shop.reserve({"A": 5})
    report = load("A,1")
    assert any("leave out 1 of the levels" in note for note in report.notes)
    assert shop.level("A").on_hand == 6


def test_archived_time_leaves_out_only_its_own_line(shop, tmp_path):
    sale = shop.ship({"A": 1})
    archive_up_to(shop.at(1_000), sale.seq)
    shop.ship({"B": 1})
    rows = f"A,3,count,{hour(1).isoformat()}", f"B,3,count,{hour(999).isoformat()}"
    importer = TextImporter(shop, tmp_path / "list.csv", dry_run=True)
    report = importer.load("set", "sku,on_hand,reason,occurred_at", *rows)
    assert changes_of(report) == {"B": (9, 2)}
    assert any("leave out 1 of the levels" in note for note in report.notes)
