"""Sockets that belong to another account of this machine. Only root can create them."""

import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from distinv.transport.socket_owners import can_tell_owners

OTHER_UID = 60_001
NEEDS_ROOT = pytest.mark.skipif(
    not can_tell_owners() or os.geteuid() != 0, reason="needs root on Linux"
)


@contextmanager
def sockets_of_another_account() -> Iterator[None]:
    """Give every socket that this process opens in the block to another account."""
    initialize = socket.socket.__init__

    def give_away(self, *arguments, **options):
        initialize(self, *arguments, **options)
        os.fchown(self.fileno(), OTHER_UID, -1)

    with patch.object(socket.socket, "__init__", give_away):
        yield
