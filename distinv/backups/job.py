"""Take one daily backup. This runs in a child process, so that it cannot stall the server.

The process reads a `Job` from the first line of its input, and prints an `Outcome`. If its input
ends because the server has stopped or was killed, it exits at once.

Invariant: a new file gets its name only after it is verified, and after any backups with another
history are exempt from rotation. A crash at any point therefore loses no good backup.
"""

import os
import sys
import time
from contextlib import ExitStack, suppress
from datetime import datetime
from functools import partial
from pathlib import Path
from threading import Thread
from typing import Any, NamedTuple

import msgspec

from distinv._util import platforms
from distinv._util.concurrency.children import input_lines
from distinv._util.disk.paths import state_folder
from distinv._util.disk.scratch import scratch_dir
from distinv.backups.folder import BackupFile, BackupFolder
from distinv.errors import DistinvError, StorageError
from distinv.inventory.database.contents import Database
from distinv.inventory.database.copying import give_name
from distinv.inventory.ledger.ledger_blocks import LedgerReader
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.doubts import has_items, wait_until_up_to_date
from distinv.runtime.maintenance.ownership import give
from distinv.runtime.maintenance.stores import read_with
from distinv.runtime.snapshots import STORE_FILE

_POLL_S = 0.2
_WAIT_MAX_S = 30 * 60
"""A backup that hangs must not keep other servers from taking theirs."""


class Job(msgspec.Struct, frozen=True):
    data_dir: Path
    folder: BackupFolder
    now: datetime
    is_default_folder: bool = False

    def encode(self) -> bytes:
        return msgspec.json.encode(self, enc_hook=str)


class Outcome(msgspec.Struct, frozen=True):
    """The result of a job. It is a file, a problem, or an empty shop."""

    file_name: str = ""
    problem: str = ""
    errno: int | None = None
    """The operating system's code for `problem`, if it has one."""
    is_empty: bool = False
    """Whether the shop has no stock to back up yet, or no longer has any items."""


def run(job: Job) -> Outcome:
    try:
        with ExitStack() as held:
            # Servers that share a machine or a folder take their backups one after another.
            for lock in state_folder() / "backup.lock", job.folder.path / ".distinv-lock":
                with suppress(OSError):  # An unusable lock must not prevent the backup.
                    _wait_for_lock(lock, held)
            return _back_up(job)
    except (OSError, DistinvError) as error:
        return failure(error)


def _wait_for_lock(path: Path, held: ExitStack) -> None:
    descriptor = platforms.open_file(path, os.O_RDWR | os.O_CREAT | platforms.NO_FOLLOW)
    held.callback(os.close, descriptor)
    give(path, like=path.parent)
    deadline = time.monotonic() + _WAIT_MAX_S
    while time.monotonic() < deadline:
        with suppress(BlockingIOError):
            platforms.lock_file(descriptor)
            return
        time.sleep(_POLL_S)


def failure(error: Exception) -> Outcome:
    problem = str(error)
    if isinstance(error, OSError) and error.filename:
        problem = f"{error.filename}: {error.strerror}"
    cause = error if isinstance(error, OSError) else error.__cause__
    return Outcome(problem=problem, errno=cause.errno if isinstance(cause, OSError) else None)


def _back_up(job: Job) -> Outcome:
    # Only now is the free space known, because another server may just have taken its backup.
    job.folder.check_room(job.data_dir / STORE_FILE, is_default=job.is_default_folder)
    wait_until_up_to_date(job.data_dir)
    with scratch_dir(job.folder.path) as scratch:
        backup = back_up(job.data_dir, scratch / "new.backup")
        if not read_with(backup.path, _has_had_stock):
            return Outcome(is_empty=True)
        if backup.warning or backup.note:
            return Outcome(problem=backup.warning or backup.note)
        if not _continues(backup.path, job.folder.rotated_files()):
            job.folder.keep_all()
        path = job.folder.new_path(backup.seq, job.now)
        give_name(backup.path, path)
    job.folder.rotate(path)
    return Outcome(file_name=path.name)


def _has_had_stock(database: Database) -> bool:
    return has_items(database) and next(database.levels.scan(), None) is not None


def _continues(new: Path, older: list[BackupFile]) -> bool:
    """Return whether a new backup has the last command of the newest readable one.

    The seqs alone miss an older copy of the data that sold on while the folder was unavailable.
    """
    for file in reversed(older):
        try:
            last = read_with(file.path, _last_command)
        except StorageError:
            continue
        return last is None or read_with(new, partial(_has_command, last))
    return True


class _Command(NamedTuple):
    seq: int
    time_us: int


def _last_command(database: Database) -> _Command | None:
    for seq, time_us, _actor, _body in LedgerReader(database).rows(newest_first=True):
        return _Command(seq, time_us)
    return None


def _has_command(command: _Command, database: Database) -> bool:
    if command.seq <= database.state.horizon.seq:
        return True  # The command is archived, so nothing shows a difference.
    rows = LedgerReader(database).rows(command.seq, command.seq)
    return any(time_us == command.time_us for _seq, time_us, _actor, _body in rows)


def _decode_path(kind: type, text: Any) -> Path:
    return Path(text)


def main() -> None:
    lines = input_lines()

    def exit_with_server() -> None:
        for _ in lines:
            pass
        os._exit(1)

    line = next(lines, None)
    if line is None:
        return
    job = msgspec.json.decode(line, type=Job, dec_hook=_decode_path)
    Thread(target=exit_with_server, daemon=True).start()
    platforms.lower_priority()
    sys.stdout.buffer.write(msgspec.json.encode(run(job)))


if __name__ == "__main__":
    main()
