"""Ask "When did these goods move?" if an item's latest count lies inside the span of its row."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from itertools import chain, pairwise, product
from math import ceil
from typing import Any, TypeAlias

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.counts import LatestCount, latest_counts
from distinv.config import SECOND
from distinv.errors import InvalidRequest
from distinv.files.booking.counts.overwrites import EarlierLists
from distinv.files.booking.history.booked_rows import sales_at
from distinv.files.booking.report.reporting import can_report
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.date_choices import answers_for
from distinv.files.reading.rows.date_columns import cells_of
from distinv.files.reading.rows.date_headings import meaning_of, open_columns
from distinv.files.reading.rows.date_readings import DateMeaning, Reading
from distinv.files.reading.rows.dating import readings_of
from distinv.files.reading.rows.departures import RETURNS_ARE_LISTED, Departures
from distinv.files.reading.rows.import_rows import ImportRow, key_of
from distinv.files.reading.rows.spans import (
    ALL_ORDERS,
    BELIEVED_US,
    DAY_US,
    NEW_RETURNS,
    OPEN,
    OPEN_START,
    ORDER_OF,
    PARTLY,
    RETURN_OF,
    UNDATED,
    UNDATED_LINE,
    OpeningHours,
    Span,
    Spans,
    written_answer,
)
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.level_key import LevelKey
from distinv.layout import IGNORE
from distinv.model import Answer, Question, datetime_of

MOVED = "moved"
"""The kind of the question."""
LEFT_BEFORE_COUNT = "left_before_count"
"""Its kind for one order, whose reference is the subject. The first answer is yes, the next no."""
_SAME_EVENING_US = DAY_US // 2
"""A more recent import may be another part of the same report, and so does not begin its span."""
_USUAL_GAP_US = 8 * DAY_US
"""The previous import is looked for within this time first, which spares reading older sales."""
_SAMPLED_LEVELS = 10
_SEARCHED_ENTRIES = 100
"""A search that misses the previous import only makes the span longer."""
_SKUS_SHOWN = 5
RECOUNTED_SKUS_SHOWN = 100
_HOUR = timedelta(hours=1)
_NOON = 12 * _HOUR

Movements: TypeAlias = Callable[[], Iterable[Sequence[ImportRow]]]
"""Yields the rows that are still to be booked. Those of one order come together."""


class UnclearOrders(Exception):
    """Raised if only single orders need answers. The import starts again, and rejects those."""

    def __init__(self, questions: Iterable[Question]) -> None:
        self.questions = {question.subject: question for question in questions}


async def begin_undated_sales(backend: Backend, table: Table, rows: Iterable[ImportRow]) -> None:
    """Let the span of undated sales begin where the previous import of their source has ended."""
    spans = table.dates.spans
    spans.undated = replace(spans.undated, start_us=0)
    levels = await backend.run_blocking(partial(_undated_sample, table, rows))
    recent_us = spans.now_us - _USUAL_GAP_US
    start_us = await _end_of_previous(backend, table, levels, recent_us)
    if start_us < recent_us:
        start_us = await _end_of_previous(backend, table, levels, 0)
    spans.undated = replace(spans.undated, start_us=start_us)


async def _end_of_previous(
    backend: Backend, table: Table, levels: Sequence[LevelKey], since_us: int
) -> int:
    """Return the time up to which imports since a time have booked the sales of all locations."""
    source = table.options.source_name
    previous_us = {location: 0 for _, location in levels}
    for row in await sales_at(backend, dict.fromkeys(levels, since_us), _SEARCHED_ENTRIES):
        is_earlier = row.booked_us < table.dates.spans.now_us - _SAME_EVENING_US
        if row.units and is_earlier and row.mark.document.source == source:
            location = row.entry.location
            previous_us[location] = max(previous_us[location], row.moved_us)
    return min(previous_us.values(), default=0)


def _undated_sample(table: Table, rows: Iterable[ImportRow]) -> list[LevelKey]:
    skus: defaultdict[str, set[str]] = defaultdict(set)
    for row in rows:
        if len(skus[row.location]) < _SAMPLED_LEVELS and span_of(table, row).name == UNDATED:
            skus[row.location].add(row.sku)
    return [(sku, location) for location in skus for sku in sorted(skus[location])]


def span_of(table: Table, row: ImportRow) -> Span:
    """Return a row's span according to its own line, before any answer has narrowed it."""
    span = table.dates.spans.of_line(row.line)
    if span is not None:
        return table.dates.spans.undated if span is UNDATED_LINE else span
    if time_us := row.about.occurred_at_us:
        return Span(time_us, time_us)
    return table.dates.spans.undated if table.options.occurred_at is None else Span(OPEN, OPEN)


def own_time_us(table: Table, row: ImportRow) -> int | None:
    """Return the exact time that a row's line states. A time for the whole file is not its own."""
    stated = table.options.occurred_at
    time_us = row.about.occurred_at_us
    is_of_file = isinstance(stated, datetime) and time_us == time_us_of(stated)
    is_now = time_us == table.dates.spans.open_end_us
    return None if is_of_file or is_now or table.dates.spans.of_line(row.line) else time_us


class MovementCheck:
    """Compares the spans of the rows with the counts of their levels."""

    def __init__(
        self,
        backend: Backend,
        table: Table,
        movements: Movements,
        returns: Sequence[tuple[ImportRow, Span]],
        departures: Departures,
    ) -> None:
        """`returns` has the goods whose spans are not those of their lines."""
        self._returns = returns
        self._departures = departures
        self._backend = backend
        self._table = table
        self._spans = table.dates.spans
        self._movements = movements
        self._known_us: dict[LevelKey, int] = {}
        """The time of each level's latest count before the booking."""
        self._counted_us: dict[LevelKey, int] = {}
        """The same without the levels whose goods all move now, and so follow every count."""
        self._booked_as_now: set[LevelKey] = set()
        """The levels of the rows that have no time, or one that the servers do not believe yet."""

    async def run(self, lists: EarlierLists, *, happened: bool) -> None:
        """Raise AnswerNeeded or UnclearOrders, or InvalidRequest if no answer can help."""
        backend = self._backend
        starts_us = await backend.run_blocking(partial(self._earliest_starts, happened=happened))
        latest = await latest_counts(backend, sorted({*starts_us, *self._booked_as_now}))
        await lists.ask(starts_us, latest | lists.counts)
        self._known_us = {level: count.time_us for level, count in latest.items()}
        for level, count in lists.counts.items():  # An open stocktake may have followed the list.
            self._known_us[level] = max(count.time_us, self._known_us.get(level, 0))
        self._counted_us = {
            level: time_us
            for level, time_us in self._known_us.items()
            if level in starts_us or level in lists.counts
        }
        if self._counted_us or self._departures.absent:
            await backend.run_blocking(self._ask_about_columns)
            await backend.run_blocking(partial(self._ask_about_spans, lists, happened=happened))

    async def new_counts(self) -> list[LatestCount]:
        """Return the counts that came after `run`, and to which a row may have been added."""
        counts = await latest_counts(self._backend, sorted(self._booked_as_now))
        return [each for key, each in counts.items() if each.time_us > self._known_us.get(key, 0)]

    def _rows(
        self, own_span: Callable[[ImportRow], Span] | None = None
    ) -> Iterator[tuple[ImportRow, Span]]:
        """Yield each row with its span. An undated row has the earliest of its order's spans."""
        own_span = own_span or partial(span_of, self._table)
        for rows in self._movements():
            spans = [own_span(row) for row in rows]
            shared = min([span for span in spans if span.name != UNDATED], default=None)
            for row, span in zip(rows, spans, strict=True):
                is_blank = not row.is_placed and (span.name == UNDATED or span.start_us == OPEN)
                if row.quantity:
                    yield row, shared if shared and is_blank else span

    def _earliest_starts(self, *, happened: bool) -> dict[LevelKey, int]:
        """Return the start of each level's earliest span, and collect `_booked_as_now`."""
        believed_us = OPEN - 1 if happened else self._spans.now_us - BELIEVED_US
        starts_us: dict[LevelKey, int] = {}
        for row, span in chain(self._rows(), self._returns):
            span = self._spans.narrowed(span)
            level = key_of(row)
            if span.end_us > believed_us:
                self._booked_as_now.add(level)
            if span.start_us < starts_us.get(level, OPEN):
                starts_us[level] = span.start_us
        return starts_us

    def _ask_about_columns(self) -> None:
        """Ask if another column, or another order of day and month, would give other stock."""
        used: Reading | None = self._table.dates.reading
        if self._table.options.occurred_at is not None or (used and used.is_chosen):
            return
        if self._table.heading_for("occurred_at") or self._departures.are_placed:
            return
        columns = open_columns(self._table)
        readings = [each for column in columns for each in readings_of(self._table, column)]
        if not any(self._is_rival(each, used) and self._differs(each) for each in readings):
            return
        ignored = {column.label: IGNORE for column in columns}
        answers = []
        for reading in readings:
            (use,) = answers_for(reading.column.label, [reading.choice.order])
            answers.append(Answer(use.label, use.added_to({"times": ignored})))
        answers.append(answer(Message("none of the file's dates says that"), times=ignored))
        text = Message(
            "some items were counted around the dates in this file, so the stock depends on which "
            "date says when the goods moved"
        )
        raise asking(Question("time", columns[0].label, text, tuple(answers)))

    def _is_rival(self, reading: Reading, used: Reading | None) -> bool:
        if used is None:
            return True
        if reading.column.label == used.column.label:
            return reading.choice != used.choice
        if used.meaning is DateMeaning.EARLIEST:
            return True  # The other date may be earlier still.
        return meaning_of(self._table, reading.column) is DateMeaning.EVENT

    def _differs(self, rival: Reading) -> bool:
        """Return whether only one of two readings lets a row's goods move before their count."""
        by_line = {line: rival.span_of(cell) for line, cell in cells_of(self._table, rival.column)}
        unknown = Span(OPEN, OPEN)
        others = self._rows(lambda row: by_line.get(row.line) or unknown)
        for (row, span), (_, other) in zip(self._rows(), others, strict=True):
            counted_us = self._counted_us.get(key_of(row))
            if counted_us is None or (span.contains(counted_us) and other.end_us >= counted_us):
                continue  # The question about the span settles this row.
            if (span.end_us < counted_us) != (other.start_us < counted_us):
                return True
        return False

    def _ask_about_spans(self, lists: EarlierLists, *, happened: bool) -> None:
        inside: defaultdict[str, dict[LevelKey, int]] = defaultdict(dict)
        spans: dict[str, Span] = {}
        recent_us = 0
        # An absent order has no line whose rejection would draw attention to its question.
        may_skip = self._departures.may_skip and not self._departures.absent
        for span, counts in self._departures.absent.items():
            inside[span.name].update(counts)
            spans[span.name] = span
        for row, written in chain(self._rows(), self._returns):
            counted_us = self._counted_us.get(key_of(row))
            if counted_us is None:
                continue
            span = self._spans.narrowed(written)
            if span.contains(counted_us):
                inside[span.name][key_of(row)] = counted_us
                spans[span.name] = span
                may_skip = may_skip and self._is_asked_again(written)
            elif span.end_us < counted_us:
                lists.check_earlier_row(key_of(row), span.end_us)
                if row.about.reference not in self._departures.reserved:
                    recent_us = max(recent_us, self._spans.booking_time_us(written) or 0)
        if inside and may_skip:
            raise UnclearOrders(self._questions(spans, inside))
        if inside:
            raise asking(*self._questions(spans, inside))
        wait_us = recent_us + BELIEVED_US - self._spans.now_us
        if wait_us > 0 and not happened:
            raise asking(self._too_recent(wait_us))

    def _is_asked_again(self, span: Span) -> bool:
        """Return whether a span is that of one order, and stays the same if others are booked.

        A span that begins at the previous import would begin after the count next time.
        """
        if span.name.startswith(RETURN_OF):
            options = self._table.options
            return not options.returns or options.missing_orders == "unchanged"
        if not span.name.startswith(ORDER_OF):
            return False
        is_reserved = span.name.removeprefix(ORDER_OF) in self._departures.reserved
        return is_reserved or span.start_us != self._spans.undated.start_us

    def _questions(
        self, spans: Mapping[str, Span], inside: Mapping[str, Mapping[LevelKey, int]]
    ) -> Iterator[Question]:
        orders = {name: inside[name] for name in inside if name.startswith(ORDER_OF)}
        for name in sorted(inside.keys() - orders):
            yield self._question(spans[name], inside[name])
        common = self._answers_for_all(orders)
        for name in sorted(orders, key=spans.__getitem__):
            yield self._order_question(spans[name], orders[name], common)

    def _question(self, span: Span, counted_us: Mapping[LevelKey, int]) -> Question:
        skus = sorted({sku for sku, _ in counted_us})
        if self._spans.answers.get(span.name) == PARTLY:
            raise InvalidRequest(
                Message(
                    "nothing was booked, because a count divides the lines of {skus}. Split the "
                    "file at the time of the count, or count these items again and then answer "
                    "that the goods moved before the count",
                    skus=listed(skus, RECOUNTED_SKUS_SHOWN),
                )
            )
        times_us = sorted(set(counted_us.values()))
        text = Message(
            "the new goods in {lines} may have moved before or after the count of {skus} at {time}",
            lines=_lines_of(span),
            skus=listed(skus),
            time=self._spans.shown(times_us[0]),
        )
        partly = answer(Message("book nothing, because they moved partly before and partly after"))
        answers = [
            *sides(self._spans, span.name, times_us),
            *self._hours(span, times_us),
            *self._exact_dates(span),
            *self._listed_returns(span, times_us),
            Answer(partly.label, {"moved": {span.name: PARTLY}}),
        ]
        return Question(MOVED, span.name, text, tuple(answers))

    def _order_question(
        self, span: Span, counted_us: Mapping[LevelKey, int], common: Sequence[Answer]
    ) -> Question:
        reference = span.name.removeprefix(ORDER_OF)
        times_us = sorted(set(counted_us.values()))
        text = Message(
            "order {reference!r} may have left before or after the count of {skus} at {time}",
            reference=reference,
            skus=listed(sorted({sku for sku, _ in counted_us})),
            time=self._spans.shown(times_us[0]),
        )
        before, after, *between = sides(self._spans, span.name, times_us)
        answers = [
            Answer(Message("treat its goods as gone before the count"), before.options),
            Answer(Message("treat its goods as counted on the shelf"), after.options),
            *between,
            *common,
        ]
        if span not in self._departures.absent:
            answers += self._hours(span, times_us)
        return Question(LEFT_BEFORE_COUNT, reference, text, tuple(answers))

    def _answers_for_all(self, orders: Mapping[str, Mapping[LevelKey, int]]) -> list[Answer]:
        answers = list(self._departures.lasting_answers)
        if len(orders) < 2:
            return answers
        times_us = [time_us for counted_us in orders.values() for time_us in counted_us.values()]
        before = written_answer(before_us=min(times_us))
        after = written_answer(after_us=max(times_us))
        return [
            answer(Message("treat all these orders as gone"), moved={ALL_ORDERS: before}),
            answer(Message("treat all these orders as counted"), moved={ALL_ORDERS: after}),
            *answers,
        ]

    def _hours(self, span: Span, times_us: Sequence[int]) -> Iterator[Answer]:
        """Offer the longest opening hours that would settle the question, and the next ones."""
        spans = self._spans
        settling: list[OpeningHours] = []
        for hours in self._possible_hours(span, times_us):
            if any(longer.includes(hours) for longer in settling):
                continue
            trimmed = hours.trim(span, spans.now_us, spans.zone)
            if not any(map(trimmed.contains, times_us)):
                settling.append(hours)
        for hours in settling:
            label = Message("assume that such goods only ever move at {hours}", hours=str(hours))
            yield answer(label, hours=str(hours))

    def _possible_hours(self, span: Span, times_us: Sequence[int]) -> Iterator[OpeningHours]:
        """Yield parts of the saved hours, each before any shorter one that it includes.

        A shop may open after the counts, or after this morning's import. It may close before the
        counts, or before the previous evening's import, with which the span begins.
        """
        usual = self._spans.hours or OpeningHours(timedelta(0), 24 * _HOUR)
        openings = {usual.opening, self._next_hour(times_us[-1])}
        if self._time_of_day(self._spans.now_us) < _NOON:
            openings.add(self._next_hour(self._spans.now_us))
        closings = {usual.closing, self._previous_hour(times_us[0])}
        if span.start_us != OPEN_START and self._time_of_day(span.start_us) >= _NOON:
            closings.add(self._previous_hour(span.start_us))
        for opening, closing in product(sorted(openings), sorted(closings, reverse=True)):
            hours = OpeningHours(opening, closing)
            if opening < closing and usual.includes(hours):
                yield hours

    def _next_hour(self, time_us: int) -> timedelta:
        return ceil(self._time_of_day(time_us) / _HOUR) * _HOUR

    def _previous_hour(self, time_us: int) -> timedelta:
        return self._time_of_day(time_us) // _HOUR * _HOUR

    def _time_of_day(self, time_us: int) -> timedelta:
        local = datetime_of(time_us).astimezone(self._spans.zone)
        return local - datetime.combine(local, datetime.min.time(), local.tzinfo)

    def _exact_dates(self, span: Span) -> list[Answer]:
        """Offer a column that has so far only been the earliest possible date."""
        reading: Reading | None = self._table.dates.reading
        if reading is None or reading.meaning is DateMeaning.EVENT or not span.is_of_a_day:
            return []
        return answers_for(reading.column.label, [reading.choice.order])

    def _listed_returns(self, span: Span, times_us: Sequence[int]) -> list[Answer]:
        """Offer to begin the span of a return at the previous file, if that follows the counts."""
        options = self._table.options
        is_cancelled_parcel = span.name.removeprefix(RETURN_OF) in (options.came_back or {})
        if options.returns or is_cancelled_parcel or not span.name.startswith(RETURN_OF):
            return []
        previous_file_us = self._departures.previous_file_us
        if previous_file_us is None or previous_file_us < times_us[-1]:
            return []
        return [RETURNS_ARE_LISTED]

    def _too_recent(self, wait_us: int) -> Question:
        """The servers would take these times for the present, and book on top of the count."""
        text = Message(
            "some goods moved less than five minutes ago, and have been counted since; import the "
            "file again in {minutes} min",
            minutes=ceil(min(wait_us, BELIEVED_US) / (60 * SECOND)),
        )
        label = Message("book them now, because they have moved at exactly these times")
        answers = (answer(label, happened=True),) if can_report(self._backend) else ()
        return Question("happened", "", text, answers)


def sides(spans: Spans, name: str, times_us: Sequence[int]) -> Iterator[Answer]:
    """Yield the answers before, after and between some counts, whose times are sorted."""
    shown = spans.shown
    first_us = times_us[0]
    last_us = times_us[-1]
    label = Message("book them before the count of {time}", time=shown(first_us))
    yield answer(label, moved={name: written_answer(before_us=first_us)})
    label = Message("book them after the count of {time}", time=shown(last_us))
    yield answer(label, moved={name: written_answer(after_us=last_us)})
    for earlier_us, later_us in pairwise(times_us):
        label = Message(
            "book them between the counts of {earlier} and {later}",
            earlier=shown(earlier_us),
            later=shown(later_us),
        )
        between = written_answer(after_us=earlier_us, before_us=later_us)
        yield answer(label, moved={name: between})


def ticked_answer(options: Mapping[str, Any], *, gone: int, total: int) -> Answer:
    """Return the combined answer to the questions about several orders."""
    return Answer(Message("{count} of {total} orders had left", count=gone, total=total), options)


def _lines_of(span: Span) -> Message:
    if span.is_of_a_day:
        return Message("the lines of {day}", day=span.name)
    if span.name == UNDATED:
        return Message("the lines without a date")
    if span.name == NEW_RETURNS:
        return Message("the returns without a date")
    return Message("the return of order {reference!r}", reference=span.name.removeprefix(RETURN_OF))


def listed(skus: Sequence[str], most: int = _SKUS_SHOWN) -> str:
    """Name the first few items."""
    names = [repr(sku) for sku in skus[:most]]
    return ", ".join(names if len(skus) <= most else [*names, "…"])
