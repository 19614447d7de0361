"""The core's part of a switch: a new election, and the end of a multicast."""

from unittest.mock import Mock

import pytest
from support.core.core_harness import CoreCluster

from distinv.core import events
from distinv.entry import NodeId
from distinv.wire.messages import Append


@pytest.mark.parametrize("has_leader", [True, False])
def test_new_election_is_told_the_voters_and_the_leader(has_leader: bool) -> None:
    cluster = CoreCluster(3)
    if has_leader:
        cluster.elect(1)
        cluster.settle()
    election = Mock(**{f"on_{each}.return_value": () for each in ("members", "leader")})
    node = cluster[2].node
    node.step(events.ElectionReplaced("new", election), cluster.now)
    told = [call.args[:-1] for call in election.method_calls]
    assert told == [((1, 2, 3),), *[(1, node.leader_ballot)] * has_leader]
    assert node.election_adapter.label == "new"


def test_leader_probes_only_a_streaming_follower_when_a_multicast_ends() -> None:
    cluster = CoreCluster(3)
    leader = cluster.elect(1).node
    cluster.settle()
    leader.step(events.LinkLost(NodeId(3)), cluster.now)
    probe = Append(leader.leader_ballot, leader.log.last, (), leader.commit, 0)
    for server, peer, sent in (1, 2, True), (1, 3, False), (1, 9, False), (2, 3, False):
        effects = cluster[server].node.step(events.MulticastEnded(NodeId(peer)), cluster.now)
        assert effects == [events.Send(NodeId(peer), probe)] * sent
