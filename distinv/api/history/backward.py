"""Read a growing history a page at a time, newest pages first."""

from typing import NamedTuple

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand, commands_in
from distinv.api.paging import PAGE_ROWS

_AFTER_EXPIRIES = 1 << 62
"""The number in a position that follows a command and all expiries after it."""


class _Unread(NamedTuple):
    after_seq: int
    last_seq: int


class BackwardReader:
    """Remembers which commands remain to be read. Near a restore, it may return some twice."""

    def __init__(self) -> None:
        self.last_seq = 0
        self._unread: list[_Unread] = []
        """Oldest first."""

    @property
    def unread_to(self) -> int:
        """The newest unread seq, or 0 if all has been read."""
        return self._unread[-1].last_seq if self._unread else 0

    def extend_to(self, last_seq: int) -> None:
        self._unread.append(_Unread(self.last_seq, last_seq))
        self.last_seq = last_seq

    def skip_up_to(self, seq: int) -> None:
        self._unread = [
            _Unread(max(part.after_seq, seq), part.last_seq)
            for part in self._unread
            if part.last_seq > seq
        ]

    async def read_page(self, backend: Backend) -> list[PastCommand]:
        """Read some of the newest unread commands. If they are large, the last ones are left."""
        after_seq, last_seq = self._unread[-1]
        start = max(after_seq, last_seq - PAGE_ROWS)
        query = query_builders.history((start, _AFTER_EXPIRIES), last_seq - start)
        page = await backend.query(query)
        if page.archived_to:
            self.skip_up_to(page.archived_to)
            return []
        if page.lost:
            await self._skip_lost(backend)
            return []
        read_to, _ = page.end
        rest = [_Unread(after_seq, start), _Unread(max(start, read_to), last_seq)]
        self._unread[-1:] = [part for part in rest if part.after_seq < part.last_seq]
        return commands_in(page, last_seq)

    async def _skip_lost(self, backend: Backend) -> None:
        """Go on before the seqs that a restore has skipped, near the backup's last movement."""
        after_seq, last_seq = self._unread[-1]
        query = query_builders.ledger(until=last_seq, limit=1, newest_first=True)
        entries = await backend.query(query)
        moved_seq = entries.items[0].seq if entries.items else entries.archived_to
        self._unread[-1] = _Unread(min(after_seq, moved_seq), moved_seq + PAGE_ROWS)
