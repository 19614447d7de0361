"""A salvaged store is consistent, has the right stock or reports it, and sells no order twice."""

import json
import shutil
import sqlite3
from collections import Counter
from contextlib import closing
from datetime import UTC, datetime
from random import Random

import pytest
from support.configs import NEVER_FLUSHES
from support.file_cluster import FileCluster, running
from support.inventory.tampering import tamper
from support.polling import eventually

from benchmarks.failures.damaged_files import damage
from benchmarks.failures.damaged_store import Shop, append, run
from distinv import InventoryStore, calls, errors
from distinv.cli.main import main
from distinv.inventory.apply.machine import StateMachine
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.ledger_archive import archive_store
from distinv.runtime.maintenance.recovery import recover
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.salvage import salvage
from distinv.runtime.maintenance.verification import verify
from distinv.testing.conformance.storage_fixtures import copy_live
from distinv.wire.batch import ClusterSettings, OpenCommand

pytestmark = pytest.mark.slow

NOW_US = 1_700_000_500_000_000
LOSE_BLOCK = "UPDATE ledger_blocks SET body = zeroblob(9) WHERE seq = 128"
"""This loses the seqs 65 to 128, which include all of SKU-0015."""


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


@pytest.fixture(scope="module")
def shop():
    return Shop(40)


@pytest.fixture
def path(shop, tmp_path):
    (tmp_path / "store").write_bytes(shop.data)
    return tmp_path / "store"


@pytest.fixture
def new(tmp_path):
    return tmp_path / "new"


def opened(path, now_us=NOW_US):
    return InventoryStore(path, clock=lambda: now_us)


def contents(path):
    with opened(path, 0) as store:
        levels = {(each.sku, each.location): each for each in store.list_levels(limit=1_000)}
        return levels, list(store.ledger(limit=1_000))


def outcome_of(shop, right, data, folder):
    """Salvage a store, check the result against the `right` contents, and classify it."""
    path, new = folder / "damaged", folder / "salvaged"
    path.write_bytes(data)
    new.unlink(missing_ok=True)
    try:
        found = salvage(path, new)
    except errors.StoreDamaged as error:
        return str(error).partition(": ")[2]
    assert path.read_bytes() == data
    assert verify(new).problems == ()
    levels, ledger = contents(new)
    for key, level in right[0].items():
        if key not in levels:
            assert "levels" in found.incomplete
        elif key in [each[:2] for each in found.recount]:
            assert levels[key].available == 0
        else:
            assert levels[key] == level
    lost = {seq: gap for gap in found.lost for seq in range(gap.first_seq, gap.last_seq + 1)}
    assert ledger == [each for each in right[1] if each.seq not in lost]
    with closing(StateMachine(str(new))) as machine:
        append(machine, OpenCommand(1, "till"))
        for sku in shop.skus:
            orders = enumerate(shop.orders(sku), shop.sales[sku] - 3)
            run(machine, [call for seq, call in orders if seq not in lost or lost[seq].keys_kept])
    assert contents(new)[1] == ledger
    return "recount" if found.recount else "history lost" if found.lost else "whole"


def test_random_damage(shop, path, tmp_path):
    random, right, outcomes = Random(1), contents(path), Counter()
    for faults in [1, 4, 12] * 8:
        data = shop.data
        for _ in range(faults):
            data = damage(data, random)
        outcomes[outcome_of(shop, right, data, tmp_path)] += 1
    assert outcomes["whole"] > 8
    assert outcomes["history lost"] > 1


def test_replay_rebuilds_all_state_and_indexes(shop, path, new):
    tables = ["barcodes", "counts", "index_steps", "items", "key_index", "last_counts"]
    tables += ["ledger_references", "levels", "locations", "low_items", "partial_reversals"]
    tables += ["reference_index", "reservations", "reversals", "thresholds"]
    tamper(path, *[f"DELETE FROM {table}" for table in tables])
    found = salvage(path, new)
    assert (list(found.rebuilt), found.incomplete, found.lost) == (tables, (), ())
    assert shop.outcome(new.read_bytes()) == "harmless"


def test_one_bit_of_the_state_row_is_corrected(shop, path, new):
    path.write_bytes(shop.data.replace(b"\xa6levels\x93", b"\xa6mevels\x93"))
    assert verify(path).problems
    salvage(path, new)
    assert shop.outcome(new.read_bytes()) == "harmless"
    tamper(path, "DELETE FROM state")
    with pytest.raises(errors.StoreDamaged, match="state row"):
        salvage(path, new.with_name("other"))


def test_count_cannot_be_dated_before_a_salvage(path, new):
    tamper(path, LOSE_BLOCK, "DELETE FROM levels WHERE sku = 'SKU-0015'", "DELETE FROM last_counts")
    salvage(path, new)
    with opened(new) as store:
        for unfinished in store.list_counts():  # It has counted the same item.
            store.discard_count(unfinished)
        count, lines = store.open_count(), {"SKU-0015": 7}
        with pytest.raises(errors.Rejected, match="archived or lost"):
            store.record_count(count, lines, occurred_at=datetime(2020, 1, 1, tzinfo=UTC))
        store.record_count(count, lines, occurred_at=datetime.fromtimestamp(NOW_US / 1e6 - 1, UTC))
        assert store.apply_count(count).levels[0].on_hand == 7


def test_calls_that_need_lost_history_are_refused(shop, path, new, tmp_path):
    tamper(path, LOSE_BLOCK)
    found = salvage(path, new)
    assert [(gap.first_seq, gap.last_seq, gap.keys_kept) for gap in found.lost] == [(65, 128, True)]
    with opened(new) as store:
        level = store.level("SKU-0015")
        with pytest.raises(errors.IdempotencyKeyReused, match="succeeded"):
            store.ship({"SKU-0015": 3}, idempotency_key="SKU-0015-order-0")
        with pytest.raises(errors.Rejected, match="lost to damage"):
            store.reverse(shop.sales["SKU-0015"])
        with pytest.raises(errors.InvalidRequest, match="lost to damage"):
            store.list_levels(at=100)
        with pytest.raises(errors.WatchCompacted):
            next(iter(store.watch(after=60)))
        sale = store.ship({"SKU-0015": 1})
        assert next(iter(store.watch(after=found.seq))).seq == sale.seq
        for at in found.seq, datetime.fromtimestamp(NOW_US / 1e6 - 1, UTC):
            assert store.level("SKU-0015", at=at).on_hand == level.on_hand
        assert len(store.list_reservations(reference="SKU-0015")) == 1
        ledger = store.ledger(limit=1_000)
        for sku in shop.skus:
            assert list(store.ledger(sku=sku)) == [each for each in ledger if each.sku == sku]
    with pytest.raises(errors.ConfigError, match="lost to damage"):
        restore(new, tmp_path / "node", cluster_name="shop", until=200)
    assert (
        restore(new, tmp_path / "node", cluster_name="shop", until=sale.seq).dropped.commands == 1
    )


def test_salvaged_store_can_be_archived_and_salvaged_again(path, new, tmp_path):
    tamper(path, LOSE_BLOCK)
    salvage(path, new)
    with opened(new) as store:
        store.release(1)
        store.release(16)
        last = store.apply_count(1).seq
    for before in 30, 150, last + 1:
        archive_store(new, before, tmp_path / f"archive-{before}")
        assert verify(new).problems == ()
        right = contents(new)
        for table in "levels", "opening":
            shutil.copy(new, path)
            tamper(path, f"DELETE FROM {table}")
            salvage(path, tmp_path / f"{table}-{before}")
            assert contents(tmp_path / f"{table}-{before}") == right
    with InventoryStore(new) as store:  # The key has expired by now.
        assert not store.ship({"SKU-0015": 3}, idempotency_key="SKU-0015-order-0").replayed


def test_only_unproved_levels_are_taken_off_sale(path, new, capsys):
    lose_levels = "UPDATE levels SET on_hand = 99 WHERE sku IN ('SKU-0010', 'SKU-0030')"
    right = contents(path)[0]
    tamper(path, LOSE_BLOCK, lose_levels, "DELETE FROM reservations WHERE id = 16")
    assert main(["salvage", str(path), "--to", str(new)]) == 0
    printed = capsys.readouterr().out
    assert "lost: the ledger from seq 65 to 128 (2023-" in printed
    changed = {key: level for key, level in contents(new)[0].items() if level != right[key]}
    assert {sku for sku, _ in changed} == {"SKU-0010", "SKU-0015"}
    for (sku, location), level in changed.items():
        assert level.available == 0
        assert f"recount: {sku!r} at {location!r}" in printed


def test_lost_keys_are_reported(path, new, capsys):
    tamper(path, LOSE_BLOCK, "DELETE FROM index_steps")
    assert main(["salvage", str(path), "--to", str(new), "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["lost"][0]["keys_kept"] is False


@pytest.mark.parametrize(
    ("protocol", "change"),
    [
        *[(protocol, "UPDATE levels SET on_hand = 69") for protocol in (1, 2, 3)],
        (2, "UPDATE keys SET key = 'other' WHERE key = 'order-99'"),
        (3, LOSE_BLOCK),
    ],
)
def test_store_without_row_checksums(protocol, change, tmp_path, new):
    path = tmp_path / "old"
    orders = [calls.ship({"MUG": 1}, idempotency_key=f"order-{each}") for each in range(200)]
    with closing(StateMachine(str(path))) as machine:
        append(machine, ClusterSettings(protocol), OpenCommand(1, "till"))
        run(machine, [calls.put_item("MUG"), calls.receive({"MUG": 205}), *orders])
    tamper(path, change)
    assert bool(salvage(path, new).lost) == (change == LOSE_BLOCK)
    with opened(new) as store:
        with pytest.raises(errors.IdempotencyKeyReused):
            store.ship({"MUG": 2}, idempotency_key="order-99")
        assert store.available("MUG") == 5
    tamper(path, "DELETE FROM ledger WHERE seq = 202", "UPDATE levels SET on_hand = 70")
    with pytest.raises(errors.StoreDamaged, match="cannot be salvaged"):
        salvage(path, tmp_path / "other")


def test_rows_between_two_zeroed_pages_are_found(tmp_path, new):
    path, random = tmp_path / "long", Random(1)
    with closing(StateMachine(str(path))) as machine:
        append(machine, ClusterSettings(4), OpenCommand(1, "till"))
        run(machine, [calls.put_item("MUG")])
        for _ in range(10):
            notes = [random.randbytes(25).hex() for _ in range(64)]
            run(machine, [calls.receive({"MUG": 1}, note=note) for note in notes])
    data = bytearray(path.read_bytes())
    with closing(sqlite3.connect(path)) as database:
        for (body,) in database.execute("SELECT body FROM ledger_blocks WHERE seq IN (192, 448)"):
            at = data.index(body) // 4096 * 4096
            data[at : at + 4096] = bytes(4096)
    path.write_bytes(data)
    lost = salvage(path, new).lost
    assert [(gap.first_seq, gap.last_seq) for gap in lost] == [(129, 192), (385, 448)]


async def sell_and_kill(folder):
    """Return a sole server's directory with a sale that is only in the journal, and the digest."""
    cluster = FileCluster(folder, expect=1, config=NEVER_FLUSHES)
    async with running(cluster.server(0)) as (server,), cluster.client() as till:
        await till.put_item("MUG")
        await till.receive({"MUG": 5})
        digest = (await till.digest()).value
        server._engine.machine.flush()
        await till.receive({"MUG": 1})
        sale = await till.ship({"MUG": 1})
        with pytest.raises(errors.StorageError, match="running server"):
            salvage(folder / "node-0", folder / "new")
        copy = folder / "killed"
        copy_live(folder / "node-0", copy)
        return copy, sale.seq, digest


@pytest.mark.anyio
async def test_complete_journal_rebuilds_everything(tmp_path, new):
    node, seq, digest = await sell_and_kill(tmp_path)
    for file in node.glob("store*"):
        file.write_bytes(bytes(4096))
    assert salvage(node, new).seq == seq
    assert restore(new, tmp_path / "restored").digest == digest


@pytest.mark.anyio
async def test_server_keeps_its_journal_and_passes_the_store_on(path, new, tmp_path):
    name = restore(path, tmp_path / "node-0", cluster_name="shop").path.name
    node, seq, digest = await sell_and_kill(tmp_path)
    tamper(node / name, LOSE_BLOCK)
    assert salvage(node, new).seq == seq + 1
    restore(new, tmp_path / "next" / "node-0")
    cluster = FileCluster(tmp_path / "next", expect=2)
    async with running(cluster.server(0), cluster.server(1)) as servers:
        await eventually(lambda: servers[1]._engine.machine.seq > seq)
    assert back_up(tmp_path / "next" / "node-1", tmp_path / "backup").digest == digest
    tamper(node / name, "DELETE FROM sessions")
    with pytest.raises(errors.StorageError, match="depend on lost data"):
        salvage(node, tmp_path / "other")
    assert "journal" in salvage(node / name, tmp_path / "other").warning


def test_outvoted_store_is_refused(path, new, tmp_path):
    store = restore(path, tmp_path / "node", cluster_name="shop").path
    store.with_name("outvoted").touch()
    for function, *paths in (restore, store, new), (recover, store.parent), (salvage, store, new):
        with pytest.raises(errors.StoreDamaged, match="contradicted"):
            function(*paths)


def test_lost_expiry_does_not_bring_back_its_reservation(path, new):
    right = contents(path)[0]
    tamper(path, "DELETE FROM expiries", "DELETE FROM reservations")
    assert salvage(path, new).recount == ()
    assert contents(new)[0] == right
