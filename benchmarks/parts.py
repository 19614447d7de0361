"""The registry of benchmark parts, by command-line name."""

from __future__ import annotations

import argparse
from collections.abc import Iterable, Iterator
from typing import Any, Protocol

from benchmarks.failures import (
    backlog,
    births,
    branch_copy,
    come_back,
    gap,
    million,
    replace,
    rolling,
    slow_disk,
    slow_line,
    switching,
    upgrade,
)
from benchmarks.shop import books, busy_day, import_cpu, till
from benchmarks.throughput import (
    calls,
    catalog,
    compare,
    keyed,
    long_day,
    multicast,
    orders,
    rates,
    shared_log,
    sizing,
    transports,
    web,
    workers,
)
from benchmarks.throughput.curves import CURVES


class Part(Protocol):
    """A module or curve that runs one benchmark, checks its results and prints them."""

    async def measure(self, options: argparse.Namespace) -> dict[str, Any]: ...

    def succeeded(self, results: dict[str, Any]) -> bool: ...

    def show(self, results: dict[str, Any]) -> None: ...


REPORT: dict[str, Part] = {
    "orders": orders,
    "workers": workers,
    "keyed": keyed,
    "long-day": long_day,
    "sizing": sizing,
    "compare": compare,
    "gap": gap,
    "slow-disk": slow_disk,
    **{curve.name: curve for curve in CURVES},
    "transports": transports,
    "switching": switching,
    "calls": calls,
}
"""The parts that run by default."""

BY_NAME: dict[str, Part] = {
    "updates": rates,
    "reads": rates,
    "memory": rates,
    "backlog": backlog,
    "births": births,
    "books": books,
    "busy-day": busy_day,
    "come-back": come_back,
    "slow-line": slow_line,
    "branch-copy": branch_copy,
    "million": million,
    "rolling": rolling,
    "replace": replace,
    "upgrade": upgrade,
    "import-cpu": import_cpu,
    "till": till,
    "multicast": multicast,
    "shared-log": shared_log,
    "web": web,
    "catalog": catalog,
}

PARTS = REPORT | BY_NAME


def parts_of(names: Iterable[str]) -> Iterator[tuple[str, Part]]:
    """Yield each named part once, under the first of its names that was given."""
    seen: list[Part] = []
    for name in names:
        if PARTS[name] not in seen:
            seen.append(PARTS[name])
            yield name, PARTS[name]


def show_part(name: str, part: Part, results: dict[str, Any]) -> None:
    reason = results["failed"].get(name)
    if reason is None:
        part.show(results)
    else:
        print(f"{name} FAILED: {reason}")
