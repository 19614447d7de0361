"""Reads from the state machine: queries, hints, digests and checks for damage."""

import pytest
from support.inventory.inventory_kit import VOTERS, Log
from support.inventory.till_log import TillLog

from distinv import StoreDamaged, calls
from distinv.api import query_builders as queries
from distinv.config import SECOND
from distinv.errors import StorageError, TooManyLines
from distinv.inventory.protocol.commands import decode_command
from distinv.wire.batch import ClusterSettings, KeyDrop, LimitChange, PluginSwitch, Revocation
from distinv.wire.shared_limits import named_limits

HINT = b"Other locations have stock"
OPERATOR_CHANGES = [
    Revocation("till", True, "admin"),
    KeyDrop(b"abcd"),
    PluginSwitch(election="bully"),
    LimitChange(named_limits({"counts_max": 1_000})),
]


# --- client data and the state digest ---------------------------------------------------------


@pytest.mark.parametrize("change", OPERATOR_CHANGES, ids=lambda change: type(change).__name__)
def test_change_by_an_operator_is_client_data_and_part_of_the_state_digest(change):
    plain, changed = Log(), Log()
    plain.append()
    changed.append(change)
    assert (plain.machine.has_client_data, changed.machine.has_client_data) == (False, True)
    assert plain.machine.state_digest() != changed.machine.state_digest()


def test_state_digest_tells_the_selected_plugins_apart():
    logs = {name: Log() for name in ("bully", "ring")}
    for name, log in logs.items():
        log.append(PluginSwitch(election=name))
    assert len({log.machine.state_digest() for log in logs.values()}) == 2


def test_restored_store_has_client_data_even_if_it_is_empty():
    machine = Log().machine
    machine.skip_numbers(0)
    assert machine.has_client_data


def test_sessions_and_rejections_stop_counting_as_client_data_with_protocol_4():
    log = TillLog(protocol=3)
    assert log.machine.has_client_data
    log.rejection(calls.ship({"A": 1}))
    log.append(ClusterSettings(4))
    assert not log.machine.has_client_data
    log.stock(A=0)
    assert log.machine.has_client_data
    log.machine.flush()
    assert log.machine.has_client_data


def test_unreadable_ledger_counts_as_client_data(tmp_path):
    with TillLog(tmp_path / "store") as log:
        log.stock(A=5)
        log.reopen("UPDATE ledger SET actor = 'x'")
        assert log.machine.has_client_data


def test_flush_is_due_after_the_state_digest_has_written_the_changes():
    log = TillLog(protocol=1)
    assert not log.machine.flush_due
    log.machine.state_digest()
    assert log.machine.flush_due


def test_digest_reader_leaves_an_outdated_digest_to_the_worker(tmp_path):
    with TillLog(tmp_path / "store", protocol=1) as log:
        log.machine.digest()
        log.stock(A=5)
        read = log.machine.digest_reader()
        log.stock(B=5)
        log.machine.flush()
        assert read().seq == 2


# --- queries ----------------------------------------------------------------------------------


def test_limit_use_omits_the_keys_once_they_have_no_limit():
    log, others = TillLog(protocol=2), ["reservations_max", "counts_max", "locations_max"]
    assert [use.name for use in log.machine.limit_use()] == ["keys_max", *others]
    log.configure(3)
    assert [use.name for use in log.machine.limit_use()] == others


@pytest.mark.slow
def test_query_result_must_leave_1000_bytes_of_a_message_free():
    query = queries.list_locations()
    size = len(TillLog(protocol=1).machine.query(query.encode()))
    assert TillLog(protocol=1, message_bytes=size + 1_000).read(query)[0].name == "main"
    with pytest.raises(TooManyLines, match="too large for one message"):
        TillLog(protocol=1, message_bytes=size + 999).read(query)


def test_key_is_resolved_until_it_expires_in_log_time():
    log = TillLog(protocol=3, keys_kept_us=SECOND)
    log.run(calls.put_item("A", idempotency_key="key"))
    log.wait(SECOND - 1)
    assert log.read(queries.resolve("key")).conclude().seq == 1
    log.wait(1)
    assert log.read(queries.resolve("key")).conclude() is None


def test_history_names_the_cluster_that_it_belongs_to():
    log = TillLog(protocol=1)
    assert log.read(queries.history(None, 1)).cluster == 0
    log.set_voters()
    assert log.read(queries.history(None, 1)).cluster == VOTERS.cluster_id


def test_reads_from_the_file_leave_no_transaction_open(tmp_path):
    with TillLog(tmp_path / "store") as log:
        log.stock(A=5, B=5)
        log.reopen()
        sale = decode_command(calls.ship({"B": 1}).encode())
        for read in (
            lambda: log.read(queries.level("A")),
            lambda: log.machine.check_rows_for(sale),
        ):
            log.append()
            log.machine.flush()
            read()
            assert log.can_reset_wal()


# --- the hint at stock elsewhere --------------------------------------------------------------


def stock_at_two_locations(log):
    log.stock(A=5, B=5)
    log.run(calls.execute([calls.put_location("back"), calls.receive({"A": 5}, location="back")]))


def shortage(log):
    (applied,) = log.append(log.numbered(calls.ship({"A": 9})))
    return applied.result


def test_eight_shortages_are_explained_after_each_command():
    log = TillLog(protocol=2)
    stock_at_two_locations(log)
    for _ in range(2):
        result = shortage(log)
        assert [HINT in log.machine.explained(result) for _ in range(9)] == [True] * 8 + [False]


def test_hint_that_meets_damage_is_omitted_and_loses_no_unflushed_sale(tmp_path):
    with TillLog(tmp_path / "store") as log:
        stock_at_two_locations(log)
        log.reopen()
        log.run(calls.ship({"A": 1}))
        result = shortage(log)
        log.tamper("UPDATE levels SET on_hand = 999 WHERE sku = 'A'")
        assert log.machine.explained(result) == result
        assert log.machine.damage
        assert log.read(queries.level("A")).on_hand == 4


def test_damaged_store_gives_no_hints(tmp_path):
    with TillLog(tmp_path / "store") as log:
        stock_at_two_locations(log)
        log.reopen("UPDATE levels SET on_hand = 999 WHERE sku = 'B'")
        with pytest.raises(StoreDamaged):
            log.read(queries.level("B"))
        assert HINT not in log.machine.explained(shortage(log))


# --- damage -----------------------------------------------------------------------------------


@pytest.mark.slow
def test_rows_for_a_replay_are_its_ledger_row_and_not_its_levels(tmp_path):
    sales = [calls.ship({"A": 1}, idempotency_key=key) for key in ("intact", "damaged")]
    intact, damaged = (decode_command(sale.encode()) for sale in sales)
    with TillLog(tmp_path / "store", protocol=2) as log:  # Its keys are found without the ledger.
        log.stock(A=5)
        for sale in sales:
            log.run(sale)
        log.configure()
        log.reopen("UPDATE ledger SET actor = 'x' WHERE seq = 3", "UPDATE levels SET on_hand = 9")
        log.machine.check_rows_for(intact)
        with pytest.raises(StoreDamaged, match="ledger"):
            log.machine.check_rows_for(damaged)


def test_machine_that_damage_has_made_unusable_answers_nothing_from_memory(tmp_path):
    with TillLog(tmp_path / "store") as log:
        log.stock(A=5, B=5)
        log.reopen("UPDATE levels SET on_hand = 999 WHERE sku = 'A'")
        log.run(calls.ship({"B": 1}))
        machine, mark = log.machine, log.machine.ledger_end()
        with pytest.raises(StoreDamaged):
            log.run(calls.ship({"A": 1}))
        for read in (
            machine.ledger_end,
            lambda: machine.has_history(*mark),
            lambda: log.read(queries.level("B")),
        ):
            with pytest.raises(StorageError, match="damaged"):
                read()


def test_check_of_the_indexes_accepts_keys_that_have_expired_since_the_last_flush():
    log = TillLog(protocol=2, keys_kept_us=SECOND)
    log.run(calls.put_item("A", idempotency_key="key"))
    log.machine.flush()
    log.wait(SECOND)
    log.machine.check_indexes()
    assert log.machine.damage == ""
