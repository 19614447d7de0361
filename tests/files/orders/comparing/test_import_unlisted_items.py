"""The lines of SKUs that are not items can be left out of their orders."""

from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest
from support.files.order_imports import PLAIN, STATUS, WEEKS_US, OrderImportStore, counts
from support.inventory.archiving import archive_up_to

from distinv import Layout
from distinv.errors import InvalidRequest
from distinv.model import datetime_of

pytestmark = pytest.mark.usefixtures("paid_at_till")

NO_BAGS = {"unlisted_items": ["BAG"]}


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[OrderImportStore]:
    with OrderImportStore(tmp_path) as store:
        yield store


def list_item(shop: OrderImportStore, sku: str = "BAG") -> None:
    shop.put_item(sku)
    shop.receive({sku: 10})


def test_answer_leaves_out_and_lists_the_unlisted_items(shop):
    rows = "1,A,2 1,BAG,1 2,NUTS,0.5 2,B,1 3,BAG,1 4,BAG, 4,C,1"
    report = shop.load(PLAIN, rows, on_error="skip")
    assert shop.sold() == [0, 0, 0]
    assert "'BAG', 'NUTS'" in report.questions[-1].text
    report = shop.load(PLAIN, rows, **report.questions[-1].answers[0].options)
    assert counts(report) == (3, 0, 4)
    assert "'BAG', 'NUTS'" in report.notes[-1]
    assert shop.sold() == [2, 1, 1]


def test_saved_unlisted_items_match_exactly_and_grow(shop):
    layout = Layout.from_toml(shop.load(PLAIN, "1,A,1 1,BAG,1", **NO_BAGS).layout.to_toml())
    report = shop.load(PLAIN, "2,A,1 2,bag,1 3,B,1 3,BAG,1", layout=layout, on_error="skip")
    assert shop.sold() == [1, 1, 0]
    assert report.questions[0].answers[0].options == {"unlisted_items": ["BAG", "bag"]}


@pytest.mark.parametrize("options", [NO_BAGS, {}, {"changed_orders": "update"}])
def test_order_stays_without_an_unlisted_item_once_it_is_listed(shop, options):
    rows = "1,A,2 1,BAG,1 1-R,A,-1 1-R,BAG,-1"
    shop.load(PLAIN, rows, **NO_BAGS)
    list_item(shop)
    assert counts(shop.load(PLAIN, f"{rows} 2,A,1 2,BAG,3", **options)) == (2, 2, 2)
    assert (shop.sold()[0], shop.level("BAG").on_hand) == (2, 7)


def test_unlisted_sku_may_look_like_a_part_of_a_note(shop):
    rows = '1,A,2 1,"Bag_(5%2C),_x;_import_y",1'
    sku = "Bag (5%2C), x; import y"
    shop.load(PLAIN, rows, unlisted_items=[sku])
    list_item(shop, sku)
    assert counts(shop.load(PLAIN, rows)) == (0, 1, 1)


def test_order_that_gains_a_formerly_unlisted_item_has_changed(shop):
    list_item(shop)
    shop.load(f"{PLAIN},note", "1,A,2,(unlisted_items:_BAG)", **NO_BAGS)
    assert shop.load(PLAIN, "1,A,2 1,BAG,1", **NO_BAGS).questions[0].kind == "changed_order"


def test_sale_of_another_program_stays_without_an_unlisted_item(shop):
    shop.ship({"A": 2}, reference="1")
    list_item(shop)
    assert counts(shop.load(PLAIN, "1,A,2 1,BAG,1", **NO_BAGS)) == (0, 1, 1)


def test_order_that_has_only_unlisted_items_left_has_changed(shop):
    shop.load(PLAIN, "1,A,2 1,BAG,1", **NO_BAGS)
    assert shop.load(PLAIN, "1,BAG,1", **NO_BAGS).questions[0].kind == "changed_order"
    shop.load(PLAIN, "1,BAG,1", changed_orders="update", **NO_BAGS)
    assert shop.sold() == [0, 0, 0]


@pytest.mark.parametrize("status", ["cancelled", "returned"])
def test_unlisted_item_does_not_come_back_with_its_order(shop, status):
    shop.load(STATUS, "1,BAG,1,paid 1,A,2,", **NO_BAGS)
    list_item(shop)
    assert not shop.load(STATUS, f"1,BAG,1,{status} 1,A,2,{status}").errors
    assert (shop.sold()[0], shop.level("BAG").on_hand) == (0, 10)


def test_undone_order_is_booked_again_with_its_formerly_unlisted_item(shop):
    shop.undo_import(shop.load(PLAIN, "1,A,2 1,BAG,1", **NO_BAGS).import_id)
    list_item(shop)
    assert counts(shop.load(PLAIN, "1,A,2 1,BAG,1", **NO_BAGS)) == (2, 0, 0)


def test_unlisted_line_still_dates_its_order(shop):
    shop.now.now_us += WEEKS_US
    shop.set_on_hand("A", 100, reason="count", force=True)
    time = datetime_of(shop.now.now_us) - timedelta(days=3)
    file = f"{PLAIN},Date", f"1,BAG,1,{time:%Y-%m-%d_%H:%M} 1,A,2,"
    assert counts(shop.load(*file, **NO_BAGS)) == (1, 0, 1)
    assert counts(shop.load(*file, times={"Date": "use"}, **NO_BAGS)) == (0, 1, 1)
    assert shop.sold() == [0, 0, 0]


def test_unlisted_items_must_be_a_list(shop):
    with pytest.raises(InvalidRequest, match="list of SKUs"):
        shop.load(PLAIN, "1,A,1", unlisted_items="BAG")


@pytest.mark.parametrize("options", [NO_BAGS, {}])
def test_order_of_only_unlisted_items_is_not_sold_later(shop, options):
    shop.load(PLAIN, "1,BAG,3", **NO_BAGS)
    list_item(shop)
    assert not shop.load(PLAIN, "1,BAG,3 2,BAG,1", **options).questions
    assert shop.level("BAG").on_hand == 9


def test_order_of_only_unlisted_items_is_recorded_once_and_not_as_cancelled(shop):
    shop.load(PLAIN, "1,BAG,3", **NO_BAGS)
    shop.load(PLAIN, "1,BAG,3 2,B,1", **NO_BAGS)
    assert len(list(shop.ledger(reference="1"))) == 1
    shop.load(PLAIN, "1,BAG,3 1,A,2", **NO_BAGS)
    assert shop.sold() == [2, 1, 0]


@pytest.mark.parametrize("rows", ["1,BAG,3", "1,BAG,3 2,A,1"])
def test_undone_order_of_only_unlisted_items_is_sold(shop, rows):
    shop.undo_import(shop.load(PLAIN, rows, **NO_BAGS).import_id)
    list_item(shop)
    shop.load(PLAIN, rows)
    assert shop.level("BAG").on_hand == 7


def test_reused_number_of_an_order_of_only_unlisted_items_is_sold(shop):
    shop.load(f"{PLAIN},date", "1,BAG,3,2020-03-01 2,BAG,1,2020-03-01", **NO_BAGS)
    list_item(shop)
    shop.load(f"{PLAIN},date", "1,BAG,3,2020-03-20 2,BAG,1,2020-03-01")
    assert shop.level("BAG").on_hand == 7


def test_undone_order_of_only_unlisted_items_is_recorded_again(shop):
    shop.undo_import(shop.load(PLAIN, "1,BAG,3", **NO_BAGS).import_id)
    shop.load(PLAIN, "1,BAG,3", **NO_BAGS)
    list_item(shop)
    shop.load(PLAIN, "1,BAG,3")
    assert shop.level("BAG").on_hand == 10


@pytest.mark.slow
@pytest.mark.parametrize("options", [NO_BAGS, {}])
@pytest.mark.parametrize("is_archived", [False, True])
def test_orders_with_unlisted_items_are_not_sold_again_after_an_archive(shop, options, is_archived):
    rows = "1,A,2 1,BAG,1 2,BAG,3"
    before = shop.put_item("D").version
    shop.load(PLAIN, rows, **NO_BAGS)
    after = shop.put_item("E").version
    list_item(shop)
    shop.now.now_us += WEEKS_US
    archive_up_to(shop, after if is_archived else before)
    report = shop.load(PLAIN, rows, on_error="skip", **options)
    assert [question.kind for question in report.questions] == ["archived_order"] * is_archived
    assert not shop.load(PLAIN, rows, archived_orders="skip", **options).errors
    assert (shop.sold()[0], shop.level("BAG").on_hand) == (2, 10)
