"""Find a location that a file names only in its sheet's name or in a title above the headings."""

from __future__ import annotations

import re
from collections.abc import Sequence

from attrs import frozen

from distinv._util.messages import Message
from distinv.files.questions import answer
from distinv.files.reading.table import Table
from distinv.files.suggesting.places import labeled_place, resembles, sheet_place
from distinv.files.words import HEADING_CHARS, heading_of
from distinv.model import MAIN, Answer, Question


@frozen
class Mention:
    """The locations that one title or sheet name may mean."""

    where: str
    """The place in the file, such as "line 1"."""
    names: Sequence[str]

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
    return answer(label, columns={table.heading_for(amount): f"{amount}@{location}"})


def find_mention(table: Table, sheet: str) -> Mention | None:
    """Return the first mention of a location other than the default one. `sheet` may be empty."""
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
        if names:
            return Mention(where, names)
    return None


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
