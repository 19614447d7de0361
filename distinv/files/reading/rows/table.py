"""Read a file in any supported format by its layout, as rows of named values."""

import itertools
from collections.abc import Container, Iterator, Mapping, Sequence, Set
from functools import lru_cache
from typing import Any

from attrs import Factory, define, evolve, field

from distinv._util.messages import Message, text_of
from distinv.errors import InvalidRequest
from distinv.files.formats.cell_formats import NumberFormat, clean, is_blank, is_total
from distinv.files.formats.cells import COLUMNS_MAX, NO_ROWS, CellRow, Rows
from distinv.files.formats.export_columns import is_exported
from distinv.files.formats.marked_cells import settle
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.columns import (
    RETURNED_AT,
    Columns,
    Wanted,
    ignore,
    labels_of,
    numbered_labels,
)
from distinv.files.reading.rows.corrections import (
    RECEIVED,
    Corrections,
    is_negative,
    received_units,
)
from distinv.files.reading.rows.dates import Dates
from distinv.files.reading.rows.options import with_answers, with_origins
from distinv.files.reading.rows.row_reader import Row, RowReader
from distinv.files.reading.rows.skip_rules import SkipRules, TestedLine
from distinv.files.reading.rows.systems import known_for_sale
from distinv.files.role_names import role_name
from distinv.files.words import heading_of
from distinv.import_options import ANY_RECORD, ImportOptions
from distinv.layout import IGNORE, Layout, Meaning
from distinv.model import Question

INHERITED = ("location", "reference", "against", "direction", "date")
"""The roles whose value around a JSON list applies to every row."""
OUTER = "(outer)"
"""The suffix that tells a key around a JSON list from a row's key of the same name."""
READERS_MAX = 256
"""Number of different sets of JSON keys whose readers are cached."""
_HIDDEN = Message("that are hidden or filtered out")


@define
class Table:
    """A file whose format and columns are known. Its rows can be read repeatedly."""

    layout: Layout
    wanted: Wanted
    options: ImportOptions
    locations: Sequence[str]
    source: Rows = NO_ROWS
    columns: Columns = Factory(lambda self: Columns([], self.wanted), takes_self=True)
    """For JSON, the headings are all keys seen so far, and the positions are in each reader."""
    number_format: NumberFormat = field(init=False)
    given_layout: Layout | None = None
    """The layout that was passed to the import, with the options applied."""
    heading_line: int | None = None
    above: list[CellRow] = field(factory=list)
    """The rows above the headings."""
    repeated_headings: set[int] = field(factory=set)
    words: dict[str, str] = field(factory=dict)
    """The meanings that were guessed for the file's statuses and directions."""
    unconfirmed: dict[str, str] = field(factory=dict)
    """The guessed role of each heading that nobody has confirmed."""
    is_literal: bool = False
    """Whether the file is machine-generated, so that its values are taken literally."""
    is_export: bool = False
    """Whether distinv exported the file. If so, new names are not checked for typos."""
    notes: list[str] = field(factory=list)
    """Notes for the import report on how the file was read."""
    doubts: list[Question] = field(factory=list)
    """Warnings with optional answers, such as about unused names. They do not stop the import."""
    dates: Dates = field(factory=Dates, init=False)
    digest: str = ""
    is_plain: bool = True
    """Whether every imported column has one of distinv's standard headings."""
    unsellable: Sequence[str] = ()
    """The existing locations whose stock cannot be sold."""
    unused: tuple[str, ...] = ()
    """Headings of the columns that the import ignores."""
    other_uses: dict[str, str] = field(factory=dict)
    """The use of each column that a step has read, whatever its role. See `column_uses`."""
    outer_texts: dict[str, str] = field(factory=dict)
    """The values around a JSON list that the rows do not inherit, by their labels."""
    _outer: dict[str, str] = field(factory=dict)
    """The role of each key around a JSON list. It is empty for a key that must be asked about."""
    _has_locations: bool | None = None

    def __attrs_post_init__(self) -> None:
        self.number_format = NumberFormat(self.options.decimal)

    @property
    def has_handwritten_layout(self) -> bool:
        """Whether a person wrote the whole layout. An import always saves the format too."""
        return self.given_layout is not None and self.given_layout.format is None

    @property
    def has_export_headings(self) -> bool:
        """Whether the file has the columns of an export, even if a spreadsheet has resaved it."""
        return self.is_export or is_exported(self.headings, is_workbook=False)

    @property
    def kind(self) -> str:
        return self.layout.kind

    @property
    def location(self) -> str | None:
        """The location of the lines that name none, if the layout states one."""
        return self.layout.location or None

    @property
    def is_json(self) -> bool:
        return self.layout.format == "json"

    @property
    def has_scans(self) -> bool:
        """Whether each line is a scanned code that stands for one unit."""
        return self.layout.scans

    @property
    def is_listed(self) -> bool:
        """Whether the user listed the columns because the file has no headings."""
        return not self.layout.heading_row and not self.has_scans

    def labels(self, headings: Sequence[str]) -> list[str]:
        """Return the names by which a layout refers to these columns."""
        return labels_of(headings) if self.layout.heading_row else numbered_labels(len(headings))

    def used_layout(self, *, in_units: bool | None = None) -> Layout:
        """Return the layout to save, which tells a person's decisions from the import's guesses."""
        return with_origins(self._completed_layout(in_units), self.options, self.given_layout)

    def _completed_layout(self, in_units: bool | None) -> Layout:
        """Return the layout with everything that the options and the rows have added to it."""
        statuses = with_answers(self.words, self.options.statuses)
        decimal: Any = self.number_format.decimal or self.layout.decimal
        layout = evolve(self.layout, **self.options.answers(), statuses=statuses, times=self.times)
        layout = evolve(layout, decimal=decimal, in_units=in_units)
        if not layout.stock_figures or layout.is_guess("stock_figures"):
            layout = evolve(layout, stock_figures="for-sale" if known_for_sale(layout) else None)
        layout = evolve(layout, stock_figures=self.options.stock_figures or layout.stock_figures)
        if self.kind == "expect":
            layout = evolve(layout, unlisted_items=tuple(self.options.unlisted_items or ()))
        if self.options.against == ANY_RECORD:
            layout = evolve(layout, against=ANY_RECORD)
        if self.number_format.prices_mislead:  # They must not cast doubt on later files.
            layout = evolve(layout, prices=())
        return layout

    @property
    def times(self) -> dict[str, str]:
        """The treatment of columns of dates. The options override the layout, and come last."""
        return with_answers(self.layout.times, self.options.times)

    @property
    def headings(self) -> list[str]:
        return self.columns.headings

    @property
    def meanings(self) -> dict[str, str]:
        """The meaning of each heading or JSON key that is read, as a column mapping gives it."""
        roles = {label: role for label, role in self.layout.columns.items() if role != IGNORE}
        return roles if self.layout.heading_row else {role: role for role in roles.values()}

    @property
    def guessed_roles(self) -> dict[str, str]:
        """The roles that were guessed for this file, or for the one that its layout came from."""
        roles = dict(self.unconfirmed)
        for label, role in self.layout.columns.items():
            if self.layout.is_guess(f"columns.{label}") and heading_of(label) != heading_of(role):
                roles[label] = role
        return roles

    def may_be_guessed(self, label: str) -> bool:
        """Return whether a column's role is open to a question, because nobody chose it."""
        return label in self.guessed_roles

    def source_rows(self) -> Iterator[CellRow]:
        """Return the rows below the headings. Unlike `cell_rows`, this needs no known JSON keys."""
        if self.heading_line is None:
            return self.source.all_rows(width=len(self.headings))
        return self.source.rows_below(self.heading_line, width=len(self.headings))

    def cell_rows(self) -> Iterator[CellRow]:
        """Yield the raw rows, with their cells aligned to `headings`."""
        for row in self.source_rows():
            if self.is_json:
                values = [row.cells.get(name) for name in self.headings]
                row = CellRow(row.line, ["" if value is None else value for value in values])
            yield row

    def column(self, position: int) -> Iterator[Any]:
        """Yield the cells of one column, without repetitions of its heading."""
        cells = (row.cells[position] for row in self.cell_rows() if position < len(row.cells))
        return (cell for cell in cells if cell != self.headings[position])

    def heading_for(self, name: str) -> str | None:
        """Return the heading or JSON key of the column `name`, if there is such a column."""
        keys = (key for key, role in self.layout.columns.items() if role == name)
        return self.columns.heading_for(name) or next(keys, None)

    def rows(self) -> Iterator[Row]:
        """Yield the rows as named values.

        Raises InvalidRequest if the file is not a table. After the last row, raises AnswerNeeded if
        the meaning of a word or a column is unknown.
        """
        is_json = self.is_json
        corrections = Corrections(self.wanted, self.options.statuses, self._direction_of)
        rules = SkipRules(self._tested_lines)
        row = None
        for raw, reader, cells, problem in self._lines():
            row = self._read_line(raw.line, reader, cells, corrections, rules)
            if problem:  # A malformed line explains any other problem.
                row = Row(row.line, row.values, problem)
            if raw.hidden:
                self._check_hidden(row)
            if raw.hidden and self.options.hidden_rows == "skip":
                row = Row(row.line, {}, skip=_HIDDEN)
            elif not raw.problem:
                row = self._in_context(row, cells)
            parts = [row.values]
            if reader.columns.by_location and not row.problem and row.skip != _HIDDEN:
                parts = reader.split_by_location(row.values, cells, len(raw.cells))
            for values in parts:
                is_filled_in = is_json and corrections.fill_in(values)
                if is_filled_in or reader.has_modifiers:
                    row = _modify(row, values, corrections, reader.layout)
                yield Row(row.line, values, row.problem, row.skip)
                if RECEIVED in values and _has_received_units(row):
                    units = received_units(values)
                    yield Row(row.line, values | {"quantity": units, "column": RECEIVED})
            self._watch(row, parts, reader, cells)
        if row is None:
            self.notes.append(Message("the file has no rows"))
        questions = corrections.questions(self.heading_for, self.columns.mapped, self._doubts_signs)
        self.words |= {word: meaning for word, meaning in corrections.directions.items() if meaning}
        self._finish(questions)

    def _check_hidden(self, row: Row) -> None:
        """Raise AnswerNeeded if a hidden row may change the stock, and nobody has decided that."""
        if self.options.hidden_rows or not self.wanted.amount or row.skip:
            return
        lack = self._lack_of(row.values)
        has_stock_by_location = lack == self.wanted.amount and bool(self.columns.by_location)
        if lack and not has_stock_by_location:
            return
        text = Message(
            "the sheet has rows that are hidden or filtered out (see line {line})", line=row.line
        )
        answers = (
            answer(Message("import only the visible rows"), hidden_rows="skip"),
            answer(Message("import the hidden rows too"), hidden_rows="read"),
        )
        raise asking(Question("hidden_rows", "", text, answers))

    def _read_line(
        self,
        line: int,
        reader: RowReader,
        cells: Sequence[Any],
        corrections: Corrections,
        rules: SkipRules,
    ) -> Row:
        """Return a line's values after applying the layout's conventions, rules and defaults."""
        layout = reader.layout
        values = reader.values(cells)
        self._tidy(values, reader, cells)
        if layout.kind == "expect":
            corrections.continue_purchase(values)
        problem = self._problem_in(values, reader)
        skip = None
        try:
            if layout.grouped or layout.sku_format != "cell":
                corrections.complete(values, layout)
            if layout.skip and (rule := rules.find(layout.skip, line, reader.tested(cells))):
                skip = reader.apply(rule, cells, values)
        except InvalidRequest as error:
            problem = problem or text_of(error)
        if self._read_name(values, reader, cells):
            problem = problem or self._problem_in(values, reader)
        if layout.location:
            values.setdefault("location", layout.location)
        if layout.scans and "sku" in values:
            values[self.wanted.amount] = 1
        return Row(line, values, problem, None if problem else skip)

    def _read_name(self, values: dict[str, Any], reader: RowReader, cells: Sequence[Any]) -> bool:
        """Add a row's full name, and return whether it replaces the SKU. Subclasses read names."""
        return False

    def _in_context(self, row: Row, cells: Sequence[Any]) -> Row:
        """Return a row as the texts above it make it. Only subclasses read such texts."""
        return row

    def _tested_lines(self) -> Iterator[TestedLine]:
        """Read the file again, for the skip rules that compare a line with others."""
        for row, reader, cells, _ in self._lines():
            if reader.layout.skip:
                sku = str(reader.values(cells).get("sku", ""))
                yield TestedLine(row.line, sku, reader.tested(cells))

    def meaning_of(self, key: str) -> Meaning | None:
        """Return the meaning of an order status, or None if it is unknown."""
        return self.layout.words.get(key)

    def _direction_of(self, word: str) -> str | None:
        """Return the direction of a word that the layout lacks, if it is evident."""
        return {"+": "in", "in": "in", "-": "out", "out": "out"}.get(word.strip())

    def _doubts_signs(self, negated: Set[str]) -> bool:
        """Return whether to ask if a positive `Sale` among negative lines is a reversal.

        `negated` has the words that turned a sign. Without a layout, a person who has mapped the
        column has already answered.
        """
        return "direction" not in self.columns.mapped

    def _watch(
        self, row: Row, parts: Sequence[dict[str, Any]], reader: RowReader, cells: Sequence[Any]
    ) -> None:
        """Show a line to the checks of a subclass. `parts` has its values for each location."""

    def _finish(self, questions: Sequence[Question]) -> None:
        """Ask the questions that are left after the last row."""
        if questions:
            raise asking(*questions)

    def new_column(self, label: str) -> Question:
        """Return the question about a heading that the layout lacks. Free roles come first."""
        roles = sorted(self.wanted.all, key=lambda role: role in self.layout.columns.values())
        if label in self._outer:
            roles = [role for role in roles if role in INHERITED]
        answers = [
            answer(Message("read it as the {role}", role=role_name(role)), columns={label: role})
            for role in roles
        ]
        text = Message("column {label!r:.60} is not in the layout", label=label)
        return Question("column", label, text, (ignore(label), *answers))

    def _lines(self) -> Iterator[tuple[CellRow, RowReader, Sequence[Any], str | None]]:
        """Yield each raw row with its reader, a cell for each heading, and its problem."""
        reader = RowReader(self.columns, self.layout)
        reader_of = lru_cache(READERS_MAX)(self._reader_of)  # Each JSON object has its own keys.
        essential = _essential_cells(self.columns)
        is_json = self.is_json
        has_stray_text = False
        for row in self._noted_rows():
            cells = row.cells
            unreadable = None
            if is_json:
                reader = reader_of(tuple(cells))
                cells = ["" if cell is None else cell for cell in cells.values()]
            if row.marked:  # A workbook has errors, formulas or merged cells in this row.
                amount = self.wanted.amount or None
                settled = settle(
                    cells, self.headings, essential, amount, is_literal=self.is_literal
                )
                if settled is None:
                    continue
                cells = settled.cells
                unreadable = settled.problem
            if cells and cells == reader.headings:
                self.repeated_headings.add(row.line)
                continue  # The headings are repeated on each printed page.
            problem = row.problem or unreadable or reader.problem(cells)
            if lacking := len(reader.headings) - len(cells):
                cells = [*cells, *[""] * lacking]
            if reader.nameless and not has_stray_text:
                has_stray_text = self._note_stray_text(reader.stray(cells), row.line)
            yield row, reader, cells, problem

    def _noted_rows(self) -> Iterator[CellRow]:
        """Yield the raw rows below the headings, and record what they show about the file."""
        for row in self.source_rows():
            if not row.quoted:
                self.is_export = False  # A spreadsheet resaved the file and may have mangled SKUs.
            if row.note and row.note not in self.notes:
                self.notes.append(row.note)
            yield row

    def _note_stray_text(self, text: str, line: int) -> bool:
        """Report text that no heading accounts for. Return whether there was any."""
        if text:
            self.notes.append(
                Message(
                    "ignored text in a column without a heading, such as {text!r:.60} in line "
                    "{line}",
                    text=text,
                    line=line,
                )
            )
        return bool(text)

    def _tidy(self, values: dict[str, Any], reader: RowReader, cells: Sequence[Any]) -> None:
        """Clean a row's values, label an unlabeled sum, and append any variants to the SKU."""
        if not self.is_literal:
            self._clean(values)
            if not values.get("sku") and reader.is_sum(values, cells, self.wanted.amount):
                values["sku"] = "Total"
        if "variant" in values:
            variants = [clean(str(cell)) for cell in values.pop("variant") if not is_blank(cell)]
            if variants and self._lack_of(values) not in ("sku", "total"):
                values["sku"] = "-".join([str(values["sku"]), *variants])

    def _problem_in(self, values: Mapping[str, Any], reader: RowReader) -> str | None:
        """Return an error message if the location or the sign of a row is unclear."""
        expects_location = reader.layout.needs_location and not self.is_literal
        lacks_location = expects_location and "location" not in values
        if lacks_location and self._any_line_has_location() and not self._lack_of(values):
            return Message("the location is missing; enter a location in every line")
        only_subtracts = "subtract" in values and self.wanted.amount not in reader.columns.cells
        if only_subtracts and is_negative(values["subtract"]):
            return Message("a quantity to subtract cannot be negative")
        return None

    def _any_line_has_location(self) -> bool:
        """Return whether the location column is in use. The first call may read the whole file.

        A gap among filled cells is an error, but an entirely empty column means the default
        location.
        """
        if self._has_locations is None:
            columns = map(self.column, self.columns.cells.get("location", ()))
            self._has_locations = not all(map(is_blank, itertools.chain(*columns)))
        return self._has_locations

    def _lack_of(self, values: Mapping[str, Any]) -> str:
        """Return why a row books nothing: the role that it lacks, or `total`. Else return ""."""
        amount = self.wanted.amount
        if "sku" not in values:
            return "sku"
        if is_total(str(values["sku"])):
            return "total"
        # An order line without a quantity is rejected, so it does not pass unnoticed.
        is_optional = amount and self.wanted.subject != "orders"
        return amount if is_optional and is_blank(values.get(amount)) else ""

    def column_with(self, skus: Container[str], least: int, *, short_ids: bool) -> str | None:
        """Return the heading of a likelier column of SKUs. Only subclasses, which guess, do so."""
        return None

    def _clean(self, values: dict[str, Any]) -> None:
        """Strip padding from text values, and drop a placeholder location such as `N/A`."""
        for column, value in values.items():
            if type(value) is not str or value.isalnum():
                continue
            if column != "location" or value not in self.locations:
                values[column] = clean(value, is_code=column not in ("name", "note", "reason"))
        location = values.get("location")
        if location is not None and location not in self.locations and is_blank(location):
            del values["location"]

    def role_of(self, key: str) -> str | None:
        """Return the role of a JSON key, if any. Objects often omit distinv's optional keys."""
        roles = self.layout.columns
        is_own = key in self.wanted.all and key != RETURNED_AT and key not in roles.values()
        return roles.get(key.strip(), key if is_own else None)

    def inherit(self, outer: dict[str, Any]) -> dict[str, Any]:
        """Note the keys around a JSON list. Return those for every row, such as its `store`."""
        roles = {heading_of(label): role for label, role in self.layout.columns.items()}
        roles.update(self.layout.columns)  # An exact spelling takes precedence.
        common = {}
        for key, value in outer.items():
            is_list = type(value) is list
            label, role = self._outer_entry(key, roles, is_list=is_list)
            if role in INHERITED and not is_list:
                common[label] = value
            elif type(value) in (str, int):
                self.outer_texts[label] = str(value)
            if role or value not in (None, "", []):
                self._outer[label] = role
        return common

    def _outer_entry(self, key: str, roles: Mapping[str, str], *, is_list: bool) -> tuple[str, str]:
        """Return the label and role of a key around a JSON list. The role is empty if it is new.

        A layout lists such a key as `key (outer)`, or as `key` if the rows inherit it.
        """
        outer_label = f"{key} {OUTER}".strip()
        outer_role = roles.get(outer_label) or roles.get(heading_of(outer_label), "")
        plain_role = self.role_of(key) or roles.get(heading_of(key), "")
        if not outer_role and plain_role in ("", IGNORE, *INHERITED):
            return key, plain_role
        # An option has given the ignored key a role. An outer date is still that of the export.
        if plain_role in INHERITED and plain_role != "date" and not is_list:
            return key, plain_role
        return outer_label, outer_role

    def is_nested(self, key: str) -> bool:
        """Return whether the keys of the JSON object under `key` are columns of their own."""
        return any(label.startswith(f"{key}.") for label in self.layout.columns)

    def _json_reader(self, keys: list[str]) -> RowReader:
        """Return a reader for these keys, and add those that are distinv's own to the layout."""
        roles = dict(self.layout.columns)
        for position in Columns(keys, self.wanted).choose(roles).unused:
            if own_role := self.role_of(keys[position]):
                roles[own_role] = own_role
        self.layout = evolve(self.layout, columns=roles)
        return RowReader(Columns(keys, self.wanted).choose(roles), self.layout)

    def note_headings(self, reader: RowReader) -> None:
        """Record foreign and ignored headings, which make later checks warier of the file."""
        self.is_plain &= reader.is_plain
        names = [reader.headings[position] for position in reader.columns.unused]
        self.unused = tuple(dict.fromkeys([*self.unused, *filter(str.strip, names)]))

    def _reader_of(self, keys: tuple[str, ...]) -> RowReader:
        """Add the keys of a JSON object to the table's headings, and return a reader for them."""
        # JSON can contain lone surrogates, which no report could print.
        headings = [key.encode(errors="backslashreplace").decode() for key in keys]
        self.columns.headings = [*dict.fromkeys([*self.headings, *headings])]
        if len(self.headings) > COLUMNS_MAX:
            raise InvalidRequest(
                Message(
                    "the JSON objects have more than {limit:,} different keys; remove the keys "
                    "that you do not need",
                    limit=COLUMNS_MAX,
                )
            )
        reader = self._json_reader(headings)
        self.note_headings(reader)
        return reader


def _modify(row: Row, values: dict[str, Any], corrections: Corrections, layout: Layout) -> Row:
    """Apply columns such as the direction to the `values` for one of a line's locations.

    Return the line's row, which is marked as skipped or invalid if those columns make it so.
    """
    if row.problem or row.skip:
        return row
    try:
        skip = corrections.modify(values, layout) or None
    except InvalidRequest as error:
        return Row(row.line, row.values, problem=text_of(error))
    return Row(row.line, row.values, skip=skip)


def _has_received_units(row: Row) -> bool:
    """Return whether a purchase order's line needs a second row, for the units that have come."""
    has_both = not is_blank(row.values.get("quantity")) and not is_blank(row.values.get(RECEIVED))
    return has_both and not row.problem and not row.skip


def _essential_cells(columns: Columns) -> dict[int, str]:
    """Return the role at each position where a spreadsheet error must reject the line."""
    roles: dict[int, str] = {}
    for role, positions in columns.cells.items():
        if role not in ("date", "lot", "name_part"):  # An error there leaves the quantity known.
            roles |= dict.fromkeys(positions, role)
    for positions in columns.by_location.values():
        roles |= dict.fromkeys(positions, columns.wanted.amount)
    return roles
