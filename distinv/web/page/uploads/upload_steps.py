"""The steps in the import of an uploaded file: preview, book and undo.

The caller must hold the upload's lock.
"""

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from shutil import copyfileobj

import anyio.to_thread
from attrs import evolve

from distinv._util.messages import text_of
from distinv.api import query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import backend_of
from distinv.api.history.reading import latest_seq, read_command
from distinv.errors import (
    AnswerNeeded,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    StorageError,
    Unavailable,
)
from distinv.files.booking.jobs.importing import RunOptions, UploadOptions
from distinv.files.import_export import import_file
from distinv.files.questions import asking
from distinv.files.reading.layouts.doubts import UNUSED_NAMES
from distinv.files.reading.rows.import_rows import LocationMissing
from distinv.files.reading.rows.spans import ASK
from distinv.files.reading.saved.review import LayoutReview, confirmed, draft_of
from distinv.import_options import ImportOptions
from distinv.import_report import ImportReport
from distinv.inventory.protocol.outcomes import Accepted
from distinv.layout import IGNORE, Layout
from distinv.model import MAIN, TRANSIT, datetime_of
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.spreadsheets import separator_of
from distinv.web.page.frame.visit import Visit
from distinv.web.page.goods import queued
from distinv.web.page.uploads import imports, upload_form, upload_layouts
from distinv.web.page.uploads.earlier_goods import earlier_goods
from distinv.web.page.uploads.upload_store import QUESTIONS_SHOWN, UploadedFile
from distinv.web.temporary import StoredFile, temporary_path


async def preview(visit: Visit, upload: UploadedFile) -> None:
    """Find out what booking the file would do. Raises DistinvError or OSError."""
    upload.report = None
    upload.rejected = None
    upload.questions = ()
    upload.earlier_goods = {}
    upload.problem = ""
    upload.was_booked_before = False
    layout = upload.review.layout
    if layout and upload.earlier_location == (layout.location or MAIN):
        upload.review.change({"location": upload.displaced_location})
    upload.earlier_location = ""
    upload.earlier_time = None
    upload.has_blank_location = False
    upload.is_reported = upload.has_happened and upload.has_movements and queued.can_report(visit)
    kind = upload.options["kind"]
    # Lists overwrite, so a new upload of the same file is meant to take effect again. Orders are
    # recognized by their references, and with a shared id, Undo would reach an earlier upload too.
    has_own_id = kind in ("set", "items", "orders") or upload.is_further_goods
    upload.import_id = upload.id if has_own_id else None
    try:
        report = await _preview_with_likely_names(visit, upload)
        if upload.is_location_preset and not upload.follows_earlier_booking:
            report = await _follow_earlier_orders(visit, upload, report)
        if kind in ("receive", "adjust") and not report.replaces:
            await _find_earlier_booking(visit, upload, report)
        if upload.earlier_location or upload.earlier_time:
            report = await _import(visit, upload, dry_run=True)
    except AnswerNeeded as error:
        upload.questions = error.questions
    except LocationMissing:
        upload.has_blank_location = True
    except (InvalidRequest, NotFound) as error:
        upload.problem = text_of(error)
    else:
        if _has_unnumbered_sales(report):
            is_complete = report.replayed + report.refused + report.without_effect == report.lines
            is_repeated = is_complete and report.replayed > 0
            upload.was_booked_before = is_repeated or _changed_orders(report) > 0
        upload.report = report
        upload.questions = (*report.questions, *report.doubts)
    for number, question in enumerate(upload.questions[:QUESTIONS_SHOWN]):
        if goods := await earlier_goods(backend_of(visit.client), question):
            upload.earlier_goods[number] = goods


async def _preview_with_likely_names(visit: Visit, upload: UploadedFile) -> ImportReport:
    """Preview with the suggested column of names if the items would otherwise have none.

    The preview lists it with the other columns, where the visitor can change it.
    """
    try:
        report = await _import(visit, upload, dry_run=True)
        doubts = report.doubts
    except AnswerNeeded as error:
        doubts = error.questions
        if doubts[0].kind != UNUSED_NAMES:
            raise
        upload.review.change(doubts[0].answers[-1].options)  # This answer ignores the column.
        report = await _import(visit, upload, dry_run=True)
    offers = [doubt.answers for doubt in doubts if doubt.kind == UNUSED_NAMES]
    if not offers or "name" in report.columns.values():
        return report
    columns = offers[0][0].options["columns"]
    if "name" not in columns.values():
        return report
    upload.review.change({"columns": columns})
    with_names = await _import(visit, upload, dry_run=True)
    if with_names.refused <= report.refused:
        return with_names
    upload.review.change({"columns": dict.fromkeys(columns, "")})
    return await _import(visit, upload, dry_run=True)


async def _follow_earlier_orders(
    visit: Visit, upload: UploadedFile, report: ImportReport
) -> ImportReport:
    """Preview a file at `main` instead of the chosen location if its old orders were sold there."""
    if not _changed_orders(report) or MAIN not in visit.locations():
        return report
    upload.review.change({"location": MAIN})
    upload.follows_earlier_booking = True
    at_main = await _import(visit, upload, dry_run=True)
    if _changed_orders(at_main) < _changed_orders(report):
        return at_main
    upload.follows_earlier_booking = False
    return await _import(visit, upload, dry_run=True)


def _changed_orders(report: ImportReport) -> int:
    """Count the lines that were rejected because their order was booked differently."""
    return [error.question.kind for error in report.errors if error.question].count("changed_order")


def _has_unnumbered_sales(report: ImportReport | None) -> bool:
    return bool(report and report.layout and report.layout.unnumbered_sales)


async def _find_earlier_booking(visit: Visit, upload: UploadedFile, report: ImportReport) -> None:
    """Look up the keys with which every import begins, and note where and when they have booked."""
    locations: set[str] = set()
    for number in 0, 1:
        query = query_builders.resolve(f"{report.import_id}:{number}")
        outcome = (await backend_of(visit.client).query(query)).outcome
        if outcome is not None:
            upload.was_booked_before = True
        if isinstance(outcome, Accepted):
            locations.update(level.location for level in outcome.levels)
            upload.earlier_time = await _typed_time_of(visit, outcome.seq, report)
    assert report.layout is not None
    names_locations = any(role == "location" or "@" in role for role in report.columns.values())
    chosen = report.layout.location or MAIN
    if len(locations) == 1 and not names_locations and chosen not in locations:
        upload.earlier_location = locations.pop()
        upload.displaced_location = chosen
        upload.is_location_preset = True
        upload.review.change({"location": upload.earlier_location})


async def _typed_time_of(visit: Visit, seq: int, report: ImportReport) -> datetime | None:
    """Return the one time of a batch's lines, unless it may have come from the file."""
    if _has_own_times(report):
        return None
    command = await read_command(backend_of(visit.client), seq)
    if command is None:
        return None
    times_us = {effect.about.occurred_at_us or 0 for effect in command.effects} - {0}
    return datetime_of(times_us.pop()) if len(times_us) == 1 else None


def _has_own_times(report: ImportReport) -> bool:
    assert report.layout is not None
    has_chosen_column = any(use != IGNORE for use in report.layout.times.values())
    return has_chosen_column or "occurred_at" in report.columns.values()


async def book(visit: Visit, upload: UploadedFile) -> None:
    """Book the valid lines, or complete an interrupted booking. Raises DistinvError or OSError."""
    _keep_first_attempt(visit, upload, upload_form.time_of_first_attempt(visit))
    try:
        upload.is_resumed = upload.state == "begun"
        if upload.is_resumed:
            await _resume(visit, upload)
        else:
            await _begin(visit, upload)
    except Unavailable, OutcomeUnknown:
        _keep_first_attempt(visit, upload, visit.sent_at())
        raise


def _keep_first_attempt(visit: Visit, upload: UploadedFile, time: datetime | None) -> None:
    """Keep the time of a booking that must be repeated, because goods can move until then.

    The repetition must send the same commands, apart from their times, which keys ignore.
    """
    if upload.first_attempt_at:
        return
    kind = upload.options["kind"]
    if kind == "set":  # The answer about its figures has given it a time.
        return
    if kind == "count" and upload.report and _has_own_times(upload.report):
        return  # The times decide how these lines are grouped.
    upload.first_attempt_at = time


async def _resume(visit: Visit, upload: UploadedFile) -> None:
    """Complete a booking. An outage may have stopped it before its checks."""
    try:
        await _book_lines(visit, upload)
    except AnswerNeeded:
        if upload.has_sent:
            raise
        upload.state = "preview"
        await preview(visit, upload)


async def _begin(visit: Visit, upload: UploadedFile) -> None:
    """Book a previewed file, or return to the preview if there are new questions."""
    backend = backend_of(visit.client)
    if upload.import_id is None and not backend.is_partitioned:
        # An earlier upload of this file has the same id, and Undo must not reach its commands.
        upload.booked_after = await latest_seq(backend)
    upload.state = "begun"
    try:
        await _book_lines(visit, upload)
    except FormError:  # Nothing was sent.
        upload.state = "preview"
        raise
    except AnswerNeeded:
        # The inventory has changed since the preview. Questions come before the first command.
        upload.state = "preview"
        await preview(visit, upload)


async def _book_lines(visit: Visit, upload: UploadedFile) -> None:
    """Book the lines that are not booked yet, and save the layout that the visitor confirmed."""
    had_sent = upload.has_sent
    report = await _import(visit, upload, dry_run=False)
    if not had_sent and not report.applied and _has_new_question(upload, report):
        upload.has_sent = False
        raise asking(*report.questions)
    upload.state = "booked"
    upload.report = report
    upload.content = None
    upload.questions = ()
    if upload.answered or report.doubts or not upload.review.is_built_in:
        await anyio.to_thread.run_sync(_save_layout, upload, confirmed(report))
    await visit.catch_up(report.seq)


def _has_new_question(upload: UploadedFile, report: ImportReport) -> bool:
    """Return whether an order needs an answer only since the preview, as after a count."""
    shown = {(question.kind, question.subject) for question in upload.questions}
    return any((question.kind, question.subject) not in shown for question in report.questions)


def _save_layout(upload: UploadedFile, report: ImportReport) -> None:
    assert report.layout is not None
    layout = report.layout
    if upload.is_location_preset:  # The next such file may be for another branch.
        earlier = upload.review.match
        layout = evolve(layout, location=earlier.layout.location if earlier else None)
    if upload.is_counted_on_shelf:  # The next such file may be an unedited export again.
        layout = _with_usual_figures(layout, upload.review)
    try:
        upload.layout_change = upload_layouts.save(layout, upload.review.path)
    except StorageError, OSError:
        upload.is_layout_lost = True


def _with_usual_figures(layout: Layout, review: LayoutReview) -> Layout:
    """Return the layout with an earlier answer about its figures, or else let them be detected."""
    assert review.layout is not None
    answered = review.options.get("stock_figures") or review.layout.decisions().get("stock_figures")
    if answered:
        return evolve(layout, stock_figures=answered)
    decided = tuple(entry for entry in layout.decided if entry != "stock_figures")
    return evolve(layout, stock_figures=None, decided=decided)


async def undo(
    visit: Visit, upload: UploadedFile, layout_changes: Sequence[upload_layouts.LayoutChange]
) -> None:
    """Take back what this upload has booked, and the layout that it saved. Raises DistinvError."""
    assert upload.report is not None
    with suppress(NotFound):  # An import that changed nothing is not in the history.
        upload.undo, upload.can_undo_rest = await imports.undo(
            visit, upload.report.import_id, upload.booked_after
        )
    upload.is_layout_lost = False
    if upload.layout_change is not None:
        try:
            await anyio.to_thread.run_sync(upload.layout_change.undo, layout_changes)
        except StorageError, OSError:
            upload.is_layout_lost = True
    upload.state = "undone"
    upload.rejected = None


async def undo_rest(visit: Visit, upload: UploadedFile) -> None:
    """Take back the units for which `undo` lacked stock. Raises DistinvError or FormError."""
    assert upload.report is not None
    import_id = upload.report.import_id
    try:
        await imports.check_not_booked_again(visit, import_id, upload.options["kind"])
    except FormError:
        upload.can_undo_rest = False
        raise
    upload.undo, upload.can_undo_rest = await imports.undo(
        visit, import_id, upload.booked_after, happened=True
    )


async def _import(
    visit: Visit,
    upload: UploadedFile,
    *,
    dry_run: bool,
) -> ImportReport:
    """Run the importer on a named copy of the file, and keep the rejected lines."""
    assert upload.content is not None
    suffix = "".join(re.findall(r"\.[A-Za-z]{1,6}\Z", upload.name))  # It may tell the format.
    with temporary_path(f"file{suffix}", upload.name) as path:
        rest = path.with_name("rejected.csv")
        await anyio.to_thread.run_sync(_copy, upload.content, path)
        if dry_run:  # A booking reads the file exactly as its preview did.
            locations = [location.name for location in await visit.client.list_locations()]
            locations = [name for name in locations if name != TRANSIT]
            await anyio.to_thread.run_sync(_open, upload, path, locations)
        os.utime(path, (upload.saved_s, upload.saved_s))
        options = {"occurred_at": ASK, **upload.options}
        run = RunOptions(
            kind=options.pop("kind"),
            count=options.pop("count", None),
            layout=options.pop("layout", None),
            import_id=upload.import_id,
            on_error="skip",
            dry_run=dry_run,
            refused_to=rest,
            progress=None,
            happened=upload.is_reported,
            upload=UploadOptions(
                is_id_random=not upload.is_further_goods,
                reference=upload.reference if upload.takes_reference else "",
                # Without a column of locations, the preview asks for one anyway.
                needs_locations=dry_run and upload.asks_location and not upload.lacks_location,
                zone=upload.zone,
                clock_us=time_us_of(visit.now()),
                now=upload.now,
                is_attended=True,
                translate=visit.language.translate,
                before_sending=upload.note_sending,
            ),
        )
        report = await import_file(backend_of(visit.client), path, ImportOptions(**options), run)
        upload.review.show_roles_of(report.layout)
        upload.review.uses = report.column_uses
        upload.rejected = None
        if report.refused and rest.exists():
            upload.rejected = await anyio.to_thread.run_sync(
                _keep, rest, separator_of(visit.language)
            )
        return report


def _open(upload: UploadedFile, path: Path, locations: Sequence[str]) -> None:
    """Find the file's layout, and apply the chosen location unless the file has its own."""
    review = upload.review
    review.open(path, locations)
    if not upload.location or review.layout is None or upload.follows_earlier_booking:
        return
    if upload.earlier_location or (review.match and review.match.layout.location):
        return
    if "location" not in review.roles or review.options["kind"] == "count":
        return
    if upload.location == (review.layout.location or MAIN):
        return
    with suppress(InvalidRequest):  # Only its saved layout can read this file.
        draft = draft_of(path, locations, review.options)
        if draft.title_location or any(asked.kind == "location" for asked in draft.questions):
            return
    review.change({"location": upload.location})
    upload.is_location_preset = True
    review.open(path, locations)


def _copy(content: StoredFile, path: Path) -> None:
    content.file.seek(0)
    with path.open("wb") as copy:
        copyfileobj(content.file, copy)


def _keep(path: Path, separator: str) -> StoredFile:
    """Store the importer's file of rejected lines with the visitor's column separator."""
    stored = StoredFile()
    with path.open("rb") as file:
        is_quoted = False
        for line in file:
            # The parts alternate between quoted text, which keeps its commas, and the rest.
            parts = line.split(b'"')
            first_unquoted = 1 if is_quoted else 0
            for index in range(first_unquoted, len(parts), 2):
                parts[index] = parts[index].replace(b",", separator.encode())
            if line.count(b'"') % 2:  # A cell with a line break begins or ends here.
                is_quoted = not is_quoted
            stored.file.write(b'"'.join(parts))
    stored.finish()
    return stored
