"""Judge an ignored column that may say where the stock is.

Without such a column, the lines of several branches would all be booked at one location. It either
names the location of each line, or holds the quantities of the location in its heading.
"""

from collections.abc import Sequence

from distinv._util.messages import Message
from distinv.files.formats.cell_formats import folded, number_of
from distinv.files.questions import answer
from distinv.files.reading.layouts import places
from distinv.files.reading.layouts.columns import competition
from distinv.files.reading.layouts.summaries import ColumnSummary, FileSummary
from distinv.files.reading.layouts.topics import RECIPIENTS, topic_of
from distinv.files.reading.rows.known_headings import matches
from distinv.files.words import flag_of
from distinv.model import MAIN, Question


def holds_stock_of_location(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a heading such as `Stock North` or `Depot 2` stands for one location."""
    label = column.label
    if not file.wanted.amount or not column.numbers:
        return False
    if column.is_from_system or "location" in column.columns.cells:
        return False  # The file tells its locations apart in another way.
    if label in file.branches or places.existing_place(label, file.locations):
        return True
    if column.marks_reversals and column.columns.by_location:  # Such goods often have their own.
        return bool(places.possible_place(label))
    if column.subject != "place":
        return False
    is_numbered = label[-1].isdigit() and file.wanted.subject == "stock"
    return is_numbered or bool(places.possible_place(label))


def ask_per_location(candidates: Sequence[ColumnSummary], file: FileSummary) -> Question:
    """Ask whether each of these columns holds the quantities of a location."""
    amount = file.wanted.amount
    columns = candidates[0].columns
    labels = [column.label for column in candidates]
    placed = {columns.label(positions[0]): name for name, positions in columns.by_location.items()}
    used = columns.heading_for(amount)
    unplaced = [used, *labels] if used else labels  # The quantity in use needs a location too.
    answers = places.per_location(unplaced, amount, file.locations, placed)
    answers.append(answer(Message("ignore these columns"), columns=dict.fromkeys(labels, "")))
    text = Message(
        "besides {used!r:.60}, these columns may hold the quantities of a location: {labels:.200}",
        used=used or next(iter(placed), amount),
        labels=", ".join(map(repr, labels)),
    )
    return Question("column", labels[0], text, tuple(answers))


def ask_if_location(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about a column whose heading and values say that it names each line's location."""
    names = _existing_names(column, file)
    if file.kind == "receive" and RECIPIENTS.matches(column.label):
        # A single unknown value is the shop's own address.
        holds_locations = not file.has_locations and len(column.words) > 1
    elif column.subject == "place":
        is_website = any("://" in value or "www." in value for value in column.signs_by_value)
        holds_locations = bool(names) or (not is_website and _could_change_location(column, file))
    elif column.is_from_system:
        return None
    elif column.subject in ("whereabouts", "marker"):
        if not topic_of(column.label) and not file.has_locations:
            names = names or places.naming_places(column.words, file.branches)
        holds_locations = bool(names)
    elif column.subject == "town":  # A customer's town may share the name of a branch.
        is_typical = column.rows > 1 and has_mostly_locations(column, file.locations)
        holds_locations = bool(names) and is_typical
    else:
        return None
    return _ask(column, file, names) if holds_locations else None


def ask_if_unknown_location(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about any other column that may name locations, or hold the stock of one."""
    is_unknown = topic_of(column.label) not in ("other", "money")
    if column.columns.by_location and column.could_be_quantity(file) and is_unknown:
        is_total = matches("on_hand", column.label)
        return None if is_total else ask_per_location([column], file)
    if file.has_locations or column.heading_for("location") or column.subject == "town":
        return None
    names = _existing_names(column, file)
    if not names and is_unknown:
        names = places.naming_places(column.words, file.branches)
        names = [name for name in names if not places.means_main(name)]
    return _ask(column, file, names) if names else None


def has_mostly_locations(column: ColumnSummary, locations: Sequence[str]) -> bool:
    """Return whether most words name existing locations, which a list of towns rarely does."""
    words = set(map(folded, column.words))
    return 2 * len(words.intersection(map(folded, locations))) > len(words)


def _existing_names(column: ColumnSummary, file: FileSummary) -> list[str]:
    """Return the values that are the names of existing branches."""
    existing = set(map(folded, file.branches))
    names = [word for word in column.words if folded(word) in existing]
    names += column.locations
    if column.subject == "place":
        return names
    # Any number could equal the name of a numbered location.
    return [name for name in names if number_of(name) is None]


def _ask(column: ColumnSummary, file: FileSummary, names: Sequence[str]) -> Question | None:
    """Offer to read a column as the location, unless the locations are settled."""
    label = column.label
    if column.columns.by_location or (file.has_locations and column.is_decided("location")):
        return None
    if used := column.heading_for("location"):
        return competition("location", [label, used])
    doubt = Message("column {label!r:.60} may contain locations", label=label)
    if names:
        doubt = Message(
            "column {label!r:.60} contains location names, such as {name!r:.60}",
            label=label,
            name=min(names),
        )
    return column.ask(doubt, {"location": Message("read it as the location")})


def _could_change_location(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether unknown values under a heading such as `Depot` are worth a question.

    A shop with one location must not be stopped just because its export names that location.
    """
    names = set(map(folded, column.words))
    if names == {MAIN}:
        return False
    if names - {"1"} and all(flag_of(name) is not None for name in names):
        return False  # These say yes or no, whereas a lone 1 may be the number of a branch.
    if file.has_locations:  # An id or a code beside the name is no second opinion.
        return matches("location", column.label)
    if file.branches:
        return True
    if file.kind == "orders":  # Nothing can be sold at a new location.
        return False
    if not names:  # There are too many values to list. In a delivery, those are bins.
        return file.wanted.subject == "stock"
    return len(names) > 1 or _may_be_one_of_several_branches(column, file)


def _may_be_one_of_several_branches(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a column's only value suggests that each branch has a file of its own."""
    if file.kind == "count":  # The stocktake has its location already.
        return False
    if column.is_from_system or column.numbers:  # Programs name or number even a sole location.
        return False
    return not places.means_main(column.words[0])
