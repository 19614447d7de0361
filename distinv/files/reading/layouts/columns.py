"""Identify the columns of a file by their headings, the user's mapping and known shop systems."""

from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from functools import cache

from attrs import evolve

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.questions import answer, asking
from distinv.files.reading.layouts.places import existing_place
from distinv.files.reading.layouts.statuses import meaning_of_flag
from distinv.files.reading.layouts.topics import topic_of
from distinv.files.reading.rows.columns import RETURNED_AT, SEVERAL, Columns, Wanted
from distinv.files.reading.rows.known_headings import (
    CHANGES,
    KNOWN,
    is_free,
    matches,
    without_unit,
)
from distinv.files.reading.rows.roles import REORDER_TERMS
from distinv.files.reading.rows.systems import System, systems
from distinv.files.role_names import role_name
from distinv.files.words import HEADING_CHARS, heading_of, words_for
from distinv.layout import SkipRule
from distinv.model import Question

_OWN_HEADINGS = (*KNOWN, "scale", "attributes", "discontinued", "components")
"""distinv's own headings, which keep their meaning even if a location has the same name."""
_DISPENSABLE = ("name", "reorder_point", "date", "supplier", "due", *REORDER_TERMS)
"""Roles that an import of quantities leaves out rather than ask which column is meant."""


def competition(role: str, labels: Sequence[str]) -> Question:
    """Ask which of several columns has a role. Each answer takes one and ignores the others."""
    answers = []
    for label in labels:
        roles = dict.fromkeys(labels, "") | {label: role}
        answers.append(answer(Message("use {label!r:.60}", label=label), columns=roles))
    text = Message(
        "both {first!r:.60} and {second!r:.60} could be the {role} column",
        first=labels[0],
        second=labels[1],
        role=role_name(role),
    )
    return Question("competing_columns", role, text, tuple(answers))


def _with_order_column(question: Question, labels: Sequence[str]) -> Question:
    """Offer to read both numbers of a delivery note: its own, and that of the order."""
    orders = [label for label in labels if words_for("heading_purchase_order").matches(label)]
    others = [label for label in labels if label not in orders]
    if len(orders) != 1:
        return question
    answers = list(question.answers)
    for label in others:
        text = Message(
            "use {label!r:.60}, and settle the purchase orders in {order!r:.60}",
            label=label,
            order=orders[0],
        )
        roles = dict.fromkeys(others, "") | {label: "reference", orders[0]: "against"}
        answers.append(answer(text, columns=roles))
    return evolve(question, answers=tuple(answers))


def find_columns(chosen: Columns, locations: Sequence[str], *, create: bool) -> Columns:
    """Add the columns that have known headings to those that the user chose.

    Raises AnswerNeeded if two headings match the same role, or if it is unclear whether a
    heading names a location. With `create`, a heading may name a new location.
    """
    _check_one_column_per_location(chosen)
    system = system_of(chosen.headings)
    if system is not None and system.subject == chosen.wanted.subject:
        columns = deepcopy(chosen)  # An export that lacks a column is read like any other file.
        _add_system(columns, system, locations)
        if not columns.missing:
            return columns
    if chosen.wanted.amount == "on_hand" and "on_hand" not in chosen.mapped:
        found = _location_columns(chosen, locations, create=create)
        last_positions = {location: position for position, location in found.items()}
        for location, position in last_positions.items():
            chosen.assign(f"on_hand@{location}", position)
    _add_known(chosen)
    return chosen


def system_of(headings: Sequence[object]) -> System | None:
    """Return the shop system that wrote these headings, or None.

    A known export needs no guessing: its format says which of several quantities is the stock.
    """
    names = set(map(heading_of, headings))
    if names.isdisjoint(_sku_headings_of_systems()):
        return None
    return next((system for system in systems() if system.wrote(names)), None)


@cache
def _sku_headings_of_systems() -> set[str]:
    return {heading for system in systems() for heading in system.columns["sku"]}


def _check_one_column_per_location(chosen: Columns) -> None:
    """Raise InvalidRequest if the user's mapping could give one level two quantities."""
    has_unplaced_quantity = chosen.wanted.amount in chosen.cells
    for positions in chosen.by_location.values():
        if len(positions) > 1 or has_unplaced_quantity:
            text = Message(
                "two columns are mapped to the stock of the same location; map only one column to "
                "each location"
            )
            raise InvalidRequest(text)


# --- common headings --------------------------------------------------------------------------


def _add_known(columns: Columns) -> None:
    """Give each open role to the heading that matches it best. Raises AnswerNeeded for ties."""
    roles = _open_roles(columns)
    # Each of a file's first rows is tried as the headings, and most of them are data.
    unused = [columns.headings[position] for position in columns.unused]
    if not any(_may_match(heading, roles, columns.wanted) for heading in unused):
        roles = []
    questions = []
    for role in roles:
        found = _positions_for(role, columns)
        if len(found) > 1 and role not in SEVERAL:
            if role in _DISPENSABLE and columns.wanted.amount:
                continue
            labels = [*map(columns.label, found)]
            question = competition(role, labels)
            if role == "reference" and "against" in roles and "against" not in columns.cells:
                question = _with_order_column(question, labels)
            questions.append(question)
        if role == "location" and found:
            columns.guesses_locations = heading_of(columns.headings[found[0]]) != "location"
        columns.assign(role, *found)
    if questions:
        raise asking(*questions)
    _add_german_order_number(columns)


def _may_match(heading: str, roles: Sequence[str], wanted: Wanted) -> bool:
    """Return whether `_positions_for` may find a heading for any of the roles."""
    if heading.strip().lower() in (*roles, "quantity", "auf lager") or meaning_of_flag(heading):
        return True
    return not wanted.known_headings.isdisjoint((heading_of(heading), without_unit(heading)))


def _open_roles(columns: Columns) -> list[str]:
    """Return the roles that a heading alone can still give to a column."""
    settled = {role for role in columns.cells if role not in SEVERAL}
    # Only the user extends a SKU or a name, adds packs, or dates returns. Lots are found later.
    settled |= {"variant", "name_part", "packs", "lot", RETURNED_AT}
    if "status" not in columns.wanted.allowed:  # `evidence` asks about a status that matters.
        settled.add("status")
    if columns.by_location:
        settled |= {columns.wanted.amount, "location"}
    return [role for role in columns.wanted.all if role not in settled]


def _positions_for(role: str, columns: Columns) -> list[int]:
    """Return the unused columns that match a role best. A plain quantity can be the stock too.

    A stock list may just say `Qty`, but a `Difference` must never overwrite the stock.
    """
    free = {position: columns.headings[position] for position in columns.unused}
    if role in REORDER_TERMS and "reorder_point" not in columns.cells:
        return _headed_exactly(role, free)  # A lone `Max quantity` may be a limit for customers.
    found = _best_matches(role, free, columns.wanted)
    if found or role != "on_hand":
        return found
    levels = {
        position: heading
        for position, heading in free.items()
        if without_unit(heading) not in CHANGES
    }
    # `Auf Lager` ("in stock") may also hold yes or no, so any other quantity is preferred.
    return _best_matches("quantity", levels, columns.wanted) or _headed_exactly("auf lager", free)


def _best_matches(role: str, free: Mapping[int, str], wanted: Wanted) -> list[int]:
    """Return the positions of the headings in the role's most preferred group that has any.

    The groups rank the headings, so that `Item code` wins over `EAN` without a question.
    """
    exact = _headed_exactly(role, free)
    if role == "cancelled":  # Any heading such as `Cancelled on` or `Voided` is as good.
        exact = [position for position in free if meaning_of_flag(free[position]) == role]
    # The role's own name wins, except where a rival must be read too, or asked about.
    is_purchase_number = role == "reference" and role in wanted.headings
    if exact and role not in ("quantity", "on_hand", *SEVERAL) and not is_purchase_number:
        return exact
    spellings = {position: _spellings(heading, role) for position, heading in free.items()}
    for group in wanted.groups_of(role):
        found = [position for position in free if position in exact or spellings[position] & group]
        if found:
            return found
    return exact


def _headed_exactly(name: str, headings: Mapping[int, str]) -> list[int]:
    """Find a heading without normalizing it, so that `Référence` is not `reference`."""
    return [position for position, heading in headings.items() if heading.strip().lower() == name]


def _spellings(heading: str, role: str) -> set[str]:
    """Return the normalized forms by which a heading can match a role, unless they mislead."""
    if role in ("quantity", "on_hand") and heading.rstrip().endswith("?"):
        return set()  # A column like `In stock?` holds yes or no.
    if role == "reference" and heading_of(heading) == "reference":
        return set()  # With its accents, the French `Référence` is an article number.
    return {heading_of(heading), without_unit(heading)}


def _add_german_order_number(columns: Columns) -> None:
    """Read `Bestellnummer` as the order's number, if it cannot be the article's number here.

    German uses the word for both. Only a separate column of SKUs rules out the article.
    """
    found = [position for position, name in columns.rest.items() if name == "bestellnummer"]
    if len(found) == 1 and "reference" in columns.missing and "sku" in columns.cells:
        columns.assign("reference", found[0])


# --- one column per location ------------------------------------------------------------------


def _location_columns(
    columns: Columns, locations: Sequence[str], *, create: bool
) -> dict[int, str]:
    """Return the location of each column that is named after one. Their total is ignored.

    Raises AnswerNeeded if a column is ambiguous. With `create`, unknown headings are new locations.
    """
    existing = {heading_of(location): location for location in locations}
    found = {}
    unknown = {}
    for position, name in columns.rest.items():
        if not name or columns.headings[position] in _OWN_HEADINGS:
            continue
        if name in existing:
            found[position] = existing[name]
        elif is_free(name) and not _is_item_detail(name, columns.wanted):
            unknown[position] = columns.label(position)
    if not found:
        found = _stock_of_existing_locations(columns, unknown, locations)
        unknown = {}  # `evidence` asks about the other columns, if they hold quantities.
    if len(found) == 1 and (quantity := _plain_quantity(columns)):
        [(position, location)] = found.items()
        if matches("location", columns.headings[position]):
            return {}  # A heading like "Shop" means "Location" here; it does not name a location.
        raise asking(_ask_which_stock(quantity, columns.label(position), location))
    return found | unknown if create else found


def _is_item_detail(name: str, wanted: Wanted) -> bool:
    """Return whether a normalized heading is like `Max quantity`, and so names no location."""
    return name in wanted.known_headings and not matches("location", name)


def _stock_of_existing_locations(
    columns: Columns, labels: Mapping[int, str], locations: Sequence[str]
) -> dict[int, str]:
    """Return the location of each heading such as `Stock North`, or nothing if that is unsafe.

    Of `Stock North` and `Qty North`, either could be meant, so two for one location are unsafe.
    """
    if any(matches("location", name) for name in columns.rest.values()):
        return {}  # Each line names its own location.
    found = {}
    for position, label in labels.items():
        if location := existing_place(label, locations):
            found[position] = location
    has_rivals = len(set(found.values())) < len(found)
    return {} if has_rivals else found


def _plain_quantity(columns: Columns) -> str:
    """Return the label of the first unused column such as `Stock` or `Qty`, or else "".

    Beside a column that is named after a location, either of the two could be the stock to read.
    """
    for position, name in columns.rest.items():
        if matches("on_hand", name) or matches("quantity", name):
            return columns.label(position)
    return ""


def _ask_which_stock(plain: str, placed: str, location: str) -> Question:
    """Ask whether to read a `plain` heading such as `Stock`, or the one named after a location."""
    text = Message(
        "column {plain!r:.60} is ambiguous: it could hold the total stock, or the stock at "
        "location {placed!r:.60}",
        plain=plain,
        placed=placed,
    )
    only_placed = {plain: "", placed: f"on_hand@{location}"}
    only_plain = {plain: "on_hand", placed: ""}
    answers = (
        answer(Message("read only {label!r:.60}", label=placed), columns=only_placed),
        answer(Message("read only {label!r:.60}", label=plain), columns=only_plain),
    )
    return Question("column", plain, text, answers)


# --- shop systems -----------------------------------------------------------------------------


def _add_system(columns: Columns, system: System, locations: Sequence[str]) -> None:
    """Assign the roles and skip rules of a shop system's format, around the user's choices."""
    positions_by_name = _system_positions(columns, system)
    if columns.wanted.amount == "on_hand" and "on_hand" not in columns.cells:
        free = sorted(set(columns.unused).difference(*positions_by_name.values()))
        _add_system_locations(columns, free, system, locations)
    if columns.by_location:
        positions_by_name.pop("location", None)
    columns.system = system
    columns.cells = {}  # `positions_by_name` includes the user's choices.
    for name, positions in positions_by_name.items():
        if name in columns.wanted.all:
            columns.assign(name, *positions)
        elif name not in KNOWN and name != "listing":  # A listing's id may yet prove to be the SKU.
            columns.assign("", *positions)  # A skip rule reads this column, so it raises no doubt.
    columns.skip = _skip_rules(columns, system, positions_by_name)


def _system_positions(columns: Columns, system: System) -> dict[str, tuple[int, ...]]:
    """Return the positions of the user's roles, and of the system's columns that those leave.

    A user's choice replaces the system's column, except in roles such as `status`, where all count.
    """
    first_positions = {heading: position for position, heading in reversed(columns.rest.items())}
    positions_by_name = dict(columns.cells)
    for name, headings in system.columns.items():
        if name in columns.mapped and name not in SEVERAL:
            continue
        for heading in dict.fromkeys(headings):  # Two spellings may normalize to the same.
            if heading in first_positions:
                earlier = positions_by_name.get(name, ())
                positions_by_name[name] = (*earlier, first_positions[heading])
    return positions_by_name


def _skip_rules(
    columns: Columns, system: System, positions_by_name: Mapping[str, Sequence[int]]
) -> tuple[SkipRule, ...]:
    """Return the system's skip rules, except those that the user's mapping overrules."""
    labels = {name: [*map(columns.label, found)] for name, found in positions_by_name.items()}
    if "on_hand" in columns.mapped:  # The user has chosen between the count and the books.
        labels.pop("counted", None)
    if "reference" in columns.mapped:  # Jobs from before 0.4 do this, and book every channel.
        labels.pop("channel", None)
    return tuple(system.rules(labels, has_amount=bool(columns.wanted.amount)))


def _add_system_locations(
    columns: Columns, free: Sequence[int], system: System, locations: Sequence[str]
) -> None:
    """Read the system's column for each location, unless the user has mapped another to it."""
    chosen = columns.by_location
    columns.by_location = {}  # The user's locations are read last.
    for location, position in _system_locations(columns, free, system, locations):
        if location not in chosen:
            columns.assign(f"on_hand@{location}", position)
    columns.by_location |= chosen


def _system_locations(
    columns: Columns, free: Sequence[int], system: System, locations: Sequence[str]
) -> Iterator[tuple[str, int]]:
    """Yield the location and position of each column of stock. Existing spellings are kept.

    `inventory_harbour` must reach the existing `Harbour`, and not create a second location.
    """
    existing = {heading_of(location): location for location in locations}
    names = {position: heading_of(columns.headings[position]) for position in free}
    for prefix in system.by_location:
        for position, name in names.items():
            if name.startswith(prefix) and name != prefix:
                location = existing.get(name.removeprefix(prefix))
                yield location or _after_prefix(prefix, columns.headings[position]), position
    if not system.rest_are_locations:
        return
    fixed_headings = set(system.ignored).union(*system.markers)
    for position, name in names.items():
        if name in fixed_headings:
            continue
        label = columns.label(position)
        if name in existing:
            yield existing[name], position
        elif is_free(name) and topic_of(label) != "money":
            yield label, position


def _after_prefix(prefix: str, heading: str) -> str:
    """Return a location as the heading spells it: `Harbour` for `In stock [Harbour]`.

    The prefix is normalized, so its length does not say where it ends in the heading.
    """
    for cut in range(min(len(heading), HEADING_CHARS)):
        if heading_of(heading[:cut]) == prefix and heading[cut].isalnum():
            location = heading[cut:].strip()
            return location.removesuffix("]") if "[" in heading[:cut] else location
    return heading
