"""The accounts that a process without a cluster key serves: its own, and root."""

import os
import socket
import sys

from distinv._util.socket_account import Account
from distinv.transport.api import Address, Transport
from distinv.transport.socket_owners import Found, can_tell_owners, find_socket
from distinv.transport.tcp import AcceptedAddress

_ROOT = 0
_REMEMBERED_MAX = 4_096


def account_of_connection(remote: Address, local: Address) -> Account:
    """Return the account at the other end of an accepted TCP connection."""
    found = find_socket(socket.IPPROTO_TCP, remote, local)
    if found is not None and not found.is_connected:
        return Account.UNKNOWN  # The other end is gone, and this is a listener on its port.
    return _account_of(found)


def _account_of(found: Found | None) -> Account:
    if sys.platform == "win32" or found is None:
        return Account.UNKNOWN
    return Account.OWN if found.uid in (_ROOT, os.getuid(), os.geteuid()) else Account.OTHER


def can_tell_senders(transport: Transport) -> bool:
    """Return whether `Senders` works for a transport, which must report its peers' sockets."""
    if getattr(transport, "resolves_names", False):
        return False
    return getattr(transport, "medium", None) in ("udp", "tcp") and can_tell_owners()


class Senders:
    """The accounts of the processes that send datagrams to a server's transport."""

    def __init__(self, transport: Transport) -> None:
        is_tcp = getattr(transport, "medium", None) == "tcp"
        self._protocol = socket.IPPROTO_TCP if is_tcp else socket.IPPROTO_UDP
        self._address = transport.address
        self._accounts: dict[object, Account] = {}
        """The account of each TCP connection, and of each process at an address, oldest first."""

    def account_of(self, address: Address, boot: int, is_handshake: bool) -> Account:
        """Return the account of the process `boot`. Ask the kernel only at first contact."""
        if type(address) is AcceptedAddress:
            # Its port is only what the other side claims, so it must not be part of the key.
            sender: object = address.serial
        else:
            sender = (address, boot)
            if is_handshake:  # The process may have exited, and another may have taken its port.
                self._accounts.pop(sender, None)
        account = self._accounts.get(sender)
        if account is not None:
            return account
        account = self._look_up(address)
        if account is not Account.UNKNOWN:
            self._accounts[sender] = account
            if len(self._accounts) > _REMEMBERED_MAX:
                del self._accounts[next(iter(self._accounts))]
        return account

    def _look_up(self, address: Address) -> Account:
        if type(address) is AcceptedAddress:
            return account_of_connection(address.remote, address.local)
        host, port = self._address
        if (":" in host) != (":" in address[0]):  # The server listens in both families.
            host = "::1" if ":" in address[0] else "127.0.0.1"
        return _account_of(find_socket(self._protocol, address, (host, port)))
