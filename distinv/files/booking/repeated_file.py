"""Choose the id of a file that may have been imported before, if the user has given it none.

Within a week, the same file is a retry. Later it may as well be a new delivery, such as a monthly
standing order, so the import asks. A new delivery gets an id that is derived from the file and the
week. A retry thus finds that id again, even if the earlier deliveries have been archived.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from hashlib import sha256
from typing import NamedTuple

from distinv._util.messages import Message
from distinv.api.backend import Backend
from distinv.errors import OutcomeUnknown
from distinv.files.booking.reimport import has_begun, id_after_undos
from distinv.files.questions import answer, asking
from distinv.model import Question, Receipt, datetime_of

_WEEK_US = 7 * 24 * 3_600 * 1_000_000


class ChosenId(NamedTuple):
    import_id: str
    undone: Sequence[str] = ()
    """The ids of the undone imports that this one follows."""
    has_begun: bool = False
    """Whether an earlier run has sent a batch. A rerun must send the same batches."""


async def given_id(backend: Backend, import_id: str, kind: str) -> ChosenId:
    """Return the user's id, or its successor if it has been undone."""
    import_id, undone = await id_after_undos(backend, import_id, kind)
    return ChosenId(import_id, undone, await has_begun(backend, import_id))


async def generated_id(
    backend: Backend, digest: str, kind: str, repeated_file: str | None
) -> ChosenId:
    """Return the id for a file with this hash.

    Raises AnswerNeeded if the file was booked over a week ago, unless `repeated_file` answers that.
    """
    now_us = backend.clock_us()
    this_weeks_id = _id_in_week(digest, now_us)
    last_weeks_id = _id_in_week(digest, now_us - _WEEK_US)
    import_id, undone = await id_after_undos(backend, digest, kind)
    begun_at = await _begun_at(backend, [import_id, this_weeks_id, last_weeks_id])
    if this_weeks_id in begun_at:
        return await given_id(backend, this_weeks_id, kind)
    if last_weeks_id in begun_at:
        import_id, undone = await id_after_undos(backend, last_weeks_id, kind)
        begun_at = await _begun_at(backend, [import_id])
    booked_at = begun_at.get(import_id)
    week_ago = datetime_of(now_us - _WEEK_US)
    if booked_at is None or booked_at > week_ago or repeated_file == "skip":
        return ChosenId(import_id, undone, has_begun=booked_at is not None)
    if repeated_file == "book" or kind == "items":  # A list of items moves no stock.
        return ChosenId(this_weeks_id)
    raise asking(_question(booked_at))


def _id_in_week(digest: str, time_us: int) -> str:
    """Return the id for a repetition in the week of `time_us`. It looks like the file's hash."""
    return sha256(f"{digest} {time_us // _WEEK_US}".encode()).hexdigest()[: len(digest)]


async def _begun_at(backend: Backend, import_ids: Sequence[str]) -> dict[str, datetime]:
    """Return the time of each import's batch 1, or of the no-op 0 that replaces it, if any."""
    ids_by_key = {f"{each}:{number}": each for each in import_ids for number in (0, 1)}
    times = await backend.run_each(_applied_at, ids_by_key)
    return {each: at for each, at in zip(ids_by_key.values(), times, strict=True) if at}


async def _applied_at(backend: Backend, key: str) -> datetime | None:
    try:
        receipt = await backend.resolve(key, None)
    except OutcomeUnknown:
        # Only some partitions have applied the batch, so this run must complete it.
        return datetime_of(backend.clock_us())
    return receipt.at if isinstance(receipt, Receipt) else None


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
