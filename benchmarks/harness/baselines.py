"""Runs a module of these benchmarks with the package of any checkout."""

import json
import os
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import anyio

from benchmarks.harness.machine import REPOSITORY
from distinv.testing.server_process import ServerFailed


async def run_module(
    checkout: Path, module: str, *arguments: str | Path, parent: str | None
) -> dict[str, Any]:
    """Run the module in a temporary directory in `parent`, and return the JSON that it prints."""
    with TemporaryDirectory(dir=parent, prefix="checkout-") as scratch:
        directory = Path(scratch).resolve()
        (directory / "distinv").symlink_to(checkout / "distinv")
        (directory / "benchmarks").symlink_to(REPOSITORY / "benchmarks")
        done = await anyio.run_process(
            [sys.executable, "-m", module, *arguments],
            cwd=directory,
            env=os.environ | {"PYTHONPATH": str(directory)},
            stderr=None,
            check=False,
        )
    if done.returncode:
        raise ServerFailed(f"{checkout} ended with status {done.returncode}; see its traceback")
    result: dict[str, Any] = json.loads(done.stdout)
    return result
