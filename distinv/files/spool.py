"""Rows that wait in a temporary database, not in memory."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator

import msgspec

from distinv.files.import_rows import ImportRow

_ROWS = 500
"""Rows that are kept as one value."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[ImportRow]).decode


class Spool:
    """To be closed."""

    def __init__(self) -> None:
        self._database = sqlite3.connect("", isolation_level=None, check_same_thread=False)
        self._database.execute("CREATE TABLE rows (part INTEGER, rows BLOB)")
        self._database.execute("BEGIN")
        self._waiting: list[ImportRow] = []
        self._part = 0
        self._sorted = True

    def close(self) -> None:
        self._database.close()

    def add(self, row: ImportRow, part: int) -> None:
        """Rows are read again in the order of their parts; those of one part stay as they came."""
        if part != self._part or len(self._waiting) == _ROWS:
            self.flush()
            self._sorted = self._sorted and part >= self._part
            self._part = part
        self._waiting.append(row)

    def flush(self) -> None:
        if self._waiting:
            values = self._part, _encode(self._waiting)
            self._database.execute("INSERT INTO rows VALUES (?, ?)", values)
            self._waiting = []

    def __iter__(self) -> Iterator[ImportRow]:
        self.flush()
        order = "rowid" if self._sorted else "part, rowid"
        for (rows,) in self._database.execute(f"SELECT rows FROM rows ORDER BY {order}"):
            yield from _decode(rows)
