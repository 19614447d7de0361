"""Ask about an ignored column that may say where the stock is.

Without such a column, the lines of several branches would all be booked at one location. It either
names the location of each line, or holds the quantities of the location in its heading.
"""

from __future__ import annotations

from collections.abc import Sequence

from distinv._util.messages import Message
from distinv.files.questions import answer
from distinv.files.reading.cell_formats import folded, number_of
from distinv.files.suggesting import places
from distinv.files.suggesting.columns import competition
from distinv.files.suggesting.headings import matches
from distinv.files.suggesting.summaries import ColumnSummary, FileSummary
from distinv.files.words import flag_of
from distinv.model import MAIN, Question


def may_hold_stock_of_location(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a heading such as `Stock North` stands for one of several locations."""
    label = column.label
    amount = file.wanted.amount
    if not amount or not column.numbers:
        return False
    if column.is_from_system or "location" in column.columns.cells:
        return False  # The file tells its locations apart in another way.
    if label in file.branches or places.existing_place(label, file.locations):
        return True
    if places.possible_place(label):  # The word beside "stock" could mean anything.
        return places.mentions_place(label) or _reads_stock_of_location(column, amount)
    # A heading such as `Depot East` has no word for stock, so its values must look like stock.
    is_named = places.mentions_place(label) and not column.topic
    return is_named and amount == "on_hand" and column.holds_counts


def _reads_stock_of_location(column: ColumnSummary, amount: str) -> bool:
    """Return whether the quantity in use is headed by a location, which suggests others like it."""
    if column.columns.by_location:
        return True
    heading = column.heading_for(amount)
    return not matches("quantity", heading) and bool(places.possible_place(heading))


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
    """Ask about a column whose values or heading suggest that it names each line's location."""
    label = column.label
    if column.columns.by_location or (file.has_locations and column.is_decided("location")):
        return None
    if label == column.heading_for("note"):  # A note may mention any location.
        return None
    names = _location_names(column, file)
    if names:
        doubt = Message(
            "column {label!r:.60} contains location names, such as {name!r:.60}",
            label=label,
            name=min(names),
        )
    elif _is_headed_as_location(column) and _could_change_location(column, file):
        doubt = Message("column {label!r:.60} may contain locations", label=label)
    else:
        return None
    if used := column.heading_for("location"):
        return competition("location", [label, used])
    return column.ask(doubt, {"location": Message("read it as the location")})


def _location_names(column: ColumnSummary, file: FileSummary) -> list[str]:
    """Return the values that are existing locations, or else those that sound like locations."""
    if column.is_from_system and column.topic == "other":
        return []  # A shop system does not write its locations under a heading such as `Vendor`.
    existing = set(map(folded, file.branches))
    names = [word for word in column.words if folded(word) in existing]
    if column.is_descriptive and names != column.words:
        # Under a heading such as `Category`, some words may resemble a location by accident.
        names = []
    names += column.locations
    if column.topic != "place":  # Any number could equal the name of a numbered location.
        names = [name for name in names if number_of(name) is None]
    if names or column.topic or file.has_locations:
        return names
    return places.naming_places(column.words, file.branches)


def _is_headed_as_location(column: ColumnSummary) -> bool:
    """Return whether a heading such as `Depot` announces locations, even ones that are new."""
    if any("://" in value or "www." in value for value in column.signs_by_value):
        return False  # This `Site` or `Shop` is a website.
    if column.topic == "place":
        return True
    return places.ends_in_place(column.label) and not column.is_from_system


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
