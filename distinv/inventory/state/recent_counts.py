"""Find the levels that have been physically counted since a time.

This reads the stored last counts and the open stocktakes, and not the ledger. It therefore finds
counts without a variance and archived ones, but none that were discarded or reversed.
"""

from bisect import bisect_left
from operator import attrgetter

from distinv.errors import InvalidRequest
from distinv.inventory.protocol.outcomes import CountRow
from distinv.inventory.state.tables import Tables
from distinv.wire.versions import Since

_SEARCHES_PER_PAGE = 4_000
"""The binary searches in open stocktakes that take a few milliseconds."""
_SEARCHES_PER_ROW = 20
"""Listing a level and reading its last count cost about as much as this many searches."""


class RecentCounts:
    """The counts of one location at or after a time."""

    def __init__(self, tables: Tables, location: str, since_us: int) -> None:
        if tables.database.state.protocol < Since.ORDERS:
            raise InvalidRequest(
                "`since` needs the times of counts, which are not stored before protocol 3. "
                "The cluster leaves that protocol with its next command."
            )
        self._last_counts = tables.last_counts
        self._location = location
        self._since_us = since_us
        self._open = [row for row in tables.counts.live.values() if row.location == location]

    @property
    def levels_per_page(self) -> int:
        """The number of levels that one query can check without holding up the server."""
        return max(1, _SEARCHES_PER_PAGE // (_SEARCHES_PER_ROW + len(self._open)))

    def __contains__(self, sku: object) -> bool:
        assert isinstance(sku, str)
        last = self._last_counts.get((sku, self._location))
        if last is not None and last.time_us >= self._since_us:
            return True
        return any(self._has_recent_line(stocktake, sku) for stocktake in self._open)

    def _has_recent_line(self, stocktake: CountRow, sku: str) -> bool:
        """Search the sorted lines. Even a superseded one shows that the item was not overlooked."""
        lines = stocktake.lines
        index = bisect_left(lines, sku, key=attrgetter("sku"))
        if index == len(lines) or lines[index].sku != sku:
            return False
        line = lines[index]
        return not line.seq or line.time_us >= self._since_us  # Protocol 2 stored no seq or time.
