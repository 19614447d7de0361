"""Ask about an ignored column that may replace, reduce or multiply the quantity in use."""

from __future__ import annotations

import re

from attrs import evolve

from distinv._util.messages import Message
from distinv.files.questions import answer
from distinv.files.suggesting.headings import GROUPS, matches
from distinv.files.suggesting.statuses import meaning_of_flag
from distinv.files.suggesting.summaries import ColumnSummary, FileSummary
from distinv.files.suggesting.topics import ARRIVED, topic_of, words_in
from distinv.files.words import PACKS, PIECES, heading_of
from distinv.model import Question

_PACKS = {*map(heading_of, PACKS)} - {"pair", "pairs", "paar", "set"}  # These are stocked as one.
_PACK_SIZE = re.compile(r"\d|doz|dutz", re.I)
_UNIT_HEADINGS = tuple(GROUPS["unit"][0])


def ask_if_packs(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about a column that suggests that the quantities count packs instead of pieces."""
    if file.wanted.subject == "stock":  # In a stock list, a pack size only describes the item.
        return None
    if column.heading_for("pack_size"):
        return None
    label = column.label
    if column.topic == "pack" and any(number > 1 for number in column.numbers):
        doubt = Message("column {label!r:.60} may be a pack size", label=label)
        return column.ask(doubt, {"pack_size": Message("multiply the quantity by it")})
    if _has_packs_as_units(column) and not column.heading_for("unit"):
        doubt = Message("column {label!r:.60} may say that the quantities are packs", label=label)
        return column.ask(doubt, {"unit": Message("read it as the unit")})
    return None


def _has_packs_as_units(column: ColumnSummary) -> bool:
    """Return whether a word such as "box" is a unit here, and not a part of an item's name."""
    packs = [word for word in column.words if _PACKS.intersection(words_in(word))]
    if not packs:
        return False
    if column.topic == "pack" or heading_of(column.label).endswith(_UNIT_HEADINGS):
        return True
    # Under any other heading, it takes values such as "box of 12" beside "each".
    others = {word.casefold().strip(" .") for word in column.words if word not in packs}
    return bool(others) and others <= PIECES and any(map(_PACK_SIZE.search, packs))


def ask_if_second_quantity(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about numbers that may be the true quantity, or a part to deduct from it."""
    amount = file.wanted.amount
    used = column.heading_for(amount)
    if not used or not _is_second_quantity(column, file):
        return None
    doubt = Message(
        "column {label!r:.60} may be a second quantity beside {used!r:.60}",
        label=column.label,
        used=used,
    )
    question = column.ask(doubt, _deductions(column, file))
    instead = answer(Message("read it as the quantity"), columns={used: "", column.label: amount})
    return evolve(question, answers=(instead, *question.answers))


def _deductions(column: ColumnSummary, file: FileSummary) -> dict[str, str]:
    """Return the free roles in which a column reduces the quantity, with their answers' labels."""
    offers: dict[str, str] = {}
    if file.wanted.subject == "changes":
        offers["subtract"] = Message("subtract it from the quantity")
    elif file.wanted.subject == "orders":
        if meaning_of_flag(column.label) and set(column.numbers) <= {0, 1}:
            offers["status"] = Message("read 1 as yes")
        offers["returned_quantity"] = Message("read it as the units that came back")
        offers["cancelled_quantity"] = Message("read it as the units that were cancelled")
    return {role: text for role, text in offers.items() if not column.heading_for(role)}


def _is_second_quantity(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a column's numbers may reduce or replace the quantity in use."""
    subject = file.wanted.subject
    amount = file.wanted.amount
    if column.topic == "reversal":  # A stock level already accounts for returns and damage.
        return subject != "stock" and column.holds_counts
    if column.topic == "outflow" and subject == "changes":
        return column.holds_counts
    if amount in column.columns.mapped or topic_of(column.heading_for(amount)) == "count":
        return False  # Nothing outranks the user's choice, or a count.
    if _may_read_ordered_units(column, file) and "backorder" in heading_of(column.label):
        return any(column.numbers)
    return column.differs and _has_rival_heading(column, file)


def _has_rival_heading(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a heading has as good a claim to be the quantity as the one in use."""
    name = heading_of(column.label)
    if column.topic == "count":
        if file.wanted.subject == "changes":
            # `New stock` is the result of a change, and negative changes are what a count found.
            return "stock" not in name and not file.has_negatives
        return file.wanted.subject == "stock"
    if column.is_from_system:  # The system's format says which of its quantities is meant.
        return False
    if matches(file.wanted.amount, column.label) or matches("quantity", column.label):
        return True
    is_accepted = column.topic == "quantity" and "accept" in name
    return is_accepted and _may_read_ordered_units(column, file)


def _may_read_ordered_units(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a delivery's quantity has a heading that leaves open whether it arrived."""
    return file.kind == "receive" and not ARRIVED.search(column.heading_for("quantity"))
