"""The history as it is written: what commands did, what expired between them, what was reversed.

New rows wait in memory for the next write, and stay there until the one after: whoever watches what
happens is served without a look into the database, and no row is written earlier because of that.
"""

from __future__ import annotations

import sqlite3
from bisect import bisect_right
from collections.abc import Iterator
from heapq import merge
from itertools import chain
from operator import itemgetter
from typing import Any, TypeAlias

import msgspec

from distinv.inventory.protocol.history import Record, decode_effects
from distinv.inventory.protocol.queries import row_checksum
from distinv.inventory.state.cells import contribution

Place: TypeAlias = tuple[int, int]
"""(seq, number): 0 for what the command itself did, from 1 on for what expired behind it."""
Line: TypeAlias = tuple[int, int, int, str, bytes]
"""The fields of a `queries.HistoryRow`."""

_encode = msgspec.msgpack.Encoder().encode
_COMMAND = itemgetter(0, 2, 3, 4)
_EXPIRY = itemgetter(0, 1, 2, 4)
_SELECT = "SELECT seq, time_us, actor, body FROM ledger"
"""What the tables keep of a line."""


def _place_of(line: Line) -> Place:
    return line[:2]


def former_unit_key(sku: str, unit: str, scale: int) -> bytes:
    """The key under which `ledger_references` lists the commands that ended this unit of a sku.

    As bytes it equals no reference. Neither a sku nor a unit contains NUL.
    """
    return f"{sku}\0{unit}\0{scale}".encode()


class LedgerTable:
    __slots__ = (
        "_database",
        "_expired",
        "_former_units",
        "_new_expiries",
        "_references",
        "_reversed",
        "_written",
        "digest_change",
        "new",
    )

    def __init__(self, database: sqlite3.Connection, seq: int) -> None:
        self._database = database
        self.digest_change = 0
        """What the store's digest has not yet counted."""
        self.new: list[Line] = []
        self._new_expiries = False
        """Some of them are of what expired."""
        self._written: list[Line] = []
        """What the last write wrote."""
        self._references: list[tuple[str | bytes, int]] = []
        self._reversed: dict[int, int] = {}
        self._former_units: dict[str, list[tuple[bytes, int]]] = {}
        """By sku: the keys and seqs that are not written yet."""
        (expired,) = database.execute(
            "SELECT coalesce(max(number), 0) FROM expiries WHERE seq = ?", (seq,)
        ).fetchone()
        self._expired: Place = (seq, expired)
        """The last expiry."""

    def end(self, seq: int) -> Place:
        """The place behind which nothing has happened when the last command was `seq`."""
        return max(self._expired, (seq, 0))

    def add(self, seq: int, time_us: int, actor: str, effects: list[tuple[Any, ...]]) -> None:
        """The effects of an accepted command."""
        self.new.append((seq, 0, time_us, actor, _encode(effects)))
        for effect in effects:
            if reference := effect[1].reference:
                self._references.append((reference, seq))

    def add_expiry(self, seq: int, time_us: int, body: bytes) -> None:
        """What has expired since the last command, which was `seq`."""
        _, number = self.end(seq)
        self._expired = (seq, number + 1)
        self.new.append((seq, number + 1, time_us, "", body))
        self._new_expiries = True

    # --- reversals ----------------------------------------------------------------------------

    def reverser_of(self, seq: int) -> int | None:
        """The seq of the command that reversed this one."""
        known = self._reversed.get(seq)
        if known is not None:
            return known
        row = self._database.execute(
            "SELECT by_seq FROM reversals WHERE seq = ?", (seq,)
        ).fetchone()
        return None if row is None else int(row[0])

    def mark_reversed(self, seq: int, by: int) -> None:
        self._reversed[seq] = by

    def unmark_reversed(self, seq: int) -> None:
        """Undo `mark_reversed`."""
        del self._reversed[seq]

    # --- changes of unit ----------------------------------------------------------------------

    def add_former_unit(self, sku: str, unit: str, scale: int, seq: int) -> None:
        """The command at `seq` has changed this unit and scale of the item, or has deleted it."""
        self._former_units.setdefault(sku, []).append((former_unit_key(sku, unit, scale), seq))

    def drop_former_unit(self, sku: str) -> None:
        """Undo `add_former_unit`."""
        self._former_units[sku].pop()

    def had_other_unit(self, sku: str, unit: str, scale: int, since: int) -> bool:
        """Whether a command from seq `since` on has found the sku with another unit or scale."""
        own = former_unit_key(sku, unit, scale)
        if any(key != own and seq >= since for key, seq in self._former_units.get(sku, ())):
            return True
        row = self._database.execute(
            "SELECT 1 FROM ledger_references"
            " WHERE reference BETWEEN ? AND ? AND reference <> ? AND seq >= ? LIMIT 1",
            (f"{sku}\0".encode(), f"{sku}\1".encode(), own, since),
        ).fetchone()
        return row is not None

    # --- reading ------------------------------------------------------------------------------

    def record(self, seq: int) -> Record | None:
        """What the command at `seq` did; None if there is none, or it was refused."""
        at = bisect_right(self.new, (seq, 0), key=_place_of) - 1
        if at >= 0 and _place_of(self.new[at]) == (seq, 0):
            _, _, time_us, actor, body = self.new[at]
            return Record(seq, time_us, actor, decode_effects(seq, body))
        return read_record(self._database, seq)

    def checksum(self, place: Place) -> int:
        """Return the checksum of the last row at or before a place; 0 if there is none."""
        for lines in (self.new, self._written):
            if at := bisect_right(lines, place, key=_place_of):
                return row_checksum(lines[at - 1][2], lines[at - 1][4])
        commands = self._database.execute(
            "SELECT seq, 0, time_us, body FROM ledger WHERE seq <= ? ORDER BY seq DESC LIMIT 1",
            place[:1],
        )
        expiries = self._database.execute(
            "SELECT seq, number, time_us, body FROM expiries WHERE (seq, number) <= (?, ?)"
            " ORDER BY seq DESC, number DESC LIMIT 1",
            place,
        )
        last = max([*commands, *expiries], default=None)
        return 0 if last is None else row_checksum(*last[2:])

    def behind(self, place: Place) -> Iterator[Line]:
        """Everything behind a place, in order. To be read at once: it does not follow changes."""
        for lines in (self.new, self._written):
            if lines and place >= _place_of(lines[0]):
                first = bisect_right(lines, place, key=_place_of)
                newer = self.new if lines is self._written else ()
                return chain(lines[first:], newer)
        return chain(self._from_database(place), self.new)

    def _from_database(self, place: Place) -> Iterator[Line]:
        commands = self._database.execute(
            "SELECT seq, 0, time_us, actor, body FROM ledger WHERE seq > ? ORDER BY seq", place[:1]
        )
        expiries = self._database.execute(
            "SELECT seq, number, time_us, '', body FROM expiries WHERE (seq, number) > (?, ?)"
            " ORDER BY seq, number",
            place,
        )
        return merge(commands, expiries, key=_place_of)

    # --- writing ------------------------------------------------------------------------------

    def write(self) -> None:
        """Put what is new into the open transaction."""
        if not self.new:
            return
        execute = self._database.executemany
        commands = self.new
        if self._new_expiries:
            expiries = map(_EXPIRY, [line for line in self.new if line[1]])
            execute("INSERT INTO expiries VALUES (?, ?, ?, ?)", expiries)
            commands = [line for line in self.new if not line[1]]
            self._new_expiries = False
        execute("INSERT INTO ledger VALUES (?, ?, ?, ?)", map(_COMMAND, commands))
        if self._former_units:
            self._references += chain.from_iterable(self._former_units.values())
            self._former_units = {}
        if self._references:
            execute("INSERT OR IGNORE INTO ledger_references VALUES (?, ?)", self._references)
            self._references = []
        if self._reversed:
            rows = sorted(self._reversed.items())
            execute("INSERT INTO reversals VALUES (?, ?)", rows)
            self.digest_change += sum(contribution("reversals", *row) for row in rows)
            self._reversed = {}
        self._written, self.new = self.new, []


def read_last_record(database: sqlite3.Connection, up_to: int) -> Record | None:
    (seq,) = database.execute("SELECT max(seq) FROM ledger WHERE seq <= ?", (up_to,)).fetchone()
    return None if seq is None else read_record(database, seq)


def read_record(database: sqlite3.Connection, seq: int) -> Record | None:
    row = database.execute(f"{_SELECT} WHERE seq = ?", (seq,)).fetchone()
    return None if row is None else _record(row)


def read_records(
    database: sqlite3.Connection, first: int, last: int, *, newest_first: bool = False
) -> Iterator[Record]:
    """The rows of `first..last`, one after the other."""
    order = "DESC" if newest_first else "ASC"
    rows = database.execute(
        f"{_SELECT} WHERE seq BETWEEN ? AND ? ORDER BY seq {order}", (first, last)
    )
    return map(_record, rows)


def _record(row: tuple[int, int, str, bytes]) -> Record:
    seq, time_us, actor, body = row
    return Record(seq, time_us, actor, decode_effects(seq, body))
