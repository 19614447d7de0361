"""Temporary directories for copies of a store, which are removed however their process ends.

- If the block ends, the process removes the directory itself.
- If the process is killed, a watcher process sees a pipe close and removes the directory.
- If the watcher dies too, as in a power cut, the next run removes the directory. A live process
  holds a lock on a file in its directory, so other runs leave that directory alone.
"""

import errno
import os
import re
import shutil
import stat
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from secrets import token_hex
from tempfile import gettempdir

from distinv._util import platforms
from distinv._util.concurrency.children import subprocess_module
from distinv._util.disk.paths import real_path

_PREFIX = ".distinv-scratch-"
_NAME = re.compile(re.escape(_PREFIX) + "[0-9a-f]{16}")
_LOCK = "scratch.lock"
"""The lock is on a file, because NFS does not share the lock of a directory between machines."""
_NO_LOCKS = (errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP)
"""Errors of a file system without locks. Other runs get them too, and so remove nothing."""
_WATCHER = ("/bin/sh", "-c", 'trap "" HUP INT TERM; read -r _; rm -rf -- "$1" 2>/dev/null', "sh")
"""The watcher ignores signals, because a service manager sends them to all of its processes."""


@contextmanager
def scratch_dir(parent: Path | None = None) -> Iterator[Path]:
    """Yield a private directory in `parent` or in TMPDIR. Raises OSError.

    The directory contains a lock file. To keep a result, move it out of the directory.
    """
    remove_abandoned(parent)
    while True:
        folder = Path(real_path(parent or gettempdir()), _PREFIX + token_hex(8))
        with _watched(folder), ExitStack() as stack:
            folder.mkdir(0o700)
            stack.callback(shutil.rmtree, folder, ignore_errors=True)
            try:
                stack.enter_context(_locked(folder))
            except BlockingIOError, FileNotFoundError:
                continue  # Another run found the directory before it was locked, and removes it.
            except OSError as error:
                if error.errno not in _NO_LOCKS:
                    raise
            yield folder
            return


def remove_abandoned(parent: Path | None = None) -> None:
    """Remove the directories that this user's dead processes left in `parent` or in TMPDIR."""
    with suppress(OSError):
        parent = Path(parent or gettempdir())
        for name in filter(_NAME.fullmatch, os.listdir(parent)):
            with suppress(OSError):
                folder = parent / name
                found = folder.lstat()
                if stat.S_ISDIR(found.st_mode) and found.st_uid == platforms.user_id():
                    with _locked(folder):
                        shutil.rmtree(folder, ignore_errors=True)
                    folder.rmdir()  # NFS keeps the lock file until it is closed.


@contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Lock the directory. Raises BlockingIOError if it is in use, or FileNotFoundError if it has
    been removed.
    """
    descriptor = platforms.open_file(folder / _LOCK, os.O_RDWR | os.O_CREAT | platforms.NO_FOLLOW)
    try:
        platforms.lock_file(descriptor)
        if not os.path.samestat(os.fstat(descriptor), (folder / _LOCK).stat()):
            raise FileNotFoundError(folder / _LOCK)
        yield
    finally:
        os.close(descriptor)


@contextmanager
def _watched(folder: Path) -> Iterator[None]:
    """Run a process that removes `folder` when the block or this process ends.

    The watcher inherits standard output, so a program that reads the output to its end also waits
    for the removal.
    """
    if not platforms.HAS_SH:  # The next run removes the directory.
        yield
        return
    watcher = None
    # A container may have no shell. The next run then removes the directory.
    with suppress(OSError):
        watcher = subprocess_module().Popen(
            [*_WATCHER, folder],
            stdin=subprocess.PIPE,
            env={"PATH": os.environ.get("PATH", "") + os.pathsep + os.defpath},
            cwd="/",
            start_new_session=True,
        )
    try:
        yield
    finally:
        if watcher is not None:
            watcher.communicate(b"\n")  # A forked child may keep the pipe from closing.
