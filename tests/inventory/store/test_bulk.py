"""Tests of bulk inserts."""

import sqlite3
from contextlib import closing

import pytest

from distinv._util.sql_rows import insert_rows


@pytest.mark.parametrize("count", [0, 1, 63, 64, 65, 200])
def test_insert_rows_inserts_every_row_in_order(count):
    rows = [(number * 7 % 31, str(number)) for number in range(count)]
    with closing(sqlite3.connect(":memory:")) as database:
        database.execute("CREATE TABLE pairs (a, b)")
        insert_rows(database, "INSERT INTO pairs", rows)
        assert database.execute("SELECT * FROM pairs ORDER BY rowid").fetchall() == rows
