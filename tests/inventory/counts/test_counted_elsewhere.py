"""Two open stocktakes of a location cannot count the same item within 24 hours."""

import pytest
from support.inventory.history_kit import HOUR_US, History, count
from support.inventory.inventory_kit import DAY_US

from distinv import InventoryStore, Rejected, calls
from distinv.inventory.protocol.rejections import Reason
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
