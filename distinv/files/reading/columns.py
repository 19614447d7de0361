"""The roles that an import accepts, and the positions of their columns in a row."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING

from attrs import Factory, define, frozen

from distinv.errors import InvalidRequest
from distinv.files.questions import answer
from distinv.files.words import heading_of
from distinv.layout import IGNORE, SkipRule
from distinv.model import Answer

if TYPE_CHECKING:  # Only suggested columns have a system.
    from distinv.files.suggesting.systems import System


SEVERAL = ("status", "cancelled", "barcode")
"""Columns that a file may have several of. All of them are read."""
_MODIFIERS = {
    "changes": ("direction", "status", "pack_size", "subtract"),
    "stock": ("tracked", "untracked", "pack_size", "lot"),
    "orders": ("pack_size",),
}


@frozen(slots=False)
class Wanted:
    """The required and optional columns for one kind of import."""

    needed: tuple[str, ...]
    allowed: tuple[str, ...]
    subject: str
    """Subject of the file: `stock` (also used for items), `orders` or `changes`."""

    @cached_property
    def amount(self) -> str:
        """Name of the quantity column, or empty if this kind of import has none."""
        return next((name for name in ("quantity", "on_hand") if name in self.needed), "")

    @property
    def all(self) -> tuple[str, ...]:
        """All columns, including those that only modify another. See `corrections`."""
        modifiers = _MODIFIERS[self.subject] if self.amount else ()
        return *self.needed, *self.allowed, *modifiers, "variant"


@define
class Columns:
    """The roles of one set of headings, by their positions in a row."""

    headings: list[str]
    wanted: Wanted
    cells: dict[str, tuple[int, ...]] = Factory(dict)
    """The positions of each role. The first filled cell wins, except for the roles in `SEVERAL`."""
    by_location: dict[str, tuple[int, ...]] = Factory(dict)
    """Cell positions by location, for files with one column per location."""
    unused: list[int] = Factory(lambda self: [*range(len(self.headings))], takes_self=True)
    """The columns that have no meaning, except those that the user chose to ignore."""
    mapped: set[str] = Factory(set)
    """The roles that the user chose."""
    system: System | None = None
    skip: tuple[SkipRule, ...] = ()
    guesses_locations: bool = False
    """Whether the location column was guessed from its heading. It might hold shelf names."""

    def assign(self, role: str, *positions: int) -> None:
        """Give a role, such as `sku` or `on_hand@north`, to columns. Raises InvalidRequest."""
        self.unused = [at for at in self.unused if at not in positions]
        if role in ("", IGNORE) or not positions:
            return
        column, _, location = role.partition("@")
        if column not in self.wanted.all or ("@" in role and column != self.wanted.amount):
            names = ", ".join([*self.wanted.all, IGNORE])
            raise InvalidRequest(f"cannot map a column to {role!r:.60}; choose one of: {names}")
        if column == "direction" and column in self.cells:  # Every such column must be read.
            column = "status"
        found, name = (self.by_location, location) if location else (self.cells, column)
        found[name] = (*found.get(name, ()), *positions)

    def choose(self, roles: Mapping[str, str]) -> Columns:
        """Assign the roles that the user gave to headings, and return these columns."""
        for label, at in positions_of(roles, self.headings).items():
            self.assign(roles[label], at)
            self.mapped.add(roles[label].partition("@")[0])
        return self

    @property
    def missing(self) -> list[str]:
        """The required roles that no column has."""
        implied = self.wanted.amount if self.by_location or "subtract" in self.mapped else ""
        return [name for name in self.wanted.needed if name not in (*self.cells, implied)]

    @property
    def rest(self) -> dict[int, str]:
        """The normalized headings of the unused columns."""
        return {at: heading_of(self.headings[at]) for at in self.unused}

    @property
    def is_placed(self) -> bool:
        return "location" in self.cells or bool(self.by_location)

    def label(self, at: int) -> str:
        return _label_of(self.headings, at)

    def heading_for(self, role: str) -> str:
        """Return the label of the first column that has this role, or else ""."""
        return self.label(self.cells[role][0]) if role in self.cells else ""


def _label_of(headings: Sequence[str], at: int) -> str:
    """Return the name by which a mapping selects a column: its heading, or else `column N`."""
    heading = headings[at].strip()
    return heading if heading and headings.index(headings[at]) == at else f"column {at + 1}"


def labels_of(headings: Sequence[object]) -> list[str]:
    texts = [str(each).strip() for each in headings]
    return [_label_of(texts, at) for at in range(len(texts))]


def positions_of(labels: Collection[str], headings: Sequence[object]) -> dict[str, int]:
    """Return the position of each label that selects a column. Exact spellings are preferred."""
    free = {label: at for at, label in enumerate(labels_of(headings))} if labels else {}
    found = {label: free.pop(label.strip(), -1) for label in labels}
    similar = {heading_of(label): at for label, at in reversed(free.items())}
    found |= {label: similar.pop(heading_of(label), -1) for label, at in found.items() if at < 0}
    return {label: at for label, at in found.items() if at >= 0}


def ignore(label: str) -> Answer:
    return answer("ignore the column", columns={label: ""})
