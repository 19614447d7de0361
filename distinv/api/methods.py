"""The methods of an inventory: `AsyncInventory`, and `BlockingInventory`, which is derived from it.

Single commands and queries are inherited from `calls` and `asks`. The methods here take several
steps. All but `hold` use only `self._backend`, because `self` may be a `BlockingInventory`.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    asynccontextmanager,
    contextmanager,
    suppress,
)
from functools import partial
from typing import Any, Literal, ParamSpec, TypeVar, Unpack

from distinv.api import asks
from distinv.api.asks import AsyncQueries, BlockingQueries, ReadOptions, checked
from distinv.api.backend import AsyncStream, Backend
from distinv.api.binding import Method, blocking, described_as, run_now
from distinv.api.calls import AsyncCommands, BlockingCommands, CommandOptions
from distinv.api.values import Refusal, over
from distinv.errors import DistinvError
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import (
    MAIN,
    Change,
    Count,
    ExportReport,
    ImportReport,
    Level,
    Lines,
    Page,
    Progress,
    Receipt,
    Reservation,
)

P = ParamSpec("P")
T = TypeVar("T")

PAGE_ROWS = LIMITS.page_rows


class AsyncInventory(AsyncCommands, AsyncQueries):
    """The methods of the asynchronous clients."""

    def iter_levels(
        self,
        prefix: str = "",
        location: str | None = None,
        below: int | None = None,
        **options: Unpack[ReadOptions],
    ) -> AsyncIterator[Level]:
        """All pages of `list_levels`. Each page is a consistent cut, their sequence is not."""
        checked(options)
        page: Page[Level] | None = None

        async def more() -> Page[Level] | None:
            nonlocal page
            after = None if page is None else page.next
            if page is None or after is not None:
                ask = asks.list_levels(prefix, location, below, after, PAGE_ROWS, **options)
                page = await self._backend.ask(ask)
                return page
            return None

        return AsyncStream(more)

    @asynccontextmanager
    async def hold(
        self,
        lines: Lines,
        *,
        ttl: float = 900.0,
        location: str = MAIN,
        **options: Unpack[CommandOptions],
    ) -> AsyncIterator[Reservation]:
        """Reserve for the time of a block: if the block raises, the units are given back.

        If it ends well the reservation is what the block made of it: commit or fulfill it there.
        Raises what `reserve` does, and ReservationClosed for an idempotency key whose reservation
        is over: the block would have nothing.
        """
        reservation = _still_open(await self.reserve(lines, ttl=ttl, location=location, **options))
        try:
            yield reservation
        except BaseException:
            await self._backend.give_back(partial(self.release, reservation))
            raise

    async def resolve(self, key: str, *, timeout: float | None = None) -> Receipt | Refusal | None:
        """Look up the outcome of a command by its key: the caller's own, or one from an error.

        The receipt; the refusal, as a value; or None: it had no effect (for a key of the caller's
        own: so far, send it again with the key). An undecided command of another client is decided
        by closing that client's session. Raises OutcomeUnknown when nothing is known any more.
        """
        return await self._backend.resolve(key, timeout)

    def watch(
        self,
        *,
        prefix: str = "",
        location: str | None = None,
        after: str | int | None = None,
        kinds: Iterable[str] | None = None,
    ) -> AsyncIterator[Change | Progress]:
        """Everything that happens, in order and without gaps, for as long as one iterates.

        `after`: the token of a change or of progress (from any server, and an earlier run), or the
        seq at which the stock was read; by default what happens from now on. Only levels whose
        sku begins with `prefix`, at `location`, and only `kinds` of changes, are reported. While
        nothing changes, it yields `Progress` about once a second. It continues after an outage.

        With partitions the order holds within each partition, and `after` is a token, or 0.

        Raises WatchCompacted when it is too far behind, or the cluster is not the one it began in,
        and InvalidRequest for a place that the history has not come to.
        """
        return self._backend.watch(prefix, location, after, kinds)

    async def import_file(
        self,
        path: str | os.PathLike[str],
        *,
        kind: Literal["items", "receive", "adjust", "set", "orders", "count"],
        format: Literal["csv", "json", "jsonl", "xlsx"] | None = None,
        import_id: str | None = None,
        on_error: Literal["stop", "skip"] = "stop",
        dry_run: bool = False,
        progress: Callable[[int, int], object] | None = None,
        columns: Mapping[str, str] | Sequence[str] | None = None,
        create: bool | None = None,
        in_units: bool | None = None,
        decimal: Literal[".", ","] | None = None,
        encoding: str | None = None,
        separator: str | None = None,
        sheet: str | None = None,
        count: int | Count | None = None,
        refused_to: str | os.PathLike[str] | None = None,
    ) -> ImportReport:
        """Apply a file of rows, each once, however often it is imported or killed half-way.

        `kind`: `items`; `receive` or `adjust` lines; `set` what is on hand, which creates items and
        locations that there are not; `orders`, each all or nothing; `count`, what was counted for
        the stocktake `count`. `import_id` names the import, by default by the file's content; `set`
        takes effect each time, unless one is given.

        How a file is to be read is found out, or said: `columns` maps its headings to those that
        are listed under "files" in the manual, or lists them when there are no headings;
        `decimal` is the mark before decimals; `in_units`: 25 of an item in kg is 25 kg. `create`:
        False for no new items and locations, True for all, also those that look like a slip.

        The file is looked through before anything is sent: with `on_error="stop"` nothing is, if a
        line is wrong, and it ends at the first that the stock refuses. `skip` leaves such lines
        out. Either way the report tells which, and `refused_to` names a file for them. `dry_run`
        only looks. `progress(lines done, lines)` is called now and then. Raises InvalidRequest for
        a file that cannot be read at all.
        """
        from distinv.files import exchange, table  # `files` is loaded on first use.

        return await exchange.import_file(
            self._backend,
            path,
            kind=kind,
            options=table.ReadingOptions(
                format=format,
                columns=columns,
                encoding=encoding,
                separator=separator,
                sheet=sheet,
                decimal=decimal,
                create=create,
            ),
            import_id=import_id,
            on_error=on_error,
            dry_run=dry_run,
            progress=progress,
            in_units=in_units,
            count=count,
            refused_to=refused_to,
        )

    async def export(
        self,
        path: str | os.PathLike[str],
        *,
        what: Literal["levels", "items"] = "levels",
        format: Literal["csv", "jsonl", "xlsx"] = "csv",
        for_excel: bool = False,
        separator: str | None = None,
    ) -> ExportReport:
        """Write all stock, or all items, as they are at one moment, though others go on changing
        it.

        Equal stock makes equal bytes. `import_file` reads it again, as `set` and as `items`. Seq
        and digest are in the report, and in a small file beside it (`stock.csv.json`). With
        partitions, each one is read at a moment of its own.

        `for_excel`: so that a spreadsheet leaves codes and names as they are, with what people want
        to see beside them. Where decimals have a comma, spreadsheets want `separator=";"`. Raises
        StorageError when it cannot be written.
        """
        from distinv.files.exporting import ConsistentExport  # `files` is loaded on first use.

        return await self._backend.export(
            partial(ConsistentExport, path, what, format, for_excel=for_excel, separator=separator)
        )


def _blocking_iterator(method: Method[P, AsyncIterator[T]]) -> Method[P, Iterator[T]]:
    def iterate(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        stream = method(self, *args, **kwargs)

        async def next_or_none() -> T | None:
            return await anext(stream, None)

        # Unlike a generator, this iterator can continue after an error.
        return iter(lambda: run_now(next_or_none()), None)

    returns = method.__annotations__["return"].removeprefix("Async")
    derived: Method[P, Iterator[T]] = described_as(method, iterate, returns)
    return derived


def _still_open(reservation: Reservation) -> Reservation:
    if reservation.state not in ("held", "committed"):
        raise over(reservation)
    return reservation


def _blocking_hold(
    method: Method[P, AbstractAsyncContextManager[Reservation]],
) -> Method[P, AbstractContextManager[Reservation]]:
    """Does not run `method`: an event loop that ends closes the async generators begun in it."""

    @contextmanager
    def hold(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[Reservation]:
        reservation = _still_open(self.reserve(*args, **kwargs))
        try:
            yield reservation
        except BaseException:
            with suppress(DistinvError):
                self.release(reservation)
            raise

    derived: Method[P, AbstractContextManager[Reservation]] = described_as(
        method, hold, "Iterator[Reservation]"
    )
    return derived


class BlockingInventory(BlockingCommands, BlockingQueries):
    """The methods of the blocking clients and the store."""

    _backend: Backend

    iter_levels = _blocking_iterator(AsyncInventory.iter_levels)
    hold = _blocking_hold(AsyncInventory.hold)
    resolve = blocking(AsyncInventory.resolve)
    watch = _blocking_iterator(AsyncInventory.watch)
    import_file = blocking(AsyncInventory.import_file)
    export = blocking(AsyncInventory.export)
