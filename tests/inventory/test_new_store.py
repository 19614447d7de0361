"""A new `InventoryStore` copies a template, instead of migrating from the oldest schema."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest

from distinv import InventoryStore
from distinv.config import Limits
from distinv.inventory.database import schema


def rows_after_a_sale(path, limits=None):
    with InventoryStore(path, clock=lambda: 10**15, limits=limits) as store:
        store.put_item("MUG")
        store.receive({"MUG": 2}, idempotency_key="delivery")
        store.ship({"MUG": 1}, reference="order")
    with closing(sqlite3.connect(path)) as database:
        return [*database.iterdump(), *database.execute("PRAGMA user_version")]


@pytest.mark.parametrize("limits", [None, Limits(keys_kept_us=10**9)])
def test_copy_of_the_template_equals_a_migrated_store(tmp_path, limits):
    schema.open_database(str(tmp_path / "migrated"), durable=True).close()
    migrated = rows_after_a_sale(tmp_path / "migrated", limits)
    assert rows_after_a_sale(tmp_path / "copy", limits) == migrated


def test_only_the_template_is_migrated(tmp_path, monkeypatch):
    InventoryStore().close()
    monkeypatch.delattr(schema, "add_checksums")
    for path in schema.MEMORY, tmp_path / "store":
        with InventoryStore(path) as store:
            assert store.put_item("MUG").version == 1


def test_empty_database_with_another_page_size_becomes_a_store(tmp_path):
    with closing(sqlite3.connect(tmp_path / "prepared")) as database:
        database.executescript("PRAGMA page_size = 8192; VACUUM")
    assert rows_after_a_sale(tmp_path / "prepared") == rows_after_a_sale(tmp_path / "new")
