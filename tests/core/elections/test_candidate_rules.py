"""The promises that a candidate needs, the entries that it adopts, and the claims that it makes."""

from collections.abc import Sequence

import pytest
from support.core.core_harness import CoreCluster, Server, log_of

from distinv.core.events import Read, ReadFailed, Received, StoreDurable
from distinv.entry import NO_BALLOT, Ballot, Entry, EntryKind, NodeId, make_entry
from distinv.wire.messages import (
    Append,
    Heartbeat,
    Prepare,
    PrepareRejected,
    PreVote,
    PreVoteReply,
    Promise,
    Pull,
    PullReply,
    VotersInPlay,
)

A, B, C, D, E = map(NodeId, range(1, 6))
THREE = (A, B, C)
EARLIER, BALLOT = Ballot(2, B), Ballot(3, A)
OWN = log_of(THREE, (1, 1), (1, 1))
BEST = log_of(THREE, (1, 1), (1, 1), (2, 2), (2, 2))
OLD_VOTERS = VotersInPlay(1, NO_BALLOT, THREE, committed=True)


def lone_voter(commit: int = 0) -> Server:
    """Return server 1 of three. The test supplies the messages of the others."""
    server = CoreCluster(1, logs={A: OWN}, promised={A: EARLIER})[A]
    server.node.advance_commit(commit)
    server.turn()
    return server


def preparing(commit: int = 0) -> Server:
    server = lone_voter(commit)
    server.node.become_candidate("requested by the test", EARLIER)
    server.turn()
    server.cluster.run(1)
    return server


def promise(server: Server, source: NodeId, last: Entry, *voters: VotersInPlay) -> None:
    message = Promise(BALLOT, last.position, 0, server.node.clock_us, voters or (OLD_VOTERS,))
    server.turn(Received(source, message))


def pulling(commit: int = 0) -> Server:
    server = preparing(commit)
    promise(server, B, BEST[-1])
    return server


def answer_pull(
    server: Server, entries: Sequence[Entry] = (), *, matches: int = 0, base: int = 0
) -> None:
    after = server.cluster.messages(Pull)[-1].after
    server.turn(Received(B, PullReply(BALLOT, after, tuple(entries), True, matches, base)))


def pulled_after(server: Server) -> list[int]:
    return [pull.after.index for pull in server.cluster.messages(Pull)]


# --- pre-votes and promises -------------------------------------------------------------------


def test_only_a_grant_of_this_pre_vote_raises_the_ballot() -> None:
    server = lone_voter()
    server.node.become_candidate("requested by the test")
    server.turn()
    number = server.cluster.messages(PreVote)[0].number
    server.turn(Received(B, PreVoteReply(number + 1, True, EARLIER, 0)))
    assert server.node.promised == EARLIER
    server.turn(Received(B, PreVoteReply(number, True, EARLIER, 0)))
    assert server.node.promised == BALLOT


def test_pre_vote_ends_when_a_majority_denies_it() -> None:
    server = lone_voter()
    server.node.become_candidate("requested by the test")
    server.turn()
    denial = PreVoteReply(server.cluster.messages(PreVote)[0].number, False, EARLIER, B)
    server.turn(Received(B, denial))
    assert server.campaigns
    server.turn(Received(C, denial))
    assert not server.campaigns


def test_sole_voter_does_not_mistake_an_earlier_write_for_its_promise() -> None:
    cluster = CoreCluster(1)
    server = cluster.elect(A)
    server.submit(1)
    server.stalled = True  # Only the write that has already begun completes.
    server.node.become_candidate("requested by the test")
    server.turn()
    cluster.run(1)
    assert server.pending_writes == 1
    assert not server.leads
    server.sync()
    assert server.leads


def test_write_that_completes_during_the_pre_vote_is_no_promise() -> None:
    server = lone_voter()
    server.node.append(BEST[3])
    server.node.become_candidate("requested by the test")
    server.turn()
    server.cluster.run(1)
    assert server.pending_writes == 0
    assert server.cluster.messages(Prepare) == []


@pytest.mark.parametrize("old_is_committed", [False, True], ids=["restarted", "running"])
@pytest.mark.parametrize(
    ("promisers", "is_quorum"), [((B, C), False), ((D, E), False), ((B, D, E), True)]
)
def test_candidate_needs_a_majority_of_each_voter_set_in_the_best_log(
    promisers: tuple[NodeId, ...], is_quorum: bool, old_is_committed: bool
) -> None:
    server = preparing()
    old = VotersInPlay(4, EARLIER, THREE, old_is_committed)
    new = VotersInPlay(5, EARLIER, (C, D, E), committed=False)
    for source in promisers:
        promise(server, source, BEST[-1], old, new)
    assert bool(pulled_after(server)) == is_quorum


@pytest.mark.parametrize(
    ("index", "ballot", "is_quorum"),
    [(4, EARLIER, True), (3, EARLIER, False), (4, Ballot(1, A), False)],
)
def test_old_voters_are_needed_unless_a_promise_reports_the_same_change_as_committed(
    index: int, ballot: Ballot, is_quorum: bool
) -> None:
    server = preparing()
    promise(server, D, BEST[-1], OLD_VOTERS, VotersInPlay(4, EARLIER, (C, D, E), committed=False))
    promise(server, E, BEST[-2], VotersInPlay(index, ballot, (C, D, E), committed=True))
    assert bool(pulled_after(server)) == is_quorum


def test_candidate_asks_the_voters_that_only_the_best_log_lists() -> None:
    server = preparing()
    cluster = server.cluster
    cluster.sent.clear()
    promise(server, B, BEST[-1], OLD_VOTERS, VotersInPlay(4, EARLIER, (B, C, D), committed=False))
    request = Prepare(BALLOT, EARLIER, 1)
    assert cluster.sent == [(A, D, request)]
    cluster.run(150)
    assert cluster.messages(Prepare, to=D) == [request, request]


def test_candidate_that_gave_up_may_campaign_again() -> None:
    server = preparing()
    for source in B, C:
        server.turn(Received(source, PrepareRejected(BALLOT, Ballot(9, C), 0)))
    assert not server.campaigns
    assert server.cluster.run(5_000, lambda: server.campaigns)


@pytest.mark.parametrize("pulls", [False, True])
def test_new_leader_remembers_who_promised_so_that_it_can_detect_a_rollback(pulls: bool) -> None:
    server = preparing()
    promise(server, B, BEST[-1] if pulls else OWN[-1])
    if pulls:
        answer_pull(server, BEST[3:])
    assert server.node.role.progress_of(B).in_ballot
    assert not server.node.role.progress_of(C).in_ballot


# --- pulling ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "entry",
    [
        pytest.param(make_entry(OWN[-1].position, BALLOT, 0, EntryKind.NOOP, b""), id="too-new"),
        pytest.param(make_entry(OWN[-1].position, EARLIER, 0, EntryKind.VOTERS, b"?"), id="voters"),
        pytest.param(make_entry(BEST[-1].position, EARLIER, 0, EntryKind.NOOP, b""), id="beyond"),
    ],
)
def test_candidate_ignores_an_entry_that_cannot_be_in_the_promised_log(entry: Entry) -> None:
    server = pulling()
    answer_pull(server, [entry])
    assert server.node.log.last == OWN[-1].position
    assert server.campaigns


@pytest.mark.parametrize("held", [False, True])
def test_candidate_ignores_a_pull_reply_before_it_pulls(held: bool) -> None:
    server = preparing()
    server.turn(Received(B, PullReply(BALLOT, OWN[-1].position, tuple(BEST[3:]), held, 0, 0)))
    assert server.node.log.last == OWN[-1].position
    assert server.campaigns


def test_pull_goes_back_after_a_conflict_even_at_the_sources_first_position() -> None:
    server = pulling()
    answer_pull(server, matches=3, base=3)
    assert pulled_after(server) == [3, 2]
    assert server.fetches == []


def test_candidate_fetches_a_snapshot_of_compacted_entries() -> None:
    server = pulling()
    answer_pull(server, base=4)
    assert server.fetches == [B]
    assert not server.campaigns


def test_candidate_refuses_a_log_that_conflicts_with_its_last_committed_entry() -> None:
    server = pulling(commit=3)
    answer_pull(server, matches=1)
    assert server.node.contradicting == {B}
    assert not server.campaigns
    assert server.node.log.last == OWN[-1].position


@pytest.mark.parametrize("compacts_while_pulling", [False, True])
def test_candidate_refuses_a_log_that_ends_before_its_compacted_entries(
    compacts_while_pulling: bool,
) -> None:
    """Committed entries are never replaced, even if two rolled-back disks have a later ballot."""
    rolled_back = log_of(THREE, (2, B))
    logs = {A: log_of(THREE, *[(1, A)] * 5), B: rolled_back, C: rolled_back}
    cluster = CoreCluster(logs=logs, promised=dict.fromkeys(THREE, EARLIER))
    server = cluster[A]
    server.node.advance_commit(6)
    server.turn()
    server.turn()
    if not compacts_while_pulling:
        server.turn(StoreDurable(6, False))

    replies = cluster.hold(lambda message: isinstance(message, PullReply))
    server.node.become_candidate("test")
    server.turn()
    assert cluster.run(20, lambda: bool(replies))
    if compacts_while_pulling:
        server.turn(StoreDurable(6, False))
    assert server.node.log.base.index > rolled_back[-1].index

    cluster.release(replies)
    assert cluster.run(200, lambda: not server.campaigns)
    assert server.node.contradicting == {B}
    assert server.node.log.last == logs[A][-1].position


def test_pull_does_not_time_out_while_it_makes_progress() -> None:
    server = preparing()
    server.cluster.run(300)
    promise(server, B, BEST[-1])
    for entry in BEST[3:]:
        server.cluster.run(300)
        answer_pull(server, [entry])
    assert server.leads


# --- heartbeats and reads ---------------------------------------------------------------------


def test_heartbeats_during_a_pull_start_no_read_round() -> None:
    """A late answer in round 1 would confirm the first read of the new leader."""
    server = pulling(commit=2)
    server.cluster.run(60)
    for voter in B, C:
        heartbeats = server.cluster.messages(Heartbeat, to=voter)
        assert heartbeats == [Heartbeat(BALLOT, commit=2, last_index=3, round=0)]


@pytest.mark.parametrize("ordered_by", [NO_BALLOT, EARLIER], ids=["pre-vote", "transfer"])
def test_candidate_sends_no_heartbeat_in_the_ballot_of_its_last_leader(ordered_by: Ballot) -> None:
    server = CoreCluster(1, logs={A: OWN}, sync_us=200_000)[A]
    server.turn(Received(B, Heartbeat(EARLIER, 0, 3, 0)))
    server.cluster.run(210)
    server.node.become_candidate("requested by the test", ordered_by)
    server.turn()
    for request in server.cluster.messages(PreVote, to=C):
        server.turn(Received(C, PreVoteReply(request.number, True, EARLIER, 0)))
    server.cluster.run(150)
    assert server.cluster.messages(Heartbeat) == []


def test_candidate_refuses_reads_because_there_is_no_leader() -> None:
    node = preparing().node
    assert node.step(Read(7), node.now) == [ReadFailed((7,), "no_leader")]


# --- the first message of the new leader ------------------------------------------------------


def first_appends(server: Server, to: NodeId) -> list[tuple[int, list[int]]]:
    appends = server.cluster.messages(Append, to=to)
    return [(each.previous.index, [entry.index for entry in each.entries]) for each in appends]


def test_voter_that_lacks_entries_gets_them_together_with_the_noop() -> None:
    server = preparing()
    promise(server, B, OWN[0])
    assert first_appends(server, B) == [(1, [2, 3, 4])]
    assert first_appends(server, C) == [(3, [4])]


def test_voter_whose_log_ends_elsewhere_gets_only_the_noop() -> None:
    server = preparing()
    promise(server, B, make_entry(OWN[0].position, Ballot(1, A), 0, EntryKind.NOOP, b"other"))
    assert first_appends(server, B) == [(3, [4])]
