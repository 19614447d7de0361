"""Identify the columns of a file by their headings, the user's mapping and known shop systems."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from attrs import evolve

from distinv.errors import InvalidRequest
from distinv.files.questions import answer, asking
from distinv.files.reading.columns import (
    HEADING_CHARS,
    SEVERAL,
    Columns,
    Wanted,
    columns_of,
    heading_of,
    label_of,
    positions_of,
)
from distinv.files.suggesting.headings import (
    CHANGES,
    GROUPS,
    KNOWN,
    LOTS,
    NO_LOCATION,
    OTHER_COLUMNS,
    matches,
    without_unit,
)
from distinv.files.suggesting.places import existing_place
from distinv.files.suggesting.statuses import meaning_of_flag
from distinv.files.suggesting.systems import System, systems
from distinv.files.suggesting.topics import topic_of
from distinv.model import Question


def competition(column: str, labels: Sequence[str]) -> Question:
    """Return the question which of several columns is the column called `column`."""
    answers = [
        answer(f"use {label!r:.60}", columns=dict.fromkeys(labels, "") | {label: column})
        for label in labels
    ]
    text = f"both {labels[0]!r:.60} and {labels[1]!r:.60} could be the {column} column"
    return Question("competing_columns", column, text, tuple(answers))


def find_columns(
    headings: Sequence[object],
    wanted: Wanted,
    given: Mapping[str, str],
    locations: Sequence[str],
    *,
    create: bool,
) -> Columns:
    """Identify the columns from their headings. The user's mapping, `given`, takes precedence.

    Raises AnswerNeeded if two headings match the same column, or if it is unclear whether a
    heading names a location.
    """
    explicit = {at: given[label] for label, at in positions_of(given, headings).items()}
    unused = tuple([at for at in range(len(headings)) if at not in explicit])
    chosen = evolve(columns_of(explicit, wanted), unused=unused)
    if any(each[1:] or wanted.amount in chosen.cells for each in chosen.by_location.values()):
        raise InvalidRequest(
            "two columns are mapped to the stock of the same location; map only one column to "
            "each location"
        )
    system = system_of(headings)
    if system is not None and system.subject == wanted.subject:
        columns = _add_system(chosen, headings, wanted, system, locations)
        if columns.satisfies(wanted):
            return columns
    return _add_known(chosen, headings, wanted, locations, create=create)


def system_of(headings: Sequence[object]) -> System | None:
    """Return the shop system that wrote these headings, or None."""
    names = {heading_of(each) for each in headings}
    return next((system for system in systems() if system.wrote(names)), None)


def _rest(free: Iterable[int], *used: Mapping[str, tuple[int, ...]]) -> tuple[int, ...]:
    taken = {at for each in used for positions in each.values() for at in positions}
    return tuple([at for at in free if at not in taken])


# --- common headings --------------------------------------------------------------------------


def _add_known(
    chosen: Columns,
    headings: Sequence[object],
    wanted: Wanted,
    locations: Sequence[str],
    *,
    create: bool,
) -> Columns:
    """Add the columns that have common headings to those that the user chose."""
    cells, by_location = dict(chosen.cells), chosen.by_location
    free = tuple([at for at in chosen.unused if heading_of(headings[at])])
    if wanted.amount == "on_hand" and "on_hand" not in chosen.mapped:
        by_location = _locations(headings, free, locations, create=create)
    questions = []
    for column in wanted.all:
        if column in ("variant", "lot") or (column in cells and column not in SEVERAL):
            continue
        if by_location and column in (wanted.amount, "location"):
            continue
        free = _rest(free, cells, by_location)
        found = _find(column, headings, free)
        if column == "on_hand" and not found:
            # The last heading may also hold yes or no, so any other quantity is preferred.
            levels = [at for at in free if without_unit(headings[at]) not in CHANGES]
            found = _find("quantity", headings, levels) or [
                at for at in free if str(headings[at]).strip().casefold() == "auf lager"
            ]
        if len(found) > 1 and column in ("name", "reorder_point", "date") and wanted.amount:
            continue
        if len(found) > 1 and column not in SEVERAL:
            questions.append(competition(column, [label_of(headings, at) for at in found]))
        if found:
            cells[column] = (*cells.get(column, ()), *found)
    if "reference" in wanted.needed and "reference" not in cells and "sku" in cells:
        # This heading can also mean an article number, but not if another column holds that.
        numbers = [at for at in _rest(free, cells) if heading_of(headings[at]) == "bestellnummer"]
        if len(numbers) == 1:
            cells["reference"] = (*numbers,)
    if questions:
        raise asking(*questions)
    return evolve(
        chosen,
        cells=cells,
        by_location=by_location,
        unused=_rest(chosen.unused, cells, by_location),
        has_lots=any(heading_of(headings[at]) in LOTS for at in _rest(range(len(headings)), cells)),
        guesses_locations="location" in cells.keys() - chosen.mapped
        and heading_of(headings[cells["location"][0]]) != "location",
    )


def _find(column: str, headings: Sequence[object], free: Sequence[int]) -> list[int]:
    """Return the positions of the headings that match `column` best."""
    exact = [at for at in free if str(headings[at]).strip().lower() == column]
    is_amount = column in ("quantity", "on_hand")
    if exact and not is_amount and column not in SEVERAL:
        return exact
    if column == "cancelled":
        return [
            at
            for at in free
            if matches(column, headings[at]) or meaning_of_flag(str(headings[at])) == "cancelled"
        ]
    if column == "reference":
        free = [at for at in free if heading_of(headings[at]) != "reference"]
    if is_amount:  # A column like "In stock?" holds yes or no.
        free = [at for at in free if not str(headings[at]).rstrip().endswith("?")]
    for group in GROUPS.get(column, ()):
        found = [
            at
            for at in free
            if at in exact or {heading_of(headings[at]), without_unit(headings[at])} & group
        ]
        if found:
            return found
    return exact


def _locations(
    headings: Sequence[object], free: Sequence[int], locations: Sequence[str], *, create: bool
) -> dict[str, tuple[int, ...]]:
    """Find the columns that are named after locations. A column that totals them is ignored.

    Raises AnswerNeeded if a column is ambiguous, or if its heading looks like an unknown location.
    """
    known = {heading_of(name): name for name in locations}
    own = (*KNOWN, "scale", "attributes", "discontinued")
    names = {at: heading_of(headings[at]) for at in free if headings[at] not in own}
    found = {at: known[name] for at, name in names.items() if name in known}
    labels = {at: label_of(headings, at) for at in names if _is_free(names[at])}
    if not found and not any(matches("location", headings[at]) for at in free):
        places = {at: existing_place(label, locations) for at, label in labels.items()}
        found = {at: name for at, name in places.items() if name}
        if len(set(found.values())) < len(found):
            return {}
        labels = {}  # `evidence` asks about the other columns, if they hold quantities.
    amounts = [
        at for at in free if any(matches(name, headings[at]) for name in ("on_hand", "quantity"))
    ]
    if amounts and len(found) == 1:
        ((at, location),) = found.items()
        # A heading like "Shop" means "Location" here; it does not name a location.
        if matches("location", headings[at]):
            return {}
        one, other = label_of(headings, at), label_of(headings, amounts[0])
        text = (
            f"column {other!r:.60} is ambiguous: it could hold the total stock, or the stock at "
            f"location {one!r:.60}"
        )
        answers = (
            answer(f"read only {one!r:.60}", columns={other: "", one: f"on_hand@{location}"}),
            answer(f"read only {other!r:.60}", columns={other: "on_hand", one: ""}),
        )
        raise asking(Question("column", other, text, answers))
    if not found:
        return {}
    new = {at: label for at, label in labels.items() if at not in found}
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
    return {name: (at,) for at, name in (found | new).items()}


def _is_free(name: str) -> bool:
    """Return whether a normalized heading could be the name of a new location."""
    return name not in ("", "problem") and name not in NO_LOCATION and name not in OTHER_COLUMNS


# --- systems ----------------------------------------------------------------------------------


def _add_system(
    chosen: Columns,
    headings: Sequence[object],
    wanted: Wanted,
    system: System,
    locations: Sequence[str],
) -> Columns:
    """Add the columns of a shop system to those that the user chose."""
    free: dict[str, int] = {}
    for at in chosen.unused:
        free.setdefault(heading_of(headings[at]), at)
    cells = dict(chosen.cells)
    for column, names in system.columns.items():
        positions = tuple([free[name] for name in dict.fromkeys(names) if name in free])
        if positions and (column not in chosen.mapped or column in SEVERAL):
            cells[column] = (*cells.get(column, ()), *positions)
    by_location = dict(chosen.by_location)
    if wanted.amount == "on_hand" and "on_hand" not in chosen.cells:
        rest = _rest(chosen.unused, cells)
        by_location = _system_locations(headings, rest, system, locations) | by_location
    if by_location:
        cells.pop("location", None)
    used = {name: positions for name, positions in cells.items() if name in wanted.all}
    labels = {name: [label_of(headings, at) for at in each] for name, each in cells.items()}
    if "on_hand" in chosen.mapped:  # The user has chosen between the count and the books.
        labels.pop("counted", None)
    facts = {name: each for name, each in cells.items() if name not in KNOWN}
    return evolve(
        chosen,
        cells=used,
        by_location=by_location,
        unused=_rest(chosen.unused, used, facts, by_location),
        system=system,
        has_lots=system.has_lots,
        skip=tuple(system.rules(labels, has_amount=bool(wanted.amount))),
    )


def _system_locations(
    headings: Sequence[object], free: Sequence[int], system: System, locations: Sequence[str]
) -> dict[str, tuple[int, ...]]:
    existing = {heading_of(name): name for name in locations}
    names = {at: heading_of(headings[at]) for at in free}
    found: dict[str, tuple[int, ...]] = {}
    for start in system.by_location:
        for at, name in names.items():
            if name.startswith(start) and name != start:
                rest = _after_prefix(start, str(headings[at]))
                location = existing.get(name[len(start) :], rest)
                found[location] = (*found.get(location, ()), at)
    for at, name in names.items() if system.rest_are_locations else ():
        label = label_of(headings, at)
        is_new = _is_free(name) and topic_of(label) != "money"
        is_own = name in system.ignored or any(name in each for each in system.markers)
        if not is_own and (name in existing or is_new):
            found[existing.get(name, label)] = (at,)
    return found


def _after_prefix(start: str, heading: str) -> str:
    """Return the part of `heading` after the prefix `start`: `Harbour` for `inventory_Harbour`."""
    for at in range(min(len(heading), HEADING_CHARS)):
        if heading_of(heading[:at]) == start and heading[at].isalnum():
            rest = heading[at:].strip()
            return rest.removesuffix("]") if "[" in heading[:at] else rest
    return heading
