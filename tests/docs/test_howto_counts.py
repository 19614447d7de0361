"""Run the how-to guides with a count in the middle, and with the credentials of their users."""

import csv
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from datetime import UTC, date, datetime, timedelta

import pytest
from documents import DOCS, blocks, guide
from keyed_shop import count, open_shop, stock

from distinv import InsufficientStock, InvalidLocation, Line, PermissionDenied, calls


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
    office.put_location("to-hamburg", sellable=False)
    office.put_location("on-order", sellable=False)
    return office


def hours_ago(hours):
    return datetime.now(UTC) - timedelta(hours=hours)


@pytest.mark.slow
def test_transit_moves_goods_once_if_both_ends_count_before_the_paperwork(office, sign_in):
    depot = sign_in("warehouse", "main", "to-hamburg")
    clerk = sign_in("warehouse", "hamburg", "to-hamburg")
    depot.receive({"MUG": 30}, occurred_at=hours_ago(9))
    count(depot, {"MUG": 18})
    count(clerk, {"MUG": 11}, "hamburg")
    for _ in range(2):
        guide("dispatch")(depot, "truck", {"MUG": 12}, "main", "hamburg", hours_ago(5))
        guide("arrive")(clerk, "truck", {"MUG": 11}, "hamburg", hours_ago(1), part=1)
        assert stock(office, "MUG") == {"main": 18, "to-hamburg": 1, "hamburg": 11}
    clerk.adjust({"MUG": -1}, location="to-hamburg", reason="damaged", reference="truck")
    entries = clerk.iter_ledger(reference="truck", location="to-hamburg")
    assert [entry.delta for entry in entries] == [12, -11, -1]
    with pytest.raises(PermissionDenied):
        guide("dispatch")(clerk, "van", {"MUG": 1}, "main", "hamburg", hours_ago(0))


@pytest.mark.slow
def test_truck_leaves_before_its_delivery_note_but_cannot_arrive_twice(office):
    guide("dispatch")(office, "truck", {"MUG": 12}, "main", "hamburg", hours_ago(5))
    guide("arrive")(office, "truck", {"MUG": 12}, "hamburg", hours_ago(1), part=1)
    with pytest.raises(InsufficientStock):
        guide("arrive")(office, "truck", {"MUG": 12}, "hamburg", hours_ago(1), part=2)
    office.receive({"MUG": 30}, occurred_at=hours_ago(9))
    assert stock(office, "MUG") == {"main": 18, "hamburg": 12}


@pytest.mark.slow
def test_amend_moves_an_order_whose_goods_a_truck_has_taken(office):
    office.receive({"MUG": 10})
    office.reserve({"MUG": 4}, commit=True)
    guide("dispatch")(office, "truck", {"MUG": 8}, "main", "hamburg", None)
    guide("arrive")(office, "truck", {"MUG": 8}, "hamburg", None, part=1)
    assert office.level("MUG").shortfall == 2
    assert office.available("MUG") == 8

    (order,) = office.iter_reservations(sku="MUG")
    office.amend(order, [Line("MUG", 2, "main"), Line("MUG", 2, "hamburg")])
    assert office.level("MUG").shortfall == 0
    assert office.available("MUG") == 6
    assert stock(office, "MUG") == {"main": 2, "hamburg": 8}


@pytest.mark.slow
def test_counted_over_delivery_is_received_once_and_settles_only_its_order(
    office, sign_in, tmp_path
):
    clerk = sign_in("warehouse", "hamburg", "on-order")
    guide("place_order")(office, "PO-1", {"MUG": 50})
    guide("place_order")(office, "PO-2", {"MUG": 7})
    count(clerk, {"MUG": 54}, "hamburg")
    for _ in range(2):
        guide("deliver")(clerk, "PO-1", {"MUG": 54}, "hamburg", hours_ago(1), part=1)
        assert stock(office, "MUG") == {"hamburg": 54, "on-order": 7}
    path = tmp_path / "report.csv"
    office.export(path, what="report", by_location=True)
    rows = csv.DictReader(path.read_text().splitlines())
    received = {row["location"]: row["received"] for row in rows if row["sku"] == "MUG"}
    assert received == {"hamburg": "54", "on-order": "0"}


@pytest.mark.slow
def test_preorder_promises_only_the_free_stock_and_the_stock_on_order(office, sign_in):
    shop = sign_in("till", "main")
    preorder = guide("preorder")
    with pytest.raises(InsufficientStock):
        preorder(shop, "a", "MUG", 1)
    guide("place_order")(office, "PO-1", {"MUG": 10})
    first = preorder(shop, "a", "MUG", 4)
    guide("deliver")(office, "PO-1", {"MUG": 6}, "main", hours_ago(1), part=1)
    shop.fulfill(first)
    count(office, {"MUG": 1})  # One mug is missing.
    assert preorder(shop, "a", "MUG", 4).id == first.id
    preorder(shop, "b", "MUG", 5)
    with pytest.raises(InsufficientStock):
        preorder(shop, "c", "MUG", 1)


@pytest.mark.slow
def test_preorder_does_not_promise_the_units_that_will_pay_off_a_shortfall(office, sign_in):
    shop = sign_in("till", "main")
    preorder = guide("preorder")
    shop.ship({"MUG": 4}, happened=True)
    with pytest.raises(InsufficientStock):
        preorder(shop, "a", "MUG", 1)
    guide("place_order")(office, "PO-1", {"MUG": 10})
    with pytest.raises(InsufficientStock):
        preorder(shop, "a", "MUG", 7)
    assert preorder(shop, "a", "MUG", 6).state == "waiting"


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
    sell_basket = guide("sell_basket")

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


@pytest.mark.parametrize(("recipe", "source"), [("deliver", "on-order"), ("arrive", "to-hamburg")])
def test_second_equal_pallet_is_not_taken_for_a_retry(office, recipe, source):
    office.adjust({"MUG": 50}, location=source, reference="PO-1")
    pallet = office, "PO-1", {"MUG": 25}, "hamburg", None
    with pytest.raises(TypeError, match="part"):
        guide(recipe)(*pallet)
    for part in "pallet-1", "pallet-2", "pallet-2":
        guide(recipe)(*pallet, part=part)
    assert office.level("MUG", "hamburg").on_hand == 50
    assert office.level("MUG", source).on_hand == 0
