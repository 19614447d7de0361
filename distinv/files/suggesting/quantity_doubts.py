"""Ask about an ignored column that may replace, reduce or multiply the quantity in use."""

from __future__ import annotations

import re
from collections.abc import Sequence

from attrs import evolve

from distinv._util.messages import Message
from distinv.files.questions import answer
from distinv.files.suggesting.columns import competition
from distinv.files.suggesting.headings import CHANGES, GROUPS, direction_of, matches
from distinv.files.suggesting.places import mentions_stock
from distinv.files.suggesting.statuses import meaning_of, meaning_of_flag
from distinv.files.suggesting.summaries import ColumnSummary, FileSummary
from distinv.files.suggesting.topics import ARRIVED, topic_of, words_in
from distinv.files.words import FRACTIONAL_UNITS, PACKS, PIECES, TOTALS, heading_of
from distinv.model import Question

_PACKS = {*map(heading_of, PACKS)} - {"pair", "pairs", "paar", "set"}  # These are stocked as one.
_PACK_SIZE = re.compile(r"\d|doz|dutz", re.I)
_UNIT_HEADINGS = tuple(GROUPS["unit"][0])
_MEASURES = {*map(heading_of, FRACTIONAL_UNITS | PACKS), "per", "pro", "je"}
_SHORTFALL = re.compile("backorder|^short(age|fall)?$")
_BALANCE = re.compile("balance|saldo|solde|avail|verfugbar|dispon")
_FINAL = re.compile("closing|end(ing)?|final|schluss|after|nachher|new|neu(er?)?|corrected")
"""Matches the word that makes a quantity the latest one, as in `Closing stock`."""
_OTHER_TIME = re.compile(
    "old|alt|last|prev|prior|orig.*|start.*|begin.*|anfangs?|ytd"
    "|target|ziel|plan.*|forecast.*|requested|po|to|due|open|offen|outstanding|remaining"
)
"""Matches the word that makes a quantity a past or a future one, as in `Qty to follow`."""
_STOCK_FIGURE = re.compile(
    "free|frei.*|total|gesamt|short|low|alert|threshold|limit|turn.*|cover.*"
)
"""Matches the word for a figure that is derived from the stock or limits it, as in `Free stock`."""


def ask_if_packs(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about a column that suggests that the quantities count packs instead of pieces.

    A delivery of 3 boxes of 12 would otherwise add 3 pieces instead of 36.
    """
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
    if _may_read_ordered_units(column, file) and _SHORTFALL.search(heading_of(column.label)):
        return any(column.numbers)
    return column.differs and _has_rival_heading(column, file)


def _has_rival_heading(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a heading has as good a claim to be the quantity as the one in use.

    With `Counted` beside `Stock`, only the user knows which of the two figures is to be booked.
    """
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
    if _extension_makes_rival(column, file):
        return True
    is_accepted = column.topic == "quantity" and "accept" in name
    return is_accepted and _may_read_ordered_units(column, file)


def _may_read_ordered_units(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a delivery's quantity has a heading that leaves open whether it arrived.

    A plain `Qty` may be the ordered units, so `Accepted` or `Backorder` beside it can matter.
    """
    return file.kind == "receive" and not ARRIVED.search(column.heading_for("quantity"))


# --- a heading that extends the quantity's ----------------------------------------------------


def needs_closeness(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a rule compares this column with the quantity, which costs time per row."""
    if column.is_descriptive or column.is_from_system:
        return False
    return bool(_extension(column, file) or _FINAL.search(heading_of(column.label)))


def _extension(column: ColumnSummary, file: FileSummary) -> list[str]:
    """Return the words that a heading adds to the quantity's: `free` for `Free qty` and `Qty`.

    These words tell a rival such as `Qty checked` from a harmless column such as `Qty invoiced`.
    """
    used = heading_of(column.heading_for(file.wanted.amount))
    name = heading_of(column.label)
    if not used or not (name.startswith(used) or name.endswith(used)):
        return []
    used_words = words_in(column.heading_for(file.wanted.amount))
    words = words_in(column.label)
    if set(used_words) < set(words):
        return [word for word in words if word not in used_words]
    rest = name.replace(used, "", 1)  # The heading is like `Qty 2` or `Gutmenge`.
    return [rest] if rest else []


def _extension_makes_rival(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a column like `Qty checked` may correct `Qty`, or be a part of it."""
    extension = _extension(column, file)
    if not extension or column.topic not in ("", "quantity"):
        return False
    if any(_says_what_else(word, file) for word in extension):
        return False
    if _may_read_ordered_units(column, file) and ARRIVED.search(column.label):
        return True
    if not column.holds_counts:
        return False
    # The heading leaves the meaning open, so the numbers must fit.
    is_part = file.wanted.subject != "stock" and not column.closeness.larger
    return is_part or column.closeness.looks_like_correction


def _says_what_else(word: str, file: FileSummary) -> bool:
    """Return whether a word shows that a quantity is of no concern to this kind of import.

    Columns such as `Qty per box` or `Old qty` are common, and must not stop the import.
    """
    if word in _MEASURES or _OTHER_TIME.fullmatch(word) or topic_of(word) == "other":
        return True
    if word in ("invoiced", "billed"):  # An invoice moves no goods.
        return True
    if file.wanted.subject == "stock":
        return _names_movement(word) or bool(_STOCK_FIGURE.fullmatch(word))
    if mentions_stock(word) and not matches("quantity", word):  # `Qty on hand` is no movement.
        return True
    if file.kind == "orders":  # A line is sold as ordered, whatever its progress or the total.
        return meaning_of(word) == "sold" or word in ("picked", *TOTALS)
    return False


def _names_movement(word: str) -> bool:
    """Return whether a word is like "in" or "received". A stock level already includes those."""
    return word in CHANGES or bool(direction_of(word) or ARRIVED.search(word))


# --- the balance of a stock report ------------------------------------------------------------


def may_be_balance(column: ColumnSummary) -> bool:
    """Return whether a column may hold today's stock, while a movement or an older one is read."""
    used = column.heading_for("on_hand")
    if not used or column.is_decided("on_hand") or topic_of(used) == "count":
        return False  # Nothing outranks a choice, or a count.
    if not column.differs or column.topic == "money":
        return False
    if ARRIVED.search(used):  # `Received` is the stock only in a file that has nothing better.
        return _could_be_stock(column)
    name = heading_of(column.label)
    if not _FINAL.search(name):
        return False
    noun = _FINAL.sub("", name, count=1)
    if matches("on_hand", noun) or matches("quantity", noun):
        return True
    # A bare `Closing` or a `Closing balance` may also be money, and `New` may be a flag.
    is_bare = not noun or bool(_BALANCE.fullmatch(noun))
    return is_bare and column.closeness.looks_like_correction


def names_balance(heading: str) -> bool:
    """Return whether a heading is like `Balance` or `Closing stock`, the result of movements."""
    name = heading_of(heading)
    if _BALANCE.search(name) or name == "closing":
        return True
    return mentions_stock(heading) and any(map(_FINAL.fullmatch, words_in(heading)))


def _could_be_stock(column: ColumnSummary) -> bool:
    """Return whether a heading names a balance, or is unknown and so may name one."""
    label = column.label
    if names_balance(label):
        return True
    if matches("reference", label) or _MEASURES.intersection(words_in(label)):
        return False
    if max(column.numbers, default=0) <= 1 and not mentions_stock(label):  # This is a flag.
        return False
    return column.topic in ("", "quantity") and len(column.numbers) >= len(column.words)


def ask_for_balance(candidates: Sequence[ColumnSummary]) -> Question:
    """Ask which column holds the stock. A closing balance is offered first."""
    # A report runs from the opening balance on the left to the closing one on the right.
    labels = [column.label for column in reversed(candidates)]
    labels.sort(key=lambda label: not _FINAL.search(heading_of(label)))
    likeliest, *others = labels
    return competition("on_hand", [likeliest, candidates[0].heading_for("on_hand"), *others])
