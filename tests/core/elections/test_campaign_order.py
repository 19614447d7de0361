"""Servers take turns to campaign when campaigns fail.

Without turns, the only server that can win might wait arbitrarily long (90 seconds was observed).
"""

import pytest
from support.core.core_harness import CoreCluster, log_of
from support.sweeps import sweep

from distinv.entry import Ballot, NodeId
from distinv.wire.messages import Prepare, Promise, PullReply

FIVE = (1, 2, 3, 4, 5)


def campaigners(cluster: CoreCluster) -> list[int]:
    """Run until there is a leader, and return the candidates in the order of their campaigns."""
    assert cluster.run(120_000, lambda: cluster.leader is not None)
    prepared = dict.fromkeys(
        message.ballot for _, _, message in cluster.sent if isinstance(message, Prepare)
    )
    return [ballot.node for ballot in prepared]


@pytest.mark.parametrize("seed", sweep(range(40), default=8))
def test_servers_whose_promises_are_lost_campaign_at_most_once(seed: int) -> None:
    cluster = CoreCluster(5, seed=seed)
    cluster.lose = lambda source, to, message: isinstance(message, Promise) and to != 5
    before = campaigners(cluster)
    assert before[-1] == 5
    assert len(set(before)) == len(before)


@pytest.mark.parametrize("seed", sweep(range(40), default=8))
def test_servers_whose_pulls_fail_campaign_at_most_once(seed: int) -> None:
    """A pulling candidate sends heartbeats like a leader, but this must not reset the other
    servers' turns.
    """
    logs = dict.fromkeys(FIVE, log_of(FIVE, (1, 5)))
    logs[5] = log_of(FIVE, (1, 5), (1, 5))
    cluster = CoreCluster(
        5, seed=seed, logs=logs, promised=dict.fromkeys(FIVE, Ballot(1, NodeId(5)))
    )
    cluster[1].crash()
    cluster[2].crash()
    cluster.lose = lambda source, to, message: isinstance(message, PullReply)
    before = campaigners(cluster)
    assert before[-1] == 5
    assert len(set(before)) == len(before)


def test_scheduled_campaigns_are_canceled_once_there_is_a_leader() -> None:
    cluster = CoreCluster(3)
    leader = cluster.settle()
    assert all(server.node.campaigns.campaign_at is None for server in cluster.servers.values())
    leader.crash()
    assert cluster.run(5_000, lambda: cluster.leader is not None)
    followers = [s for s in cluster.servers.values() if s.alive and not s.leads]
    assert [server.node.campaigns.campaign_at for server in followers] == [None]
