"""Insert many rows into an SQLite table."""

import sqlite3
from collections.abc import Sequence
from itertools import chain

_ROWS = 64
"""Rows per statement. Before version 3.32, SQLite allows only 999 values in a statement."""


def insert_rows(
    database: sqlite3.Connection, insert: str, rows: Sequence[Sequence[object]]
) -> None:
    """Insert rows in order, a quarter faster than singly. `insert` ends before `VALUES`."""
    if not rows:
        return
    row = f"({', '.join('?' * len(rows[0]))})"
    if whole := len(rows) - len(rows) % _ROWS:
        database.executemany(
            f"{insert} VALUES {', '.join([row] * _ROWS)}",
            [list(chain.from_iterable(rows[at : at + _ROWS])) for at in range(0, whole, _ROWS)],
        )
    database.executemany(f"{insert} VALUES {row}", rows[whole:])
