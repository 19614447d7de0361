"""Measures what a large catalog costs a server and `distinv web`."""

import argparse
import sqlite3
from contextlib import closing, suppress
from time import perf_counter
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import anyio

from benchmarks.harness.figures import MEGABYTE
from benchmarks.harness.machine import resident_bytes
from benchmarks.throughput import memory
from benchmarks.throughput.rates import LEVELS, make_servers
from benchmarks.throughput.web import web_process
from distinv.testing.processes import ServerProcesses


async def store_bytes(servers: ServerProcesses) -> int:
    """Return the size of one server's store, including pages still in its write-ahead log."""
    await servers.wait_converged()
    await anyio.sleep(2)  # The store is flushed about a second after the last command.
    path = next(servers.directory.rglob("*.sqlite3"))
    with closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as store:
        query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
        return int(store.execute(query).fetchone()[0])


async def web_figures(servers: ServerProcesses) -> tuple[float, float]:
    """Return the memory in MB of `distinv web` once it serves the page, and its startup time."""
    start = perf_counter()
    async with web_process(servers) as (port, pid):
        while True:
            with suppress(HTTPError), urlopen(f"http://127.0.0.1:{port}/"):
                return resident_bytes(pid) / MEGABYTE, perf_counter() - start
            await anyio.sleep(0.1)


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    levels, found = options.levels or LEVELS, {}
    async with make_servers(options) as servers:
        found["MB of distinv web, empty"], _ = await web_figures(servers)
        held = await memory.fill(servers, levels)
        found["MB of a server, empty"] = max(held.empty) / MEGABYTE
        found["MB of distinv web, full"], found["s until it shows the page"] = await web_figures(
            servers
        )
        size = await store_bytes(servers)
        found["bytes for an item with a level"] = size / levels
        on_disk = sum(path.stat().st_size for path in servers.directory.rglob("*"))
        found["MB of disk beside the store"] = (on_disk / options.servers - size) / MEGABYTE
        found["MB of a server, full"] = (
            max(resident_bytes(each.pid or 0) for each in servers.running) / MEGABYTE
        )
    return {"catalog": found}


def succeeded(found: dict[str, Any]) -> bool:
    return True


def show(found: dict[str, Any]) -> None:
    for name, value in found["catalog"].items():
        print(f"{name:<36}{value:>9,.1f}")
