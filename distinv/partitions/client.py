"""`PartitionedClient`: one inventory, split by sku over several clusters.

    async with PartitionedClient(["shop-1", "shop-2", "shop-3"], key="shop.key") as inventory:
        await inventory.purchase({"MUG": 1, "TEA": 2}, idempotency_key="order-17")

The servers know nothing of each other: each partition is an ordinary cluster.
"""

from __future__ import annotations

from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Iterator,
    Sequence,
)
from contextlib import AsyncExitStack, asynccontextmanager, closing
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self, TypeVar

import anyio
from anyio.abc import TaskGroup
from attrs import evolve
from msgspec.structs import replace

from distinv._util.eventloop import Detached, close_stack
from distinv.api.arguments import rows_of, text
from distinv.api.asks import Ask, ReadOptions
from distinv.api.backend import AsyncStream, Backend, backend_of
from distinv.api.calls import Call
from distinv.api.methods import AsyncInventory
from distinv.api.values import Refusal
from distinv.api.watching import Watch
from distinv.client.attempts import Attempts
from distinv.client.backend import ClientBackend, span_us
from distinv.client.client import InventoryClient
from distinv.config import SECOND
from distinv.errors import (
    ConfigError,
    DistinvError,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    TimedOut,
)
from distinv.inventory.protocol.commands import (
    EnsureLocation,
    Operation,
    PutItem,
    PutLocation,
    Ship,
    parse_session_key,
)
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.queries import AskLedger, History
from distinv.inventory.protocol.rules import LIMITS, check_sku, check_text
from distinv.model import (
    Change,
    Cursor,
    ExportReport,
    Line,
    Lines,
    Page,
    Progress,
    Receipt,
)
from distinv.partitions import reading, resolving, routing, updates
from distinv.partitions.abandoned import AbandonedOrders
from distinv.partitions.by_time import page_by_time
from distinv.partitions.finishing import FinishReport, finish_all
from distinv.partitions.layout import Layout
from distinv.partitions.ordering import Order
from distinv.partitions.requests import Requests, gather
from distinv.partitions.results import NO_SEQ, in_line_order
from distinv.partitions.watching import MergedWatch

if TYPE_CHECKING:  # `files` is loaded on first use.
    from distinv.files.exporting import ConsistentExport

T = TypeVar("T")


class PartitionedClient(AsyncInventory):
    """A client of an inventory that is split by sku: an async context manager, entered once.

    It has the inventory's methods of `InventoryClient`. An order is sold in all of its partitions
    or in none. There is no single seq, and what would need one raises InvalidRequest: see
    "Partitions" in the documentation.
    """

    _backend: PartitionedBackend

    def __init__(self, partitions: Sequence[str | InventoryClient], **settings: Any) -> None:
        """`partitions`: the clusters, always the same ones in the same order.

        Each is a name, or a client that is not entered yet; this one opens and closes it.
        `settings` are those of `InventoryClient`, for the names. The default timeout of a call
        over several partitions is that of the first. Raises ConfigError and PluginError.
        """
        if isinstance(partitions, str) or not isinstance(partitions, Sequence):
            raise ConfigError('the partitions are a list of clusters, such as ["shop-1", "shop-2"]')
        if settings and any(isinstance(each, InventoryClient) for each in partitions):
            raise ConfigError("settings are for names of clusters: a client has its own")
        settings = reusable(settings)
        self._clients = tuple(
            each if isinstance(each, InventoryClient) else InventoryClient(each, **settings)
            for each in partitions
        )
        self._backend = PartitionedBackend([backend_of(each) for each in self._clients])
        self._detached: Detached | None = None
        self._stack = AsyncExitStack()

    async def __aenter__(self) -> Self:
        """Open the network. Nothing waits for servers. Raises ConfigError."""
        async with AsyncExitStack() as stack:
            for client in self._clients:
                await stack.enter_async_context(client)
            group = self._backend.group = await stack.enter_async_context(anyio.create_task_group())
            stack.callback(group.cancel_scope.cancel)
            self._stack = stack.pop_all()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await close_stack(self._stack, error)

    async def open(self) -> Self:
        """Open the network without `async with`, as `InventoryClient.open` does."""
        detached = Detached(self)
        await detached.open()
        self._detached = detached
        return self

    async def aclose(self) -> None:
        """Close a client from `open`, as `InventoryClient.aclose` does."""
        first = backend_of(self._clients[0])
        if self._detached is not None and not first.is_closed and first.is_called_inside():
            await self._detached.aclose()
        else:
            await self._clients[0].aclose()  # It does nothing, or says what is wrong.

    # --- partitions ---------------------------------------------------------------------------

    @property
    def partitions(self) -> tuple[InventoryClient, ...]:
        """The client of each cluster, for its status, its servers and its stocktakes."""
        return self._clients

    def partition(self, sku: str) -> InventoryClient:
        """The client of the cluster that has this sku. It accepts any sku: give it only its own."""
        return self._clients[self._number_of(sku) - 1]

    def split(self, lines: Lines) -> list[list[Line]]:
        """The lines in groups that are in one partition each."""
        groups: dict[int, list[Line]] = {}
        for row in rows_of(lines):
            line = Line(row.sku, row.quantity, row.location)
            groups.setdefault(self._number_of(row.sku), []).append(line)
        return list(groups.values())

    async def finish_orders(self, *, timeout: float | None = None) -> FinishReport:
        """Finish every order that a crash or an outage has left half-way, whoever began it.

        One that was decided is completed; any other is aborted, and its units are available again.
        It is safe at any time: a caller that is still at work starts over. `timeout` holds for each
        order. While a partition is down it finishes what it can, and then raises Unavailable.

        A client that has sent an order over several partitions does this by itself, for orders that
        are out of time.
        """
        requests, layout = self._backend.requests(timeout), self._backend.layout
        return await finish_all(
            requests, lambda number: layout.check(requests, [number]), requests.time_left_s()
        )

    def _number_of(self, sku: str) -> int:
        check_sku(sku)
        return routing.partition_number(text(sku), len(self._clients))


class PartitionedBackend(Backend):
    """Splits each command and query among the backends of the partitions."""

    is_partitioned = True

    def __init__(self, clients: Sequence[ClientBackend]) -> None:
        self._clients = clients
        self.layout = Layout(clients)
        self.claims = clients[0].claims
        names = "\0".join(["", *(each.cluster_name for each in clients)])
        self.attempts = Attempts(names, clients[0].cluster_id)
        """Whole commands, under a name that no cluster has. Each client records the steps."""
        self.group: TaskGroup | None = None
        """Runs the questions of watches, and the search for abandoned orders."""
        self._abandoned: AbandonedOrders | None = None
        """From its first order over several partitions on: a reader changes nothing."""
        self._waiting: dict[anyio.Event, set[int]] = {}
        """The commands in `_check_before`, with their partitions."""

    async def resolve(self, key: str, timeout: float | None) -> Receipt | Refusal | None:
        requests, key = self.requests(timeout), text(key)
        check_text("A key", key, LIMITS.key_chars)

        async def fence_in(number: int) -> bool:
            client = self._clients[number - 1]
            deadline = client.deadline(requests.time_left_s())
            steps = key, updates.share_key(key)
            return all([await client.fence(each, deadline) for each in steps])

        async def fence() -> bool:
            if key.startswith(routing.RESERVED):  # Looking up a generated key decides it.
                return True
            return all((await gather(requests.numbers, fence_in)).values())

        return await self.attempts.resolve(
            key, fence, lambda: resolving.resolve(requests, self.layout, key)
        )

    def watch(
        self,
        prefix: str,
        location: str | None,
        after: str | int | None,
        kinds: Iterable[str] | None,
    ) -> AsyncStream[Change | Progress]:
        watch = MergedWatch(self._clients, self._check_all, prefix, location, after, kinds)
        return AsyncStream(watch.more)

    async def export(self, open_export: Callable[[], ConsistentExport]) -> ExportReport:
        from distinv.files.exchange import read_into  # `files` is loaded on first use.

        with closing(open_export()) as export:
            await self._check_all()
            for client in self._clients:
                await read_into(export, client)
            await self._check_all()
            export.exclude(routing.LAYOUT_SKU)
            return await self.run_blocking(lambda: export.write(NO_SEQ))

    # --- commands -----------------------------------------------------------------------------

    async def send(self, call: Call[T], timeout: float | None) -> T:
        return await self.attempts.run(call.idempotency_key, lambda: self._send(call, timeout))

    async def _send(self, call: Call[T], timeout: float | None) -> T:
        operations, key = call.operations, call.idempotency_key
        if key is not None and key.startswith(routing.RESERVED):
            raise InvalidRequest(f"An idempotency key must not begin with {routing.RESERVED!r}.")
        parts = routing.split(operations, len(self._clients))
        if self._waiting or self.layout.unchecked(parts):
            timeout = await self._check_before(operations, parts, timeout)
        if len(parts) == 1:
            ((number, share),) = parts.items()
            return await self._in_one(number, tuple(share.values()), call, timeout)
        call.encode()  # raises TooManyLines, before any share is sent
        ships = [each for each in operations if isinstance(each, Ship)]
        if len(ships) == len(operations):
            self._look_for_abandoned_orders()
            accepted, key = await Order(self.requests(timeout), ships, key).sell()
        else:
            updates.check_can_be_split(operations)
            accepted, key = await updates.update(self.requests(timeout), parts, key)
        return call.read(in_line_order(accepted, operations), key)

    async def _check_before(
        self, operations: Sequence[Operation], parts: routing.Parts, timeout: float | None
    ) -> float:
        """Check the layout; returns the seconds that are left for the command.

        Commands for the same partition leave here in the order in which they were called.
        """
        requests = self.requests(timeout)
        create = any(
            isinstance(each, PutItem | PutLocation | EnsureLocation) for each in operations
        )
        earlier = [done for done, others in self._waiting.items() if others & parts.keys()]
        done = anyio.Event()
        self._waiting[done] = set(parts)
        try:
            with anyio.move_on_after(requests.time_left_s()) as waited:
                for each in reversed(earlier):
                    if not each.is_set():
                        await each.wait()
            if waited.cancelled_caught:
                raise TimedOut
            await self.layout.check(requests, parts, create=create)
        except OutcomeUnknown as error:  # of recording the layout; the command was not sent
            raise TimedOut from error
        finally:
            del self._waiting[done]
            done.set()
        return requests.time_left_s()

    async def _in_one(
        self, number: int, share: tuple[Operation, ...], call: Call[T], timeout: float | None
    ) -> T:
        key = call.idempotency_key

        def read(accepted: Accepted, own_key: str | None) -> T:
            if accepted.reservations:
                rows = routing.with_global_ids(number, accepted.reservations)
                accepted = replace(accepted, reservations=rows)
            return call.read(accepted, key or resolving.session_key_in(number, own_key))

        try:
            client = self._clients[number - 1]
            return await client.send(Call(share, key, read), timeout)
        except OutcomeUnknown as error:
            if parse_session_key(error.idempotency_key or "") is not None:
                error.idempotency_key = resolving.session_key_in(number, error.idempotency_key)
            raise

    def _look_for_abandoned_orders(self) -> None:
        if self._abandoned is None:
            self._clients[0].require_driver()
            assert self.group is not None
            self._abandoned = AbandonedOrders(lambda: self.requests(None), self.layout)
            self.group.start_soon(self._abandoned.run)

    async def begin(self, call: Call[T], timeout: float | None) -> T | DistinvError:
        """It runs to its end: the next command must not overtake any of its steps."""
        try:
            return await self.send(call, timeout)
        except DistinvError as error:
            return error

    async def end(self, begun: T | DistinvError) -> T:
        if isinstance(begun, DistinvError):
            raise begun
        return begun

    async def give_back(self, release: Callable[[], Awaitable[object]]) -> None:
        with anyio.CancelScope(shield=True):
            await super().give_back(release)

    # --- questions ----------------------------------------------------------------------------

    async def ask(self, ask: Ask[T]) -> T:
        parts = reading.split_query(ask.query, len(self._clients))
        async with self._reads(parts, ask.options) as requests:
            return ask.read(await reading.answer(requests, ask.query, parts))

    async def ask_page(
        self, ask_after: Callable[[Cursor | None], Ask[Page[T]]], after: Cursor | None
    ) -> Page[T]:
        first = ask_after(None)
        query, options = first.query, first.options
        if isinstance(query, AskLedger) and query.sku is not None:
            return await self.ask(ask_after(after))
        parts = reading.split_query(query, len(self._clients))
        async with self._reads(parts, options) as requests:
            return await page_by_time(requests, parts, ask_after, after)

    @asynccontextmanager
    async def _reads(
        self, numbers: Collection[int], options: ReadOptions
    ) -> AsyncIterator[Requests]:
        """Check the partitions before reading, and again if a client has changed its cluster.

        That can happen during the read, with servers that are too old to prove their history.
        """
        if options.get("min_seq") is not None:
            raise InvalidRequest("Each partition has its own seq: give min_seq to .partition(sku).")
        requests = self.requests(options.get("timeout"))
        if "read" in options:
            requests = evolve(requests, read=options["read"])
        await self.layout.check(requests, numbers)
        try:
            yield requests
        except NotFound:
            await self.layout.check(requests, numbers)
            raise
        await self.layout.check(requests, numbers)

    async def next_history(self, watch: Watch) -> History:
        return await self.ask(watch.ask())  # which refuses it

    # --- how ----------------------------------------------------------------------------------

    async def run_blocking(self, work: Callable[[], T]) -> T:
        return await self._clients[0].run_blocking(work)

    async def _check_all(self) -> TaskGroup:
        """Raises ConfigError unless it is open, and all partitions have its layout."""
        self._clients[0].require_driver()
        assert self.group is not None
        requests = self.requests(None)
        await self.layout.check(requests, requests.numbers)
        return self.group

    def requests(self, timeout: float | None) -> Requests:
        left_us = self._clients[0].timeout_us if timeout is None else span_us(timeout)
        return Requests(self._clients, anyio.current_time() + left_us / SECOND)


def reusable(settings: dict[str, Any]) -> dict[str, Any]:
    """Settings from which several clients can be made: an iterator would serve only the first."""
    return {
        name: list(value) if isinstance(value, Iterator) else value
        for name, value in settings.items()
    }
