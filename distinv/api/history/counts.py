"""The times and variances of physical counts, which the public results omit."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.names import COUNT
from distinv.api.query_builders import PreparedQuery
from distinv.errors import InvalidRequest, VersionMismatch
from distinv.inventory.protocol.outcomes import CountLineRow
from distinv.inventory.protocol.queries import CountsQuery
from distinv.inventory.protocol.rules import LIMITS


class LatestCount(NamedTuple):
    """The latest physical count of a level."""

    sku: str
    location: str
    time_us: int
    applied_seq: int
    """The command that applied the count, or 0 for a line of an open stocktake."""
    known_variance: int | None

    async def variance(self, backend: Backend) -> int | None:
        """Return the change that the count made or will make, or None if it is archived or lost."""
        if self.known_variance is not None:
            return self.known_variance
        seq = self.applied_seq
        query = query_builders.ledger(sku=self.sku, location=self.location, since=seq, until=seq)
        try:
            entries = await backend.query(query)
        except InvalidRequest:
            return None
        deltas = [
            entry.delta for entry in entries if entry.kind == "apply_count" or entry.reason == COUNT
        ]
        return sum(deltas) if deltas else None


async def latest_counts(
    backend: Backend, levels: Sequence[tuple[str, str]]
) -> dict[tuple[str, str], LatestCount] | None:
    """Return the count of each level that has one, or None if the server is too old to tell."""
    counts = {}
    for start in range(0, len(levels), LIMITS.page_rows):
        try:
            query = query_builders.latest_counts(levels[start : start + LIMITS.page_rows])
            answer = await backend.query(query)
        except (VersionMismatch, InvalidRequest):
            # Servers before release 0.5 lack the query. Releases 0.3 and 0.4 call it invalid.
            return None
        for row in answer.rows:
            count = LatestCount(row.sku, row.location, row.time_us, row.applied_seq, row.variance)
            counts[row.sku, row.location] = count
    return counts


async def dated_lines(backend: Backend, stocktake: int) -> list[CountLineRow]:
    """Return a stocktake's lines with their seqs and times. Those of protocol 2 are left out."""
    query: PreparedQuery[tuple[CountLineRow, ...]]
    query = PreparedQuery(CountsQuery(stocktake), lambda answer: answer.counts[0].lines)
    return [line for line in await backend.query(query) if line.seq]
