"""The stock of all levels at an earlier seq.

The first ledger line of a level after that seq shows its earlier stock, and a level without such a
line still has it. One pass over the later history therefore finds all levels. If there are few
levels for the length of that history, the server searches for each of them instead.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import TypeAlias

import msgspec

from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand, PastEffect
from distinv.api.history.reading import command_pages, latest_seq
from distinv.api.query_builders import PreparedQuery
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.history import LineEffect
from distinv.inventory.protocol.queries import LevelListQuery, PastLevelListQuery
from distinv.inventory.protocol.queries import Moment as Moment
from distinv.inventory.protocol.query_results import Levels

SEARCH_COST = 1_000
"""The time that a search for one level takes, as a number of lines that a pass reads meanwhile."""
_COMMAND_COST = 12
"""The time that a pass spends on a command besides its lines, in the same unit."""
NO_SKU = "\U0010fffd"
"""A prefix for a listing whose rows are not needed."""


class PastOnHand(msgspec.Struct, frozen=True, gc=False):
    sku: str
    location: str
    on_hand: int
    shortfall: int

    @classmethod
    def before(cls, effect: PastEffect, line: LineEffect) -> PastOnHand:
        """Return a level as it was before one of an effect's lines."""
        shortfall = line.shortfall
        if effect.changes_shortfall:
            shortfall -= line.delta
        return cls(line.sku, line.location, line.on_hand - line.delta, shortfall)

    @property
    def is_empty(self) -> bool:
        return not self.on_hand and not self.shortfall


PutLevels: TypeAlias = Callable[[Iterable[PastOnHand]], None]


async def seq_at(backend: Backend, moment: Moment) -> int:
    """Return the last seq at a moment. Raises InvalidRequest if the history lacks the moment."""
    query = PastLevelListQuery(LevelListQuery(NO_SKU, None, None, None, 1), moment)
    seq: int = await backend.query(PreparedQuery(query, lambda page: page.pins[0].seq))
    return seq


async def earliest_time(backend: Backend, readable_us: int) -> int:
    """Return the time since which the history is complete, or 0 if none is archived or lost.

    No query reports that time, so bisect between 0 and a time that `seq_at` has accepted.
    """
    unreadable_us = -1
    time_us = 0
    while unreadable_us + 1 < readable_us:
        try:
            await seq_at(backend, Moment(time_us, is_time=True))
        except InvalidRequest:
            unreadable_us = time_us
        else:
            readable_us = time_us
        time_us = (unreadable_us + readable_us) // 2
    return readable_us


async def read_stock(backend: Backend, seq: int, put: PutLevels) -> None:
    """Pass the levels at `seq` to `put`. Some may come twice, and empty ones may be missing."""
    last_seq = await latest_seq(backend)
    searches = _SearchCost(backend, seq)
    later = _LaterHistory(backend, seq)
    while later.seq < last_seq:
        # Lines are counted as they come, because only the number of commands is known beforehand.
        remaining_cost = (last_seq - later.seq) * _COMMAND_COST
        if await searches.is_below(later.lines + remaining_cost):
            await _search(backend, seq, put)
            return
        await later.read_page(last_seq)
    listing = _Listing(backend)
    while page := await listing.next_page():
        while later.seq < page.seq:
            await later.read_page(page.seq)
        unchanged = [row for row in page.levels if (row.sku, row.location) not in later.before]
        put(PastOnHand(row.sku, row.location, row.on_hand, row.shortfall) for row in unchanged)
    put(later.before.values())


async def _search(backend: Backend, seq: int, put: PutLevels) -> None:
    async for page in paging.pages(backend, partial(query_builders.list_levels, at=seq)):
        put(PastOnHand(level.sku, level.location, level.on_hand, level.shortfall) for level in page)


class _Listing:
    """The pages of the current levels."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._after: tuple[str, str] | None = None
        self._has_ended = False

    async def next_page(self) -> Levels | None:
        if self._has_ended:
            return None
        query = LevelListQuery("", None, None, self._after, paging.PAGE_ROWS)
        page: Levels = await self._backend.query(PreparedQuery(query, lambda answer: answer))
        self._after = page.next
        self._has_ended = page.next is None
        return page


class _SearchCost:
    """The cost of searching for the levels that have changed, counted only as far as needed."""

    def __init__(self, backend: Backend, seq: int) -> None:
        self._listing = _Listing(backend)
        self._seq = seq
        self._cost = 0

    async def is_below(self, cost: int) -> bool:
        while self._cost < cost:
            page = await self._listing.next_page()
            if page is None:
                return True
            self._cost += SEARCH_COST * sum(row.version > self._seq for row in page.levels)
        return False


class _LaterHistory:
    """A pass over the commands after a seq."""

    def __init__(self, backend: Backend, seq: int) -> None:
        self._backend = backend
        self.seq = seq
        """The seq up to which the commands have been read."""
        self.lines = 0
        self.before: dict[tuple[str, str], PastOnHand] = {}
        """The stock of each level before its first line."""

    async def read_page(self, last_seq: int) -> None:
        async for commands in command_pages(self._backend, self.seq, last_seq):
            if commands:
                self._add(commands)
                self.seq = commands[-1].seq
                return
        self.seq = last_seq  # The remaining commands were rejected.

    def _add(self, commands: list[PastCommand]) -> None:
        for command in commands:
            for effect in command.effects:
                self.lines += len(effect.lines)
                for line in effect.lines:
                    level = line.sku, line.location
                    if level not in self.before:
                        self.before[level] = PastOnHand.before(effect, line)
