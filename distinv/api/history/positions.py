"""Positions in the history, from which a reader can continue later."""

from typing import NamedTuple

from distinv.api import query_builders
from distinv.api.backend import Backend


class HistoryPosition(NamedTuple):
    cluster: int
    seq: int
    end: tuple[int, int]
    checksum: int | None


async def latest_position(backend: Backend) -> HistoryPosition:
    page = await backend.query(query_builders.history(None, 1))
    return HistoryPosition(page.cluster, page.seq, page.end, page.end_checksum)


async def has_position(backend: Backend, position: HistoryPosition) -> bool:
    """Return whether the history still leads through a position. A restore reuses seqs."""
    page = await backend.query(query_builders.history(position.end, 1))
    if page.cluster != position.cluster or page.lost or page.archived_to:
        return False
    return page.seq >= position.seq and page.start_checksum == position.checksum
