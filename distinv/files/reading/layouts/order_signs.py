"""The signs that a file lists ordered goods: a title with a number, or dates in the future."""

import re

from distinv._util.messages import Message
from distinv.files.formats.date_spellings import MONTH_FIRST, read_time, spelling_of, tidied
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.date_columns import cells_of, time_columns, title_column
from distinv.files.reading.rows.date_readings import TimeColumn
from distinv.files.reading.rows.dating import choices_for
from distinv.files.reading.rows.table import Table
from distinv.files.words import HEADING_CHARS, words_for
from distinv.layout import IGNORE
from distinv.model import Question, datetime_of

ORDER_TITLES = words_for("title_order")
AS_ORDER = answer(Message("record the file as a purchase order"), kind="expect")
_NUMBER = re.compile(r"\b(?:(?!N[OR] )[A-Z]{2,3} |[A-Z][A-Za-z/_-]*?)?[0-9](?:[\w/.-]*\w)?")


def split_title(text: str) -> tuple[str, str]:
    """Return the words before a title's first number, such as `PO-7`, and that number or ""."""
    found = _NUMBER.search(text[:HEADING_CHARS])
    return (text[: found.start()], found[0]) if found else (text, "")


def number_in_titles(table: Table) -> str:
    """Return the number in a title such as `Purchase order PO-7`, or ""."""
    titles = [" ".join(map(str, row.cells)) for row in table.above]
    for title in *titles, table.layout.sheet or "":
        words, number = split_title(title)
        if number and ORDER_TITLES.occurs_in(words):
            return number
    return ""


def ask_about_future_dates(table: Table) -> None:
    """Raise AnswerNeeded if all dates of a delivery lie ahead, and nobody has decided on them."""
    found = [*time_columns(table), title_column(table)]
    columns = [column for column in found if column and _is_of_delivery(column.heading)]
    if not columns or not all(_lies_ahead(table, column) for column in columns):
        return
    if len(choices_for(table, columns)) == len(columns):
        return
    text = Message(
        "all dates under {label!r:.60} are in the future, so these goods may not have arrived",
        label=columns[0].heading,
    )
    ignored = {column.label: IGNORE for column in columns}
    arrived = answer(Message("ignore these dates, because the goods have arrived"), times=ignored)
    raise asking(Question("not_arrived", columns[0].label, text, (AS_ORDER, arrived)))


def _is_of_delivery(heading: str) -> bool:
    if words_for("time_not_due", "topic_payment").occurs_in(heading):
        return False
    return words_for("time_due").occurs_in(heading)


def _lies_ahead(table: Table, column: TimeColumn) -> bool:
    """Return whether a column has only days after today, whether day or month comes first."""
    spans = table.dates.spans
    today = datetime_of(spans.now_us).astimezone(spans.zone).date()
    texts = {tidied(cell) for _, cell in cells_of(table, column)}
    days = [
        time.day
        for order in spelling_of(texts).orders
        for text in texts
        if (time := read_time(text, month_first=order == MONTH_FIRST))
    ]
    return min(days, default=today) > today
