"""Deliver a message to a server as if a credential's holder had sent it."""

from distinv.credentials import make_claims
from distinv.entry import NodeId
from distinv.testing.virtual_hosts import Server
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.events import Incoming
from distinv.wire.keyring import ClusterSeal
from distinv.wire.messages import Message
from support.server.virtual_cluster import log_of, new_network, start

TILL = make_claims("till-7", "office")
WHERE = ("10.0.0.9", 4000)


def asked_by_the_till(message: Message) -> tuple[Server, list[Message]]:
    """Deliver the message to a new server, and return the server and a list of what it sends."""
    network = new_network()
    server = start(network, 1, log_of(7, 1, has_client_data=True))
    network.run(20_000)
    arrived = Incoming(
        *(NodeId(9), WHERE, encode(message), True, False, 7, True), ClusterSeal(bytes(32)), TILL
    )
    sent: list[Message] = []
    server.engine.endpoint.receive_untrusted = lambda *_: [arrived]
    endpoint = server.engine.endpoint
    endpoint.send = endpoint.send_now = lambda to, body, now: sent.append(decode_untrusted(body))
    server.engine.receive(b"", WHERE, 20_000)
    return server, sent
