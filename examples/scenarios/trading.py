"""Shared workloads for the examples: opening stock, steady sales, and a sudden rush."""

from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager
from functools import partial
from itertools import batched, count
from random import Random

import anyio
from books import OPENING, Books
from order_desk import settle
from retail_data import Movement, MovementKind

from distinv import InventoryClient, calls
from distinv.config import Limits
from distinv.testing.processes import ServerProcesses

HANG_S = 120.0
"""Time after which an unfinished till is considered hung."""


async def open_shop(
    inventory: InventoryClient, names: Mapping[str, str], opening: Mapping[str, int]
) -> None:
    """Create all items and receive the opening stock, using a few large commands."""
    most = Limits().lines_per_command
    for skus in batched(names, most // 10):
        items = [calls.put_item(sku, name=names[sku]) for sku in skus]
        await settle(inventory, partial(inventory.execute, items))
    for skus in batched(opening, most):
        lines = {sku: opening[sku] for sku in skus}
        await settle(inventory, partial(inventory.receive, lines, reference=OPENING))


def orders_of(till: int, skus: Sequence[str]) -> Iterator[Movement]:
    """Yield an endless stream of orders for one till. Every fifth order is a return."""
    random = Random(till)
    for number in count(1):
        kind: MovementKind = "receive" if number % 5 == 0 else "purchase"
        reference = f"{till}-{number}"
        line = {random.choice(skus): random.randint(1, 3)}
        yield Movement(kind, reference, line, {"reference": reference})


@asynccontextmanager
async def trading(
    servers: ServerProcesses,
    books: Books,
    skus: Sequence[str],
    tills: int,
    timeout: float | None,
    *,
    pause_s: float = 0.0,
) -> AsyncIterator[None]:
    """Run `tills` tills for the duration of the block, each placing one order at a time."""
    closing = anyio.Event()

    async def till(number: int) -> None:
        async with servers.client(f"till-{number}", timeout=timeout) as inventory:
            for order in orders_of(number, skus):
                if closing.is_set():
                    return
                await books.order(inventory, number, order)
                await anyio.sleep(pause_s)

    async with anyio.create_task_group() as group:
        for number in range(1, tills + 1):
            group.start_soon(till, number)
        yield
        closing.set()


async def rush(
    servers: ServerProcesses,
    tills: int,
    shop: Callable[[InventoryClient, int], Awaitable[None]],
    timeout: float | None,
) -> int:
    """Run `shop` on all tills at once, each with its own client. Return how many hung."""
    ready, start, hanging = 0, anyio.Event(), tills

    async def till(number: int) -> None:
        nonlocal ready, hanging
        async with servers.client(f"till-{number}", timeout=timeout) as inventory:
            ready += 1
            if ready == tills:
                start.set()
            await start.wait()
            await shop(inventory, number)
        hanging -= 1

    with anyio.move_on_after(HANG_S):
        async with anyio.create_task_group() as group:
            for number in range(1, tills + 1):
                group.start_soon(till, number)
    return hanging
