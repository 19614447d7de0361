"""Implementation of `import_file` on top of a `Backend`."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.errors import InvalidRequest, InvalidSku, PermissionDenied
from distinv.files.booking.batches import BatchImport
from distinv.files.booking.importing import RunOptions
from distinv.files.orders.booking import OrderBooking
from distinv.files.orders.importing import OrderImport
from distinv.files.reading.cell_formats import clean, number_of
from distinv.files.reading.import_rows import kind_of
from distinv.files.reading.opening import above_headings, check_options
from distinv.files.reading.table import ReadingOptions, Table
from distinv.files.timing.unused import check_unused_times
from distinv.inventory.protocol.commands import check_key
from distinv.inventory.protocol.rules import is_text
from distinv.layout import Layout
from distinv.model import ImportReport

LOGGER = logging.getLogger("distinv.files")
IMPORT_ID_CHARS = 100
"""Maximum length of an import id. The id and a batch number together form an idempotency key."""


async def import_file(
    backend: Backend, path: Path, options: ReadingOptions, run: RunOptions
) -> ImportReport:
    """See `AsyncInventory.import_file`."""
    _check_arguments(backend, options, run)
    count = None if run.count is None else await backend.query(query_builders.get_count(run.count))
    kind = kind_of(run.kind, count)
    if backend.claims is not None and not backend.claims.may(kind.right):
        raise PermissionDenied(backend.claims.lacks(kind.right))
    if run.refused_to is not None:
        _check_target(Path(run.refused_to), path)
    locations = await backend.query(query_builders.list_locations())
    purpose = run.kind if count is None else f"count {count.id}"
    existing = [at.name for at in locations]
    table = await backend.run_blocking(
        lambda: _opener(run.layout)(path, kind.wanted, purpose, options, existing)
    )
    if run.in_units is not None:
        table.layout = table.layout.with_decisions(["in_units"])
    table.unsellable = [location.name for location in locations if not location.sellable]
    await _check_rows_above(backend, table)
    show = run.progress or (lambda done, of: None)
    job = (OrderImport if run.kind == "orders" else BatchImport)(backend, table, kind, run)
    with closing(job):
        await job.read(locations, show)
        await backend.run_blocking(partial(job.validate, count))
        await job.details.preview(backend)
        booking = OrderBooking(backend, job, table) if isinstance(job, OrderImport) else job
        with closing(booking):
            await booking.prepare()
            if isinstance(booking, BatchImport):
                await check_unused_times(backend, table, booking.pending_rows)
            changes = await job.preview.largest_changes(backend)
            if not run.dry_run and not job.is_stopped:
                await booking.send(show, skip=run.on_error == "skip")
            report = await backend.run_blocking(partial(job.report, changes, dry_run=run.dry_run))
    if report.unconfirmed and not run.dry_run:
        LOGGER.warning(
            "guessed the roles of these columns in %r: %.500s. Check them, save them with "
            "`report.layout.save(FILE)`, and import with `layout=FILE` from now on",
            str(path),
            ", ".join([f"{label!r} ({role})" for label, role in table.unconfirmed.items()]),
        )
    return report


def _check_arguments(backend: Backend, options: ReadingOptions, run: RunOptions) -> None:
    on_error, import_id = run.on_error, run.import_id
    if on_error not in ("stop", "skip"):
        raise InvalidRequest(f"on_error must be 'stop' or 'skip', not {on_error!r:.60}")
    resumes = run.has_keys and not run.dry_run
    if backend.is_partitioned and resumes and (on_error == "skip" or run.refused_to is not None):
        # A rerun would have to look up the skipped lines in the history, which works only with a
        # single cluster.
        raise InvalidRequest(
            "an import into a partitioned inventory cannot skip invalid lines or write them to "
            "a file; use a dry run to find the invalid lines, and correct them first"
        )
    check_options(options)
    if import_id is not None and not is_text(import_id, IMPORT_ID_CHARS, 1):
        raise InvalidRequest(f"import_id must be a string of 1 to {IMPORT_ID_CHARS} characters")
    check_key(f"{import_id}:1")  # If this key is valid, so are the keys of the other batches.


def _opener(layout: object) -> Callable[..., Table]:
    """Return the function that opens a file by this layout, or else by a suggested one."""
    # These modules build large vocabularies, which only an import needs.
    from distinv.files.rechecking.opening import open_by_layout
    from distinv.files.suggesting.detection import open_table

    if layout is None:
        return open_table
    if isinstance(layout, Layout):  # The constructor checks nothing.
        return partial(open_by_layout, Layout.from_dict(layout.to_dict()))
    if isinstance(layout, str | os.PathLike):
        return partial(open_by_layout, Layout.load(layout))
    raise InvalidRequest(f"layout must be a Layout or a path, not {layout!r:.60}")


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
