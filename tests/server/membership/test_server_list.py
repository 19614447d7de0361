"""The server list is the same on every server, and changes propagate immediately."""

import pytest
from support.server.virtual_cluster import VirtualCluster, info_of, shown, status

from distinv.entry import Ballot, NodeId
from distinv.server.peers.server_list import LeaderlessTimer
from distinv.wire.messages import Servers

SOON_US = 10_000
"""Long enough for several round trips, but much shorter than any periodic refresh."""


def same_everywhere(cluster: VirtualCluster) -> bool:
    lists = [shown(server) for server in cluster.servers if server.alive]
    return all(each == lists[0] for each in lists)


@pytest.mark.slow
def test_every_server_lists_the_learner() -> None:
    """Followers must list learners too, not only the voters and themselves."""
    cluster = VirtualCluster(4)
    leader = cluster.settle()
    cluster.until(lambda: len(shown(leader)) == 4)
    cluster.run(SOON_US)
    assert sorted(shown(leader).values()) == [
        ("follower", True),
        ("follower", True),
        ("leader", True),
        ("learner", False),
    ]
    assert same_everywhere(cluster)


@pytest.mark.slow
def test_server_list_changes_reach_every_server_immediately() -> None:
    """Covers joins, promotions, a crash, a restart and a demotion."""
    cluster = VirtualCluster(5, late=2)
    leader = cluster.settle()
    cluster.run(1_000_000)
    before = shown(leader)

    def changed(what: str, within_us: int) -> None:
        nonlocal before
        cluster.until(lambda: shown(leader) != before, within_us)
        cluster.run(SOON_US)
        assert same_everywhere(cluster), what
        before = shown(leader)

    newcomer = cluster.servers[3]
    newcomer.start()
    changed("a join", 5_000_000)
    assert before["s4"] == ("learner", False)
    cluster.servers[4].start()
    changed("another join", 5_000_000)
    changed("two promotions", 5_000_000)
    assert before["s4"] == before["s5"] == ("follower", True)
    cluster.run(1_000_000)
    assert shown(leader) == before
    newcomer.crash()
    changed("a crash", 2 * cluster.timing.quorum_us)
    assert before["s4"] == ("unreachable", True)
    newcomer.start()
    changed("a restart", 2 * cluster.timing.quorum_us)
    assert before["s4"] == ("follower", True)
    leader.engine.change_vote(newcomer.id, cluster.now, votes=False)
    leader.wake()
    changed("a demotion", 2_000_000)
    assert before["s4"] == ("learner", False)


@pytest.mark.slow
def test_client_has_the_same_server_list_as_the_servers() -> None:
    cluster = VirtualCluster(4, late=1)
    leader = cluster.settle()
    cluster.put_mugs()
    cluster.servers[3].start()
    cluster.until(lambda: len(shown(leader)) == 4)
    cluster.run(SOON_US)
    seen = {each.name: (each.role, each.votes) for each in cluster.till.session.servers}
    assert seen == shown(leader)
    cluster.servers[3].crash()
    cluster.until(lambda: leader.engine.node.role._missing)
    assert shown(leader)["s4"] == ("unreachable", False)
    cluster.run(SOON_US)
    assert {each.name: each.role for each in cluster.till.session.servers}["s4"] == "unreachable"


@pytest.mark.slow
def test_server_list_is_resent_after_link_loss() -> None:
    """The leader's list was in flight when the follower's process ended."""
    cluster = VirtualCluster(4)
    leader = cluster.settle()
    cluster.until(lambda: len(shown(leader)) == 4)
    cluster.run(1_000_000)
    follower = next(each for each in cluster.servers if not each.serves)
    follower.crash()
    follower.start()  # Restart before any peer notices the crash.
    cluster.run(1_000_000)
    assert shown(follower) == shown(leader)


@pytest.mark.slow
def test_server_list_is_accepted_only_from_the_leader() -> None:
    cluster = VirtualCluster(3)
    leader = cluster.settle()
    cluster.run(1_000_000)
    one, other = (each for each in cluster.servers if not each.serves)
    server_list = one.engine._announcer.server_list
    before = shown(one)
    lied = status(other)
    infos = lied.servers[:1]
    for source, message in (
        (other.id, Servers(leader.id, lied.ballot, infos)),
        (other.id, Servers(other.id, lied.ballot, infos)),
        (leader.id, Servers(leader.id, Ballot(0, leader.id), infos)),
    ):
        server_list.on_servers(source, message)
        assert shown(one) == before


# --- time without a leader --------------------------------------------------------------------


@pytest.mark.slow
def test_status_shows_time_without_quorum() -> None:
    cluster = VirtualCluster(3)
    leader = cluster.settle()
    cluster.run(1_000_000)
    assert [status(server).no_quorum_us for server in cluster.servers] == [0, 0, 0]
    others = [each for each in cluster.servers if each is not leader]
    for server in others:
        server.crash()
    cluster.until(lambda: not leader.serves)
    stepped_down = cluster.now
    cluster.run(3_000_000)
    said = status(leader).no_quorum_us
    passed = cluster.now - stepped_down
    # The server runs a turn at least with every beacon.
    turns_us = 2 * cluster.timing.beacon_unjoined_us
    assert passed - turns_us <= said <= passed + 1_000
    assert status(leader).leader == 0
    assert {shown(leader)[each.name][0] for each in others} == {"unreachable"}
    for server in others:
        server.start()
    cluster.until(lambda: any(server.serves for server in cluster.servers))
    cluster.run(SOON_US)
    assert [status(server).no_quorum_us for server in cluster.servers] == [0, 0, 0]


@pytest.mark.slow
def test_server_list_shows_how_long_a_peer_has_had_no_quorum() -> None:
    """The deaf server's beacons reach the others, but it sends no acknowledgements."""
    cluster = VirtualCluster(3)
    leader = cluster.settle()
    cluster.run(1_000_000)
    deaf, hears = (each for each in cluster.servers if not each.serves)
    for other in cluster.servers:
        if other is not deaf:
            cluster.blocked.add((other.address, deaf.address))
    cluster.until(lambda: status(deaf).no_quorum_us > 2_000_000)
    said = info_of(leader, deaf).no_quorum_us
    assert said is not None
    assert abs(said - status(deaf).no_quorum_us) <= 2 * cluster.timing.beacon_unjoined_us
    assert info_of(leader, hears).no_quorum_us == 0
    assert info_of(leader, deaf).role == "unreachable"


@pytest.mark.slow
def test_server_list_shows_lag_of_stopped_server() -> None:
    cluster = VirtualCluster(3)
    leader = cluster.settle()
    cluster.put_mugs()
    away, stays = (each for each in cluster.servers if each is not leader)
    cluster.run(SOON_US)
    before = status(leader).commit
    away.crash()
    cluster.put_mugs()
    missed = status(leader).commit - before
    assert info_of(leader, away).lag == missed > 0
    cluster.run(2 * cluster.timing.beacon_us)
    assert info_of(stays, away).lag == missed
    assert info_of(stays, away).role == "unreachable"
    away.start()
    cluster.until(lambda: info_of(leader, away).lag == 0)


@pytest.mark.parametrize("serving", [False, True])
def test_leaderless_timer_keeps_running_if_the_new_leader_never_serves(serving: bool) -> None:
    me, other = NodeId(1), NodeId(2)
    leaderless = LeaderlessTimer(me, 100)
    assert leaderless.lasts_us(100) == 1
    leaderless.on_leader(other, serving=False, now=200)
    assert leaderless.lasts_us(300) == 0
    leaderless.on_leader(None, serving=False, now=400)
    leaderless.on_leader(me, serving=serving, now=500)
    leaderless.on_leader(None, serving=False, now=600)
    assert leaderless.lasts_us(1_000) == (400 if serving else 600)
