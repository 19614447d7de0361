"""Tell from its heading what a column of dates says about the goods."""

import re

from distinv.files.reading.rows.columns import positions_of
from distinv.files.reading.rows.date_choices import Choice
from distinv.files.reading.rows.date_columns import names_departure, time_columns, title_column
from distinv.files.reading.rows.date_readings import DateMeaning, TimeColumn
from distinv.files.reading.rows.table import Table
from distinv.files.words import words_for
from distinv.layout import IGNORE

FIXED_DATE = re.compile(words_for("fixed_day_part").regex + "{2,}")
"""Matches the normalized heading of a date that stays the same when a sale changes its status."""
_UNTIMED_ROLES = (IGNORE, "date")


def meaning_of(table: Table, column: TimeColumn) -> DateMeaning:
    heading = column.heading
    if words_for("time_unrelated").occurs_in(heading):
        return DateMeaning.UNRELATED
    if table.wanted.subject == "stock":
        return DateMeaning.EVENT if _names_this_count(column) else DateMeaning.UNKNOWN
    if words_for("time_of_event").occurs_in(heading):
        return DateMeaning.EVENT
    if table.kind != "orders" and words_for("time_of_arrival").occurs_in(heading):
        return DateMeaning.EVENT
    is_plain = words_for("time_plain").matches(heading.partition("(")[0])  # As in `Date (local)`.
    if not is_plain and not words_for("time_of_record", "time_of_movement").occurs_in(heading):
        return DateMeaning.UNKNOWN
    if table.kind != "orders":
        return DateMeaning.EARLIEST
    # The time of day in a report's title says when it was made, and not when its goods left.
    return DateMeaning.UNKNOWN if ":" in column.title_time else DateMeaning.EVENT


def _names_this_count(column: TimeColumn) -> bool:
    """Return whether a heading is like `Counted on`. A further word may mean another count."""
    counted = words_for("time_of_count", "time_of_event")
    if not counted.occurs_in(column.heading):
        return False
    if column.title_time:  # A title may also name the shop or a person.
        return True
    harmless = words_for("time_plain", "around_time").keys
    return harmless.issuperset(counted.others_in(column.heading.partition("(")[0]))


def is_departure(table: Table, column: TimeColumn) -> bool:
    """Return whether a column says when orders were shipped. Its empty cells mean "not yet"."""
    return table.kind == "orders" and names_departure(column.heading)


def open_columns(table: Table) -> list[TimeColumn]:
    """Return the columns that could date the lines, and about which nobody has decided."""
    columns = {column.label: column for column in time_columns(table)}
    shipped = [label for label in table.layout.columns if names_departure(label)]
    if table.kind == "orders" and not columns.keys() >= set(shipped):
        # A second search keeps an empty column from taking the times of day of another.
        for column in time_columns(table, shipped):
            columns.setdefault(column.label, column)
    found = [column for column in columns.values() if column.day_place is not None]
    if title := title_column(table):
        found.append(title)
    taken = positions_of(_decided_labels(table), [column.label for column in found]).values()
    return [
        column
        for position, column in enumerate(found)
        if position not in taken and meaning_of(table, column) is not DateMeaning.UNRELATED
    ]


def _decided_labels(table: Table) -> list[str]:
    """Return the columns that are ignored by choice, or have another role, such as a SKU."""
    labels = [label for label, text in table.times.items() if Choice.of(text).use == IGNORE]
    layout = table.used_layout()
    for label, role in layout.columns.items():
        is_ignored = role == IGNORE and layout.is_decision(f"columns.{label}")
        if is_ignored or role not in _UNTIMED_ROLES:
            labels.append(label)
    return labels
