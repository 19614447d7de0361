"""Ask once when the goods in a file of orders have left, for all its columns of dates together.

A *reading* is one way to date the orders: a column, an order of day and month, and the start or end
of a plain day. The stock depends on the reading if two of them put a line on different sides of its
latest count. Only a person can then choose, so unattended imports use `unused` instead.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from functools import partial
from typing import NamedTuple, TypeAlias

from attrs import evolve

from distinv._util.messages import Message, join_messages
from distinv.api.backend import Backend
from distinv.api.history.counts import LatestCount, latest_counts
from distinv.files.checking.preview import key_of
from distinv.files.doubts import is_acknowledged
from distinv.files.questions import asking, for_column
from distinv.files.reading.import_rows import ImportRow
from distinv.files.reading.table import Table
from distinv.files.suggesting.columns import system_of
from distinv.files.timing.choices import AS_OF_NOW, DAY_END, Choice, answers_for
from distinv.files.timing.columns import TimeColumn, time_columns
from distinv.files.timing.dating import choices_for, chosen_column
from distinv.files.timing.lines import DAY_US, LineTimes, WrittenTimes
from distinv.files.timing.spellings import tidied
from distinv.files.timing.unused import is_known_time, is_worth_asking, without_other_roles
from distinv.files.words import words_for
from distinv.inventory.protocol.level_key import LevelKey
from distinv.layout import IGNORE
from distinv.model import Answer, Question

DEPARTURE = "departure"
"""The kind of the question."""

_NO_COUNT = Message("with its date, reports show each order on its own day")
_COUNT_DECIDES = Message(
    "The stock depends on this choice, because some items were counted after they were ordered. "
    "With their dates, those orders are not subtracted, since the count includes them. Orders "
    "that were not yet picked at the count need “as of now”."
)
_UNCLEAR = Message(
    "The stock depends on this choice, and the file does not settle it. Goods that left before "
    "your latest count or stock list are not subtracted again. An empty date means now."
)
_WHICH_COLUMN = Message(
    "Choose the shipping date if that count or list included the goods of unshipped orders, and "
    "the order date if it left them out."
)
_SHOPIFY = "a Shopify order export"
_SHOPIFY_ADVICE = Message(
    "If your stock list was Shopify’s inventory export with all states, it includes the unshipped "
    "orders: choose “Fulfilled at”."
)

Movements: TypeAlias = Callable[[], Iterable[Sequence[ImportRow]]]
"""Yields the rows of each new sale, and each return as a negative sale."""
UnitOf: TypeAlias = Callable[[str], tuple[str, int]]
"""Returns the unit and the scale of a SKU."""


class _Reading(NamedTuple):
    label: str
    answer: Answer
    times: LineTimes
    is_day_end: bool

    def times_of(self, rows: Sequence[ImportRow]) -> list[int | None]:
        """Date the rows of one sale. A row without a time has the earliest of the others."""
        times_us = [self._time_of(row.line) for row in rows]
        earliest_us = min(filter(None, times_us), default=None)
        return [time_us or earliest_us for time_us in times_us]

    def _time_of(self, line: int) -> int | None:
        period = self.times.of(line)
        if period is None:
            return None
        return period.end_us - 1 if self.is_day_end else period.start_us


class DepartureCheck:
    """Checks the latest run of an import, which calls `open` and later `compare`.

    With `preselects`, the run uses the order date, unless its layout has an answer.
    """

    def __init__(self, *, preselects: bool) -> None:
        self._preselects = preselects
        self._reset()

    def _reset(self) -> None:
        self.preselected: Answer | None = None
        """The answer that this check has added to the run's options."""
        self.subtracted: dict[Answer, dict[str, Decimal]] = {}
        """The amount by unit that each answer subtracts, if a count affects the file."""
        self._unreadable: Message | None = None
        """The problem of a file whose only dates cannot be read."""
        self._readings: list[_Reading] = []
        self._now = Answer(AS_OF_NOW, {})
        self._order_dates: list[_Reading] = []
        self._has_answer = False
        self._is_dated = False
        self._has_empty_column = False
        self._has_several_columns = False
        self._offers_shopify_shipping_date = False
        self._precedes_count = False
        self._readings_differ = False

    @property
    def applies(self) -> bool:
        """Whether the file has dates to choose from."""
        return bool(self._readings or self._unreadable)

    @property
    def is_open(self) -> bool:
        """Whether the stock depends on an answer that the file does not make clear."""
        if not self._precedes_count:
            return False
        return self._readings_differ or self._has_empty_column or not self._is_dated

    @property
    def question(self) -> Question | None:
        """The question to show, whether it is open or has a default."""
        if self.is_open:
            text = self._unreadable or _UNCLEAR
            if self._readings and self._has_several_columns:
                text = join_messages(" ", [text, _WHICH_COLUMN])
        elif self._has_answer or not self._order_dates:
            return None
        elif self._precedes_count:
            text = _COUNT_DECIDES
        else:
            text = _NO_COUNT
        if self._offers_shopify_shipping_date:
            separator = ". " if text is _NO_COUNT else " "  # Only that text lacks a full stop.
            text = join_messages(separator, [text, _SHOPIFY_ADVICE])
        answers = [reading.answer for reading in self._readings]
        return Question(DEPARTURE, "", text, (*answers, self._now))

    @property
    def guesses_months(self) -> bool:
        """Whether day and month were guessed, although the stock is right without any dates."""
        orders = {reading.times.order for reading in self._order_dates}
        return len(orders) > 1 and not self._precedes_count

    def open(self, table: Table, now_us: int) -> None:
        """Find the readings, and preselect one if that is wanted."""
        self._reset()
        if table.options.occurred_at is not None or table.heading_for("occurred_at"):
            return
        columns = _date_columns(table)
        self._has_several_columns = len(columns) > 1
        ignoring = dict.fromkeys([*table.times, *(column.label for column in columns)], IGNORE)
        self._now = Answer(AS_OF_NOW, {"times": ignoring})
        for column in columns:
            self._readings += self._readings_of(column, now_us, names_column=len(columns) > 1)
        if any(reading.label == "Fulfilled at" for reading in self._readings):
            system = system_of(table.headings)
            self._offers_shopify_shipping_date = system is not None and system.name == _SHOPIFY
        self._order_dates = _order_dates(self._readings, table, now_us)
        is_confirmed = any(is_acknowledged(column.label, table.layout) for column in columns)
        self._has_answer = is_confirmed or bool(choices_for(table, columns))
        if self._preselects and self._order_dates and not self._has_answer:
            self.preselected = self._order_dates[0].answer
            table.options = evolve(table.options, **self.preselected.options)
        self._is_dated = chosen_column(table) is not None
        if not self._readings and not table.times:
            self._note_unreadable_dates(table)

    def _note_unreadable_dates(self, table: Table) -> None:
        """Offer only "as of now" for order dates such as a spreadsheet's 46376."""
        label = table.heading_for("date")
        columns = [column for column in time_columns(table, [label]) if column.label == label]
        cells = (tidied(cell) for column in columns for _line, cell in column.cells())
        if example := next(filter(None, cells), ""):
            self._now = Answer(AS_OF_NOW, {"times": {label: IGNORE}})
            self._unreadable = Message(
                "{text!r:.60} cannot be read as a date. If these goods left before your latest "
                "count or stock list, write the dates like 2026-03-02, or enter a time below.",
                text=example,
            )

    def _readings_of(
        self, column: TimeColumn, now_us: int, *, names_column: bool
    ) -> Iterator[_Reading]:
        label = column.label
        written = WrittenTimes(column.cells())
        spelling = written.spelling()
        if not spelling.has_dates:
            if not any(map(tidied, written.lines_by_hour)):
                self._has_empty_column = True  # No order has left yet.
            return
        by_order = [LineTimes(written, order) for order in spelling.orders]
        by_order.sort(key=partial(_unlikelihood, now_us))
        is_future = by_order[0].are_mostly_after(now_us + DAY_US)
        if is_future and not is_known_time(label, of_movements=True):
            return  # These are expiry dates or due dates.
        for times in by_order:
            *uses, _as_of_now = answers_for(label, [times.order], has_clock=spelling.has_clock)
            for use in uses:
                choice = Choice.of(use.options["times"][label])
                # Each answer ignores the other columns, so that it replaces a saved one.
                offered = Answer(use.label, use.added_to(self._now.options))
                if names_column:
                    offered = for_column(offered, label)
                yield _Reading(label, offered, times, is_day_end=choice.use == DAY_END)

    async def compare(
        self, backend: Backend, movements: Movements, unit_of: UnitOf, *, dry_run: bool
    ) -> None:
        """Compare the readings with the counts. A booking raises AnswerNeeded if it `is_open`."""
        levels = await backend.run_blocking(
            lambda: sorted({key_of(row) for rows in movements() for row in rows})
        )
        if counts := await latest_counts(backend, levels):
            await backend.run_blocking(partial(self._add_up, movements, counts, unit_of))
        if self.is_open and not dry_run:  # A count has been entered since the preview.
            assert self.question is not None
            raise asking(self.question)

    def _add_up(
        self, movements: Movements, counts: Mapping[LevelKey, LatestCount], unit_of: UnitOf
    ) -> None:
        sold: Counter[str] = Counter()
        counted_by_reading: list[Counter[str]] = [Counter() for _ in self._readings]
        for rows in movements():
            early_by_reading = [_before_counts(rows, reading, counts) for reading in self._readings]
            for row in rows:
                sold[row.sku] += row.quantity
            for early, counted in zip(early_by_reading, counted_by_reading, strict=True):
                self._readings_differ |= early != early_by_reading[0]
                for row in early:
                    counted[row.sku] += row.quantity
        self._precedes_count = any(counted_by_reading) or self._unreadable is not None
        if not self._precedes_count:
            return
        if not self._readings_differ and len(self._readings) > len(self._order_dates):
            self._readings_differ = any(
                _has_unshipped_lines(movements(), reading, counts) for reading in self._readings
            )
        self.subtracted[self._now] = _uncounted_by_unit(sold, Counter(), unit_of)
        for reading, counted in zip(self._readings, counted_by_reading, strict=True):
            self.subtracted[reading.answer] = _uncounted_by_unit(sold, counted, unit_of)


def _date_columns(table: Table) -> list[TimeColumn]:
    """Return the columns that could date the lines, even a `Shipped at` that is still empty."""
    headings = words_for("time_of_departure")
    shipped = [label for label in table.layout.columns if headings.matches(label.partition("(")[0])]
    answered = [label for label, use in table.times.items() if use != IGNORE]
    columns = {column.label: column for column in time_columns(table, answered)}
    # A second search keeps an empty column from taking the times of day of another.
    for column in time_columns(table, shipped):
        columns.setdefault(column.label, column)
    usable = without_other_roles(table, list(columns.values()))
    return [column for column in usable if is_worth_asking(column) or column.label in answered]


def _unlikelihood(now_us: int, times: LineTimes) -> tuple[bool, int]:
    """Rank an order of day and month. Exports are mostly fresh, and list past orders."""
    return times.latest_us > now_us + DAY_US, abs(times.earliest_us - now_us)


def _order_dates(readings: Sequence[_Reading], table: Table, now_us: int) -> list[_Reading]:
    """Return the readings of the column that is recognized as the date of the orders."""
    known = [
        reading.label
        for reading in readings
        if is_known_time(reading.label, of_movements=True)
        and not reading.times.are_mostly_after(now_us + DAY_US)
    ]
    if not known:
        return []
    label = next((label for label in known if table.layout.columns.get(label) == "date"), known[0])
    return [reading for reading in readings if reading.label == label]


def _before_counts(
    rows: Sequence[ImportRow], reading: _Reading, counts: Mapping[LevelKey, LatestCount]
) -> list[ImportRow]:
    """Return the rows of a sale that a reading puts before the count of their level."""
    early = []
    for row, time_us in zip(rows, reading.times_of(rows), strict=True):
        count = counts.get(key_of(row))
        if count and time_us and time_us < count.time_us:
            early.append(row)
    return early


def _has_unshipped_lines(
    movements: Iterable[Sequence[ImportRow]],
    reading: _Reading,
    counts: Mapping[LevelKey, LatestCount],
) -> bool:
    """Return whether a column dates single lines, and only a part of an order precedes a count."""
    dates_single_lines = False
    has_undated_line = False
    for rows in movements:
        if len(rows) < 2:
            continue
        dated = {row.line for row in rows if reading.times.of(row.line)}
        if dated - {min(row.line for row in rows)}:
            dates_single_lines = True
        for row in _before_counts(rows, reading, counts):
            if row.quantity and row.line not in dated:
                has_undated_line = True
    return dates_single_lines and has_undated_line


def _uncounted_by_unit(
    sold: Counter[str], counted: Counter[str], unit_of: UnitOf
) -> dict[str, Decimal]:
    amounts: dict[str, Decimal] = {}
    for sku, quantity in sold.items():
        unit, scale = unit_of(sku)
        amounts[unit] = amounts.get(unit, 0) + Decimal(quantity - counted[sku]).scaleb(-scale)
    return amounts
