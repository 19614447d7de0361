"""A rewound store has the rows that it had at that point, and remembers the numbers it gave out."""

import shutil
from contextlib import closing

import pytest
from attrs import evolve
from msgspec.structs import replace
from support.inventory.archiving import archive_call
from support.runtime.stopped_server_kit import Log, opened, rows_of, time_of

from distinv import ConfigError, calls
from distinv.inventory.database.contents import EMPTY_STATE, write_state
from distinv.inventory.database.schema import open_second
from distinv.inventory.ledger.ledger_blocks import LedgerReader
from distinv.inventory.state.horizon import Horizon, Salvage
from distinv.inventory.state.numbering import SkippedRange
from distinv.model import datetime_of
from distinv.runtime.maintenance import derived_rows
from distinv.runtime.maintenance.rewind import Dropped, check_until, rewind
from distinv.runtime.maintenance.stores import first_problem, read_with, state_of

TABLES = (
    *("items", "locations", "levels", "reservations", "counts", "thresholds", "low_items"),
    *("reversals", "partial_reversals", "expiries", "last_counts", "ledger_references", "keys"),
)


def contents(store):
    ledger = read_with(store, lambda database: list(LedgerReader(database).rows()))
    return ledger, rows_of(store, *TABLES)


@pytest.fixture(scope="module")
def log():
    """A log in which a command's entry is two after its seq."""
    return Log(
        calls.put_item("MUG", barcodes=["old"]),
        calls.receive({"MUG": 10}, idempotency_key="kept", reference="PO-1"),
        calls.reserve({"MUG": 1}, ttl=1),
        calls.ship({"MUG": 2}),
        calls.reverse(4, {"MUG": 1}),
        calls.execute([calls.open_count(), calls.reserve({"MUG": 1}, ttl=4)]),
        calls.put_item("MUG", barcodes=["new"]),
        calls.execute([calls.put_item("CUP"), calls.put_location("back")]),
        calls.execute([calls.open_count(), calls.reserve({"MUG": 1}), calls.reserve({"MUG": 1})]),
        calls.execute([calls.record_count(1, {"MUG": 12}), calls.apply_count(1)]),
        calls.set_reorder_point("MUG", reorder_point=99, idempotency_key="dropped"),
        calls.reverse(4, {"MUG": 1}),
        calls.reverse(2),
        ledger_block_rows=4,
        index_step_rows=1,
        keys_max=100,
    )


@pytest.fixture(scope="module")
def backup(log, tmp_path_factory):
    return log.store(tmp_path_factory.mktemp("rewind") / "backup")


@pytest.mark.slow
@pytest.mark.parametrize("seq", [2, 6, 10])
def test_rewound_store_has_the_rows_that_it_had_after_its_last_command(log, backup, tmp_path, seq):
    store = shutil.copy(backup, tmp_path / "copy")
    assert rewind(store, seq + 1) == Dropped(13 - seq, 13, time_of(15))
    assert contents(store) == contents(log.store(tmp_path / "earlier", seq + 2))
    assert read_with(store, first_problem) is None
    assert state_of(store).skipped_ranges == (SkippedRange(seq, 13, 4, 2),)
    assert rows_of(store, "sessions") == {"sessions": []}


@pytest.mark.slow
@pytest.mark.parametrize(("later_us", "expiries"), [(0, 0), (1, 1)])
def test_expiry_is_kept_only_if_it_precedes_the_time(tmp_path, later_us, expiries):
    log = Log(calls.put_item("MUG"), calls.receive({"MUG": 1}), calls.reserve({"MUG": 1}, ttl=1))
    log.append()
    log.append()
    store = log.store(tmp_path / "copy")
    rewind(store, datetime_of(time_of(6) + later_us))
    assert len(rows_of(store, "expiries")["expiries"]) == expiries
    assert state_of(store).time_us == time_of(5 + expiries)


@pytest.mark.slow
@pytest.mark.parametrize("until", [3, 4])
def test_archived_keys_stay_expired_after_a_rewind(tmp_path, until):
    receipts = [calls.receive({"MUG": 1}, idempotency_key=key) for key in "abc"]
    log = Log(calls.put_item("MUG"), *receipts, keys_kept_us=3_000_000, index_step_rows=1)
    log.send(archive_call(log.machine, 2, step_lines=100))
    for _ in range(3):
        log.append()
    store = log.store(tmp_path / "copy")
    assert state_of(store).horizon.removed == (2, 0)
    rewind(store, until)
    state = state_of(store)
    assert (state.seq, state.time_us) == (until - 1, time_of(until + 1))
    assert (state.keys_expired_us, read_with(store, first_problem)) == (time_of(4), None)


@pytest.mark.parametrize(
    ("start", "message"),
    [
        ({"horizon": Horizon(4, time_of(4)), "salvage": Salvage(2, time_of(2))}, "archived"),
        ({"horizon": Horizon(4, time_of(4)), "salvage": Salvage(4, time_of(4))}, "archived"),
        ({"horizon": Horizon(2, time_of(2)), "salvage": Salvage(4, time_of(4))}, "lost to damage"),
    ],
)
def test_point_must_lie_after_the_start_of_the_history_and_not_after_its_end(start, message):
    state = replace(EMPTY_STATE, seq=9, time_us=time_of(9), **start)
    for until in 5, 9, datetime_of(time_of(4) + 1), datetime_of(time_of(9)):
        check_until(state, until)
    for until in 4, datetime_of(time_of(4)):
        with pytest.raises(ConfigError, match=message):
            check_until(state, until)
    for until in 10, datetime_of(time_of(9) + 1):
        with pytest.raises(ConfigError, match="the backup ends at seq 9"):
            check_until(state, until)


@pytest.mark.slow
def test_barcodes_are_those_of_the_rewound_catalog(backup, tmp_path):
    rewind(shutil.copy(backup, tmp_path / "copy"), 7)
    with opened(tmp_path / "copy") as store:
        assert [len(store.find_items(code)) for code in ("old", "new")] == [1, 0]


@pytest.mark.slow
def test_rebuilt_index_is_stored_with_the_unexpired_keys(backup, tmp_path, monkeypatch):
    monkeypatch.setattr(derived_rows, "LIMITS", evolve(derived_rows.LIMITS, index_step_rows=2))
    store = shutil.copy(backup, tmp_path / "copy")
    rewind(store, 6)
    assert [seq for _, seq, *_ in rows_of(store, "index_steps")["index_steps"]] == [2, 4]
    assert read_with(store, first_problem) is None


@pytest.mark.slow
def test_forgotten_keys_are_not_restored(tmp_path):
    items = [calls.put_item("MUG", idempotency_key=key) for key in "abcde"]
    store = Log(*items, protocol=2, keys_kept_us=3_000_000).store(tmp_path / "copy")
    rewind(store, 5)
    assert [key for key, *_ in rows_of(store, "keys")["keys"]] == ["c", "d"]


def test_new_keys_do_not_expire_at_the_time_to_which_the_store_returns(backup, tmp_path):
    store = shutil.copy(backup, tmp_path / "copy")
    with closing(open_second(str(store))) as database:
        write_state(database, replace(database.state, keys_expired_us=time_of(4)))
    rewind(store, 3)
    assert state_of(store).keys_expired_us < state_of(store).time_us == time_of(4)


def test_second_rewind_to_the_same_point_skips_its_numbers_once(backup, tmp_path):
    store = shutil.copy(backup, tmp_path / "copy")
    rewind(store, 7)
    skipped_ranges = state_of(store).skipped_ranges
    rewind(store, 7)
    assert state_of(store).skipped_ranges == skipped_ranges
