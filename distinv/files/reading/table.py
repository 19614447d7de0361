"""Read a file in any supported format by its layout, as rows of named values."""

from __future__ import annotations

import itertools
from collections.abc import Container, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any

import msgspec
from attrs import Factory, define, evolve, field, frozen

from distinv.errors import InvalidRequest
from distinv.files.parsing.cells import COLUMNS_MAX, CellRow, Rows
from distinv.files.parsing.marked_cells import settle
from distinv.files.questions import answer, asking
from distinv.files.reading.cell_formats import NumberFormat, clean, is_blank, is_total, number_of
from distinv.files.reading.columns import Columns, Wanted, ignore, labels_of, positions_of
from distinv.files.reading.corrections import MODIFIERS, Corrections, is_negative
from distinv.files.reading.skip_rules import SkipRules, TestedLine
from distinv.files.words import heading_of
from distinv.layout import IGNORE, Layout, Meaning, SkipRule
from distinv.model import Question

INHERITED = ("location", "reference", "direction", "date")
"""The roles whose value around a JSON list applies to every row."""
OUTER = "(outer)"
"""The suffix that tells a key around a JSON list from a row's key of the same name."""
_READERS_MAX = 256
_LISTS = ("tracked", "untracked", "variant")
"""The roles whose value is the list of all their cells."""
_SPECIAL = ("status", "cancelled", "lot", *_LISTS, *MODIFIERS)
_CORE = ("sku", "quantity", "on_hand", "location", "unit", "reference", "name", "reason", "note")
"""The columns whose headings show whether a file was written for distinv."""


@frozen(kw_only=True)
class ReadingOptions:
    """The user's options for reading a file. Omitted options are detected automatically."""

    format: str | None = None
    columns: Mapping[str, str] | Sequence[str] | None = None
    """A mapping from headings to column names, or a list of names if there are no headings."""
    encoding: str | None = None
    separator: str | None = None
    sheet: str | None = None
    decimal: str | None = None
    create: bool | None = None
    statuses: Mapping[str, str] | None = None
    """The meaning of order statuses, directions and tracking flags. See `StatusMeaning`."""
    changed_orders: str | None = None
    archived_orders: str | None = None
    unmatched_returns: str | None = None
    repeated_lines: str | None = None
    after_undo: str | None = None
    reference_prefix: str | None = None
    guess: bool = True


class Row(msgspec.Struct, frozen=True, gc=False):
    """One row of a file. `line` is its first line number, from 1."""

    line: int
    values: dict[str, Any]
    """Non-empty values by column name. CSV values are always strings."""
    problem: str = ""
    """Reason why the row is invalid, or empty. `values` still holds whatever could be parsed."""
    skip: str = ""
    """Reason why the row has no effect, such as "whose stock is not tracked", or empty."""


# --- reading rows -----------------------------------------------------------------------------


class RowReader:
    """Extracts named values from the rows under one set of headings."""

    def __init__(self, columns: Columns, layout: Layout) -> None:
        self.columns, self.headings, self.layout = columns, columns.headings, layout
        labels = self.headings if layout.heading_row else [""] * len(self.headings)
        found = positions_of(layout.columns, labels)
        self._tested = {
            at: found[at] for rule in layout.skip for at in rule.headings if at in found
        }
        found.pop("problem", None)  # A file of rejected lines has this column.
        self._ignored = [found[key] for key in sorted(found) if layout.columns[key] == IGNORE]
        self._labels = labels_of(self.headings)
        roles = columns.cells.items()
        self._more = {name: at for name, at in roles if len(at) > 1 or name in _SPECIAL}
        self._one = [(name, at[0]) for name, at in roles if name not in self._more]
        self.missing = columns.missing
        """For JSON, the required columns that these keys lack."""
        self.has_modifiers = any(name in columns.cells for name in MODIFIERS)
        self.has_modifiers |= columns.wanted.subject == "changes" and "status" in columns.cells
        self.nameless = [at for at, heading in enumerate(self.headings) if not heading.strip()]
        self.is_plain = not layout.grouped and all(
            self.headings[at].strip().lower() == name or not layout.heading_row
            for name, (at, *_) in columns.cells.items()
            if name in _CORE
        )

    def values(self, cells: Sequence[Any]) -> dict[str, Any]:
        values = {name: cells[at] for name, at in self._one if cells[at] != ""}
        for name, positions in self._more.items():
            if name in _LISTS:
                values[name] = [cells[at] for at in positions]
            elif name in ("status", "cancelled", "barcode"):
                filled = {self._labels[at]: cells[at] for at in positions if cells[at] != ""}
                if filled:
                    values[name] = tuple(filled.values()) if name == "barcode" else filled
            elif name == "lot":
                values[name] = [str([cells[at] for at in of]) for of in (positions, self._ignored)]
            elif name == "direction":  # A dash is a direction, not a blank.
                values[name] = cells[positions[0]]
            elif (first := _first(cells, positions)) != "":
                values[name] = first
        return values

    def tested(self, cells: Sequence[Any]) -> dict[str, str]:
        """Return the cells that the skip rules test, by their labels."""
        return {label: str(cells[at]).strip() for label, at in self._tested.items()}

    def apply(self, rule: SkipRule, cells: Sequence[Any], values: dict[str, Any]) -> str:
        """Apply a matching rule. Return why the row is skipped, or raise InvalidRequest."""
        if rule.action == "skip":
            return rule.reason
        if rule.action == "reject":
            raise InvalidRequest(rule.reason)
        others = self.columns.cells.get(amount := self.columns.wanted.amount, ())[1:]
        values[amount] = 0 if rule.action == "zero" else _first(cells, others)
        return ""

    def problem(self, cells: Sequence[Any]) -> str:
        """Return an error message if a row does not fit the headings, or else ""."""
        width, layout = len(self.headings), self.layout
        if len(cells) > width and (any(cells[width:]) or _has_split_decimal(cells)):
            return (
                f"this line has {len(cells)} cells, but there are only {width} headings; put "
                "quotation marks around any text or number that contains the separator"
            )
        if len(cells) < width and not layout.heading_row and not layout.scans:
            return (
                f"this line has only {len(cells)} cells, but {width} columns were listed; add the "
                "missing cells"
            )
        if self.missing and layout.format == "json":
            keys = ", ".join(self.headings)
            return f"this object has no {self.missing[0]}; its keys are {keys!r:.200}"
        return ""

    def stray(self, cells: Sequence[Any]) -> str:
        """Return the first text in a column without a heading. Digits may be row numbers."""
        texts = [str(cells[at]).strip() for at in self.nameless]
        return next((text for text in texts if text and not text.isdigit()), "")

    def is_sum(self, values: Mapping[str, Any], cells: Sequence[Any], amount: str) -> bool:
        """Return whether a row without a SKU has a quantity, and no text other than "Total"."""
        if amount not in values:
            return False
        others = [cell for at, cell in enumerate(cells) if at not in self.columns.cells[amount]]
        texts = [cell for cell in others if isinstance(cell, str) and cell.strip()]
        if any(map(is_total, texts)):  # Other columns may be totaled too.
            texts = [text for text in texts if number_of(text) is None]
        return all(map(is_total, texts))


def _first(cells: Sequence[Any], positions: Sequence[int]) -> Any:
    """Return the first non-empty cell among the given positions."""
    return next((cells[at] for at in positions if not is_blank(cells[at])), "")


def _by_location(
    values: dict[str, Any], columns: Columns, cells: Sequence[Any], written: int, amount: str
) -> list[dict[str, Any]]:
    """Split the values of a line into those of one row per location.

    `written` is the number of cells in the line. Locations whose columns lie past the end of the
    line are skipped. If that leaves none, the first location is used.
    """
    present = [each for each in columns.by_location.items() if min(each[1]) < written]
    return [
        values | {"location": location, amount: _first(cells, positions)}
        for location, positions in present or [next(iter(columns.by_location.items()))]
    ]


def _has_split_decimal(cells: Sequence[Any]) -> bool:
    """Return whether an unquoted decimal such as `4,50` seems to be split into two cells."""
    texts = [str(cell).strip() for cell in cells]
    return any(
        one.isdigit() and len(other) == 2 and other.isdigit()
        for one, other in itertools.pairwise(texts)
    )


# --- tables -----------------------------------------------------------------------------------


def with_answers(words: Mapping[str, str], given: Mapping[str, str] | None) -> dict[str, str]:
    """Return the meanings of statuses. The `given` ones replace others in any letter case."""
    known = {word.strip().casefold() for word in given or ()}
    return {at: words[at] for at in words if at.casefold() not in known} | dict(given or {})


@define
class Table:
    """A file whose format and columns are known. Its rows can be read repeatedly."""

    layout: Layout
    wanted: Wanted
    options: ReadingOptions
    locations: Sequence[str]
    source: Rows = lambda *_: iter(())
    columns: Columns = Factory(lambda self: Columns([], self.wanted), takes_self=True)
    """For JSON, the headings are all keys seen so far, and the positions are in each reader."""
    number_format: NumberFormat = field(init=False)
    heading_line: int = 0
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
    digest: str = ""
    is_plain: bool = True
    """Whether every imported column has one of distinv's standard headings."""
    unused: tuple[str, ...] = ()
    """Headings of the columns that the import ignores."""
    _new_keys: dict[str, None] = field(factory=dict)
    _outer: dict[str, str] = field(factory=dict)
    """The role of each key around a JSON list. It is empty for a key that must be asked about."""
    _has_locations: bool | None = None

    def __attrs_post_init__(self) -> None:
        self.number_format = NumberFormat(self.options.decimal)
        # A file that contradicts the layout's decimal mark makes `1,250` ambiguous again.
        self.number_format.note(f"0{self.layout.decimal or ''}5")

    @property
    def kind(self) -> str:
        return self.layout.kind

    @property
    def location(self) -> str:
        return self.layout.location or ""

    @property
    def is_json(self) -> bool:
        return self.layout.format == "json"

    @property
    def has_scans(self) -> bool:
        return self.layout.scans

    @property
    def is_listed(self) -> bool:
        """Whether the user listed the columns because the file has no headings."""
        return not self.layout.heading_row and not self.has_scans

    def labels(self, headings: Sequence[str]) -> list[str]:
        """Return the names by which a layout refers to these columns."""
        return labels_of(headings if self.layout.heading_row else [""] * len(headings))

    def used_layout(self, in_units: bool | None) -> Layout:
        """Return the layout with everything that the options and the rows have added to it."""
        statuses = with_answers(self.words, self.options.statuses)
        returns: Any = self.options.unmatched_returns
        decimal: Any = self.number_format.decimal or self.layout.decimal
        layout = evolve(self.layout, statuses=statuses, unmatched_returns=returns)
        return evolve(layout, decimal=decimal, in_units=in_units)

    @property
    def headings(self) -> list[str]:
        return self.columns.headings

    @property
    def meanings(self) -> dict[str, str]:
        """The meaning of each heading or JSON key that is read, as a column mapping gives it."""
        roles = {label: role for label, role in self.layout.columns.items() if role != IGNORE}
        return roles if self.layout.heading_row else {role: role for role in roles.values()}

    def cell_rows(self) -> Iterator[CellRow]:
        """Yield the raw rows, with their cells aligned to `headings`."""
        for row in self.source(self.heading_line, len(self.headings)):
            if self.is_json:
                values = [row.cells.get(name) for name in self.headings]
                row = CellRow(row.line, ["" if each is None else each for each in values])
            yield row

    def column(self, at: int) -> Iterator[Any]:
        """Yield the cells of one column, without repetitions of its heading."""
        cells = (row.cells[at] for row in self.cell_rows() if at < len(row.cells))
        return (cell for cell in cells if cell != self.headings[at])

    def heading_for(self, name: str) -> str:
        """Return the heading or JSON key of the column `name`, or "" if there is no such column."""
        keys = (key for key, role in self.layout.columns.items() if role == name)
        return self.columns.heading_for(name) or next(keys, "")

    def rows(self) -> Iterator[Row]:
        """Yield the rows as named values.

        Raises InvalidRequest if the file is not a table. After the last row, raises AnswerNeeded if
        the meaning of a word or a column is unknown.
        """
        amount, location, is_json = self.wanted.amount, self.location, self.is_json
        corrections = Corrections(self.wanted, self.options.statuses, self._direction_of)
        row = None
        rules = SkipRules(self._tested_lines)
        for row, reader, cells, problem in self._lines():
            columns, layout, values = reader.columns, reader.layout, reader.values(cells)
            invalid = self._tidy(values, reader, cells)
            problem = problem or invalid
            try:
                if layout.grouped or layout.sku_format != "cell":
                    corrections.complete(values, layout)
                skips = layout.skip
                rule = rules.find(skips, row.line, reader.tested(cells)) if skips else None
                skip = reader.apply(rule, cells, values) if rule else ""
            except InvalidRequest as error:
                skip, problem = "", problem or str(error)
            if location:
                values.setdefault("location", location)
            if layout.scans and "sku" in values:
                values[amount] = 1
            parts = [values]
            if columns.by_location and not problem:
                parts = _by_location(values, columns, cells, len(row.cells), amount)
            for part in parts:
                is_modified = (is_json and corrections.fill_in(part)) or reader.has_modifiers
                if is_modified and not problem and not skip:
                    try:
                        skip = corrections.modify(part, layout)
                    except InvalidRequest as error:
                        problem = str(error)
                yield Row(row.line, part, problem, "" if problem else skip)
            self._watch(Row(row.line, values, problem, skip), parts, reader, cells)
        if row is None:
            self.notes.append("the file has no rows")
        questions = corrections.questions(self.heading_for, self.columns.mapped)
        self.words |= {word: each for word, each in corrections.directions.items() if each}
        self._finish(questions)

    def _tested_lines(self) -> Iterator[TestedLine]:
        for row, reader, cells, _ in self._lines():
            if reader.layout.skip:
                yield row.line, str(reader.values(cells).get("sku", "")), reader.tested(cells)

    def meaning_of(self, key: str) -> Meaning | None:
        """Return the meaning of an order status, or None if it is unknown."""
        return self.layout.words.get(key)

    def _direction_of(self, word: str) -> str | None:
        """Return the direction of a word that the layout lacks, if it is evident."""
        return {"+": "in", "in": "in", "-": "out", "out": "out"}.get(word.strip())

    def _watch(
        self, row: Row, parts: Sequence[dict[str, Any]], reader: RowReader, cells: Sequence[Any]
    ) -> None:
        """Observe a line that has been read. `parts` has its values for each location."""
        for at in reader.columns.unused:
            if cells[at] not in ("", [], {}) and at not in reader.nameless:
                self._new_keys[reader.columns.label(at)] = None

    def _finish(self, questions: Sequence[Question]) -> None:
        """Ask these questions, and any others that the whole file has raised."""
        new = [*self._new_keys, *[label for label, role in self._outer.items() if not role]]
        if questions := [*(map(self.new_column, new) if new else self._lost_keys()), *questions]:
            raise asking(*questions)

    def _lost_keys(self) -> Iterator[Question]:
        found = Columns(self.headings, self.wanted).choose(self.layout.columns).cells
        for role in ("location", "direction") if self._outer and found else ():
            if role not in found and (label := self.heading_for(role)):
                text = f"the layout's column {label!r:.60} is not in the file"
                yield Question("missing_column", role, text, (ignore(label),))

    def new_column(self, label: str) -> Question:
        """Return the question about a heading that the layout lacks."""
        roles = sorted(self.wanted.all, key=lambda role: role in self.layout.columns.values())
        roles = [role for role in roles if role in INHERITED or label not in self._outer]
        ways = [answer(f"read it as the {role}", columns={label: role}) for role in roles]
        text = f"column {label!r:.60} is not in the layout"
        return Question("column", label, text, (ignore(label), *ways))

    def _lines(self) -> Iterator[tuple[CellRow, RowReader, Sequence[Any], str]]:
        """Yield each raw row with its reader, a cell for each heading, and its problem."""
        reader, amount = RowReader(self.columns, self.layout), self.wanted.amount
        used = {at: name for name, each in self.columns.cells.items() for at in each}
        # A spreadsheet error in a date or a lot leaves the quantity known.
        used = {at: name for at, name in used.items() if name not in ("date", "lot")}
        used |= {at: amount for each in self.columns.by_location.values() for at in each}
        reader_of = lru_cache(_READERS_MAX)(self._reader_of)  # Each JSON object has its own keys.
        stray, is_json = "", self.is_json
        for row in self.source(self.heading_line, len(self.headings)):
            cells, unreadable = row.cells, ""
            if not row.quoted:
                self.is_export = False  # A spreadsheet resaved the file and may have mangled SKUs.
            if is_json:
                reader = reader_of(tuple(cells))
                cells = ["" if cell is None else cell for cell in cells.values()]
            if row.note and row.note not in self.notes:
                self.notes.append(row.note)
            if row.marked:
                cells, unreadable = settle(
                    cells, self.headings, used, amount, is_literal=self.is_literal
                )
                if not cells:
                    continue
            if cells and cells == reader.headings:
                self.repeated_headings.add(row.line)
                continue  # The headings are repeated on each printed page.
            problem = row.problem or unreadable or reader.problem(cells)
            if lacking := len(reader.headings) - len(cells):
                cells = [*cells, *[""] * lacking]
            if reader.nameless and not stray and (stray := reader.stray(cells)):
                self.notes.append(
                    f"ignored text in a column without a heading, such as {stray!r:.60} in line "
                    f"{row.line}"
                )
            yield row, reader, cells, problem

    def _tidy(self, values: dict[str, Any], reader: RowReader, cells: Sequence[Any]) -> str:
        """Clean a row's values and complete its SKU. Return why the row is invalid, or else ""."""
        amount = self.wanted.amount
        if not self.is_literal:
            self._clean(values)
            if not values.get("sku") and reader.is_sum(values, cells, amount):
                values["sku"] = "Total"
        if "variant" in values:
            parts = [clean(str(each)) for each in values.pop("variant") if not is_blank(each)]
            if parts and self._lack_of(values) not in ("sku", "total"):
                values["sku"] = "-".join([str(values["sku"]), *parts])
        if reader.layout.needs_location and "location" not in values and not self.is_literal:
            if self._has_locations is None:
                places = map(self.column, self.columns.cells.get("location", ()))
                self._has_locations = not all(map(is_blank, itertools.chain(*places)))
            if self._has_locations and not self._lack_of(values):
                return "the location is missing; enter a location in every line"
        only_subtracts = "subtract" in values and amount not in reader.columns.cells
        if only_subtracts and is_negative(values["subtract"]):
            return "a quantity to subtract cannot be negative"
        return ""

    def _lack_of(self, values: Mapping[str, Any]) -> str:
        """Return the name of the column that a row lacks, `total` for a total, or else ""."""
        amount = self.wanted.amount
        if "sku" not in values:
            return "sku"
        if is_total(str(values["sku"])):
            return "total"
        # An order line without a quantity is rejected, so it does not pass unnoticed.
        is_optional = amount and self.wanted.subject != "orders"
        return amount if is_optional and is_blank(values.get(amount)) else ""

    def column_with(self, skus: Container[str], least: int, *, short_ids: bool) -> str:
        """Return the heading of a likelier column of SKUs. A given layout leaves no such doubt."""
        return ""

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

    def role_of(self, key: str) -> str:
        """Return the role of a JSON key, or "". Objects often omit distinv's optional keys."""
        roles = self.layout.columns
        is_own = key in self.wanted.all and key not in roles.values()
        return roles.get(key.strip(), key if is_own else "")

    def inherit(self, outer: dict[str, Any]) -> dict[str, Any]:
        """Note the keys around a JSON list, and return the values that apply to every row."""
        common, roles = {}, self.layout.columns
        known = {heading_of(label): role for label, role in roles.items()} | dict(roles)
        for key, value in outer.items():
            label = f"{key} {OUTER}".strip()
            role = known.get(label) or known.get(heading_of(label), "")
            plain = self.role_of(key) or known.get(heading_of(key), "")
            if plain in ("", IGNORE, *INHERITED) and not role:
                label, role = key, plain
            elif plain in INHERITED and plain != "date" and type(value) is not list:
                label, role = key, plain  # An option has given the ignored key a role.
            if role in INHERITED and type(value) is not list:
                common[label] = value
            if role or value not in (None, "", []):
                self._outer[label] = role
        return common

    def is_nested(self, key: str) -> bool:
        """Return whether the keys of the JSON object under `key` are columns of their own."""
        return any(label.startswith(f"{key}.") for label in self.layout.columns)

    def _json_reader(self, keys: list[str]) -> RowReader:
        new = Columns(keys, self.wanted).choose(self.layout.columns).unused
        own = {role: role for at in new if (role := self.role_of(keys[at]))}
        self.layout = evolve(self.layout, columns={**self.layout.columns, **own})
        return RowReader(Columns(keys, self.wanted).choose(self.layout.columns), self.layout)

    def note_headings(self, reader: RowReader) -> None:
        """Update `is_plain` and `unused` for the headings of the file, or of a JSON object."""
        self.is_plain &= reader.is_plain
        names = [reader.headings[at] for at in reader.columns.unused]
        self.unused = tuple(dict.fromkeys([*self.unused, *filter(str.strip, names)]))

    def _reader_of(self, names: tuple[str, ...]) -> RowReader:
        # JSON can contain lone surrogates, which no report could print.
        headings = [name.encode(errors="backslashreplace").decode() for name in names]
        self.columns.headings = [*dict.fromkeys([*self.headings, *headings])]
        if len(self.headings) > COLUMNS_MAX:
            raise InvalidRequest(
                f"the JSON objects have more than {COLUMNS_MAX:,} different keys; remove the keys "
                "that you do not need"
            )
        self.note_headings(reader := self._json_reader(headings))
        return reader
