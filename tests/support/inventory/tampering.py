"""Change a store file directly, as damage would."""

import sqlite3
from contextlib import closing


def tamper(path, *statements):
    with closing(sqlite3.connect(path)) as database, database:
        for statement in statements:
            assert database.execute(statement).rowcount
