"""The roles that an import accepts, and the positions of their columns in a row."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Collection, Mapping, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING

from attrs import Factory, frozen

from distinv.errors import InvalidRequest
from distinv.files.questions import answer
from distinv.layout import IGNORE, SkipRule
from distinv.model import Answer

if TYPE_CHECKING:  # Only suggested columns have a system.
    from distinv.files.suggesting.systems import System

_OTHER = re.compile(r"[\W_]+")
HEADING_CHARS = 500
"""Number of characters of a heading that are examined. This limits run time and cache size."""


def heading_of(cell: object) -> str:
    """Normalize a heading, so that `On hand`, `on_hand` and `ON-HAND:` compare equal."""
    return _normalized(str(cell)[:HEADING_CHARS])


@lru_cache(2_048)
def _normalized(text: str) -> str:
    if not text.isascii():
        text = unicodedata.normalize("NFKD", text)
        text = "".join([char for char in text if not unicodedata.combining(char)])
    return _OTHER.sub("", text.casefold())


SEVERAL = ("status", "cancelled", "barcode")
"""Columns that a file may have several of. All of them are read."""
_MODIFIERS = {
    "changes": ("direction", "pack_size", "subtract"),
    "stock": ("tracked", "untracked", "pack_size", "lot"),
    "orders": ("pack_size",),
}


@frozen
class Wanted:
    """The required and optional columns for one kind of import."""

    needed: tuple[str, ...]
    allowed: tuple[str, ...]
    subject: str
    """Subject of the file: `stock` (also used for items), `orders` or `changes`."""

    @property
    def amount(self) -> str:
        """Name of the quantity column, or empty if this kind of import has none."""
        return next((name for name in ("quantity", "on_hand") if name in self.needed), "")

    @property
    def all(self) -> tuple[str, ...]:
        """All columns, including those that only modify another. See `corrections`."""
        modifiers = _MODIFIERS[self.subject] if self.amount else ()
        return *self.needed, *self.allowed, *modifiers, "variant"


@frozen
class Columns:
    """Positions of the recognized columns in a row, counted from 0."""

    cells: Mapping[str, tuple[int, ...]] = Factory(dict)
    """Maps each column name to the positions that may hold its value. The first non-empty cell
    wins, except for the columns in `SEVERAL`.
    """
    by_location: Mapping[str, tuple[int, ...]] = Factory(dict)
    """Cell positions by location, for files with one column per location."""
    unused: tuple[int, ...] = ()
    """The columns that have no meaning, except those that the user chose to ignore."""
    system: System | None = None
    mapped: frozenset[str] = frozenset()
    """Names of the columns that the user chose."""
    has_lots: bool = False
    """Whether several lines for the same level are added up."""
    guesses_locations: bool = False
    """Whether the location column was only guessed from its heading. It might contain shelf
    names.
    """

    skip: tuple[SkipRule, ...] = ()

    def missing(self, wanted: Wanted) -> list[str]:
        """Return the required columns that were not found."""
        found = {
            *self.cells,
            wanted.amount if self.by_location or "subtract" in self.mapped else "",
        }
        return [name for name in wanted.needed if name not in found]

    def satisfies(self, wanted: Wanted) -> bool:
        return not self.missing(wanted)


def label_of(headings: Sequence[object], at: int) -> str:
    """Return the name by which a mapping selects a column: its heading, or else `column N`."""
    heading = str(headings[at]).strip()
    return heading if heading and headings.index(headings[at]) == at else f"column {at + 1}"


def labels_of(headings: Sequence[object]) -> list[str]:
    texts = [str(each).strip() for each in headings]
    return [label_of(texts, at) for at in range(len(texts))]


def positions_of(labels: Collection[str], headings: Sequence[object]) -> dict[str, int]:
    """Return the position of each label that selects a column. Exact spellings are preferred."""
    free = {label: at for at, label in enumerate(labels_of(headings))} if labels else {}
    found = {label: free.pop(label.strip(), -1) for label in labels}
    similar = {heading_of(label): at for label, at in reversed(free.items())}
    found |= {label: similar.pop(heading_of(label), -1) for label, at in found.items() if at < 0}
    return {label: at for label, at in found.items() if at >= 0}


def ignore(label: str) -> Answer:
    return answer("ignore the column", columns={label: ""})


def columns_of(roles: Mapping[int, str], wanted: Wanted) -> Columns:
    """Return the columns that have these roles, by position. Raises InvalidRequest."""
    cells: dict[str, tuple[int, ...]] = {}
    by_location: dict[str, tuple[int, ...]] = {}
    for at, role in roles.items():
        column, _, location = role.partition("@")
        if role in ("", IGNORE):
            continue
        if column not in wanted.all or ("@" in role and column != wanted.amount):
            names = ", ".join([*wanted.all, IGNORE])
            raise InvalidRequest(f"cannot map a column to {role!r:.60}; choose one of: {names}")
        found, name = (by_location, location) if location else (cells, column)
        found[name] = (*found.get(name, ()), at)
    mapped = frozenset(role.partition("@")[0] for role in roles.values())
    return Columns(cells, by_location, mapped=mapped)
