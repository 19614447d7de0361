"""A store or a cluster with real files, and the faults that can happen to it."""

import sqlite3
from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, closing, contextmanager
from itertools import count
from pathlib import Path
from typing import Any

import anyio
from anyio.abc import TaskGroup
from attrs import evolve

from distinv import (
    Cluster,
    Config,
    DistinvError,
    InventoryClient,
    InventoryStore,
    PartitionedClient,
    sync,
)
from distinv.credentials import Claims, make_claims, write_credential
from distinv.partitions.routing import partition_number
from distinv.runtime import driver
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.download import download_backup
from distinv.runtime.snapshots import STORE_FILE
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing.cluster import MemoryServer, quick
from distinv.testing.ports import ReservedPorts
from distinv.transport.api import Address, TransportContext
from distinv.transport.memory import MemoryNetwork
from distinv.transport.udp import open_udp
from distinv.wire.keyring import make_credential
from distinv.wire.versions import NEWEST_PROTOCOL
from machinery.disk import Disk, StalledCommitter
from machinery.network import Network, PluginTransport
from machinery.tills import BlockingTill, HttpTill
from machinery.ways import WITH_THREADS

_PATIENCE_S = 30
"""Virtual time within which everything that can succeed must succeed."""
_HTTP_TIMEOUT_S = 3
_POLL_S = 0.01
_BORROWING_TRIES = 20
_PARTITIONS = 2
_CLUSTER_KEY = bytes(range(32))
_SHOP_NUMBERS = count(1)


async def _outcome_of(call: Awaitable[Any]) -> Any:
    """Return the result of a call, or the error that distinv raises."""
    try:
        return await call
    except DistinvError as error:
        return error


class _BackgroundCall:
    def __init__(self, call: Awaitable[Any], tasks: TaskGroup) -> None:
        self._done = anyio.Event()
        self._outcome: Any = None
        tasks.start_soon(self._run, call)

    async def _run(self, call: Awaitable[Any]) -> None:
        self._outcome = await _outcome_of(call)
        self._done.set()

    def __await__(self) -> Generator[Any, None, Any]:
        yield from self._done.wait().__await__()
        if isinstance(self._outcome, DistinvError):
            raise self._outcome
        return self._outcome


class StockedShop:
    """An inventory that starts with 5 mugs and 1 plate."""

    till: Any
    """The first till, which has booked that stock."""

    def __init__(self, directory: Path, disk: Disk) -> None:
        self._directory = directory
        self._disk = disk
        self._stack = AsyncExitStack()

    @asynccontextmanager
    async def opened(self) -> AsyncIterator[StockedShop]:
        async with anyio.create_task_group() as self._tasks, self._stack:
            self._stack.push_async_callback(self._close)
            await self.start()
            self.till = await self.open_till()
            await self._wait_for_newest_protocol()
            await self.till.put_item("PLATE")
            await self.till.receive({"MUG": 5, "PLATE": 1})
            yield self
            self._tasks.cancel_scope.cancel()

    async def _wait_for_newest_protocol(self) -> None:
        """Do nothing, unless servers must first agree on a protocol."""

    async def _close(self) -> None:
        """Stop everything at the end of the test."""
        await self.lose_power()

    def begin(self, call: Awaitable[Any]) -> Awaitable[Any]:
        """Start a call in the background. Await the result to get its outcome."""
        return _BackgroundCall(call, self._tasks)

    async def send(self, call: Awaitable[Any]) -> Awaitable[Any]:
        """Like `begin`, but wait until the call has started, so that a later one comes after it."""
        begun = self.begin(call)
        await anyio.sleep(_POLL_S / 100)
        return begun

    async def open_till(self) -> Any:
        """Return a new till, with a connection and a session of its own."""
        raise NotImplementedError

    async def start(self) -> None:
        """Start everything that has stopped."""
        raise NotImplementedError

    async def lose_power(self) -> None:
        """Stop everything at once, and discard all writes that were not synced."""
        raise NotImplementedError

    async def back_up(self, path: Path) -> None:
        raise NotImplementedError


def _change_mugs(store: Path) -> None:
    with closing(sqlite3.connect(store)) as database, database:
        change = "UPDATE levels SET on_hand = on_hand + 64 WHERE sku = 'MUG'"
        assert database.execute(change).rowcount == 1


class StoreShop(StockedShop):
    """An `InventoryStore`, which all tills share."""

    def __init__(self, directory: Path, disk: Disk) -> None:
        super().__init__(directory, disk)
        self._path = directory / "store" / STORE_FILE
        self._path.parent.mkdir()
        self._till: BlockingTill | None = None
        self._store: InventoryStore | None = None

    async def open_till(self) -> BlockingTill:
        if self._till is None:
            self._till = BlockingTill(self._store)
            await self._till.put_item("MUG")
        return self._till

    async def start(self) -> None:
        self._store = InventoryStore(self._path)
        if self._till is not None:
            self._till.inventory = self._store

    async def lose_power(self) -> None:
        if self._store is None:
            return
        self._disk.count_syncs_of_sqlite(self._path)
        image = self._disk.image(self._path.parent)
        self._store.close()
        self._store = None
        self._disk.restore(self._path.parent, image)

    async def back_up(self, path: Path) -> None:
        await self.till.backup(path)

    def damage_store(self) -> None:
        """Change the number of mugs in the file. The power must be off."""
        _change_mugs(self._path)


class ClusterShop(StockedShop):
    """A cluster whose servers run in the test's event loop."""

    def __init__(
        self, directory: Path, disk: Disk, way: str, server_count: int, **server_options: Any
    ) -> None:
        super().__init__(directory, disk)
        self._way = way
        # A process remembers the unknown outcomes of a cluster by its name.
        self._name = f"shop-{next(_SHOP_NUMBERS)}"
        self._options = {"config": _config()}
        self._server_options = server_options
        # The lambda finds the virtual clock, which replaces this function later.
        self._log_service = MemoryLogService(lambda: driver.calendar_us())
        self._addresses_of_tills: dict[Any, set[Address]] = {}
        if way in WITH_THREADS:
            ports = ReservedPorts()
            self._stack.callback(ports.release)
            addresses = [("127.0.0.1", ports.take()) for _ in range(server_count)]
            self._network = Network(addresses, open_udp)
        else:
            self._memory = MemoryNetwork()
            addresses = [(f"127.0.0.{number + 1}", 4747) for number in range(server_count)]
            self._network = Network(addresses, self._memory.open_transport)
            self._options["discovery"] = self._memory.open_discovery
        self._options["servers"] = addresses
        self.servers = [
            MemoryServer(f"server-{number}", address, self._make_server)
            for number, address in enumerate(addresses, 1)
        ]

    def _make_server(self, server: MemoryServer) -> Cluster:
        options = {**self._options, **self._server_options}
        if self._way == "shared-log":
            options["log"] = self._network.log_of(server.address, self._log_service.open)
        else:
            options["expect"] = len(self.servers)
        return Cluster(
            self._name,
            data_dir=self._data_dir(server),
            bind="{}:{}".format(*server.address),
            transport=self._network.open_transport,
            key=_CLUSTER_KEY,
            seed=self.servers.index(server),
            **options,
        )

    def _data_dir(self, server: MemoryServer) -> Path:
        return self._directory / server.name

    # --- Tills --------------------------------------------------------------------------------

    async def open_till(self, timeout: float = _PATIENCE_S) -> Any:
        earlier_clients = set(self._network.clients)
        till = await self._open_till(_CLUSTER_KEY, timeout)
        await till.put_item("MUG", timeout=_PATIENCE_S)  # The first command opens the session.
        self._addresses_of_tills[till] = self._network.clients - earlier_clients
        return till

    async def open_till_that_may_only_read(self) -> Any:
        return await self.open_till_with(make_claims("display", may="read"))

    async def open_till_with(self, claims: Claims) -> Any:
        credential = make_credential(_CLUSTER_KEY, claims)
        path = self._directory / f"{claims.name}.key"
        path.touch(mode=0o600)
        path.write_text(write_credential(credential))
        return await self._open_till(path, _PATIENCE_S)

    async def _open_till(self, key: bytes | Path, timeout: float) -> Any:
        options = {"key": key, "seed": len(self._addresses_of_tills), **self._options}
        options["timeout"] = _HTTP_TIMEOUT_S if self._way == "http" else timeout
        if self._way in WITH_THREADS:
            till = BlockingTill(self._make_blocking_client(**options))
            self._stack.push_async_callback(till.close)
            await till.run(till.inventory.__enter__)
            return till
        client = self._make_client(transport=self._memory.open_transport, **options)
        await self._tasks.start(_keep_open, client)
        return HttpTill(client) if self._way == "http" else client

    def _make_client(self, **options: Any) -> Any:
        return InventoryClient(self._name, **options)

    def _make_blocking_client(self, **options: Any) -> Any:
        transport = _open_udp_as_plugin if self._way == "blocking-in-loop" else "udp"
        backend = "trio" if self._way == "blocking-trio" else "asyncio"
        return sync.InventoryClient(self._name, transport=transport, backend=backend, **options)

    async def tries_on_the_intended_path(self, till: Any) -> AsyncIterator[None]:
        """Yield when the till is connected and idle, and has received one more mug.

        If its next call should have borrowed the socket but found the loop awake, yield again.
        """
        for _ in range(_BORROWING_TRIES):
            await till.receive({"MUG": 1}, timeout=_PATIENCE_S)
            if self._way != "blocking-borrowed":
                yield
                return
            before = till.borrowed_calls
            yield
            if till.borrowed_calls > before:
                return
        raise AssertionError("no caller has borrowed the socket")

    # --- Servers ------------------------------------------------------------------------------

    async def start(self, *servers: MemoryServer) -> None:
        """Start these servers, or all servers, and wait until the cluster has a leader."""
        for server in servers or self.servers:
            if not server.running:
                self._network.unplugged.discard(server.address)
                await self._tasks.start(server.live)
        await self.leader()

    async def _close(self) -> None:
        """Stop the servers, and raise the error of any server that has failed."""
        for server in self.servers:
            await server.end(orderly=False)
        for server in self.servers:
            if server.failure is not None:
                raise server.failure

    async def _wait_for_newest_protocol(self) -> None:
        """Wait until the servers know each other's versions, which a command then records."""
        leader = await self.leader()
        with anyio.fail_after(_PATIENCE_S):
            while leader.cluster.status().protocol < NEWEST_PROTOCOL:
                await anyio.sleep(_POLL_S)
                await self.till.put_item("MUG")

    async def leader(self) -> MemoryServer:
        """Wait for a leader that is not cut off. On a shared log, every server counts as one."""
        await self.wait_until(self._leaders)
        return self._leaders()[0]

    def _leaders(self) -> list[MemoryServer]:
        leaders = [server for server in self.servers if server.is_leader]
        return [server for server in leaders if server.address not in self._network.cut_off]

    async def server_of(self, till: Any) -> MemoryServer:
        """Return the server that executes a till's calls."""
        if self._way != "shared-log":
            return await self.leader()
        [address] = [known.address for known in till.servers if known.home]
        [server] = [server for server in self.servers if server.address == address]
        return server

    def servers_except(self, excluded: MemoryServer) -> list[MemoryServer]:
        return [server for server in self.servers if server is not excluded]

    async def wait_until(self, condition: Callable[[], object]) -> None:
        with anyio.fail_after(_PATIENCE_S):
            while not condition():
                await anyio.sleep(_POLL_S)

    async def wait_until_applied(self, seq: int) -> None:
        """Wait until every running server has applied the command with this seq."""
        running = [server.cluster for server in self.servers if server.running]
        await self.wait_until(lambda: all(server.status().seq >= seq for server in running))

    async def stop(self, server: MemoryServer) -> None:
        """Shut a server down in good order, so that its store has every command so far."""
        await self.wait_until_applied(self._newest_seq())
        await server.end(orderly=True)

    def _newest_seq(self) -> int:
        return max(server.cluster.status().seq for server in self.servers if server.running)

    async def back_up(self, path: Path) -> None:
        await download_backup(self.till, path)

    def back_up_files_of(self, server: MemoryServer, path: Path) -> None:
        back_up(self._data_dir(server), path)

    async def mugs_according_to(self, server: MemoryServer) -> int:
        """Let a server catch up, stop it, and return the figure from its own files."""
        await self.wait_until_applied(self._newest_seq())
        await server.end(orderly=False)
        copy = self._directory / f"copy-of-{server.name}"
        self.back_up_files_of(server, copy)
        with InventoryStore(copy) as store:
            return store.available("MUG")

    def has_replaced_its_store(self, server: MemoryServer) -> bool:
        return (self._data_dir(server) / "damaged-1").exists()

    # --- Faults -------------------------------------------------------------------------------

    def lose_replies(self) -> None:
        """Lose everything that a server sends to a till. Requests still arrive."""
        self._network.loses_replies = True

    def cut_off(self, *members: Any) -> None:
        """Separate these servers and tills from all others, and from the shared log."""
        for member in members:
            if member in self.servers:
                self._network.cut_off.add(member.address)
            else:
                self._network.cut_off |= self._addresses_of_tills[member]

    def confine(self, till: Any, server: MemoryServer) -> None:
        """Let a till reach only this server. The servers still reach each other."""
        for other in self.servers_except(server):
            for address in self._addresses_of_tills[till]:
                self._network.cut_links.add(frozenset((address, other.address)))

    async def lose_quorum(self) -> None:
        """Separate each server from the others and from the shared log, until all have noticed."""
        self._network.isolates_servers = True
        await self.wait_until(lambda: not self._leaders())

    def repair_network(self) -> None:
        self._network.isolates_servers = False
        self._network.loses_replies = False
        self._network.cut_off.clear()
        self._network.cut_links.clear()

    @contextmanager
    def repairing_network_after(self, seconds: float) -> Iterator[anyio.Event]:
        """Repair the network after this time and set the event, or else when the block ends."""
        repaired = anyio.Event()
        waiting = anyio.CancelScope()

        async def repair_later() -> None:
            with waiting:
                await anyio.sleep(seconds)
                self.repair_network()
                repaired.set()

        self._tasks.start_soon(repair_later)
        try:
            yield repaired
        finally:
            waiting.cancel()
            self.repair_network()

    def stall_disks(self, *servers: MemoryServer) -> None:
        """Keep these servers from syncing their logs. They still send and receive messages."""
        for server in servers:
            running = server.cluster._driver
            running._storage = StalledCommitter(running._storage, running._committed.put)

    def resume_disks(self, *servers: MemoryServer) -> None:
        for server in servers:
            running = server.cluster._driver
            running._storage = running._storage.resume()

    async def crash(self, *servers: MemoryServer) -> None:
        """Cut the power of these servers at once. They lose all writes that were not synced."""
        images = {server: self._disk.image(self._data_dir(server)) for server in servers}
        self._network.unplugged.update(server.address for server in servers)
        for server, image in images.items():
            await server.end(orderly=False)
            self._disk.restore(self._data_dir(server), image)

    async def lose_power(self) -> None:
        await self.crash(*[server for server in self.servers if server.running])

    def damage_store(self, server: MemoryServer) -> None:
        """Change the number of mugs in the store of a server that has stopped."""
        _change_mugs(self._data_dir(server) / STORE_FILE)

    def damage_journal(self, server: MemoryServer) -> None:
        """Turn the mugs of the last such command into jugs, on a server that has stopped."""
        segments = sorted((self._data_dir(server) / "journal").iterdir())
        segment = [segment for segment in segments if b"MUG" in segment.read_bytes()][-1]
        before, _, after = segment.read_bytes().rpartition(b"MUG")
        segment.write_bytes(before + b"JUG" + after)

    async def damage_memory(self, server: MemoryServer) -> None:
        """Change the number of mugs in the memory of a running server."""
        await self.wait_until_applied(self._newest_seq())
        server.cluster._engine.machine._tables.level("MUG", "main").on_hand += 64


class PartitionedShop(ClusterShop):
    """A partitioned inventory, in which each server is a cluster of its own."""

    def __init__(self, directory: Path, disk: Disk, way: str) -> None:
        assert partition_number("MUG", _PARTITIONS) != partition_number("CUP", _PARTITIONS)
        super().__init__(directory, disk, way, _PARTITIONS)
        self._names = [f"{self._name}-{server.name}" for server in self.servers]

    def _make_server(self, server: MemoryServer) -> Cluster:
        number = self.servers.index(server)
        return Cluster(
            self._names[number],
            data_dir=self._data_dir(server),
            bind="{}:{}".format(*server.address),
            transport=self._network.open_transport,
            key=_CLUSTER_KEY,
            seed=number,
            expect=1,
            **self._options | {"servers": [server.address]},
        )

    def _make_client(self, **options: Any) -> Any:
        return PartitionedClient(self._names, **options)

    def _make_blocking_client(self, **options: Any) -> Any:
        return sync.PartitionedClient(self._names, transport="udp", **options)


def _config() -> Config:
    config = quick()
    return evolve(
        config,
        limits=evolve(config.limits, journal_segment_bytes=32 << 10),
        network=evolve(config.network, host="localhost"),
    )


async def _keep_open(client: InventoryClient, *, task_status: Any) -> None:
    """Hold a client open in a task of its own, because the fixture's task must close it."""
    async with client:
        task_status.started()
        await anyio.sleep_forever()


async def _open_udp_as_plugin(context: TransportContext) -> PluginTransport:
    return PluginTransport(await open_udp(context))
