"""Simulates a slower disk, by delaying the syncs of chosen servers with `sync_delay.c`.

Like `worker_turn`, which loads it, this file must import only names that release 0.3.0 has too.
"""

import os
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

import anyio

from benchmarks.peers.api import PeerFailed
from benchmarks.peers.programs import missing_dependency

SERVERS = 3


@asynccontextmanager
async def preloaded(delay_ms: float, directory: str | None) -> AsyncIterator[Path]:
    """Load the library into processes that start in this block. Provide the markers' directory."""
    if reason := missing_dependency(["cc"], apt="gcc"):
        raise PeerFailed(reason)
    with TemporaryDirectory(dir=directory, prefix="sync-delay-") as scratch:
        library = Path(scratch, "sync_delay.so").resolve()
        markers = library.with_name("markers")
        markers.mkdir()
        flags = ["-shared", "-fPIC", f"-DDELAY_US={round(1_000 * delay_ms)}"]
        source = Path(__file__).with_suffix(".c")
        await anyio.run_process(["cc", *flags, "-o", library, source], stderr=None)
        for path in (library.parent, library, markers):
            path.chmod(0o755)  # PostgreSQL may run as another user.
        with patch.dict(os.environ, LD_PRELOAD=str(library), SLOW_DISKS=str(markers)):
            yield markers


@asynccontextmanager
async def on_every_server(delay_ms: float, directory: str | None) -> AsyncIterator[None]:
    """Prepare the delay, if any, for a block that starts a system and calls `slow_down`.

    Raise PeerFailed afterward unless each server has had a sync delayed. A library that cannot be
    loaded causes only a warning, and that system would then have the faster disk.
    """
    if not delay_ms:
        yield
        return
    async with preloaded(delay_ms, directory) as markers:
        yield
        delayed = [marker for marker in markers.iterdir() if marker.stat().st_size]
        if len(delayed) != SERVERS:
            raise PeerFailed(f"syncs were delayed on only {len(delayed)} of {SERVERS} servers")


def slow_down(pids: Iterable[int]) -> None:
    """Delay the syncs of these servers from now on, if the library is loaded."""
    if markers := os.environ.get("SLOW_DISKS"):
        for pid in pids:
            marker = Path(markers, str(pid))
            marker.touch()
            marker.chmod(0o666)  # PostgreSQL may run as another user.


def check_latency(order_ms: float, delay_ms: float) -> None:
    """Raise PeerFailed if an order was too fast to have waited for a delayed sync."""
    if order_ms < delay_ms:
        raise PeerFailed(f"an order took {order_ms:.2f} ms, but a sync takes {delay_ms:g} ms")


def note(data: dict[str, Any]) -> str:
    """Describe the simulated disk of a part's results. Return an empty string for a real disk."""
    if not data.get("sync_ms"):
        return ""
    return f"Simulated disk: each sync of every system is delayed by {data['sync_ms']:g} ms."
