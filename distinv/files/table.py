"""A file as rows of which it is known what each value means, whatever program wrote it."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec
from attrs import define, field, frozen

from distinv.errors import InvalidRequest
from distinv.files.cells import COLUMNS_MAX, CellRow, Rows
from distinv.files.columns import Columns, Wanted, find_columns
from distinv.files.notation import Marks, clean, is_nothing, is_total
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import MAIN

_SAMPLED_ROWS = 1_000
"""In which the other columns, too, are looked at for how this file writes numbers."""
_READERS_MAX = 256
CARRIED_CHARS = max(LIMITS.note_chars, LIMITS.name_chars) + 1
"""A value that later rows inherit is cut here: it is still too long, but cheap to reject again."""


@frozen(kw_only=True)
class ReadingOptions:
    """What the user says of a file. What is left out is found out."""

    format: str | None = None
    columns: Mapping[str, str] | Sequence[str] | None = None
    """What its headings mean; or, when there are none, the columns in their order."""
    encoding: str | None = None
    separator: str | None = None
    sheet: str | None = None
    decimal: str | None = None
    create: bool | None = None


class Row(msgspec.Struct, frozen=True, gc=False):
    """One row of a file; `line` is where it begins, from 1."""

    line: int
    values: dict[str, Any]
    """By column: text, but for JSON and spreadsheets. What is empty or missing is not there."""
    problem: str = ""
    """Why it cannot be read. What is certain stands in `values` all the same."""


# --- below some headings ----------------------------------------------------------------------


class RowReader:
    """What the cells below some headings say."""

    def __init__(self, headings: Sequence[str], columns: Columns) -> None:
        self.headings = [*headings]
        self.columns = columns
        self._one = [(name, ats[0]) for name, ats in columns.cells.items() if len(ats) == 1]
        self._more = [(name, ats) for name, ats in columns.cells.items() if len(ats) > 1]
        self._nameless = [at for at, heading in enumerate(headings) if not heading.strip()]

    @property
    def is_plain(self) -> bool:
        return self.columns.system is None and all(
            self.headings[at].strip().lower() == name
            for name, (at, *_) in self.columns.cells.items()
        )

    @property
    def unused(self) -> list[str]:
        return [self.headings[at] for at in self.columns.unused]

    def values(self, cells: Sequence[Any]) -> dict[str, Any]:
        values = {name: cells[at] for name, at in self._one if cells[at] != ""}
        for name, ats in self._more:
            values[name] = _first(cells, ats)
        return values

    def problem(self, cells: Sequence[Any]) -> str:
        """What is wrong with so many cells; empty: nothing."""
        width = len(self.headings)
        if len(cells) > width and (any(cells[width:]) or _has_torn_number(cells)):
            return (
                f"it has {len(cells)} cells, the headings are {width}: a text or a number with a "
                "separator in it needs quotation marks."
            )
        return ""

    def stray(self, cells: Sequence[Any]) -> str:
        """A text below no heading. Numbers there are those of the rows."""
        texts = [str(cells[at]).strip() for at in self._nameless if at < len(cells)]
        return next((text for text in texts if text and not text.isdigit()), "")

    def is_sum(self, values: Mapping[str, Any], cells: Sequence[Any], amount: str) -> bool:
        """Whether it is the sum below a list, with a word for it, or none, in some column."""
        if values.get("sku") or not amount or amount not in values:
            return False
        others = [cell for at, cell in enumerate(cells) if at not in self.columns.cells[amount]]
        return all(is_total(cell) for cell in others if isinstance(cell, str) and cell.strip())


def _first(cells: Sequence[Any], ats: Sequence[int]) -> Any:
    """The first of several cells that says anything."""
    return next((cells[at] for at in ats if not is_nothing(cells[at])), "")


def _by_location(row: Row, columns: Columns, cells: Sequence[Any], written: int) -> Iterator[Row]:
    """Yield a row per location. One row stands for all that lie beyond the `written` cells."""
    present = [each for each in columns.by_location.items() if min(each[1]) < written]
    for place, ats in present or [next(iter(columns.by_location.items()))]:
        yield Row(row.line, row.values | {"location": place, "on_hand": _first(cells, ats)})


def _has_torn_number(cells: Sequence[Any]) -> bool:
    """`4,50` without quotation marks is two cells, where commas separate them."""
    texts = [str(cell).strip() for cell in cells]
    return any(
        one.isdigit() and len(other) == 2 and other.isdigit()
        for one, other in itertools.pairwise(texts)
    )


# --- what a system writes in a way of its own -------------------------------------------------

_IN_BRACKETS = re.compile(r"\[([^\]]+)\]\s*(.*)", re.DOTALL)


def _correct_values(values: dict[str, Any], columns: Columns, name: str) -> str:
    """Put a system's values right. Returns the product's name, for its variants."""
    system = columns.system
    assert system is not None
    code = str(values.get("sku", ""))
    if system.code_in == "brackets" and (found := _IN_BRACKETS.fullmatch(code)):
        values["sku"], values["name"] = found[1].strip(), found[2].strip()
    elif system.code_in == "bar" and "|" in code:
        parts = [part.strip() for part in code.split("|")]
        values["sku"], values["name"] = parts[0], parts[1]
    if str(values.pop("type", "")).casefold() in system.left_out:
        values.pop("sku", None)
    if "sku" in values and name:
        values.setdefault("name", name)
    return str(values.get("name", name))[:CARRIED_CHARS]


# --- the whole of it --------------------------------------------------------------------------


@define
class Table:
    """A file that can be read as often as one likes."""

    wanted: Wanted
    options: ReadingOptions
    locations: Sequence[str]
    source: Rows
    headings: list[str] = field(factory=list)
    """Of all its columns, as they are written. Of JSON all names that were there so far."""
    columns: Columns = field(factory=Columns)
    marks: Marks = field(init=False)
    heading_line: int = 0
    sheet: str = ""
    """Of a spreadsheet: which one."""
    is_exact: bool = False
    """A program wrote it, and means every character."""
    is_own: bool = False
    """distinv has exported it: all that is new is meant."""
    is_json: bool = False
    is_listed: bool = False
    """There are no headings: the user has said what the columns are."""
    has_scans: bool = False
    """Each row is a code, and means one unit."""
    notes: list[str] = field(factory=list)
    """What to tell of how it is read."""
    digest: str = ""
    _readers: dict[tuple[str, ...], RowReader] = field(factory=dict)
    """For JSON, where each object may have other keys: the recent readers, by keys."""
    _unused_keys: dict[str, None] = field(factory=dict)
    _has_plain_keys: bool = True

    def __attrs_post_init__(self) -> None:
        self.marks = Marks(self.options.decimal)

    @property
    def is_plain(self) -> bool:
        """What it says is headed by distinv's own words."""
        return self._has_plain_keys if self.is_json else self._reader.is_plain

    @property
    def unused(self) -> tuple[str, ...]:
        """Headings of what is not needed."""
        names = self._unused_keys if self.is_json else self._reader.unused
        return tuple(dict.fromkeys(name for name in names if name.strip()))

    def cell_rows(self) -> Iterator[CellRow]:
        """The rows as they stand in the file, each cell below its heading."""
        for row in self.source(self.heading_line, len(self.headings)):
            if self.is_json:
                values = [row.cells.get(name) for name in self.headings]
                row = CellRow(row.line, ["" if each is None else each for each in values])
            yield row

    def rows(self) -> Iterator[Row]:
        """Raises InvalidRequest for what is no file of rows."""
        reader = self._reader
        width, amount = len(self.headings), self.wanted.amount
        name = stray = place = ""
        # The locations that a file has to name.
        elsewhere = frozenset(self.locations if "location" in self.wanted.all else ()) - {MAIN}
        for number, row in enumerate(self.source(self.heading_line, width)):
            cells, problem = row.cells, row.problem
            if not row.quoted:
                self.is_own = False  # a spreadsheet has saved it again, and taken codes for numbers
            if self.is_json:
                reader = self._reader_of(tuple(cells))
                width = len(reader.headings)
                cells = ["" if cell is None else cell for cell in cells.values()]
            if cells and cells == reader.headings:
                continue  # they stand there once more, on the next page
            problem = problem or reader.problem(cells)
            if self.is_json and not problem and not reader.columns.serves(self.wanted):
                missing = [name for name in self.wanted.needed if name not in reader.columns.cells]
                problem = f"it says no {missing[0]}; there are {', '.join(reader.headings)!r:.200}."
            if not stray and (stray := reader.stray(cells)):
                self.notes.append(
                    f"what stands below no heading is not read: {stray!r:.60} in line {row.line}"
                )
            if len(cells) < width:
                if self.is_listed and not problem:
                    problem = f"it has {len(cells)} cells, and {width} columns were said."
                cells = [*cells, *[""] * (width - len(cells))]
            columns = reader.columns
            values = reader.values(cells)
            if not self.is_json and number < _SAMPLED_ROWS:
                self._look_at_unused(columns, cells, elsewhere)
            if not self.is_exact:
                self._clean(values)
                if reader.is_sum(values, cells, amount):
                    values["sku"] = "Total"
                place, last = values.get("location", ""), place
                if columns.guesses_locations and last and not place:
                    place = last
                    problem = problem or "it names no location: write one into each line."
            if self.sheet in self.locations and "location" in self.wanted.all:
                values.setdefault("location", self.sheet)
            if columns.system is not None:
                name = _correct_values(values, columns, name)
            if self.has_scans and "sku" in values:
                values[amount] = 1
            if columns.by_location and not problem:
                yield from _by_location(Row(row.line, values), columns, cells, len(row.cells))
            else:
                yield Row(row.line, values, problem)

    def _clean(self, values: dict[str, Any]) -> None:
        """Take off what is around texts; what stands for no location is none."""
        for column, value in values.items():
            if type(value) is str and not (column == "location" and value in self.locations):
                values[column] = clean(value, is_code=column not in ("name", "note", "reason"))
        place = values.get("location")
        if place is not None and is_nothing(place) and place not in self.locations:
            del values["location"]

    def _look_at_unused(
        self, columns: Columns, cells: Sequence[Any], elsewhere: frozenset[str]
    ) -> None:
        """They show how this file writes numbers. Raises InvalidRequest for one with locations."""
        for at in columns.unused:
            if type(cells[at]) is not str or not cells[at]:
                continue
            self.marks.note_price(cells[at])
            if cells[at] in elsewhere and columns.system is None:
                heading = self.headings[at]
                raise InvalidRequest(
                    f"{heading!r:.60} holds locations, such as {cells[at]!r}. Are they there? "
                    f"Say columns={{{heading!r}: 'location'}} (--map {heading + '=location'!r}), "
                    f"or {{{heading!r}: ''}} (--map {heading + '='!r}) to pass it over."
                )

    def find_columns(self, headings: Sequence[str]) -> Columns:
        """Raises InvalidRequest."""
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
                    f"The objects have more than {COLUMNS_MAX:,} different keys: remove those that "
                    "are not needed."
                )
            if len(self._readers) == _READERS_MAX:
                self._readers.clear()
            reader = self._readers[names] = RowReader(headings, self.find_columns(headings))
            self._has_plain_keys &= reader.is_plain
            self._unused_keys |= dict.fromkeys(reader.unused)
        return reader
