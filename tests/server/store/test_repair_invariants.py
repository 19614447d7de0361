"""Invariants of `server/store/repair.py` and `retention.py`, each shown on its own."""

from contextlib import contextmanager
from pathlib import Path

import pytest
from attrs import evolve
from support.server.repair_kit import (
    RepairCluster,
    damage_history,
    diverge,
    fail_checks,
    repairs,
    scrub_now,
    withdrawn,
)
from support.server.virtual_cluster import status
from support.sweeps import sweep

from distinv.api import calls
from distinv.config import SECOND
from distinv.inventory.apply.machine import StateMachine
from distinv.server.engine import Engine
from distinv.wire.messages import DiskSpace


@contextmanager
def frozen_store(server):
    """Keep a server from applying entries, as if that took very long."""
    is_waiting = Engine.apply_waiting.fget

    def is_waiting_unless_frozen(engine):
        return engine is not server.engine and is_waiting(engine)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Engine, "apply_waiting", property(is_waiting_unless_frozen))
        patch.setattr(server.engine.applier, "defer_until", 1 << 60)
        yield
    server.wake()


def find_damage(server):
    damage_history(server)
    scrub_now(server)


def sell_two_mugs(shop, server):
    """Sell two mugs, and wait until `server` has applied the sales."""
    shop.do(calls.ship({"mug": 1}))
    shop.do(calls.ship({"mug": 1}))
    shop.until(lambda: server.machine.seq == shop.leader.machine.seq)


def test_server_with_a_lost_store_is_withdrawn_and_applies_nothing():
    shop = RepairCluster()
    victim = shop.followers[0]
    fail_checks(victim, 1_000)  # The repair cannot finish.
    diverge(shop, victim)
    shop.until(lambda: "majority" in status(victim).store_problem and withdrawn(victim))

    shop.do(calls.ship({"mug": 1}))
    shop.run(SECOND)

    assert withdrawn(victim)
    assert status(victim).commit == status(shop.leader).commit
    assert victim.machine.seq == 0


def test_damaged_store_stays_in_place_while_no_snapshot_passes_its_check():
    shop = RepairCluster()
    victim = shop.followers[0]
    machine = victim.machine
    fail_checks(victim, 1)
    find_damage(victim)

    shop.until(lambda: victim.engine.maintenance.rejected)

    assert victim.machine is machine
    assert repairs(victim) == 0
    assert machine.problems()  # The damaged store is still open.


def test_repaired_server_stays_withdrawn_until_it_has_applied_its_journal_again():
    shop = RepairCluster()
    victim, absent = shop.followers
    absent.crash()
    promise = victim.engine.node.promised
    find_damage(victim)
    shop.until(lambda: repairs(victim) == 1 and not withdrawn(victim))
    sell_two_mugs(shop, victim)
    served_seq = victim.machine.seq

    with frozen_store(victim):
        find_damage(victim)
        shop.until(lambda: repairs(victim) == 2)  # It gets the snapshot of the first repair.
        shop.run(SECOND)
        assert victim.machine.seq < served_seq
        assert withdrawn(victim)

    shop.until(lambda: not withdrawn(victim))
    assert victim.machine.seq == served_seq
    assert victim.engine.node.promised == promise


def test_reopened_store_serves_only_after_it_has_applied_the_journal_again():
    shop = RepairCluster()
    victim = shop.followers[0]
    earlier = victim.machine.snapshot_writer(Path())()
    sell_two_mugs(shop, victim)
    served_seq = victim.machine.seq

    with frozen_store(victim):
        content = earlier.read(0, earlier.head.size_bytes)
        reopened = StateMachine.from_snapshot(content, earlier.head, shop.config.limits)
        victim.engine.repair.give_up_store()
        victim.engine.repair.on_reopened(reopened, shop.now)
        shop.run(SECOND)
        assert victim.machine.seq < served_seq
        assert withdrawn(victim)

    shop.until(lambda: not withdrawn(victim))
    assert victim.machine.seq == served_seq


def test_server_that_knows_of_its_damage_gives_no_snapshot():
    shop = RepairCluster(2, voters=1, late=1, keep=2)
    sender, new = shop.servers
    find_damage(sender)
    shop.until(lambda: status(sender).store_problem)

    new.start()
    shop.until(lambda: new.logged("s1 has a damaged store"))

    assert not new.engine.maintenance.rejected, "the receiver has had nothing to check"
    assert new.machine.seq == 0


def test_rejected_snapshot_starts_a_check_but_does_not_mark_its_sender():
    shop = RepairCluster()
    victim, absent = shop.followers
    absent.crash()
    fail_checks(victim, 1)
    find_damage(victim)

    shop.until(lambda: shop.leader.logged("checking this server's store"))
    shop.run(SECOND)

    assert not shop.leader.logged("has a damaged store")


@pytest.mark.parametrize("bound", sweep([None, "limit", "disk"], default=1))
def test_log_is_held_for_a_lagging_server_unless_that_exceeds_a_bound(bound):
    shop = RepairCluster(keep=2)
    laggard, context = shop.followers[0], shop.leader.engine.context
    if bound == "limit":
        context.limits = evolve(context.limits, log_hold_bytes=1_000)
    if bound == "disk":
        context.disk = DiskSpace(free_bytes=1_000, total_bytes=10**9)

    def has_lost_entries():
        return context.node.log.base.index > laggard.machine.position.index

    with frozen_store(laggard):
        for _ in range(10):
            shop.do(calls.receive({"mug": 1}))
        shop.run(shop.timing.compact_us + SECOND, has_lost_entries)
        assert has_lost_entries() == (bound is not None)
