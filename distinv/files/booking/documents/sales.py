"""Find the sales of a file without order numbers in the ledger.

Such a line has the reference `file ID:LINE`. The ledger cannot be searched for a part of a
reference, so the search follows the file's levels, and then completes the files that it has met.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import partial
from heapq import nsmallest
from itertools import chain

from distinv.api.backend import Backend
from distinv.api.history.latest import entries_at
from distinv.files.booking.counts.moved import own_time_us
from distinv.files.booking.documents.attempts import RETRY_US, id_of_turn
from distinv.files.booking.documents.document import (
    Document,
    Moment,
    added_up,
    contains,
    earliest_us,
    is_month_first,
    moment_of,
    to_minute,
)
from distinv.files.booking.documents.plan import Plan, Shelf, split
from distinv.files.booking.documents.rules import RECENT_US, TELLING_ROWS, Rules
from distinv.files.booking.history.booked_rows import (
    MOVEMENTS,
    BookedRow,
    entries_of,
    rows_in,
    sales_at,
    with_parts,
)
from distinv.files.booking.history.marks import read_mark
from distinv.files.booking.report.rejected_lines import import_completed_by
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.kits import Kits
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import LedgerEntry, datetime_of

_LINE_REFERENCE = re.compile(r"(?P<prefix>.*)file (?P<file>[0-9a-f]+):(?P<line>[0-9]+)")
_PAGE_PREFIX = re.compile("[0-9a-f]{8}/")
"""Matches the prefix with which the live page of release 1.1 booked a file a second time."""
_SAMPLED_LEVELS = 20
_SAMPLED_ENTRIES = 200
"""Without a readable date, only the latest entries of the best-selling levels are searched."""
_PROBED_LEVELS = 3
_PROBED_ENTRIES = 2_000
"""An equal report is looked for among this many entries of a level. That is years of reports."""
_BLOCK_LINES = 50
"""A file's length is not recorded, so it is taken to end where this many lines are not booked."""


def line_reference(prefix: str, file_id: str, line: int) -> str:
    """Return the reference of a line. Its form must never change, or files are booked again."""
    return f"{prefix}file {file_id}:{line}"


def file_of(reference: str) -> str:
    """Return a line's reference without its line number, or "" for the number of an order."""
    return reference.rpartition(":")[0] if _LINE_REFERENCE.fullmatch(reference) else ""


class Sales:
    """The documents of a file of sales without order numbers."""

    def __init__(
        self, backend: Backend, table: Table, rows: Sequence[ImportRow], kits: Kits
    ) -> None:
        """A row's quantity is its change of stock. This reads the file, and so blocks."""
        self._backend = backend
        self._table = table
        self._kits = kits
        self._prefix = table.options.order_prefix
        self._prefixes = {self._prefix}
        """A till may have been booked without a name before it got its `source`."""
        if not table.options.reference_prefix:
            self._prefixes.add("")
        self._now_us = backend.clock_us()
        self._documents = split(self._with_keys(rows))
        self._part_of = import_completed_by(table)
        self._files: dict[str, dict[int, list[BookedRow]]] = {}
        """The booked rows by their file's reference, and by line."""

    def _with_keys(self, rows: Sequence[ImportRow]) -> Iterator[tuple[str, Moment, ImportRow]]:
        month_first = is_month_first({row.day for row in rows}, datetime_of(self._now_us).date())
        for row in rows:
            written = row.day or self._table.dates.spans.day_of(row.line)
            used_us = own_time_us(self._table, row)
            yield "", moment_of(written, used_us, month_first=month_first), row

    @property
    def may_recur(self) -> bool:
        """Whether another day may well give the very same file."""
        documents = self._documents
        return all(not new.day and len(new.totals) < TELLING_ROWS for new in documents)

    def as_new(self) -> Plan:
        """Return the plan that books all rows."""
        plan = Plan(self._table.options.source_name)
        plan.add_new(self._documents)
        return plan

    async def file_id(self, digest: str) -> str:
        """Return the id of the file's last import if this is its retry, or else the next id."""
        lines = {row.line for new in self._documents for _, row in new.rows}
        turn = 0
        while self.may_recur:
            rows = await self._load(f"{self._prefix}file {id_of_turn(digest, turn)}", lines)
            times_us = [row.booked_us for row in rows if row.units]
            if not times_us or self._now_us - min(times_us) < RETRY_US:
                break
            turn += 1
        return id_of_turn(digest, turn)

    async def resume(self, plan: Plan, file_id: str) -> None:
        """Give the file's lines their earlier spans, if a run has begun to book them."""
        file = f"{self._prefix}file {file_id}"
        lines = [[row.line for _, row in new.rows if row.quantity] for new in self._documents]
        first_lines = [of_day[0] for of_day in lines if of_day]
        if await self._load(file, first_lines[:1]):
            plan.resume(self._documents, await self._load(file, first_lines))

    async def plan(self, file_id: str, *, is_whole: bool) -> Plan:
        """Compare the file with the others of its source. Raises AnswerNeeded."""
        backend = self._backend
        sold: Counter[LevelKey] = Counter()
        for new in self._documents:
            for (level, _), row in new.rows:
                sold[level] -= row.quantity
        # A kit may have been an ordinary item when it was sold.
        for location in {location: None for _, location in sold}:
            sold.update({(kit, location): 0 for kit in self._kits})
        since_us = earliest_us(self._documents)
        if since_us is not None:
            self._keep(await sales_at(backend, dict.fromkeys(sold, since_us)))
        if any(earliest_us([new]) is None for new in self._documents):
            await self._search_undated(sold)
        self._forget_other_tills()
        files = await backend.run_blocking(lambda: list(filter(self._may_matter, self._files)))
        origins = {row.mark.document.origin for file in files for row in self._rows_of(file)}
        for origin in sorted({*origins, self._part_of} - {""}):
            files += [f"{prefix}file {origin}" for prefix in sorted(self._prefixes)]
        for file in dict.fromkeys(files):
            await self._complete(file)
        return await backend.run_blocking(partial(self._compare, files, file_id, is_whole))

    async def _search_undated(self, sold: Counter[LevelKey]) -> None:
        """Read the recent sales of the best-selling levels, and older ones only if they matter."""
        backend = self._backend
        levels = [level for level, _ in sold.most_common(_SAMPLED_LEVELS)]
        since_us = self._now_us - RECENT_US
        equal = await self._maybe_equal()
        if equal is None or equal:
            since_us = 0
        self._keep(await sales_at(backend, dict.fromkeys(levels, since_us), _SAMPLED_ENTRIES))
        self._keep(await rows_in(backend, equal or []))

    async def _maybe_equal(self) -> list[LedgerEntry] | None:
        """Return some entries of the reports that may equal the file, or None if any report may.

        An equal report has every level of the file, so a few of them rule out nearly all others.
        The levels with the least sales tend to have the shortest histories.
        """
        new, *others = self._documents
        parts = {sku for kit in self._kits.values() for sku, _ in kit}
        totals = {level: units for (level, _), units in new.totals.items() if level[0] not in parts}
        if others or new.day or not totals:
            return None
        found: dict[str, list[LedgerEntry]] | None = None
        for level in nsmallest(_PROBED_LEVELS, totals, key=lambda level: abs(totals[level])):
            entries = await entries_at(self._backend, {level: 0}, _PROBED_ENTRIES)
            reports = _reports_with(totals[level], entries)
            if found is not None:
                reports = {each: found[each] + reports[each] for each in found if each in reports}
            found = reports
            if not found:
                break
        return list(chain.from_iterable((found or {}).values()))

    def _keep(self, rows: Iterable[BookedRow]) -> None:
        for row in rows:
            match = _LINE_REFERENCE.fullmatch(row.entry.reference or "")
            if match and self._prefixes & {match["prefix"], _PAGE_PREFIX.sub("", match["prefix"])}:
                lines = self._files.setdefault(file_of(match[0]), {})
                known = lines.setdefault(int(match["line"]), [])
                if not any(row.entry == other.entry for other in known):
                    known.append(row)

    def _forget_other_tills(self) -> None:
        """Drop the files without a source that were booked after this till had got its own."""
        booked_us = {
            file: min(row.booked_us for rows in lines.values() for row in rows)
            for file, lines in self._files.items()
            if lines
        }
        named = {file for file in booked_us if self._prefix in file}
        named_us = min((booked_us[file] for file in named), default=self._now_us)
        for file in booked_us.keys() - named:
            if booked_us[file] > named_us:
                del self._files[file]

    def _rows_of(self, file: str) -> list[BookedRow]:
        lines = self._files.get(file, {})
        return with_parts([row for rows in lines.values() for row in rows], self._kits)

    def _may_matter(self, file: str) -> bool:
        """Judge by the rows seen so far whether a file may resemble one of the documents."""
        rows = [row for row in self._rows_of(file) if row.units]
        days = {_moment_of(row).day for row in rows}
        for new in self._documents:
            if new.day in days and (new.day or self._may_be_contained(rows, new)):
                return True
        return False

    def _may_be_contained(self, rows: Sequence[BookedRow], new: Document) -> bool:
        totals = added_up(((row.level, ""), row.units) for row in rows)
        if any(
            row.mark.document.origin or row.mark.document.version == new.version for row in rows
        ):
            return True
        if rows[0].booked_us < self._now_us - RECENT_US:
            return totals.items() <= new.totals.items()
        return contains(new.totals, totals)

    async def _complete(self, file: str) -> None:
        """Read the lines of a file that the search has not met."""
        lines = self._files.setdefault(file, {})
        read_to = 0
        while read_to < (end := max(lines, default=0) + _BLOCK_LINES):
            await self._load(file, set(range(read_to + 1, end + 1)) - lines.keys())
            read_to = end

    async def _load(self, file: str, lines: Collection[int]) -> list[BookedRow]:
        filters = [{"reference": f"{file}:{line}"} for line in sorted(lines)]
        rows = await rows_in(self._backend, await entries_of(self._backend, filters))
        self._keep(rows)
        return rows

    def _id_of(self, file: str, own_id: str) -> str:
        """Return a file's id. An equal file without this source has the same, and gets another."""
        file_id = file.rpartition(" ")[2]
        is_taken = file_id == own_id or self._files.get(f"{self._prefix}file {file_id}")
        return file if is_taken and self._prefix not in file else file_id

    def _compare(self, files: Iterable[str], file_id: str, is_whole: bool) -> Plan:
        documents = self._documents
        locations = {row.location for new in documents for _, row in new.rows}
        booked = [
            (self._id_of(file, file_id), _moment_of(row), row)
            for file in dict.fromkeys(files)
            for row in self._rows_of(file)
            if row.entry.location in locations
        ]
        booked.sort(key=lambda each: (each[2].entry.at, each[2].entry.seq))
        clocks = {clock for new in documents for _, clock in new.slots}
        # A spreadsheet program drops the seconds when it saves a file.
        if not _has_seconds(clocks) or (
            booked and not _has_seconds(at.clock for _, at, _ in booked)
        ):
            booked = [(file, Moment(at.day, to_minute(at.clock)), row) for file, at, row in booked]
            documents = split(
                ("", Moment(new.day, to_minute(clock)), row)
                for new in documents
                for (_, clock), row in new.rows
            )
        shelf = Shelf(file_id)
        for file, moment, row in booked:
            shelf.add(file, "", moment, row)
        times = [f"{new.day} {clock}" for new in documents for _, clock in new.slots if clock]
        rules = Rules(
            options=self._table.options,
            now_us=self._now_us,
            is_sales=True,
            part_of=self._part_of,
            period=(min(times, default=""), max(times, default="")),
        )
        plan = Plan(self._table.options.source_name)
        plan.compare(documents, shelf, rules, is_whole=is_whole)
        return plan


def _reports_with(units: int, entries: Sequence[LedgerEntry]) -> dict[str, list[LedgerEntry]]:
    """Group a level's entries by report, and keep those that may once have had this total."""
    reports: defaultdict[str, list[LedgerEntry]] = defaultdict(list)
    replaced = set()
    sold: Counter[tuple[str, str]] = Counter()
    for entry in entries:
        if match := _LINE_REFERENCE.fullmatch(entry.reference or ""):
            origin = read_mark(entry.note or "").document.origin
            replaced.add(origin)
            reports[origin or match["file"]].append(entry)
            if entry.kind in MOVEMENTS:
                sold[match["prefix"], match["file"]] += entry.delta
    equal = {report for (_, report), total in sold.items() if total == units}
    reversals = [entry for entry in entries if entry.kind == "reverse"]
    return {
        report: [*own, *reversals]
        for report, own in reports.items()
        if reversals or report in replaced or report in equal
    }


def _has_seconds(clocks: Iterable[str]) -> bool:
    return any(clock != to_minute(clock) for clock in clocks)


def _moment_of(row: BookedRow) -> Moment:
    """Return the time of a booked sale. Release 1.1 has only recorded it as it was written."""
    if row.mark.document.version:
        return Moment.of_key(row.mark.document.key)
    used_us = None if row.entry.occurred_at is None else row.moved_us
    month_first = is_month_first([row.mark.day], row.entry.at.date())
    return moment_of(row.mark.day, used_us, month_first=month_first)
