"""Finds out whether the servers still have the history that a till knew.

The journal keeps marks of that history: its start, one for each hour, and the till's last step.
Seqs alone would not do, because a copied store reuses them.
"""

from enum import Enum, auto

from msgspec.structs import replace

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.reading import archived_to, read_command
from distinv.errors import Unavailable
from distinv.inventory.protocol.query_results import History
from distinv.till.context import LOGGER, TillContext
from distinv.till.journal import Fork
from distinv.till.records import JournalMark


class _Finding(Enum):
    PRESENT = auto()
    ABSENT = auto()
    ARCHIVED = auto()


async def last_mark(backend: Backend) -> JournalMark:
    page = await backend.query(query_builders.history(None, 1))
    return JournalMark(*page.end, page.end_checksum)


async def has_last_step(context: TillContext) -> bool:
    """Return whether the servers show the till's last position, and so all its progress."""
    return await _look_for(context.backend, context.journal.position.last) is _Finding.PRESENT


async def follow_history(context: TillContext, *, is_first_contact: bool) -> None:
    """Adopt the servers' history, and reopen the receipts that it may have lost."""
    journal = context.journal
    start = await context.backend.query(query_builders.history((0, 0), 1))
    first = await _first_mark(context.backend, start)
    position = journal.position
    now_us = context.clock.stamp().time_us
    fork = None
    known_to = position.last.seq
    if await _has_changed(context, start):
        complete_from = start.oldest - 1 if start.archived_to else start.oldest
        fork = await _find_fork(context, first, complete_from=complete_from)
        inventory = position.inventory + 1 if fork is None else fork.inventory
        known_to = 0 if fork is None else fork.seq
        position = replace(position, inventory=inventory)
        LOGGER.warning("%s: %s", context.name, _explanation(fork))
    if is_first_contact and (position.searched_to is None or known_to < position.searched_to):
        position = replace(position, searched_to=known_to)
    position = replace(
        position,
        last=await last_mark(context.backend),
        cluster=start.cluster,
        began_us=first.time_us,
    )
    await context.on_disk(journal.move_to, position, first, now_us, fork)
    context.backend.set_bookmark(context.name, position.last.seq)


async def _has_changed(context: TillContext, start: History) -> bool:
    """Return whether the history may lack the till's last step."""
    position = context.journal.position
    finding = await _look_for(context.backend, position.last)
    if finding is not _Finding.ARCHIVED:
        return finding is _Finding.ABSENT
    if start.cluster != position.cluster:
        return True
    bookmark = context.backend.bookmark(context.name)
    return bookmark is not None and bookmark < position.last.seq


async def _first_mark(backend: Backend, start: History) -> JournalMark:
    """Return the oldest position that can be checked, with the time of the oldest command."""
    if start.archived_to:
        page = await backend.query(query_builders.history((start.archived_to, 0), 1))
        if page.rows:
            return JournalMark(start.archived_to, 0, page.start_checksum, page.rows[0].time_us)
        raise Unavailable("The history is being archived.")
    if not start.rows:
        raise Unavailable("The inventory is empty. Create its items, or restore its backup.")
    return JournalMark(*start.end, start.end_checksum, start.rows[0].time_us)


async def _find_fork(
    context: TillContext, first: JournalMark, *, complete_from: int
) -> Fork | None:
    """Return where this history leaves a known one, or None if it is a new inventory's."""
    marks = await context.on_disk(context.journal.marks)
    for inventory, mark in marks:
        if await _look_for(context.backend, mark) is _Finding.PRESENT:
            # A salvage can keep the effects of commands whose ledger entries are lost.
            return Fork(inventory, mark.seq, is_traceable=mark.seq >= complete_from)
    current = context.journal.position.inventory
    starts_us = [mark.time_us for inventory, mark in marks if inventory == current and mark.time_us]
    if not complete_from and first.time_us > min(starts_us, default=0):
        return None
    return Fork(current, -1, is_traceable=False)


async def _look_for(backend: Backend, mark: JournalMark) -> _Finding:
    if not mark.seq:
        return _Finding.PRESENT
    page = await backend.query(query_builders.history((mark.seq, mark.number), 1))
    if page.archived_to:
        return _Finding.ARCHIVED
    if page.lost or page.seq < mark.seq:
        return _Finding.ABSENT
    if mark.reference:
        return await _look_for_command(backend, mark)
    return _Finding.PRESENT if page.start_checksum == mark.checksum else _Finding.ABSENT


async def _look_for_command(backend: Backend, mark: JournalMark) -> _Finding:
    command = await read_command(backend, mark.seq)
    if command is None:
        return _Finding.ARCHIVED if await archived_to(backend) >= mark.seq else _Finding.ABSENT
    references = {effect.about.reference for effect in command.effects}
    if command.time_us == mark.time_us and mark.reference in references:
        return _Finding.PRESENT
    return _Finding.ABSENT


def _explanation(fork: Fork | None) -> str:
    if fork is None:
        return (
            "this is a new inventory; its stock is taken to reflect the receipts that were booked "
            "in the old one"
        )
    if fork.is_traceable:
        return "the inventory was restored from a backup; booking the lost receipts again"
    return (
        "the inventory may have been restored, and may reflect receipts that it does not show; "
        "those wait for a person"
    )
