"""Choose the id of a file that may have been imported before, if the user has given it none.

Within a week, the same file is a retry. Later it may as well be a new delivery, such as a monthly
standing order, so the import asks. A new delivery gets an id that is derived from the file and the
week. A retry thus finds that id again, even if the earlier deliveries have been archived.
"""

from __future__ import annotations

from datetime import datetime
from hashlib import sha256

from distinv._util.messages import Message
from distinv.api.backend import Backend
from distinv.errors import OutcomeUnknown
from distinv.files.booking.reimport import id_after_undos
from distinv.files.questions import answer, asking
from distinv.model import Question, Receipt, datetime_of

_WEEK_US = 7 * 24 * 3_600 * 1_000_000


async def generated_id(backend: Backend, digest: str, kind: str, repeated_file: str | None) -> str:
    """Return the id for a file with this hash, before any `~2` for an undo is added.

    Raises AnswerNeeded if the file was booked over a week ago, unless `repeated_file` answers that.
    """
    now_us = backend.clock_us()
    week_ago = datetime_of(now_us - _WEEK_US)
    this_weeks_id = _id_in_week(digest, now_us)
    last_weeks_id = _id_in_week(digest, now_us - _WEEK_US)
    if await _begun_at(backend, this_weeks_id):
        return this_weeks_id
    if await _begun_at(backend, last_weeks_id):
        booked_at = await _booked_at(backend, last_weeks_id, kind)
        if booked_at is None or booked_at > week_ago:  # It was undone, or this is its retry.
            return last_weeks_id
        earlier_id = last_weeks_id
    else:
        booked_at = await _booked_at(backend, digest, kind)
        earlier_id = digest
    if booked_at is None or booked_at > week_ago or repeated_file == "skip":
        return earlier_id
    if repeated_file == "book":
        return this_weeks_id
    raise asking(_question(booked_at))


def _id_in_week(digest: str, time_us: int) -> str:
    """Return the id for a repetition in the week of `time_us`. It looks like the file's hash."""
    return sha256(f"{digest} {time_us // _WEEK_US}".encode()).hexdigest()[: len(digest)]


async def _booked_at(backend: Backend, import_id: str, kind: str) -> datetime | None:
    """Return when the import began that has not been undone, or None if there is none."""
    if not backend.is_partitioned:  # Partitions have no undo.
        import_id, _ = await id_after_undos(backend, import_id, kind)
    return await _begun_at(backend, import_id)


async def _begun_at(backend: Backend, import_id: str) -> datetime | None:
    """Return the time of batch 1, or of the no-op 0 that replaces it, or None without either."""
    for number in 1, 0:
        try:
            receipt = await backend.resolve(f"{import_id}:{number}", None)
        except OutcomeUnknown:
            # Only some partitions have applied the batch, so this run must complete it.
            return datetime_of(backend.clock_us())
        if isinstance(receipt, Receipt):
            return receipt.at
    return None


def _question(booked_at: datetime) -> Question:
    text = Message(
        "an identical file was imported on {day}, over seven days ago",
        day=booked_at.date().isoformat(),
    )
    answers = (
        answer(Message("book it again, as a new file"), repeated_file="book"),
        answer(Message("skip the lines that were booked then"), repeated_file="skip"),
    )
    return Question("repeated_file", "", text, answers)
