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
