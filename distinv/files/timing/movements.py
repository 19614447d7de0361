"""Find movements in a file that a later physical count already contains.

A date may be that of an order whose goods moved only after the count. The count's variance tells
the cases apart: a count that saw a movement which was not booked yet has disagreed with the books.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.errors import InvalidRequest
from distinv.files.checking.preview import Key, key_of
from distinv.files.reading.import_rows import ImportRow
from distinv.files.timing.lines import Doubt, LineTimes
from distinv.inventory.protocol.history import COUNT
from distinv.inventory.protocol.queries import LatestCountRow
from distinv.inventory.protocol.rules import LIMITS

_VARIANCES_MAX = 20
"""The number of counts whose variance is looked up, since each needs a query."""


class MovementCheck:
    """Compares the rows of a file with the latest counts of their levels."""

    def __init__(self, backend: Backend, rows: Callable[[], Iterable[ImportRow]]) -> None:
        """`rows` yields the rows to be booked, each with its signed change of the stock."""
        self._backend = backend
        self._rows = rows
        self._counts: dict[Key, LatestCountRow] = {}

    async def prepare(self) -> bool:
        """Look up the counts, and return whether there are any. Raises VersionMismatch."""
        keys = await self._backend.run_blocking(lambda: sorted(set(map(key_of, self._rows()))))
        for start in range(0, len(keys), LIMITS.page_rows):
            query = query_builders.latest_counts(keys[start : start + LIMITS.page_rows])
            for count in (await self._backend.query(query)).rows:
                self._counts[count.sku, count.location] = count
        return bool(self._counts)

    async def doubt(self, times: LineTimes, now_us: int) -> Doubt | None:
        """Return a row that may precede its level's count, and a serious one if there is any."""
        if times.earliest_us >= max(count.time_us for count in self._counts.values()):
            return None
        early_rows = await self._backend.run_blocking(partial(self._early_rows, times))
        for row in early_rows[:_VARIANCES_MAX]:
            if await self._seems_counted(row, times):
                return Doubt(row, is_serious=True)
        return Doubt(early_rows[0], is_serious=False) if early_rows else None

    def _early_rows(self, times: LineTimes) -> list[ImportRow]:
        """Return each level's earliest row if it may precede the count, oldest first."""
        rows: dict[Key, ImportRow] = {}
        starts_us: dict[Key, int] = {}
        for row in self._rows():
            key = key_of(row)
            count = self._counts.get(key)
            period = times.of(row.line)
            if count is None or period is None:
                continue
            if period.start_us < starts_us.get(key, count.time_us):
                rows[key] = row
                starts_us[key] = period.start_us
        return sorted(rows.values(), key=lambda row: starts_us[key_of(row)])

    async def _seems_counted(self, row: ImportRow, times: LineTimes) -> bool:
        """Return whether the variance of the level's count suggests that it saw this movement."""
        count = self._counts[key_of(row)]
        period = times.of(row.line)
        assert period is not None
        variance = await self._variance_of(count)
        if period.end_us <= count.time_us:
            return variance != 0
        # The count fell on the row's day, so its variance must be able to explain the whole row.
        return variance is not None and variance * row.quantity >= row.quantity**2

    async def _variance_of(self, count: LatestCountRow) -> int | None:
        """Return the change that a count made or will make, or None if it is archived or lost."""
        if count.variance is not None:
            return count.variance
        seq = count.applied_seq
        query = query_builders.ledger(sku=count.sku, location=count.location, since=seq, until=seq)
        try:
            entries = await self._backend.query(query)
        except InvalidRequest:
            return None
        deltas = [
            entry.delta for entry in entries if entry.kind == "apply_count" or entry.reason == COUNT
        ]
        return sum(deltas) if deltas else None
