"""Import and export over a `Backend`: the work of `import_file` and `export`."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from distinv.api import asks, calls
from distinv.api.backend import Backend
from distinv.errors import (
    IdempotencyKeyReused,
    InvalidRequest,
    ItemDiscontinued,
    NotFound,
    OutcomeUnknown,
    PermissionDenied,
    Rejected,
    TooManyLines,
    Unavailable,
)
from distinv.files.detection import check_options, open_table
from distinv.files.exporting import ConsistentExport
from distinv.files.import_rows import kind_of
from distinv.files.importing import Batch, Import
from distinv.files.table import ReadingOptions
from distinv.inventory.protocol.commands import check_key
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import Count, ImportReport, Location, Page

T = TypeVar("T")

PAGE_ROWS = LIMITS.page_rows
ASKED_SINGLY = 200
"""Items that are asked for one by one; for more of them the whole catalogue is read."""
UNDER_WAY = 4
"""Batches that are sent before the first is answered: one is on its way, one is applied."""
TRIES = 6
"""Of one batch, each as long as a call may take: an election is over long before."""
IMPORT_ID_CHARS = 100
"""With the number of a batch it is an idempotency key."""

ShowProgress = Callable[[int, int], object]


async def import_file(
    backend: Backend,
    path: str | os.PathLike[str],
    *,
    kind: str,
    options: ReadingOptions,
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
        raise InvalidRequest(f"on_error must be 'stop' or 'skip', not {on_error!r:.60}.")
    resumes = not dry_run and (kind != "set" or import_id is not None)
    if backend.is_partitioned and resumes and (on_error == "skip" or refused_to is not None):
        # A later run reads in the history which lines were left out.
        raise InvalidRequest(
            "An import into partitions cannot skip lines: find the wrong ones with a dry run, and "
            "correct the file."
        )
    stocktake = None if count is None else await backend.ask(asks.get_count(count))
    file_kind = kind_of(kind, stocktake)
    check_options(options)
    if backend.claims is not None and not backend.claims.may(file_kind.right):
        raise PermissionDenied(backend.claims.lacks(file_kind.right))
    if import_id is not None and not is_text(import_id, IMPORT_ID_CHARS, 1):
        raise InvalidRequest(f"An import_id is text of 1 to {IMPORT_ID_CHARS} characters.")
    check_key(f"{import_id}:1")  # each of its keys is as good as this one
    path, show = Path(path), progress or (lambda done, of: None)
    if refused_to is not None:
        _check_target(Path(refused_to), path)
    locations = await backend.ask(asks.list_locations())
    purpose = kind if stocktake is None else f"count {stocktake.id}"
    table = await backend.run_blocking(
        partial(open_table, path, file_kind.wanted, purpose, options, [at.name for at in locations])
    )
    job = Import(
        table,
        file_kind,
        import_id=import_id,
        in_units=in_units,
        keeps_problems=refused_to is not None,
        claims=backend.claims,
    )
    with closing(job):
        steps = job.first_pass.run()
        while await backend.run_blocking(partial(_goes_on, steps)):
            show(0, job.first_pass.lines)
        show(0, job.first_pass.lines)
        strict = dry_run or on_error == "stop"
        await _look_ahead(backend, job, locations, stocktake, strict=strict, dry_run=dry_run)
        largest = await backend.run_blocking(job.preview.largest)
        top = await backend.ask(asks.level_rows(largest))
        changes = job.preview.changes(top)
        if not dry_run and not (job.tally.refused and on_error == "stop"):
            await _send(backend, job, show, skip=on_error == "skip")
        if refused_to is not None:
            await backend.run_blocking(partial(job.write_refused, Path(refused_to)))
        return await backend.run_blocking(partial(job.report, changes, dry_run=dry_run))


def _check_target(target: Path, source: Path) -> None:
    """Before anything is applied. Raises InvalidRequest."""
    if target.exists() and source.exists() and target.samefile(source):
        raise InvalidRequest(f"refused_to is the file itself, {str(target)!r}: name another one.")
    if not target.name or not target.parent.is_dir() or target.is_dir():
        raise InvalidRequest(
            f"Cannot write {str(target)!r}: give a file name in an existing folder."
        )


def _goes_on(steps: Iterator[None]) -> bool:
    return next(steps, True) is None


async def _look_ahead(
    backend: Backend,
    job: Import,
    locations: Sequence[Location],
    stocktake: Count | None,
    *,
    strict: bool,
    dry_run: bool,
) -> None:
    """Before anything is sent: which names mean nothing, and what would change? If `strict`, what
    would be refused now?
    """
    names = await backend.run_blocking(partial(job.names, locations))
    if len(names.items) > ASKED_SINGLY:
        await _show_items(backend, names.note_known)
    else:
        for sku in tuple(names.items):
            found, _ = await backend.ask(asks.item_rows(sku, None, 1))
            names.note_known(found)
    if names.has_new:  # what is new may be a slip for any other
        await _show_items(backend, names.note_alike)
    for number in () if dry_run or not job.has_keys else (0, 1):
        job.again = job.again or await _was_used(backend, job.key_of(number))
    counted = () if stocktake is None else [line.sku for line in stocktake.lines]
    await backend.run_blocking(partial(job.judge, counted, rehearses=strict))
    parts = job.parts()
    while job.has_preview and (part := await backend.run_blocking(partial(next, parts, None))):
        for keys in _parts(await backend.run_blocking(partial(job.unknown_levels, part))):
            job.preview.learn(await backend.ask(asks.level_rows(keys)))
        await backend.run_blocking(partial(job.weigh, part))


async def _was_used(backend: Backend, key: str) -> bool:
    try:
        return await backend.resolve(key, None) is not None
    except OutcomeUnknown:  # it is applied in some partitions, or its result is no longer kept
        return True


async def _show_items(backend: Backend, look: Callable[[Sequence[ItemRow]], None]) -> None:
    """All that there are."""
    after: str | None = None
    while True:
        items, after = await backend.ask(asks.item_rows("", after, PAGE_ROWS))
        await backend.run_blocking(partial(look, items))
        if after is None:
            return


async def _send(backend: Backend, job: Import, show: ShowProgress, *, skip: bool) -> None:
    for part in _parts(await backend.run_blocking(job.locations_to_create), 1_000):
        places = [calls.put_location(name, sellable=None) for name in part]
        await backend.send(calls.execute(places), None)
    under_way: deque[tuple[Batch, Any]] = deque()
    most = 1 if job.again else UNDER_WAY  # where another file turns up, nothing more may be sent
    has_begun = False
    parts = job.parts()
    ready: deque[Batch] = deque()
    while ready or (ready := deque(await backend.run_blocking(partial(next, parts, ())))):
        batch = ready.popleft()
        if len(under_way) == most:
            await _settle(backend, job, *under_way.popleft(), skip=skip)
            show(job.tally.settled, job.first_pass.lines)
        if job.is_other or (job.tally.refused and not skip):
            break
        if not has_begun and batch.number > 1:
            await _use_up(backend, job, 0)
        has_begun = True
        if not batch.rows:
            await _use_up(backend, job, batch.number)
            continue
        if new := job.new_items(batch):
            await backend.send(calls.execute([calls.put_item(sku) for sku in new]), None)
        under_way.append((batch, await backend.begin(job.command(batch), None)))
    while under_way:
        await _settle(backend, job, *under_way.popleft(), skip=skip)
        show(job.tally.settled, job.first_pass.lines)


async def _use_up(backend: Backend, job: Import, number: int) -> None:
    """See `Import.placeholder`."""
    call = job.placeholder(number)
    if call is not None:
        with suppress(IdempotencyKeyReused):
            await backend.end(await backend.begin(call, None))


async def _settle(backend: Backend, job: Import, batch: Batch, begun: Any, *, skip: bool) -> None:
    """See a batch through: until it is applied, or what is wrong with it is known."""
    tries = 1
    rest: Batch | None = batch
    while rest is not None:
        try:
            job.done(rest, await backend.end(begun))
            return
        except (Unavailable, OutcomeUnknown):  # its key makes it safe to send it again
            if tries == TRIES:
                raise
            tries += 1
        except IdempotencyKeyReused as used:
            if backend.is_partitioned:
                raise
            (row,) = (await backend.ask(asks.command_at(used.original_seq))).rows
            job.settled(batch, effects_of(row))
            return
        except (Rejected, NotFound, InvalidRequest) as refusal:
            # Without a seq, a server has refused the command as a whole, such as for its size.
            whole = type(refusal) is InvalidRequest and refusal.seq is None
            too_large = whole or isinstance(refusal, TooManyLines)
            if too_large and job.kind.name == "items" and rest.rows[1:]:
                for half in rest.halves():
                    if skip or not job.tally.refused:
                        begun = await backend.begin(job.command(half), None)
                        await _settle(backend, job, half, begun, skip=skip)
                return
            if whole and rest.rows[1:]:
                raise  # no row is to blame, so none may be skipped
            if isinstance(refusal, NotFound | ItemDiscontinued):
                skus = list({row.sku: None for row in rest.rows})
                places = list({row.location: None for row in rest.rows})
                job.refuse_unknown(await backend.ask(asks.unknown(skus, places)), rest.rows)
            rest = job.without_refused(rest, refusal)
            if not skip:
                return
            if rest is None and (job.tally.keeps_problems or batch.number == 1):
                await _use_up(backend, job, batch.number if job.tally.keeps_problems else 0)
        if rest is not None:
            begun = await backend.begin(job.command(rest), None)


def _parts(names: Sequence[T], most: int = LIMITS.lines_per_command) -> Iterator[Sequence[T]]:
    for first in range(0, len(names), most):
        yield names[first : first + most]


async def read_into(export: ConsistentExport, backend: Backend) -> int:
    """Add one consistent cut of an inventory; returns its seq."""
    export.first_seq = None
    if export.needs_items:  # first, so that the history brings them to the same moment
        await _read_pages(backend, asks.list_items, export.describe)
    listing = asks.list_levels if export.what == "levels" else asks.list_items
    last = await _read_pages(backend, listing, export.add)
    place = export.first_seq or 0, 0
    while place[0] < last:
        history = await backend.ask(asks.history(place, PAGE_ROWS))
        export.correct(row for row in history.rows if row.seq <= last)
        place = history.end
    return last


async def _read_pages(
    backend: Backend, listing: Callable[..., asks.Ask[Any]], add: Callable[[Any, int], None]
) -> int:
    """Call `add` with each page and its seq; returns the last seq."""
    after = None
    while True:
        page: Page[Any] = await backend.ask(listing(after=after, limit=PAGE_ROWS))
        add(page, page.as_of)
        if (after := page.next) is None:
            return page.as_of
