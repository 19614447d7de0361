"""Runs a single seed and prints its plan and trace, optionally after shrinking a failure."""

import json as json_module
import sys
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path

from attrs import asdict

from distinv.errors import ConfigError
from distinv.testing.simulator.commands.campaign import Variant
from distinv.testing.simulator.commands.shrink import Shrinker
from distinv.testing.simulator.pictures.diagram import draw
from distinv.testing.simulator.pictures.recording import Recording, Window
from distinv.testing.simulator.plan import Plan
from distinv.testing.simulator.simulation import Outcome


def run_seed(
    seed: int,
    *,
    injected_bug: str | None = None,
    schedule: str | None = None,
    settings: Sequence[str] = (),
    faults: Iterable[int] | None = None,
    trace: bool = False,
    shrink: bool = False,
    diagram: Path | None = None,
    window: Window | None = None,
    json: bool = False,
) -> int:
    """Run one seed, print its digest and plan, and return the exit status (1 if it fails).

    Args:
        trace: Also print the trace.
        settings: Changes to the plan, such as "loss=0".
        faults: Numbers of the faults to keep.
        shrink: Search for a smaller run with the same class of failure, and print that run instead.
        schedule: Name of a scenario that replaces the plan's faults.
        diagram: Output file for a diagram of the run.
        window: The part of the run to draw.

    Raises:
        ConfigError: A bug, schedule or setting is unknown, or the diagram cannot be drawn.
    """
    variant = Variant(injected_bug, schedule)
    whole = variant.draw(seed)
    plan = whole.changed(settings)
    if faults is not None:
        plan = plan.only(check_faults(faults, plan))

    recording = None if diagram is None else Recording()
    run = partial(variant.simulate, seed)
    outcome = run(plan, trace and not shrink, None if shrink else recording)
    if shrink:
        if not outcome.failure:
            raise ConfigError(f"seed {seed} passes, so there is nothing to shrink")
        shrinker = Shrinker(outcome, run, found=partial(_print_found, whole))
        try:
            smallest = shrinker.shrink()
            print(f"shrunk in {shrinker.runs} runs", file=sys.stderr)
        except KeyboardInterrupt:
            smallest = shrinker.best
            print(
                f"interrupted after {shrinker.runs} runs; showing the smallest failure so far",
                file=sys.stderr,
            )
        outcome = run(smallest.plan, trace=True, recording=recording)
    again = variant.replay_command(seed, outcome.plan.options_from(whole))
    picture = None
    if diagram is not None and recording is not None:
        picture = draw(recording, _title(outcome, schedule), window, failed=bool(outcome.failure))
        write_svg(diagram, picture.svg)
    if json:
        _print_json(outcome, again)
    else:
        _print(outcome, again)
        if picture is not None:
            print(
                f"wrote {diagram}, which shows {picture.arrows} messages in the time window "
                f"{picture.window}"
            )
    return 1 if outcome.failure else 0


def _title(outcome: Outcome, schedule: str | None) -> str:
    plan = outcome.plan
    servers = "1 server" if plan.servers == 1 else f"{plan.servers} servers"
    suffix = f", schedule {schedule}" if schedule else ""
    return f"Seed {outcome.seed}{suffix}: {servers}, election {plan.election}"


def write_svg(path: Path, svg: str) -> None:
    try:
        path.write_text(svg, "utf-8", newline="\n")
    except OSError as error:
        raise ConfigError(f"cannot write {path}: {error.strerror}") from None


def check_faults(faults: Iterable[int], plan: Plan) -> list[int]:
    """Return the fault numbers as a list. Raise ConfigError if one is not in the plan."""
    wanted = list(faults)
    for number in wanted:
        if not 0 <= number < len(plan.faults):
            numbers = f"0..{len(plan.faults) - 1}" if plan.faults else "none"
            raise ConfigError(f"unknown fault {number}; valid numbers for this plan: {numbers}")
    return wanted


def _print_found(whole: Plan, outcome: Outcome, runs: int) -> None:
    """Print a progress line with the options that reproduce a smaller failing run."""
    plan = outcome.plan
    options = " ".join(plan.options_from(whole))
    print(
        f"run {runs}: {len(plan.faults)} of {len(whole.faults)} faults, "
        f"{outcome.events} events: {options}",
        file=sys.stderr,
        flush=True,
    )


def _print(outcome: Outcome, again: str) -> None:
    print(f"trace {outcome.digest}")
    for line in outcome.describe_plan():
        print(f"plan  {line}")
    for line in outcome.lines:
        print(line)
    for election in outcome.elections:
        print(f"election: {election}")
    print(
        f"{outcome.events} events, {outcome.entries} entries, {outcome.commands} commands and "
        f"{outcome.reads} reads checked, {outcome.ballots} leader terms, {len(outcome.struck)} "
        f"of {len(outcome.plan.faults)} faults injected"
    )
    if outcome.failure:
        print(f"seed {outcome.seed} fails: {outcome.failure}")
        print(f"  reproduce with: {again}")
    else:
        print(f"seed {outcome.seed} passes")


def _print_json(outcome: Outcome, again: str) -> None:
    report = {
        "verdict": "failed" if outcome.failure else "ok",
        "seed": outcome.seed,
        "trace": outcome.digest,
        "failure": outcome.failure,
        "again": again,
        "plan": outcome.describe_plan(),
        "events": outcome.events,
        "faults_began": list(outcome.struck),
        "elections": [asdict(election) for election in outcome.elections],
    }
    print(json_module.dumps(report))
