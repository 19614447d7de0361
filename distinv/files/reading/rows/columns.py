"""The roles that an import accepts, and the positions of their columns in a row."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING

from attrs import Factory, define, field, frozen

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.questions import answer
from distinv.files.reading.rows.known_headings import GROUPS
from distinv.files.words import heading_of
from distinv.layout import IGNORE, SkipRule
from distinv.model import Answer

if TYPE_CHECKING:  # Only suggested columns have a system.
    from distinv.files.reading.rows.systems import System


PART_OF = "part of"
ADDED_HEADINGS = ("problem", PART_OF)
"""The columns that a file of rejected lines has in addition to those of its source."""
SEVERAL = ("status", "cancelled", "barcode", "name_part")
"""Columns that a file may have several of. All of them are read."""
RETURNED_AT = "returned_at"
"""Only the user gives this role, whatever the heading, because it spares questions about stock."""
_MODIFIERS = {
    "changes": ("direction", "status", "pack_size", "subtract", "packs"),
    "stock": ("tracked", "untracked", "pack_size", "lot", "packs"),
    "orders": ("pack_size", "packs"),
}
"""The roles that change how the quantity is read, for each subject of a file."""


@frozen(slots=False)
class Wanted:
    """The required and optional columns for one kind of import."""

    needed: tuple[str, ...]
    allowed: tuple[str, ...]
    subject: str
    """Subject of the file: `stock` (also used for items), `orders` or `changes`."""
    headings: Mapping[str, list[frozenset[str]]] = field(factory=dict, hash=False)
    """The groups of headings that replace those of `GROUPS` in this kind of import."""

    def groups_of(self, role: str) -> list[frozenset[str]]:
        """Return the normalized headings of a role, with the preferred group first."""
        return self.headings.get(role) or GROUPS.get(role, [])

    @cached_property
    def known_headings(self) -> frozenset[str]:
        """The normalized headings of all roles."""
        groups = [group for role in (*GROUPS, *self.headings) for group in self.groups_of(role)]
        return frozenset[str]().union(*groups)

    @cached_property
    def amount(self) -> str:
        """Name of the quantity column, or empty if this kind of import has none."""
        return next((name for name in ("quantity", "on_hand") if name in self.needed), "")

    @property
    def all(self) -> tuple[str, ...]:
        """All columns, including those that only modify another. See `corrections`."""
        modifiers = _MODIFIERS[self.subject] if self.amount else ()
        name_parts = ("name_part",) if "name" in self.allowed else ()
        roles = *self.needed, *self.allowed, *modifiers, "variant", *name_parts
        return tuple(dict.fromkeys(roles))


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
        self.unused = [position for position in self.unused if position not in positions]
        if role in ("", IGNORE) or not positions:
            return
        name, _, location = role.partition("@")
        has_stray_location = "@" in role and name != self.wanted.amount
        if name not in self.wanted.all or has_stray_location:
            names = ", ".join([*self.wanted.all, IGNORE])
            raise InvalidRequest(
                Message(
                    "cannot map a column to {role!r:.60}; choose one of: {names}",
                    role=role,
                    names=names,
                )
            )
        if name == "direction" and name in self.cells:
            name = "status"  # Only the first direction would be read, whereas every status is.
        if location:
            self.by_location[location] = self.by_location.get(location, ()) + positions
        else:
            self.cells[name] = self.cells.get(name, ()) + positions

    def choose(self, roles: Mapping[str, str]) -> Columns:
        """Assign the roles that the user gave to headings, and return these columns."""
        for label, position in positions_of(roles, self.headings).items():
            self.assign(roles[label], position)
            self.mapped.add(roles[label].partition("@")[0])
        return self

    @property
    def missing(self) -> list[str]:
        """The required roles that no column has."""
        present = set(self.cells)
        if self.by_location or "subtract" in self.mapped:  # These columns give a quantity too.
            present.add(self.wanted.amount)
        return [role for role in self.wanted.needed if role not in present]

    @property
    def rest(self) -> dict[int, str]:
        """The normalized headings of the unused columns."""
        return {position: heading_of(self.headings[position]) for position in self.unused}

    @property
    def is_placed(self) -> bool:
        """Whether the columns tell the location, in their cells or in their roles."""
        return "location" in self.cells or bool(self.by_location)

    def label(self, position: int) -> str:
        """Return the name by which a layout or an option refers to this column."""
        return _label_of(self.headings, position)

    def heading_for(self, role: str) -> str:
        """Return the label of the first column that has this role, or else ""."""
        return self.label(self.cells[role][0]) if role in self.cells else ""


def _label_of(headings: Sequence[str], position: int) -> str:
    """Return a column's heading, or `column N` if that is empty or repeats an earlier one."""
    heading = headings[position]
    if heading.strip() and headings.index(heading) == position:
        return heading.strip()
    return f"column {position + 1}"


def labels_of(headings: Sequence[object]) -> list[str]:
    """Return the names by which a layout or an option refers to these columns."""
    texts = [str(heading).strip() for heading in headings]
    return [_label_of(texts, position) for position in range(len(texts))]


def numbered_labels(width: int) -> list[str]:
    """Return `column 1` and so on, for a file without headings."""
    return labels_of([""] * width)


def positions_of(labels: Collection[str], headings: Sequence[object]) -> dict[str, int]:
    """Return the position of each label that selects a column, in the order of the labels.

    Exact spellings are served first, so that `QTY` cannot take the column of `Qty`.
    """
    if not labels:
        return {}
    free = {label: position for position, label in enumerate(labels_of(headings))}
    exact = {label: free.pop(label.strip(), None) for label in labels}
    # The order is reversed so that the leftmost of several similar headings wins.
    similar = {heading_of(label): position for label, position in reversed(free.items())}
    positions = {}
    for label, position in exact.items():
        if position is None:
            position = similar.pop(heading_of(label), None)
        if position is not None:
            positions[label] = position
    return positions


def ignore(label: str) -> Answer:
    """Return the answer that leaves a column unread."""
    return answer(Message("ignore the column"), columns={label: ""})
