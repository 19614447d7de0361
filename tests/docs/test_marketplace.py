"""Run the manual's marketplace job through outages, rate limits, changed orders and counts."""

from contextlib import suppress
from datetime import UTC, datetime

import httpx
import pytest
from documents import guide
from keyed_shop import count, open_shop

from distinv import calls

pytestmark = pytest.mark.slow


class RateLimit(Exception):
    pass


class Market:
    """A marketplace that lowers its own figures when it sells."""

    def __init__(self):
        self.listed = {"MUG": 10, "CUP": 10}
        self.orders = "reference,sku,quantity,occurred_at,status\n"
        self.updates = []
        self.updates_left = 1_000
        self.after_export = lambda: None

    def sell(self, order, **lines):
        time = datetime.now(UTC).isoformat()
        for sku, quantity in lines.items():
            self.listed[sku] -= quantity
            self.orders += f"{order},{sku},{quantity},{time},paid\n"

    def quantities(self):
        return dict(self.listed)

    def export_orders(self):
        orders = self.orders
        self.after_export()
        self.after_export = lambda: None
        return orders

    def set_quantity(self, sku, quantity, expected):
        if not self.updates_left:
            raise RateLimit
        self.updates_left -= 1
        self.updates.append((sku, quantity))
        if self.listed[sku] == expected:
            self.listed[sku] = quantity


@pytest.fixture
def shop(tmp_path):
    with open_shop(tmp_path) as shop:
        yield shop


@pytest.fixture
def office(shop):
    office = shop.sign_in("office")
    office.put_item("MUG")
    office.put_item("CUP")
    office.receive({"MUG": 10, "CUP": 10})
    return office


@pytest.fixture
def market():
    return Market()


@pytest.fixture
def synchronize(shop, office, market):
    web = shop.http("read,sell,count")
    return lambda http=web: guide("synchronize")(http, market)


def test_outage_ends_with_one_update_for_each_changed_item(office, market, synchronize):
    unavailable = httpx.MockTransport(lambda _: httpx.Response(503))
    with httpx.Client(base_url="http://localhost", transport=unavailable) as http:
        for order in range(4):
            office.ship({"MUG": 1})
            market.sell(order, MUG=1, CUP=2)
            with pytest.raises(httpx.HTTPStatusError):
                synchronize(http)
    for _ in range(2):
        assert synchronize() == []
        assert market.updates == [("MUG", 2)]
        assert market.listed == office.sellable(["MUG", "CUP"]) == {"MUG": 2, "CUP": 2}


def test_delivery_that_equals_the_marketplaces_sales_is_pushed(office, market, synchronize):
    synchronize()
    market.sell("A", MUG=3)
    office.receive({"MUG": 3})
    synchronize()
    assert market.updates == [("MUG", 10)]


def test_units_that_both_sides_sold_become_a_shortfall(office, market, synchronize):
    office.ship({"MUG": 9})
    market.sell("A", MUG=3, CUP=1)
    assert synchronize() == []
    assert market.listed == {"MUG": 0, "CUP": 9}
    market.orders = market.orders.replace("paid", "shipped")
    assert synchronize() == []
    assert office.level("MUG").shortfall == 2
    assert market.listed == {"MUG": 0, "CUP": 9}


def test_sale_during_a_run_is_not_overwritten(office, market, synchronize):
    office.ship({"MUG": 1})
    market.after_export = lambda: market.sell("A", MUG=3, CUP=3)
    synchronize()
    assert market.listed == {"MUG": 7, "CUP": 7}
    synchronize()
    assert market.listed == {"MUG": 6, "CUP": 7}


def test_rejected_order_does_not_put_its_goods_back_on_sale(office, market, synchronize):
    market.listed["BAG"] = 5
    market.sell("A", MUG=3, BAG=1)
    office.ship({"CUP": 1})
    assert "BAG" in str(synchronize())
    assert market.listed == {"MUG": 7, "CUP": 9, "BAG": 0}
    office.put_item("BAG")
    office.receive({"BAG": 5})
    assert synchronize() == []
    assert market.listed == {"MUG": 7, "CUP": 9, "BAG": 4}


def test_first_copy_continues_after_each_rate_limit(office, market, synchronize):
    new = {f"SKU +&{number}": 3 for number in range(250)}
    office.execute([*map(calls.put_item, new), calls.receive(new), calls.ship({"CUP": 10})])
    market.listed = dict.fromkeys(new, 0) | market.listed
    for _ in range(3):
        market.updates_left = 100
        with suppress(RateLimit):
            synchronize()
    assert market.updates == [("CUP", 0), *new.items()]


def test_order_that_is_cancelled_before_its_import_adds_no_stock(market, synchronize):
    market.sell("A", MUG=3)
    market.orders = market.orders.replace("paid", "cancelled")
    market.sell("B", CUP=1)
    market.orders = market.orders.replace("paid", "pending")
    for _ in range(2):
        assert synchronize() == []
        assert market.listed == {"MUG": 10, "CUP": 9}


def test_only_sellable_units_are_pushed(office, market, synchronize):
    office.put_location("damaged", sellable=False)
    office.transfer({"MUG": 3}, "main", "damaged")
    office.reserve({"MUG": 1})
    office.execute([calls.ship({"CUP": 10}), calls.delete_item("CUP")])
    synchronize()
    assert market.listed == {"MUG": 6, "CUP": 0}


@pytest.mark.parametrize("is_counted", [True, False])
def test_listings_follow_each_change_of_an_unpicked_order(office, market, synchronize, is_counted):
    market.sell("A", MUG=3)
    synchronize()
    for old, new, mugs, cups in [
        ("MUG,3", "MUG,2", 8, 10),
        ("MUG,2", "MUG,5", 5, 10),
        ("paid", "cancelled", 10, 10),
        ("cancelled", "paid", 5, 10),
        ("MUG,5", "CUP,4", 10, 6),
        ("paid", "cancelled", 10, 10),
    ]:
        if is_counted:
            count(office, {"MUG": 10, "CUP": 10})
        market.orders = market.orders.replace(old, new)
        for _ in range(2):
            assert synchronize() == []
            assert market.listed == {"MUG": mugs, "CUP": cups}, new
    assert not any("returned" in entry.breakdown for entry in office.iter_ledger())


def test_edited_order_does_not_hold_back_a_delivery(office, market, synchronize):
    market.sell("A", MUG=3)
    synchronize()
    market.orders = market.orders.replace("MUG,3", "MUG,4")
    office.receive({"CUP": 5})
    assert synchronize() == []
    assert market.listed == {"MUG": 6, "CUP": 15}


def test_order_that_a_count_included_is_not_put_back(office, market, synchronize):
    market.sell("A", MUG=3)
    count(office, {"MUG": 10})
    synchronize()
    market.orders = market.orders.replace("paid", "cancelled")
    assert synchronize() == []
    assert market.listed["MUG"] == 10


def test_order_that_a_count_included_stays_off_sale(office, market, synchronize):
    market.sell("A", MUG=3)
    count(office, {"MUG": 10})
    assert synchronize() == []
    assert market.listed["MUG"] == 7
