"""Measures the time and memory that a new process needs to book a till's receipts of yesterday."""

import os
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from time import perf_counter

import anyio

from benchmarks.harness.figures import MEGABYTE
from benchmarks.harness.machine import peak_bytes
from benchmarks.shop.till_shop import DAY_S, Clock, Shop, lines_of
from distinv.config import Config
from distinv.sync import InventoryClient, Till


async def measure(shop: Shop, receipts: int) -> dict[str, float]:
    servers = shop.servers
    earlier = await shop.booked()
    journal = shop.new_journal()
    clock = Clock(behind_s=DAY_S)
    with (
        servers.blocking_client() as inventory,
        Till(inventory, journal.stem, journal=journal, background=False, clock=clock) as till,
    ):
        till.sync()  # The till knew the inventory before the outage.
        for number in range(receipts):
            till.sell(number, lines_of(number))
    with ProcessPoolExecutor(1, get_context("spawn")) as process:
        job = process.submit(catch_up, servers.cluster, servers.key, servers.config, journal)
        figures = await anyio.to_thread.run_sync(job.result)
    await shop.check_booked(earlier + receipts)
    return figures | {"receipt_ms": 1_000 * figures["took_s"] / receipts}


def catch_up(cluster: str, key: bytes | None, config: Config, journal: Path) -> dict[str, float]:
    with InventoryClient(cluster, key=key, config=config) as inventory:
        inventory.list_locations()  # Finding the servers would make a short backlog look slow.
        began = perf_counter()
        with Till(inventory, journal.stem, journal=journal, background=False) as till:
            till.sync()
        return {"took_s": perf_counter() - began, "peak_mb": peak_bytes(os.getpid()) / MEGABYTE}
