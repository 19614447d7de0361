"""Two small tables of schema 5, which are read on demand: last counts and partial reversals."""

from __future__ import annotations

from typing import NamedTuple, TypeAlias

import msgspec

from distinv.errors import StoreDamaged
from distinv.inventory.database.contents import Database

Quantities: TypeAlias = tuple[tuple[str, str, int], ...]
"""Lines as (sku, location, quantity)."""

decode_quantities = msgspec.msgpack.Decoder(Quantities).decode


class LastCount(NamedTuple):
    """The last physical count that was applied to a level."""

    seq: int
    """Seq of the command that recorded the count."""
    time_us: int
    applied_seq: int
    earlier_seq: int = 0
    """The fields of the count before, which applies again if this one is reversed, or 0."""
    earlier_time_us: int = 0
    earlier_applied_seq: int = 0

    def after(self, before: LastCount | None) -> LastCount:
        """Return this count as the successor of another."""
        if before is None:
            return self
        earlier = before[3:] if before.applied_seq == self.applied_seq else before[:3]
        return LastCount(self.seq, max(self.time_us, before.time_us), self.applied_seq, *earlier)

    def earlier(self) -> LastCount | None:
        return LastCount(*self[3:]) if self.earlier_seq else None


class LastCounts:
    __slots__ = ("_table", "changed")

    def __init__(self, database: Database) -> None:
        self._table = database.last_counts
        self.changed: dict[tuple[str, str], LastCount | None] = {}

    def get(self, key: tuple[str, str]) -> LastCount | None:
        """Return the last count of a (sku, location) pair."""
        return self.changed[key] if key in self.changed else self._stored(key)

    def put(self, key: tuple[str, str], count: LastCount | None) -> None:
        self.changed[key] = count

    def _stored(self, key: tuple[str, str]) -> LastCount | None:
        row = self._table.get(*key)
        return None if row is None else LastCount(*row[2:])

    def write(self) -> None:
        """Write the changes in the open transaction."""
        for key, count in self.changed.items():
            if count is None:
                self._table.delete(key)
        self._table.put((*key, *count) for key, count in self.changed.items() if count is not None)
        self.changed = {}


class PartialReversals:
    """The units that have been reversed so far, for each command that was reversed in parts.

    Each reversing command adds a row with the new totals. Rows never change, so archiving and
    `restore --until` can delete them together with the commands that added them.
    """

    __slots__ = ("_table", "changed")

    def __init__(self, database: Database) -> None:
        self._table = database.partial_reversals
        self.changed: dict[int, dict[int, Quantities]] = {}
        """The unwritten totals, by reversed seq and then by reversing seq."""

    def get(self, seq: int) -> Quantities:
        """Return the units of the command at `seq` that have been reversed so far."""
        if rows := self.changed.get(seq):
            return next(reversed(rows.values()))
        row = next(self._table.scan((seq,), (seq,), reverse=True), None)
        try:
            return () if row is None else decode_quantities(row[2])
        except (msgspec.MsgspecError, TypeError, ValueError) as error:
            message = f"the store is damaged: a reversal of seq {seq} cannot be read: {error}"
            raise StoreDamaged(message) from error

    def put(self, seq: int, by_seq: int, lines: Quantities | None) -> Quantities | None:
        """Set or remove an unwritten row, and return its previous value."""
        rows = self.changed.setdefault(seq, {})
        before = rows.pop(by_seq, None)
        if lines is not None:
            rows[by_seq] = lines
        return before

    def write(self) -> None:
        """Write the new rows in the open transaction."""
        for seq, rows in self.changed.items():
            for by_seq, lines in rows.items():
                self._table.put([(seq, by_seq, msgspec.msgpack.encode(lines))])
        self.changed = {}
