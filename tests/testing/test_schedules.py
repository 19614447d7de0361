"""The scripted schedules reach their scenarios, and the servers survive them."""

import json
from pathlib import Path

import pytest
from attrs import evolve
from support.sweeps import sweep

from distinv.cli.main import main
from distinv.errors import ConfigError
from distinv.testing.simulator.commands import campaign, trace
from distinv.testing.simulator.commands.shrink import failure_class
from distinv.testing.simulator.injected_bugs import CANARY, EXPOSED_BY, INJECTED_BUGS
from distinv.testing.simulator.scenario import Heal, Scenario, Schedule, Script
from distinv.testing.simulator.schedules import SCHEDULES
from distinv.testing.simulator.simulation import Outcome, Simulation, simulate

pytestmark = pytest.mark.slow

LIGHT = ("clients=2", "callers=1", "think_us=200000")
"""Settings for a light workload, because client calls dominate the time that a run takes."""


def run_light(schedule: Schedule, seed: int, *, trace: bool = False) -> Outcome:
    return simulate(seed, plan=schedule.draw(seed).changed(LIGHT), schedule=schedule, trace=trace)


def first_failing(bug: str, name: str, *kinds: str) -> int | None:
    """Return the first seed with which the schedule fails in one of these ways."""
    with INJECTED_BUGS[bug]():
        runs = (run_light(SCHEDULES[name], seed) for seed in range(30))
        return next((run.seed for run in runs if failure_class(run) in kinds), None)


@pytest.mark.parametrize("name", SCHEDULES)
def test_schedule_runs_to_completion(name: str) -> None:
    """A schedule that does not reach its scenario fails with "situation"."""
    outcome = run_light(SCHEDULES[name], 0)
    assert outcome.failure == ""
    assert outcome.commands > 0


@pytest.mark.parametrize("name", SCHEDULES)
@pytest.mark.sampled
def test_schedule_runs_to_completion_for_many_seeds(name: str) -> None:
    """For more seeds, run `distinv simulate --schedule all --seeds 0:200`."""
    for seed in range(4):
        outcome = simulate(seed, schedule=SCHEDULES[name])
        assert outcome.failure == "", f"seed {seed}"
        assert outcome.commands > 0


@pytest.mark.parametrize("bug", sweep(EXPOSED_BY, default=2))
@pytest.mark.sampled
def test_schedule_exposes_its_injected_bug(bug: str) -> None:
    assert first_failing(bug, EXPOSED_BY[bug], "safety", "liveness") is not None


def test_voter_swap_scenario_detects_a_leader_that_ignores_the_old_voters() -> None:
    """The bug shows in the variant that partitions the new voter together with the leader."""
    assert first_failing("old-set-forgotten", "swap-and-election", "safety") is not None


def test_every_schedule_has_a_distinct_summary() -> None:
    assert set(EXPOSED_BY.values()) <= set(SCHEDULES)
    assert len({schedule.summary for schedule in SCHEDULES.values()}) == len(SCHEDULES)
    assert all(schedule.summary.endswith(".") for schedule in SCHEDULES.values())


def test_schedule_is_deterministic_for_a_seed() -> None:
    schedule = SCHEDULES["unsynced-change"]
    first, again, other = (run_light(schedule, seed).digest for seed in (0, 0, 1))
    assert first == again != other


# --- scripting ------------------------------------------------------------------------------------


def schedule_of(script: object, servers: int = 3) -> Schedule:
    return Schedule("test", script, servers, ())  # type: ignore[arg-type]


def test_unmet_condition_is_reported_as_a_setup_failure() -> None:
    def never(scenario: Scenario) -> Script:
        yield scenario.until("pigs fly", lambda: False, within_us=100_000)

    assert run_light(schedule_of(never), 1).failure == "situation: timed out waiting until pigs fly"


def test_failed_assumptions_and_failed_checks_are_reported_differently() -> None:
    def insists(scenario: Scenario) -> Script:
        yield from scenario.wait_for_leader()
        scenario.assume(scenario.leader is None, "there is no leader")

    def demands(scenario: Scenario) -> Script:
        yield from scenario.wait_for_leader()
        scenario.check(scenario.leader is None, "there is no leader")

    assert (
        run_light(schedule_of(insists), 1).failure == "situation: expected that there is no leader"
    )
    assert run_light(schedule_of(demands), 1).failure == "safety: expected that there is no leader"


def test_timeout_of_a_required_condition_is_reported_as_a_liveness_failure() -> None:
    def before(scenario: Scenario) -> Script:
        yield evolve(scenario.eventually("pigs fly", lambda: False), within_us=100_000)

    def after(scenario: Scenario) -> Script:
        yield Heal(tuple(scenario.servers))
        yield scenario.until("pigs fly", lambda: False, within_us=100_000)

    for script in (before, after):
        failure = run_light(schedule_of(script, servers=1), 1).failure
        assert failure == "liveness: timed out waiting until pigs fly"


def test_servers_stay_down_unless_the_script_heals_them() -> None:
    def only_two(scenario: Scenario) -> Script:
        yield from scenario.wait_for_leader()
        yield Heal(tuple(scenario.servers[:2]))
        scenario.check(not scenario.servers[2].alive, "the third server is down")

    outcome = run_light(schedule_of(only_two), 1, trace=True)
    assert outcome.failure == ""
    assert any("server-2" in line and "stays down" in line for line in outcome.lines)


def test_all_servers_recover_at_the_end_of_a_script_by_default() -> None:
    def short(scenario: Scenario) -> Script:
        yield scenario.sleep(1_000)

    run = Simulation(1, SCHEDULES["unsynced-change"].draw(1), schedule=schedule_of(short))
    assert run.run().failure == ""
    assert run.cluster.servers[1].alive, "all servers should heal"


def test_scenario_setup_fails_if_leadership_goes_to_a_crashed_server() -> None:
    def make_lead(scenario: Scenario) -> Script:
        yield from scenario.wait_for_leader()
        (other, *_) = [server for server in scenario.servers if server is not scenario.leader]
        other.crash()
        yield from scenario.make_lead(other)

    outcome = run_light(schedule_of(make_lead), 1)
    assert failure_class(outcome) == "situation"
    assert "leads" in outcome.failure


# --- command line ---------------------------------------------------------------------------------


def test_schedule_list_prints_names_and_summaries(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["simulate", "--schedule", "list"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in lines] == list(SCHEDULES)
    assert "The only voter adds two more voters, but loses power" in lines[0]


def test_selecting_all_schedules_runs_them_in_order(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def nothing(scenario: Scenario) -> Script:
        yield scenario.sleep(1)

    for name in SCHEDULES:
        monkeypatch.setitem(SCHEDULES, name, schedule_of(nothing, servers=1))
    assert main(["simulate", "--schedule", "all", "--seeds", "0:1", "--jobs", "1"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[1] for line in lines if line.startswith("schedule ")] == list(SCHEDULES)
    assert not any("faults injected" in line for line in lines)


def test_schedule_trace_includes_the_script_steps(capsys: pytest.CaptureFixture[str]) -> None:
    arguments = ["simulate", "--schedule", "promoted-unaware", "--seed", "2"]
    assert main([*arguments, "--trace"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert any("schedule   the voter change is committed" in line for line in lines)
    assert lines[-1] == "seed 2 passes"
    assert main([*arguments, "--json"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert lines[0] == f"trace {report['trace']}"
    assert report["again"] == "distinv simulate --seed 2 --trace --schedule promoted-unaware"


def test_failing_schedule_prints_the_replay_command(capsys: pytest.CaptureFixture[str]) -> None:
    bug, name = "old-set-forgotten", "unsynced-change"
    seed = first_failing(bug, name, "safety")
    assert seed is not None
    seeds = range(seed, seed + 1)
    assert campaign.run(seeds=seeds, jobs=1, injected_bug=bug, schedule=name, settings=LIGHT) == 1
    printed = capsys.readouterr().out
    assert f"distinv simulate --seed {seed} --trace --schedule {name} --inject-bug {bug}" in printed
    assert trace.run_seed(seed, injected_bug=bug, schedule=name, settings=LIGHT) == 1


def test_failing_schedule_can_be_shrunk(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fails(scenario: Scenario) -> Script:
        yield scenario.sleep(1)
        scenario.check(False, "pigs fly")

    monkeypatch.setitem(SCHEDULES, "fails", schedule_of(fails))
    seed = next(seed for seed in range(40) if SCHEDULES["fails"].draw(seed).clients > 1)
    assert trace.run_seed(seed, injected_bug=CANARY, schedule="fails", shrink=True) == 1
    again = capsys.readouterr().out.splitlines()[-1]
    assert f"--schedule fails --inject-bug {CANARY} --set clients=1 " in again


def test_record_file_of_another_schedule_is_rejected(tmp_path: Path) -> None:
    record = tmp_path / "runs.jsonl"
    campaign.run(seeds=range(1), jobs=1, record=record, schedule="unsynced-change")
    with pytest.raises(ConfigError, match="recorded with different code or options"):
        campaign.run(seeds=range(1), jobs=1, record=record)


@pytest.mark.parametrize(
    "arguments",
    [
        ["--schedule", "nope"],
        ["--schedule", "nope", "--seed", "1"],
        ["--schedule", "all", "--seed", "1"],
    ],
)
def test_unknown_schedule_error_lists_the_choices(
    arguments: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["simulate", *arguments]) == 2
    assert "choose from unsynced-change, swap-and-election" in capsys.readouterr().err


def test_record_file_is_rejected_when_all_schedules_are_selected(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    record = tmp_path / "runs.jsonl"
    assert main(["simulate", "--schedule", "all", "--record", str(record)]) == 2
    assert "--record cannot be combined with --schedule all" in capsys.readouterr().err


def test_schedule_accepts_a_modified_plan() -> None:
    schedule = SCHEDULES["swap-and-election"]
    plan = evolve(schedule.draw(5), clients=1, loss=0.0)
    outcome = simulate(5, schedule=schedule, plan=plan)
    assert outcome.failure == ""
    assert outcome.plan == plan


@pytest.mark.parametrize("name", ["clock-ten-years-ahead", "removed-while-one-is-down"])
def test_schedule_passes_with_one_second_syncs(name: str) -> None:
    """With such disks an election can take over 10 s, which must not count as a failure.

    All servers lag, but the one that is down must still be the one to lose its vote.
    """
    schedule = SCHEDULES[name]
    plan = schedule.draw(0).changed([*LIGHT, "sync_us=1000000", "think_us=2000000"])
    assert simulate(0, plan=plan, schedule=schedule).failure == ""
