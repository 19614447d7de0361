"""Which peers on a shared log count as replaced."""

from types import SimpleNamespace

import pytest

from distinv.config import SECOND, Limits, Timing
from distinv.sharedlog.members import Members

ADDRESSES = (("host", 1),)
LATER_US = 2 * SECOND


def members_after(writers, *, started_us=-1, own_addresses=()):
    """Return the members after one record of each writer. All writers have the same address."""
    members = Members(Timing(), Limits())
    members.first_own_record_us = started_us
    members.own_addresses = own_addresses
    for time_us, node in enumerate(writers):
        sender = SimpleNamespace(node=node, addresses=ADDRESSES)
        envelope = SimpleNamespace(sender=sender, stops=False, read_index=0, latest_us=0)
        members.observe(envelope, time_us, now=0)
    return members


def replaced(members, time_us=LATER_US):
    return [peer.node for peer in members.replaced(time_us)]


@pytest.mark.parametrize(
    ("writers", "expected"),
    [([1], []), ([1, 2], [1]), ([1, 2, 1], []), ([1, 2, 1, 2], []), ([1, 1, 2, 2, 3], [1, 2])],
)
def test_peer_is_replaced_until_it_writes_again(writers, expected):
    assert replaced(members_after(writers)) == expected


def test_stopped_successor_replaces_no_peer():
    members = members_after([1, 2])
    assert replaced(members, 2 * members.silence_us) == []


def test_peer_gets_time_to_answer_its_successor():
    members = members_after([1, 2])
    assert replaced(members, SECOND) == []
    assert replaced(members, SECOND + 1) == [1]


@pytest.mark.parametrize("started_us", [None, LATER_US])
def test_peers_get_time_to_answer_a_restarted_server(started_us):
    """With one record of each peer, every peer looks like the successor of the one before."""
    assert replaced(members_after([1, 2, 3, 4], started_us=started_us)) == []


def test_peers_that_have_run_side_by_side_are_not_replaced():
    """Containers on different hosts can have equal addresses, and all must stay in the majority."""
    assert replaced(members_after([1, 2, 1, 2, 3])) == []
    assert replaced(members_after([1, 2, 1], started_us=3, own_addresses=ADDRESSES)) == []


@pytest.mark.parametrize(("started_us", "expected"), [(-1, []), (2, [1, 2])])
def test_this_server_replaces_peers_only_if_it_started_after_them(started_us, expected):
    members = members_after([1, 2], started_us=started_us, own_addresses=ADDRESSES)
    assert replaced(members) == expected
