"""Query execution against the state at one seq."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from itertools import islice
from typing import Any, TypeVar

import msgspec

from distinv.config import Limits
from distinv.core.sessions import SessionTable
from distinv.errors import (
    InvalidRequest,
    NotFound,
    StoreDamaged,
    UnknownItem,
    lost_seq,
)
from distinv.inventory.protocol.commands import parse_session_key
from distinv.inventory.protocol.declarations import QUERIES, require_all
from distinv.inventory.protocol.history import replayed_outcome
from distinv.inventory.protocol.outcomes import (
    ItemRow,
    LevelRow,
    ReservationRow,
    State,
    ThresholdRow,
    Trimmed,
    decode_recorded,
    encode_within,
)
from distinv.inventory.protocol.queries import (
    AvailableQuery,
    BarcodeQuery,
    Counts,
    CountsQuery,
    DigestQuery,
    DigestValue,
    Failure,
    History,
    HistoryQuery,
    HistoryRow,
    ItemListQuery,
    ItemQuery,
    Items,
    KeyStatus,
    LedgerPage,
    LedgerQuery,
    LedgerUntilQuery,
    LevelListQuery,
    Levels,
    LevelsQuery,
    Locations,
    LocationsQuery,
    LowStockQuery,
    LowStocks,
    Number,
    PastLevelListQuery,
    PastLevelQuery,
    PastLevels,
    Query,
    QueryResult,
    ReorderPointsQuery,
    Reservations,
    ReservationsQuery,
    Resolved,
    ResolveQuery,
    SurplusQuery,
    UncountedQuery,
    Unknown,
    UnknownNamesQuery,
)
from distinv.inventory.protocol.rejections import error_of
from distinv.inventory.state.cells import COUNT_MAX
from distinv.inventory.state.digest import stock_digest
from distinv.inventory.state.item_rows import SELECT_ITEMS, item_row
from distinv.inventory.state.keys import KeyTable
from distinv.inventory.state.ledger import ledger_page
from distinv.inventory.state.moments import pin_of
from distinv.inventory.state.numbering import Skip, count_back, is_lost
from distinv.inventory.state.past_levels import SELECT_LEVELS, Past
from distinv.inventory.state.tables import Tables

Listed = TypeVar("Listed", ItemRow, LevelRow)


class Reader:
    """Runs queries against the applied state, which `seq` and `time_us` identify."""

    def __init__(
        self, tables: Tables, keys: KeyTable, sessions: SessionTable, limits: Limits
    ) -> None:
        self._tables = tables
        self._keys = keys
        self._sessions = sessions
        self._limits = limits
        self.seq = 0
        self.time_us = 0
        self.cluster = 0
        self.skips: tuple[Skip, ...] = ()

    def run(self, query: Query) -> QueryResult:
        """Run a validated query. Errors such as a missing item are returned as a `Failure`."""
        try:
            return _HANDLERS[type(query)](self, query)
        except (NotFound, InvalidRequest) as error:
            return Failure(self.seq, error.code, str(error))

    def resolve(self, query: ResolveQuery) -> Resolved:
        """Return the status of the command that a key identifies; see `KeyStatus`."""
        parsed = parse_session_key(query.key)
        if parsed is not None:
            return self._resolve_number(*parsed)
        row = self._keys.get(query.key, self.time_us)
        if row is None:
            return Resolved(self.seq, KeyStatus.ABSENT, 0, b"")
        record = self._tables.ledger.record(row.seq)
        if record is None:
            return Resolved(self.seq, KeyStatus.DROPPED, 0, b"")
        outcome = encode_within(replayed_outcome(record), self._limits.session_results_bytes)
        return Resolved(self.seq, KeyStatus.DECIDED, 0, outcome)

    def _resolve_number(self, session: int, number: int) -> Resolved:
        state = self._sessions.get(session)
        if state is None or number < 1:
            return Resolved(self.seq, KeyStatus.UNKNOWN, 0, b"")
        if number > state.last:
            if state.closed:
                return Resolved(self.seq, KeyStatus.NEVER, 0, b"")
            return Resolved(self.seq, KeyStatus.UNDECIDED, session, b"")
        result = self.outcome(session, number)
        if result is None:
            return Resolved(self.seq, KeyStatus.DROPPED, 0, b"")
        return Resolved(self.seq, KeyStatus.DECIDED, 0, result)

    def outcome(self, session: int, number: int) -> bytes | None:
        """Return the encoded outcome of a session's command, or None if it is no longer stored.

        For an accepted command, the session stores only a summary, and the rest is rebuilt from the
        ledger.
        """
        result = self._sessions.result(session, number)
        outcome = None if result is None else decode_recorded(result)
        if not isinstance(outcome, Trimmed) or outcome.code:
            return result
        record = self._tables.ledger.record(outcome.seq)
        if record is None:
            return result
        again = msgspec.structs.replace(replayed_outcome(record), replayed=outcome.replayed)
        return encode_within(again, self._limits.session_results_bytes)

    def levels(self, query: LevelsQuery) -> Levels:
        level = self._tables.level
        return Levels(self.seq, tuple(level(sku, location).row() for sku, location in query.keys))

    def available(self, query: AvailableQuery | SurplusQuery) -> Number:
        tables = self._tables
        keep = query.keep if isinstance(query, SurplusQuery) else 0
        tables.item(query.sku)
        if query.locations is None:
            locations = tables.locations()
        else:
            locations = [tables.location(name) for name in dict.fromkeys(query.locations)]
        total = sum(
            max(0, tables.level(query.sku, location.name).available - keep)
            for location in locations
            if location.sellable
        )
        return Number(self.seq, min(total, COUNT_MAX))

    def item(self, query: ItemQuery) -> Items:
        cell = self._tables.find_item(query.sku)
        if cell is None:
            raise UnknownItem(f"There is no item {query.sku!r}.")
        return Items(self.seq, (cell.row(),))

    def locations(self, query: LocationsQuery) -> Locations:
        return Locations(self.seq, tuple(cell.row() for cell in self._tables.locations()))

    def items(self, query: ItemListQuery) -> Items:
        self._tables.write()
        where, values = _sku_range(query.prefix, query.after)
        rows = self._tables.database.execute(
            f"{SELECT_ITEMS} WHERE {' AND '.join(where)} ORDER BY sku LIMIT ?",
            (*values, query.limit + 1),
        )
        listed, more = _take_page(
            (item_row(row) for row in rows), query.limit, self._limits.page_bytes, _item_bytes
        )
        return Items(self.seq, listed, listed[-1].sku if more else None)

    def barcode(self, query: BarcodeQuery) -> Items:
        self._tables.write()
        found, limits = self._tables.barcodes.find(query.code), self._limits
        return Items(
            self.seq, _take_page(found, limits.page_rows, limits.page_bytes, _item_bytes)[0]
        )

    def level_list(self, query: LevelListQuery) -> Levels:
        """List levels. The page may be short, as at most `Limits.page_scan_rows` are scanned."""
        self._tables.write()
        where, values = _level_range(query)
        keep = ["i.sku IS NOT NULL", "p.name IS NOT NULL"]
        wanted: list[object] = []
        if query.location is not None:
            self._tables.location(query.location)
            keep, wanted = [*keep, "l.location = ?"], [query.location]
        if query.below is not None:
            keep = [*keep, f"{self._tables.available_sql} < ?"]
            wanted = [*wanted, query.below]
        scanned = self._limits.page_scan_rows
        # Without a filter almost every row is listed, so there is no need to scan and sort more
        # than a page.
        if not wanted:
            scanned = min(scanned, query.limit + 1)
        scan = f"FROM levels WHERE {' AND '.join(where)} ORDER BY sku, location"
        rows = self._tables.database.execute(
            "SELECT l.sku, l.location, l.on_hand, l.reserved, l.committed, l.version,"
            f" {'waiting(l.sku, l.location)' if self._tables.backorders.units else 0}"
            f" FROM (SELECT * {scan} LIMIT ?) l"
            " LEFT JOIN items i ON i.sku = l.sku LEFT JOIN locations p ON p.name = l.location"
            f" WHERE {' AND '.join(keep)} ORDER BY l.sku, l.location LIMIT ?",
            (*values, scanned, *wanted, query.limit + 1),
        )
        listed, more = _take_page(
            (LevelRow(*row) for row in rows),
            query.limit,
            self._limits.page_bytes,
            _level_bytes,
        )
        if more:
            return Levels(self.seq, listed, (listed[-1].sku, listed[-1].location))
        end = self._tables.database.execute(
            f"SELECT sku, location {scan} LIMIT 1 OFFSET ?", (*values, scanned - 1)
        ).fetchone()
        return Levels(self.seq, listed, end)

    def past_level(self, query: PastLevelQuery) -> PastLevels:
        return self._past(query).level(query)

    def past_level_list(self, query: PastLevelListQuery) -> PastLevels:
        past = self._past(query)
        where, values = _level_range(query.listing)
        rows = self._tables.database.execute(
            f"{SELECT_LEVELS} WHERE {' AND '.join(where)} ORDER BY sku, location", values
        )
        with closing(rows):
            return past.page(query, rows)

    def _past(self, query: PastLevelQuery | PastLevelListQuery) -> Past:
        self._tables.write()
        pin = pin_of(self._tables, query.at, self.seq, self.skips, query.pins)
        return Past(self._tables, self._limits, self.seq, pin)

    def uncounted(self, query: UncountedQuery) -> Levels:
        """List the levels that a stocktake lacks. The page may be short or empty."""
        (count,) = self.counts(CountsQuery(query.count)).counts
        counted = {line.sku for line in count.lines}
        most = self._limits.page_rows
        page = self.level_list(
            LevelListQuery(query.prefix, count.location, None, query.after, most)
        )
        rows = [row for row in page.levels if row.on_hand and row.sku not in counted]
        if len(rows) <= query.limit:
            return Levels(self.seq, tuple(rows), page.next)
        return Levels(
            self.seq, tuple(rows[: query.limit]), (rows[query.limit - 1].sku, count.location)
        )

    def ledger(self, query: LedgerQuery) -> LedgerPage:
        for read_to in (query.after[0] if query.after else 0, (query.since_seq or 1) - 1):
            if is_lost(self.skips, read_to):
                raise InvalidRequest(lost_seq(read_to))
        self._tables.write()
        return ledger_page(self._tables, query, self.seq, self._limits, self.skips)

    def reservations(self, query: ReservationsQuery) -> Reservations:
        """List reservations. A page scans at most `Limits.page_scan_rows` and may be short."""
        rows = self._tables.reservations.rows
        if query.id is not None:
            row = rows.get(query.id)
            if row is None:
                raise error_of(*rows.missing(query.id))
            return Reservations(self.seq, (row,))
        self._tables.write()
        numbers = None if query.reference is None else self._ids_for_reference(query.reference)
        if numbers is None:
            found = self._scan_reservations(query)
        else:
            found = self._numbered(numbers, query)
        listed: list[ReservationRow] = []
        room_bytes, scanned_max = self._limits.page_bytes, self._limits.page_scan_rows
        for scanned, row in enumerate(found, 1):
            skus = [line[0] for line in (*row.lines, *row.fulfilled)]
            if (
                query.sku in (None, *skus)
                and query.state in (None, row.state)
                and query.reference in (None, row.reference)
                and not rows.horizon.covers(row)
            ):
                listed.append(row)
                room_bytes -= 100 + sum(4 * len(sku) + 20 for sku in skus)
            if len(listed) == query.limit or room_bytes <= 0 or scanned == scanned_max:
                return Reservations(self.seq, tuple(listed), row.id)
        return Reservations(self.seq, tuple(listed))

    def _scan_reservations(self, query: ReservationsQuery) -> Iterator[ReservationRow]:
        order, beyond = ("DESC", "<") if query.newest_first else ("ASC", ">")
        where = f"WHERE id {beyond} ?"
        if query.state is not None and query.state < State.FULFILLED:
            where += f" AND state < {State.FULFILLED:d}"  # This matches a partial index.
        after = query.after if query.after is not None else query.newest_first * NUMBER_MAX
        return self._tables.reservations.rows.read(f"{where} ORDER BY id {order}", after)

    def _ids_for_reference(self, reference: str) -> set[int] | None:
        """Return the ids of reservations that may have this reference, according to the ledger's
        index. Some of them may be archived.

        Return None if there are too many matches. The caller then scans the table instead.
        """
        ledger = self._tables.ledger
        removed_seq, removed_id = ledger.horizon.removed[0], ledger.horizon.last_reservation
        candidates = ledger.seqs_of_reference(reference, removed_seq + 1, self.seq)
        most = self._limits.page_scan_rows // 4  # Each candidate may need a block decompressed.
        seqs = list(islice(candidates, most + 1))
        # The index lacks the reservations that removed commands created. Only those that were still
        # open remain in the table, so `Limits.reservations_max` bounds this scan.
        older = self._tables.database.execute(
            "SELECT id FROM reservations WHERE id <= ? AND instr(body, ?) LIMIT ?",
            (removed_id, msgspec.msgpack.encode(reference), most + 1),
        ).fetchall()
        if len(seqs) + len(older) > most:
            return None
        return {number for (number,) in older} | {
            effect.subject.id
            for record in filter(None, map(ledger.reader.record, seqs))
            for effect in record.effects
            if isinstance(effect.subject, ReservationRow) and effect.subject.id > removed_id
        }

    def _numbered(self, numbers: set[int], query: ReservationsQuery) -> Iterator[ReservationRow]:
        for number in sorted(numbers, reverse=query.newest_first):
            after = query.after
            if after is None or (number < after if query.newest_first else number > after):
                row = next(self._tables.reservations.rows.read("WHERE id = ?", number), None)
                if row is None:
                    raise StoreDamaged(f"the store is damaged: reservation {number} is missing")
                yield row

    def counts(self, query: CountsQuery) -> Counts:
        counts = self._tables.counts
        if query.id is not None:
            row = counts.get(query.id)
            if row is None:
                raise error_of(*counts.missing(query.id))
            return Counts(self.seq, (row,))
        self._tables.write()
        found = counts.read("WHERE id > ? ORDER BY id LIMIT ?", query.after or 0, query.limit + 1)
        rows = tuple(msgspec.structs.replace(row, lines=()) for row in found)
        listed = rows[: query.limit]
        remaining = tuple(row for row in listed if not counts.horizon.covers(row))
        return Counts(self.seq, remaining, listed[-1].id if len(rows) > query.limit else None)

    def low_stock(self, query: LowStockQuery) -> LowStocks:
        self._tables.write()
        where, values = _sku_range(query.prefix, query.after)
        low = "" if isinstance(query, ReorderPointsQuery) else "signals > 0 AND "
        rows = self._tables.database.execute(
            "SELECT sku, reorder_point FROM thresholds"
            f" WHERE {low}{' AND '.join(where)} ORDER BY sku LIMIT ?",
            (*values, query.limit + 1),
        ).fetchall()
        listed = rows[: query.limit]
        return LowStocks(
            self.seq,
            tuple(
                ThresholdRow(sku, point, min(self._tables.sellable(sku), COUNT_MAX))
                for sku, point in listed
            ),
            listed[-1][0] if len(rows) > query.limit else None,
        )

    def history(self, query: HistoryQuery) -> History:
        """Return a page of history. Unlike other queries, this one never triggers a database write.

        `Limits.effects_bytes` guarantees that every row fits into a message.
        """
        ledger = self._tables.ledger
        end = ledger.end(self.seq)
        archived_to = ledger.horizon.seq
        oldest = max(archived_to, count_back(self.skips, self.seq, self._limits.watch_commands))
        after = query.after if query.after is not None else end
        if is_lost(self.skips, after[0]):
            # Protocol 2 clients cannot see `lost`, but they stop when their position is before
            # `oldest`.
            return History(self.seq, self.cluster, max(self.seq, after[0] + 1), end, (), lost=True)
        if archived_to and after < (archived_to, 0):
            # The extra seq stops protocol 2 clients in the middle of the last archived row.
            oldest = max(oldest, archived_to + 1)
            return History(self.seq, self.cluster, oldest, end, (), archived_to=archived_to)
        rows: list[HistoryRow] = []
        room_bytes = self._limits.page_bytes
        if after < end:
            for line in ledger.rows_after(after):
                size = 50 + len(line[4])
                if len(rows) == query.limit or (size > room_bytes and rows):
                    end = rows[-1].seq, rows[-1].number
                    break
                rows.append(HistoryRow(*line))
                room_bytes -= size
        if after > end:
            return History(self.seq, self.cluster, oldest, after, (), ledger.checksum(end))
        checksums = ledger.checksum(after), ledger.checksum(end)
        return History(self.seq, self.cluster, oldest, end, tuple(rows), *checksums)

    def unknown(self, query: UnknownNamesQuery) -> Unknown:
        tables = self._tables
        items = [(sku, tables.find_item(sku)) for sku in query.skus]
        return Unknown(
            self.seq,
            tuple(sku for sku, item in items if item is None),
            tuple(sku for sku, item in items if item is not None and item.discontinued),
            tuple(name for name in query.locations if tables.find_location(name) is None),
        )

    def digest(self, query: DigestQuery) -> DigestValue:
        self._tables.write()
        return DigestValue(self.seq, stock_digest(self._tables.database))


_HANDLERS: dict[type, Callable[[Reader, Any], QueryResult]] = {
    LevelsQuery: Reader.levels,
    ItemQuery: Reader.item,
    ItemListQuery: Reader.items,
    BarcodeQuery: Reader.barcode,
    LocationsQuery: Reader.locations,
    LevelListQuery: Reader.level_list,
    AvailableQuery: Reader.available,
    SurplusQuery: Reader.available,
    UncountedQuery: Reader.uncounted,
    PastLevelQuery: Reader.past_level,
    PastLevelListQuery: Reader.past_level_list,
    LedgerQuery: Reader.ledger,
    LedgerUntilQuery: Reader.ledger,
    ResolveQuery: Reader.resolve,
    DigestQuery: Reader.digest,
    ReservationsQuery: Reader.reservations,
    CountsQuery: Reader.counts,
    LowStockQuery: Reader.low_stock,
    ReorderPointsQuery: Reader.low_stock,
    HistoryQuery: Reader.history,
    UnknownNamesQuery: Reader.unknown,
}
require_all(QUERIES, _HANDLERS, "add a method to Reader and to _HANDLERS in state/reading.py")

NUMBER_MAX = 2**63 - 1


def _take_page(
    rows: Iterable[Listed], limit: int, room_bytes: int, size: Callable[[Any], int]
) -> tuple[tuple[Listed, ...], bool]:
    """Return one page of rows, and whether more rows remain.

    The page ends after `limit` rows, or once its size reaches `room_bytes`. The size limit never
    excludes the first row.
    """
    listed: list[Listed] = []
    for row in rows:
        if len(listed) == limit or (listed and room_bytes <= 0):
            return tuple(listed), True
        listed.append(row)
        room_bytes -= size(row)
    return tuple(listed), False


def _item_bytes(row: ItemRow) -> int:
    values = sum(len(name) + len(str(value)) for name, value in row.attributes.items())
    return 4 * (len(row.sku) + len(row.name) + values + sum(map(len, row.barcodes))) + 50


def _level_bytes(row: LevelRow) -> int:
    return 4 * (len(row.sku) + len(row.location)) + 50


def _sku_range(prefix: str, after: str | None = None) -> tuple[list[str], list[object]]:
    """Return SQL conditions and values for SKUs that start with `prefix` and follow `after`."""
    bounds = {"sku >= ?": prefix, "sku < ?": prefix_end(prefix), "sku > ?": after}
    where = [condition for condition, value in bounds.items() if value is not None]
    return where, [bounds[condition] for condition in where]


def _level_range(query: LevelListQuery) -> tuple[list[str], list[object]]:
    """Return SQL conditions and values for the levels that a listing has yet to scan."""
    where, values = _sku_range(query.prefix)
    if query.after is None:
        return where, values
    return [*where, "(sku, location) > (?, ?)"], [*values, *query.after]


def prefix_end(prefix: str) -> str | None:
    """Return the exclusive upper bound for strings that start with `prefix`, or None if
    unbounded.
    """
    while prefix:
        code = ord(prefix[-1]) + 1
        if code == 0xD800:
            code = 0xE000  # Skip the surrogates, which are not valid text.
        if code <= 0x10FFFF:
            return prefix[:-1] + chr(code)
        prefix = prefix[:-1]
    return None
