"""Sold once in all partitions or in none, in random interleavings with crashes and lost messages.

A partition is the real state machine, behind a network that a seed controls. For a campaign:
`python tests/partitions/test_order_interleavings.py FIRST LAST`.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, suppress
from random import Random
from typing import Any

import anyio
import pytest
from anyio.abc import TaskGroup
from partitioned_shop import A, B, C

from distinv import (
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    InventoryStore,
    NoServer,
    OutcomeUnknown,
    Unavailable,
    calls,
)
from distinv.api.backend import backend_of
from distinv.api.binding import run_now
from distinv.inventory.protocol.commands import Fulfill
from distinv.partitions.finishing import finish_all
from distinv.partitions.ordering import Order
from distinv.partitions.requests import Requests
from distinv.partitions.resolving import resolve
from distinv.testing import jumping_clock

DAY_S = 86_400


class Process:
    """What one caller or finisher experiences. After its crash nothing leaves it."""

    def __init__(self, random: Random, network: TaskGroup, faults: float) -> None:
        self.random, self.network, self.faults = random, network, faults
        self.requests_left = random.randrange(16) if random.random() < 3 * faults else 10**9

    @property
    def crashed(self) -> bool:
        return self.requests_left < 0

    async def delay(self) -> None:
        """Now and then for longer than a reservation lasts."""
        longest_s = 60 if self.random.random() < self.faults / 2 else 0.2
        await anyio.sleep(self.random.uniform(0, longest_s))

    async def request(
        self, apply: Callable[[], Any], lost: type[DistinvError], risk: int = 1
    ) -> Any:
        answers, answered = [], anyio.Event()

        async def deliver() -> None:  # also when the sender is cancelled, or has given up
            await self.delay()
            try:
                answers.append(apply())
            except DistinvError as refusal:
                answers.append(refusal)
            answered.set()

        await self.delay()
        self.requests_left -= 1
        fault = self.random.randrange(3) if self.random.random() < risk * self.faults else None
        if self.crashed or fault == 0:
            raise NoServer
        if fault != 1:
            self.network.start_soon(deliver)
        if fault is not None:
            if self.random.random() < 0.5:  # the outage lasts
                self.requests_left = 0
            raise lost
        await answered.wait()
        if isinstance(answers[0], DistinvError):
            raise answers[0]
        return answers[0]


class FakeClient:
    def __init__(self, store: InventoryStore, process: Process) -> None:
        self._store, self._process = backend_of(store), process

    async def send(self, call: Any, timeout: float) -> Any:
        risk = 4 if isinstance(call.operations[0], Fulfill) else 1  # few calls get this far
        return await self._process.request(
            lambda: run_now(self._store.send(call, None)), OutcomeUnknown, risk
        )

    async def ask(self, ask: Any) -> Any:
        return await self._process.request(lambda: run_now(self._store.ask(ask)), NoServer)


class RightLayout:
    async def check(self, requests: Requests, numbers: Any) -> None:
        """The stores are the right ones."""


class Run:
    def __init__(self, seed: int, stores: list[InventoryStore]) -> None:
        self.random = random = Random(seed)
        self.stores = stores
        self.faults = random.choice([0, 0.03, 0.1, 0.2])
        self.layout = RightLayout()
        self.orders: dict[str, dict[str, int]] = {}
        self.told: dict[str, list[str]] = {}
        """By reference: what each call came to, `sold`, `no` or `maybe`."""
        for store, sku in zip(stores, (A, B, C)):
            store.put_item(sku)
            store.receive({sku: random.randint(2, 8)})

    def connect(self, network: TaskGroup, faults: float) -> Requests:
        process = Process(self.random, network, faults)
        return Requests([FakeClient(store, process) for store in self.stores], 0).within(500)

    async def call(self, network: TaskGroup, reference: str, key: str | None) -> None:
        random, told = self.random, "maybe"
        await anyio.sleep(random.uniform(0, random.choice([1, 4, 50])))
        ships = calls.ship(self.orders[reference], reference=reference).operations
        with anyio.move_on_after(random.uniform(0, 2) if random.random() < self.faults else None):
            try:
                await Order(self.connect(network, self.faults), ships, key).sell()
                assert self.sold(reference) == self.orders[reference]
                told = "sold"
            except (Unavailable, InsufficientStock):
                told = "no"
            except IdempotencyKeyReused:
                assert key == "shared"
                told = "no"
            except OutcomeUnknown as unknown:
                if key != "shared" and random.random() < 0.5:
                    requests = self.connect(network, 0)
                    found = await resolve(requests, self.layout, unknown.idempotency_key)
                    told = "sold" if found else "maybe" if key else "no"
        self.told[reference].append(told)

    async def finish(self, network: TaskGroup, faults: float) -> None:
        await anyio.sleep(self.random.uniform(0, 4))
        with suppress(Unavailable):
            await finish_all(self.connect(network, faults), lambda _: anyio.sleep(0), 500)

    def sold(self, reference: str) -> dict[str, int]:
        sold: Counter[str] = Counter()
        for store in self.stores:
            for entry in store.ledger(reference=reference):
                sold[entry.sku] -= entry.delta
        return dict(sold)

    async def run(self) -> None:
        random = self.random
        keys = {name: random.choice([None, name, name, "shared"]) for name in ("x", "y", "z")}
        async with anyio.create_task_group() as network:
            for reference, key in keys.items():
                # Reuse of a key is certain to be noticed when the lowest partition is the same.
                skus = random.choice([(A, B), (A, C), (A, B, C), *[(B, C)] * (key != "shared")])
                self.orders[reference] = {sku: random.randint(1, 3) for sku in skus}
                self.told[reference] = []
                for _ in range(random.randint(1, 3) if key else 1):
                    network.start_soon(self.call, network, reference, key)
            for _ in range(random.randrange(4)):
                network.start_soon(self.finish, network, self.faults)
        days = random.choice([0, 0, 8])  # keys are kept for 7
        await anyio.sleep(days * DAY_S)
        async with anyio.create_task_group() as network:
            await self.finish(network, 0)
        for reference, told in self.told.items():
            sold = self.sold(reference)
            assert sold in ({}, self.orders[reference])
            assert set(told) != {"no"} if sold else "sold" not in told
        assert sum(bool(self.sold(name)) for name in keys if keys[name] == "shared") <= 1
        for store in self.stores:
            assert all(level.available == level.on_hand for level in store.iter_levels())
        for reference, key in keys.items():
            if key == reference and not days:
                await self.retry(key)

    async def retry(self, key: str) -> None:
        """Whatever happened before: with enough stock and no faults, it ends up sold once."""
        for store, sku in zip(self.stores, (A, B, C)):
            store.receive({sku: 3})
        was_sold = bool(self.sold(key))
        ships = calls.ship(self.orders[key], reference=key).operations
        async with anyio.create_task_group() as network:
            accepted, _ = await Order(self.connect(network, 0), ships, key).sell()
        assert (accepted.replayed, self.sold(key)) == (was_sold, self.orders[key])


def check(seed: int) -> None:
    async def main() -> None:
        def clock() -> int:
            return 10**15 + int(anyio.current_time() * 1e6)

        with ExitStack() as stack:
            stores = [stack.enter_context(InventoryStore(clock=clock)) for _ in range(3)]
            await Run(seed, stores).run()

    backend, options = jumping_clock("asyncio")
    try:
        anyio.run(main, backend=backend, backend_options=options)
    except Exception as error:
        error.add_note(f"seed {seed}")
        raise


@pytest.mark.parametrize(
    "seeds", [range(25), pytest.param(range(25, 100), marks=pytest.mark.sweep)], ids=str
)
def test_sold_once_everywhere_or_nowhere(seeds: range) -> None:
    for seed in seeds:
        check(seed)


if __name__ == "__main__":
    for each in range(int(sys.argv[1]), int(sys.argv[2])):
        check(each)
