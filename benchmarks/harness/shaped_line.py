"""A slow line between this network namespace and a new one, for any IP traffic.

Threads carry the packets between two TUN devices, because not every kernel has `netem`.
"""

import os
import struct
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from queue import SimpleQueue
from threading import Thread

from attrs import define

OFFICE = "10.9.0.1"
BRANCH = "10.9.0.2"
QUEUE_S = 0.2
"""Size of the bottleneck's buffer."""
_TUNSETIFF = 0x400454CA
_TUN_WITHOUT_HEADER = 0x1001


@define
class Line:
    in_branch: list[str]
    """Prefix that runs a command at the far end."""
    bits_per_s: float = 1e9
    round_trip_s: float = 0
    carried_bytes: int = 0
    """Size of the packets that have reached the branch."""
    dropped_bytes: int = 0
    """Size of the packets for the branch that found the buffer full."""

    def carry(self, source: int, destination: int, is_counted: bool) -> None:
        on_the_way: SimpleQueue[tuple[float, bytes]] = SimpleQueue()
        Thread(target=_deliver, args=(on_the_way, destination), daemon=True).start()
        free_at = 0.0
        with suppress(OSError):  # The device disappears with its namespace.
            while packet := os.read(source, 65_535):
                now = time.monotonic()
                counted_bytes = len(packet) if is_counted else 0
                if free_at - now > QUEUE_S:
                    self.dropped_bytes += counted_bytes
                    continue
                self.carried_bytes += counted_bytes
                free_at = max(free_at, now) + 8 * len(packet) / self.bits_per_s
                on_the_way.put((free_at + self.round_trip_s / 2, packet))


def _deliver(on_the_way: SimpleQueue[tuple[float, bytes]], device: int) -> None:
    with suppress(OSError):
        while True:
            arrives_at, packet = on_the_way.get()
            time.sleep(max(0, arrives_at - time.monotonic()))
            os.write(device, packet)


def _open_device(name: bytes) -> int:
    import fcntl  # Windows lacks this module, and runs other parts.

    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", name, _TUN_WITHOUT_HEADER))
    return device


def _bring_up(prefix: list[str], device: str, host: str) -> None:
    for words in ("link set lo up", f"addr add {host}/24 dev {device}", f"link set {device} up"):
        subprocess.run([*prefix, "ip", *words.split()], check=True)


@contextmanager
def open_line() -> Iterator[Line]:
    """Create the line. Call this once, in a process that has a network namespace of its own."""
    command = ["unshare", "-n", "sh", "-c", "echo ready; cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        holder.stdout.readline()
        line = Line(["nsenter", "-t", str(holder.pid), "-n"])
        office = _open_device(b"office")
        branch = _open_device(b"branch")
        subprocess.run(["ip", "link", "set", "branch", "netns", str(holder.pid)], check=True)
        _bring_up([], "office", OFFICE)
        _bring_up(line.in_branch, "branch", BRANCH)
        Thread(target=line.carry, args=(office, branch, True), daemon=True).start()
        Thread(target=line.carry, args=(branch, office, False), daemon=True).start()
        yield line
