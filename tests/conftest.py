"""Settings for all tests: both event loops, seeded properties, `--regenerate`, and speed."""

from __future__ import annotations

import gc
import os
import sys
import tempfile
from collections.abc import Generator

import pytest
from hypothesis import HealthCheck, settings

settings.register_profile(
    "same-every-time", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("same-every-time")

# Without cached byte code, each of several hundred child processes compiles the package again.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False


def _has_room(directory: str) -> bool:
    if not os.access(directory, os.W_OK):
        return False
    found = os.statvfs(directory)
    return found.f_bavail * found.f_frsize > 4 << 30 and not found.f_flag & os.ST_NOEXEC


# Tests cut no power, so waiting for a disk proves nothing. To use one anyway, set TMPDIR.
if "TMPDIR" not in os.environ and _has_room("/dev/shm"):
    os.environ["TMPDIR"] = tempfile.tempdir = "/dev/shm"

_QUICK_PROGRAM = """
import sys
from distinv import config
from distinv.cli.main import main

timing = config.Timing(
    discovery_window_us=300_000, beacon_us=500_000, autopilot_us=250_000, promote_after_us=250_000
)
config.lan = lambda: config.Config(timing=timing)
sys.exit(main())
"""


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="session")
def quick_program() -> tuple[str, str]:
    """The `program` of server processes that find each other and get their votes sooner.

    Failure detection keeps its usual times, so a busy machine causes no more elections.
    """
    return "-c", _QUICK_PROGRAM


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--regenerate",
        action="store_true",
        help="write what the scenes of tests/transcripts say now into their files",
    )


@pytest.hookimpl(optionalhook=True, wrapper=True)
def pytest_xdist_auto_num_workers() -> Generator[None, int, int]:
    """Add one worker to `-n auto`, because many tests wait for their servers."""
    cores = yield
    return cores if "PYTEST_XDIST_AUTO_NUM_WORKERS" in os.environ else cores + 1


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Hide the collected tests from the garbage collector.

    They live until the end. Scanning them pauses the process for longer than a server in it may
    stay silent, and slows down every test that allocates many objects.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()
