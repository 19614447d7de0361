"""Readiness without a spare voter: rules 2 and 3 of `server/peers/stop_safety.py`."""

from support.server.readiness_cluster import ReadinessCluster, votes
from support.server.virtual_cluster import shown


def crash_and_wait_until_missed(shop, absent, observer):
    for server in absent:
        server.crash()
    shop.until(lambda: all(shown(observer)[each.name][0] == "unreachable" for each in absent))


def test_only_the_learner_is_not_ready_while_one_of_three_voters_is_down():
    shop = ReadinessCluster(4)
    shop.open(3)
    (learner,) = [server for server in shop.servers if not votes(server)]

    crash_and_wait_until_missed(shop, shop.followers[:1], learner)

    assert shop.unready() == [learner]


def test_only_the_leader_is_not_ready_while_two_of_five_voters_are_down():
    shop = ReadinessCluster(5)
    shop.open(5)

    crash_and_wait_until_missed(shop, shop.followers[:2], shop.leader)

    assert shop.unready() == [shop.leader]
