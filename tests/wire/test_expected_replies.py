"""A reply carries the acknowledgement of its request, once its usual delay is known."""

import pytest
from lossy_network import SECOND, Network, pair

from distinv.config import Timing

TIMING = Timing()


class Exchange:
    def __init__(self):
        self.network = Network(1)
        self.server, self.client = pair(self.network)
        self.server.on_message = self._on_request

    def _on_request(self, incoming):
        self.server.endpoint.expect_reply(incoming.peer, self.network.now)

    def call(self, reply_us):
        """Make one call, and return the number of datagrams in both directions."""
        self.network.recorded = []
        self.client.send(self.server, b"request")
        self.network.run(reply_us)
        self.server.send(self.client, b"reply")
        assert self.network.run(SECOND, lambda: self.client.bodies)
        assert self.client.take_bodies() == [b"reply"]
        return len(self.network.recorded)

    def settle(self, reply_us):
        return [self.call(reply_us) for _ in range(60)]


@pytest.mark.parametrize("reply_us", [8_000, 25_000])
def test_reply_of_the_usual_speed_carries_the_acknowledgement(reply_us):
    exchange = Exchange()
    datagrams = exchange.settle(reply_us)
    assert (datagrams[0], datagrams[-1]) == (3, 2)
    assert exchange.client.endpoint.stats.repaired_segments == 0


def test_slow_replies_cause_no_retransmission():
    exchange = Exchange()
    assert set(exchange.settle(SECOND // 4)) == {3}
    assert exchange.client.endpoint.stats.repaired_segments == 0


def test_acknowledgement_never_waits_for_the_retransmission_timeout():
    exchange = Exchange()
    assert exchange.settle(TIMING.link_retransmit_us * 2 // 3)[-1] == 3


def test_lost_request_makes_acknowledgements_prompt_for_a_while():
    exchange = Exchange()
    exchange.settle(8_000)
    exchange.network.intercept = lambda *_: False
    exchange.client.send(exchange.server, b"lost")
    exchange.network.intercept = lambda *_: True
    exchange.network.run(SECOND)
    assert set(exchange.settle(8_000)) == {3}
    assert exchange.settle(8_000)[-1] == 2


def test_second_request_ends_the_longer_delay():
    exchange = Exchange()
    exchange.settle(25_000)
    exchange.client.send(exchange.server, b"first", b"second")
    exchange.client.send(exchange.server, b"third")
    exchange.network.recorded = []
    exchange.network.run(2 * TIMING.link_ack_us)
    assert len(exchange.network.recorded) == 1


def test_expecting_a_reply_does_not_delay_queued_data():
    exchange = Exchange()
    server, client = exchange.server, exchange.client
    server.endpoint.send(client.id, b"servers", exchange.network.now)
    server.endpoint.expect_reply(client.id, exchange.network.now)
    server.endpoint.expect_reply(99, exchange.network.now)  # An unknown peer is ignored.
    assert len(server.endpoint.flush(exchange.network.now)) == 1
