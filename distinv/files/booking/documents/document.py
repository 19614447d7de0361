"""A document and its rows, either in a file or in the ledger."""

from collections import Counter
from collections.abc import Iterable, Mapping
from datetime import date
from functools import cached_property, lru_cache
from hashlib import sha256
from typing import NamedTuple, TypeAlias

from attrs import Factory, define

from distinv.config import SECOND
from distinv.files.booking.history.booked_rows import BookedRow
from distinv.files.formats.date_spellings import read_time
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import datetime_of

_MINUTE_CHARS = len("14:05")
_EARLY_US = 2 * 24 * 3_600 * SECOND
"""A row can be booked before its day, for example in another time zone."""


class Moment(NamedTuple):
    """The time that a file states for a row. Either part can be empty."""

    day: str = ""
    """An ISO date, or an unreadable one as it is written."""
    clock: str = ""
    """The time of day, such as `14:05:00`."""

    def as_key(self) -> str:
        return f"{self.day}_{self.clock.replace(':', '.')}" if self.clock else self.day

    @classmethod
    def of_key(cls, key: str) -> Moment:
        day, _, clock = key.partition("_")
        return cls(day, clock.replace(".", ":"))


@lru_cache(4_096)
def moment_of(written: str | None, used_us: int | None, *, month_first: bool = False) -> Moment:
    """Combine a row's `day` with the time at which it is booked, if the file has stated that."""
    text = written.partition("; ")[0] if written else None
    used = None if used_us is None else datetime_of(used_us).astimezone()
    if not text:
        return Moment(f"{used:%Y-%m-%d}", f"{used:%H:%M:%S}") if used else Moment()
    time = read_time(text, month_first=month_first)
    other = read_time(text, month_first=not month_first)
    if time is None or (other and used and other.day == used.date()):
        time = other
    if time is None:
        return Moment(text.replace("_", " "))
    return Moment(time.day.isoformat(), f"{time.clock.time:%H:%M:%S}" if time.clock else "")


def is_month_first(days: Iterable[str], today: date) -> bool:
    """Return whether a file's dates, such as 03/02, are nearer if they begin with the month."""
    distances = {False: 0, True: 0}
    for text in {day.partition("; ")[0].partition(" ")[0] for day in days}:
        for month_first in distances:
            time = read_time(text, month_first=month_first)
            distances[month_first] += abs((time.day if time else date.min) - today).days
    return distances[True] < distances[False]


Slot: TypeAlias = tuple[LevelKey, str]
"""A level and a time of day. Documents are compared by their totals in each slot."""
Totals: TypeAlias = Mapping[Slot, int]


def added_up(changes: Iterable[tuple[Slot, int]]) -> dict[Slot, int]:
    """Return the change of stock in each slot, leaving out zeros."""
    totals: dict[Slot, int] = {}
    for slot, units in changes:
        totals[slot] = totals.get(slot, 0) + units
    return {slot: units for slot, units in totals.items() if units}


def total_of(documents: Iterable[Document | BookedDocument]) -> dict[Slot, int]:
    return added_up(change for document in documents for change in document.totals.items())


def contains(larger: Totals, smaller: Totals) -> bool:
    """Return whether each total of `smaller` is in `larger` too, or has grown there."""
    return all(larger.get(slot, 0) / units >= 1 for slot, units in smaller.items())


def to_minute(clock: str) -> str:
    return f"{clock[:_MINUTE_CHARS]}:00" if clock else ""


@define(slots=False, eq=False)
class Document:
    """The valid rows of a file that have one key. A row's quantity is its change of stock."""

    number: str
    day: str
    rows: list[tuple[Slot, ImportRow]] = Factory(list)

    @property
    def name(self) -> str:
        """The name by which the option `documents` refers to this one."""
        return f"{self.number} {self.day}".strip() or "file"

    @cached_property
    def totals(self) -> Totals:
        return added_up((slot, row.quantity) for slot, row in self.rows)

    @cached_property
    def slots(self) -> set[Slot]:
        """The slots of all rows. A sale that is cancelled or returned has one, but no total."""
        return {slot for slot, _ in self.rows}

    @cached_property
    def version(self) -> str:
        return sha256(ascii(sorted(self.totals.items())).encode()).hexdigest()[:12]

    @cached_property
    def is_timed(self) -> bool:
        return any(clock for _, clock in self.slots)


@define(slots=False, eq=False)
class BookedDocument:
    """The rows that one import has booked under a key, and the later changes to them."""

    origin: str
    """The id of the first import. For sales, it is the id in the references of their lines."""
    number: str
    day: str
    rows: list[tuple[Slot, BookedRow]] = Factory(list)
    """The rows, oldest first."""
    imports: dict[str, str] = Factory(dict)
    """The version that each import has booked, by its id and oldest first."""

    @cached_property
    def totals(self) -> Totals:
        return added_up((slot, row.units) for slot, row in self.rows)

    @property
    def latest(self) -> BookedRow:
        _, row = self.rows[-1]
        return row

    @property
    def has_reversals(self) -> bool:
        return any(row.units != row.entry.delta for _, row in self.rows)

    def is_listed_in(self, new: Document) -> bool:
        """Return whether each booked row has an equal row of its own in the new document."""
        booked = Counter((slot, row.units) for slot, row in self.rows if row.units)
        return booked <= Counter((slot, row.quantity) for slot, row in new.rows)

    def had_version(self, version: str) -> bool:
        """Return whether a file had this version before the latest, which may be incomplete."""
        return version in list(self.imports.values())[:-1] and not self.has_reversals


def earliest_us(documents: Iterable[Document]) -> int | None:
    """Return a time before which none of the documents with a readable day can have been booked."""
    days = [written for new in documents if (written := read_time(new.day))]
    if not days:
        return None
    return min(day.period().start_us for day in days) - _EARLY_US
