"""Network fault injection into running servers, from outside their processes.

    async with ServerProcesses(3, steered=True) as servers:
        leader = await servers.leader()
        leader.faults.cut(servers["server-2"].address)  # Block both directions.
        leader.faults.set(loss=0.2, delay=0.1)
        …
        servers.heal()

A `FaultControl` writes a file that the `faulty` transport watches (see
distinv/transport/faulty.py). This works for any program that uses that transport, including your
own::

    control = FaultControl("/run/till-faults.json")
    InventoryClient("shop", transport=faulty(open_udp, steering=control.path))

A change takes effect within 10 ms, for both sent and received datagrams.
"""

import json
import os
from pathlib import Path
from typing import Any

from distinv._util.disk.durable import FileDurability, replacement
from distinv._util.hosts import format_address
from distinv._util.setting_checks import checked_path
from distinv.config import FaultSettings
from distinv.transport.api import Address
from distinv.transport.faulty import EVERYBODY, parse_cut, parse_steering

__all__ = ["EVERYBODY", "FaultControl"]


class FaultControl:
    """Controls the network faults of one process. The effects of successive calls accumulate."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        """Remember the path of the control file, without writing it yet.

        Args:
            path: The file to write. Its directory must exist.
        """
        self.path = Path(checked_path("path", path))
        self._settings: dict[str, Any] = {}

    def set(
        self,
        *,
        loss: float | None = None,
        duplicate: float | None = None,
        delay: float | None = None,
        delay_max_us: int | None = None,
    ) -> None:
        """Change the given fault settings and keep the others. See `FaultSettings`.

        Args:
            loss: Probability that a datagram is dropped.
            duplicate: Probability that a datagram is duplicated.
            delay: Probability that a datagram is delayed.
            delay_max_us: Maximum delay in microseconds.

        Raises:
            ConfigError: A value is out of range. No setting is changed.
        """
        given = {
            "loss": loss,
            "duplicate": duplicate,
            "delay": delay,
            "delay_max_us": delay_max_us,
        }
        self._write(
            self._settings | {name: value for name, value in given.items() if value is not None}
        )

    def cut(self, *addresses: Address) -> None:
        """Drop all datagrams to and from these addresses."""
        self._add("cut", addresses)

    def cut_to(self, *addresses: Address) -> None:
        """Drop all datagrams to these addresses."""
        self._add("cut_to", addresses)

    def cut_from(self, *addresses: Address) -> None:
        """Drop all datagrams from these addresses."""
        self._add("cut_from", addresses)

    def isolate(self) -> None:
        """Drop all incoming and outgoing datagrams."""
        self.cut(EVERYBODY)

    def heal(self) -> None:
        """Remove all partitions, but keep the settings for loss, duplication and delay."""
        names = ("cut", "cut_to", "cut_from")
        self._write({name: value for name, value in self._settings.items() if name not in names})

    def reset(self) -> None:
        """Remove all partitions and restore the fault settings that the process started with."""
        self._write({})

    def _add(self, name: str, addresses: tuple[Address, ...]) -> None:
        cut = self._settings.get(name, []) + [_text(address) for address in addresses]
        for text in cut:
            parse_cut(name, text)
        self._write(self._settings | {name: list(dict.fromkeys(cut))})

    def _write(self, settings: dict[str, Any]) -> None:
        text = json.dumps(settings)
        parse_steering(text, FaultSettings())
        # Replace the file atomically, so that the transport never reads a partial write.
        with replacement(self.path, FileDurability.NONE) as new:
            new.write_text(text, "utf-8")
        self._settings = settings


def _text(address: Address) -> str:
    return address[0] if address == EVERYBODY else format_address(address)
