"""The client sends commands only to a server process that has proved its history."""

from support.client.client_world import FakeServer, World

from distinv.entry import NodeId
from distinv.wire.mark import Mark
from distinv.wire.messages import Answer, HistoryQuery, Message, Query, Request

MARK = Mark(7, bytes(8), 5, 0, 1).encode()


def answer_with_mark(server: FakeServer, peer: NodeId, message: Message) -> bool:
    if isinstance(message, Query):
        server.send(peer, Answer(message.number, b"", MARK))
    return isinstance(message, Query)


def test_history_check_is_repeated_after_the_server_restarts() -> None:
    """The server keeps its id, but its disk may have been rolled back in the meantime."""
    world = World()
    (server,) = world.servers
    server.intercept = answer_with_mark
    world.answer(world.query(b"stock"))
    world.answer(world.submit(b"first"))
    assert not server.received_of_type(HistoryQuery)
    world.restart(1)
    server.received.clear()
    world.answer(world.submit(b"second"))
    sent = [each for each in server.received if isinstance(each, HistoryQuery | Request)]
    assert [type(each) for each in sent] == [HistoryQuery, Request]
    assert sent[0].mark == MARK
