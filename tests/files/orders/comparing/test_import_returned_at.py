"""The column `returned_at`, which dates the returned quantity of an order."""

import json
import random

import pytest
from support.dated_shop import hour
from support.files.waiting_shop import WaitingShop, stamp

from distinv import AnswerNeeded

HEADINGS = "reference,sku,quantity,returned_quantity,status,Order date,Date shipped,Back"
COLUMNS = {"Order date": "date", "Date shipped": "occurred_at", "Back": "returned_at"}
OPTIONS = {"columns": COLUMNS, "statuses": {"refunded": "sold"}, "missing_orders": "unchanged"}


@pytest.fixture
def shop(tmp_path):
    with WaitingShop(tmp_path) as shop:
        yield shop.at(9)


def line(quantity, *, shipped=None, returned="", back=None, status=None):
    status = status or ("processing" if shipped is None else "completed")
    return f"1,MUG,{quantity},{returned},{status},{stamp(7)},{stamp(shipped)},{stamp(back)}"


def load_twice(shop, *lines):
    shop.load(HEADINGS, *lines, **OPTIONS)
    assert shop.load(HEADINGS, *lines, **OPTIONS).applied == 0


@pytest.mark.parametrize("is_booked", [False, True])
@pytest.mark.parametrize(("back", "mugs"), [(9.5, 10), (10.5, 12), (30, 12)])
def test_return_falls_on_its_side_of_a_count(shop, is_booked, back, mugs):
    if is_booked:
        load_twice(shop, line(3, shipped=8))
    shop.at(10).count(MUG=10)
    load_twice(shop.at(12), line(3, shipped=8, returned=2, back=back))
    assert shop.stock() == (mugs, 0)


def test_delivery_by_hand_raises_no_question_but_a_return_by_hand_does(shop):
    load_twice(shop, line(3, shipped=8))
    shop.at(10).receive({"MUG": 1})
    load_twice(shop.at(12), line(3, shipped=8, returned=1, back=11))
    assert shop.mugs == 19
    shop.receive({"MUG": 1}, reason="returned")
    (question,) = shop.at(14).questions(
        HEADINGS, line(3, shipped=8, returned=2, back=13), **OPTIONS
    )
    assert question.kind == "put_back"


@pytest.mark.parametrize("back", [9.5, 11])
def test_units_that_were_refunded_before_shipping_never_left(shop, back):
    load_twice(shop, line(3))
    shop.at(10).count(MUG=20)
    load_twice(shop.at(12), line(3, shipped=11, returned=1, back=back))
    assert shop.stock() == (18, 0)


def test_return_between_two_parcels_is_asked_about(shop):
    shop.at(10).count(MUG=20)
    lines = line(1, shipped=8, returned=1, back=9), line(1, shipped=11)
    (question,) = shop.at(12).questions(HEADINGS, *lines, **OPTIONS)
    assert question.kind == "moved"
    shop.load(HEADINGS, *lines, answers=["before the count"], **OPTIONS)
    assert shop.mugs == 19


def test_late_count_does_not_ask_about_a_dated_return(shop):
    load_twice(shop, line(3, shipped=8))
    refund = line("", returned=1, back=11, status="completed")
    load_twice(shop.at(12), line(3, shipped=8), refund)
    path = shop.write("sku,on_hand", "MUG,10")
    shop.at(13).import_file(path, kind="set", occurred_at=hour(10))
    assert shop.mugs == 11


def test_late_count_moves_units_that_never_left_together_with_their_sale(shop):
    load_twice(shop, line(3))
    heading = HEADINGS.replace("Date shipped", "note")
    options = OPTIONS | {"columns": {"Order date": "date", "Back": "returned_at"}}
    shop.at(12).load(heading, line(3, returned=1, back=9.5, status="completed"), **options)
    path = shop.write("sku,on_hand", "MUG,18")
    with pytest.raises(AnswerNeeded) as asked:
        shop.at(13).import_file(path, kind="set", occurred_at=hour(11))
    (question,) = asked.value.questions
    shop.import_file(path, kind="set", occurred_at=hour(11), **question.answers[0].options)
    assert shop.mugs == 18


@pytest.mark.parametrize("quantities", [(3, ""), (2, 1)])
def test_refunded_order_with_a_row_for_each_refund_is_released(shop, quantities):
    load_twice(shop, line(3, returned=1, back=8))
    shop.at(10).count(MUG=19)
    lines = [
        line(quantity, returned=1, back=back, status="refunded")
        for quantity, back in zip(quantities, (8, 11), strict=True)
    ]
    load_twice(shop.at(12), *lines)
    assert shop.stock() == (19, 0)


def test_parts_of_a_kit_have_the_time_of_its_return(shop):
    shop.put_item("SET", components={"MUG": 2, "CUP": 1})
    shop.at(10).count(MUG=10)
    shop.at(12).count(CUP=10)
    load_twice(shop.at(13), line(2, shipped=8, returned=1, back=11).replace("MUG", "SET"))
    assert (shop.stock(), shop.stock("CUP")) == ((12, 0), (10, 0))


@pytest.mark.parametrize("cell", ["2026-03-02", "soon"])
def test_unreadable_time_rejects_the_order(shop, cell):
    path = shop.write(HEADINGS, line(3, shipped=8, returned=1) + cell)
    (error,) = shop.import_file(path, kind="orders", on_error="skip", **OPTIONS).errors
    assert "time of the return" in error.message
    assert shop.mugs == 20


def test_empty_cell_leaves_the_question(shop):
    load_twice(shop, line(3, shipped=8))
    shop.at(10).count(MUG=10)
    (question,) = shop.at(12).questions(HEADINGS, line(3, shipped=8, returned=1), **OPTIONS)
    assert (question.kind, question.subject) == ("moved", "return:1")


@pytest.mark.parametrize("heading", ["returned_at", "Returned at"])
@pytest.mark.parametrize("is_json", [False, True])
def test_role_is_never_guessed(shop, tmp_path, heading, is_json):
    sale = {"reference": "1", "sku": "MUG", "quantity": "3", "occurred_at": stamp(8)}
    shop.load(",".join(sale), ",".join(sale.values()))
    shop.at(10).count(MUG=10)
    row = sale | {"returned_quantity": "1", heading: stamp(11)}
    path = shop.at(12).write(",".join(row), ",".join(row.values()))
    if is_json:
        path = tmp_path / "orders.json"
        path.write_text(json.dumps([row]))
    with pytest.raises(AnswerNeeded):
        shop.import_file(path, kind="orders")
    shop.import_file(path, kind="orders", columns={heading: "returned_at"})
    assert shop.mugs == 11


@pytest.mark.parametrize("divides_quantity", [False, True])
@pytest.mark.parametrize("seed", range(12))
def test_stock_follows_the_shelf_whenever_the_order_is_imported(shop, seed, divides_quantity):
    """An order of 5 mugs has a row for each refund, and meets counts and deliveries."""
    draw = random.Random(seed)
    events = ["ship", "refund", "refund", "refund", "count", "count", "deliver", "load", "load"]
    draw.shuffle(events)
    shelf = 20
    shipped = None
    refunds = []
    for at, event in enumerate([*events, "load"], 10):
        shop.at(at)
        if event == "ship":
            shipped = at
            shelf -= 5 - len(refunds)
        elif event == "refund":
            refunds.append(at)
            shelf += shipped is not None
        elif event == "count":
            shelf -= 1
            shop.count(MUG=shelf)
        elif event == "deliver":
            shelf += 1
            shop.receive({"MUG": 1})
        else:
            share = 1 if divides_quantity else ""
            lines = [line(5 - len(refunds) * divides_quantity, shipped=shipped)]
            lines += [line(share, shipped=shipped, returned=1, back=back) for back in refunds]
            draw.shuffle(lines)
            load_twice(shop, *lines)
            assert shop.stock() == (shelf, 0 if shipped else 5 - len(refunds)), events
