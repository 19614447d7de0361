"""A request of a later protocol that reaches an older server."""

from __future__ import annotations

import pytest
from support.client.client_world import FakeServer, World

from distinv.api import query_builders
from distinv.entry import NodeId
from distinv.errors import DistinvError, InvalidRequest, VersionMismatch
from distinv.inventory.protocol.queries import Failure, encode_query_result
from distinv.wire.endpoint import Endpoint
from distinv.wire.messages import Message, Request, RequestNotAppended
from distinv.wire.versions import NEWEST_PROTOCOL


@pytest.mark.parametrize(
    ("protocol", "error"),
    [(2, VersionMismatch), (3, VersionMismatch), (NEWEST_PROTOCOL, InvalidRequest)],
)
def test_command_that_an_older_server_cannot_decode_asks_for_an_upgrade(
    protocol: int, error: type[DistinvError], monkeypatch: pytest.MonkeyPatch
) -> None:
    world = World()
    world.answer(world.submit(b"0"))

    def reject(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if not isinstance(message, Request) or message.command != b"new":
            return False
        reason = ("invalid_request", "The bytes are not a command.")
        server.send(peer, RequestNotAppended(message.session, message.number, 1, *reason, 0, None))
        return True

    world.servers[0].intercept = reject
    monkeypatch.setattr(Endpoint, "protocol_of", lambda *_: protocol)
    (end,) = world.answer(world.submit(b"new"))
    assert type(end.error) is error
    assert ("Upgrade all servers" in str(end.error)) == (error is VersionMismatch)


def test_query_that_an_older_server_cannot_decode_asks_for_an_upgrade() -> None:
    answer = encode_query_result(Failure(7, "invalid_request", "The bytes are not a query."))
    with pytest.raises(VersionMismatch, match="Upgrade all servers"):
        query_builders.level("MUG", at=3).value(answer)
