"""Implementation of `import_file` on top of a `Backend`."""

from __future__ import annotations

import logging
import os
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

from distinv.api import calls, query_builders
from distinv.api.backend import Backend
from distinv.errors import (
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidRequest,
    InvalidSku,
    ItemDiscontinued,
    NotFound,
    OutcomeUnknown,
    PermissionDenied,
    Rejected,
    TooManyLines,
    Unavailable,
)
from distinv.files.booking.importing import ATTEMPTS_MAX, IN_FLIGHT_MAX, Batch, Import, in_parts
from distinv.files.booking.reimport import id_after_undos, still_booked, was_used
from distinv.files.checking.barcodes import CodeLookup
from distinv.files.checking.names import Names
from distinv.files.checking.preview import Key, key_of
from distinv.files.orders.booking import OrderBooking
from distinv.files.orders.importing import OrderImport
from distinv.files.reading.cell_formats import clean, number_of
from distinv.files.reading.import_rows import kind_of
from distinv.files.reading.opening import above_headings, check_options, open_by_layout
from distinv.files.reading.table import ReadingOptions, Table
from distinv.inventory.protocol.commands import check_key
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.rejections import Reason, reason_of
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.layout import Layout
from distinv.model import Count, ImportReport, Location

LOGGER = logging.getLogger("distinv.files")
PAGE_ROWS = LIMITS.page_rows
SINGLE_LOOKUPS_MAX = 200
"""Maximum number of items to look up individually. Above this, the whole catalog is read."""
IMPORT_ID_CHARS = 100
"""Maximum length of an import id. The id and a batch number together form an idempotency key."""
_CHOICES = {
    "changed_orders": ("update", "add", "skip"),
    "archived_orders": ("new", "skip"),
    "unmatched_returns": ("receive", "skip"),
    "repeated_lines": ("once", "add"),
    "after_undo": ("rest", "all"),
}

ShowProgress = Callable[[int, int], object]


async def import_file(
    backend: Backend,
    path: str | os.PathLike[str],
    *,
    kind: str,
    options: ReadingOptions,
    layout: Layout | str | os.PathLike[str] | None,
    import_id: str | None,
    on_error: str,
    dry_run: bool,
    progress: ShowProgress | None,
    in_units: bool | None,
    count: int | Count | None,
    refused_to: str | os.PathLike[str] | None,
) -> ImportReport:
    """See `AsyncInventory.import_file`."""
    if on_error not in ("stop", "skip"):
        raise InvalidRequest(f"on_error must be 'stop' or 'skip', not {on_error!r:.60}")
    resumes = not dry_run and (kind != "set" or import_id is not None)
    if backend.is_partitioned and resumes and (on_error == "skip" or refused_to is not None):
        # A rerun would have to look up the skipped lines in the history, which works only with a
        # single cluster.
        raise InvalidRequest(
            "an import into a partitioned inventory cannot skip invalid lines or write them to "
            "a file; use a dry run to find the invalid lines, and correct them first"
        )
    stocktake = None if count is None else await backend.query(query_builders.get_count(count))
    file_kind = kind_of(kind, stocktake)
    check_options(options)
    for name, choices in _CHOICES.items():
        if (value := getattr(options, name)) not in (None, *choices):
            raise InvalidRequest(f"{name} must be {' or '.join(choices)}, not {value!r:.60}")
    if backend.claims is not None and not backend.claims.may(file_kind.right):
        raise PermissionDenied(backend.claims.lacks(file_kind.right))
    if import_id is not None and not is_text(import_id, IMPORT_ID_CHARS, 1):
        raise InvalidRequest(f"import_id must be a string of 1 to {IMPORT_ID_CHARS} characters")
    check_key(f"{import_id}:1")  # If this key is valid, so are the keys of the other batches.
    path, show = Path(path), progress or (lambda done, of: None)
    if refused_to is not None:
        _check_target(Path(refused_to), path)
    locations = await backend.query(query_builders.list_locations())
    purpose = kind if stocktake is None else f"count {stocktake.id}"
    existing = [at.name for at in locations]
    table = await backend.run_blocking(
        lambda: _opener(layout)(path, file_kind.wanted, purpose, options, existing)
    )
    await _check_rows_above(backend, table)
    booked: dict[Key, int] = {}
    if (kind != "set" or import_id is not None) and not backend.is_partitioned:
        import_id, undone = await id_after_undos(backend, import_id or table.digest, kind)
        if kind in ("receive", "adjust"):
            booked = await still_booked(backend, undone, options.after_undo)
    new_job = partial(
        OrderImport if kind == "orders" else Import,
        table,
        file_kind,
        import_id=import_id,
        in_units=table.layout.in_units if in_units is None else in_units,
        keeps_problems=refused_to is not None,
        claims=backend.claims,
    )
    with ExitStack() as stack:
        job: Import = stack.enter_context(closing(new_job()))
        names = await _read(backend, job, locations, show)
        if skus := await backend.run_blocking(names.existing_skus):
            # Lines are added up and compared by SKU, so the file must be read again.
            job = stack.enter_context(closing(new_job()))
            job.first_pass.skus, barcodes = skus, names.barcodes
            if code := next((code for code in skus if code in barcodes), ""):
                table.notes.append(
                    f"codes that are not SKUs were read as barcodes, such as {code!r} for "
                    f"{skus[code]!r}"
                )
            names = await _read(backend, job, locations, lambda done, of: None)
            names.barcodes = barcodes
        job.still_booked = booked
        # A rerun recognizes a reordered batch in the history, which needs a single cluster.
        job.may_reorder = kind == "adjust" and not backend.is_partitioned
        strict = dry_run or on_error == "stop"
        await _validate(backend, job, names, stocktake, strict=strict, dry_run=dry_run)
        send = partial(_send, backend, job)
        if isinstance(job, OrderImport):
            booking = stack.enter_context(closing(OrderBooking(backend, job, table)))
            await booking.prepare()
            send = partial(booking.send)
        largest = await backend.run_blocking(job.preview.largest)
        top = await backend.query(query_builders.level_rows(largest))
        changes = job.preview.changes(top)
        if not dry_run and not (job.tally.rejected and on_error == "stop"):
            await send(show, skip=on_error == "skip")
        if refused_to is not None:
            await backend.run_blocking(partial(job.write_rejected, Path(refused_to)))
        report = await backend.run_blocking(partial(job.report, changes, dry_run=dry_run))
    if report.unconfirmed and not dry_run:
        LOGGER.warning(
            "guessed the roles of these columns in %r: %.500s. Check them, save them with "
            "`report.layout.save(FILE)`, and import with `layout=FILE` from now on",
            str(path),
            ", ".join([f"{label!r} ({role})" for label, role in table.unconfirmed.items()]),
        )
    return report


def _opener(layout: object) -> Callable[..., Table]:
    """Return the function that opens a file by this layout, or else by a suggested one."""
    if isinstance(layout, Layout):  # The constructor checks nothing.
        return partial(open_by_layout, Layout.from_dict(layout.to_dict()))
    if isinstance(layout, str | os.PathLike):
        return partial(open_by_layout, Layout.load(layout))
    if layout is not None:
        raise InvalidRequest(f"layout must be a Layout or a path, not {layout!r:.60}")
    from distinv.files.suggesting.detection import open_table

    return open_table


async def _check_rows_above(backend: Backend, table: Table) -> None:
    """Raise InvalidRequest if a row above the headings has an existing SKU and a quantity."""
    columns = table.columns
    amounts = sum(columns.by_location.values(), columns.cells.get(table.wanted.amount, ()))
    for row in table.above:
        cells = [*map(str, row.cells), *[""] * len(table.headings)]
        sku = clean(cells[columns.cells["sku"][0]])
        has_amount = table.has_scans or any(number_of(cells[at]) is not None for at in amounts)
        with suppress(InvalidSku):
            if has_amount and not (await backend.query(query_builders.unknown([sku]))).skus:
                raise above_headings(row.line, table.heading_line)


def _check_target(target: Path, source: Path) -> None:
    """Raise InvalidRequest if `target` is not a usable path for the file of rejected lines."""
    if target.exists() and source.exists() and target.samefile(source):
        raise InvalidRequest(
            f"the rejected lines cannot be written to the file being imported ({str(target)!r}); "
            "choose another name"
        )
    if not target.name or not target.parent.is_dir() or target.is_dir():
        raise InvalidRequest(
            f"cannot write {str(target)!r}; specify a file name in an existing folder"
        )


def _advance(steps: Iterator[None]) -> bool:
    return next(steps, True) is None


async def _read(
    backend: Backend, job: Import, locations: Sequence[Location], show: ShowProgress
) -> Names:
    """Run the first pass, and look up the file's SKUs."""
    steps = job.first_pass.run()
    while await backend.run_blocking(partial(_advance, steps)):
        show(0, job.first_pass.lines)
    show(0, job.first_pass.lines)
    names = await backend.run_blocking(partial(job.names, locations))
    if len(names.items) > SINGLE_LOOKUPS_MAX:
        await _scan_items(backend, names.note_known)
    else:
        for sku in tuple(names.items):
            found, _ = await backend.query(query_builders.item_rows(sku, None, 1))
            names.note_known(found)
    if names.has_new:  # A new SKU may be a typo for any existing SKU, or a barcode.
        # A file that lists barcodes beside its codes has no barcodes among them.
        has_skus = job.first_pass.table.is_export or job.details.has_barcode_column
        lookup = await backend.run_blocking(lambda: CodeLookup([] if has_skus else names.new))
        await _scan_items(backend, names.note_similar, lookup.note)
        names.barcodes = await backend.run_blocking(
            partial(lookup.owners, creates=job.kind.name in ("items", "set"))
        )
    return names


async def _validate(
    backend: Backend,
    job: Import,
    names: Names,
    stocktake: Count | None,
    *,
    strict: bool,
    dry_run: bool,
) -> None:
    """Check the file's SKUs and locations, and preview the changes. This sends no commands.

    If `strict` is true, also reject lines that need more stock than is available.
    """
    for number in () if dry_run or not (job.has_keys and job.is_batched) else (0, 1):
        job.is_rerun = job.is_rerun or await was_used(backend, job.key_of(number))
    counted = {at.sku for at in stocktake.lines if not at.superseded} if stocktake else ()
    await backend.run_blocking(partial(job.validate, counted, checks_stock=strict))
    if job.details.barcodes:
        await _scan_items(backend, job.details.compare)
    await job.details.preview(backend)
    parts = _parts(job) if job.is_batched else iter(())
    while job.has_preview and (part := await backend.run_blocking(partial(next, parts, None))):
        await job.preview.load(
            backend, await backend.run_blocking(partial(job.unknown_levels, part))
        )
        await backend.run_blocking(partial(job.simulate, part))


async def _scan_items(backend: Backend, *callbacks: Callable[[Sequence[ItemRow]], None]) -> None:
    """Pass every item in the catalog to the callbacks, one page at a time."""
    after: str | None = None
    while True:
        items, after = await backend.query(query_builders.item_rows("", after, PAGE_ROWS))
        for callback in callbacks:
            await backend.run_blocking(partial(callback, items))
        if after is None:
            return


async def _send(backend: Backend, job: Import, show: ShowProgress, *, skip: bool) -> None:
    await job.details.check_servers(backend)
    for part in in_parts(await backend.run_blocking(job.locations_to_create), lambda _: 1, 1_000):
        locations = [calls.put_location(name, sellable=None) for name in part]
        await backend.send(calls.execute(locations), None)
    in_flight: deque[tuple[Batch, Any]] = deque()
    limit = 1 if job.is_rerun else IN_FLIGHT_MAX  # A rerun must stop at the first mismatched batch.
    has_begun = False
    parts = _parts(job)
    ready: deque[Batch] = deque()
    while ready or (ready := deque(await backend.run_blocking(partial(next, parts, ())))):
        batch = ready.popleft()
        # A batch that may be sent again in another order must not be overtaken.
        while in_flight and (len(in_flight) == limit or job.depends_on_order(in_flight[-1][0])):
            await _complete_batch(backend, job, *in_flight.popleft(), skip=skip)
            show(job.tally.settled, job.first_pass.lines)
        if job.has_id_conflict or (job.tally.rejected and not skip):
            break
        if not has_begun and batch.number > 1:
            await _consume_key(backend, job, 0)
        has_begun = True
        if not batch.rows:
            await _consume_key(backend, job, batch.number)
            continue
        if new := job.new_items(batch):
            puts = [put for call in new for put in call.operations]
            items = [each for put in puts for each in job.details.complete(put)]
            await backend.send(calls.together(items, None), None)
        in_flight.append((batch, await backend.begin(job.command(batch), None)))
    while in_flight:
        await _complete_batch(backend, job, *in_flight.popleft(), skip=skip)
        show(job.tally.settled, job.first_pass.lines)


async def _consume_key(backend: Backend, job: Import, number: int, part: str = "") -> None:
    """Use up a skipped batch's idempotency key with a no-op, so a rerun cannot apply the batch."""
    call = job.placeholder(number, part)
    if call is not None:
        with suppress(IdempotencyKeyReused):
            await backend.end(await backend.begin(call, None))


async def _complete_batch(
    backend: Backend, job: Import, batch: Batch, begun: Any, *, skip: bool
) -> None:
    """Wait for the result of a batch, and retry until each of its lines is applied or rejected."""
    attempts = 1
    rest: Batch | None = batch
    while rest is not None:
        try:
            job.record_applied(rest, await backend.end(begun))
            return
        except (Unavailable, OutcomeUnknown):  # The idempotency key makes a retry safe.
            if attempts == ATTEMPTS_MAX:
                raise
            attempts += 1
        except IdempotencyKeyReused as used:
            if backend.is_partitioned:
                raise
            (row,) = (await backend.query(query_builders.command_at(used.original_seq))).rows
            effects = effects_of(row)
            if job.is_split_mark(effects[0]):
                await _send_parts(backend, job, rest.stable_halves(), skip=skip)
            else:
                job.reconcile(batch, effects)
            return
        except (Rejected, NotFound, InvalidRequest) as rejection:
            if isinstance(rejection, InsufficientStock) and job.depends_on_order(rest):
                rest = rest.increases_first()
                begun = await backend.begin(job.command(rest), None)
                continue
            # A rejection without a seq applies to the whole command, which may be too large.
            whole = type(rejection) is InvalidRequest and rejection.seq is None
            if halves := await _split(backend, job, rest, rejection, whole=whole):
                await _send_parts(backend, job, halves, skip=skip)
                return
            if whole and rest.rows[1:]:
                raise  # No particular row is at fault, so none may be skipped.
            if isinstance(rejection, NotFound | ItemDiscontinued):
                skus = list({row.sku: None for row in rest.rows})
                locations = list({row.location: None for row in rest.rows})
                job.reject_unknown(
                    await backend.query(query_builders.unknown(skus, locations)), rest.rows
                )
            rest = await backend.run_blocking(partial(job.without_rejected, rest, rejection))
            if not skip:
                return
            if rest is None and job.tally.keeps_problems:
                await _consume_key(backend, job, batch.number, batch.part)
            elif rest is None and batch.number == 1 and not batch.part:
                await _consume_key(backend, job, 0)
        if rest is not None:
            begun = await backend.begin(job.command(rest), None)


async def _split(
    backend: Backend, job: Import, batch: Batch, error: DistinvError, *, whole: bool
) -> Sequence[Batch]:
    """Return the parts in which to retry a rejected batch, or nothing if that would not help."""
    too_large = isinstance(error, TooManyLines) or reason_of(error)[0] == Reason.HISTORY_TOO_LONG
    if job.kind.name == "items" or not job.has_keys:
        return batch.halves() if (whole or too_large) and batch.rows[1:] else ()
    too_long = reason_of(error)[0] in (Reason.HISTORY_TOO_LONG, Reason.TOO_MUCH_WORK)
    lines = {key_of(row): row.line for row in batch.rows}.values()
    # A rerun finds the mark in the history, which needs a single cluster.
    may_split = job.kind.name in ("set", "count") and not backend.is_partitioned
    if not (too_long and may_split and len(set(lines)) > 1):
        return ()
    await backend.end(await backend.begin(job.split_mark(batch), None))
    return batch.stable_halves()


async def _send_parts(backend: Backend, job: Import, parts: Sequence[Batch], *, skip: bool) -> None:
    for part in parts:
        if skip or not job.tally.rejected:
            begun = await backend.begin(job.command(part), None)
            await _complete_batch(backend, job, part, begun, skip=skip)


def _parts(job: Import) -> Iterator[list[Batch]]:
    return in_parts(job.batches(), lambda batch: len(batch.rows) or 1)
