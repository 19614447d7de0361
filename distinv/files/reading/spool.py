"""Buffer the rows of an import in a temporary database rather than in memory."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator

import msgspec

from distinv.files.reading.import_rows import ImportRow

_ROWS = 500
"""Maximum number of rows stored in one database value."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[ImportRow]).decode


class Spool:
    """Temporary storage for import rows. The caller must close it."""

    def __init__(self) -> None:
        # An empty name makes SQLite use a temporary file, and delete it on closing.
        self._database = sqlite3.connect("", isolation_level=None, check_same_thread=False)
        self._database.execute("CREATE TABLE rows (part INTEGER, rows BLOB)")
        self._database.execute("CREATE INDEX parts ON rows (part)")
        self._database.execute("BEGIN")
        self._waiting: list[ImportRow] = []
        self._part = 0
        self.replaced: dict[int, ImportRow] = {}
        """Rows that take the place of the stored ones, by line number."""

    def close(self) -> None:
        self._database.close()

    def add(self, row: ImportRow, part: int) -> None:
        """Add a row. Rows are read back ordered by `part`, and in insertion order within a part."""
        if part != self._part or len(self._waiting) == _ROWS:
            self.flush()
            self._part = part
        self._waiting.append(row)

    def flush(self) -> None:
        """Write the waiting rows as one value, which is much faster than one value for each."""
        if self._waiting:
            values = self._part, _encode(self._waiting)
            self._database.execute("INSERT INTO rows VALUES (?, ?)", values)
            self._waiting = []

    def __iter__(self) -> Iterator[ImportRow]:
        self.flush()
        for (rows,) in self._database.execute("SELECT rows FROM rows ORDER BY part, rowid"):
            if self.replaced:
                yield from [self.replaced.get(row.line, row) for row in _decode(rows)]
            else:
                yield from _decode(rows)
