"""The simulator checks that a cluster returns to full strength, and harms no intact store."""

import pytest
from small_plans import MS, RECOVERY_BUGS, calm_plan
from support.sweeps import sweep

from distinv.core import autopilot
from distinv.server.peers.dissolving import Outdated
from distinv.server.peers.lost_journal import Rejoining
from distinv.server.store.repair import Repair
from distinv.testing.simulator.cluster import server_checks
from distinv.testing.simulator.cluster.settings import LATER_SEEDS
from distinv.testing.simulator.faults.kinds import Crash, Damage, LoseWrite, Rot
from distinv.testing.simulator.injected_bugs import INJECTED_BUGS
from distinv.testing.simulator.plan import Plan, draw_plan
from distinv.testing.simulator.simulation import simulate

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("bug", sweep(RECOVERY_BUGS, default=1))
@pytest.mark.sampled
def test_simulator_detects_injected_recovery_bug(bug: str) -> None:
    plan, symptom = RECOVERY_BUGS[bug]
    with INJECTED_BUGS[bug]():
        seed = next(seed for seed in range(1, 10) if symptom in simulate(seed, plan=plan).failure)
    assert simulate(seed, plan=plan).failure == ""


def test_only_later_seeds_draw_setbacks_read_errors_and_slow_checks() -> None:
    assert not any(draw_plan(seed).tests_recovery for seed in range(200))
    plans = [draw_plan(LATER_SEEDS + number) for number in range(200)]
    assert any(plan.setbacks > 1 for plan in plans)
    assert any(plan.misread for plan in plans)
    slow = [plan for plan in plans if plan.check_us]
    assert slow
    assert all(plan.check_us > plan.make_config().timing.link_idle_us for plan in slow)


@pytest.mark.parametrize("shared_log", [False, True])
def test_stores_are_damaged_in_turn_but_never_a_majority(shared_log: bool) -> None:
    """The rows are deleted, because a sale could overwrite a changed row and so repair it."""
    faults = (
        Damage(700 * MS, "server-0", "missing-level"),
        Damage(700 * MS + 1, "server-1", "missing-level"),
        Damage(1_900 * MS, "server-2", "missing-level"),
    )
    plan = calm_plan(*faults, duration_us=2_000 * MS, shared_log=shared_log, payload_bytes=32_000)
    outcome = simulate(1, plan=plan, trace=True)
    assert outcome.failure == ""
    is_damaged = False
    victims = set()
    for line in outcome.lines:
        if line.endswith("has a damaged store (missing-level)"):
            assert not is_damaged
            is_damaged = True
            victims.add(line.split()[2])
        if "replaced the damaged store" in line:
            is_damaged = False
    assert len(victims) > 1
    assert not is_damaged


def test_giving_up_a_repaired_store_fails_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    original = Repair.on_installing

    def keep_the_mark(repair: Repair, now: int) -> None:
        original(repair, now)
        repair.damage = "it was damaged once"

    monkeypatch.setattr(Repair, "on_installing", keep_the_mark)
    plan = calm_plan(Damage(700 * MS, "server-0", "level"), duration_us=800 * MS)
    assert "server-0 gave up an intact store" in simulate(1, plan=plan).failure


def test_voter_set_that_stays_small_fails_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(autopilot, "odd_voters", lambda count, most: 1)
    monkeypatch.setattr(Plan, "progress_us", 1_500 * MS)
    # With some seeds, the message names an entry that is still on its way instead.
    outcome = simulate(LATER_SEEDS + 1, plan=calm_plan(late=(1, 2)))
    assert outcome.failure.endswith("only 1 of 3 servers vote")


# --- damaged journals -----------------------------------------------------------------------------

WITHOUT_MAJORITY = calm_plan(
    LoseWrite(700 * MS, "server-0", MS),
    Crash(700 * MS + 1, "server-1", 5_000 * MS),
    duration_us=3_000 * MS,
)
"""A plan in which one server loses its journal, and another is down until the faults end."""


def time_of(text: str, lines: tuple[str, ...]) -> float:
    return next(float(line.split()[0]) for line in lines if text in line)


@pytest.mark.parametrize("shared_log", [False, True])
def test_server_keeps_its_id_if_its_store_has_the_rotten_entry(shared_log: bool) -> None:
    faults = Rot(900 * MS, "server-0", 0.0), Crash(900 * MS + 1, "server-0", MS)
    plan = calm_plan(
        *faults, keep=30, think_us=20 * MS, duration_us=950 * MS, shared_log=shared_log
    )
    outcome = simulate(1, plan=plan, trace=True)
    assert outcome.failure == ""
    trace = "\n".join(outcome.lines)
    assert "has repaired its journal" in trace
    assert "rejoins" not in trace


def test_server_that_lost_its_last_write_rejoins_once_a_majority_is_back() -> None:
    outcome = simulate(LATER_SEEDS, plan=WITHOUT_MAJORITY, trace=True)
    assert outcome.failure == ""
    assert time_of("rejoins as a new server", outcome.lines) > time_of("heals", outcome.lines)


def test_new_leader_proves_a_quorum_even_if_a_voter_crashes_before_it_serves(monkeypatch) -> None:
    monkeypatch.setattr(server_checks, "is_quorum", lambda sets, running: False)
    assert simulate(LATER_SEEDS, plan=WITHOUT_MAJORITY).failure == ""


def test_rejoining_without_a_leader_fails_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    def trust_any_beacon(rejoining: Rejoining, source: int, beacon: object, now: int) -> None:
        if now >= rejoining._trusts_from:
            rejoining.reset_reason = Outdated(source, rejoining._lost.cluster_id)

    monkeypatch.setattr(Rejoining, "on_beacon", trust_any_beacon)
    failure = simulate(LATER_SEEDS, plan=WITHOUT_MAJORITY).failure
    assert failure.endswith("discards its data although no leader has had a quorum without it")
