"""A script that cleans up a log service after the parent process has exited.

The parent writes the service's current process ids to stdin, one list per line. When stdin closes,
the script kills those processes and removes the service's directory. A parent-death signal would
not be enough, because it would leave paused PostgreSQL child processes behind. The script imports
only the standard library, so that it starts quickly.
"""

import ctypes
import os
import shutil
import signal
import sys
from contextlib import suppress
from pathlib import Path

_IPC_RMID = 0


def _status(pid: int) -> tuple[bytes, int]:
    """Return a process's state and parent pid."""
    try:
        state, parent = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[:2]
    except OSError, ValueError:
        return b"X", 0
    return state, int(parent)


def is_alive(pid: int) -> bool:
    return _status(pid)[0] not in (b"X", b"Z")


def family(pid: int) -> list[int]:
    """Return the pids of a process and its children.

    This function scans /proc, because PostgreSQL's children do not stay in their parent's process
    group.
    """
    all_pids = (int(name) for name in os.listdir("/proc") if name.isdigit())
    return [*(each for each in all_pids if _status(each)[1] == pid), pid]


def signal_family(pid: int, number: int) -> list[int]:
    """Send a signal to a process and its children, and return their pids."""
    with suppress(ProcessLookupError):
        os.kill(pid, signal.SIGSTOP)  # Prevent the process from forking in the meantime.
    members = family(pid)
    for member in members:
        with suppress(ProcessLookupError):
            os.kill(member, number)
    return members


def free_shared_memory(data: Path) -> None:
    """Remove the System V shared memory segment that a killed PostgreSQL server leaves behind.

    Leaked segments matter because a machine allows only a few thousand of them.
    """
    lock = data / "postmaster.pid"
    with suppress(OSError, IndexError, ValueError):
        segment = int(lock.read_text().splitlines()[6].split()[1])
        ctypes.CDLL(None).shmctl(segment, _IPC_RMID, None)
        lock.unlink()


def main(directory: Path) -> None:
    pids: list[str] = []
    for line in sys.stdin:
        pids = line.split()
    for pid in pids:
        signal_family(int(pid), signal.SIGKILL)
    for data in directory.glob("node*"):
        free_shared_memory(data)
    shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
