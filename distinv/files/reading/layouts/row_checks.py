"""Checks for files whose rows are all valid, but which would not book what the user expects."""

import re
from collections.abc import Callable, Mapping, Sequence
from itertools import islice
from typing import Any

from distinv._util.messages import Message, join_messages, term
from distinv.files.questions import asking
from distinv.files.reading.layouts.missing_columns import choices
from distinv.files.reading.layouts.places import section_place
from distinv.files.reading.layouts.titles import book_at
from distinv.files.reading.layouts.topics import topic_of
from distinv.files.reading.rows.columns import Columns, ignore
from distinv.files.reading.rows.missing_skus import BY_NAME, LEAVE_OUT
from distinv.files.reading.rows.row_reader import Row
from distinv.files.reading.rows.table import Table
from distinv.files.role_names import role_name
from distinv.model import MAIN, Question

NOTHING_SOLD = Message("no line has a SKU, so nothing was sold; check the export")
_SAMPLED_ROWS = 50
_DEFAULT_SHEET = re.compile(r"(Sheet|[^\W\d]+ *1)?")
"""Matches the name that a spreadsheet program gives its first sheet, such as `Tabelle1`."""


def sample_rows(table: Table) -> list[Any]:
    """Return the cells of the first rows, which show the columns worth offering in a question."""
    return [row.cells for row in islice(table.cell_rows(), _SAMPLED_ROWS)]


class UsableRowCheck:
    """Stops a file whose rows are all skipped, since a broken export must not pass as a success."""

    def __init__(self, table: Table, lack_of: Callable[[Mapping[str, Any]], str]) -> None:
        """`lack_of` returns the role that a row's values lack, `total` for a total, or else ""."""
        self._table = table
        self._lack_of = lack_of
        self._is_satisfied = False
        self._first_lines: dict[str, int] = {}
        """The first line for each lacking role, and for each reason to skip a row."""
        self._has_names = False
        """Whether a row without a SKU has a name that could take its place."""

    @property
    def has_rows(self) -> bool:
        """Whether the file has any row other than a total."""
        return self._is_satisfied or bool(self._first_lines)

    def add(self, row: Row, parts: Sequence[dict[str, Any]]) -> None:
        """Note why a row is unusable, until one is usable. `parts` has its values by location."""
        if self._is_satisfied:
            return
        reasons = [row.skip or self._lack_of(part) for part in parts]
        if row.problem or not all(reasons):  # An invalid row is reported anyway.
            self._is_satisfied = True
            return
        if "sku" in reasons and "row_name" in row.values:
            self._has_names = True
        for reason in reasons:
            if reason != "total":  # A SKU such as "Total" is judged against the existing items.
                self._first_lines.setdefault(reason, row.line)

    def check(self, columns_of_file: Callable[[], Columns]) -> None:
        """Raise AnswerNeeded if no row was usable. The answers come from `columns_of_file()`."""
        if self._is_satisfied or not self._first_lines:
            return
        table = self._table
        wanted = table.wanted
        lacking_role = wanted.amount if wanted.amount in self._first_lines else "sku"
        if "sku" in self._first_lines:
            if table.kind == "orders" and table.options.missing_skus == "skip":
                table.notes.append(NOTHING_SOLD)
                return
            if self._has_names and table.options.missing_skus != "name":
                raise asking(self._ask_about_empty_column("sku", columns_of_file))
        skip_reasons = [reason for reason in self._first_lines if reason not in wanted.needed]
        if not skip_reasons:
            raise asking(self._ask_about_empty_column(lacking_role, columns_of_file))
        if wanted.subject != "changes":  # In a list of changes, only the user's answers skip lines.
            raise asking(self._ask_about_skipped_lines(skip_reasons, lacking_role))

    def _ask_about_skipped_lines(self, reasons: Sequence[str], lacking_role: str) -> Question:
        """Say why every line is skipped, and offer to ignore the column that causes it."""
        text = Message(
            "nothing can be imported: the file has only lines {reasons} (see line {line})",
            reasons=join_messages(Message(" and "), map(_translatable, sorted(reasons))),
            line=self._first_lines[reasons[0]],
        )
        if lacking_role in self._first_lines:
            text = Message(
                "{cause} and lines without a value for {role}",
                cause=text,
                role=role_name(lacking_role),
            )
        text = Message("{cause}; correct these lines, or export the file again", cause=text)
        label = self._column_that_skips(reasons)
        return Question("column", label or "", text, (ignore(label),) if label else ())

    def _column_that_skips(self, reasons: Sequence[str]) -> str | None:
        """Return a column whose only use is to skip these lines, so that it can be ignored."""
        table = self._table
        for rule in reversed(table.layout.skip):
            if rule.reason not in reasons:
                continue
            for label in (*rule.when, *rule.unless):
                if label not in table.meanings:
                    return label
        return table.heading_for("tracked") or table.heading_for("untracked")

    def _ask_about_empty_column(
        self, role: str, columns_of_file: Callable[[], Columns]
    ) -> Question:
        """Say that no line has a SKU or a quantity, and offer the columns that may hold it."""
        table = self._table
        if role == "sku":
            lack = Message("no line has a SKU")
        else:
            lack = Message("no line has a quantity")
        if label := table.heading_for(role):
            lack = Message("{lack} in column {label!r:.60}", lack=lack, label=label)
        text = Message(
            "nothing can be imported: {lack}; fill it in, in the file or in the system that "
            "exported it",
            lack=lack,
        )
        has_names = role == "sku" and self._has_names and table.options.missing_skus != "name"
        answers = [BY_NAME] if has_names else []
        has_headings = not isinstance(table.options.columns, Sequence)
        # A known export has no other column by which both its lists and its orders name an item.
        if has_headings and not (has_names and table.layout.grouped):
            answers += choices(role, columns_of_file(), sample_rows(table))
        if role == "sku" and table.kind == "orders" and not table.options.missing_skus:
            answers.append(LEAVE_OUT)
        kind = "missing_skus" if has_names else "missing_column"
        return Question(kind, role, text, tuple(answers))


def _translatable(reason: str) -> Message:
    """Return a reason to skip as a message. That of a layout's rule is a plain string."""
    return reason if isinstance(reason, Message) else term(reason)


class DefaultLocationCheck:
    """Warns or asks if every line goes to the default location, but another may be meant."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._amount = table.wanted.amount
        self._applies = bool(self._amount) and table.kind != "count"
        """Items have no location, and a stocktake has its own."""
        self._has_locations = False
        self._section: Question | None = None
        """The question about a line with only a location, as in a report grouped by branch."""

    def add(self, row: Row, parts: Sequence[dict[str, Any]], cells: Sequence[Any]) -> None:
        """Look for the first section title, for as long as no row has a location of its own."""
        if not self._applies:
            return
        if "location" in parts[0]:
            self._has_locations = True
        if self._has_locations or self._section is not None:
            return
        may_be_title = self._amount not in row.values and not self._table.is_json
        if may_be_title and (location := section_place(cells, self._table.locations)):
            self._section = self._ask_about(row.line, location)

    def check(self) -> None:
        """Raise AnswerNeeded for a section title. Add a note if unread text may name a location."""
        table = self._table
        if not self._applies or self._has_locations:
            return
        if self._section is not None:
            if table.has_handwritten_layout and self._section.subject not in table.locations:
                return  # The layout's author may call the default location otherwise.
            raise asking(self._section)
        has_title = table.above or not _DEFAULT_SHEET.fullmatch(table.layout.sheet or "")
        if has_title or any(topic_of(heading) != "money" for heading in table.unused):
            note = Message(
                "no location was read from the file, so every line is booked at {location!r}",
                location=MAIN,
            )
            table.notes.append(note)

    def _ask_about(self, line: int, location: str) -> Question:
        """Ask for a location column, since no option books each section at its own location."""
        table = self._table
        text = Message(
            "line {line} names the location {location!r:.60}, perhaps for the lines below it; add "
            "a column with the location of each line",
            line=line,
            location=location,
        )
        if table.is_listed or not table.heading_for(self._amount):  # The answer needs a heading.
            return Question("location", location, text)
        return Question("location", location, text, (book_at(MAIN, table),))
