"""A counter sells in a branch while transfers use the same line, in virtual time."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AsyncExitStack
from functools import partial
from random import Random
from statistics import mean
from typing import Any
from unittest.mock import patch

import anyio
from attrs import frozen

from benchmarks.harness.virtual_lines import HEADER_BYTES, SECOND, Direction, Line
from distinv import InventoryClient, LiveStock, calls
from distinv.config import Config, Network
from distinv.errors import DistinvError
from distinv.testing import MemoryCluster, jumping_clock
from distinv.transport.api import Address

_CONFIG = Config(network=Network(payload_loopback_bytes=1_200))
_BUFFER_KBIT = 2_000
_ITEMS_PER_CALL = 500
_TRANSFER_S = 300


@frozen(kw_only=True)
class BusyLine:
    rates_mbit: tuple[float, ...]
    """The line's rate in each second of the transfer. The last one stays."""
    readers: int = 1
    """Number of clients with a `LiveStock`."""
    items: int = 2_000
    is_following: bool = True
    """Whether the readers start before the import of the items, or after it."""


BUSY_LINES = {
    "the line slows down": BusyLine(rates_mbit=(8, 0.5), items=8_000),
    "the rate swings": BusyLine(rates_mbit=(4, 0.5, 0.5, 0.5, 0.5) * 10, items=10_000),
    "three workers load LiveStock": BusyLine(rates_mbit=(1,), readers=3, is_following=False),
    "four screens follow an import": BusyLine(rates_mbit=(1,), readers=4),
}


@frozen
class Outcome:
    seconds: float
    """The time until every reader has the items."""
    call_seconds: float
    """The mean duration of a sale meanwhile."""
    failed_calls: int


def _line_of(mbit: float) -> Line:
    return Line(mbit=mbit, round_trip_ms=60, buffer_ms=int(_BUFFER_KBIT / mbit))


def _cross(direction: Direction, data: bytes, deliver: Callable[[], None]) -> None:
    loop = asyncio.get_running_loop()
    arrives_at = direction.carry(len(data) + HEADER_BYTES, int(loop.time() * SECOND))
    if arrives_at is not None:
        loop.call_at(arrives_at / SECOND, deliver)


class _BranchTransport:
    """Wraps a transport, so that its datagrams cross the line."""

    def __init__(self, inner: Any, down: Direction, up: Direction) -> None:
        self._inner = inner
        self._up = up
        self._inbox: asyncio.Queue[Any] = asyncio.Queue()
        self._forwarding = asyncio.create_task(self._forward(down))
        self.address = inner.address
        self.payload_bytes = inner.payload_bytes
        self.medium = inner.medium
        self.probe = inner.probe

    async def _forward(self, down: Direction) -> None:
        while True:
            for data, source in await self._inner.receive():
                _cross(down, data, partial(self._inbox.put_nowait, (data, source)))

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        for destination, data in datagrams:
            _cross(self._up, data, partial(self._inner.send, [(destination, data)]))

    async def receive(self) -> list[tuple[bytes, Address]]:
        return [await self._inbox.get()]

    async def aclose(self) -> None:
        self._forwarding.cancel()
        await self._inner.aclose()


class _Branch:
    def __init__(self, cluster: MemoryCluster, case: BusyLine) -> None:
        self._cluster = cluster
        self._rates_mbit = case.rates_mbit
        self._down = Direction(_line_of(case.rates_mbit[0]), Random(1))
        self._up = Direction(_line_of(case.rates_mbit[0]), Random(2))
        self._waits: list[float] = []
        self._failed_calls = 0

    def client(self) -> InventoryClient:
        return InventoryClient(
            "shop",
            servers=[server.address for server in self._cluster.servers],
            transport=self._open_transport,
            discovery=self._cluster.network.open_discovery,
            config=_CONFIG,
        )

    async def measure(self, transfer: Callable[[], Awaitable[None]]) -> Outcome:
        async with self.client() as counter, anyio.create_task_group() as group:
            await counter.ship({"MUG": 1})
            began = anyio.current_time()
            group.start_soon(self._change_rates)
            group.start_soon(self._sell, counter)
            with anyio.fail_after(_TRANSFER_S):
                await transfer()
            seconds = anyio.current_time() - began
            group.cancel_scope.cancel()
        return Outcome(seconds, mean(self._waits), self._failed_calls)

    async def _open_transport(self, context: Any) -> Any:
        inner = await self._cluster.network.open_transport(context)
        return _BranchTransport(inner, self._down, self._up)

    async def _change_rates(self) -> None:
        for mbit in self._rates_mbit:
            self._down.line = self._up.line = _line_of(mbit)
            await anyio.sleep(1)

    async def _sell(self, counter: InventoryClient) -> None:
        while True:
            await anyio.sleep(0.5)
            began = anyio.current_time()
            try:
                await counter.ship({"MUG": 1})
            except DistinvError:
                self._failed_calls += 1
            self._waits.append(anyio.current_time() - began)


async def _import_items(office: InventoryClient, count: int) -> int:
    """Return the seq of a receipt that follows the items."""
    random = Random(1)
    for first in range(0, count, _ITEMS_PER_CALL):
        skus = [f"SKU-{first + offset}" for offset in range(_ITEMS_PER_CALL)]
        await office.execute([calls.put_item(sku, name=random.randbytes(90).hex()) for sku in skus])
    receipt = await office.receive({"MUG": 1})
    return receipt.seq


async def _run(case: BusyLine) -> Outcome:
    async with (
        MemoryCluster(1, config=_CONFIG) as cluster,
        cluster.client() as office,
        AsyncExitStack() as stack,
    ):
        await office.put_item("MUG")
        await office.receive({"MUG": 10_000})
        branch = _Branch(cluster, case)
        clients = [await stack.enter_async_context(branch.client()) for _ in range(case.readers)]
        if not case.is_following:
            await _import_items(office, case.items)
            return await branch.measure(partial(_load_all, clients))
        screens = [await stack.enter_async_context(LiveStock(client)) for client in clients]
        for screen in screens:
            await screen.wait()
        return await branch.measure(partial(_follow_import, office, screens, case.items))


async def _load_all(clients: list[InventoryClient]) -> None:
    async def load(client: InventoryClient) -> None:
        async with LiveStock(client) as stock:
            await stock.wait(timeout=_TRANSFER_S)

    await asyncio.gather(*map(load, clients))


async def _follow_import(office: InventoryClient, screens: list[LiveStock], items: int) -> None:
    seq = await _import_items(office, items)
    for screen in screens:
        await screen.wait(seq, timeout=_TRANSFER_S)


def sell_during(case: BusyLine, *, seed: int = 1) -> Outcome:
    """Run a case. The seed determines all ids and the jitter of all timers."""
    backend, options = jumping_clock("asyncio")
    with patch("os.urandom", Random(seed).randbytes):
        return anyio.run(_run, case, backend=backend, backend_options=options)
