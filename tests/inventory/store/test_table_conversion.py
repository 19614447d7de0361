"""A table of an older schema gets its checksums row by row, in the order of its keys."""

import pytest
from support.inventory import sample_table
from support.inventory.sample_table import new_table

from distinv.errors import StoreDamaged

database = sample_table.database


def test_rows_up_to_the_last_converted_one_are_checked(database):
    table = new_table(database, complete=False)
    table.put([("a", 1, 0), ("b", 1, 0), ("c", 1, 0)])

    table.convert(list(table.after(table.summary.last))[:2])

    checksums = database.execute("SELECT checksum IS NOT NULL FROM t ORDER BY name").fetchall()
    assert checksums == [(True,), (True,), (False,)]
    database.execute("UPDATE t SET value = 9")
    with pytest.raises(StoreDamaged):
        table.get("b", 1)
    assert table.get("c", 1) == ("c", 1, 9)
