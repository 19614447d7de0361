"""`verify` finds damage in the tables of last counts, partial reversals and barcodes."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing

import msgspec
import pytest

from distinv import InventoryStore
from distinv.inventory.database import check
from distinv.inventory.database.contents import Database, read_state
from distinv.inventory.database.scrub import renew_checksums

DIGEST = "the state digest does not match the rows"
OTHER_LINES = msgspec.msgpack.encode([("A", "main", 3)]).hex()


@pytest.fixture
def database() -> Iterator[sqlite3.Connection]:
    """A copy of an intact store that has rows in all three tables."""
    with InventoryStore() as store, closing(sqlite3.connect(":memory:", factory=Database)) as copy:
        store.put_item("A", barcodes=["4006381333931", "shelf-1"])
        store.put_item("B")
        store.set_on_hand("A", 10, reason="count", force=True)
        sale = store.ship({"A": 5})
        store.reverse(sale.seq, {"A": 1})
        store.reverse(sale.seq, {"A": 1})
        store.machine._database.backup(copy)
        assert problems(copy) == []
        yield copy


def problems(database: sqlite3.Connection) -> list[str]:
    """Check the rows as if a bug had written them, with valid checksums."""
    renew_checksums(database, read_state(database))
    return list(check.problems(database))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("damage", "problem"),
    [
        ("DELETE FROM last_counts", "last count of ('A', 'main'): the store has None"),
        ("UPDATE last_counts SET seq = 1", "last count of ('A', 'main')"),
        ("UPDATE last_counts SET time_us = time_us + 1", "last count of ('A', 'main')"),
        ("UPDATE last_counts SET applied_seq = 1", "last count of ('A', 'main')"),
        ("UPDATE last_counts SET earlier_seq = 1", "last count of ('A', 'main')"),
        ("UPDATE last_counts SET sku = 'B'", "last count of ('B', 'main')"),
        (
            "DELETE FROM partial_reversals WHERE by_seq = 5",
            "partial reversal 4: the store has None",
        ),
        (f"UPDATE partial_reversals SET body = x'{OTHER_LINES}'", "partial reversal 4"),
        ("UPDATE partial_reversals SET seq = 3", "partial reversal 4"),
        (
            "INSERT INTO partial_reversals VALUES (3, 6, x'90', NULL, NULL)",
            "has 3 partial reversals",
        ),
        ("UPDATE partial_reversals SET body = x'c1'", "cannot be read"),
    ],
)
def test_damaged_replicated_row_contradicts_the_ledger_and_the_digest(
    database: sqlite3.Connection, damage: str, problem: str
) -> None:
    database.execute(damage)
    found = problems(database)
    assert DIGEST in found
    assert any(problem in each for each in found), found


@pytest.mark.parametrize(
    ("damage", "problem"),
    [
        ("DELETE FROM barcodes WHERE code = 'shelf-1'", "does not match item 'A'"),
        ("UPDATE barcodes SET code = 'other' WHERE code = 'shelf-1'", "does not match item 'A'"),
        ("INSERT INTO barcodes VALUES ('shelf-1', 'B', NULL, NULL)", "does not match item 'B'"),
        (
            "INSERT INTO barcodes VALUES ('shelf-1', 'C', NULL, NULL)",
            "lists 'C', which is not in the catalog",
        ),
    ],
)
def test_damaged_barcode_index_contradicts_the_items(
    database: sqlite3.Connection, damage: str, problem: str
) -> None:
    database.execute(damage)
    assert problems(database) == [f"the barcode index {problem}"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "change"),
    [
        ("last_counts", "time_us = 'noon'"),
        ("last_counts", "applied_seq = -1"),
        ("partial_reversals", "body = 'text'"),
        ("partial_reversals", "by_seq = -by_seq"),
        ("barcodes", "code = x'00' WHERE code = 'shelf-1'"),
    ],
)
def test_snapshot_check_finds_an_invalid_value(
    database: sqlite3.Connection, table: str, change: str
) -> None:
    database.execute(f"UPDATE {table} SET {change}")
    found = problems(database)
    assert f"a row of {table} contains an invalid value" in found
