"""Clusters of real server processes, for demos, benchmarks and tests.

    async with ServerProcesses(3, loss=0.1) as servers:
        async with servers.client("till-1") as inventory:
            await inventory.put_item("85123A")
            leader = await servers.leader()
            await leader.kill()                          # SIGKILL
            await inventory.receive({"85123A": 100})     # Served by the new leader.
            await leader.start()
        for status in await servers.wait_converged():
            print(status.name, status.seq, status.digest)

Each cluster is isolated. It runs on this machine only, with a unique name, its own beacon port and
a temporary directory. Servers never outlive their parent process: leaving the context stops them,
and they exit if the parent dies.

With `steered=True`, network faults can be injected while the servers run, for example with
`server.faults.cut(…)` and `servers.heal()`. See `distinv.testing.steering`.
"""

from __future__ import annotations

import os
import secrets
import shutil
import tempfile
from collections.abc import Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any

import anyio
from attrs import evolve, frozen

import distinv
from distinv import sync
from distinv._util import platforms, under_test
from distinv._util.concurrency.eventloop import require_running_clock
from distinv._util.context_manager_advice import refuses
from distinv._util.setting_checks import checked_path
from distinv.client.status import SERVING
from distinv.config import Config, FaultSettings, lan
from distinv.discovery.beacon import LOOPBACK_BROADCAST
from distinv.discovery.environment import SERVERS_VARIABLE
from distinv.entry import NodeId
from distinv.errors import ConfigError, PluginError, Unavailable
from distinv.plugins.references import LOADED, loaded_choice
from distinv.testing.ports import ReservedPorts
from distinv.testing.server_process import (
    TIMEOUT_S,
    Place,
    ServerFailed,
    ServerProcess,
    wait_until,
)
from distinv.transport.api import Address, TransportFactory
from distinv.transport.faulty import Cuts, faulty
from distinv.wire.key_file import KEY_VARIABLE, content_or_path, load_key, new_key

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient

__all__ = [
    "Place",
    "ServerFailed",
    "ServerProcess",
    "ServerProcesses",
    "ServerStatus",
]

_STATUS_TIMEOUT_S = 1.0
"""Timeout for one round of status requests to all servers."""


@frozen
class ServerStatus:
    """The status that a server has reported."""

    name: str
    node: NodeId
    role: str
    """One of "leader", "follower", "learner", "candidate" or "blank" (uninitialized).

    On a shared log, the role is "relay" or "waiting".
    """
    seq: int
    digest: str
    """The inventory digest at `seq`."""
    state_digest: str
    applied: int
    """The log index at which `state_digest` was computed. The `seq` and `digest` fields may
    describe a slightly earlier state.
    """
    term: int
    voters: tuple[NodeId, ...]
    """Ids of the voters, as far as this server knows."""
    election: str = ""
    multicast: str = ""
    """Name of the multicast that the server uses."""


@refuses("with", "use `async with` in a coroutine")
class ServerProcesses:
    """A cluster of server processes on this machine, as an async context manager."""

    def __init__(
        self,
        count: int = 3,
        *,
        expect: int | None = 0,
        cluster: str = "demo",
        directory: str | os.PathLike[str] | None = None,
        election: str = "bully",
        multicast: str = "fanout",
        backend: str = "asyncio",
        key: bytes | None = None,
        loss: float = 0.0,
        seed: int | None = None,
        log_level: str = "info",
        arguments: Sequence[str] = (),
        steered: bool = False,
        places: Sequence[Place] | None = None,
        program: Sequence[str] = ("-m", "distinv"),
        starts_s: Sequence[float] = (),
        log: str | None = None,
        transport: str | None = None,
    ) -> None:
        """Configure the cluster without starting it.

        Args:
            count: Number of servers.
            expect: Number of servers that must be present to bootstrap the cluster. 0 means
                `count`, and None omits `--expect`.
            cluster: Prefix of the cluster's name. A random suffix is added.
            directory: Directory for the servers' data and logs, which is kept afterwards. By
                default a temporary directory is used and removed.
            election: Name of the election plugin.
            multicast: Name of the multicast plugin.
            backend: The servers' event loop, "asyncio" or "trio".
            key: Cluster key that encrypts all traffic. If it is None and the environment contains a
                key, a new key is generated.
            loss: Probability of packet loss, for all servers and for clients from `client`.
            seed: Seed that makes the packet loss reproducible.
            log_level: The servers' log level.
            arguments: Additional arguments for `distinv serve`.
            steered: Whether network faults can be injected through each server's `faults`.
            places: The host of each server, if the servers should not run on loopback. This
                requires a `key`.
            program: Python arguments that replace `-m distinv`. The program receives the arguments
                of `distinv serve`.
            starts_s: Start delay of each server, in seconds after the context is entered. By
                default all servers start at once.
            log: URL of a shared log.
            transport: Transport of the servers and clients, as "NAME" or "NAME:ARGUMENT". By
                default the servers listen on UDP and TCP, and the clients use UDP. Beacons need
                UDP, so with any other transport every process is given the servers' addresses.

        Raises:
            PluginError: The transport is unknown, or a plugin is given as `MODULE:NAME`.
            ServerFailed: No port is free.
        """
        self.transport = transport
        _transport_factory(transport)
        for kind, choice in ("election", election), ("multicast", multicast):
            # The servers would run any code that their command line names.
            if ":" in choice and (kind, choice) not in LOADED:
                raise PluginError(f"unknown {kind} {choice!r}; give the name of an installed one")
        self.cluster = f"{cluster}-{secrets.token_hex(3)}"
        under_test.add_test_cluster(self.cluster)
        if key is not None:
            key = load_key(content_or_path(key))
        # A client without an explicit key would use the key from the environment.
        self.key = new_key() if key is None and KEY_VARIABLE in os.environ else key
        self._directory = None if directory is None else Path(checked_path("directory", directory))
        self._keep = directory is not None
        self._loss = loss
        self._seed = seed
        self._steered = steered
        self._places = places
        self._program = program
        self.log = log
        self._starts_s = starts_s or (0.0,) * count
        self._ports = ReservedPorts()
        self.beacon_port = self._ports.take()
        self._count = count
        self._arguments = (
            *("--cluster", self.cluster),
            *(() if expect is None else ("--expect", str(expect or count))),
            *("--beacon-port", str(self.beacon_port)),
            # After a switch, a server would warn about a default that was passed explicitly.
            *(() if election == "bully" else ("--election", election)),
            *(() if multicast == "fanout" else ("--multicast", multicast)),
            *("--backend", backend, "--log-level", log_level),
            *("--json", "--until-stdin-closes", "--no-backups"),
            *arguments,
        )
        self._all_places: list[Place] = []
        self.servers: tuple[ServerProcess, ...] = ()
        self._stack = AsyncExitStack()
        self._watcher: InventoryClient | None = None

    # --- lifecycle ------------------------------------------------------------------------------

    async def __aenter__(self) -> ServerProcesses:
        """Start all servers and wait until they have formed a cluster.

        Raises:
            ServerFailed: A server exits or is not ready in time.
        """
        require_running_clock()
        directory = self.directory
        directory.mkdir(parents=True, exist_ok=True)
        if self.key is not None:
            _write_key(self._key_file, self.key)
        places = self._all_places = [
            *(self._places or [self._loopback() for _ in range(self._count)])
        ]
        self.servers = tuple(self._server(n, place) for n, place in enumerate(places, 1))
        try:
            await self._launch()
            await self.wait_ready()
            self._watcher = await self._stack.enter_async_context(self.client("watcher"))
        except BaseException:
            self._end()
            raise
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        try:
            await self._stack.aclose()
            if error is None:
                await self.stop()
        finally:
            self._end()

    async def _launch(self) -> None:
        began = anyio.current_time()
        for number, start_s in sorted(enumerate(self._starts_s), key=lambda each: each[1]):
            await anyio.sleep_until(began + start_s)
            self.servers[number].launch()

    async def stop(self) -> None:
        """Stop all servers concurrently with SIGTERM, and wait until they have exited."""
        async with anyio.create_task_group() as group:
            for server in self.servers:
                group.start_soon(server.stop)

    def _end(self) -> None:
        for server in self.servers:
            server.end()
        self._ports.release()
        if self._directory is not None and not self._keep:
            shutil.rmtree(self._directory, ignore_errors=True)

    @property
    def beacon_address(self) -> Address:
        """The address to which the servers send their beacons, on Linux."""
        return (LOOPBACK_BROADCAST, self.beacon_port)

    @property
    def directory(self) -> Path:
        """The directory for the servers' data and logs, created on first access."""
        if self._directory is None:
            self._directory = Path(tempfile.mkdtemp(prefix="distinv-"))
        self._directory.mkdir(parents=True, exist_ok=True)
        return self._directory

    # --- operations -----------------------------------------------------------------------------

    def __getitem__(self, name: str) -> ServerProcess:
        for server in self.servers:
            if server.name == name:
                return server
        raise KeyError(name)

    @property
    def running(self) -> tuple[ServerProcess, ...]:
        return tuple(server for server in self.servers if server.running)

    @property
    def client_arguments(self) -> tuple[str, ...]:
        """Command-line arguments that connect a `distinv` client command to this cluster."""
        key = () if self.key is None else ("--key", str(self._key_file))
        loss = ("--loss", str(self._loss)) if self._loss else ()
        port = ("--beacon-port", str(self.beacon_port))
        return ("--cluster", self.cluster, *port, *key, *loss, *self._transport_arguments)

    @property
    def config(self) -> Config:
        """The configuration that clients need in order to find this cluster."""
        config = lan()
        faults = FaultSettings(loss=self._loss, seed=self._seed)
        network = evolve(config.network, beacon_port=self.beacon_port, faults=faults)
        if self.key and all((each.bind or "").startswith("127.") for each in self._places or ()):
            # With a key and the default host, a client would broadcast on every interface.
            network = evolve(network, host="localhost")
        return evolve(config, network=network)

    def client(
        self,
        name: str = "client",
        *,
        cuts: Cuts | None = None,
        transport: str | None = None,
        **settings: Any,
    ) -> InventoryClient:
        """Create a client of this cluster, with the same packet loss as the servers.

        Args:
            name: The client's name.
            cuts: Network partitions to apply to this client.
            transport: The client's transport, if it differs from the cluster's.
            **settings: Additional arguments for `InventoryClient`.

        Returns:
            An unconnected client. Enter it with `async with`.
        """
        from distinv.client.client import InventoryClient

        config = self.config
        bad_network = self._loss > 0 or cuts is not None
        transport = transport or self.transport
        factory = _transport_factory(transport)
        settings.setdefault("servers", self._addresses_for(transport))
        return InventoryClient(
            self.cluster,
            name=name,
            key=self.key,
            transport=faulty(factory, config.network.faults, cuts) if bad_network else factory,
            config=config,
            **settings,
        )

    def blocking_client(
        self, name: str = "client", *, transport: str | None = None
    ) -> sync.InventoryClient:
        """Create a blocking client of this cluster. Only the servers' side drops its datagrams."""
        transport = transport or self.transport
        return sync.InventoryClient(
            self.cluster,
            name=name,
            key=self.key,
            servers=self._addresses_for(transport),
            transport=_transport_factory(transport),
            config=self.config,
        )

    async def add(self) -> ServerProcess:
        """Start an additional server, wait until it has joined the cluster, and return it.

        Raises:
            ServerFailed: The server exits or is not ready in time.
        """
        self._all_places.append(self._loopback())
        server = self._server(len(self.servers) + 1, self._all_places[-1])
        self.servers += (server,)
        server.launch()
        await server.wait_ready(TIMEOUT_S)
        return server

    async def start_on_log(self, url: str) -> None:
        """Restart the stopped servers on a different shared log.

        Args:
            url: URL of the new shared log.

        Raises:
            ServerFailed: A server exits or is not ready in time.
        """
        await self._stack.aclose()  # The `watcher` client belongs to the old cluster.
        self.log = url
        self._places = [server.place for server in self.servers]
        await self.__aenter__()

    def heal(self) -> None:
        """Remove all network partitions that were injected into the servers."""
        for server in self.servers:
            server.faults.heal()

    async def wait_ready(self, timeout: float = TIMEOUT_S) -> None:
        """Wait until every launched server knows a leader.

        Args:
            timeout: Seconds to wait.

        Raises:
            ServerFailed: A server exits, which is reported immediately, or the timeout expires. The
                message lists the servers that are not ready.
        """
        launched = [server for server in self.servers if server.launched]

        def unready() -> list[ServerProcess]:
            for server in launched:
                server.check()
            return [server for server in launched if not server.is_ready]

        await wait_until(
            lambda: not unready(),
            timeout,
            lambda: "not ready: " + ", ".join(server.describe() for server in unready()),
        )

    async def leader(self, timeout: float = TIMEOUT_S) -> ServerProcess:
        """Wait for a leader and return it.

        Args:
            timeout: Seconds to wait.

        Returns:
            The running leader or, on a shared log, any server that accepts commands.

        Raises:
            ServerFailed: There is no leader within the timeout.
        """
        found: list[ServerProcess] = []

        async def poll() -> bool:
            leaders = [status for status in await self.ask() if status.role in SERVING]
            if leaders:
                newest = max(leaders, key=lambda status: status.term)
                found.append(self[newest.name])
            return bool(found) and found[-1].running

        await wait_until(poll, timeout, "there is no leader")
        return found[-1]

    async def statuses(self, timeout: float = TIMEOUT_S) -> tuple[ServerStatus, ...]:
        """Return the status of every launched server, sorted by name.

        Args:
            timeout: Seconds to wait.

        Raises:
            ServerFailed: A server exits or does not respond within the timeout.
        """
        found: dict[str, ServerStatus] = {}

        async def poll() -> bool:
            found.update((status.name, status) for status in await self.ask())
            for server in self.servers:
                server.check()
            return all(server.name in found for server in self.servers if server.launched)

        await wait_until(poll, timeout, "some servers have not responded")
        return tuple(found[name] for name in sorted(found))

    async def wait_converged(self, timeout: float = TIMEOUT_S) -> tuple[ServerStatus, ...]:
        """Wait until all running servers have applied the same log index.

        Args:
            timeout: Seconds to wait.

        Returns:
            The servers' statuses, sorted by name. Comparing the digests is left to the caller.

        Raises:
            ServerFailed: A server exits, or the servers do not converge within the timeout.
        """
        found: list[tuple[ServerStatus, ...]] = []

        async def poll() -> bool:
            found.append(await self.statuses(timeout))
            # The digest is computed in the background, so `seq` can lag behind `applied`.
            return len({(status.applied, status.seq) for status in found[-1]}) == 1

        await wait_until(poll, timeout, "the servers have not reached the same log index")
        return found[-1]

    @property
    def watcher(self) -> InventoryClient:
        """The client that polls the servers' status. It can also send admin requests."""
        assert self._watcher is not None, "enter the context first"
        return self._watcher

    async def ask(self) -> list[ServerStatus]:
        """Return the statuses of the servers that respond within one second."""
        try:
            replies = await self.watcher.status(timeout=_STATUS_TIMEOUT_S)
        except Unavailable:
            return []
        return [
            ServerStatus(
                name=reply.name,
                node=NodeId(reply.node),
                role=reply.role,
                seq=reply.seq,
                digest=reply.digest,
                state_digest=reply.state_digest,
                applied=reply.applied,
                term=reply.ballot.term,
                voters=tuple(NodeId(each.node) for each in reply.servers if each.votes),
                election=reply.election or "",
                multicast=reply.multicast or "",
            )
            for reply in replies
        ]

    # --- internals ------------------------------------------------------------------------------

    @property
    def _key_file(self) -> Path:
        assert self._directory is not None, "enter the context first"
        return self._directory / "key"

    def _server(self, number: int, place: Place) -> ServerProcess:
        key = () if self.key is None else ("--key", str(self._key_file))
        python = platforms.interpreter()
        return ServerProcess(
            f"server-{number}",
            self.directory,
            [
                *(python.executable, *self._program, "serve", *self._arguments),
                *key,
                *self._transport_arguments,
                *(() if self.log is None else ("--log", self.log)),
                *self._faults(number),
            ],
            _environment() | python.variables,
            place,
            steered=self._steered,
        )

    @property
    def _transport_arguments(self) -> tuple[str, ...]:
        chosen = () if self.transport is None else ("--transport", self.transport)
        addresses = self._addresses_for(self.transport)
        return (*chosen, "--servers", ",".join(addresses)) if addresses else chosen

    def _addresses_for(self, transport: str | None) -> list[str]:
        """Return the servers' addresses, or no addresses if this transport can send beacons."""
        if transport in (None, "udp"):
            return []
        addresses = [place.reached_at or place.bind or "" for place in self._all_places]
        if not all(addresses):
            raise ConfigError(f"with the transport {transport}, give each Place an address")
        return addresses

    def _loopback(self) -> Place:
        """Reserve a loopback port for one server."""
        return Place(bind=f"127.0.0.1:{self._ports.take()}")

    def _faults(self, number: int) -> list[str]:
        faults = ["--loss", str(self._loss)] if self._loss else []
        return faults if self._seed is None else [*faults, "--seed", str(self._seed + number)]


def _transport_factory(name: str | None) -> TransportFactory:
    from distinv.plugins.manager import plugins_with  # Importing pluggy is slow.

    return plugins_with(()).transport("udp" if name is None else loaded_choice("transport", name))


def _environment() -> dict[str, str]:
    """Return an environment that imports this copy of distinv and selects no cluster or key."""
    env = {
        name: value
        for name, value in os.environ.items()
        if name not in (KEY_VARIABLE, SERVERS_VARIABLE, "DISTINV_CLUSTER")
    }
    # A test cluster leaves no record of its data. On Windows, `os.devnull` is a relative path.
    env["XDG_STATE_HOME"] = os.path.abspath(os.devnull)
    package = str(Path(distinv.__file__).parents[1])
    env["PYTHONPATH"] = os.pathsep.join(filter(None, (package, env.get("PYTHONPATH", ""))))
    return env


def _write_key(path: Path, key: bytes) -> None:
    path.touch(0o600)
    path.write_text(key.hex() + "\n")
