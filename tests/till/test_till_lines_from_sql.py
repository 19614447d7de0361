"""A till accepts the rows of a cursor that belongs to the caller's thread."""

import sqlite3
from contextlib import closing

import pytest

from distinv import Till
from distinv.testing import MemoryCluster


@pytest.mark.slow
@pytest.mark.anyio
async def test_till_reads_a_cursor_in_the_callers_thread(tmp_path) -> None:
    async with (
        MemoryCluster(1) as cluster,
        cluster.client() as shop,
        Till(shop, "counter", journal=tmp_path / "counter.db", background=False) as till,
    ):
        with closing(sqlite3.connect(":memory:")) as database:
            await till.sell(1, database.execute("VALUES ('MUG', 1), ('MUG', 2)"))
            await till.take_back(2, database.execute("VALUES ('MUG', 1)"))
        assert [receipt.lines for receipt in await till.unbooked()] == [{"MUG": 3}, {"MUG": 1}]
