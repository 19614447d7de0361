"""The pace and size of the steps that remove archived history, which all servers must share."""

from contextlib import closing
from unittest.mock import patch

import pytest
from support.inventory.history_kit import IMPOSSIBLE, History, overwrite, receive

from distinv import UnknownCount, UnknownReservation, calls
from distinv.api import query_builders
from distinv.api.calls import together
from distinv.config import MILLISECOND
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.opening import StagingTable, balance_key
from distinv.inventory.database.table import Table
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import fingerprint
from distinv.inventory.protocol.rejections import Reason


def steps(shop):
    """Run the removal, and return the seq that each step has reached."""
    reached = []
    while (due_us := shop.machine.due_us) is not None:
        shop.now_us = due_us
        shop.append()
        reached.append(shop.machine.horizon.removed[0])
    return reached


def archive_and_remove(shop, seq, step_lines=1_000):
    shop.run(shop.archiving(seq, step_lines))
    return steps(shop)


def test_each_step_follows_a_pause():
    shop = History()
    shop.run(shop.archiving(shop.delivery, step_lines=1))
    for _ in range(2):
        assert shop.machine.due_us == shop.now_us + 40 * MILLISECOND
        shop.now_us = shop.machine.due_us
        shop.append()
    assert shop.machine.due_us is None


@pytest.mark.slow
@pytest.mark.parametrize(("step_lines", "commands"), [(3, 1), (4, 2), (6, 2), (7, 3)])
def test_step_ends_with_the_command_that_uses_up_its_lines(step_lines, commands):
    shop = History()
    archive_and_remove(shop, shop.delivery)
    archive_and_remove(shop, shop.machine.seq)
    start = shop.machine.seq
    for _ in range(8):  # Each costs one line for its effect, and two for its levels.
        last = shop.run(calls.receive({"MUG": 1, "CUP": 1}))
    reached = [seq for seq in archive_and_remove(shop, last, step_lines) if seq > start]
    assert reached[1] - reached[0] == commands


def test_lines_of_a_reservation_count_towards_a_step():
    shop = History()
    for _ in range(4):
        last = shop.run(calls.reserve({"MUG": 1}, commit=True))
    assert archive_and_remove(shop, last, step_lines=3)[-4:] == [last - 3, last - 2, last - 1, last]


def archive_large_commands(shop):
    """Archive large commands of each kind, in steps of 10 lines. Return the last seq."""
    skus = shop.put_items(40)
    units = dict.fromkeys(skus, 1)
    shop.run(calls.receive(dict.fromkeys(skus, 9)))
    shop.run(*[calls.set_reorder_point(sku, reorder_point=1) for sku in skus])
    shop.run(calls.reserve(units, ttl=60))
    applied = shop.run(calls.apply_count(shop.stocktake(10, **dict.fromkeys(skus, 8))))
    shop.run(calls.reverse(applied))
    last = shop.run(calls.transfer(units, "main", "back"))
    shop.run(calls.receive(units))
    shop.run(shop.archiving(last, step_lines=10))
    return last


def step(shop):
    shop.now_us = shop.machine.due_us
    shop.append()


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [4, 5])
def test_large_command_is_divided_into_steps_from_protocol_5(protocol):
    shop = History(protocol)
    archive_large_commands(shop)
    shop.machine.flush()
    database = shop.machine._database
    work = []
    with patch.object(Table, "get", autospec=True, side_effect=Table.get) as get:
        while shop.machine.due_us is not None:
            before = get.call_count + database.total_changes
            step(shop)
            work.append(get.call_count + database.total_changes - before)
    assert (max(work) <= 50) == (protocol == 5)


@pytest.mark.slow
def test_store_is_whole_and_can_restart_between_the_steps_of_a_large_command(tmp_path):
    shop, other = History(5, tmp_path / "store"), History(5)
    last = archive_large_commands(shop)
    archive_large_commands(other)
    past = query_builders.list_levels(at=last)
    expected = shop.read(past).items
    for reached in steps(other):
        step(shop)
        shop.machine.close()
        shop.machine = StateMachine(str(tmp_path / "store"))
        assert shop.machine.horizon.removed[0] == reached
        assert shop.machine.problems() == []
        assert shop.read(past).items == expected
    assert shop.machine.due_us is None
    shop.machine.close()


@pytest.mark.slow
def test_divided_and_undivided_removals_leave_the_same_balances():
    balances = []
    for shop in History(4), History(4):
        archive_large_commands(shop)
        if balances:
            shop.configure(5)
        steps(shop)
        balances.append(list(shop.machine._database.opening.scan()))
    assert balances[0] == balances[1]


@pytest.mark.slow
@pytest.mark.parametrize("taken", [1, 3, 6])
def test_removal_finishes_after_a_salvage_in_the_middle_of_a_command(tmp_path, taken):
    shop = History(5, tmp_path / "store")
    last = archive_large_commands(shop)
    for _ in range(taken):
        step(shop)
    shop.salvage(f"DELETE FROM ledger WHERE seq = {last + 1}")
    assert steps(shop)[-1] == last
    assert shop.machine.problems() == []
    shop.machine.close()


def test_very_first_command_can_be_divided():
    shop = History(5)
    shop.run(shop.archiving(1, step_lines=1))
    assert steps(shop) == [1, 1, 1, 1]
    assert shop.machine.problems() == []


@pytest.mark.slow
def test_removal_includes_commands_that_have_not_been_flushed():
    other, shop = History(), History()
    for each in other, shop:
        seq = each.run(receive(1, reference="note"))
    shop.run(other.archiving(seq))
    assert steps(shop) == [seq]
    assert (shop.machine.last_record(seq), shop.machine.problems()) == (None, [])


def test_references_of_protocol_2_are_removed_with_their_commands():
    shop = History(protocol=2)
    seq = shop.run(receive(1, reference="note"))
    shop.machine.flush()
    shop.configure(4)
    archive_and_remove(shop, seq)
    assert shop.machine.problems() == []
    assert not shop.machine._database.execute("SELECT * FROM ledger_references").fetchall()


@pytest.mark.slow
def test_crash_before_the_flush_loses_the_whole_step(tmp_path):
    shop = History(path=tmp_path / "store")
    shop.run(shop.archiving(shop.delivery))
    shop.machine.flush()
    steps(shop)
    shop.machine.abandon()
    with closing(StateMachine(shop.machine.path)) as restarted:
        assert restarted.last_record(shop.delivery) is not None
        assert restarted.problems() == []


def test_finished_reservations_and_stocktakes_are_gone_before_the_first_step():
    shop = History()
    shop.run(calls.reserve({"MUG": 1}), calls.release(1), calls.open_count())
    shop.run(shop.archiving(shop.run(calls.discard_count(1))))
    with pytest.raises(UnknownReservation, match="archived"):
        shop.read(query_builders.get_reservation(1))
    with pytest.raises(UnknownCount, match="archived"):
        shop.read(query_builders.get_count(1))


def test_history_stays_after_a_rejected_archive():
    shop = History()
    right = fingerprint(shop.record(shop.delivery))
    other = together((Archive(shop.delivery, right ^ 1, 0, 9),), None)
    assert shop.rejection(other) == Reason.OTHER_HISTORY
    assert shop.rejection(shop.archiving(shop.delivery), IMPOSSIBLE) == Reason.TOO_FEW
    assert shop.machine.due_us is None
    shop.run(calls.reverse(shop.delivery))


@pytest.mark.slow
def test_larger_command_does_not_rewrite_the_stage_more_often():
    counts = []
    for size in 20, 200:
        shop = History(5)
        skus = shop.put_items(size)
        last = shop.run(calls.receive(dict.fromkeys(skus, 1)))
        counts.append(len(archive_and_remove(shop, last, step_lines=2)))
    assert counts[0] == counts[1]


def test_archive_of_history_that_is_already_archived_leaves_the_horizon_alone():
    shop = History()
    earlier = shop.archiving(1)
    archive_and_remove(shop, shop.delivery)
    horizon = shop.machine.horizon
    shop.run(earlier)
    assert shop.machine.horizon == horizon


def test_archive_is_rejected_if_its_file_lacks_the_oldest_commands():
    shop = History()
    right = fingerprint(shop.record(shop.delivery))
    call = together((Archive(shop.delivery, right, after_seq=1),), None)
    assert shop.rejection(call) == Reason.OTHER_HISTORY


def test_partial_reversal_is_removed_with_its_command():
    shop = History()
    archive_and_remove(shop, shop.run(calls.reverse(shop.delivery, {"MUG": 1})))
    assert shop.machine.problems() == []
    assert list(shop.machine._database.partial_reversals.scan()) == []


def test_large_command_does_not_share_a_step_with_smaller_ones():
    shop = History(5)
    skus = shop.put_items(12)
    archive_and_remove(shop, shop.machine.seq)
    small = shop.run(receive(1))
    large = shop.run(calls.receive(dict.fromkeys(skus, 1)))
    assert archive_and_remove(shop, large, step_lines=10) == [small, small, large, large, large]


def staged_keys(shop):
    """Run the removal, and return the balances for which it last opened the stage."""
    with patch.object(StagingTable, "open", autospec=True, side_effect=StagingTable.open) as opened:
        steps(shop)
    assert shop.machine.problems() == []
    return opened.call_args.args[1]


def test_stage_has_the_balances_of_reorder_points_and_reservations():
    shop = History(5)
    both = shop.run(calls.set_reorder_point("MUG", reorder_point=1), calls.reserve({"MUG": 1}))
    shop.run(shop.archiving(both, step_lines=1))
    assert staged_keys(shop) == [
        balance_key("thresholds", "MUG"),
        balance_key("levels", ("MUG", "main")),
        balance_key("reservations", 1),
    ]


def test_stage_has_the_last_count_of_a_stocktake_line_that_has_no_ledger_line():
    shop = History(3)  # This protocol books nothing for a superseded line.
    stocktake = shop.stocktake(7, CUP=1)
    shop.run(overwrite(2, sku="CUP"))
    applied = shop.run(calls.apply_count(stocktake))
    shop.configure(5)
    archive_and_remove(shop, applied - 1)
    shop.run(shop.archiving(applied, step_lines=1))
    assert staged_keys(shop) == [
        balance_key("levels", ("MUG", "main")),
        balance_key("last_counts", ("CUP", "main")),
        balance_key("last_counts", ("MUG", "main")),
    ]


def test_removal_across_a_salvage_adds_nothing_to_the_balances_twice(tmp_path):
    shop = History(5, tmp_path / "store")
    lost = shop.run(receive(1))
    shop.run(receive(2))
    shop.salvage(f"DELETE FROM ledger WHERE seq = {lost}")
    with closing(shop.machine):
        archive_and_remove(shop, shop.run(receive(4)))
        assert (shop.mugs(), shop.machine.problems()) == (17, [])


def test_removal_ends_if_a_salvage_has_left_it_nothing_to_do(tmp_path):
    shop = History(5, tmp_path / "store")
    shop.run(shop.archiving(1, step_lines=1))
    step(shop)  # This removes the command, but leaves its balances in the stage.
    shop.salvage(f"DELETE FROM ledger WHERE seq = {shop.delivery}")
    with closing(shop.machine):
        assert (steps(shop), shop.machine.problems()) == ([1], [])
