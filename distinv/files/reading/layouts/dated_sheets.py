"""Recognize a workbook that gains a sheet for each day, week or month."""

import re
from pathlib import Path

from distinv.files.formats.workbook import sheet_names
from distinv.files.words import MONTH_NAMES, words_for

_NUMBERED_PERIOD = re.compile(
    rf"\b{words_for('time_period').regex}[\W_]*\d|\d[.\-_ ]\d\d|(?<!\d)20\d\d"
)
_WEEKDAYS = words_for("time_weekday").exact
_MONTHS_AND_DAYS = words_for(*MONTH_NAMES).exact | _WEEKDAYS


def is_period(sheet: str) -> bool:
    """Return whether a sheet is like `Week 1` or `Monday`, so that choosing it soon goes stale."""
    return bool(_pattern_of(sheet))


def other_periods(path: Path, sheet: str) -> tuple[str, ...]:
    """Return the sheets that may have superseded a sheet such as `Week 1`.

    A sheet such as `Stock` or `Till 1` has none, because it is filled again for each import.
    """
    pattern = _pattern_of(sheet)
    if not pattern:
        return ()
    alike = [name for name in sheet_names(path) if name != sheet and _pattern_of(name) == pattern]
    return tuple(alike)


def is_later(name: str, sheet: str, in_workbook: list[str]) -> bool:
    """Return whether `name` follows `sheet`, by its one number or else by the order of the tabs.

    A layout that names `Week 1` must not book that sheet again once `Week 2` has appeared.
    """
    numbers = re.findall(r"[0-9]+", name)
    if not numbers and _WEEKDAYS.intersection(name.casefold().split()):
        return True  # Weekdays repeat, so a Monday also follows a Friday.
    own_numbers = re.findall(r"[0-9]+", sheet)
    if len(numbers) == len(own_numbers) == 1 and numbers != own_numbers:
        return int(numbers[0]) > int(own_numbers[0])
    return in_workbook.index(name) > in_workbook.index(sheet)


def _pattern_of(sheet: str) -> list[str]:
    """Return the words of a name with `#` for each number and month, or [] if it has no period.

    `Week 1` and `Week 2` get the same pattern, which shows that they belong to one series.
    """
    name = sheet.casefold()
    words = re.findall(r"\d+|[^\W\d_]+", name)
    if not _NUMBERED_PERIOD.search(name) and _MONTHS_AND_DAYS.isdisjoint(words):
        return []
    return ["#" if word.isdigit() or word in _MONTHS_AND_DAYS else word for word in words]
