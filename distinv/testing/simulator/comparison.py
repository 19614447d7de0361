"""Compares elections by running the schedule `leader-crash` for several sizes and loss rates."""

from collections.abc import Sequence
from functools import partial
from itertools import product
from math import ceil
from statistics import mean, median

from attrs import frozen

from distinv.errors import ConfigError
from distinv.testing.election_report import ElectionReport
from distinv.testing.simulator.commands.campaign import Failed, Variant
from distinv.testing.simulator.parallel import map_in_processes

SIZES = (3, 5, 7)
LOSSES = (0.0, 0.05, 0.2)
SEEDS = range(5)
_VARIANT = Variant(None, "leader-crash")
_VARIED = ("election", "servers", "loss")


@frozen
class Row:
    """The failovers of one election at one size and loss rate. Messages are means."""

    election: str
    voters: int
    loss: float
    runs: int
    plugin_messages: float
    vote_messages: float
    median_ms: float
    p90_ms: float
    by_watchdog: int
    """Number of runs in which the core's fallback nominated the leader."""


@frozen
class Comparison:
    rows: list[Row]
    failed: list[Failed]
    """The runs that did not pass, and are not part of any row."""


@frozen(eq=False)
class _Case:
    """The settings of one row. A case that is listed twice gets two rows."""

    voters: int
    loss: float
    election: str


def compare(
    elections: Sequence[str],
    sizes: Sequence[int] = SIZES,
    losses: Sequence[float] = LOSSES,
    seeds: range = SEEDS,
    settings: Sequence[str] = (),
    jobs: int | None = 1,
) -> Comparison:
    """Run each combination with each seed. Raise ConfigError first if one is invalid."""
    _check(elections, sizes, settings)
    comparison = Comparison([], [])
    cases = [_Case(*values) for values in product(sizes, losses, elections)]
    runs = list(product(cases, seeds))
    results = map_in_processes(partial(_run, settings), runs, jobs)
    reports: dict[_Case, list[ElectionReport]] = {}
    for (case, _seed), result in zip(runs, results, strict=True):
        if isinstance(result, Failed):
            comparison.failed.append(result)
        else:
            reports.setdefault(case, []).append(result)
    for case, passed in reports.items():
        comparison.rows.append(_row(case, passed))
    return comparison


def _run(settings: Sequence[str], run: tuple[_Case, int]) -> ElectionReport | Failed:
    case, seed = run
    changes = [f"election={case.election}", f"servers={case.voters}", f"loss={case.loss}"]
    plain = _VARIANT.draw(seed)
    outcome = _VARIANT.simulate(seed, plain.changed([*changes, *settings]))
    if outcome.failure:
        again = _VARIANT.replay_command(seed, outcome.plan.options_from(plain))
        return Failed(seed, outcome.failure, again)
    return outcome.elections[0]


def _check(elections: Sequence[str], sizes: Sequence[int], settings: Sequence[str]) -> None:
    if not sizes or any(size not in SIZES for size in sizes):
        raise ConfigError("a size must be 3, 5 or 7, because the number of voters is always odd")
    for setting in settings:
        if setting.partition("=")[0] in _VARIED:
            raise ConfigError(f"cannot set {setting}; use --compare, --sizes and --losses instead")
    for election in elections:
        _VARIANT.draw(0).changed([f"election={election}", *settings])


def _row(case: _Case, reports: Sequence[ElectionReport]) -> Row:
    durations_ms = sorted(report.duration_us / 1_000 for report in reports)
    return Row(
        election=case.election,
        voters=case.voters,
        loss=case.loss,
        runs=len(reports),
        plugin_messages=mean(report.plugin_messages for report in reports),
        vote_messages=mean(report.vote_messages for report in reports),
        median_ms=median(durations_ms),
        p90_ms=durations_ms[ceil(0.9 * len(reports)) - 1],
        by_watchdog=sum(report.nominated_by == "watchdog" for report in reports),
    )
