"""Measures the throughput and peak memory of importing a large file into three servers.

`distinv import` runs in a separate process. The generated file contains deliveries of random SKUs.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import Any

import anyio.to_thread

from benchmarks.figures import MEGABYTE, show_figures, summary
from benchmarks.machine import peak_bytes
from distinv.testing.processes import ServerProcesses

SKUS = 20_000
LINES = 500_000


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    lines = options.lines or LINES
    rates, importer = [], []
    async with ServerProcesses(
        options.servers,
        cluster="imports",
        directory=options.directory,
        backend=options.backend,
        log_level="warning",
    ) as servers:
        with TemporaryDirectory() as folder:
            items, received = write_files(Path(folder), lines)
            await run(servers, items, "items", "items")
            for number in range(options.rounds):
                began = perf_counter()
                report, peak = await run(servers, received, "receive", f"round {number}")
                rates.append(lines / (perf_counter() - began))
                importer.append(peak / MEGABYTE)
                assert (report["applied"], report["refused"]) == (lines, 0), report
        statuses = await servers.wait_converged()
        peaks = [peak_bytes(server.pid) / MEGABYTE for server in servers.running if server.pid]
        async with servers.client("auditor") as inventory:
            units = sum([level.on_hand async for level in inventory.iter_levels()])
    return {
        "import": {
            "lines": lines,
            "rounds": len(rates),
            "lines_per_s": summary(rates),
            "importer_mb": summary(importer),
            "servers_mb": summary(peaks),
            "each_line_once": units == lines * options.rounds,
            "digests": sorted({status.digest for status in statuses}),
        }
    }


def write_files(folder: Path, lines: int) -> tuple[Path, Path]:
    random = Random(lines)
    items, received = folder / "items.csv", folder / "received.csv"
    items.write_text("sku\n" + "".join(f"SKU-{number:05}\n" for number in range(SKUS)))
    with received.open("w") as file:
        file.write("sku,quantity\n")
        file.writelines(f"SKU-{random.randrange(SKUS):05},1\n" for _ in range(lines))
    return items, received


async def run(
    servers: ServerProcesses, path: Path, kind: str, import_id: str
) -> tuple[dict[str, Any], int]:
    """Import a file and return the report and the importer's peak memory in bytes."""
    command = [sys.executable, "-m", "distinv", "import", str(path), "--kind", kind]
    command += ["--import-id", import_id, "--json", *servers.client_arguments]

    def wait() -> tuple[dict[str, Any], int]:
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        assert process.stdout is not None
        output = process.stdout.read()
        _, status, used = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        assert process.returncode == 0, output
        return json.loads(output.splitlines()[-1]), used.ru_maxrss * 1_024

    return await anyio.to_thread.run_sync(wait)


def succeeded(found: dict[str, Any]) -> bool:
    data = found["import"]
    return bool(data["each_line_once"]) and len(data["digests"]) == 1


def show(found: dict[str, Any]) -> None:
    data = found["import"]
    print(
        f"{data['lines']:,} lines imported {data['rounds']} times: "
        f"{show_figures(data['lines_per_s'])} lines/s, "
        f"{'all' if data['each_line_once'] else 'NOT ALL'} applied exactly once\npeak memory in "
        f"MB: importer {show_figures(data['importer_mb'])}, server "
        f"{show_figures(data['servers_mb'])}"
    )
