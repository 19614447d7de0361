"""Judge an ignored column whose words may say that a line must not be booked as it stands.

In a stock list, such a line is an untracked item. In a list of changes, it goes out, is defective
or has not arrived. In a list of orders, it was not sold. Under a heading such as `Status`, even an
unknown word matters. Under any other, only known words do.
"""

from distinv._util.messages import Message
from distinv.files.reading.layouts.losses import LOSSES
from distinv.files.reading.layouts.missing_columns import DATE
from distinv.files.reading.layouts.statuses import meaning_of, meaning_of_flag
from distinv.files.reading.layouts.summaries import ColumnSummary, FileSummary
from distinv.files.reading.layouts.topics import REVERSALS, mentions, says_not_arrived, subject_of
from distinv.files.reading.rows.known_headings import direction_of
from distinv.files.words import STOCKLESS, flag_of, heading_of, words_for, words_in
from distinv.model import Question

_UNDONE = ("cancelled", "returned", "refunded")
_NOT_SOLD = (*_UNDONE, "skip", "return", "refund")
_APPROVAL = words_for("mark_approval")


def ask_if_status(column: ColumnSummary, file: FileSummary) -> Question | None:
    """Ask about a column that may exclude or reverse lines, by the rule for this kind of file."""
    if file.wanted.subject == "stock":
        return _ask_if_tracking(column, file)
    if file.wanted.subject == "changes":
        return _ask_if_direction(column, file)
    return _ask_if_order_status(column)


def is_headed_as_status(column: ColumnSummary) -> bool:
    """Return whether a heading is recognized as one whose words can exclude a line."""
    if column.subject in ("place", "whereabouts", "town", "sku"):
        return False
    return bool(column.subject or meaning_of_flag(column.label) in ("sold", *_NOT_SOLD))


def holds_line_status(column: ColumnSummary) -> bool:
    """Return whether a column has the status of the line, so that an unknown word may matter."""
    if column.subject != "status" or any(map(DATE.match, column.words)):
        return False
    if not mentions(column.label, "topic_province"):
        return True
    # A state may be part of an address, where "OK" is Oklahoma.
    return any(len(word) > 2 and meaning_of(word) for word in column.words)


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
    if column.subject == "tracking" and column.words:
        has_gaps = column.rows < file.rows  # JSON omits empty cells.
        return bool(without_stock) or False in column.flags or has_gaps
    if column.is_from_system:  # Its own skip rules cover its types of products.
        return False
    return any(_means_untracked(word) for word in column.words if word in without_stock)


def _means_untracked(word: str) -> bool:
    """Return whether a value is like "service" or "do not track"."""
    if heading_of(word) in STOCKLESS:
        return True
    return _is_denial(word) and mentions(word, "topic_tracking")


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
    lacks_true_direction = subject_of(column.heading_for("direction")) == "status"
    if not holds_line_status(column):
        return lacks_true_direction and column.subject != "label" and _has_outflow(column, file)
    if _has_void_lines(column):
        return True
    if file.kind == "receive" and _has_outstanding_lines(column):
        return True
    return lacks_true_direction and _has_reversals(column)


def _may_give_direction(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a column marks lines that go out, are void or have not arrived."""
    may_be_outstanding = file.kind == "receive" and not column.reads_arrived_units
    if may_be_outstanding and _has_outstanding_lines(column):
        return True
    if file.kind == "receive" and column.is_read_as_text:
        return False
    if file.lacks_signs and _names_losses(column):
        return True
    if column.subject == "label":
        return _label_gives_direction(column, file)
    if column.subject == "return":  # The whole file may be one of returns, with their reasons.
        return True in column.flags and len(column.signs_by_value) > 1 and not column.numbers
    if column.marks_reversals:
        return _marks_any_line(column)
    return _has_outflow(column, file) or _has_void_lines(column) or _has_unclear_kinds(column, file)


def _names_losses(column: ColumnSummary) -> bool:
    """Return whether an ignored column has a word like "broken". `losses` judges the reasons."""
    return not column.is_read_as_text and any(map(LOSSES.occurs_in, column.words))


def _label_gives_direction(column: ColumnSummary, file: FileSummary) -> bool:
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
    if words_for("mark_direction").matches(column.label) and not file.has_negatives:
        return any(direction_of(word) != "in" for word in column.words)
    if column.subject == "marker":  # Two unknown words, such as `I` and `O`, may be in and out.
        return file.lacks_signs and len(column.words) == 2
    if column.subject not in ("kind", "status"):
        return False
    if file.has_negatives:  # The signs give the direction.
        return False
    if all(direction_of(word) == "in" or meaning_of(word) == "sold" for word in column.words):
        return False  # Words such as "delivered" and "done" have the meaning "sold".
    if _has_reversals(column):
        return True
    if column.subject == "kind":
        has_one_code = len(column.numbers) == 1  # A constant number tells no lines apart.
        return file.lacks_signs and not has_one_code
    is_mixed = len(column.signs_by_value) > 1
    return is_mixed and holds_line_status(column) and not column.reads_arrived_units


def _has_outflow(column: ColumnSummary, file: FileSummary) -> bool:
    """Return whether a value means "out" but never has a negative quantity, and so would add."""
    expects_direction = file.lacks_signs or column.subject == "kind"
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
    """Return whether a column is headed `+/-`, or holds both directions and nothing else."""
    if column.numbers and not file.lacks_signs:  # 1 and -1 may be plain numbers.
        return False
    return "+" in column.label or set(map(direction_of, column.signs_by_value)) == {"in", "out"}


def _has_outstanding_lines(column: ColumnSummary) -> bool:
    """Return whether a column says that some lines of a delivery have not arrived."""
    if column.numbers:
        return False
    if column.subject in ("shipped", "received"):
        return False in column.flags
    if column.subject == "shortfall":
        return True in column.flags
    if column.subject in ("marker", "") and "shipped" in map(subject_of, column.words):
        return any(mentions(word, "mark_not_arrived") or _is_open(word) for word in column.words)
    if column.subject != "status":
        return any(map(_says_outstanding, column.words))
    for word in column.words:
        if (
            mentions(word, "mark_on_order", "mark_not_arrived")
            or _is_denial(word)
            or _is_open(word)
        ):
            return True
    return False


def _says_outstanding(remark: str) -> bool:
    """Return whether a remark is like "4 to follow" or "sent back", unlike "invoice to follow"."""
    if mentions(remark, "mark_sent_away"):
        return True
    return words_for("topic_shortfall").matches(remark) or says_not_arrived(remark)


def marks_defects(column: ColumnSummary) -> bool:
    """Return whether a column finds fault with a line that would become sellable stock."""
    if column.subject in ("label", "return") or defects_are_deducted(column):
        return False
    values = column.sellable_values.intersection(column.words)
    if _APPROVAL.occurs_in(column.label) and False in map(flag_of, values):  # `QC passed`.
        return True
    is_verdict = column.subject == "inspection" or any(map(_APPROVAL.matches, column.words))
    if is_verdict and any(map(words_for("fixed_unsellable").matches, values)):
        return True
    return any(_names_defect(value) for value in values if is_verdict or len(words_in(value)) == 1)


def defects_are_deducted(column: ColumnSummary) -> bool:
    """Return whether only good units are booked anyway, so that a mark merely explains the rest."""
    return bool(column.heading_for("subtract")) or _APPROVAL.occurs_in(column.quantity_heading)


def _names_defect(value: str) -> bool:
    """Return whether a value is like "damaged" or "not OK", and unlike "not damaged"."""
    return _APPROVAL.occurs_in(value) if _is_denial(value) else mentions(value, "topic_defect")


# --- orders -----------------------------------------------------------------------------------


def _ask_if_order_status(column: ColumnSummary) -> Question | None:
    """Ask about a column that suggests that some order lines must not leave the stock."""
    if not _has_unsold_lines(column):
        return None
    offers = {"status": Message("read it as a status")}
    if column.marks_reversals:
        offers["cancelled"] = Message("skip the orders that it marks")
    doubt = Message("column {label!r:.60} may say which lines were sold", label=column.label)
    return column.ask(doubt, offers)


def _has_unsold_lines(column: ColumnSummary) -> bool:
    """Judge a column as a mark such as `Cancelled on`, a flag, a label or a status."""
    if column.marks_reversals:
        return _marks_any_line(column)
    if words_for("heading_shipping_status").matches(column.label) and not column.is_from_system:
        return bool(column.words)  # Only a saved guess ignores such a column.
    # The flags and labels of a known shop system are known to be harmless.
    if None not in column.flags:
        return not column.is_from_system and _flag_denies_sale(column)
    if column.subject not in ("status", "kind", "marker"):
        return not column.is_from_system and _label_denies_sale(column)
    meanings = set(map(meaning_of, column.words))
    if not meanings.isdisjoint(_NOT_SOLD) or _has_reversals(column):
        return True
    if not holds_line_status(column) and not mentions(column.label, "topic_payment"):
        return False
    # A status column that is in use settles whether an open order counts.
    is_open = any(map(_is_open, column.words)) and not column.heading_for("status")
    return is_open or None in meanings


def _flag_denies_sale(column: ColumnSummary) -> bool:
    """Return whether there is a no under a heading like `Paid`, or a yes under one like `Draft`."""
    meaning = meaning_of_flag(column.label)
    if meaning == "sold":
        return False in column.flags
    return meaning in _NOT_SOLD and True in column.flags


def _label_denies_sale(column: ColumnSummary) -> bool:
    """Return whether a column such as `Tags` or `Payment` unmistakably marks unsold lines."""
    meanings = set(map(meaning_of, column.words))
    if "sold" in meanings and _has_reversals(column):
        return True
    if mentions(column.label, "topic_payment"):  # "Credit" is a way to pay, unlike "failed".
        return not meanings.isdisjoint((*_UNDONE, "skip"))
    if None in meanings:  # Words such as "credit" and "offer" are statuses only among statuses.
        return not meanings.isdisjoint(_UNDONE)
    return not meanings.isdisjoint(_NOT_SOLD)


# --- words ------------------------------------------------------------------------------------


def _marks_any_line(column: ColumnSummary) -> bool:
    """Return whether a column like `Returned` has more than noes. Numbers count as quantities."""
    return not column.numbers and column.flags != {False}


def _has_void_lines(column: ColumnSummary) -> bool:
    """Return whether a value such as "draft" or "cancelled" says that nothing has moved."""
    return any(meaning_of(word) in ("skip", "cancelled") for word in column.words)


def _has_reversals(column: ColumnSummary) -> bool:
    """Return whether a short value has a word such as "returned" or "damaged", and no denial."""
    short = [words_in(value) for value in column.words if not _is_denial(value)]
    reversals = words_for(*REVERSALS).keys
    return any(len(words) < 4 and not reversals.isdisjoint(words) for words in short)


def _is_denial(value: str) -> bool:
    return mentions(value, "mark_negation")


def _is_open(word: str) -> bool:
    """Return whether a word is like "pending"."""
    return meaning_of(word) == "open" and not words_for("mark_new").matches(word)
