"""Two open stocktakes of a location cannot count the same item within 24 hours."""

import pytest
from support.dated_shop import DatedShop, hour
from support.files.reports import report_of
from support.inventory.history_kit import HOUR_US, History, count
from support.inventory.inventory_kit import DAY_US

from distinv import ImportRejected, InventoryStore, Rejected, calls
from distinv.inventory.protocol.rejections import Reason
from distinv.runtime.maintenance.restore import restore
from distinv.wire.versions import Since


@pytest.fixture
def shop():
    return History(Since.ONE_OPEN_LINE)


def mugs(stocktake, units=7, **options):
    return calls.record_count(stocktake, {"MUG": units}, **options)


@pytest.mark.parametrize("add", [False, True])
def test_item_of_another_open_stocktake_is_rejected(shop, add):
    first = shop.stocktake(11)
    second = shop.open_stocktake()
    rejection = shop.attempt(calls.record_count(second, {"CUP": 1, "MUG": 7}, add=add))
    assert (rejection.reason, rejection.values) == (Reason.COUNTED_ELSEWHERE, ("MUG", first))
    shop.run(mugs(first, add=True), calls.apply_count(first), calls.apply_count(second))
    assert shop.mugs() == 18


def test_protocol_10_lets_two_stocktakes_count_an_item():
    shop = History(10)
    first, second = shop.stocktake(11), shop.stocktake(7)
    shop.run(calls.apply_count(first), calls.apply_count(second))
    assert shop.mugs() == 7


def test_rejection_names_the_other_stocktake_and_the_remedies():
    with InventoryStore() as store:
        store.put_item("MUG")
        store.record_count(store.open_count(), {"MUG": 11})
        with pytest.raises(Rejected, match=r"'MUG' .* stocktake 1\. Continue .* discard"):
            store.record_count(store.open_count(), {"MUG": 7})


def test_other_items_and_locations_can_be_counted(shop):
    shop.stocktake(11)
    shop.run(calls.record_count(shop.open_stocktake(), {"CUP": 1}))
    shop.run(mugs(shop.open_stocktake("back")))


@pytest.mark.parametrize(
    "remedy",
    [calls.discard_count(1), calls.apply_count(1), calls.remove_from_count(1, ["MUG"]), count(9)],
    ids=["discarded", "applied", "removed", "superseded"],
)
def test_line_that_is_no_longer_in_force_blocks_nothing(shop, remedy):
    shop.stocktake(11)
    second = shop.open_stocktake()
    shop.run(remedy)
    shop.run(mugs(second), calls.apply_count(second))
    assert shop.mugs() == 7


@pytest.mark.parametrize("back_dated_us", [0, 3 * DAY_US])
def test_line_blocks_for_24_hours_after_it_is_entered(shop, back_dated_us):
    first, second = shop.open_stocktake(), shop.open_stocktake()
    shop.now_us += 7 * DAY_US
    shop.run(mugs(first, 11, occurred_at=shop.moment(HOUR_US - back_dated_us)))
    assert shop.attempt(mugs(second), after_us=DAY_US - 1).reason == Reason.COUNTED_ELSEWHERE
    shop.run(mugs(second), calls.apply_count(second), after_us=1)
    assert (shop.mugs(), shop.variance(first)) == (7, None)


@pytest.mark.parametrize("is_earlier_shelf", [False, True])
def test_added_part_restarts_the_24_hours(shop, is_earlier_shelf):
    second = shop.open_stocktake()
    counted_at = shop.moment() if is_earlier_shelf else None
    first = shop.stocktake(11)
    shop.run(mugs(first, add=True, occurred_at=counted_at), after_us=2 * DAY_US)
    assert shop.rejection(mugs(second)) == Reason.COUNTED_ELSEWHERE


def test_abandoned_line_cannot_be_continued_beside_a_new_one(shop):
    abandoned = shop.stocktake(11)
    shop.now_us += DAY_US
    newer = shop.stocktake(7)
    assert shop.attempt(mugs(abandoned, add=True)).values == ("MUG", newer)


def test_abandoned_line_does_not_hide_a_recent_one(shop):
    first = shop.stocktake(11, CUP=1)
    second = shop.open_stocktake()
    shop.run(calls.record_count(first, {"CUP": 2}), after_us=2 * DAY_US)
    assert shop.attempt(calls.record_count(second, {"MUG": 1, "CUP": 1})).values == ("CUP", first)


def test_one_command_cannot_count_an_item_in_two_stocktakes(shop):
    first, second = shop.open_stocktake(), shop.open_stocktake()
    assert shop.rejection(mugs(first), mugs(second)) == Reason.COUNTED_ELSEWHERE


def test_kit_is_rejected_for_a_part_that_another_stocktake_has(shop):
    shop.run(calls.put_item("SET", components={"MUG": 2, "CUP": 1}))
    first, second = shop.open_stocktake(), shop.open_stocktake()
    shop.run(mugs(first))
    assert shop.attempt(calls.record_count(second, {"SET": 3})).values == ("MUG", first)
    shop.run(calls.record_count(first, {"SET": 3}, add=True))
    assert shop.attempt(calls.record_count(second, {"CUP": 1})).values == ("CUP", first)


def test_archived_line_is_as_old_as_its_count(shop):
    first, second = shop.open_stocktake(), shop.open_stocktake()
    entry = shop.run(mugs(first, 11))
    shop.run(shop.archiving(entry), after_us=2 * HOUR_US)
    assert shop.rejection(mugs(second)) == Reason.COUNTED_ELSEWHERE
    shop.run(mugs(second), after_us=DAY_US)


def test_lines_from_before_the_upgrade_block_each_other_until_one_is_removed():
    shop = History(10)
    first, second = shop.stocktake(11), shop.stocktake(7)
    shop.configure(Since.ONE_OPEN_LINE)
    assert shop.attempt(mugs(first, add=True)).values == ("MUG", second)
    shop.run(calls.discard_count(second), mugs(first, add=True), calls.apply_count(first))
    assert shop.mugs() == 18


@pytest.mark.slow
def test_imported_count_sheet_is_rejected_whole_and_can_be_repeated(tmp_path):
    sheet = tmp_path / "sheet.csv"
    sheet.write_text("sku,on_hand\nCUP,2\nMUG,7\n")
    with InventoryStore() as store:
        store.execute([calls.put_item("MUG"), calls.put_item("CUP")])
        first, second = store.open_count(), store.open_count()
        store.record_count(first, {"MUG": 11})
        with pytest.raises(ImportRejected, match="line 3: 'MUG' is already counted"):
            store.import_file(sheet, kind="count", count=second.id, occurred_at="now")
        assert store.get_count(second).lines == ()
        store.discard_count(first)
        store.import_file(sheet, kind="count", count=second.id, occurred_at="now")
        assert len(store.get_count(second).lines) == 2


@pytest.mark.parametrize(("hours", "lines"), [(23, [3]), (25, [])])
def test_dry_run_of_a_count_sheet_foresees_the_rejection(tmp_path, hours, lines):
    sheet = tmp_path / "sheet.csv"
    sheet.write_text("sku,on_hand\nCUP,2\nMUG,7\n")
    with DatedShop() as store:
        store.execute([calls.put_item("CUP"), calls.put_location("back")])
        store.at(12).record_count(store.open_count(), {"MUG": 11}, occurred_at=hour(1))
        store.at(12 + hours).record_count(store.open_count(location="back"), {"CUP": 1})
        options = {"kind": "count", "count": store.open_count(), "occurred_at": "now"}
        preview = report_of(store.import_file, sheet, dry_run=True, **options)
        assert [error.line for error in preview.errors] == lines
        assert preview.errors == report_of(store.import_file, sheet, **options).errors


@pytest.mark.slow
def test_line_that_a_restore_has_reopened_blocks_again(tmp_path):
    with InventoryStore(tmp_path / "backup") as store:
        store.put_item("MUG")
        first = store.open_count()
        store.record_count(first, {"MUG": 11})
        mistake = store.apply_count(first).seq
    restored = restore(tmp_path / "backup", tmp_path / "node", cluster_name="shop", until=mistake)
    with InventoryStore(restored.path) as store, pytest.raises(Rejected, match="stocktake 1"):
        store.record_count(store.open_count(), {"MUG": 7})
