"""Present a file in any supported format as rows of named values."""

from __future__ import annotations

import itertools
import re
from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Any

import msgspec
from attrs import define, field, frozen

from distinv.errors import InvalidRequest
from distinv.files.parsing.cells import COLUMNS_MAX, CellRow, Rows
from distinv.files.parsing.marked_cells import settle
from distinv.files.questions import answer, asking
from distinv.files.reading.cell_formats import NumberFormat, clean, is_blank, is_total
from distinv.files.reading.corrections import INHERITED_CHARS as INHERITED_CHARS
from distinv.files.reading.corrections import MODIFIERS, Corrections, is_negative
from distinv.files.suggesting.columns import Columns, Wanted, find_columns, ignore, label_of
from distinv.files.suggesting.contents import number_of
from distinv.files.suggesting.evidence import Evidence, watched
from distinv.files.suggesting.headings import heading_of
from distinv.files.suggesting.missing_columns import choices, missing_questions
from distinv.files.suggesting.places import section_place
from distinv.files.suggesting.topics import topic_of
from distinv.model import MAIN, Question

_READERS_MAX = 256
_COLUMNS_SHOWN = 6
_SAMPLED_ROWS = 50
"""Number of rows from which the answers to a question about an empty column are drawn."""
_ID = re.compile(r"^n$|^id|(id|no|nr|number|nummer|numero|code)$")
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

    def __init__(self, headings: Sequence[str], columns: Columns) -> None:
        self.headings = [*headings]
        self.columns = columns
        self._one: list[tuple[str, int]] = []
        self._more: list[tuple[str, tuple[int, ...]]] = []
        for name, positions in columns.cells.items():
            if len(positions) == 1 and name not in ("status", "cancelled", "variant", *MODIFIERS):
                self._one.append((name, positions[0]))
            else:
                self._more.append((name, positions))
        self.missing: list[str] = []
        """For JSON, the required columns that these keys lack."""
        self.has_modifiers = any(name in columns.cells for name in MODIFIERS)
        self.nameless = [at for at, heading in enumerate(headings) if not heading.strip()]

    @property
    def is_plain(self) -> bool:
        return self.columns.system is None and all(
            self.headings[at].strip().lower() == name
            for name, (at, *_) in self.columns.cells.items()
            if name in _CORE
        )

    @property
    def unused(self) -> list[str]:
        return [self.headings[at] for at in self.columns.unused]

    def values(self, cells: Sequence[Any]) -> dict[str, Any]:
        values = {name: cells[at] for name, at in self._one if cells[at] != ""}
        for name, positions in self._more:
            if name in ("tracked", "untracked", "variant"):
                values[name] = [cells[at] for at in positions]
            elif name in ("status", "cancelled", "barcode"):
                filled = {self.headings[at]: cells[at] for at in positions if cells[at] != ""}
                if filled:
                    values[name] = tuple(filled.values()) if name == "barcode" else filled
            elif name == "direction":  # A dash is a direction, not a blank.
                values[name] = cells[positions[0]]
            elif (first := _first(cells, positions)) != "":
                values[name] = first
        return values

    def problem(self, cells: Sequence[Any]) -> str:
        """Return an error message for a row with surplus cells, unless they are harmless."""
        width = len(self.headings)
        if any(cells[width:]) or _has_split_decimal(cells):
            return (
                f"this line has {len(cells)} cells, but there are only {width} headings; put "
                "quotation marks around any text or number that contains the separator"
            )
        return ""

    def stray(self, cells: Sequence[Any]) -> str:
        """Return the first non-empty cell in a column without a heading. Cells that contain only
        digits are skipped, because they may be row numbers.
        """
        texts = [str(cells[at]).strip() for at in self.nameless if at < len(cells)]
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


@define
class Table:
    """A file whose format and columns are known. Its rows can be read repeatedly."""

    wanted: Wanted
    options: ReadingOptions
    locations: Sequence[str]
    source: Rows
    headings: list[str] = field(factory=list)
    """All headings as written in the file. For JSON, all keys seen so far."""
    columns: Columns = field(factory=Columns)
    number_format: NumberFormat = field(init=False)
    heading_line: int = 0
    sheet: str = ""
    """Name of the sheet, if the file is a workbook."""
    kind: str = ""
    """Name of the kind of import."""
    location: str = ""
    """The location after which the sheet is named. It applies to the rows that name none."""
    is_literal: bool = False
    """Whether the file is machine-generated, so that its values are taken literally."""
    is_export: bool = False
    """Whether distinv exported the file. If so, new names are not checked for typos."""
    is_json: bool = False
    is_listed: bool = False
    """Whether the user listed the columns because the file has no headings."""
    may_be_empty: bool = False
    """Whether distinv wrote the file, so that it is complete even if it has no rows."""
    has_title: bool = False
    """Whether a line above the headings or the name of the sheet could name a location."""
    has_scans: bool = False
    """Whether each row is a barcode scan that stands for one unit."""
    notes: list[str] = field(factory=list)
    """Notes for the import report on how the file was read."""
    digest: str = ""
    _readers: dict[tuple[str, ...], RowReader] = field(factory=dict)
    """Cached row readers, one for each set of JSON keys. Objects in one file can have different
    keys.
    """
    _unused_keys: dict[str, None] = field(factory=dict)
    _has_plain_keys: bool = True
    _labels: dict[str, str] = field(factory=dict)
    """For JSON, the first key that was found for each column."""

    def __attrs_post_init__(self) -> None:
        self.number_format = NumberFormat(self.options.decimal)

    @property
    def is_plain(self) -> bool:
        """Whether every imported column has one of distinv's standard headings."""
        return self._has_plain_keys if self.is_json else self._reader.is_plain

    @property
    def unused(self) -> tuple[str, ...]:
        """Headings of the columns that the import ignores."""
        names = self._unused_keys if self.is_json else self._reader.unused
        return tuple(dict.fromkeys(name for name in names if name.strip()))

    @property
    def meanings(self) -> dict[str, str]:
        """The meaning of each heading or JSON key that is read, as a column mapping gives it."""
        if self.is_json:
            return {label: name for name, label in self._labels.items()}
        amount, columns = self.wanted.amount, self.columns
        read = {**columns.cells, **{f"{amount}@{at}": p for at, p in columns.by_location.items()}}
        names = {at: name for name, positions in read.items() for at in positions}
        return {label_of(self.headings, at): names[at] for at in sorted(names)}

    def cell_rows(self) -> Iterator[CellRow]:
        """Yield the raw rows, with their cells aligned to `headings`."""
        for row in self.source(self.heading_line, len(self.headings)):
            if self.is_json:
                values = [row.cells.get(name) for name in self.headings]
                row = CellRow(row.line, ["" if each is None else each for each in values])
            yield row

    def heading_for(self, name: str) -> str:
        """Return the heading or JSON key of the column `name`, or "" if there is no such column."""
        positions = self.columns.cells.get(name)
        return label_of(self.headings, positions[0]) if positions else self._labels.get(name, "")

    def rows(self) -> Iterator[Row]:
        """Yield the rows as named values.

        Raises InvalidRequest if the file is not a table. After the last row, raises AnswerNeeded if
        an unused column could change the result, or if no row is usable.
        """
        amount = self.wanted.amount
        corrections = Corrections(self.wanted, self.options.statuses)
        # A price in JSON has a decimal point in every country.
        prices = NumberFormat(None) if self.is_json else self.number_format
        evidence = Evidence(self.kind, self.wanted, self.locations, prices.note_prices)
        unusable: dict[str, int] | None = {}
        last: RowReader | None = None
        has_rows = is_placed = False
        section: tuple[int, str] | None = None
        for row, reader, cells, values, problem in self._lines():
            columns = reader.columns
            if reader is not last:
                last, is_watched = reader, bool(watched(self.kind, columns)) and not self.is_listed
            skip = ""
            if columns.system is not None:
                try:
                    skip = corrections.for_system(values, columns.system)
                except InvalidRequest as error:
                    problem = problem or str(error)
            if self.location:
                values.setdefault("location", self.location)
            if self.has_scans and "sku" in values:
                values[amount] = 1
            parts = [values]
            if columns.by_location and not problem:
                parts = _by_location(values, columns, cells, len(row.cells), amount)
            for part in parts:
                is_modified = (self.is_json and corrections.fill_in(part)) or reader.has_modifiers
                if is_modified and not problem and not skip:
                    try:
                        skip = corrections.modify(part, columns.system)
                    except InvalidRequest as error:
                        problem = str(error)
                is_placed = is_placed or "location" in part
                if unusable is not None:
                    if reason := not problem and (skip or self._lack_of(part)):
                        unusable.setdefault(reason, row.line)
                    else:
                        unusable = None
                    # An empty report may still have a total of 0.
                    has_rows |= reason != "total" or number_of(str(part.get(amount))) != 0
                yield Row(row.line, part, problem, "" if problem else skip)
            if amount not in values and not (is_placed or section or self.is_json):
                name = section_place(cells, self.locations)
                section = (row.line, name) if name else None
            if not is_watched:
                evidence.unwatched += 1
            elif not problem and not skip:
                evidence.add(reader.headings, columns, cells, values)
        if not has_rows and not self.may_be_empty:
            raise InvalidRequest(
                "nothing can be imported: the file has no rows; check the filters of the export "
                "that produced it"
            )
        if unusable:  # A SKU such as "Total" is judged later, against the existing items.
            unusable.pop("total", None)
        if unusable and (question := self._unusable(unusable)):
            raise asking(question)
        given = self.options.columns
        mapped = given.values() if isinstance(given, Mapping) else given or ()
        labels = {name: self.heading_for(name) for name in MODIFIERS}
        if questions := [*evidence.questions(), *corrections.questions(labels, [*mapped])]:
            raise asking(*questions)
        if has_rows and not is_placed and amount and self.kind != "count":
            self._check_default_location(section)

    def _check_default_location(self, section: tuple[int, str] | None) -> None:
        """Say that the default location is used, if the user could have meant another.

        Raises AnswerNeeded if there is a `section`: a line with only the name of a location.
        """
        if section is not None:
            amount, (line, name) = self.wanted.amount, section
            text = (
                f"line {line} names the location {name!r:.60}, perhaps for the lines below it; add "
                "a column with the location of each line"
            )
            label = "" if self.is_listed else self.heading_for(amount)
            way = answer(f"book every line at {MAIN!r}", columns={label: f"{amount}@{MAIN}"})
            raise asking(Question("location", name, text, (way,) if label else ()))
        ignored = [each for each in self.unused if topic_of(each) != "money"]
        if ignored or self.has_title:
            note = f"no location was read from the file, so every line is booked at {MAIN!r}"
            if ignored and self.columns.system is None:
                shown = ", ".join([f"{each!r:.40}" for each in ignored[:_COLUMNS_SHOWN]])
                more = ", …" if ignored[_COLUMNS_SHOWN:] else ""
                note += f"; check that no ignored column holds locations ({shown}{more})"
            self.notes.append(note)

    def _lines(self) -> Iterator[tuple[CellRow, RowReader, Sequence[Any], dict[str, Any], str]]:
        """Yield each raw row with its reader, its cells, its values and its problem."""
        reader = self._reader
        width, amount = len(self.headings), self.wanted.amount
        used = {at: name for name, each in self.columns.cells.items() for at in each}
        used |= {at: amount for each in self.columns.by_location.values() for at in each}
        stray = ""
        needs_location: bool | None = None
        lacking = set(self.wanted.needed if self.is_json else ())
        for row in self.source(self.heading_line, width):
            cells, problem = row.cells, row.problem
            if not row.quoted:
                self.is_export = False  # A spreadsheet resaved the file and may have mangled SKUs.
            if self.is_json:
                reader = self._reader_of(tuple(cells))
                width = len(reader.headings)
                if lacking and not problem:
                    lacking.intersection_update(reader.missing)
                cells = ["" if cell is None else cell for cell in cells.values()]
            if row.note and row.note not in self.notes:
                self.notes.append(row.note)
            if row.marked:
                cells, unreadable = settle(
                    cells, self.headings, used, amount, is_literal=self.is_literal
                )
                if not cells:
                    continue
                problem = problem or unreadable
            if cells and cells == reader.headings:
                continue  # The headings are repeated on each printed page.
            if len(cells) > width:
                problem = problem or reader.problem(cells)
            if self.is_json and not problem and (missing := reader.missing):
                problem = (
                    f"this object has no {missing[0]}; its keys are "
                    f"{', '.join(reader.headings)!r:.200}"
                )
            if reader.nameless and not stray and (stray := reader.stray(cells)):
                self.notes.append(
                    f"ignored text in a column without a heading, such as {stray!r:.60} in line "
                    f"{row.line}"
                )
            if len(cells) < width:
                if self.is_listed and not problem:
                    problem = (
                        f"this line has only {len(cells)} cells, but {width} columns were "
                        "listed; add the missing cells"
                    )
                cells = [*cells, *[""] * (width - len(cells))]
            values = reader.values(cells)
            if not self.is_literal:
                self._clean(values)
                if not values.get("sku") and reader.is_sum(values, cells, amount):
                    values["sku"] = "Total"
                is_guess = reader.columns.guesses_locations
                if is_guess and "location" not in values and not self._lack_of(values):
                    if needs_location is None:
                        needs_location = self._names_locations()
                    if needs_location and not problem:
                        problem = "the location is missing; enter a location in every line"
            if "variant" in values:
                parts = [clean(str(each)) for each in values.pop("variant") if not is_blank(each)]
                if parts and self._lack_of(values) not in ("sku", "total"):
                    values["sku"] = "-".join([str(values["sku"]), *parts])
            if (
                "subtract" in values
                and amount not in reader.columns.cells
                and is_negative(values["subtract"])
            ):
                problem = problem or "a quantity to subtract cannot be negative"
            yield row, reader, cells, values, problem
        if lacking and self.headings:
            columns, rows = self.find_columns(self.headings), self._sample()
            if asked := missing_questions(
                0, self.headings, columns, self.wanted, rows, self.locations
            ):
                raise asking(*asked)

    def _sample(self) -> list[Any]:
        return [row.cells for row in itertools.islice(self.cell_rows(), _SAMPLED_ROWS)]

    def _names_locations(self) -> bool:
        """Return whether any row has a value in the location column."""
        (at,) = self.columns.cells["location"]
        cells = (row.cells[at] for row in self.cell_rows() if at < len(row.cells))
        return any(not is_blank(cell) and cell != self.headings[at] for cell in cells)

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

    def _unusable(self, reasons: Mapping[str, int]) -> Question | None:
        """Explain why no row is usable. `reasons` holds the first line for each reason."""
        name = self.wanted.amount if self.wanted.amount in reasons else "sku"
        if skips := [reason for reason in reasons if reason not in self.wanted.needed]:
            if "direction" in self.wanted.all:  # The user chose to skip every line.
                return None
            label = self.heading_for("tracked") or self.heading_for("untracked")
            text = (
                f"nothing can be imported: the file has only lines {' and '.join(sorted(skips))} "
                f"(see line {reasons[skips[0]]})"
            )
            text += f" and lines without a value for {name}" if name in reasons else ""
            return Question("column", label, text, (ignore(label),) if label else ())
        label = self.heading_for(name)
        where = f" in column {label!r:.60}" if label else ""
        text = f"nothing can be imported: no line has a {'SKU' if name == 'sku' else 'quantity'}"
        text += f"{where}; fill it in, in the file or in the system that exported it"
        if isinstance(self.options.columns, Sequence):
            return Question("missing_column", name, text)
        columns = self.find_columns(self.headings) if self.is_json else self.columns
        answers = choices(name, self.headings, columns, self._sample())
        return Question("missing_column", name, text, tuple(answers))

    def column_with(self, skus: Container[str], least: int, *, short_ids: bool) -> str:
        """Return the heading of an unused column or a column of barcodes that holds at least
        `least` of these SKUs, or an empty string. This reads the whole file.

        A short number may be a row number or a price that happens to equal a SKU. It counts only
        if `short_ids` is true, and only in a column of ids that does not number the rows.
        """
        found: set[tuple[str, str]] = set()
        ids: dict[str, list[int]] = {}
        for row in self.source(self.heading_line, len(self.headings)):
            headings, columns, cells = self.headings, self.columns, row.cells
            if self.is_json:
                reader = self._reader_of(tuple(cells))
                headings, columns, cells = reader.headings, reader.columns, [*cells.values()]
            for at in (*columns.unused, *columns.cells.get("barcode", ())):
                cell = cells[at] if at < len(cells) else ""
                code = clean(str(cell)) if type(cell) in (str, int) else ""
                if len(code) > 3 or not code.isdecimal():
                    if code in skus:
                        found.add((label_of(headings, at), code))
                elif short_ids and _ID.search(heading_of(headings[at])):
                    ids.setdefault(label_of(headings, at), []).append(int(code))
        for label, numbers in ids.items():
            if sorted(numbers) != [*range(min(numbers), max(numbers) + 1)]:
                found.update((label, str(each)) for each in numbers if str(each) in skus)
        counts = Counter(label for label, _ in sorted(found)).most_common(1)
        return counts[0][0] if counts and counts[0][1] >= least else ""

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

    def find_columns(self, headings: Sequence[str]) -> Columns:
        """Identify the columns from `headings`. Raises InvalidRequest if they are ambiguous."""
        given = self.options.columns if isinstance(self.options.columns, Mapping) else {}
        create = self.options.create is True
        return find_columns(headings, self.wanted, given, self.locations, create=create)

    @property
    def _reader(self) -> RowReader:
        return RowReader(self.headings, self.columns)

    def _reader_of(self, names: tuple[str, ...]) -> RowReader:
        reader = self._readers.get(names)
        if reader is None:
            # JSON can contain lone surrogates, which no report could print.
            headings = [name.encode(errors="backslashreplace").decode() for name in names]
            self.headings = [*dict.fromkeys([*self.headings, *headings])]
            if len(self.headings) > COLUMNS_MAX:
                raise InvalidRequest(
                    f"the JSON objects have more than {COLUMNS_MAX:,} different keys; remove the "
                    "keys that you do not need"
                )
            if len(self._readers) == _READERS_MAX:
                self._readers.clear()
            reader = self._readers[names] = RowReader(headings, self.find_columns(headings))
            reader.missing = reader.columns.missing(self.wanted)
            self._has_plain_keys &= reader.is_plain
            labels = {name: headings[at] for name, (at, *_) in reader.columns.cells.items()}
            for location, (at, *_) in reader.columns.by_location.items():
                labels[f"{self.wanted.amount}@{location}"] = headings[at]
            self._labels = labels | self._labels
            self._unused_keys |= dict.fromkeys(reader.unused)
        return reader
