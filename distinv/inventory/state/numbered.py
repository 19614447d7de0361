"""Tables of records with sequential ids: reservations and stocktakes.

Open records are kept in memory because they can still change. A closed record stays in its table
until it is archived, like a ledger row. Ids are assigned in order and never reused.
"""

from collections.abc import Callable, Iterator

import msgspec
from msgspec.structs import astuple

from distinv.errors import StoreDamaged
from distinv.inventory.database.table import Row, Table
from distinv.inventory.migrations.protocol_2 import PROTOCOL_2_FIELDS, in_protocol_2
from distinv.inventory.protocol.outcomes import (
    CountRow,
    ReservationRow,
    without_empty_memo,
    without_empty_parts,
)
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.horizon import NO_HORIZON

_encode = msgspec.msgpack.Encoder().encode
_MISSING = {
    "reservations": (Reason.NO_RESERVATION, Reason.RESERVATION_ARCHIVED),
    "counts": (Reason.NO_COUNT, Reason.COUNT_ARCHIVED),
}


def encode_row(row: ReservationRow | CountRow) -> bytes:
    """Return the stored form of a row.

    The fields of later protocols are omitted if none is used. An old log therefore still gives the
    same bytes, and the same state digest.
    """
    if isinstance(row, CountRow):
        is_new = any(line.seq or line.superseded for line in row.lines)
        return _encode(without_empty_parts(row) if is_new else in_protocol_2(row))
    if row.fulfilled or row.at_most is not None or row.memo:
        return _encode(without_empty_memo(row))
    return _encode((row.__struct_config__.tag, *astuple(row)[: PROTOCOL_2_FIELDS[ReservationRow]]))


class NumberedTable[R: (ReservationRow, CountRow)]:
    """A table of reservations or stocktakes. Rows are immutable, and updates replace them."""

    def __init__(self, table: Table, kind: type[R], closed_state: int) -> None:
        """Load the open rows. Rows with a state of `closed_state` or higher are closed."""
        self.table = table
        self._closed_state = closed_state
        self._decode: Callable[[bytes], R] = msgspec.msgpack.Decoder(kind).decode
        found = map(self.decoded, table.select(f"WHERE state < {closed_state}"))
        self.live: dict[int, R] = {row.id: row for row in found if row.state < closed_state}
        """Open rows by id. The order is arbitrary, so sort wherever the order affects a result."""
        self.versions: int = sum(row.version for row in self.live.values())
        """Sum of the open rows' versions, which reveals a missing or outdated row at startup."""
        self.changed: dict[int, R] = {}
        """Rows that have not been written yet."""
        self.last: int = max(table.last_key(), default=0)
        """The last id that was assigned."""
        self.horizon = NO_HORIZON

    def get(self, number: int) -> R | None:
        """Return a row, or None if it does not exist or is archived."""
        row = self.live.get(number)
        if row is not None or number > self.last:
            return row
        row = self.changed.get(number) or self.read(number)
        # All open rows are in `live`. An open row on disk is thus an old version of a closed one.
        if row is not None and row.state < self._closed_state:
            raise StoreDamaged(
                f"the store is damaged: row {number} of {self.table.name} is outdated"
            )
        return None if row is None or self.horizon.covers(row) else row

    def missing(self, number: int) -> tuple[Reason, *tuple[int, ...]]:
        """Return the reason and its values for rejecting an id that `get` does not find."""
        unknown, archived = _MISSING[self.table.name]
        if self.horizon.seq and number <= self.last:
            return archived, number, self.horizon.seq
        return unknown, number

    def put(self, row: R) -> None:
        """Insert or replace a row."""
        if (before := self.live.get(row.id)) is not None:
            self.versions -= before.version
        if row.state < self._closed_state:
            self.versions += row.version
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
            self.versions -= self.live.pop(number).version
            del self.changed[number]
        self.last = last

    def write(self) -> None:
        """Write the changed rows in the open transaction."""
        self.table.put([(row.id, row.state, encode_row(row)) for row in self.changed.values()])
        self.changed = {}

    def read(self, number: int) -> R | None:
        """Return a written row, even if it is archived."""
        row = self.table.get(number)
        return None if row is None else self.decoded(row)

    def after(self, number: int | None, *, reverse: bool = False) -> Iterator[R]:
        """Iterate over the written rows beyond an id, including those that are archived."""
        key = () if number is None else (number,)
        return map(self.decoded, self.table.after(key, reverse=reverse))

    def decoded(self, row: Row) -> R:
        try:
            return self._decode(row[2])
        except (msgspec.MsgspecError, TypeError, ValueError) as error:
            raise StoreDamaged(
                f"the store is damaged: row {row[0]} of {self.table.name} cannot be read: {error}"
            ) from error
