"""Recognize a column that marks lines of a delivery as defective, so that they must not be sold."""

from __future__ import annotations

import re

from distinv.files.reading.cell_formats import is_blank, number_of
from distinv.files.suggesting.headings import direction_of
from distinv.files.suggesting.statuses import meaning_of
from distinv.files.suggesting.summaries import ColumnSummary
from distinv.files.suggesting.topics import NEGATION, words_in
from distinv.files.words import flag_of, heading_of

_DEFECT = re.compile(
    r"(reject|refus|damag|defe[ck]t|difett|beschadig|endommag)\w*|broken|bruch|faulty|fail(ed)?"
)
"""Matches a whole word. Returned goods are not defective, and neither are "undamaged" ones."""
_APPROVAL = re.compile(r"ok|okay|io|good|gut|pass(ed)?|accepted")
_INSPECTION = re.compile(r"\b(qc|qa|qs|qualit|condition|inspect|pruf)")


def marks_defects(column: ColumnSummary) -> bool:
    """Return whether a column finds fault with a line that would become sellable stock."""
    if not column.has_few_values or defects_are_deducted(column):
        return False
    heading_words = words_in(column.label)
    is_inspection = bool(_INSPECTION.search(" ".join(heading_words)))
    if column.is_descriptive and not is_inspection:  # A colour may be "broken white".
        return False
    values = [value for value in column.sellable_values if not is_blank(value)]
    is_verdict = is_inspection or any(map(_is_approval, column.words))
    if any(_names_defect(value, is_verdict=is_verdict) for value in values):
        return True
    if column.topic:  # A `Condition` may be "good" or "used", and a `Status` "ok" or "partial".
        return False
    if any(map(_is_approval, heading_words)):  # The heading is like `QC passed`.
        return any(flag_of(value) is False for value in values)
    return _opposite_of_approval(column) in values


def defects_are_deducted(column: ColumnSummary) -> bool:
    """Return whether only good units are booked anyway, so that a mark merely explains the rest."""
    if column.heading_for("subtract"):
        return True
    return any(map(_is_approval, words_in(column.heading_for("quantity"))))


def _names_defect(value: str, *, is_verdict: bool) -> bool:
    """Return whether a value reports a defect. `is_verdict` says that its column judges the goods.

    Any other column may hold the names of items, so the word must stand alone there.
    """
    words = words_in(value)
    if NEGATION.search(value):  # "Not OK" is a defect, and "not damaged" is none.
        return len(words) == 2 and _is_approval(words[1])
    if len(words) > 1 and not is_verdict:
        return False
    return any(map(_DEFECT.fullmatch, words))


def _opposite_of_approval(column: ColumnSummary) -> str | None:
    """Return the only unknown word beside "OK", which is likely its opposite in any language."""
    others = [word for word in column.words if not _is_approval(word)]
    if len(others) != 1 or len(column.words) == 1:
        return None
    word = others[0]
    if meaning_of(word) or direction_of(word) or flag_of(word) or number_of(word) is not None:
        return None
    return word


def _is_approval(text: str) -> bool:
    """Return whether a text is like "OK" or "passed", which shows that goods were inspected."""
    return bool(_APPROVAL.fullmatch(heading_of(text)))
