"""Clients that use learners as read replicas, and clients whose servers are all replaced."""

import pytest
from support.server.virtual_cluster import VirtualCluster, level_of, shown, status

from distinv.api import calls, query_builders
from distinv.errors import Unavailable


@pytest.mark.slow
def test_replica_serves_linearizable_reads() -> None:
    """The client can reach only the replica, which contacts the leader on its behalf."""
    cluster = VirtualCluster(4)
    leader = cluster.settle()
    cluster.put_mugs()
    cluster.until(lambda: ("learner", False) in shown(leader).values())
    (replica,) = (each for each in cluster.servers if shown(leader)[each.name][0] == "learner")
    cluster.partition([cluster.till], [each for each in cluster.servers if each is not replica])
    read = cluster.ends(cluster.till.ask(query_builders.level("mug"), linearizable=True))
    assert level_of(read) == (5, status(leader).seq)
    assert cluster.till.session.current_server == replica.id
    seen = {each.name: each.role for each in cluster.till.session.servers}
    assert (seen[leader.name], seen[replica.name]) == ("leader", "learner")
    write = cluster.ends(cluster.till.submit(calls.ship({"mug": 1})))
    assert write.error is None, "a replica also forwards commands"
    cluster.blocked.clear()
    for _ in range(2):  # An active client retries the leader once a second.
        cluster.run(1_000_000)
        assert cluster.ends(cluster.till.submit(calls.receive({"mug": 1}))).error is None
    assert cluster.till.session.current_server == leader.id


def test_replica_without_leader_serves_local_reads() -> None:
    cluster = VirtualCluster(4)
    leader = cluster.settle()
    cluster.put_mugs()
    cluster.until(lambda: ("learner", False) in shown(leader).values())
    (replica,) = (each for each in cluster.servers if shown(leader)[each.name][0] == "learner")
    cluster.until(lambda: status(replica).seq == status(leader).seq)
    cluster.partition([cluster.till], [each for each in cluster.servers if each is not replica])
    cluster.isolate(replica)
    cluster.until(lambda: status(replica).no_quorum_us > 0)
    read = cluster.ends(cluster.till.ask(query_builders.level("mug"), linearizable=False))
    assert level_of(read) == (5, status(replica).seq)
    read = cluster.ends(cluster.till.ask(query_builders.level("mug"), linearizable=True, seconds=1))
    assert isinstance(read.error, Unavailable)


@pytest.mark.slow
def test_client_survives_replacement_of_all_servers() -> None:
    """The servers are replaced one by one. Calls keep working and the server list stays current."""
    cluster = VirtualCluster(6, late=3)
    cluster.settle()
    cluster.put_mugs()
    first = cluster.servers[:3]
    for newcomer in cluster.servers[3:]:
        newcomer.start()
        cluster.until(
            lambda: len([s for s in cluster.servers if s.alive]) == len(shown(cluster.settle())),
            # A server that disappears silently stays in the list for this long.
            2 * cluster.timing.link_idle_us,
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
    read = cluster.ends(cluster.till.ask(query_builders.level("mug"), linearizable=True))
    assert level_of(read)[0] == 8
    assert cluster.till.session.current_server in [each.id for each in cluster.servers[3:]]
    cluster.run(2 * cluster.timing.link_idle_us)
    assert cluster.ends(cluster.till.submit(calls.receive({"mug": 1}))).error is None
    cluster.run(100_000)
    names = {each.name for each in cluster.till.session.servers}
    assert names == set(shown(cluster.settle())) == {each.name for each in cluster.servers[3:]}
