"""Exports of dates under protocol 2, which did not record former units."""

import csv

import pytest
from support.inventory.past_stock import PastStockStore

from distinv import InvalidRequest, calls
from distinv.api import paging

SELL = calls.purchase({"A": 15})
RENAME = calls.put_item("A", name="Tea")
RESCALE = calls.put_item("A", scale=3)
DELETE = calls.delete_item("A")
DELIVERY_SEQ = 3


@pytest.fixture
def shop():
    with PastStockStore(protocol=2) as opened:
        opened.put_item("A", unit="kg", scale=1)
        assert opened.receive({"A": 15}).seq == DELIVERY_SEQ
        opened.put_location("south")
        yield opened


@pytest.fixture(params=["levels", "report"])
def exported(request, shop, tmp_path):
    """A function that returns the exported quantities and units just after the delivery."""

    def read(seq=DELIVERY_SEQ + 1):
        path = tmp_path / "stock.csv"
        when = {"at": seq} if request.param == "levels" else {"since": seq, "until": seq}
        shop.export(path, what=request.param, for_excel=True, **when)
        rows = csv.DictReader(path.read_text("utf-8").splitlines())
        return [(row.get("on_hand") or row["closing"], row["unit"]) for row in rows]

    return read


def upgrade_and_archive(shop):
    shop.use_protocol(5)
    shop.put_location("west")
    list(shop.archive(DELIVERY_SEQ))


@pytest.mark.slow
def test_change_without_stock_needs_the_earlier_history(shop, exported):
    shop.execute([SELL, RESCALE, calls.receive({"A": 1}), RENAME])
    assert exported() == [("1.5", "kg")]
    upgrade_and_archive(shop)
    with pytest.raises(InvalidRequest, match="cannot tell which unit 'A' had"):
        exported()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before_upgrade", "after_upgrade"),
    [
        ([RENAME], [SELL]),
        ([RENAME, SELL, RESCALE], [RENAME]),
        ([SELL, DELETE], [calls.put_item("D")]),
        ([SELL, DELETE, RESCALE], [RENAME]),
        ([SELL], [RENAME]),
        ([SELL], [RESCALE]),
    ],
)
def test_later_history_proves_the_unit(shop, exported, before_upgrade, after_upgrade):
    shop.execute(before_upgrade)
    upgrade_and_archive(shop)
    shop.execute(after_upgrade)
    assert exported() == [("1.5", "kg")]


def test_item_without_a_row_needs_no_unit(shop, exported):
    shop.execute([SELL])
    shop.put_location("east")
    seq = shop.seq
    shop.execute([RESCALE])
    upgrade_and_archive(shop)
    assert exported(seq) == []


def test_search_ends_at_the_proof(shop, exported, monkeypatch):
    monkeypatch.setattr(paging, "PAGE_ROWS", 2)
    for number in range(40):
        shop.put_item("A", name=str(number))
    shop.requests = 0
    assert exported() == [("1.5", "kg")]
    assert shop.requests < 12
