"""Refuses the reports by event date that a client before protocol 8 would get wrong.

Clients of releases up to 0.7 need this module.

That client treats an open shortfall as a part of the level's last count or overwrite, or else of
its stock at the end of the archive. A short sale today would thus change a past month. It also
applies the five-minute rule to exact times, and so may subtract a sale that a count contains.
No translation avoids that, because the client's watches read the same entries and times.

The client computes the report itself, so the server recognizes it by its queries:

1. It asks for the latest seq, the seq at the period's end, if there is one, and that at its start.
   Without a start, it asks for seq 0.
2. By event date and with a start, it asks for the time 0, to learn whether anything is archived.
3. It reads the history. By booking date, it stops at the period's end.
4. It asks for the latest seq again, and then lists all levels.

After a failover or a restart, a server has missed the first steps. It then knows neither the period
nor the kind of date, so it refuses the last step if any choice of them could be wrong.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Collection, Iterable

from attrs import Factory, define
from msgspec.structs import replace

from distinv.entry import NO_BALLOT, Ballot, NodeId
from distinv.errors import StoreDamaged, VersionMismatch
from distinv.inventory.compat.without_shortfalls import may_be_new
from distinv.inventory.ledger.ledger_table import HistoryPosition
from distinv.inventory.protocol.history import Effect, Kind, decode_effects
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import CountRow
from distinv.inventory.protocol.queries import (
    Failure,
    History,
    HistoryQuery,
    HistoryRow,
    LevelListQuery,
    Moment,
    PastLevelListQuery,
    PastLevels,
    Query,
    QueryResult,
)
from distinv.inventory.protocol.rules import GRACE_US, LIMITS
from distinv.inventory.state.tables import Tables

_REFUSAL = (
    "this client could put movements that were booked with `happened` into the wrong period; "
    "report by booking date, or use distinv 0.8 or later"
)
_INTERRUPTED = "the server changed or restarted during the report; run it again"
_LATEST_SEQ = HistoryQuery(None, 1)
_NO_LEVELS = LevelListQuery("\U0010fffd", None, None, None, 1)
_ALL_LEVELS = LevelListQuery("", None, None, None, LIMITS.page_rows)
_FIRST_TIME = Moment(0, is_time=True)
_FIRST_SEQ = Moment(0, is_time=False)
_CLIENTS_MAX = 100
_BOUNDS_MAX = 16
_COST_MAX = 50_000
"""The number of ledger lines after which the search gives up, because it blocks the server."""
_STEP_COST = 100
_OVERWRITE_KINDS = bytes([Kind.SET_ON_HAND, Kind.RECORD_COUNT, Kind.APPLY_COUNT])
_may_overwrite = re.compile(b"[" + re.escape(_OVERWRITE_KINDS) + b"]\x94").search
"""Finds such a kind and the start of its metadata, without decoding the row."""


@define
class _Report:
    """The part of a report that a client's queries have shown so far."""

    bounds: deque[int] = Factory(lambda: deque(maxlen=_BOUNDS_MAX))
    """The last seqs before the start and the end of the period."""
    positions: deque[HistoryPosition] = Factory(lambda: deque(maxlen=_BOUNDS_MAX))
    """Where the report's pages start. A read from elsewhere belongs to another call."""
    by_event_after: HistoryPosition | None = None
    """Only a report by event date reads beyond this position. None if nothing would show that."""
    may_be_wrong: bool = False
    """Whether the report must be refused if it is by event date."""
    overwritten_us: dict[LevelKey, int] = Factory(dict)
    """When each level's latest count or overwrite so far was entered."""

    def follow(self, row: HistoryRow, *, starts_at_archive: bool) -> None:
        if not _may_overwrite(row.body) and not may_be_new(row.body):
            return
        try:
            effects = decode_effects(row.seq, row.body)
        except StoreDamaged:
            return  # The client reports the damage.
        for level in _overwritten_levels(effects) | _recorded_levels(effects):
            self.overwritten_us[level] = row.time_us
        for effect in effects:
            exact_us = effect.about.occurred if effect.is_exact else None
            for line in effect.lines:
                overwritten_us = self.overwritten_us.get((line.sku, line.location))
                if overwritten_us is None:
                    continue
                # The client also misdates a shortfall that a count has ended since the archive.
                # `_may_misdate` cannot find that one, because it is no longer open.
                if starts_at_archive and (line.shortfall or effect.kind == Kind.SHORTFALL):
                    self.may_be_wrong = True
                # A sale at 9:59 is entered at 10:01, after a count at 10:00 that contains it. The
                # client would take it for too recent to be late, and subtract it from the count.
                if type(exact_us) is int and row.time_us - GRACE_US < exact_us < overwritten_us:
                    self.may_be_wrong = True


@define
class _Arrival:
    """Recognizes a report that a client began before it came to this server."""

    may_be_in_report: bool
    has_new_rows: bool = False
    last_query: Query | None = None

    def must_refuse(self, tables: Tables, query: Query, result: QueryResult | None) -> bool:
        if type(query) is PastLevelListQuery and query.listing == _NO_LEVELS:
            self.may_be_in_report = False  # The pages were a watch's, and an export begins now.
        if not self.may_be_in_report:
            return False
        # A report ends with the latest seq and then all levels (step 4). Any other query after the
        # latest seq shows that the client is not finishing a report that it began elsewhere.
        if self.last_query == _LATEST_SEQ:
            self.may_be_in_report = False
            return query == _ALL_LEVELS and (self.has_new_rows or _may_misdate(tables, ()))
        if isinstance(result, History):
            self.has_new_rows |= any(may_be_new(row.body) for row in result.rows)
        self.last_query = query
        return False


class OlderReports:
    """The reports that older clients are reading from this server."""

    def __init__(self) -> None:
        self._reports: dict[NodeId, _Report] = {}
        self._arrivals: dict[NodeId, _Arrival] = {}
        self._ballot = NO_BALLOT

    def note_ballot(self, ballot: Ballot) -> None:
        """Treat all clients as new after an election, because they may have been elsewhere."""
        if ballot != self._ballot:
            self._ballot = ballot
            self._arrivals.clear()

    def checked(
        self, tables: Tables, client: NodeId, query: Query, result: QueryResult | None
    ) -> QueryResult | None:
        """Return the result to send instead. A result of None is deferred, and stays so."""
        if type(query) is HistoryQuery and client not in self._arrivals:
            self._on_first_history(client, query)
        arrival = self._arrivals.get(client)
        if arrival is not None and arrival.must_refuse(tables, query, result):
            return Failure(tables.database.state.seq, VersionMismatch.code, _INTERRUPTED)
        # These branches are step 4, steps 1 and 2, and step 3. The client learns the seq at a
        # moment from a listing that matches no level.
        if query == _ALL_LEVELS:
            self._reports.pop(client, None)
        elif type(query) is PastLevelListQuery and query.listing == _NO_LEVELS:
            assert result is not None
            return self._on_moment(tables, client, query.at, result)
        elif type(query) is HistoryQuery and isinstance(result, History):
            return self._on_history(tables, client, query, result)
        return result

    def _on_first_history(self, client: NodeId, query: HistoryQuery) -> None:
        # A client that begins with a page may be in step 3. One that asks for the latest seq is
        # taken to be at step 1, so this server sees all of its report.
        if query.after is not None and query.limit > 1:
            self._arrivals[client] = _Arrival(may_be_in_report=True)
        elif query == _LATEST_SEQ:
            self._arrivals[client] = _Arrival(may_be_in_report=False)
        if len(self._arrivals) > _CLIENTS_MAX:
            del self._arrivals[next(iter(self._arrivals))]

    def _on_moment(
        self, tables: Tables, client: NodeId, moment: Moment, result: QueryResult
    ) -> QueryResult:
        report = self._reports.setdefault(client, _Report())
        if len(self._reports) > _CLIENTS_MAX:
            del self._reports[next(iter(self._reports))]
        # Step 2 shows that the report is by event date, so it can be refused at once.
        if moment == _FIRST_TIME:
            if _may_misdate(tables, report.bounds):
                return self._refuse(client, result)
            report.by_event_after = 0, 0
            report.positions.append((0, 0))
        elif isinstance(result, PastLevels):
            seq = result.pins[0].seq
            if moment != _FIRST_SEQ:
                report.bounds.append(seq)
            elif report.bounds:
                # A report with an end but no start has no step 2. It shows that it is by event date
                # only when it reads beyond its end.
                report.by_event_after = report.bounds[-1], 0
                report.may_be_wrong |= _may_misdate(tables, [report.bounds[-1]])
            if report.by_event_after is not None:
                report.positions.append((seq, 0))
        return result

    def _on_history(
        self, tables: Tables, client: NodeId, query: HistoryQuery, page: History
    ) -> QueryResult:
        report = self._reports.get(client)
        if report is None or query.after is None or query.after not in report.positions:
            return page
        if query.limit == 1:  # Any report looks up single commands.
            return page
        for row in page.rows:
            report.follow(row, starts_at_archive=_lacks_oldest_history(tables))
        end = report.by_event_after
        assert end is not None
        if report.may_be_wrong and page.end > end:
            if query.after >= end:
                return self._refuse(client, page)
            # End the page with the period. A report by booking date stops there, whereas one by
            # event date asks for the next page, and is refused above.
            rows = tuple(row for row in page.rows if (row.seq, row.number) <= end)
            page = replace(page, rows=rows, end=end, end_checksum=tables.ledger.checksum(end))
        report.positions.append(page.end)
        return page

    def _refuse(self, client: NodeId, result: QueryResult) -> Failure:
        del self._reports[client]
        return Failure(result.seq, VersionMismatch.code, _REFUSAL)


def _lacks_oldest_history(tables: Tables) -> bool:
    return bool(tables.ledger.horizon.seq or tables.database.state.salvage.seq)


def _may_misdate(tables: Tables, bounds: Collection[int]) -> bool:
    """Return whether the client may date an open shortfall on the wrong side of a bound.

    There are no bounds if the client has asked another server for them.
    """
    if not tables.shortfalls.units:
        return False
    if _lacks_oldest_history(tables):
        return True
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
            for level in _overwritten_levels(record.effects) & tables.shortfalls.units.keys():
                changed_seq = tables.level(*level).version
                # The client dates the shortfall at the overwrite, say at seq 10. If the level last
                # changed at seq 30, the shortfall may really lie after a bound at seq 20.
                if not bounds or any(record.seq <= bound < changed_seq for bound in bounds):
                    return True
            cost += sum(len(effect.lines) for effect in record.effects)
    return False


def _recorded_levels(effects: Iterable[Effect]) -> set[LevelKey]:
    return {
        (line.sku, effect.subject.location)
        for effect in effects
        if effect.kind == Kind.RECORD_COUNT and isinstance(effect.subject, CountRow)
        for line in effect.subject.lines
    }


def _overwritten_levels(effects: Iterable[Effect]) -> set[LevelKey]:
    return {
        (line.sku, line.location)
        for effect in effects
        if effect.kind in (Kind.SET_ON_HAND, Kind.APPLY_COUNT)
        for line in effect.lines
    }
