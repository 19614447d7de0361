"""Keep the day of an order in its note, to tell apart receipts whose numbers restart."""

from __future__ import annotations

import re

_TIME = re.compile(r"[ T,]*\d\d?:\d\d.*|[()]")
_NOTED = re.compile(r"\(dated ([^()]+)\)")


def with_day(note: str, cell: object) -> str:
    day = _TIME.sub("", str(cell)[:40]).strip()
    return f"{note} (dated {day})".lstrip() if day and day.isprintable() else note


def day_in(note: str) -> str:
    return found[1] if (found := _NOTED.search(note)) else ""


def may_be_same_day(*days: str) -> bool:
    """Compare days, of which one may be missing or have been reformatted by a spreadsheet."""
    parts = [re.findall(r"0*(\w+)", day) for day in days]
    if len({re.sub(r"\w+", "", day) for day in days}) == 1 and all(days):
        return len({tuple([re.sub(r"^20(?=..$)", "", at) for at in each]) for each in parts}) == 1
    return not all(days) or len({tuple(sorted([at[-2:] for at in each])) for each in parts}) == 1
