"""Short reads between the real client session and real servers."""

from types import SimpleNamespace

import pytest
from support.server.virtual_cluster import MS, VirtualCluster, level_of

from distinv.api import calls, query_builders
from distinv.client.short_reads import OPEN_MAX
from distinv.config import Limits
from distinv.errors import InvalidRequest, Overloaded, Unavailable
from distinv.inventory.protocol.declarations import QUERIES
from distinv.inventory.state.reading import PAGED
from distinv.testing.virtual_network import Faults
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.frame import CHUNK_BYTES, HEADER_BYTES
from distinv.wire.mark import BEGINNING
from distinv.wire.messages import SHORT_BYTES_MAX, Answer, ShortAnswer
from distinv.wire.path import SMALL_PAYLOAD_BYTES
from distinv.wire.seal import KeySeal

LEVEL = query_builders.level("mug")


class RecordingCluster(VirtualCluster):
    """A cluster with five mugs, which lists the client's traffic and can hold some of it back."""

    def __init__(self, **options):
        super().__init__(3, **options)
        self.settle()
        self.put_mugs()
        self.run(100 * MS)
        self.messages = []
        self.datagrams = []
        self.to_hold = set()
        """Positions in `datagrams` that are not delivered."""
        self.intercept = self._on_datagram
        for endpoint in self.till.endpoint, *[each.engine.endpoint for each in self.servers]:
            self._list_reads_at(endpoint)

    def _on_datagram(self, source, destination, data):
        if self.till.address not in (source, destination):
            return True
        self.datagrams.append((source, destination, data))
        return len(self.datagrams) - 1 not in self.to_hold

    def _list_reads_at(self, endpoint):
        receive = endpoint.receive_untrusted

        def receive_and_list(*arguments):
            arrived = receive(*arguments)
            names = [type(decode_untrusted(each.body)).__name__ for each in arrived]
            self.messages += [name for name in names if "Query" in name or "Answer" in name]
            return arrived

        endpoint.receive_untrusted = receive_and_list

    def read(self, query=LEVEL, timeout_us=10_000 * MS, **options):
        self.till.wake()
        deadline = self.now + timeout_us
        return self.till.session.query(query.encode(), self.now, deadline, is_cheap=True, **options)

    def mugs(self, call):
        return level_of(self.ends(call))[0]


@pytest.mark.slow
@pytest.mark.parametrize("linearizable", [True, False])
def test_short_read_is_one_datagram_each_way(linearizable):
    shop = RecordingCluster()
    call = shop.read(linearizable=linearizable)
    assert not shop.till.session.is_idle
    assert shop.mugs(call) == 5
    shop.run(100 * MS)
    assert shop.messages == ["ShortQuery", "ShortAnswer"]
    assert len(shop.datagrams) == 2


@pytest.mark.parametrize("lost", [0, 1], ids=["query", "answer"])
def test_lost_short_read_is_repeated_on_the_link(lost):
    shop = RecordingCluster()
    shop.to_hold = {lost}
    assert shop.mugs(shop.read(timeout_us=2 * shop.timing.link_nak_us)) == 5
    assert shop.messages[-2:] == ["Query", "Answer"]


def test_late_answer_does_not_complete_a_later_read():
    shop = RecordingCluster()
    shop.to_hold = {1}
    assert shop.mugs(shop.read()) == 5
    shop.ends(shop.till.submit(calls.ship({"mug": 1})))
    later = shop.read()
    shop.deliver(*shop.datagrams[1])
    assert shop.mugs(later) == 4
    assert shop.messages.count("ShortAnswer") == 2


@pytest.mark.parametrize("timeout_us", [1, MS, 30 * MS])
def test_short_read_ends_at_its_deadline(timeout_us):
    shop = RecordingCluster()
    shop.to_hold = range(1_000)
    shop.read()  # An earlier read with a later deadline must not hide this one's.
    deadline = shop.now + timeout_us
    assert isinstance(shop.ends(shop.read(timeout_us=timeout_us)).error, Unavailable)
    assert shop.now == deadline


@pytest.mark.slow
def test_new_server_gets_short_reads_only_after_the_history_check():
    shop = RecordingCluster()
    shop.leader.crash()
    first = shop.read()
    shop.until(lambda: "HistoryQuery" in shop.messages)
    second = shop.read()
    assert (shop.mugs(first), shop.mugs(second)) == (5, 5)
    assert "ShortQuery" not in shop.messages
    shop.run(500 * MS)
    assert shop.mugs(shop.read()) == 5
    assert shop.mugs(shop.read()) == 5
    assert shop.messages[-2:] == ["ShortQuery", "ShortAnswer"]


def test_settled_server_that_has_not_been_checked_gets_no_short_read():
    shop = RecordingCluster()
    history = shop.till.session.traffic.history
    history.succeed(history)
    assert shop.mugs(shop.read()) == 5
    assert shop.messages == ["HistoryQuery", "HistoryAnswer", "Query", "Answer"]


@pytest.mark.slow
def test_every_short_answer_and_the_first_ordered_one_carry_a_mark():
    shop = RecordingCluster()
    answers = [ShortAnswer(1, b""), Answer(2, b""), ShortAnswer(3, b""), Answer(4, b"")]
    histories = shop.leader.engine.peers.announcer.histories
    marked = histories.marked([(shop.till.id, each) for each in answers])
    assert [bool(each.mark) for _, each in marked] == [True, True, True, False]


@pytest.mark.slow
def test_long_query_and_long_answer_use_the_link():
    shop = RecordingCluster()
    attributes = {"de": "x" * 200, "en": "y" * 200}
    shop.ends(shop.till.submit(calls.put_item("mug", attributes=attributes)))
    shop.ends(shop.read(query_builders.get_item("mug")))
    shop.ends(shop.read(query_builders.levels([f"mug-{number}" for number in range(50)])))
    assert shop.messages == ["ShortQuery", "Answer", "Query", "Answer"]


def test_longest_short_answer_fits_in_the_smallest_datagram():
    answer = encode(ShortAnswer(2**62, bytes(SHORT_BYTES_MAX), BEGINNING))
    envelope_bytes = HEADER_BYTES + CHUNK_BYTES + KeySeal(bytes(32)).overhead_bytes
    assert len(answer) + envelope_bytes <= SMALL_PAYLOAD_BYTES


@pytest.mark.slow
def test_failed_short_read_reports_its_error():
    shop = RecordingCluster()
    assert isinstance(shop.ends(shop.read(min_seq=99)).error, InvalidRequest)
    assert shop.messages == ["ShortQuery", "QueryFailed"]


@pytest.mark.slow
def test_new_read_shares_a_backoff_and_a_success_resets_it():
    shop = RecordingCluster()
    shop.read(timeout_us=MS)
    shop.leader.engine.client_handler.reads._limits = SimpleNamespace(pending_reads=0)
    shop.until(lambda: "QueryFailed" in shop.messages)
    shop.read(timeout_us=1)
    assert not shop.till.session.traffic.short_reads.open
    shop.run(100 * MS)
    backoff = shop.till.session.traffic.reads._strict.backoff
    assert backoff.failures > 0
    shop.leader.engine.client_handler.reads._limits = Limits()
    assert shop.mugs(shop.read()) == 5
    assert backoff.failures == 0


@pytest.mark.slow
@pytest.mark.parametrize("silent", [True, False])
def test_short_read_follows_the_client_to_another_server(silent):
    shop = RecordingCluster()
    call = shop.read()
    shop.till.session.router.leave(shop.now, silent=silent)
    assert [read.id for read in shop.till.session.pending_reads] == [call]
    assert shop.mugs(call) == 5


@pytest.mark.slow
def test_read_without_a_leader_is_registered_so_that_the_client_keeps_searching():
    shop = RecordingCluster()
    shop.till.session.router.leaderless = True
    shop.read()
    assert len(shop.till.session.pending_reads) == 1


@pytest.mark.slow
def test_burst_of_short_reads_passes_a_small_mtu():
    shop = RecordingCluster()
    shop.intercept = lambda source, destination, data: len(data) <= SMALL_PAYLOAD_BYTES
    reads = [shop.read() for _ in range(14)]
    assert {shop.mugs(call) for call in reads} == {5}
    assert "Query" not in shop.messages


@pytest.mark.slow
def test_cancelled_short_read_is_forgotten():
    shop = RecordingCluster()
    call = shop.read()
    shop.till.session.detach(call)
    assert shop.till.session.is_idle
    shop.run(100 * MS)
    assert call not in shop.till.completions


@pytest.mark.slow
def test_closing_the_client_ends_a_short_read():
    shop = RecordingCluster()
    call = shop.read()
    shop.till.session.traffic.end_all(shop.now)
    assert isinstance(shop.ends(call).error, Unavailable)


@pytest.mark.slow
def test_burst_overflows_to_the_link_and_then_reaches_the_limit():
    shop = RecordingCluster(limits=Limits(pending_reads=OPEN_MAX + 3))
    reads = [shop.read() for _ in range(OPEN_MAX + 3)]
    with pytest.raises(Overloaded):
        shop.read()
    assert {shop.mugs(call) for call in reads} == {5}
    assert (shop.messages.count("ShortQuery"), shop.messages.count("Query")) == (OPEN_MAX, 3)


@pytest.mark.slow
@pytest.mark.parametrize(("chars", "answer"), [(1, "ShortAnswer"), (200, "Answer")])
def test_client_stops_repeating_reads_on_a_slow_path(chars, answer):
    shop = RecordingCluster()
    attributes = {"de": "x" * chars, "en": "y" * chars}
    shop.ends(shop.till.submit(calls.put_item("mug", attributes=attributes)))
    shop.faults = Faults(delay_us=(shop.timing.link_nak_us, shop.timing.link_nak_us + 1))
    for _ in range(10):
        shop.ends(shop.read(query_builders.get_item("mug"), linearizable=False))
    assert "Query" in shop.messages
    assert shop.messages[-6:] == ["ShortQuery", answer] * 3


def test_no_cheap_query_can_become_a_background_job():
    assert PAGED.isdisjoint(each for each in QUERIES if each.is_cheap)


@pytest.mark.slow
def test_order_on_a_slow_disk_is_one_datagram_each_way():
    shop = RecordingCluster()
    for server in shop.servers:
        server.sync_us = 2 * shop.timing.link_ack_us
    for _ in range(40):
        shop.datagrams.clear()
        shop.ends(shop.till.submit(calls.receive({"mug": 1})))
    assert len(shop.datagrams) == 2
