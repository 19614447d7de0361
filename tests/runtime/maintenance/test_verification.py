"""`verify` finds every difference between a store and its own ledger."""

import sqlite3
import tracemalloc
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest
from support.configs import with_timing
from support.file_cluster import FileCluster, running
from support.polling import eventually

from distinv import calls
from distinv.cli.main import main
from distinv.config import Limits
from distinv.errors import ConfigError
from distinv.inventory.database.contents import read_state
from distinv.inventory.database.schema import open_reader, open_second
from distinv.inventory.database.scrub import renew_checksums
from distinv.runtime.maintenance import verification
from distinv.runtime.maintenance.verification import verify
from distinv.store.inventory_store import InventoryStore
from distinv.testing.cluster import quick

LIMITS = Limits(keys_max=100, index_step_rows=1)
"""With these limits, keys are in the key table, and every command takes an index step."""


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """A closed store that contains every kind of record."""
    path = tmp_path / "stock.sqlite3"
    now = [1_700_000_000_000_000]
    with InventoryStore(path, clock=lambda: now[0], limits=LIMITS) as store:
        for sku in "AB":
            store.put_item(sku, name=f"item {sku}")
        store.put_location("back")
        store.receive({"A": 100, "B": 50}, reference="PO-7", idempotency_key="delivery")
        store.set_reorder_point("A", reorder_point=10)
        store.reserve({"A": 5}, ttl=1)
        now[0] += 1_000_000
        store.commit(store.reserve({"A": 3, "B": 1}))
        store.reserve({"B": 2}, ttl=10**6)
        store.transfer({"A": 4}, "main", "back", idempotency_key="move")
        count = store.open_count()
        store.record_count(count, {"A": 90})
        store.apply_count(count)
        store.record_count(store.open_count(), {"B": 50})
        store.reverse(store.ship({"A": 1}).seq)
    return path


def hide_from_checksums(path: Path) -> None:
    """Make changed rows look as if a bug had written them."""
    with closing(open_second(str(path))) as database:
        renew_checksums(database, read_state(database))


@pytest.mark.slow
def test_consistent_store_has_no_problems(path: Path) -> None:
    found = verify(path)
    assert (found.problems, found.seq, found.records) == ((), 17, 17)


CORRUPTIONS = {
    "extra stock": ("UPDATE levels SET on_hand = on_hand + 1 WHERE sku = 'A'", "level"),
    "units without a reservation": ("UPDATE levels SET reserved = 7 WHERE sku = 'B'", "add up to"),
    "missing level": ("DELETE FROM levels WHERE location = 'back'", "level"),
    "missing reservation": ("DELETE FROM reservations WHERE id = 3", "reservation 3"),
    "revived reservation": ("UPDATE reservations SET state = 1 WHERE id = 1", "reservation 1"),
    "missing key": ("DELETE FROM keys WHERE key = 'move'", "the store has 1 keys"),
    "wrong key hash": ("UPDATE keys SET hash = x'00' WHERE key = 'delivery'", "delivery"),
    "missing receipt row": ("DELETE FROM ledger WHERE seq = 4", "seq"),
    "missing reservation row": (
        "DELETE FROM ledger WHERE seq = 6",
        "reservation 1 was never created",
    ),
    "missing expiry": ("DELETE FROM expiries", "reserved, committed"),
    "missing stocktake": ("DELETE FROM counts WHERE id = 2", "stocktake 2"),
    "extra reversal": ("INSERT INTO reversals VALUES (4, 5, NULL, NULL)", "2 reversals"),
    "missing reversal": ("DELETE FROM reversals", "reversal"),
    "wrong threshold": ("UPDATE thresholds SET reorder_point = 11", "reorder point"),
    "missing item": ("DELETE FROM items WHERE sku = 'B'", "item"),
    "missing reference": ("UPDATE index_steps SET refs = x''", "reference index"),
    "unindexed key": ("UPDATE index_steps SET keys = x''", "missing from the key index"),
    "incomplete index step": ("UPDATE index_steps SET keys = x'9100'", "is invalid"),
    "damaged block": ("INSERT INTO ledger_blocks VALUES (0, x'00', NULL, NULL)", "ledger block"),
    "undecodable row": ("UPDATE ledger SET body = x'c1' WHERE seq = 9", "row at seq 9"),
    "wrong time": ("UPDATE ledger SET time_us = 5 WHERE seq = 9", "older than the preceding"),
}


@pytest.mark.slow
@pytest.mark.parametrize(("statement", "told"), CORRUPTIONS.values(), ids=CORRUPTIONS)
def test_every_corruption_is_found(path: Path, statement: str, told: str) -> None:
    with closing(sqlite3.connect(path)) as database, database:
        assert database.execute(statement).rowcount > 0
    assert verify(path).problems
    hide_from_checksums(path)
    problems = verify(path).problems
    assert any(told in problem for problem in problems), problems


@pytest.mark.slow
def test_rewritten_ledger_row_is_found(path: Path) -> None:
    """A receipt of 100 is changed to 90, and the level is adjusted to match."""
    with closing(sqlite3.connect(path)) as database, database:
        (body,) = database.execute("SELECT body FROM ledger WHERE seq = 4").fetchone()
        effects = msgspec.msgpack.decode(body)
        effects[0][2][0][2] = effects[0][2][0][3] = 90
        database.execute(
            "UPDATE ledger SET body = ? WHERE seq = 4", (msgspec.msgpack.encode(effects),)
        )
        database.execute("UPDATE levels SET on_hand = on_hand - 10 WHERE sku = 'A'")
    hide_from_checksums(path)
    assert any("seq 6" in problem for problem in verify(path).problems)


@pytest.mark.slow
def test_flipped_bits_are_found(path: Path) -> None:
    data = bytearray(path.read_bytes())
    at = data.rindex(b"item A")
    data[at : at + 6] = b"item B"
    path.write_bytes(data)
    assert verify(path).problems
    path.write_bytes(data[: len(data) // 2])
    assert verify(path).problems
    path.write_bytes(b"SQLite format 3\0" + bytes(5_000))
    assert verify(path).problems


@pytest.mark.slow
@pytest.mark.anyio
async def test_verify_works_while_the_server_runs(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)) as (server,), shop.client() as till:
        await till.put_item("a")
        await till.receive({"a": 1}, idempotency_key="x")
        server._engine.machine.flush()
        found = verify(tmp_path / "node-0")
        assert (found.problems, found.seq) == ((), 2)


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_idle_server_shrinks_its_wal_after_a_long_reader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    kept = 50_000
    for module in ("schema", "connection"):
        monkeypatch.setattr(f"distinv.inventory.database.{module}.WAL_KEPT_BYTES", kept)
    shop = FileCluster(tmp_path, expect=1, config=with_timing(quick(), compact_us=20_000))
    store = tmp_path / "node-0/store.sqlite3"
    wal = Path(f"{store}-wal")
    async with running(shop.server(0)) as (server,), shop.client() as till:
        await till.put_item("a")
        with closing(open_reader(str(store))) as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT * FROM state").fetchall()
            while wal.stat().st_size < 10 * kept:
                receipt = await till.receive({"a": 1})
                server._engine.machine.flush()
        await eventually(lambda: wal.stat().st_size <= kept)
        found = verify(store.parent)
        assert (found.problems, found.seq) == ((), receipt.seq)


def test_verify_requires_a_store(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="not a server's data directory"):
        verify(tmp_path)


@pytest.mark.slow
def test_verify_needs_no_more_memory_for_a_longer_history(tmp_path: Path) -> None:
    def peak_after_carts(count: int) -> int:
        path = tmp_path / f"{count}.sqlite3"
        with InventoryStore(path) as store:
            store.put_item("A")
            store.receive({"A": count})
            for _ in range(count // 100):
                carts = store.execute([calls.reserve({"A": 1})] * 100).reservations
                store.execute([calls.fulfill(cart) for cart in carts])
        tracemalloc.start()
        try:
            assert verify(path).problems == ()
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak_after_carts(4_000) - peak_after_carts(1_000) < 3_000 * 50


@pytest.mark.slow
def test_running_out_of_memory_is_not_reported_as_damage(
    path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(verification, "problems", Mock(side_effect=MemoryError))
    assert main(["verify", str(path)]) == 3
    assert "out of memory" in capsys.readouterr().err
