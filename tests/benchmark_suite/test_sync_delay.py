"""The simulated disk counts only if it has reached every server."""

import shutil
import subprocess
import sys

import anyio
import pytest

from benchmarks.harness import sync_delay
from benchmarks.peers.api import PeerFailed

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("cc"), reason="needs a C compiler"),
]

PROLOGUE = "import os, tempfile; file = tempfile.TemporaryFile(); input(); "
SYNCS = "os.fsync(file)"
SYNCS_DATA = "os.fdatasync(file)"
SYNCS_IN_A_CHILD = "os.wait() if os.fork() else os.fsync(file)"


async def run_servers(*programs: str) -> None:
    async with sync_delay.on_every_server(2, None):
        for program in programs:
            command = [sys.executable, "-S", "-c", PROLOGUE + program]
            async with await anyio.open_process(command, stdin=subprocess.PIPE) as server:
                sync_delay.slow_down([server.pid])
                await server.stdin.send(b"\n")
                assert await server.wait() == 0


def test_delay_reaches_both_kinds_of_sync_and_child_processes():
    anyio.run(run_servers, SYNCS, SYNCS_DATA, SYNCS_IN_A_CHILD)


def test_server_without_a_delayed_sync_fails_the_turn():
    with pytest.raises(PeerFailed, match="only 2 of 3 servers"):
        anyio.run(run_servers, SYNCS, SYNCS, "pass")
