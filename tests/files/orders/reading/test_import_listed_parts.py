"""Orders that list a kit and also its parts."""

import pytest
from support.files.waiting_shop import PLAIN, WaitingShop, stamp

ONCE = "repeat the kit"


@pytest.fixture
def shop(tmp_path):
    with WaitingShop(tmp_path) as shop:
        shop.put_item("SET", components={"MUG": 2, "CUP": 1})
        yield shop.at(9)


def bundle(status, number="1", sets=1):
    units = {"SET": sets, "MUG": 2 * sets, "CUP": sets}
    return [f"{number},{sku},{quantity},{status}" for sku, quantity in units.items()]


@pytest.mark.parametrize(("truth", "mugs", "cups"), [(ONCE, 18, 19), ("further goods", 16, 18)])
def test_layout_saves_whether_listed_parts_repeat_the_kit(shop, truth, mugs, cups):
    report = shop.load(PLAIN, *bundle("shipped"), answers=[truth])
    assert (shop.stock(), shop.stock("CUP")) == ((mugs, 0), (cups, 0))
    shop.load(PLAIN, *bundle("shipped"), *bundle("shipped", "2", sets=2), layout=report.layout)
    assert shop.stock() == (20 - 3 * (20 - mugs), 0)


@pytest.mark.parametrize(
    ("lines", "mugs"),
    [
        (["1,SET,1,shipped", "1,MUG,2,shipped"], 16),
        (["1,SET,1,shipped", "1,MUG,5,shipped", "1,CUP,1,shipped"], 13),
        (["1,SET,1,shipped", "2,MUG,2,shipped", "2,CUP,1,shipped"], 16),
        (bundle("cancelled"), 20),
    ],
)
def test_other_orders_with_a_kit_cause_no_question(shop, lines, mugs):
    shop.load(PLAIN, *lines)
    assert shop.stock() == (mugs, 0)


@pytest.mark.parametrize(
    ("more", "mugs"),
    [(["1,MUG,1,shipped"], 17), (["1,SET,1,shipped"], 16), (bundle("shipped"), 16)],
)
def test_goods_besides_the_repeated_kit_are_sold(shop, more, mugs):
    shop.load(PLAIN, *bundle("shipped"), *more, answers=[ONCE])
    assert shop.stock() == (mugs, 0)


@pytest.mark.parametrize(
    ("statuses", "mugs"), [(["shipped"], 18), (["cancelled"], 20), (["shipped", "returned"], 20)]
)
def test_waiting_kit_with_listed_parts_is_booked_once(shop, statuses, mugs):
    shop.load(PLAIN, *bundle("processing"), answers=[ONCE])
    assert shop.stock() == (20, 2)
    for status in statuses:
        shop.load(PLAIN, *bundle(status), kit_parts="repeat")
    assert shop.stock() == (mugs, 0)


@pytest.mark.parametrize(
    ("lines", "mugs", "cups"),
    [(bundle("", "1-R", sets=-1), 18, 19), (["1-R,SET,-1,"], 18, 19), (["1-R,CUP,-1,"], 16, 19)],
)
def test_return_of_a_kit_with_listed_parts_is_booked_once(shop, lines, mugs, cups):
    shop.load(PLAIN, *bundle("shipped", sets=2), kit_parts="repeat")
    shop.load(PLAIN, *lines, kit_parts="repeat")
    assert (shop.stock(), shop.stock("CUP")) == ((mugs, 0), (cups, 0))


@pytest.mark.parametrize("returned", [(1, 2, 1), (1, 0, 0), (0, 2, 1)])
def test_returned_quantity_of_a_kit_or_its_listed_parts(shop, returned):
    headings = "reference,sku,quantity,returned_quantity"
    shop.load(headings, *bundle(""), kit_parts="repeat")
    lines = [f"{line}{units}" for line, units in zip(bundle(""), returned, strict=True)]
    for _ in range(2):
        shop.load(headings, *lines, kit_parts="repeat")
        assert shop.stock() == (20, 0)


def test_returned_kit_whose_listed_parts_stay_sold_comes_back(shop):
    shop.load(PLAIN, *bundle("sold"), kit_parts="repeat")
    for _ in range(2):
        shop.load(PLAIN, "1,SET,1,returned", *bundle("sold")[1:], kit_parts="repeat")
        assert shop.stock() == (20, 0)


def test_returned_quantity_of_a_repeated_kit_asks_about_a_count(shop):
    headings = "reference,sku,quantity,occurred_at,Ship date,returned_quantity"
    kit, *parts = [f"{line}{stamp(7)},{stamp(8)}," for line in bundle("")]
    shop.load(headings, kit, *parts, kit_parts="repeat")
    shop.at(10).count(MUG=18)
    shop.at(12).load(headings, f"{kit}1", *parts, answers=["them after"], kit_parts="repeat")
    assert shop.stock() == (20, 0)


def test_listed_parts_get_the_time_of_their_kit(shop):
    shop.count(MUG=18)
    lines = bundle("")
    lines[0] += stamp(8)
    shop.at(10).load("reference,sku,quantity,occurred_at", *lines, kit_parts="repeat")
    assert shop.stock() == (18, 0)


@pytest.mark.parametrize(
    ("before", "after", "answers", "stock"),
    [
        ("shipped", "shipped", [ONCE, "match this file"], (18, 0)),
        ("shipped", "shipped", [ONCE, "as they are"], (16, 0)),
        ("shipped", "returned", [ONCE, "match this file"], (20, 0)),
        ("sold", "cancelled", [], (20, 0)),
        ("processing", "processing", [ONCE, "match this file"], (20, 2)),
        ("processing", "shipped", [ONCE, "match this file"], (18, 0)),
        ("processing", "cancelled", [], (20, 0)),
    ],
)
def test_order_that_was_booked_with_kit_and_parts(shop, before, after, answers, stock):
    shop.load(PLAIN, *bundle(before), kit_parts="extra")  # As release 2.0 has booked it.
    shop.load(PLAIN, *bundle(after), answers=answers)
    assert shop.stock() == stock
