"""Keep the day of an order in its note, to tell apart receipts whose numbers restart."""

from __future__ import annotations

import re

_TIME = re.compile(r"[ T,]*\d\d?:\d\d.*|[();]")
_NOTED = re.compile(r"\(dated ([^()]+)\)")


def day_of(date: object, status: object) -> str:
    """Return the day of a line, followed by its statuses, or "" if it has no date."""
    if not date or not re.search(r"\w", day := _TIME.sub("", str(date)[:40]).strip()):
        return ""
    cells = [*status.values()] if isinstance(status, dict) else status or ""
    words = " ".join(re.findall(r"[^\W\d]+", str(cells)[:80].lower()))
    return f"{day}; {words}".removesuffix("; ") if day.isprintable() else ""


def with_day(note: str, day: str) -> str:
    return f"{note} (dated {day})".lstrip() if day else note


def day_in(note: str) -> str:
    return found[1] if (found := _NOTED.search(note)) else ""


def may_be_same_order(*noted: str) -> bool:
    """Compare days, of which one may be missing or have been reformatted by a spreadsheet."""
    days, _, statuses = zip(*[each.partition("; ") for each in noted], strict=True)
    if len(set(statuses) - {""}) > 1:  # The date may be that of the order's latest status.
        return True
    parts = [re.findall(r"0*(\w+)", day) for day in days]
    if len({re.sub(r"\w+", "", day) for day in days}) == 1 and all(days):
        return len({tuple([re.sub(r"^20(?=..$)", "", at) for at in each]) for each in parts}) == 1
    return not all(days) or len({tuple(sorted([at[-2:] for at in each])) for each in parts}) == 1
