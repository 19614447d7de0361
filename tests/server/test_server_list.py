"""The server list: one and the same on every server, at every change at once."""

from __future__ import annotations

import pytest
from virtual_cluster import VirtualCluster, info_of, shown, status

from distinv.entry import Ballot, NodeId
from distinv.server.server_list import LeaderlessTimer
from distinv.wire.messages import Servers

SOON_US = 10_000
"""Several exchanges on this network, and much less than any time after which one looks again."""


def same_everywhere(cluster: VirtualCluster) -> bool:
    lists = [shown(server) for server in cluster.servers if server.alive]
    return all(each == lists[0] for each in lists)


def test_every_server_shows_the_learner() -> None:
    """A follower knew the voters and itself."""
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


def test_every_change_reaches_every_server_at_once() -> None:
    """Joins, promotions, a death that is noticed, a return, and a vote taken away."""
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
    changed("a death", 2 * cluster.timing.quorum_us)
    assert before["s4"] == ("unreachable", True)
    newcomer.start()
    changed("a return", 2 * cluster.timing.quorum_us)
    assert before["s4"] == ("follower", True)
    leader.engine.change_vote(newcomer.id, cluster.now, votes=False)
    leader.wake()
    changed("a vote taken away", 2_000_000)
    assert before["s4"] == ("learner", False)


def test_the_till_sees_what_the_servers_see() -> None:
    cluster = VirtualCluster(4, late=1)
    leader = cluster.settle()
    cluster.put_mugs()
    cluster.servers[3].start()
    cluster.until(lambda: len(shown(leader)) == 4)
    cluster.run(SOON_US)
    seen = {each.name: (each.role, each.votes) for each in cluster.till.session.servers}
    assert seen == shown(leader)
    cluster.servers[3].crash()
    cluster.until(lambda: shown(leader)["s4"] == ("unreachable", False))
    cluster.run(SOON_US)
    assert {each.name: each.role for each in cluster.till.session.servers}["s4"] == "unreachable"


def test_what_a_link_lost_is_given_again() -> None:
    """The list of the leader was under way when the follower's process ended."""
    cluster = VirtualCluster(4)
    leader = cluster.settle()
    cluster.until(lambda: len(shown(leader)) == 4)
    cluster.run(1_000_000)
    follower = next(each for each in cluster.servers if not each.serves)
    follower.crash()
    follower.start()  # before anybody has missed it
    cluster.run(1_000_000)
    assert shown(follower) == shown(leader)


def test_a_list_is_taken_from_leaders_only() -> None:
    cluster = VirtualCluster(3)
    leader = cluster.settle()
    cluster.run(1_000_000)
    one, other = (each for each in cluster.servers if not each.serves)
    server_list = one.engine._presence.server_list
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


# --- who has no leader ------------------------------------------------------------------------


def test_without_a_quorum_servers_say_since_when() -> None:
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
    turns_us = 2 * cluster.timing.beacon_unjoined_us  # it announces itself, so it takes turns
    assert passed - turns_us <= said <= passed + 1_000
    assert status(leader).leader == 0
    assert {shown(leader)[each.name][0] for each in others} == {"unreachable"}
    for server in others:
        server.start()
    cluster.until(lambda: any(server.serves for server in cluster.servers))
    cluster.run(SOON_US)
    assert [status(server).no_quorum_us for server in cluster.servers] == [0, 0, 0]


def test_others_tell_who_has_no_leader() -> None:
    """Its announcements reach them, its acknowledgements do not."""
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


def test_the_lag_of_who_was_away_is_told() -> None:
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
def test_being_elected_alone_ends_no_vacancy(serving: bool) -> None:
    me, other = NodeId(1), NodeId(2)
    leaderless = LeaderlessTimer(me, 100)
    assert leaderless.lasts_us(100) == 1
    leaderless.on_leader(other, serving=False, now=200)
    assert leaderless.lasts_us(300) == 0
    leaderless.on_leader(None, serving=False, now=400)
    leaderless.on_leader(me, serving=serving, now=500)
    leaderless.on_leader(None, serving=False, now=600)
    assert leaderless.lasts_us(1_000) == (400 if serving else 600)
