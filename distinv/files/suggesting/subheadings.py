"""Judge the texts between the rows, such as `Items to follow`, which concern the lines below."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from distinv._util.messages import Message
from distinv.files.questions import answer
from distinv.files.reading.cell_formats import is_blank, is_total, number_of
from distinv.files.reading.row_reader import Row
from distinv.files.reading.table import Table
from distinv.files.suggesting.topics import subject_of
from distinv.files.words import words_for
from distinv.model import Question

_TEXTS_MAX = 20
"""Number of different texts that are reported, and of those that are asked about."""
_TEXT_CHARS = 100
_PHRASE_END = re.compile(r"[,;:.()/–]| - ")
_NOT_ARRIVED = words_for("mark_not_arrived")
_AROUND = words_for("around_not_arrived").keys
_SUFFIX = " (subheading)"
"""This keeps an answer about the text `Cancelled` from redefining the status `Cancelled`."""
_SKIPPED = Message("below a text whose lines are skipped")
_ONLY_TEXT = Message("with only a text")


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
        self._last_booked_line = 0
        self._contradicting: dict[str, int] = {}
        self._unknown: dict[str, int] = {}
        """The first line of each text without an answer."""

    def read(self, row: Row, cells: Sequence[Any]) -> Row:
        """Return the row, marked as skipped if an answer excludes the lines below its text."""
        if not self._may_have_texts:
            return row
        is_complete = self._amount in row.values and "sku" in row.values
        if not is_complete and (text := self._text_in(row, cells)):
            self._note(text, row.line)
            is_order_line = self._table.kind == "orders" and "sku" in row.values
            if self._amount in row.values or is_order_line:  # It would be rejected otherwise.
                return Row(row.line, {}, skip=_ONLY_TEXT)
        elif self._is_skipping:
            return Row(row.line, row.values, skip=_SKIPPED)
        elif self._books_units(row):
            self._last_booked_line = row.line
        return row

    def questions(self) -> list[Question]:
        """Return the questions that stop the import."""
        return self._ask_about(self._contradicting)

    def doubts(self) -> list[Question]:
        """Return the texts that were not understood."""
        return self._ask_about(self._unknown)

    def _books_units(self, row: Row) -> bool:
        """Return whether a text above this row could change the result."""
        if not self._contradicting and not self._unknown:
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
        text = ", ".join(filled)[:_TEXT_CHARS].strip()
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
        if self._table.kind != "receive":
            return False
        phrases = [phrase for phrase in _PHRASE_END.split(text) if _NOT_ARRIVED.occurs_in(phrase)]
        return any(_AROUND.issuperset(_NOT_ARRIVED.others_in(phrase)) for phrase in phrases)

    def _note(self, text: str, line: int) -> None:
        """Follow the answer about a text, or keep the text to ask about it."""
        meaning = self._answers.get(text.casefold() + _SUFFIX)
        if meaning is None:
            # Among skipped lines, an unknown text may end their section or merely divide it.
            must_ask = self._is_skipping or self._excludes_lines(text)
            texts = self._contradicting if must_ask else self._unknown
            if len(texts) < _TEXTS_MAX:
                texts.setdefault(text, line)
        self._is_skipping = meaning == "skip"

    def _ask_about(self, texts: dict[str, int]) -> list[Question]:
        """Return a question for each text that has booked lines below it."""
        booked = "sold" if self._table.kind == "orders" else "in"
        questions = []
        for text, line in texts.items():
            if line > self._last_booked_line:
                continue
            cause = Message(
                "line {line} says {text!r:.60}, which may exclude the lines below it",
                line=line,
                text=text,
            )
            skip = answer(Message("skip them"), statuses={text + _SUFFIX: "skip"})
            book = answer(Message("import these lines"), statuses={text + _SUFFIX: booked})
            questions.append(Question("line", text, cause, (skip, book)))
        return questions
