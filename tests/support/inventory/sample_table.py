"""A small table with checksums, in an in-memory database."""

from contextlib import closing

import pytest

from distinv.inventory.database.schema import MEMORY, open_database
from distinv.inventory.database.table import Summary, Table, TableDefinition


@pytest.fixture
def database():
    with closing(open_database(MEMORY, durable=False)) as database:
        database.execute(
            "CREATE TABLE t (name, number, value, previous, checksum, PRIMARY KEY (name, number))"
        )
        yield database


def new_table(database, *, complete):
    database.execute("DELETE FROM t")
    layout = TableDefinition("t", ("name", "number"), ("value",), "t")
    return Table(database, layout, Summary(complete=complete))
