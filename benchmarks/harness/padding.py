"""Fills a store with a synthetic history, because applying 100 million orders takes hours.

The tables get the sizes and shapes that real orders would give them: as many index entries,
spread over the same tiers and runs, and as many ledger blocks of the usual size. The rows describe
no real orders, so the store serves for measuring new orders but does not pass `verify`.
"""

import zlib
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random

import msgspec

from distinv import Limits
from distinv.inventory.database.contents import read_state
from distinv.inventory.database.schema import open_second
from distinv.inventory.database.scrub import renew_checksums
from distinv.inventory.ledger.ledger_index import (
    FIRST_TIER_BITS,
    SHARDS,
    TIER_BITS,
    KeyIndex,
    ReferenceIndex,
)

BLOCK_BYTES = 5_400
"""The size of a block of three-line orders."""
_LIMITS = Limits()
_encode = msgspec.msgpack.encode


def pad(path: Path, orders: int) -> None:
    """Add a history of this many orders to a store that has not applied any command yet."""
    with closing(open_second(str(path))) as database:
        database.executescript("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; BEGIN")
        state = read_state(database)
        database.executemany(
            "INSERT INTO ledger_blocks (seq, body) VALUES (?, ?)", _blocks(orders, state.time_us)
        )
        database.executemany(
            "INSERT INTO reference_index (shard, last, entries) VALUES (?, ?, ?)", _runs(orders)
        )
        database.executemany(
            "INSERT INTO key_index (bucket, entries) VALUES (?, ?)", _buckets(orders)
        )
        step = orders // _LIMITS.index_step_rows, orders, b"", b""
        database.execute(
            "INSERT INTO index_steps (step, seq, keys, refs) VALUES (?, ?, ?, ?)", step
        )
        state = msgspec.structs.replace(state, seq=orders)
        renew_checksums(database, state)
        database.execute("COMMIT")


def _blocks(orders: int, time_us: int) -> Iterator[tuple[int, bytes]]:
    """Yield blocks that each hold one empty row, followed by filler that readers ignore."""
    for seq in range(orders, 0, -_LIMITS.ledger_block_rows)[::-1]:
        yield seq, zlib.compress(_encode([(seq, time_us, "", _encode([]))]), 0).ljust(BLOCK_BYTES)


def _tier_sizes(keys: int) -> Iterator[int]:
    """Yield the number of keys in each tier. A tier that is being merged is half full."""
    capacity = SHARDS * _LIMITS.index_step_rows << TIER_BITS
    left = keys
    while keys > capacity:
        yield capacity // 2
        left, capacity = left - capacity // 2, capacity << TIER_BITS
    yield left


def _runs(orders: int) -> Iterator[tuple[int, int, bytes]]:
    rows = _LIMITS.index_step_rows
    for step in range(1, orders // rows + 1):
        yield step % SHARDS, step * rows, bytes(rows * ReferenceIndex.ENTRY_BYTES)


def _buckets(orders: int) -> Iterator[tuple[int, bytes]]:
    """Yield the buckets of all tiers, with hashes that belong to their buckets."""
    random, size = Random(0), KeyIndex.HASH_BYTES
    for tier, keys in enumerate(_tier_sizes(orders)):
        bits = FIRST_TIER_BITS + tier * TIER_BITS
        rest, seq = 8 * size - bits, orders.to_bytes(KeyIndex.ENTRY_BYTES - size)
        for number in range(1 << bits):
            count = ((number + 1) * keys >> bits) - (number * keys >> bits)
            hashes = [number << rest | random.getrandbits(rest) for _ in range(count)]
            if hashes:
                yield (1 << bits) + number, b"".join([each.to_bytes(size) + seq for each in hashes])
