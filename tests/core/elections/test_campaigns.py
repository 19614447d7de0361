"""The phases of a campaign (pre-vote, prepare, synchronize), and competing campaigns."""

from typing import Any

import pytest
from support.core.core_harness import MS, CoreCluster, Server, log_of

from distinv.config import Limits
from distinv.core import events
from distinv.core.candidate import Candidate, Stage
from distinv.election.bully import Bully
from distinv.entry import NO_BALLOT, ORIGIN, TERM_JUMP_MAX, Ballot, NodeId, Position
from distinv.wire.messages import (
    BallotRejected,
    Heartbeat,
    NominateHint,
    Prepare,
    PrepareRejected,
    PreVote,
    PreVoteReply,
    Promise,
    Pull,
    PullReply,
)

THREE = (1, 2, 3)
A, B, C = NodeId(1), NodeId(2), NodeId(3)
BEHIND = log_of(THREE, (1, 1))
AHEAD = log_of(THREE, (1, 1), *[(2, 2)] * 30)
PROMISED = dict.fromkeys(THREE, Ballot(2, B))


def campaign(cluster: CoreCluster, id: int, ordered_by: Ballot = PROMISED[1]) -> None:
    cluster[id].node.become_candidate("requested by the test", ordered_by)
    cluster[id].turn()


# --- pre-vote ---------------------------------------------------------------------------------


def test_pre_vote_changes_no_ballot() -> None:
    cluster = CoreCluster()
    cluster.elect(1)
    cluster.settle()
    promised = [server.node.promised for server in cluster.servers.values()]
    cluster[3].node.become_candidate("requested by the test")
    cluster[3].turn()
    cluster.run(50)
    assert [server.node.promised for server in cluster.servers.values()] == promised
    assert cluster.messages(PreVote, 3)
    assert not any(reply.granted for reply in cluster.messages(PreVoteReply, to=3))
    assert cluster[1].serves
    assert cluster[3].node.leader == 1


def test_lost_pre_vote_is_retried() -> None:
    cluster = CoreCluster()
    cluster.lose = lambda source, to, message: (
        isinstance(message, PreVote) and cluster.now < 1_050_000
    )
    cluster[1].node.become_candidate("requested by the test")
    cluster[1].turn()
    assert cluster.run(300, lambda: cluster[1].leads)


def test_replies_to_an_earlier_pre_vote_do_not_count() -> None:
    cluster = CoreCluster()
    cluster.isolate(1)
    cluster[1].node.become_candidate("requested by the test")
    cluster[1].turn()
    number = cluster.messages(PreVote, 1)[0].number
    for answer in (number + 1, number - 1):
        cluster[1].turn(events.Received(B, PreVoteReply(answer, True, Ballot(0, A), 0)))
    assert cluster.messages(Prepare, 1) == []
    cluster[1].turn(events.Received(B, PreVoteReply(number, True, Ballot(0, A), 0)))
    cluster.run(5)
    assert cluster.messages(Prepare, 1)


def isolated_pre_vote(count: int = 5, promised: dict[int, Ballot] | None = None) -> CoreCluster:
    """Start a pre-vote on an isolated server 1, so that the test can supply the replies."""
    cluster = CoreCluster(count, promised=promised)
    cluster.isolate(1)
    cluster[1].node.become_candidate("requested by the test")
    cluster[1].turn()
    return cluster


def pre_vote(cluster: CoreCluster, source: int, granted: bool) -> None:
    number = cluster.messages(PreVote, 1)[0].number
    reply = PreVoteReply(number, granted, Ballot(0, A), 0)
    cluster[1].turn(events.Received(NodeId(source), reply))
    cluster.run(1)


def test_duplicate_pre_vote_counts_once() -> None:
    cluster = isolated_pre_vote()
    pre_vote(cluster, 2, True)
    pre_vote(cluster, 2, True)
    assert cluster.messages(Prepare, 1) == []
    role = cluster[1].node.role
    assert isinstance(role, Candidate)
    assert role._granted == [A, B], "duplicates must not accumulate"
    pre_vote(cluster, 3, True)
    assert cluster.messages(Prepare, 1)


def test_pre_vote_grant_overrides_an_earlier_denial() -> None:
    """The voter lost contact with the leader between two requests."""
    cluster = isolated_pre_vote()
    for source, granted in ((2, False), (2, True), (3, False), (4, False)):
        pre_vote(cluster, source, granted)
        assert cluster[1].campaigns, "three of five may still agree"
    pre_vote(cluster, 5, True)
    assert cluster.messages(Prepare, 1)


def test_candidate_picks_a_higher_ballot_after_a_late_rejection() -> None:
    """The server led in term 3, and only now learns that a peer has promised term 9."""
    cluster = isolated_pre_vote(3, dict.fromkeys(THREE, Ballot(3, A)))
    cluster[1].turn(events.Received(B, BallotRejected(Ballot(3, A), Ballot(9, C), 0)))
    pre_vote(cluster, 2, True)
    assert cluster.messages(Prepare, 1)[0].ballot == Ballot(10, A)


def test_candidate_picks_a_ballot_higher_than_any_it_has_seen() -> None:
    cluster = CoreCluster(promised={1: Ballot(1, A), 2: Ballot(40, C), 3: Ballot(2, A)})
    campaign(cluster, 1)
    assert cluster.run(2_000, lambda: cluster[1].leads or cluster[1].node.promised.term > 40)
    cluster.settle()
    assert cluster.leader is not None
    assert cluster.leader.node.leader_ballot.term > 40


def test_implausibly_high_reported_ballot_is_ignored() -> None:
    cluster = CoreCluster()
    cluster.isolate(1)
    cluster[1].node.become_candidate("requested by the test")
    cluster[1].turn()
    number = cluster.messages(PreVote, 1)[0].number
    reply = PreVoteReply(number, True, Ballot(1 << 60, C), 0)
    cluster[1].turn(events.Received(B, reply))
    assert cluster[1].node.promised == Ballot(1, A)


def test_only_voters_campaign() -> None:
    cluster = CoreCluster(3, learners=1)
    cluster.elect(1)
    cluster.settle()
    for id in THREE:
        cluster[id].crash()
    cluster[4].turn(events.Received(A, NominateHint("harness")))
    cluster.run(20_000)
    assert cluster.messages(PreVote, 4) == []


# --- prepare ----------------------------------------------------------------------------------


def test_candidate_retries_prepare_and_gives_up_without_responses() -> None:
    cluster = CoreCluster()
    cluster.cut((2, 1), (3, 1))
    campaign(cluster, 1, Ballot(1, B))
    cluster.run(350)
    assert len(cluster.messages(Prepare, 1, 2)) == 4
    cluster.run(100)
    assert not cluster[1].campaigns


def test_campaign_timeout_grows_to_fit_slow_disks() -> None:
    """With 450 ms syncs, a fixed 400 ms timeout would end every campaign before its promises
    arrive.
    """
    cluster = CoreCluster(sync_us=450 * MS)
    assert cluster.run(15_000, lambda: cluster.leader is not None)


@pytest.mark.parametrize("count", [1, 3, 5])
def test_leader_is_elected_despite_slow_network_and_disks(count: int) -> None:
    cluster = CoreCluster(count, latency_us=20 * MS, sync_us=200 * MS)
    assert cluster.run(10_000, lambda: cluster.leader is not None)


def test_voter_does_not_campaign_right_after_promising() -> None:
    cluster = CoreCluster()
    cluster[2].turn(events.Received(A, Prepare(Ballot(1, A), Ballot(0, A), 1)))
    cluster[2].turn(events.Received(C, NominateHint("harness")))
    assert not cluster[2].campaigns
    cluster.run(399)
    cluster[2].turn(events.Received(C, NominateHint("harness")))
    assert not cluster[2].campaigns
    cluster.run(2)
    cluster[2].turn(events.Received(C, NominateHint("harness")))
    assert cluster[2].campaigns


def after_four_campaigns(cluster: CoreCluster) -> Server:
    """Return a server that has promised to four failed campaigns, and so waits a long time for the
    last campaign.
    """
    cluster.isolate(3)
    for term in (1, 2, 3, 4):
        cluster[3].turn(events.Received(A, Prepare(Ballot(term, A), NO_BALLOT, 1)))
    assert cluster.now + 2 * cluster.timing.watchdog_us < cluster[3].node.campaigns.quiet_until
    return cluster[3]


def test_watchdog_waits_for_another_servers_campaign() -> None:
    cluster = CoreCluster()
    server = after_four_campaigns(cluster)
    quiet_until = server.node.campaigns.quiet_until
    far = Ballot(5 + TERM_JUMP_MAX, B)
    server.turn(events.Received(B, Heartbeat(far, 1, 1, 0)))  # This restarts the watchdog.
    cluster.run((quiet_until - cluster.now) // MS)
    assert cluster.messages(PreVote, 3) == []
    assert cluster.run(4_000, lambda: server.campaigns)


def test_follower_stops_waiting_for_a_campaign_once_it_has_a_leader() -> None:
    """The follower must not wait out the rest of the leader's campaign timeout, which can be 3.2
    s.
    """
    cluster = CoreCluster()
    server = after_four_campaigns(cluster)
    quiet_until = server.node.campaigns.quiet_until
    server.turn(events.Received(A, Heartbeat(Ballot(4, A), 1, 1, 0)))
    assert cluster.run(3_000, lambda: server.campaigns)
    assert cluster.now < quiet_until


def test_candidate_rejected_by_a_majority_gives_up_at_once() -> None:
    cluster = CoreCluster()
    cluster.isolate(1)
    campaign(cluster, 1, Ballot(1, B))
    cluster.run(5)
    ballot = cluster[1].node.promised
    cluster[1].turn(events.Received(B, PrepareRejected(ballot, Ballot(9, C), 0)))
    assert cluster[1].campaigns, "one of three is not enough"
    cluster[1].turn(events.Received(C, PrepareRejected(ballot, Ballot(9, C), 0)))
    assert not cluster[1].campaigns


def test_rejections_of_another_ballot_do_not_end_a_campaign() -> None:
    cluster = CoreCluster()
    cluster.isolate(1)
    campaign(cluster, 1, Ballot(1, B))
    cluster.run(5)
    for source in (B, C):
        cluster[1].turn(events.Received(source, PrepareRejected(Ballot(0, A), Ballot(9, C), 0)))
    assert cluster[1].campaigns


def test_candidate_becomes_leader_only_after_saving_its_own_promise() -> None:
    cluster = CoreCluster()
    cluster.isolate(1)
    cluster[1].stalled = True
    campaign(cluster, 1, Ballot(1, B))
    for source in (B, C):
        cluster[1].turn(events.Received(source, Promise(Ballot(1, A), ORIGIN, 0, 0, ())))
    assert not cluster[1].leads
    cluster[1].stalled = False
    cluster[1].sync()
    assert cluster[1].leads


def test_candidate_records_only_the_clocks_of_voters() -> None:
    """Any holder of the cluster key can send promises, with an unlimited number of ids."""
    cluster = CoreCluster()
    cluster.isolate(1)
    campaign(cluster, 1, Ballot(1, B))
    cluster.run(5)
    for source in (NodeId(77), B):
        promise = Promise(Ballot(1, A), ORIGIN, 0, cluster[1].node.clock_us, ())
        cluster[1].turn(events.Received(source, promise))
    assert list(cluster[1].node.clocks._offsets) == [A, B]


def test_candidate_follows_a_leader_with_a_higher_ballot() -> None:
    cluster = CoreCluster()
    cluster.isolate(1)
    campaign(cluster, 1, Ballot(1, B))
    cluster[1].turn(events.Received(C, Heartbeat(Ballot(1, C), 1, 1, 0)))
    assert not cluster[1].campaigns
    assert cluster[1].node.leader == C


def test_rejection_from_a_candidate_names_no_leader() -> None:
    cluster = CoreCluster()
    cluster.isolate(2)
    campaign(cluster, 2, Ballot(1, B))
    cluster[2].turn(events.Received(A, Heartbeat(Ballot(0, A), 1, 1, 0)))
    assert cluster.messages(BallotRejected, 2) == [BallotRejected(Ballot(0, A), Ballot(1, B), 0)]


# --- synchronize ------------------------------------------------------------------------------


@pytest.mark.parametrize("pull_bytes", [1, 50, 1 << 20])
def test_candidate_pulls_exactly_the_promised_log(pull_bytes: int) -> None:
    logs = {1: BEHIND, 2: AHEAD, 3: BEHIND}
    cluster = CoreCluster(logs=logs, promised=PROMISED, limits=Limits(pull_bytes=pull_bytes))
    cluster.cut((2, 3), (3, 2))
    cluster.lose = lambda source, to, message: isinstance(message, Promise) and source == 3
    cluster.elect(1)
    cluster.heal()
    cluster.settle()
    assert cluster.committed[: len(AHEAD)] == AHEAD
    assert cluster.messages(Pull, 1)


def test_candidate_truncates_its_conflicting_tail() -> None:
    mine = log_of(THREE, (1, 1), *[(1, 1)] * 50)
    cluster = CoreCluster(logs={1: mine, 2: AHEAD, 3: BEHIND}, promised=PROMISED)
    cluster.isolate(3)
    cluster.elect(1)
    assert cluster[1].durable[: len(AHEAD)] == AHEAD


def pulling_from_one_of_two() -> tuple[CoreCluster, int, int, PullReply]:
    """Make server 1 pull a log that two servers hold.

    Return the cluster, the source of the pull, the other holder, and a reply saying that the log is
    no longer held.
    """
    five = (1, 2, 3, 4, 5)
    behind, ahead = log_of(five, (1, 1)), log_of(five, *[(2, 2)] * 30)
    logs = {1: behind, 2: ahead, 3: ahead, 4: behind, 5: behind}
    cluster = CoreCluster(5, logs=logs, promised=dict.fromkeys(five, Ballot(2, B)))
    cluster.isolate(4)
    cluster.isolate(5)
    campaign(cluster, 1)
    assert cluster.run(100, lambda: stage_of(cluster) is Stage.SYNCHRONIZE)
    source = next(to for _, to, m in cluster.sent if isinstance(m, Pull))
    gone = PullReply(cluster[1].node.promised, behind[0].position, (), False, 0, 0)
    return cluster, source, 5 - source, gone


def test_candidate_fetches_entries_from_a_second_server_if_the_first_fails() -> None:
    """Promises report only positions, so entries can be pulled from any server with the same
    position.
    """
    cluster, source, other, gone = pulling_from_one_of_two()
    cluster[1].turn(events.Received(NodeId(source), gone))
    assert [to for _, to, message in cluster.sent if isinstance(message, Pull)][-1] == other
    assert cluster.run(200, lambda: cluster[1].leads)
    assert cluster[1].node.log.ballot_at(31) == Ballot(2, B)


def test_duplicate_pull_failure_drops_only_one_source() -> None:
    cluster, source, _, gone = pulling_from_one_of_two()
    for _ in range(2):
        cluster[1].turn(events.Received(NodeId(source), gone))
        assert stage_of(cluster) is Stage.SYNCHRONIZE
    assert cluster.run(200, lambda: cluster[1].leads)


def stage_of(cluster: CoreCluster) -> Any:
    role = cluster[1].node.role
    return role._stage if isinstance(role, Candidate) else None


def test_campaign_restarts_if_no_server_holds_the_promised_log() -> None:
    cluster = CoreCluster(logs={1: BEHIND, 2: AHEAD, 3: AHEAD}, promised=PROMISED)
    cluster.isolate(3)
    pulls = cluster.hold(lambda message: isinstance(message, Pull))
    campaign(cluster, 1)
    assert cluster.run(100, lambda: bool(pulls))
    ballot = cluster[1].node.promised
    pulls.clear()
    cluster.release(pulls)
    cluster[1].turn(events.Received(B, PullReply(ballot, BEHIND[-1].position, (), False, 0, 0)))
    assert not cluster[1].campaigns
    cluster.heal()
    cluster.settle()
    assert cluster.committed[: len(AHEAD)] == AHEAD


def test_pull_without_progress_times_out() -> None:
    cluster = CoreCluster(logs={1: BEHIND, 2: AHEAD, 3: BEHIND}, promised=PROMISED)
    cluster.isolate(3)
    cluster.lose = lambda source, to, message: isinstance(message, PullReply)
    campaign(cluster, 1)
    cluster.run(350)
    assert stage_of(cluster) is Stage.SYNCHRONIZE
    assert len(cluster.messages(Pull, 1)) == 3, (
        "further replies would only queue up after the first"
    )
    cluster.run(100)
    assert not cluster[1].campaigns


@pytest.mark.slow
def test_no_other_server_campaigns_during_a_pull() -> None:
    """The candidate must send heartbeats while its pull makes progress, not only when the pull
    stalls.
    """
    many = log_of(THREE, (1, 1), *[(2, 2)] * 400)
    cluster = CoreCluster(
        logs={1: BEHIND, 2: many, 3: BEHIND},
        promised=PROMISED,
        limits=Limits(pull_bytes=1),
        latency_us=5 * MS,
    )
    cluster.lose = lambda source, to, message: isinstance(message, Promise) and source == 3
    cluster.elect(1, ms=10_000)
    assert cluster.messages(Prepare, 2) == cluster.messages(Prepare, 3) == []
    assert cluster.committed[: len(many)] == many


def test_pulled_entries_that_break_the_hash_chain_are_dropped() -> None:
    cluster = CoreCluster(logs={1: BEHIND, 2: AHEAD, 3: BEHIND}, promised=PROMISED)
    cluster.isolate(3)
    pulls = cluster.hold(lambda message: isinstance(message, Pull))
    campaign(cluster, 1)
    assert cluster.run(100, lambda: bool(pulls))
    ballot, last = cluster[1].node.promised, cluster[1].node.log.last
    reply = PullReply(ballot, last, tuple(AHEAD[5:9]), True, 0, 0)
    cluster[1].turn(events.Received(B, reply))
    assert cluster[1].node.log.last == last
    cluster.release(pulls)
    assert cluster.run(200, lambda: cluster[1].leads)


def synchronizing() -> tuple[CoreCluster, Ballot, Position]:
    """Make server 1 pull from server 2. Return the cluster, the ballot, and the position at which
    the pull starts.
    """
    cluster = CoreCluster(logs={1: BEHIND, 2: AHEAD, 3: BEHIND}, promised=PROMISED)
    cluster.isolate(3)
    pulls = cluster.hold(lambda message: isinstance(message, Pull))
    campaign(cluster, 1)
    assert cluster.run(100, lambda: bool(pulls))
    return cluster, cluster[1].node.promised, cluster[1].node.log.last


def test_pull_replies_for_an_earlier_campaign_are_ignored() -> None:
    cluster, ballot, last = synchronizing()
    earlier = Ballot(ballot.term - 1, A)
    cluster[1].turn(events.Received(B, PullReply(earlier, last, (), False, 0, 0)))
    assert stage_of(cluster) is Stage.SYNCHRONIZE
    cluster[1].turn(events.Received(B, PullReply(ballot, last, (), False, 0, 0)))
    assert not cluster[1].campaigns


def test_campaign_fails_if_the_pulled_log_differs_from_the_promise() -> None:
    """The source has truncated its promised log in the meantime, and has an older entry at that
    index.
    """
    cluster, ballot, last = synchronizing()
    other = log_of(THREE, (1, 1), *[(1, 3)] * 30)
    cluster[1].turn(events.Received(B, PullReply(ballot, last, tuple(other[2:]), True, 0, 0)))
    assert cluster[1].node.log.last == other[-1].position
    assert not cluster[1].leads
    assert not cluster[1].campaigns


def test_lagging_candidate_yields_to_a_more_up_to_date_server() -> None:
    limits = Limits(catch_up_max_entries=10)
    cluster = CoreCluster(logs={1: BEHIND, 2: AHEAD, 3: BEHIND}, promised=PROMISED, limits=limits)
    cluster.isolate(3)
    campaign(cluster, 1)
    assert cluster.run(200, lambda: cluster[2].serves)
    assert cluster.messages(NominateHint, 1, 2)
    assert cluster.messages(Pull, 1) == []


def test_lagging_candidate_yields_once_and_then_fetches_the_entries() -> None:
    limits = Limits(catch_up_max_entries=10)
    cluster = CoreCluster(logs={1: BEHIND, 2: AHEAD, 3: BEHIND}, promised=PROMISED, limits=limits)
    cluster.isolate(3)
    cluster.lose = lambda source, to, message: isinstance(message, (NominateHint, PreVote))
    campaign(cluster, 1)
    cluster.run(50)
    assert not cluster[1].campaigns
    campaign(cluster, 1)
    assert cluster.run(200, lambda: cluster[1].serves)


def test_denied_pre_vote_is_retried_quickly_after_a_leader_crash() -> None:
    """Followers suspect their leader within milliseconds of each other."""
    cluster = CoreCluster(3)
    cluster.elect(1)
    cluster.run(200)
    cluster[1].crash()
    cluster.run(10)
    cluster[2].node.become_candidate("first to suspect the leader")
    cluster[2].turn()
    cluster.run(2)
    assert [reply.granted for reply in cluster.messages(PreVoteReply, 3, 2)] == [False]
    cluster[3].turn(events.PeerRefused(NodeId(1)))
    assert cluster.run(20, lambda: cluster[2].serves)


def test_repeatedly_denied_pre_vote_backs_off() -> None:
    cluster = CoreCluster(3)
    cluster.elect(1)
    cluster.run(200)
    cluster.cut((1, 2), (2, 1))
    cluster.run(10)
    cluster[2].node.become_candidate("the only server to suspect the leader")
    cluster[2].turn()
    cluster.run(390)
    assert 4 < len(cluster.messages(PreVote, 2, 3)) <= 8


@pytest.mark.parametrize("leader", THREE)
@pytest.mark.parametrize("first", [0, 1])
def test_bully_failover_is_fast_whichever_follower_suspects_first(leader: int, first: int) -> None:
    cluster = CoreCluster(3, election=Bully)
    cluster.settle()
    if not cluster[leader].serves:
        cluster.elect(leader)
    cluster.run(1_000)
    cluster[leader].crash()
    followers = [cluster[each] for each in THREE if each != leader]
    for follower in (followers[first], followers[1 - first]):
        cluster.run(2)
        follower.turn(events.PeerRefused(NodeId(leader)))
    assert cluster.run(20, lambda: any(each.serves for each in followers))


def test_pre_vote_denial_arriving_after_a_grant_is_ignored() -> None:
    cluster = CoreCluster(5)
    cluster.isolate(1)
    server = cluster[1]
    server.node.become_candidate("requested by the test")
    server.turn()
    number = cluster.messages(PreVote, 1)[0].number
    for source, granted in ((2, True), (2, False), (3, False), (4, False)):
        reply = PreVoteReply(number, granted, NO_BALLOT, 0)
        server.turn(events.Received(NodeId(source), reply))
    assert server.campaigns, "the candidate can still win with servers 2 and 5"


def test_leader_ignores_a_late_promise_for_another_ballot() -> None:
    cluster = CoreCluster()
    cluster.isolate(3)
    leader = cluster.elect(1)
    ballot, progress = leader.node.promised, leader.node.role.progress_of(C)
    leader.turn(events.Received(C, Promise(Ballot(ballot.term - 1, A), ORIGIN, 0, 0, ())))
    assert not progress.in_ballot
    leader.turn(events.Received(C, Promise(ballot, ORIGIN, 0, 0, ())))
    assert progress.in_ballot


def test_node_inherits_the_sequencer_defaults() -> None:
    node = CoreCluster().elect(1).node
    assert node.may_change_settings
    assert node.log_status() is None
