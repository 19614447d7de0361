"""Machine details and the resource usage of processes, read from Linux's /proc."""

import os
import platform
import subprocess
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Any

REPOSITORY = Path(__file__).parents[2]
_SYNCS = 50
_SYNC_BYTES = 4_096


def describe() -> dict[str, Any]:
    """Return the machine details needed to interpret the results."""
    return {
        "cores": os.cpu_count(),
        "cpu": _cpu_model(),
        "python": platform.python_version(),
        "system": f"{platform.system()} {platform.release()}",
        "load_average": round(os.getloadavg()[0], 2),
        "fdatasync_us": _fdatasync_us(),
    }


def format_description(about: dict[str, Any]) -> str:
    """Format the result of `describe` as text."""
    return (
        f"{about['cores']} cores ({about['cpu']}), Python {about['python']}, "
        f"{about['system']},\nfdatasync {about['fdatasync_us']} µs, initial load average "
        f"{about['load_average']}"
    )


def commit() -> str:
    """Return the checked-out commit, and say so if the code has uncommitted changes."""

    def git(*arguments: str) -> str:
        command = ["git", "-C", str(REPOSITORY), *arguments]
        return subprocess.check_output(command, text=True, stderr=subprocess.DEVNULL).strip()

    try:
        changed = git("status", "--porcelain", "--", "distinv", "benchmarks")
        return git("rev-parse", "--short", "HEAD") + (" with changes" if changed else "")
    except OSError, subprocess.CalledProcessError:
        return "unknown"


def calibration_ms() -> float:
    """Return the CPU time of a fixed computation, which shows the machine's current speed."""
    took = []
    for _ in range(5):
        began = time.thread_time()
        sorted({str(number * 7_919 % 10_007): number for number in range(5_000)})
        took.append(time.thread_time() - began)
    return round(1_000 * median(took), 2)


def _cpu_model() -> str:
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        name, _, value = line.partition(":")
        if name.strip() == "model name":
            return value.strip()
    return platform.machine()


def _fdatasync_us() -> int:
    """Return the median time to write and sync a block of a preallocated file, like the journal."""
    took = []
    with tempfile.TemporaryFile(buffering=0) as file:
        file.write(bytes(_SYNC_BYTES * _SYNCS))
        os.fsync(file.fileno())
        file.seek(0)
        for _ in range(_SYNCS):
            began = time.perf_counter_ns()
            file.write(b"\1" * _SYNC_BYTES)
            os.fdatasync(file.fileno())
            took.append(time.perf_counter_ns() - began)
    return round(median(took) / 1_000)


def resident_bytes(pid: int) -> int:
    """Return the current resident memory of a process."""
    return _status_bytes(pid, "VmRSS:")


def peak_bytes(pid: int) -> int:
    """Return the peak resident memory of a process."""
    return _status_bytes(pid, "VmHWM:")


def _status_bytes(pid: int, name: str) -> int:
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith(name):
            return int(line.split()[1]) * 1_024
    raise ProcessLookupError(f"process {pid} has exited")


def cpu_us(pid: int) -> int:
    """Return the user and system CPU time that a process has used."""
    return _cpu_us(pid, own=True)


def family_cpu_us(pid: int) -> int:
    """Return the CPU time of a process and its descendants; some servers fork per connection."""
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return _cpu_us(pid, own=False) + sum(map(_family_member_us, children))


def _family_member_us(pid: str) -> int:
    try:
        return family_cpu_us(int(pid))
    except FileNotFoundError, ProcessLookupError:
        return 0  # The process has just exited.


def _cpu_us(pid: int, *, own: bool) -> int:
    """Return a process's CPU time, including its exited children unless `own` is true."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    ticks = sum(map(int, fields[11 : 13 if own else 15]))
    return ticks * 1_000_000 // os.sysconf("SC_CLK_TCK")
