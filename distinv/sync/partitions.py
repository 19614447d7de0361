"""The blocking client of an inventory that is partitioned across several clusters."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from distinv._util.context_manager_advice import refuses
from distinv.api.backend import Backend, Export, backend_of
from distinv.api.paging import AsyncStream, Ends, QueryAfter
from distinv.client.client import InventoryClient as AsyncClient
from distinv.model import Change, Cursor, ExportReport, Line, Lines, Page, Progress
from distinv.partitions import client as partitioned
from distinv.sync.client import InventoryClient, ThreadBackend, Threaded, borrow, with_anchored_key
from distinv.sync.partition_methods import PartitionMethods


class _PartitionedThreadBackend(ThreadBackend[partitioned.PartitionedClient]):
    """A `ThreadBackend` for partitioned clients. It also supports the methods that merge results
    from several partitions.
    """

    is_partitioned = True

    def __init__(self, make: Callable[[], partitioned.PartitionedClient], event_loop: str) -> None:
        super().__init__(make, event_loop)
        self._clusters: dict[object, Backend] = {}
        """One blocking backend for each partition's client, because callers use them as keys."""

    def borrow(self, client: AsyncClient, owner: object = None) -> InventoryClient:
        """Wrap a partition's open client. A forked process connects with the same settings."""
        connection = self.connection()
        index = connection.client.partitions.index(client)
        make = self._make  # A reference to `self` would delay the closing of a dropped client.
        return borrow(client, connection.portal, owner, lambda: make().partitions[index])

    def cluster_of(self, sku: str) -> Backend:
        client = self.connection().client.partition(sku)
        if client not in self._clusters:
            self._clusters[client] = backend_of(self.borrow(client))
        return self._clusters[client]

    async def query_page[T](
        self, query_after: QueryAfter[T], after: Cursor | None, ends: Ends | None = None
    ) -> Page[T]:
        return self.call(lambda client: backend_of(client).query_page(query_after, after, ends))

    def watch(self, *arguments: Any, **keywords: Any) -> AsyncStream[Change | Progress]:
        changes = backend_of(self.connection().client).watch(*arguments, **keywords)

        async def more() -> list[Change | Progress]:
            return [self.call(lambda _: anext(changes))]

        return AsyncStream(more)

    async def export(self, open_export: Callable[[], Export]) -> ExportReport:
        return self.call(lambda client: backend_of(client).export(open_export))


@refuses("async with", "use `with`, or distinv.PartitionedClient in asynchronous code")
class PartitionedClient(Threaded[partitioned.PartitionedClient], PartitionMethods):
    """Blocking version of `distinv.PartitionedClient`.

    It connects and closes in the same way as `distinv.sync.InventoryClient`.

    Args:
        partitions: Names of the clusters.
        backend: Event loop for the client's background thread, "asyncio" or "trio".
        **settings: Keyword arguments of `distinv.PartitionedClient`.

    Raises:
        ConfigError: An argument is invalid.
        PluginError: A plugin is unknown or invalid.
    """

    _backend: _PartitionedThreadBackend

    def __init__(
        self, partitions: Sequence[str], *, backend: str = "asyncio", **settings: Any
    ) -> None:
        kept = partitioned.reusable(settings)
        make: Callable[[], partitioned.PartitionedClient]
        make = partial(partitioned.PartitionedClient, partitions, **kept)
        # A list that contains clients accepts no `key`, and `make` rejects anything but a sequence.
        if isinstance(partitions, Sequence) and all(isinstance(each, str) for each in partitions):
            make = with_anchored_key(make, kept.get("key"))
        self._backend = _PartitionedThreadBackend(make, backend)

    @property
    def partitions(self) -> tuple[InventoryClient, ...]:
        """The client of each partition. Do not use these clients after a fork, or after this client
        is closed.
        """
        connection = self._backend.connection()
        return tuple(self._backend.borrow(each, self) for each in connection.client.partitions)

    def partition(self, sku: str) -> InventoryClient:
        """Return the client of the partition that owns `sku`.

        The returned client does not check SKUs, so pass it only those of its own partition.
        """
        connection = self._backend.connection()
        return self._backend.borrow(connection.client.partition(sku), self)

    def split(self, lines: Lines) -> list[list[Line]]:
        """Split lines into groups, each of which belongs to a single partition."""
        return self._backend.connection().client.split(lines)
