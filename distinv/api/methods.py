"""What can be asked of an inventory: every method, once, for all that can be asked.

`AsyncInventory` is the face of `InventoryClient`. The blocking face, of `InventoryStore` and of
`distinv.sync.InventoryClient`, is made from this file: after a change here run
`python tests/inventory/blocking_face.py`.
"""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from datetime import datetime
from typing import Any, Generic, Literal, Self, TypeVar, Unpack

from attrs import evolve

from distinv.api import asks, calls
from distinv.api.asks import Ask, ReadOptions, checked
from distinv.api.calls import IMPLICIT_TRUE, Call, CommandOptions
from distinv.api.locations import (
    needs_fallback,
    warn_if_reopened,
    with_outcome,
    without_ensure,
)
from distinv.api.values import Refusal, over, read_anew
from distinv.api.watching import Watch
from distinv.credentials import Claims
from distinv.errors import InvalidRequest, VersionMismatch
from distinv.files import exchange
from distinv.files.table import ReadingOptions
from distinv.inventory.protocol.queries import History
from distinv.model import (
    MAIN,
    AttributeValue,
    Change,
    Count,
    CountLine,
    Cursor,
    Digest,
    ExportReport,
    ImportReport,
    Item,
    LedgerEntry,
    Level,
    Lines,
    Location,
    LowStock,
    Page,
    Progress,
    Receipt,
    Reservation,
    ReservationState,
)

T = TypeVar("T")


class AsyncStream(Generic[T]):
    """What comes in parts, one after the other. It may be left at any time: nothing is open."""

    def __init__(self, more: Callable[[], Awaitable[Iterable[T] | None]]) -> None:
        """`more` gets the next part; None: there is none."""
        self._more = more
        self._ready: deque[T] = deque()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while not self._ready:
            part = await self._more()
            if part is None:
                raise StopAsyncIteration
            self._ready.extend(part)
        return self._ready.popleft()


class AsyncInventory(ABC):
    """The methods of an inventory, whatever keeps it.

    Every command also takes `reason`, `reference`, `note`, `occurred_at`, `idempotency_key` and
    `timeout` (seconds); every question `read`, `min_seq` and `timeout`.
    """

    _claims: Claims | None = None
    """Of the credential that it has, if it has one."""
    _is_partitioned = False
    """It has no single history."""

    async def _command(self, call: Call[T], timeout: float | None) -> T:
        """Have a command applied, once, after those of before."""
        value: T = await self._end(await self._begin(call, timeout))
        return value

    async def _compatible_command(self, call: Call[T], timeout: float | None) -> T:
        """As `_command`, and also where a server is too old for `put_location(sellable=None)`.

        There the locations are read first, so the command is no longer atomic.
        """
        try:
            return await self._command(call, timeout)
        except (InvalidRequest, VersionMismatch) as error:
            if not needs_fallback(call, error):
                raise
        existing = await self.list_locations(timeout=timeout)
        return await self._command(without_ensure(call, existing), timeout)

    @abstractmethod
    async def _begin(self, call: Call[Any], timeout: float | None) -> Any:
        """Have a command sent, behind those of before; what it returns is for `_end`."""

    @abstractmethod
    async def _end(self, begun: Any) -> Any:
        """Wait for what became of it: its value, or its refusal."""

    @abstractmethod
    async def _ask(self, ask: Ask[T], options: ReadOptions) -> T:
        """Have a question answered."""

    async def _ask_page(
        self,
        ask_after: Callable[[Cursor | None], Ask[Page[T]]],
        after: Cursor | None,
        options: ReadOptions,
    ) -> Page[T]:
        """A page of a list in the order of the log. Several logs need another kind of cursor."""
        return await self._ask(ask_after(after), options)

    @abstractmethod
    async def _next_history(self, watch: Watch) -> History:
        """The answer to what a watch asks next; it may take a second when there is none yet."""

    @abstractmethod
    async def _run_blocking(self, work: Callable[[], T]) -> T:
        """Run slow work without blocking an event loop."""

    @abstractmethod
    async def _give_back(self, reservation: Reservation) -> None:
        """Release it while an exception is on its way. Raises nothing."""

    # --- catalogue ----------------------------------------------------------------------------

    async def put_item(
        self,
        sku: str,
        *,
        name: str | None = None,
        unit: str | None = None,
        scale: int | None = None,
        attributes: Mapping[str, AttributeValue] | None = None,
        discontinued: bool | None = None,
        if_version: int | None = None,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Item:
        """Create a catalogue entry, or change what is given of it.

        `scale` says how many decimal places of `unit` a quantity counts. `if_version=0` only
        creates. A new scale converts the reorder point. Raises StaleVersion, ItemNotEmpty for
        another unit or scale while there is stock, and Rejected for another unit while there is a
        reorder point.
        """
        call = calls.put_item(
            sku,
            name=name,
            unit=unit,
            scale=scale,
            attributes=attributes,
            discontinued=discontinued,
            if_version=if_version,
            **options,
        )
        return await self._command(call, timeout)

    async def get_item(self, sku: str, **options: Unpack[ReadOptions]) -> Item:
        """The catalogue entry. Raises UnknownItem."""
        return await self._ask(asks.get_item(sku), checked(options))

    async def delete_item(
        self,
        sku: str,
        *,
        if_version: int | None = None,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        """Remove a catalogue entry. Raises UnknownItem, ItemNotEmpty, StaleVersion."""
        return await self._command(
            calls.delete_item(sku, if_version=if_version, **options), timeout
        )

    async def list_items(
        self,
        prefix: str = "",
        after: Cursor | None = None,
        limit: int = 100,
        **options: Unpack[ReadOptions],
    ) -> Page[Item]:
        """Items whose sku begins with `prefix`, in the order of their skus."""
        return await self._ask(asks.list_items(prefix, after, limit), checked(options))

    async def set_thresholds(
        self,
        sku: str,
        *,
        reorder_point: int | None,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        """Be told when at most `reorder_point` units can be sold, over all sellable locations.

        `watch` then tells `low_stock`, `out_of_stock` and `back_in_stock`, each once when it comes
        to that; `list_low_stock` lists what is low. None ends it. Raises UnknownItem.
        """
        call = calls.set_thresholds(sku, reorder_point=reorder_point, **options)
        return await self._command(call, timeout)

    async def list_low_stock(
        self,
        prefix: str = "",
        after: Cursor | None = None,
        limit: int = 100,
        **options: Unpack[ReadOptions],
    ) -> Page[LowStock]:
        """Items at or below their reorder point, in the order of their skus."""
        return await self._ask(asks.list_low_stock(prefix, after, limit), checked(options))

    async def put_location(
        self,
        name: str,
        *,
        sellable: bool | None = IMPLICIT_TRUE,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Location:
        """Create or change a location; nothing is sold from one that is not `sellable`.

        `sellable=None` only makes sure that it exists: a new location is sellable, and an existing
        one is left as it is. The default is True, and issues a LocationReopenedWarning when it puts
        an existing location on sale.
        """
        call = calls.put_location(name, sellable=sellable, **options)
        location, accepted = await self._compatible_command(with_outcome(call), timeout)
        warn_if_reopened(call, accepted)
        return location

    async def list_locations(self, **options: Unpack[ReadOptions]) -> tuple[Location, ...]:
        """All locations, in the order of their names."""
        return await self._ask(asks.list_locations(), checked(options))

    async def delete_location(
        self, name: str, *, timeout: float | None = None, **options: Unpack[CommandOptions]
    ) -> Receipt:
        """Remove a location. Raises UnknownLocation, ItemNotEmpty."""
        return await self._command(calls.delete_location(name, **options), timeout)

    # --- levels -------------------------------------------------------------------------------

    async def level(self, sku: str, location: str = MAIN, **options: Unpack[ReadOptions]) -> Level:
        """The stock of one sku at one location. Raises UnknownItem, UnknownLocation."""
        return await self._ask(asks.level(sku, location), checked(options))

    async def levels(
        self, keys: Iterable[str | tuple[str, str]], **options: Unpack[ReadOptions]
    ) -> tuple[Level, ...]:
        """Levels in one consistent cut, in the order of `keys`.

        A key is a sku (at `main`) or (sku, location). Raises UnknownItem, UnknownLocation.
        """
        return await self._ask(asks.levels(keys), checked(options))

    async def available(
        self,
        sku: str,
        *,
        location: str | None = None,
        locations: Sequence[str] | None = None,
        **options: Unpack[ReadOptions],
    ) -> int:
        """The units that may be sold: at `location`, over `locations`, or over all locations.

        A location that is not sellable counts as 0. Raises UnknownItem, UnknownLocation.
        """
        ask = asks.available(sku, location=location, locations=locations)
        return await self._ask(ask, checked(options))

    async def list_levels(
        self,
        prefix: str = "",
        location: str | None = None,
        below: int | None = None,
        after: Cursor | None = None,
        limit: int = 100,
        **options: Unpack[ReadOptions],
    ) -> Page[Level]:
        """Levels by sku and location; with `below`, where less than that is available."""
        return await self._ask(
            asks.list_levels(prefix, location, below, after, limit), checked(options)
        )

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
                rows = exchange.PAGE_ROWS
                page = await self.list_levels(prefix, location, below, after, rows, **options)
                return page
            return None

        return AsyncStream(more)

    # --- stock --------------------------------------------------------------------------------

    async def receive(
        self,
        lines: Lines,
        *,
        location: str = MAIN,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        """Goods come in: on_hand += quantity. Raises UnknownItem, ItemDiscontinued."""
        return await self._command(calls.receive(lines, location=location, **options), timeout)

    async def ship(
        self,
        lines: Lines,
        *,
        location: str = MAIN,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        """Goods go out, all lines or none. Raises InsufficientStock with every shortage."""
        return await self._command(calls.ship(lines, location=location, **options), timeout)

    async def purchase(
        self,
        lines: Lines,
        *,
        location: str = MAIN,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        """`ship` with the reason `sold`."""
        return await self._command(calls.purchase(lines, location=location, **options), timeout)

    async def adjust(
        self,
        lines: Lines | str,
        delta: int | None = None,
        *,
        location: str = MAIN,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        """`adjust(sku, delta)`, or lines with signed quantities: on_hand += delta.

        Raises InsufficientStock when less than what is set aside would be left.
        """
        call = calls.adjust(lines, delta, location=location, **options)
        return await self._command(call, timeout)

    async def set_on_hand(
        self,
        sku: str,
        quantity: int,
        *,
        location: str = MAIN,
        if_version: int | None = None,
        if_on_hand: int | None = None,
        force: bool = False,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        """on_hand = quantity, if it still is what the caller saw, or by `force=True`.

        Give exactly one of the three. Raises StaleVersion with the current level, and
        InsufficientStock below what is set aside.
        """
        call = calls.set_on_hand(
            sku,
            quantity,
            location=location,
            if_version=if_version,
            if_on_hand=if_on_hand,
            force=force,
            **options,
        )
        return await self._command(call, timeout)

    async def transfer(
        self,
        lines: Lines,
        source: str,
        destination: str,
        *,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        """Move goods from one location to another. Raises InsufficientStock at the source."""
        return await self._command(calls.transfer(lines, source, destination, **options), timeout)

    async def execute(
        self,
        ops: Iterable[Call[Any]],
        *,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        """Several `distinv.api.calls` as one command, all or nothing.

        Raises the first refusal.
        """
        call = calls.execute(ops, **options)
        receipt, accepted = await self._compatible_command(with_outcome(call), timeout)
        warn_if_reopened(call, accepted)
        return receipt

    async def reverse(
        self, seq: int, *, timeout: float | None = None, **options: Unpack[CommandOptions]
    ) -> Receipt:
        """Undo what the command at `seq` moved, by the opposite movement.

        Raises InsufficientStock when what it brought is gone, AlreadyExists when it was reversed
        before, NotFound when nothing was accepted at that seq, StaleVersion when the unit or scale
        of one of its items has changed since.
        """
        return await self._command(calls.reverse(seq, **options), timeout)

    # --- reservations -------------------------------------------------------------------------

    async def _reservation(self, call: Call[Reservation], timeout: float | None) -> Reservation:
        """What a command made of a reservation.

        The answer to a key that was used before tells what it was then. It may have ended since,
        and its units may be somebody else's: so it is read anew.
        """
        reservation = await self._command(call, timeout)
        if not reservation.replayed:
            return reservation
        with read_anew(call.idempotency_key):
            return evolve(await self.get_reservation(reservation, timeout=timeout), replayed=True)

    async def reserve(
        self,
        lines: Lines,
        *,
        ttl: float = 900.0,
        location: str = MAIN,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Reservation:
        """Set units aside for `ttl` seconds, all lines or none; then they return by themselves.

        With an idempotency key that was used before it is the same reservation, as it is now: it
        may have expired. Raises InsufficientStock with every shortage, InvalidLocation where
        nothing is sold.
        """
        call = calls.reserve(lines, ttl=ttl, location=location, **options)
        return await self._reservation(call, timeout)

    async def extend(
        self,
        reservation: int | Reservation,
        *,
        ttl: float = 900.0,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Reservation:
        """Hold it for at least `ttl` seconds from now on; a firm one stays as it is.

        Raises ReservationExpired, ReservationClosed, UnknownReservation.
        """
        return await self._reservation(calls.extend(reservation, ttl=ttl, **options), timeout)

    async def commit(
        self,
        reservation: int | Reservation,
        *,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Reservation:
        """Make it firm: it has no deadline any more. Do so before the money is taken.

        Raises ReservationExpired, ReservationClosed, UnknownReservation.
        """
        return await self._reservation(calls.commit(reservation, **options), timeout)

    async def release(
        self,
        reservation: int | Reservation,
        *,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Reservation:
        """Give the units back. One that was released, or has expired, stays as it is.

        Raises ReservationClosed when it is fulfilled, UnknownReservation.
        """
        return await self._reservation(calls.release(reservation, **options), timeout)

    async def fulfill(
        self,
        reservation: int | Reservation,
        *,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Reservation:
        """The units go out, held or firm: this never fails for want of stock.

        Raises ReservationExpired, ReservationClosed, UnknownReservation.
        """
        return await self._reservation(calls.fulfill(reservation, **options), timeout)

    @asynccontextmanager
    async def hold(
        self,
        lines: Lines,
        *,
        ttl: float = 900.0,
        location: str = MAIN,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> AsyncIterator[Reservation]:
        """Reserve for the time of a block: if the block raises, the units are given back.

        If it ends well the reservation is what the block made of it: commit or fulfill it there.
        Raises what `reserve` does, and ReservationClosed for an idempotency key whose reservation
        is over: the block would have nothing.
        """
        reservation = await self.reserve(
            lines, ttl=ttl, location=location, timeout=timeout, **options
        )
        if reservation.state not in ("held", "committed"):
            raise over(reservation)
        try:
            yield reservation
        except BaseException:
            await self._give_back(reservation)
            raise

    async def get_reservation(
        self, reservation: int | Reservation, **options: Unpack[ReadOptions]
    ) -> Reservation:
        """A reservation as it is now, or as it ended. Raises UnknownReservation."""
        return await self._ask(asks.get_reservation(reservation), checked(options))

    async def list_reservations(
        self,
        state: ReservationState | None = None,
        *,
        sku: str | None = None,
        reference: str | None = None,
        after: Cursor | None = None,
        limit: int = 100,
        newest_first: bool = False,
        **options: Unpack[ReadOptions],
    ) -> Page[Reservation]:
        """Reservations in the order in which they were made, also those that are over."""
        return await self._ask_page(
            lambda cursor: asks.list_reservations(
                state,
                sku=sku,
                reference=reference,
                after=cursor,
                limit=limit,
                newest_first=newest_first,
            ),
            after,
            checked(options),
        )

    # --- stocktake ----------------------------------------------------------------------------

    async def open_count(
        self,
        *,
        location: str = MAIN,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Count:
        """Begin a stocktake of one location. Nothing is closed for it. Raises UnknownLocation."""
        call = calls.open_count(location=location, **options)
        count = await self._command(call, timeout)
        if not count.replayed:
            return count
        with read_anew(call.idempotency_key):
            return evolve(await self.get_count(count, timeout=timeout), replayed=True)

    async def record_count(
        self,
        count: int | Count,
        lines: Lines,
        *,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> tuple[CountLine, ...]:
        """Say what was counted of some skus, 0 included, right when it was counted.

        It is compared with what is on hand at this place in the order. What is recorded again
        replaces what was. Raises UnknownCount, UnknownItem, AlreadyExists when it is closed.
        """
        return await self._command(calls.record_count(count, lines, **options), timeout)

    async def apply_count(
        self,
        count: int | Count,
        *,
        on_shortage: Literal["reject", "release_held"] = "reject",
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        """Add every variance to on_hand: what was sold since the counting stays sold.

        Where less than is held would be left, InsufficientStock, or with `release_held` the newest
        held reservations are released. Raises CountBelowCommitted where less than is firm would be.
        """
        call = calls.apply_count(count, on_shortage=on_shortage, **options)
        return await self._command(call, timeout)

    async def discard_count(
        self,
        count: int | Count,
        *,
        timeout: float | None = None,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        """End a stocktake without applying it. Raises UnknownCount, AlreadyExists."""
        return await self._command(calls.discard_count(count, **options), timeout)

    async def get_count(self, count: int | Count, **options: Unpack[ReadOptions]) -> Count:
        """A stocktake with all its lines. Raises UnknownCount."""
        return await self._ask(asks.get_count(count), checked(options))

    async def list_counts(
        self, after: Cursor | None = None, limit: int = 100, **options: Unpack[ReadOptions]
    ) -> Page[Count]:
        """Stocktakes in the order in which they were opened, without their lines."""
        return await self._ask(asks.list_counts(after, limit), checked(options))

    # --- looking back -------------------------------------------------------------------------

    async def ledger(
        self,
        *,
        sku: str | None = None,
        location: str | None = None,
        reference: str | None = None,
        since: int | datetime | None = None,
        after: Cursor | None = None,
        limit: int = 100,
        newest_first: bool = False,
        **options: Unpack[ReadOptions],
    ) -> Page[LedgerEntry]:
        """What happened, by seq. `since` is a seq or a time, `after` a page's `next` or a seq."""
        return await self._ask_page(
            lambda cursor: asks.ledger(
                sku=sku,
                location=location,
                reference=reference,
                since=since,
                after=cursor,
                limit=limit,
                newest_first=newest_first,
            ),
            after,
            checked(options),
        )

    async def digest(self, **options: Unpack[ReadOptions]) -> Digest:
        """The fingerprint of all stock: equal wherever the stock is equal."""
        return await self._ask(asks.digest(), checked(options))

    @abstractmethod
    async def resolve(self, key: str, *, timeout: float | None = None) -> Receipt | Refusal | None:
        """What became of the command with this key, the caller's own or an error's.

        The receipt; the refusal, as a value; or None: it had no effect (for a key of the caller's
        own: so far, send it again with the key). An undecided command of another client is decided
        by closing that client's session. Raises OutcomeUnknown when nothing is known any more.
        """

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
        sku begins with `prefix`, at `location`, and only `kinds` of changes, are told. When there
        is nothing to tell `Progress` comes, about once a second. It outlasts outages.

        Raises WatchCompacted when it is too far behind, or the cluster is not the one it began in,
        and InvalidRequest for a place that the history has not come to.
        """
        watch = Watch(prefix, location, after, kinds)

        async def more() -> Iterable[Change | Progress]:
            return watch.read(await self._next_history(watch))

        return AsyncStream(more)

    # --- files --------------------------------------------------------------------------------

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
        are told under "files" in the documentation, or lists them when there are no headings;
        `decimal` is the mark before decimals; `in_units`: 25 of an item in kg is 25 kg. `create`:
        False for no new items and locations, True for all, also those that look like a slip.

        The file is looked through before anything is sent: with `on_error="stop"` nothing is, if a
        line is wrong, and it ends at the first that the stock refuses. `skip` leaves such lines
        out. Either way the report tells which, and `refused_to` names a file for them. `dry_run`
        only looks. `progress(lines done, lines)` is called now and then. Raises InvalidRequest for
        a file that cannot be read at all.
        """
        return await exchange.import_file(
            self,
            path,
            kind=kind,
            options=ReadingOptions(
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
        and digest are in the report, and in a small file beside it (`stock.csv.json`).

        `for_excel`: so that a spreadsheet leaves codes and names as they are, with what people want
        to see beside them. Where decimals have a comma, spreadsheets want `separator=";"`. Raises
        StorageError when it cannot be written.
        """
        return await exchange.export(
            self, path, what=what, format=format, for_excel=for_excel, separator=separator
        )
