"""The ring election, hop by hop."""

from functools import partial
from operator import itemgetter
from random import Random

import msgspec
import pytest

from distinv.election.api import ElectionAction, ElectionContext, Nominate, SendElection
from distinv.election.ring import Ack, Elected, Phase, Ring, RingMessage, Token, decode_untrusted
from distinv.entry import Ballot, NodeId
from distinv.errors import BadDatagram
from distinv.testing.conformance.election_harness import ANSWER_US, TIMING, ElectionHarness

MEMBERS = tuple(NodeId(number) for number in (1, 2, 3, 4, 5))


def ring(node: int, leader: int | None = 5) -> Ring:
    election = Ring(ElectionContext(NodeId(node), Random(node), TIMING))
    election.on_members(MEMBERS, 0)
    if leader is not None:
        election.on_leader(NodeId(leader), Ballot(1, leader), 0)
    return election


def sent(actions: list[ElectionAction]) -> list[tuple[int, RingMessage]]:
    return [
        (action.to, decode_untrusted(action.body))
        for action in actions
        if isinstance(action, SendElection)
    ]


def forwarded(actions: list[ElectionAction]) -> list[tuple[int, Token | Elected]]:
    """Return the sent messages, except for acknowledgements."""
    return [(to, message) for to, message in sent(actions) if not isinstance(message, Ack)]


def receive(election: Ring, source: int, message: RingMessage, now: int) -> list[ElectionAction]:
    return list(election.on_message(NodeId(source), msgspec.msgpack.encode(message), now))


def start(election: Ring, now: int = 0) -> Token:
    ((_, token),) = sent(list(election.on_suspect(NodeId(5), now)))
    assert isinstance(token, Token)
    return token


def trace(net: ElectionHarness) -> list[str]:
    """Return a trace of nominations and messages other than acknowledgements. At equal times,
    nominations come first.
    """
    lines = [(each.at, f"{each.by} nominates {each.whom}") for each in net.nominations]
    for when, source, send in net.sends:
        for to, message in forwarded([send]):
            name = type(message).__name__
            lines.append((when, f"{source} > {to} {name} {message.candidate}"))
    return [line for _, line in sorted(lines, key=itemgetter(0))]


def test_ring_message_sequence_matches_the_paper() -> None:
    """The leader has crashed and server 2 notices. Server 4 substitutes its own id, which comes
    back to it.
    """
    net = ElectionHarness(Ring, 5, delays_us=range(1, 2), insistent=False)
    net.lead(5)
    net.kill(5)
    net.suspect([2], 5)
    net.at(50, partial(net.suspect, [4], 5))
    net.run(ANSWER_US)
    assert trace(net) == [
        "2 > 3 Token 2",
        "3 > 4 Token 3",
        "4 > 5 Token 4",
        "4 > 1 Token 4",
        "1 > 2 Token 4",
        "2 > 3 Token 4",
        "3 > 4 Token 4",
        "4 nominates 4",
        "4 > 1 Elected 4",
        "1 > 2 Elected 4",
        "2 > 3 Elected 4",
        "3 > 4 Elected 4",
    ]


def test_silent_successor_is_tried_three_times_and_then_skipped() -> None:
    election = ring(2)
    first = start(election)
    heard: list[tuple[int, list[tuple[int, RingMessage]]]] = []
    while not heard or heard[-1][1][0][0] == 3:
        due = election.deadline()
        assert due is not None
        heard.append((due, sent(list(election.on_deadline(due)))))
    assert [to for _, ((to, _),) in heard] == [3, 3, 4]
    assert heard[0][1][0][1] == first
    assert heard[-1][0] <= ANSWER_US


def test_suspected_leader_is_skipped_immediately() -> None:
    assert sent(list(ring(4).on_suspect(NodeId(5), 0)))[0][0] == 1


def test_ring_nominates_itself_if_no_successor_acknowledges() -> None:
    election = ring(2)
    start(election)
    actions: list[ElectionAction] = []
    while Nominate(NodeId(2)) not in actions:
        due = election.deadline()
        assert due is not None
        assert due <= 4 * ANSWER_US
        actions = list(election.on_deadline(due))


def test_duplicate_token_is_acknowledged_but_not_forwarded() -> None:
    election = ring(3)
    token = Token(1, 2, 0, 77)
    assert sent(receive(election, 2, token, 0))[0] == (2, Ack(77, 1))
    assert sent(receive(election, 2, token, 1)) == [(2, Ack(77, 1))]


def test_ring_forwards_only_tokens_with_a_higher_candidate_id() -> None:
    election = ring(3)
    ((to, token),) = forwarded(receive(election, 2, Token(1, 2, 0, 1), 0))
    assert (to, token.candidate, token.hops) == (4, 3, 0)
    assert forwarded(receive(election, 2, Token(1, 1, 1, 2), 1)) == []
    ((to, token),) = forwarded(receive(election, 2, Token(1, 4, 2, 3), 2))
    assert (to, token.candidate, token.hops) == (4, 4, 3)


def test_token_from_an_old_election_is_acknowledged_but_not_forwarded() -> None:
    election = ring(3)
    receive(election, 2, Token(9, 2, 0, 1), 0)
    assert sent(receive(election, 1, Token(8, 1, 0, 5), 1)) == [(1, Ack(5, 9))]


def test_outdated_election_is_restarted_after_a_random_delay() -> None:
    election = ring(2)
    token = start(election)
    assert receive(election, 3, Ack(token.serial, 40), 10) == []
    due = election.deadline()
    assert due is not None
    assert 10 < due <= 11 + ANSWER_US
    ((_, again),) = sent(list(election.on_deadline(due)))
    assert isinstance(again, Token)
    assert again.number == 41


@pytest.mark.parametrize("number", [2**32 + 2, 2**63 - 1])
def test_implausibly_high_election_number_is_ignored(number: int) -> None:
    election = ring(2)
    token = start(election)
    assert receive(election, 3, Token(number, 3, 0, 1), 1) == []
    receive(election, 3, Ack(token.serial, number), 1)
    assert election._number == token.number


def test_ring_ignores_acks_for_other_messages() -> None:
    election = ring(2)
    token = start(election)
    receive(election, 4, Ack(token.serial, 1), 1)
    receive(election, 3, Ack(token.serial - 1, 1), 1)
    assert election.deadline() == ANSWER_US // 3
    receive(election, 3, Ack(token.serial, 1), 1)
    assert election.deadline() != ANSWER_US // 3


def test_token_stops_circulating_if_its_candidate_has_crashed() -> None:
    """Server 5 crashes while its id is circulating. No server forwards the same id twice."""
    net = ElectionHarness(Ring, 5, delays_us=range(1, 2), insistent=False)
    net.suspect([5], None)
    net.at(1, lambda: net.kill(5))
    net.run(ANSWER_US - 1)
    assert (
        trace(net)
        == ["5 > 1 Token 5", "1 > 2 Token 5", "2 > 3 Token 5", "3 > 4 Token 5"]
        + ["4 > 5 Token 5"] * 3
    )
    assert net.run_until_nominated(20 * ANSWER_US) == 4


def test_message_with_too_many_hops_is_dropped() -> None:
    election = ring(3)
    assert forwarded(receive(election, 2, Token(1, 4, len(MEMBERS), 1), 0)) == []
    assert forwarded(receive(election, 2, Elected(1, 4, len(MEMBERS), 1), 0)) == []


def test_token_for_a_non_member_is_acknowledged_and_dropped() -> None:
    election = ring(3)
    assert sent(receive(election, 2, Token(1, 99, 0, 4), 0)) == [(2, Ack(4, 0))]
    assert election.phase is Phase.IDLE


def test_server_forwards_the_election_result_and_waits_for_the_winner() -> None:
    election = ring(3)
    ((to, elected),) = forwarded(receive(election, 2, Elected(1, 4, 1, 1), 0))
    assert (to, elected.candidate, elected.hops) == (4, 4, 2)
    assert election.phase is Phase.ELECTED


def test_leader_responds_to_a_token_with_an_elected_message() -> None:
    election = ring(5)
    ((to, answer),) = forwarded(receive(election, 4, Token(1, 4, 0, 1), 0))
    assert (to, answer.candidate) == (1, 5)
    assert isinstance(answer, Elected)


def test_delayed_token_does_not_revive_a_finished_election() -> None:
    election = ring(3)
    receive(election, 2, Token(4, 2, 0, 1), 0)
    election.on_leader(NodeId(4), Ballot(2, 4), 1)
    assert sent(receive(election, 2, Token(4, 5, 3, 2), 2)) == [(2, Ack(2, 4))]
    assert election.deadline() is None


@pytest.mark.parametrize("body", [b"", b"\x91\x01", b"\x95\x01\x01\x00\x00\x00", bytes(100)])
def test_malformed_ring_message_raises_bad_datagram(body: bytes) -> None:
    with pytest.raises(BadDatagram):
        decode_untrusted(body)


def test_ring_does_nothing_before_its_deadline() -> None:
    election = ring(2)
    start(election)
    assert list(election.on_deadline(ANSWER_US // 3 - 1)) == []
    assert election.deadline() == ANSWER_US // 3


def test_ring_describes_its_messages_with_the_name_of_the_candidate() -> None:
    messages = Token(1, 4, 0, 1), Elected(1, 4, 0, 1), Ack(1, 1)
    bodies = [msgspec.msgpack.encode(message) for message in messages]
    names = [ring(2).describe_message(body, "server-{}".format) for body in bodies]
    assert names == ["ELECTION(server-4)", "ELECTED(server-4)", "ACK"]


def test_repeated_suspicion_does_not_restart_a_ring_election() -> None:
    election = ring(2)
    token = start(election)
    assert list(election.on_suspect(None, 10)) == []
    assert sent(list(election.on_deadline(ANSWER_US // 3))) == [(3, token)]
