"""The registry of benchmark parts, by command-line name."""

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
    curves,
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


class Part(Protocol):
    """A module or curve that runs one benchmark, checks its results and prints them."""

    async def measure(self, options: argparse.Namespace) -> dict[str, Any]: ...

    def succeeded(self, results: dict[str, Any]) -> bool: ...

    def show(self, results: dict[str, Any]) -> None: ...


REPORT: dict[str, Part] = {
    "orders": orders,
    "workers": workers,
    "sizing": sizing,
    "compare": compare,
    "gap": gap,
    "servers": curves.SERVERS,
    "lines": curves.LINES,
    "skus": curves.SKUS,
    "transports": transports,
    "busy-day": busy_day,
    "shared-log": shared_log,
}
"""The parts of the report, which run by default. Each helps a user to choose, size or tune distinv.

A release measures all of them on one commit, so a benchmark for developers belongs in `BY_NAME`.
"""

BY_NAME: dict[str, Part] = {
    "updates": rates,
    "reads": rates,
    "memory": rates,
    "long-day": long_day,
    "loss": curves.LOSS,
    "calls": calls,
    "slow-disk": slow_disk,
    "switching": switching,
    "backlog": backlog,
    "births": births,
    "books": books,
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
