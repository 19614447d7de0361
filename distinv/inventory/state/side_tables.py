"""Two small tables of schema 5, which are read on demand: last counts and partial reversals."""

from __future__ import annotations

import sqlite3
from typing import NamedTuple, TypeAlias

import msgspec

from distinv.errors import StoreDamaged
from distinv.inventory.state.cells import contribution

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
    __slots__ = ("_database", "changed", "digest_change")

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database
        self.changed: dict[tuple[str, str], LastCount | None] = {}
        self.digest_change = 0

    def get(self, key: tuple[str, str]) -> LastCount | None:
        """Return the last count of a (sku, location) pair."""
        return self.changed[key] if key in self.changed else self._stored(key)

    def put(self, key: tuple[str, str], count: LastCount | None) -> None:
        self.changed[key] = count

    def _stored(self, key: tuple[str, str]) -> LastCount | None:
        row = self._database.execute(
            "SELECT * FROM last_counts WHERE sku = ? AND location = ?", key
        ).fetchone()
        return None if row is None else LastCount(*row[2:])

    def write(self) -> None:
        """Write the changes in the open transaction."""
        execute = self._database.execute
        for key, count in self.changed.items():
            if (old := self._stored(key)) is not None:
                self.digest_change -= contribution("last_counts", *key, *old)
                execute("DELETE FROM last_counts WHERE sku = ? AND location = ?", key)
            if count is not None:
                self.digest_change += contribution("last_counts", *key, *count)
                execute("INSERT INTO last_counts VALUES (?, ?, ?, ?, ?, ?, ?, ?)", (*key, *count))
        self.changed = {}


class PartialReversals:
    """The units that have been reversed so far, for each command that was reversed in parts.

    Each reversing command adds a row with the new totals. Rows never change, so archiving and
    `restore --until` can delete them together with the commands that added them.
    """

    __slots__ = ("_database", "changed", "digest_change")

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database
        self.changed: dict[int, dict[int, Quantities]] = {}
        """The unwritten totals, by reversed seq and then by reversing seq."""
        self.digest_change = 0

    def get(self, seq: int) -> Quantities:
        """Return the units of the command at `seq` that have been reversed so far."""
        if rows := self.changed.get(seq):
            return next(reversed(rows.values()))
        row = self._database.execute(
            "SELECT body FROM partial_reversals WHERE seq = ? ORDER BY by_seq DESC LIMIT 1", (seq,)
        ).fetchone()
        try:
            return () if row is None else decode_quantities(row[0])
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
                row = seq, by_seq, msgspec.msgpack.encode(lines)
                self.digest_change += contribution("partial_reversals", *row)
                self._database.execute("INSERT INTO partial_reversals VALUES (?, ?, ?)", row)
        self.changed = {}
