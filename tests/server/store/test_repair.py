"""Servers compare their states, and replace a damaged or outvoted store."""

import pytest
from attrs import evolve
from support.server.repair_kit import (
    RepairCluster,
    damage_history,
    damage_level,
    diverge,
    fail_checks,
    repairs,
    scrub_now,
    tamper,
    withdrawn,
)
from support.server.virtual_cluster import shown, status

from benchmarks.failures.damaged_store import append
from distinv.api import calls, query_builders
from distinv.client.status_assembly import store_problems
from distinv.config import SECOND
from distinv.errors import StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.server.store.comparison import Comparison
from distinv.wire.batch import OpenCommand, SessionCommand
from distinv.wire.messages import SnapshotPull

# --- comparing ------------------------------------------------------------------------------------


@pytest.mark.parametrize("who", ["leader", "follower"])
def test_outvoted_server_is_repaired_while_idle_and_keeps_its_journal(who):
    shop = RepairCluster()
    victim = shop.leader if who == "leader" else shop.followers[0]
    diverge(shop, victim)
    journal = victim.storage.read(1, 9, 1 << 20)
    shop.until_repaired(victim)
    assert victim.storage.read(1, 9, 1 << 20) == journal
    assert shop.mugs() == 6


@pytest.mark.slow
def test_outvoted_server_is_found_while_the_log_is_never_idle():
    shop = RepairCluster()
    victim = shop.followers[0]
    diverge(shop, victim)
    for _ in range(40):
        shop.do(calls.receive({"mug": 1}))
        shop.run(SECOND // 10)
    assert repairs(victim) == 1
    shop.until_repaired(victim)


@pytest.mark.slow
def test_servers_that_need_a_snapshot_do_not_keep_a_dispute_open():
    shop = RepairCluster(5, voters=5, keep=2)
    victim, _, *behind = shop.followers
    for server in behind:
        server.crash(keep_store=True)
    for _ in range(10):
        shop.do(calls.receive({"mug": 1}))
    shop.run(11 * SECOND)  # The others compact their logs.
    diverge(shop, victim)
    shop.run(5 * SECOND)
    assert "disputed" in status(shop.leader).store_problem
    for server in behind:
        server.start()
    shop.until_repaired(victim)


@pytest.mark.slow
def test_stopped_learner_does_not_keep_a_dispute_open():
    shop = RepairCluster(4)
    shop.servers[3].crash()
    victim = shop.followers[0]
    diverge(shop, victim)
    shop.until(lambda: repairs(victim), 10 * SECOND)


@pytest.mark.slow
def test_store_is_repaired_in_a_busy_shop_whose_log_has_no_time(monkeypatch):
    monkeypatch.setattr("distinv.core.clocks.Clocks.trusted", lambda self, sets: False)
    shop = RepairCluster()
    victim = shop.followers[0]
    assert victim.machine.time_us == 0
    diverge(shop, victim)
    for _ in range(140):
        shop.do(calls.receive({"mug": 1}))
        shop.run(SECOND // 20)
    assert repairs(victim) == 1


@pytest.mark.slow
def test_three_different_states_raise_an_alarm_and_nothing_is_discarded():
    shop = RepairCluster()
    machines = [each.machine for each in shop.servers]
    diverge(shop, *shop.followers)
    shop.run(5 * SECOND)
    assert all("disputed" in status(each).store_problem for each in shop.servers)
    assert all(each.suspect for each in shop.till.session.servers)
    assert [each.machine for each in shop.servers] == machines


@pytest.mark.slow
def test_tie_is_decided_when_the_third_server_returns():
    shop = RepairCluster()
    victim, absent = shop.followers
    absent.crash(keep_store=True)
    diverge(shop, victim)
    shop.run(5 * SECOND)
    assert all("disputed" in status(each).store_problem for each in (victim, shop.leader))
    absent.start()
    shop.until_repaired(victim)


@pytest.mark.slow
def test_damaged_side_of_a_tie_is_kept_until_the_tie_is_decided():
    shop = RepairCluster()
    victim, absent = shop.leader, shop.followers[0]
    absent.crash(keep_store=True)
    diverge(shop, victim)
    shop.run(5 * SECOND)
    damage_history(victim)
    scrub_now(victim)
    shop.run(5 * SECOND)
    assert "damaged" in status(victim).store_problem
    assert (withdrawn(victim), repairs(victim)) == (False, 0)
    absent.start()
    shop.until_repaired(victim)
    assert (shop.mugs(), shop.ledger_error()) == (6, None)


def test_tie_is_not_decided_by_a_copy_of_one_side():
    shop = RepairCluster(3, voters=1, late=1, keep=2)
    diverge(shop, shop.leader)
    shop.run(4 * SECOND)
    shop.servers[2].start()
    shop.run(8 * SECOND)
    assert shop.servers[2].logged("s1 has a disputed store")
    assert [each.machine.seq for each in shop.servers] == [9, 9, 0]


# --- repairing ------------------------------------------------------------------------------------


@pytest.mark.parametrize("call", ["sale", "read", "local read"])
def test_call_that_meets_damage_on_the_leader_is_answered_correctly(call):
    shop = RepairCluster()
    victim = shop.leader
    damage_level(victim)
    if call == "sale":
        assert shop.do(calls.ship({"mug": 20})) == "insufficient_stock"
    assert shop.mugs(linearizable=call != "local read") == 5
    shop.until_repaired(victim)


def test_withdrawn_leader_hands_over_without_waiting_for_its_repair():
    shop = RepairCluster()
    victim = shop.leader
    victim.engine.repair._fetch_at = shop.now + 20 * SECOND
    damage_level(victim)
    assert shop.do(calls.ship({"mug": 2})) is None
    assert withdrawn(victim)
    assert shop.mugs(linearizable=False) == 3
    shop.followers[shop.followers[0] is victim].crash()
    assert shop.do(calls.ship({"mug": 2})) is None, "the withdrawn server completes the quorum"
    shop.until_repaired(victim)


@pytest.mark.slow
@pytest.mark.parametrize("for_job", [True, False])
def test_store_that_fails_in_a_flush_is_given_up_at_once(for_job):
    shop = RepairCluster()
    server = shop.followers[0]
    tamper(server, "DELETE FROM levels")
    session = append(server.machine, OpenCommand(1, "till"))[0].session
    append(server.machine, SessionCommand(session, 1, 1, calls.ship({"mug": 1}).encode()))
    if for_job:
        server.engine.client_handler.jobs.request(b"", lambda result, now: None)
        server.engine.end_turn(shop.now)
    else:
        server.engine.flush(shop.now)
    assert withdrawn(server)


@pytest.mark.slow
def test_damaged_store_that_fails_in_a_read_is_given_up_at_once():
    shop = RepairCluster()
    server = shop.followers[0]
    machine = server.machine
    tamper(server, "DELETE FROM levels")
    session = append(machine, OpenCommand(1, "till"))[0].session
    append(machine, SessionCommand(session, 1, 1, calls.ship({"mug": 1}).encode()))
    machine._database.note_damage(StoreDamaged("an old row is damaged"))
    server.engine.repair.damage = machine.damage
    with pytest.raises(StoreDamaged):
        machine.query(query_builders.level("mug").encode())
    server.engine.end_turn(shop.now)
    assert not server.engine.node.has_store


@pytest.mark.slow
def test_scrub_repeats_and_finds_damage_that_nobody_reads():
    shop = RepairCluster()
    victim = shop.followers[0]
    victim.crash(keep_store=True)
    victim.config = evolve(shop.config, timing=evolve(shop.timing, scrub_pause_us=5 * SECOND))
    victim.start()
    shop.run(3 * SECOND)
    damage_history(victim)
    shop.until_repaired(victim)


@pytest.mark.slow
def test_two_damaged_servers_are_repaired_from_the_third():
    shop = RepairCluster()
    victims = shop.leader, shop.followers[0]
    for victim in victims:
        damage_level(victim)
    assert shop.do(calls.ship({"mug": 2})) is None
    shop.until_repaired(*victims)


@pytest.mark.slow
def test_snapshot_behind_the_store_is_followed_by_the_journal():
    shop = RepairCluster()
    victim, absent = shop.followers
    absent.crash()
    for count in (1, 2):  # The second repair gets the snapshot that was made for the first.
        damage_level(victim)
        shop.do(calls.ship({"mug": 1}))
        shop.do(calls.ship({"mug": 1}))
        shop.until_repaired(victim)
        assert repairs(victim) == count
    assert shop.leader.engine.maintenance.sender.floor() < victim.machine.position.index
    assert victim.engine.node.log.base.index == 0


def test_cluster_keeps_selling_if_every_server_has_damaged_history():
    shop = RepairCluster()
    machines = [each.machine for each in shop.servers]
    for seq, server in enumerate(shop.servers, 3):
        damage_history(server, seq)
    for _ in range(3):
        assert shop.ledger_error() == StoreDamaged.code
        assert shop.do(calls.ship({"mug": 1})) is None
    assert len(store_problems([*map(status, shop.servers)])) == 3
    assert [each.machine for each in shop.servers] == machines


@pytest.mark.slow
@pytest.mark.parametrize("call", ["retry", "reversal"])
def test_command_that_needs_history_which_no_server_has_stays_out_of_the_log(call):
    shop = RepairCluster()
    order = calls.ship({"mug": 1}, idempotency_key="order")
    shop.do(order)
    shop.do(calls.ship({"mug": 1}))
    shop.run(SECOND)
    for server in shop.servers:
        damage_history(server, 9)
        scrub_now(server)
    shop.run(2 * SECOND)
    ended = shop.ends(shop.till.submit(order if call == "retry" else calls.reverse(9)))
    assert isinstance(ended.error, StoreDamaged)
    assert shop.do(calls.ship({"mug": 1}, idempotency_key="next")) is None
    assert shop.mugs() == 2


@pytest.mark.slow
def test_receiver_of_a_damaged_snapshot_tells_the_sender_and_asks_another_server():
    shop = RepairCluster(4, late=1, keep=2)
    victim, new = shop.leader, shop.servers[3]
    damage_history(victim)
    new.start()
    shop.until(lambda: new.machine.seq == 8, 3 * SECOND)
    shop.until_repaired(victim)
    assert victim.logged("found damage in a snapshot")


@pytest.mark.slow
def test_read_errors_of_a_receiver_do_not_mark_the_senders_as_damaged():
    shop = RepairCluster(4, late=1, keep=2)
    *senders, new = shop.servers
    new.start()
    fail_checks(new, 3)
    shop.until(lambda: new.machine.seq == 8, 60 * SECOND)
    shop.run(15 * SECOND)
    assert shop.leader.logged("checking this server's store")
    for server in senders:
        assert not server.logged("has a damaged store")
        assert len(server.logged("checking this server's store")) <= 1


@pytest.mark.slow
def test_receiver_returns_to_the_leader_if_its_second_source_has_stopped():
    shop = RepairCluster(4, late=1, keep=2)
    new = shop.servers[3]
    new.start()
    fail_checks(new, 1)
    shop.until(lambda: new.engine.maintenance.rejected)
    shop.server_of(new.engine.maintenance.fetch.source).crash()
    shop.until(lambda: new.machine.seq == 8, 20 * SECOND)


@pytest.mark.slow
def test_receiver_does_not_wait_for_a_checking_leader_after_its_second_source_restarts():
    shop = RepairCluster(4, late=1, keep=2)
    new = shop.servers[3]
    new.start()
    fail_checks(new, 1)
    shop.until(lambda: new.engine.maintenance.rejected)
    second = shop.server_of(new.engine.maintenance.fetch.source)
    second.engine.maintenance.sender._next_snapshot_at = shop.now + 4 * SECOND
    shop.leader.engine.maintenance.sender._next_snapshot_at = shop.now + 120 * SECOND
    shop.until(lambda: shop.leader.logged("checking this server's store"))
    second.crash(keep_store=True)
    shop.run(2 * SECOND)
    second.start()
    shop.until(lambda: new.machine.seq == 8, 20 * SECOND)


@pytest.mark.slow
def test_old_rejection_does_not_make_an_idle_sender_check_every_snapshot():
    shop = RepairCluster(4, late=1, keep=2)
    new = shop.servers[3]
    new.start()
    fail_checks(new, 1)
    shop.until(lambda: new.machine.seq == 8)
    leader, backup_client = shop.leader, 999
    for _ in range(3):
        shop.run(60 * SECOND)
        pull, applied = SnapshotPull(b"", 0, 0, 0), leader.machine.position.index
        leader.engine.maintenance.on_pull(backup_client, pull, applied, shop.now)
    assert len(leader.logged("checking this server's store")) == 1


@pytest.mark.slow
def test_repair_keeps_its_source_when_a_report_shares_no_sample(monkeypatch):
    shop = RepairCluster()
    victim = shop.followers[0]
    for server in shop.servers:
        server.engine.maintenance.sender._next_snapshot_at = shop.now + 8 * SECOND
    victim.engine.repair.on_damage("a row fails its checksum")
    shop.until(lambda: victim.logged("requesting a snapshot"))
    monkeypatch.setattr(Comparison, "agrees", lambda self, report: None)
    shop.until_repaired(victim)
    assert len(victim.logged("requesting a snapshot")) == 1


@pytest.mark.slow
def test_sender_survives_a_read_error_in_its_snapshot():
    shop = RepairCluster(4, late=1, keep=2)
    new, sender = shop.servers[3], shop.leader.engine.maintenance.sender
    new.start()
    shop.until(lambda: sender._snapshot is not None)
    sender._snapshot.close()
    shop.until(lambda: new.machine.seq == 8)
    assert new.logged("cannot send a snapshot")


@pytest.mark.slow
def test_server_without_a_store_contributes_the_longest_log():
    shop = RepairCluster(keep=5)
    victim, (behind, absent) = shop.leader, shop.followers
    behind.crash(keep_store=True)
    shop.do(calls.ship({"mug": 2}))
    absent.crash()
    victim.crash(keep_store=False)
    victim.start()
    assert withdrawn(victim)
    behind.start()
    assert shop.mugs() == 3
    shop.until_repaired(victim)


@pytest.mark.slow
def test_only_voter_is_repaired_from_its_learner():
    shop = RepairCluster(2, voters=1)
    damage_level(shop.leader)
    assert shop.do(calls.ship({"mug": 2})) is None
    shop.until_repaired(shop.servers[0])
    assert shop.mugs() == 3


@pytest.mark.slow
def test_damaged_learner_is_promoted_only_after_its_repair():
    shop = RepairCluster(3, voters=1, late=1)
    leader, victim, new = shop.servers
    victim.engine.repair._fetch_at = shop.now + 10 * SECOND
    damage_history(victim)
    scrub_now(victim)
    new.start()
    shop.run(9 * SECOND)
    assert shown(leader)["s2"] == ("learner", False)
    shop.until(lambda: shown(leader)["s2"] == ("follower", True))


@pytest.mark.slow
def test_damaged_server_in_a_minority_does_not_fail_queries_for_the_cluster():
    shop = RepairCluster()
    victim = shop.followers[0]
    shop.isolate(victim)
    damage_history(victim)
    scrub_now(victim)
    shop.run(5 * SECOND)
    assert victim.engine.repair._client_handler.reads.has_intact_peer


@pytest.mark.slow
def test_consecutive_repairs_slow_down():
    shop = RepairCluster()
    victim = shop.followers[0]
    for _ in range(20):
        victim.engine.repair.on_damage("a bad disk")
        shop.run(SECOND)
    assert repairs(victim) == 5


# --- a sole server --------------------------------------------------------------------------------


@pytest.mark.slow
def test_sole_server_fails_only_the_calls_that_need_damaged_rows():
    shop = RepairCluster(1, voters=1)
    damage_history(shop.leader)
    assert shop.ledger_error() == StoreDamaged.code
    assert shop.do(calls.reverse(4)) == StoreDamaged.code
    assert shop.do(calls.ship({"mug": 2})) is None
    assert shop.mugs() == 3


@pytest.mark.slow
@pytest.mark.parametrize("while_stopped", [False, True])
def test_sole_server_postpones_only_the_expiry_that_needs_a_damaged_level(while_stopped):
    shop = RepairCluster(1, voters=1)
    server = shop.leader
    shop.do(calls.put_item("tea"))
    shop.do(calls.receive({"tea": 1}))
    for sku in ("mug", "tea"):
        assert shop.do(calls.reserve({sku: 1}, ttl=3)) is None
    if while_stopped:
        server.crash(keep_store=True)
        shop.run(4 * SECOND)
        server.start()
    damage_level(server)
    shop.run(4 * SECOND)
    assert shop.do(calls.ship({"tea": 1})) is None
    assert server.machine.damage_rejections == 1
    tamper(server, "UPDATE levels SET on_hand = 5 WHERE sku = 'mug'")
    server.machine._database.damage = ""
    assert server.machine.problems() == []


def test_sole_server_logs_no_command_that_it_could_not_replay_after_a_crash():
    shop = RepairCluster(1, voters=1)
    order = calls.reserve({"mug": 1}, idempotency_key="order")
    shop.do(order)
    damage_level(shop.leader)
    scrub_now(shop.leader)
    shop.run(2 * SECOND)
    assert shop.do(calls.ship({"mug": 1})) == shop.do(calls.fulfill(1)) == StoreDamaged.code
    assert shop.leader.machine.damage_rejections == 0
    assert shop.do(order) is None
    assert shop.do(calls.ship({"tea": 1})) == "unknown_item"


def test_rejection_for_damage_is_sent_only_once_nobody_can_replay_the_entry():
    shop = RepairCluster(2, voters=1, late=1)
    server, new = shop.servers
    damage_level(server)
    server.sync_us = SECOND // 5
    assert shop.do(calls.ship({"mug": 2})) == StoreDamaged.code
    assert server.storage._durable.entries == []
    new.start()
    shop.run(4 * SECOND)
    assert new.machine.seq == 0
    assert shop.do(calls.reverse(3)) == StoreDamaged.code
    assert shop.do(calls.put_item("tea")) is None


@pytest.mark.slow
def test_only_voter_keeps_selling_when_a_learner_returns_too_late_to_help():
    shop = RepairCluster(2, voters=1)
    server, learner = shop.servers
    learner.crash(keep_store=True)
    server.crash(keep_store=True)
    server.start()
    damage_level(server)
    assert shop.do(calls.ship({"mug": 2})) == StoreDamaged.code
    learner.start()
    shop.run(4 * SECOND)
    damage_history(server)
    assert shop.ledger_error() == StoreDamaged.code
    assert shop.do(calls.reverse(3)) == StoreDamaged.code
    assert shop.do(calls.put_item("tea")) is None


@pytest.mark.slow
def test_sole_server_stops_instead_of_rejecting_an_acknowledged_sale_on_replay(tmp_path):
    shop = RepairCluster(1, voters=1)
    server = shop.leader
    copy = server.machine.snapshot_writer(tmp_path)()
    assert shop.do(calls.ship({"mug": 2})) is None
    server.crash()
    server.start(machine=StateMachine.from_snapshot(copy.read(0, copy.size_bytes), copy.head))
    damage_level(server)
    with pytest.raises(StoreDamaged, match=r"Keep all files.*distinv salvage"):
        shop.run(10 * SECOND)
