"""Read when orders were placed and shipped, and ask "Had these orders left when you counted?"."""

from collections.abc import Container, Mapping, Sequence
from functools import reduce
from typing import NamedTuple

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.files.formats.cell_formats import is_blank
from distinv.files.formats.date_spellings import is_time, tidied
from distinv.files.questions import answer
from distinv.files.reading.rows.date_choices import Choice, answers_for
from distinv.files.reading.rows.date_columns import cells_of, names_departure, time_columns
from distinv.files.reading.rows.date_headings import is_departure
from distinv.files.reading.rows.date_readings import DateMeaning, Reading, TimeColumn
from distinv.files.reading.rows.dating import choices_for, readings_of
from distinv.files.reading.rows.spans import Span
from distinv.files.reading.rows.table import Table
from distinv.files.words import words_for
from distinv.inventory.protocol.level_key import LevelKey
from distinv.layout import IGNORE
from distinv.model import Answer

_DATED_ROLES = (IGNORE, "date", "status", "occurred_at")
LISTED = "listed"
"""The value of the option `returns` that spares the questions about ordinary returns."""
RETURNS_ARE_LISTED = answer(
    Message("assume that returns are never booked by hand, and are always in the next file"),
    returns=LISTED,
)


class Departures(NamedTuple):
    """The facts about the spans of imported orders, for the questions in `moved`."""

    are_placed: bool = False
    """Whether the file shows when its goods left, so that no other column of dates can."""
    lasting_answers: Sequence[Answer] = ()
    """The answers that would settle the question about an order for later files too."""
    reserved: Container[str] = ()
    """The orders whose shipments the servers believe, however recent they are."""
    absent: Mapping[Span, Mapping[LevelKey, int]] = {}
    """The spans of the waiting orders that the file lacks, with the counts inside them."""
    previous_file_us: int | None = None
    """When the source's previous file was exported, if known. See the option `returns`."""
    may_skip: bool = False
    """Whether an order that needs an answer is rejected, so that the others can be booked."""


class LineDates:
    """A column of dates by line. If day and month can be swapped, a cell spans both readings."""

    def __init__(self, table: Table, column: TimeColumn) -> None:
        self.label = column.label
        choice = choices_for(table, [column]).get(column.label)
        self.is_ignored = choice is not None and choice.use == IGNORE
        readings = readings_of(table, column)
        self._orders = [reading.choice.order for reading in readings]
        if choice is not None and not self.is_ignored:
            self._orders = [choice.order] if choice.order in self._orders else self._orders
            choices = [Choice(choice.use, order) for order in self._orders]
            readings = [
                Reading(column, each, DateMeaning.EVENT, table.dates.spans, kind=table.kind)
                for each in choices
            ]
        self.spans: dict[int, Span] = {}
        """The dates that have passed."""
        self.unreadable: dict[int, str] = {}
        self.has_dates = False
        for line, cell in cells_of(table, column):
            if cell:
                self._add(line, cell, readings)

    def _add(self, line: int, cell: str, readings: Sequence[Reading]) -> None:
        spans = [span for reading in readings if (span := reading.span_of(cell))]
        if spans:
            self.spans[line] = reduce(_covering, spans)
            self.has_dates = True
        elif is_blank(cell.strip()) or not cell.strip("0/-:. "):  # As in `0000-00-00`.
            return
        elif is_time(tidied(cell)):
            self.has_dates = True
        else:
            self.unreadable[line] = tidied(cell)

    @property
    def latest_us(self) -> int:
        return max([span.start_us for span in self.spans.values()], default=0)

    def answers(self) -> list[Answer]:
        """Return the answers that would make more use of the column."""
        if self.is_ignored or len(self._orders) > 1:
            return answers_for(self.label, self._orders)
        return []


def _covering(span: Span, other: Span) -> Span:
    """Return the earlier of two spans, extended to the end of both."""
    return replace(min(span, other), end_us=max(span.end_us, other.end_us))


def shipping_dates(table: Table) -> LineDates | None:
    """Return the column that says when orders were shipped. Its empty cells mean "not yet"."""
    layout = table.used_layout()
    labels = [label for label in layout.columns if names_departure(label)]
    if table.is_json:
        labels += [key for key in table.unused if names_departure(key) and key not in labels]
    reading = table.dates.reading
    if reading and reading.column.label in labels:
        labels.insert(0, reading.column.label)
    # Goods are delivered after they have left, and the date may be only a customer's wish.
    labels.sort(key=words_for("time_of_arrival").occurs_in)
    for label in dict.fromkeys(labels):
        role = layout.columns.get(label, IGNORE)
        if role not in _DATED_ROLES or (role == IGNORE and layout.is_decision(f"columns.{label}")):
            continue
        dates = _dates_under(table, label)
        if dates and role == "status":
            dates.unreadable.clear()  # These are words, such as "yes".
        if dates and (dates.has_dates or not dates.unreadable):
            return dates
    return None


def order_dates(table: Table) -> LineDates | None:
    """Return the column that dates the lines, unless it has their shipping dates."""
    reading = table.dates.reading
    if reading and not is_departure(table, reading.column):
        return LineDates(table, reading.column)
    for label in table.heading_for("occurred_at"), table.heading_for("date"):
        if label and not names_departure(label):
            dates = _dates_under(table, label)
            return None if dates is None or dates.is_ignored else dates
    return None


def dates_are_departures(table: Table) -> bool:
    """Return whether the rows have the times at which their goods moved, and not order dates."""
    reading = table.dates.reading
    label = table.heading_for("occurred_at") or ""
    if reading is not None:
        label = reading.column.heading
    if words_for("time_of_event").occurs_in(label):
        return True
    is_chosen = bool(label) if reading is None else reading.is_chosen
    if not is_chosen or names_departure(label):
        return False
    is_plain = words_for("time_plain").matches(label.partition("(")[0])
    return not is_plain and not words_for("time_of_order").occurs_in(label)


def _dates_under(table: Table, label: str) -> LineDates | None:
    columns = [column for column in time_columns(table, [label]) if column.label == label]
    return LineDates(table, columns[0]) if columns else None
