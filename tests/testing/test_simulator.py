"""The simulator passes on the real code and detects injected bugs."""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterable
from functools import cache
from pathlib import Path

import pytest
from attrs import evolve
from small_plans import MS, RECOVERY_BUGS, SPLIT, calm_plan
from support.sweeps import sweep

from distinv.cli.main import main
from distinv.errors import ConfigError
from distinv.testing.simulator.cluster.settings import LATER_SEEDS, LEFTOVERS
from distinv.testing.simulator.commands import campaign, trace
from distinv.testing.simulator.commands.shrink import Shrinker, failure_class
from distinv.testing.simulator.faults.kinds import (
    KINDS,
    Clog,
    Crash,
    Cut,
    Depose,
    Eclipse,
    Fault,
    PowerCut,
    Stall,
    Switch,
)
from distinv.testing.simulator.hostile import HOSTILE
from distinv.testing.simulator.injected_bugs import (
    CANARY,
    EXPOSED_BY,
    INJECTED_BUGS,
    SHARED_LOG_BUGS,
)
from distinv.testing.simulator.plan import BOUNDS, SETTINGS, Plan, draw_plan
from distinv.testing.simulator.simulation import Outcome, simulate

ROOT = Path(__file__).parents[2]

TINY = calm_plan(servers=1, duration_us=1)

TESTED_ELSEWHERE = {*EXPOSED_BY, *SHARED_LOG_BUGS, *RECOVERY_BUGS}

TARGETED_PLANS = {
    CANARY: SPLIT,
    "commit-before-sync": calm_plan(
        PowerCut(550 * MS, (5 * MS,) * 3, 100 * MS, 1_500 * MS),
        think_us=60 * MS,
        duration_us=1_500 * MS,
    ),
    "promise-before-sync": calm_plan(
        Eclipse(550 * MS, "promise", "mid-sync", 5 * MS, 600 * MS), duration_us=1_500 * MS
    ),
    "truncate-matching": calm_plan(  # The follower is resent entries that it has not synced yet.
        Stall(550 * MS, "server-0", 500 * MS),
        Clog(550 * MS, "leader", "server-0", 350 * MS),
        think_us=200 * MS,
        duration_us=1_100 * MS,
    ),
    "read-unconfirmed": calm_plan(
        Depose(550 * MS, is_witness_cut_off=False, for_us=700 * MS),
        clients=2,
        think_us=50 * MS,
        duration_us=1_500 * MS,
    ),
    "retry-applied-twice": calm_plan(
        Clog(550 * MS, "leader", "client-0", 1_500 * MS), servers=1, duration_us=1_200 * MS
    ),
    "expired-by-own-clock": calm_plan(skew_us=1_000 * MS, think_us=10 * MS, duration_us=600 * MS),
    **dict.fromkeys(
        ("archived-but-visible", "keys-never-expire"),
        calm_plan(servers=1, archiving=True, think_us=10 * MS, duration_us=800 * MS),
    ),
    **dict.fromkeys(
        ("switch-unchecked", "switch-confirmed-early"),
        calm_plan(
            Switch(550 * MS, 0, "custom", ""),
            Switch(550 * MS, 0, "ring", ""),
            switching=True,
            lacks_plugins=1,
            sync_us=2 * MS,
            duration_us=600 * MS,
        ),
    ),
    "multicasts-confused": calm_plan(
        Switch(550 * MS, 0, "", "custom"),
        switching=True,
        multicast="group",
        think_us=20 * MS,
        duplicate=0.1,
        delay_us=3 * MS,
        duration_us=700 * MS,
    ),
}
"""For each injected bug, a plan that exposes it for at least half of all seeds."""


@cache
def first_found(bug: str) -> Outcome:
    """Return the first run that violates safety with the bug injected."""
    with INJECTED_BUGS[bug]():
        runs = (simulate(seed, plan=TARGETED_PLANS.get(bug)) for seed in range(60))
        found = next((run for run in runs if failure_class(run) == "safety"), None)
    assert found is not None, f"{bug} was not found"
    return found


@pytest.fixture
def draw(monkeypatch: pytest.MonkeyPatch) -> Callable[[Plan], None]:
    """Return a function that makes the CLI commands use the same plan for every seed."""

    def use(plan: Plan) -> None:
        monkeypatch.setattr(campaign, "draw_plan", lambda seed: plan)

    return use


@pytest.fixture
def record(tmp_path: Path, draw: Callable[[Plan], None]) -> Path:
    """Return the path of a record file, and make the campaign's runs tiny."""
    draw(TINY)
    return tmp_path / "runs.jsonl"


@pytest.mark.slow
@pytest.mark.parametrize("name", HOSTILE)
def test_cluster_stays_safe_and_live_with_a_hostile_election(name: str) -> None:
    plan = calm_plan(Crash(700 * MS, "leader", 200 * MS), loss=0.05, duration_us=1_500 * MS)
    outcome = simulate(0, plan=plan, election=HOSTILE[name])
    assert outcome.failure == ""
    assert outcome.ballots > 0


@pytest.mark.slow
@pytest.mark.parametrize("leftover", LEFTOVERS)
def test_quorum_makes_progress_while_the_other_servers_stay_faulty(leftover: str) -> None:
    plan = calm_plan(servers=5, duration_us=500 * MS, heal_all=False, leftovers=(leftover,) * 7)
    outcome = simulate(16, plan=evolve(plan, quorum=(3, 1, 4, 0, 2)), trace=True)
    assert outcome.failure == ""
    assert any(f"stays {leftover}" in line for line in outcome.lines)


@pytest.mark.slow
def test_simulation_does_not_depend_on_pythonhashseed() -> None:
    code = "from distinv.testing.simulator.simulation import simulate; print(simulate(24).digest)"
    printed = subprocess.run(
        [sys.executable, "-c", code],
        env={**os.environ, "PYTHONHASHSEED": "4711", "PYTHONPATH": str(ROOT)},
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    assert printed.strip() == simulate(24).digest


@pytest.mark.slow
def test_different_seeds_produce_different_runs() -> None:
    assert simulate(1, plan=TINY).digest != simulate(2, plan=TINY).digest


# --- injected bugs --------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug",
    sweep([bug for bug in INJECTED_BUGS if bug not in TESTED_ELSEWHERE], default=3),
)
@pytest.mark.sampled
def test_simulator_detects_injected_bug(bug: str) -> None:
    found = first_found(bug)
    assert simulate(found.seed, plan=found.plan).failure == "", "the run must pass without the bug"


@pytest.mark.slow
@pytest.mark.parametrize("bug", [CANARY, "retry-applied-twice", "expired-by-own-clock"])
@pytest.mark.sampled
def test_random_plans_detect_injected_bug(bug: str) -> None:
    with INJECTED_BUGS[bug]():
        assert any(failure_class(simulate(seed)) == "safety" for seed in range(300))


@pytest.mark.slow
@pytest.mark.parametrize("bug", ["stale-witness-trusted", "read-unconfirmed"])
@pytest.mark.sampled
def test_random_plans_detect_a_stale_read(bug: str) -> None:
    """Only the later seeds let a client read from a deposed leader."""
    plans = ((seed, draw_plan(seed)) for seed in range(LATER_SEEDS, LATER_SEEDS + 3_000))
    likely = (
        seed
        for seed, plan in plans
        if plan.servers == 3 and plan.loss <= 0.01 and "Depose" in kinds_of(plan.faults)
    )
    with INJECTED_BUGS[bug]():
        assert any("stale read" in simulate(seed).failure for seed in likely)


@pytest.mark.slow
def test_shrinker_removes_irrelevant_faults() -> None:
    whole = evolve(SPLIT, faults=(*SPLIT.faults, Crash(60_000 * MS, "leader", MS)), cancel=0.02)
    seed = first_found(CANARY).seed

    def run(plan: Plan) -> Outcome:
        with INJECTED_BUGS[CANARY]():
            return simulate(seed, plan=plan)

    failed = next(filter(failure_class, (run(evolve(whole, stream=n)) for n in range(20))))
    shrinker = Shrinker(failed, run, runs_max=8)
    smallest = shrinker.shrink()
    assert failure_class(smallest) == failure_class(failed)
    assert smallest.plan.faults == SPLIT.faults
    options = [each.split() for each in smallest.plan.options_from(whole)]
    again = whole.changed(value for name, value in options if name == "--set")
    assert run(again.only(shrinker.numbers)).digest == smallest.digest, (
        "the printed options must reproduce the run"
    )


# --- plans ----------------------------------------------------------------------------------------


def test_plan_description_lists_every_fault() -> None:
    plan = draw_plan(11)
    settings, *faults = plan.describe()
    assert f"servers={plan.servers} " in settings
    assert len(faults) == len(plan.faults) > 0


def test_unknown_plan_setting_error_lists_the_choices() -> None:
    with pytest.raises(ConfigError, match="servers, clients, election"):
        draw_plan(1).changed(["losss=0"])


def test_non_numeric_plan_setting_is_rejected() -> None:
    with pytest.raises(ConfigError, match=r"'loss=much': loss must be a number from 0\.0 to 1\.0"):
        draw_plan(1).changed(["loss=much"])


@pytest.mark.parametrize(
    ("setting", "allowed"),
    [
        ("loss=2.0", "from 0.0 to 1.0"),
        ("loss=-1", "from 0.0 to 1.0"),
        ("loss=nan", "from 0.0 to 1.0"),
        ("callers=0", "a whole number from 1 to 100"),
        ("servers=0", "from 1 to 7"),
        ("servers=100", "from 1 to 7"),
        ("servers=2.5", "a whole number"),
        ("payload_bytes=10", "from 576 to 65535"),
        ("think_us=0", "from 1 to"),
        ("sealed=0", "True, False"),
        ("election=foo", "bully, ring, "),
    ],
)
def test_invalid_plan_setting_error_states_the_allowed_values(setting: str, allowed: str) -> None:
    with pytest.raises(ConfigError) as raised:
        draw_plan(7).changed([setting])
    assert allowed in str(raised.value)
    assert setting in str(raised.value)
    assert "\n" not in str(raised.value)


@pytest.mark.slow
def test_generated_plan_settings_are_within_their_bounds() -> None:
    for seed in range(200):
        plan = draw_plan(seed)
        settings = [f"{name}={getattr(plan, name)}" for name in SETTINGS]
        assert plan.changed(settings) == plan


@pytest.mark.parametrize("name", BOUNDS)
@pytest.mark.slow
@pytest.mark.sampled
def test_simulation_runs_at_both_bounds_of_each_setting(name: str) -> None:
    plan = calm_plan(events=2_000)
    for value in set(BOUNDS[name]) - {getattr(plan, name)}:  # Other tests run the calm plan.
        run = plan.changed([f"{name}={value}"])
        run = evolve(run, duration_us=min(run.duration_us, 400 * MS), events=min(run.events, 2_000))
        outcome = simulate(5, plan=run)
        assert failure_class(outcome) in ("", "liveness"), outcome.failure


@pytest.mark.parametrize("number", [999, -3])
def test_unknown_fault_number_is_rejected(number: int) -> None:
    last = len(draw_plan(7).faults) - 1
    with pytest.raises(ConfigError, match=rf"unknown fault {number}; .* 0\.\.{last}$"):
        trace.run_seed(7, faults=[0, number])


@pytest.mark.slow
@pytest.mark.parametrize("arguments", [["--seeds=-5:3"], ["--seed", "-1"], ["--seed", "x"]])
def test_invalid_seed_is_rejected(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as exit:
        main(["simulate", *arguments])
    assert exit.value.code == 2
    assert "number" in capsys.readouterr().err


# --- fault injection ------------------------------------------------------------------------------


@pytest.mark.slow
def test_random_plans_pass_and_inject_every_kind_of_fault() -> None:
    """Repeatedly run the plan that has the most fault kinds not yet injected."""
    plans = {seed: draw_plan(seed) for seed in range(LATER_SEEDS, LATER_SEEDS + 300)}
    plans = {seed: plan for seed, plan in plans.items() if plan.timeout_factor == 1}
    missing, commands, reads = set(KINDS), 0, 0
    while missing:
        useful = {seed: missing & kinds_of(plan.faults) for seed, plan in plans.items()}
        seed = max(useful, key=lambda seed: len(useful[seed]))
        assert useful[seed], f"{missing} were never injected"
        outcome = simulate(seed, plan=plans.pop(seed))
        assert outcome.failure == "", f"seed {seed}"
        assert outcome.entries > 0
        assert not set(outcome.struck) & set(outcome.missed)
        missing -= kinds_of(outcome.plan.only(outcome.struck).faults)
        commands, reads = commands + outcome.commands, reads + outcome.reads
    assert commands > 50
    assert reads > 10


def kinds_of(faults: Iterable[Fault]) -> set[str]:
    return {type(fault).__name__ for fault in faults}


@pytest.mark.slow
def test_nearly_all_faults_fall_within_the_fault_phase() -> None:
    outcomes = [simulate(seed) for seed in range(LATER_SEEDS, LATER_SEEDS + 20)]
    assert {each.failure for each in outcomes} == {""}
    came = sum(len(each.struck) + len(each.missed) for each in outcomes)
    assert came > sum(len(each.plan.faults) for each in outcomes) * 9 // 10


@pytest.mark.slow
def test_small_seed_numbers_do_not_generate_the_newer_kinds_of_fault() -> None:
    """New fault kinds must not change the runs of low seeds, which regression tests rely on."""
    kinds = kinds_of(fault for seed in range(300) for fault in draw_plan(seed).faults)
    newer = {"Move", "Ahead", "Damage", "LoseWrite", "Revoke", "ChangeKey", "Switch", "SlowCommand"}
    newer |= {"Backlog", "Split", "Depose", "WrongReport"}
    assert kinds == set(KINDS) - newer


@pytest.mark.slow
def test_cluster_makes_progress_with_one_second_syncs() -> None:
    for seed in (LATER_SEEDS, LATER_SEEDS + 1):
        outcome = simulate(seed, plan=draw_plan(seed).with_slow_disks(1_000 * MS))
        assert outcome.failure == ""
        assert outcome.commands > 0


@pytest.mark.slow
def test_outcome_explains_why_faults_were_not_injected() -> None:
    faults = (Cut(0, ("client-0",), False, MS), Crash(MS, "nobody", MS), Crash(50_000 * MS, "x", 1))
    outcome = simulate(7, plan=calm_plan(*faults))
    _, first, second, third = outcome.describe_plan()
    assert "(" not in first
    assert second.endswith("(not injected: no target)")
    assert third.endswith("(not injected: the fault phase had already ended)")


@pytest.mark.slow
def test_campaign_counts_injected_faults(
    draw: Callable[[Plan], None], capsys: pytest.CaptureFixture[str]
) -> None:
    draw(calm_plan(Crash(50 * MS, "server-0", MS), Crash(50 * MS, "nobody", MS), servers=1))
    campaign.run(seeds=range(8, 11), jobs=1)
    line, digest = capsys.readouterr().out.splitlines()[-2:]
    assert " faults injected: Crash " in line
    assert digest.startswith("digest ")
    campaign.run(seeds=range(8, 11), jobs=1, json=True)
    report = json.loads(capsys.readouterr().out)
    assert list(report["faults_began"]) == list(KINDS)
    assert (sum(report["faults_began"].values()), report["faults_drawn"]) == (3, 6)
    assert report["range"] == "8:11"


@pytest.mark.slow
def test_late_servers_join_instead_of_bootstrapping() -> None:
    """Otherwise two groups of uninitialized servers could each bootstrap a cluster."""
    born = 0
    for seed in range(60):
        plan = draw_plan(seed)
        if plan.born or not plan.late:
            continue
        outcome = simulate(seed, plan=evolve(plan, clients=1, think_us=1_000 * MS), trace=True)
        assert outcome.failure == ""
        names = {
            line.split(" with voters ")[1] for line in outcome.lines if " with voters " in line
        }
        assert len(names) == 1
        voters = names.pop().split(", ")
        assert not {f"server-{number}" for number in plan.late} & set(voters)
        assert len(voters) <= plan.servers - len(plan.late)
        born += 1
        if born == 3:
            return
    raise AssertionError("too few plans had late servers")


# --- many seeds -----------------------------------------------------------------------------------


@pytest.mark.slow
def test_failing_seed_prints_the_replay_command(
    draw: Callable[[Plan], None], capsys: pytest.CaptureFixture[str]
) -> None:
    draw(SPLIT)
    seeds = range(campaign.CHUNK - 2, 5 * campaign.CHUNK)
    assert campaign.run(seeds=seeds, jobs=1, injected_bug=CANARY, first_failure=True) == 1
    printed = capsys.readouterr().out
    assert f"{len(seeds)} schedules" not in printed, "the campaign should stop early"
    failing = next(line for line in printed.splitlines() if " fails: " in line).split()[1]
    assert f"distinv simulate --seed {failing} --trace --inject-bug {CANARY}" in printed
    assert trace.run_seed(int(failing), injected_bug=CANARY) == 1


@pytest.mark.slow
def test_default_seed_range_is_derived_from_the_time(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    ran: list[range] = []
    monkeypatch.setattr(campaign, "run", lambda *, seeds, **_: ran.append(seeds) or 0)
    monkeypatch.setattr("time.time", lambda: 1_800_000_000.5)
    assert main(["simulate"]) == 0
    again = capsys.readouterr().out.split()[-1]
    assert main(["simulate", "--seeds", again]) == 0
    assert ran == [range(1_800_000_000_000, 1_800_000_000_100)] * 2


def test_seed_ranges_generated_in_different_seconds_do_not_overlap() -> None:
    assert not set(campaign.fresh_seeds(1_800_000_000)) & set(campaign.fresh_seeds(1_800_000_001))


@pytest.mark.slow
def test_campaign_resumes_from_its_record_file(
    record: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert campaign.run(seeds=range(8, 11), jobs=1, record=record) == 0
    assert campaign.run(seeds=range(8, 11), jobs=1, record=record, json=True) == 0
    report = json.loads(capsys.readouterr().out.splitlines()[-1])
    assert (report["seeds"], report["run_now"]) == (3, 0)
    assert report["commands"] > 0


@pytest.mark.slow
def test_mismatched_or_invalid_record_file_is_rejected(record: Path) -> None:
    campaign.run(seeds=range(1), jobs=1, record=record)
    with pytest.raises(ConfigError, match="recorded with different code or options"):
        campaign.run(seeds=range(1), jobs=1, record=record, injected_bug=CANARY)
    record.write_text("nonsense\n")
    with pytest.raises(ConfigError, match="not a campaign record"):
        campaign.run(seeds=range(1), jobs=1, record=record)


@pytest.mark.slow
@pytest.mark.parametrize("torn", [b'{"first":2,"la', b'{"first":2,"la\n', b"\0\0\0\n", b"{"])
def test_torn_last_line_of_a_record_file_is_dropped(
    torn: bytes, record: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    campaign.run(seeds=range(19, 21), jobs=1, record=record)
    whole = record.read_bytes()
    record.write_bytes(whole + torn)
    campaign.run(seeds=range(19, 21), jobs=1, record=record, json=True)
    assert json.loads(capsys.readouterr().out.splitlines()[-1])["run_now"] == 0
    assert record.read_bytes() == whole


@pytest.mark.slow
def test_seeds_are_rerun_if_their_results_were_only_partly_saved(
    record: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    campaign.run(seeds=range(19, 21), jobs=1, record=record)
    title, first, last = record.read_bytes().splitlines(keepends=True)
    for cut, again in ((title + first + last[:-1], 1), (title + last[:9], 2), (title[:9], 2)):
        record.write_bytes(cut)
        campaign.run(seeds=range(19, 21), jobs=1, record=record, json=True)
        assert json.loads(capsys.readouterr().out.splitlines()[-1])["run_now"] == again
        assert len(record.read_bytes().splitlines()) == 3


@pytest.mark.slow
def test_corrupt_record_file_is_rejected_and_left_unchanged(record: Path) -> None:
    campaign.run(seeds=range(19, 21), jobs=1, record=record)
    title, first, last = record.read_bytes().splitlines(keepends=True)
    for damaged in (title + first[:9] + b"\n" + last, b'{"version":"x"', b"a note\nof mine"):
        record.write_bytes(damaged)
        with pytest.raises(ConfigError, match="not a campaign record"):
            campaign.run(seeds=range(19, 21), jobs=1, record=record)
        assert record.read_bytes() == damaged


# --- one seed -------------------------------------------------------------------------------------


@pytest.mark.slow
def test_single_seed_prints_its_digest_first(capsys: pytest.CaptureFixture[str]) -> None:
    assert trace.run_seed(5, trace=True) == 0
    first, *lines = capsys.readouterr().out.splitlines()
    word, digest = first.split()
    assert word == "trace"
    assert len(digest) >= 16
    assert set(digest) <= set("0123456789abcdef")
    assert any("serving clients in term" in line for line in lines)


@pytest.mark.slow
def test_replay_command_includes_plan_changes(capsys: pytest.CaptureFixture[str]) -> None:
    assert trace.run_seed(5, settings=["clients=1"], faults=[0], json=True) == 0
    report = json.loads(capsys.readouterr().out)
    assert report["again"] == "distinv simulate --seed 5 --trace --set clients=1 --faults 0"


@pytest.mark.slow
def test_passing_seed_cannot_be_shrunk(draw: Callable[[Plan], None]) -> None:
    draw(TINY)
    with pytest.raises(ConfigError, match="nothing to shrink"):
        trace.run_seed(5, shrink=True)


@pytest.mark.slow
def test_interrupted_shrink_prints_the_smallest_run_so_far(
    draw: Callable[[Plan], None],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    seed = first_found(CANARY).seed
    draw(SPLIT)

    def interrupted(shrinker: Shrinker) -> Outcome:
        shrinker._cut_off()
        raise KeyboardInterrupt

    monkeypatch.setattr(Shrinker, "shrink", interrupted)
    assert trace.run_seed(seed, injected_bug=CANARY, shrink=True) == 1
    printed = capsys.readouterr()
    assert "run 1: " in printed.err
    assert "the smallest failure so far" in printed.err
    again = printed.out.splitlines()[-1]
    assert again.startswith(
        f"  reproduce with: distinv simulate --seed {seed} --trace --inject-bug {CANARY}"
    )
    assert len(again.split("--")) > 4, "the plan should have been shrunk"


def test_unknown_bug_error_lists_the_choices() -> None:
    with pytest.raises(ConfigError, match="minority-decides, commit-before-sync"):
        campaign.run(seeds=range(1), injected_bug="nope")
