"""Run the how-to guides with a count in the middle, and with the credentials of their users."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from datetime import UTC, date, datetime, timedelta

import pytest
from documents import DOCS, blocks, guide
from keyed_shop import count, open_shop, stock

from distinv import InsufficientStock, InvalidLocation, Line, calls


@pytest.fixture
def sign_in(tmp_path):
    with open_shop(tmp_path) as shop:
        yield shop.sign_in


@pytest.fixture
def office(sign_in):
    office = sign_in("office")
    for sku in ("MUG", "POT", "CUP", "CONSOLE"):
        office.put_item(sku)
    office.put_location("hamburg", sellable=True)
    return office


def hours_ago(hours):
    return datetime.now(UTC) - timedelta(hours=hours)


@pytest.mark.slow
def test_return_to_a_supplier_is_subtracted_once_after_a_count(office, sign_in):
    clerk = sign_in("warehouse", "main")
    clerk.receive({"MUG": 20}, occurred_at=hours_ago(9))
    count(clerk, {"MUG": 15})
    clerk.adjust({"MUG": -5}, reason="returned", occurred_at=hours_ago(1), happened=True)
    assert stock(office, "MUG") == {"main": 15}
    assert sum(entry.breakdown.get("received", 0) for entry in clerk.iter_ledger()) == 15


@pytest.mark.slow
def test_recall_finds_every_buyer_and_open_order_of_a_counted_lot(office, sign_in):
    shop = sign_in("till")
    expired, old, new = "lot/2027-02-01/C", "lot/2027-03-01/B", "lot/2027-04-01/A"
    for lot in (new, old, expired):
        office.put_location(lot, sellable=None)
        office.receive({"MUG": 5}, location=lot, occurred_at=hours_ago(9))

    def choose(quantity):
        return guide("choose_lots")(shop, "MUG", quantity, date(2027, 3, 1))

    shop.purchase(choose(1), reference="sold")
    late_lines = choose(1)
    count(office, {"MUG": 3}, old)
    shop.purchase(late_lines, reference="late", occurred_at=hours_ago(1))
    packed = shop.reserve(choose(1), commit=True, reference="packed")
    cart = shop.reserve(choose(3), reference="cart")
    assert cart.lines == (Line("MUG", 2, old), Line("MUG", 1, new))

    orders, sales = guide("recall")(office, old)
    assert {order.id for order in orders} == {packed.id, cart.id}
    assert sales == {"sold", "late"}
    shop.fulfill(packed)  # Reserved goods still ship.
    office.amend(cart, [Line("MUG", 3, new)])
    assert guide("recall")(office, old) == ([], {"sold", "late", "packed"})
    assert choose(2) == [Line("MUG", 2, new)]
    with pytest.raises(ValueError, match="missing"):
        choose(3)
    with pytest.raises(InvalidLocation):
        shop.purchase({"MUG": 1}, location=old)


@pytest.mark.slow
def test_kit_comes_back_after_a_count(office, sign_in):
    till = sign_in("till", "main")
    office.receive({"POT": 2, "CUP": 8})
    office.put_item("TEA-SET", components={"POT": 1, "CUP": 4})
    lines = {"TEA-SET": 1}
    sale = till.purchase(lines)
    count(office, {"POT": 1, "CUP": 4})
    till.reverse(sale.seq, lines)
    assert till.available("TEA-SET") == 2


@pytest.mark.slow
def test_kit_that_was_packed_before_a_count_is_added_once(office, sign_in):
    office.put_item("SET")
    clerk = sign_in("warehouse", "main")
    count(clerk, {"CUP": 4, "SET": 1})
    clerk.execute([calls.adjust({"CUP": -6}), calls.receive({"SET": 1})], occurred_at=hours_ago(1))
    assert [level.on_hand for level in clerk.levels(["CUP", "SET"])] == [4, 1]


def test_commit_cart_keeps_its_goods_through_a_count(office, sign_in):
    shop = sign_in("till", "main")
    office.receive({"MUG": 5})
    cart = shop.reserve({"MUG": 2})
    count(office, {"MUG": 4})
    shop.fulfill(guide("commit_cart")(shop, cart))
    assert stock(office, "MUG") == {"main": 2}


@pytest.mark.slow
def test_purchase_limit_holds_through_a_count(office, sign_in):
    shop = sign_in("till,catalogue,receive")
    buy = guide("buy")
    office.receive({"CONSOLE": 9})
    assert buy(shop, "ada", "a", 1) == "bought"
    count(office, {"CONSOLE": 7})
    assert buy(shop, "ada", "b", 1) == "bought"
    assert buy(shop, "ada", "c", 1) == "limit reached"


@pytest.mark.slow
def test_merge_and_rename_move_the_counted_stock(office, sign_in):
    editor = sign_in("read,count,catalogue")
    rename = guide("rename")
    rename.__globals__["merge"] = guide("merge")
    office.receive({"MUG": 5, "CUP": 3})
    count(office, {"MUG": 5, "CUP": 2})
    guide("merge")(editor, "CUP", "MUG")
    rename(editor, "MUG", "BEAKER")
    assert stock(office, "BEAKER") == {"main": 7}


@pytest.mark.slow
def test_flash_sale_sells_only_the_counted_units_in_whole_baskets(office, sign_in):
    shop = sign_in("till", "main")
    page = blocks(DOCS / "use/inventory.md")
    (block,) = [each for each in page if "def sell_basket(" in each.text]
    sell_basket = block.execute()["sell_basket"]

    def sell(number):
        return sell_basket(shop, f"order-{number}", {"MUG": 1, "CONSOLE": 1})

    office.receive({"MUG": 20, "CONSOLE": 10})
    stocktake = office.open_count()
    office.record_count(stocktake, {"CONSOLE": 8})  # Two consoles are missing.
    with ThreadPoolExecutor(4) as customers:
        assert all(customers.map(sell, range(4)))
        office.apply_count(stocktake)
        assert sum(customers.map(sell, range(12))) == 8  # The first four are retries.
    assert [level.on_hand for level in shop.levels(["MUG", "CONSOLE"])] == [12, 0]


class CountedStore:
    """Stands in for an example's store. The office stocks it, and counts before a till's calls."""

    def __init__(self, office, till):
        self._office = office
        self._till = till

    def __getattr__(self, method):
        if method in ("put_item", "put_location", "receive"):
            return getattr(self._office, method)
        for level in list(self._office.iter_levels()):
            count(self._office, {level.sku: level.on_hand}, level.location)
        return getattr(self._till, method)


@pytest.mark.slow
@pytest.mark.every_case
@pytest.mark.parametrize("block", blocks(DOCS / "use/orders.md"), ids=str)
def test_order_example_holds_for_a_till_with_a_count_before_each_call(block, sign_in, monkeypatch):
    store = CountedStore(sign_in("office"), sign_in("till"))
    monkeypatch.setattr("distinv.InventoryStore", lambda: nullcontext(store))
    assert block.execute()["store"] is store


@pytest.mark.slow
@pytest.mark.parametrize(
    ("reason", "expected"), [("returned", 12), ("cancelled", 12), ("correction", 10)]
)
def test_reason_decides_whether_a_reversal_changes_counted_stock(office, sign_in, reason, expected):
    till = sign_in("till", "main")
    office.receive({"MUG": 11})
    sale = till.purchase({"MUG": 2})
    count(office, {"MUG": 10})
    till.reverse(sale.seq, reason=reason)
    assert stock(office, "MUG") == {"main": expected}


@pytest.mark.slow
def test_safety_stock_is_kept_from_the_counted_stock(office, sign_in):
    marketplace = sign_in("till", "main")
    office.receive({"MUG": 12})
    count(office, {"MUG": 10})
    with pytest.raises(InsufficientStock):
        marketplace.purchase({"MUG": 9}, keep=2)
    marketplace.purchase({"MUG": 8}, keep=2)
    assert stock(office, "MUG") == {"main": 2}
