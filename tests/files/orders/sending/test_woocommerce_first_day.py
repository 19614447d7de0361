"""A shop starts from WooCommerce's stock export, which lacks the orders that wait."""

import pytest
from support.dated_shop import DatedShop, hour
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, InvalidRequest, Layout, Unavailable
from distinv.files.booking.orders.sending.sender import OrderSender

PRODUCTS = "ID,Type,SKU,Name,In stock?,Stock"
ORDERS = "Order Number,Order Date,Completed Date,Order Status,SKU,Quantity"


@pytest.fixture
def shop():
    """It is noon, and the shop has no cups in its books. The exports are of 10:00."""
    with DatedShop() as shop:
        shop.put_item("CUP")
        yield shop.at(12)


@pytest.fixture
def load(shop, tmp_path):
    return TextImporter(shop, tmp_path / "file.csv").load


def products(figure):
    return "set", PRODUCTS, f"1,simple,CUP,Cup,1,{figure}"


def order(number, status, quantity, *, placed=8, shipped=None):
    completed = hour(shipped).isoformat() if shipped else ""
    return f"{number},{hour(placed).isoformat()},{completed},{status},CUP,{quantity}"


def book_orders(load, *lines, **options):
    report = load("orders", ORDERS, *lines, happened=True, **options)
    assert not report.errors
    return report


def cups(shop):
    """Return the net stock and the waiting units."""
    level = shop.level("CUP")
    return level.on_hand - level.shortfall, level.waiting


WAITING = order(1, "processing", 2), order(2, "on-hold", 1), order(3, "pending", 4)
EXPORTED = {"occurred_at": hour(10)}


@pytest.mark.parametrize(("figure", "on_shelf"), [(7, 10), (-1, 2), (-3, 0)])
def test_list_gets_the_waiting_units_that_woocommerce_has_subtracted(shop, load, figure, on_shelf):
    book_orders(load, *WAITING, order(4, "completed", 5, shipped=9))
    preview = load(*products(figure), dry_run=True, **EXPORTED)
    report = load(*products(figure), **EXPORTED)
    assert cups(shop) == (on_shelf, 7)
    assert [change.after for change in preview.largest_changes] == [on_shelf]
    assert any("waiting orders were added" in note for note in report.notes)
    load(*products(figure), layout=report.layout, occurred_at="now")
    assert cups(shop) == (on_shelf, 7)
    shop.at(14)
    book_orders(load, order(1, "completed", 2, shipped=13), *WAITING[1:])
    assert cups(shop) == (on_shelf - 2, 5)


@pytest.mark.parametrize("occurred_at", [hour(10), "now"])
@pytest.mark.parametrize("shipped", [9, None])
def test_added_units_leave_even_if_their_order_had_left_before_the_list(
    shop, load, occurred_at, shipped
):
    book_orders(load, order(1, "processing", 3))
    load(*products(7), occurred_at=occurred_at)
    assert cups(shop) == (10, 3)
    shop.at(14)
    book_orders(load, order(1, "completed", 3, shipped=shipped))
    assert cups(shop) == (7, 0)


@pytest.mark.parametrize("shipped", [9, None])
def test_units_added_after_the_list_leave_even_if_their_order_had_left_before_it(
    shop, load, shipped
):
    load(*products(7), **EXPORTED)
    book_orders(load, order(1, "processing", 3), ordered_units="add")
    assert cups(shop) == (10, 3)
    shop.at(14)
    book_orders(load, order(1, "completed", 3, shipped=shipped))
    assert cups(shop) == (7, 0)


@pytest.mark.parametrize("is_list_first", [False, True])
@pytest.mark.parametrize("shipped", [None, 9, 11])
def test_orders_that_are_undone_and_imported_again_are_added_once(
    shop, load, is_list_first, shipped
):
    if is_list_first:
        load(*products(7), **EXPORTED)
        shop.at(12.5)
    report = book_orders(load, order(1, "processing", 3), ordered_units="add")
    if not is_list_first:
        shop.at(12.5)
        load(*products(7), **EXPORTED)
    shop.at(13).undo_import(report.import_id)
    book_orders(load, order(1, "processing", 3), order(2, "pending", 1), ordered_units="add")
    assert cups(shop) == (10, 4)
    shop.at(14)
    book_orders(load, order(1, "completed", 3, shipped=shipped), order(2, "pending", 1))
    assert cups(shop) == (7, 1)


def test_list_that_is_not_booked_leaves_an_order_inside_the_earlier_count(shop, load):
    book_orders(load, order(1, "processing", 3))
    shop.set_on_hand("CUP", 7, force=True, occurred_at=hour(9.5))
    load(*products(7), dry_run=True, **EXPORTED)
    assert load(*products(7), "2,simple,MUG,Mug,1,-1", **EXPORTED).errors
    book_orders(load, order(1, "completed", 3, shipped=9))
    assert cups(shop) == (7, 0)


def test_only_what_is_still_negative_becomes_a_shortfall(shop, load):
    book_orders(load, *WAITING)
    (question,) = load(*products(-5), **EXPORTED).questions
    load(*products(-5), **EXPORTED, **question.answers[1].options)
    assert cups(shop) == (-2, 7)


def test_order_that_follows_the_export_is_not_added(shop, load):
    book_orders(load, order(1, "processing", 2), order(2, "processing", 1, placed=11))
    load(*products(7), **EXPORTED)
    assert cups(shop) == (9, 3)


@pytest.mark.parametrize(
    ("rows", "columns"),
    [
        (("sku,on_hand", "CUP,7"), None),
        ((f"{PRODUCTS},Counted", "1,simple,CUP,Cup,1,4,7"), {"Counted": "on_hand", "Stock": ""}),
    ],
)
def test_counted_figures_get_no_waiting_units(shop, load, rows, columns):
    book_orders(load, *WAITING)
    load("set", *rows, columns=columns, **EXPORTED)
    assert cups(shop) == (7, 7)


def test_export_from_before_a_booked_shipment_is_refused(shop, load):
    book_orders(load, order(1, "completed", 2, shipped=11))
    with pytest.raises(InvalidRequest, match="export the products again"):
        load(*products(7), **EXPORTED)
    load(*products(7), occurred_at="now")
    assert cups(shop) == (7, 0)


@pytest.mark.parametrize("figure", [7, -3])
@pytest.mark.parametrize("occurred_at", [hour(10), None])
def test_orders_ask_if_the_list_came_first(shop, load, figure, occurred_at):
    load(*products(figure), occurred_at=occurred_at, negative_stock="shortfall")
    shop.at(14)
    lines = *WAITING, order(4, "processing", 1, placed=13)
    with pytest.raises(AnswerNeeded, match=r"\('1', '2'\) were placed before") as asked:
        book_orders(load, *lines)
    assert cups(shop) == (figure, 0)
    add, _ = asked.value.questions[0].answers
    report = book_orders(load, *lines, **add.options)
    assert cups(shop) == (figure + 3, 8)
    book_orders(load, *lines)
    assert cups(shop) == (figure + 3, 8)
    shop.undo_import(report.import_id, happened=True)
    assert cups(shop) == (figure, 0)
    book_orders(load, *lines, **add.options)
    assert cups(shop) == (figure + 3, 8)


def test_list_that_included_the_units_gets_none(shop, load):
    load(*products(7), **EXPORTED)
    book_orders(load, *WAITING, ordered_units="ignore")
    book_orders(load, *WAITING)
    assert cups(shop) == (7, 7)


def test_order_that_has_left_since_the_list_is_subtracted_once(shop, load):
    load(*products(7), **EXPORTED)
    lines = order(1, "completed", 2, shipped=11), order(2, "completed", 1, shipped=9)
    with pytest.raises(AnswerNeeded, match=r"\('1'\) were placed before"):
        book_orders(load, *lines)
    book_orders(load, *lines, ordered_units="add")
    assert cups(shop) == (7, 0)


def test_orders_do_not_ask_after_a_count_or_an_undo_of_the_list(shop, load):
    report = load(*products(7), **EXPORTED)
    shop.undo_import(report.import_id)
    book_orders(load, WAITING[0])
    load(*products(7), **EXPORTED)
    shop.set_on_hand("CUP", 10, force=True)
    book_orders(load, *WAITING[:2])
    assert cups(shop) == (10, 3)


def test_figure_that_was_counted_as_zero_gets_no_units(shop, load):
    load(*products(-3), negative_stock="zero", **EXPORTED)
    book_orders(load, *WAITING[:2])
    assert cups(shop) == (0, 3)


def test_interrupted_import_adds_the_units_once(shop, load, monkeypatch):
    async def fail(*arguments, **options):
        raise Unavailable

    load(*products(7), **EXPORTED)
    with monkeypatch.context() as patched:
        patched.setattr(OrderSender, "send_plain_sales", fail)
        with pytest.raises(Unavailable):
            book_orders(load, WAITING[0], ordered_units="add")
    book_orders(load, *WAITING[:2], ordered_units="add")
    assert cups(shop) == (10, 3)


def test_file_with_only_unpaid_orders_asks_too(shop, load):
    load(*products(7), **EXPORTED)
    rows = "Order Number,Order Status,SKU,Quantity", "1,on-hold,CUP,2", "2,pending,CUP,1"
    with pytest.raises(AnswerNeeded, match=r"\('1'\) were placed before"):
        load("orders", *rows)


@pytest.mark.parametrize(
    ("own", "other"),
    [
        ({}, {"source": "other"}),
        ({"source": "woo"}, {"source": "other"}),
        ({"reference_prefix": "woo-"}, {}),
    ],
)
def test_list_gets_only_the_waiting_orders_of_its_own_shop(shop, load, own, other):
    book_orders(load, order(1, "processing", 2), **own)
    book_orders(load, order(5, "processing", 3), **other)
    with pytest.raises(AnswerNeeded) as asked:
        load(*products(7), **EXPORTED)
    (question,) = asked.value.questions
    chosen = {"source": next(iter(own.values()), "")}
    assert chosen in [answer.options for answer in question.answers]
    report = load(*products(7), **chosen, **EXPORTED)
    assert cups(shop) == (9, 5)
    load(*products(6), layout=Layout.from_toml(report.layout.to_toml()), occurred_at="now")
    assert cups(shop) == (8, 5)


def test_list_does_not_ask_about_a_shop_whose_orders_have_other_items(shop, load):
    shop.put_item("BOWL")
    book_orders(load, order(5, "processing", 3).replace("CUP", "BOWL"), source="other")
    load(*products(7), **EXPORTED)
    assert cups(shop) == (7, 0)
