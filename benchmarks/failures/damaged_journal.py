"""Damages the journal of one server at random, and counts how often it needs an operator.

Run it with `python -m benchmarks.failures.damaged_journal`. The servers have real files, and share
this process. Before each fault, the server takes part in a few sales, and then stops or crashes. A
crash loses the sales that its store had not flushed. The exit status is 1 after a wrong answer.
"""

import argparse
import logging
import sys
from collections import Counter
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import anyio
from attrs import evolve

from distinv import Cluster, InventoryClient, StorageError
from distinv.storage.format import SECTOR_BYTES
from distinv.testing.cluster import quick
from distinv.transport.memory import MemoryNetwork

OUTCOMES = ("kept its id", "rejoined under a new id", "needed an operator", "wrong")
_STOCK = 1_000_000
_TIMEOUT_S = 30


def damage(data_dir: Path, random: Random, *, whole_sector: bool) -> None:
    """Damage one place of a journal. Three faults in four hit a part that has been written."""
    segments = {path: path.read_bytes() for path in sorted(data_dir.glob("journal/*.segment"))}
    hits_writes = random.random() < 0.75
    sizes = [len(data.rstrip(b"\0") if hits_writes else data) for data in segments.values()]
    ((path, size_bytes),) = random.choices([*zip(segments, sizes)], weights=sizes)
    offset = random.randrange(size_bytes)
    with path.open("r+b") as file:
        if whole_sector:
            file.seek(offset - offset % SECTOR_BYTES)
            file.write(random.randbytes(SECTOR_BYTES))
        else:
            file.seek(offset)
            file.write(bytes([segments[path][offset] ^ 1 << random.randrange(8)]))


def crash(server: Cluster) -> None:
    """Stop a server at once, without flushing its store."""
    driver = server._require_driver()
    driver.failure = StorageError("crashed")
    driver.engine.machine.abandon()
    driver.stop()


class Trial:
    def __init__(self, folder: Path, servers: int, random: Random) -> None:
        network, config = MemoryNetwork(), quick()
        limits = evolve(config.limits, journal_segment_bytes=1 << 16, log_keep_entries=200)
        self._options = {
            "config": evolve(config, limits=limits),
            "transport": network.open_transport,
            "discovery": network.open_discovery,
        }
        self._folder = folder
        self._servers = servers
        self._random = random
        self._till = InventoryClient("shop", **self._options)
        self._stock = _STOCK

    def _server(self, name: str) -> Cluster:
        return Cluster("shop", data_dir=self._folder / name, expect=self._servers, **self._options)

    async def run(self, faults: int, *, whole_sector: bool) -> Counter[str]:
        counts: Counter[str] = Counter()
        async with AsyncExitStack() as stack:
            for number in range(1, self._servers):
                await stack.enter_async_context(self._server(f"other-{number}"))
            await stack.enter_async_context(self._till)
            async with self._server("victim") as victim:
                await self._till.put_item("MUG")
                await self._till.receive({"MUG": _STOCK})
                await self._sell(50)
                node = victim.node_id
            for _ in range(faults):
                damage(self._folder / "victim", self._random, whole_sector=whole_sector)
                try:
                    new_node, is_right = await self._restart()
                except (StorageError, TimeoutError) as error:
                    print(repr(error))
                    counts["needed an operator"] += 1
                    break
                if not is_right:
                    counts["wrong"] += 1
                counts["kept its id" if new_node == node else "rejoined under a new id"] += 1
                node = new_node
        return counts

    async def _restart(self) -> tuple[int, bool]:
        """Run the victim until it votes. Return its id, and whether it has every sale."""
        victim = self._server("victim")
        async with AsyncExitStack() as stack:
            await stack.enter_async_context(victim)
            with anyio.fail_after(_TIMEOUT_S):
                while victim.status().role not in ("leader", "follower"):
                    await anyio.sleep(0.005)
                await self._sell(self._random.randint(1, 20))
                digest = await self._till.digest()
                while victim.status().seq < digest.seq:
                    await anyio.sleep(0.005)
            is_right = victim._engine.machine.digest() == digest
            is_right &= await self._till.available("MUG") == self._stock
            if self._random.random() < 0.5:
                crash(victim)
                with suppress(StorageError):
                    await victim.serve()
        return victim.node_id, is_right

    async def _sell(self, orders: int) -> None:
        for _ in range(orders):
            await self._till.ship({"MUG": 1}, note="x" * self._random.choice([0, 0, 900]))
            self._stock -= 1


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--faults", type=int, default=300)
    parser.add_argument("--servers", type=int, choices=(1, 3), default=3)
    parser.add_argument("--sectors", action="store_true", help="destroy sectors, not single bits")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    logging.disable(logging.ERROR)

    async def measure(folder: str) -> Counter[str]:
        trial = Trial(Path(folder), options.servers, Random(options.seed))
        return await trial.run(options.faults, whole_sector=options.sectors)

    with TemporaryDirectory() as folder:
        counts = anyio.run(measure, folder)
    print(", ".join(f"{counts[each]} {each}" for each in OUTCOMES))
    return int(counts["wrong"] > 0)


if __name__ == "__main__":
    sys.exit(main())
