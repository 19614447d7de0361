"""An endpoint with an `AccountGate` lets only its own account reach a link or a handler."""

from random import Random

import pytest

from distinv._util.socket_account import Account
from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.wire.codec import encode
from distinv.wire.endpoint import Endpoint
from distinv.wire.events import Notice
from distinv.wire.frame import WRONG_KEY, parse_header_untrusted
from distinv.wire.gate import AccountGate
from distinv.wire.messages import Discover, EndSession
from distinv.wire.seal import PlainSeal

SERVER, PEER = ("127.0.0.1", 4747), ("127.0.0.1", 5000)


def endpoint(number):
    return Endpoint(
        self_id=NodeId(number),
        boot=number,
        seal=PlainSeal(),
        random=Random(number),
        timing=Timing(),
        limits=Limits(),
        payload_bytes=1_400,
    )


def pair(accounts):
    """Return a server and a peer. `accounts` has the account at each address."""
    server = endpoint(1)
    server.gate = AccountGate("shop", lambda address, *_: accounts[address])
    return server, endpoint(2)


def exchange(server, peer, source=PEER):
    """Return the messages that reach the server."""
    delivered = []
    for _ in range(4):
        for _, data in peer.flush(1):
            delivered += server.receive_untrusted(data, source, 1)
        for _, data in server.flush(1):
            peer.receive_untrusted(data, SERVER, 1)
    return [incoming.body for incoming in delivered]


def notices(end):
    return [(each.kind, each.rejected) for each in end.take_events() if isinstance(each, Notice)]


def send(peer, body):
    peer.connect(NodeId(1), SERVER, 1)
    peer.send(NodeId(1), body, 1)


@pytest.mark.parametrize("account", Account)
def test_gate_lets_only_the_own_account_complete_a_handshake(account):
    server, peer = pair({PEER: account})
    send(peer, b"sale")
    assert exchange(server, peer) == ([b"sale"] if account is Account.OWN else [])
    is_refused = account is Account.OTHER
    assert notices(peer) == ([("other_account", True)] if is_refused else [])
    assert notices(server) == ([("other_account", False)] if is_refused else [])


def test_gate_keeps_another_account_from_continuing_a_link():
    other = ("127.0.0.1", 5001)
    server, peer = pair({PEER: Account.OWN, other: Account.OTHER})
    send(peer, b"first")
    assert exchange(server, peer) == [b"first"]
    send(peer, b"second")
    assert exchange(server, peer, other) == []


@pytest.mark.parametrize(
    ("body", "is_answered"),
    [
        (encode(Discover("shop")), True),
        (encode(Discover("trial")), False),
        (encode(EndSession(1)), False),
        (b"\xff", False),
    ],
)
def test_gate_answers_a_broadcast_once_and_only_if_it_names_the_cluster(body, is_answered):
    server, peer = pair({PEER: Account.OTHER})
    for expected in ([("other_account", True)] if is_answered else [], []):
        peer.send_to(SERVER, body, 1)
        assert exchange(server, peer) == []
        assert notices(peer) == expected


def test_refusal_of_an_account_is_a_key_mismatch_to_a_release_without_the_flag():
    server, peer = pair({PEER: Account.OTHER})
    send(peer, b"sale")
    server.receive_untrusted(peer.flush(1)[0][1], PEER, 1)
    header = parse_header_untrusted(server.flush(1)[0][1])
    assert header.flags & WRONG_KEY
    assert header.fingerprint != PlainSeal.fingerprint
