"""Counts the sockets of processes, as evidence of the transport that they really use."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

_ESTABLISHED = "01"


def count_sockets(pids: Iterable[int | None]) -> dict[str, int]:
    """Return the numbers of UDP sockets and TCP connections that the kernel lists for `pids`.

    A connection between two of the processes counts twice.
    """
    processes = [Path("/proc", str(pid)) for pid in pids if pid is not None]
    return {
        "udp": sum(len(list(_states(each, "udp"))) for each in processes),
        "tcp_connections": sum(
            list(_states(each, "tcp")).count(_ESTABLISHED) for each in processes
        ),
    }


def _states(process: Path, protocol: str) -> Iterator[str]:
    """Yield the state of each of the process's sockets. See `proc_net(5)`."""
    held = set()
    for descriptor in process.glob("fd/*"):
        with suppress(OSError):  # The process has just closed this descriptor.
            held.add(descriptor.readlink().name)
    for table in (protocol, f"{protocol}6"):
        with suppress(OSError):  # The kernel lacks IPv6, or the process has exited.
            for line in (process / "net" / table).read_text("ascii").splitlines()[1:]:
                fields = line.split()
                if f"socket:[{fields[9]}]" in held:
                    yield fields[3]
