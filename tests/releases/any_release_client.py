"""A client script for any release on the path, which runs commands and checks their results.

The arguments are the name of the cluster and the address of a `later_server`.
"""

import sys
from collections import Counter
from contextlib import AsyncExitStack

import anyio
import pytest

import distinv
from distinv import Change, InsufficientStock, InventoryClient

STOCK = {("A", "main"): (3, 1, 2), ("A", "back"): (5, 0, 0)}
"""Expected final on-hand, reserved and committed quantities."""
KINDS = (
    "put_item put_location adjust adjust set_thresholds adjust low_stock reserve commit adjust "
    "reserve release reserve commit reserve record_count record_count adjust"
)


async def work(inventory: InventoryClient) -> int:
    assert (await inventory.put_item("A", name="Apple")).name == "Apple"
    await inventory.put_location("back")
    await inventory.receive({"A": 10})
    await inventory.transfer({"A": 4}, "main", "back")
    await inventory.set_reorder_point("A", reorder_point=8)
    shipped = await inventory.ship({"A": 2}, idempotency_key="sale")
    assert (await inventory.resolve("sale")).levels == shipped.levels
    await inventory.fulfill(await inventory.commit(await inventory.reserve({"A": 1})))
    await inventory.release(await inventory.reserve({"A": 1}))
    await inventory.commit(await inventory.reserve({"A": 2}))
    waiting = await inventory.reserve({"A": 1}, reference="waiting")
    assert (waiting.state, waiting.lines) == ("held", ())
    with pytest.raises(InsufficientStock, match="0 available"):
        await inventory.ship({"A": 1})
    count = await inventory.open_count(location="back")
    await inventory.record_count(count, {"A": 5})
    return (await inventory.apply_count(count)).seq


def stock_of(levels) -> dict[tuple[str, str], tuple[int, int, int]]:
    return {(e.sku, e.location): (e.on_hand, e.reserved, e.committed) for e in levels}


def sums_of(lines) -> Counter[tuple[str, str]]:
    sums: Counter[tuple[str, str]] = Counter()
    for line in lines:
        sums[line.sku, line.location] += line.delta
    return sums


async def main(cluster: str, address: str) -> None:
    async with AsyncExitStack() as stack:
        client = InventoryClient(cluster, servers=[address], timeout=30)
        inventory = await stack.enter_async_context(client)
        live = None
        if hasattr(distinv, "LiveStock"):
            live = await stack.enter_async_context(distinv.LiveStock(inventory))
            await live.wait(timeout=30)
        last = await work(inventory)

        changes = []
        async for change in inventory.watch(after=0):
            changes += [change] if isinstance(change, Change) else []
            if change.seq == last:
                break
        assert [change.kind for change in changes] == KINDS.split(), changes
        lines = [line for change in changes for line in change.lines]
        assert stock_of(lines) == stock_of(await inventory.list_levels()) == STOCK

        ledger = await inventory.ledger()
        assert sums_of(ledger) == sums_of(lines) == {key: STOCK[key][0] for key in STOCK}
        assert ("new_ship", "damaged") in [(entry.kind, entry.reason) for entry in ledger]
        assert len(await inventory.list_reservations()) == 4

        if live is not None:
            await live.wait(last, timeout=30)
            assert stock_of(live.iter_levels()) == STOCK
            assert (live.get_item("A").name, live.available("A")) == ("Apple", 5)
    print(distinv.__file__)


if __name__ == "__main__":
    anyio.run(main, *sys.argv[1:])
