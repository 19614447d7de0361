"""Tell what a heading means if it names none of distinv's columns.

`subject_of` recognizes a heading. `topic_of` is a looser hint, which orders the answers to a
question and avoids needless questions.
"""

import re
from functools import cache, lru_cache
from typing import Literal, TypeAlias

from distinv.files.reading.rows.known_headings import LOTS, matches
from distinv.files.words import PACKS, heading_of, words_for, words_in

Subject: TypeAlias = Literal[
    "place", "whereabouts", "town", "sku", "tracking",
    "shipped", "received", "counted", "recounted", "closing", "balance",
    "shortfall", "outflow", "packs", "pack_size",
    "return", "void", "defect", "status", "kind", "marker", "inspection", "label", "",
]  # fmt: skip
"""`words.toml` describes each subject, as `topic_place` and so on. An empty one is unknown."""

_AROUND_QUANTITY = ("topic_quantity", "around_quantity")
_AROUND_MARK = ("around_status", "around_mark", *_AROUND_QUANTITY)
_SUBJECTS: dict[Subject, tuple[str, ...]] = {
    "place": ("around_place",),
    "whereabouts": (),
    "town": (),
    "sku": (),
    "recounted": (*_AROUND_QUANTITY, "topic_counted"),
    "counted": _AROUND_QUANTITY,
    "received": _AROUND_QUANTITY,
    "shipped": _AROUND_QUANTITY,
    "balance": _AROUND_QUANTITY,
    "closing": _AROUND_QUANTITY,
    "shortfall": _AROUND_QUANTITY,
    "outflow": _AROUND_QUANTITY,
    "pack_size": _AROUND_QUANTITY,
    "packs": (*_AROUND_QUANTITY, "topic_counted", "topic_received", "topic_shipped"),
    "return": _AROUND_MARK,
    "void": _AROUND_MARK,
    "defect": _AROUND_MARK,
    "tracking": _AROUND_MARK,
    "status": ("around_status",),
    "kind": ("around_status",),
    "marker": (),
}
"""The words that may stand beside those of each subject. The first subject that fits is used."""

type Topic = Literal[
    "place", "money", "other", "reversal", "status", "count", "quantity", "kind", ""
]
REVERSALS = ("topic_return", "topic_void", "topic_defect")
_TOPICS: tuple[tuple[Topic, tuple[str, ...]], ...] = (
    ("money", ("topic_price", "topic_money")),
    ("other", ("topic_plan", "topic_payment", "topic_tracking", "topic_pack_size")),
    ("reversal", REVERSALS),
    ("status", ("topic_status",)),
    ("count", ("topic_counted", "topic_recounted")),
    ("other", ("topic_outflow",)),
    ("quantity", ("topic_quantity",)),
    ("other", ("topic_detail",)),
    ("quantity", ("topic_shipped", "topic_received")),
    ("money", ("topic_sum",)),
    ("kind", ("topic_kind",)),
    ("other", ("topic_identifier",)),
)
"""The words that hint at each topic, in the order of precedence."""

PLACES = words_for("topic_place").keys
RECIPIENTS = words_for("topic_recipient")
_NOT_ARRIVED = words_for("mark_not_arrived")
_AROUND_NOT_ARRIVED = words_for("around_not_arrived").keys
_PHRASE_END = re.compile(r"[,;:.()/–]| - ")


@lru_cache(2_048)
def subject_of(heading: str) -> Subject:
    """Return what a heading is recognized to mean, or else "".

    Every word must be known. `Qty shipped` is recognized and `Qty shipped last year` is not, so no
    list of harmless words is needed.
    """
    name = heading_of(heading) or heading.strip()
    for subject in _SUBJECTS:
        if _consists_of(name, subject):
            return subject
    # Under these looser headings, the checks react only to known values.
    if mentions(heading, "topic_inspection"):
        return "inspection"
    if mentions(heading, "topic_status") or not name:
        return "marker"
    if mentions(heading, "topic_label", "topic_kind", "topic_payment"):
        return "label"
    return ""


def _consists_of(name: str, subject: Subject) -> bool:
    """Return whether a normalized heading has a word for a subject, and no unrelated words."""
    if not any(word in name for word in words_for(f"topic_{subject}").keys):
        return False  # Most headings end here, without the cost of compiling a pattern.
    return bool(_pattern_of(subject).fullmatch(name))


@cache
def _pattern_of(subject: Subject) -> re.Pattern[str]:
    """Return the pattern of a subject's headings. It has no spaces, so compounds match too."""
    own = "|".join(map(re.escape, words_for(f"topic_{subject}").keys))
    around = "|".join(map(re.escape, words_for(f"topic_{subject}", *_SUBJECTS[subject]).keys))
    return re.compile(rf"\d?(?:{around}){{0,3}}(?:{own})(?:{around}){{0,3}}\d?")


@lru_cache(2_048)
def topic_of(heading: str) -> Topic:
    """Return the topic that a word of the heading hints at, or else ""."""
    if words_for("topic_line").matches(heading) or heading_of(heading) in LOTS:
        return "other"
    if matches("reorder_point", heading):
        return "other"
    if names_price(heading):
        return "money"
    if _consists_of(heading_of(heading), "place"):
        return "place"
    if _consists_of(heading_of(heading), "counted"):
        return "count"
    for topic, meanings in _TOPICS:
        if mentions(heading, *meanings):
            return topic
    return ""


def mentions(text: str, *meanings: str) -> bool:
    """Return whether a text has a word with one of these meanings."""
    return any(words_for(meaning).occurs_in(text) for meaning in meanings)


def says_not_arrived(text: str) -> bool:
    """Return whether a text is like `Rest to follow`. Its phrase must have only known words."""
    phrases = [phrase for phrase in _PHRASE_END.split(text) if _NOT_ARRIVED.occurs_in(phrase)]
    return any(_AROUND_NOT_ARRIVED.issuperset(_NOT_ARRIVED.others_in(phrase)) for phrase in phrases)


def names_price(heading: str) -> bool:
    """Return whether a column holds prices. Shelves, versions and dates can look the same."""
    return mentions(heading, "topic_price") or any(sign in heading for sign in "€$£")


def names_lot(heading: str) -> bool:
    """Return whether a heading such as `Pallet ID` tells apart the parts of an item's stock."""
    whole_and_first_word = [heading_of(heading), *words_in(heading)[:1]]
    return any(name in LOTS or name in PACKS for name in whole_and_first_word)


def is_lot_detail(heading: str) -> bool:
    """Return whether the parts of one lot may differ under this heading, on the same day.

    Two lines of one lot that differ only in their rack or cost are separate stock, and add up.
    """
    if mentions(heading, "topic_lot_detail"):
        return True
    if words_for("topic_line", "topic_identifier").matches(heading):
        return True
    # A `Valuation date` suggests that the file lists the same stock on several days.
    return topic_of(heading) == "money" and not mentions(heading, "topic_period")
