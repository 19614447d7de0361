"""Database tools and changed limits leave a store intact, so no check may call it damaged."""

import sqlite3
from contextlib import closing, suppress
from pathlib import Path

import pytest
from attrs import fields_dict
from support.inventory.inventory_kit import DAY_US, START_US, Clock

from distinv import InventoryStore
from distinv.config import Limits, SharedLimits
from distinv.errors import DistinvError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.snapshot import verify_snapshot, write_snapshot
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.ledger_archive import archive_store
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.salvage import salvage
from distinv.runtime.maintenance.verification import verify
from distinv.runtime.snapshots import STORE_FILE
from fuzz.fuzzer.targets.snapshots import sample_store

pytestmark = pytest.mark.slow

HARMLESS = [
    "ANALYZE",
    "VACUUM",
    "REINDEX",
    "SELECT * FROM keys WHERE seq = 1; PRAGMA optimize(0x10002)",
    "PRAGMA journal_mode = DELETE; PRAGMA page_size = 8192; PRAGMA auto_vacuum = FULL; VACUUM",
    "CREATE INDEX by_location ON LEVELS (location DESC, on_hand, sku); ANALYZE",
    "CREATE VIEW report AS SELECT sku, sum(on_hand) FROM levels GROUP BY sku",
    "CREATE TABLE report AS SELECT * FROM levels; CREATE UNIQUE INDEX once ON report (sku)",
    "CREATE TABLE damage (id INTEGER PRIMARY KEY AUTOINCREMENT, sku UNIQUE REFERENCES items)",
    "CREATE TABLE notes (text); CREATE TRIGGER tidy AFTER INSERT ON notes BEGIN SELECT 1; END",
]
AFFECTING_WRITES = {
    "CREATE TRIGGER added AFTER UPDATE ON LEVELS BEGIN DELETE FROM keys; END": "TRIGGER",
    "CREATE UNIQUE INDEX added ON items (name)": "INDEX",
    "CREATE INDEX added ON items (abs(version))": "INDEX",
    "CREATE INDEX added ON items (name) WHERE abs(version) > 1": "INDEX",
}


def run_sql(path: Path, script: str) -> None:
    with closing(sqlite3.connect(path)) as database:
        database.executescript(script)


def trade(path: Path, clock: Clock) -> None:
    """Store at least two of everything that a shared limit counts or measures."""
    with InventoryStore(path, name="till", clock=clock) as store:
        store.put_location("back")
        for sku in ("MUG", "TEA"):
            store.put_item(sku, name=sku, unit="kg", scale=3, attributes={"color": "red"})
            store.receive({sku: 50}, reason="bought", reference="PO-1", note="by air")
            store.reserve({sku: 2}, ttl=30 * 86_400, idempotency_key=f"cart-{sku}")
        for location in ("main", "back"):
            store.open_count(location=location)
        store.ship({"MUG": 2, "TEA": 2}, idempotency_key="order-1")
    clock.now_us += DAY_US // 2
    with InventoryStore(path, name="office", clock=clock) as store:
        store.ship({"MUG": 2}, idempotency_key="order-2")


def assert_snapshot_passes(store: Path) -> None:
    with closing(write_snapshot(str(store), store.with_name("snapshot"))) as snapshot:
        verify_snapshot(snapshot.path, snapshot.head)
        data = snapshot.read(0, snapshot.size_bytes)
    with closing(StateMachine.from_snapshot(data, snapshot.head)) as machine:
        while not machine.scrub():
            pass
        assert machine.problems() == []


def assert_every_check_passes(path: Path) -> None:
    server = path.with_name("server")
    assert verify(path).problems == ()
    restored = restore(path, server, cluster_name="shop")
    assert verify(server).problems == ()
    assert back_up(server, path.with_name("backup")).digest == restored.digest
    assert_snapshot_passes(server / STORE_FILE)


@pytest.mark.parametrize("script", HARMLESS)
def test_store_is_intact_after_a_database_tool(tmp_path: Path, script: str) -> None:
    path, clock = tmp_path / "shop", Clock()
    trade(path, clock)
    run_sql(path, script)
    assert_every_check_passes(path)
    salvage(path, tmp_path / "salvaged")
    assert archive_store(path, 4, tmp_path / "archive") is not None
    with InventoryStore(path) as store:
        store.ship({"MUG": 1})
        assert store.level("MUG").on_hand == 45
    assert verify(path).problems == ()


@pytest.mark.parametrize("protocol", [1, 3])
def test_older_store_is_intact_after_a_database_tool(tmp_path: Path, protocol: int) -> None:
    path = tmp_path / "shop"
    path.write_bytes(sample_store(protocol))
    run_sql(path, "CREATE INDEX by_state ON counts (state); CREATE VIEW v AS SELECT 1; ANALYZE")
    assert_every_check_passes(path)


@pytest.mark.parametrize(("statement", "kind"), AFFECTING_WRITES.items())
def test_addition_that_affects_writes_is_reported_with_its_remedy(
    tmp_path: Path, statement: str, kind: str
) -> None:
    path = tmp_path / "shop"
    trade(path, Clock())
    restore(path, tmp_path / "server", cluster_name="shop")
    store = tmp_path / "server" / STORE_FILE
    run_sql(store, statement)
    with pytest.raises(StoreDamaged, match=f"'added'.*DROP {kind}"):
        assert_snapshot_passes(store)
    assert f"DROP {kind}" in verify(store).problems[0]
    run_sql(store, f"DROP {kind} added")
    assert verify(store).problems == ()


@pytest.mark.parametrize("values", [[1], [2**63 - 1], [1, 2**63 - 1]], ids=str)
@pytest.mark.parametrize("name", fields_dict(SharedLimits))
def test_store_is_intact_after_a_limit_changes(
    tmp_path: Path, name: str, values: list[int]
) -> None:
    path, clock = tmp_path / "shop", Clock()
    trade(path, clock)
    for value in values:
        clock.now_us += DAY_US
        with InventoryStore(path, clock=clock, limits=Limits(**{name: value})) as store:
            with suppress(DistinvError):  # Even a rejected command records the limits.
                store.ship({"MUG": 1}, idempotency_key=f"at-{clock.now_us - START_US}")
            assert getattr(store.machine.limits, name) == value
    assert_every_check_passes(path)
