"""Measures `distinv web`: order rate over HTTP, the cost of event streams, and page latency."""

import argparse
import asyncio
import resource
import shutil
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random
from time import perf_counter
from typing import Any
from uuid import uuid4

import anyio

from benchmarks.harness import load
from benchmarks.harness.figures import show_figures, summary
from benchmarks.harness.machine import cpu_us
from benchmarks.harness.workload import SKUS, STRIDE
from benchmarks.throughput.rates import make_servers
from distinv import InventoryClient
from distinv.testing.processes import ServerProcesses
from distinv.testing.server_process import wait_until

CONNECTIONS = 64
STREAMS = 1_000
SALES_PER_S = 100


@asynccontextmanager
async def web_process(servers: ServerProcesses) -> AsyncIterator[tuple[int, int]]:
    """Run `distinv web` and yield its port and pid."""
    command = [
        sys.executable,
        "-m",
        "distinv",
        "web",
        "--bind",
        "127.0.0.1:0",
        "--log-level",
        "error",
    ]
    if servers.key is not None:
        command.append("--trust-proxy")  # The benchmark's requests carry no credential.
    async with await anyio.open_process([*command, *servers.client_arguments], stderr=None) as web:
        try:
            assert web.stdout is not None
            yield int((await web.stdout.receive()).split()[0].rpartition(b":")[2]), web.pid
        finally:
            web.terminate()


class Connection(asyncio.Protocol):
    """A connection that counts the occurrences of a byte string in the data it receives.

    It parses nothing, because it shares the CPU with the processes being measured.
    """

    def __init__(self, counted: bytes) -> None:
        self.count = self.received_bytes = 0
        self._counted, self._rest = counted, b""

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.received_bytes += len(data)
        data = self._rest + data
        self.count += data.count(self._counted)
        self._rest = data[1 - len(self._counted) :]

    async def open(self, port: int) -> None:
        await asyncio.get_running_loop().create_connection(lambda: self, "127.0.0.1", port)


class Buyer(Connection):
    """A connection that places the next order as soon as it has a response."""

    def __init__(self, number: int) -> None:
        super().__init__(b"HTTP/1.1 200 ")
        self.is_stopping = False
        self._first = number * STRIDE

    def order(self) -> None:
        body = b'{"lines":{"%b":1}}' % SKUS[(self._first + self.count) % len(SKUS)].encode()
        key = uuid4().hex.encode()
        self.transport.write(
            b"POST /ship HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
            b"Idempotency-Key: %b\r\nContent-Length: %d\r\n\r\n%b" % (key, len(body), body)
        )

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        if not data.endswith(b"}"):
            return
        if self.is_stopping:
            self.transport.close()
        else:
            self.order()


async def orders_per_s(port: int, seconds: float) -> float:
    buyers = [Buyer(number) for number in range(CONNECTIONS)]
    for buyer in buyers:
        await buyer.open(port)
        buyer.order()
    await anyio.sleep(load.WARM_UP_S)
    before, start = sum(buyer.count for buyer in buyers), perf_counter()
    await anyio.sleep(seconds)
    rate = (sum(buyer.count for buyer in buyers) - before) / (perf_counter() - start)
    for buyer in buyers:
        buyer.is_stopping = True
    # An order that is still in flight would appear in the streams of the next measurement.
    await wait_until(
        lambda: all(buyer.transport.is_closing() for buyer in buyers),
        60,
        "an order got no response",
    )
    return rate


async def core_shares(
    client: InventoryClient, port: int, pids: list[int], count: int, seconds: float
) -> list[float]:
    """Return each process's CPU usage in percent with `count` streams. All must get every sale."""
    streams = [Connection(b"event: change") for _ in range(count)]
    for stream in streams:
        await stream.open(port)
        stream.transport.write(b"GET /watch HTTP/1.1\r\nHost: localhost\r\n\r\n")
    await wait_until(
        lambda: all(each.received_bytes for each in streams), 60, "a stream received no data"
    )
    sales = round(seconds * SALES_PER_S)
    before, start = [cpu_us(pid) for pid in pids], anyio.current_time()
    for number in range(sales):
        await client.ship({SKUS[number % len(SKUS)]: 1}, reference="streamed")
        await anyio.sleep_until(start + (number + 1) / SALES_PER_S)
    took_s = anyio.current_time() - start
    shares = [(cpu_us(pid) - earlier) / took_s / 10_000 for pid, earlier in zip(pids, before)]
    await wait_until(lambda: all(each.count == sales for each in streams), 60, "events are missing")
    for stream in streams:
        stream.transport.close()
    await anyio.sleep(min(1, seconds))  # Keep the cost of closing out of the next round.
    return shares


async def page_delays_ms(client: InventoryClient, port: int, chromium: str) -> list[float]:
    """Return the delays from starting a sale until it appears in the browser."""
    from playwright.async_api import async_playwright

    delays, random = [], Random(1)
    async with async_playwright() as playwright:
        page = await (await playwright.chromium.launch(executable_path=chromium)).new_page()
        await page.goto(f"http://127.0.0.1:{port}/")
        for number in range(30):
            await anyio.sleep(random.random())
            start, name = perf_counter(), f"sale-{number}"
            await client.ship({SKUS[0]: 1}, reference=name)
            while name not in await page.inner_text("#recent"):
                await anyio.sleep(0.01)
            delays.append(1_000 * (perf_counter() - start))
    return delays


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    found: dict[str, list[float]] = {}
    async with make_servers(options) as servers, servers.client() as client:
        await load.stock_up(client)
        for _ in range(options.rounds):
            # Measure this without `distinv web`, whose live copy of the stock would slow it down.
            python = await load.run_round(
                servers, [client], load.update, CONNECTIONS, options.seconds
            )
            row = {"orders/s, Python client": python.per_s}
            async with web_process(servers) as (port, pid):
                await orders_per_s(port, min(2, options.seconds))  # Warm up the new process.
                row["orders/s, HTTP"] = await orders_per_s(port, options.seconds)
                row["HTTP / Python"] = row["orders/s, HTTP"] / (python.per_s or 1)
                pids = [pid, (await load.leader_of(servers, client)).pid or 0]
                for count in (0, STREAMS):
                    web, leader = await core_shares(client, port, pids, count, options.seconds)
                    row[f"% of a core, {count:,} streams: distinv web"] = web
                    row[f"% of a core, {count:,} streams: leader"] = leader
            for name, value in row.items():
                found.setdefault(name, []).append(value)
        if not options.quick and (chromium := shutil.which("chromium")):
            async with web_process(servers) as (port, _):
                found["ms from a sale to the page"] = await page_delays_ms(client, port, chromium)
    return {"web": {name: summary(values) for name, values in found.items()}}


def succeeded(found: dict[str, Any]) -> bool:
    return True


def show(found: dict[str, Any]) -> None:
    for name, figures in found["web"].items():
        print(f"{name:<44}{show_figures(figures)}")
