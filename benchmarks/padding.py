"""Fills a store with a synthetic history, because applying 100 million orders takes hours.

The tables get the sizes and shapes that real orders would give them: as many index rows, spread
over the same tiers and generations, and as many ledger blocks of the usual size. The rows describe
no real orders, so the store serves for measuring new orders but does not pass `verify`.
"""

from __future__ import annotations

import sqlite3
import zlib
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import msgspec

from distinv import Limits
from distinv.inventory.database.schema import read_state
from distinv.inventory.state.ledger_index import GENERATION_BITS, SHARDS, TIER_RATIO

BLOCK_BYTES = 5_400
"""The size of a block of three-line orders."""
_LIMITS = Limits()
_encode = msgspec.msgpack.encode


def pad(path: Path, orders: int) -> None:
    """Add a history of this many orders to a store that has not applied any command yet."""
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        database.executescript("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; BEGIN")
        state = read_state(database)
        database.executemany(
            "INSERT INTO ledger_blocks VALUES (?, ?)", _blocks(orders, state.time_us)
        )
        for generation, first in enumerate(range(0, orders, 1 << GENERATION_BITS)):
            count = min(1 << GENERATION_BITS, orders - first)
            _add_index_rows(database, "reference_index", generation, 31, first, count)
        for tier, count in reversed(list(enumerate(_tier_sizes(orders)))):
            _add_index_rows(database, "key_index", -tier, 47, orders - count, count)
        step = orders // _LIMITS.index_step_rows, orders, _encode([]), _encode([])
        database.execute("INSERT INTO index_steps VALUES (?, ?, ?, ?)", step)
        state = msgspec.structs.replace(state, seq=orders)
        database.execute("REPLACE INTO state VALUES (1, ?)", (_encode(state),))
        database.execute("COMMIT")


def _blocks(orders: int, time_us: int) -> Iterator[tuple[int, bytes]]:
    """Yield blocks that each hold one empty row, followed by filler that readers ignore."""
    for seq in range(orders, 0, -_LIMITS.ledger_block_rows)[::-1]:
        yield seq, zlib.compress(_encode([(seq, time_us, "", _encode([]))]), 0).ljust(BLOCK_BYTES)


def _tier_sizes(keys: int) -> Iterator[int]:
    """Yield the number of keys in each tier. A tier that is being merged is half full."""
    capacity = SHARDS * TIER_RATIO * _LIMITS.index_step_rows
    left = keys
    while keys > capacity:
        yield capacity // 2
        left, capacity = left - capacity // 2, capacity * TIER_RATIO
    yield left


def _add_index_rows(
    database: sqlite3.Connection, table: str, part: int, bits: int, first: int, count: int
) -> None:
    """Add rows whose hashes are spread evenly over all values of `bits` bits."""
    database.execute(
        "WITH RECURSIVE numbers(n) AS (VALUES (0) UNION ALL SELECT n + 1 FROM numbers LIMIT ?)"
        f" INSERT INTO {table} SELECT ?, n * ?, n + ? FROM numbers",
        (count, part, (1 << bits) // count, first),
    )
