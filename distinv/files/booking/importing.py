"""The steps that all imports share: read the rows into a spool, validate them, and report."""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from secrets import token_hex
from typing import TypeVar

from attrs import frozen

from distinv.api.backend import Backend
from distinv.errors import InsufficientStock, InvalidRequest, UnknownItem, UnknownLocation
from distinv.files.booking.reimport import has_begun, id_after_undos, still_booked
from distinv.files.booking.rejected_lines import write_rejected
from distinv.files.booking.tally import ERRORS_KEPT, Tally
from distinv.files.checking.false_items import check_line_numbers, final_sum
from distinv.files.checking.names import Names, Problem, discontinued
from distinv.files.checking.preview import Key, Preview, key_of
from distinv.files.checking.units import Units
from distinv.files.reading.cell_formats import is_total
from distinv.files.reading.first_pass import FirstPass
from distinv.files.reading.import_rows import FileKind, ImportRow, NothingToDo
from distinv.files.reading.spool import Spool
from distinv.files.reading.table import Table
from distinv.inventory.protocol.queries import Unknown
from distinv.inventory.protocol.rules import LIMITS
from distinv.layout import Layout
from distinv.model import Count, ImportReport, LevelChange, Location, Shortage

ShowProgress = Callable[[int, int], object]
T = TypeVar("T")

BATCH_BYTES = 256 << 10
"""Approximate size limit of a batch, well below the maximum size of a command."""
PART_ROWS = 5_000
"""Number of rows to process before yielding to other tasks."""
IN_FLIGHT_MAX = 4
"""Maximum number of batches in flight, so that sending overlaps with applying."""
ATTEMPTS_MAX = 6
"""Maximum number of attempts per batch. This is enough to outlast a leader election."""


@frozen(kw_only=True)
class RunOptions:
    """The arguments of `import_file` that are not `ReadingOptions`."""

    kind: str
    layout: Layout | str | os.PathLike[str] | None
    import_id: str | None
    on_error: str
    dry_run: bool
    progress: ShowProgress | None
    in_units: bool | None
    count: int | Count | None
    refused_to: str | os.PathLike[str] | None

    @property
    def has_keys(self) -> bool:
        """Whether the commands need idempotency keys. Setting a level again is harmless."""
        return self.import_id is not None or self.kind != "set"


class Import(ABC):
    """The import of one file. Call `read` and then `validate`. The caller must close it."""

    def __init__(self, backend: Backend, table: Table, kind: FileKind, run: RunOptions) -> None:
        self._backend, self._claims = backend, backend.claims
        self._table, self.kind, self._run = table, kind, run
        self.import_id = run.import_id or (table.digest if run.has_keys else token_hex(8))
        self._spool = Spool()
        self._is_rerun = False
        """Whether an earlier run already applied some of the batches."""
        self._booked: Mapping[Key, int] = {}
        """Changes that the undo of an earlier import has left, and that are not repeated."""
        # A rerun recognizes a reordered batch in the history, which needs a single cluster.
        self._may_reorder = kind.name == "adjust" and not backend.is_partitioned

    def close(self) -> None:
        self._spool.close()

    @property
    def is_stopped(self) -> bool:
        return bool(self.tally.rejected) and self._run.on_error == "stop"

    # --- reading --------------------------------------------------------------------------------

    async def read(self, locations: Sequence[Location], show: ShowProgress) -> None:
        """Look for earlier runs, spool the rows, and look up their SKUs."""
        backend, table, kind = self._backend, self._table, self.kind.name
        if self._run.has_keys and not backend.is_partitioned:
            self.import_id, undone = await id_after_undos(backend, self.import_id, kind)
            if kind in ("receive", "adjust"):
                self._booked = await still_booked(backend, undone, table.options.after_undo)
        self._names = first = await self._read_rows({}, locations, show)
        if skus := await backend.run_blocking(first.existing_skus):
            if code := next((code for code in skus if code in first.barcodes), ""):
                table.notes.append(
                    f"codes that are not SKUs were read as barcodes, such as {code!r} for "
                    f"{skus[code]!r}"
                )
            # Lines are added up and compared by SKU, so the file must be read again.
            self._spool.close()
            self._spool = Spool()
            self._names = await self._read_rows(skus, locations, lambda done, of: None)
            self._names.barcodes = first.barcodes
        if self._run.has_keys and not self._run.dry_run and kind != "orders":
            self._is_rerun = await has_begun(backend, self.import_id)

    async def _read_rows(
        self, skus: Mapping[str, str], locations: Sequence[Location], show: ShowProgress
    ) -> Names:
        self.tally = Tally(keeps_problems=self._run.refused_to is not None)
        self.first_pass = first = self._first_pass()
        self.details, first.skus = first.details, skus
        run, steps = self._backend.run_blocking, first.run()
        while await run(lambda: next(steps, True) is None):
            show(0, first.lines)
        show(0, first.lines)
        names = await run(partial(Names, self._table, first.named, locations))
        first.named.clear()  # This can be large.
        await names.look_up(self._backend, has_barcode_column=self.details.has_barcode_column)
        return names

    def _first_pass(self) -> FirstPass:
        return FirstPass(self._table, self.kind, self.tally, self._spool)

    # --- validation -----------------------------------------------------------------------------

    def validate(self, stocktake: Count | None) -> None:
        """Reject the lines with a wrong SKU, location or item detail. A rerun skips the names."""
        table, names, run = self._table, self._names, self._run
        in_units = table.layout.in_units if run.in_units is None else run.in_units
        self._units = Units(table, names.items, in_units)
        self._units.infer_unit(self._spool)
        is_strict = run.dry_run or run.on_error == "stop"
        self.preview = Preview(self.kind.name, names, self._units, checks_stock=is_strict)
        items, locations = names.validate()
        for line in stocktake.lines if stocktake else ():
            if line.sku in names.items and not line.superseded:
                text = (
                    f"{line.sku!r} was counted already in this stocktake; put all counts for an "
                    "item in one file"
                )
                items.setdefault(line.sku, (InvalidRequest.code, text))
        if self._is_rerun:
            items, locations = {sku: text for sku, text in items.items() if is_total(sku)}, {}
        if names.has_new and not table.is_export and not table.options.create:
            check_line_numbers(table, names)
            if self.kind.name == "set" and not table.has_scans:
                items |= final_sum(self._rows(), names, self.first_pass.last_sku, self.details)
        if self._claims is not None:
            names.add_forbidden(self._claims, items, locations)
        if items or locations:
            self._reject_names(items, locations)
        self.details.validate(names, self._spool, in_units)
        if stocktake is not None:  # An item's lines are added up after their units are converted.
            wrong = {row.sku: row.line for row in self._rows() if row.line in self.tally.rejected}
            invalid = self.first_pass.invalid
            wrong |= {sku: line for (sku, at), line in invalid if at == stocktake.location}
            for row in self._spool:
                if row.sku in wrong and not self.tally.is_excluded(row.line):
                    self.tally.merge(row.line, wrong[row.sku])
        self.tally.reject_incomplete(are_sums=self.kind.name != "items")
        if self.kind.count is not None and len(names.items) > LIMITS.lines_per_command:
            raise InvalidRequest(
                f"the file has {len(names.items)} items, but a stocktake can have at most "
                f"{LIMITS.lines_per_command}; split it into several stocktakes"
            )

    @abstractmethod
    def _reject_names(self, items: Mapping[str, Problem], locations: Mapping[str, Problem]) -> None:
        """Reject the lines that name one of these items or locations."""

    def _rows(self) -> Iterator[ImportRow]:
        """Yield all rows, with each quantity converted to the item's smallest unit.

        Invalid rows are marked as rejected but still yielded, so that every run forms the same
        batches.
        """
        for row in self._spool:
            try:
                row = self._converted(row)
            except NothingToDo as nothing:
                self.tally.ignore(row.line, str(nothing))
            except InvalidRequest as error:
                self.tally.reject_for(row.line, error)
            yield row

    def _converted(self, row: ImportRow) -> ImportRow:
        """Return a row in its item's smallest unit. Raises NothingToDo or InvalidRequest."""
        if row.written or row.unit or row.sku in self._units.scaled_items:
            row = self._units.convert(row)
            self.kind.check(row.quantity)
        return row

    # --- outcomes -------------------------------------------------------------------------------

    def reject_unknown(self, unknown: Unknown, rows: Iterable[ImportRow]) -> None:
        """Reject the rows whose item or location was deleted or discontinued during the import."""
        skus, locations = frozenset(unknown.skus), frozenset(unknown.locations)
        retired = frozenset(unknown.discontinued if self.kind.name == "receive" else ())
        for row in rows:
            line, sku, name = row.line, row.sku, row.location
            if sku in skus:
                text = f"item {sku!r} no longer exists; create it again or delete the line"
                self.tally.reject(line, UnknownItem.code, text)
            elif name in locations:
                text = f"location {name!r} no longer exists; create it again or delete the line"
                self.tally.reject(line, UnknownLocation.code, text)
            elif sku in retired:
                self.tally.reject(line, *discontinued(sku))

    def report(self, changes: Sequence[LevelChange], *, dry_run: bool) -> ImportReport:
        """Return the report, and write the rejected lines if requested. Raises StorageError."""
        if (path := self._run.refused_to) is not None:
            in_units = self._units.in_units is True
            write_rejected(Path(path), self._table, self.tally.problems(), in_units=in_units)
        new = self._created("sku", self._names.new)
        titles = len(self._table.above) + len(self._table.repeated_headings)
        return ImportReport(
            self.import_id,
            self.first_pass.lines + titles,
            self.tally.applied,
            self.tally.replayed,
            self.tally.count(self.tally.rejected),
            self.tally.errors,
            self.tally.seq,
            dry_run,
            without_effect=self.tally.count(self.tally.ignored) + titles,
            notes=tuple(dict.fromkeys(self._notes())),
            unused_columns=self._table.unused,
            new_item_count=len(new),
            new_items=tuple(new[:ERRORS_KEPT]),
            new_locations=tuple(self._created("location", self._names.new_locations)),
            level_change_count=self.preview.changed,
            totals=self.preview.totals(),
            largest_changes=tuple(changes),
            columns=self._table.meanings,
            layout=self._table.used_layout(self._units.in_units),
            unconfirmed=tuple(self._table.unconfirmed),
            questions=tuple(self.tally.questions.values()),
        )

    def _created(self, field: str, new: Sequence[str]) -> list[str]:
        """Return those of the new SKUs or locations that a valid row has in this field."""
        rows = self._rows() if new and self._names.creates else ()
        used = {getattr(row, field) for row in rows if not self.tally.is_excluded(row.line)}
        return [name for name in new if name in used]

    def _notes(self) -> Iterator[str]:
        yield from self._table.notes
        if lines := self._table.repeated_headings:
            yield f"ignored the lines that repeat the headings (see line {min(lines)})"
        yield from self.first_pass.notes
        yield from self.details.notes.values()
        if self._units.note:
            yield self._units.note
        yield from self.tally.notes()

    def reject_shortages(self, rows: Sequence[ImportRow], shortages: Iterable[Shortage]) -> None:
        short = {(each.sku, each.location): each for each in shortages}
        end = max([row.line for row in rows]) if self._may_reorder else 0
        for row in rows:
            if (each := short.get(key_of(row))) is not None:
                message = (
                    f"not enough stock of {each.sku!r} at {each.location!r}: {each.requested} "
                    f"requested, {each.available} available"
                )
                if (later := self._last_increases.get(key_of(row), 0)) > max(end, row.line):
                    message += (
                        f". Line {later} adds stock, but is applied later. If no line has been "
                        "applied, sort the file with the oldest movement first; otherwise import "
                        "the rejected lines from a separate file"
                    )
                self.tally.reject(row.line, InsufficientStock.code, message)

    @cached_property
    def _last_increases(self) -> dict[Key, int]:
        """The last line that adds stock to each level, in a file of adjustments."""
        rows = self._rows() if self.kind.name == "adjust" else ()
        return {key_of(row): row.line for row in rows if row.quantity > 0}


def in_parts(
    values: Iterable[T], rows_of: Callable[[T], int], limit: int = PART_ROWS
) -> Iterator[list[T]]:
    """Yield the values in groups of at most `limit` rows, or of one larger value."""
    part: list[T] = []
    rows = 0
    for each in values:
        if (rows := rows + rows_of(each)) > limit and part:
            yield part
            part, rows = [], rows_of(each)
        part.append(each)
    if part:
        yield part
