"""`distinv.sync.InventoryClient`: the inventory for programs without an event loop.

    from distinv.sync import InventoryClient

    inventory = InventoryClient("shop", key="shop.key")
    inventory.receive({"85123A": 100}, idempotency_key="PO-7")

The same methods, values and errors as `distinv.InventoryClient`, blocking. Any thread may call
them at any time: one client for a whole web application is right. It opens the network with the
first call, in each process anew, so it may be made at import and before a server forks its
workers. Under gevent a call blocks only its own greenlet.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from types import TracebackType
from typing import Any, Generic, Literal, Self, TypeAlias, TypeVar

import anyio
import anyio.lowlevel
from anyio.from_thread import BlockingPortal
from attrs import frozen

from distinv.api.asks import Ask, ReadOptions
from distinv.api.blocking import BlockingInventory, Stream
from distinv.api.calls import Call
from distinv.api.stock_copy import StockCopy
from distinv.api.values import Refusal
from distinv.api.watching import Watch
from distinv.client import client, live
from distinv.client.attempts import Attempts
from distinv.client.loop_thread import LoopThread
from distinv.client.status import ClusterStatus, KnownServer
from distinv.config import Config
from distinv.credentials import Claims, RevokedName
from distinv.discovery.api import DiscoveryFactory
from distinv.errors import ConfigError, DistinvError
from distinv.inventory.protocol.queries import History
from distinv.model import (
    Change,
    Cursor,
    ExportReport,
    Line,
    Lines,
    Page,
    Progress,
    Receipt,
    Reservation,
)
from distinv.partitions import client as partitioned
from distinv.partitions.finishing import FinishReport
from distinv.transport.api import Address, TransportFactory
from distinv.wire.events import Notice
from distinv.wire.messages import StatusReply

T = TypeVar("T")
Client = TypeVar("Client", client.InventoryClient, partitioned.PartitionedClient)
Key: TypeAlias = bytes | str | os.PathLike[str]


@frozen
class _Line(Generic[Client]):
    """An asynchronous client, and the way to the event loop that runs it."""

    portal: LoopThread | BlockingPortal
    client: Client
    is_borrowed: bool = False
    """The loop belongs to somebody else, who also closes the client."""


class _Threaded(BlockingInventory, Generic[Client]):
    """An asynchronous client in a thread of its own, opened by the first call of each process."""

    def __init__(self, make: Callable[[], Client], backend: str) -> None:
        if backend not in anyio.get_all_backends():
            raise ConfigError(f"the backend must be asyncio or trio, not {backend!r:.60}")
        self._claims = make()._claims  # what is wrong with the settings is told now
        self._make: Callable[[], Client] = make
        self._backend = backend
        self._closed = False
        self._lines: dict[int, _Line[Client]] = {}
        """By process: threads do not survive a fork."""

    def __enter__(self) -> Self:
        self._line().portal.call(lambda: None)  # raises if the network cannot be opened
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
        if sys.is_finalizing():
            return  # see `_line`
        self._closed = True
        line = self._lines.get(os.getpid())
        if line is not None and not line.is_borrowed and isinstance(line.portal, LoopThread):
            line.portal.stop()

    def _line(self) -> _Line[Client]:
        """Raises ConfigError when closed, and in a `__del__` at the very end of the program.

        By then Python has stopped the loop's thread for good, and whoever waited for it would for
        ever.
        """
        if sys.is_finalizing():
            raise ConfigError(
                "the program ends, and its connections have ended: close things before"
            )
        if self._closed:
            raise ConfigError(f"this {type(self).__name__} is closed: make another one")
        process = os.getpid()
        return self._lines.get(process) or self._open(process)

    def _open(self, process: int) -> _Line[Client]:
        """Start the loop, unless another thread or greenlet has just done so."""
        made = self._make()
        loop = LoopThread(made, self._backend, on_end=lambda: self._lines.pop(process, None))
        line = self._lines.setdefault(process, _Line(loop, made))
        if line.portal is loop:
            loop.start()
            if self._closed:
                loop.stop()
        return line

    # --- what it does for the methods ---------------------------------------------------------

    def _command(self, call: Call[T], timeout: float | None) -> T:
        line = self._line()
        try:
            return line.portal.call(line.client._command, call, timeout)
        except DistinvError:
            raise
        except BaseException:  # Ctrl-C, or a time limit of gevent or of a task queue
            if call.idempotency_key:
                _leave_in_doubt(line, line.client._attempts, call.idempotency_key)
            raise

    def _begin(self, call: Call[Any], timeout: float | None) -> Any:
        line = self._line()
        return line.portal.call(line.client._begin, call, timeout)

    def _end(self, begun: Any) -> Any:
        line = self._line()
        return line.portal.call(line.client._end, begun)

    def _ask(self, ask: Ask[T], options: ReadOptions) -> T:
        line = self._line()
        return line.portal.call(line.client._ask, ask, options)

    def _next_history(self, watch: Watch) -> History:
        line = self._line()
        return line.portal.call(line.client._next_history, watch)

    def _run_blocking(self, work: Callable[[], T]) -> T:
        return work()

    def _give_back(self, reservation: Reservation) -> None:
        line = self._line()
        line.portal.call(line.client._give_back, reservation)

    def resolve(self, key: str, *, timeout: float | None = None) -> Receipt | Refusal | None:
        line = self._line()
        return line.portal.call(lambda: line.client.resolve(key, timeout=timeout))


def _leave_in_doubt(line: _Line[Client], attempts: Attempts, key: str) -> None:
    """Keep the answer to an interrupted call, which nobody will see, from settling its key."""

    async def once_it_has_begun() -> None:
        await anyio.lowlevel.checkpoint()
        attempts.doubt(key)

    attempts.doubt(key)
    line.portal.start_task_soon(once_it_has_begun)


class InventoryClient(_Threaded[client.InventoryClient]):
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
        registered = list(plugins)

        def make() -> client.InventoryClient:
            return client.InventoryClient(
                cluster_name,
                key=key,
                servers=addresses,
                plugins=registered,
                name=name,
                timeout=timeout,
                discovery=discovery,
                transport=transport,
                config=config,
                insecure=insecure,
                seed=seed,
                tracer=tracer,
            )

        super().__init__(make, backend)

    @classmethod
    def _around(cls, entered: client.InventoryClient, portal: LoopThread | BlockingPortal) -> Self:
        """The blocking form of a client that is open in the loop of `portal`."""
        made = cls(entered._cluster_name)
        made._claims = entered._claims
        made._lines[os.getpid()] = _Line(portal, entered, is_borrowed=True)
        return made

    # --- the cluster --------------------------------------------------------------------------

    def cluster(self, *, digest: bool = False, timeout: float | None = None) -> ClusterStatus:
        """Who leads, who follows, how far each server has come. Raises NoServer."""
        line = self._line()
        return line.portal.call(lambda: line.client.cluster(digest=digest, timeout=timeout))

    def status(
        self, *, digest: bool = True, timeout: float | None = None
    ) -> tuple[StatusReply, ...]:
        """What each server that can be reached says of itself, word for word."""
        line = self._line()
        return line.portal.call(lambda: line.client.status(digest=digest, timeout=timeout))

    @property
    def servers(self) -> tuple[KnownServer, ...]:
        """The servers as this client knows them now; the cluster tells of every change."""
        line = self._line()
        return line.portal.call(lambda: line.client.servers)

    @property
    def noticed(self) -> tuple[Notice, ...]:
        """What this client has heard and a person should know: other keys, versions, clusters."""
        line = self._line()
        return line.portal.call(lambda: line.client.noticed)

    def counters(self) -> dict[str, int]:
        """Counts since this process has opened it: `command_retries`, datagrams, repairs."""
        line = self._line()
        return line.portal.call(line.client.counters)

    def promote_server(self, server: str | int, *, timeout: float | None = None) -> None:
        """Give a server a vote; with it another one, as they stay odd."""
        line = self._line()
        line.portal.call(lambda: line.client.promote_server(server, timeout=timeout))

    def remove_server(
        self, server: str | int, *, confirmed: bool = False, timeout: float | None = None
    ) -> None:
        """Take a server's vote: when this returns it may be switched off for good."""
        line = self._line()
        line.portal.call(
            lambda: line.client.remove_server(server, confirmed=confirmed, timeout=timeout)
        )

    def dismiss_server(
        self, server: str | int, *, confirmed: bool = False, timeout: float | None = None
    ) -> None:
        """Take a server's vote and let it stop by itself."""
        line = self._line()
        line.portal.call(
            lambda: line.client.dismiss_server(server, confirmed=confirmed, timeout=timeout)
        )

    def check_commits(self, *, timeout: float | None = None) -> bool:
        """Wait until the cluster commits a log entry; False if its servers are too old to check."""
        line = self._line()
        return line.portal.call(lambda: line.client.check_commits(timeout=timeout))

    def whoami(self, *, timeout: float | None = None) -> Claims | None:
        """What a server takes this client for: a credential's claims, or None with the key."""
        line = self._line()
        return line.portal.call(lambda: line.client.whoami(timeout=timeout))

    def revoke_credentials(self, name: str, *, timeout: float | None = None) -> bool:
        """Refuse whoever has this name, from now on and on every server."""
        line = self._line()
        return line.portal.call(lambda: line.client.revoke_credentials(name, timeout=timeout))

    def allow_credentials(self, name: str, *, timeout: float | None = None) -> None:
        """Take a revocation back."""
        line = self._line()
        line.portal.call(lambda: line.client.allow_credentials(name, timeout=timeout))

    def revoked(self, *, timeout: float | None = None) -> tuple[RevokedName, ...]:
        """The names that were revoked, the last one first."""
        line = self._line()
        return line.portal.call(lambda: line.client.revoked(timeout=timeout))

    def add_key(
        self, key: Key, *, confirmed: bool = False, timeout: float | None = None
    ) -> tuple[str, ...]:
        """Let every server understand another cluster key as well; returns who lacks it."""
        line = self._line()
        return line.portal.call(
            lambda: line.client.add_key(key, confirmed=confirmed, timeout=timeout)
        )

    def use_key(self, key: Key, *, timeout: float | None = None) -> None:
        """Let every server speak under a key that all of them have."""
        line = self._line()
        line.portal.call(lambda: line.client.use_key(key, timeout=timeout))

    def drop_key(self, key: Key, *, confirmed: bool = False, timeout: float | None = None) -> None:
        """Let no server understand a key any more."""
        line = self._line()
        line.portal.call(lambda: line.client.drop_key(key, confirmed=confirmed, timeout=timeout))

    def transfer_leadership(
        self, server: str | int | None = None, *, timeout: float | None = None
    ) -> None:
        """Let another voter lead, by default the best follower. Returns when it does."""
        line = self._line()
        line.portal.call(lambda: line.client.transfer_leadership(server, timeout=timeout))


class PartitionedClient(_Threaded[partitioned.PartitionedClient]):
    """`distinv.PartitionedClient`, blocking. It is opened and closed like `InventoryClient`."""

    _is_partitioned = True

    def __init__(
        self, partitions: Sequence[str], *, backend: str = "asyncio", **settings: Any
    ) -> None:
        """`partitions`: the names of the clusters. `settings` are those of `InventoryClient`.

        Raises ConfigError and PluginError.
        """
        kept = partitioned.reusable(settings)
        super().__init__(lambda: partitioned.PartitionedClient(partitions, **kept), backend)

    @property
    def partitions(self) -> tuple[InventoryClient, ...]:
        """The client of each cluster. They are for this process, and are closed with this one."""
        line = self._line()
        return tuple(InventoryClient._around(each, line.portal) for each in line.client.partitions)

    def partition(self, sku: str) -> InventoryClient:
        """The one of `partitions` that has this sku. It accepts any sku: give it only its own."""
        line = self._line()
        return InventoryClient._around(line.client.partition(sku), line.portal)

    def split(self, lines: Lines) -> list[list[Line]]:
        """The lines in groups that are in one partition each."""
        return self._line().client.split(lines)

    def finish_orders(self, *, timeout: float | None = None) -> FinishReport:
        """Finish every order that a crash or an outage has left half-way, whoever began it."""
        line = self._line()
        return line.portal.call(lambda: line.client.finish_orders(timeout=timeout))

    def watch(
        self,
        *,
        prefix: str = "",
        location: str | None = None,
        after: str | int | None = None,
        kinds: Iterable[str] | None = None,
    ) -> Iterator[Change | Progress]:
        """As `InventoryClient.watch`, in order within each partition. `after`: a token, or 0."""
        entered = self._line().client
        changes = entered.watch(prefix=prefix, location=location, after=after, kinds=kinds)
        return Stream(lambda: [self._line().portal.call(changes.__anext__)])

    def export(
        self,
        path: str | os.PathLike[str],
        *,
        what: Literal["levels", "items"] = "levels",
        format: Literal["csv", "jsonl", "xlsx"] = "csv",
        for_excel: bool = False,
        separator: str | None = None,
    ) -> ExportReport:
        """As `InventoryClient.export`, but each partition is read at a moment of its own."""
        line = self._line()
        return line.portal.call(
            lambda: line.client.export(
                path, what=what, format=format, for_excel=for_excel, separator=separator
            )
        )

    def _ask_page(
        self,
        ask_after: Callable[[Cursor | None], Ask[Page[T]]],
        after: Cursor | None,
        options: ReadOptions,
    ) -> Page[T]:
        line = self._line()
        return line.portal.call(line.client._ask_page, ask_after, after, options)


class LiveStock(live.LiveReads):
    """`distinv.LiveStock` for a blocking client. Any thread may read it.

    It starts with its first use, in each process anew, and runs in the client's thread until the
    client is closed.
    """

    def __init__(self, client: InventoryClient) -> None:
        self._client = client
        self._running: dict[int, live.LiveStock] = {}
        """By process."""

    def _live(self) -> live.LiveStock:
        line, process = self._client._line(), os.getpid()
        if process not in self._running:
            line.portal.call(lambda: None)  # raises if the network cannot be opened
            made = live.LiveStock(line.client)
            if self._running.setdefault(process, made) is made:
                line.portal.start_task_soon(made._follow)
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
        self._client._line().portal.call(lambda: running.wait(seq, timeout=timeout))
