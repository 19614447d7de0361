"""Times `Till.sell`, in turns with a synced SQLite insert in the same thread and directory."""

import json
import sqlite3
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from time import perf_counter

import anyio
from attrs import Factory, define

from benchmarks.harness.figures import quantile
from benchmarks.shop.till_shop import Shop, lines_of
from distinv import Till, sync
from distinv.testing.server_process import TIMEOUT_S, wait_until

CLIENTS = ("blocking", "async")
STATES = ("online", "offline", "catching up")
QUANTILES = {"p50": 0.5, "p99": 0.99}
_PAUSE_S = 0.004
"""The pause before each call. It keeps the booking of a sale from slowing down the next insert."""


@define
class Timings:
    sell_s: list[float] = Factory(list)
    insert_s: list[float] = Factory(list)

    def figures(self) -> dict[str, float]:
        figures: dict[str, float] = {"sales": len(self.sell_s)}
        for name, part in QUANTILES.items():
            sell_s = quantile(self.sell_s, part)
            insert_s = quantile(self.insert_s, part)
            figures[f"sell_{name}_ms"] = 1_000 * sell_s
            figures[f"insert_{name}_ms"] = 1_000 * insert_s
            figures[f"times_{name}"] = sell_s / insert_s
        return figures


@define
class Cashier:
    till: Till | sync.Till
    database: sqlite3.Connection
    sold: int = 0

    async def sell(self) -> None:
        self.sold += 1
        if isinstance(self.till, Till):
            await self.till.sell(self.sold, lines_of(self.sold))
        else:
            self.till.sell(self.sold, lines_of(self.sold))

    async def take_turn(self, timings: Timings) -> None:
        row = (json.dumps(lines_of(self.sold)),)
        await anyio.sleep(_PAUSE_S)
        began = perf_counter()
        self.database.execute("INSERT INTO receipts VALUES (?)", row)
        timings.insert_s.append(perf_counter() - began)

        await anyio.sleep(_PAUSE_S)
        began = perf_counter()
        await self.sell()
        timings.sell_s.append(perf_counter() - began)


@asynccontextmanager
async def open_till(shop: Shop, client: str) -> AsyncIterator[Till | sync.Till]:
    journal = shop.new_journal()
    if client == "async":
        async with (
            shop.servers.client() as inventory,
            Till(inventory, journal.stem, journal=journal) as till,
        ):
            yield till
    else:
        with (
            shop.servers.blocking_client() as blocking,
            sync.Till(blocking, journal.stem, journal=journal) as blocking_till,
        ):
            yield blocking_till


async def measure(shop: Shop, client: str, receipts: int) -> dict[str, Timings]:
    """Return the timings by state, around an outage that leaves about this many receipts."""
    with closing(sqlite3.connect(shop.new_journal(), isolation_level=None)) as database:
        database.execute("PRAGMA journal_mode = WAL")
        database.execute("PRAGMA synchronous = OFF")
        database.execute("CREATE TABLE receipts(lines TEXT)")
        for _ in range(1_000):  # Syncs are slower until the write-ahead log has its full size.
            database.execute("INSERT INTO receipts VALUES ('')")
        database.execute("PRAGMA synchronous = FULL")
        database.execute("PRAGMA fullfsync = ON")
        async with open_till(shop, client) as till:
            return await _sell_through_outage(shop, Cashier(till, database), receipts)


async def _sell_through_outage(shop: Shop, cashier: Cashier, receipts: int) -> dict[str, Timings]:
    timings = {state: Timings() for state in STATES}
    turns = max(1, receipts // 5)
    earlier = await shop.booked()

    async def has_booked(count: int) -> bool:
        return await shop.booked() >= earlier + count

    async def wait_booked(count: int) -> None:
        await wait_until(lambda: has_booked(count), TIMEOUT_S, "the till does not book")

    await cashier.sell()
    await wait_booked(1)
    with shop.outage():
        for _ in range(receipts):
            await cashier.sell()
        for _ in range(turns):
            await cashier.take_turn(timings["offline"])

    await wait_booked(2)
    backlog = cashier.sold
    for _ in range(turns):
        await cashier.take_turn(timings["catching up"])
        if await has_booked(backlog):
            break

    await wait_booked(cashier.sold)
    for _ in range(turns):
        await cashier.take_turn(timings["online"])
    await wait_booked(cashier.sold)
    await shop.check_booked(earlier + cashier.sold)
    return timings
