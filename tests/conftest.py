"""Shared test setup: event loops, deterministic Hypothesis runs, options and speedups."""

import fcntl
import gc
import logging
import os
import sys
import tempfile
from collections.abc import Generator
from contextlib import suppress
from uuid import uuid4

import pytest
from hypothesis import HealthCheck, settings
from support import loopback_guard

pytest_plugins = [
    "support.current_files",
    "support.paid_at_till",
    "support.sweeps",
    "support.virtual_time",
]

settings.register_profile(
    "same-every-time", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("same-every-time")

sys.addaudithook(loopback_guard.audit)
os.environ.pop("DISTINV_SERVERS", None)

# Without cached bytecode, each of several hundred child processes would recompile the package.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False


def _has_room(directory: str) -> bool:
    if not os.access(directory, os.W_OK):
        return False
    found = os.statvfs(directory)
    return found.f_bavail * found.f_frsize > 4 << 30 and not found.f_flag & os.ST_NOEXEC


# Tests never cut the power, so syncing to a real disk only costs time. Set TMPDIR to use one
# anyway.
if "TMPDIR" not in os.environ and _has_room("/dev/shm"):
    os.environ["TMPDIR"] = tempfile.tempdir = "/dev/shm"

_EXTENDED_FIXTURES = {"postgresql", "nats", "released"}

_QUICK_PROGRAM = """
import gc, sys
gc.set_threshold(50_000)  # Otherwise, collections slow the imports down.
from distinv import config
from distinv.cli.main import main

timing = config.Timing(
    discovery_window_us=300_000, beacon_us=500_000, autopilot_us=250_000, promote_after_us=250_000
)
config.lan = lambda: config.Config(timing=timing)
sys.exit(main())
"""


@pytest.fixture(autouse=True)
def own_state_folder(tmp_path_factory: pytest.TempPathFactory) -> Generator[None]:
    """Keep each test's servers from the user's state folder, and from those of other tests."""
    folder = tmp_path_factory.getbasetemp() / "state" / uuid4().hex
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(folder))
        yield


@pytest.fixture(autouse=True)
def own_log_settings() -> Generator[None]:
    """Undo the logging setup of a command that a test runs in this process.

    Its handler would write to that test's closed stderr, and report each failure to a later test's.
    """
    logger = logging.getLogger("distinv")
    handlers, level = logging.root.handlers.copy(), logger.level
    yield
    logging.root.handlers = handlers
    logger.setLevel(level)


@pytest.fixture(scope="session", autouse=True)
def unchanged_root(pytestconfig: pytest.Config) -> Generator[None]:
    """Fail if the tests leave a file in the project's root, where a commit would pick it up."""
    before = set(os.listdir(pytestconfig.rootpath))
    yield
    added = set(os.listdir(pytestconfig.rootpath)) - before
    strays = [name for name in added if not name.startswith((".", "__pycache__"))]  # Not caches.
    assert strays == [], "a test has written into the project's root; use tmp_path"


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="session")
def quick_program() -> tuple[str, str]:
    """A `program` for `ServerProcesses` with faster discovery and promotion.

    Failure detection keeps its default timeouts, so a busy machine causes no extra elections.
    """
    return "-c", _QUICK_PROGRAM


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Generator[None]:
    yield
    if calls := sorted(set(loopback_guard.blocked)):
        loopback_guard.blocked.clear()
        pytest.fail(f"tests must stay on loopback or in a namespace of their own; blocked: {calls}")


def pytest_itemcollected(item: pytest.Function) -> None:
    """Mark the tests of services and old releases as `extended`, by their folder or fixtures."""
    if item.path.parent.name == "releases" or _EXTENDED_FIXTURES & set(item.fixturenames):
        item.add_marker(pytest.mark.extended)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--regenerate",
        action="store_true",
        help="overwrite the expected transcripts in tests/transcripts with the current output",
    )


@pytest.hookimpl(optionalhook=True, wrapper=True)
def pytest_xdist_auto_num_workers(config: pytest.Config) -> Generator[None, int, int]:
    """Add one worker to `-n auto` for the slow tests, many of which wait for their servers."""
    cores = yield
    sweeps = config.pluginmanager.get_plugin("support.sweeps")
    if sweeps.is_quick(config) or "PYTEST_XDIST_AUTO_NUM_WORKERS" in os.environ:
        return cores
    return cores + 1


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Hide the collected tests from the garbage collector.

    The test items live for the whole session. Scanning them can pause the process for long enough
    to trigger failure detection, and slows down every test that allocates many objects.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(10_000)  # With the default of 700, collections take 5 % of the time.
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Let one worker compile each test file and its imports, while the others wait for the result.

    In a fresh clone, compilation takes longer than the rest of the collection.
    """
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        with suppress(OSError):  # NFS cannot lock a file that is open only for reading.
            fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.fixture(scope="session", autouse=True)
def config_home(tmp_path_factory):
    """Keep the layouts that tests save out of the user's home directory."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("state")))
        patch.setenv("XDG_CONFIG_HOME", str(tmp_path_factory.mktemp("config")))
        yield
