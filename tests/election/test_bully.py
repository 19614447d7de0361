"""The bully election, message by message."""

from operator import itemgetter
from random import Random

import msgspec
import pytest

from distinv.election.api import ElectionAction, ElectionContext, Nominate, SendElection
from distinv.election.bully import (
    Answer,
    Bully,
    BullyMessage,
    Coordinator,
    ElectionCall,
    Phase,
    decode_untrusted,
)
from distinv.entry import Ballot, NodeId
from distinv.errors import BadDatagram
from distinv.testing.conformance.election_harness import ANSWER_US, TIMING, ElectionHarness

MEMBERS = tuple(NodeId(number) for number in (1, 2, 3, 4, 5))


def bully(node: int, leader: int | None = 5) -> Bully:
    election = Bully(ElectionContext(NodeId(node), Random(node), TIMING))
    election.on_members(MEMBERS, 0)
    if leader is not None:
        election.on_leader(NodeId(leader), Ballot(1, leader), 0)
    return election


def sent(actions: list[ElectionAction]) -> list[tuple[int, BullyMessage]]:
    return [
        (action.to, decode_untrusted(action.body))
        for action in actions
        if isinstance(action, SendElection)
    ]


def receive(election: Bully, source: int, message: BullyMessage, now: int) -> list[ElectionAction]:
    return list(election.on_message(NodeId(source), msgspec.msgpack.encode(message), now))


def start_election(election: Bully, now: int = 0) -> int:
    """Make the server suspect the leader, and return the number of the election that it starts."""
    calls = sent(list(election.on_suspect(NodeId(5), now)))
    number = calls[0][1]
    assert isinstance(number, ElectionCall)
    return number.number


def test_bully_election_contacts_all_higher_ids_except_the_failed_leader() -> None:
    calls = sent(list(bully(2).on_suspect(NodeId(5), 0)))
    assert [to for to, _ in calls] == [3, 4]


def test_highest_remaining_id_wins_immediately_and_announces_it() -> None:
    actions = list(bully(4).on_suspect(NodeId(5), 0))
    assert actions[0] == Nominate(NodeId(4))
    assert sent(actions) == [(to, Coordinator()) for to in (1, 2, 3, 5)]


def test_bully_wins_if_no_higher_id_answers() -> None:
    election = bully(2)
    start_election(election)
    assert election.deadline() == ANSWER_US
    assert list(election.on_deadline(ANSWER_US - 1)) == []
    assert Nominate(NodeId(2)) in list(election.on_deadline(ANSWER_US))


def test_bully_wins_once_it_suspects_the_only_server_with_a_higher_id() -> None:
    election = bully(4)
    assert sent(receive(election, 1, ElectionCall(7), 10)) == [
        (1, Answer(7)),
        (5, ElectionCall(election._number)),
    ]
    assert Nominate(NodeId(4)) in list(election.on_suspect(NodeId(5), 20))


def test_bully_restarts_if_the_answering_server_never_leads() -> None:
    election = bully(2)
    number = start_election(election)
    assert receive(election, 4, Answer(number), 10) == []
    assert election.phase is Phase.ANSWERED
    due = election.deadline()
    assert due is not None
    again = sent(list(election.on_deadline(due)))
    assert again == [(3, ElectionCall(number + 1)), (4, ElectionCall(number + 1))]


def test_bully_timeout_doubles_each_round_up_to_a_limit() -> None:
    election = bully(4)
    now, waits = 0, []
    list(election.on_suspect(NodeId(5), now))
    for _ in range(9):
        due = election.deadline()
        assert due is not None
        waits.append(due - now)
        now = due
        assert Nominate(NodeId(4)) in list(election.on_deadline(now))
    assert [wait // ANSWER_US for wait in waits[:4]] == pytest.approx([1, 2, 4, 8], abs=1)
    assert all(16 * ANSWER_US <= wait <= 17 * ANSWER_US for wait in waits[4:])


@pytest.mark.parametrize("source", [1, 2, 9])
def test_answer_is_ignored_unless_it_comes_from_a_member_with_a_higher_id(source: int) -> None:
    election = bully(2)
    receive(election, source, Answer(start_election(election)), 10)
    assert election.phase is Phase.ASKING


def test_answer_to_another_election_is_dropped() -> None:
    election = bully(2)
    number = start_election(election)
    receive(election, 4, Answer(number - 1), 10)
    receive(election, 4, Answer(number + 1), 10)
    assert election.phase is Phase.ASKING


def test_bully_answers_a_lower_id_and_takes_over_the_election() -> None:
    election = bully(3)
    assert sent(receive(election, 1, ElectionCall(7), 10)) == [
        (1, Answer(7)),
        (4, ElectionCall(election._number)),
        (5, ElectionCall(election._number)),
    ]
    # A second call only gets an answer, because a server runs one election at a time.
    assert sent(receive(election, 2, ElectionCall(8), 11)) == [(2, Answer(8))]


def test_call_from_a_higher_id_is_ignored() -> None:
    assert receive(bully(3), 4, ElectionCall(7), 10) == []


def test_leader_replies_to_an_election_message_by_announcing_itself() -> None:
    assert sent(receive(bully(5), 2, ElectionCall(7), 10)) == [(2, Coordinator())]
    assert bully(5).deadline() is None


def test_winner_announces_itself_again_after_an_election_message() -> None:
    election = bully(4)
    list(election.on_suspect(NodeId(5), 0))
    assert sent(receive(election, 2, ElectionCall(7), 10)) == [(2, Answer(7)), (2, Coordinator())]


def test_repeated_announcement_does_not_extend_the_deadline() -> None:
    election = bully(2)
    start_election(election)
    receive(election, 4, Coordinator(), 10)
    assert election.phase is Phase.WAITING
    due = election.deadline()
    receive(election, 4, Coordinator(), 20)
    assert election.deadline() == due


def test_announcement_is_ignored_while_there_is_a_leader() -> None:
    election = bully(2)
    receive(election, 4, Coordinator(), 10)
    assert election.phase is Phase.IDLE


def test_election_started_by_a_peer_ends_if_the_leader_is_healthy() -> None:
    election = bully(4)
    receive(election, 1, ElectionCall(7), 0)
    # The first deadline nominates this server, and the second ends the election.
    for _ in range(2):
        due = election.deadline()
        assert due is not None
        election.on_deadline(due)
    assert election.phase is Phase.IDLE
    assert election.deadline() is None


@pytest.mark.parametrize(
    "body", [b"", b"\x00", b"\x91\x01", b"\x92\x01\xff", b"\x92\x09\x01", bytes(100)]
)
def test_malformed_bully_message_raises_bad_datagram(body: bytes) -> None:
    with pytest.raises(BadDatagram):
        decode_untrusted(body)


def test_bully_message_sequence_matches_the_paper() -> None:
    """The leader of five servers has crashed, and server 2 notices first."""
    net = ElectionHarness(Bully, 5, delays_us=range(1, 2))
    net.lead(5)
    net.kill(5)
    net.suspect([2], 5)
    net.run(ANSWER_US + 1_000)
    trace = [(each.at, f"{each.by} nominates {each.whom}") for each in net.nominations]
    for when, source, send in net.sends:
        name = type(decode_untrusted(send.body)).__name__
        trace.append((when, f"{source} > {send.to} {name}"))
    assert [line for _, line in sorted(trace, key=itemgetter(0))] == [
        "2 > 3 ElectionCall",
        "2 > 4 ElectionCall",
        "3 > 2 Answer",
        "3 > 4 ElectionCall",
        "3 > 5 ElectionCall",
        "4 > 2 Answer",
        "4 > 5 ElectionCall",
        "4 > 3 Answer",
        "4 nominates 4",
        "4 > 1 Coordinator",
        "4 > 2 Coordinator",
        "4 > 3 Coordinator",
        "4 > 5 Coordinator",
    ]


def test_bully_winner_nominates_itself_again_when_the_leader_fails() -> None:
    """A lower id may suspect the leader first, and the core ignores a nomination while it still has
    a leader.
    """
    election = bully(5, leader=2)
    assert Nominate(NodeId(5)) in receive(election, 1, ElectionCall(7), 0)
    assert Nominate(NodeId(5)) in list(election.on_suspect(NodeId(2), 2_000))
    assert list(election.on_suspect(None, 3_000)) == [], "the second nomination was effective"


def test_announcement_from_the_server_itself_is_ignored() -> None:
    election = bully(2, leader=None)
    assert receive(election, 2, Coordinator(), 10) == []
    assert election.phase is Phase.IDLE


def test_bully_describes_its_messages_by_their_names_in_the_paper() -> None:
    bodies = [msgspec.msgpack.encode(each) for each in (ElectionCall(7), Answer(7), Coordinator())]
    names = [bully(2).describe_message(body, str) for body in bodies]
    assert names == ["ELECTION", "ANSWER", "COORDINATOR"]
