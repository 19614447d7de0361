"""A damaged store refuses the calls that need the damaged rows, and answers all others."""

import sqlite3
from contextlib import closing
from random import Random

import pytest
from support.inventory.tampering import tamper

from benchmarks.failures.damaged_files import damage
from benchmarks.failures.damaged_store import LIMITS, Shop, append, run
from distinv import InventoryStore, StoreDamaged, calls
from distinv.api import query_builders as queries
from distinv.api.calls import Call
from distinv.api.values import receipt_of
from distinv.config import Limits
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import fingerprint
from distinv.runtime.maintenance.salvage import salvage
from distinv.wire.batch import ClusterSettings, OpenCommand, SessionCommand


@pytest.mark.slow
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


@pytest.fixture(scope="module")
def shop():
    return Shop(70)


@pytest.fixture
def path(shop, tmp_path):
    (tmp_path / "store").write_bytes(shop.data)
    return tmp_path / "store"


def scrub(machine):
    while not machine.scrub():
        pass


USED_TABLES = [
    *("items", "locations", "levels", "thresholds", "low_items", "barcodes", "last_counts"),
    *("sessions", "state", "reservations", "counts", "reversals", "partial_reversals", "expiries"),
    *(
        "ledger",
        "ledger_blocks",
        "ledger_references",
        "key_index",
        "reference_index",
        "index_steps",
    ),
]


@pytest.mark.slow
@pytest.mark.parametrize("table", USED_TABLES)
@pytest.mark.parametrize("change", ["DELETE FROM {}", "UPDATE {} SET checksum = checksum + 1"])
def test_missing_or_changed_row_is_noticed_in_every_table(shop, path, table, change):
    tamper(path, f"{change.format(table)} WHERE checksum = (SELECT min(checksum) FROM {table})")
    assert shop.outcome(path.read_bytes()) in ("refused", "found by the scrub")


@pytest.mark.slow
def test_random_damage_gives_no_wrong_answer(shop):
    outcomes = {shop.outcome(damage(shop.data, Random(seed))) for seed in range(20)}
    assert "refused" in outcomes
    assert "wrong" not in outcomes


@pytest.mark.slow
def test_damaged_level_is_not_sold_and_its_neighbors_are(path):
    tamper(path, "UPDATE levels SET on_hand = 999 WHERE sku = 'SKU-0001'")
    with InventoryStore(path, clock=lambda: 0) as store:
        for call in (lambda: store.available("SKU-0001"), lambda: store.ship({"SKU-0001": 500})):
            with pytest.raises(StoreDamaged):
                call()
        assert store.ship({"SKU-0000": 1, "SKU-0002": 1}).levels[0].on_hand == 35


@pytest.mark.slow
def test_retried_order_is_refused_if_the_key_index_is_damaged(shop, path):
    tamper(path, "DELETE FROM key_index", "DELETE FROM index_steps")
    with InventoryStore(path, clock=lambda: 0) as store:
        with pytest.raises(StoreDamaged):
            store.ship({"SKU-0000": 3}, reference="SKU-0000", idempotency_key="SKU-0000-order-0")
        assert store.ship({"SKU-0000": 1}).levels[0].on_hand == 35


@pytest.mark.slow
def test_keyed_orders_continue_after_damage_to_the_newest_history(tmp_path):
    path = tmp_path / "store"
    with InventoryStore(path) as store:
        store.put_item("MUG")
        store.receive({"MUG": 100})
        store.ship({"MUG": 1}, idempotency_key="first")
    tamper(path, "UPDATE ledger SET actor = 'x' WHERE seq = 3")
    with InventoryStore(path) as store:
        assert store.machine.ledger_end()[0] == 3
        for number in range(70):  # These fill a block, which cannot be packed.
            store.ship({"MUG": 1}, idempotency_key=str(number))
        with pytest.raises(StoreDamaged):
            store.ship({"MUG": 1}, idempotency_key="first")
        assert store.available("MUG") == 29


@pytest.mark.slow
def test_query_on_a_zeroed_page_loses_no_unflushed_command(path):
    with closing(sqlite3.connect(path)) as database:
        [(page,)] = database.execute("SELECT rootpage FROM sqlite_master WHERE name = 'low_items'")
    with path.open("r+b") as file:
        file.seek((page - 1) * 4096)
        file.write(bytes(4096))
    with closing(StateMachine(str(path))) as machine:
        (opened,) = append(machine, OpenCommand(2, "till"))
        append(machine, SessionCommand(opened.session, 1, 1, calls.ship({"SKU-0000": 6}).encode()))
        digest = machine.state_digest()
        with pytest.raises(StoreDamaged):
            machine.query(queries.list_low_stock().encode())
        assert machine.is_usable
    with closing(StateMachine(str(path))) as machine:
        assert machine.state_digest() == digest


@pytest.mark.slow
@pytest.mark.parametrize("is_open", [False, True])
def test_outdated_row_from_a_lost_write_makes_the_store_unusable(path, is_open):
    tamper(path, "CREATE TABLE old AS SELECT * FROM levels")
    with closing(StateMachine(str(path))) as machine:
        run(machine, [calls.ship({"SKU-0000": 6})])
        tamper(path, "REPLACE INTO levels SELECT * FROM old WHERE sku = 'SKU-0000'")
        if is_open:
            with pytest.raises(StoreDamaged, match="outdated"):
                scrub(machine)
            assert not machine.is_usable
    with pytest.raises(StoreDamaged, match="outdated"):
        StateMachine(str(path))


@pytest.mark.slow
def test_scrub_accepts_a_store_that_changes_between_its_steps(shop, path, monkeypatch):
    monkeypatch.setattr("distinv.inventory.database.scrub._SCRUB_BYTES", 3_000)
    random = Random(1)
    with closing(StateMachine(str(path), LIMITS)) as machine:
        while not machine.scrub():
            sku, key = random.choice(shop.skus), str(random.random())
            run(machine, [calls.reserve({sku: 1}, ttl=3, idempotency_key=key), calls.put_item(key)])
        assert (machine.damage, machine.problems()) == ("", [])


def test_store_of_schema_5_is_checked_by_its_digest(tmp_path):
    path = tmp_path / "store"
    with closing(StateMachine(str(path))) as machine:
        append(machine, ClusterSettings(3), OpenCommand(1, "till"))
        run(machine, [calls.put_item("MUG"), calls.receive({"MUG": 5})])
    tamper(path, "UPDATE levels SET on_hand = 69")
    with pytest.raises(StoreDamaged, match="digest"):
        InventoryStore(path)


@pytest.mark.slow
def test_conversion_to_schema_6_survives_sales_and_restarts(tmp_path, monkeypatch):
    monkeypatch.setattr("distinv.inventory.database.scrub._CONVERT_BYTES", 4_000)
    monkeypatch.setattr("benchmarks.failures.damaged_store.NEWEST_PROTOCOL", 3)
    shop, path, random, starts = Shop(20), tmp_path / "store", Random(1), 0
    path.write_bytes(shop.data)
    while True:
        with closing(StateMachine(str(path), LIMITS)) as machine:
            append(machine, ClusterSettings(4))
            sku = random.choice(shop.skus)
            seq, starts = machine.seq, starts + 1
            run(machine, [*shop.orders(sku), calls.reserve({sku: 1}), calls.put_item(f"{sku}b")])
            assert (machine.seq, machine.problems()) == (seq + 2, [])
            if not machine._database.is_converting:
                break
    assert starts > 3
    tamper(path, "DELETE FROM expiries")
    with closing(StateMachine(str(path))) as machine, pytest.raises(StoreDamaged):
        scrub(machine)


def test_conversion_adds_flushes_only_while_the_store_is_idle(monkeypatch):
    monkeypatch.setattr("distinv.inventory.database.scrub._CONVERT_BYTES", 1)
    with closing(StateMachine()) as machine:
        append(machine, ClusterSettings(3), OpenCommand(1, "till"))
        run(machine, [calls.put_item("MUG"), calls.receive({"MUG": 5})])
        append(machine, ClusterSettings(4))
        for is_idle in (False, True):
            changes = machine._database.total_changes
            machine.scrub()
            assert (machine._database.total_changes > changes) == is_idle
            machine.flush()


def test_state_digest_covers_the_history():
    digests = set()
    for note in ("one", "two"):
        with closing(StateMachine()) as machine:
            append(machine, ClusterSettings(4), OpenCommand(1, "till"))
            run(machine, [calls.put_item("MUG"), calls.receive({"MUG": 5}, note=note)])
            digests.add(machine.state_digest())
    assert len(digests) == 2


def sell_without_flush(machine, **options):
    (opened,) = append(machine, OpenCommand(2, "till"))
    sale = calls.ship({"SKU-0000": 6}, **options).encode()
    append(machine, SessionCommand(opened.session, 1, 1, sale))


def stock_in(path):
    with InventoryStore(path, clock=lambda: 0) as store:
        return store.level("SKU-0000").on_hand


@pytest.mark.slow
def test_unflushed_keyed_sale_survives_a_query_of_damaged_history(path):
    with closing(StateMachine(str(path))) as machine:
        run(machine, [calls.receive({"SKU-0001": 1})])
        tamper(path, f"UPDATE ledger SET actor = 'x' WHERE seq = {machine.seq}")
        sell_without_flush(machine, idempotency_key="new")
        with pytest.raises(StoreDamaged):
            machine.query(queries.ledger(sku="SKU-0001").encode())
        assert machine.is_usable
    assert stock_in(path) == 30


@pytest.mark.slow
def test_unflushed_sale_survives_a_scrub_of_its_damaged_level(path):
    with closing(StateMachine(str(path))) as machine:
        sell_without_flush(machine)
        tamper(path, "UPDATE levels SET on_hand = 999 WHERE sku = 'SKU-0000' AND on_hand = 36")
        with pytest.raises(StoreDamaged):
            scrub(machine)
        assert machine.damage
        assert machine.is_usable
    assert stock_in(path) == 30


def test_damage_in_archived_history_postpones_its_removal(tmp_path):
    path, month_us = tmp_path / "store", 30 * 86_400 * 10**6
    with InventoryStore(path, clock=lambda: month_us) as store:
        store.put_item("MUG")
        record = store.machine.last_record(store.receive({"MUG": 5}).seq)
    archive = Archive(seq=record.seq, fingerprint=fingerprint(record), after_seq=0, step_lines=9)
    with InventoryStore(path, clock=lambda: 2 * month_us) as store:
        store.execute([Call((archive,), None, receipt_of)])
    tamper(path, "UPDATE ledger SET actor = 'x' WHERE seq = 1")
    with InventoryStore(path, clock=lambda: 3 * month_us) as store:
        assert store.ship({"MUG": 1}).levels[0].on_hand == 4
        assert store.machine.damage_rejections == 1


@pytest.mark.parametrize("shipped", [2, 3])
def test_outdated_reservation_is_not_shipped_again(tmp_path, shipped):
    path = tmp_path / "store"
    with InventoryStore(path) as store:
        store.put_item("MUG")
        store.receive({"MUG": 9})
        cart = store.reserve({"MUG": 3})
    before = path.read_bytes()
    with InventoryStore(path) as store:
        store.fulfill(cart, {"MUG": shipped})
        select = "SELECT rootpage FROM sqlite_master WHERE name = 'reservations'"
        [(page,)] = store.machine._database.execute(select)
    with path.open("r+b") as file:
        file.write(before[file.seek((page - 1) * 4096) :][:4096])
    with pytest.raises(StoreDamaged), InventoryStore(path) as store:
        store.fulfill(cart)


@pytest.mark.slow
def test_store_is_not_upgraded_with_a_key_missing_from_its_index(tmp_path):
    path, order = tmp_path / "store", calls.ship({"MUG": 1}, idempotency_key="order")
    with closing(StateMachine(str(path))) as machine:
        append(machine, ClusterSettings(3), OpenCommand(1, "till"))
        run(machine, [calls.put_item("MUG"), calls.receive({"MUG": 5}), order])
    tamper(path, "UPDATE index_steps SET keys = x''")
    with InventoryStore(path, clock=lambda: 0) as store, pytest.raises(StoreDamaged):
        store.ship({"MUG": 1}, idempotency_key="order")
    salvage(path, tmp_path / "new")
    with InventoryStore(tmp_path / "new", clock=lambda: 0) as store:
        assert store.ship({"MUG": 1}, idempotency_key="order").replayed


def test_new_store_has_checksums_before_its_first_commit():
    with closing(StateMachine()) as machine:
        append(machine, ClusterSettings(4))
        assert machine.has_checksums


@pytest.mark.slow
def test_scrub_warms_up_the_key_filter_and_keeps_every_key(tmp_path):
    limits, keys = Limits(index_step_rows=1), [f"order-{number}" for number in range(300)]
    with InventoryStore(tmp_path / "store", limits=limits) as store:
        for key in keys:
            store.put_item("MUG", idempotency_key=key)
    with closing(StateMachine(str(tmp_path / "store"), limits)) as machine:
        for _ in range(8):
            machine.scrub()
        index = machine._tables.ledger.index.keys
        assert int.from_bytes(index._filter).bit_count() == len(keys)
        index.screen([*keys, "new"])
        assert list(index.new) == ["new"]
