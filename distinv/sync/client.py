"""The blocking client of one cluster, and the thread in which an asynchronous one runs for it."""

from __future__ import annotations

import os
import sys
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, Self, TypeAlias, TypeVar

import anyio
import anyio.lowlevel
from attrs import frozen

from distinv.api.asks import Ask
from distinv.api.backend import Backend, backend_of
from distinv.api.binding import AsyncMethod, Method, described_as
from distinv.api.calls import Call
from distinv.api.methods import BlockingInventory
from distinv.api.stock_copy import StockCopy
from distinv.api.values import Refusal
from distinv.api.watching import Watch
from distinv.client import client, live
from distinv.client.attempts import Attempts
from distinv.client.loop_thread import LoopThread
from distinv.client.status import KnownServer
from distinv.config import Config
from distinv.discovery.api import DiscoveryFactory
from distinv.errors import ConfigError, DistinvError
from distinv.inventory.protocol.queries import History
from distinv.model import Receipt
from distinv.transport.api import Address, TransportFactory
from distinv.wire.events import Notice

if TYPE_CHECKING:  # Most programs need neither, and should not wait for their import.
    from anyio.from_thread import BlockingPortal

    from distinv.partitions.client import PartitionedClient

_P = ParamSpec("_P")
T = TypeVar("T")
Client = TypeVar("Client", client.InventoryClient, "PartitionedClient")
Key: TypeAlias = bytes | str | os.PathLike[str]


@frozen
class _Line(Generic[Client]):
    """An asynchronous client, and the way to the event loop that runs it."""

    portal: LoopThread | BlockingPortal
    client: Client
    is_borrowed: bool = False
    """The loop belongs to somebody else, who also closes the client."""


class ThreadBackend(Backend, Generic[Client]):
    """Runs an asynchronous client in a thread, which the first call of each process starts.

    Its methods block, and never suspend.
    """

    def __init__(self, make: Callable[[], Client], event_loop: str) -> None:
        if event_loop not in anyio.get_all_backends():
            raise ConfigError(f"the backend must be asyncio or trio, not {event_loop!r:.60}")
        unused = make()  # Invalid settings are reported now.
        self.claims = backend_of(unused).claims
        self._class_name = type(unused).__name__
        self._make: Callable[[], Client] = make
        self._event_loop = event_loop
        self._closed = False
        self.lines: dict[int, _Line[Client]] = {}
        """By process: threads do not survive a fork."""

    def close(self) -> None:
        if sys.is_finalizing():
            return  # see `line`
        self._closed = True
        line = self.lines.get(os.getpid())
        if line is not None and not line.is_borrowed and isinstance(line.portal, LoopThread):
            line.portal.stop()

    def line(self) -> _Line[Client]:
        """Raises ConfigError when closed, and in a `__del__` at the very end of the program.

        By then Python has stopped the loop's thread for good, and whoever waited for it would for
        ever.
        """
        if sys.is_finalizing():
            raise ConfigError(
                "the program ends, and its connections have ended: close things before"
            )
        if self._closed:
            raise ConfigError(f"this {self._class_name} is closed: make another one")
        process = os.getpid()
        return self.lines.get(process) or self._open(process)

    def _open(self, process: int) -> _Line[Client]:
        """Start the loop, unless another thread or greenlet has just done so."""
        made = self._make()
        loop = LoopThread(made, self._event_loop, on_end=lambda: self.lines.pop(process, None))
        line = self.lines.setdefault(process, _Line(loop, made))
        if line.portal is loop:
            loop.start()
            if self._closed:
                loop.stop()
        return line

    def call(self, work: Callable[[Client], Awaitable[T]]) -> T:
        """Await `work(client)` in the loop."""
        line = self.line()
        return line.portal.call(work, line.client)

    async def send(self, call: Call[T], timeout: float | None) -> T:
        line = self.line()
        backend = backend_of(line.client)
        try:
            return line.portal.call(backend.send, call, timeout)
        except DistinvError:
            raise
        except BaseException:  # Ctrl-C, or a time limit of gevent or of a task queue
            if call.idempotency_key:
                _leave_in_doubt(line, backend.attempts, call.idempotency_key)
            raise

    async def begin(self, call: Call[Any], timeout: float | None) -> Any:
        return self.call(lambda client: backend_of(client).begin(call, timeout))

    async def end(self, begun: Any) -> Any:
        return self.call(lambda client: backend_of(client).end(begun))

    async def resolve(self, key: str, timeout: float | None) -> Receipt | Refusal | None:
        return self.call(lambda client: backend_of(client).resolve(key, timeout))

    async def ask(self, ask: Ask[T]) -> T:
        return self.call(lambda client: backend_of(client).ask(ask))

    async def next_history(self, watch: Watch) -> History:
        return self.call(lambda client: backend_of(client).next_history(watch))


def _leave_in_doubt(line: _Line[Client], attempts: Attempts, key: str) -> None:
    """Keep the answer to an interrupted call, which nobody will see, from settling its key."""

    async def once_it_has_begun() -> None:
        await anyio.lowlevel.checkpoint()
        attempts.doubt(key)

    attempts.doubt(key)
    line.portal.start_task_soon(once_it_has_begun)


class Threaded(BlockingInventory, Generic[Client]):
    """The part that the blocking clients have in common."""

    _backend: ThreadBackend[Client]

    def __enter__(self) -> Self:
        self._backend.line().portal.call(lambda: None)  # raises if the network cannot be opened
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    def close(self) -> None:
        """End the calls that are still open in other threads, and close the network."""
        self._backend.close()


def in_loop(method: AsyncMethod[_P, T]) -> Method[_P, T]:
    """Derive the blocking form of a method that only the asynchronous clients have."""

    def run(self: Threaded[Any], /, *args: _P.args, **kwargs: _P.kwargs) -> Any:
        return self._backend.call(lambda entered: getattr(entered, name)(*args, **kwargs))

    name = method.__name__
    derived: Method[_P, T] = described_as(method, run, method.__annotations__["return"])
    return derived


class InventoryClient(Threaded[client.InventoryClient]):
    """A blocking client of the cluster `cluster_name`.

    Every command also takes `reason`, `reference`, `note`, `occurred_at`, `idempotency_key` and
    `timeout` (seconds); every question `read`, `min_seq` and `timeout`. How calls end is told under
    `distinv.InventoryClient`. Commands of one thread take effect in the order of their calls.

    Close it when it is not needed any more, or use it as a context manager; a program may also just
    end.
    """

    def __init__(
        self,
        cluster_name: str,
        *,
        key: bytes | str | os.PathLike[str] | None = None,
        servers: Iterable[str | Address] | None = None,
        plugins: Iterable[object] = (),
        name: str | None = None,
        timeout: float | None = None,
        discovery: str | DiscoveryFactory | None = None,
        transport: str | TransportFactory = "udp",
        config: Config | None = None,
        insecure: bool = False,
        seed: int | None = None,
        backend: str = "asyncio",
        tracer: client.Tracer | None = None,
    ) -> None:
        """What `distinv.InventoryClient` takes; `backend` is the event loop, asyncio or trio.
        Under gevent it is always asyncio.

        Raises ConfigError and PluginError.
        """
        addresses = servers if servers is None or isinstance(servers, str) else list(servers)
        make = partial(
            client.InventoryClient,
            cluster_name,
            key=key,
            servers=addresses,
            plugins=list(plugins),
            name=name,
            timeout=timeout,
            discovery=discovery,
            transport=transport,
            config=config,
            insecure=insecure,
            seed=seed,
            tracer=tracer,
        )
        self._backend = ThreadBackend(make, backend)

    cluster = in_loop(client.InventoryClient.cluster)
    status = in_loop(client.InventoryClient.status)
    promote_server = in_loop(client.InventoryClient.promote_server)
    remove_server = in_loop(client.InventoryClient.remove_server)
    dismiss_server = in_loop(client.InventoryClient.dismiss_server)
    check_commits = in_loop(client.InventoryClient.check_commits)
    whoami = in_loop(client.InventoryClient.whoami)
    revoke_credentials = in_loop(client.InventoryClient.revoke_credentials)
    allow_credentials = in_loop(client.InventoryClient.allow_credentials)
    revoked = in_loop(client.InventoryClient.revoked)
    add_key = in_loop(client.InventoryClient.add_key)
    use_key = in_loop(client.InventoryClient.use_key)
    drop_key = in_loop(client.InventoryClient.drop_key)
    transfer_leadership = in_loop(client.InventoryClient.transfer_leadership)

    @property
    def servers(self) -> tuple[KnownServer, ...]:
        """The servers as this client knows them now; the cluster tells of every change."""
        line = self._backend.line()
        return line.portal.call(lambda: line.client.servers)

    @property
    def noticed(self) -> tuple[Notice, ...]:
        """What this client has heard and a person should know: other keys, versions, clusters."""
        line = self._backend.line()
        return line.portal.call(lambda: line.client.noticed)

    def counters(self) -> dict[str, int]:
        """Counts since this process has opened it: `command_retries`, datagrams, repairs."""
        line = self._backend.line()
        return line.portal.call(line.client.counters)


def borrow(entered: client.InventoryClient, portal: LoopThread | BlockingPortal) -> InventoryClient:
    """Return the blocking form of a client that is open in the loop of `portal`."""
    made = InventoryClient(backend_of(entered).cluster_name)
    backend = backend_of(made)
    backend.claims = backend_of(entered).claims
    backend.lines[os.getpid()] = _Line(portal, entered, is_borrowed=True)
    return made


class LiveStock(live.LiveReads):
    """`distinv.LiveStock` for a blocking client. Any thread may read it.

    It starts with its first use, in each process anew, and runs in the client's thread until the
    client is closed.
    """

    def __init__(self, client: InventoryClient) -> None:
        self._backend = backend_of(client)
        self._running: dict[int, live.LiveStock] = {}
        """By process."""

    def _live(self) -> live.LiveStock:
        line, process = self._backend.line(), os.getpid()
        if process not in self._running:
            line.portal.call(lambda: None)  # raises if the network cannot be opened
            made = live.LiveStock(line.client)
            if self._running.setdefault(process, made) is made:
                line.portal.start_task_soon(partial(live.follow, made))
        return self._running[process]

    @property
    def copy(self) -> StockCopy:
        return self._live().copy

    @property
    def is_current(self) -> bool:
        """A server that has a leader has confirmed the copy in the last three seconds."""
        return self._live().is_current

    def wait(self, seq: int = 0, *, timeout: float = 10.0) -> None:
        """Wait until the copy is loaded, and holds the command at `seq`. Raises Unavailable."""
        running = self._live()
        self._backend.line().portal.call(lambda: running.wait(seq, timeout=timeout))
