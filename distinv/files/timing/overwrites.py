"""Find the levels that a plain `set_on_hand` has overwritten since a time.

The servers keep no list of overwrites, so this reads the history. The cost must follow the
file, and not the history. If too much has been booked, a sample of levels is read instead, which
still finds a stock list. Archived overwrites are not found.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from math import ceil
from typing import NamedTuple

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand
from distinv.api.history.names import COUNT
from distinv.api.history.reading import commands_since, reading_cost
from distinv.api.many_lists import page_rows_for
from distinv.api.query_builders import PreparedQuery
from distinv.errors import Unavailable, VersionMismatch
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import Cursor, LedgerEntry, Page

_FIRST_PAGE_ROWS = 100
"""Usually, little has been booked since the file's times."""
_LEDGER_PAGES = 3
_HISTORY_LINES_MIN = 50_000
_HISTORY_LINES_PER_LEVEL = 20
_SAMPLED_LEVELS = 20


class _Mark(NamedTuple):
    """An overwrite of a level or, if it `reverses` a seq, a reversal there."""

    level: LevelKey
    seq: int
    time_us: int
    reverses: int | None


class OverwriteSearch:
    """One search. Call `run`, and then read `found_us` and `is_complete`."""

    def __init__(self, backend: Backend, since_us: Mapping[LevelKey, int]) -> None:
        """`since_us` has at least one level, each with the time after which to search."""
        self._backend = backend
        self._since_us = since_us
        self._reversed: set[tuple[LevelKey, int]] = set()
        self.found_us: dict[LevelKey, int] = {}
        """The time of each level's latest overwrite that is still in force."""
        self.is_complete = True

    async def run(self) -> None:
        earliest_us = min(self._since_us.values())
        if self._backend.is_partitioned:  # Partitions share a ledger, but no history.
            has_read_all = await self._read_ledger(
                self._backend, earliest_us, _LEDGER_PAGES, paging.PAGE_ROWS
            )
        else:
            has_read_all = await self._read_history(earliest_us)
        if not has_read_all:
            await self._read_sample()

    async def _read_history(self, since_us: int) -> bool:
        """Read the commands since a time, which is far cheaper than reading their entries.

        Return False if they are too many, or if some are lost or unreadable.
        """
        budget = _HISTORY_LINES_MIN + _HISTORY_LINES_PER_LEVEL * len(self._since_us)
        marks: list[_Mark] = []
        has_read_all = False
        with suppress(Unavailable, VersionMismatch):
            async for commands in await commands_since(self._backend, since_us):
                marks += _marks_of(commands)
                budget -= sum(map(reading_cost, commands))
                if budget < 0:
                    break
            has_read_all = budget >= 0
        for mark in reversed(marks):
            self._add(mark)
        return has_read_all

    async def _read_sample(self) -> None:
        levels = list(self._since_us)
        sample = levels[:: ceil(len(levels) / _SAMPLED_LEVELS)]
        self.is_complete = len(sample) == len(levels)
        page_rows = page_rows_for(len(sample))
        later_rows = max(1, _SAMPLED_LEVELS // len(sample) - 1) * paging.PAGE_ROWS
        pages = 1 + ceil(later_rows / page_rows)

        async def read(backend: Backend, level: LevelKey) -> bool:
            return await self._read_ledger(backend, self._since_us[level], pages, page_rows, level)

        self.is_complete &= all(await self._backend.run_each(read, sample))

    async def _read_ledger(
        self,
        backend: Backend,
        since_us: int,
        pages: int,
        page_rows: int,
        only: LevelKey | None = None,
    ) -> bool:
        """Read the entries back to a time. Return False if these pages are too few."""
        sku, location = only or (None, None)
        # `since` would be rejected if that time is archived.
        listing = partial(query_builders.ledger, sku=sku, location=location, newest_first=True)

        def query_after(after: Cursor | None) -> PreparedQuery[Page[LedgerEntry]]:
            return listing(after=after, limit=page_rows if cursor else _FIRST_PAGE_ROWS)

        cursor: Cursor | None = None
        for _ in range(pages):
            page = await backend.query_page(query_after, cursor)
            for entry in page:
                if entry.reverses or _is_overwrite(entry.kind, entry.reason):
                    time_us = time_us_of(min(entry.occurred_at or entry.at, entry.at))
                    level = entry.sku, entry.location
                    self._add(_Mark(level, entry.seq, time_us, entry.reverses))
            cursor = page.next
            if cursor is None or (page.items and time_us_of(page.items[-1].at) <= since_us):
                return True
        return False

    def _add(self, mark: _Mark) -> None:
        """Take the next older mark into account. Adding a mark again is harmless."""
        level = mark.level
        if level not in self._since_us or (level, mark.seq) in self._reversed:
            return
        if mark.reverses:
            self._reversed.add((level, mark.reverses))
        elif mark.time_us > self.found_us.get(level, self._since_us[level]):
            self.found_us[level] = mark.time_us


def _is_overwrite(kind: str, reason: str) -> bool:
    return kind == "set_on_hand" and reason != COUNT


def _marks_of(commands: Iterable[PastCommand]) -> Iterator[_Mark]:
    for command in commands:
        for effect in command.effects:
            if effect.reverses or _is_overwrite(effect.kind_name, effect.reason):
                time_us = min(effect.about.occurred_at_us or command.time_us, command.time_us)
                for line in effect.lines:
                    yield _Mark((line.sku, line.location), command.seq, time_us, effect.reverses)
