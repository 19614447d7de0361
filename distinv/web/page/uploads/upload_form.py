"""Reads the fields of the upload form and of the preview's form.

The preview sends all its fields, and marks them with `whole`. Only those that differ from the
preview count as decisions. A POST without the mark has just the fields that its `action` names.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import anyio

from distinv.api.backend import backend_of
from distinv.errors import DistinvError
from distinv.files.booking.counts.figures import typed_answer
from distinv.files.booking.counts.overwrites import FIGURES_TIME
from distinv.files.booking.documents.rules import REPEATED_FILE, named_source
from distinv.files.booking.history.moved_stock import end_of_ledger
from distinv.files.reading.rows.import_rows import FILE_KINDS
from distinv.files.reading.rows.options import check_source
from distinv.files.reading.rows.spans import NOW
from distinv.inventory.protocol.commands import Metadata, check_metadata
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.typed_times import past_time
from distinv.web.page.frame.visit import READ_TIMEOUT_S, Visit
from distinv.web.page.goods import header, queued
from distinv.web.page.uploads.order_ticks import OrderTicks
from distinv.web.page.uploads.upload_store import UploadedFile

RIGHTS = {kind.name: kind.right for kind in FILE_KINDS}
_HEADER = ("reference", "arrived_at", "happened")
_OMITTED_IF_EMPTY = (*_HEADER, "scans", "shelf")
_SECONDS_DIGITS = 10


def action_of(form: Mapping[str, str]) -> str:
    return form.get("action", "check")


def time_of_first_attempt(visit: Visit) -> datetime | None:
    """Return the time that a booking's form got when an outage stopped it. Raises FormError."""
    is_typed = "whole" in visit.form and "dated_by_server" not in visit.form
    return None if is_typed else header.time(visit)


def shown_fields(visit: Visit, upload: UploadedFile) -> dict[str, str]:
    """Return the fields that the preview has, with the values that a booking would use."""
    kind = upload.options["kind"]
    fields = {"kind": f"count:{upload.options['count']}" if kind == "count" else kind}
    if kind not in ("items", "expect"):
        fields["arrived_at"] = upload.typed_time["arrived_at"]
    if upload.takes_reference:
        fields["reference"] = upload.reference
    if upload.has_movements and queued.can_report(visit):
        fields["happened"] = "yes" if upload.has_happened else ""
    if upload.is_usually_for_sale or upload.is_counted_on_shelf:
        fields["shelf"] = "yes" if upload.is_counted_on_shelf else ""
    fields |= OrderTicks(upload.questions).fields()
    for number, question in enumerate(upload.questions):
        fields[f"answer-{number}"] = ""
        if question.kind == FIGURES_TIME:
            fields[f"answer-{number}-time"] = ""
        elif question.kind == REPEATED_FILE:
            fields[f"answer-{number}-source"] = ""
    return fields | _layout_fields(upload)


def _layout_fields(upload: UploadedFile) -> dict[str, str]:
    review = upload.review
    roles = review.columns.values()
    fields = {f"column-{number}": role for number, role in enumerate(roles)}
    if upload.lacks_location:
        fields["location"] = ""
    elif review.layout and "location" in review.roles:
        fields["location"] = review.layout.location or ""
    if review.layout and review.amount and review.amount not in roles:
        fields["scans"] = "yes" if review.layout.scans else ""
    return fields


def changed_fields(visit: Visit, upload: UploadedFile) -> set[str]:
    """Return the names of the fields that the visitor has changed in the preview's form."""
    if "whole" not in visit.form or upload.state != "preview":
        return set()
    sent = dict.fromkeys(_OMITTED_IF_EMPTY, "") | dict(visit.form)
    if "dated_by_server" in sent:
        sent["arrived_at"] = ""
    shown = shown_fields(visit, upload)
    return {name for name, value in shown.items() if sent.get(name, value) != value}


async def take_changes(visit: Visit, upload: UploadedFile, changed: Collection[str]) -> None:
    """Apply the changed fields of the preview's form. Raises FormError or InvalidRequest."""
    if "location" in changed and upload.lacks_location:
        _take_location(visit, upload)
        changed = set(changed) - {"location"}
    if "kind" in changed or action_of(visit.form) == "restart":
        upload.restart(chosen_kind(visit))
    else:
        # The columns come first, because an answer can replace the headings that they refer to.
        _take_layout(visit, upload, changed)
        await _take_answers(visit, upload, changed)
        if "shelf" in changed:
            upload.is_counted_on_shelf = bool(visit.form.get("shelf"))
    if action_of(visit.form) == "further":
        upload.is_further_goods = True
    _take_header(visit, upload, changed)


async def take_part(visit: Visit, upload: UploadedFile, action: str) -> None:
    """Apply the fields that an action names. Raises FormError or InvalidRequest."""
    if action == "restart":
        upload.restart(chosen_kind(visit))
    elif action == "further":
        upload.is_further_goods = True
    elif action == "answer":
        await _take_answers(visit, upload, visit.form)
    elif action == "location":
        _take_location(visit, upload)
    elif action == "columns":
        _take_layout(visit, upload, ("location", "scans"))
    elif action == "header":
        names = ["reference", "arrived_at"]
        if upload.has_movements:
            names.append("happened")
        _take_header(visit, upload, names)


def take_upload_form(visit: Visit, upload: UploadedFile) -> None:
    """Apply the fields beside the file. The tick is kept, because the kind can still change."""
    with suppress(ZoneInfoNotFoundError, ValueError, OSError):  # Only upload.js sends these two.
        upload.zone = ZoneInfo(visit.form.get("zone", ""))
    saved_s = visit.form.get("saved_s", "")
    if saved_s.isdecimal() and len(saved_s) <= _SECONDS_DIGITS:
        upload.saved_s = int(saved_s)
    _take_header(visit, upload, _HEADER)
    _take_location(visit, upload)


def chosen_kind(visit: Visit) -> dict[str, Any]:
    """Return the arguments of `import_file` for the form's field `kind`."""
    kind, _, count = visit.form.get("kind", "").partition(":")
    if kind == "count" and count.isdecimal() and len(count) < 18 and visit.may("count"):
        return {"kind": kind, "count": int(count)}
    if kind in RIGHTS and visit.may(RIGHTS[kind]):
        return {"kind": kind}
    raise FormError(visit.language("Choose what the file contains."))


def _take_header(visit: Visit, upload: UploadedFile, names: Collection[str]) -> None:
    """Apply the named fields of the header, or none if one of them is invalid."""
    reference = header.reference(visit) or ""
    check_metadata(Metadata(reference=reference))
    if "arrived_at" in names:
        _take_time(visit, upload)
    if "reference" in names:
        upload.reference = reference
    if "happened" in names:
        upload.has_happened = bool(visit.form.get("happened"))


def _take_time(visit: Visit, upload: UploadedFile) -> None:
    upload.occurred_at = header.time(visit)
    upload.typed_time = {name: visit.form.get(name, "") for name in ("arrived_at", "utc_offset")}


async def _time_of_count(visit: Visit) -> datetime:
    """Return the present, as a time that no booked movement follows.

    The page's clock can be slightly behind, so a count by it would subtract the last sale again.
    """
    now = visit.now()
    with anyio.move_on_after(READ_TIMEOUT_S), suppress(DistinvError):  # An outage has no sales.
        latest = await end_of_ledger(backend_of(visit.client), newest=True)
        return max([now, *(entry.at for entry in latest)])
    return now


def _take_location(visit: Visit, upload: UploadedFile) -> None:
    if visit.has_several_locations():
        upload.location = visit.form.get("location", visit.workplace)
        upload.asks_location = visit.form.get("location") == ""
    else:
        upload.location = visit.workplace


async def _take_answers(visit: Visit, upload: UploadedFile, names: Collection[str]) -> None:
    """Apply the answers in the named fields. A question without a valid answer is asked again."""
    _ = visit.language
    ticks = OrderTicks(upload.questions)
    if ticked := ticks.answer_in(visit.form):
        upload.take_answer(ticks.orders[0].question, ticked)
    for question_number, question in enumerate(upload.questions):
        name = f"answer-{question_number}"
        typed = visit.form.get(f"{name}-time")
        if typed and question.kind == FIGURES_TIME:
            problem = _("The time of the booking must be an unambiguous time in the past.")
            time = past_time(visit, typed, problem, upload.zone)
            upload.take_answer(question, typed_answer(question, time))
            continue
        source = visit.form.get(f"{name}-source", "").strip()
        if source and question.kind == REPEATED_FILE:
            check_source(source)
            upload.take_answer(question, named_source(question, source))
            continue
        if name not in names:
            continue
        for answer_number, answer in enumerate(question.answers):
            if visit.form[name] == str(answer_number):
                upload.take_answer(question, answer)
                if answer.options.get("occurred_at") == NOW:
                    upload.counted_at = await _time_of_count(visit)


def _take_layout(visit: Visit, upload: UploadedFile, names: Collection[str]) -> None:
    """Apply the changed roles, and also `location` and `scans` if they are named."""
    roles = {}
    for number, (heading, shown_role) in enumerate(upload.review.columns.items()):
        chosen_role = visit.form.get(f"column-{number}", shown_role)
        if chosen_role != shown_role:
            roles[heading] = chosen_role
    changes: dict[str, Any] = {"columns": roles} if roles else {}
    if "scans" in names:
        changes["scans"] = "scans" in visit.form
    if "location" in names:
        changes["location"] = visit.form.get("location") or None
        if upload.review.layout and changes["location"] != upload.review.layout.location:
            upload.location = ""
            upload.is_location_preset = False
    if changes:
        upload.review.change(changes)
