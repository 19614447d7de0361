"""Measures how fast a new server copies a snapshot over long, slow and lossy links.

The new server runs in this process, behind a transport that delays, limits and drops its datagrams
in both directions. The queueing delay at the link's bottleneck is what the transfer adds to every
heartbeat and client request on the same link.
"""

from __future__ import annotations

import argparse
import secrets
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from random import Random
from time import perf_counter
from typing import Any, NamedTuple
from unittest.mock import patch

import anyio
from attrs import evolve

from benchmarks import short_log
from benchmarks.figures import MEGABYTE
from distinv import Cluster
from distinv.cli.options import config_of
from distinv.config import Config, Limits
from distinv.testing.processes import ServerProcesses
from distinv.transport.api import Address, Datagram, Transport, TransportContext
from distinv.transport.udp import open_udp

STORE_MB = 50
SECONDS = 8.0
"""Time after which an unfinished transfer is stopped."""
QUEUE_S = 1.0
"""Size of the bottleneck's buffer."""
TICK_S = 0.001


class Link(NamedTuple):
    round_trip_ms: int
    megabits: int
    loss_percent: float


LINKS = (
    Link(0, 1_000, 0),
    Link(80, 1_000, 0),
    Link(80, 1_000, 0.1),
    Link(80, 1_000, 2),
    Link(80, 20, 0),
    Link(80, 2, 0),
)


class Direction:
    """The datagrams that are on their way in one direction."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._random = Random(1)
        self._free_at = 0.0
        self._on_the_way: deque[tuple[float, Any]] = deque()
        self.waits_s = [0.0]

    def put(self, datagram: Any, size: int) -> None:
        now, link = perf_counter(), self._link
        wait_s = max(0.0, self._free_at - now)
        if wait_s < QUEUE_S and self._random.random() * 100 >= link.loss_percent:
            self.waits_s.append(wait_s)
            self._free_at = now + wait_s + size * 8 / (link.megabits * 1e6)
            self._on_the_way.append((self._free_at + link.round_trip_ms / 2_000, datagram))

    def take(self) -> list[Any]:
        now, arrived = perf_counter(), []
        while self._on_the_way and self._on_the_way[0][0] <= now:
            arrived.append(self._on_the_way.popleft()[1])
        return arrived


class ShapedTransport:
    """A UDP transport behind a `Link`. It needs `listen` to run as a task."""

    address: Address
    payload_bytes: int
    _udp: Transport

    def __init__(self, link: Link) -> None:
        self.incoming, self._outgoing = Direction(link), Direction(link)

    async def open(self, context: TransportContext) -> Transport:
        self._udp = await open_udp(context)
        self.address, self.payload_bytes = self._udp.address, self._udp.payload_bytes
        return self

    async def listen(self) -> None:
        while True:
            for datagram in await self._udp.receive():
                self.incoming.put(datagram, len(datagram[0]))

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        for datagram in datagrams:
            self._outgoing.put(datagram, len(datagram[1]))

    async def receive(self) -> list[Datagram]:
        while True:
            await anyio.sleep(TICK_S)
            self._udp.send(self._outgoing.take())
            if arrived := self.incoming.take():
                return arrived

    async def probe(self, address: Address) -> bool:
        return False

    async def aclose(self) -> None:
        await self._udp.aclose()


def off_loopback(config: Config) -> Config:
    """Return the configuration with the small datagrams of a real network."""
    network = config.network
    return evolve(config, network=evolve(network, payload_loopback_bytes=network.payload_bytes))


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    async with ServerProcesses(
        1,
        cluster="long-link",
        directory=options.directory,
        program=("-m", "benchmarks.long_link", "10"),
    ) as servers:
        await fill(servers)
        return {"long_link": [await join(servers, link) for link in LINKS]}


async def fill(servers: ServerProcesses) -> None:
    """Write `STORE_MB` of history that cannot be compressed much."""
    note_bytes, callers = Limits().note_chars * 3 // 4, 64
    async with servers.client() as client, anyio.create_task_group() as group:

        async def call() -> None:
            for _ in range(int(STORE_MB * MEGABYTE) // note_bytes // callers):
                await client.receive({"MUG": 1}, note=secrets.token_urlsafe(note_bytes))

        await client.put_item("MUG")
        for _ in range(callers):
            group.start_soon(call)


async def join(servers: ServerProcesses, link: Link) -> dict[str, Any]:
    transport, config = ShapedTransport(link), off_loopback(servers.config)
    data_dir = servers.directory / "-".join(map(str, ("new", *link)))
    async with (
        Cluster(
            servers.cluster,
            data_dir=data_dir,
            key=servers.key,
            transport=transport.open,
            config=evolve(config, network=evolve(config.network, port=0)),
        ),
        anyio.create_task_group() as group,
    ):
        group.start_soon(transport.listen)
        rate = await watch(data_dir / "incoming.sqlite3")
        group.cancel_scope.cancel()
    waits_s = sorted(transport.incoming.waits_s)
    return link._asdict() | {
        "mb_per_s": round(rate / MEGABYTE, 2),
        "queue_p99_ms": round(waits_s[len(waits_s) * 99 // 100] * 1_000),
    }


async def watch(incoming: Path) -> float:
    """Return the bytes per second at which the file grows, or 0 if it never appears."""
    with anyio.move_on_after(60):
        while not incoming.exists():
            await anyio.sleep(0.01)
    began, size, rate = perf_counter(), 0, 0.0
    with anyio.move_on_after(SECONDS), suppress(FileNotFoundError):
        while True:
            await anyio.sleep(0.01)
            if (now_bytes := incoming.stat().st_size) > size:
                size, rate = now_bytes, now_bytes / (perf_counter() - began)
    return rate


def succeeded(found: dict[str, Any]) -> bool:
    return all(row["mb_per_s"] for row in found["long_link"])


def show(found: dict[str, Any]) -> None:
    print("round trip   Mbit/s   loss      MB/s   queueing delay (p99)")
    for row in found["long_link"]:
        print(
            f"{row['round_trip_ms']:>7} ms {row['megabits']:>8,} {row['loss_percent']:>4} % "
            f"{row['mb_per_s']:>9.2f} {row['queue_p99_ms']:>7} ms"
        )


if __name__ == "__main__":  # The sending server, with the arguments of `short_log`.
    with patch.object(short_log, "config_of", lambda options: off_loopback(config_of(options))):
        short_log.keeping(10)
