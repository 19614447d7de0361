"""Buffer the rows of an import in a temporary database rather than in memory."""

import sqlite3
from collections.abc import Iterator
from heapq import merge
from operator import itemgetter

import msgspec

from distinv.files.reading.rows.import_rows import ImportRow

_ROWS = 500
"""Maximum number of rows stored in one database value, which is much faster than one for each."""

_encode = msgspec.msgpack.Encoder().encode
_decode_chunk = msgspec.msgpack.Decoder(tuple[list[int], list[ImportRow]]).decode
_decode_row = msgspec.msgpack.Decoder(ImportRow).decode


class Spool:
    """Temporary storage for import rows. The caller must close it.

    Most rows arrive in the order of their parts, and are stored in chunks. A *late* row belongs to
    an earlier part, and is stored by itself, so that SQLite can sort it.
    """

    def __init__(self) -> None:
        # An empty name makes SQLite use a temporary file, and delete it on closing.
        self._database = sqlite3.connect("", isolation_level=None, check_same_thread=False)
        self._database.execute("CREATE TABLE chunks (chunk BLOB)")
        self._database.execute("CREATE TABLE late (part INTEGER, row BLOB)")
        self._database.execute("CREATE INDEX parts ON late (part)")
        self._database.execute("BEGIN")
        self._parts: list[int] = []
        self._rows: list[ImportRow] = []
        """The next chunk."""
        self._last_part = 0
        self._has_late_rows = False
        self.replaced: dict[int, ImportRow] = {}
        """Rows that take the place of the stored ones, by line number."""

    def close(self) -> None:
        self._database.close()

    def add(self, row: ImportRow, part: int) -> None:
        """Add a row. Rows are read back ordered by `part`, and in insertion order within a part."""
        if part < self._last_part:
            self._has_late_rows = True
            self._database.execute("INSERT INTO late VALUES (?, ?)", (part, _encode(row)))
            return
        self._last_part = part
        self._parts.append(part)
        self._rows.append(row)
        if len(self._rows) == _ROWS:
            self._write_chunk()

    def _write_chunk(self) -> None:
        chunk = _encode((self._parts, self._rows))
        self._database.execute("INSERT INTO chunks VALUES (?)", (chunk,))
        self._parts = []
        self._rows = []

    def __iter__(self) -> Iterator[ImportRow]:
        if self._rows:
            self._write_chunk()
        numbered = self._punctual_rows()
        if self._has_late_rows:
            numbered = merge(numbered, self._late_rows(), key=itemgetter(0))
        if self.replaced:
            return (self.replaced.get(row.line, row) for _, row in numbered)
        return map(itemgetter(1), numbered)

    def _punctual_rows(self) -> Iterator[tuple[int, ImportRow]]:
        for (chunk,) in self._database.execute("SELECT chunk FROM chunks ORDER BY rowid"):
            yield from zip(*_decode_chunk(chunk), strict=True)

    def _late_rows(self) -> Iterator[tuple[int, ImportRow]]:
        for part, row in self._database.execute("SELECT part, row FROM late ORDER BY part, rowid"):
            yield part, _decode_row(row)
