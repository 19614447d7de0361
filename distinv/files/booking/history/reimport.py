"""Import a file again after an undo, which may have taken back only a part of it."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import NamedTuple

from msgspec.structs import replace

from distinv._util.messages import Message, text_of
from distinv.api import calls, query_builders
from distinv.api.backend import Backend
from distinv.errors import NotFound, OutcomeUnknown, PermissionDenied, Rejected
from distinv.files.booking.history.import_history import ImportHistory
from distinv.files.booking.history.marks import undo_reference, undone_key
from distinv.files.booking.history.senders import Senders
from distinv.files.booking.report.tally import Tally
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.import_rows import ImportRow, key_of
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import Question

_LEFT_BOOKED = Message("that the undo has left booked")


async def id_after_undos(backend: Backend, import_id: str, kind: str) -> tuple[str, list[str]]:
    """Return the first of `ID`, `ID~2`, `ID~3` and so on that is not undone, and those before it.

    The keys of an undone import still exist, so its batches would be replayed and not applied.
    """
    if backend.is_partitioned:  # Partitions have no undo.
        return import_id, []
    undone: list[str] = []
    candidate = import_id
    while True:
        successor = f"{import_id}~{len(undone) + 2}"
        if not await _was_undone(backend, candidate, successor, kind):
            return candidate, undone
        undone.append(candidate)
        candidate = successor


async def _was_undone(backend: Backend, import_id: str, successor: str, kind: str) -> bool:
    """Return whether an import was undone. `successor` is the id that would follow the undo."""
    if kind == "items":  # Such an undo moves no stock, so it has only a key and no ledger entry.
        return await was_used(backend, undone_key(import_id))
    page = await backend.query(query_builders.ledger(reference=undo_reference(import_id), limit=1))
    # Every undo of stock leaves an entry with this reference, so only an archive could hide one.
    if not page and not page.archived_to:
        return False
    if page and await Senders(backend).has_undo(import_id):
        return True
    # The undo may have been archived, or a release up to 0.4 took a booking by hand for one. Any
    # import that followed must keep its id, so that a rerun finds its keys.
    return await has_begun(backend, successor)


async def has_begun(backend: Backend, import_id: str) -> bool:
    """Return whether a run has sent batch 1, or the no-op 0 that replaces a skipped batch 1.

    If so, this run is a rerun, and must send the same batches so that none is booked twice.
    """
    return any(await backend.run_each(was_used, [f"{import_id}:0", f"{import_id}:1"]))


async def was_used(backend: Backend, key: str) -> bool:
    """Return whether a command with this idempotency key has been applied, at least in part."""
    try:
        return await backend.resolve(key, None) is not None
    except OutcomeUnknown:
        # The command was applied in only some partitions, or its result has expired.
        return True


async def successor_of(backend: Backend, import_id: str) -> str:
    """Return the booked import that has replaced this one, directly or through others, or ""."""
    run = (await ImportHistory.read(backend, import_id)).run
    if standing := run.standing(run.replaced_by):
        return standing[-1]
    return await successor_of(backend, run.replaced_by[-1]) if run.replaced_by else ""


class StillBooked(NamedTuple):
    """The part of undone imports that their undos did not take off the stock."""

    changes: Mapping[LevelKey, int] = {}
    corrections: Sequence[int] = ()
    """Seqs of the commands that took some of these changes off the books, after a count."""


async def still_booked(
    backend: Backend, undone: Sequence[str], after_undo: str | None
) -> StillBooked:
    """Return the changes by the undone imports that the next import must not repeat.

    Raises AnswerNeeded if there are any, unless `after_undo` says how to treat them.
    """
    if after_undo == "all":  # The user wants the whole file booked again.
        return StillBooked()
    corrections = []
    left: Counter[LevelKey] = Counter()
    for import_id in undone:
        history = await ImportHistory.read(backend, import_id)
        left.subtract(history.run.owed())  # The undo owes the opposite of what is still booked.
        for seq, absorbed in history.run.absorbed.items():
            left.subtract(absorbed)
            corrections.append(seq)
    changes = {level: change for level, change in left.items() if change}
    if changes and after_undo is None:
        raise asking(_after_undo_question(changes, is_counted=bool(corrections)))
    return StillBooked(changes, corrections)


async def rebook(backend: Backend, booked: StillBooked) -> list[str]:
    """Put counted changes back into the books, before their count. Return notes on failures.

    Importing their rows instead would add them to a stock that already contains them.
    """
    notes: list[str] = []
    for seq in booked.corrections:
        try:
            await backend.send(calls.reverse(seq, reason="correction"), None)
        except (NotFound, PermissionDenied, Rejected) as error:
            note = Message(
                "the stock is right, but reports lack some rows until seq {seq} is reversed: "
                "{problem}",
                seq=seq,
                problem=text_of(error),
            )
            notes.append(note)
    return notes


def _after_undo_question(changes: Mapping[LevelKey, int], *, is_counted: bool) -> Question:
    """Ask whether to repeat the changes that an undo has left booked, and show one of them."""
    sku, location = min(changes)
    text = Message(
        "this file was imported before, and the undo did not take back all of it: "
        "{change:+} of {sku!r} at {location!r} is still booked",
        change=changes[sku, location],
        sku=sku,
        location=location,
    )
    if len(changes) > 1:
        text = Message("{example} ({count} levels in all)", example=text, count=len(changes))
    if is_counted:
        text = Message("{problem}, or is part of a later count", problem=text)
    answers = (
        answer(Message("book only what is not booked any more"), after_undo="rest"),
        answer(Message("book the whole file again"), after_undo="all"),
    )
    return Question("after_undo", "", text, answers)


def without_booked(
    rows: Iterable[ImportRow], booked: Mapping[LevelKey, int], tally: Tally
) -> Iterator[ImportRow]:
    """Subtract the booked changes from the rows, and ignore the lines that have nothing left.

    If an undo could take back only 6 of 10 received units, importing the line again must add 6.
    """
    left = Counter(booked)
    for line, line_rows in groupby(rows, lambda row: row.line):
        kept = []
        for row in line_rows:
            level = key_of(row)
            has_same_sign = left[level] * row.quantity > 0
            # A booked +5 can stand for a row of +8, which leaves +3, but not for a row of -2.
            if not has_same_sign:
                kept.append(row)
                continue
            share = min(left[level], row.quantity, key=abs)
            left[level] -= share
            if share != row.quantity:
                kept.append(replace(row, quantity=row.quantity - share))
        if not kept:
            tally.ignore(line, _LEFT_BOOKED)
        yield from kept
