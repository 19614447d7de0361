"""Find a location that a file names only in its sheet's name or in a title above the headings."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

from attrs import evolve, frozen

from distinv._util.messages import Message
from distinv.files.questions import answer
from distinv.files.reading.table import Table
from distinv.files.suggesting.places import labeled_place, resembles, sheet_place
from distinv.files.suggesting.topics import PLACES
from distinv.files.words import HEADING_CHARS, heading_of
from distinv.model import MAIN, Answer, Question


@frozen
class Mention:
    """The locations that one title or sheet name may mean."""

    where: str
    """The place in the file, such as "line 1"."""
    names: Sequence[str]
    is_explicit: bool
    """Whether the text says where the stock is, as `Store: south` does, unlike `From south`."""

    @property
    def likeliest_first(self) -> list[str]:
        """The names by length, because a title with `North East` also mentions `North`."""
        return sorted(self.names, key=len, reverse=True)

    def question(self, table: Table) -> Question:
        """Ask whether the lines belong to one of these locations or to the default one."""
        text = Message(
            "{where} mentions the location {name!r}, but no column holds locations",
            where=self.where,
            name=self.names[0],
        )
        answers = [book_at(name, table) for name in (*self.likeliest_first, MAIN)]
        return Question("location", self.names[0], text, tuple(answers))


def book_at(location: str, table: Table) -> Answer:
    """Return the answer that books a whole file at one location, by the role of its quantity."""
    amount = table.wanted.amount
    label = Message("book every line at {location!r}", location=location)
    return answer(label, columns={quantity_label(table): f"{amount}@{location}"})


def quantity_label(table: Table) -> str:
    """Return the heading of the first quantity column, with or without a location, or else ""."""
    for positions in table.columns.by_location.values():
        return table.columns.label(positions[0])
    return table.heading_for(table.wanted.amount)


def single_location(table: Table) -> str | None:
    """Return the location at which every line is booked, or None if a title has no say in it.

    A title such as `Store: south` is compared with it, so that south's list cannot overwrite north.
    A location in the cells or in a heading outranks any title.
    """
    columns = table.columns
    if "location" not in table.wanted.all or table.kind == "count":
        return None  # Items have no location, and a stocktake has its own.
    if table.is_json or table.is_listed or len(columns.by_location) > 1:
        return None
    for location in columns.by_location:
        is_in_heading = _spaced(location) in _spaced(quantity_label(table))
        return None if is_in_heading else location
    if "location" in columns.cells:
        return None
    return table.location or MAIN


def accept_mentions(table: Table, sheet: str) -> None:
    """Record where a file with these titles is booked, so that its layout does not ask again."""
    booked = single_location(table)
    if booked is None:
        return
    titles = dict(table.layout.titles)
    for mention in find_mentions(table, sheet, with_main=booked != MAIN):
        titles[mention.likeliest_first[0]] = booked
    table.layout = evolve(table.layout, titles=titles)


def find_mentions(table: Table, sheet: str, *, with_main: bool = False) -> Iterator[Mention]:
    """Yield the mentions of locations in the sheet's name, which may be empty, and in the titles.

    The default location counts only `with_main`, and only in a title such as `Store: main`.
    """
    texts: dict[str, str] = {Message("the sheet's name"): sheet}
    for row in table.above:
        # Two cells, `Store` and `Leeds`, say the same as `Store: Leeds`.
        cells = [str(cell).strip() for cell in row.cells]
        title = ": ".join(filter(None, cells))
        texts[Message("line {line}", line=row.line)] = title[:HEADING_CHARS]
    for where, text in texts.items():
        names = _locations_in(text, table, is_sheet=text == sheet)
        # A bare number is more likely a week or a page than a numbered location.
        names = [name for name in names if any(map(str.isalpha, name))]
        if with_main and not names and text != sheet and _states_location(text, MAIN):
            names = [MAIN]
        if names:
            yield Mention(where, names, is_explicit=_states_location(text, max(names, key=len)))


def _states_location(text: str, name: str) -> bool:
    """Return whether a text has `Store: name`, or nothing but the name and a word like `Store`.

    Such a title says where the stock is, whereas `From south` may name where it came from.
    """
    parts = [part for part in text.split(":") if part.strip()]
    for label, value in pairwise(parts):
        if heading_of(label) in PLACES and _spaced(name) in _spaced(value):
            return True
    before, found, after = _spaced(text).partition(_spaced(name))
    return bool(found) and PLACES.issuperset([*before.split(), *after.split()])


def _locations_in(text: str, table: Table, *, is_sheet: bool) -> list[str]:
    """Return the existing locations that a text mentions, or else a new one that it announces."""
    branches = [name for name in table.locations if name != MAIN]
    words = _spaced(text)
    existing = [name for name in branches if _spaced(name) in words]
    if not existing and is_sheet:  # The name of a sheet is often shortened.
        existing = [name for name in branches if resembles(text, name)]
    if existing or table.kind == "orders":  # Nothing can be sold at a new location.
        return existing
    # The sheet of a delivery is often named after the supplier, such as "Paper Depot".
    may_name_branch = is_sheet and (table.kind == "set" or bool(branches))
    new = sheet_place(text) if may_name_branch else labeled_place(text)
    return [new] if new else []


def _spaced(text: str) -> str:
    """Return the normalized words of `text` between spaces, so that `in` matches whole words."""
    words = re.findall(r"[^\W_]+", text)
    return f" {' '.join(map(heading_of, words))} "
