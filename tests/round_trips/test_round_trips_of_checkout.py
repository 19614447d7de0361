"""The checkout waits neither for each unchanged order nor for each line."""

import threading
from datetime import UTC, datetime, timedelta

import pytest
from support.round_trips import DistantCluster, check_growth

from distinv import Checkout, Line, OrderStatus, calls, sync
from distinv.api.backend import WINDOW

pytestmark = pytest.mark.slow

LOCATIONS = ["main", "york"]
BASKET = {"MUG": 2, "VASE": 1}
SOLD_OUT = {"MUG": 2, "BOWL": 1, "JUG": 1}
ONLY_IN_YORK = [Line("MUG", 2, "main"), Line("CUP", 1, "main")]
OPENING = [
    *map(calls.put_item, ["MUG", "VASE", "BOWL", "JUG", "CUP"]),
    calls.put_location("york", sellable=True),
    calls.receive({"MUG": 999, "VASE": 999}),
    calls.receive({"CUP": 999}, location="york"),
]


def statuses(now):
    part = {"shipped": {"MUG": 1}, "occurred_at": now}
    return {
        "placed": OrderStatus("placed", BASKET),
        "shipped": OrderStatus("shipped", BASKET, occurred_at=now),
        "cancelled": OrderStatus("cancelled", BASKET),
        "partly shipped": OrderStatus("placed", BASKET, **part),
        "rest cancelled": OrderStatus("cancelled", BASKET, **part),
        "preorder": OrderStatus("placed", SOLD_OUT, preorder=True),
        "partly shipped preorder": OrderStatus("placed", SOLD_OUT, preorder=True, **part),
        "located preorder": OrderStatus("placed", ONLY_IN_YORK, preorder=True),
    }


@pytest.mark.anyio
@pytest.mark.parametrize(
    ("state", "grace"), [*[(state, 0) for state in statuses(None)], ("cancelled", 900)]
)
async def test_reconciler_checks_unchanged_orders_together(state, grace):
    async def cost_at(orders):
        async with DistantCluster() as cluster, cluster.client() as inventory:
            status = statuses((await inventory.execute(OPENING)).at)[state]
            checkout = Checkout(inventory, "web", locations=LOCATIONS)
            for number in range(orders):
                await checkout.reserve(number, status.lines, preorder=status.preorder)

            async def status_of(number):
                return status

            await checkout.reconcile(status_of, grace=grace)
            with cluster.measure() as cost:
                assert not await checkout.reconcile(status_of, orders=range(orders), grace=grace)
        return cost

    await check_growth(cost_at, (2, 2 + WINDOW), trips=0.15)


@pytest.mark.anyio
async def test_reconciler_checks_refused_orders_together():
    async def never_reserved(number):
        return OrderStatus("shipped", BASKET)

    async def cost_at(orders):
        async with DistantCluster() as cluster, cluster.client() as inventory:
            with cluster.measure() as cost, pytest.raises(ExceptionGroup) as raised:
                await Checkout(inventory, "web").reconcile(never_reserved, orders=range(orders))
        notes = [error.__notes__[-1] for error in raised.value.exceptions]
        assert notes == [f"While reconciling order {number}." for number in range(orders)]
        return cost

    await check_growth(cost_at, (2, 2 + WINDOW), trips=0.15)


def test_blocking_reconciler_asks_and_warns_in_the_calling_thread(caplog):
    cluster = DistantCluster()
    numbers = [str(number) for number in range(2 * WINDOW)]
    yesterday = datetime.now(UTC) - timedelta(days=1)
    asked = []

    def status_of(number):
        asked.append((number, threading.get_ident()))
        return OrderStatus("cancelled", shipped={"MUG": 1}, occurred_at=yesterday)

    with cluster.blocking_client() as inventory:
        inventory.execute(OPENING)
        checkout = sync.Checkout(inventory, "web")
        for number in numbers:
            checkout.reserve(number, BASKET)
            checkout.ship(number, BASKET)
        with cluster.measure() as cost:
            assert not checkout.reconcile(status_of, orders=numbers)
    assert cost.trips <= 0.15 * len(numbers)
    assert asked == [(number, threading.get_ident()) for number in numbers]
    warned = [record.thread for record in caplog.records if "booked as shipped" in record.message]
    assert warned == [threading.get_ident()] * len(numbers)


@pytest.mark.anyio
async def test_sellable_looks_for_kits_without_another_round_trip():
    async with DistantCluster() as cluster, cluster.client() as inventory:
        await inventory.execute(OPENING)
        checkout = Checkout(inventory, "web")
        await checkout.reserve(1, BASKET)
        with cluster.measure() as reserved:
            await checkout.sellable(1, ["MUG"])
        with cluster.measure() as unreserved:
            await checkout.sellable(1, ["MUG", "CUP"])
    assert round(unreserved.trips) == round(reserved.trips) == 3


@pytest.mark.anyio
async def test_preorder_reads_its_lines_together():
    async def cost_at(lines):
        basket = {f"S{number}": 2 for number in range(lines)}
        async with DistantCluster() as cluster, cluster.client() as inventory:
            await inventory.execute([calls.put_item(sku) for sku in basket])
            checkout = Checkout(inventory, "web")
            with cluster.measure() as cost:
                await checkout.reserve(1, basket, preorder=True)
                await inventory.receive(dict.fromkeys(basket, 1))
                assert await checkout.sellable(1, basket) == dict.fromkeys(basket, 1)
        return cost

    await check_growth(cost_at, (2, 42), trips=0.15)
