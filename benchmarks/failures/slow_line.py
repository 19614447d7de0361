"""Measures a branch behind a line of 512 kbit/s with a round trip of 100 ms. It needs root.

Each job runs in a new process: first on a fast line, to count the bytes that it needs, and then on
the slow line. The servers and the branch have network namespaces of their own.
"""

import argparse
import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import Any
from uuid import uuid4

import anyio

from benchmarks.harness.shaped_line import OFFICE, Line, open_line
from distinv import calls
from distinv.sync import InventoryClient, LiveStock, Till
from distinv.testing.processes import Place, ServerProcesses
from distinv.wire.key_file import new_key

BITS_PER_S = 512_000
ROUND_TRIP_S = 0.1
SKUS = [f"SKU-{number:06}" for number in range(4_000)]
RECEIPTS = 100
TRANSPORTS = ("tcp", "udp")
JOB_S = 90
"""Time after which a job counts as failed."""
TIMES_NEEDED_MAX = 1.3
"""Goal for the bytes of a `LiveStock` over TCP."""
ADDRESSES = [f"{OFFICE}:{port}" for port in (4751, 4752, 4753)]
PROGRAM = [sys.executable, "-m", "benchmarks.failures.slow_line"]


def load_stock(inventory: InventoryClient) -> None:
    LiveStock(inventory).wait()


def catch_up(inventory: InventoryClient) -> None:
    with (
        TemporaryDirectory() as folder,
        Till(inventory, uuid4().hex[:8], journal=Path(folder, "till.db"), background=False) as till,
    ):
        for number in range(RECEIPTS):
            till.sell(number, dict.fromkeys(SKUS[number : number + 3], 1))
        if not till.sync():
            sys.exit("the till has not booked all receipts")


JOBS = {"LiveStock": load_stock, "Till": catch_up}


def run_branch(job: str, transport: str, cluster: str) -> None:
    """Run a job with the key on standard input, and print its duration."""
    key = sys.stdin.buffer.read()
    began = perf_counter()
    with InventoryClient(cluster, key=key, servers=ADDRESSES, transport=transport) as inventory:
        JOBS[job](inventory)
        print(perf_counter() - began)


async def time_job(line: Line, servers: ServerProcesses, job: str, transport: str) -> float | None:
    """Return the seconds that a job takes in the branch, or None if it fails."""
    line.carried_bytes = line.dropped_bytes = 0
    command = [*line.in_branch, *PROGRAM, "branch", job, transport, servers.cluster]
    with anyio.move_on_after(JOB_S):
        ended = await anyio.run_process(command, input=servers.key, stderr=None, check=False)
        if ended.returncode == 0:
            return round(float(ended.stdout), 1)
    return None


async def compare(line: Line, servers: ServerProcesses, job: str, transport: str) -> dict[str, Any]:
    line.bits_per_s = 1e9
    line.round_trip_s = 0
    await time_job(line, servers, job, transport)
    needed_bytes = line.carried_bytes
    line.bits_per_s = BITS_PER_S
    line.round_trip_s = ROUND_TRIP_S
    took_s = await time_job(line, servers, job, transport)
    return {
        "job": job,
        "transport": transport,
        "took_s": took_s,
        "received_kb": line.carried_bytes // 1_000,
        "times_needed": round(line.carried_bytes / needed_bytes, 2),
        "dropped_kb": line.dropped_bytes // 1_000,
    }


async def stock_up(servers: ServerProcesses) -> None:
    async with servers.client(timeout=30) as office:
        for first in range(0, len(SKUS), 500):
            skus = SKUS[first : first + 500]
            await office.execute(
                [calls.put_item(sku, name=f"Stoneware bowl, glazed, size {sku}") for sku in skus]
            )
            await office.receive(dict.fromkeys(skus, 1_000))


async def run_office() -> None:
    places = [Place(bind=address) for address in ADDRESSES]
    with open_line() as line:
        async with ServerProcesses(3, key=new_key(), places=places) as servers:
            await stock_up(servers)
            for job in JOBS:
                for transport in TRANSPORTS:
                    print(json.dumps(await compare(line, servers, job, transport)), flush=True)


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    ended = await anyio.run_process(["unshare", "-n", *PROGRAM, "office"], stderr=None)
    return {"slow_line": [json.loads(row) for row in ended.stdout.splitlines()]}


def succeeded(found: dict[str, Any]) -> bool:
    over_tcp = {row["job"]: row for row in found["slow_line"] if row["transport"] == "tcp"}
    if any(row["took_s"] is None for row in over_tcp.values()):
        return False
    return bool(over_tcp["LiveStock"]["times_needed"] <= TIMES_NEEDED_MAX)


def show(found: dict[str, Any]) -> None:
    print("job        transport  seconds  received kB  times needed  dropped kB")
    for row in found["slow_line"]:
        print(
            f"{row['job']:<10} {row['transport']:<9} {row['took_s'] or 'failed':>8} "
            f"{row['received_kb']:>12,} {row['times_needed']:>13.2f} {row['dropped_kb']:>11,}"
        )


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["office"]:
            anyio.run(run_office)
        case ["branch", *arguments]:
            run_branch(*arguments)
        case _:
            sys.exit("run `python -m benchmarks slow-line` instead")
