"""Restrictions that a complete server places on a client with a credential."""

import pytest
from support.server.credential_requests import TILL, WHERE, asked_by_the_till
from support.server.virtual_cluster import log_of, new_network, start

from distinv.api import query_builders
from distinv.entry import NO_BALLOT, Ballot, NodeId
from distinv.wire.batch import Revoked
from distinv.wire.codec import encode
from distinv.wire.events import Incoming
from distinv.wire.keyring import ClusterSeal
from distinv.wire.messages import (
    Beacon,
    IdentityProbe,
    Join,
    KeyRequest,
    Message,
    Prepare,
    Query,
    QueryFailed,
    StatusReply,
    StatusRequest,
    TransferRequest,
)


@pytest.mark.parametrize(
    "message",
    [
        Beacon("shop", 7, "till", 9, None, Ballot(9, 9), 99, 0, ()),
        Join("till"),
        Prepare(Ballot(9, 9), NO_BALLOT, 99),
        TransferRequest(Ballot(1, 1)),
        IdentityProbe(1, 5, 5),
        KeyRequest(1, "offer", b""),
    ],
    ids=lambda message: type(message).__name__,
)
def test_server_only_message_with_credential_is_ignored(message: Message) -> None:
    network = new_network()
    server = start(network, 1, log_of(7, 1, has_client_data=True))
    network.run(20_000)
    engine = server.engine
    before = engine.node.promised, engine.node.leader_ballot
    arrived = Incoming(
        *(NodeId(9), WHERE, encode(message), True, False, 7, True), ClusterSeal(bytes(32)), TILL
    )
    engine.endpoint.receive_untrusted = lambda *_: [arrived]  # type: ignore[method-assign]
    for _ in range(2):
        engine.receive(b"", WHERE, 20_000)
    assert (engine.node.promised, engine.node.leader_ballot) == before
    network.recorded = []
    server.turn()
    network.run(1_000)
    assert [data for _, to, data in network.recorded if to == WHERE] == []
    (said,) = server.logged("till-7")
    assert "sent a server-only message with the credential of till-7" in said


def test_revocation_ends_a_watch_even_if_the_client_was_dropped_as_idle() -> None:
    server, sent = asked_by_the_till(
        Query(1, False, 0, query_builders.history((0, 0), 9).encode(), 9)
    )
    server.engine.client_handler.drop_idle_clients(30_000)
    server.engine.machine.revoked["till-7"] = Revoked(1, "")
    server.wake(30_000)
    server.network.run(10_000)
    assert [each.reason for each in sent if type(each) is QueryFailed] == ["permission_denied"]


@pytest.mark.parametrize("revoked", [False, True])
def test_digest_is_withheld_if_name_is_revoked_during_computation(revoked: bool) -> None:
    server, sent = asked_by_the_till(StatusRequest(1, True))
    jobs = server.engine.end_turn(20_000).jobs
    if revoked:
        server.engine.machine.revoked["till-7"] = Revoked(1, "")
    for job in jobs:
        job.finish(job.run(), 30_000)
    assert [bool(each.digest) for each in sent if type(each) is StatusReply] == [not revoked]
