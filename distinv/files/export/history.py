"""Read a range of the raw history for an export."""

from __future__ import annotations

from collections.abc import AsyncIterator

from distinv._util.messages import Message
from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.errors import Unavailable
from distinv.inventory.protocol.queries import HistoryRow


def history_changed() -> Unavailable:
    return Unavailable(
        Message("the history was archived or restored during the export; export again")
    )


def history_rows(backend: Backend, after_seq: int, last_seq: int) -> AsyncIterator[HistoryRow]:
    """Yield the rows of a range. Raises Unavailable if any of them are gone."""
    limit = min(paging.PAGE_ROWS, last_seq - after_seq)
    position = after_seq, 0

    async def more() -> list[HistoryRow] | None:
        nonlocal position
        if position >= (last_seq, 0):
            return None
        history = await backend.query(query_builders.history(position, limit))
        if history.archived_to or history.lost or history.seq < last_seq:
            raise history_changed()
        position = history.end
        return [row for row in history.rows if row.seq <= last_seq]

    return paging.AsyncStream(more)
