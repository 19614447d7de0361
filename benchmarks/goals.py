"""The speed goals for a store with years of orders, and whether the results meet them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from attrs import frozen

from benchmarks import history, keyed, long_day, orders
from benchmarks.figures import Figures, show_figures, summary
from benchmarks.orders import Workload
from benchmarks.sizing import largest_real

FLAT = 1.1
"""Memory counts as flat if the second half of the long day raises it by at most this factor."""


@frozen
class Goal:
    what: str
    found: Figures | float
    at_least: float | None = None
    at_most: float | None = None

    def row(self, *, full_size: bool) -> str:
        found = self.found
        value = found["median"] if isinstance(found, dict) else found
        shown = show_figures(found) if isinstance(found, dict) else f"{found:,g}"
        if self.at_least is not None:
            goal, met = f"at least {self.at_least:g}", value >= self.at_least
        else:
            assert self.at_most is not None
            goal, met = f"at most {self.at_most:g}", value <= self.at_most
        verdict = "too few orders" if not full_size else "met" if met else "**missed**"
        return f"| {self.what} | {shown} | {goal} | {verdict} |"


def _ratio(data: dict[str, Any], workload: Workload, peer: str, name: str) -> Iterator[Figures]:
    """Yield the ratio of distinv to a peer, unless the peer was skipped."""
    return (
        row[name] for row in data["rows"] if (row["what"], row["peer"]) == (workload.name, peer)
    )


def _of_orders(data: dict[str, Any]) -> Iterator[Goal]:
    for workload, *goals in (
        (orders.ONE_LINE, 3, 2.5),
        (orders.MANY_LINES, 5, 3),
        (orders.HOT_ITEM, 16, 3),
    ):
        for peer, goal in zip(("postgresql", "postgresql-early"), goals):
            for ratio in _ratio(data, workload, peer, "times_per_s"):
                yield Goal(f"Rate / `{peer}`: {workload.name}", ratio, at_least=goal)
    for ratio in _ratio(data, orders.ONE_CALLER, "postgresql", "times_p50"):
        yield Goal("p50 / `postgresql`: 1 caller", ratio, at_most=1.5)


def _of_keyed(data: dict[str, Any]) -> Iterator[Goal]:
    for workload in keyed.WORKLOADS:
        for ratio in _ratio(data, workload, "jetstream", "times_per_s"):
            yield Goal(f"Rate / `jetstream`: {workload.name}", ratio, at_least=1.1)
    yield Goal("CPU time with key and reference / without", data["cost"], at_most=1.15)


def _of_long_day(data: dict[str, Any]) -> Iterator[Goal]:
    rows, day = data["rows"], f"{data['orders']:,} orders"
    kept = round(rows[-1]["per_s"] / rows[0]["per_s"], 2)
    yield Goal(f"{day} without a pause: last rate / first", kept, at_least=0.85)
    tails = summary([row["p99_ms"] / row["p50_ms"] for row in rows])
    yield Goal("The same: p99 / p50, per stretch", tails, at_most=3)
    yield Goal("The same: peak memory of a server, MB", data["peak_mb"], at_most=200)
    growth = round(max(rows[-1]["memory_mb"]) / max(rows[(len(rows) - 1) // 2]["memory_mb"]), 2)
    yield Goal("The same: memory at the end / halfway", growth, at_most=FLAT)
    for name, cost in data["maintenance"].items():
        yield Goal(f"Peak memory of `{name}` with {day}, MB", round(cost["peak_mb"]), at_most=150)


def _of_sizing(data: dict[str, Any]) -> Iterator[Goal]:
    row = largest_real(data["rows"])
    size = round(row["bytes"] / row["orders"])
    yield Goal("Bytes on disk per three-line order with its key", size, at_most=150)


def markdown(results: dict[str, Any]) -> list[str]:
    """Return the lines of the table, or no lines if none of its parts were measured."""
    lines: list[str] = []

    def add(goals: Iterator[Goal], size: int, wanted: int = history.ORDERS) -> None:
        lines.extend(goal.row(full_size=size >= wanted) for goal in goals)

    if data := results.get("orders"):
        add(_of_orders(data), data["history"])
    if data := results.get("keyed"):
        add(_of_keyed(data), data["history"])
    if data := results.get("long_day"):
        add(_of_long_day(data), data["orders"], long_day.ORDERS)
    if data := results.get("sizing"):
        add(_of_sizing(data), largest_real(data["rows"])["orders"])
    return lines and ["| Measurement | Result | Goal | Verdict |", "|---|---|---|---|", *lines]
