"""Damages the store of one of three servers at random, and counts how often it is repaired.

Run it with `python -m benchmarks.failures.repairs`. The servers have real files, and share this
process. The exit status is 1 after a wrong answer.
"""

import argparse
import logging
import sys
from collections import Counter
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import anyio
from attrs import evolve

from benchmarks.failures.damaged_files import damage
from benchmarks.failures.damaged_store import Shop
from distinv import Cluster, InventoryClient, StorageError
from distinv.api import query_builders as queries
from distinv.config import SECOND
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.snapshots import STORE_FILE
from distinv.testing.cluster import quick
from distinv.transport.memory import MemoryNetwork

OUTCOMES = ("repaired", "refused to start", "harmless", "wrong")
_QUERIES = [
    each(limit=1_000).encode()
    for each in (queries.list_levels, queries.list_reservations, queries.ledger)
]


async def _outcome(victim: Cluster, intact: Cluster) -> str:
    """Wait until the victim has been repaired or has scrubbed its store, and check its answers."""
    engine = victim._engine
    node, maintenance = engine.node, engine.control.maintenance
    with anyio.fail_after(30):
        while (
            node.withdrawn
            or engine.repair.damage
            or engine.machine.position != intact._engine.machine.position
            or not (maintenance.repairs or engine.repair._scrub_at > node.now + 60 * SECOND)
        ):
            await anyio.sleep(0.005)
    if any(engine.machine.query(each) != intact._engine.machine.query(each) for each in _QUERIES):
        return "wrong"
    return "repaired" if maintenance.repairs else "harmless"


async def measure(folder: Path, faults: int, random: Random) -> Counter[str]:
    network, config = MemoryNetwork(), quick()
    config = evolve(config, timing=evolve(config.timing, compare_us=30_000, scrub_step_us=500))
    shared = {
        "config": config,
        "transport": network.open_transport,
        "discovery": network.open_discovery,
    }

    def server(name: str) -> Cluster:
        return Cluster("shop", data_dir=folder / name, expect=3, **shared)

    (folder / "shop").write_bytes(Shop(60).data)
    restore(folder / "shop", folder / "first", cluster_name="shop")
    counts: Counter[str] = Counter()
    store = folder / "victim" / STORE_FILE
    async with (
        server("first") as first,
        server("second"),
        InventoryClient("shop", **shared) as till,
    ):
        async with server("victim") as victim:
            while len(first._engine.node.voters) < 3:
                await anyio.sleep(0.1)
            await till.ship({"SKU-0000": 1})
            await _outcome(victim, first)
        data = store.read_bytes()
        for _ in range(faults):
            for each in store.parent.glob(f"{STORE_FILE}-*"):
                each.unlink()
            store.write_bytes(damage(data, random))
            try:
                async with server("victim") as victim:
                    counts[await _outcome(victim, first)] += 1
            except StorageError as error:
                print(error)
                counts["refused to start"] += 1
    return counts


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--faults", type=int, default=1_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    logging.disable(logging.ERROR)
    with TemporaryDirectory() as folder:
        counts = anyio.run(measure, Path(folder), options.faults, Random(options.seed))
    print(", ".join(f"{counts[each]} {each}" for each in OUTCOMES))
    return int(counts["wrong"] > 0)


if __name__ == "__main__":
    sys.exit(main())
