"""Identify the columns of a file by their headings, the user's mapping and known shop systems."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from copy import deepcopy
from itertools import product

from distinv.errors import InvalidRequest
from distinv.files.questions import answer, asking
from distinv.files.reading.columns import SEVERAL, Columns
from distinv.files.suggesting.headings import CHANGES, GROUPS, KNOWN, is_free, matches, without_unit
from distinv.files.suggesting.places import existing_place
from distinv.files.suggesting.statuses import meaning_of_flag
from distinv.files.suggesting.systems import System, systems
from distinv.files.suggesting.topics import topic_of
from distinv.files.words import HEADING_CHARS, heading_of
from distinv.model import Question


def competition(column: str, labels: Sequence[str]) -> Question:
    """Return the question which of several columns is the column called `column`."""
    answers = [
        answer(f"use {label!r:.60}", columns=dict.fromkeys(labels, "") | {label: column})
        for label in labels
    ]
    text = f"both {labels[0]!r:.60} and {labels[1]!r:.60} could be the {column} column"
    return Question("competing_columns", column, text, tuple(answers))


def find_columns(chosen: Columns, locations: Sequence[str], *, create: bool) -> Columns:
    """Add the columns that have known headings to those that the user chose.

    Raises AnswerNeeded if two headings match the same column, or if it is unclear whether a
    heading names a location.
    """
    wanted = chosen.wanted
    if any(each[1:] or wanted.amount in chosen.cells for each in chosen.by_location.values()):
        raise InvalidRequest(
            "two columns are mapped to the stock of the same location; map only one column to "
            "each location"
        )
    system = system_of(chosen.headings)
    if system is not None and system.subject == wanted.subject:
        _add_system(columns := deepcopy(chosen), system, locations)
        if not columns.missing:
            return columns
    if wanted.amount == "on_hand" and "on_hand" not in chosen.mapped:
        for name, at in _locations(chosen, locations, create=create).items():
            chosen.assign(f"on_hand@{name}", at)
    _add_known(chosen)
    return chosen


def system_of(headings: Sequence[object]) -> System | None:
    """Return the shop system that wrote these headings, or None."""
    names = {heading_of(each) for each in headings}
    return next((system for system in systems() if system.wrote(names)), None)


def _add_known(columns: Columns) -> None:
    wanted, headings, cells = columns.wanted, columns.headings, columns.cells
    settled = {"variant", "lot", *cells} - {*SEVERAL}
    if wanted.subject == "changes":  # `evidence` asks about a status that matters.
        settled.add("status")
    if columns.by_location:
        settled |= {wanted.amount, "location"}
    questions = []
    for role in [role for role in wanted.all if role not in settled]:
        free = [at for at in columns.unused if headings[at]]
        found = _find(role, headings, free)
        if role == "on_hand" and not found:
            # The last heading may also hold yes or no, so any other quantity is preferred.
            levels = [at for at in free if without_unit(headings[at]) not in CHANGES]
            found = _find("quantity", headings, levels) or _find("auf lager", headings, free)
        if len(found) > 1 and role in ("name", "reorder_point", "date") and wanted.amount:
            continue
        if len(found) > 1 and role not in SEVERAL:
            questions.append(competition(role, [*map(columns.label, found)]))
        if role == "location" and found:
            columns.guesses_locations = heading_of(headings[found[0]]) != role
        columns.assign(role, *found)
    # This heading can also mean an article number, but not if another column holds that.
    numbers = [at for at, name in columns.rest.items() if name == "bestellnummer"]
    if len(numbers) == 1 and "reference" in columns.missing and "sku" in cells:
        columns.assign("reference", *numbers)
    if questions:
        raise asking(*questions)


def _find(role: str, headings: Sequence[str], free: Sequence[int]) -> list[int]:
    """Return the positions of the headings that match `role` best."""
    exact = [at for at in free if headings[at].strip().lower() == role]
    if role == "cancelled":
        exact = [at for at in free if meaning_of_flag(headings[at]) == role]
    elif role in ("quantity", "on_hand"):  # A column like "In stock?" holds yes or no.
        free = [at for at in free if not headings[at].rstrip().endswith("?")]
    elif exact and role not in SEVERAL:
        return exact
    elif role == "reference":
        free = [at for at in free if heading_of(headings[at]) != role]
    names = {at: {heading_of(headings[at]), without_unit(headings[at])} for at in free}
    for group in GROUPS.get(role, ()):
        if found := [at for at in free if at in exact or names[at] & group]:
            return found
    return exact


def _locations(columns: Columns, locations: Sequence[str], *, create: bool) -> dict[str, int]:
    """Find the columns that are named after locations. A column that totals them is ignored.

    Raises AnswerNeeded if a column is ambiguous, or if its heading looks like an unknown location.
    """
    known = {heading_of(name): name for name in locations}
    own = (*KNOWN, "scale", "attributes", "discontinued")
    free = {at: name for at, name in columns.rest.items() if name}
    names = {at: name for at, name in free.items() if columns.headings[at] not in own}
    found = {at: known[name] for at, name in names.items() if name in known}
    labels = {at: columns.label(at) for at in names if is_free(names[at])}
    if not found and not any(matches("location", free[at]) for at in free):
        places = {at: existing_place(label, locations) for at, label in labels.items()}
        found = {at: name for at, name in places.items() if name}
        if len(set(found.values())) < len(found):
            return {}
        labels = {}  # `evidence` asks about the other columns, if they hold quantities.
    amounts = [at for at in free if matches("on_hand", free[at]) or matches("quantity", free[at])]
    if amounts and len(found) == 1:
        ((at, location),) = found.items()
        # A heading like "Shop" means "Location" here; it does not name a location.
        if matches("location", free[at]):
            return {}
        one, other = columns.label(at), columns.label(amounts[0])
        text = (
            f"column {other!r:.60} is ambiguous: it could hold the total stock, or the stock at "
            f"location {one!r:.60}"
        )
        answers = (
            answer(f"read only {one!r:.60}", columns={other: "", one: f"on_hand@{location}"}),
            answer(f"read only {other!r:.60}", columns={other: "on_hand", one: ""}),
        )
        raise asking(Question("column", other, text, answers))
    new = {at: label for at, label in labels.items() if found and at not in found}
    if new and not create:
        text = (
            f"column {next(iter(found.values()))!r} is named after a location, but these columns "
            f"match no location: {', '.join(map(repr, new.values())):.200}"
        )
        answers = (
            answer("create these locations", create=True),
            answer("ignore these columns", columns=dict.fromkeys(new.values(), "")),
        )
        raise asking(Question("column", next(iter(new.values())), text, answers))
    return {name: at for at, name in (found | new).items()}


def _add_system(columns: Columns, system: System, locations: Sequence[str]) -> None:
    free = {name: at for at, name in reversed(columns.rest.items())}
    wanted, cells = columns.wanted, dict(columns.cells)
    for role, names in system.columns.items():
        positions = [free[name] for name in dict.fromkeys(names) if name in free]
        if positions and (role not in columns.mapped or role in SEVERAL):
            cells[role] = (*cells.get(role, ()), *positions)
    if wanted.amount == "on_hand" and "on_hand" not in columns.cells:
        rest = sorted({*columns.unused}.difference(*cells.values()))
        chosen, columns.by_location = columns.by_location, {}
        for name, at in _system_locations(columns, rest, system, locations):
            if name not in chosen:
                columns.assign(f"on_hand@{name}", at)
        columns.by_location |= chosen
    if columns.by_location:
        cells.pop("location", None)
    columns.system, columns.cells = system, {}
    for role, each in cells.items():
        # Skip rules refer to unknown names. A listing's id may still turn out to be the SKU.
        if role in wanted.all or role not in (*KNOWN, "listing"):
            columns.assign(role if role in wanted.all else "", *each)
    labels = {role: [*map(columns.label, each)] for role, each in cells.items()}
    if "on_hand" in columns.mapped:  # The user has chosen between the count and the books.
        labels.pop("counted", None)
    if "reference" in columns.mapped:  # Jobs from before 0.4 do this, and book every channel.
        labels.pop("channel", None)
    columns.skip = tuple(system.rules(labels, has_amount=bool(wanted.amount)))


def _system_locations(
    columns: Columns, free: Sequence[int], system: System, locations: Sequence[str]
) -> Iterator[tuple[str, int]]:
    existing, names = {heading_of(name): name for name in locations}, columns.rest
    for start, at in product(system.by_location, free):
        if (rest := names[at].removeprefix(start)) not in ("", names[at]):
            yield existing.get(rest) or _after_prefix(start, columns.headings[at]), at
    own = {*system.ignored}.union(*system.markers)
    for at in free if system.rest_are_locations else ():
        name, label = names[at], columns.label(at)
        if name not in own and (name in existing or (is_free(name) and topic_of(label) != "money")):
            yield existing.get(name, label), at


def _after_prefix(start: str, heading: str) -> str:
    """Return the part of `heading` after the prefix `start`: `Harbour` for `inventory_Harbour`."""
    for at in range(min(len(heading), HEADING_CHARS)):
        if heading_of(heading[:at]) == start and heading[at].isalnum():
            rest = heading[at:].strip()
            return rest.removesuffix("]") if "[" in heading[:at] else rest
    return heading
