"""The temporary database in which events are corrected and sorted, so that they need no memory."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import starmap
from typing import NamedTuple

import msgspec
from msgspec.structs import astuple

from distinv._util.messages import Message
from distinv.errors import StorageError

IN_FORCE = 1
WITHDRAWN = -IN_FORCE

_BATCH_EVENTS = 1_000
_SCHEMA = """
PRAGMA journal_mode = OFF;
CREATE TABLE events (
    time_us, recorded_seq, step, seq, level, id, balance, cause, booked, units, entered_us,
    expected, overwrites, is_count, echoed_us, echoed_seq, own_us, since_us,
    PRIMARY KEY (seq, level, id)
) WITHOUT ROWID;
CREATE TABLE corrections (seq, level, event_seq, event_id, units, overwrites);
CREATE INDEX corrections_by_command ON corrections (seq, level);
BEGIN;
"""
_CORRECTED_EVENTS = """
SELECT corrections.units, corrections.overwrites, events.* FROM corrections JOIN events
ON events.seq = event_seq AND events.level = corrections.level AND events.id = event_id
WHERE corrections.seq = ? AND corrections.level = ?
"""


class Event(msgspec.Struct, gc=False):
    time_us: int
    recorded_seq: int
    step: int
    """With `recorded_seq`, the order among equal times. A stocktake is recorded before `seq`."""
    seq: int
    """The command that booked the event, or 0 for an echo, which cannot be corrected."""
    level: int
    id: int
    balance: int
    cause: str
    booked: int
    """The change of stock that the command booked."""
    units: int
    """The same change, after all corrections."""
    entered_us: int
    """The time at which the event was booked, or last corrected."""
    expected: int = 0
    """For an overwrite, the stock that it was compared with. The new stock is this plus `units`."""
    overwrites: int = 0
    """`IN_FORCE` or `WITHDRAWN` for an overwrite, and 0 for a movement."""
    is_count: int = 0  # SQLite binds a bool much more slowly.
    echoed_us: int = 0
    echoed_seq: int = 0
    """For an echo, the `time_us` and `recorded_seq` of the event that it repeats."""
    own_us: int = 0
    since_us: int = 0
    """The fields of an imported row's `OwnDate`, if it has one before `time_us`."""


class EventPart(NamedTuple):
    """The change that one command made to an event, by booking or correcting it."""

    event: Event
    units: int
    overwrites: int = 0
    """The value that the command gave to `Event.overwrites`, or 0 if it left that alone."""

    def inverse(self) -> EventPart:
        return EventPart(self.event, -self.units, -self.overwrites)


class EventTable:
    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database
        self._unwritten: list[Event] = []

    def add(self, event: Event) -> None:
        self._unwritten.append(event)
        if len(self._unwritten) >= _BATCH_EVENTS:
            self._write()

    def _write(self) -> None:
        self._database.executemany(
            "REPLACE INTO events VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
            map(astuple, self._unwritten),
        )
        self._unwritten.clear()

    def parts(self, seq: int, level: int) -> list[EventPart]:
        """Return what a command did at a level. Parts of the same event share one `Event`."""
        self._write()
        key = seq, level
        rows = self._database.execute("SELECT * FROM events WHERE seq = ? AND level = ?", key)
        parts = []
        for event in starmap(Event, rows):
            parts.append(EventPart(event, event.booked, IN_FORCE if event.overwrites else 0))
        corrected: dict[int, Event] = {}
        for units, overwrites, *row in self._database.execute(_CORRECTED_EVENTS, key):
            event = Event(*row)
            parts.append(EventPart(corrected.setdefault(event.id, event), units, overwrites))
        return parts

    def correct(self, seq: int, entered_us: int, part: EventPart) -> None:
        """Change an event, and record that change in case the command at `seq` is reversed."""
        event = part.event
        event.units += part.units
        event.overwrites = part.overwrites or event.overwrites
        event.entered_us = entered_us
        self.add(event)
        self._database.execute(
            "INSERT INTO corrections VALUES (?, ?, ?, ?, ?, ?)",
            (seq, event.level, event.seq, event.id, part.units, part.overwrites),
        )

    def in_order(self) -> Iterator[Event]:
        self._write()
        query = "SELECT * FROM events ORDER BY time_us, recorded_seq, step, id"
        return starmap(Event, self._database.execute(query))


@contextmanager
def temporary_table() -> Iterator[EventTable]:
    """Provide an empty table. Raises StorageError if it cannot be written."""
    try:
        database = sqlite3.connect("", isolation_level=None, check_same_thread=False)
        with closing(database):
            database.executescript(_SCHEMA)
            yield EventTable(database)
    except sqlite3.OperationalError as error:
        raise StorageError(
            Message(
                "cannot sort the history in a temporary file: {cause}; free some space, or set "
                "TMPDIR to another directory",
                cause=str(error),
            )
        ) from None
