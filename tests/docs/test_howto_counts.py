"""Run the how-to guides with a count in the middle, and with the credentials of their users."""

from __future__ import annotations

import csv
from contextlib import ExitStack
from datetime import UTC, date, datetime, timedelta

import pytest
from anyio.from_thread import start_blocking_portal
from documents import guide

from distinv import InsufficientStock, InvalidLocation, Line, PermissionDenied, calls, new_key
from distinv._util.eventloop import steady_loop
from distinv.credentials import make_claims, write_credential
from distinv.sync.client import borrow
from distinv.testing import MemoryCluster
from distinv.wire.keyring import make_credential


@pytest.fixture
def sign_in(tmp_path):
    """Yield a function that returns a client with the given rights and locations."""
    key = new_key()
    with ExitStack() as stack:
        options = {"loop_factory": steady_loop}
        portal = stack.enter_context(start_blocking_portal(backend_options=options))
        cluster = stack.enter_context(portal.wrap_async_context_manager(MemoryCluster(1, key=key)))

        def connect(may, *locations):
            name = "-".join([*may.split(","), *locations])
            claims = make_claims(name, may=may, locations=locations)
            path = tmp_path / f"{name}.key"
            path.touch(0o600)
            path.write_text(write_credential(make_credential(key, claims)))
            client = portal.wrap_async_context_manager(cluster.client(name, key=path))
            return borrow(stack.enter_context(client), portal)

        yield connect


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


def count(inventory, lines, location="main"):
    stocktake = inventory.open_count(location=location)
    inventory.record_count(stocktake, lines)
    inventory.apply_count(stocktake)


def stock(inventory, sku):
    return {level.location: level.on_hand for level in inventory.iter_levels(sku) if level.on_hand}


def test_transit_moves_goods_once_if_both_ends_count_before_the_paperwork(office, sign_in):
    depot = sign_in("warehouse", "main", "to-hamburg")
    clerk = sign_in("warehouse", "hamburg", "to-hamburg")
    depot.receive({"MUG": 30}, occurred_at=hours_ago(9))
    count(depot, {"MUG": 18})
    count(clerk, {"MUG": 11}, "hamburg")
    for _ in range(2):
        guide("dispatch")(depot, "truck", {"MUG": 12}, "main", "hamburg", hours_ago(5))
        guide("arrive")(clerk, "truck", {"MUG": 11}, "hamburg", hours_ago(1))
        assert stock(office, "MUG") == {"main": 18, "to-hamburg": 1, "hamburg": 11}
    clerk.adjust({"MUG": -1}, location="to-hamburg", reason="damaged", reference="truck")
    entries = clerk.iter_ledger(reference="truck", location="to-hamburg")
    assert [entry.delta for entry in entries] == [12, -11, -1]
    with pytest.raises(PermissionDenied):
        guide("dispatch")(clerk, "van", {"MUG": 1}, "main", "hamburg", hours_ago(0))


def test_counted_over_delivery_is_received_once_and_settles_only_its_order(
    office, sign_in, tmp_path
):
    clerk = sign_in("warehouse", "hamburg", "on-order")
    guide("place_order")(office, "PO-1", {"MUG": 50})
    guide("place_order")(office, "PO-2", {"MUG": 7})
    count(clerk, {"MUG": 54}, "hamburg")
    for _ in range(2):
        guide("deliver")(clerk, "PO-1", {"MUG": 54}, "hamburg", hours_ago(1))
        assert stock(office, "MUG") == {"hamburg": 54, "on-order": 7}
    path = tmp_path / "report.csv"
    office.export(path, what="report", by_location=True)
    rows = csv.DictReader(path.read_text().splitlines())
    received = {row["location"]: row["received"] for row in rows if row["sku"] == "MUG"}
    assert received == {"hamburg": "54", "on-order": "0"}


def test_preorder_promises_only_the_free_stock_and_the_stock_on_order(office, sign_in):
    shop = sign_in("till", "main")
    preorder = guide("preorder")
    with pytest.raises(InsufficientStock):
        preorder(shop, "a", "MUG", 1)
    guide("place_order")(office, "PO-1", {"MUG": 10})
    first = preorder(shop, "a", "MUG", 4)
    guide("deliver")(office, "PO-1", {"MUG": 6}, "main", hours_ago(1))
    shop.fulfill(first)
    count(office, {"MUG": 1})  # One mug is missing.
    assert preorder(shop, "a", "MUG", 4).id == first.id
    preorder(shop, "b", "MUG", 5)
    with pytest.raises(InsufficientStock):
        preorder(shop, "c", "MUG", 1)


def test_return_to_a_supplier_is_subtracted_once_after_a_count(office, sign_in):
    clerk = sign_in("warehouse", "main")
    clerk.receive({"MUG": 20}, occurred_at=hours_ago(9))
    count(clerk, {"MUG": 15})
    clerk.adjust({"MUG": -5}, reason="returned", occurred_at=hours_ago(1))
    assert stock(office, "MUG") == {"main": 15}
    assert sum(entry.breakdown.get("received", 0) for entry in clerk.iter_ledger()) == 15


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


def test_kit_comes_back_after_a_count(office, sign_in):
    till = sign_in("till", "main")
    office.receive({"POT": 2, "CUP": 8})
    lines = guide("components")({"TEA-SET": 1})
    sale = till.purchase(lines)
    count(office, {"POT": 1, "CUP": 4})
    till.reverse(sale.seq, lines)
    assert guide("kits_available")(till, "TEA-SET") == 2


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


def test_purchase_limit_holds_through_a_count(office, sign_in):
    shop = sign_in("till,catalogue,receive")
    buy = guide("buy")
    office.receive({"CONSOLE": 9})
    assert buy(shop, "ada", "a", 1) == "bought"
    count(office, {"CONSOLE": 7})
    assert buy(shop, "ada", "b", 1) == "bought"
    assert buy(shop, "ada", "c", 1) == "limit reached"


def test_merge_and_rename_move_the_counted_stock(office, sign_in):
    editor = sign_in("read,count,catalogue")
    rename = guide("rename")
    rename.__globals__["merge"] = guide("merge")
    office.receive({"MUG": 5, "CUP": 3})
    count(office, {"MUG": 5, "CUP": 2})
    guide("merge")(editor, "CUP", "MUG")
    rename(editor, "MUG", "BEAKER")
    assert stock(office, "BEAKER") == {"main": 7}
