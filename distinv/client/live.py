"""`LiveStock`, an in-memory copy of all items and levels that updates itself.

When the stock is reloaded, a new copy is built while readers keep using the old copy. The new copy
is read page by page, from a follower if possible, and then brought up to date from the history.
Only then does it replace the old copy, so readers always see a consistent state.
"""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AsyncExitStack
from datetime import UTC, datetime, timedelta
from functools import partial

import anyio
from attrs import evolve

from distinv._util.clock import monotonic_us
from distinv._util.concurrency.lifecycle import Lifecycle
from distinv._util.context_manager_advice import refuses
from distinv.api import query_builders
from distinv.api.arguments import seconds_of
from distinv.api.backend import backend_of, check_inventory
from distinv.api.for_sale import FigureChanges
from distinv.api.paging import AsyncStream
from distinv.api.stock_copy import RECENT_ROWS, StockCopy
from distinv.api.watching import Watch, WatchToken
from distinv.client.client import InventoryClient
from distinv.client.driver import LOGGER
from distinv.client.follower_pages import FollowerPages
from distinv.client.status import UNREACHABLE, KnownServer
from distinv.client.status_assembly import names_and_addresses
from distinv.client.stock_lists import read_lists
from distinv.client.watchdog import Watchdog
from distinv.config import SECOND
from distinv.errors import (
    ConfigError,
    DistinvError,
    HistoryMismatch,
    NoServer,
    PermissionDenied,
    PluginError,
    TimedOut,
    Unavailable,
    UnknownItem,
    UnknownLocation,
    VersionMismatch,
    WatchCompacted,
)
from distinv.inventory.protocol.queries import AvailableQuery, SurplusQuery
from distinv.model import MAIN, Item, Level

STALE_AFTER_S = 3.0
"""Time without a response after which the copy counts as stale.

Servers answer a watch at least once a second.
"""
_CLIENT_ENDED = "the client of this LiveStock is closed or has failed"
_NOT_OPEN = "this LiveStock is not open; read `for_sale` inside its `async with` block"
_RETRY_S = 1.0
_PAUSE_S = 0.1
"""Pause between queries once the copy has caught up, so that each response covers more changes."""
_LEADER_CHANGES_KEPT = 3
WRONG_CLIENT = (
    "wrong kind of client: use distinv.LiveStock with a distinv.InventoryClient, and "
    "distinv.sync.LiveStock with a distinv.sync.InventoryClient; an InventoryStore is already "
    "local, so read it directly"
)


class RenewedTimeout(float):
    """A marker for the client's timeout, restarted whenever the first load advances.

    This is the default, because no fixed time suits inventories of every size.
    """


DEFAULT_TIMEOUT = RenewedTimeout()


class LiveReads(ABC):
    """Read methods that use the in-memory copy."""

    @property
    @abstractmethod
    def copy(self) -> StockCopy:
        """The underlying data, for internal use.

        :meta private:
        """

    @property
    def seq(self) -> int:
        """Seq of the last command that the copy reflects."""
        return self.copy.seq

    def get_item(self, sku: str) -> Item:
        """Return an item from the catalog.

        Raises:
            UnknownItem: The item does not exist.
        """
        return _find_item(self.copy, sku)

    def level(self, sku: str, location: str = MAIN) -> Level:
        """Return the stock of one SKU at one location.

        Raises:
            UnknownItem: The item does not exist.
            UnknownLocation: The location does not exist.
        """
        copy = self.copy
        _find_item(copy, sku)
        _check_location(copy, location)
        return copy.level(sku, location)

    def available(
        self,
        sku: str,
        *,
        location: str | None = None,
        locations: Sequence[str] | None = None,
        keep: int = 0,
    ) -> int:
        """Return the number of units of an item that can be sold.

        Args:
            sku: SKU of the item.
            location: Count only this location, instead of all. A location that is not sellable
                counts as 0.
            locations: Count only these locations. Cannot be combined with `location`.
            keep: Number of available units to leave at each location, as a safety stock.

        Raises:
            UnknownItem: The item does not exist.
            UnknownLocation: The location does not exist.
        """
        copy = self.copy
        _find_item(copy, sku)
        names: Sequence[str] | None = None if location is None else [location]
        if locations is not None or type(keep) is not int or keep:
            # The client's builder validates these arguments, so that both accept the same values.
            query = query_builders.available(
                sku, location=location, locations=locations, keep=keep
            ).query
            assert isinstance(query, AvailableQuery | SurplusQuery)
            names = query.locations
            keep = query.keep if isinstance(query, SurplusQuery) else 0
        for name in names or ():
            _check_location(copy, name)
        return copy.available(sku, names, keep)

    def iter_levels(self) -> Iterator[Level]:
        """Iterate over all levels with stock on hand or a shortfall, sorted by SKU and location."""
        copy = self.copy
        levels = (level for sku in sorted(copy.items) for level in copy.levels(sku))
        return (level for level in levels if level.on_hand or level.shortfall)


def _find_item(copy: StockCopy, sku: str) -> Item:
    item = copy.items.get(sku)
    if item is None:
        raise UnknownItem(f"There is no item {sku!r:.80}.")
    return item


def _check_location(copy: StockCopy, name: str) -> None:
    if name not in copy.locations:
        raise UnknownLocation(f"There is no location {name!r:.80}.")


@refuses("with", "use `async with`, or distinv.sync.LiveStock in blocking code")
class LiveStock(LiveReads, Lifecycle):
    """An in-memory copy of a cluster's items and levels that keeps itself up to date.

    Use it as an async context manager while the client is open::

        async with InventoryClient("shop") as inventory, LiveStock(inventory) as stock:
            await stock.wait()
            print(stock.available("MUG"))  # Does not contact a server.

    Where `async with` is impractical, as in a notebook, use `open` and `aclose`.

    Entering the context does not wait for the servers, and reads raise `Unavailable` until the
    stock has been loaded. During an outage, reads return the last known stock.

    The copy changes only while your code is at an `await`. The client needs the `read` right.

    Args:
        client: Client of the cluster to copy.

    Raises:
        ConfigError: The client is a `PartitionedClient`, a blocking client or a store.
    """

    def __init__(self, client: InventoryClient) -> None:
        check_inventory(client)
        self._backend = backend_of(client)
        if self._backend.is_partitioned:
            raise ConfigError(
                "a LiveStock works with only one cluster; create a separate LiveStock for each "
                "client in .partitions"
            )
        if not hasattr(self._backend, "require_driver"):  # Only an asynchronous client has one.
            raise ConfigError(WRONG_CLIENT)
        self._client = client
        self._copy: StockCopy | None = None
        self._error: DistinvError | None = None
        self._current = False
        self._leader: int | None = None
        self._changed: anyio.Event | None = None
        self._why_ended = _CLIENT_ENDED
        self._failure: Exception | None = None
        self._ended = False
        self._progress = 0
        """The most pages that any attempt at the first load has read.

        Repeating the pages of a failed attempt is not progress, or a wait might never end.
        """
        self.heard_at = 0.0
        """Event loop time of the last response from a server."""
        self.leader_changes: deque[tuple[datetime, str]] = deque(maxlen=_LEADER_CHANGES_KEPT)
        """The last few leader changes, newest first, as pairs of the time and the new leader's
        name.
        """

    async def _open_resources(self, stack: AsyncExitStack) -> None:
        self._backend.require_driver()
        self._failure = None
        self._ended = False
        stack.callback(self._wake)  # Readers of `for_sale` must notice the end.
        group = await stack.enter_async_context(anyio.create_task_group())
        stack.callback(group.cancel_scope.cancel)
        group.start_soon(self._follow)

    def _on_early_end(self, failure: Exception | None) -> None:
        self._failure = failure
        self._ended = True
        self._wake()

    @property
    def copy(self) -> StockCopy:
        if self._failure is not None:
            raise self._failure
        if self._error is not None:
            raise type(self._error)(str(self._error))
        if self._copy is None:
            raise NoServer(
                "The stock has not been loaded from the servers yet. Call `wait` first, inside the "
                "`async with` block if the LiveStock is asynchronous. If that times out, run "
                "`distinv doctor`."
            )
        return self._copy

    @property
    def is_loaded(self) -> bool:
        """Whether the first load has finished."""
        return self._copy is not None

    @property
    def is_current(self) -> bool:
        """Whether the data is up to date.

        This is true if a server confirmed the data in the last three seconds. Servers without a
        leader do not count.
        """
        return self._current

    @property
    def servers(self) -> tuple[KnownServer, ...]:
        """The servers that the client knows. If none of them answers, all are marked
        unreachable.
        """
        servers = self._client.servers
        is_connected = self._current or self._backend.opened().session.current_server is not None
        return tuple(
            [
                each
                if is_connected and each.reachable
                else evolve(each, role=UNREACHABLE, reachable=False, lag=None)
                for each in servers
            ]
        )

    @property
    def namesakes(self) -> str:
        """The servers of other clusters of this name that can sell the same goods, for the page.

        :meta private:
        """
        return names_and_addresses(self._backend.opened().session.router.table.namesakes)

    async def wait(self, seq: int = 0, *, timeout: float | timedelta = DEFAULT_TIMEOUT) -> None:
        """Wait until the copy is loaded and reflects a given command.

        Args:
            seq: Seq to wait for, such as that of a receipt.
            timeout: Seconds to wait. The default is the client's timeout, which restarts whenever
                the first load advances.

        Raises:
            Unavailable: The copy did not reach `seq` in time.
            ConfigError: The client is closed or has failed.
        """
        await self._wait_for((seq, 0), timeout)
        if self.seq < seq:
            raise TimedOut(
                f"The copy of the stock is at seq {self.seq}, and has not reached {seq} yet."
            )

    async def catch_up(self) -> None:
        """Wait until the copy reflects every command that has returned, from any client.

        Call this in a test, between a sale and the page that should show it. It asks the leader for
        the latest change, and then waits for that change like `wait`.

        Raises:
            Unavailable: The query or the wait exceeded the client's timeout, as in an outage.
            ConfigError: The client is closed or has failed.
        """
        latest = await self._backend.next_history(Watch())  # This read is linearizable.
        await self._wait_for(latest.end, DEFAULT_TIMEOUT)
        if self.copy.position < latest.end:
            raise TimedOut("The copy of the stock has not caught up with the servers yet.")

    def for_sale(
        self, *, locations: Sequence[str] | None = None, keep: int = 0
    ) -> AsyncIterator[dict[str, int]]:
        """Yield the whole units that a web shop may offer, by SKU, whenever they change.

        The first value has every item. Each later one has the items whose figure differs from the
        last one yielded. A deleted item is yielded once, as 0. The iterator waits through outages.

        Args:
            locations: Count only these locations, instead of all.
            keep: Number of available units to leave at each location, as a safety stock.

        Raises:
            UnknownLocation: A location does not exist when the first value is read.
            HistoryMismatch: The cluster was restored. Start again with a new client.
            ConfigError: The `LiveStock` or its client is not open.
        """
        if self._detached is None:
            raise ConfigError(_NOT_OPEN)
        changes = FigureChanges(locations, keep)

        async def next_value() -> list[dict[str, int]]:
            await self._wait_for_figures(changes)
            return changes.take()

        return AsyncStream(next_value)

    async def _wait_for_figures(self, changes: FigureChanges) -> None:
        """Return when `changes` has a value to take. Cancelling this loses nothing."""
        while not self._ended:
            if self._detached is not None and self._detached.is_closing:
                raise ConfigError(_NOT_OPEN)
            if changes.is_first:
                if not self._current and self._error is None:
                    await self._next_change()  # Outdated stock must not replace a newer figure.
                    continue
                for name in changes.query.locations or ():
                    _check_location(self.copy, name)
            changes.update(self.copy)
            if changes.is_ready:
                return
            await (anyio.sleep(0) if changes.outdated else self._next_change())
        raise self._failure or ConfigError(self._why_ended)

    async def _wait_for(self, position: tuple[int, int], timeout: float | timedelta) -> None:
        """Return when the copy has reached a position or has failed, or after the timeout."""
        is_default = timeout is DEFAULT_TIMEOUT
        seconds = self._backend.timeout_us / SECOND if is_default else seconds_of(timeout)
        deadline = anyio.current_time() + seconds
        while self._error is None and (self._copy is None or self._copy.position < position):
            if self._ended:
                raise self._failure or ConfigError(self._why_ended)
            progress = self._progress
            with anyio.CancelScope(deadline=deadline) as waiting:
                await self._next_change()
            has_advanced = self._progress > progress
            if waiting.cancel_called and not self.is_loaded:
                has_advanced |= self._is_receiving()
            if is_default and has_advanced:
                deadline = anyio.current_time() + seconds
            elif waiting.cancel_called:
                return

    def _is_receiving(self) -> bool:
        driver = self._backend.driver
        return driver is not None and driver.session.traffic.is_receiving(monotonic_us())

    async def _next_change(self) -> None:
        self._changed = self._changed or anyio.Event()
        await self._changed.wait()

    def _wake(self) -> None:
        if self._changed is not None:
            self._changed.set()
            self._changed = None

    async def _follow(self) -> None:
        """Load the copy and keep it up to date, until cancelled or the client is closed."""
        while True:
            try:
                copy, watch = await self._load()
                self._copy, self._error = copy, None
                await self._keep_up(copy, watch)
            except (ConfigError, PluginError) as error:
                self._why_ended = f"{_CLIENT_ENDED}: {error}"
                self._ended = True
                return
            except (HistoryMismatch, PermissionDenied, VersionMismatch) as error:
                self._error = error
            except Unavailable, WatchCompacted:
                pass  # The client already logs outages.
            except DistinvError as error:
                LOGGER.warning("cannot copy the stock, retrying: %s", error)
            finally:
                self._current = False
                self._wake()
            await anyio.sleep(_RETRY_S)

    async def _load(self) -> tuple[StockCopy, Watch]:
        """Return a new copy, and the watch that continues it."""
        copy = StockCopy()
        pages_read = 0

        def count_page() -> None:
            nonlocal pages_read
            pages_read += 1
            if not self.is_loaded and pages_read > self._progress:
                self._progress = pages_read
                self._wake()

        start = await self._backend.next_history(Watch())
        for location in await self._client.list_locations():
            copy.locations[location.name] = location
        async with FollowerPages(self._backend, start, count_page) as pages:
            await read_lists(pages, copy)
        # Start a little earlier, so that there are recent changes to display immediately.
        earlier = min(RECENT_ROWS, (start.seq - start.oldest) // (2 if start.oldest else 1))
        watch = Watch(after=str(WatchToken(start.cluster, start.seq - earlier, 0)))
        # This read is linearizable, so no page and no earlier result of the client is newer.
        end = (await self._backend.next_history(Watch())).end
        while not watch.answered or copy.position < end:
            position = copy.position
            await self._advance(copy, watch)
            if copy.position > position:
                count_page()
        return copy, watch

    async def _keep_up(self, copy: StockCopy, watch: Watch) -> None:
        """Apply the history, until cancelled or an error occurs."""
        self._current = self._has_leader()
        while True:
            with anyio.CancelScope() as polling:
                async with Watchdog(STALE_AFTER_S, partial(self._on_stale, polling)) as watchdog:
                    await self._poll(copy, watch, watchdog)
            self._backend.opened().session.check_history()

    async def _poll(self, copy: StockCopy, watch: Watch, watchdog: Watchdog) -> None:
        while True:
            self._wake()
            if await self._advance(copy, watch) and self._has_leader():
                self._current = True
                watchdog.restart()
                self._wake()
                await anyio.sleep(_PAUSE_S)

    def _on_stale(self, polling: anyio.CancelScope) -> None:
        """Mark the copy as outdated, and start over unless the history is still arriving."""
        self._current = False
        self._wake()
        # After a recent response, the next one may be on its way without having begun to arrive.
        is_answered = anyio.current_time() - self.heard_at < STALE_AFTER_S / 2
        if not is_answered and not self._is_receiving():
            polling.cancel()

    async def _advance(self, copy: StockCopy, watch: Watch) -> bool:
        """Apply the next history rows, and return whether the copy has caught up."""
        history = await self._backend.next_history(watch)
        self.heard_at = anyio.current_time()
        watch.skip(history)
        copy.apply(history)
        return copy.seq == history.seq

    def _has_leader(self) -> bool:
        """Return whether the cluster has a leader, and record any change of leader."""
        connection_state = self._backend.opened().session.router.connection_state
        leader = connection_state.leader
        if leader is not None and leader.node != self._leader:
            if self._leader is not None and not connection_state.shared_log:
                self.leader_changes.appendleft((datetime.now(UTC), leader.name))
            self._leader = leader.node
        return leader is not None


async def follow(stock: LiveStock) -> None:
    """Keep a `LiveStock` up to date without `async with`, until its client is closed."""
    await stock._follow()
