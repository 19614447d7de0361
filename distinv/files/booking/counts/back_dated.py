"""Ask "Did the count include these goods?" if a new count lies inside the span of a booked row.

Such a row was booked at the end of its span, so the servers would add it to the count. If it moved
before the count, two adjustments that cancel out carry its units to the other side. An undo must
cancel them; see `history.rebookings`.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial
from hashlib import sha256
from typing import NamedTuple

from attrs import frozen

from distinv._util.messages import REBOOKED_ROW, Message
from distinv.api import calls
from distinv.api.arguments import all_happened
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand
from distinv.api.history.counts import LatestCount, dated_lines, latest_counts
from distinv.api.history.latest import entries_at, latest_entries
from distinv.api.history.reading import read_command
from distinv.errors import InvalidRequest
from distinv.files.booking.counts.moved import RECOUNTED_SKUS_SHOWN, listed, sides
from distinv.files.booking.history.booked_rows import BookedRow, entries_of, rows_in
from distinv.files.booking.history.marks import batch_of, read_mark
from distinv.files.booking.history.rebookings import Rebooking, reference_of, span_name
from distinv.files.booking.report.reporting import can_report
from distinv.files.booking.stock.for_sale_lists import stated_times
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.spans import (
    BELIEVED_US,
    PARTLY,
    Spans,
    answered_span,
    written_answer,
)
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.rules import GRACE_US
from distinv.model import Answer, LedgerEntry, Question

COUNT_INCLUDED = "count_included"
"""The kind of the question."""
_FEW_LEVELS = 20


@frozen
class CountQuestion(Question):
    skus: tuple[str, ...] = ()
    """The items to count again if neither answer is true."""


class _Part(NamedTuple):
    """The rows of one booked span at one level."""

    name: str
    level: LevelKey
    moved_us: int
    counted_us: int


class BookedSpans:
    """Call `ask` before the preview, and `rebook` before the first command."""

    def __init__(self, backend: Backend, spans: Spans) -> None:
        self._backend = backend
        self._spans = spans
        self._counted_us: dict[LevelKey, int] = {}
        self._last_part_us: dict[str, int] = {}
        """By SKU, the end of a stocktake's line that was counted in parts."""
        self._included: Counter[_Part] = Counter()
        self._moved_us: dict[tuple[str, LevelKey], int] = {}
        """The time of each span's first included row at a level. One rebooking carries them all."""

    @property
    def included_units(self) -> Counter[LevelKey]:
        """The booked changes that the answers put before the counts."""
        units: Counter[LevelKey] = Counter()
        for part, change in self._included.items():
            units[part.level] += change
        return units

    async def load_parts(self, stocktake: int) -> None:
        """Call this before `ask_about` for the lines of a stocktake."""
        lines = await dated_lines(self._backend, stocktake)
        self._last_part_us = {line.sku: line.parts.last.time_us for line in lines if line.parts}

    def _count_time(self, row: BookedRow) -> int:
        """A span that begins after a line's first part may still contain its last one."""
        first_us = self._counted_us[row.level]
        if (row.mark.document.since_us or 0) <= first_us:
            return first_us
        return self._last_part_us.get(row.entry.sku, first_us)

    async def ask(self, rows: Iterable[ImportRow]) -> None:
        """Like `ask_about`, for the rows of a file."""
        await self.ask_about(await self._backend.run_blocking(partial(stated_times, rows)))

    async def ask_about(self, times_us: Mapping[LevelKey, int]) -> None:
        """Raise AnswerNeeded for each booked span that contains a count, and has no answer."""
        backend = self._backend
        counted_us = dict(times_us)
        for level, count in (await latest_counts(backend, sorted(counted_us))).items():
            if count.applied_seq and count.time_us >= counted_us[level]:
                del counted_us[level]  # This figure changes nothing.
        self._counted_us = counted_us
        if not counted_us:
            return
        entries = await self._later_entries()
        rebooked = {(entry.reference, entry.sku, entry.location) for entry in entries}
        unanswered: defaultdict[str, list[BookedRow]] = defaultdict(list)
        for row in await rows_in(backend, entries):
            since_us = row.mark.document.since_us
            if since_us is None or not row.units:
                continue
            name = span_name(row.mark)
            time_us = self._count_time(row)
            is_rebooked = (reference_of(name), *row.level) in rebooked
            if is_rebooked or not since_us < time_us < row.moved_us:
                continue
            answered = answered_span(self._spans.answers.get(name, PARTLY))
            if answered.end_us < time_us:
                self.include(row, moved_us=row.moved_us, counted_us=time_us)
            elif answered.start_us < time_us:
                unanswered[name].append(row)
        if unanswered:
            raise asking(*[self._question(name, rows) for name, rows in unanswered.items()])

    def include(self, row: BookedRow, *, moved_us: int, counted_us: int) -> None:
        """Note that a count includes a row's goods. Pass the oldest rows first."""
        name = span_name(row.mark)
        moved_us = self._moved_us.setdefault((name, row.level), moved_us)
        self._included[_Part(name, row.level, moved_us, counted_us)] += row.units

    async def _later_entries(self) -> list[LedgerEntry]:
        counted_us = self._counted_us
        if len(counted_us) > _FEW_LEVELS:
            entries = []
            for cluster in {self._backend.cluster_of(sku) for sku, _ in counted_us}:
                entries += await latest_entries(cluster, min(counted_us.values()))
            return [entry for entry in entries if (entry.sku, entry.location) in counted_us]
        return await entries_at(self._backend, counted_us)

    def _question(self, name: str, rows: list[BookedRow]) -> Question:
        shown = self._spans.shown
        times_us = sorted({self._count_time(row) for row in rows})
        skus = sorted({row.entry.sku for row in rows})
        mark = rows[0].mark
        text = Message(
            "the goods from {file!r} ({skus}), imported at {booked}, are booked as of {moved}, but "
            "may have moved before this count of {time}. If they moved partly before it, count "
            "these items again",
            file=mark.document.file.name or mark.import_id,
            moved=shown(rows[0].moved_us),
            booked=shown(rows[0].booked_us),
            skus=listed(skus, RECOUNTED_SKUS_SHOWN),
            time=shown(min(times_us)),
        )
        answers = tuple(self._answers(name, times_us))
        return CountQuestion(COUNT_INCLUDED, name, text, answers, tuple(skus))

    def _answers(self, name: str, times_us: Sequence[int]) -> Iterable[Answer]:
        if len(times_us) > 1:  # The goods may have moved between the counts of two items.
            return sides(self._spans, name, times_us)
        (time_us,) = times_us
        before = written_answer(before_us=time_us)
        after = written_answer(after_us=time_us)
        return (
            answer(
                Message("book them before the count, which includes them"), moved={name: before}
            ),
            answer(Message("leave them after the count"), moved={name: after}),
        )

    async def rebook(self) -> None:
        """Move the included units before their counts. This leaves the present stock as it is."""
        backend = self._backend
        for (name, level, moved_us, counted_us), units in self._included.items():
            if not units:
                continue
            before_us = min(counted_us - 1, backend.clock_us() - BELIEVED_US)
            rebooking = Rebooking(reference_of(name), level, before_us, moved_us)
            operations = rebooking.adjustments(units)
            key = "rebook/" + sha256(repr((name, level)).encode()).hexdigest()[:32]
            call = calls.together(all_happened(operations, can_report(backend)), key)
            await backend.send(call, None)


async def rebook_overtaken(
    backend: Backend, import_id: str, spans: Spans, count: LatestCount, happened: bool
) -> bool:
    """Move an import's rows before a count that has overtaken them. Return False if in doubt.

    The goods had moved when the import began, so a count since then includes them. A check before
    each batch could miss that count, so this reads the order of the two from the ledger afterwards.
    """
    entries = await entries_at(backend, {(count.sku, count.location): count.time_us})
    rows = [BookedRow(each, read_mark(each.note or ""), each.delta) for each in reversed(entries)]
    rows = [row for row in rows if row.units and row.mark.import_id == import_id]
    added = [row for row in rows if _is_added_to(count, row, happened=happened)]
    if not added:
        return True
    if count.time_us < min(spans.now_us, spans.open_end_us):
        return False  # The count is back-dated, and may have preceded the goods.
    first_us = added[0].booked_us
    if first_us == count.time_us and not count.applied_seq:
        return False  # A stocktake's line does not show whether it came first in its log entry.
    if any(row.entry.kind == "reverse" for row in added):
        return False  # A correction takes effect at the time of its sale.
    if added != [row for row in rows if row.booked_us >= first_us]:
        return False  # An undo takes a rebooking to carry all rows from its time on.
    booked = BookedSpans(backend, spans)
    for row in added:
        booked.include(row, moved_us=row.booked_us, counted_us=count.time_us)
    await booked.rebook()
    return True


def _is_added_to(count: LatestCount, row: BookedRow, *, happened: bool) -> bool:
    """Return whether the servers have taken a row for later than a count, against its own time."""
    if row.booked_us == count.time_us and row.entry.seq < count.applied_seq:
        return False  # The count came later in the same log entry.
    if row.entry.occurred_at is None:
        return True
    is_believed = happened or row.moved_us <= row.booked_us - GRACE_US
    return row.moved_us < count.time_us and not is_believed


async def imported_lines(backend: Backend, stocktake: int, skus: Collection[str]) -> set[str]:
    """Return those of some SKUs whose lines are from a file. Its import has asked about them."""
    lines = await dated_lines(backend, stocktake)
    seq_by_sku = {line.sku: line.seq for line in lines if line.sku in skus and line.parts is None}
    seqs = sorted(set(seq_by_sku.values()))
    is_imported = dict(zip(seqs, await backend.run_each(_is_imported, seqs), strict=True))
    return {sku for sku, seq in seq_by_sku.items() if is_imported[seq]}


async def _is_imported(backend: Backend, seq: int) -> bool:
    command = await read_command(backend, seq)
    batch = batch_of(command) if command else None
    return batch is not None and batch.is_proven


async def check_not_rebooked(backend: Backend, command: PastCommand, skus: Collection[str]) -> None:
    """Raise InvalidRequest if a command's rows of these SKUs, or else of any, are rebooked."""
    rows = {
        (reference_of(span_name(read_mark(effect.about.note))), line.sku, line.location)
        for effect in command.operations
        for line in effect.lines
        if not skus or line.sku in skus
    }
    references = sorted({reference for reference, _, _ in rows})
    filters = [{"reference": reference, "since": command.seq} for reference in references]
    for entry in await entries_of(backend, filters):
        if (entry.reference, entry.sku, entry.location) in rows:
            raise InvalidRequest(REBOOKED_ROW)
