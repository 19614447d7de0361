"""Judge the texts between the rows, such as `Items to follow`, which concern the lines below."""

from collections.abc import Sequence
from typing import Any

from attrs import evolve

from distinv._util.messages import Message
from distinv.files.formats.cell_formats import is_blank, is_total, number_of
from distinv.files.questions import answer
from distinv.files.reading.layouts.places import section_place
from distinv.files.reading.layouts.topics import says_not_arrived, subject_of
from distinv.files.reading.rows.import_rows import ONLY_TEXT
from distinv.files.reading.rows.row_reader import Row
from distinv.files.reading.rows.table import Table
from distinv.model import Question

_TEXTS_MAX = 20
"""Number of different texts that are asked about at a time."""
_TEXT_CHARS = 100
_SUFFIX = " (subheading)"
"""This keeps an answer about the text `Cancelled` from redefining the status `Cancelled`."""
_SKIPPED = Message("below a text whose lines are skipped")


class Subheadings:
    """Follows the texts during one reading of a file. The option `statuses` has the answers."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._amount = table.wanted.amount
        is_generated = table.is_json or table.is_export or table.layout.grouped or table.has_scans
        self._may_have_texts = bool(self._amount) and not is_generated
        statuses = table.options.statuses or {}
        self._answers = {text.strip().casefold(): meaning for text, meaning in statuses.items()}
        self._is_skipping = False
        self.is_subtracting = False
        """Whether an answer says that the adjustments below the last text went out."""
        self._last_booked_line = 0
        self._unknown: dict[str, int] = {}
        """The first line of each text without an answer."""
        if self._may_have_texts and table.above:
            title = table.above[-1]
            if self._excludes_lines(text := _joined(title.cells)):  # Other titles are harmless.
                self._note(text, title.line, is_location=False)

    def read(self, row: Row, cells: Sequence[Any]) -> Row:
        """Return the row, marked as skipped if an answer excludes the lines below its text."""
        if not self._may_have_texts:
            return row
        is_complete = self._amount in row.values and "sku" in row.values
        if not is_complete and (text := self._text_in(row, cells)):
            self._note(text, row.line, is_location=self._names_location(cells))
            is_order_line = self._table.kind == "orders" and "sku" in row.values
            if self._amount in row.values or is_order_line:  # It would be rejected otherwise.
                return Row(row.line, {}, skip=ONLY_TEXT)
        elif self._is_skipping:
            return Row(row.line, row.values, skip=_SKIPPED)
        elif self._books_units(row):
            self._last_booked_line = row.line
        return row

    def _books_units(self, row: Row) -> bool:
        """Return whether a text above this row could change the result."""
        if not self._unknown:
            return False
        if "sku" not in row.values or is_total(str(row.values["sku"])):
            return False
        quantity = row.values.get(self._amount)
        if quantity in (0, "0"):
            return self._table.wanted.subject == "stock"
        return not is_blank(quantity) or bool(self._table.columns.by_location)

    def _text_in(self, row: Row, cells: Sequence[Any]) -> str:
        """Return the text of a line that is about no item, or else ""."""
        filled = [str(cell).strip() for cell in cells if not is_blank(cell)]
        text = _joined(filled)
        sku = str(row.values.get("sku", ""))
        if self._excludes_lines(sku or text):
            return text
        if is_total(sku or text) or not any(map(str.isalpha, text)):
            return ""
        if self._amount in row.values and text[0].isdigit():  # This is like `3 pcs`.
            return ""
        return "" if self._may_list_item(sku, filled) else text

    def _may_list_item(self, sku: str, filled: Sequence[str]) -> bool:
        """Return whether a line with these filled cells may be an item that lacks its quantity."""
        is_one_word = " " not in sku
        if is_one_word and any(map(str.isdigit, sku)):
            return True
        # An item without a quantity is common in a stock list, but rare among movements.
        is_movement = self._table.wanted.subject == "changes"
        if len(filled) == 1:
            return is_one_word and sku.isupper() and not is_movement
        if not is_movement or not sku or sku.isupper():
            return True
        return any(number_of(cell) is not None for cell in filled)

    def _excludes_lines(self, text: str) -> bool:
        """Return whether a text is recognized. Like a heading, it must have only known words."""
        if self._table.kind == "orders":
            return subject_of(text) in ("void", "return") and not self._table.heading_for("status")
        return self._table.kind == "receive" and says_not_arrived(text)

    def _names_location(self, cells: Sequence[Any]) -> bool:
        """Return whether `DefaultLocationCheck` is responsible for a line with these cells."""
        table = self._table
        if table.location or "location" in table.columns.cells or table.kind == "count":
            return False
        return bool(section_place(cells, table.locations))

    def _note(self, text: str, line: int, *, is_location: bool) -> None:
        """Follow the answer about a text, or keep the text to ask about it."""
        meaning = self._answers.get(text.casefold() + _SUFFIX)
        if meaning is None and not is_location and len(self._unknown) < _TEXTS_MAX:
            self._unknown.setdefault(text, line)
        self.is_subtracting = meaning == "out"
        self._is_skipping = meaning == "skip"

    def questions(self) -> list[Question]:
        """Return a question for each text that has booked lines below it."""
        last_line = self._last_booked_line
        texts = {text: line for text, line in self._unknown.items() if line <= last_line}
        questions = [self._ask(text, line) for text, line in texts.items()]
        if len(questions) > 1:  # A list may have a text for each of its categories.
            statuses: dict[str, str] = {}
            for question in questions:
                statuses |= question.answers[-1].options["statuses"]
            label = Message("import the lines below all of these texts as they are")
            first = questions[0]
            questions[0] = evolve(first, answers=(*first.answers, answer(label, statuses=statuses)))
        return questions

    def _ask(self, text: str, line: int) -> Question:
        cause = Message(
            "line {line} says {text!r:.60}, which may exclude the lines below it",
            line=line,
            text=text,
        )
        labels = {"skip": Message("skip them")}
        if self._table.kind == "orders":
            labels["sold"] = Message("import these lines")
        elif self._table.kind == "adjust":
            cause = Message("{cause}, or give their direction", cause=cause)
            labels["out"] = Message("subtract them")
            labels["in"] = Message("take the numbers as they are")
        else:
            labels["in"] = Message("import these lines")
        key = text + _SUFFIX
        answers = [answer(label, statuses={key: meaning}) for meaning, label in labels.items()]
        return Question("line", text, cause, tuple(answers))


def _joined(cells: Sequence[Any]) -> str:
    """Return the text of a line, by which an answer refers to it."""
    filled = [str(cell).strip() for cell in cells if not is_blank(cell)]
    return ", ".join(filled)[:_TEXT_CHARS].strip()
