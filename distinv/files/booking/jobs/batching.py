"""Divide a file into numbered batches, preview them, and build the commands that `batches` sends.

Batch `n` always contains the same rows, and uses the idempotency key `import_id:n`. Adjustments may
change their order within a batch, but never move to another batch, because the key would then stand
for other rows than in an earlier run.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from fractions import Fraction
from functools import cached_property, partial
from itertools import chain, groupby, pairwise

from attrs import evolve, frozen
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api import calls
from distinv.api.arguments import all_happened
from distinv.api.calls import Call
from distinv.errors import (
    InvalidRequest,
    PermissionDenied,
)
from distinv.files.booking.documents.attempts import Attempt, sent_batches
from distinv.files.booking.documents.continued import continue_spans
from distinv.files.booking.documents.deliveries import Deliveries
from distinv.files.booking.documents.expected import ExpectedGoods
from distinv.files.booking.history.booked_rows import BookedRow
from distinv.files.booking.history.marks import (
    NO_FILE,
    UNNUMBERED,
    DocumentMark,
    FileMark,
    ImportMark,
    note_of_import,
)
from distinv.files.booking.history.reimport import successor_of, was_used, without_booked
from distinv.files.booking.jobs.importing import (
    BATCH_BYTES,
    MOVEMENT_KINDS,
    Import,
    ShowProgress,
    in_parts,
)
from distinv.files.booking.report.tally import WITH_A_TOTAL
from distinv.files.booking.stock.components import ComponentCheck
from distinv.files.booking.stock.kits import rows_of_parts
from distinv.files.booking.stock.names import Problem
from distinv.files.booking.stock.rights import lacking_right
from distinv.files.formats.cell_formats import is_total
from distinv.files.questions import asking
from distinv.files.reading.layouts.order_signs import ask_about_future_dates
from distinv.files.reading.rows.import_rows import ImportRow, LocationMissing, Op, key_of
from distinv.files.reading.rows.spans import DAY_US
from distinv.inventory.protocol.commands import (
    Metadata,
    Operation,
)
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import Accepted
from distinv.model import Location

BATCH_ROWS = 500
"""Maximum number of rows per batch. Reruns rely on it, so it must never change."""
_NOT_ARRIVED = Message(
    "the time is over 24 hours ahead; correct it, or import the line once its goods have arrived"
)


@frozen
class Batch:
    """The rows that are sent as one command."""

    number: int
    rows: Sequence[ImportRow]
    part: str = ""
    """Suffix added to the idempotency key when an oversized batch is split into parts.

    A rerun may apply a part twice where that is harmless: for items, and for a `set` import without
    an id. Other batches leave a mark, see `SPLIT`.
    """
    reference: str = ""
    """The reference of the rows that state none. It must not affect which rows form a batch."""
    has_marks: bool = True
    """Whether the movements name their documents, which they did not up to release 1.1."""
    file: FileMark = NO_FILE

    def halves(self) -> list[Batch]:
        """Split in the middle, into parts with keys of their own."""
        middle = len(self.rows) // 2
        return [
            evolve(self, rows=self.rows[:middle], part=self.part + "a"),
            evolve(self, rows=self.rows[middle:], part=self.part + "b"),
        ]

    def stable_halves(self) -> list[Batch]:
        """Split so that a row gets the same part's key in every run, even if others are skipped.

        One bit of the number of a level's first line chooses the half for all rows of that level.
        Each further split uses the next bit.
        """
        bit = 1 << len(self.part)
        first_lines: dict[LevelKey, int] = {}
        halves: dict[str, list[ImportRow]] = {"a": [], "b": []}
        for row in self.rows:
            first_line = first_lines.setdefault(key_of(row), row.line)
            halves["b" if first_line & bit else "a"].append(row)
        return [
            evolve(self, rows=rows, part=self.part + name) for name, rows in halves.items() if rows
        ]

    def increases_first(self) -> Batch:
        """Return the batch with its decreases last, so that they can use the added stock."""
        return evolve(self, rows=sorted(self.rows, key=lambda row: row.quantity < 0))


class BatchedFile(Import):
    """An import whose commands are identified by their place in the file."""

    replaced_rows: Sequence[BookedRow] = ()
    """The rows of the import that this file replaces. Set them before `read`."""
    _compared_rows: Sequence[BookedRow] = ()
    """The rows of earlier imports with which the file's documents were compared."""

    @cached_property
    def _unsent_keys(self) -> set[str]:
        """In a rerun, the keys of the batches that are still to be booked."""
        return set()

    async def read(self, locations: Sequence[Location], show: ShowProgress) -> None:
        await super().read(locations, show)
        if self.kind.name == "receive":
            await self._backend.run_blocking(partial(ask_about_future_dates, self._table))
            reference = self._run.upload.reference
            self._expected = ExpectedGoods(
                self._backend, self._table, self.tally, reference, self.replaced_rows
            )
            rows = rows_of_parts(self._spool, self._names.kits)
            await self._expected.find(rows, set(self.possible_ids))
            if self._expected.records or self._run.upload.needs_locations:
                await self._backend.run_blocking(self._locate_deliveries)

    def _locate_deliveries(self) -> None:
        """Give each row without a location that of its record. Raises LocationMissing."""
        for row in self._spool:
            if row.has_location:
                continue
            if record := self._expected.record_of(row):
                self._spool.replaced[row.line] = replace(row, location=record.location)
            elif self._run.upload.needs_locations:
                raise LocationMissing
        self._names.locations = list(dict.fromkeys(row.location for row in self._spool))

    def _reject_names(self, items: Mapping[str, Problem], locations: Mapping[str, Problem]) -> None:
        """Reject the lines that name one of these items or locations.

        An unknown item such as "Total" is ignored instead, if its quantity proves it to be the sum
        of all lines above, or of those since the previous total.
        """
        total: Fraction | int = 0
        since_total: Fraction | int = 0
        for row in self._rows():
            if self.tally.is_excluded(row.line):
                continue
            quantity = self._units.summand(row)
            if is_total(row.sku) and row.sku in items and quantity in (total, since_total):
                self.tally.ignore(row.line, WITH_A_TOTAL)
                since_total = 0
                continue
            problem = items.get(row.sku) or locations.get(row.location)
            if problem is not None:
                self.tally.reject(row.line, *problem)
            total += quantity
            since_total += quantity

    async def prepare(self) -> None:
        """Preview the changes, and reject the rows that would fail against the current stock."""
        if self.kind.name in MOVEMENT_KINDS:
            await self._recognize()
        if self.kind.name == "receive":
            await self.find_sent_batches()
            rows = await self._backend.run_blocking(self._arrived_rows)
            if not self.is_stopped:
                await self._expected.check_numbers(self.active_rows(), rows)
                await self._expected.check(rows, self.plan, self.import_id, self._compared_rows)
                operations = self._keyed_operations()
                await self._expected.check_with_servers(operations, happened=self._run.happened)
                self.incoming = self._expected.outcomes()
        if self.kind.name == "set":
            await self.listed.before_preview(self.preview, self._units, self.pending_rows)
        if self.kind.name == "items" and self._table.heading_for("components"):
            await self._check_kits()
        if self._is_rerun:
            return  # The stock already includes some of the batches.
        if self.kind.name in ("items", "count"):
            return  # These move no stock.
        if self.reports_outcomes and not self.preview.checks_stock:
            return  # The preview would neither reject a row nor appear in the report.
        backend = self._backend
        parts = self._parts()
        while part := await backend.run_blocking(partial(next, parts, None)):
            await self.preview.load([row for batch in part for row in batch.rows])
            await backend.run_blocking(partial(self._simulate, part))
        # If invalid lines stop the import, their errors come before any question.
        if self.kind.name == "set" and not self.is_stopped:
            await self.listed.after_preview(self.preview, self._units, self.pending_rows)

    async def _check_kits(self) -> None:
        """Apply `changed_kits`, and reject the lines of invalid kits. Raises AnswerNeeded."""
        choice = self._table.options.changed_kits
        check = await self._backend.run_blocking(
            partial(ComponentCheck, self._spool, self.tally, self.details)
        )
        await check.read_catalog(self._backend)
        convert = partial(check.converted_rows, self._table, self._spool)
        converted = await self._backend.run_blocking(convert)
        for row in converted + await check.answered_rows(self._backend, choice):
            self._spool.replaced[row.line] = row
        if not self._is_rerun:
            await check.reject_invalid(self._backend)
        if choice is None and not self.is_stopped and (question := check.question()):
            raise asking(question)

    async def _recognize(self) -> None:
        """Leave out the rows that are booked, and choose the import's id. Raises AnswerNeeded."""
        backend = self._backend
        items, locations = self._later_problems
        rows_by_batch = await backend.run_blocking(partial(self._valid_rows, items, locations))
        rows = chain.from_iterable(rows_by_batch)
        reference = self._run.upload.reference
        zero_rows = self.first_pass.zero_rows.values()
        deliveries = await backend.run_blocking(
            partial(Deliveries, backend, self._table, rows, zero_rows, reference, self._names.kits)
        )
        deliveries.replaced = self.replaced_rows
        if self.file_mark != NO_FILE:
            self.file_mark = self.file_mark._replace(documents=deliveries.document_count)
        lines = [{row.line for row in rows} for rows in rows_by_batch]
        if self._attempts:
            is_whole = not self.tally.rejected and not (self._is_rerun and (items or locations))
            attempt, self.plan = await deliveries.choose(self._attempts, lines, is_whole)
            is_booked = set().union(*lines) <= set(self.plan.booked_lines())
            if is_booked and self._is_rerun and attempt.import_id != self.import_id:
                await backend.run_blocking(
                    partial(self._keep_booked, deliveries.levels_of(self.import_id))
                )
            await self._take_attempt(attempt, is_booked=is_booked)
        else:
            self.plan = await deliveries.plan_for_id(self._attempt, rows_by_batch)
        if self.import_id == self._superseded_id:  # The successor also has its unsent rows.
            later = await successor_of(backend, self.import_id)
            note = Message("import {later} has replaced this file, and stays booked", later=later)
            self._table.notes.append(note)
            sent = await sent_batches(backend, self.import_id, range(1, len(lines) + 1))
            for number in range(1, len(lines) + 1):
                self.plan.leave_out(() if number in sent else lines[number - 1])
        deliveries.keep_spans(self.plan)
        self._compared_rows = deliveries.booked
        continue_spans(self._table, self.plan)
        self.tally.accept(self.plan.booked_lines(), replayed=True)
        self.tally.seq = self.plan.seq
        if self.plan.lowers_stock() and self._claims is not None and not self._claims.may("count"):
            raise PermissionDenied(lacking_right(self._claims, "count"))
        if self._has_begun and self._run.dry_run:  # The preview leaves out what has been sent.
            for number in await sent_batches(backend, self.import_id, range(1, len(lines) + 1)):
                self.tally.accept(self.plan.leave_out(lines[number - 1]), replayed=True)

    def booked_lines(self) -> set[int]:
        """Return the lines of a corrected file that are taken for those of another import."""
        begun_us = max(each.begun_us or 0 for each in (self._attempt, *self._attempts))
        # If this very file has followed the original, its booked rows can replace that.
        is_successor = begun_us >= self.replaced_rows[0].booked_us
        return set() if is_successor else set(self.plan.booked_lines())

    def _arrived_rows(self) -> list[ImportRow]:
        """Return the valid rows that are not yet booked, and reject those of over a day ahead.

        The servers have the same rule, but see no dry run, and waive it for an order's surplus.
        """
        latest_us = self._table.dates.spans.now_us + DAY_US
        batched = (row for batch in self.batches() for row in batch.rows)
        rows = list(self.pending_rows() if self._is_rerun else batched)
        for row in rows:
            if (row.about.occurred_at_us or 0) > latest_us and not self._run.happened:
                self.tally.reject(row.line, InvalidRequest.code, _NOT_ARRIVED)
        return [row for row in rows if row.line not in self.tally.rejected]

    def _valid_rows(
        self, items: Mapping[str, Problem], locations: Mapping[str, Problem]
    ) -> list[list[ImportRow]]:
        """Return the rows of each batch that can be booked."""
        return [
            [
                row
                for row in chunk
                if not self.tally.is_excluded(row.line)
                and row.sku not in items
                and row.location not in locations
            ]
            for chunk in self._chunks()
        ]

    def _keep_booked(self, booked: Set[LevelKey]) -> None:
        """Accept the lines of a retry whose item or location has been deleted since its booking."""
        items, locations = self._later_problems
        rows = [row for row in self._rows() if key_of(row) in booked]
        self.plan.leave_out(
            [row.line for row in rows if row.sku in items or row.location in locations]
        )
        skus = {sku for sku, _ in booked}
        names = {location for _, location in booked}
        self._later_problems = (
            {sku: problem for sku, problem in items.items() if sku not in skus},
            {name: problem for name, problem in locations.items() if name not in names},
        )

    async def _take_attempt(self, attempt: Attempt, *, is_booked: bool) -> None:
        """Switch from the file's last import to the next, unless that would book nothing."""
        if attempt.import_id == self.import_id:
            return
        last_id = self.import_id
        was_rerun = self._is_rerun
        await self._continue_as(attempt)
        if was_rerun:
            await self._backend.run_blocking(partial(self._reject_names, *self._later_problems))
        if is_booked:
            self.import_id = last_id

    def _simulate(self, part: Iterable[Batch]) -> None:
        """Add batches to the preview. After a shortage, retry as `_handle_rejection` would."""
        for batch in part:
            while shortages := self.preview.simulate(self._rows_by_operation(batch)):
                # With -5 above +8 in an empty level, the batch succeeds once the +8 goes first.
                # After that sorting, `depends_on_order` is false, so the loop ends.
                if self.depends_on_order(batch):
                    batch = batch.increases_first()
                    continue
                self.reject_shortages(batch.rows, shortages, self.preview.obstacles(shortages))
                rest = [row for row in batch.rows if row.line not in self.tally.rejected]
                batch = evolve(batch, rows=rest)

    def _rows_by_operation(self, batch: Batch) -> Iterable[Iterable[ImportRow]]:
        return (rows for _, rows in groupby(batch.rows, lambda row: row.about))

    # --- batches --------------------------------------------------------------------------------

    def batches(self) -> Iterator[Batch]:
        """Yield the batches in file order, without their ignored and rejected rows.

        If the rejected lines go to a file, a batch that has only such lines is yielded empty, so
        that its key gets used up.
        """
        for batch, following in pairwise(chain(self._filled_batches(), [None])):
            assert batch is not None
            has_more = following is not None and self.file_mark != NO_FILE
            yield evolve(batch, file=self.file_mark._replace(has_more=has_more))

    def _filled_batches(self) -> Iterator[Batch]:
        for number, chunk in enumerate(self._chunks(), 1):
            rest = self.plan.applied_to(chunk)
            active = [row for row in rest if row.line not in self.tally.ignored]
            kept = [row for row in active if row.line not in self.tally.rejected]
            if kept or (active and self.tally.keeps_problems):
                yield Batch(number, kept, reference=self._run.upload.reference)

    async def find_sent_batches(self) -> None:
        """Look up the batches that an earlier run has booked, about which nothing is asked."""
        if not self._is_rerun:
            return
        keys = await self._backend.run_blocking(lambda: list(map(self._key_of, self.batches())))
        for key, is_used in zip(keys, await self._backend.run_each(was_used, keys), strict=True):
            if not is_used:
                self._unsent_keys.add(key)

    def pending_rows(self) -> Iterator[ImportRow]:
        """Yield the active rows that no earlier run has booked."""
        if not self._is_rerun:
            yield from self.active_rows()
        elif self._unsent_keys:
            for batch in self.batches():
                if self._key_of(batch) in self._unsent_keys:
                    yield from batch.rows

    def datable_movements(self) -> Iterator[Sequence[ImportRow]]:
        return ([row] for row in self.pending_rows())

    def active_rows(self) -> Iterator[ImportRow]:
        """Yield the rows that are not ignored, even if an earlier run has booked them."""
        for row in self.plan.applied_to(self.rows_to_book()):
            if row.line not in self.tally.ignored:  # A rejection may be due to the missing time.
                yield row

    def _chunks(self) -> Iterator[list[ImportRow]]:
        """Split the rows by count and size. The same rows always give the same chunks."""
        rows = self.rows_to_book()
        if self.kind.name == "items" and self._table.heading_for("components"):
            # A kit needs its parts to exist.
            ordinary = (row for row in rows if not _defines_kit(row))
            rows = chain(ordinary, filter(_defines_kit, self._rows()))
        if self._booked.changes:  # An undo has left a part of this file booked.
            rows = without_booked(rows, self._booked.changes, self.tally)
        # Counts of one item must be added up, so those of a stocktake form a single command.
        may_split = self.kind.count is None
        chunk: list[ImportRow] = []
        size_bytes = 0
        for row in rows:
            is_full = len(chunk) >= BATCH_ROWS or size_bytes > BATCH_BYTES
            # The rows of one line stay together, because a line has a single outcome.
            if is_full and may_split and row.line != chunk[-1].line:
                yield chunk
                chunk = []
                size_bytes = 0
            chunk.append(row)
            size_bytes += row.size_bytes
            if self.details.barcodes:
                size_bytes += self.details.size_bytes(row.sku)
        yield chunk

    def _parts(self) -> Iterator[list[Batch]]:
        """Group the batches into portions of work for a thread. An empty one counts as a row."""
        return in_parts(self.batches(), lambda batch: len(batch.rows) or 1)

    def depends_on_order(self, batch: Batch) -> bool:
        """Return whether `increases_first` could avoid a shortage in this batch.

        A file with its newest line first can remove goods above the line that delivers them.
        """
        rows = batch.rows
        # Rows with equal metadata form one operation, which adds them up.
        if not self._may_reorder or all(row.about == rows[0].about for row in rows):
            return False
        last_increase = {key_of(row): index for index, row in enumerate(rows) if row.quantity > 0}
        return any(
            row.quantity < 0 and index < last_increase.get(key_of(row), 0)
            for index, row in enumerate(rows)
        )

    def _ops(self, batch: Batch) -> list[Op]:
        """Return the operations of a batch, each with the rows to blame if it is rejected."""
        is_movement = self.kind.name in MOVEMENT_KINDS
        rows = self._marked(batch) if is_movement and batch.has_marks else batch.rows
        common = Metadata(reference=batch.reference, note=note_of_import(self.import_id))
        ops = self.kind.ops(rows, common)
        if self.kind.name == "receive":
            ops = [(self._expected.matched(operation, rows[0]), rows) for operation, rows in ops]
        elif self.kind.name == "items":
            ops = self._with_details(ops)
        if not is_movement and batch.file != NO_FILE:
            first, first_rows = ops[0]
            mark = ImportMark(self.import_id, document=DocumentMark(file=batch.file))
            about = replace(first.about, note=mark.note(first_rows[0].about.note))
            ops[0] = replace(first, about=about), first_rows
        return ops

    def _keyed_operations(self) -> Iterator[tuple[str, Op]]:
        for batch in self.batches():
            for op in self._ops(batch):
                yield self._key_of(batch), op

    def _with_details(self, items: Iterable[Op]) -> list[Op]:
        ops: list[Op] = []
        for item, rows in items:
            ops += [(operation, rows) for operation in self.details.complete(item, rows[0].kit)]
        return ops

    def mark_of(self, row: ImportRow) -> DocumentMark:
        mark = super().mark_of(row)
        record = self._expected.record_of(row) if self.kind.name == "receive" else None
        return mark._replace(against=record.reference) if record else mark

    def _marked(self, batch: Batch) -> list[ImportRow]:
        """Give each row the import's mark, and a reference by which a later import finds it."""
        marked = []
        reference = batch.reference or UNNUMBERED
        alike_rows = groupby(batch.rows, lambda row: (row.about, self.mark_of(row)))
        for (about, document), alike in alike_rows:
            mark = ImportMark(self.import_id, document=document._replace(file=batch.file))
            note = mark.note(about.note)
            about = replace(about, reference=about.reference or reference, note=note)
            marked += [replace(row, about=about) for row in alike]
        return marked

    def _key_of(self, batch: Batch) -> str:
        return f"{self.import_id}:{batch.number}{batch.part}"

    def _command(self, batch: Batch, no_op: Operation | None = None) -> Call[Accepted]:
        """Build the command for a batch, or a no-op with its key. It is safe to retry."""
        key = self._key_of(batch) if self._run.has_keys else None
        if no_op is not None:
            return calls.together([no_op], key)
        operations = [operation for operation, _ in self._ops(batch)]
        return calls.together(all_happened(operations, self._run.happened), key)


def _defines_kit(row: ImportRow) -> bool:
    return row.kit is not None and bool(row.kit.components)
