"""Compares the CPU time per order and the rate of this source tree with those of another.

Run it with `python -m benchmarks.throughput.order_cost DIR`. Each tree runs three servers and one
client. The trees take turns of a second, so that changes in the machine's speed affect both alike.
"""

import argparse
import asyncio
import os
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from random import sample
from statistics import median, quantiles
from tempfile import TemporaryDirectory
from typing import NamedTuple
from uuid import uuid4

from distinv import InventoryClient, calls
from distinv.testing.processes import ServerProcesses


class _Turn(NamedTuple):
    cpu_us: float
    per_s: float


async def _sell(shop: InventoryClient, skus: list[str], until: float) -> int:
    orders = 0
    while time.monotonic() < until:
        key = str(uuid4())
        await shop.ship(dict.fromkeys(sample(skus, 3), 1), reference=key[:13], idempotency_key=key)
        orders += 1
    return orders


def _cpu_s(pids: list[int]) -> float:
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)  # Linux's CPU clock of a process


async def _take_turns(items: int, loss: float) -> None:
    """For each number of callers on standard input, print the fields of a `_Turn`."""
    skus = [f"SKU-{number:07}" for number in range(items)]
    with TemporaryDirectory() as folder:
        servers = ServerProcesses(3, directory=folder, loss=loss, log_level="warning")
        async with servers, servers.client("shop") as shop:
            for start in range(0, items, 500):
                await shop.execute([calls.put_item(sku) for sku in skus[start : start + 500]])
                await shop.receive(dict.fromkeys(skus[start : start + 500], 10**9))
            pids = [os.getpid(), *[server.pid for server in servers.servers]]
            while line := await asyncio.to_thread(sys.stdin.readline):
                before_s = _cpu_s(pids)
                began = time.monotonic()
                sellers = [_sell(shop, skus, began + 1) for _ in range(int(line))]
                orders = sum(await asyncio.gather(*sellers))
                per_s = orders / (time.monotonic() - began)
                await asyncio.sleep(0.25)  # The last commit of the stores belongs to this turn.
                print((_cpu_s(pids) - before_s) / orders * 1e6, per_s, flush=True)


def _turn(worker: subprocess.Popen[str], callers: int) -> _Turn:
    assert worker.stdout is not None
    print(callers, file=worker.stdin, flush=True)
    return _Turn(*map(float, worker.stdout.readline().split()))


def _compare(unit: str, pairs: list[tuple[float, float]]) -> str:
    low, middle, high = quantiles([own / other for other, own in pairs])
    other, own = map(median, zip(*pairs))
    return (
        f"{own:.0f} {unit} against {other:.0f}; "
        f"median ratio {middle:.3f} (quartiles {low:.3f} and {high:.3f})"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baseline", type=Path, help="a checkout of the other version")
    parser.add_argument("--callers", type=int, nargs="+", default=[1, 64])
    parser.add_argument("--items", type=int, default=1_000)
    parser.add_argument("--turns", type=int, default=40)
    parser.add_argument("--loss", type=float, default=0, help="the packet loss in percent")
    parser.add_argument(
        "--baseline-client", action="store_true", help="use the other version's client for both"
    )
    parser.add_argument("--worker", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.worker:
        asyncio.run(_take_turns(options.items, options.loss / 100))
        return
    command = [sys.executable, "-P", __file__, *sys.argv[1:], "--worker"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with ExitStack() as stack:
        workers = []
        for tree in (options.baseline.resolve(), Path(__file__).parents[2]):
            # The servers run as `python -m distinv`, so they prefer the working directory.
            client_tree = options.baseline.resolve() if options.baseline_client else tree
            environment = os.environ | {"PYTHONPATH": str(client_tree)}
            workers.append(
                stack.enter_context(subprocess.Popen(command, cwd=tree, env=environment, **pipes))
            )
            _turn(workers[-1], 64)
        for callers in options.callers:
            pairs = [[_turn(each, callers) for each in workers] for _ in range(options.turns)]
            costs = [(other.cpu_us, own.cpu_us) for other, own in pairs]
            rates = [(other.per_s, own.per_s) for other, own in pairs]
            print(f"{callers} callers: {_compare('µs per order', costs)}")
            print(f"{callers} callers: {_compare('orders per second', rates)}")


if __name__ == "__main__":
    main()
