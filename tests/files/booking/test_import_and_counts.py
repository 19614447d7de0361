"""Imports together with physical counts, backorders and barcodes."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from support.files.reports import report_of
from support.inventory.inventory_kit import DAY_US, Clock

from distinv import ImportReport, InventoryStore, Line, calls

pytestmark = pytest.mark.usefixtures("current_files")

LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)


@pytest.fixture(autouse=True)
def _in_temporary_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def load(store: InventoryStore, kind: str, rows: str, **options: Any) -> ImportReport:
    Path("file.csv").write_text(rows.replace(" ", "\n"))
    return report_of(store.import_file, "file.csv", kind=kind, **options)


@pytest.mark.slow
def test_set_import_with_a_time_is_a_physical_count(shop: InventoryStore) -> None:
    load(shop, "set", "sku,on_hand,reason A,7,count B,7,", occurred_at="now")
    receipt = shop.ship({"A": 1, "B": 1}, occurred_at=LONG_AGO)
    assert receipt.already_counted == (Line("A", -1, "main"), Line("B", -1, "main"))


@pytest.mark.slow
def test_imported_movement_is_late_if_it_has_an_earlier_time(shop: InventoryStore) -> None:
    shop.set_on_hand("A", 10, force=True, reason="count")
    load(shop, "receive", "sku,quantity,occurred_at A,5,2020-01-01T00:00Z")
    load(shop, "orders", "reference,sku,quantity,occurred_at 1,B,1,2020-01-01T00:00Z 1,A,2,")
    assert shop.level("A").on_hand == 10
    report = load(shop, "adjust", "sku,quantity,occurred_at A,5,2020-01-01")
    assert "must be a date and time" in report.errors[0].message


@pytest.mark.slow
def test_superseded_line_can_be_counted_again_by_an_import(shop: InventoryStore) -> None:
    count = shop.open_count()
    shop.record_count(count, {"A": 1, "B": 1})
    load(shop, "set", "sku,on_hand A,7")
    report = load(shop, "count", "sku,on_hand A,8 B,8", count=count, on_error="skip")
    assert [error.line for error in report.errors] == [3]
    shop.apply_count(count)
    assert [level.on_hand for level in shop.levels(["A", "B"])] == [8, 1]


@pytest.mark.parametrize(("stocktakes", "import_id"), [(3, "monday"), (4, None)])
@pytest.mark.slow
def test_set_import_fits_beside_full_stocktakes(stocktakes: int, import_id: str | None) -> None:
    skus = [f"S{number:04}" for number in range(5_000)]
    clock = Clock()
    with InventoryStore(clock=clock) as store:
        store.execute([calls.put_item(sku) for sku in skus])
        for _ in range(stocktakes):
            clock.now_us += DAY_US  # Only then may another stocktake count the same items.
            store.record_count(count := store.open_count(), dict.fromkeys(skus, 1))
        rows = " ".join(["sku,on_hand", *[f"{sku},7" for sku in skus[::10]]])
        report = load(store, "set", rows, import_id=import_id)
        assert (report.applied, report.errors) == (500, ())
        assert sum(line.superseded for line in store.get_count(count).lines) == 500
        assert len(store.undo_import(report.import_id).changes) == 500


def test_item_import_keeps_barcodes(shop: InventoryStore) -> None:
    shop.put_item("A", barcodes=["4006381333931"])
    load(shop, "items", "sku,name A,Mug")
    assert [item.name for item in shop.find_items("4006381333931")] == ["Mug"]


@pytest.mark.slow
@pytest.mark.parametrize("dry_run", [True, False])
def test_waiting_units_hinder_only_imported_orders(shop: InventoryStore, dry_run: bool) -> None:
    shop.backorder({"A": 8, "B": 9})
    report = load(shop, "orders", "reference,sku,quantity 1,A,2 2,A,1 3,B,1", dry_run=dry_run)
    assert [(error.line, error.message[-11:]) for error in report.errors] == [
        (3, "0 available"),
        (4, "0 available"),
    ]
    assert report.applied == 0
    assert load(shop, "adjust", "sku,quantity A,-10", dry_run=dry_run).errors == ()
    assert load(shop, "set", "sku,on_hand B,0", dry_run=dry_run).errors == ()
