"""A voter that is far behind with applying the log does not keep the leadership."""

from msgspec.structs import replace
from support.core.core_harness import MS, CoreCluster

from distinv.config import Limits
from distinv.core.backlog import Backlog
from distinv.core.events import Received, TransferLeadership
from distinv.wire.messages import HeartbeatAck


def with_backlog(*behind: int, voters: int = 3, **options) -> CoreCluster:
    """Return a cluster led by server 1, in which some servers have stopped applying entries."""
    cluster = CoreCluster(voters, **options)
    leader = cluster.elect(1)
    cluster.settle()
    for number in behind:
        cluster[number].applies = False
    leader.submit(1)
    cluster.run(1_000)
    return cluster


def lead(cluster: CoreCluster, number: int) -> None:
    """Crash the leader, and let a server win the election, as any plugin might."""
    cluster[1].crash()
    cluster.run(350)
    cluster[number].node.become_candidate("a plugin nominates this server")
    cluster[number].turn()
    assert cluster.run(100, lambda: cluster[number].node.leader == number)


def test_leader_with_a_backlog_yields_to_a_current_voter() -> None:
    cluster = with_backlog(3)
    lead(cluster, 3)
    assert cluster.run(300, lambda: cluster[2].node.serving)


def test_leader_with_a_backlog_stays_until_some_voter_has_caught_up() -> None:
    cluster = with_backlog(2, 3)
    lead(cluster, 3)
    ballot = cluster[3].node.leader_ballot
    cluster.run(5_000)
    assert cluster[2].node.leader_ballot == ballot
    cluster[2].applies = True
    assert cluster.run(300, lambda: cluster[2].node.serving)


def test_leader_that_catches_up_first_serves() -> None:
    cluster = with_backlog(2, 3)
    lead(cluster, 3)
    cluster.run(1_000)
    cluster[3].applies = True
    assert cluster.run(100, lambda: cluster[3].node.serving)


def test_stopping_leader_prefers_a_successor_without_a_backlog() -> None:
    cluster = with_backlog(3)
    cluster[1].turn(TransferLeadership(None))
    assert cluster[1].node.role.transfer.target == 2


def test_transfer_to_a_voter_with_a_backlog_waits_until_it_has_caught_up() -> None:
    cluster = with_backlog(3)
    cluster[1].turn(TransferLeadership(3, request_id=7))
    assert cluster[1].responses[7].detail == "not_yet"
    assert not cluster[1].node.role.transferring
    cluster[3].applies = True
    cluster.run(200)
    cluster[1].turn(TransferLeadership(3, request_id=8))
    assert cluster.run(100, lambda: cluster[3].node.serving)


def test_highest_id_preempts_only_once_it_has_caught_up() -> None:
    cluster = with_backlog(2, 3, preempt=True)
    ballot = cluster[1].node.leader_ballot
    cluster.run(5_000)
    assert cluster[1].node.leader_ballot == ballot
    cluster[3].applies = True
    assert cluster.run(300, lambda: cluster[3].node.serving)


def test_voter_of_an_earlier_release_is_presumed_to_have_no_backlog() -> None:
    """The server may have been downgraded under the same leader."""
    cluster = with_backlog(3)
    transfer = cluster[1].node.role.transfer
    assert transfer.is_catching_up(3)
    held = cluster.hold(lambda message: isinstance(message, HeartbeatAck))
    cluster.run(100)
    cluster[1].turn(Received(3, replace(held[-1].message, applied=None)))
    assert not transfer.is_catching_up(3)


def far_behind(voters: int) -> CoreCluster:
    """Return a cluster in which the stopped server 3 lacks many chunks of the log."""
    cluster = CoreCluster(voters, limits=Limits(pull_bytes=1))
    leader = cluster.elect(1)
    cluster.settle()
    cluster[3].crash()
    for number in range(1, 200):
        leader.submit(number)
        cluster.run(1)
    cluster[3].sync_us = 5 * MS
    return cluster


def is_postponing(cluster: CoreCluster) -> bool:
    return cluster[3].node.backlog_waits_until > cluster.now


def test_backlog_waits_only_while_commits_wait_for_this_servers_log() -> None:
    cluster = far_behind(3)
    cluster[3].start()
    cluster.run(150)
    assert not cluster.run(150, lambda: is_postponing(cluster))
    cluster[2].crash()
    cluster[1].submit(200)
    assert cluster.run(150, lambda: is_postponing(cluster))
    assert cluster.run(5_000, lambda: 200 in cluster.numbers())
    assert not is_postponing(cluster)


def test_steady_lag_is_not_overestimated() -> None:
    backlog = Backlog()
    for now in range(100):
        backlog.observe(commit=now, applied=now - 5, now=now)
        assert now < 5 or not backlog.exceeds(5, now)
    assert backlog.exceeds(4, 99)


def test_backlog_is_the_time_since_the_store_was_current() -> None:
    backlog = Backlog()
    backlog.observe(commit=10, applied=3, now=100)
    assert backlog.exceeds(1_000, 100), "a store that has never caught up may be far behind"
    backlog.observe(commit=20, applied=9, now=200)
    assert backlog.exceeds(1_000, 200)
    backlog.observe(commit=30, applied=10, now=300)
    assert (backlog.exceeds(199, 300), backlog.exceeds(200, 300)) == (True, False)
    backlog.observe(commit=30, applied=30, now=400)
    assert not backlog.exceeds(0, 400)
