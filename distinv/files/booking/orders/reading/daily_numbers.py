"""Tell apart receipts whose numbers restart each day, by adding the day to their references.

The option `daily_numbers` says that they restart. Until then, receipts are booked under their plain
numbers, so those must still be found.
"""

from collections import Counter
from collections.abc import Mapping
from datetime import date
from typing import NamedTuple

from distinv.api.backend import Backend
from distinv.files.booking.documents.document import is_month_first, moment_of
from distinv.files.booking.history.booked_rows import entries_of, rows_in
from distinv.inventory.protocol.level_key import LevelKey


class DailyNumber(NamedTuple):
    plain_reference: str
    day: str


class PlainReceipt(NamedTuple):
    """A receipt that is booked under its plain number."""

    reference: str
    sold: Counter[LevelKey]
    is_alone: bool
    """Whether the reference has no other day. A file of several days books them as one order."""


def day_for_reference(written: str, today: date) -> str:
    """Return a row's `day` in a spelling that all files share."""
    return moment_of(written, None, month_first=is_month_first([written], today)).day


async def plain_receipts(
    backend: Backend, numbers: Mapping[str, DailyNumber]
) -> dict[str, PlainReceipt]:
    """Return the receipts that are booked under their plain numbers, by their daily references."""
    references = dict.fromkeys(number.plain_reference for number in numbers.values())
    entries = await entries_of(backend, [{"reference": each} for each in references])
    sold: dict[str | None, dict[str, Counter[LevelKey]]] = {}
    for row in await rows_in(backend, entries):
        if row.units < 0:
            days = sold.setdefault(row.entry.reference, {})
            day = day_for_reference(row.mark.day, row.entry.at.date())
            days.setdefault(day, Counter())[row.level] -= row.units
    found = {}
    for reference, (plain_reference, day) in numbers.items():
        days = sold.get(plain_reference, {})
        if day in days:
            found[reference] = PlainReceipt(plain_reference, days[day], is_alone=len(days) == 1)
    return found
