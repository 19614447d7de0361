"""The hand-written schedules: their situations come about, and the servers come through them."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from attrs import evolve

from distinv.cli.main import main
from distinv.errors import ConfigError
from distinv.testing.simulator import campaign, story
from distinv.testing.simulator.planted import CANARY, PLANTED, TOLD_BY
from distinv.testing.simulator.schedules import SCHEDULES
from distinv.testing.simulator.shrink import failure_class
from distinv.testing.simulator.simulation import Outcome, Simulation, simulate
from distinv.testing.simulator.stage import Heal, Schedule, Stage, Story

LIGHT = ("clients=2", "callers=1", "think_us=200000")
"""Less work than most worlds have: the time of a run is mostly that of its calls."""


def run_light(schedule: Schedule, seed: int, *, trace: bool = False) -> Outcome:
    return simulate(seed, plan=schedule.draw(seed).changed(LIGHT), schedule=schedule, trace=trace)


def first_failing(bug: str, name: str, *kinds: str) -> int | None:
    """Return the first seed with which the schedule fails in one of these ways."""
    with PLANTED[bug]():
        runs = (run_light(SCHEDULES[name], seed) for seed in range(30))
        return next((run.seed for run in runs if failure_class(run) in kinds), None)


@pytest.mark.parametrize("name", SCHEDULES)
def test_a_schedule_is_told_to_its_end(name: str) -> None:
    """Else it fails: with `situation` when what it is about did not come about."""
    outcome = run_light(SCHEDULES[name], 0)
    assert outcome.failure == ""
    assert outcome.commands > 0


@pytest.mark.sweep
@pytest.mark.parametrize("name", SCHEDULES)
def test_a_schedule_is_told_to_its_end_in_every_world(name: str) -> None:
    """Many more: `distinv simulate --schedule all --seeds 0:200`."""
    for seed in range(8):
        outcome = simulate(seed, schedule=SCHEDULES[name])
        assert outcome.failure == "", f"seed {seed}"
        assert outcome.commands > 0


@pytest.mark.parametrize("bug", TOLD_BY)
def test_a_schedule_shows_the_bug_that_it_is_about(bug: str) -> None:
    assert first_failing(bug, TOLD_BY[bug], "safety", "liveness") is not None


def test_a_swap_that_forgets_the_old_voters_makes_two_histories() -> None:
    """Of its three ways to go, the one in which the newcomer is cut off with the leader."""
    assert first_failing("old-set-forgotten", "swap-and-election", "safety") is not None


def test_every_schedule_has_its_own_story() -> None:
    assert set(TOLD_BY.values()) <= set(SCHEDULES)
    assert len({schedule.summary for schedule in SCHEDULES.values()}) == len(SCHEDULES)
    assert all(schedule.summary.endswith(".") for schedule in SCHEDULES.values())


def test_a_world_is_a_run() -> None:
    schedule = SCHEDULES["unsynced-change"]
    first, again, other = (run_light(schedule, seed).digest for seed in (0, 0, 1))
    assert first == again != other


# --- the stage ------------------------------------------------------------------------------------


def told(tell: object, servers: int = 3) -> Schedule:
    return Schedule("told", tell, servers, ())  # type: ignore[arg-type]


def test_a_situation_that_does_not_come_about_fails_the_run() -> None:
    def never(stage: Stage) -> Story:
        yield stage.until("pigs fly", lambda: False, within_us=100_000)

    assert run_light(told(never), 1).failure == "situation: waited in vain until pigs fly"


def test_what_a_story_insists_on_is_its_situation_and_what_it_demands_is_safety() -> None:
    def insists(stage: Stage) -> Story:
        yield stage.somebody_leads()
        stage.insist(stage.leader is None, "nobody leads")

    def demands(stage: Stage) -> Story:
        yield stage.somebody_leads()
        stage.demand(stage.leader is None, "nobody leads")

    assert run_light(told(insists), 1).failure == "situation: not so: nobody leads"
    assert run_light(told(demands), 1).failure == "safety: not so: nobody leads"


def test_what_servers_owe_is_liveness_before_the_healing_and_everything_is_after_it() -> None:
    def before(stage: Stage) -> Story:
        yield evolve(stage.owed("pigs fly", lambda: False), within_us=100_000)

    def after(stage: Stage) -> Story:
        yield Heal(tuple(stage.servers))
        yield stage.until("pigs fly", lambda: False, within_us=100_000)

    for story_of in (before, after):
        failure = run_light(told(story_of, servers=1), 1).failure
        assert failure == "liveness: waited in vain until pigs fly"


def test_only_who_heals_runs_on() -> None:
    def only_two(stage: Stage) -> Story:
        yield stage.somebody_leads()
        yield Heal(tuple(stage.servers[:2]))
        stage.demand(not stage.servers[2].alive, "the third is down")

    outcome = run_light(told(only_two), 1, trace=True)
    assert outcome.failure == ""
    assert any("server-2" in line and "stays down" in line for line in outcome.lines)


def test_a_story_may_end_without_healing_anybody() -> None:
    def short(stage: Stage) -> Story:
        yield stage.while_passes(1_000)

    run = Simulation(1, SCHEDULES["unsynced-change"].draw(1), schedule=told(short))
    assert run.run().failure == ""
    assert run.servers[1].alive, "all of them heal"


def test_leadership_that_nobody_may_take_is_a_situation_missed() -> None:
    def make_lead(stage: Stage) -> Story:
        yield stage.somebody_leads()
        (other, *_) = [server for server in stage.servers if server is not stage.leader]
        other.crash()
        yield from stage.make_lead(other)

    outcome = run_light(told(make_lead), 1)
    assert failure_class(outcome) == "situation"
    assert "leads" in outcome.failure


# --- the command ----------------------------------------------------------------------------------


def test_the_schedules_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["simulate", "--schedule", "list"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in lines] == list(SCHEDULES)
    assert "A sole leader loses power with its 1 → 3 change unsynced." in lines[0]


def test_all_schedules_are_told_one_after_the_other(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def nothing(stage: Stage) -> Story:
        yield stage.while_passes(1)

    for name in SCHEDULES:
        monkeypatch.setitem(SCHEDULES, name, told(nothing, servers=1))
    assert main(["simulate", "--schedule", "all", "--seeds", "0:1", "--jobs", "1"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[1] for line in lines if line.startswith("schedule ")] == list(SCHEDULES)
    assert not any("faults began" in line for line in lines)


def test_one_world_of_a_schedule_tells_its_story(capsys: pytest.CaptureFixture[str]) -> None:
    arguments = ["simulate", "--schedule", "promoted-unaware", "--seed", "2"]
    assert main([*arguments, "--trace"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert any("story      the change is committed" in line for line in lines)
    assert lines[-1] == "seed 2 passes"
    assert main([*arguments, "--json"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert lines[0] == f"trace {report['trace']}"
    assert report["again"] == "distinv simulate --seed 2 --trace --schedule promoted-unaware"


def test_a_failing_world_is_named_with_what_to_type(capsys: pytest.CaptureFixture[str]) -> None:
    bug, name = "old-set-forgotten", "unsynced-change"
    seed = first_failing(bug, name, "safety")
    assert seed is not None
    seeds = range(seed, seed + 1)
    assert campaign.run(seeds=seeds, jobs=1, plant=bug, schedule=name, settings=LIGHT) == 1
    printed = capsys.readouterr().out
    assert f"distinv simulate --seed {seed} --trace --schedule {name} --plant {bug}" in printed
    assert story.tell(seed, plant=bug, schedule=name, settings=LIGHT) == 1


def test_a_failing_world_is_shrunk(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fails(stage: Stage) -> Story:
        yield stage.while_passes(1)
        stage.demand(False, "pigs fly")

    monkeypatch.setitem(SCHEDULES, "fails", told(fails))
    seed = next(seed for seed in range(40) if SCHEDULES["fails"].draw(seed).clients > 1)
    assert story.tell(seed, plant=CANARY, schedule="fails", shrink=True) == 1
    again = capsys.readouterr().out.splitlines()[-1]
    assert f"--schedule fails --plant {CANARY} --set clients=1 " in again


def test_a_record_is_of_one_schedule(tmp_path: Path) -> None:
    record = tmp_path / "runs.jsonl"
    campaign.run(seeds=range(1), jobs=1, record=record, schedule="unsynced-change")
    with pytest.raises(ConfigError, match="another schedule"):
        campaign.run(seeds=range(1), jobs=1, record=record)


@pytest.mark.parametrize(
    "arguments",
    [
        ["--schedule", "nope"],
        ["--schedule", "nope", "--seed", "1"],
        ["--schedule", "all", "--seed", "1"],
    ],
)
def test_an_unknown_schedule_lists_the_choices(
    arguments: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["simulate", *arguments]) == 2
    assert "choose from unsynced-change, swap-and-election" in capsys.readouterr().err


def test_all_schedules_have_no_record(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    record = tmp_path / "runs.jsonl"
    assert main(["simulate", "--schedule", "all", "--record", str(record)]) == 2
    assert "--record is for one schedule" in capsys.readouterr().err


def test_a_plan_may_be_changed_under_a_schedule() -> None:
    schedule = SCHEDULES["swap-and-election"]
    plan = evolve(schedule.draw(5), clients=1, loss=0.0)
    outcome = simulate(5, schedule=schedule, plan=plan)
    assert outcome.failure == ""
    assert outcome.plan == plan


@pytest.mark.parametrize("name", ["clock-ten-years-ahead", "removed-while-one-is-down"])
def test_a_story_where_every_sync_takes_a_second(name: str) -> None:
    """Nobody had led within 10 s, and that was called a failure; and of the servers that did not
    keep up, the one that was down kept its vote."""
    schedule = SCHEDULES[name]
    plan = schedule.draw(0).changed([*LIGHT, "sync_us=1000000", "think_us=2000000"])
    assert simulate(0, plan=plan, schedule=schedule).failure == ""
