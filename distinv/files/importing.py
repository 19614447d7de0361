"""An import: a file as batches, and what became of them.

The file is read once, and its rows wait until it is known what is wrong with them. Batch `n` always
holds the same rows and bears the key `import_id:n`, so what was applied before an import was killed
is not applied again (but for `set` without an id). When rows of a batch are refused and the others
go on without them, they do so under the same key: then the batch is settled, and what was left out
stays left out.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from pathlib import Path
from secrets import token_hex

import msgspec
from attrs import evolve, frozen

from distinv.api import calls
from distinv.api.calls import Call
from distinv.credentials import Claims
from distinv.errors import (
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidLocation,
    InvalidRequest,
    ItemDiscontinued,
    TooManyLines,
    UnknownItem,
    UnknownLocation,
)
from distinv.files.first_pass import FirstPass
from distinv.files.import_rows import FileKind, ImportRow, NothingToDo
from distinv.files.names import Names, Problem
from distinv.files.notation import is_total
from distinv.files.preview import Key, Preview, key_of
from distinv.files.refused_file import write_refused
from distinv.files.spool import Spool
from distinv.files.table import Table
from distinv.files.tally import ERRORS_KEPT, Tally
from distinv.files.units import Units
from distinv.inventory.protocol.commands import NOTHING, About, Command, PutItem
from distinv.inventory.protocol.hashes import payload_hash
from distinv.inventory.protocol.history import Effect, KeyUse
from distinv.inventory.protocol.outcomes import Accepted, CountRow
from distinv.inventory.protocol.queries import Unknown
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import ImportReport, LevelChange, Location, Shortage

BATCH_ROWS = 500
"""A command of so many lines holds the loop of every server for some four milliseconds."""
BATCH_BYTES = 256 << 10
"""Far below what a command may have."""
PART_ROWS = 5_000
"""Rows that are looked at before others may have their turn."""


@frozen
class Batch:
    """Rows that are one command."""

    number: int
    rows: Sequence[ImportRow]
    part: str = ""
    """Which one, when all of them were too much for one command. That is so of items only, and no
    harm is done when they are put again: by a later run, for which they may be not too much."""

    def halves(self) -> tuple[Batch, Batch]:
        middle = len(self.rows) // 2
        first, second = self.rows[:middle], self.rows[middle:]
        return (
            Batch(self.number, first, f"{self.part}a"),
            Batch(self.number, second, f"{self.part}b"),
        )


class Import:
    """One file, and what has become of it so far. To be closed."""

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
        """`keeps_problems`: see `Tally`. `claims`: of the credential by which it is sent."""
        self._claims = claims
        self.kind = kind
        # A count is true whenever it is taken; a delivery must not come twice.
        self.has_keys = import_id is not None or kind.name != "set"
        """Each batch takes effect once; else it may be sent again, and says the same."""
        self.import_id = import_id or (table.digest if self.has_keys else token_hex(8))
        self.tally = Tally(keeps_problems=keeps_problems)
        self._table = table
        self._in_units = in_units
        self._spool = Spool()
        self.first_pass = FirstPass(table, kind, self.tally, self._spool)
        self._names: Names
        """Set by `names`."""
        self._units: Units
        """Set by `judge`."""
        self.preview = Preview(kind.name, rehearses=False)
        self.has_preview = False
        self.again = False
        """An earlier run has applied a part, maybe of what is gone since."""
        self.is_other = False
        """An earlier run under this id had other rows: nothing more is sent."""
        self._seq = 0

    def close(self) -> None:
        self._spool.close()

    # --- judging --------------------------------------------------------------------------------

    def names(self, existing: Sequence[Location]) -> Names:
        """The items and locations that it names, to be compared with what there is."""
        skus = dict.fromkeys(sku for lines in self.first_pass.named.values() for sku in lines)
        places = [name for name in self.first_pass.named if name]
        self.first_pass.named.clear()  # it may be large
        creates = self.kind.name in ("items", "set")
        self._names = Names(
            skus, places, existing, creates=creates, create=self._table.options.create
        )
        return self._names

    def judge(self, counted: Container[str], *, rehearses: bool) -> None:
        """Note which lines have names or numbers that are wrong; only the numbers when it runs
        `again`. `counted`: the items that their stocktake has already.
        """
        table, names = self._table, self._names
        self._units = Units(table.marks, names.items, self._in_units, is_plain=table.is_plain)
        self._units.look(self._spool)
        self.has_preview = self.kind.name not in ("items", "count") and not self.again
        self.preview = Preview(self.kind.name, rehearses=rehearses)
        items, places = names.judge(table, receives=self.kind.name == "receive")
        for sku in names.items:
            if sku in counted:
                text = f"{sku!r} was counted already: put all that was counted of it in one file."
                items.setdefault(sku, (InvalidRequest.code, text))
        if self.again:
            items, places = {sku: text for sku, text in items.items() if is_total(sku)}, {}
        if self._claims is not None:
            more_items, more_places = names.forbidden(self._claims)
            items, places = {**items, **more_items}, {**places, **more_places}
        if items or places:
            self._judge_names(items, places)
        if self.kind.count is not None and len(names.items) > LIMITS.lines_per_command:
            raise InvalidRequest(
                f"A stocktake has at most {LIMITS.lines_per_command} items, and these are "
                f"{len(names.items)}: take several."
            )

    def _judge_names(self, items: Mapping[str, Problem], places: Mapping[str, Problem]) -> None:
        total = since_total = 0
        for row in self._rows():
            if self.tally.is_left_out(row.line):
                continue
            if is_total(row.sku) and row.sku in items and row.quantity in (total, since_total):
                self.tally.pass_over(row.line, "with the total of others")
                since_total = 0
                continue
            problem = items.get(row.sku) or places.get(row.location)
            if problem is not None:
                self.tally.refuse(row.line, *problem)
            total += row.quantity
            since_total += row.quantity

    def parts(self) -> Iterator[list[Batch]]:
        """Yield all batches, some at a time, so that a worker thread can prepare them."""
        part: list[Batch] = []
        rows = 0
        for batch in self.batches():
            part.append(batch)
            rows += len(batch.rows) or 1
            if rows >= PART_ROWS:
                yield part
                part, rows = [], 0
        if part:
            yield part

    def unknown_levels(self, part: Iterable[Batch]) -> list[Key]:
        """What `preview` has to learn before these are weighed; what is new has no level yet."""
        places = self._names.new_locations
        keys = self.preview.unknown([row for batch in part for row in batch.rows])
        if not places and not self._names.has_new:
            return keys
        return [
            (sku, place)
            for sku, place in keys
            if not self._names.is_new(sku) and place not in places
        ]

    def weigh(self, part: Iterable[Batch]) -> None:
        """Note what the stock would refuse now, if nobody else changed it."""
        closed = self._names.closed if self.kind.name == "orders" else ()
        for batch in part:
            unsold = [row for row in batch.rows if row.location in closed] if closed else []
            for row in unsold:
                message = f"Nothing is sold from {row.location!r}."
                self.tally.refuse(row.line, InvalidLocation.code, message)
            if unsold:
                self._refuse_rest(batch.rows)
                continue
            alone = self.kind.name == "set"  # then what stands beside a row does not matter
            for rows in (
                [batch.rows] if alone else [rows for _, rows in self.kind.ops(batch.rows, NOTHING)]
            ):
                if shortages := self.preview.weigh(rows):
                    self._refuse_short(batch.rows, shortages)

    # --- batches --------------------------------------------------------------------------------

    def batches(self) -> Iterator[Batch]:
        """What is to be sent, in the order of the file. An order is a batch, and all or nothing."""
        orders = self.kind.name == "orders"
        parts = _orders(self._rows()) if orders else _chunks(self._rows(), self.kind)
        for number, part in enumerate(parts, 1):
            meant = [row for row in part if row.line not in self.tally.idle]
            kept = [row for row in meant if row.line not in self.tally.refused]
            if orders and (too_long := self._is_too_long(Batch(number, meant))):
                for row in kept:
                    self.tally.refuse(row.line, TooManyLines.code, too_long)
            elif orders and (
                len(kept) < len(meant) or part[0].about.reference in self.tally.broken_orders
            ):
                self._refuse_rest(kept)
            elif kept:
                yield Batch(number, kept)
                continue
            if meant and self.tally.keeps_problems:
                yield Batch(number, ())  # its key has to be used up: see `placeholder`

    def new_items(self, batch: Batch) -> list[str]:
        """What has to be created before a batch of levels."""
        if self.kind.name != "set" or not self._names.has_new:
            return []
        skus = dict.fromkeys(row.sku for row in batch.rows)
        return [sku for sku in skus if self._names.is_new(sku)]

    def locations_to_create(self) -> list[str]:
        """Before anything else is applied."""
        if self.kind.name != "set" or not self._names.new_locations:
            return []
        used = {row.location for batch in self.batches() for row in batch.rows}
        return [name for name in self._names.new_locations if name in used]

    def command(self, batch: Batch) -> Call[Accepted]:
        """The batch as one command, to be sent as often as one likes."""
        note = About(note=f"import {self.import_id}")
        operations = [operation for operation, _ in self.kind.ops(batch.rows, note)]
        key = f"{self.key_of(batch.number)}{batch.part}" if self.has_keys else None
        return calls.together(operations, key)

    def placeholder(self, number: int) -> Call[Accepted] | None:
        """A command that changes nothing and uses up the key of a batch that was left out: its rows
        are in a file of their own, and a later run must not apply them as well.

        Number 0 says that the import has begun. None: there is nothing that it could have applied.
        """
        known = next((sku for sku, item in self._names.items.items() if item is not None), None)
        if known is None or self.kind.name == "items" or not self.has_keys:
            return None
        about = About(note=f"import {self.import_id}")
        return calls.together([PutItem(known, about=about)], self.key_of(number))

    def key_of(self, number: int) -> str:
        """The idempotency key of a batch."""
        return f"{self.import_id}:{number}"

    def _is_too_long(self, order: Batch) -> str:
        """Why an order does not fit a command; empty when it does."""
        if len(order.rows) > LIMITS.lines_per_command:
            return f"an order has at most {LIMITS.lines_per_command} lines."
        if sum([row.size_bytes for row in order.rows]) > BATCH_BYTES:  # else it is far from that
            try:
                self.command(order).encode()
            except TooManyLines:
                return f"an order has at most {LIMITS.batch_bytes} bytes: shorten its notes."
        return ""

    def _rows(self) -> Iterator[ImportRow]:
        """All rows, with their quantities in smallest units. Notes which quantities are wrong.

        Rows that are left out keep their place: a later run may know more of them, and the batches
        behind them have to be the same.
        """
        units, same = self._units, self._names.same
        for row in self._spool:
            if row.sku in same:
                row = _renamed(row, same[row.sku])
            if row.written or row.unit or row.sku in units.weighed:
                try:
                    row = units.settled(row)
                    self.kind.check(row.quantity)
                except NothingToDo as nothing:
                    self.tally.pass_over(row.line, str(nothing))
                except InvalidRequest as error:
                    self.tally.refuse(row.line, error.code, str(error))
                    self.tally.broken_orders.add(row.about.reference)
            yield row

    # --- what became of them --------------------------------------------------------------------

    def done(self, batch: Batch, outcome: Accepted) -> None:
        """It is applied, now or in an earlier run."""
        self._seq = max(self._seq, outcome.seq)
        lines = self.tally.count({row.line for row in batch.rows})
        if outcome.replayed:
            self.tally.replayed += lines
        else:
            self.tally.applied += lines

    def refuse_unknown(self, unknown: Unknown, rows: Iterable[ImportRow]) -> None:
        """Somebody has removed or ended what these rows name."""
        skus, places = frozenset(unknown.skus), frozenset(unknown.locations)
        ended = frozenset(unknown.discontinued if self.kind.name == "receive" else ())
        for row in rows:
            if row.sku in skus:
                self.tally.refuse(
                    row.line, UnknownItem.code, f"there is no item {row.sku!r} any more."
                )
            elif row.location in places:
                message = f"there is no location {row.location!r} any more."
                self.tally.refuse(row.line, UnknownLocation.code, message)
            elif row.sku in ended:
                self.tally.refuse(row.line, ItemDiscontinued.code, f"{row.sku!r} is discontinued.")

    def without_refused(self, batch: Batch, error: DistinvError) -> Batch | None:
        """Note which rows a refusal is about; the others, if they can go on without them."""
        _, rows = self.kind.ops(batch.rows, NOTHING)[error.operation]
        if isinstance(error, InsufficientStock):
            self._refuse_short(batch.rows, error.shortages)
        elif self.tally.refused.keys().isdisjoint([row.line for row in batch.rows]):
            keys = {key_of(row) for row in rows if repr(row.sku) in str(error)}  # errors name it
            for row in [row for row in batch.rows if key_of(row) in keys] or rows:
                self.tally.refuse(row.line, error.code, str(error))
        if self.kind.name == "orders":
            self._refuse_rest(batch.rows)
        rest = [row for row in batch.rows if row.line not in self.tally.refused]
        return evolve(batch, rows=rest) if rest else None

    def settled(self, batch: Batch, effects: Sequence[Effect]) -> None:
        """An earlier run has sent the batch without some of its rows: note which."""
        had = _had(effects)
        sent = [row for row in batch.rows if key_of(row) in had]
        (use,) = [each.subject for each in effects if isinstance(each.subject, KeyUse)]
        same = bool(sent) and use.hash == payload_hash(
            Command(self.command(evolve(batch, rows=sent)).operations)
        )
        left_out = self.kind.name != "items" and not any(place for _, place in had)
        self.is_other = not same and not left_out
        for row in batch.rows:
            if self.is_other:
                message = (
                    f"other rows were applied as {self.import_id!r}: of another file, or of this "
                    "one with other options or by an older version. See the ledger for what is "
                    "missing."
                )
                self.tally.refuse(row.line, IdempotencyKeyReused.code, message)
            elif not same or key_of(row) not in had:
                message = "it was left out in an earlier run: import it in a file of its own."
                self.tally.refuse(row.line, InvalidRequest.code, message)
        if same:
            self.tally.replayed += self.tally.count({row.line for row in sent})

    def report(self, changes: Sequence[LevelChange], *, dry_run: bool) -> ImportReport:
        new = self._new()
        return ImportReport(
            self.import_id,
            self.first_pass.lines,
            self.tally.applied,
            self.tally.replayed,
            self.tally.count(self.tally.refused),
            self.tally.errors,
            self._seq,
            dry_run,
            without_effect=self.tally.count(self.tally.idle),
            notes=tuple(self._told()),
            unused_columns=self._table.unused,
            new_item_count=len(new),
            new_items=tuple(new[:ERRORS_KEPT]),
            new_locations=tuple(self.locations_to_create()),
            level_change_count=self.preview.changed,
            largest_changes=tuple(changes),
        )

    def _new(self) -> list[str]:
        """The items that it creates."""
        if self.kind.name not in ("items", "set") or not self._names.has_new:
            return []
        used = {row.sku for batch in self.batches() for row in batch.rows}
        return [sku for sku in self._names.new if sku in used]

    def _told(self) -> Iterator[str]:
        yield from self._table.notes
        yield from self.first_pass.notes
        if self._units.note:
            yield self._units.note
        yield from self.tally.notes()

    def write_refused(self, path: Path) -> None:
        """The lines that were left out, as a file to correct and to import. Raises StorageError."""
        write_refused(path, self._table, self.tally.refused, in_units=self._units.in_units is True)

    def _refuse_short(self, rows: Sequence[ImportRow], shortages: Iterable[Shortage]) -> None:
        short = {(each.sku, each.location): each for each in shortages}
        for row in rows:
            if (each := short.get(key_of(row))) is not None:
                message = (
                    f"{each.requested} of {each.sku!r} wanted at {each.location!r}, "
                    f"{each.available} available."
                )
                self.tally.refuse(row.line, InsufficientStock.code, message)
        if short and self.kind.name == "orders":
            self._refuse_rest(rows)

    def _refuse_rest(self, rows: Iterable[ImportRow]) -> None:
        for row in rows:
            self.tally.refuse(
                row.line, InvalidRequest.code, "another line of its order cannot be met."
            )


def _renamed(row: ImportRow, sku: str) -> ImportRow:
    item = None if row.item is None else msgspec.structs.replace(row.item, sku=sku)
    return msgspec.structs.replace(row, sku=sku, item=item)


def _chunks(rows: Iterator[ImportRow], kind: FileKind) -> Iterator[list[ImportRow]]:
    """So many rows, or so many bytes: by what they hold alone, and so the same every time."""
    chunk: list[ImportRow] = []
    size = 0
    for row in rows:
        full = len(chunk) >= BATCH_ROWS or size > BATCH_BYTES
        if chunk and full and kind.count is None and row.line != chunk[-1].line:
            yield chunk
            chunk, size = [], 0
        chunk.append(row)
        size += row.size_bytes
    if chunk:
        yield chunk


def _orders(rows: Iterator[ImportRow]) -> Iterator[list[ImportRow]]:
    """Neighbours with the same reference."""
    return (list(order) for _, order in groupby(rows, lambda row: row.about.reference))


def _had(effects: Iterable[Effect]) -> set[Key]:
    """What a command was about."""
    had = {(each.item.sku, "") for each in effects if each.item is not None}
    for each in effects:
        had |= {(line.sku, line.location) for line in each.lines}
        if isinstance(each.subject, CountRow):
            had |= {(line.sku, each.subject.location) for line in each.subject.lines}
    return had
