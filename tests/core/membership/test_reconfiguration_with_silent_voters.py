"""Changes of the voter set while some voters do not respond."""

from support.core.core_harness import CoreCluster, Server

from distinv.wire.messages import Append


def last_voters(server: Server) -> tuple[int, ...]:
    return server.node.membership.current().ids


def test_leader_does_not_remove_a_voter_based_on_stale_responses() -> None:
    """All followers responded a moment ago. Acting on that could append a change that can never be
    undone.
    """
    cluster = CoreCluster(5)
    leader = cluster.elect(1)
    cluster.settle()
    cluster.run(3_000)
    cluster.cut((2, 1), (3, 1), (4, 1), (5, 1))
    leader.change_vote(7, 5, votes=False)
    cluster.run(500)
    assert last_voters(leader) == (1, 2, 3, 4, 5)


def test_silent_voter_loses_its_vote_before_a_slow_one() -> None:
    cluster = CoreCluster(5)
    leader = cluster.elect(1)
    cluster.settle()
    cluster[2].crash()
    cluster.hold_between(lambda source, to, message: to == 4 and isinstance(message, Append))
    leader.submit(1)
    cluster.run(3_000)
    leader.change_vote(7, 5, votes=False)
    assert cluster.run(20_000, lambda: len(last_voters(leader)) == 3)
    assert last_voters(leader) == (1, 3, 4)
