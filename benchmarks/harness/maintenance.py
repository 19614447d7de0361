"""Measures the time and peak memory of `distinv backup`, `verify` and `restore`."""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter

import anyio

import distinv
from benchmarks.harness.figures import MEGABYTE
from distinv.testing.server_process import ServerFailed

_METER = """
import resource, subprocess, sys
status = subprocess.call(sys.argv[1:], stdout=sys.stderr)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
sys.exit(status)
"""
"""A small parent for the command, because a child inherits its parent's peak memory."""


async def run(*arguments: str | Path) -> dict[str, float]:
    """Run a distinv command and return its cost. Raise ServerFailed if it fails."""
    began = perf_counter()
    done = await anyio.run_process(
        [sys.executable, "-c", _METER, sys.executable, "-m", "distinv", *arguments],
        cwd=Path(distinv.__file__).parents[1],
        check=False,
    )
    if done.returncode:
        raise ServerFailed(f"distinv {arguments[0]} failed: {done.stderr.decode().strip()}")
    peak_mb = int(done.stdout) * 1_024 / MEGABYTE
    return {"s": round(perf_counter() - began, 1), "peak_mb": round(peak_mb, 1)}


async def measure(data: Path) -> dict[str, dict[str, float]]:
    """Return the cost of each command for a server's data directory.

    To save time, `verify` runs alongside the other two.
    """
    data, costs = data.resolve(), {}

    async def record(*arguments: str | Path) -> None:
        costs[arguments[0]] = await run(*arguments)

    with TemporaryDirectory(dir=data.parent) as scratch:
        backup = Path(scratch, "backup.sqlite3")
        async with anyio.create_task_group() as group:
            group.start_soon(record, "verify", data)
            await record("backup", backup, "--data", data)
            await record("restore", backup, "--data", Path(scratch, "restored"))
    return {name: costs[name] for name in ("backup", "verify", "restore")}


def show(costs: dict[str, dict[str, float]]) -> str:
    return ", ".join(
        f"{name} {cost['s']:,.0f} s and {cost['peak_mb']:,.0f} MB" for name, cost in costs.items()
    )
