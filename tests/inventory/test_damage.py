"""A damaged store refuses the calls that need the damaged rows, and answers all others."""

import sqlite3
from contextlib import closing

import pytest

from distinv import InventoryStore, StoreDamaged, calls


def tamper(path, *statements):
    with closing(sqlite3.connect(path)) as database, database:
        for statement in statements:
            assert database.execute(statement).rowcount


def test_damaged_history_fails_only_the_calls_that_need_it(tmp_path):
    path = tmp_path / "store"
    with InventoryStore(path) as store:
        store.put_item("MUG")
        delivery = store.receive({"MUG": 1000})
        for _ in range(600):
            store.ship({"MUG": 1})
    tamper(path, "UPDATE ledger_blocks SET body = zeroblob(99) WHERE seq = 64")
    with InventoryStore(path) as store:
        with pytest.raises(StoreDamaged, match="distinv salvage"):
            store.ledger()
        with pytest.raises(StoreDamaged, match="no effect"):
            store.execute([calls.ship({"MUG": 7}), calls.reverse(delivery.seq)])
        store.ship({"MUG": 1})
        assert store.available("MUG") == 399
