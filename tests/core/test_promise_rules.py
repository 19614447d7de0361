"""Rules that promises depend on: what they report, when they are sent, and who gets one."""

import pytest
from support.core.core_harness import CoreCluster, log_of

from distinv.core import votes
from distinv.core.durability import Durability
from distinv.core.events import LogMessage, Received
from distinv.core.log import Log
from distinv.core.quorum import Membership, has_readable_voters, sets_in_play
from distinv.entry import NO_BALLOT, Ballot, Entry, EntryKind, NodeId, make_entry
from distinv.storage.api import PromiseRecord
from distinv.wire.messages import Heartbeat, Prepare, Promise, VotersInPlay

A, B, C = NodeId(1), NodeId(2), NodeId(3)
BALLOT = Ballot(1, A)
EFFECT = LogMessage("info", "held")
VOTERS_AT = {1: (1, 2, 3), 2: (2, 3, 4), 3: (3, 4, 5)}


def three_voter_sets() -> list[Entry]:
    entries = log_of(VOTERS_AT[1])
    for index in 2, 3:
        payload = log_of(VOTERS_AT[index])[0].payload
        entries.append(make_entry(entries[-1].position, BALLOT, 0, EntryKind.VOTERS, payload))
    return entries


@pytest.mark.parametrize(("commit", "active"), [(0, [2, 3]), (2, [2, 3]), (3, [3])])
def test_old_voters_stay_active_until_the_new_set_commits(commit: int, active: list[int]) -> None:
    membership = Membership(Log(three_voter_sets(), cache_bytes=4096))
    membership.refresh(commit)
    membership.check(commit)
    sets = [VOTERS_AT[index] for index in active]
    assert list(membership.sets) == sets
    assert set(membership.voters) == set().union(*sets)
    assert membership.current().ids == VOTERS_AT[3]
    assert sets_in_play(membership.describe(commit)) == sets


def test_promise_reports_where_each_voter_set_is_and_whether_it_is_committed() -> None:
    membership = Membership(Log(three_voter_sets(), cache_bytes=4096))
    assert membership.describe(commit=2) == (
        VotersInPlay(2, BALLOT, VOTERS_AT[2], committed=True),
        VotersInPlay(3, BALLOT, VOTERS_AT[3], committed=False),
    )


def test_empty_log_has_no_voters() -> None:
    assert Membership(Log([], cache_bytes=4096)).current() is None


def test_undecodable_voter_set_is_refused() -> None:
    entries = log_of(VOTERS_AT[1], (1, 1))
    damaged = make_entry(entries[-1].position, BALLOT, 0, EntryKind.VOTERS, b"?")
    assert has_readable_voters(entries)
    assert not has_readable_voters([*entries, damaged])


def writing_a_promise() -> Durability:
    durability = Durability(durable_index=1, hung_us=1_000)
    durability.record(PromiseRecord(BALLOT))
    durability.take_write(last_index=1, now=0)
    return durability


def test_effect_waits_for_the_write_of_an_earlier_turn() -> None:
    durability = writing_a_promise()
    assert durability.hold(EFFECT) is None
    assert durability.persisted(1, now=1) == [EFFECT]


def test_dropped_effect_is_never_released() -> None:
    durability = writing_a_promise()
    durability.hold(EFFECT)
    durability.drop_held()
    assert durability.persisted(1, now=1) == []


def test_earlier_write_does_not_take_back_an_installed_snapshot() -> None:
    durability = writing_a_promise()
    durability.installed(9)
    assert durability.durable_index == 9
    durability.persisted(1, now=1)
    assert durability.durable_index == 9


@pytest.mark.parametrize(
    ("source", "owner", "voters_index", "is_promised"),
    [
        pytest.param(1, 1, 1, True, id="voter"),
        pytest.param(1, 3, 1, False, id="ballot-of-another-server"),
        pytest.param(4, 4, 1, False, id="removed"),
        pytest.param(4, 4, 2, True, id="newer-voter-set"),
    ],
)
def test_only_a_possible_voters_own_ballot_is_promised(
    source: NodeId, owner: NodeId, voters_index: int, is_promised: bool
) -> None:
    server = CoreCluster(learners=1)[B]
    ballot = Ballot(5, owner)
    server.turn(Received(source, Prepare(ballot, NO_BALLOT, voters_index)))
    assert (server.node.promised == ballot) == is_promised


def test_repeated_prepare_gets_the_same_promise_once_it_is_durable() -> None:
    cluster = CoreCluster()
    for _ in range(2):
        cluster[B].turn(Received(A, Prepare(Ballot(5, A), NO_BALLOT, 1)))
    assert cluster.messages(Promise) == []
    cluster.run(5)
    first, second = cluster.messages(Promise, B, to=A)
    assert first == second
    assert first.commit == cluster[B].node.commit


@pytest.mark.parametrize("ordered_by", [NO_BALLOT, Ballot(4, A), Ballot(5, A)])
def test_only_its_own_transfer_replaces_a_working_leader(ordered_by: Ballot) -> None:
    server = CoreCluster()[B]
    leading, rival = Ballot(5, A), Ballot(6, C)
    server.turn(Received(A, Heartbeat(leading, 1, 1, 0)))
    server.turn(Received(C, Prepare(rival, ordered_by, 1)))
    assert server.node.promised == (rival if ordered_by == leading else leading)


def test_only_the_owner_of_a_ballot_can_prove_a_rollback() -> None:
    node = CoreCluster()[B].node
    heartbeat = Heartbeat(Ballot(5, A), 1, 9, 0, acknowledged=9)
    assert votes.proves_rollback(node, A, heartbeat)
    assert not votes.proves_rollback(node, C, heartbeat)


def test_rolled_back_leader_steps_down() -> None:
    leader = CoreCluster().elect(A)
    votes.retire(leader.node)
    assert not leader.leads
