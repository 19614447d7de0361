"""Ask about an ignored column whose words may say that a line must not be booked as it stands.

In a stock list, such a line is an untracked item. In a list of changes, it goes out, is defective
or has not arrived. In a list of orders, it was not sold. A needless question stops a nightly job,
so the less a heading sounds like a status, the clearer its words must be.
"""

from __future__ import annotations

import re

from distinv._util.messages import Message
from distinv.files.suggesting.defect_doubts import marks_defects
from distinv.files.suggesting.headings import direction_of, matches
from distinv.files.suggesting.missing_columns import DATE
from distinv.files.suggesting.statuses import meaning_of, meaning_of_flag
from distinv.files.suggesting.summaries import ColumnSummary, FileSummary
from distinv.files.suggesting.topics import ARRIVED, NEGATION, topic_of
from distinv.files.words import STOCKLESS, flag_of, heading_of
from distinv.model import Question

_UNDONE = ("cancelled", "returned", "refunded")
_NOT_SOLD = (*_UNDONE, "skip", "return", "refund")
_PAYMENT = re.compile(r"pay|zahl|paie|pag[oa]|betaal", re.I)
_OUTSTANDING = re.compile(r"backorder|onorder|transit|ordered|bestel|expected|erwartet|await")
_OTHER_STATUS = re.compile(rf"{_PAYMENT.pattern}|invoic|rechn|stock|produ|sync|dat[eu]", re.I)


def ask_if_status(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about a column that may exclude or reverse lines, by the rule for this kind of file."""
    if file.wanted.subject == "stock":
        return _ask_if_tracking(column, file)
    if file.wanted.subject == "changes":
        return _ask_if_direction(column, file)
    return _ask_if_order_status(column)


def holds_line_status(column: ColumnSummary) -> bool:
    """Return whether a column has the status of the line, and not of its invoice or its product.

    Only the line's own status says whether the goods moved: unpaid goods may well have arrived.
    """
    return _holds_status(column) and not _OTHER_STATUS.search(column.label)


# --- stock lists ------------------------------------------------------------------------------


def _ask_if_tracking(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about a mark for untracked items. Programs export a 0 for them, which is no count."""
    if column.heading_for("tracked") or column.heading_for("untracked"):
        return None
    if not _marks_untracked_items(column, file):
        return None
    doubt = Message(
        "column {label!r:.60} may mark items whose stock is not tracked", label=column.label
    )
    offers = {
        "tracked": Message("skip the lines with a no"),
        "untracked": Message("skip the lines with a yes"),
    }
    return column.ask(doubt, offers)


def _marks_untracked_items(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether some lines seem untracked, by a no or by a value that never has stock."""
    without_stock = {value for value, signs in column.signs_by_value.items() if signs == {0}}
    if column.topic == "tracking" and column.words:
        has_gaps = column.rows < file.rows  # JSON omits empty cells.
        return bool(without_stock) or _has_a_no(column) or has_gaps
    if column.is_from_system:  # Its own skip rules cover its types of products.
        return False
    return any(_means_untracked(word) for word in column.words if word in without_stock)


def _means_untracked(word: str) -> bool:
    """Return whether a value is like "service" or "do not track"."""
    if heading_of(word) in STOCKLESS:
        return True
    return bool(NEGATION.match(word)) and topic_of(word) == "tracking"


# --- deliveries and adjustments ---------------------------------------------------------------


def _ask_if_direction(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about a column that suggests that some positive quantities do not add to the stock."""
    doubt = Message("column {label!r:.60} may say which lines add to the stock", label=column.label)
    has_defects = file.kind == "receive" and marks_defects(column)
    if column.heading_for("direction"):
        if not has_defects and not _overrules_direction(column, file):
            return None
        return column.ask(doubt, {"status": Message("read it as a status")})
    if not has_defects and not _may_give_direction(column, file):
        return None
    offers = {"direction": Message("read it as the direction")}
    # A column that is read as a text can also keep that role.
    if column.label == column.heading_for("reason"):
        offers["reason"] = Message("read it as the reason")
    if column.label == column.heading_for("note"):
        offers["note"] = Message("read it as the note")
    return column.ask(doubt, offers)


def _overrules_direction(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a column matters although another one is read as the direction."""
    # A status that serves as the direction only selects lines, so the true one may be here.
    lacks_true_direction = topic_of(column.heading_for("direction")) == "status"
    if not holds_line_status(column):
        return lacks_true_direction and not column.is_descriptive and _has_outflow(column, file)
    if _has_void_lines(column):
        return True
    if file.kind == "receive" and _has_outstanding_lines(column):
        return True
    return lacks_true_direction and _has_reversals(column)


def _may_give_direction(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a column marks lines that go out, are void or have not arrived."""
    may_be_outstanding = file.kind == "receive" and not _reads_arrived_units(column, file)
    if may_be_outstanding and _has_outstanding_lines(column):
        return True
    if column.is_descriptive:
        return _description_gives_direction(column, file)
    if _has_outflow(column, file):
        return True
    if column.topic == "reversal":
        return _marks_any_line(column)
    return _has_void_lines(column) or _has_unclear_kinds(column, file)


def _description_gives_direction(column: ColumnSummary, file: FileSummary) -> bool:
    """Judge a reason, a note or a column such as `Category`, where "Sale" is often harmless."""
    if column.label == column.heading_for("reason"):
        return _has_outflow(column, file)
    if _has_outflow(column, file) and (file.lacks_signs or _has_both_directions(column, file)):
        return True
    if column.label == column.heading_for("note"):  # A note may mention any return or damage.
        return False
    return file.lacks_signs and _has_reversals(column)


def _has_unclear_kinds(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a `Type` or `Status` has words that cannot be assumed to add stock."""
    if column.topic not in ("kind", "status"):
        return False
    if file.has_negatives:  # The signs give the direction.
        return False
    if all(direction_of(word) == "in" or meaning_of(word) == "sold" for word in column.words):
        return False  # Words such as "delivered" and "done" have the meaning "sold".
    if _has_reversals(column):
        return True
    if column.topic == "kind":
        has_one_code = len(column.numbers) == 1  # A constant number tells no lines apart.
        return file.lacks_signs and not has_one_code
    is_mixed = len(column.signs_by_value) > 1
    return is_mixed and _holds_status(column) and not _reads_arrived_units(column, file)


def _has_outflow(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a value means "out" but never has a negative quantity, and so would add."""
    expects_direction = file.lacks_signs or column.topic == "kind"
    for value, signs in column.signs_by_value.items():
        if direction_of(value) != "out" or -1 in signs:
            continue
        if len(value) > 3 or (value.isalpha() and expects_direction):
            return True
        # Elsewhere a dash, -1 or a code such as "AUS" is a direction only beside its opposite.
        if _has_both_directions(column, file):
            return True
    return False


def _has_both_directions(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a column is headed `+/-`, or holds both directions and nothing else.

    A dash or "Sale" alone may be a blank or a category, but beside its opposite it is a direction.
    """
    if column.numbers and not file.lacks_signs:  # 1 and -1 may be plain numbers.
        return False
    return "+" in column.label or set(map(direction_of, column.signs_by_value)) == {"in", "out"}


def _reads_arrived_units(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a delivery's quantity is like `Received`, which holds whatever the status."""
    return file.kind == "receive" and bool(ARRIVED.search(column.heading_for("quantity")))


def _has_outstanding_lines(column: ColumnSummary) -> bool:
    """Return whether a column says that some lines of a delivery have not arrived."""
    label = column.label
    if meaning_of_flag(label) == "sold" or direction_of(label) == "in":
        # A no matters under `Delivered` or `Received`, but not under `Paid`.
        is_about_arrival = bool(ARRIVED.search(label) or direction_of(label))
        return is_about_arrival and not column.numbers and _has_a_no(column)
    if not topic_of(label, only="status"):
        return False
    return any(_means_outstanding(word, label) for word in column.words)


def _means_outstanding(status: str, heading: str) -> bool:
    """Return whether a status is like "in transit", "not received" or "pending"."""
    if _OUTSTANDING.search(heading_of(status)):
        return True
    is_about_arrival = matches("status", heading) or ARRIVED.search(status)
    if is_about_arrival and NEGATION.search(status):
        return True
    return _is_open(status) and not _PAYMENT.search(heading)  # Unpaid goods may have arrived.


# --- orders -----------------------------------------------------------------------------------


def _ask_if_order_status(column: ColumnSummary) -> Question | None:
    """Ask about a column that suggests that some order lines must not leave the stock."""
    if not _has_unsold_lines(column):
        return None
    offers = {"status": Message("read it as a status")}
    if column.topic == "reversal":
        offers["cancelled"] = Message("skip the orders that it marks")
    doubt = Message("column {label!r:.60} may say which lines were sold", label=column.label)
    return column.ask(doubt, offers)


def _has_unsold_lines(column: ColumnSummary) -> bool:
    """Judge a column as a mark such as `Cancelled on`, a flag, a description or a status."""
    if column.topic == "reversal":
        return _marks_any_line(column)
    # The flags and descriptions of a known shop system are known to be harmless.
    if all(flag_of(word) is not None for word in column.words):
        return not column.is_from_system and _flag_denies_sale(column)
    is_description = column.is_descriptive or column.topic == "outflow"
    if is_description and not topic_of(column.label, only="status"):
        return not column.is_from_system and _description_denies_sale(column)
    return _status_may_deny_sale(column)


def _flag_denies_sale(column: ColumnSummary) -> bool:
    """Return whether there is a no under a heading like `Paid`, or a yes under one like `Draft`."""
    meaning = meaning_of_flag(column.label)
    if meaning == "sold":
        return _has_a_no(column)
    return meaning in _NOT_SOLD and any(map(flag_of, column.words))


def _description_denies_sale(column: ColumnSummary) -> bool:
    """Return whether a column such as `Tags` or `Payment` unmistakably marks unsold lines."""
    meanings = set(map(meaning_of, column.words))
    if "sold" in meanings and _has_reversals(column):
        return True
    if _PAYMENT.search(column.label):  # "Credit" is a way to pay, but "failed" is a status.
        return not meanings.isdisjoint((*_UNDONE, "skip"))
    if None in meanings:  # Words such as "credit" and "offer" are statuses only among statuses.
        return not meanings.isdisjoint(_UNDONE)
    return not meanings.isdisjoint(_NOT_SOLD)


def _status_may_deny_sale(column: ColumnSummary) -> bool:
    """Return whether a possible status column has words that are unsold, unknown or still open."""
    meanings = set(map(meaning_of, column.words))
    if not meanings.isdisjoint(_NOT_SOLD) or _has_reversals(column):
        return True
    if None in meanings:  # The dates under `Fulfilled at` are not unknown statuses.
        return _holds_status(column) and not any(map(DATE.match, column.words))
    if column.topic == "other":  # An open `Customer status` says nothing about the order.
        return False
    # A status column that is in use settles whether an open order counts.
    return any(map(_is_open, column.words)) and not column.heading_for("status")


# --- words ------------------------------------------------------------------------------------


def _holds_status(column: ColumnSummary) -> bool:
    """Return whether a column holds statuses, so that even an unknown word in it may matter."""
    if column.topic != "status":
        return False
    if not heading_of(column.label).endswith("state"):
        return True
    # A state may be part of an address, where "OK" is Oklahoma.
    return any(len(word) > 2 and meaning_of(word) for word in column.words)


def _marks_any_line(column: ColumnSummary) -> bool:
    """Return whether a column like `Returned` has more than noes. Numbers count as quantities."""
    return not column.numbers and set(map(flag_of, column.words)) != {False}


def _has_a_no(column: ColumnSummary) -> bool:
    """Return whether any line says no, which excludes it under a heading such as `Delivered`."""
    return any(flag_of(word) is False for word in column.words)


def _has_void_lines(column: ColumnSummary) -> bool:
    """Return whether a value such as "draft" or "cancelled" says that nothing has moved."""
    return any(meaning_of(word) in ("skip", "cancelled") for word in column.words)


def _has_reversals(column: ColumnSummary) -> bool:
    """Return whether any value is like "returned", so that goods may move the other way."""
    return any(map(_is_reversal, column.words))


def _is_reversal(value: str) -> bool:
    """Return whether a value is like "returned" or "damaged", and no denial or whole sentence."""
    return topic_of(value) == "reversal" and len(value.split()) < 4 and not NEGATION.match(value)


def _is_open(word: str) -> bool:
    """Return whether a word is like "pending". "New" more often describes goods or a customer."""
    return meaning_of(word) == "open" and heading_of(word) not in ("new", "neu")
