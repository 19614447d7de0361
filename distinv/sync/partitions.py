"""The blocking client of an inventory that is split over several clusters."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from distinv.api.asks import Ask
from distinv.api.backend import AsyncStream, backend_of
from distinv.model import Change, Cursor, ExportReport, Line, Lines, Page, Progress
from distinv.partitions import client as partitioned
from distinv.sync.client import InventoryClient, ThreadBackend, Threaded, borrow, in_loop

if TYPE_CHECKING:  # `files` is loaded on first use.
    from distinv.files.exporting import ConsistentExport

T = TypeVar("T")


class _PartitionedThreadBackend(ThreadBackend[partitioned.PartitionedClient]):
    """Also forwards the methods that merge the answers of several partitions."""

    is_partitioned = True

    async def ask_page(
        self, ask_after: Callable[[Cursor | None], Ask[Page[T]]], after: Cursor | None
    ) -> Page[T]:
        return self.call(lambda client: backend_of(client).ask_page(ask_after, after))

    def watch(self, *arguments: Any, **keywords: Any) -> AsyncStream[Change | Progress]:
        changes = backend_of(self.line().client).watch(*arguments, **keywords)

        async def more() -> list[Change | Progress]:
            return [self.call(lambda _: anext(changes))]

        return AsyncStream(more)

    async def export(self, open_export: Callable[[], ConsistentExport]) -> ExportReport:
        return self.call(lambda client: backend_of(client).export(open_export))


class PartitionedClient(Threaded[partitioned.PartitionedClient]):
    """`distinv.PartitionedClient`, blocking. It is opened and closed like `InventoryClient`."""

    def __init__(
        self, partitions: Sequence[str], *, backend: str = "asyncio", **settings: Any
    ) -> None:
        """`partitions`: the names of the clusters. `settings` are those of `InventoryClient`.

        Raises ConfigError and PluginError.
        """
        kept = partitioned.reusable(settings)
        make = partial(partitioned.PartitionedClient, partitions, **kept)
        self._backend = _PartitionedThreadBackend(make, backend)

    @property
    def partitions(self) -> tuple[InventoryClient, ...]:
        """The client of each cluster. They are for this process, and are closed with this one."""
        line = self._backend.line()
        return tuple(borrow(each, line.portal) for each in line.client.partitions)

    def partition(self, sku: str) -> InventoryClient:
        """The one of `partitions` that has this sku. It accepts any sku: give it only its own."""
        line = self._backend.line()
        return borrow(line.client.partition(sku), line.portal)

    def split(self, lines: Lines) -> list[list[Line]]:
        """The lines in groups that are in one partition each."""
        return self._backend.line().client.split(lines)

    finish_orders = in_loop(partitioned.PartitionedClient.finish_orders)
