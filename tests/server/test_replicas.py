"""A till beside servers without a vote, and one whose servers are all replaced under it."""

from __future__ import annotations

from virtual_cluster import VirtualCluster, level_of, shown, status

from distinv.api import asks, calls
from distinv.errors import Unavailable


def test_a_replica_serves_linearizable_reads() -> None:
    """It is the only server in the till's reach: it asks the leader, which the till cannot."""
    cluster = VirtualCluster(4)
    leader = cluster.settle()
    cluster.put_mugs()
    cluster.until(lambda: ("learner", False) in shown(leader).values())
    (replica,) = (each for each in cluster.servers if shown(leader)[each.name][0] == "learner")
    cluster.partition([cluster.till], [each for each in cluster.servers if each is not replica])
    read = cluster.ends(cluster.till.ask(asks.level("mug"), linearizable=True))
    assert level_of(read) == (5, status(leader).seq)
    assert cluster.till.session.home == replica.id
    seen = {each.name: each.role for each in cluster.till.session.servers}
    assert (seen[leader.name], seen[replica.name]) == ("leader", "learner")
    write = cluster.ends(cluster.till.submit(calls.ship({"mug": 1})))
    assert write.error is None, "it passes commands on, too"
    cluster.blocked.clear()
    for _ in range(2):  # the leader is asked again once a second, while somebody wants something
        cluster.run(1_000_000)
        assert cluster.ends(cluster.till.submit(calls.receive({"mug": 1}))).error is None
    assert cluster.till.session.home == leader.id


def test_a_replica_that_hears_no_leader_reads_what_it_has() -> None:
    cluster = VirtualCluster(4)
    leader = cluster.settle()
    cluster.put_mugs()
    cluster.until(lambda: ("learner", False) in shown(leader).values())
    (replica,) = (each for each in cluster.servers if shown(leader)[each.name][0] == "learner")
    cluster.until(lambda: status(replica).seq == status(leader).seq)
    cluster.partition([cluster.till], [each for each in cluster.servers if each is not replica])
    cluster.isolate(replica)
    cluster.until(lambda: status(replica).no_quorum_us > 0)
    read = cluster.ends(cluster.till.ask(asks.level("mug"), linearizable=False))
    assert level_of(read) == (5, status(replica).seq)
    read = cluster.ends(cluster.till.ask(asks.level("mug"), linearizable=True, seconds=1))
    assert isinstance(read.error, Unavailable)


def test_a_till_outlives_all_the_servers_it_knew() -> None:
    """One after the other is replaced; what the till was told of the first ones is worth nothing
    by then. Its calls go on, and its list is that of the cluster."""
    cluster = VirtualCluster(6, late=3)
    cluster.settle()
    cluster.put_mugs()
    first = cluster.servers[:3]
    for newcomer in cluster.servers[3:]:
        newcomer.start()
        cluster.until(
            lambda: len([s for s in cluster.servers if s.alive]) == len(shown(cluster.settle())),
            2 * cluster.timing.link_idle_us,  # so long one that went without a word is shown
        )
        leaver = next(each for each in first if each.alive)
        leaver.engine.leaving.begin(cluster.now)
        leaver.wake()
        cluster.until(lambda: leaver.engine.leaving.done)  # noqa: B023
        leaver.crash()
        call = cluster.till.submit(calls.receive({"mug": 1}))
        assert cluster.ends(call).error is None
    cluster.until(
        lambda: sum(votes for _, votes in shown(cluster.settle()).values()) == 3, 120_000_000
    )
    read = cluster.ends(cluster.till.ask(asks.level("mug"), linearizable=True))
    assert level_of(read)[0] == 8
    assert cluster.till.session.home in [each.id for each in cluster.servers[3:]]
    cluster.run(2 * cluster.timing.link_idle_us)
    assert cluster.ends(cluster.till.submit(calls.receive({"mug": 1}))).error is None
    cluster.run(100_000)
    names = {each.name for each in cluster.till.session.servers}
    assert names == set(shown(cluster.settle())) == {each.name for each in cluster.servers[3:]}
