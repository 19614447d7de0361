"""distinv as a peer, with its default settings."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from importlib.metadata import version as installed_version
from pathlib import Path

from attrs import define

from benchmarks.harness.history import History, Order
from benchmarks.harness.load import read, stock_up, update
from benchmarks.harness.stores import arguments_of, servers_on, store_of
from benchmarks.harness.workload import SKUS
from benchmarks.peers.api import Load, Promises, Ship, Work, calling
from distinv import InventoryClient, calls
from distinv.errors import InsufficientStock
from distinv.testing.processes import ServerProcesses


@define(eq=False)
class Running:
    servers: ServerProcesses
    inventory: InventoryClient

    @property
    def pids(self) -> Sequence[int]:
        return [server.pid for server in self.servers.running if server.pid]

    def load(self, work: Work, callers: int) -> AbstractAsyncContextManager[Load]:
        send = update if work == "updates" else read
        return calling(lambda _, sku: send(self.inventory, sku), callers, SKUS)

    @asynccontextmanager
    async def shipping(self, callers: int) -> AsyncIterator[Ship]:
        inventory = self.inventory

        async def ship_order(_: int, order: Order) -> bool:
            try:
                if order.checkout:
                    reservation = await inventory.reserve(**arguments_of(order))
                    await inventory.commit(reservation)
                    await inventory.fulfill(reservation)
                else:
                    await inventory.ship(**arguments_of(order))
            except InsufficientStock:
                return False
            return True

        yield ship_order

    async def receive(self, stock: Mapping[str, int]) -> None:
        await self.inventory.execute([calls.put_item(sku) for sku in stock])
        await self.inventory.receive(stock)

    async def on_hand(self) -> Mapping[str, int]:
        return {level.sku: level.on_hand async for level in self.inventory.iter_levels()}


class Distinv:
    name = "distinv"
    title = "distinv; one client shared by all callers"
    promises = Promises(
        durable="synced by a majority",
        linearizable="updates and reads",
        once="yes, across retries and leader changes",
    )
    works: Sequence[Work] = ("updates", "linearizable reads")
    callers_max: int | None = None

    def version(self) -> str:
        return installed_version("distinv")

    def missing(self) -> str:
        return ""

    async def prepare(self, history: History) -> None:
        store_of(history)

    @asynccontextmanager
    async def start(
        self, directory: Path, history: History | None = None
    ) -> AsyncIterator[Running]:
        if history is None:
            servers = ServerProcesses(3, directory=directory, log_level="warning")
        else:
            servers = servers_on(store_of(history), 3, directory)
        async with servers, servers.client("callers") as inventory:
            if history is None:
                await stock_up(inventory)
            yield Running(servers, inventory)
