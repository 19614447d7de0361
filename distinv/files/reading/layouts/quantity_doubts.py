"""Judge an ignored column whose numbers may replace, reduce or multiply the quantity in use."""

import math
import re
from collections.abc import Iterable, Sequence

from attrs import evolve

from distinv._util.messages import Message
from distinv.files.questions import answer, for_column
from distinv.files.reading.layouts.places import mentions_stock
from distinv.files.reading.layouts.statuses import meaning_of_flag
from distinv.files.reading.layouts.summaries import ColumnSummary, FileSummary
from distinv.files.reading.layouts.topics import Subject, mentions, subject_of, topic_of
from distinv.files.reading.rows.columns import ignore
from distinv.files.reading.rows.known_headings import CHANGES, GROUPS, matches
from distinv.files.words import PACKS, PIECES, heading_of, words_for, words_in
from distinv.model import Answer, Question

_STOCK_RANKS: dict[Subject, int] = {
    "shipped": -1,
    "received": -1,
    "balance": 0,
    "closing": 1,
    "counted": 2,
    "recounted": 3,
}
_DELIVERY_RANKS: dict[Subject, int] = {"shipped": 1, "received": 2, "counted": 3, "recounted": 4}
"""The higher its rank, the closer a quantity is to what is on the shelf. A plain `Qty` has 0."""
_PACKS = set(map(heading_of, PACKS)) - words_for("mark_stocked_as_one").keys
_UNIT_HEADINGS = tuple(GROUPS["unit"][0])
_MONEY = re.compile(r"\W{0,4}\d[\d.,' ]*?(?:[.,]\d\d)\W{0,3}")
"""Matches a sum with cents, such as `10.00` or `-$1,200.50`."""
_CONVINCING_ODDS = 12
"""A pattern counts as evidence if at most one file in this many would have it by coincidence."""


def ask_if_second_quantity(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about numbers whose heading makes them the true quantity, or a part to deduct from it."""
    if not column.quantity_heading or not column.may_hold_quantities:
        return None
    if not _is_deduction(column, file) and not _outranks_quantity(column, file):
        return None
    doubt = Message(
        "column {label!r:.60} may be a second quantity beside {used!r:.60}",
        label=column.label,
        used=column.quantity_heading,
    )
    question = column.ask(doubt, _deductions(column, file))
    return evolve(question, answers=(*_as_quantity(column, file), *question.answers))


def ask_if_other_numbers(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about any other column of numbers that could be the quantity."""
    label = column.label
    if not column.quantity_heading or not column.differing_rows:
        return None
    if column.subject and not any(column.numbers):  # This is like a `Damaged` without damage.
        return None
    if not column.could_be_quantity(file) or matches("reorder_point", label):
        return None
    if _is_known_to_differ(column, file):
        return None
    if not mentions_stock(label) and not _has_unexplained_numbers(column, file):
        return None
    text = Message(
        "{label!r:.60} differs from {used!r:.60} in {count} of {lines} lines, such as "
        "{number!r:.20} beside {quantity!r:.20}",
        label=label,
        used=column.quantity_heading,
        count=column.differing_rows,
        lines=file.rows,
        number=column.first_difference[0],
        quantity=column.first_difference[1],
    )
    other_answers = column.ask(text, _deductions(column, file)).answers
    return Question("column", label, text, (*_as_quantity(column, file), *other_answers))


def _is_known_to_differ(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether the headings show that other numbers neither replace nor reduce the quantity.

    This keeps an ordinary file, such as a note with `Ordered` beside `Delivered`, from asking.
    """
    label = column.label
    if column.subject == "pack_size" or mentions(label, "topic_value", "heading_part_id"):
        return True
    if words_for("heading_in_stock").matches(label) and set(column.numbers) <= {0, 1}:
        return True  # This is a yes or a no.
    is_chosen = file.wanted.amount in column.columns.mapped
    if is_chosen and (file.wanted.subject == "stock" or matches("quantity", label)):
        return True  # Nothing outranks the user's choice, and nothing is deducted from a level.
    if _reads_final_quantity(column, file) and column.subject != "recounted":
        return bool(column.subject) or mentions_stock(label) or mentions(label, "topic_plan")
    if column.subject == "balance" and file.kind == "receive":
        # `Remaining` may be the part of an order that is to follow, unless it exceeds the order.
        numbers = column.first_numbers.items()
        return any(number > file.first_quantities.get(row, number) for row, number in numbers)
    if column.subject == "balance":
        return file.wanted.subject != "stock" or not matches("quantity", column.quantity_heading)
    may_be_outstanding = column.subject == "shortfall" or mentions(label, "mark_not_arrived")
    return mentions(label, "topic_plan") and not may_be_outstanding


def _reads_final_quantity(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether the quantity in use is like `Counted` in a list, or `Received` in a note."""
    used = subject_of(column.quantity_heading)
    if file.wanted.subject == "stock":
        return _STOCK_RANKS.get(used, 0) > 0
    return file.kind == "receive" and used in _DELIVERY_RANKS


def holds_refunded_money(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a report of sales by item has sums of money under a heading like `Refunds`.

    Read as units or as a status, they would give a wrong stock.
    """
    if file.wanted.subject != "orders" or column.heading_for("reference"):
        return False
    if not column.marks_reversals or mentions(column.label, "topic_quantity"):
        return False
    _number, quantity = column.first_difference
    if _MONEY.fullmatch(quantity):  # This file writes its units in the same way.
        return False
    values = [value.strip() for value in column.signs_by_value if value.strip()]
    sums = [value for value in values if value != "0"]
    return bool(sums) and all(map(_MONEY.fullmatch, sums))


def ask_about_refunded_money(column: ColumnSummary) -> Question | None:
    """Ask about refunds, unless there are none, or another column has their units."""
    has_refunds = any(set(value) & set("123456789") for value in column.signs_by_value)
    if not has_refunds or column.heading_for("returned_quantity"):
        return None
    text = Message(
        "column {label!r:.60} has refunds of money, and not of units. If goods came back that "
        "{used!r:.60} still includes, add a column 'Returned quantity' to the file",
        label=column.label,
        used=column.quantity_heading,
    )
    label = Message("no goods came back, or the quantities already leave them out")
    return Question("column", column.label, text, (answer(label, columns={column.label: ""}),))


def merged(questions: Sequence[Question], used: str) -> Question:
    """Make one question of those about columns of numbers, since most are harmless."""
    if len(questions) == 1:
        return questions[0]
    labels = [question.subject for question in questions]
    text = Message(
        "the quantity is read from {used!r:.60}, and not from the other numbers under {labels}",
        used=used,
        labels=", ".join([f"{label!r:.60}" for label in labels]),
    )
    likeliest = []
    others = []
    for question in questions:
        first, *rest = [for_column(offered, question.subject) for offered in question.answers[:-1]]
        likeliest.append(first)
        others += rest
    ignore_all = answer(Message("ignore these columns"), columns=dict.fromkeys(labels, ""))
    return Question("column", labels[0], text, (*likeliest, *others, ignore_all))


def _has_unexplained_numbers(column: ColumnSummary, file: FileSummary) -> bool:
    """Return False for row numbers, ids, weights, and fractions beside whole quantities."""
    label = column.label
    offsets = {row - number for row, number in column.first_numbers.items()}
    numbers_rows = label not in column.columns.headings and offsets in ({0}, {1})
    if numbers_rows or matches("reference", label):
        return False
    if topic_of(label) == "other" and not mentions(label, "topic_plan") and not column.subject:
        return False
    has_whole_quantities = all(number.is_integer() for number in file.first_quantities.values())
    return not has_whole_quantities or all(number.is_integer() for number in column.numbers)


def _as_quantity(column: ColumnSummary, file: FileSummary) -> list[Answer]:
    """Return the answers that read a column as the quantity, the likelier first."""
    amount = file.wanted.amount
    used = column.quantity_heading
    instead = answer(Message("read it as the quantity"), columns={used: "", column.label: amount})
    if not column.has_gaps(file):
        return [instead]
    # Of two columns with one role, the first filled cell is read.
    both = answer(
        Message("read it where it is filled"), columns={column.label: amount, used: amount}
    )
    return [both, instead] if column.subject == "recounted" else [instead, both]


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


def _is_deduction(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a column counts units that the quantity includes, but that did not stay."""
    if file.wanted.subject == "stock" or not column.holds_counts:
        return False  # A stock level already accounts for returns and damage.
    if column.subject == "shortfall":
        is_chosen = "quantity" in column.columns.mapped
        return file.kind == "receive" and not column.reads_arrived_units and not is_chosen
    if column.subject == "outflow":
        return file.wanted.subject == "changes"
    return column.marks_reversals


def _outranks_quantity(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a column such as `Shipped` or `Recount` corrects the quantity in use."""
    if file.wanted.amount in column.columns.mapped:  # Nothing outranks the user's choice.
        return False
    is_delivered = column.subject in ("shipped", "received")
    if not column.differing_rows and not (is_delivered and column.has_gaps(file)):
        return False
    is_flag = column.subject == "recounted" and not column.has_gaps(file)
    ticks = {0, 1} if is_flag else {1}
    if ticks.issuperset(column.numbers) and column.differing_rows > 1:
        return False  # The lines are merely ticked off.
    used = subject_of(column.quantity_heading)
    if file.wanted.subject == "stock":
        ranks = _STOCK_RANKS
    elif file.kind == "receive" and not file.has_negatives:
        ranks = _DELIVERY_RANKS
    else:  # An order is sold as ordered, and an adjustment is what a count has found.
        return False
    if column.subject in ranks:
        return ranks[column.subject] > ranks.get(used, 0)
    return not used and _names_quantity_too(column)


def _names_quantity_too(column: ColumnSummary) -> bool:
    """Return whether a heading is like `Qty` beside `Stock`, which may be what was counted."""
    if column.is_from_system or heading_of(column.label) in CHANGES:
        return False
    return matches(column.columns.wanted.amount, column.label) or matches("quantity", column.label)


# --- packs ------------------------------------------------------------------------------------


def ask_if_packs(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about a column that suggests that the quantities count packs instead of pieces.

    A delivery of 3 boxes of 12 would otherwise add 3 pieces instead of 36.
    """
    if file.wanted.subject == "stock":  # In a stock list, a pack size only describes the item.
        return None
    if column.heading_for("pack_size"):
        return None
    label = column.label
    has_sizes = column.subject == "pack_size" and any(number > 1 for number in column.numbers)
    if has_sizes and not _quantities_fill_packs(column, file):
        doubt = Message("column {label!r:.60} may be a pack size", label=label)
        return column.ask(doubt, {"pack_size": Message("multiply the quantity by it")})
    if _has_packs_as_units(column) and not column.heading_for("unit"):
        doubt = Message("column {label!r:.60} may say that the quantities are packs", label=label)
        return column.ask(doubt, {"unit": Message("read it as the unit")})
    return None


def _quantities_fill_packs(sizes: ColumnSummary, file: FileSummary) -> bool:
    """Return whether all quantities fill whole packs, as 24 does for 12, and so are pieces."""
    pairs = {(file.first_quantities.get(row), size) for row, size in sizes.first_numbers.items()}
    divisors = []
    for quantity, size in pairs:
        if not quantity or not size:
            continue
        if quantity % size:
            return False
        divisors.append(size)
    # A number of packs is divisible by 6 in one of six lines, and the odds of lines multiply.
    return math.prod(divisors) >= _CONVINCING_ODDS


def _has_packs_as_units(column: ColumnSummary) -> bool:
    """Return whether a word such as "box" is the unit here, and not merely the wrapping."""
    packs = [word for word in column.words if _PACKS.intersection(words_in(word))]
    if column.subject == "pack_size" or heading_of(column.label).endswith(_UNIT_HEADINGS):
        return bool(packs)
    if not mentions(column.label, "topic_packaging"):
        return False
    has_pieces = any(word.casefold().strip(" .") in PIECES for word in column.words)
    return has_pieces and any(map(str.isdigit, "".join(packs)))  # "Box of 12" beside "each".


def ask_if_loose_units(
    packs: ColumnSummary, others: Iterable[ColumnSummary], file: FileSummary
) -> Question | None:
    """Ask if a line has more packs than its quantity could fill, which is then only the rest."""
    used = packs.quantity_heading
    if packs.subject != "packs" or not used or not packs.may_hold_quantities:
        return None
    sizes = next((column for column in others if _may_hold_pack_sizes(column)), None)
    if not packs.differing_rows:  # The stock is kept in packs.
        return None
    return _ask_about_packs(packs, sizes) if _quantity_omits_packs(packs, sizes, file) else None


def _quantity_omits_packs(
    packs: ColumnSummary, sizes: ColumnSummary | None, file: FileSummary
) -> bool:
    """Return whether the quantities are too small to include the contents of the packs."""
    is_loose = words_for("topic_loose").matches(packs.quantity_heading)
    counts = {row: count for row, count in packs.first_numbers.items() if count >= 1}
    if not counts:
        return False
    units = {row: abs(file.first_quantities.get(row, 0)) for row in counts}
    if sizes is None:  # The heading must agree, because a `Qty` of 1 may come in 3 cartons.
        short_lines = sum(units[row] < counts[row] for row in counts)
        return is_loose and 2 * short_lines > len(counts)
    has_full_pack = False
    for row, count in counts.items():
        size = sizes.first_numbers.get(row, 1)
        if units[row] <= (count - 1) * size:  # One of the packs would be empty.
            return True
        has_full_pack |= units[row] >= size
    return is_loose and not has_full_pack


def _may_hold_pack_sizes(column: ColumnSummary) -> bool:
    """Return whether a heading is like `Case size` or `Units/case`."""
    if not column.holds_counts or column.subject == "packs":
        return False
    label = column.label
    if column.subject == "pack_size" or words_for("topic_contents").matches(label):
        return True
    names_pack = mentions(label, "topic_contents") or not _PACKS.isdisjoint(words_in(label))
    return names_pack and mentions(label, "topic_quantity") and topic_of(label) != "money"


def _ask_about_packs(packs: ColumnSummary, sizes: ColumnSummary | None) -> Question:
    """Offer to add the packs' contents, if the file states them."""
    label = packs.label
    text = Message(
        "column {label!r:.60} counts packs that {used!r:.60} does not include",
        label=label,
        used=packs.quantity_heading,
    )
    if sizes is None:
        text = Message("{cause}; add a column with the pack size", cause=text)
        return Question("column", label, text, (ignore(label),))
    roles = {label: "packs", sizes.label: "pack_size"}
    add = answer(Message("add the units in the packs"), columns=roles)
    return Question("column", label, text, (add, ignore(label)))
