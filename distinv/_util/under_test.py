"""Keep an application's tests from real clusters, and from the journals of real tills.

Clients, servers and journals call the checks of this module before they open anything. pytest's
plugin announces its run in `pytest_run`. Other runners have no plugins, so `is_testing` looks for
them. Importing `unittest` or `django.test` is never enough, because real shops do that too.
The programs that a test starts learn of the run from their environment.

This module imports little, because every pytest run loads it.
"""

import json
import os
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from typing import NamedTuple

OPT_OUT_VARIABLE = "DISTINV_TESTS_MAY_USE"
_RUN_VARIABLE = "DISTINV_TEST_RUN"
"""Set while tests run. Its value is `_test_cluster_names`, as a JSON list."""

_RUNNER_FUNCTIONS = {
    ("unittest.main", "__init__"),
    ("unittest.loader", "discover"),
    ("unittest.loader", "loadTestsFromName"),
    ("unittest.suite", "run"),
    ("unittest.case", "run"),
    ("django.test.runner", "run_tests"),
    # These two find a pytest run that has not loaded the plugin.
    ("_pytest.config", "_prepareconfig"),
    ("_pytest.main", "pytest_cmdline_main"),
}
"""The functions, by module and name, that are on a stack while tests are imported or run."""
_DJANGO_PROGRAMS = ("manage", "django-admin", "__main__")

_REAL_CLIENT = (
    "a test must not use the real cluster {name!r}. Pass your application a client of a test "
    "cluster, such as `distinv.testing.MemoryCluster(1).blocking_client()`, or pytest's "
    "`distinv_cluster.client()`"
)
_REAL_SERVER = (
    "distinv keeps a test's server of {name!r} from joining real servers. Use a test cluster "
    "instead, such as `distinv.testing.MemoryCluster`"
)
_REAL_JOURNAL = (
    "a test must not use the journal {path}, whose sales could reach real servers later. Give the "
    "till a temporary journal, as in `tempfile.TemporaryDirectory()` or pytest's `tmp_path`"
)


class PytestRun(NamedTuple):
    is_guarded: bool
    """The setting `distinv_stand_in`."""
    project: Path
    base_temp: Callable[[], str | None]
    """Returns the option `--basetemp`, which pytest parses after it has loaded the plugin."""
    redirect_blocking_clients: Callable[[], None]


pytest_run: PytestRun | None = None
has_run_tests = False
_is_started_by_test = _RUN_VARIABLE in os.environ
_test_cluster_names: set[str] = set(json.loads(os.environ.get(_RUN_VARIABLE) or "[]"))
"""The names of the run's `ServerProcesses`, each of which has a random suffix."""


def set_pytest_run(run: PytestRun | None) -> None:
    global pytest_run
    pytest_run = run
    _tell_programs(is_guarded=_is_started_by_test if run is None else run.is_guarded)


def look_for_runner() -> None:
    """Guard the programs of a run without pytest's plugin, whose tests may use no client."""
    if pytest_run is None and _has_other_runner():
        _tell_programs(is_guarded=True)


def add_test_cluster(name: str) -> None:
    _test_cluster_names.add(name)
    if _RUN_VARIABLE in os.environ:
        _tell_programs(is_guarded=True)


def _tell_programs(*, is_guarded: bool) -> None:
    """Set the environment of the programs that this process starts from now on."""
    if is_guarded:
        os.environ[_RUN_VARIABLE] = json.dumps(sorted(_test_cluster_names))
    else:
        os.environ.pop(_RUN_VARIABLE, None)


def is_in_memory(*factories: object) -> bool:
    """Return whether one of these transports or discoveries is that of a `MemoryNetwork`."""
    for factory in factories:
        method = getattr(factory, "inner", factory)  # `faulty` wraps another transport.
        network = getattr(method, "__self__", None)
        if getattr(network, "medium", None) == "memory":
            return True
    return False


def is_test_cluster(name: str) -> bool:
    return name in _test_cluster_names or _is_opted_out(name)


def check_client(cluster_name: str) -> None:
    """Raise ConfigError if a test would use a client of a real cluster."""
    if not is_test_cluster(cluster_name) and is_testing():
        raise refusal(_REAL_CLIENT.format(name=cluster_name), cluster_name)


def check_server(cluster_name: str) -> None:
    """Raise ConfigError if a test would run a server of a real cluster."""
    if not is_test_cluster(cluster_name) and is_testing():
        raise refusal(_REAL_SERVER.format(name=cluster_name), cluster_name)


def check_journal(path: str, cluster_name: str) -> None:
    """Raise ConfigError if a test would use a till's journal that is not temporary."""
    name = cluster_name or path  # The till of an `InventoryStore` has no cluster.
    if not _is_opted_out(name) and is_testing() and not _is_temporary(Path(path)):
        raise refusal(_REAL_JOURNAL.format(path=path), name)


def refusal(problem: str, name: str) -> Exception:
    """Return a ConfigError that also says how an integration test opts out."""
    from distinv.errors import ConfigError

    return ConfigError(
        f"{problem}. For a deliberate integration test, set the environment variable "
        f"{OPT_OUT_VARIABLE}={name}"
    )


def _is_opted_out(name: str) -> bool:
    return name in map(str.strip, os.environ.get(OPT_OUT_VARIABLE, "").split(","))


def is_testing() -> bool:
    """Return whether this process is running tests that must be kept from real clusters."""
    global has_run_tests
    if pytest_run is not None:
        return pytest_run.is_guarded
    if _is_started_by_test:
        return True
    if _has_other_runner():
        has_run_tests = True
        _tell_programs(is_guarded=True)
        return True
    # A till's thread or an exit handler could still send a test's sales after the runner's end.
    return has_run_tests and not threading.main_thread().is_alive()


def may_have_begun_testing() -> bool:
    """Return whether to check again what was opened earlier. This is fast enough for every call.

    A script can import the application, which opens its client, before it calls `unittest.main`.
    A test that has opted out can also leave a client open for the next one.
    """
    if pytest_run is not None:
        return pytest_run.is_guarded
    if has_run_tests:
        return True
    # Runners pass their result to `unittest.registerResult`, which has no public counterpart.
    signals = sys.modules.get("unittest.signals")
    return signals is not None and bool(getattr(signals, "_results", None))


def _has_other_runner() -> bool:
    return _is_test_command() or _has_runner_on_a_stack()


def _is_test_command() -> bool:
    """Recognize the command line. Django imports the application before it loads its runner."""
    main = getattr(sys.modules.get("__main__"), "__spec__", None)
    if main is not None and main.name == "unittest.__main__":
        return True
    if "django.core.management" not in sys.modules or sys.argv[1:2] != ["test"]:
        return False
    return Path(sys.argv[0]).stem in _DJANGO_PROGRAMS


def _has_runner_on_a_stack() -> bool:
    """Search all threads, because tests, clients and tills start threads of their own."""
    if "unittest" not in sys.modules and "_pytest" not in sys.modules:
        return False
    return any(map(_is_called_by_runner, sys._current_frames().values()))


def _is_called_by_runner(frame: FrameType | None) -> bool:
    while frame is not None:
        if (frame.f_globals.get("__name__"), frame.f_code.co_name) in _RUNNER_FUNCTIONS:
            return True
        frame = frame.f_back
    return False


def _is_temporary(path: Path) -> bool:
    from tempfile import gettempdir

    path = path.resolve()
    if pytest_run is None:
        projects = [Path(folder).resolve() for folder in sys.path]
    else:
        projects = [pytest_run.project.resolve()]
        base = pytest_run.base_temp()
        if base and path.is_relative_to(Path(base).resolve()):
            return True
    temporary = Path(gettempdir()).resolve()
    for project in projects:
        if path.is_relative_to(project) and not temporary.is_relative_to(project):
            return False  # The project itself may lie in the temporary directory.
    return path.is_relative_to(temporary)
