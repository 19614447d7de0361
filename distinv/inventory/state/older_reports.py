"""Detects the report by event date whose periods a client before protocol 8 would get wrong.

That client treats an open shortfall as a part of the level's last count or overwrite, or else of
its stock at the end of the archive. A short sale today would thus change a past month.
No translation avoids that, because the client's watches read the same rows.
"""

from __future__ import annotations

from collections.abc import Container

from distinv.inventory.protocol.history import Kind, Record
from distinv.inventory.protocol.queries import LevelListQuery, Moment, PastLevelListQuery, Query
from distinv.inventory.state.cells import LevelKey
from distinv.inventory.state.tables import Tables

REFUSAL = (
    "some goods are sold, but not in the books, and this client could put them into the wrong "
    "period; report by booking date, or use distinv 0.8 or later"
)
_START_OF_REPORT = PastLevelListQuery(
    LevelListQuery("\U0010fffd", None, None, None, 1), Moment(0, is_time=True)
)
"""The query with which such a report of a period asks whether the history is complete."""
_COST_MAX = 50_000
"""The number of ledger lines after which the search gives up, because it blocks the server."""
_STEP_COST = 100


def may_misdate_shortfall(tables: Tables, query: Query) -> bool:
    """Return whether a query starts a report that may put a shortfall into an earlier period."""
    if not tables.shortfalls.units or query != _START_OF_REPORT:
        return False
    if tables.ledger.horizon.seq or tables.database.state.salvage.seq:
        return True
    return _may_have_overwrite(tables)


def _may_have_overwrite(tables: Tables) -> bool:
    """Return False only if no short level has ever been counted or set."""
    tables.write()
    cost = 0
    for location in sorted(tables.shortfalls.locations):
        for seq in tables.ledger.landmark_candidates(location, 1):
            cost += _STEP_COST
            if cost > _COST_MAX:
                return True
            record = None if seq is None else tables.ledger.record(seq)
            if record is None:
                continue
            if _overwrites_any(record, tables.shortfalls.units):
                return True
            cost += sum(len(effect.lines) for effect in record.effects)
    return False


def _overwrites_any(record: Record, levels: Container[LevelKey]) -> bool:
    return any(
        (line.sku, line.location) in levels
        for effect in record.effects
        if effect.kind in (Kind.SET_ON_HAND, Kind.APPLY_COUNT)
        for line in effect.lines
    )
