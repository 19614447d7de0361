"""Ask about an open purchase order or shipment whose reference is in a text that books nothing."""

import re
from collections import defaultdict
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from functools import partial

from distinv._util.messages import Message
from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.many_lists import rows_of_each
from distinv.files.booking.documents.records import Balance
from distinv.files.booking.report.tally import Tally
from distinv.files.questions import answer, asking
from distinv.files.reading.layouts.ignored_cells import (
    columns_of,
    is_settled,
    text_at,
    unchosen_columns,
)
from distinv.files.reading.rows.columns import ignore
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.table import Table
from distinv.files.words import words_for
from distinv.import_options import ANY_RECORD
from distinv.model import NO_RECORD, Answer, Question

_HEADING_WORDS = 3
"""In a title, this many words before a number serve as its heading, as in `Order no. 17`."""
_ONE_WORD = re.compile(r"[^\s:]+")
_OTHER_GOODS = answer(Message("treat these as other goods"), against=NO_RECORD)


async def ask_about_mentions(
    backend: Backend, table: Table, tally: Tally, notes: Collection[Sequence[ImportRow]]
) -> None:
    """Raise AnswerNeeded if the file names an open record. The `notes` have none so far."""
    if not notes:
        return
    columns = unchosen_columns(table) | columns_of(table, "note")
    texts = await backend.run_blocking(partial(_texts_around, table, tally.lines_without_goods()))
    if not columns and not texts:
        return
    listing = partial(query_builders.list_incoming, "open")
    records = [record async for _, record in rows_of_each(backend, [listing])]
    if table.kind == "expect":
        records = [record for record in records if not record.source]
    elif table.options.against == ANY_RECORD:  # That option finds a record that fits by itself.
        records = [each for each in records if not any(map(Balance(each).fits, notes))]
    if records:
        search = _Search(table, [record.reference for record in records])
        lines = {row.line for note in notes for row in note}
        await backend.run_blocking(partial(search.ask_about_columns, columns, lines))
        search.ask_about_texts(texts)


def _texts_around(table: Table, lines: Collection[int]) -> list[tuple[str, str]]:
    """Return the titles, the footers among `lines`, and the outer JSON values with their keys."""
    rows = list(table.above)
    if lines and not table.is_json:
        sku_column = table.columns.cells["sku"][0]
        for row in table.cell_rows():
            # An item's line without a quantity is no footer.
            if row.line in lines and not _ONE_WORD.fullmatch(text_at(row, sku_column)):
                rows.append(row)
    texts = [(" ".join(map(str, row.cells)).strip(), "") for row in rows]
    if table.layout.sheet:
        texts.append((table.layout.sheet, ""))
    outer = table.outer_texts.items()
    return texts + [(text, key) for key, text in outer if not is_settled(key, table)]


class _Search:
    def __init__(self, table: Table, references: Sequence[str]) -> None:
        self._table = table
        self._references = {name.lower(): name for name in references}
        names = "|".join(map(re.escape, sorted(self._references, key=len, reverse=True)))
        # `PO-71` and `PO-7/2` are other numbers than `PO-7`.
        self._pattern = re.compile(rf"(?<!\w)(?<!\w[-/])(?:{names})(?![-/.]?\w)")

    def ask_about_columns(self, columns: Mapping[str, int], lines: Container[int]) -> None:
        for label, cells in self._cells_by_column(columns, lines).items():
            names = sorted({name for _, name in cells})
            answers = _using(names)
            if all(cell == name for cell, name in cells):
                role = "against" if self._table.kind == "receive" else "reference"
                read = Message("read it as the open order or shipment")
                answers = [answer(read, columns={label: role})]
            text = Message("column {label!r:.60} names {name!r}", label=label, name=names[0])
            other = _OTHER_GOODS if label in columns_of(self._table, "note") else ignore(label)
            raise asking(Question("mentioned_record", label, text, (*answers, other)))

    def ask_about_texts(self, texts: Sequence[tuple[str, str]]) -> None:
        if names := sorted({name for text, key in texts for name in self._found_in(text, key)}):
            text = Message("the file names {name!r}", name=names[0])
            raise asking(Question("mentioned_record", "", text, (*_using(names), _OTHER_GOODS)))

    def _cells_by_column(
        self, columns: Mapping[str, int], lines: Container[int]
    ) -> dict[str, set[tuple[str, str]]]:
        """Return the cells that have a reference, each with that reference."""
        found = defaultdict(set)
        for row in self._table.cell_rows():
            if row.line not in lines:
                continue
            for label, position in columns.items():
                cell = text_at(row, position)
                for name in self._found_in(cell, label):
                    found[label].add((cell, name))
        return found

    def _found_in(self, text: str, heading: str = "") -> Iterator[str]:
        """Yield the references of open records that occur in a text.

        A plain number, or a plain word inside a longer text, counts only after a heading for
        orders or transfers, because it could be a coincidence.
        """
        text = text.lower()
        for found in self._pattern.finditer(text):
            name = found[0]
            is_distinct = any(map(str.isdigit, name)) or name == text
            before = " ".join(text[: found.start()].split()[-_HEADING_WORDS:])
            if (is_distinct and any(map(str.isalpha, name))) or _heads_records(heading or before):
                yield self._references[name]


def _using(names: Sequence[str]) -> list[Answer]:
    """Return an answer for each record, which takes the whole file."""
    return [
        answer(Message("book the whole file for {name!r}", name=name), against=name)
        for name in names
    ]


def _heads_records(heading: str) -> bool:
    figures = words_for("topic_quantity", "topic_price", "topic_sum", "heading_part_line")
    return words_for("heading_part_record").occurs_in(heading) and not figures.occurs_in(heading)
