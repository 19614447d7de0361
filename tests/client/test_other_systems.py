"""Clients on Windows and macOS, as far as they can be tested on Linux.

By default, the tests use this Python without the APIs that the other system lacks. To also test a
real Windows Python, install distinv's dependencies in it, and set DISTINV_WINDOWS_PYTHON to a
command such as `wine python.exe`.
"""

import os
import shlex
import subprocess
import sys
from pathlib import Path

import anyio.to_thread
import pytest

import distinv
from distinv.testing.processes import ServerProcesses

WINDOWS_PYTHON = shlex.split(os.environ.get("DISTINV_WINDOWS_PYTHON", ""))


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.parametrize(
    ("system", "python"),
    [
        ("win32", [sys.executable]),
        pytest.param("darwin", [sys.executable], marks=pytest.mark.slow),
        ("win32", WINDOWS_PYTHON),
    ],
    ids=["like-windows", "like-macos", "python-for-windows"],
)
async def test_client_works_on_windows_and_macos(system, python, tmp_path, quick_program):
    if not python:
        pytest.skip("DISTINV_WINDOWS_PYTHON is not set")
    key = distinv.new_key()
    (tmp_path / "shop.key").touch(0o600)
    (tmp_path / "shop.key").write_text(key.hex())
    async with ServerProcesses(key=key, program=quick_program) as servers:
        addresses = ",".join("{}:{}".format(*server.address) for server in servers.servers)
        program = Path(__file__).with_name("desktop_client.py")
        with subprocess.Popen(
            [*python, program, system, servers.cluster, addresses, "shop.key"],
            cwd=tmp_path,
            env=os.environ | {"PYTHONPATH": str(Path(distinv.__file__).parents[1])},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        ) as client:
            await anyio.to_thread.run_sync(any, (b"kill" in line for line in client.stdout))
            await (await servers.leader()).kill()
            _, errors = client.communicate(b"\n", timeout=120)
    assert client.returncode == 0, errors.decode(errors="replace")
    assert (b"not supported on Windows" in errors) == (system == "win32")
