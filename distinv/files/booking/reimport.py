"""Import a file again after an undo, which may have taken back only a part of it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby

from msgspec.structs import replace

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.errors import OutcomeUnknown
from distinv.files.booking.import_history import ImportHistory, undo_reference, undone_key
from distinv.files.booking.tally import Tally
from distinv.files.checking.preview import Key, key_of
from distinv.files.questions import answer, asking
from distinv.files.reading.import_rows import ImportRow
from distinv.model import Question


async def id_after_undos(backend: Backend, import_id: str, kind: str) -> tuple[str, list[str]]:
    """Return the first of `ID`, `ID~2`, `ID~3` and so on that is not undone, and those before it.

    The keys of an undone import still exist, so its batches would be replayed and not applied.
    """
    ids = [import_id]
    while await _was_undone(backend, ids[-1], successor := f"{import_id}~{len(ids) + 1}", kind):
        ids.append(successor)
    return ids.pop(), ids


async def _was_undone(backend: Backend, import_id: str, successor: str, kind: str) -> bool:
    if kind == "items":
        return await was_used(backend, undone_key(import_id))
    page = await backend.query(query_builders.ledger(reference=undo_reference(import_id), limit=1))
    if page or not page.archived_to:
        return bool(page)
    # The undo may have been archived while the import that followed it can still be rerun.
    return await has_begun(backend, successor)


async def has_begun(backend: Backend, import_id: str) -> bool:
    return await was_used(backend, f"{import_id}:0") or await was_used(backend, f"{import_id}:1")


async def was_used(backend: Backend, key: str) -> bool:
    try:
        return await backend.resolve(key, None) is not None
    except OutcomeUnknown:
        # The command was applied in only some partitions, or its result has expired.
        return True


async def still_booked(
    backend: Backend, undone: Sequence[str], after_undo: str | None
) -> dict[Key, int]:
    """Return the changes by the undone imports that the next import must not repeat.

    Raises AnswerNeeded if there are any, unless the user has said how to treat them.
    """
    left: Counter[Key] = Counter()
    for history in map(ImportHistory, () if after_undo == "all" else undone):
        await history.catch_up(backend)
        left.subtract(history.run.owed())
    changes = {key: change for key, change in left.items() if change}
    if changes and after_undo is None:
        sku, location = min(changes)
        text = (
            "this file was imported before, and the undo did not take back all of it: "
            f"{changes[sku, location]:+} of {sku!r} at {location!r} is still booked"
        )
        if len(changes) > 1:
            text += f" ({len(changes)} levels in all)"
        answers = (
            answer("book only what is not booked any more", after_undo="rest"),
            answer("book the whole file again", after_undo="all"),
        )
        raise asking(Question("after_undo", "", text, answers))
    return changes


def without_booked(
    rows: Iterable[ImportRow], booked: Mapping[Key, int], tally: Tally
) -> Iterator[ImportRow]:
    """Subtract the booked changes from the rows, and ignore the lines that have nothing left."""
    left = Counter(booked)
    for line, group in groupby(rows, lambda row: row.line):
        kept = []
        for row in group:
            if (change := left[key_of(row)]) * row.quantity > 0:
                share = min(change, row.quantity, key=abs)
                left[key_of(row)] -= share
                if not (row := replace(row, quantity=row.quantity - share)).quantity:
                    continue
            kept.append(row)
        if not kept:
            tally.ignore(line, "that the undo has left booked")
        yield from kept
