"""Imported orders whose goods wait on the shelf, while staff count everything."""

import pytest
from support.dated_shop import hour
from support.files.reports import report_of
from support.files.waiting_shop import (
    ETSY,
    PLAIN,
    SHOPIFY,
    WOO,
    WaitingShop,
    shopify,
    stamp,
    woo,
)
from support.inventory.archiving import archive_up_to

from distinv import InvalidRequest, Layout, Limits, Line

pytestmark = pytest.mark.slow

GONE = "gone before the count"
COUNTED = "counted on the shelf"


@pytest.fixture
def shop(tmp_path):
    with WaitingShop(tmp_path) as shop:
        yield shop.at(9)


# --- which lines wait -------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("more", "cells", "waits"),
    [
        ("status", "processing", True),
        ("status", "wc-on-hold", True),
        ("status", "pending", True),
        ("status", "unfulfilled", True),
        ("status", "partial", True),
        ("status", "in Bearbeitung", True),
        ("status", "completed", False),
        ("status", "sold", False),
        ("status", "", False),
        ("Payment status,status", "completed,unfulfilled", True),
        ("Payment status,status", "pending,shipped", False),
        ("Order status,Line status", "shipped,pending", True),
        ("Order status,Line status", "processing,shipped", False),
        ("Date shipped", "", True),
        ("Date shipped", "0000-00-00", True),
        ("Date shipped", stamp(48), True),
        ("Date shipped", stamp(8), False),
        ("status,Date shipped", "paid,", True),
        ("status,Date shipped", f"paid,{stamp(8)}", False),
        ("status,Delivery date", f"processing,{stamp(8)}", True),
    ],
)
def test_status_or_shipping_date_decides_whether_a_line_waits(shop, more, cells, waits):
    for _ in range(2):
        shop.load(f"reference,sku,quantity,{more}", f"1,MUG,3,{cells}")
        assert shop.stock() == ((20, 3) if waits else (17, 0))


@pytest.mark.parametrize(("cell", "stock"), [("no", (20, 3)), ("yes", (17, 0))])
def test_column_of_flags_says_whether_a_line_is_shipped(shop, cell, stock):
    shop.load("reference,sku,quantity,Shipped", f"1,MUG,3,{cell}", columns={"Shipped": "status"})
    assert shop.stock() == stock


@pytest.mark.parametrize(("answer", "stock"), [("reserve", (20, 5)), ("at a till", (15, 0))])
def test_paid_alone_is_asked_about_once(shop, answer, stock):
    layout = shop.load(PLAIN, "1,MUG,3,paid", answers=[answer]).layout
    shop.load(PLAIN, "2,MUG,2,paid", layout=Layout.from_toml(layout.to_toml()))
    assert shop.stock() == stock


def test_paid_waits_beside_shipping_words(shop):
    shop.load(PLAIN, "1,MUG,3,paid", "2,MUG,1,shipped")
    shop.load(PLAIN, "1,MUG,3,paid")
    assert shop.stock() == (19, 3)


def test_unknown_statuses_can_mean_waiting_and_shipped(shop):
    statuses = {"on the bench": "waiting", "at DHL": "shipped"}
    shop.load(PLAIN, "1,MUG,3,on the bench", "2,MUG,1,at DHL", statuses=statuses)
    assert shop.stock() == (19, 3)


@pytest.mark.parametrize(("answer", "stock"), [("on the shelf", (20, 3)), ("as gone", (17, 0))])
def test_question_about_an_unknown_status_offers_to_reserve(shop, answer, stock):
    shop.at(9).load(WOO, woo("processing"))
    shop.at(10).load(WOO, woo("at the engraver"), answers=[answer])
    assert shop.stock() == stock


@pytest.mark.parametrize("status", ["En cours", "Ready for pickup", "Aguardando", "In de wacht"])
def test_status_that_a_layout_calls_sold_still_waits_if_its_words_say_so(shop, status):
    shop.at(9).load(WOO, woo(status), statuses={status: "sold"})
    assert shop.stock() == (20, 3)


def test_line_that_needs_no_shipping_leaves_when_it_is_ordered(shop):
    shop.at(10).count(MUG=17, CUP=20)
    shop.at(11).load(SHOPIFY, *shopify("unfulfilled", "3,MUG,false,pending", "2,CUP,true,pending"))
    assert (shop.stock(), shop.stock("CUP")) == ((17, 0), (20, 2))


@pytest.mark.parametrize(
    ("lines", "stock"),
    [
        (["1,MUG,3,paid", "1,MUG,3,shipped"], (17, 0)),
        (["1,MUG,3,shipped", "1,MUG,3,processing"], (17, 0)),
        (["1,MUG,3,paid", "1,MUG,1,shipped"], (19, 2)),
        (["1,MUG,1,paid", "1,MUG,2,paid", "1,MUG,1,shipped"], (19, 2)),
    ],
)
def test_shipped_wins_in_a_log(shop, lines, stock):
    shop.load(PLAIN, "1,MUG,3,processing")
    for _ in range(2):
        shop.load(PLAIN, *lines, repeated_lines="once")
        assert shop.stock() == stock


# --- shipping and releasing -------------------------------------------------------------------


def test_one_command_ships_and_releases_the_lines_of_an_order(shop):
    shop.put_item("JUG")
    report = shop.load(PLAIN, "1,MUG,3,processing", "1,CUP,2,processing", "1,JUG,1,processing")
    assert (report.applied, report.waiting_changes[0]) == (3, Line("MUG", 3, "main"))
    seq = shop.seq
    report = shop.load(PLAIN, "1,MUG,3,shipped", "1,CUP,2,processing", "1,JUG,1,cancelled")
    assert (shop.seq, report.applied, report.replayed) == (seq + 1, 2, 1)
    assert [shop.stock(sku) for sku in ("MUG", "CUP", "JUG")] == [(17, 0), (20, 2), (0, 0)]
    assert [each.reference for each in shop.list_reservations()] == ["1"]


@pytest.mark.parametrize("line", ["1,MUG,3,cancelled", "1,MUG,0,cancelled", "1,,,cancelled"])
def test_cancelled_order_is_released_and_an_older_file_asks(shop, line):
    shop.load(PLAIN, "1,MUG,3,processing")
    shop.at(10).count(MUG=20)
    shop.at(11).load(PLAIN, line, "2,CUP,1,processing")
    assert shop.stock() == (20, 0)
    shop.load(PLAIN, "1,MUG,3,processing", answers=["leave such orders"])
    assert shop.stock() == (20, 0)
    shop.load(PLAIN, "1,MUG,3,processing", answers=["change such orders"])
    assert shop.stock() == (20, 3)


def test_failed_payment_releases_the_order_until_it_is_paid(shop):
    for status, stock in ("pending", (20, 3)), ("failed", (20, 0)), ("processing", (20, 3)):
        shop.load(PLAIN, f"1,MUG,3,{status}")
        assert shop.stock() == stock


def test_older_file_does_not_reserve_a_shipped_order(shop):
    shop.load(PLAIN, "1,MUG,3,processing")
    shop.load(PLAIN, "1,MUG,3,completed", "2,MUG,1,completed")
    shop.load(PLAIN, "1,MUG,3,processing", "2,MUG,1,processing")
    assert shop.stock() == (16, 0)


def test_order_waits_without_stock_and_ships_into_a_shortfall(shop):
    shop.load(PLAIN, "1,MUG,30,processing")
    shop.at(10).count(MUG=18)
    report = shop.at(11).load(PLAIN, "1,MUG,30,completed", answers=[COUNTED])
    assert report.new_shortfalls == (Line("MUG", 12, "main"),)


def test_sale_cannot_take_the_goods_of_an_earlier_waiting_order(shop):
    path = shop.write(PLAIN, "1,MUG,18,processing", "2,MUG,3,completed")
    (error,) = report_of(shop.import_file, path, kind="orders").errors
    assert (error.line, error.code, shop.stock()) == (3, "insufficient_stock", (20, 0))


def test_last_units_of_a_discontinued_item_can_wait(shop):
    shop.put_item("MUG", discontinued=True)
    shop.load(PLAIN, "1,MUG,3,processing")
    assert shop.stock() == (20, 3)


def test_unsellable_location_rejects_a_waiting_order(shop):
    shop.put_location("quarantine", sellable=False)
    path = shop.write(f"{PLAIN},location", "1,MUG,3,processing,quarantine")
    (error,) = report_of(shop.import_file, path, kind="orders").errors
    assert error.code == "invalid_location"


def test_file_without_locations_ships_where_the_order_waits(shop):
    shop.put_location("back")
    shop.receive({"MUG": 5}, location="back")
    shop.load(f"{PLAIN},location", "1,MUG,3,processing,back")
    shop.load(PLAIN, "1,MUG,3,processing")
    shop.load(PLAIN, "1,MUG,3,completed")
    assert (shop.stock(), shop.level("MUG", "back").on_hand) == ((20, 0), 2)


def test_kit_waits_as_its_parts(shop):
    shop.put_item("SET", components={"MUG": 2, "CUP": 1})
    shop.load(PLAIN, "1,SET,2,processing")
    assert (shop.stock(), shop.stock("CUP")) == ((20, 4), (20, 2))
    shop.load(PLAIN, "1,SET,2,completed")
    assert (shop.stock(), shop.stock("CUP")) == ((16, 0), (18, 0))


def test_unlisted_item_stays_out_of_a_waiting_order(shop):
    shop.load(PLAIN, "1,MUG,3,processing", "1,BAG,1,processing", unlisted_items=["BAG"])
    shop.put_item("BAG")
    shop.load(PLAIN, "1,MUG,3,completed", "1,BAG,1,completed")
    assert (shop.stock(), shop.level("BAG").shortfall) == ((17, 0), 0)


@pytest.mark.parametrize(
    "lines", [["1,{at},MUG,3,{status},1"], ["1,{at},MUG,3,{status},", "1,{later},MUG,-1,,"]]
)
def test_units_that_are_refunded_before_shipping_no_longer_wait(shop, lines):
    def load(status, **options):
        filled = [line.format(at=stamp(8), later=stamp(11), status=status) for line in lines]
        shop.load("reference,Order date,sku,quantity,status,returned_quantity", *filled, **options)

    shop.load(WOO, woo("processing"))
    shop.at(10).count(MUG=20)
    shop.at(12)
    load("processing")
    assert shop.stock() == (20, 2)
    shop.at(13)
    load("completed", moved={"order:1": f"after {stamp(10)}"})
    assert shop.stock() == (18, 0)


def test_waiting_order_that_is_cancelled_after_shipping_is_asked_about(shop):
    shop.load(SHOPIFY, *shopify("unfulfilled", "3,MUG,true,pending"))
    lost = shopify("fulfilled", "3,MUG,true,fulfilled", shipped=10, cancelled=11)
    shop.at(12).load(SHOPIFY, *lost, answers=["not back"])
    assert shop.stock() == (17, 0)


def test_completed_and_then_cancelled_order_is_asked_about(shop):
    shop.load(PLAIN, "1,MUG,3,processing", "2,MUG,1,completed")
    shop.load(PLAIN, "1,MUG,3,completed")
    shop.load(PLAIN, "1,MUG,3,cancelled", answers=["not back"])
    shop.load(PLAIN, "2,MUG,1,cancelled", answers=["as returned"])
    assert shop.stock() == (17, 0)


# --- changed orders ---------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("line", "answer", "mugs", "cups"),
    [
        ("1,MUG,5,processing", "change such", (20, 5), (20, 0)),
        ("1,MUG,2,processing", "change such", (20, 2), (20, 0)),
        ("1,MUG,5,completed", "change such", (15, 0), (20, 0)),
        ("1,MUG,5,processing", "leave such", (20, 3), (20, 0)),
        ("1,CUP,1,processing", "change such", (20, 0), (20, 1)),
        ("1,CUP,1,processing", "add the lines", (20, 3), (20, 1)),
    ],
)
def test_waiting_order_with_other_lines_is_asked_about(shop, line, answer, mugs, cups):
    shop.load(PLAIN, "1,MUG,3,processing")
    shop.load(PLAIN, line, answers=[answer])
    assert (shop.stock(), shop.stock("CUP")) == (mugs, cups)


def test_reused_number_is_found_by_the_date_of_the_order(shop):
    shop.load(WOO, woo("processing", ordered=-30))
    (question,) = shop.questions(WOO, woo("completed"))
    assert "another date" in question.text


def test_number_without_its_zeros_is_not_reserved_twice(shop):
    shop.load(PLAIN, "0017,MUG,3,processing")
    (question,) = shop.questions(PLAIN, "17,MUG,3,processing")
    assert "'0017'" in question.text


# --- changes by hand --------------------------------------------------------------------------


@pytest.mark.parametrize(("shipped", "stock"), [(3, (17, 0)), (1, (19, 2))])
def test_units_that_were_shipped_by_hand_stay_shipped(shop, shipped, stock):
    shop.load(PLAIN, "1,MUG,3,processing")
    shop.fulfill(1, {"MUG": shipped})
    shop.load(PLAIN, "1,MUG,3,processing")
    assert shop.stock() == stock
    shop.load(PLAIN, "1,MUG,3,completed")
    assert shop.stock() == (17, 0)


@pytest.mark.parametrize("others", [0, 120], ids=["looked up", "listed"])
@pytest.mark.parametrize("shipped", [0, 1])
def test_order_that_was_cancelled_by_hand_is_not_reserved_again(shop, shipped, others):
    shop.load(PLAIN, "1,MUG,3,processing")
    if shipped:
        shop.fulfill(1, {"MUG": shipped})
    shop.release(1)
    more = [f"N{number},CUP,1,processing" for number in range(others)]
    report = shop.load(PLAIN, "1,MUG,3,processing", *more)
    assert (shop.stock(), report.without_effect) == ((20 - shipped, 0), 1)
    shop.load(PLAIN, "1,MUG,3,completed", "2,CUP,1,processing")
    assert shop.stock() == (17, 0)


def test_committed_order_is_shipped_too(shop):
    shop.load(PLAIN, "1,MUG,3,processing")
    shop.commit(1)
    shop.load(PLAIN, "1,MUG,3,completed")
    assert (shop.stock(), shop.level("MUG").committed) == ((17, 0), 0)


def test_order_that_another_program_has_reserved_is_not_reserved_again(shop):
    shop.backorder({"MUG": 3}, reference="1")
    shop.load(PLAIN, "1,MUG,3,processing", answers=["leave such"])
    assert shop.stock() == (20, 3)


@pytest.mark.parametrize(
    ("meanwhile", "status", "stock"),
    [
        (lambda shop: shop.fulfill(1), "completed", (17, 0)),
        (lambda shop: shop.fulfill(1, {"MUG": 1}), "completed", (17, 0)),
        (lambda shop: shop.release(1), "completed", (17, 0)),
        (lambda shop: shop.fulfill(1), "processing", (17, 0)),
        (lambda shop: shop.load(PLAIN, "1,MUG,3,shipped"), "completed", (17, 0)),
    ],
)
def test_change_during_an_import_is_not_booked_twice(shop, meanwhile, status, stock):
    shop.load(PLAIN, "1,MUG,3,pending")
    shop.load_with_interruption(PLAIN, f"1,MUG,3,{status}", meanwhile=meanwhile)
    assert shop.stock() == stock


@pytest.mark.parametrize(
    ("other", "own", "stock"),
    [
        ("pending", "processing", (20, 3)),
        ("pending", "completed", (17, 0)),
        ("completed", "processing", (17, 0)),
    ],
)
def test_two_imports_book_a_new_order_once(shop, other, own, stock):
    shop.load_with_interruption(
        PLAIN, f"1,MUG,3,{own}", meanwhile=lambda shop: shop.load(PLAIN, f"1,MUG,3,{other}")
    )
    assert shop.stock() == stock


# --- counts -----------------------------------------------------------------------------------


@pytest.mark.parametrize(("shipped", "counted"), [(9.5, 17), (11, 20)])
def test_shipping_time_needs_no_question(shop, shipped, counted):
    shop.load(SHOPIFY, *shopify("unfulfilled", "3,MUG,true,pending"))
    shop.at(10).count(MUG=counted)
    shop.at(12).load(SHOPIFY, *shopify("fulfilled", "3,MUG,true,fulfilled", shipped=shipped))
    assert shop.stock() == (17, 0)


@pytest.mark.parametrize("is_reserved", [False, True])
@pytest.mark.parametrize("options", [{}, {"times": {"Order Date": "use"}}])
@pytest.mark.parametrize(("counted", "truth"), [(17, GONE), (20, COUNTED)])
def test_order_date_is_never_the_shipping_time(shop, is_reserved, options, counted, truth):
    if is_reserved:
        shop.load(WOO, woo("processing"), **options)
    shop.at(10).count(MUG=counted)
    shop.at(12).load(WOO, woo("completed"), answers=[truth], **options)
    shop.at(13).load(WOO, woo("completed"), **options)
    assert shop.stock() == (17, 0)


def test_receipts_of_a_till_keep_their_times(shop):
    shop.at(10).count(MUG=17)
    shop.at(12).load("Receipt,Date,SKU,Qty,Status", f"1,{stamp(8)},MUG,3,completed")
    assert shop.stock() == (17, 0)


def test_old_order_is_reported_on_its_own_day(shop):
    shop.at(24 * 20).load(WOO, woo("completed"))
    (entry,) = shop.ledger(reference="1")
    assert entry.occurred_at == hour(8)


def test_sighting_after_a_count_saves_the_question(shop):
    shop.load(WOO, woo("processing"))
    shop.at(10).count(MUG=20)
    shop.at(12).load(WOO, woo("processing"), woo("processing", number=2, ordered=11))
    shop.at(13).load(WOO, woo("processing"))  # This older file does not take the sighting back.
    shop.at(14).load(WOO, woo("completed"))
    assert shop.stock() == (17, 3)


def test_file_from_before_a_count_is_no_sighting_after_it(shop):
    shop.at(10).count(MUG=17)
    shop.at(11).load(WOO, woo("processing"))
    shop.at(12).load(WOO, woo("completed"), answers=[GONE])
    assert shop.stock() == (17, 0)


def test_same_undated_file_is_no_new_sighting(shop):
    shop.load(PLAIN, "1,MUG,3,processing")
    shop.at(10).count(MUG=17)
    seq = shop.seq
    shop.at(11).load(PLAIN, "1,MUG,3,processing")
    assert shop.seq == seq
    shop.at(12).load(PLAIN, "1,MUG,3,completed", answers=[GONE])
    assert shop.stock() == (17, 0)


def test_each_order_of_a_day_has_its_own_answer(shop):
    day = f"{hour(8):%Y-%m-%d}"
    shop.at(10).count(MUG=17)
    lines = f"{day},3,{day},1,MUG", f"{day},2,{day},2,MUG"
    first, second = shop.at(30).questions(ETSY, *lines)
    assert [first.kind, first.subject, second.subject] == ["left_before_count", "1", "2"]
    shop.load(ETSY, *lines, **second.answers[1].added_to(first.answers[0].options))
    assert shop.stock() == (15, 0)


def test_answer_for_all_orders_has_exceptions_and_spares_later_orders(shop):
    shop.at(10).count(MUG=17)
    lines = [woo("completed", number=n, ordered=at) for n, at in ((1, 7), (2, 8), (3, 11))]
    moved = {"orders": f"before {stamp(10)}", "order:2": f"after {stamp(10)}"}
    shop.at(12).load(WOO, *lines, moved=moved)
    assert shop.stock() == (11, 0)


def test_order_can_leave_between_the_counts_of_its_items(shop):
    shop.load(PLAIN, "1,MUG,3,processing", "1,CUP,2,processing")
    shop.at(10).count(MUG=20)
    shop.at(12).count(CUP=18)
    shop.at(13).load(PLAIN, "1,MUG,3,completed", "1,CUP,2,completed", answers=["between"])
    assert (shop.stock(), shop.stock("CUP")) == ((17, 0), (18, 0))


def test_lines_of_a_partly_shipped_order_leave_in_their_own_spans(shop):
    shop.at(10).count(MUG=17, CUP=20)
    headings = "Order,Ship date,SKU,Quantity"
    shop.at(12).load(headings, f"1,{stamp(8)},MUG,3", f"1,{stamp(11)},CUP,2", "1,,MUG,1")
    assert (shop.stock(), shop.stock("CUP")) == ((17, 1), (18, 0))
    shop.at(14).load(
        headings, f"1,{stamp(8)},MUG,3", f"1,{stamp(11)},CUP,2", f"1,{stamp(13)},MUG,1"
    )
    assert shop.stock() == (16, 0)


def test_label_that_was_printed_before_a_sighting_is_no_departure(shop):
    shop.load(SHOPIFY, *shopify("unfulfilled", "3,MUG,true,pending"))
    shop.at(10).count(MUG=20)
    shipped = shopify("fulfilled", "3,MUG,true,fulfilled", shipped=7)
    shop.at(12).load(SHOPIFY, *shipped, answers=[COUNTED])
    assert shop.stock() == (17, 0)


def test_ignored_shipping_dates_are_offered_as_an_answer(shop):
    times = {"Fulfilled at": "ignore", "Created at": "use"}
    shop.at(10).count(MUG=20)
    shipped = shopify("fulfilled", "3,MUG,true,fulfilled", shipped=11)
    shop.at(12).load(SHOPIFY, *shipped, answers=["'Fulfilled at'"], times=times)
    assert shop.stock() == (17, 0)


def test_ambiguous_shipping_date_is_asked_about(shop):
    shop.at(-24).count(MUG=20)
    shop.at(30).load(ETSY, "01/01/26,3,03/02/26,1,MUG", answers=["month before the day"])
    assert shop.stock() == (17, 0)


# --- orders that a file lacks -----------------------------------------------------------------


@pytest.mark.parametrize(("counted", "truth", "stock"), [(17, GONE, 3), (20, COUNTED, 6)])
def test_absent_order_is_asked_about_once_after_a_count(shop, counted, truth, stock):
    shop.load(WOO, woo("processing"))
    shop.at(10).count(MUG=counted)
    shop.at(12).load(WOO, woo("processing", number=2, ordered=11), answers=[truth])
    shop.at(13).load(WOO, woo("processing", number=2, ordered=11))
    assert shop.stock() == (counted, stock)
    shop.at(14).load(WOO, woo("completed"))
    assert shop.stock() == (17, 3)


def test_answer_for_all_orders_ships_no_absent_order_that_was_not_counted(shop):
    shop.load(PLAIN, "1,MUG,3,processing", "2,MUG,1,processing", "3,CUP,2,processing")
    shop.at(10).count(MUG=16)
    shop.at(12).load(PLAIN, "4,MUG,1,processing", answers=["orders as gone"])
    assert (shop.stock(), shop.stock("CUP")) == ((16, 1), (20, 2))


@pytest.mark.parametrize(("answer", "stock"), [("as shipped", (16, 1)), ("reserved", (20, 5))])
def test_order_that_no_file_lists_for_two_weeks_is_asked_about_once(shop, answer, stock):
    shop.load(PLAIN, "1,MUG,3,processing")
    shop.at(24 * 13).load(PLAIN, "2,MUG,1,processing")
    layout = shop.at(24 * 15).load(PLAIN, "3,CUP,1,processing", answers=[answer]).layout
    shop.at(24 * 28).load(PLAIN, "4,MUG,1,processing", layout=Layout.from_toml(layout.to_toml()))
    assert shop.stock() == stock


def test_listed_order_waits_for_any_time(shop):
    for day in 1, 10, 20:
        lines = "1,MUG,3,processing", f"N{day},CUP,1,completed"
        shop.at(24 * day).load(PLAIN, *lines, missing_orders="shipped")
    shop.at(24 * 30).load(PLAIN, "2,CUP,1,processing", missing_orders="shipped")
    assert shop.stock() == (20, 3)


def test_only_the_same_system_and_source_speak_for_an_order(shop):
    shop.load(SHOPIFY, *shopify("unfulfilled", "3,MUG,true,pending"))
    options = {"missing_orders": "shipped"}
    shop.at(24 * 15).load(PLAIN, "7,CUP,1,processing", **options)
    other = shopify("unfulfilled", "1,CUP,true,pending", number=2)
    shop.load(SHOPIFY, *other, source="outlet", **options)
    assert shop.stock() == (20, 3)
    shop.load(f"{SHOPIFY},Email", f"{other[0]},a@example.com", **options)
    assert shop.stock() == (17, 0)


@pytest.mark.parametrize(
    "etsy", [ETSY, "Sale Date,Quantity,Date Posted,Order ID,SKU,Listing ID,Transaction ID"]
)
def test_woocommerce_and_etsy_do_not_ask_about_each_other(shop, etsy):
    ids = ",123456,4000000001" * (etsy != ETSY)
    shop.load(WOO, woo("processing"))
    shop.load(etsy, f"{hour(8):%Y-%m-%d},2,,301,MUG{ids}")
    shop.at(10).count(MUG=20)
    shop.at(11).load(WOO, woo("processing"))
    shop.at(12).load(etsy, f"{hour(8):%Y-%m-%d},2,,301,MUG{ids}")
    assert shop.stock() == (20, 5)
    (question,) = shop.questions(etsy, f"{hour(8):%Y-%m-%d},1,,302,CUP{ids}")
    assert question.subject == "301"


# --- only shipped orders ----------------------------------------------------------------------


def test_unshipped_lines_can_be_left_out(shop):
    layout = shop.load(PLAIN, "1,MUG,3,shipped", "1,CUP,2,paid", unshipped_orders="skip").layout
    assert (shop.stock(), shop.stock("CUP")) == ((17, 0), (20, 0))
    shop.load(PLAIN, "1,MUG,3,shipped", "1,CUP,2,shipped", layout=layout)
    assert (shop.stock(), shop.stock("CUP")) == ((17, 0), (18, 0))


# --- undo -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "lines",
    [
        ["1,MUG,3,completed", "1,CUP,2,completed"],
        ["1,MUG,3,cancelled", "1,CUP,2,cancelled"],
        ["1,MUG,3,completed", "1,CUP,2,processing"],
        ["1,MUG,3,completed", "1,CUP,2,cancelled"],
        ["1,MUG,5,completed", "1,CUP,1,processing"],
        ["1,MUG,3,processing", "1,CUP,2,processing", "2,MUG,4,processing"],
        ["1,MUG,3,returned", "1,CUP,2,completed"],
        ["2,MUG,4,completed", "2,CUP,1,processing"],
    ],
)
def test_undo_lets_the_orders_wait_as_before(shop, lines):
    shop.load(PLAIN, "1,MUG,3,processing", "1,CUP,2,processing")
    for at in 10, 12:
        report = shop.at(at).load(PLAIN, *lines, changed_orders="update")
        after = shop.stock(), shop.stock("CUP")
        predicted = shop.at(at + 1).undo_import(report.import_id, dry_run=True)
        undone = shop.undo_import(report.import_id)
        assert (shop.stock(), shop.stock("CUP")) == ((20, 3), (20, 2)) != after
        assert (undone.remaining, undone.waiting_changes) == ((), predicted.waiting_changes)
        assert shop.undo_import(report.import_id).waiting_changes == ()
    shop.load(PLAIN, "1,MUG,3,completed", "1,CUP,2,completed")
    assert (shop.stock(), shop.stock("CUP")) == ((17, 0), (18, 0))


@pytest.mark.parametrize(("counted", "truth"), [(17, GONE), (20, COUNTED)])
def test_wrong_answer_about_a_count_can_be_undone(shop, counted, truth):
    shop.load(WOO, woo("processing"))
    shop.at(10).count(MUG=counted)
    wrong = GONE if truth == COUNTED else COUNTED
    shop.undo_import(shop.at(12).load(WOO, woo("completed"), answers=[wrong]).import_id)
    assert shop.stock() == (counted, 3)
    shop.at(13).load(WOO, woo("completed"), answers=[truth])
    assert shop.stock() == (17, 0)


def test_undo_takes_a_sighting_back(shop):
    shop.load(PLAIN, "1,MUG,3,pending")
    shop.at(10).count(MUG=17)
    shop.undo_import(shop.at(11).load(PLAIN, "1,MUG,3,processing").import_id)
    shop.at(12).load(PLAIN, "1,MUG,3,completed", answers=[GONE])
    assert shop.stock() == (17, 0)


def test_undo_keeps_what_later_imports_have_done(shop):
    shop.load(PLAIN, "1,MUG,3,processing", "1,CUP,2,processing", "2,MUG,1,processing")
    second = shop.load(PLAIN, "1,MUG,3,shipped", "1,CUP,2,processing", "2,MUG,1,cancelled")
    lines = "1,MUG,3,shipped", "1,CUP,2,shipped", "2,MUG,1,shipped"
    shop.load(PLAIN, *lines, changed_orders="update")
    shop.undo_import(second.import_id)
    assert (shop.stock(), shop.stock("CUP")) == ((19, 3), (18, 0))


def test_order_of_an_undone_import_does_not_wait_again(shop):
    reports = [shop.load(PLAIN, f"1,MUG,3,{status}") for status in ("processing", "completed")]
    for report in reports:
        shop.undo_import(report.import_id)
    assert shop.stock() == (20, 0)


def test_undo_does_not_reserve_goods_that_were_returned(shop):
    shop.load(PLAIN, "1,MUG,3,processing")
    report = shop.load(PLAIN, "1,MUG,3,completed")
    shop.load(PLAIN, "1-R,MUG,-1,")
    shop.undo_import(report.import_id)
    assert shop.stock() == (20, 2)


# --- limits -----------------------------------------------------------------------------------


@pytest.mark.parametrize("dry_run", [True, False])
def test_import_that_would_exceed_the_limit_on_reservations_books_nothing(tmp_path, dry_run):
    with WaitingShop(tmp_path, limits=Limits(reservations_max=3)) as shop:
        shop.reserve({"CUP": 1})
        shop.load(PLAIN, "1,MUG,3,processing")
        lines = "2,MUG,1,processing", "2,CUP,1,processing"
        path = shop.write(PLAIN, "3,MUG,1,completed", *lines)
        with pytest.raises(InvalidRequest, match="to 4 lines"):
            shop.import_file(path, kind="orders", dry_run=dry_run)
        assert shop.stock() == (20, 3)
        shop.load(PLAIN, "1,MUG,3,completed", *lines)
        assert shop.stock() == (17, 1)


@pytest.mark.parametrize("status", ["processing", "completed"])
def test_archive_leaves_a_waiting_order_known(shop, status):
    shop.load(WOO, woo("processing"), woo("completed", number=2))
    shop.at(24 * 9).receive({"CUP": 1})
    shop.at(24 * 18).receive({"CUP": 1})
    archive_up_to(shop, shop.seq - 1)
    shop.load(WOO, woo(status))
    assert shop.stock() == ((17, 3) if status == "processing" else (14, 0))
    (question,) = shop.questions(WOO, woo(status), woo("processing", number=2))
    assert question.kind == "archived_order"
