"""A new `InventoryStore` copies a template, instead of migrating from the oldest schema."""

import sqlite3
from contextlib import closing

import pytest

from distinv import InventoryStore
from distinv.config import Limits
from distinv.inventory.database import schema
from distinv.store.local_machine import LocalMachine
from distinv.wire.batch import ClusterSettings
from distinv.wire.versions import NEWEST_PROTOCOL


def rows_after_a_sale(path):
    with InventoryStore(path, clock=lambda: 10**15) as store:
        store.put_item("MUG")
        store.receive({"MUG": 2}, idempotency_key="delivery")
        store.ship({"MUG": 1}, reference="order")
    with closing(sqlite3.connect(path)) as database:
        return [*database.iterdump(), *database.execute("PRAGMA user_version")]


@pytest.mark.slow
def test_copy_of_the_template_equals_a_migrated_store(tmp_path):
    schema.open_database(str(tmp_path / "migrated"), durable=True).close()
    assert rows_after_a_sale(tmp_path / "copy") == rows_after_a_sale(tmp_path / "migrated")


def test_limits_are_not_stored_without_a_command(tmp_path):
    InventoryStore(tmp_path / "store", limits=Limits(locations_max=2)).close()
    with InventoryStore(tmp_path / "store") as store:
        assert store.machine.limits == Limits()


def test_no_statement_runs_on_the_template_that_all_threads_share(tmp_path):
    statements = []
    template = LocalMachine.template(ClusterSettings(NEWEST_PROTOCOL, ()))
    template.set_trace_callback(statements.append)
    InventoryStore(tmp_path / "store").close()
    template.set_trace_callback(None)
    assert statements == []


def test_only_the_template_is_migrated(tmp_path, monkeypatch):
    InventoryStore().close()
    monkeypatch.delattr(schema, "add_checksums")
    for path in schema.MEMORY, tmp_path / "store":
        with InventoryStore(path) as store:
            assert store.put_item("MUG").version == 1


@pytest.mark.slow
def test_empty_database_with_another_page_size_becomes_a_store(tmp_path):
    with closing(sqlite3.connect(tmp_path / "prepared")) as database:
        database.executescript("PRAGMA page_size = 8192; VACUUM")
    assert rows_after_a_sale(tmp_path / "prepared") == rows_after_a_sale(tmp_path / "new")
