"""Many callers change, ship, cancel and return the same orders while the leader is killed."""

from collections import Counter
from contextlib import AsyncExitStack, suppress
from random import Random

import anyio
import pytest

from distinv import (
    AlreadyExists,
    InsufficientStock,
    InventoryClient,
    QuantityExceeded,
    ReservationClosed,
    StaleVersion,
)
from distinv.testing.processes import ServerProcesses

CALLERS, STEPS, SKUS, STOCK = 16, 40, ("A", "B"), 500
EXPECTED = (AlreadyExists, InsufficientStock, QuantityExceeded, ReservationClosed, StaleVersion)


class Desk:
    """The callers' own record of every acknowledged command."""

    def __init__(self) -> None:
        self.orders: list[int] = []
        self.shipments: dict[int, tuple[int, str, int]] = {}
        """(order, sku, quantity) by seq."""
        self.returned: Counter[int] = Counter()
        self.restocked: Counter[tuple[str, str]] = Counter()
        self.accepted: Counter[str] = Counter()
        self.halfway = anyio.Event()

    async def work(self, inventory: InventoryClient, random: Random) -> None:
        for step in range(STEPS):
            action = random.choice(["amend", "amend", *["ship", "take_back"] * 4, "cancel"])
            with suppress(*EXPECTED):
                await getattr(self, action)(inventory, random, random.choice(self.orders[-3:]))
                self.accepted[action] += 1
            if step == STEPS // 3:
                self.halfway.set()

    async def place(self, inventory: InventoryClient) -> None:
        self.orders.append((await inventory.reserve(dict.fromkeys(SKUS, 9), commit=True)).id)

    async def amend(self, inventory: InventoryClient, random: Random, order: int) -> None:
        version = (await inventory.get_reservation(order)).version
        lines = {sku: random.randint(1, 12) for sku in SKUS}
        await inventory.amend(order, lines, if_version=random.choice([None, version]))

    async def ship(self, inventory: InventoryClient, random: Random, order: int) -> None:
        sku, quantity = random.choice(SKUS), random.randint(1, 3)
        shipped = await inventory.fulfill(order, {sku: quantity})
        self.shipments[shipped.version] = order, sku, quantity

    async def cancel(self, inventory: InventoryClient, random: Random, order: int) -> None:
        await self.place(inventory)
        await inventory.release(order, random.choice([None, {"A": 1}]))

    async def take_back(self, inventory: InventoryClient, random: Random, order: int) -> None:
        seq = random.choice(list(self.shipments)[-4:])
        sku, location = self.shipments[seq][1], random.choice(["main", "quarantine", None])
        await inventory.reverse(seq, {sku: 1}, location=location, restock=location is not None)
        self.returned[seq] += 1
        if location is not None:
            self.restocked[sku, location] += 1


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.slow
async def test_ledger_explains_every_unit_after_the_leader_is_killed(
    quick_program: tuple[str, str],
) -> None:
    desk = Desk()
    async with ServerProcesses(3, program=quick_program) as servers, AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(servers.client(f"desk-{number}", timeout=60))
            for number in range(CALLERS)
        ]
        inventory = clients[0]
        await inventory.put_location("quarantine", sellable=False)
        for sku in SKUS:
            await inventory.put_item(sku)
            await inventory.receive({sku: STOCK})
        await desk.place(inventory)
        await desk.ship(inventory, Random(0), desk.orders[0])
        leader = await servers.leader()
        async with anyio.create_task_group() as group:
            for seed, client in enumerate(clients):
                group.start_soon(desk.work, client, Random(seed))
            await desk.halfway.wait()
            await leader.kill()
            before_kill = desk.accepted.total()
        await leader.start()
        assert len({status.state_digest for status in await servers.wait_converged()}) == 1
        ledger = await inventory.ledger(limit=1_000)
        orders = await inventory.list_reservations(limit=1_000)
        levels = await inventory.list_levels()

    assert len(desk.accepted) == 4
    assert desk.accepted.total() > before_kill
    assert all(desk.returned[seq] <= sale[2] for seq, sale in desk.shipments.items())
    assert {e.seq: (e.sku, -e.delta) for e in ledger if e.kind == "fulfill"} == {
        seq: sale[1:] for seq, sale in desk.shipments.items()
    }
    expected, shipped = desk.restocked + Counter({(sku, "main"): STOCK for sku in SKUS}), Counter()
    for order, sku, quantity in desk.shipments.values():
        expected[sku, "main"] -= quantity
        shipped[order, sku] += quantity
    assert sorted(desk.orders) == [order.id for order in orders]
    assert shipped == {(o.id, line.sku): line.quantity for o in orders for line in o.fulfilled}
    open_lines = [line for order in orders if order.state == "committed" for line in order.lines]
    for level in levels:
        key = level.sku, level.location
        assert level.on_hand == expected[key]
        assert level.on_hand == sum(e.delta for e in ledger if (e.sku, e.location) == key)
        assert level.committed == sum(e.quantity for e in open_lines if (e.sku, e.location) == key)
