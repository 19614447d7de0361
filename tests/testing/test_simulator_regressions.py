"""Regression tests that reproduce simulator failures with deterministic scripts."""

from collections.abc import Callable
from random import Random
from typing import Any
from unittest.mock import Mock

import pytest
from attrs import evolve

from distinv.client.open_calls import Completion
from distinv.core.events import ProtocolReported
from distinv.entry import NodeId
from distinv.errors import NoQuorum, OutcomeUnknown, StoreDamaged, TimedOut
from distinv.sharedlog import snapshots
from distinv.sharedlog.relay import Relay
from distinv.testing.simulator.cluster.cluster import SimCluster
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.settings import EVENTS_MAX, FAST_TIMING, MS
from distinv.testing.simulator.cluster.world import Spinning, World
from distinv.testing.simulator.faults.kinds import ChangeKey, Damage
from distinv.testing.simulator.faults.restore import lose_history
from distinv.testing.simulator.faults.shared_log import lose_records
from distinv.testing.simulator.plan import Plan, draw_plan
from distinv.testing.simulator.scenario import Scenario, Schedule, Script
from distinv.testing.simulator.simulation import Simulation, simulate
from distinv.wire.versions import NEWEST_PROTOCOL

CALM = {
    "born": True,
    "late": (),
    "faults": (),
    "election": "bully",
    "loss": 0.0,
    "duplicate": 0.0,
    "cancel": 0.0,
    "delay_us": 100,
    "sync_us": 1 * MS,
    "slow_disk": -1,
    "skew_us": 0,
    "clients": 1,
    "callers": 1,
    "think_us": 20 * MS,
    "duration_us": 100 * MS,
    "tight": False,
    "evict_us": 600_000 * MS,
    "heal_all": False,
}


def calm_plan(servers: int, **settings: Any) -> Plan:
    return evolve(draw_plan(1), servers=servers, **{**CALM, **settings})


def calm(servers: int, **settings: Any) -> SimCluster:
    """Return a fault-free run that has not started yet. Its first servers are the voters."""
    plan = calm_plan(servers, **settings)
    return Simulation(0, plan).cluster


def running(servers: int, **settings: Any) -> SimCluster:
    """Return a run in which every server has applied commands."""
    run = calm(servers, **settings)
    for process in [*run.servers, *run.clients]:
        process.start()
    wait(run, lambda: all(server.applied > 5 for server in run.servers))
    return run


def wait(run: SimCluster, condition: Callable[[], bool]) -> None:
    assert run.world.run_until(run.world.now + 5_000 * MS, condition)


def let_pass(run: SimCluster, duration_us: int) -> None:
    run.world.run_until(run.world.now + duration_us, lambda: False)


def learner_of(run: SimCluster) -> SimServer:
    (learner,) = [each for each in run.servers if each.node_id not in run.budget.sets()[-1]]
    return learner


# --- server bugs ----------------------------------------------------------------------------------


def with_unrecorded_snapshot(**settings: Any) -> tuple[SimCluster, SimServer, Mock]:
    """Return a run, a server whose disk stalled while fetching a snapshot, and a spy on its
    fetches.

    If the server started a second fetch now, a crash would leave a store that does not match its
    journal.
    """
    run = running(2, keep=3, think_us=100 * MS, **settings)
    server = run.servers[1]
    server.lose_disk()
    begin = server._snapshots.begin = Mock(wraps=server._snapshots.begin)
    let_pass(run, 1_000 * MS)
    server.start()
    wait(run, lambda: begin.called)
    server.disk.stall(run.world.now + 2_000 * MS)
    wait(run, lambda: server.applied > 5)
    return run, server, begin


@pytest.mark.slow
def test_follower_delays_second_snapshot_until_the_first_is_journaled() -> None:
    run, server, _ = with_unrecorded_snapshot()
    maintenance, leader = server.engine.maintenance, run.servers[0].node_id
    maintenance.want(leader, server.now)
    assert maintenance.fetch.source is None
    let_pass(run, 2_100 * MS)
    maintenance.want(leader, server.now)
    assert maintenance.fetch.source == leader


@pytest.mark.slow
def test_relay_delays_second_snapshot_until_the_first_is_journaled(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    # The other relay would otherwise hold the log, and no second snapshot would be needed.
    monkeypatch.setattr(Relay, "_is_catching_up", lambda *_: False)
    run, server, begin = with_unrecorded_snapshot(shared_log=True)
    server.pause(run.world.now + 1_000 * MS)
    let_pass(run, 1_800 * MS)
    assert begin.call_count == 1
    wait(run, lambda: begin.call_count > 1)


@pytest.mark.slow
def test_restarted_server_keeps_a_received_snapshot_until_there_is_a_leader() -> None:
    """Only a leader makes the restored commit index usable, so the snapshot must wait for one."""
    run = running(5, misread=0.01, payload_bytes=32_000)  # Read errors shorten the repair timers.
    (damaged,) = run.servers_at("leader")
    _, *stopped = [each for each in run.servers if each is not damaged]
    applied = damaged.applied
    assert damaged.damage("diverge")
    for server in (damaged, *stopped):
        server.crash()
    damaged._applied_mark = applied
    damaged.discard_store()
    let_pass(run, 1_500 * MS)
    for server in stopped:
        server.start()
    wait(run, lambda: not damaged.is_spoiled)
    assert damaged.snapshots_passed == 1


@pytest.mark.slow
@pytest.mark.parametrize("number", [0, 2], ids=["the replacement", "another relay"])
def test_wrong_relay_is_outvoted_once_a_replaced_one_is_unreachable(number: int) -> None:
    # Read errors shorten the repair timers.
    run = running(3, shared_log=True, misread=0.01, think_us=400 * MS)
    replaced = run.servers[0]
    wrong = run.servers[number]
    replaced.lose_disk()
    run.start(replaced)
    wait(run, lambda: replaced.applied > 5)
    assert wrong.damage("diverge")
    wait(run, lambda: wrong.engine.node.is_suspect)
    silence_us = wrong.engine.node.members.silence_us
    assert run.world.run_until(run.world.now + silence_us, lambda: bool(wrong.engine.repair.damage))


@pytest.mark.slow
def test_briefly_silent_relay_counts_although_a_newer_one_has_its_addresses() -> None:
    """The observer cannot tell this from a slow container on another host."""
    run = running(3, shared_log=True, misread=0.01, think_us=40 * MS)
    silent, _, observer = run.servers
    silent.lose_disk()
    run.start(silent)
    let_pass(run, 3_000 * MS)
    survey = observer.engine.repair._take_survey(observer.engine.node.now)
    assert len(survey.recent_reports) == 2
    assert survey.majority() == 3


@pytest.mark.slow
def test_relays_with_equal_addresses_count_while_they_write_to_the_log() -> None:
    """Containers on different hosts can have equal addresses. Two of five are no majority."""
    run = running(5, shared_log=True, misread=0.01, think_us=40 * MS)
    let_pass(run, 600 * MS)
    for server in run.servers:
        relay = server.engine.node
        relay.settings = evolve(relay.settings, addresses=lambda: [("container", 7000)])
        relay._addresses_at = relay._announce_at = relay.now
    let_pass(run, 500 * MS)
    observer = run.servers[0]
    for unheard in run.servers[3:]:
        run.world.block(unheard.host, observer.host, run.world.now + 100_000 * MS)
    let_pass(run, 1_000 * MS)
    survey = observer.engine.repair._take_survey(observer.engine.node.now)
    assert len(survey.recent_reports) == 2
    assert survey.majority() == 3


def only_saver(run: SimCluster, monkeypatch: pytest.MonkeyPatch) -> SimServer:
    """Return the relay that normally saves snapshots, and keep the others from saving any."""
    saver = min(run.servers, key=lambda each: each.node_id)
    for other in run.servers:
        if other is not saver:
            monkeypatch.setattr(other.engine.node, "_is_snapshot_due", lambda: False)
    return saver


@pytest.mark.slow
@pytest.mark.parametrize("is_repaired", [False, True])
def test_relay_publishes_no_snapshot_of_a_store_that_became_suspect(
    monkeypatch: pytest.MonkeyPatch, is_repaired: bool
) -> None:
    run = running(3, shared_log=True, keep=3, misread=0.01)
    saver = only_saver(run, monkeypatch)
    relay = saver.engine.node
    wait(run, lambda: relay._snapshots.is_saving)
    before = relay._snapshots.latest
    with monkeypatch.context() as patch:
        patch.setattr(Relay, "must_hold_log", True)
        let_pass(run, 50 * MS)  # The copy must be finished, or its own check finds the damage.
        assert saver.damage("diverge")
        wait(run, lambda: relay.is_suspect)
        if is_repaired:
            wait(run, lambda: not relay.is_suspect)
        assert relay._snapshots.is_saving
    wait(run, lambda: not relay._snapshots.is_saving)
    assert relay._snapshots.latest == before


@pytest.mark.slow
@pytest.mark.parametrize(
    ("step", "condition", "copies"),
    [("latest", "is_suspect", 0), ("latest", "withdrawn", 0), ("_has_all", "is_suspect", 1)],
)
def test_relay_checks_its_store_right_before_copying_and_publishing(
    monkeypatch: pytest.MonkeyPatch, step: str, condition: str, copies: int
) -> None:
    run = running(1, shared_log=True, keep=3)
    (saver,) = run.servers
    relay = saver.engine.node
    wait(run, lambda: not relay._snapshots.is_saving)
    before = relay._snapshots.latest
    copies_before = saver._snapshots.own_checks
    ask_log = getattr(snapshots, step)

    async def fail_meanwhile(*arguments: Any) -> Any:
        answer = await ask_log(*arguments)
        setattr(relay, condition, True)
        return answer

    monkeypatch.setattr(snapshots, step, fail_meanwhile)
    wait(run, lambda: relay._snapshots.is_saving)
    wait(run, lambda: not relay._snapshots.is_saving)
    assert relay._snapshots.latest == before
    assert saver._snapshots.own_checks == copies_before + copies


@pytest.mark.slow
@pytest.mark.parametrize("is_idle", [False, True])
@pytest.mark.parametrize("fault", ["wrong store", "silent peer"])
def test_relay_gives_its_peers_a_limited_time_to_dispute_a_snapshot(
    monkeypatch: pytest.MonkeyPatch, fault: str, is_idle: bool
) -> None:
    monkeypatch.setitem(FAST_TIMING, "compact_us", 700 * MS)
    run = running(2, shared_log=True, keep=3, misread=0.01, think_us=150 * MS)
    saver = only_saver(run, monkeypatch)
    schedule = saver.engine.node._snapshots
    wait(run, lambda: schedule.is_saving)
    if is_idle:
        run.clients[0].crash()
    if fault == "wrong store":
        assert saver.damage("diverge")
    else:
        max(run.servers, key=lambda each: each.node_id).crash()
    wait(run, lambda: not schedule.is_saving)
    assert (schedule.latest is None) == (fault == "wrong store")


# --- fault budget ---------------------------------------------------------------------------------


@pytest.mark.parametrize(("servers", "removed"), [(3, 2), (5, 1), (2, 1)])
def test_all_servers_are_repaired_if_faulty_ones_could_become_a_majority(
    servers: int, removed: int
) -> None:
    """With two servers, the only voter is removed and the learner takes its place."""
    run = calm(servers)
    assert len(run.budget.choose_quorum()) < servers
    for server in run.servers[:removed]:
        run.budget.change_vote(server, votes=False)
    assert run.budget.choose_quorum() == run.servers


def test_single_server_is_chosen_as_the_quorum_even_before_bootstrap() -> None:
    run = calm(1, born=False)
    assert run.budget.choose_quorum() == run.servers


@pytest.mark.slow
def test_simulator_does_not_wipe_a_learner_that_may_soon_become_a_voter() -> None:
    run = running(4)
    assert run.budget.may_lose(learner_of(run))
    run.budget.change_vote(run.servers[0], votes=False)
    assert not run.budget.may_lose(learner_of(run))


@pytest.mark.slow
def test_simulator_delays_voter_removal_until_the_leader_notices_a_lost_disk() -> None:
    run = running(4)
    run.budget.lose(learner_of(run))
    assert not run.budget.may_remove(run.servers[0])
    wait(run, lambda: run.budget.may_remove(run.servers[0]))


@pytest.mark.slow
def test_simulator_does_not_corrupt_a_learner_that_the_quorum_may_need() -> None:
    run = running(6, evict_us=300 * MS)
    assert run.budget.may_lose(learner_of(run), rots=True)
    assert run.servers[0].disk.rot(0.0)
    assert not run.budget.may_lose(learner_of(run), rots=True)


# --- slow disks -----------------------------------------------------------------------------------


def test_slow_disks_raise_the_event_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    quick, slow = calm(3), calm(3, sync_us=1_000 * MS)
    monkeypatch.setattr(World, "events", EVENTS_MAX + 1)
    slow.world.check_spinning()
    with pytest.raises(Spinning):
        quick.world.check_spinning()


@pytest.mark.slow
def test_slow_disks_extend_timeouts_fivefold() -> None:
    """A factor of three is too small if two servers reject the leader one after the other."""

    def late(scenario: Scenario) -> Script:
        yield scenario.until(
            "450 ms have passed", lambda: scenario.world.now > 450 * MS, within_us=100 * MS
        )

    schedule = Schedule("late", late, 1, ())
    assert simulate(0, plan=calm_plan(1), schedule=schedule).failure.startswith("situation")
    assert simulate(0, plan=calm_plan(1, sync_us=1_000 * MS), schedule=schedule).failure == ""


# --- the simulated world --------------------------------------------------------------------------


@pytest.mark.slow
def test_version_is_unknown_while_a_vanished_learner_is_expected() -> None:
    """A new leader waits for a learner of which it had only a beacon, but not forever."""
    idle_us = 2_000 * MS
    run = running(3, idle_us=idle_us)
    history = run.world.history
    wait(run, lambda: history.acquainted() is not None)
    beacon = ProtocolReported(NodeId(9), NEWEST_PROTOCOL, "server-9", proved=False)
    server = run.servers[1]
    server.engine.consensus.step(beacon, server.now)
    assert history.acquainted() is None
    let_pass(run, idle_us - 100 * MS)
    assert history.acquainted() is None
    let_pass(run, 500 * MS)
    assert history.acquainted() is not None


@pytest.mark.slow
def test_wiped_server_gets_both_keys_during_a_key_rotation() -> None:
    run = running(3, sealed=True)
    old, new, server = run.world.key, run.world.next_key, run.servers[0]
    assert ChangeKey(0, "add").inject(run)
    assert ChangeKey(0, "use").inject(run)
    server.lose_disk()
    server.start()
    assert server.has_key(old)
    assert server.has_key(new)


@pytest.mark.slow
def test_sim_client_retries_its_final_command_after_session_expiry() -> None:
    run = running(1)
    (client,) = run.clients
    client.wind_up()
    run.world.history.model.sessions.clear()
    client.wake = wake = Mock()
    issued = client.issued
    client._on_completion(Completion(client._final[0], None, OutcomeUnknown()))
    assert client.issued == issued + 1
    wake.assert_called()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("other_switch", "repeats"), [(None, False), (-0.1, False), (0.4, False), (0.6, True)]
)
def test_final_switch_is_repeated_only_if_others_took_over_half_of_its_time(
    other_switch: float | None, repeats: bool
) -> None:
    run = running(1)
    (client,) = run.clients
    switches = run.world.history.switches
    client.switch_finally(Random(0))
    if other_switch is not None:
        switches.succeeded_at = run.world.now + round(other_switch * client._deadline_us)
    client._on_completion(Completion(client._final[0], None, OutcomeUnknown()))
    assert len(switches.calls) == (2 if repeats else 1)
    assert client.final_done != repeats
    assert bool(client.problems) != repeats


@pytest.mark.slow
def test_outdated_client_may_time_out_during_an_election() -> None:
    """After a restore its calls wait for their whole timeout, and then name the current problem."""
    run = running(1)
    (client,) = run.clients
    client.on_restore()
    assert not client._is_excused(NoQuorum())
    client.session.traffic.reports.on_other_history(client.session.servers[0], client.now)
    assert client._is_excused(NoQuorum())
    assert not client._is_excused(TimedOut())


@pytest.mark.slow
def test_simulated_restore_waits_for_a_snapshot_check_that_outlasts_a_call() -> None:
    run = running(1, shared_log=True, heal_all=True, keep=3, check_us=12_000 * MS)
    run.heal(run.servers)
    run.clients[0].wind_up()
    let_pass(run, 13_000 * MS)
    assert run.servers[0].engine.node._snapshots.latest
    assert lose_history(run) == ""
    assert not run.clients[0]._is_excused(TimedOut())


@pytest.mark.slow
def test_simulated_log_rollback_loses_at_least_one_command(monkeypatch: pytest.MonkeyPatch) -> None:
    """A server that continues from a snapshot cannot detect the loss of an empty record."""
    run, seqs = Simulation(0, calm_plan(2, shared_log=True, heal_all=True)), []
    monkeypatch.setattr(
        "distinv.testing.simulator.simulation.lose_records",
        lambda cluster: seqs.append(run.world.history.model.seq) or lose_records(cluster),
    )
    assert run.run().failure == ""
    assert run.cluster.service.has_forgotten
    assert run.world.history.model.seq > seqs[0]


@pytest.mark.slow
def test_refused_final_call_is_repeated_after_the_operator_breaks_a_tie(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Two stores differ, and the third server cannot decide because it needs a snapshot."""
    fault = Damage(0, "leader", "diverge")
    simulation = Simulation(0, calm_plan(3, keep=3, heal_all=True, faults=(fault,)))
    run, pair = simulation.cluster, simulation.cluster.servers[:2]
    for process in [*run.servers, *run.clients]:
        process.start()
    wait(run, lambda: all(each.applied > 5 for each in run.servers))
    last = run.servers[2].engine.node.log.last_index
    run.servers[2].crash()
    wait(run, lambda: all(each.engine.node.log.base.index > last for each in pair))
    assert fault.inject(run)
    wait(run, lambda: all(each.engine.node.is_suspect for each in pair))
    refuse = Mock(side_effect=StoreDamaged("a level is unreadable"))
    monkeypatch.setattr(
        next(each for each in pair if each.is_spoiled).engine.machine, "check_rows_for", refuse
    )
    monkeypatch.setattr(Plan, "progress_us", 5_000 * MS)
    assert simulation._run_liveness_phase() == ""
    refuse.assert_called()
    (client,) = run.clients
    assert client.answered == client.issued
