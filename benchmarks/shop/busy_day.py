"""Measures how the back office of a chain of shops affects its tills.

Each round is one day (`chain_day`) on a fresh copy of the store. With `--baseline`, the clients and
servers of another checkout have a day in each round too.
"""

import argparse
from datetime import date
from pathlib import Path
from typing import Any

from benchmarks.harness.baselines import run_module
from benchmarks.harness.figures import show_figures, summary
from benchmarks.harness.machine import REPOSITORY
from benchmarks.shop import chain_day

LEVELS = 100_000
OURS = "distinv"


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    checkouts = {OURS: REPOSITORY}
    if options.baseline is not None:
        checkouts["baseline"] = options.baseline
    days: dict[str, list[dict[str, Any]]] = {name: [] for name in checkouts}
    for _ in range(options.curve_rounds):
        for name, checkout in checkouts.items():
            days[name].append(await run_day(name, checkout, options))
    versions = {name: summarize(each) for name, each in days.items()}
    return {"busy_day": {"levels": options.levels or LEVELS, "versions": versions}}


async def run_day(name: str, checkout: Path, options: argparse.Namespace) -> dict[str, Any]:
    """Run one day, with these benchmarks and the checkout's package."""
    levels = options.levels or LEVELS
    # The history is dated relative to today, so a store is used only on the day it was built.
    cached = options.cache.resolve() / f"chain-{name}-{levels}-{date.today()}"
    jobs = options.jobs or chain_day.JOBS
    return await run_module(
        checkout, chain_day.__name__, str(levels), cached, *jobs, parent=options.directory
    )


def summarize(days: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the medians of the times, and the totals of whatever went wrong."""
    jobs = {}
    for job in days[0]["jobs"]:
        runs = [day["jobs"][job] for day in days]
        jobs[job] = {
            "took_s": summary([run["took_s"] for run in runs]),
            "longest_wait_ms": summary([run["longest_wait_ms"] for run in runs]),
            "elections": sum(run["elections"] for run in runs),
            "failed_sales": sum(run["failed_sales"] for run in runs),
            "problems": [run["problem"] for run in runs if run["problem"]],
        }
    return {"jobs": jobs, "peak_mb": round(max(day["peak_mb"] for day in days))}


def succeeded(found: dict[str, Any]) -> bool:
    """Return whether every job and every sale succeeded. Elections depend on the machine's load."""
    jobs = found["busy_day"]["versions"][OURS]["jobs"]
    return not any(job["problems"] or job["failed_sales"] for job in jobs.values())


def show(found: dict[str, Any]) -> None:
    data = found["busy_day"]
    row = "{:<18}{:>22}{:>24}{:>11}{:>14}".format
    for name, version in data["versions"].items():
        print(f"{name} with {data['levels']:,} levels; a server took up to {version['peak_mb']} MB")
        print(row("job", "duration in s", "longest wait in ms", "elections", "failed sales"))
        for job, result in version["jobs"].items():
            took = show_figures(result["took_s"])
            wait = show_figures(result["longest_wait_ms"])
            print(row(job, took, wait, result["elections"], result["failed_sales"]))
            for problem in result["problems"]:
                print(f"  FAILED: {problem}")
