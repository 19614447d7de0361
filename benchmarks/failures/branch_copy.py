"""Measures an import while a branch keeps a copy behind a line of 1 Mbit/s. It needs root.

The office imports a catalog twice: on the slow line, while a client in the branch reads and sells,
and then on a fast line, to count the bytes that the copy needs. The office and the branch have
network namespaces of their own.
"""

import argparse
import json
import re
import select
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import anyio

from benchmarks.harness.shaped_line import BRANCH, OFFICE, Line, open_line
from distinv.errors import DistinvError
from distinv.sync import InventoryClient

BITS_PER_S = 1_000_000
ROUND_TRIP_S = 0.1
ITEMS = 20_000
TIMES_NEEDED_MAX = 1.5
PATIENCE_S = 300
METRICS_PORT = 9747
PROGRAM = [sys.executable, "-m", "benchmarks.failures.branch_copy"]


def connect(transport: str, *servers: str) -> InventoryClient:
    return InventoryClient("shop", servers=servers, insecure=True, transport=transport)


@contextmanager
def serving(prefix: list[str], transport: str, *options: str) -> Iterator[None]:
    with TemporaryDirectory() as folder:
        command = [*prefix, sys.executable, "-m", "distinv", "serve", "--cluster", "shop"]
        command += ["--insecure", "--servers", OFFICE, "--transport", transport, "--data", folder]
        command += ["--until-stdin-closes", "--no-backups", "--log-level", "warning", *options]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL):
            yield


def seq_of_copy() -> int:
    with suppress(OSError), closing(HTTPConnection(BRANCH, METRICS_PORT, timeout=5)) as connection:
        connection.request("GET", "/metrics")
        metrics = connection.getresponse().read().decode()
        if found := re.search(r"^distinv_seq (\S+)", metrics, re.MULTILINE):
            return int(float(found[1]))
    return 0


def wait_for_copy(line: Line, office: InventoryClient) -> None:
    """Wait in the branch, so that the polling does not cross the line."""
    seq = office.receive({"MUG": 10_000}).seq
    subprocess.run([*line.in_branch, *PROGRAM, "wait", str(seq)], check=True, timeout=PATIENCE_S)


def run_till(transport: str) -> None:
    """Read and sell until standard input closes, and print the outcome."""
    durations_s = []
    failed = 0
    with connect(transport, BRANCH, OFFICE) as till:
        till.level("MUG")
        print("ready", flush=True)
        while not select.select([sys.stdin], [], [], 0.25)[0]:
            for call in (lambda: till.level("MUG"), lambda: till.ship({"MUG": 1})):
                began = time.monotonic()
                try:
                    call()
                except DistinvError:
                    failed += 1
                durations_s.append(round(time.monotonic() - began, 1))
    print(json.dumps({"calls": len(durations_s), "failed": failed, "slowest_s": max(durations_s)}))


def import_catalog(line: Line, office: InventoryClient, prefix: str) -> None:
    """Import new items, and count the bytes on the line until the copy has them."""
    line.carried_bytes = line.dropped_bytes = 0
    name = "Stoneware bowl with a speckled glaze; safe in the dishwasher and in the oven; size"
    rows = [f"{prefix}-{number:06},{name} {number}\n" for number in range(ITEMS)]
    with TemporaryDirectory() as folder:
        path = Path(folder, "items.csv")
        path.write_text("sku,name\n" + "".join(rows), "utf-8")
        office.import_file(path, kind="items")
    wait_for_copy(line, office)


def compare(line: Line, office: InventoryClient, transport: str) -> dict[str, Any]:
    line.bits_per_s = BITS_PER_S
    command = [*line.in_branch, *PROGRAM, "till", transport]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as till:
        assert till.stdout is not None
        till.stdout.readline()
        began = time.monotonic()
        import_catalog(line, office, "A")
        took_s = time.monotonic() - began
        time.sleep(5)  # Any duplicates are still on their way.
        outcome, _ = till.communicate()
    carried_bytes = line.carried_bytes
    dropped_bytes = line.dropped_bytes
    line.bits_per_s = 1e9
    line.round_trip_s = 0
    import_catalog(line, office, "B")
    needed_bytes = line.carried_bytes
    return {
        "transport": transport,
        "took_s": round(took_s, 1),
        "received_kb": carried_bytes // 1_000,
        "times_needed": round(carried_bytes / needed_bytes, 2),
        "dropped_kb": dropped_bytes // 1_000,
        **json.loads(outcome),
    }


def run_office(transport: str) -> None:
    copy_options = ("--never-vote", "--metrics", f"{BRANCH}:{METRICS_PORT}")
    with open_line() as line, serving([], transport), connect(transport, OFFICE) as office:
        line.round_trip_s = ROUND_TRIP_S
        office.put_item("MUG", timeout=30)
        with serving(line.in_branch, transport, *copy_options):
            wait_for_copy(line, office)
            print(json.dumps(compare(line, office, transport)))


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    rows = []
    for transport in ("udp", "tcp"):
        command = ["unshare", "-n", *PROGRAM, "office", transport]
        ended = await anyio.run_process(command, stderr=None)
        rows.append(json.loads(ended.stdout))
    return {"branch_copy": rows}


def succeeded(found: dict[str, Any]) -> bool:
    rows = found["branch_copy"]
    return all(row["times_needed"] <= TIMES_NEEDED_MAX and not row["failed"] for row in rows)


def show(found: dict[str, Any]) -> None:
    print("transport  seconds  received kB  times needed  dropped kB  calls  failed  slowest")
    for row in found["branch_copy"]:
        print(
            f"{row['transport']:<9} {row['took_s']:>8} {row['received_kb']:>12,} "
            f"{row['times_needed']:>13.2f} {row['dropped_kb']:>11,} {row['calls']:>6} "
            f"{row['failed']:>7} {row['slowest_s']:>6} s"
        )


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["office", transport]:
            run_office(transport)
        case ["till", transport]:
            run_till(transport)
        case ["wait", seq]:
            while seq_of_copy() < int(seq):
                time.sleep(0.25)
        case _:
            sys.exit("run `python -m benchmarks branch-copy` instead")
