"""Measures the CPU time of stock reports, compared with reading the whole ledger.

Each round runs `books_year` in a new process. With `--baseline`, another checkout has a turn too.
"""

import argparse
from typing import Any

from benchmarks.harness.baselines import run_module
from benchmarks.harness.figures import show_figures, summary
from benchmarks.harness.machine import REPOSITORY
from benchmarks.shop import books_year

ORDERS = 100_000


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    orders = options.orders or ORDERS
    checkouts = {"distinv": REPOSITORY}
    if options.baseline is not None:
        checkouts["baseline"] = options.baseline
    rounds: dict[str, list[dict[str, float]]] = {name: [] for name in checkouts}
    for _ in range(options.curve_rounds):
        for name, checkout in checkouts.items():
            store = options.cache.resolve() / f"books-{name}-{orders}"
            seconds = await run_module(
                checkout, books_year.__name__, store, str(orders), parent=options.directory
            )
            rounds[name].append(seconds)
    versions = {name: summarize(results) for name, results in rounds.items()}
    return {"books": {"orders": orders, "versions": versions}}


def summarize(rounds: list[dict[str, float]]) -> dict[str, Any]:
    return {
        job: {
            "cpu_s": summary([seconds[job] for seconds in rounds]),
            "ledgers": summary([seconds[job] / seconds[books_year.LEDGER] for seconds in rounds]),
        }
        for job in rounds[0]
    }


def succeeded(found: dict[str, Any]) -> bool:
    """Return whether there are results. An export that does not add up ends its process."""
    return "books" in found


def show(found: dict[str, Any]) -> None:
    data = found["books"]
    row = "{:<34}{:>24}{:>24}".format
    for name, jobs in data["versions"].items():
        print(row(f"{name} with {data['orders']:,} orders", "CPU time in s", "/ the ledger"))
        for job, result in jobs.items():
            print(row(job, show_figures(result["cpu_s"]), show_figures(result["ledgers"])))
