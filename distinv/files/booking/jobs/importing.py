"""The steps that all imports share: read the rows into a spool, validate them, and report."""

import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, tzinfo
from functools import cached_property, partial
from hashlib import sha256
from pathlib import Path
from secrets import token_hex

from attrs import Factory, evolve, frozen

from distinv._util.messages import Message, text_of
from distinv.api.backend import Backend
from distinv.api.kits import read_kits
from distinv.api.open_orders import Obstacle
from distinv.api.paging import AsyncStream
from distinv.api.query_builders import UnknownNames
from distinv.errors import InsufficientStock, InvalidRequest, UnknownItem, UnknownLocation
from distinv.files.booking.counts.moved import span_of
from distinv.files.booking.documents.attempts import Attempt, attempt_of, attempts_of, begun_us_of
from distinv.files.booking.documents.deliveries import has_order_dates
from distinv.files.booking.documents.plan import Plan
from distinv.files.booking.history.marks import NO_FILE, DocumentMark, FileMark, recorded_name
from distinv.files.booking.history.reimport import (
    StillBooked,
    id_after_undos,
    still_booked,
    successor_of,
)
from distinv.files.booking.jobs.first_pass import FirstPass
from distinv.files.booking.jobs.spool import Spool
from distinv.files.booking.report.column_uses import column_uses
from distinv.files.booking.report.rejected_lines import write_rejected
from distinv.files.booking.report.reporting import (
    can_report,
    in_unit,
    new_shortfalls,
    shortfall_note,
)
from distinv.files.booking.report.tally import ERRORS_KEPT, Tally
from distinv.files.booking.stock.false_items import check_line_numbers, final_sum
from distinv.files.booking.stock.figures import Figures
from distinv.files.booking.stock.kits import check_kit_row, problems_of_parts, rows_of_parts
from distinv.files.booking.stock.listed_stock import ListedStock, with_negative_stock
from distinv.files.booking.stock.names import Names, Problem, discontinued
from distinv.files.booking.stock.preview import Preview
from distinv.files.booking.stock.units import UnitConverter
from distinv.files.formats.cell_formats import is_total
from distinv.files.questions import advice_to_report
from distinv.files.reading.rows.import_rows import FileKind, ImportRow, NothingToDo, key_of
from distinv.files.reading.rows.options import check_source
from distinv.files.reading.rows.table import Table
from distinv.import_report import ImportReport
from distinv.inventory.protocol.kits import parts_of
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.rejections import Reason, error_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.layout import IGNORE, Layout
from distinv.model import Count, Incoming, Item, Line, Location, Question, Shortage

ShowProgress = Callable[[int, int], object]

MOVEMENT_KINDS = ("receive", "adjust", "orders")
"""The kinds of import whose rows move goods, and so can have `happened`."""
BATCH_BYTES = 256 << 10
"""Approximate size limit of a batch, well below the maximum size of a command."""
PART_ROWS = 5_000
"""Number of rows to process before yielding to other tasks."""
IN_FLIGHT_MAX = 4
"""Maximum number of batches in flight, so that sending overlaps with applying."""
ATTEMPTS_MAX = 6
"""Maximum number of attempts per batch. This is enough to outlast a leader election."""


@frozen(kw_only=True)
class UploadOptions:
    """The options that only the live page sets. The defaults are those of `import_file`."""

    reference: str = ""
    """The reference of the rows that state none. An import of orders ignores it."""
    is_id_random: bool = False
    """Whether `import_id` only serves an undo, so that the hash identifies unnumbered sales."""
    needs_locations: bool = False
    """Whether a row without a location raises LocationMissing, instead of going to `main`."""
    zone: tzinfo | None = None
    """The visitor's time zone, if it is known."""
    clock_us: int | None = None
    """The present according to the servers, which the page knows better than its own clock."""
    now: datetime | None = None
    """The time that "now" stands for, if goods may have moved between that and the booking."""
    before_sending: Callable[[], None] = lambda: None
    """Is called after the last question, and before the first command."""
    is_attended: bool = False
    """Whether a person reads the report, and can answer. If not, doubts and guesses are logged."""
    translate: Callable[[str], str] = str
    """Puts a problem into the visitor's language, for the file of rejected lines."""


@frozen(kw_only=True)
class RunOptions:
    """The arguments of `import_file` that are not `ImportOptions`."""

    kind: str
    layout: Layout | str | os.PathLike[str] | None
    import_id: str | None
    on_error: str
    dry_run: bool
    progress: ShowProgress | None
    count: int | Count | None
    refused_to: str | os.PathLike[str] | None
    happened: bool = False
    """Whether the rows report movements, and do not ask for them."""
    upload: UploadOptions = Factory(UploadOptions)
    unclear_orders: Mapping[str, Question] = Factory(dict)
    """The questions, by subject, whose orders are rejected. An earlier preview has found them."""

    @property
    def has_keys(self) -> bool:
        """Whether the commands need idempotency keys. Setting a level again is harmless."""
        return self.import_id is not None or self.kind != "set"


class Import(ABC):
    """The import of one file. Call `read` and then `validate`. The caller must close it."""

    def __init__(self, backend: Backend, table: Table, kind: FileKind, run: RunOptions) -> None:
        check_source(table.options.source)  # A layout may have been edited.
        self._backend = backend
        self._claims = backend.claims
        self._table = table
        kind = with_negative_stock(kind, backend, table)
        # Without a default, a row that names no location raises an error instead of going to
        # `main`. A stocktake has a location of its own, and a delivery may take its record's.
        if run.upload.needs_locations and kind.name not in ("count", "receive"):
            kind = evolve(kind, location=None)
        self.kind = kind
        self.listed = ListedStock(backend, table, kind)
        self._run = run
        if run.import_id:
            self.import_id = run.import_id
        elif run.has_keys:  # The same file gets the same keys, and is booked once.
            self.import_id = table.digest
            if table.options.source and kind.name in ("receive", "adjust"):
                named = f"{table.digest} {table.options.source}"
                self.import_id = sha256(named.encode()).hexdigest()[: len(table.digest)]
        else:
            self.import_id = token_hex(8)  # Each run is a new import, which has its own undo.
        self.file_mark = NO_FILE
        # On partitions, a retry must send the same notes, even if its file has been renamed.
        if not backend.is_partitioned:
            self.file_mark = FileMark(
                name=recorded_name(table.options.file_name or "") or None,
                replaces=table.options.replaces,
                documents=None if kind.name == "orders" else 1,
            )
        self._spool = Spool()
        self._attempt = Attempt(self.import_id)
        self._is_rerun = False
        """Whether an earlier run already applied some of the batches."""
        self._attempts: Sequence[Attempt] = ()
        """The earlier imports of this very file, and the next one, unless the user gave an id."""
        self.plan = Plan(table.options.source_name)
        self.incoming: tuple[Incoming, ...] = ()
        self.counted_elsewhere: Mapping[str, int] = {}
        """For a dry run, the other open stocktakes that have counted items, by SKU."""
        self._has_id_conflict = False
        """Whether an earlier run used this import id for different rows, which stops this one."""
        self._lacks_stock = False
        self._later_problems: tuple[Mapping[str, Problem], Mapping[str, Problem]] = ({}, {})
        """The problems of items and locations, even if a rerun disregards them."""
        self._booked = StillBooked()
        """Changes that the undo of an earlier import has left, and that are not repeated."""
        self._variant_skus: Mapping[tuple[str, str], str] = {}
        self._superseded_id = ""
        """The earlier import of this file or id whose corrected version is booked instead."""
        # A rerun recognizes a reordered batch in the history, which needs a single cluster.
        self._may_reorder = kind.name == "adjust" and not backend.is_partitioned

    def close(self) -> None:
        """Release the temporary storage of the spooled rows."""
        self._spool.close()

    @property
    def _has_begun(self) -> bool:
        return self._attempt.begun_us is not None

    @property
    def is_attended(self) -> bool:
        return self._run.upload.is_attended

    @property
    def possible_ids(self) -> list[str]:
        """The ids under which this very file has been imported, or is about to be."""
        return [self.import_id, *[attempt.import_id for attempt in self._attempts]]

    @property
    def is_stopped(self) -> bool:
        """Whether a rejected line keeps the import from sending further commands."""
        return bool(self.tally.rejected) and self._run.on_error == "stop"

    # --- reading --------------------------------------------------------------------------------

    async def read(self, locations: Sequence[Location], show: ShowProgress) -> None:
        """Look for earlier runs, spool the rows, and look up their SKUs."""
        backend = self._backend
        if self._run.has_keys:
            await self._choose_id()
        await self.listed.load()
        self._names = await self._read_rows({}, locations, show)
        skus_by_code = await backend.run_blocking(self._names.existing_skus)
        self._skus_by_name = await backend.run_blocking(self._names.skus_by_name)
        # Replacing a name that several products share would hide that they do.
        for code in await backend.run_blocking(self._names.duplicate_names):
            skus_by_code.pop(code, None)
        self._variant_skus = self._names.by_variant
        if skus_by_code or self._variant_skus:
            await self._read_again(skus_by_code, locations)
        unseen = [sku for sku in self.first_pass.unspooled_skus() if sku not in self._names.items]
        self._names.kits |= await read_kits(backend, unseen)

    async def _choose_id(self) -> None:
        """Take a fresh id after an undo, or for a repetition of the file."""
        backend = self._backend
        kind = self.kind.name
        if kind == "orders":
            # Orders are not sent as numbered batches. The ledger shows which of them are booked.
            self.import_id, _ = await id_after_undos(backend, self.import_id, kind)
        elif self._run.import_id or kind == "count":
            attempt = await attempt_of(backend, self.import_id, kind)
            await self._continue_as(await self._replaced_before(attempt) or attempt)
        else:
            self._attempts = await self._attempts_after([])
            *begun, fresh = self._attempts
            # Movements may be further goods, which is decided once their rows are known.
            is_retry = bool(begun) and (kind != "items" or begun[-1].is_recent(backend.clock_us()))
            await self._continue_as(begun[-1] if is_retry else fresh)

    async def _attempts_after(self, known: Sequence[Attempt]) -> list[Attempt]:
        """Return this file's imports that count as booked, and the next one."""
        *begun, fresh = await attempts_of(self._backend, self.import_id, self.kind.name, known)
        if replaced := await self._replaced_before(fresh):
            begun.append(replaced)
            attempts = await self._attempts_after(begun)
            if len(attempts) > len(begun) + 1:  # The file has come again, or has replaced itself.
                return attempts
        return [*begun, fresh]

    async def _replaced_before(self, attempt: Attempt) -> Attempt | None:
        """Return the undone import that an attempt would follow, if it still counts as booked."""
        if not attempt.undone or attempt.begun_us is not None or self._table.options.replaces:
            return None
        *undone, import_id = attempt.undone
        if self.kind.name not in MOVEMENT_KINDS or not await successor_of(self._backend, import_id):
            return None
        self._superseded_id = import_id
        return Attempt(import_id, undone, await begun_us_of(self._backend, import_id))

    async def _continue_as(self, attempt: Attempt) -> None:
        """Take an attempt's id, and find what its undone predecessors have left booked."""
        self.import_id = attempt.import_id
        self._attempt = attempt
        self._is_rerun = self._has_begun and not self._run.dry_run
        if self.kind.name in ("receive", "adjust"):  # Only these would book such changes twice.
            after_undo = self._table.options.after_undo
            self._booked = await still_booked(self._backend, attempt.undone, after_undo)

    async def _read_again(
        self, skus_by_code: Mapping[str, str], locations: Sequence[Location]
    ) -> None:
        """Spool the file again, with codes such as barcodes replaced by their items' SKUs.

        Renaming the spooled rows would not do, because lines are added up and compared by SKU.
        """
        barcodes = self._names.barcodes
        others = (code for code in skus_by_code if code not in self._skus_by_name)
        example = next((code for code in others if code in barcodes), "")
        if example:
            note = Message(
                "codes that are not SKUs were read as barcodes, such as {code!r} for {sku!r}",
                code=example,
                sku=skus_by_code[example],
            )
            self._table.notes.append(note)
        if self._skus_by_name:
            code, sku = next(iter(self._skus_by_name.items()))
            note = Message(
                "some items were found by their names, such as {sku!r} for {code!r}",
                code=code,
                sku=sku,
            )
            self._table.notes.append(note)
        by_name = self._names.by_name
        renamed = self._names.renamed
        self._spool.close()
        self._spool = Spool()
        self._names = await self._read_rows(skus_by_code, locations, lambda done, of: None)
        self._names.barcodes = barcodes
        self._names.by_name = by_name
        self._names.renamed = renamed

    async def _read_rows(
        self, skus_by_code: Mapping[str, str], locations: Sequence[Location], show: ShowProgress
    ) -> Names:
        """Spool the file with a fresh tally, and look up the items and locations that it names."""
        backend = self._backend
        self.tally = Tally(keeps_problems=self._run.refused_to is not None)
        first_pass = self._first_pass()
        first_pass.skus = skus_by_code
        first_pass.variant_skus = self._variant_skus
        self.first_pass = first_pass
        self.details = first_pass.details
        self.details.is_partitioned = backend.is_partitioned
        # The pass yields None after each part of the file, so that progress can be shown.
        steps = first_pass.run()
        is_finished = False
        while not is_finished:
            is_finished = await backend.run_blocking(lambda: next(steps, "end") == "end")
            show(0, first_pass.lines)
        names = await backend.run_blocking(partial(Names, self._table, first_pass.named, locations))
        first_pass.named.clear()  # This can be large.
        names.file_names = first_pass.file_names
        await names.look_up(backend, has_barcode_column=self.details.has_barcode_column)
        return names

    def _first_pass(self) -> FirstPass:
        """Create the reader that fills the spool. An import of orders substitutes its own."""
        return FirstPass(self._table, self.kind, self.tally, self._spool)

    # --- validation -----------------------------------------------------------------------------

    def validate(self, stocktake: Count | None) -> None:
        """Reject the lines with a wrong SKU, location or item detail, and set up the preview."""
        names = self._names
        in_units = self._table.options.in_units
        if in_units is None:
            in_units = self._table.layout.in_units
        self._units = UnitConverter(self._table, names.items, in_units)
        if self.kind.name == "set" and names.has_new:
            self._units.plan_new_items(self._spool)
        self._units.infer_unit(self._spool)
        # An import that skips wrong lines can leave it to the servers to find shortages.
        is_strict = self._run.dry_run or self._run.on_error == "stop"
        is_strict |= self._table.options.replaces is not None  # It would be too late for the undo.
        self.preview = Preview(
            self._backend,
            self.kind.name,
            names,
            self._units,
            is_strict=is_strict,
            happened=self._run.happened,
        )
        # The servers' answers are exact, even if lines fail or other clients interfere.
        self.reports_outcomes = self.kind.name in MOVEMENT_KINDS and not self._run.dry_run
        self.figures = (
            Figures(names, self._units) if self.reports_outcomes else self.preview.figures
        )
        self._validate_names(stocktake)
        self.details.validate(names, self._spool, in_units, self._units.new_scaled_items)
        if stocktake is not None:
            self._merge_with_wrong_counts(stocktake)
        self.tally.reject_incomplete(are_sums=self.kind.name != "items")
        # The counts of a stocktake are sent as a single command; see `BatchedFile._chunks`.
        if self.kind.count is not None and len(names.items) > LIMITS.lines_per_command:
            raise InvalidRequest(
                Message(
                    "the file has {count} items, but a stocktake can have at most {limit}; split "
                    "it into several stocktakes",
                    count=len(names.items),
                    limit=LIMITS.lines_per_command,
                )
            )

    def _validate_names(self, stocktake: Count | None) -> None:
        """Collect the problem of each unusable SKU and location, and reject their lines."""
        table = self._table
        names = self._names
        items, locations = names.validate(happened=self._run.happened)
        if stocktake is not None:
            self._add_counted_already(stocktake, items)
        items = problems_of_parts(items, names.kits) | items
        self._later_problems = items, locations
        if self._is_rerun:
            # A rerun must repeat the first run's batches, even if the catalog has changed since.
            # That run ignored the totals, so they must be found again.
            items = {sku: problem for sku, problem in items.items() if is_total(sku)}
            locations = {}
        items |= names.duplicate_names()
        if names.has_new and not table.is_export and not table.options.create:
            # Line numbers and the label of a sum must not become new items.
            check_line_numbers(table, names)
            last_sku = self.first_pass.last_sku
            is_product = table.layout.grouped and last_sku in names.file_names.products
            if self.kind.name == "set" and not table.has_scans and not is_product:
                items |= final_sum(self._rows(), names, last_sku, self.details, self._units)
        if self._claims is not None:
            names.add_forbidden(self._claims, items, locations)
        if items or locations:
            self._reject_names(items, locations)

    def _add_counted_already(self, stocktake: Count, problems: dict[str, Problem]) -> None:
        """Add a problem for each item that this stocktake, or another one, has already counted."""
        for line in stocktake.lines:
            if line.sku in self._names.items and not line.superseded:
                text = Message(
                    "{sku!r} was counted already in this stocktake; put all counts for an item in "
                    "one file",
                    sku=line.sku,
                )
                problems.setdefault(line.sku, (InvalidRequest.code, text))
        for sku, rival in self.counted_elsewhere.items():
            if sku in self._names.items:
                error = error_of(Reason.COUNTED_ELSEWHERE, sku, rival)
                problems.setdefault(sku, (error.code, text_of(error)))

    def _merge_with_wrong_counts(self, stocktake: Count) -> None:
        """Tie the valid counts of an item to its rejected one, so that no partial sum is recorded.

        The first pass has not merged them, because they are added up after converting their units.
        """
        kits = self._names.kits
        rows = rows_of_parts(self._rows(), kits)
        wrong_lines = {row.sku: row.line for row in rows if row.line in self.tally.rejected}
        # The lines that could not be parsed are not in the spool, so the first pass lists them.
        for (sku, location), line in self.first_pass.invalid:
            if location == stocktake.location:
                wrong_lines |= {part: line for part, _ in parts_of(sku, 1, kits)}
        # A kit that is left out makes the sums of its other parts incomplete too.
        left_out: dict[int, int] = {}
        items_before = 0
        while len(wrong_lines) > items_before:
            items_before = len(wrong_lines)
            for row in self._spool:
                skus = [part for part, _ in parts_of(row.sku, 1, kits)]
                wrong = [wrong_lines[sku] for sku in skus if sku in wrong_lines]
                if wrong and not self.tally.is_excluded(row.line):
                    left_out.setdefault(row.line, wrong[0])
                    wrong_lines |= dict.fromkeys(skus, wrong[0])
        for line, wrong_line in left_out.items():
            self.tally.merge(line, wrong_line)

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
                self.tally.ignore(row.line, text_of(nothing))
                self.first_pass.note_if_zero(row)
            except InvalidRequest as error:
                self.tally.reject_for(row.line, error)
            yield row

    def _converted(self, row: ImportRow) -> ImportRow:
        """Return a row in its item's smallest unit. Raises NothingToDo or InvalidRequest."""
        # A plain whole number for an item without decimals is already in the smallest unit.
        if row.written or row.unit or row.sku in self._units.scaled_items:
            row = self._units.convert(row)
            self.kind.check(row.quantity)
        if self.kind.name in ("set", "count"):
            row = self.listed.booked(row)
        if parts := self._names.kits.get(row.sku):
            check_kit_row(row, parts, self.kind)
        return row

    def rows_to_book(self) -> Iterator[ImportRow]:
        """Yield the rows as `_rows` does, but with the parts of kits. A stock list books no kit."""
        if self.kind.name == "set" or not self._names.kits:
            return self._rows()
        return rows_of_parts(self._rows(), self._names.kits)

    def mark_of(self, row: ImportRow) -> DocumentMark:
        """Return the facts about a row's document and span that the ledger keeps."""
        mark = self.plan.mark_of(row)._replace(file=self.file_mark)
        spans = self._table.dates.spans
        span = span_of(self._table, row)
        if not span.name or self.kind.name not in MOVEMENT_KINDS:  # The row has an exact time.
            return mark
        dated_us = None
        continued = self.plan.continued.get(row.line)
        if continued and not continued.is_later:
            dated_us = continued.booked.mark.document.dated_us
        elif span.begins_on_own_day or (span.is_of_a_day and self._has_own_dates):
            dated_us = spans.own_time_us(span)
        return mark._replace(since_us=spans.narrowed(span).start_us, dated_us=dated_us)

    @cached_property
    def _has_own_dates(self) -> bool:
        return self.kind.name == "orders" or not has_order_dates(self._table)

    def spooled_rows(self) -> Iterator[ImportRow]:
        return iter(self._spool)

    # --- outcomes -------------------------------------------------------------------------------

    def reject_unknown(self, unknown: UnknownNames, rows: Iterable[ImportRow]) -> None:
        """Reject the rows whose item or location was deleted or discontinued during the import."""
        deleted_skus = frozenset(unknown.skus)
        deleted_locations = frozenset(unknown.locations)
        # A delivery that has already happened is booked even if its item is discontinued.
        discontinued_skus = frozenset(() if self._run.happened else unknown.discontinued)
        for row in rows:
            if row.sku in deleted_skus:
                text = Message(
                    "item {sku!r} no longer exists; create it again or delete the line", sku=row.sku
                )
                self.tally.reject(row.line, UnknownItem.code, text)
            elif row.location in deleted_locations:
                text = Message(
                    "location {location!r} no longer exists; create it again or delete the line",
                    location=row.location,
                )
                self.tally.reject(row.line, UnknownLocation.code, text)
            elif row.sku in discontinued_skus and self.kind.name == "receive":
                # The remaining stock of such an item can still be sold and corrected.
                self.tally.reject(row.line, *discontinued(row.sku))

    def report(self, *, dry_run: bool) -> ImportReport:
        """Return the report, and write the rejected lines if requested. Raises StorageError."""
        path = self._run.refused_to
        # After a conflict of ids, some of the rejected lines are booked.
        if path is not None and not self._has_id_conflict:
            in_units = self._units.in_units is True
            is_partly_booked = not dry_run and self.tally.applied + self.tally.replayed > 0
            translate = self._run.upload.translate
            write_rejected(
                Path(path),
                self._table,
                {line: translate(text) for line, text in self.tally.problems().items()},
                in_units=in_units,
                reference=self._run.upload.reference,
                part_of=self._id_of_documents() if is_partly_booked else "",
            )
        new = self._created("sku", self._names.new)
        new_locations = self._created("location", self._names.new_locations)
        # Titles and repeated headings never reach the tally, but the report accounts for them.
        titles = len(self._table.above) + len(self._table.repeated_headings)
        shortfalls = new_shortfalls(self.figures.shortfalls)
        layout = self._table.used_layout(in_units=self._units.in_units)
        finds_by_name = bool(self._names.by_name or self._variant_skus)
        uses = column_uses(self._table, layout, finds_by_name=finds_by_name)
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
            notes=tuple(dict.fromkeys(self._notes(shortfalls))),
            unused_columns=tuple(label for label, use in uses.items() if use == IGNORE),
            new_item_count=len(new),
            new_items=tuple(new[:ERRORS_KEPT]),
            new_locations=(*new_locations, *self.details.new_locations),
            level_change_count=self.figures.changed,
            totals=self.figures.totals(),
            largest_changes=self.figures.largest_changes(),
            new_shortfalls=shortfalls,
            scaled_items=self.figures.scaled_items(),
            columns=self._table.meanings,
            column_uses=uses,
            layout=layout,
            unconfirmed=tuple(self._table.unconfirmed),
            doubts=tuple(self._table.doubts),
            questions=tuple(self.tally.questions.values()),
            incoming=self.incoming,
            replaces=self._table.options.replaces,
        )

    def _id_of_documents(self) -> str:
        """Return the id by which a later import finds this file's documents, if it has any."""
        return self.import_id if self.kind.name in MOVEMENT_KINDS else ""

    def may_leave_unnamed(self) -> bool:
        """Return whether the import creates items, or is a list of items that have no names yet."""
        names = self._names
        skus = names.items.keys() - names.file_names.products.keys()  # Those get their names.
        if self.kind.name == "items":
            return not all(item and item.name for item in map(names.items.get, skus))
        # An unknown SKU such as "Total" is the label of a sum, and does not become an item.
        return names.creates and not all(map(is_total, filter(names.is_new, skus)))

    def _created(self, field: str, new: Sequence[str]) -> list[str]:
        """Return the new names that the import creates, because a valid row uses them.

        `field` is "sku" or "location".
        """
        if not new or not self._names.creates:
            return []
        used = {getattr(row, field) for row in self._rows() if not self.tally.is_excluded(row.line)}
        return [name for name in new if name in used]

    def _notes(self, shortfalls: Sequence[Line]) -> Iterator[str]:
        """Yield the remarks for the report that each stage of the import has collected."""
        yield from self._table.notes
        yield from (doubt.text for doubt in self._table.doubts)
        if lines := self._table.repeated_headings:
            yield Message(
                "ignored the lines that repeat the headings (see line {line})", line=min(lines)
            )
        yield from self.first_pass.notes
        yield from self.listed.notes
        if self.preview.unpredicted:
            yield Message(
                "the reported changes leave out {count} of the levels, because of a later count "
                "or overwrite, or because their history could not be checked",
                count=self.preview.unpredicted,
            )
        yield from self.details.notes.values()
        yield from self.tally.notes()
        if shortfalls:
            yield shortfall_note(shortfalls, self.figures.scaled_items())
        # The advice is to import with `happened`, so it is given only where that is possible.
        if self._lacks_stock and self.kind.name in MOVEMENT_KINDS and can_report(self._backend):
            yield advice_to_report()

    def reject_shortages(
        self,
        rows: Sequence[ImportRow],
        shortages: Iterable[Shortage],
        obstacles: Mapping[Shortage, Obstacle] | None = None,
    ) -> None:
        """Reject the rows of a command that lack stock, with a hint if sorting may help."""
        self._lacks_stock = True
        by_level = {(shortage.sku, shortage.location): shortage for shortage in shortages}
        # The increases up to this line were already tried first, so sorting them cannot help.
        reordered_to = max([row.line for row in rows]) if self._may_reorder else 0
        for row in rows:
            shortage = by_level.get(key_of(row))
            if shortage is None:
                continue
            unit, scale = self.figures.unit_of(row.sku)
            item = Item(row.sku, unit=unit, scale=scale)
            message = Message(
                "not enough stock of {sku!r} at {location!r}: {requested} requested, "
                "{available} available",
                sku=shortage.sku,
                location=shortage.location,
                requested=in_unit(shortage.requested, item),
                available=in_unit(shortage.available, item),
            )
            if obstacles and shortage in obstacles:
                message = Message(
                    "{shortage}, because open orders need {ordered} of the {on_hand} on hand",
                    shortage=message,
                    ordered=in_unit(obstacles[shortage].ordered, item),
                    on_hand=in_unit(obstacles[shortage].on_hand, item),
                )
            increase_line = self._last_increases.get(key_of(row), 0)
            if increase_line > max(reordered_to, row.line):
                message = Message(
                    "{shortage}. Line {line} adds stock, but is applied later. If no line has been "
                    "applied, sort the file with the oldest movement first; otherwise import "
                    "the rejected lines from a separate file",
                    shortage=message,
                    line=increase_line,
                )
            self.tally.reject(row.line, InsufficientStock.code, message)

    @cached_property
    def _last_increases(self) -> dict[LevelKey, int]:
        """The last line that adds stock to each level, in a file of adjustments."""
        if self.kind.name != "adjust":
            return {}
        return {key_of(row): row.line for row in self.rows_to_book() if row.quantity > 0}


def in_parts[T](
    values: Iterable[T], rows_of: Callable[[T], int], limit: int = PART_ROWS
) -> Iterator[list[T]]:
    """Yield the values in groups of at most `limit` rows, or of one larger value.

    This bounds the size of a command, or of the rows in memory, without splitting an order or
    batch.
    """
    part: list[T] = []
    part_rows = 0
    for value in values:
        rows = rows_of(value)
        if part and part_rows + rows > limit:
            yield part
            part = []
            part_rows = 0
        part.append(value)
        part_rows += rows
    if part:
        yield part


def read_parts[T](backend: Backend, parts: Iterator[list[T]]) -> AsyncStream[T]:
    """Iterate over the values of `in_parts`. A worker thread reads each part from the spool."""
    return AsyncStream(partial(backend.run_blocking, lambda: next(parts, None)))
