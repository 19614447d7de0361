"""Direct access to a built-in transport's socket, for a thread that borrows it from the loop."""

from __future__ import annotations

import sys
from typing import Protocol

from distinv.transport.api import Address, Datagram


class Line(Protocol):
    """The path to one address. Only `take_back` may touch the event loop."""

    descriptor: int
    """The file descriptor that becomes readable when `receive` has work."""

    @property
    def needs_loop(self) -> bool:
        """Whether the line has work that only the event loop can do."""
        ...

    def send(self, datagrams: list[bytes]) -> None: ...

    def receive(self, source: Address) -> list[Datagram]:
        """Read once without blocking. A connection reports `source` as the datagrams' address."""
        ...

    def take_back(self, *, is_damaged: bool) -> None:
        """Resume in the loop. `is_damaged` means that a method may have been interrupted."""
        ...


def reraise_alarm() -> None:
    """Re-raise the current OSError if it is a signal handler's timeout, not a network error."""
    error = sys.exception()
    if isinstance(error, TimeoutError) and error.errno is None:
        raise error


def lend_line(transport: object, address: Address) -> Line | None:
    """Return a transport's line to `address`, or None if it has none.

    An inherited or forwarded method is ignored, because its line would bypass the plugin's code.
    """
    lend = vars(type(transport)).get("lend_line")
    return None if lend is None else lend(transport, address)
