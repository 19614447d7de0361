"""Orders that one file shows as shipped, and another as unshipped."""

import pytest
from support.files.waiting_shop import PLAIN, SHOPIFY, WOO, WaitingShop, shopify, stamp, woo

pytestmark = pytest.mark.slow

UNFULFILLED = shopify("unfulfilled", "3,MUG,true,pending")
FULFILLED = shopify("fulfilled", "3,MUG,true,fulfilled", shipped=10)
LATER_ORDER = f"#2,paid,unfulfilled,,,{stamp(19)},1,CUP,true,pending"


@pytest.fixture
def shop(tmp_path):
    with WaitingShop(tmp_path) as shop:
        yield shop.at(9)


@pytest.mark.parametrize("was_reserved", [False, True])
@pytest.mark.parametrize("count_at", [14, 22])
@pytest.mark.parametrize(("more", "answers"), [([LATER_ORDER], []), ([], ["on the shelf"])])
def test_order_waits_again_after_a_voided_shipment(shop, was_reserved, count_at, more, answers):
    if was_reserved:
        shop.load(SHOPIFY, *UNFULFILLED)
    shop.at(12).load(SHOPIFY, *FULFILLED)
    if count_at == 14:
        shop.at(14).count(MUG=20)
    shop.at(20).load(SHOPIFY, *UNFULFILLED, *more, answers=answers, counted_cancellations="restock")
    assert shop.stock() == (20, 3)
    for lines in FULFILLED, [*UNFULFILLED, *more]:
        shop.at(21).load(SHOPIFY, *lines)
        assert shop.stock() == (20, 3)
    if count_at == 22:
        shop.at(22).count(MUG=20)
    for lines in [shopify("fulfilled", "3,MUG,true,fulfilled", shipped=30)] * 2:
        shop.at(40).load(SHOPIFY, *lines, *more)
        assert shop.stock() == (17, 0)
    shop.at(41).load(SHOPIFY, *UNFULFILLED, *more, answers=["is older"])
    assert shop.stock() == (17, 0)


@pytest.mark.parametrize(
    ("headings", "shipped", "unshipped"),
    [
        (WOO, woo("completed"), woo("processing")),
        (PLAIN, "1,MUG,3,shipped", "1,MUG,3,unshipped"),
        ("Order,Ship date,SKU,Quantity", f"1,{stamp(8)},MUG,3", "1,,MUG,3"),
    ],
)
def test_any_export_can_void_a_shipment(shop, headings, shipped, unshipped):
    shop.load(headings, shipped)
    shop.at(12).load(headings, unshipped, answers=["is older"], changed_orders="update")
    assert shop.stock() == (17, 0)
    shop.at(13).load(headings, unshipped, answers=["on the shelf"])
    assert shop.stock() == (20, 3)
    shop.at(15).load(headings, shipped.replace(stamp(8), stamp(14), "date" in headings))
    assert shop.stock() == (17, 0)


@pytest.mark.parametrize("was_reserved", [False, True])
@pytest.mark.parametrize(("count_at", "counted"), [(9.5, 20), (14, 20), (35, 17)])
def test_shipment_that_is_repeated_between_two_files_moves(shop, was_reserved, count_at, counted):
    if was_reserved:
        shop.load(SHOPIFY, *UNFULFILLED)
    if count_at < 12:
        shop.at(count_at).count(MUG=counted)
    shop.at(12).load(SHOPIFY, *FULFILLED)
    if count_at > 12:
        shop.at(count_at).count(MUG=counted)
    again = shopify("fulfilled", "3,MUG,true,fulfilled", shipped=30)
    shop.at(40).load(SHOPIFY, *again)
    seq = shop.seq
    for lines in FULFILLED, again:
        shop.at(41).load(SHOPIFY, *lines)
    assert (shop.seq, shop.stock()) == (seq, (17, 0))


def test_file_that_ends_before_a_waiting_order_voids_no_shipment(shop):
    shop.at(20).load(SHOPIFY, *FULFILLED, LATER_ORDER)
    shop.at(21).load(SHOPIFY, *UNFULFILLED)
    assert shop.stock() == (17, 0)


@pytest.mark.parametrize("status", ["paid", "on hold", "partially shipped"])
def test_status_that_can_follow_a_shipment_does_not_void_it(shop, status):
    shop.load(WOO, woo("shipped"))
    shop.at(20).load(WOO, woo(status), woo("shipped", number=2, ordered=19))
    assert shop.stock() == (14, 0)


def test_order_that_gains_a_line_keeps_its_shipment(shop):
    shop.load(WOO, woo("completed"))
    lines = woo("processing"), woo("processing").replace("MUG", "CUP")
    for at in 20, 21:
        later = woo("cancelled", number=at, ordered=at - 1)
        shop.at(at).load(WOO, *lines, later, changed_orders="update")
        assert (shop.stock(), shop.stock("CUP")) == ((17, 0), (20, 3))


def test_first_of_two_parcels_can_be_voided_and_that_can_be_undone(shop):
    shop.load(SHOPIFY, *shopify("partial", "3,MUG,true,fulfilled", "2,CUP,true,pending"))
    lines = shopify("unfulfilled", "3,MUG,true,pending", "2,CUP,true,pending")
    report = shop.at(20).load(SHOPIFY, *lines, LATER_ORDER)
    assert (shop.stock(), shop.stock("CUP")) == ((20, 3), (20, 3))
    shop.undo_import(report.import_id)
    assert (shop.stock(), shop.stock("CUP")) == ((17, 0), (20, 2))


def test_newer_file_does_not_void_a_shipment_by_hand(shop):
    shop.load(SHOPIFY, *UNFULFILLED)
    shop.fulfill(1)
    shop.at(20).load(SHOPIFY, *UNFULFILLED, LATER_ORDER)
    assert shop.stock() == (17, 0)
