"""The rules by which a salvage proves, guesses, takes off sale or refuses, on short histories."""

import shutil
import sqlite3
from contextlib import closing

import pytest
from msgspec.structs import replace
from support.runtime.stopped_server_kit import Log, opened, rows_of, tamper, time_of

from distinv import calls, errors
from distinv.inventory.apply.execution import Execution
from distinv.inventory.state.horizon import LostRange
from distinv.runtime.maintenance import salvage as salvage_module
from distinv.runtime.maintenance.salvage import Salvaged, salvage
from distinv.runtime.maintenance.stores import state_of
from distinv.runtime.snapshots import STORE_FILE
from distinv.wire.batch import OpenCommand
from distinv.wire.versions import NEWEST_PROTOCOL, SCHEMA_OF_PROTOCOL

STOCKED = (calls.put_item("MUG"), calls.put_item("CUP"), calls.receive({"MUG": 10, "CUP": 10}))
"""The seqs 1 to 3. A command's entry is two after its seq."""
LOSE_KEY_INDEX = "DELETE FROM index_steps"


def lose(*seqs):
    return f"DELETE FROM ledger WHERE seq IN ({', '.join(map(str, seqs))})"


def sale(sku="MUG", units=1, key=None):
    return calls.ship({sku: units}, idempotency_key=key)


@pytest.fixture
def new(tmp_path):
    return tmp_path / "new"


@pytest.fixture
def salvaged(tmp_path, new):
    """Return a function that damages the store of a log, and salvages it into `new`."""

    def salvaged(log, *damage):
        tamper(log.store(tmp_path / "old"), *damage)
        return salvage(tmp_path / "old", new)

    return salvaged


def stock_in(store):
    """Return the units on hand, reserved and committed, by SKU."""
    return {row[0]: row[2:5] for row in rows_of(store, "levels")["levels"]}


def ids_in(store, table):
    return [row[0] for row in rows_of(store, table)[table]]


# --- a whole history ----------------------------------------------------------------------------


@pytest.mark.slow
def test_replay_gives_the_same_signals_and_stocked_locations(tmp_path, new):
    skus = ["at", "above", "held", "paid", "waiting", "none", "one", "elsewhere"]
    log = Log(
        calls.execute([calls.put_location("back"), calls.put_location("bin", sellable=False)]),
        calls.execute([calls.put_item(sku) for sku in skus]),
        calls.execute([calls.set_reorder_point(sku, reorder_point=5) for sku in skus]),
        calls.receive({"at": 5, "above": 6, "held": 6, "paid": 6, "none": 1, "one": 1}),
        calls.receive({"waiting": 6, "above": 1}, location="back"),
        calls.receive({"elsewhere": 9}, location="bin"),
        calls.ship({"above": 1}, location="back"),
        calls.reserve({"held": 1}),
        calls.reserve({"paid": 1}, commit=True),
        calls.backorder({"waiting": 7}, location="back"),
        sale("none"),
    )
    tables = ("locations", "thresholds", "low_items")
    right = rows_of(log.store(tmp_path / "old"), *tables)
    tamper(tmp_path / "old", *[f"DELETE FROM {table}" for table in tables])
    assert salvage(tmp_path / "old", new).rebuilt == tuple(sorted(tables))
    assert rows_of(new, *tables) == right


@pytest.mark.slow
def test_finished_row_without_a_checksum_is_replaced_by_the_history(salvaged, new):
    log = Log(*STOCKED, *[calls.reserve({"MUG": 1}), calls.release(1)], protocol=3)
    found = salvaged(log, "UPDATE reservations SET body = x'c1'")
    assert (found.rebuilt, found.incomplete) == (("reservations",), ())
    with opened(new) as store:
        assert [each.state for each in store.list_reservations()] == ["released"]


def test_sessions_and_keys_without_checksums_are_doubted_if_the_stock_is_right(salvaged, new):
    log = Log(*STOCKED, calls.ship({"MUG": 1}, reference="order", idempotency_key="a"), protocol=2)
    found = salvaged(log, "UPDATE keys SET key = 'b'", "DELETE FROM ledger_references")
    assert found.incomplete == ("sessions",)
    assert (ids_in(new, "sessions"), ids_in(new, "keys")) == ([], ["a"])
    assert rows_of(new, "ledger_references") == {"ledger_references": [("order", 4)]}


@pytest.mark.slow
def test_change_of_a_unit_still_limits_reversals(salvaged, new):
    emptied = calls.ship({"MUG": 10})
    log = Log(*STOCKED, emptied, calls.put_item("MUG", unit="box"))
    salvaged(log, "DELETE FROM ledger_references")
    with opened(new) as store, pytest.raises(errors.Rejected, match="unit or scale"):
        store.reverse(4)


@pytest.mark.slow
def test_lost_sessions_are_reported_but_cost_no_stock(salvaged, new):
    found = salvaged(Log(*STOCKED), "DELETE FROM sessions")
    assert found == Salvaged((), ("sessions",), cluster_name="shop", seq=3)


# --- a history with gaps ------------------------------------------------------------------------


@pytest.mark.slow
def test_gaps_name_their_seqs_and_the_times_around_them(salvaged, new):
    found = salvaged(Log(*STOCKED, *[sale()] * 5), lose(1, 4, 5, 8))
    assert found.lost == (
        LostRange(1, 1, 0, time_of(4)),
        LostRange(4, 5, time_of(5), time_of(8)),
        LostRange(8, 8, time_of(9), time_of(10)),
    )
    assert (found.seq, found.recount, stock_in(new)["MUG"]) == (9, (), (5, 0, 0))


@pytest.mark.slow
@pytest.mark.parametrize("kept_in", ["index", "table"])
def test_keys_of_lost_commands_stay_in_force(salvaged, new, kept_in):
    sales = [sale(key=key) for key in "abc"]
    if kept_in == "index":
        found = salvaged(Log(*STOCKED, *sales, sale()), lose(5, 6, 7))
    else:
        found = salvaged(Log(*STOCKED, *sales, keys_max=100), lose(5, 6), LOSE_KEY_INDEX)
    assert [gap.keys_kept for gap in found.lost] == [True]
    with opened(new) as store:
        assert store.ship({"MUG": 1}, idempotency_key="a").replayed
        for key in "bc":
            with pytest.raises(errors.IdempotencyKeyReused):
                store.ship({"MUG": 1}, idempotency_key=key)


@pytest.mark.slow
def test_one_lost_key_is_reported(salvaged):
    log = Log(*STOCKED, *[sale(key=key) for key in "abc"], keys_max=100)
    found = salvaged(log, lose(5, 6), "DELETE FROM keys WHERE key = 'c'", LOSE_KEY_INDEX)
    assert (found.incomplete, [gap.keys_kept for gap in found.lost]) == (("keys",), [False])


@pytest.mark.slow
def test_guess_from_before_a_gap_is_proved_by_its_total(salvaged, new):
    found = salvaged(Log(*STOCKED, sale()), lose(4), "DELETE FROM levels WHERE sku = 'CUP'")
    assert (found.rebuilt, found.incomplete, found.recount) == (("levels",), (), ())
    assert stock_in(new)["CUP"] == (10, 0, 0)


@pytest.mark.slow
def test_level_that_changed_after_the_last_gap_stays_on_sale(salvaged, new):
    unseen = sale("CUP"), sale(), calls.reserve({"MUG": 2}), calls.reserve({"MUG": 3}, commit=True)
    found = salvaged(Log(*STOCKED, calls.execute(unseen), sale()), lose(4), "DELETE FROM levels")
    assert (found.incomplete, found.recount) == (("levels",), (("CUP", "main", 10),))
    assert stock_in(new) == {"CUP": (0, 0, 0), "MUG": (8, 2, 3)}
    assert [row[5] for row in rows_of(new, "levels")["levels"]] == [found.seq, 5], "the versions"


@pytest.mark.slow
def test_outdated_row_is_replaced_by_its_later_version(tmp_path, new):
    log = Log(*STOCKED, calls.put_item("JUG"), sale())
    earlier = log.store(tmp_path / "earlier", 5)
    old = log.store(shutil.copy(earlier, tmp_path / "old"))
    outdate = f"ATTACH '{earlier}' AS earlier", "REPLACE INTO levels SELECT * FROM earlier.levels"
    tamper(old, *outdate, lose(4), "DELETE FROM levels WHERE sku = 'CUP'")
    assert salvage(old, new).recount == ()
    assert stock_in(new) == {"CUP": (10, 0, 0), "MUG": (9, 0, 0)}


@pytest.mark.slow
def test_levels_of_lost_reservations_keep_only_the_units_of_the_others(salvaged, new):
    lost = calls.execute([calls.reserve({"MUG": 2}), calls.reserve({"CUP": 3}, commit=True)])
    log = Log(*STOCKED, calls.reserve({"MUG": 1}), lost)
    found = salvaged(log, lose(5), "DELETE FROM reservations WHERE id > 1")
    assert found.recount == (("CUP", "main", 10), ("MUG", "main", 10))
    assert stock_in(new) == {"CUP": (0, 0, 0), "MUG": (1, 1, 0)}
    with opened(new) as store:
        store.receive({"CUP": 1})
        assert store.reserve({"CUP": 1}).id == 4


@pytest.mark.slow
def test_reservation_that_may_have_ended_unrecorded_is_not_revived(salvaged, new):
    log = Log(
        *STOCKED,
        calls.reserve({"MUG": 1}),
        calls.fulfill(1),
        calls.reserve({"MUG": 2}),
        calls.reserve({"MUG": 3}, commit=True),
        calls.reserve({"MUG": 4}, ttl=1),
    )
    log.append()  # The last reservation expires at this very time.
    found = salvaged(log, lose(5), "DELETE FROM reservations", "DELETE FROM expiries")
    assert (found.incomplete, found.recount) == (("expiries", "reservations"), ())
    assert (ids_in(new, "reservations"), stock_in(new)["MUG"]) == ([2, 3], (9, 2, 3))


@pytest.mark.slow
def test_stocktake_that_may_lack_lines_is_dropped_and_its_id_not_reused(salvaged, new):
    counted = calls.record_count(1, {"MUG": 7}), calls.record_count(1, {"CUP": 7})
    found = salvaged(Log(*STOCKED, calls.open_count(), *counted), lose(5), "DELETE FROM counts")
    assert (found.incomplete, ids_in(new, "counts")) == (("counts",), [])
    with opened(new) as store:
        assert store.open_count().id == 2


@pytest.mark.slow
def test_finished_stocktake_keeps_the_lines_that_the_history_has_lost(tmp_path, new):
    counted = calls.record_count(1, {"MUG": 7}), calls.apply_count(1)
    old = Log(*STOCKED, calls.open_count(), *counted).store(tmp_path / "old")
    tamper(old, lose(5))
    salvage(old, new)
    assert rows_of(new, "counts") == rows_of(old, "counts")


@pytest.mark.slow
def test_stock_of_a_lost_item_or_location_is_taken_off_sale(salvaged, new):
    created = calls.execute([calls.put_item("JUG"), calls.put_location("back")])
    log = Log(
        *STOCKED,
        created,
        calls.put_location("side"),
        calls.receive({"JUG": 4}, location="side"),
        calls.transfer({"CUP": 3}, "main", "back"),
    )
    damage = "DELETE FROM items WHERE sku = 'JUG'", "DELETE FROM locations"
    found = salvaged(log, lose(4), *damage)
    assert {("CUP", "back", 3), ("JUG", "side", 4)} <= set(found.recount)
    with opened(new) as store:
        assert not store.get_item("JUG").discontinued
        sellable = {each.name: each.sellable for each in store.list_locations()}
        assert sellable == {"back": False, "main": True, "side": True}


@pytest.mark.slow
def test_order_can_be_shipped_although_its_level_is_lost(salvaged, new):
    log = Log(calls.put_item("MUG"), calls.receive({"MUG": 9}), calls.reserve({"MUG": 2}))
    found = salvaged(log, lose(2, 3), "DELETE FROM levels")
    assert found.recount == (("MUG", "main", 2),)
    with opened(new) as store:
        store.fulfill(1)
        assert store.level("MUG").on_hand == 0


@pytest.mark.slow
def test_command_whose_reversal_may_be_lost_cannot_be_reversed_again(salvaged, new):
    salvaged(Log(*STOCKED, sale(), calls.reverse(4)), lose(5), "DELETE FROM reversals")
    with opened(new) as store, pytest.raises(errors.Rejected, match="lost to damage"):
        store.reverse(4)


@pytest.mark.slow
def test_second_salvage_keeps_the_losses_of_the_first(salvaged, new, tmp_path):
    first = salvaged(Log(*STOCKED, calls.reserve({"MUG": 1}), calls.release(1), sale()), lose(6))
    with opened(new) as store:
        store.execute([calls.ship({"CUP": 10}), calls.delete_item("CUP")])
    tamper(new, "DELETE FROM reservations")
    second = salvage(new, tmp_path / "second")
    assert (second.incomplete, second.lost) == (("reservations",), ())
    point = state_of(tmp_path / "second").salvage
    assert (point.seq, point.gaps, point.last_reservation) == (9, first.lost, 1)


@pytest.mark.slow
def test_older_store_moves_to_the_newest_format_only_after_a_gap(tmp_path, new):
    old = Log(*STOCKED, sale(), sale(), protocol=3, ledger_block_rows=2).store(tmp_path / "old")
    salvage(old, tmp_path / "whole")
    tamper(old, "UPDATE ledger_blocks SET body = zeroblob(9)")
    assert salvage(old, new).lost
    for path, protocol in (tmp_path / "whole", 3), (new, NEWEST_PROTOCOL):
        with closing(sqlite3.connect(path)) as database:
            (schema,) = database.execute("PRAGMA user_version").fetchone()
        assert (state_of(path).protocol, schema) == (protocol, SCHEMA_OF_PROTOCOL[protocol])


@pytest.mark.slow
def test_frames_that_ruin_the_store_are_left_out_with_a_warning(tmp_path, new, monkeypatch):
    def copy_readable(source, target):
        shutil.copy(source, target)
        return [range(512)]

    def merge_readable_frames(wal, unreadable, store):
        store.write_bytes(b"damaged" * 100)
        return True

    old = Log(*STOCKED).store(tmp_path / "old")
    (tmp_path / "old-wal").touch()
    monkeypatch.setattr(salvage_module, "copy_readable", copy_readable)
    monkeypatch.setattr(salvage_module, "merge_readable_frames", merge_readable_frames)
    found = salvage(old, new)
    assert (found.seq, "all later commands are missing" in found.warning) == (3, True)


# --- the journal --------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("journaled", "damage", "is_exact"),
    [
        (sale(), [lose(4)], True),
        (sale(units=99), [lose(4)], True),
        (calls.reverse(4), [lose(4)], False),
        (calls.reverse(99), ["DELETE FROM levels"], True),
        (sale(), [lose(4), LOSE_KEY_INDEX], False),
        (sale(), [lose(4), "DELETE FROM levels"], False),
        (sale(), [lose(4), "DELETE FROM thresholds"], False),
        (sale(), ["DELETE FROM sessions"], False),
        (None, [lose(4), "DELETE FROM levels", "DELETE FROM sessions"], True),
    ],
    ids=[
        "sale",
        "shortage",
        "rejection after a gap",
        "rejection without a gap",
        "lost keys",
        "lost stock",
        "lost reorder point",
        "lost session",
        "new session",
    ],
)
def test_journal_is_applied_only_if_no_loss_can_change_an_outcome(
    tmp_path, new, journaled, damage, is_exact
):
    stored = [sale(), calls.set_reorder_point("MUG", reorder_point=1)]
    log = Log(*STOCKED, calls.execute(stored, idempotency_key="a"))
    if journaled is None:
        log.append(OpenCommand(2, "other"))
    else:
        log.send(journaled)
    node = log.directory(tmp_path / "node", stored=6, compacted=6)
    tamper(node / STORE_FILE, *damage)
    if is_exact:
        salvage(node, new)
        assert state_of(new).position == log.machine.position
    else:
        with pytest.raises(errors.StorageError, match=r"last 1 entries .* depend on lost data"):
            salvage(node, new)


@pytest.mark.slow
def test_store_file_of_a_server_is_salvaged_without_its_journal(tmp_path, new):
    node = Log(*STOCKED, sale()).directory(tmp_path / "node", stored=5)
    found = salvage(node / STORE_FILE, new)
    assert (found.seq, "only in the server's journal" in found.warning) == (3, True)
    assert salvage((node / STORE_FILE).rename(node / "copy"), tmp_path / "other").warning == ""


@pytest.mark.slow
def test_journal_replaces_the_store_only_if_it_leads_to_the_same_state(tmp_path, new):
    node = Log(*STOCKED, sale()).directory(tmp_path / "node")
    assert salvage(node, tmp_path / "first").rebuilt == ("everything, from the journal",)
    Log(*STOCKED, sale(units=2)).store(tmp_path / "other").replace(node / STORE_FILE)
    assert (salvage(node, new).rebuilt, stock_in(new)["MUG"]) == ((), (8, 0, 0))


def test_incomplete_journal_does_not_replace_a_store_of_unknown_length(tmp_path, new):
    node = Log(*STOCKED).directory(tmp_path / "node", stored=0, journaled=4, applied=5)
    (node / STORE_FILE).write_bytes(b"damaged" * 100)
    with pytest.raises(errors.StoreDamaged, match="has lost the state row"):
        salvage(node, new)


@pytest.mark.slow
@pytest.mark.parametrize("stored", [5, 6])
def test_crash_matters_only_after_the_end_of_the_store(tmp_path, new, monkeypatch, stored):
    log = Log(*STOCKED, sale(key="fatal"), sale())
    node = log.directory(tmp_path / "node", stored=stored, applied=6)
    log.damage(node, 7)
    execute = Execution.execute
    monkeypatch.setattr(
        Execution,
        "execute",
        lambda self, command, actor: 1 / 0 if command.key else execute(self, command, actor),
    )
    found = salvage(node, new)
    if stored == 6:
        assert (found.seq, found.omitted) == (4, ())
    else:
        assert (found.seq, [command.key for command in found.omitted]) == (3, ["fatal"])
        assert "up to entry 6, and answered clients; later entries may be" in found.warning


# --- refusals -----------------------------------------------------------------------------------


@pytest.mark.slow
def test_open_store_is_not_salvaged(tmp_path, new):
    with opened(tmp_path / "old") as store:
        store.put_item("MUG")
        with pytest.raises(errors.StorageError, match="in use"):
            salvage(tmp_path / "old", new)


def test_empty_store_is_not_salvaged(tmp_path, new):
    with pytest.raises(errors.StoreDamaged, match="cannot be salvaged"):
        salvage(Log().store(tmp_path / "old", 0), new)


def test_store_of_a_later_release_is_not_salvaged(tmp_path, new, monkeypatch):
    old = Log(*STOCKED).store(tmp_path / "old")
    state = replace(state_of(old), protocol=NEWEST_PROTOCOL + 1)
    monkeypatch.setattr(salvage_module, "remaining_state", lambda _: state)
    with pytest.raises(errors.StorageError, match="later release"):
        salvage(old, new)
