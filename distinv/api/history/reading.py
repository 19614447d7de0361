"""Read commands from the history of one cluster or store. Each partition has its own."""

from functools import partial

from distinv._util.messages import Message
from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand, commands_in
from distinv.errors import InvalidRequest, Unavailable
from distinv.model import datetime_of

LINES_PER_EFFECT = 10
"""Reading an effect costs about as much as reading this many of its lines."""


def history_changed() -> Unavailable:
    """Return the error for commands that were archived, or lost in a restore, during a read."""
    return Unavailable(
        Message("the history was archived or restored meanwhile; run the import or export again")
    )


async def latest_seq(backend: Backend) -> int:
    """Return the seq of the latest command, whether it was accepted or rejected."""
    return (await backend.query(query_builders.history(None, 1))).seq


async def archived_to(backend: Backend) -> int:
    """Return the seq of the last archived command, or 0 if nothing has been archived."""
    return (await backend.query(query_builders.history((0, 0), 1))).archived_to


async def is_known_whole(backend: Backend) -> bool:
    """Return whether no command is archived or lost. A very long history cannot show that."""
    return (await backend.query(query_builders.history(None, 1))).oldest == 0


async def is_archived(backend: Backend, time_us: int) -> bool:
    """Return whether the archive reaches up to a time."""
    since = datetime_of(max(0, time_us))
    query = query_builders.ledger(since=since, limit=1, newest_first=True, read="linearizable")
    try:
        await backend.query(query)
    except InvalidRequest:  # The ledger refuses a start in archived history.
        return True
    return False


async def read_command(backend: Backend, seq: int, containing: str = "") -> PastCommand | None:
    """Return the command at `seq`, or None if it was rejected, archived or lost.

    For `containing`, see `commands_in`.
    """
    commands = commands_in(await backend.query(query_builders.command_at(seq)), seq, containing)
    return commands[0] if commands else None


async def commands_after(backend: Backend, seq: int, limit: int) -> list[PastCommand]:
    """Return up to `limit` commands with a single query, or none if `seq` is archived or lost."""
    page = await backend.query(query_builders.history((seq, 0), limit))
    return commands_in(page, page.seq)


def command_pages(
    backend: Backend, after_seq: int, last_seq: int, containing: str = "", rows: int | None = None
) -> paging.AsyncStream[list[PastCommand]]:
    """Yield the commands after `after_seq` up to `last_seq`, in order, in pages of 0 to `rows`.

    For `containing`, see `commands_in`. Raises Unavailable if any of the commands are gone.
    """
    limit = min(rows or paging.PAGE_ROWS, last_seq - after_seq)
    position = after_seq, 0

    async def more() -> list[list[PastCommand]] | None:
        nonlocal position
        if position >= (last_seq, 0):
            return None
        page = await backend.query(query_builders.history(position, limit))
        if page.archived_to or page.lost or page.seq < last_seq:
            raise history_changed()
        position = page.end
        return [commands_in(page, last_seq, containing)]

    return paging.AsyncStream(more)


async def commands_since(backend: Backend, time_us: int) -> paging.AsyncStream[list[PastCommand]]:
    """Return the pages of commands from a time, or else from the end of the archive."""
    return command_pages(backend, *await seqs_since(backend, time_us))


async def seqs_since(backend: Backend, time_us: int) -> tuple[int, int]:
    """Return the last seq before a time, or else the end of the archive, and the latest seq."""
    listing = partial(query_builders.ledger, since=datetime_of(max(0, time_us)), limit=1)
    try:
        first = await backend.query(listing())
        while not first.items and first.next is not None:  # Many commands have moved no stock.
            first = await backend.query(listing(after=first.next))
    except InvalidRequest:  # The ledger refuses a start in archived history.
        return await archived_to(backend), await latest_seq(backend)
    after_seq = first.items[0].seq - 1 if first.items else first.as_of
    return after_seq, first.as_of


def reading_cost(command: PastCommand) -> int:
    """Return the effort of reading a command, in lines."""
    return sum(LINES_PER_EFFECT + len(effect.lines) for effect in command.effects)
