"""Measures the CPU time to apply a command as the ledger grows, without any networking.

The store is driven as in a server, with committed entries of 64 commands and the same flush and
checkpoint schedule. Most commands are sales, some reserve or fulfill, and some carry an idempotency
key. Those keys are inserted at random positions in their table, which could become expensive as it
grows.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from time import process_time
from typing import Any

import anyio.to_thread

from benchmarks.figures import show_figures, summary
from distinv import calls
from distinv.api.calls import Call
from distinv.entry import NO_BALLOT, EntryKind, make_entry
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.wire.batch import LogCommand, OpenCommand, SessionCommand, encode_batch

SKUS = 5_000
BATCH = 64
WINDOW = BATCH * 120
"""Commands per measurement, enough to include several flushes and a checkpoint."""
SIZES = (10_000, 100_000, 1_000_000)
TURNS = 3
"""Measurements of each size per requested round."""
SLACK = 1.2
"""A ledger that exceeds its nominal size by this factor is rebuilt."""


class Shop:
    """A store and a generator of commands for it."""

    def __init__(self, path: Path) -> None:
        self.machine = StateMachine(str(path))
        self._random = Random(1)
        self._time_us = 1_700_000_000_000_000
        self._number = 0
        self._session = self._apply([OpenCommand(1, "till")])[0].session
        skus = [f"SKU-{number:04}" for number in range(SKUS)]
        self.run([calls.put_item(sku) for sku in skus])
        for first in range(0, SKUS, 500):
            self.run([calls.receive(dict.fromkeys(skus[first : first + 500], 10**9))])
        self._skus = skus

    def sell(self, count: int) -> float:
        """Apply `count` typical commands and return the CPU time per command, in microseconds."""
        batches = [self._encoded(list(self._batch())) for _ in range(count // BATCH)]
        began = process_time()
        for batch in batches:
            self._apply(batch)
        return (process_time() - began) / (BATCH * len(batches)) * 1e6

    def run(self, commands: list[Call[Any]]) -> None:
        self._apply(self._encoded(commands))

    def _batch(self) -> Iterator[Call[Any]]:
        random, last = self._random, self.machine._tables.reservations.rows.last
        for index in range(BATCH):
            sku = random.choice(self._skus)
            if index % 8 == 0:
                yield calls.reserve({sku: 1}, ttl=10**6)
            elif index % 8 == 1 and last > index:
                yield calls.fulfill(last - index // 8)
            elif index % 8 == 2:
                yield calls.receive({sku: 1}, idempotency_key=f"{random.getrandbits(64):x}")
            else:
                yield calls.ship({sku: 1})

    def _encoded(self, commands: list[Call[Any]]) -> list[LogCommand]:
        first = self._number + 1
        self._number += len(commands)
        return [
            SessionCommand(self._session, number, number, command.encode())
            for number, command in enumerate(commands, first)
        ]

    def _apply(self, batch: list[LogCommand]) -> list[Applied]:
        machine = self.machine
        self._time_us += 1_000
        payload = encode_batch(batch)
        entry = make_entry(machine.position, NO_BALLOT, self._time_us, EntryKind.COMMANDS, payload)
        applied = machine.apply(entry)
        if machine.flush_due:
            machine.flush()
            if machine.checkpoint_due:
                machine.checkpointer()()
        return applied


class Shops:
    """One shop per ledger size, measured in turn so that machine noise affects all equally."""

    def __init__(self, sizes: tuple[int, ...], folder: str) -> None:
        self._folder = Path(folder)
        self._shops = {size: self._grown(size) for size in sizes}

    def round(self) -> dict[int, float]:
        """Return the CPU time per command at each size."""
        for size, shop in self._shops.items():
            if shop.machine.seq > SLACK * size:
                shop.machine.close()
                self._shops[size] = self._grown(size)
        return {size: shop.sell(WINDOW) for size, shop in self._shops.items()}

    def close(self) -> None:
        for shop in self._shops.values():
            shop.machine.close()

    def _grown(self, size: int) -> Shop:
        path = self._folder / f"{size}.sqlite3"
        path.unlink(missing_ok=True)
        shop = Shop(path)
        while shop.machine.seq < size - WINDOW // 2:
            shop.sell(BATCH)
        return shop


def grow(sizes: tuple[int, ...], rounds: int, folder: str) -> list[dict[int, float]]:
    shops = Shops(sizes, folder)
    try:
        return [shops.round() for _ in range(rounds)]
    finally:
        shops.close()


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    sizes = SIZES if options.entries is None else (options.entries // 10, options.entries)
    with TemporaryDirectory(dir=options.directory) as folder:
        rounds = await anyio.to_thread.run_sync(grow, sizes, TURNS * options.rounds, folder)
    costs = {size: summary([found[size] for found in rounds]) for size in sizes}
    ratio = summary([found[sizes[-1]] / found[sizes[0]] for found in rounds])
    return {"growth": {"command_us": costs, "ratio": ratio}}


def succeeded(found: dict[str, Any]) -> bool:
    return bool(found["growth"]["command_us"])


def show(found: dict[str, Any]) -> None:
    data = found["growth"]
    print("CPU time to apply one command, in µs:")
    for size, figures in data["command_us"].items():
        print(f"  with {int(size):>9,} entries in the ledger  {show_figures(figures)}")
    print(f"  largest / smallest ledger, computed per round: {show_figures(data['ratio'])}")
