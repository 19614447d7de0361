"""Linearizable reads: the leader's heartbeat rounds and the followers' read index requests."""

from support.core.core_harness import MS, CoreCluster

from distinv.config import Limits
from distinv.core import events
from distinv.core.reads import ReadIndexRequests, ReadRounds
from distinv.entry import Ballot, NodeId
from distinv.wire.messages import Heartbeat, HeartbeatAck, ReadIndex, ReadIndexReply

ME, B, C = NodeId(1), NodeId(2), NodeId(3)
SETS = [(ME, B, C)]
GAP = 10 * MS


# --- a leader's rounds ------------------------------------------------------------------------


def test_read_that_arrives_during_a_round_waits_for_the_next_round() -> None:
    rounds = ReadRounds()
    rounds.add(1, commit=5)
    assert rounds.next_round(0, GAP)
    assert rounds.round == 1
    rounds.add(2, commit=6)
    assert not rounds.next_round(1, GAP), "only one round at a time"
    assert rounds.confirm(SETS, {B: 1}, ME) == ((1,), 5)
    assert rounds.confirm(SETS, {B: 1, C: 1}, ME) is None, "an older round proves nothing"
    assert rounds.next_round(2, GAP)
    assert rounds.confirm(SETS, {B: 2}, ME) == ((2,), 6)


def test_one_heartbeat_round_confirms_all_waiting_reads() -> None:
    rounds = ReadRounds()
    for request_id, commit in ((1, 5), (2, 5), (3, 9)):
        rounds.add(request_id, commit)
    assert rounds.next_round(0, GAP)
    assert rounds.confirm(SETS, {C: 1}, ME) == ((1, 2, 3), 9)


def test_round_without_a_quorum_confirms_no_read() -> None:
    rounds = ReadRounds()
    rounds.add(1, commit=5)
    rounds.next_round(0, GAP)
    assert rounds.confirm(SETS, {}, ME) is None
    assert rounds.confirm([(ME, B, C), (ME, NodeId(4), NodeId(5))], {B: 1}, ME) is None
    assert rounds.abandon() == (1,)
    assert rounds.confirm(SETS, {B: 1}, ME) is None


def test_retried_heartbeat_round_includes_reads_that_arrived_later() -> None:
    rounds = ReadRounds()
    rounds.add(1, commit=5)
    assert rounds.next_round(0, GAP)
    assert rounds.deadline(GAP) == GAP
    assert rounds.next_round(GAP, GAP)
    assert rounds.round == 1, "a retry keeps the round number"
    rounds.add(2, commit=6)
    assert rounds.next_round(2 * GAP, GAP)
    assert rounds.round == 2
    assert rounds.confirm(SETS, {B: 2}, ME) == ((1, 2), 6)


def test_new_read_has_no_deadline_until_its_round_starts() -> None:
    """A deadline in the past would make the leader assume a pause and excuse silent followers."""
    rounds = ReadRounds()
    rounds.add(1, commit=5)
    assert rounds.deadline(GAP) is None, "the round starts at the end of the turn"


# --- a follower's requests --------------------------------------------------------------------


def test_read_index_applies_only_to_reads_queued_before_the_request() -> None:
    requests = ReadIndexRequests()
    requests.add(1, 0)
    assert requests.next_request(0, GAP) == 1
    requests.add(2, 0)
    assert requests.next_request(1, GAP) is None
    assert requests.on_response(1, 0) == (1,)
    assert requests.next_request(2, GAP) == 2
    assert requests.on_response(2, 0) == (2,)
    assert not requests.waiting


def test_response_to_an_old_request_does_not_complete_newer_reads() -> None:
    requests = ReadIndexRequests()
    requests.add(1, 0)
    requests.next_request(0, GAP)
    requests.add(2, 0)
    assert requests.next_request(GAP, GAP) == 2
    assert requests.on_response(1, 0) == (1,)
    assert requests.on_response(1, 0) == (), "a duplicate response serves nothing"
    assert requests.on_response(2, 0) == (2,)


def test_later_response_supersedes_earlier_requests() -> None:
    requests = ReadIndexRequests()
    requests.add(1, 0)
    requests.next_request(0, GAP)
    requests.next_request(GAP, GAP)
    assert requests.on_response(2, 0) == (1,)
    requests.add(2, 0)
    assert requests.on_response(1, 0) == ()
    assert requests.waiting


def test_request_numbers_are_never_reused() -> None:
    requests = ReadIndexRequests()
    requests.add(1, 0)
    assert requests.next_request(0, GAP) == 1
    assert requests.abandon() == (1,)
    requests.add(2, 0)
    assert requests.next_request(GAP, GAP) == 2
    assert requests.on_response(1, 0) == (), "a response to an abandoned request serves nothing"
    assert requests.waiting


def test_oldest_outstanding_requests_are_dropped_first() -> None:
    requests = ReadIndexRequests()
    requests.add(1, 0)
    for number in range(1, 18):
        assert requests.next_request(number * 10_000 * MS, GAP) == number
    assert len(requests._in_flight) == 16
    assert requests.on_response(1, 0) == ()
    assert requests.on_response(2, 0) == (1,)


def test_slow_responses_still_serve_reads() -> None:
    """Without a backoff, retries every 10 ms would evict each request before its response
    arrived.
    """
    requests, delay = ReadIndexRequests(), 500 * MS
    requests.add(1, 0)
    asked: dict[int, int] = {}
    for now in range(0, 2_000 * MS, MS):
        if (number := requests.next_request(now, GAP)) is not None:
            asked[number] = now
        for number, then in asked.items():
            if then + delay == now and requests.on_response(number, 0):
                assert now == delay
                return
    raise AssertionError("no response arrived in time")


def test_one_response_serves_thousands_of_reads_quickly() -> None:
    requests = ReadIndexRequests()
    for request_id in range(20_000):
        requests.add(request_id, 0)
    number = requests.next_request(0, GAP)
    assert number is not None
    assert requests.on_response(number, 0) == tuple(range(20_000))


# --- whole clusters ---------------------------------------------------------------------------


def test_leader_and_followers_serve_reads() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(2)
    leader.submit(1)
    cluster.settle()
    for server in cluster.servers.values():
        server.read(server.id)
    assert cluster.run(50, lambda: all(server.ready for server in cluster.servers.values()))
    assert all(
        index == leader.applied for s in cluster.servers.values() for index in s.ready.values()
    )


def test_sole_voter_serves_a_read_immediately() -> None:
    cluster = CoreCluster(1)
    leader = cluster.elect(1)
    leader.read(1)
    assert leader.ready == {1: 2}


def test_no_read_is_served_before_the_leaders_no_op_commits() -> None:
    cluster = CoreCluster()
    server = cluster[1]
    cluster.lose = lambda source, to, message: isinstance(message, HeartbeatAck)
    server.node.become_candidate("requested by the test")
    server.turn()
    assert cluster.run(100, lambda: server.leads)
    server.read(1)
    assert server.failed == [1]
    cluster[2].turn()
    cluster.run(10)
    if cluster[2].node.leader == 1 and not server.serves:
        cluster[2].read(2)
        cluster.run(10)
        assert 2 not in cluster[2].ready


def test_deposed_leader_serves_no_read() -> None:
    """The old leader still believes that it leads, while a new leader has already written."""
    cluster = CoreCluster()
    old = cluster.elect(1)
    cluster.settle()
    cluster.isolate(1)
    new = cluster.elect(2)
    new.submit(1)
    cluster.run(20)
    old.read(1)
    cluster.run(300)
    assert old.leads, "the old leader has not noticed yet"
    assert old.ready == {}
    cluster.run(1_000)
    assert not old.leads
    assert old.failed == [1]


def test_acks_sent_before_a_read_do_not_confirm_it() -> None:
    """The acknowledgements in flight carry the right ballot, but were sent before the followers
    elected a new leader.
    """
    cluster = CoreCluster()
    old = cluster.elect(1)
    cluster.settle()
    held = cluster.hold(lambda message: isinstance(message, HeartbeatAck))
    cluster.run(60)
    assert held
    cluster.isolate(1)
    new = cluster.elect(2)
    new.submit(1)
    cluster.run(20)
    old.read(1)
    cluster.release(held)
    assert old.leads
    assert old.ready == {}


def test_delayed_response_does_not_serve_a_later_read() -> None:
    """Storm seed 154: the follower loses its leader and follows it again in the same ballot.

    If request numbers restarted, the old response would match the new request.
    """
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    follower = cluster[3]
    held = cluster.hold(lambda message: isinstance(message, ReadIndexReply))
    follower.read(1)
    cluster.run(5)
    late = held[:1]
    assert late
    cluster.cut((1, 3))
    assert cluster.run(2_000, lambda: follower.node.leader is None)
    assert follower.failed == [1]
    cluster.heal()
    assert cluster.run(500, lambda: follower.node.leader == 1)
    assert leader.serves, "the ballot must not have changed"
    leader.submit(7)
    cluster.run(20)
    follower.read(2)
    cluster.run(2)
    cluster.release(late)
    assert follower.ready == {}


def test_read_index_request_fails_if_the_leader_is_not_serving() -> None:
    cluster = CoreCluster()
    cluster.elect(1)
    cluster.settle()
    follower = cluster[2]
    cluster[1].node.serving = cluster[1].node.role.serving = False  # type: ignore[attr-defined]
    follower.read(1)
    cluster.run(20)
    assert follower.failed == [1]


def test_read_fails_immediately_without_a_leader() -> None:
    cluster = CoreCluster()
    cluster.isolate(1)
    cluster[1].read(1)
    assert cluster[1].failed == [1]
    cluster[1].node.become_candidate("requested by the test")
    cluster[1].read(2)
    assert cluster[1].failed == [1, 2]
    assert cluster.messages(ReadIndex) == []


def test_read_index_response_from_another_ballot_is_ignored() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.cut((1, 2))
    follower, ballot = cluster[2], leader.node.leader_ballot
    follower.read(1)
    (request,) = cluster.messages(ReadIndex, 2)
    earlier = Ballot(ballot.term - 1, ME)
    follower.turn(events.Received(ME, ReadIndexReply(request.number, earlier, 2)))
    assert follower.ready == {}
    follower.turn(events.Received(ME, ReadIndexReply(request.number, ballot, 2)))
    assert follower.ready == {1: 2}


def test_duplicate_rejection_fails_each_read_only_once() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.cut((1, 2))
    follower = cluster[2]
    follower.read(1)
    (request,) = cluster.messages(ReadIndex, 2)
    rejection = events.Received(ME, ReadIndexReply(request.number, leader.node.leader_ballot, -1))
    first, second = (follower.node.step(rejection, cluster.now) for _ in range(2))
    assert first == [events.ReadFailed((1,), "no_leader")]
    assert second == []


def test_read_in_an_idle_cluster_costs_one_heartbeat_round() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.run(200)
    before = len(cluster.messages(Heartbeat, 1, 2))
    leader.read(1)
    cluster.run(40)
    assert leader.ready
    assert len(cluster.messages(Heartbeat, 1, 2)) - before <= 2


def test_idle_leader_does_not_mistake_its_idle_time_for_a_pause() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster.run(1_000)
    leader.turn(events.Received(B, ReadIndex(1)), events.TimeReached())
    assert leader.node.health.score == 0


def test_follower_that_cannot_send_fails_its_reads_promptly() -> None:
    """The follower receives from the leader but cannot send to it.

    In a simulated run with a permanently mute server, a client otherwise waited in vain for ten
    seconds.
    """
    cluster = CoreCluster()
    cluster.elect(1)
    cluster.settle()
    cluster.cut((2, 1))
    cluster[2].read(1)
    cluster.run(200)
    cluster[2].read(2)
    assert cluster.run(200, lambda: cluster[2].failed == [1, 2])
    cluster.heal()
    cluster[2].read(3)
    assert cluster.run(50, lambda: 3 in cluster[2].ready)
    assert cluster[2].node.leader == 1


def test_follower_with_a_dead_disk_rejects_reads() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[2].stalled = True
    leader.submit(1)
    cluster.run(500)
    cluster[2].read(1)
    cluster.run(1_000)
    assert not cluster[2].failed, "the disk may only be slow"
    cluster[2].read(2)
    assert cluster[2].failed == [2]
    assert cluster[2].node.leader == 1


def test_response_to_a_retry_never_serves_a_read_that_arrived_after_it() -> None:
    requests = ReadIndexRequests()
    numbers = {}
    for read in 1, 2, 3:
        requests.add(read, now=read * 10 * GAP)
        numbers[read] = requests.next_request(read * 10 * GAP, GAP)
    requests.add(4, now=31 * GAP)
    for read, number in numbers.items():
        assert requests.on_response(number, now=32 * GAP) == (read,)


def test_abandoned_read_is_never_served() -> None:
    requests = ReadIndexRequests()
    requests.add(1, 0)
    requests.next_request(0, GAP)
    requests.abandon()
    assert requests.next_request(GAP, GAP) is None
    requests.add(2, GAP)
    number = requests.next_request(GAP, GAP)
    assert requests.on_response(number, GAP) == (2,)


def test_time_without_reads_does_not_count_as_unanswered() -> None:
    assert ReadIndexRequests().unanswered_us(1_000 * GAP) == 0


def test_leader_serves_its_own_read_and_a_followers_in_one_round() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    leader.step(events.Received(B, ReadIndex(7)))
    leader.read(0)
    cluster.run(1)
    assert leader.ready == {0: 2}
    assert cluster.messages(ReadIndexReply) == [ReadIndexReply(7, leader.node.promised, 2)]


def test_leader_rejects_only_the_read_index_requests_beyond_its_limit() -> None:
    cluster = CoreCluster(limits=Limits(pending_reads=2))
    leader = cluster.elect(1)
    leader.turn(*(events.Received(B, ReadIndex(number)) for number in (1, 2, 3)))
    cluster.run(1)
    indexes = {reply.number: reply.index for reply in cluster.messages(ReadIndexReply)}
    assert indexes == {1: 2, 2: 2, 3: -1}


def test_read_is_retried_after_a_lost_message() -> None:
    cluster = CoreCluster()
    cluster.elect(1)
    cluster.settle()
    for server in cluster[1], cluster[2]:
        cluster.lose = lambda *_: True
        server.read(1)
        cluster.heal()
        cluster.run(2 * cluster.timing.read_round_us // MS)
        assert server.ready == {1: 2}
