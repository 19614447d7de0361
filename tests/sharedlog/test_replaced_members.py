"""Which peers on a shared log count as replaced."""

from types import SimpleNamespace

import pytest

from distinv.config import Limits, Timing
from distinv.sharedlog.members import Members


def members_after(writers):
    """Return the members after one record of each writer. All writers have the same address."""
    members = Members(Timing(), Limits())
    for time_us, node in enumerate(writers):
        sender = SimpleNamespace(node=node, addresses=(("host", 1),))
        envelope = SimpleNamespace(sender=sender, stops=False, read_index=0, latest_us=0)
        members.observe(envelope, time_us, now=0)
    return members


@pytest.mark.parametrize(
    ("writers", "replaced"), [([1], []), ([1, 2], [1]), ([1, 2, 1], []), ([1, 2, 1, 2], [])]
)
def test_peer_is_replaced_until_it_writes_again(writers, replaced):
    members = members_after(writers)
    assert [peer.node for peer in members.replaced(len(writers))] == replaced


def test_stopped_successor_replaces_no_peer():
    members = members_after([1, 2])
    assert members.replaced(2 * members.silence_us) == []


def test_newcomer_replaces_no_peers_that_have_shared_its_addresses():
    """Containers on different hosts can have equal addresses, and all must stay in the majority."""
    members = members_after([1, 2, 1, 2, 3])
    assert members.replaced(5) == []


def test_this_server_replaces_no_peers_that_have_shared_its_addresses():
    members = members_after([1, 2, 1])
    members.own_addresses = (("host", 1),)
    members.first_own_record_us = 3
    assert members.replaced(3) == []


@pytest.mark.parametrize(("started_us", "replaced"), [(-1, []), (2, [1, 2])])
def test_this_server_replaces_peers_only_if_it_started_after_them(started_us, replaced):
    members = members_after([1, 2])
    members.own_addresses = (("host", 1),)
    members.first_own_record_us = started_us
    assert [peer.node for peer in members.replaced(2)] == replaced


def test_each_of_several_successive_peers_is_replaced():
    members = members_after([1, 1, 2, 2, 3])
    assert [peer.node for peer in members.replaced(5)] == [1, 2]
