"""Tests of the storage of schema 5: ledger blocks, hash indexes, and keys without a limit."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import pytest
from attrs import evolve
from support.inventory.inventory_kit import DAY_US, Log, outcome
from support.sweeps import sweep

from distinv import Limits, calls
from distinv.api import query_builders
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.contents import EMPTY_STATE, read_state
from distinv.inventory.database.schema import add_indexes, open_database
from distinv.inventory.ledger import ledger_blocks, ledger_index
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.queries import HistoryQuery, encode_query
from distinv.inventory.state import keys
from distinv.wire.batch import ClusterSettings, SessionCommand
from distinv.wire.shared_limits import encode_limits

SMALL = Limits(ledger_block_rows=3, index_step_rows=1, session_kept_us=1_000 * DAY_US)
"""Limits that make a few hundred commands fill many blocks and write every shard."""
BUFFERED = evolve(SMALL, ledger_block_rows=10**6, index_step_rows=10**6)
"""The same shared limits, but neither a block nor a shard is ever written."""


class KeyedSalesLog(Log):
    """A log with one session and two items in stock."""

    def __init__(self, path: Path | str, limits: Limits = SMALL, protocol: int = 3) -> None:
        super().__init__(StateMachine(str(path), limits))
        self.limits = limits
        self.set_voters()
        self.configure(protocol)
        self.session, self.number = self.open(), 0
        self.run(calls.execute([calls.put_item("A"), calls.put_item("B")]))
        self.run(calls.receive({"A": 10**6, "B": 10**6}))

    def configure(self, protocol: int = 3, **changes: int) -> None:
        self.limits = evolve(self.limits, **changes)
        self.append(ClusterSettings(protocol, encode_limits(self.limits, protocol)))

    def run(self, call: calls.Call[Any]) -> Any:
        self.number += 1
        return outcome(self.send(self.session, self.number, call, self.number - 1))

    def sell(self, key: str, reference: str | None = None, sku: str = "A") -> Any:
        return self.run(calls.ship({sku: 1}, idempotency_key=key, reference=reference))

    def crash(self) -> None:
        """Lose everything since the last flush, and apply it again."""
        self.machine.abandon()
        self.machine = StateMachine(self.machine.path, self.limits)
        self.replay(self.machine)

    def count(self, table: str) -> int:
        self.machine.flush()
        return self.machine._database.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[KeyedSalesLog]:
    shop = KeyedSalesLog(tmp_path / "store")
    yield shop
    shop.machine.close()


def seqs(machine: StateMachine, **options: Any) -> list[int]:
    """Return the seqs of all pages of a ledger query."""
    found, after = [], None
    while True:
        query = query_builders.ledger(after=after, limit=7, **options)
        page = query.value(machine.query(query.encode()))
        found += [entry.seq for entry in page.items]
        if (after := page.next) is None:
            return found


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(6), default=2))
def test_results_do_not_depend_on_blocks_steps_collisions_or_crashes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """A history that starts under protocol 2 is checked against plain dictionaries."""
    random = Random(seed)
    monkeypatch.setattr(ledger_index, "_RUN_ENTRIES", 3)
    monkeypatch.setattr(ledger_index, "TIER_BITS", 1)
    monkeypatch.setattr(ledger_blocks, "_CONVERT_ROWS", 5)
    if seed % 2:  # Only 16 distinct hashes remain.
        real = ledger_index._hash
        monkeypatch.setattr(
            ledger_index,
            "_hash",
            lambda text, size: bytes([real(text, size)[0] & 0xF0]).ljust(size, b"\0"),
        )
    shop = KeyedSalesLog(tmp_path / "store", protocol=2)
    live: dict[str, tuple[int, int]] = {}
    by_reference: dict[str, list[int]] = {f"r{n}": [] for n in range(5)}
    for step in range(700):
        if step == 60:
            shop.configure(3)
        shop.now_us += random.choice((0, 0, DAY_US // 10))
        number = random.randrange(300)
        key, reference = f"key-{number}", f"r{number % 5}"
        result = shop.sell(key, reference, "AB"[number % 2])
        if key in live and live[key][1] + 7 * DAY_US > shop.now_us:
            assert (result.replayed, result.seq) == (True, live[key][0])
        else:
            assert (result.replayed, result.seq) == (False, shop.machine.seq)
            live[key] = result.seq, shop.now_us
            by_reference[reference].append(result.seq)
        if random.random() < 0.1:
            shop.run(calls.ship({"A": 10**7}))  # A rejection leaves a gap in the ledger's seqs.
        if random.random() < 0.8:
            shop.machine.flush()
        if random.random() < 0.02:
            shop.crash()
    with closing(shop.machine) as machine, closing(StateMachine(limits=BUFFERED)) as plain:
        assert shop.count("index_steps") == ledger_index.SHARDS, "every shard was written"
        assert shop.count("ledger") < 3, "the rows from protocol 2 were converted"
        for reference, expected in by_reference.items():
            assert seqs(machine, reference=reference, newest_first=False) == expected
            assert seqs(machine, reference=reference, newest_first=True) == expected[::-1]
        shop.replay(plain)
        for options in ({}, {"sku": "B"}, {"since": 200}):
            for newest_first in (False, True):
                query = options | {"newest_first": newest_first}
                assert seqs(machine, **query) == seqs(plain, **query) != []
        for seq in range(0, machine.seq + 1, 13):
            assert machine.ledger_checksum(seq, 0) == plain.ledger_checksum(seq, 0)
            history = encode_query(HistoryQuery((seq, 0), 50))
            assert machine.query(history) == plain.query(history)
        assert machine.state_digest() == plain.state_digest()
        assert machine.problems() == []


def test_default_key_limit_ends_with_protocol_2(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keys, "KEYS_MAX_BEFORE_PROTOCOL_3", 2)
    shop = KeyedSalesLog(":memory:", protocol=2)
    first, _, third = (shop.sell(key) for key in "abc")
    assert third.code == "too_many_keys"
    shop.configure(3)
    assert all(isinstance(shop.sell(key), Accepted) for key in "cdefg")
    again = shop.sell("a")
    assert (again.replayed, again.seq) == (True, first.seq)


def test_explicit_key_limit_survives_the_upgrade() -> None:
    shop = KeyedSalesLog(":memory:", evolve(SMALL, keys_max=2), protocol=2)
    shop.sell("a")
    shop.configure(3)
    shop.sell("b")
    assert shop.sell("c").code == "too_many_keys"
    assert shop.machine.problems() == []


def test_key_with_another_payload_is_rejected_after_its_row_is_in_a_block(
    shop: KeyedSalesLog,
) -> None:
    for key in "abcdefg":
        shop.sell(key)
    assert shop.count("ledger_blocks") == 3
    assert shop.sell("a", sku="B").code == "idempotency_key_reused"


def test_longer_retention_does_not_revive_an_expired_key(shop: KeyedSalesLog) -> None:
    """Servers delete expired index entries at different times, so a revived key would diverge."""
    shop.sell("expired")
    shop.now_us += 4 * DAY_US
    shop.sell("live")
    shop.now_us += 4 * DAY_US
    shop.configure(keys_kept_us=30 * DAY_US)
    shop.machine.flush()
    shop.crash()
    shop.now_us += 10 * DAY_US
    assert not shop.sell("expired").replayed
    assert shop.sell("live").replayed


def test_key_is_live_in_the_entry_that_raises_the_retention_from_zero(shop: KeyedSalesLog) -> None:
    shop.configure(keys_kept_us=0)
    shop.append(
        ClusterSettings(3, encode_limits(SMALL, 3)),
        SessionCommand(
            shop.session, shop.number + 1, 0, calls.ship({"A": 1}, idempotency_key="a").encode()
        ),
    )
    shop.number += 1
    assert shop.sell("a").replayed


def entries(shop: KeyedSalesLog, kind: str) -> int:
    size = (ledger_index.KeyIndex if kind == "key" else ledger_index.ReferenceIndex).ENTRY_BYTES
    select = f"SELECT total(length(entries)) FROM {kind}_index"
    return shop.machine._database.execute(select).fetchone()[0] // size


@pytest.mark.slow
@pytest.mark.parametrize("restarts", sweep([True, False], default=1))
def test_key_filter_recognizes_new_keys_and_never_hides_a_used_one(
    monkeypatch: pytest.MonkeyPatch, restarts: bool
) -> None:
    monkeypatch.setattr(ledger_index, "TIER_BITS", 1)
    monkeypatch.setattr(ledger_index, "_REFRESHED_BUCKETS", 256)
    with closing(open_database(":memory:", durable=False)) as database:
        add_indexes(database, EMPTY_STATE)
        index, used = ledger_index.LedgerIndex(database, 0), []
        for step in range(1, 1_600):
            for _ in range(4):
                used.append(f"used-{len(used)}")
                index.keys.add(used[-1], len(used))
            index.on_rows_written(4, len(used), 4, -1)
            if restarts and step == 1_100:
                index = ledger_index.LedgerIndex(database, 0)
            if step % 200 == 0:
                index.keys.screen(used)
                assert not index.keys.new
        statements: list[str] = []
        database.set_trace_callback(statements.append)
        index.keys.screen([f"new-{number}" for number in range(500)])
        assert (len(index.keys.new), statements) == (500, [])


@pytest.mark.slow
def test_keys_move_through_the_tiers_until_they_expire(
    shop: KeyedSalesLog, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ledger_index, "TIER_BITS", 1)
    for number in range(4_000):
        shop.now_us += DAY_US // 200
        shop.sell(str(number), reference=str(number))
        shop.machine.flush()
        if number == 3_000:
            shop.crash()
    assert shop.machine._tables.ledger.index.keys.tiers == 4
    assert entries(shop, "key") < 2_500 < 3_800 < entries(shop, "reference")
    oldest = 4_000 - 7 * 200
    for number in range(oldest, 4_000):
        assert shop.sell(str(number), reference=str(number)).replayed
    assert not shop.sell(str(oldest - 1)).replayed
    assert shop.machine.problems() == []


@pytest.mark.slow
@pytest.mark.parametrize("size", [2, 3, 64, 67, 200])
def test_keys_of_one_entry_are_checked_against_the_index_and_each_other(
    shop: KeyedSalesLog, size: int
) -> None:
    for number in range(300):  # This leaves some keys in memory and some in the table.
        shop.sell(f"old-{number}")
        shop.machine.flush()
    keys = [f"old-{number}" if number % 2 else f"new-{number // 4}" for number in range(size)]
    commands = [
        SessionCommand(shop.session, number, 0, calls.ship({"A": 1}, idempotency_key=key).encode())
        for number, key in enumerate(keys, shop.number + 1)
    ]
    replayed = [outcome(each).replayed for each in shop.append(*commands)]
    assert replayed == [number % 4 != 0 for number in range(size)]


def test_crash_during_the_upgrade_leaves_the_earlier_schema(tmp_path: Path) -> None:
    shop = KeyedSalesLog(tmp_path / "store", protocol=2)
    shop.sell("before")
    shop.machine.flush()
    shop.configure(3)
    shop.sell("after")
    shop.machine.abandon()
    with closing(sqlite3.connect(tmp_path / "store")) as file:
        assert file.execute("PRAGMA user_version").fetchone() == (4,)
        assert read_state(file).indexed_after is None
    shop.crash()
    with closing(shop.machine):
        assert shop.sell("before").replayed
        assert shop.sell("after").replayed
        assert shop.machine.problems() == []


def test_snapshot_carries_the_keys_that_are_still_buffered(shop: KeyedSalesLog) -> None:
    for key in "abcdefg":
        shop.sell(key)
    snapshot = shop.machine.snapshot_writer(Path(shop.machine.path + ".snapshot"))()
    with closing(snapshot), closing(shop.machine):
        data = snapshot.read(0, snapshot.size_bytes)
    shop.machine = StateMachine.from_snapshot(data, snapshot.head, SMALL)
    assert all(shop.sell(key).replayed for key in "abcdefg")


def test_reference_of_many_operations_is_indexed_once(shop: KeyedSalesLog) -> None:
    shop.run(calls.execute([calls.ship({"A": 1}, reference="big")] * 50))
    assert len(shop.machine._tables.ledger.index.references.unlogged) == 1
    assert len(seqs(shop.machine, reference="big")) == 50


@pytest.mark.slow
def test_commands_with_many_references_do_not_overfill_the_buffer() -> None:
    shop = KeyedSalesLog(":memory:", evolve(SMALL, index_step_rows=2))
    for command in range(20):
        shop.run(
            calls.execute([calls.ship({"A": 1}, reference=f"{command}-{n}") for n in range(200)])
        )
        shop.machine.flush()
    assert 4_000 - entries(shop, "reference") <= 2 * ledger_index.SHARDS
    assert shop.machine.problems() == []


def test_one_write_converts_a_bounded_number_of_old_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ledger_blocks, "_CONVERT_BYTES", 3_000)
    shop = KeyedSalesLog(":memory:", evolve(SMALL, ledger_block_rows=1), protocol=2)
    for _ in range(30):
        shop.run(calls.ship({"A": 1}, note="x" * 2_000))
    shop.configure(3)
    for key in "abcdefghij":
        shop.sell(key)
    assert 0 < shop.count("ledger_blocks") <= 5


def test_key_index_keeps_all_keys_when_a_full_range_of_buckets_grows(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    # These hashes fill the 64 buckets of shard 0.
    hashes = {str(seq): (seq % 64 << 34 | seq).to_bytes(6) for seq in range(1, 129)}
    monkeypatch.setattr(ledger_index, "_hash", lambda text, size: hashes[text])
    with closing(open_database(":memory:", durable=False)) as database:
        add_indexes(database, EMPTY_STATE)
        keys = ledger_index.KeyIndex(database)
        for seq, key in enumerate(hashes, 1):
            keys.add(key, seq)
            if seq % 64 == 0:
                changes = database.total_changes
                keys.write_shard(0)
                assert database.total_changes == changes + 64
        assert all(list(keys.newest_first(key)) == [int(key)] for key in hashes)


@pytest.mark.slow
def test_checking_the_references_reads_each_run_once(shop: KeyedSalesLog) -> None:
    database = shop.machine._database
    index, stored = ledger_index.ReferenceIndex(database), range(10, 5_000, 2)
    shop.machine._tables.begin()
    for seq in stored:
        index.add("order", seq)
    index.write_shard(ledger_index._hash("order", index.HASH_BYTES)[0])
    statements: list[str] = []
    database.set_trace_callback(statements.append)
    assert [seq for seq in range(4_999) if index.has("order", seq)] == list(stored)
    assert 3 <= len(statements) < 10
    assert index.has("order", stored[0])
    assert not index.has("order", 5_000)
