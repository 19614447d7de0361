"""Windows support, as far as it can be tested on Linux. See also `tools/check_windows`."""

import argparse
import asyncio
import errno
import os
import re
import signal
import socket
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

import distinv
from distinv._util import platforms
from distinv.cli import times
from distinv.cli.main import main
from distinv.cli.serving.stopping import stop_signals
from distinv.errors import ConfigError
from distinv.files.formats.writing import replacing
from distinv.runtime.data_dir.keyring_file import _KeyringFile
from distinv.runtime.maintenance.recovery import recover
from distinv.testing.processes import ServerProcesses
from distinv.web.temporary import temporary_path

PACKAGE = Path(distinv.__file__).parent
POSIX_ONLY = re.compile(
    r"os\.(?:O_CLOEXEC|O_DIRECTORY|O_NOFOLLOW|pread|pwrite|gete?uid|kill|f?chown|fchmod|fork)\b"
    r"|signal\.SIG(?!INT|TERM|_)\w+|fcntl\.flock|import fcntl|open_signal_receiver"
)
LINUX_TOOLS = ("testing/torture/", "testing/log_services/")
GUARDED = {
    "transport/accounts.py": {"os.geteuid", "os.getuid"},
    "_util/disk/durable.py": {"import fcntl"},
    "_util/disk/permissions.py": {"os.chown"},
    "cli/cluster/keys.py": {"os.fchmod"},
    "cli/serving/stopping.py": {"open_signal_receiver"},
    "files/formats/workbook.py": {"signal.SIGXCPU"},
    "inventory/database/wal_guard.py": {"import fcntl"},
    "runtime/maintenance/ownership.py": {"os.chown", "os.fchown", "os.fchmod"},
    "testing/conformance/storage_fixtures.py": {"os.fork", "os.kill", "signal.SIGKILL"},
    "testing/server_process.py": {"signal.SIGSTOP", "signal.SIGCONT"},
}
"""Uses that Windows never reaches."""


@pytest.fixture
def like_windows(monkeypatch):
    monkeypatch.setattr(platforms, "IS_WINDOWS", True)
    for name in ("CAN_AWAIT_SIGNALS_AND_INPUT", "DEFAULT_LOOP_WATCHES_SOCKETS"):
        monkeypatch.setattr(platforms, name, False)


@pytest.mark.slow
def test_posix_only_names_are_in_platforms_or_guarded():
    found = {}
    for path in PACKAGE.rglob("*.py"):
        name = path.relative_to(PACKAGE).as_posix()
        uses = set(POSIX_ONLY.findall(path.read_text("utf-8")))
        if uses and not name.startswith(("_util/platforms.py", *LINUX_TOOLS)):
            found[name] = uses
    assert found == GUARDED


def test_seeking_io_keeps_the_file_position(tmp_path):
    seeking = platforms.SeekingIO()
    with (tmp_path / "file").open("w+b", buffering=0) as file:
        file.write(b"abc")
        assert seeking.pwrite(file.fileno(), b"z", 4) == 1
        assert seeking.pread(file.fileno(), 10, 1) == b"bc\0z"
        assert file.tell() == 3


@pytest.mark.parametrize(("is_windows", "tries"), [(False, 1), (True, 21)])
def test_replace_retries_a_busy_file_only_on_windows(is_windows, tries, tmp_path, monkeypatch):
    calls = []

    def busy(source, target):
        calls.append(source)
        raise PermissionError

    monkeypatch.setattr(platforms, "IS_WINDOWS", is_windows)
    monkeypatch.setattr(platforms, "_REPLACE_PAUSE_S", 0)
    monkeypatch.setattr(os, "replace", busy)
    with pytest.raises(PermissionError):
        platforms.replace(tmp_path / "new", tmp_path / "old")
    assert len(calls) == tries


def test_recover_on_windows_is_refused_before_any_change(like_windows, tmp_path):
    with pytest.raises(ConfigError, match="not supported on Windows"):
        recover(tmp_path)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.anyio
async def test_stop_signals_on_windows_queues_ctrl_c_and_restores_the_handler(like_windows):
    previous = signal.getsignal(signal.SIGINT)
    with stop_signals() as signals:
        signal.raise_signal(signal.SIGINT)
        assert await anext(signals) is signal.SIGINT
    assert signal.getsignal(signal.SIGINT) is previous


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_killed_server_on_windows_rejoins_if_its_port_stays_bound(monkeypatch):
    monkeypatch.setattr(platforms, "KILL_FREES_PORTS", False)
    async with ServerProcesses(3) as servers:
        server = await servers.leader()
        address = server.address
        await server.kill()
        with socket.socket(type=socket.SOCK_DGRAM) as leaked:
            leaked.bind(address)
            await server.start()
            assert len(await servers.wait_converged()) == 3


@pytest.mark.slow
def test_only_platforms_uses_is_windows():
    users = [path.name for path in PACKAGE.rglob("*.py") if b"IS_WINDOWS" in path.read_bytes()]
    assert users == ["platforms.py"]


def test_interpreter_bypasses_the_launcher_only_on_windows(monkeypatch):
    monkeypatch.setattr(sys, "_base_executable", "base.exe")
    assert platforms.interpreter() == (sys.executable, {})
    monkeypatch.setattr(platforms, "IS_WINDOWS", True)
    assert platforms.interpreter() == ("base.exe", {"__PYVENV_LAUNCHER__": sys.executable})


@pytest.mark.slow
def test_demo_on_windows_uses_the_selector_loop(like_windows, monkeypatch):
    run = Mock(return_value=0)
    monkeypatch.setattr("anyio.run", run)
    assert main(["demo"]) == 0
    assert run.call_args.kwargs["backend_options"] == {"loop_factory": asyncio.SelectorEventLoop}


@pytest.fixture
def briefly_busy(like_windows, monkeypatch):
    def busy(source, target):
        monkeypatch.setattr(os, "replace", os.rename)
        raise PermissionError

    monkeypatch.setattr(os, "replace", busy)


def test_export_on_windows_waits_for_a_busy_file(briefly_busy, tmp_path):
    with replacing(tmp_path / "stock.csv") as part:
        part.touch()
    assert os.listdir(tmp_path) == ["stock.csv"]


def test_keyring_on_windows_waits_for_a_busy_file(briefly_busy, tmp_path):
    _KeyringFile(tmp_path / "keyring", [], []).keep([os.urandom(32)])
    assert os.listdir(tmp_path) == ["keyring"]


def test_temporary_path_ignores_a_failed_cleanup(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("tempfile.tempdir", str(tmp_path))
        patch.setattr(os, "rmdir", Mock(side_effect=OSError(errno.ENOTEMPTY, "Not empty")))
        with temporary_path("upload.csv") as path:
            path.touch()
    assert path.parent.exists()


def test_time_that_windows_cannot_convert_is_a_usage_error(monkeypatch):
    moment = Mock(astimezone=Mock(side_effect=OSError(errno.EINVAL, "Invalid argument")))
    monkeypatch.setattr(times, "parse_time", Mock(return_value=moment))
    with pytest.raises(argparse.ArgumentTypeError):
        times._time("1960-01-01 12:00", None, "not a time")
