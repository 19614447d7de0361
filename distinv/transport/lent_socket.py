"""Direct access to a built-in transport's socket, for a thread that borrows it from the loop.

A transport offers this access with the method `lend_line(address)`, which returns a `LentSocket`
or None. `distinv.client.lending` decides which thread may use the socket, and when.
"""

import sys
from typing import Protocol

from distinv.transport.api import Address, Datagram


class LentSocket(Protocol):
    """The socket that leads to one address. Only `take_back` may touch the event loop."""

    descriptor: int
    """The file descriptor that becomes readable when `receive` has work."""

    @property
    def needs_loop(self) -> bool:
        """Whether the socket has work that only the event loop can do, such as queued output."""
        ...

    def send(self, datagrams: list[bytes]) -> None: ...

    def send_elsewhere(self, address: Address, datagram: bytes) -> bool:
        """Send to another address, or return False if this socket cannot."""
        ...

    def receive(self, source: Address) -> list[Datagram]:
        """Read once without blocking. A connection reports `source` as the datagrams' address."""
        ...

    def take_back(self, *, is_damaged: bool) -> None:
        """Resume in the loop. `is_damaged` means that a method may have been interrupted."""
        ...


def borrow_socket(transport: object, address: Address) -> LentSocket | None:
    """Return a transport's socket to `address`, or None if the transport does not lend one.

    An inherited or forwarded method is ignored, because its socket would bypass the plugin's code.
    """
    lend = vars(type(transport)).get("lend_line")
    if lend is None:
        return None
    socket: LentSocket | None = lend(transport, address)
    return socket


def reraise_alarm() -> None:
    """Re-raise the current OSError if it is a signal handler's timeout, not a network error.

    A lent socket may be used on the main thread, where signal handlers run. The transports ignore
    network errors, and would otherwise swallow the application's `TimeoutError` too.
    """
    error = sys.exception()
    if isinstance(error, TimeoutError) and error.errno is None:
        raise error
