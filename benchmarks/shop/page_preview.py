"""Times the page's preview of a month of dated sales, after a stock list that was counted today.

    python -m benchmarks.shop.page_preview --baseline ../old

Each round starts a new process, which holds the page and one server. The baseline can be a
checkout of 0.9.0 or later.
"""

import argparse
import json
import logging
import os
from datetime import datetime, timedelta
from pathlib import Path
from random import Random
from time import perf_counter

import anyio
import httpx

from benchmarks.harness.baselines import run_module
from benchmarks.harness.figures import show_figures, summary
from benchmarks.harness.machine import REPOSITORY
from distinv import LiveStock
from distinv.testing import MemoryCluster
from distinv.web import make_app

SKUS = 500
DATE_COLUMNS = {"one date": ["Order date"], "three dates": ["Order date", "Paid at", "Ship date"]}


def sales(lines: int, dates: list[str]) -> str:
    random = Random(lines)
    first = datetime.now() - timedelta(days=28)
    rows = [",".join(["Order", "SKU", "Quantity", *dates])]
    for number in range(lines):
        sold_at = first + timedelta(days=27) * number / lines
        cells = [f"A{number}", f"SKU-{random.randrange(SKUS)}", str(random.randint(1, 5))]
        rows.append(",".join(cells + [f"{sold_at:%Y-%m-%d %H:%M:%S}"] * len(dates)))
    return "\n".join(rows)


async def upload(browser: httpx.AsyncClient, kind: str, text: str) -> httpx.Response:
    fields = {"kind": kind, "happened": "yes"}
    if kind == "set":
        fields["arrived_at"] = f"{datetime.now() - timedelta(minutes=10):%Y-%m-%dT%H:%M}"
    response = await browser.post("/ui/files", data=fields, files={"file": ("shop.csv", text)})
    assert "Book the file" in response.text
    return response


async def time_previews(lines: int) -> dict[str, float]:
    os.environ["XDG_CONFIG_HOME"] = os.getcwd()
    logging.disable(logging.WARNING)
    seconds = {}
    async with MemoryCluster(1) as cluster, cluster.client() as client, LiveStock(client) as stock:
        transport = httpx.ASGITransport(make_app(client, needs_credential=False, stock=stock))
        async with httpx.AsyncClient(
            transport=transport, base_url="http://localhost", follow_redirects=True
        ) as browser:
            levels = "".join(f"SKU-{number},100\n" for number in range(SKUS))
            preview = await upload(browser, "set", "sku,on_hand\n" + levels)
            await browser.post(preview.url, data={"action": "book", "revision": "1"})
            for name, dates in DATE_COLUMNS.items():
                text = sales(lines, dates)
                began = perf_counter()
                await upload(browser, "orders", text)
                seconds[name] = perf_counter() - began
    return seconds


async def compare(baseline: Path, lines: int, rounds: int) -> None:
    arguments = "benchmarks.shop.page_preview", "--once", f"--lines={lines}"
    own = []
    old = []
    for _ in range(rounds):
        own.append(await run_module(REPOSITORY, *arguments, parent=None))
        old.append(await run_module(baseline, *arguments, parent=None))
    for name in DATE_COLUMNS:
        own_s = show_figures(summary([result[name] for result in own]))
        old_s = show_figures(summary([result[name] for result in old]))
        ratio = show_figures(summary([new[name] / base[name] for new, base in zip(own, old)]))
        print(f"{name:<12} {own_s} s, baseline {old_s} s, ratio {ratio}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", type=Path, default=REPOSITORY)
    parser.add_argument("--lines", type=int, default=12_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--once", action="store_true", help="run one round in this process")
    options = parser.parse_args()
    if options.once:
        print(json.dumps(anyio.run(time_previews, options.lines)))
    else:
        anyio.run(compare, options.baseline.resolve(), options.lines, options.rounds)


if __name__ == "__main__":
    main()
