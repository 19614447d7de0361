"""Times restarted tills that send a backlog from 50 ms away, beside other clients. It needs root.

python -m benchmarks.shop.till_backlog --receipts 10000 [--baseline DIR]
python -m benchmarks.shop.till_backlog --receipts 1000 --tills 20
python -m benchmarks.shop.till_backlog --receipts 10000 --mbit 1

The servers and the branch have network namespaces of their own, and each has one other client.
"""

import argparse
import os
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from threading import Event
from time import perf_counter

import anyio

import distinv
from benchmarks.harness.shaped_line import OFFICE, open_line
from benchmarks.shop.till_shop import SKUS, Shop, lines_of
from distinv.sync import InventoryClient, Till
from distinv.testing.processes import Place, ServerProcesses
from distinv.wire.key_file import new_key

ROOT = Path(__file__).resolve().parents[2]
PROGRAM = [sys.executable, "-m", "benchmarks.shop.till_backlog", *sys.argv[1:]]
ADDRESSES = [f"{OFFICE}:{port}" for port in (4751, 4752, 4753)]
CLUSTER_VARIABLE = "BACKLOG_CLUSTER"
KEY_VARIABLE = "BACKLOG_KEY"
ROUND_TRIP_S = 0.05
PAUSE_S = 0.1


@contextmanager
def keep_ordering(inventory: InventoryClient, place: str) -> Iterator[None]:
    """Make calls during the block. The error of a failed call is raised at its end."""
    done = Event()

    def order() -> list[float]:
        took_s = []
        while not done.wait(PAUSE_S):
            began = perf_counter()
            inventory.available(SKUS[0])
            inventory.purchase({SKUS[0]: 1})
            took_s.append(perf_counter() - began)
        return took_s

    with ThreadPoolExecutor(1) as pool:
        orders = pool.submit(order)
        try:
            yield
        finally:
            done.set()
    took_s = orders.result()
    print(f"{place}: {len(took_s)} orders, none failed, slowest {max(took_s, default=0):.2f} s")


def run_branch(options: argparse.Namespace) -> None:
    def connect() -> InventoryClient:
        key = bytes.fromhex(os.environ[KEY_VARIABLE])
        client = InventoryClient(os.environ[CLUSTER_VARIABLE], key=key, servers=ADDRESSES)
        return stack.enter_context(client)

    def restarted_till(name: str) -> Till:
        inventory = connect()
        with Till(inventory, name, journal=f"{name}.db", background=False) as till:
            till.sync()
            for number in range(options.receipts):
                till.sell(number, lines_of(number))
        return stack.enter_context(Till(inventory, name, journal=f"{name}.db", background=False))

    with ExitStack() as stack, ThreadPoolExecutor(options.tills) as pool:
        tills = list(pool.map(restarted_till, [f"till-{n}" for n in range(options.tills)]))
        with keep_ordering(connect(), "branch"):
            began = perf_counter()
            if not all(pool.map(Till.sync, tills)):
                sys.exit("a till has not booked all receipts")
            took_s = perf_counter() - began
    source = Path(distinv.__file__).resolve().parent
    print(f"{options.tills} x {options.receipts:,} receipts in {took_s:.1f} s with {source}")


async def run_office(options: argparse.Namespace) -> None:
    key = new_key()
    places = [Place(bind=address) for address in ADDRESSES]
    with open_line() as line:
        line.round_trip_s = ROUND_TRIP_S
        line.bits_per_s = options.mbit * 1e6
        async with (
            ServerProcesses(3, key=key, places=places) as servers,
            servers.client() as office,
        ):
            shop = Shop(servers, office)
            await shop.stock_up()
            # The branch imports from its folder, so only the library comes from a baseline.
            folder = servers.directory / "branch"
            folder.mkdir()
            (folder / "distinv").symlink_to(options.baseline.resolve(strict=True) / "distinv")
            (folder / "benchmarks").symlink_to(ROOT / "benchmarks")
            variables = os.environ | {CLUSTER_VARIABLE: servers.cluster, KEY_VARIABLE: key.hex()}
            command = [*line.in_branch, *PROGRAM, "--role=branch"]
            with servers.blocking_client() as other, keep_ordering(other, "office"):
                await anyio.run_process(
                    command, cwd=folder, env=variables, stdout=None, stderr=None
                )
            await shop.check_booked(options.tills * options.receipts)


def main() -> None:
    parser = argparse.ArgumentParser(description="Time the backlog of distant tills.")
    parser.add_argument("--receipts", type=int, default=10_000, help="receipts of each till")
    parser.add_argument("--tills", type=int, default=1)
    parser.add_argument("--mbit", type=float, default=1_000, help="speed of the branch's line")
    parser.add_argument("--baseline", type=Path, default=ROOT, help="source tree for the tills")
    parser.add_argument("--role", choices=["office", "branch"], help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.role == "branch":
        run_branch(options)
    elif options.role == "office":
        anyio.run(run_office, options)
    else:
        sys.exit(subprocess.call(["unshare", "-n", *PROGRAM, "--role=office"]))


if __name__ == "__main__":
    main()
