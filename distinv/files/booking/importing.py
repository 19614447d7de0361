"""State of an import: the batches of a file and their outcomes.

The file is read once, and its rows are spooled until they have been validated.

Rerunning an interrupted import never applies a batch twice, because batch `n` always contains the
same rows and uses the idempotency key `import_id:n`. The exception is a `set` import without an id,
which needs no keys.

If some rows of a batch are rejected, the remaining rows are sent under the batch's key. A rerun
finds the key used and skips the whole batch, including the rejected rows.

Adjustments may change their order within a batch, but never move to another batch, because the key
would then stand for other rows than in an earlier run.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from secrets import token_hex
from typing import TypeVar

from attrs import evolve, frozen

from distinv.api import calls
from distinv.api.calls import Call
from distinv.credentials import Claims
from distinv.errors import (
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidRequest,
    ItemDiscontinued,
    UnknownItem,
    UnknownLocation,
)
from distinv.files.booking.reimport import without_booked
from distinv.files.booking.rejected_lines import write_rejected
from distinv.files.booking.tally import ERRORS_KEPT, Tally
from distinv.files.checking.false_items import check_line_numbers, final_sum
from distinv.files.checking.item_details import ItemDetails
from distinv.files.checking.names import Names, Problem
from distinv.files.checking.preview import Key, Preview, key_of
from distinv.files.checking.units import Units
from distinv.files.reading.cell_formats import is_total
from distinv.files.reading.first_pass import FirstPass
from distinv.files.reading.import_rows import FileKind, ImportRow, NothingToDo, Op
from distinv.files.reading.spool import Spool
from distinv.files.reading.table import Table
from distinv.inventory.protocol.commands import (
    NO_METADATA,
    Adjust,
    Command,
    Kind,
    LineRow,
    Metadata,
    Operation,
    PutItem,
)
from distinv.inventory.protocol.hashes import payload_hash
from distinv.inventory.protocol.history import Effect, KeyUse
from distinv.inventory.protocol.outcomes import Accepted, CountRow
from distinv.inventory.protocol.queries import Unknown
from distinv.inventory.protocol.rejections import reason_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import ImportReport, Item, LevelChange, Location, Shortage

T = TypeVar("T")

BATCH_ROWS = 500
"""Maximum number of rows per batch. A server takes about 4 ms to apply a full batch."""
BATCH_BYTES = 256 << 10
"""Approximate size limit of a batch, well below the maximum size of a command."""
PART_ROWS = 5_000
"""Number of rows to process before yielding to other tasks."""
IN_FLIGHT_MAX = 4
"""Maximum number of batches in flight, so that sending overlaps with applying."""
ATTEMPTS_MAX = 6
"""Maximum number of attempts per batch. This is enough to outlast a leader election."""
SPLIT = "split"
"""The reason that identifies a `split_mark`."""


@frozen
class Batch:
    """The rows that are sent as one command."""

    number: int
    rows: Sequence[ImportRow]
    part: str = ""
    """Suffix added to the idempotency key when an oversized batch is split into parts.

    A rerun may apply a part twice where that is harmless: for items, and for a `set` import without
    an id. Other batches leave a `split_mark`.
    """

    def halves(self) -> tuple[Batch, Batch]:
        middle = len(self.rows) // 2
        first, second = self.rows[:middle], self.rows[middle:]
        return (
            Batch(self.number, first, f"{self.part}a"),
            Batch(self.number, second, f"{self.part}b"),
        )

    def stable_halves(self) -> list[Batch]:
        """Split by a bit of each level's first line, which skipping other rows does not change."""
        bits = {key_of(row): row.line >> len(self.part) & 1 for row in reversed(self.rows)}
        return [
            Batch(self.number, rows, self.part + name)
            for bit, name in enumerate("ab")
            if (rows := [row for row in self.rows if bits[key_of(row)] == bit])
        ]

    def increases_first(self) -> Batch:
        return evolve(self, rows=sorted(self.rows, key=lambda row: row.quantity < 0))


class Import:
    """The import of one file and its progress. The caller must close it."""

    is_batched = True
    """Whether the rows are sent as numbered batches."""

    def __init__(
        self,
        table: Table,
        kind: FileKind,
        *,
        import_id: str | None,
        in_units: bool | None,
        keeps_problems: bool,
        claims: Claims | None,
    ) -> None:
        """Set up the import.

        If `keeps_problems` is true, every error message is kept. `claims` holds the name and rights
        from the caller's credential, if there is one.
        """
        self._claims = claims
        self.kind = kind
        # Setting a level again is harmless, but a delivery must not be recorded twice.
        self.has_keys = import_id is not None or kind.name != "set"
        """Whether batches have idempotency keys. By default, only `set` imports have none."""
        self.import_id = import_id or (table.digest if self.has_keys else token_hex(8))
        self.tally = Tally(keeps_problems=keeps_problems)
        self._table = table
        self._in_units = in_units
        self._spool = Spool()
        self.first_pass = self._first_pass()
        self.details = self.first_pass.details
        self._names: Names
        """The SKUs and locations in the file. The `names` method sets this attribute."""
        self._units: Units
        """Converter for the file's quantities. It is created in `validate`."""
        self.preview = Preview(kind.name, checks_stock=False)
        self.has_preview = False
        self.is_rerun = False
        """Whether an earlier run already applied part of this import."""
        self.has_id_conflict = False
        """Whether an earlier run used the same import id for different rows. If so, the import
        stops.
        """
        self.still_booked: Mapping[Key, int] = {}
        """Changes that the undo of an earlier import has left, and that are not repeated."""
        self.may_reorder = False
        """Whether a batch with a shortage may be sent again with its increases first."""
        self._seq = 0

    def _first_pass(self) -> FirstPass:
        return FirstPass(self._table, self.kind, self.tally, self._spool)

    def close(self) -> None:
        self._spool.close()

    # --- validation -----------------------------------------------------------------------------

    def names(self, existing: Sequence[Location]) -> Names:
        """Return the items and locations that the file mentions, for validation."""
        skus = dict.fromkeys(sku for lines in self.first_pass.named.values() for sku in lines)
        locations = [name for name in self.first_pass.named if name]
        self.first_pass.named.clear()  # This can be large.
        creates = self.kind.name in ("items", "set")
        self._names = Names(
            skus, locations, existing, creates=creates, create=self._table.options.create
        )
        return self._names

    def validate(self, counted: Container[str], *, checks_stock: bool) -> None:
        """Reject the lines that have an invalid SKU, location or quantity.

        `counted` holds the SKUs already counted in the stocktake; their lines are rejected too. A
        rerun does not check for missing items and locations.
        """
        table, names = self._table, self._names
        self._units = Units(table, names.items, self._in_units)
        self._units.infer_unit(self._spool)
        self.has_preview = self.kind.name not in ("items", "count") and not self.is_rerun
        self.preview = Preview(self.kind.name, checks_stock=checks_stock)
        items, locations = names.validate(table, receives=self.kind.name == "receive")
        for sku in names.items:
            if sku in counted:
                text = (
                    f"{sku!r} was counted already in this stocktake; put all counts for an item "
                    "in one file"
                )
                items.setdefault(sku, (InvalidRequest.code, text))
        if self.is_rerun:
            items, locations = {sku: text for sku, text in items.items() if is_total(sku)}, {}
        if names.has_new and not table.is_export and not table.options.create:
            check_line_numbers(table, names)
            if self.kind.name == "set" and not table.has_scans:
                items |= final_sum(self._rows(), names, self.first_pass.last_sku)
        if self._claims is not None:
            more_items, more_locations = names.forbidden(self._claims)
            items, locations = {**items, **more_items}, {**locations, **more_locations}
        if items or locations:
            self._reject_names(items, locations)
        self.details.validate(names, self._spool, self._in_units)
        self.tally.reject_incomplete(are_sums=self.kind.name != "items")
        if self.kind.count is not None and len(names.items) > LIMITS.lines_per_command:
            raise InvalidRequest(
                f"the file has {len(names.items)} items, but a stocktake can have at most "
                f"{LIMITS.lines_per_command}; split it into several stocktakes"
            )

    def _reject_names(self, items: Mapping[str, Problem], locations: Mapping[str, Problem]) -> None:
        total = since_total = 0
        for row in self._rows():
            if self.tally.is_excluded(row.line):
                continue
            if is_total(row.sku) and row.sku in items and row.quantity in (total, since_total):
                self.tally.ignore(row.line, "with a total")
                since_total = 0
                continue
            problem = items.get(row.sku) or locations.get(row.location)
            if problem is not None:
                self.tally.reject(row.line, *problem)
            total += row.quantity
            since_total += row.quantity

    def unknown_levels(self, part: Iterable[Batch]) -> list[Key]:
        """Return the keys of the levels that the preview must load for these batches."""
        locations = self._names.new_locations
        keys = self.preview.unknown([row for batch in part for row in batch.rows])
        if not locations and not self._names.has_new:
            return keys
        return [
            (sku, location)
            for sku, location in keys
            if not self._names.is_new(sku) and location not in locations
        ]

    def simulate(self, part: Iterable[Batch]) -> None:
        """Reject the rows that would fail against the current stock."""
        for each in part:
            batch = each.increases_first() if self.depends_on_order(each) else each
            independent = self.kind.name == "set"  # The rows of a `set` import are independent.
            for rows in (
                [batch.rows]
                if independent
                else [rows for _, rows in self.kind.ops(batch.rows, NO_METADATA)]
            ):
                if shortages := self.preview.simulate(rows):
                    self.reject_shortages(batch.rows, shortages)

    # --- batches --------------------------------------------------------------------------------

    def batches(self) -> Iterator[Batch]:
        """Yield the batches in file order."""
        rows = self._rows()
        if self.still_booked:
            rows = without_booked(rows, self.still_booked, self.tally)
        for number, part in enumerate(_chunks(rows, self.kind, self.details), 1):
            active = [row for row in part if row.line not in self.tally.ignored]
            if kept := [row for row in active if row.line not in self.tally.rejected]:
                yield Batch(number, kept)
                continue
            if active and self.tally.keeps_problems:
                # The batch's idempotency key must still be consumed. See `placeholder`.
                yield Batch(number, ())

    def depends_on_order(self, batch: Batch) -> bool:
        """Return whether `increases_first` could avoid a shortage in this batch."""
        rows = batch.rows
        # Rows with equal metadata form one operation, which adds them up.
        if not self.may_reorder or all(row.about == rows[0].about for row in rows):
            return False
        last_increase = {key_of(row): at for at, row in enumerate(rows) if row.quantity > 0}
        return any(
            row.quantity < 0 and at < last_increase.get(key_of(row), 0)
            for at, row in enumerate(rows)
        )

    def new_items(self, batch: Batch) -> list[Call[Item]]:
        """Return the calls that create the missing items of this batch, in the file's units."""
        if self.kind.name != "set" or not self._names.has_new:
            return []
        skus = filter(self._names.is_new, dict.fromkeys(row.sku for row in batch.rows))
        return [calls.put_item(sku, unit=self._units.of_new_items.get(sku)) for sku in skus]

    def locations_to_create(self) -> list[str]:
        """Return the locations that must be created before the first batch is sent."""
        if self.kind.name != "set" or not self._names.new_locations:
            return []
        used = {row.location for batch in self.batches() for row in batch.rows}
        return [name for name in self._names.new_locations if name in used]

    def command(self, batch: Batch) -> Call[Accepted]:
        """Build the command for a batch. The command is safe to retry."""
        note = Metadata(note=f"import {self.import_id}")
        operations = [operation for operation, _ in self._ops(batch, note)]
        # An undo finds a batch by its key or by this note, which rows can replace with their own.
        needs_key = self.has_keys or all(row.about.note for row in batch.rows)
        key = f"{self.key_of(batch.number)}{batch.part}" if needs_key else None
        return calls.together(operations, key)

    def _ops(self, batch: Batch, about: Metadata) -> list[Op]:
        ops = self.kind.ops(batch.rows, about)
        if self.kind.name != "items":
            return ops
        return [(each, rows) for item, rows in ops for each in self.details.complete(item)]

    def placeholder(self, number: int, part: str = "") -> Call[Accepted] | None:
        """Return a no-op command that uses up the idempotency key of a skipped batch.

        This keeps a rerun from applying the skipped rows, which the user is expected to import from
        a separate file. The no-op for batch 0 serves as a record that the import has started.

        Return None for an `items` import, an import without keys, or a file with no existing item.
        """
        known = next((sku for sku, item in self._names.items.items() if item is not None), None)
        if known is None or self.kind.name == "items" or not self.has_keys:
            return None
        about = Metadata(note=f"import {self.import_id}")
        return calls.together([PutItem(known, about=about)], self.key_of(number) + part)

    def split_mark(self, batch: Batch) -> Call[Accepted]:
        """Return a no-op command which uses a batch's key to record that it is sent in parts."""
        (sku, location), about = (
            key_of(batch.rows[0]),
            Metadata(SPLIT, "", f"import {self.import_id}"),
        )
        mark: Operation = PutItem(sku, about=about)
        if self._claims is not None and not self._claims.may("catalogue"):
            mark = Adjust((LineRow(sku, 1), LineRow(sku, -1)), location, about)
        return calls.together([mark], self.key_of(batch.number) + batch.part)

    def is_split_mark(self, effect: Effect) -> bool:
        return effect.about.reason == SPLIT and (
            self.kind.name in ("set", "count") and effect.kind != Kind.SET_ON_HAND
        )

    def key_of(self, number: int) -> str:
        """Return the idempotency key of a batch."""
        return f"{self.import_id}:{number}"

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

    def record_applied(self, batch: Batch, outcome: Accepted) -> None:
        """Record that a batch was applied, in this run or an earlier one."""
        self._seq = max(self._seq, outcome.seq)
        lines = self.tally.count({row.line for row in batch.rows})
        if outcome.replayed:
            self.tally.replayed += lines
        else:
            self.tally.applied += lines

    def reject_unknown(self, unknown: Unknown, rows: Iterable[ImportRow]) -> None:
        """Reject the rows whose item or location was deleted or discontinued during the import."""
        skus, locations = frozenset(unknown.skus), frozenset(unknown.locations)
        discontinued = frozenset(unknown.discontinued if self.kind.name == "receive" else ())
        for row in rows:
            if row.sku in skus:
                self.tally.reject(
                    row.line,
                    UnknownItem.code,
                    f"item {row.sku!r} no longer exists; create it again or delete the line",
                )
            elif row.location in locations:
                message = (
                    f"location {row.location!r} no longer exists; create it again or delete the "
                    "line"
                )
                self.tally.reject(row.line, UnknownLocation.code, message)
            elif row.sku in discontinued:
                self.tally.reject(
                    row.line,
                    ItemDiscontinued.code,
                    f"item {row.sku!r} is discontinued; reactivate it or delete the line",
                )

    def without_rejected(self, batch: Batch, error: DistinvError) -> Batch | None:
        """Reject the rows that caused `error`, and return the rest of the batch, if any."""
        _, rows = self._ops(batch, NO_METADATA)[error.operation]
        if isinstance(error, InsufficientStock):
            self.reject_shortages(batch.rows, error.shortages)
        elif self.tally.rejected.keys().isdisjoint([row.line for row in batch.rows]):
            if error.reason:  # A rejection that concerns an item has its SKU as the first value.
                keys = {key_of(row) for row in rows if row.sku in reason_of(error)[1][:1]}
            else:  # Protocol 1 has only the message.
                keys = {key_of(row) for row in rows if repr(row.sku) in str(error)}
            for row in [row for row in batch.rows if key_of(row) in keys] or rows:
                self.tally.reject(row.line, error.code, str(error))
        rest = [row for row in batch.rows if row.line not in self.tally.rejected]
        return evolve(batch, rows=rest) if rest else None

    def reconcile(self, batch: Batch, effects: Sequence[Effect]) -> None:
        """Record the outcome of a batch whose key an earlier run already used for different
        rows.
        """
        affected = _affected_keys(effects)
        sent = [row for row in batch.rows if key_of(row) in affected]
        (use,) = [each.subject for each in effects if isinstance(each.subject, KeyUse)]
        earlier = evolve(batch, rows=sent)
        same = bool(sent) and any(
            use.hash == payload_hash(Command(self.command(each).operations))
            for each in (earlier, earlier.increases_first())
        )
        left_out = self.kind.name != "items" and not any(location for _, location in affected)
        self.has_id_conflict = not same and not left_out
        for row in batch.rows:
            if self.has_id_conflict:
                message = (
                    f"import id {self.import_id!r} was already used for different rows; the "
                    "file, the options or the distinv version may have changed. Check the "
                    "ledger to see which lines are missing"
                )
                self.tally.reject(row.line, IdempotencyKeyReused.code, message)
            elif not same or key_of(row) not in affected:
                message = "this line was skipped in an earlier run; import it from a separate file"
                self.tally.reject(row.line, InvalidRequest.code, message)
        if same:
            self.tally.replayed += self.tally.count({row.line for row in sent})

    def report(self, changes: Sequence[LevelChange], *, dry_run: bool) -> ImportReport:
        new, titles = self._new(), len(self._table.above) + len(self._table.repeated_headings)
        return ImportReport(
            self.import_id,
            self.first_pass.lines + titles,
            self.tally.applied,
            self.tally.replayed,
            self.tally.count(self.tally.rejected),
            self.tally.errors,
            self._seq,
            dry_run,
            without_effect=self.tally.count(self.tally.ignored) + titles,
            notes=tuple(dict.fromkeys(self._notes())),
            unused_columns=self._table.unused,
            new_item_count=len(new),
            new_items=tuple(new[:ERRORS_KEPT]),
            new_locations=tuple(self.locations_to_create()),
            level_change_count=self.preview.changed,
            totals=dict(self.preview.totals),
            largest_changes=tuple(changes),
            columns=self._table.meanings,
            layout=self._table.used_layout(self._units.in_units),
            unconfirmed=tuple(self._table.unconfirmed),
            questions=tuple(self.tally.questions.values()),
        )

    def _new(self) -> list[str]:
        """Return the SKUs of the items that the import creates."""
        if self.kind.name not in ("items", "set") or not self._names.has_new:
            return []
        used = {row.sku for batch in self.batches() for row in batch.rows}
        return [sku for sku in self._names.new if sku in used]

    def _notes(self) -> Iterator[str]:
        yield from self._table.notes
        if lines := self._table.repeated_headings:
            yield f"ignored the lines that repeat the headings (see line {min(lines)})"
        yield from self.first_pass.notes
        yield from self.details.notes
        if self._units.note:
            yield self._units.note
        yield from self.tally.notes()

    def write_rejected(self, path: Path) -> None:
        """Write the rejected lines to a file that can be corrected and imported.

        Raises StorageError.
        """
        in_units = self._units.in_units is True
        write_rejected(path, self._table, self.tally.problems(), in_units=in_units)

    def reject_shortages(self, rows: Sequence[ImportRow], shortages: Iterable[Shortage]) -> None:
        short = {(each.sku, each.location): each for each in shortages}
        end = max([row.line for row in rows]) if self.may_reorder else 0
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
    """Yield the values in groups of about `limit` rows."""
    part: list[T] = []
    rows = 0
    for each in values:
        part.append(each)
        if (rows := rows + rows_of(each)) >= limit:
            yield part
            part, rows = [], 0
    if part:
        yield part


def _chunks(
    rows: Iterator[ImportRow], kind: FileKind, details: ItemDetails
) -> Iterator[list[ImportRow]]:
    """Split rows into batches by count and size. The same rows always give the same batches."""
    chunk: list[ImportRow] = []
    size = 0
    for row in rows:
        full = len(chunk) >= BATCH_ROWS or size > BATCH_BYTES
        if chunk and full and kind.count is None and row.line != chunk[-1].line:
            yield chunk
            chunk, size = [], 0
        chunk.append(row)
        size += row.size_bytes + (details.size_bytes(row.sku) if details.barcodes else 0)
    if chunk:
        yield chunk


def _affected_keys(effects: Iterable[Effect]) -> set[Key]:
    """Return the (SKU, location) pairs that a command affected."""
    affected = {(each.item.sku, "") for each in effects if each.item is not None}
    for each in effects:
        affected |= {(line.sku, line.location) for line in each.lines}
        if isinstance(each.subject, CountRow):
            affected |= {(line.sku, each.subject.location) for line in each.subject.lines}
    return affected
