"""The kernel's word on who owns a loopback socket, through netlink and through /proc."""

import os
import socket
from types import SimpleNamespace

import pytest
from support.other_account import NEEDS_ROOT, OTHER_UID

from distinv._util.socket_account import Account
from distinv.transport import accounts, socket_owners
from distinv.transport.accounts import Senders, account_of_connection, can_tell_senders
from distinv.transport.sockets import can_bind, family_of, from_sockaddr, open_socket, to_sockaddr
from distinv.transport.tcp import AcceptedAddress

pytestmark = [NEEDS_ROOT, pytest.mark.skipif(not can_bind("::1"), reason="needs IPv6")]

OWNERS = [(0, Account.OWN), (OTHER_UID, Account.OTHER)]
BINDINGS = [
    ("127.0.0.1", "127.0.0.1"),
    ("127.0.0.2", "127.0.0.2"),
    ("0.0.0.0", "127.0.0.1"),
    ("::1", "::1"),
    ("::", "::1"),
    ("::", "127.0.0.1"),
]
"""The host to which a peer binds its socket, and the host under which a server sees it."""


@pytest.fixture(autouse=True, params=["netlink", "proc"])
def source(request, monkeypatch):
    if request.param == "proc":
        monkeypatch.setattr(socket_owners, "_ask_kernel", lambda *_: None)


def bound(host, kind=socket.SOCK_DGRAM, *, uid=0, port=0):
    opened = open_socket(host, kind)
    os.fchown(opened.fileno(), uid, -1)
    opened.bind((host, port))
    return opened


def senders(medium="udp"):
    return Senders(SimpleNamespace(medium=medium, address=("127.0.0.1", 4747)))


@pytest.mark.parametrize(("uid", "account"), OWNERS)
@pytest.mark.parametrize(("host", "seen"), BINDINGS)
def test_owner_of_a_udp_socket_is_found(host, seen, uid, account):
    with bound(host, uid=uid) as peer:
        assert senders().account_of((seen, peer.getsockname()[1]), 1, False) is account


@pytest.mark.parametrize(("uid", "account"), OWNERS)
@pytest.mark.parametrize(("host", "seen"), BINDINGS)
def test_owner_of_a_connection_is_found_until_it_closes(host, seen, uid, account):
    with (
        socket.create_server((seen, 0), family=family_of(seen)) as listener,
        bound(host, socket.SOCK_STREAM, uid=uid) as peer,
    ):
        local = from_sockaddr(listener.getsockname())
        peer.connect(to_sockaddr(peer, local))
        accepted, remote = listener.accept()
        with accepted:
            assert account_of_connection(from_sockaddr(remote), local) is account
            peer.close()  # The kernel lists the remains of the socket as root's.
            assert account_of_connection(from_sockaddr(remote), local) is Account.UNKNOWN


@pytest.mark.parametrize(("uid", "account"), OWNERS)
def test_listener_stands_for_a_dialed_server_but_not_for_an_accepted_connection(uid, account):
    with bound("127.0.0.1", socket.SOCK_STREAM, uid=uid) as listener:
        listener.listen()
        address = listener.getsockname()
        assert senders("tcp").account_of(address, 1, False) is account
        assert account_of_connection(address, ("127.0.0.1", 4747)) is Account.UNKNOWN


@pytest.mark.parametrize("host", ["127.0.0.2", "::1"])
def test_accounts_that_share_a_port_number_are_told_apart(host):
    with bound("127.0.0.1") as own:
        port = own.getsockname()[1]
        with bound(host, uid=OTHER_UID, port=port):
            assert senders().account_of(("127.0.0.1", port), 1, False) is Account.OWN
            assert senders().account_of((host, port), 1, False) is Account.OTHER


@pytest.mark.parametrize("uid", [0, OTHER_UID])
def test_server_that_is_not_root_serves_itself_and_root(monkeypatch, uid):
    with bound("127.0.0.1", uid=uid) as peer:
        monkeypatch.setattr(os, "geteuid", lambda: OTHER_UID)
        monkeypatch.setattr(os, "getuid", lambda: OTHER_UID)
        assert senders().account_of(peer.getsockname(), 1, False) is Account.OWN


def test_kernel_is_asked_again_only_for_a_new_process_or_a_handshake():
    known = senders()
    with bound("127.0.0.1") as first:
        address = first.getsockname()
        assert known.account_of(address, 1, True) is Account.OWN
    assert known.account_of(address, 1, False) is Account.OWN
    assert known.account_of(address, 2, False) is Account.UNKNOWN
    with bound("127.0.0.1", uid=OTHER_UID, port=address[1]):
        assert known.account_of(address, 2, False) is Account.OTHER
        assert known.account_of(address, 1, True) is Account.OTHER
        assert known.account_of(address, 1, False) is Account.OTHER


def test_connection_gains_nothing_from_the_port_in_its_greeting():
    known = senders()
    with (
        bound("127.0.0.1") as own,
        socket.create_server(("127.0.0.1", 0)) as listener,
        bound("127.0.0.1", socket.SOCK_STREAM, uid=OTHER_UID) as peer,
    ):
        assert known.account_of(own.getsockname(), 1, False) is Account.OWN
        peer.connect(listener.getsockname())
        address = AcceptedAddress(own.getsockname())
        vars(address).update(
            serial=1, listens=True, remote=peer.getsockname(), local=listener.getsockname()
        )
        assert known.account_of(address, 1, False) is Account.OTHER


def test_remembered_accounts_are_bounded(monkeypatch):
    monkeypatch.setattr(accounts, "_REMEMBERED_MAX", 1)
    known = senders()
    with bound("127.0.0.1") as peer:
        address = peer.getsockname()
        for boot in 1, 2:
            assert known.account_of(address, boot, False) is Account.OWN
    assert known.account_of(address, 1, False) is Account.UNKNOWN


def test_nobody_is_checked_where_the_system_or_the_transport_cannot_tell(monkeypatch, tmp_path):
    assert can_tell_senders(SimpleNamespace(medium="udp"))
    assert not can_tell_senders(SimpleNamespace())
    assert not can_tell_senders(SimpleNamespace(medium="tcp", resolves_names=True))
    monkeypatch.setattr(socket_owners, "_ask_kernel", lambda *_: None)
    monkeypatch.setattr(socket_owners, "_TABLES", tmp_path)
    assert not can_tell_senders(SimpleNamespace(medium="udp"))
