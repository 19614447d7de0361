"""`distinv simulate --compare`: print and plot the cost of a failover with each election."""

from __future__ import annotations

import argparse
import sys
from typing import TYPE_CHECKING

import msgspec

from distinv.cli.output import print_json, print_table, say, say_aside
from distinv.errors import ConfigError

if TYPE_CHECKING:
    from distinv.testing.simulator.comparison import Comparison, Row

_OTHER_OPTIONS = "seed schedule canary inject_bug record first trace shrink faults window"
_COLUMNS = (
    "voters",
    "loss",
    "election",
    "plugin messages",
    "vote messages",
    "median ms",
    "p90 ms",
    "by fallback",
)


def run_comparison(options: argparse.Namespace) -> int:
    from distinv.testing.simulator.commands.trace import write_svg
    from distinv.testing.simulator.comparison import LOSSES, SEEDS, SIZES, compare
    from distinv.testing.simulator.pictures.plot import Plot

    for name in _OTHER_OPTIONS.split():
        value = getattr(options, name)
        if value is not None and value is not False:
            raise ConfigError(f"--compare cannot be combined with --{name.replace('_', '-')}")
    seeds = options.seeds or SEEDS
    if sys.stderr.isatty():
        say_aside(f"simulating {len(seeds)} failovers per row; more --seeds give steadier figures")
    comparison = compare(
        options.compare.split(","),
        SIZES if options.sizes is None else options.sizes,
        options.losses or LOSSES,
        seeds,
        options.set,
        options.jobs,
    )
    if options.json:
        verdict = "failed" if comparison.failed else "ok"
        print_json({"verdict": verdict, **msgspec.to_builtins(comparison)})
    else:
        _print(comparison)
    if options.diagram and comparison.rows:
        write_svg(options.diagram, Plot(comparison.rows).paint())
    return 1 if comparison.failed else 0


def _print(comparison: Comparison) -> None:
    print_table(_COLUMNS, [_cells(row) for row in comparison.rows])
    if comparison.failed:
        first = comparison.failed[0]
        say(f"the table omits {len(comparison.failed)} failed runs; the first one:")
        say(*first.failure.splitlines(), f"  reproduce with: {first.again}")


def _cells(row: Row) -> tuple[object, ...]:
    return (
        row.voters,
        f"{100 * row.loss:g} %",
        row.election,
        round(row.plugin_messages),
        round(row.vote_messages),
        round(row.median_ms),
        round(row.p90_ms),
        f"{row.by_watchdog} of {row.runs}",
    )
