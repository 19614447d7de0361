"""A till without order numbers lists a booked sale again, now as returned or voided."""

import pytest
from support.dated_shop import hour
from support.files.waiting_shop import WaitingShop

HEADINGS = "Date,SKU,Qty,Status"
OPTIONS = {"unnumbered_sales": True, "changed_orders": "skip-repeats"}


@pytest.fixture
def shop(tmp_path):
    with WaitingShop(tmp_path) as shop:
        yield shop.at(9)


def sale(at, rest):
    return f"{hour(at):%Y-%m-%d %H:%M},{rest}"


@pytest.mark.parametrize("status", ["returned", "voided"])
@pytest.mark.parametrize("others", [[], [sale(7, "CUP,1,completed")]])
def test_repeated_sale_that_is_no_longer_sold_comes_back_once(shop, status, others):
    shop.load(HEADINGS, *others, sale(8, "MUG,3,completed"), **OPTIONS)
    lines = [*others, sale(8, f"MUG,3,{status}"), sale(32, "MUG,2,completed")]
    shop.at(33).load(HEADINGS, *lines, answers=["because they replace"], **OPTIONS)
    assert shop.stock() == (18, 0)
    shop.at(34).count(MUG=18)
    shop.at(57).load(HEADINGS, *lines, sale(56, "MUG,1,completed"), **OPTIONS)
    assert (shop.stock(), shop.stock("CUP")) == ((17, 0), (20 - len(others), 0))


@pytest.mark.parametrize(("counted", "side"), [(20, "them before"), (17, "them after")])
def test_repeated_sale_that_is_returned_asks_about_a_count(shop, counted, side):
    shop.load(HEADINGS, sale(8, "MUG,3,completed"), **OPTIONS)
    shop.at(12).count(MUG=counted)
    answers = ["because they replace", side]
    shop.at(33).load(HEADINGS, sale(8, "MUG,3,returned"), answers=answers, **OPTIONS)
    assert shop.stock() == (20, 0)


def test_new_sale_that_is_returned_causes_no_question(shop):
    first = sale(7, "MUG,3,completed")
    shop.load(HEADINGS, first, **OPTIONS)
    shop.load(HEADINGS, first, sale(8, "MUG,2,returned"), sale(8.5, "MUG,1,completed"), **OPTIONS)
    assert shop.stock() == (16, 0)
