"""Keep the day of an order in its note, to tell apart receipts whose numbers restart."""

from __future__ import annotations

import re
from collections import Counter

_TIME = re.compile(r"[ T,]*\d\d?:\d\d.*|[();]")
FIXED_DATE = re.compile(
    r"(order(ed)?|sales?|sold|purchased?|placed|receipt|bestell|auftrags|date|datum|of|on|at){2,}"
)
"""Matches the normalized heading of a date that stays the same when a sale changes its status."""
_NOTED = re.compile(r"\(dated ([^()]+)\)")


def day_of(date: object, statuses: dict[str, object]) -> str:
    """Return the day of a line, followed by its statuses, or "" if it has no date."""
    if not date or not re.search(r"\w", day := _TIME.sub("", str(date)[:40]).strip()):
        return ""
    words = " ".join(re.findall(r"[^\W\d]+", str([*statuses.values()])[:80].lower()))
    return f"{day}; {words}".removesuffix("; ") if day.isprintable() else ""


def with_day(note: str, day: str) -> str:
    return f"{note} (dated {day})".lstrip() if day else note


def day_in(note: str) -> str:
    return found[1] if (found := _NOTED.search(note)) else ""


def may_be_same_order(*noted: str, is_fixed: bool) -> bool:
    """Compare two days, of which one may be missing or have been reformatted by a spreadsheet."""
    days, _, statuses = zip(*[each.partition("; ") for each in noted], strict=True)
    if len(set(statuses)) > 1 and not is_fixed:  # The date may be that of the latest status.
        return True
    if len({re.sub(r"[^\W\d]+", "a", re.sub(r"\d+", "0", day)) for day in days}) == 1:
        return len({re.sub(r"\b(20(?=\d\d\b)|)0*", "", day) for day in days}) == 1
    one, other = [Counter([int(at[-2:]) for at in re.findall(r"\d+", day)]) for day in days]
    return one <= other or other <= one
