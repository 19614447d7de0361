"""Orders that are refunded while their goods wait."""

import pytest
from support.files.waiting_shop import SHOPIFY, WOO, WaitingShop, shopify, stamp, woo

pytestmark = pytest.mark.slow

AS_SOLD = {"refunded": "sold"}
UNFULFILLED = shopify("unfulfilled", "3,MUG,true,pending", "2,CUP,true,pending")


@pytest.fixture
def shop(tmp_path):
    with WaitingShop(tmp_path) as shop:
        yield shop.at(9)


def paid_as(status, lines):
    return [line.replace("paid", status) for line in lines]


@pytest.mark.parametrize("statuses", [{}, AS_SOLD, {"refunded": "return"}])
@pytest.mark.parametrize("was_reserved", [False, True])
def test_unshipped_and_refunded_order_is_released(shop, statuses, was_reserved):
    if was_reserved:
        shop.load(SHOPIFY, *UNFULFILLED)
    shop.at(10).count(MUG=20)
    for at in 11, 12:
        shop.at(at).load(SHOPIFY, *paid_as("refunded", UNFULFILLED), statuses=statuses)
        assert (shop.stock(), shop.stock("CUP")) == ((20, 0), (20, 0))


def test_only_the_lines_that_have_left_stay_sold(shop):
    shop.load(SHOPIFY, *UNFULFILLED)
    lines = shopify("partial", "3,MUG,true,fulfilled", "2,CUP,true,pending")
    for at in 11, 12:
        shop.at(at).load(SHOPIFY, *paid_as("refunded", lines), statuses=AS_SOLD)
        assert (shop.stock(), shop.stock("CUP")) == ((17, 0), (20, 0))


def test_partial_refund_releases_nothing(shop):
    lines = paid_as("partially_refunded", UNFULFILLED)
    shop.load(SHOPIFY, *lines, statuses={"partially_refunded": "sold"})
    assert shop.stock() == (20, 3)


@pytest.mark.parametrize(("shipped", "left"), [(None, 20), (10, 17)])
def test_shipping_date_says_whether_a_refunded_order_has_left(shop, shipped, left):
    headings = f"{WOO},Completed Date"
    shop.load(headings, f"{woo('processing')},")
    for at in 11, 12:
        shop.at(at).load(headings, f"{woo('refunded')},{stamp(shipped)}", statuses=AS_SOLD)
        assert shop.stock() == (left, 0)


@pytest.mark.parametrize(("truth", "left"), [("on the shelf", 20), ("have left", 17)])
def test_waiting_order_with_only_that_status_is_asked_about_once(shop, truth, left):
    shop.load(WOO, woo("processing"))
    for at, answers in (11, [truth]), (12, []):
        shop.at(at).load(WOO, woo("refunded"), statuses=AS_SOLD, answers=answers)
        assert shop.stock() == (left, 0)


def test_refund_of_a_shipped_order_needs_no_question(shop):
    shop.load(WOO, woo("completed"))
    shop.at(11).load(WOO, woo("refunded"), statuses=AS_SOLD)
    assert shop.stock() == (17, 0)


@pytest.mark.parametrize(("truth", "left"), [("as returned", 20), ("not back", 17)])
def test_refund_that_denies_a_booked_shipment_is_asked_about(shop, truth, left):
    headings = f"{WOO},Completed Date"
    shop.load(headings, f"{woo('completed')},")
    for at, answers in (11, [truth]), (12, []):
        shop.at(at).load(headings, f"{woo('refunded')},", statuses=AS_SOLD, answers=answers)
        assert shop.stock() == (left, 0)


RESTOCKED = f"{WOO},Date shipped,returned_quantity"


@pytest.mark.parametrize("returned", [0, 1, 3])
@pytest.mark.parametrize("earlier", [None, "", "1"])
def test_unshipped_and_refunded_line_with_returned_units_is_released(shop, earlier, returned):
    if earlier is not None:
        shop.load(RESTOCKED, f"{woo('processing')},,{earlier}")
    shop.at(10).count(MUG=19)
    for at in 11, 12:
        shop.at(at).load(RESTOCKED, f"{woo('refunded')},,{returned}", statuses=AS_SOLD)
        assert shop.stock() == (19, 0)
        shop.at(at + 0.5).count(MUG=19)


def test_shipped_and_refunded_line_puts_back_only_its_returned_units(shop):
    shop.load(RESTOCKED, f"{woo('processing')},,")
    for at in 11, 12:
        shop.at(at).load(RESTOCKED, f"{woo('refunded')},{stamp(10)},1", statuses=AS_SOLD)
        assert shop.stock() == (18, 0)


def test_refunded_line_of_only_returned_units_is_a_return(shop):
    shop.load(RESTOCKED, f"{woo('completed')},{stamp(8.5)},")
    for at in 11, 12:
        shop.at(at).load(RESTOCKED, f"1-R,refunded,{stamp(10)},MUG,,,1", statuses=AS_SOLD)
        assert shop.stock() == (18, 0)


def test_refunded_line_that_has_lost_its_shipping_date_is_asked_about(shop):
    shop.load(RESTOCKED, f"{woo('completed')},{stamp(8.5)},")
    (question,) = shop.at(11).questions(RESTOCKED, f"{woo('refunded')},,1", statuses=AS_SOLD)
    assert question.kind == "came_back"
