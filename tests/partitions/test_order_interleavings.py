"""Orders stay atomic under random interleavings with crashes and lost messages.

Each partition is the real state machine behind a simulated, seeded network. To run more seeds, use
`python tests/partitions/test_order_interleavings.py FIRST LAST`.
"""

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
from distinv.api.blocking import run_now
from distinv.inventory.protocol.commands import Fulfill
from distinv.partitions.finishing import finish_all
from distinv.partitions.ordering import PartitionedOrder
from distinv.partitions.requests import PartitionRequests
from distinv.partitions.resolving import resolve
from distinv.testing import jumping_clock

DAY_S = 86_400


class Process:
    """The simulated network of one caller or finisher. After a crash, it sends no more requests."""

    def __init__(self, random: Random, network: TaskGroup, faults: float) -> None:
        self.random, self.network, self.faults = random, network, faults
        self.requests_left = random.randrange(16) if random.random() < 3 * faults else 10**9

    @property
    def crashed(self) -> bool:
        return self.requests_left < 0

    async def delay(self) -> None:
        """Sleep for a random time, occasionally longer than a reservation lasts."""
        longest_s = 60 if self.random.random() < self.faults / 2 else 0.2
        await anyio.sleep(self.random.uniform(0, longest_s))

    async def request(
        self, apply: Callable[[], Any], lost: type[DistinvError], risk: int = 1
    ) -> Any:
        answers, answered = [], anyio.Event()

        async def deliver() -> None:  # This runs even if the sender has given up.
            await self.delay()
            try:
                answers.append(apply())
            except DistinvError as error:
                answers.append(error)
            answered.set()

        await self.delay()
        self.requests_left -= 1
        fault = self.random.randrange(3) if self.random.random() < risk * self.faults else None
        if self.crashed or fault == 0:
            raise NoServer
        if fault != 1:
            self.network.start_soon(deliver)
        if fault is not None:
            if self.random.random() < 0.5:  # Make the outage permanent.
                self.requests_left = 0
            raise lost
        await answered.wait()
        if isinstance(answers[0], DistinvError):
            raise answers[0]
        return answers[0]


class FakeClient:
    claims = None

    def __init__(self, store: InventoryStore, process: Process) -> None:
        self._store, self._process = backend_of(store), process

    async def send(self, call: Any, timeout: float) -> Any:
        risk = 4 if isinstance(call.operations[0], Fulfill) else 1  # Few calls get this far.
        return await self._process.request(
            lambda: run_now(self._store.send(call, None)), OutcomeUnknown, risk
        )

    async def query(self, ask: Any) -> Any:
        return await self._process.request(lambda: run_now(self._store.query(ask)), NoServer)


class AnyLayout:
    async def check(self, requests: PartitionRequests, numbers: Any) -> None:
        """Accept any layout."""


class Run:
    def __init__(self, seed: int, stores: list[InventoryStore]) -> None:
        self.random = random = Random(seed)
        self.stores = stores
        self.faults = random.choice([0, 0.03, 0.1, 0.2])
        self.layout = AnyLayout()
        self.orders: dict[str, dict[str, int]] = {}
        self.reported: dict[str, list[str]] = {}
        """The outcome reported to each call (`sold`, `no` or `maybe`), by order reference."""
        for store, sku in zip(stores, (A, B, C)):
            store.put_item(sku)
            store.receive({sku: random.randint(2, 8)})

    def connect(self, network: TaskGroup, faults: float) -> PartitionRequests:
        process = Process(self.random, network, faults)
        return PartitionRequests([FakeClient(store, process) for store in self.stores], 0).within(
            500
        )

    async def call(self, network: TaskGroup, reference: str, key: str | None) -> None:
        random, reported = self.random, "maybe"
        await anyio.sleep(random.uniform(0, random.choice([1, 4, 50])))
        ships = calls.ship(self.orders[reference], reference=reference).operations
        with anyio.move_on_after(random.uniform(0, 2) if random.random() < self.faults else None):
            try:
                await PartitionedOrder(self.connect(network, self.faults), ships, key).sell()
                assert self.sold(reference) == self.orders[reference]
                reported = "sold"
            except Unavailable, InsufficientStock:
                reported = "no"
            except IdempotencyKeyReused:
                assert key == "shared"
                reported = "no"
            except OutcomeUnknown as unknown:
                if key != "shared" and random.random() < 0.5:
                    requests = self.connect(network, 0)
                    found = await resolve(requests, self.layout, unknown.idempotency_key)
                    reported = "sold" if found else "maybe" if key else "no"
        self.reported[reference].append(reported)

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
                # Key reuse is reliably detected only if the orders share their lowest partition.
                skus = random.choice([(A, B), (A, C), (A, B, C), *[(B, C)] * (key != "shared")])
                self.orders[reference] = {sku: random.randint(1, 3) for sku in skus}
                self.reported[reference] = []
                for _ in range(random.randint(1, 3) if key else 1):
                    network.start_soon(self.call, network, reference, key)
            for _ in range(random.randrange(4)):
                network.start_soon(self.finish, network, self.faults)
        days = random.choice([0, 0, 8])
        await anyio.sleep(days * DAY_S)
        async with anyio.create_task_group() as network:
            await self.finish(network, 0)
        for reference, reported in self.reported.items():
            sold = self.sold(reference)
            assert sold in ({}, self.orders[reference])
            assert set(reported) != {"no"} if sold else "sold" not in reported
        assert sum(bool(self.sold(name)) for name in keys if keys[name] == "shared") <= 1
        for store in self.stores:
            assert all(level.available == level.on_hand for level in store.iter_levels())
        for reference, key in keys.items():
            if key == reference:
                await self.retry(key)

    async def retry(self, key: str) -> None:
        """Check that a retry with enough stock and no faults leaves the order sold exactly once."""
        for store, sku in zip(self.stores, (A, B, C)):
            store.receive({sku: 3})
        was_sold = bool(self.sold(key))
        ships = calls.ship(self.orders[key], reference=key).operations
        async with anyio.create_task_group() as network:
            accepted, _ = await PartitionedOrder(self.connect(network, 0), ships, key).sell()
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


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds",
    [range(10), pytest.param(range(10, 100), marks=[pytest.mark.slow, pytest.mark.extended])],
    ids=str,
)
def test_order_is_sold_once_in_all_partitions_or_none(seeds: range) -> None:
    for seed in seeds:
        check(seed)


if __name__ == "__main__":
    for each in range(int(sys.argv[1]), int(sys.argv[2])):
        check(each)
