"""Tables of records with sequential ids: reservations and stocktakes.

Open records are kept in memory because they can still change. A closed record stays in its table
until it is archived, like a ledger row. Ids are assigned in order and never reused.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from typing import Generic, TypeVar

import msgspec
from msgspec.structs import astuple

from distinv.errors import StoreDamaged
from distinv.inventory.protocol.compatibility import PROTOCOL_2_FIELDS, in_protocol_2
from distinv.inventory.protocol.outcomes import CountRow, ReservationRow
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.bulk import insert_rows
from distinv.inventory.state.cells import contribution
from distinv.inventory.state.horizon import NO_HORIZON

R = TypeVar("R", ReservationRow, CountRow)

_encode = msgspec.msgpack.Encoder().encode
_MISSING = {
    "reservations": (Reason.NO_RESERVATION, Reason.RESERVATION_ARCHIVED),
    "counts": (Reason.NO_COUNT, Reason.COUNT_ARCHIVED),
}


def encode_row(row: ReservationRow | CountRow) -> bytes:
    """Return the stored form of a row.

    The fields of protocol 3 are omitted if none is used. Servers of earlier releases therefore
    store the same bytes, and compute the same state digest.
    """
    if isinstance(row, CountRow):
        is_new = any(line.seq or line.superseded for line in row.lines)
        return _encode(row if is_new else in_protocol_2(row))
    if row.fulfilled or row.at_most is not None:
        return _encode(row)
    return _encode((row.__struct_config__.tag, *astuple(row)[: PROTOCOL_2_FIELDS[ReservationRow]]))


class NumberedTable(Generic[R]):
    """A table of reservations or stocktakes. Rows are immutable, and updates replace them."""

    __slots__ = (
        "_closed_state",
        "_database",
        "_decode",
        "_name",
        "_written",
        "changed",
        "digest_change",
        "horizon",
        "last",
        "live",
    )

    def __init__(
        self,
        database: sqlite3.Connection,
        name: str,
        kind: type[R],
        closed_state: int,
    ) -> None:
        """Load the table `name`. Rows with a state of `closed_state` or higher are closed."""
        self._database = database
        self._name = name
        self._closed_state = closed_state
        self._decode: Callable[[bytes], R] = msgspec.msgpack.Decoder(kind).decode
        self.digest_change = 0
        """Amount to add to the state digest at the next write."""
        self.live: dict[int, R] = {
            row.id: row for row in self.read(f"WHERE state < {closed_state}")
        }
        """Open rows by id. The order is arbitrary, so sort wherever the order affects a result."""
        self.changed: dict[int, R] = {}
        """Rows that have not been written yet."""
        (self.last,) = database.execute(f"SELECT coalesce(max(id), 0) FROM {name}").fetchone()
        """The last id that was assigned."""
        self._written: int = self.last
        self.horizon = NO_HORIZON

    def get(self, number: int) -> R | None:
        """Return a row, or None if it does not exist or is archived."""
        row = self.live.get(number)
        if row is not None or number > self.last:
            return row
        row = self.changed.get(number) or next(self.read("WHERE id = ?", number), None)
        return None if row is None or self.horizon.covers(row) else row

    def missing(self, number: int) -> tuple[Reason, *tuple[int, ...]]:
        """Return the reason and its values for rejecting an id that `get` does not find."""
        unknown, archived = _MISSING[self._name]
        if self.horizon.seq and number <= self.last:
            return archived, number, self.horizon.seq
        return unknown, number

    def put(self, row: R) -> None:
        """Insert or replace a row."""
        if row.state < self._closed_state:
            self.live[row.id] = row
        else:
            self.live.pop(row.id, None)
        self.last = max(self.last, row.id)
        self.changed[row.id] = row

    def restore(self, number: int, row: R | None, last: int) -> None:
        """Undo a call to `put`. `row` and `last` are the values from before that call."""
        if row is not None:
            self.put(row)
        else:
            del self.live[number], self.changed[number]
        self.last = last

    def write(self) -> None:
        """Write the changed rows in the open transaction."""
        if not self.changed:
            return
        name = self._name
        rows = []
        for number, row in sorted(self.changed.items()):
            if number <= self._written:
                select = f"SELECT id, state, body FROM {name} WHERE id = ?"
                (old,) = self._database.execute(select, (number,))
                self.digest_change -= contribution(name, *old)
            rows.append((number, row.state, encode_row(row)))
            self.digest_change += contribution(name, *rows[-1])
        insert_rows(self._database, f"REPLACE INTO {name}", rows)
        self.changed = {}
        self._written = self.last

    def read(self, where: str, *values: object) -> Iterator[R]:
        """Yield the rows that match an SQL clause, including archived rows that are still stored.

        Raises StoreDamaged for a damaged row.
        """
        rows = self._database.execute(f"SELECT id, body FROM {self._name} {where}", values)
        for number, body in rows:
            try:
                yield self._decode(body)
            except (msgspec.MsgspecError, ValueError) as error:
                raise StoreDamaged(
                    f"the store is damaged: row {number} of {self._name} cannot be read: {error}"
                ) from error
