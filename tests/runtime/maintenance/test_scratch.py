"""Temporary copies of a store do not outlive their process, however it ends."""

import errno
import fcntl
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest
from support.configs import NEVER_FLUSHES
from support.file_cluster import FileCluster, running

from distinv._util.disk import scratch
from distinv._util.disk.scratch import remove_abandoned, scratch_dir
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.verification import verify
from distinv.testing.conformance.storage_fixtures import copy_live

pytestmark = pytest.mark.anyio

PAUSING = """
import sys
from pathlib import Path
from distinv._util.disk import scratch
from distinv._util.long_work import progress

def pause(*_):
    paths = Path().glob(".distinv-scratch-*/**/*")
    if any(path.is_file() and path.stat().st_size for path in paths):
        print("paused", flush=True)
        sys.stdin.read()

def hold():
    with scratch.scratch_dir(Path()) as folder:
        (folder / "store").write_text("a copy")
        pause()

with progress.reporting_to(pause):
    exec(sys.argv[1])
"""
"""Runs its argument, and pauses as soon as a temporary copy exists."""
TO_LOG = """
import anyio
from distinv.runtime.maintenance import new_log
from distinv.sharedlog.memory import MemoryLogService
anyio.run(new_log.{}, Path({!r}), MemoryLogService().open)
"""
BACKUP = "from distinv.runtime import backup; backup."
COMMANDS = {
    "backup": BACKUP + "back_up(Path('node'), Path('new'))",
    "restore": BACKUP + "restore(Path('backup'), Path('new'))",
    "verify": "from distinv.runtime.maintenance.verification import verify; verify(Path('node'))",
    "recover": "from distinv.runtime.maintenance.recovery import recover; recover(Path('node'))",
    "restore --log": TO_LOG.format("restore_to_log", "backup"),
    "recover --log": TO_LOG.format("recover_to_log", "node"),
    "read-only copy": "from distinv.inventory.database import read_only; import os\n"
    "os.unlink('node/store.sqlite3-shm'); os.geteuid = lambda: -1\n"
    "read_only.read_store(Path('node/store.sqlite3'), pause)",
}


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


@pytest.fixture
async def folder(anyio_backend: str, tmp_path: Path) -> Path:
    """A directory with a `backup`, and the `node` of a server that was killed before a flush."""
    shop, folder = FileCluster(tmp_path, expect=1, config=NEVER_FLUSHES), tmp_path / "work"
    async with running(shop.server(0)), shop.client() as till:
        await till.put_item("a")
        copy_live(tmp_path / "node-0", folder / "node")
    back_up(tmp_path / "node-0", folder / "backup")
    return folder


@contextmanager
def paused(code: str, folder: Path, ended_by: int = signal.SIGKILL) -> Iterator[None]:
    """Run `code` until it has a temporary copy. After the block, signal its process group."""
    with subprocess.Popen(
        [sys.executable, "-c", PAUSING, code],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        cwd=folder,
        env=os.environ | {"TMPDIR": str(folder)},
        start_new_session=True,
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"paused\n"
        try:
            yield
        finally:
            os.killpg(process.pid, ended_by)
        process.stdout.read()  # The output ends when the watcher has exited too.
    assert process.returncode == -ended_by


@pytest.mark.slow
@pytest.mark.parametrize("command", COMMANDS)
def test_killed_command_leaves_nothing_behind(command: str, folder: Path) -> None:
    with paused(COMMANDS[command], folder):
        pass
    assert sorted(os.listdir(folder)) == ["backup", "node"]


@pytest.mark.slow
@pytest.mark.parametrize("ended_by", [signal.SIGTERM, signal.SIGHUP], ids=["TERM", "HUP"])
def test_directory_is_removed_after_a_signal(ended_by: int, tmp_path: Path) -> None:
    folder = tmp_path / "-a $(name) with 'quotes' *"
    folder.mkdir()
    default = f"import signal; signal.signal({ended_by:d}, signal.SIG_DFL)"  # Undo any `nohup`.
    with paused(f"{default}; hold()", folder, ended_by):
        pass
    assert os.listdir(folder) == []


@pytest.mark.slow
@pytest.mark.parametrize("command", ["backup", "verify"])
def test_next_run_removes_the_copy_of_a_dead_run_but_not_of_a_live_one(
    command: str, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A process without a watcher leaves the same files as a power cut."""
    monkeypatch.setattr(tempfile, "tempdir", str(folder))

    def copies_after_run() -> int:
        if command == "verify":
            verify(folder / "backup")
        else:
            back_up(folder / "node", folder / "new").path.unlink()
        return len(list(folder.glob(".distinv-scratch-*/store")))

    with paused("scratch._WATCHER = ('/no/shell',); hold()", folder):
        assert copies_after_run() == 1
    assert len(os.listdir(folder)) == 3
    assert copies_after_run() == 0
    assert sorted(os.listdir(folder)) == ["backup", "node"]


def test_only_this_users_scratch_directories_are_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    name = ".distinv-scratch-" + "0" * 15
    for other in ("data", ".distinv-scratch-mine", f"{name}0.kept"):
        (tmp_path / other).mkdir()
        (tmp_path / other / "store").touch()
    (tmp_path / f"{name}1").symlink_to("data")
    (tmp_path / f"{name}2").touch()
    kept = set(tmp_path.rglob("*"))
    (tmp_path / f"{name}3").mkdir()  # Its process died before it created the lock file.
    with monkeypatch.context() as as_another_user:
        as_another_user.setattr(os, "geteuid", lambda: -1)
        remove_abandoned(tmp_path)
    assert (tmp_path / f"{name}3").exists()
    remove_abandoned(tmp_path)
    assert set(tmp_path.rglob("*")) == kept


def test_directory_that_is_removed_before_it_is_locked_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def late(descriptor: int, operation: int) -> None:
        monkeypatch.undo()
        remove_abandoned(tmp_path)
        fcntl.flock(descriptor, operation)

    monkeypatch.setattr(fcntl, "flock", late)
    with scratch_dir(tmp_path) as folder:
        remove_abandoned(tmp_path)
        assert list(tmp_path.iterdir()) == [folder]


def test_directory_is_not_used_if_its_lock_file_cannot_be_created(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another run would take the directory for an abandoned one."""
    monkeypatch.setattr(scratch, "_locked", Mock(side_effect=OSError(errno.ENOSPC, "No space")))
    with pytest.raises(OSError, match="No space"), scratch_dir(tmp_path):
        pass
    assert os.listdir(tmp_path) == []


def test_directory_works_without_locks_and_without_a_shell(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fcntl, "flock", Mock(side_effect=OSError(errno.ENOLCK, "No locks")))
    monkeypatch.setattr(scratch, "_WATCHER", ("/no/shell",))
    with scratch_dir(tmp_path) as folder:
        remove_abandoned(tmp_path)
        assert folder.stat().st_mode & 0o777 == 0o700
    assert os.listdir(tmp_path) == []
