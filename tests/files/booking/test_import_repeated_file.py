"""A file without an id that was imported over 12 hours ago may be a retry or a new delivery."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from distinv import AnswerNeeded, ImportReport, InventoryStore
from distinv.files.booking.jobs import batching

DAY_US = 24 * 3_600 * 1_000_000
START_US = 1_798_804_800_000_000  # Noon on 1 January 2027.


class Shop:
    def __init__(self, store_path: Path) -> None:
        self.day = 0.0
        self.store = InventoryStore(store_path, clock=lambda: START_US + int(self.day * DAY_US))
        self.store.put_item("MUG")
        self.file = store_path.with_name("standing-order.csv")
        self.file.write_text("sku,quantity\nMUG,10\n")

    def receive(self, day: float, **options: Any) -> ImportReport:
        self.day = day
        return self.store.import_file(self.file, kind="receive", **options)


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Shop]:
    shop = Shop(tmp_path / "store")
    with shop.store:
        yield shop


@pytest.mark.parametrize("dry_run", [False, True])
def test_import_asks_about_a_file_after_twelve_hours(shop: Shop, dry_run: bool) -> None:
    shop.receive(0)
    assert shop.receive(0.49).replayed == 1
    with pytest.raises(AnswerNeeded, match="booked on 2027-01-01") as asked:
        shop.receive(0.51, dry_run=dry_run)
    assert [question.kind for question in asked.value.questions] == ["repeated_file"]
    assert shop.receive(0.51, repeated_file="skip").replayed == 1
    assert shop.store.available("MUG") == 10


@pytest.mark.slow
def test_standing_order_is_booked_monthly_and_its_retries_are_skipped(shop: Shop) -> None:
    for day in 0, 30, 70:
        assert shop.receive(day, repeated_file="book").applied == 1
        assert shop.receive(day, repeated_file="book").replayed == 1
        assert shop.receive(day + 0.4).replayed == 1
        with pytest.raises(AnswerNeeded):
            shop.receive(day + 0.6)
    assert shop.store.available("MUG") == 30


def test_list_of_items_is_applied_again_without_a_question(shop: Shop) -> None:
    shop.file.write_text("sku,name\nMUG,Blue mug\n")
    shop.store.import_file(shop.file, kind="items")
    shop.store.put_item("MUG", name="Cup")
    shop.day = 8
    assert shop.store.import_file(shop.file, kind="items").applied == 1
    assert shop.store.get_item("MUG").name == "Blue mug"


def test_import_with_its_own_id_is_skipped_at_any_time(shop: Shop) -> None:
    shop.receive(0, import_id="PO-7")
    assert shop.receive(400, import_id="PO-7").replayed == 1


@pytest.mark.slow
def test_undone_file_is_booked_again_without_a_question(shop: Shop) -> None:
    shop.store.undo_import(shop.receive(0).import_id)
    assert shop.receive(30).applied == 1
    repetition = shop.receive(60, repeated_file="book")
    shop.store.undo_import(repetition.import_id)
    assert shop.store.available("MUG") == 10
    assert shop.receive(61, repeated_file="book").applied == 1


@pytest.mark.slow
def test_undo_takes_back_all_of_an_import_that_was_resumed_after_a_month(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(batching, "BATCH_ROWS", 1)
    shop.receive(0, import_id="PO-7")
    shop.store.put_item("BOWL")
    shop.file.write_text("sku,quantity\nMUG,10\nBOWL,5\n")
    report = shop.receive(30, import_id="PO-7")
    assert (report.replayed, report.applied) == (1, 1)
    shop.store.undo_import("PO-7")
    assert [shop.store.available(sku) for sku in ("MUG", "BOWL")] == [0, 0]
