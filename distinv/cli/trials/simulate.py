"""`distinv simulate`: run whole clusters in virtual time, inject faults and check the results."""

import argparse
import time

from distinv.cli.options import Commands, add_json, any_path, count, probability
from distinv.cli.output import say
from distinv.cli.trials.tracebacks import tracebacks_on_error
from distinv.errors import ConfigError


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "simulate",
        help="test the protocol with simulated faults",
        description="Run whole clusters and their clients in virtual time, with packet loss, "
        "partitions, crashes, faulty disks and hostile elections, and check every "
        "response. A seed reproduces its run exactly.",
    )
    which = parser.add_mutually_exclusive_group()
    which.add_argument(
        "--seeds",
        metavar="A:B",
        type=_seeds,
        help="run seeds A to B, excluding B (default: pick 100 new seeds and print their range)",
    )
    which.add_argument(
        "--seed", metavar="N", type=_seed, help="run a single seed and print its plan"
    )
    parser.add_argument(
        "--schedule",
        metavar="NAME",
        help="name of a scripted scenario to run with each seed; use `all` to run every "
        "scenario, or `list` to show their names",
    )
    parser.add_argument(
        "--set",
        metavar="NAME=VALUE",
        action="append",
        default=[],
        help="override a simulation setting, such as multicast=group (can be repeated)",
    )
    parser.add_argument(
        "--election",
        metavar="NAME",
        help="election plugin, such as ring, FILE.py:CLASS or MODULE:CLASS; short for --set "
        "election=NAME (default: the seed decides)",
    )
    bug = parser.add_mutually_exclusive_group()
    bug.add_argument(
        "--canary",
        action="store_true",
        help="inject a known bug into the core, to check that the simulation detects it",
    )
    bug.add_argument("--inject-bug", "--plant", metavar="BUG", help="inject the named bug")
    many = parser.add_argument_group("multiple seeds")
    many.add_argument(
        "--jobs", metavar="J", type=count, help="number of processes (default: one per core)"
    )
    many.add_argument(
        "--record",
        metavar="FILE",
        type=any_path,
        help="record progress in this file, and resume from it",
    )
    many.add_argument("--first", action="store_true", help="stop at the first failure")
    one = parser.add_argument_group("single seed")
    one.add_argument("--trace", action="store_true", help="print a trace of the run")
    one.add_argument(
        "--shrink", action="store_true", help="search for a smaller run that also fails"
    )
    one.add_argument(
        "--faults",
        metavar="N,N",
        type=_numbers,
        help="inject only the faults with these numbers in the plan, or `none` (default: all)",
    )
    one.add_argument(
        "--diagram",
        metavar="FILE.svg",
        type=any_path,
        help="draw the servers, messages and leaders in this SVG file",
    )
    one.add_argument(
        "--window",
        metavar="FROM:TO",
        type=_window,
        help="time range to draw, in seconds (default: a range with a leader change)",
    )
    _add_comparison(parser)
    add_json(parser)
    parser.set_defaults(run=run)


def _add_comparison(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("comparing elections")
    group.add_argument(
        "--compare",
        metavar="NAME,NAME",
        help="crash the leader under each of these elections, such as bully,ring, and print a "
        "table of messages and durations; --diagram plots it, and --seeds defaults to 0:5 "
        "(default: no comparison)",
    )
    group.add_argument(
        "--sizes", metavar="N,N", type=_numbers, help="numbers of voters (default: 3,5,7)"
    )
    group.add_argument(
        "--losses",
        metavar="P,P",
        type=_probabilities,
        help="probabilities of dropping a datagram (default: 0,0.05,0.2)",
    )


def run(options: argparse.Namespace) -> int:
    if options.election is not None:
        options.set = [*options.set, f"election={options.election}"]
    with tracebacks_on_error():
        _load_plugins(options)
        return _run(options)


def _load_plugins(options: argparse.Namespace) -> None:
    """Load the code that the options name. The simulator itself accepts only loaded code."""
    from distinv.plugins.references import load_choice

    for setting in options.set:
        name, _, choice = setting.partition("=")
        if name in ("election", "multicast"):
            load_choice(name, choice)
    if options.compare is not None:
        for choice in options.compare.split(","):
            load_choice("election", choice)


def _run(options: argparse.Namespace) -> int:
    from distinv.testing.simulator.injected_bugs import CANARY

    if options.compare is not None:
        from distinv.cli.trials.compare import run_comparison

        return run_comparison(options)
    if options.sizes is not None or options.losses is not None:
        raise ConfigError("--sizes and --losses require --compare")
    if options.schedule == "list":
        return _list_schedules()
    injected_bug = CANARY if options.canary else options.inject_bug
    if options.seed is None:
        if options.trace or options.shrink or options.diagram or options.faults is not None:
            raise ConfigError(
                "--trace, --shrink, --diagram and --faults require a single seed (--seed N)"
            )
        return _run_many(options, injected_bug)
    if options.record or options.first:
        raise ConfigError("--record and --first require multiple seeds (--seeds A:B)")
    if options.window and not options.diagram:
        raise ConfigError("--window requires --diagram FILE.svg")
    from distinv.testing.simulator.commands import trace
    from distinv.testing.simulator.pictures.recording import Window

    return trace.run_seed(
        options.seed,
        injected_bug=injected_bug,
        schedule=options.schedule,
        settings=options.set,
        faults=options.faults,
        trace=options.trace,
        shrink=options.shrink,
        diagram=options.diagram,
        window=Window(*options.window) if options.window else None,
        json=options.json,
    )


def _run_many(options: argparse.Namespace, injected_bug: str | None) -> int:
    from distinv.testing.simulator.commands import campaign
    from distinv.testing.simulator.schedules import SCHEDULES

    schedules = list(SCHEDULES) if options.schedule == "all" else [options.schedule]
    if len(schedules) > 1 and options.record:
        raise ConfigError("--record cannot be combined with --schedule all")
    seeds, failed = options.seeds, 0
    if seeds is None:
        seeds = campaign.fresh_seeds(int(time.time()))
        if not options.json:
            say(f"using new seeds; repeat this run with --seeds {seeds.start}:{seeds.stop}")
    for schedule in schedules:
        if len(schedules) > 1 and not options.json:
            say(f"schedule {schedule}")
        failed |= campaign.run(
            seeds=seeds,
            jobs=options.jobs,
            injected_bug=injected_bug,
            schedule=schedule,
            settings=options.set,
            record=options.record,
            first_failure=options.first,
            json=options.json,
        )
    return failed


def _list_schedules() -> int:
    from distinv.testing.simulator.schedules import SCHEDULES

    width = max(map(len, SCHEDULES))
    for name, schedule in SCHEDULES.items():
        say(f"{name:<{width}}  {schedule.summary}")
    return 0


def _seeds(text: str) -> range:
    first, _, last = text.partition(":")
    try:
        found = range(int(first), int(last))
    except ValueError:
        raise argparse.ArgumentTypeError("expected A:B, such as 0:2000") from None
    if found.start < 0:
        raise argparse.ArgumentTypeError("seeds must be non-negative numbers")
    if not found:
        raise argparse.ArgumentTypeError("the range is empty")
    return found


def _seed(text: str) -> int:
    try:
        seed = int(text)
    except ValueError:
        raise argparse.ArgumentTypeError("expected a number, such as 7") from None
    if seed < 0:
        raise argparse.ArgumentTypeError("seeds must be non-negative numbers")
    return seed


def _window(text: str) -> tuple[int, int]:
    """Parse FROM:TO in seconds, and return both times in microseconds."""
    since, _, until = text.partition(":")
    try:
        since_us, until_us = round(float(since) * 1e6), round(float(until) * 1e6)
    except ValueError, OverflowError:
        raise argparse.ArgumentTypeError("expected FROM:TO in seconds, such as 2.5:4") from None
    if not 0 <= since_us < until_us:
        raise argparse.ArgumentTypeError("FROM must be at least 0 and less than TO")
    return since_us, until_us


def _probabilities(text: str) -> tuple[float, ...]:
    return tuple(map(probability, text.split(",")))


def _numbers(text: str) -> tuple[int, ...]:
    try:
        return () if text == "none" else tuple(int(number) for number in text.split(","))
    except ValueError:
        raise argparse.ArgumentTypeError("expected numbers such as 3,7, or none") from None
