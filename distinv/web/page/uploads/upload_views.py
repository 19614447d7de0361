"""Views for importing a file: upload it, answer the importer's questions, book it and undo it."""

import secrets
from collections.abc import Hashable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from starlette.responses import Response

from distinv.errors import (
    DistinvError,
    InvalidRequest,
    OutcomeUnknown,
    PermissionDenied,
    Unavailable,
)
from distinv.files.booking.counts.moved import LEFT_BEFORE_COUNT
from distinv.files.booking.orders.booking import RECORDS_CANCELLATIONS, RECORDS_UNLISTED
from distinv.files.booking.orders.sending.waiting_orders import RECORDS_STILL_WAITING
from distinv.files.booking.report.reporting import shortfall_note
from distinv.files.booking.stock.missing_items import names_missing_items
from distinv.files.formats.cells import COLUMNS_MAX
from distinv.files.questions import advice_to_report
from distinv.files.reading.saved.review import notes_without
from distinv.import_report import ImportReport
from distinv.model import Count, Incoming, IncomingLine, Question
from distinv.web.bodies import FILE_BYTES_MAX
from distinv.web.guards import ConcurrencyLimit
from distinv.web.page.frame.foreign_errors import cannot_store
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.spreadsheets import attachment
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit
from distinv.web.page.goods import queued
from distinv.web.page.uploads import imports, upload_form, upload_steps
from distinv.web.page.uploads.multipart import read_form
from distinv.web.page.uploads.order_ticks import OrderTicks
from distinv.web.page.uploads.recent_imports import RecentImports
from distinv.web.page.uploads.upload_layouts import layouts_of
from distinv.web.page.uploads.upload_store import (
    QUESTIONS_SHOWN,
    UPLOADS_PER_VISITOR,
    UploadedFile,
    UploadStore,
)
from distinv.web.problems import RequestError
from distinv.web.temporary import StoredFile

OWNER_COOKIE = "distinv-uploads"
IMPORTS_MAX = 4
"""Maximum number of files that are being received, previewed, booked or undone at the same time."""
_NAME_CHARS_MAX = 100
_FIELDS_MAX = COLUMNS_MAX + 2 * QUESTIONS_SHOWN + 20


def routes() -> list[PageRoute]:
    views = _Uploads()
    rights = tuple(upload_form.RIGHTS.values())
    return [
        PageRoute("GET", "/ui/files", views.files, "files", rights),
        PageRoute("POST", "/ui/files", views.receive, "files", reads_body=True),
        PageRoute("GET", "/ui/upload", views.show, "files"),
        PageRoute(
            "POST",
            "/ui/upload",
            views.change,
            "files",
            fields_max=_FIELDS_MAX,
            books=lambda form: upload_form.action_of(form) == "book",
            is_repeatable=True,
        ),
        PageRoute("GET", "/ui/rejected-lines", views.rejected_lines),
        PageRoute("GET", "/ui/import", views.listed.show, "files"),
        PageRoute("POST", "/ui/import", views.listed.undo, "files", is_repeatable=True),
    ]


class _Uploads:
    def __init__(self) -> None:
        self._store = UploadStore()
        self._limit = ConcurrencyLimit(IMPORTS_MAX, "imports")
        self.listed = imports.ListedImports(self._limit)

    async def files(self, visit: Visit) -> Response:
        uploads = self._store.of(_owner(visit))[::-1]
        states = [(upload.id, upload.revision, upload.state) for upload in uploads]
        is_available = await self.listed.search(visit)
        recent = self.listed.recent.newest if visit.may("read") else []
        unread_to = self.listed.recent.unread_to
        seqs = [(found.seq, found.undo_seq) for found in recent]
        visit.stop_if_unchanged(states, seqs, unread_to, is_available)
        booked = [upload for upload in uploads if upload.state != "preview"]
        own_ids = {upload.report.import_id for upload in booked if upload.report}
        return visit.render(
            "uploads/files",
            uploads=uploads,
            recent={found.id: found for found in recent},
            own_ids=own_ids,
            may_undo=partial(imports.may_undo, visit),
            replaceable=imports.replaceable_kinds(visit),
            is_available=is_available,
            is_partial=bool(unread_to),
            uploads_max=UPLOADS_PER_VISITOR,
            megabytes=FILE_BYTES_MAX >> 20,
            can_report=queued.can_report(visit),
            record=await _record_to_receive(visit),
            **await _choices(visit),
        )

    async def receive(self, visit: Visit) -> Response:
        token = visit.request.cookies.get(OWNER_COOKIE) or secrets.token_hex(16)
        try:
            with self._working(visit):
                upload = await _read_upload(visit)
                if not self._store.add(_owner(visit, token), upload):
                    raise FormError(
                        visit.language("Too many files are waiting to be booked. Try again later.")
                    )
        except (FormError, InvalidRequest, RequestError) as error:
            visit.fail(error)
            return await self.files(visit)
        response = await self._act(visit, upload, "check")
        visit.set_cookie(response, OWNER_COOKIE, token, None)
        return response

    async def show(self, visit: Visit) -> Response:
        upload = self._find(visit)
        visit.stop_if_unchanged(upload.revision, upload.state, upload.is_booking)
        return await _render(visit, upload, self.listed.recent)

    async def change(self, visit: Visit) -> Response:
        return await self._act(visit, self._find(visit), upload_form.action_of(visit.form))

    async def rejected_lines(self, visit: Visit) -> Response:
        upload = self._find(visit)
        if upload.rejected is None:
            return visit.redirect("/ui/upload", id=upload.id)
        return attachment(upload.rejected, "rejected-lines")

    def _find(self, visit: Visit) -> UploadedFile:
        for upload in self._store.of(_owner(visit)):
            if upload.id == visit.query.get("id"):
                return upload
        text = visit.language(
            "This upload is no longer kept. Check the history before you upload the file again."
        )
        raise RequestError(404, "not_found", text)

    async def _act(self, visit: Visit, upload: UploadedFile, action: str) -> Response:
        """Carry out a form. A repeated form waits for the first one, and then shows its result."""
        try:
            async with upload.lock:
                if not _is_due(visit, upload, action):
                    return visit.redirect("/ui/upload", id=upload.id)
                if action == "discard":
                    self._store.remove(upload)
                    return visit.redirect("/ui/files")
                changed = upload_form.changed_fields(visit, upload)
                with self._working(visit):
                    try:
                        if changed:
                            await _preview_changes(visit, upload, changed)
                        else:
                            await _step(visit, upload, action, self._store)
                    finally:
                        upload.touch()
        except (DistinvError, FormError, RequestError) as error:
            visit.fail(error)
            return await _render(visit, upload, self.listed.recent)
        if changed and action == "book":
            return visit.redirect("/ui/upload", id=upload.id, changed=upload.revision)
        return visit.redirect("/ui/upload", id=upload.id)

    @contextmanager
    def _working(self, visit: Visit) -> Iterator[None]:
        try:
            with self._limit:
                yield
        except DistinvError:  # A timeout is also an OSError.
            raise
        except OSError as error:
            raise cannot_store(visit.language, error) from None


def _owner(visit: Visit, token: str = "") -> Hashable:
    """Identify a visitor by browser and credential, since people may share either of them."""
    return token or visit.request.cookies.get(OWNER_COOKIE), visit.claims


async def _record_to_receive(visit: Visit) -> Incoming | None:
    """Return the purchase order or shipment whose delivery note the visitor wants to upload."""
    reference = visit.form.get("against") or visit.query.get("against")
    if not reference or not visit.may("receive"):
        return None
    try:
        return await visit.client.get_incoming(reference, timeout=READ_TIMEOUT_S)
    except DistinvError as error:
        visit.fail(error)
        return None


async def _read_upload(visit: Visit) -> UploadedFile:
    _ = visit.language
    content = StoredFile()
    if not any(map(visit.may, upload_form.RIGHTS.values())):
        raise PermissionDenied(_("You may not upload files."))
    try:
        name = await read_form(visit, content.file)
    except RequestError as error:
        if error.status == 413:
            error.detail = _(
                "The file is larger than {size} MB. Split it into several files.",
                size=FILE_BYTES_MAX >> 20,
            )
        elif error.status == 400:
            error.detail = _("Invalid form data. Reload the page.")
        raise
    content.finish()
    if not content.size:
        raise FormError(_("The file is empty.") if name else _("Choose a file."))
    upload = UploadedFile(
        name[-_NAME_CHARS_MAX:],
        content,
        upload_form.chosen_kind(visit),
        layouts_of(visit.claims),
        replaces=visit.form.get("replaces") or None,
        against=visit.form.get("against") or None,
    )
    upload_form.take_upload_form(visit, upload)
    return upload


def _is_due(visit: Visit, upload: UploadedFile, action: str) -> bool:
    """Return whether a form still fits the upload, which another request may have changed."""
    if action == "undo_rest":
        return upload.state == "undone" and upload.can_undo_rest
    if upload.state != "preview":
        return (upload.state, action) in (("begun", "book"), ("booked", "undo"))
    if visit.form.get("revision", "0") != str(upload.revision):
        return False  # The visitor has not seen the present preview.
    if action == "book":
        return _has_result(upload) or bool(upload_form.changed_fields(visit, upload))
    return action != "undo"


def _has_result(upload: UploadedFile) -> bool:
    """Return whether the report shows what a booking would do, and needs no further answer."""
    return upload.report is not None and not upload.lacks_location


async def _preview_changes(visit: Visit, upload: UploadedFile, changed: set[str]) -> None:
    try:
        await upload_form.take_changes(visit, upload, changed)
    finally:  # The fields before an invalid one have been applied.
        await upload_steps.preview(visit, upload)


async def _step(visit: Visit, upload: UploadedFile, action: str, store: UploadStore) -> None:
    if action == "book":
        return await upload_steps.book(visit, upload)
    if action == "undo":
        return await upload_steps.undo(visit, upload, store.layout_changes())
    if action == "undo_rest":
        return await upload_steps.undo_rest(visit, upload)
    await upload_form.take_part(visit, upload, action)
    return await upload_steps.preview(visit, upload)


def _shown_questions(upload: UploadedFile) -> dict[str, Question]:
    """Return the questions by their fields. `OrderTicks` shows the others."""
    numbers = [n for n, each in enumerate(upload.questions) if each.kind != LEFT_BEFORE_COUNT]
    return {f"answer-{number}": upload.questions[number] for number in numbers[:QUESTIONS_SHOWN]}


async def _render(visit: Visit, upload: UploadedFile, recent: RecentImports) -> Response:
    choices = await _choices(visit) if upload.state == "preview" else {}
    questions = _shown_questions(upload)
    warnings = _warnings(upload)
    notes = _remarks(upload.report, list(questions.values())) if upload.report else ()
    return visit.render(
        "uploads/upload",
        upload=upload,
        recent={found.id: found for found in recent.newest if visit.may("read")},
        replaceable=imports.replaceable_kinds(visit),
        fields=upload_form.shown_fields(visit, upload),
        has_result=_has_result(upload),
        questions=questions,
        order_ticks=OrderTicks(upload.questions),
        warnings=warnings,
        notes=[note for note in notes if note not in warnings],
        has_cancellations=upload.report and RECORDS_CANCELLATIONS in upload.report.notes,
        has_unlisted_orders=upload.report and RECORDS_UNLISTED in upload.report.notes,
        has_waiting_orders=upload.report and _changes_waiting_orders(upload.report),
        oversold_at=_oversold_locations(visit, upload),
        differences=_differences,
        lacks_stock=upload.report and advice_to_report() in upload.report.notes,
        can_report=queued.can_report(visit),
        **choices,
    )


def _differences(record: Incoming) -> list[IncomingLine]:
    return [line for line in record.lines if line.received != line.expected]


def _changes_waiting_orders(report: ImportReport) -> bool:
    """Return whether a file matters to waiting orders, even if none of its lines is applied."""
    return bool(report.waiting_changes) or RECORDS_STILL_WAITING in report.notes


def _warnings(upload: UploadedFile) -> list[str]:
    """Return the notes that a preview shows above its Book button."""
    report = upload.report
    if report is None or upload.state != "preview" or not _has_result(upload):
        return []
    return list(filter(names_missing_items, report.notes))


def _remarks(report: ImportReport, questions: Sequence[Question]) -> list[str]:
    """Return the report's notes, except for those that the page puts in its own words."""
    replaced = (advice_to_report(), shortfall_note(report.new_shortfalls, report.scaled_items))
    return [note for note in notes_without(questions, report) if note not in replaced]


def _oversold_locations(visit: Visit, upload: UploadedFile) -> list[str]:
    """Return those locations of a finished upload that have a shortfall."""
    if upload.state not in ("booked", "undone") or upload.report is None:
        return []
    locations = list(upload.report.totals) or [visit.location]  # A resumed import has no totals.
    return [name for name in locations if visit.stock.copy.has_oversold_goods(name)]


async def _choices(visit: Visit) -> dict[str, Any]:
    """Return the kinds of import that the visitor may choose, and the open stocktakes."""
    kinds = [kind for kind, right in upload_form.RIGHTS.items() if visit.may(right)]
    if visit.is_partitioned and "expect" in kinds:
        kinds.remove("expect")
    counts: list[Count] = []
    # In an outage, the page shows a warning, and the upload must stay reachable.
    with suppress(Unavailable, OutcomeUnknown):
        if visit.may("count"):
            listed = visit.client.iter_counts(timeout=READ_TIMEOUT_S)
            counts = [count async for count in listed if count.state == "open"]
    locations = visit.locations()
    if visit.workplace in locations:
        locations = [visit.workplace]
    return {"kinds": kinds, "counts": [count for count in counts if count.location in locations]}
