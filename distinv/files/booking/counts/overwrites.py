"""Ask when the figures of an earlier stock list were true, once a row's span begins before it.

A list that was loaded without a time has *overwritten* its levels. The servers cannot tell which
late movements it includes, so the answer turns its figures into counts.

The servers keep no list of overwrites, so this reads the history. If too much has been booked, a
sample of levels is read instead, which still finds a stock list. Archived overwrites are not found.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import batched
from math import ceil, inf
from typing import NamedTuple

from distinv._util.messages import Message
from distinv.api import calls
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand
from distinv.api.history.counts import AppliedCounts, LatestCount, latest_counts
from distinv.api.history.latest import entries_at, latest_entries
from distinv.api.history.names import COUNT
from distinv.api.history.reading import LINES_PER_EFFECT, command_pages, reading_cost, seqs_since
from distinv.errors import InvalidRequest, PermissionDenied, Unavailable, VersionMismatch
from distinv.files.booking.history.marks import read_mark
from distinv.files.booking.stock.rights import has_right
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.spans import answered_time_us
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.commands import Metadata, SetOnHand
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import LedgerEntry, Question

FIGURES_TIME = "figures_time"
"""The kind of the question. Its subject is the earlier list, or "" for the file itself."""
ENTERED = "entered"
"""The value of `list_times` for figures that were current when they were entered."""
_BY_HAND = "by-hand"
"""The name of the overwrites that no import has sent."""
_HISTORY_LINES_MIN = 5_000
_HISTORY_LINES_PER_LEVEL = 5
_HOPELESS_FACTOR = 5
"""A history that has this many times too many seqs is not begun. Rejections have seqs too."""
_SAMPLED_LEVELS = 10
_SAMPLED_ENTRIES = 300
_COUNTS_PER_COMMAND = 20
"""The servers search the history for each back-dated count, and limit that work per command."""


class _Overwrite(NamedTuple):
    """An overwrite of a level or, if it `reverses` a seq, a reversal there."""

    level: LevelKey
    seq: int
    time_us: int
    reverses: int | None
    quantity: int
    list_name: str


class EarlierLists:
    """Call `load` before the preview, `ask` after it, and `record` before the first command."""

    def __init__(self, backend: Backend, table: Table) -> None:
        self._backend = backend
        self._table = table
        self._answers = table.options.list_times or {}
        self._figures: dict[LevelKey, int] = {}
        self.counts: dict[LevelKey, LatestCount] = {}
        """The counts that the answers make of the lists."""

    async def load(self, rows: Iterable[ImportRow]) -> None:
        """Find the answered lists, in the partitions that the file's rows belong to."""
        if not self._answers:
            return
        backend = self._backend
        clusters = await backend.run_blocking(lambda: {backend.cluster_of(row.sku) for row in rows})
        found: dict[LevelKey, _Overwrite] = {}
        for cluster in clusters:
            found |= await _all_overwrites(cluster)
        answered = [level for level in found if found[level].list_name in self._answers]
        latest = await latest_counts(backend, answered)
        answered_us = {
            level: self._answered_us(found[level])
            for level in answered
            if not _is_counted(found[level], latest.get(level))
        }
        counts = await self._applied(latest, answered_us)
        for level in answered_us:
            overwrite = found[level]
            count = counts.get(level)
            if _is_counted(overwrite, count):
                continue
            time_us = answered_us[level]
            if count:  # The list has replaced that count.
                time_us = max(time_us, count.time_us + 1)
            # A count at the overwrite's own time would replace it. The servers would then compute
            # the level anew, and drop movements and corrections that were booked on top of it.
            time_us = min(time_us, overwrite.time_us - 1)
            self._figures[level] = overwrite.quantity
            self.counts[level] = LatestCount(*level, time_us, overwrite.seq + 1, 0)

    async def _applied(
        self, latest: Mapping[LevelKey, LatestCount], since_us: Mapping[LevelKey, int]
    ) -> dict[LevelKey, LatestCount]:
        return await AppliedCounts(self._backend, happened=True).behind_open_lines(latest, since_us)

    def _answered_us(self, overwrite: _Overwrite) -> int:
        text = self._answers[overwrite.list_name]
        if text == ENTERED:
            return overwrite.time_us
        time_us = answered_time_us(text)
        if time_us > overwrite.time_us:
            raise InvalidRequest(
                Message(
                    "the stock list was loaded at {time}, so its figures cannot be of a later time",
                    time=self._table.dates.spans.shown(overwrite.time_us),
                )
            )
        return time_us

    async def ask(
        self, starts_us: Mapping[LevelKey, int], counts: Mapping[LevelKey, LatestCount]
    ) -> None:
        """Raise AnswerNeeded if an overwrite follows the start of its level's earliest span."""
        since_us = dict(starts_us)
        for level, count in counts.items():
            if level in since_us and count.applied_seq:
                since_us[level] = max(since_us[level], count.time_us)
        if not since_us:
            return
        found = await _later_overwrites(self._backend, since_us)
        later_us = {level: overwrite.time_us for level, overwrite in found.items()}
        applied = await self._applied(counts, later_us)
        lists: dict[str, _Overwrite] = {}
        for level, overwrite in found.items():
            if not _is_counted(overwrite, applied.get(level)):
                lists.setdefault(overwrite.list_name, overwrite)
        if lists:
            raise asking(*map(self._question, lists.values()))

    def _question(self, overwrite: _Overwrite) -> Question:
        time = self._table.dates.spans.shown(overwrite.time_us)
        text = Message(
            "the stock of {sku!r} was overwritten at {time} with a figure that has no time, and "
            "may already include goods in this file",
            sku=overwrite.level[0],
            time=time,
        )
        label = Message("take the figures as true when they were entered, at {time}", time=time)
        entered = answer(label, list_times={overwrite.list_name: ENTERED})
        return Question(FIGURES_TIME, overwrite.list_name, text, (entered,))

    def check_earlier_row(self, level: LevelKey, moved_us: int) -> None:
        """Raise PermissionDenied if a row precedes a count that this client cannot record."""
        count = self.counts.get(level)
        if count and moved_us < count.time_us and not self._may_count(level):
            raise PermissionDenied(
                Message(
                    "nothing was booked, because a stock list already includes some of these "
                    "goods. To record that, import the file once with the right 'count'"
                )
            )

    def _may_count(self, level: LevelKey) -> bool:
        _, location = level
        return has_right(self._backend.claims, "count", [location])

    async def record(self) -> None:
        """Book the counts. They move no stock, because the overwrites have followed them.

        Later rows are right without a count, so a credential that cannot record it goes on.
        """
        levels = list(filter(self._may_count, self.counts))
        for part in batched(levels, _COUNTS_PER_COMMAND):
            operations = []
            for sku, location in part:
                about = Metadata(COUNT, occurred=self.counts[sku, location].time_us)
                quantity = self._figures[sku, location]
                operations.append(SetOnHand(sku, quantity, location, force=True, about=about))
            await self._backend.send(calls.together(operations, None), None)


def _is_counted(overwrite: _Overwrite, count: LatestCount | None) -> bool:
    """Return whether a count was entered afterwards, as one is by an answer, or is as recent."""
    if count is None or not count.applied_seq:
        return False
    return count.applied_seq > overwrite.seq or count.time_us >= overwrite.time_us


def is_overwrite(kind: str, reason: str) -> bool:
    return kind == "set_on_hand" and reason != COUNT


async def overwrite_times(
    backend: Backend, since_us: Mapping[LevelKey, int]
) -> dict[LevelKey, int]:
    """Return the time of each level's latest overwrite, if that follows the level's own time."""
    found = await _later_overwrites(backend, since_us)
    return {level: overwrite.time_us for level, overwrite in found.items()}


async def _all_overwrites(cluster: Backend) -> dict[LevelKey, _Overwrite]:
    found = await _in_history(cluster, 0, inf)
    if found is None:
        found = list(_in_ledger(await latest_entries(cluster, 0)))
    return _in_force(found)


async def _later_overwrites(
    backend: Backend, since_us: Mapping[LevelKey, int]
) -> dict[LevelKey, _Overwrite]:
    """Search at a cost that follows the size of the file, and not that of the history."""
    budget = _HISTORY_LINES_MIN + _HISTORY_LINES_PER_LEVEL * len(since_us)
    found = await _in_history(backend, min(since_us.values()), budget)
    if found is None:
        levels = list(since_us)
        sampled = levels[:: ceil(len(levels) / _SAMPLED_LEVELS)]
        sample = {level: since_us[level] for level in sampled}
        found = list(_in_ledger(await entries_at(backend, sample, _SAMPLED_ENTRIES)))
    latest = _in_force(found).values()
    return {each.level: each for each in latest if each.time_us > since_us.get(each.level, inf)}


async def _in_history(backend: Backend, since_us: int, budget: float) -> list[_Overwrite] | None:
    """Return the overwrites, newest first, or None if the commands are too many or unreadable."""
    if backend.is_partitioned:  # Partitions share a ledger, but no history.
        return None
    found: list[_Overwrite] = []
    with suppress(Unavailable, VersionMismatch):
        after_seq, last_seq = await seqs_since(backend, since_us)
        if (last_seq - after_seq) * LINES_PER_EFFECT > _HOPELESS_FACTOR * budget:
            return None
        async for commands in command_pages(backend, after_seq, last_seq):
            found += _in_commands(commands)
            budget -= sum(map(reading_cost, commands))
            if budget < 0 and commands and commands[-1].seq < last_seq:
                return None
        return found[::-1]
    return None


def _in_commands(commands: Iterable[PastCommand]) -> Iterator[_Overwrite]:
    for command in commands:
        for effect in command.effects:
            if not effect.reverses and not is_overwrite(effect.kind_name, effect.reason):
                continue
            name = read_mark(effect.about.note).import_id or _BY_HAND
            time_us = min(effect.about.occurred_at_us or command.time_us, command.time_us)
            for line in effect.lines:
                level = line.sku, line.location
                quantity = line.on_hand - line.shortfall
                yield _Overwrite(level, command.seq, time_us, effect.reverses, quantity, name)


def _in_ledger(entries: Iterable[LedgerEntry]) -> Iterator[_Overwrite]:
    for entry in entries:
        if entry.reverses or is_overwrite(entry.kind, entry.reason):
            time_us = time_us_of(min(entry.occurred_at or entry.at, entry.at))
            name = read_mark(entry.note or "").import_id or _BY_HAND
            level = entry.sku, entry.location
            yield _Overwrite(level, entry.seq, time_us, entry.reverses, entry.on_hand_after, name)


def _in_force(newest_first: Iterable[_Overwrite]) -> dict[LevelKey, _Overwrite]:
    """Return each level's latest overwrite that has not been reversed."""
    reversed_seqs: set[tuple[LevelKey, int]] = set()
    found: dict[LevelKey, _Overwrite] = {}
    for overwrite in newest_first:
        if (overwrite.level, overwrite.seq) in reversed_seqs:
            continue
        if overwrite.reverses:
            reversed_seqs.add((overwrite.level, overwrite.reverses))
        else:
            found.setdefault(overwrite.level, overwrite)
    return found
