"""The result of checking the owner of a socket, which `transport` reports to `wire` and `web`."""

from enum import Enum, auto


class Account(Enum):
    """The account that owns a peer's socket on this machine."""

    OWN = auto()
    """The account of this process, or root."""
    OTHER = auto()
    UNKNOWN = auto()
    """The socket has been closed."""
