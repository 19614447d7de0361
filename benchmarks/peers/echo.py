"""The "floor" peer, which gives a lower bound on the latency of a durable update.

A datagram travels from the caller to a leader, on to two followers, and back. All three append it
to a file and sync it, and the leader responds once it and one follower have done so. The hops,
syncs and event loop match distinv's, but there is no log, store or validation, and only one caller.
"""

import os
import socket
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path

import anyio
from attrs import define

from benchmarks.harness.workload import SKUS
from benchmarks.peers.api import Load, PeerFailed, Promises, Work, calling
from benchmarks.peers.programs import HOST, Program, Programs, free_ports, running, until

RECORD_BYTES = 200
"""Approximate size of a one-line update in distinv's log."""
FILE_BYTES = 64 << 20
"""The file is preallocated, like distinv's journal, so that a sync need not update its size."""


class Disk:
    def __init__(self, path: str) -> None:
        self._file = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        os.posix_fallocate(self._file, 0, FILE_BYTES)
        os.fsync(self._file)
        self._end = 0

    def append(self, record: bytes) -> None:
        os.pwrite(self._file, record, self._end)
        os.fdatasync(self._file)
        self._end = (self._end + len(record)) % (FILE_BYTES - RECORD_BYTES)


def bound(port: int = 0) -> socket.socket:
    made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    made.setblocking(False)
    made.bind((HOST, port))
    return made


async def receive(end: socket.socket) -> tuple[bytes, tuple[str, int]]:
    while True:
        try:
            data, address = end.recvfrom(2 * RECORD_BYTES)
            return data, address
        except BlockingIOError:
            await anyio.wait_readable(end)


async def serve(path: str, port: int, followers: Sequence[int]) -> None:
    """Run as the leader if `followers` is given, otherwise as a follower."""
    outer, inner, disk = bound(port), bound(), Disk(path)
    while True:
        record, sender = await receive(outer)
        for follower in followers:
            inner.sendto(record, (HOST, follower))
        disk.append(record)
        while followers and (await receive(inner))[0] != record:
            pass  # Skip the slower follower's reply to an earlier record.
        outer.sendto(record, sender)


@define(eq=False)
class Running:
    programs: Programs
    ports: Sequence[int]
    end: socket.socket
    number: int = 0

    @property
    def pids(self) -> Sequence[int]:
        return self.programs.pids

    def load(self, work: Work, callers: int) -> AbstractAsyncContextManager[Load]:
        return calling(self.send, 1, SKUS)

    async def send(self, caller: int = 0, sku: str = "") -> bool:
        return await self._round_trip(self.ports[0])

    async def up(self) -> bool:
        """Probe all servers, the leader last because it never resends to a follower."""
        return all([await self._round_trip(port) for port in reversed(self.ports)])

    async def _round_trip(self, port: int) -> bool:
        self.number += 1
        record = self.number.to_bytes(8, "little").ljust(RECORD_BYTES, b"\1")
        self.end.sendto(record, (HOST, port))
        with anyio.fail_after(1):
            while (await receive(self.end))[0] != record:
                pass
        return True


class Echo:
    name = "floor"
    title = "minimal asyncio echo with the same hops and syncs as distinv"
    promises = Promises(durable="synced by a majority", linearizable="—", once="—")
    works: Sequence[Work] = ("updates",)
    callers_max: int | None = 1

    def version(self) -> str:
        return ""

    def missing(self) -> str:
        return ""

    @asynccontextmanager
    async def start(self, directory: Path) -> AsyncIterator[Running]:
        ports = free_ports(3)
        commands = [
            [sys.executable, "-m", __name__, str(directory / f"echo-{port}"), str(port)]
            for port in ports
        ]
        commands[0] += [str(port) for port in ports[1:]]
        servers = [
            Program(f"echo {index}", command, directory / f"echo-{index}.log")
            for index, command in enumerate(commands)
        ]
        with running(servers) as programs, bound() as end:
            echo = Running(programs, ports, end)
            await until(echo.up, "the echo servers did not respond")
            yield echo


if __name__ == "__main__":
    try:
        anyio.run(serve, sys.argv[1], int(sys.argv[2]), [int(port) for port in sys.argv[3:]])
    except OSError as error:
        raise PeerFailed(str(error)) from error
