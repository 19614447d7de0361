"""Two clusters of one name: which one a newcomer uses, and how the servers report the other."""

import pytest
from support.server.namesake_site import NEW, OLD, Site
from support.sweeps import sweep

from distinv.client.status_assembly import cluster_status
from distinv.config import SECOND
from distinv.runtime.instrumentation import tick_of


@pytest.mark.slow
@pytest.mark.parametrize("reads", [False, True])
def test_newcomers_pass_over_a_leftover_server(reads):
    site = Site()
    site.leave_one_server()
    client, server = site.newcomers()
    if reads:
        assert site.read(client, linearizable=True).error is None
    assert site.write(client)
    site.run(3)
    assert client.endpoint.cluster_id == server.engine.cluster_id == NEW
    assert any("no leader" in each.detail for each in client.session.traffic.take_notices())
    assert [line.level for line in server.lines if "instead" in line.text] == ["warning"]
    assert site.old[0].engine.cluster_id == OLD


def test_newcomers_do_not_turn_to_a_namesake_without_data():
    site = Site(new_has_data=False)
    site.leave_one_server()
    client, server = site.newcomers()
    assert not site.write(client)
    assert client.endpoint.cluster_id == server.engine.node.bootstrap.cluster_id == OLD


@pytest.mark.parametrize("has_written", sweep([False, True], default=1))
def test_whoever_has_used_a_cluster_stays_with_it(has_written):
    site = Site()
    if has_written:
        client, _ = site.newcomers()
        assert site.write(client)
        site.leave_one_server()
    else:
        site.leave_one_server()
        client, server = site.newcomers(joins=OLD)
        assert site.read(client, linearizable=False).error is None
        site.run(10)
        assert server.engine.node.bootstrap.cluster_id == OLD
    assert not site.write(client)
    assert client.endpoint.cluster_id == OLD


@pytest.mark.parametrize("idle_s", sweep([0, 5, 70], default=1))
def test_election_sends_no_newcomer_to_a_namesake(idle_s):
    """Not even if an isolated follower has long been reporting that it has no leader."""
    site = Site()
    isolated = next(each for each in reversed(site.old) if not each.serves)
    (leader,) = [each for each in site.old if each.serves]
    addresses = {each.address for each in site.old}
    site.network.intercept = lambda source, target, _: (
        isolated.address not in (source, target) or not {source, target} <= addresses
    )
    site.run(10)
    if idle_s:
        client, server = site.newcomers()
        site.run(idle_s)
        leader.crash()
    else:
        leader.crash()
        client, server = site.newcomers()
    site.network.after(2 * SECOND, leader.start)
    assert site.write(client)
    site.run(6)
    assert client.endpoint.cluster_id == server.engine.cluster_id == OLD


def namesakes(server):
    return [each.name for each in tick_of(server.engine, 0, {}).namesakes]


@pytest.mark.slow
def test_servers_report_a_namesake_while_it_has_a_leader_and_data():
    site = Site()
    site.connect()
    site.run(8)
    for _ in range(20):
        assert [namesakes(server) for server in site.old] == [["s9"]] * 3
        assert len(namesakes(site.new)) == 1
        assert site.write(site.till)
        site.run(2)
    (line,) = cluster_status([each.engine.control.status() for each in site.old], {}).namesakes
    assert "s9 at 10.0.0.9:4747" in line
    assert [each.name for each in site.till.session.router.table.namesakes] == ["s9"]

    site.leave_one_server()
    site.run(10)
    assert (namesakes(site.old[0]), namesakes(site.new)) == (["s9"], [])


@pytest.mark.slow
def test_followers_report_a_namesake_that_only_their_leader_reaches():
    site = Site()
    site.connect()
    site.network.partition([each for each in site.old if not each.serves], [site.new])
    site.run(8)
    assert [namesakes(server) for server in site.old] == [["s9"]] * 3
    site.new.crash()
    site.run(25)
    assert [namesakes(server) for server in site.old] == [[]] * 3


@pytest.mark.slow
def test_leader_learns_of_a_namesake_that_lists_only_a_follower():
    site = Site()
    follower = next(each for each in site.old if not each.serves)
    site.new.crash()
    site.new.hears_broadcasts = False
    site.new.start(targets=lambda: [follower.address])
    site.connect()
    site.run(20)
    assert [namesakes(server) for server in site.old] == [["s9"]] * 3


@pytest.mark.slow
def test_replayed_datagrams_do_not_raise_the_alarm():
    site = Site()
    site.network.recorded = recorded = []
    site.connect()
    site.run(8)
    site.network.recorded = None
    site.new.crash()
    site.run(25)
    for source, _, data in recorded:
        if source == site.new.address:
            site.network.deliver(source, site.old[0].address, data)
    assert namesakes(site.old[0]) == []
