"""Find figures in a count sheet or stock list whose levels have changed since their times.

A date may also be that of the last delivery or the last edit, beside figures that are current. The
figures tell the cases apart: they agree either with the books at their time, or with today's.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from math import ceil

from attrs import define

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.names import is_count
from distinv.errors import NotFound
from distinv.files.checking.preview import key_of
from distinv.files.reading.import_rows import ImportRow
from distinv.files.timing.lines import Doubt, LineTimes
from distinv.files.timing.spellings import TimeSpan
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import LedgerEntry, datetime_of

_PAGES_FOR_RECENT = 10
_PAGES_FOR_OLD = 1
"""The ledger pages to read. Old dates are rarely those of a count, and reach back indefinitely."""
_LEVELS_PER_PAGE = 500
"""Importing this many levels costs a few times as much as reading a page of the ledger."""
_LIMITS_FOR_RECENT = (1, 20, 250, 250, 250, 250)
_LIMITS_FOR_OLD = (1, 20)
"""The sizes of the pages for one level. Often, its newest entry is the only one needed."""
_SINGLE_LEVELS = 20
"""Up to this many levels, one query for each is cheaper than reading the whole ledger."""


@define
class _Level:
    """A level in the file, and its history since the file's time, read from newest to oldest."""

    row: ImportRow
    period: TimeSpan
    figure: int = 0
    on_hand: int | None = None
    """The present stock, or None until an entry has been read."""
    shortfall: int = 0
    """The present shortfall. It is looked up only if there is a `shortfall_entry`."""
    shortfall_entry: LedgerEntry | None = None
    """The last entry of that kind that was read before the `overwrite`."""
    moved_after: int = 0
    moved_during: int = 0
    """The net movement within the period, such as on the day of a date without a time."""
    overwrite: LedgerEntry | None = None
    """A later count or `set_on_hand`, before which no entry matters."""

    def add(self, entry: LedgerEntry) -> None:
        """Take the level's next older ledger entry into account.

        Subtracting the collected movements from the present stock gives the books at the file's
        time.
        """
        if self.on_hand is None:
            self.on_hand = entry.on_hand_after
        happened_us = time_us_of(min(entry.occurred_at or entry.at, entry.at))
        if self.overwrite is not None or happened_us <= self.period.start_us:
            return
        if entry.kind == "shortfall":  # This would cancel the sale or delivery beside it.
            self.shortfall_entry = entry
        elif entry.kind in ("set_on_hand", "apply_count"):
            self.overwrite = entry
        elif self._is_after(happened_us):
            self.moved_after += entry.delta
        else:
            self.moved_during += entry.delta

    def _is_after(self, time_us: int) -> bool:
        """Return whether a time is certainly later, even if the file states only a day."""
        return time_us >= self.period.end_us

    @property
    def is_recounted(self) -> bool:
        """Whether a later count has found another figure, which this older one would overwrite."""
        entry = self.overwrite
        if entry is None or self._left_by(entry) == self.figure or self.fits_now:
            return False
        return is_count(entry) and self._is_after(time_us_of(entry.occurred_at or entry.at))

    def _left_by(self, overwrite: LedgerEntry) -> int:
        """Return the stock after an overwrite, once that has cleared any shortfall."""
        if self.shortfall_entry is not None and self.shortfall_entry.seq == overwrite.seq:
            return self.shortfall_entry.on_hand_after
        return overwrite.on_hand_after

    @property
    def fits_now(self) -> bool:
        """Whether the figure equals the present books, which suggests that it is current."""
        if self.on_hand is None:
            return False
        return self.figure == max(0, self.on_hand - self.shortfall)

    @property
    def fits_then(self) -> bool:
        """Whether the figure equals the books at the start or end of its period, and not now.

        A figure of 20 beside 08:00, with 5 sold at noon and 15 left, was probably counted at 08:00.
        """
        if self.on_hand is None or self.fits_now:
            return False
        if self.overwrite is not None:
            return False  # The books before it were not read.
        if not self.figure:
            return False  # Every level began at 0, so a sold-out item fits any old date.
        return self.on_hand - self.shortfall - self.figure in (
            self.moved_after,
            self.moved_after + self.moved_during,
        )

    @property
    def is_affected(self) -> bool:
        """Whether booking the figure as of now and at its time could give different stock."""
        return bool(self.moved_after or self.moved_during or self.is_recounted)

    @property
    def may_hide_change(self) -> bool:
        """Whether only older entries could explain the figure, as behind a sale and its return."""
        return not self.is_affected and not self.fits_now and self.overwrite is None


class SheetCheck:
    """Compares the figures of a file with the ledger."""

    def __init__(
        self, backend: Backend, rows: Callable[[], Iterable[ImportRow]], *, is_brief: bool = False
    ) -> None:
        """`rows` yields the rows to be booked. A brief check reads as little as for old dates."""
        self._is_brief = is_brief
        self._backend = backend
        self._rows = rows
        self.is_incomplete = False
        """Whether too much has been booked since a recent time to check every level."""

    async def doubt(self, times: LineTimes, end_us: int) -> Doubt | None:
        """Return a row whose level has changed since its time. `end_us` is the ledger's end."""
        if times.earliest_us >= end_us:
            return None
        levels = await self._backend.run_blocking(partial(self._levels, times, end_us))
        is_recent = times.are_recent(end_us)
        reads_far = is_recent and not self._is_brief
        limits = _LIMITS_FOR_RECENT if reads_far else _LIMITS_FOR_OLD
        if len(levels) <= _SINGLE_LEVELS:
            if not await self._read_levels(list(levels.values()), limits):
                self.is_incomplete |= is_recent
        elif not await self._read(levels, _PAGES_FOR_RECENT if reads_far else _PAGES_FOR_OLD):
            self.is_incomplete |= is_recent
            await self._read_sample(list(levels.values()), limits, is_recent=is_recent)
        await self._read_shortfalls(levels)
        return _judge([level for level in levels.values() if level.is_affected], is_recent)

    async def _read_shortfalls(self, levels: dict[LevelKey, _Level]) -> None:
        """Look up the shortfalls that have changed, because ledger entries show only the change."""
        keys = [key for key, level in levels.items() if level.shortfall_entry is not None]
        for start in range(0, len(keys), LIMITS.lines_per_command):
            known = await self._known(keys[start : start + LIMITS.lines_per_command])
            if not known:
                continue
            with suppress(NotFound):  # The file may name a deleted location.
                for row in await self._backend.query(query_builders.level_rows(known)):
                    levels[row.sku, row.location].shortfall = row.shortfall

    def _levels(self, times: LineTimes, end_us: int) -> dict[LevelKey, _Level]:
        """Return the levels whose time precedes the ledger's end, with their shelves added up.

        Nothing has been booked after a later time, so the other levels need no check.
        """
        levels: dict[LevelKey, _Level] = {}
        for row in self._rows():
            key = key_of(row)
            period = times.of(row.line)
            if period is not None and period.start_us < end_us:
                level = levels.setdefault(key, _Level(row, period))
                level.period = min(level.period, period)
            if key in levels:
                levels[key].figure += row.quantity
        return levels

    async def _read_sample(
        self, levels: list[_Level], limits: Iterable[int], *, is_recent: bool
    ) -> None:
        """Read some of the levels that have not shown a change, while they can change the vote."""
        lead = _lead_of_current(levels)
        unread = [level for level in levels if level.may_hide_change]
        if is_recent and not self._is_brief and abs(lead) <= _SINGLE_LEVELS:
            unread = await self._last_changed_first(unread)
        sample = unread[:_SINGLE_LEVELS]
        while sample:
            # The vote cannot be decided by fewer levels than this.
            needed = (len(sample) - abs(lead)) // 2 + 1 if is_recent else len(sample)
            if needed <= 0:
                return
            # Any entries that were read before add up to 0, so reading them again is harmless.
            await self._read_levels(sample[:needed], limits)
            lead += _lead_of_current(sample[:needed])
            sample = sample[needed:]

    async def _last_changed_first(self, levels: list[_Level]) -> list[_Level]:
        """Sort levels so that a sample finds even a single one that has changed since its time."""
        if len(levels) <= _SINGLE_LEVELS:
            return levels
        keys = [key_of(level.row) for level in levels[: LIMITS.lines_per_command]]
        versions: dict[LevelKey, int] = {}
        with suppress(NotFound):  # The file may name a new location.
            query = query_builders.level_rows(await self._known(keys))
            for row in await self._backend.query(query):
                versions[row.sku, row.location] = row.version
        return sorted(levels, key=lambda level: versions.get(key_of(level.row), 0), reverse=True)

    async def _known(self, keys: list[LevelKey]) -> list[LevelKey]:
        """Leave out the new and the mistyped items, which would make a query for levels fail."""
        answer = await self._backend.query(query_builders.unknown([sku for sku, _ in keys]))
        unknown = set(answer.skus)
        return [(sku, location) for sku, location in keys if sku not in unknown]

    async def _read_levels(self, levels: list[_Level], limits: Iterable[int]) -> bool:
        return all(await self._backend.run_each(partial(self._read_level, limits=limits), levels))

    @staticmethod
    async def _read_level(backend: Backend, level: _Level, limits: Iterable[int]) -> bool:
        """Read one level's entries back to its time. Return False if these pages are too few."""
        start = datetime_of(level.period.start_us)
        sku, location = key_of(level.row)
        build = partial(query_builders.ledger, sku=sku, location=location, newest_first=True)
        cursor = None
        for limit in limits:
            page = await backend.query(build(after=cursor, limit=limit))
            for entry in page:
                level.add(entry)
                if level.overwrite is not None or entry.at <= start:
                    return True
            cursor = page.next
            if cursor is None:
                return True
        return False

    async def _read(self, levels: dict[LevelKey, _Level], pages_max: int) -> bool:
        """Read the ledger back to the earliest time. Return False if that takes too many pages.

        The cost must follow the sheet, and not the day's sales. So `pages_max` is used up only for
        a long sheet, or if older entries could still show that the figures are outdated.
        """
        pages_due = ceil(len(levels) / _LEVELS_PER_PAGE)
        earliest = datetime_of(min(level.period.start_us for level in levels.values()))
        # `since` would be rejected if that time is archived.
        pages = paging.pages(self._backend, partial(query_builders.ledger, newest_first=True))
        for pages_read in range(1, pages_max + 1):
            page = await anext(pages)
            for entry in page:
                if level := levels.get((entry.sku, entry.location)):
                    level.add(entry)
            if all(level.overwrite for level in levels.values()):
                return True
            if page.next is None or any(entry.at <= earliest for entry in page):
                return True
            if pages_read >= pages_due and not _is_vote_open(levels.values()):
                break
        return False


def _is_vote_open(levels: Iterable[_Level]) -> bool:
    """Return whether the levels that fit neither time so far could overturn the other votes.

    A level fits its earlier books only once all its later movements have been read.
    """
    affected = [level for level in levels if level.is_affected]
    undecided = [level for level in affected if not level.fits_now and not level.fits_then]
    return 0 < _lead_of_current(affected) <= len(undecided)


def _lead_of_current(levels: Iterable[_Level]) -> int:
    """Count how many more levels vote for current figures than for old ones, to stop early."""
    affected = [level for level in levels if level.is_affected]
    return sum(level.fits_now for level in affected) - sum(level.fits_then for level in affected)


def _judge(affected: list[_Level], is_recent: bool) -> Doubt | None:
    """Return the doubt about the levels that have changed since their times, if there is one.

    Only figures that seem outdated justify stopping the import. Other changes get a warning.
    """
    outdated = _outdated_level(affected, is_recent)
    if outdated is not None:
        return Doubt(outdated.row, is_serious=True)
    for level in affected:
        # An earlier count can equal the present books too: it found 2 missing, and 2 were sold.
        if not level.fits_now or (is_recent and level.moved_after):
            return Doubt(level.row, is_serious=False)
    return None


def _outdated_level(affected: list[_Level], is_recent: bool) -> _Level | None:
    """Return an example if the figures seem to date from their times. Each level has one vote.

    One level proves little, because a lost unit can make a current figure equal the earlier books.
    """
    old = [level for level in affected if level.fits_then]
    current = [level for level in affected if level.fits_now]
    if not is_recent:  # Old dates are rarely those of a count, so they need an absolute majority.
        return old[0] if 2 * len(old) > len(affected) else None
    if len(old) > len(current):
        return old[0]
    if len(old) < len(current):
        return None
    for level in affected:  # The vote is tied, but the times are as fresh as those of a count.
        has_moved = level.moved_after and level.overwrite is None
        if level.is_recounted or (has_moved and not level.fits_now):
            return level
    return None
