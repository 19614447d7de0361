"""If three or more running servers all pass `/readyz`, stopping any one of them is safe."""

import pytest
from attrs import evolve
from support.server.readiness_cluster import ReadinessCluster, votes
from support.server.virtual_cluster import MS, CheckedServer, first_entry, shown

from distinv.api import calls
from distinv.config import SECOND
from distinv.core.reconfiguration import Reconfiguration


@pytest.mark.slow
@pytest.mark.parametrize(("servers", "voters"), [(3, 3), (4, 3), (5, 5)])
def test_all_servers_can_be_replaced_in_turn_by_readiness_alone(servers: int, voters: int) -> None:
    shop = ReadinessCluster(servers)
    shop.open(voters)
    for old in list(shop.servers):
        shop.replace(old)
        shop.wait_all_ready()
    shop.settle().crash()
    shop.sell()


@pytest.mark.slow
def test_voters_stay_ready_while_a_follower_is_replaced() -> None:
    shop = ReadinessCluster(3)
    shop.open(3)
    old, other = shop.followers
    new = shop.replace(old)
    shop.wait_all_ready(ready=[shop.leader, other])
    assert votes(new)


@pytest.mark.slow
def test_replacement_with_another_name_is_ready_once_the_old_voter_is_removed() -> None:
    shop = ReadinessCluster(3)
    shop.open(3)
    old, other = shop.followers
    new = shop.replace(old, number=9)
    shop.watch(8 * SECOND, ready=[shop.leader, other])
    assert "cannot lose a voter" in shop.why_not_ready(new)
    shop.remove(old)
    shop.wait_all_ready(ready=[shop.leader, other])


def test_new_voter_waits_until_the_others_know_that_its_vote_is_committed() -> None:
    shop = ReadinessCluster(3)
    shop.open(3)
    old, other = shop.followers
    shop.slow_down(other)
    new = shop.replace(old)
    shop.wait(lambda: len(new.engine.node.sets) == 1 and votes(new))
    assert "waiting for the other voters" in shop.why_not_ready(new)
    shop.wait_all_ready()


@pytest.mark.slow
def test_new_voter_becomes_ready_under_a_leader_that_does_not_report_progress(monkeypatch) -> None:
    """A leader of release 0.4 sends no new list to an idle cluster after a promotion."""
    monkeypatch.setattr(Reconfiguration, "_report_stored_entries", lambda self: None)
    shop = ReadinessCluster(3)
    shop.open(3)
    old, other = shop.followers
    shop.replace(old)
    shop.wait_all_ready(ready=[shop.leader, other])


@pytest.mark.slow
def test_new_voter_is_ready_within_a_few_heartbeats_of_its_promotion() -> None:
    shop = ReadinessCluster(3)
    shop.open(3)
    new = shop.replace(shop.followers[0])
    shop.wait(lambda: votes(new))
    shop.watch(4 * shop.timing.heartbeat_us)
    assert shop.unready() == []


def test_new_voter_is_ready_soon_if_the_leader_is_the_last_to_store_its_promotion() -> None:
    shop = ReadinessCluster(3)
    shop.open(3)
    leader = shop.leader.engine.node
    new = shop.replace(shop.followers[0])
    shop.leader.sync_us = 200 * MS
    shop.wait(lambda: len(new.engine.node.sets) == 1 and votes(new))
    shop.wait(lambda: leader.durability.durable_index >= new.engine.node.log.last_index)
    shop.watch(shop.leader.sync_us + 4 * shop.timing.heartbeat_us)
    assert shop.unready() == []


@pytest.mark.slow
def test_new_leader_does_not_make_a_learner_count_a_dead_voter() -> None:
    shop = ReadinessCluster(4)
    shop.open(3)
    (learner,) = [server for server in shop.servers if not votes(server)]
    crashed = learner.engine.node.leader
    shop.leader.crash()
    shop.until(lambda: learner.engine.node.leader != crashed)
    shop.watch(5 * SECOND)
    assert shop.unready() == [learner]


@pytest.mark.slow
@pytest.mark.parametrize(("servers", "voters", "is_ready"), [(4, 3, False), (6, 5, True)])
def test_learner_is_ready_while_the_voters_have_a_spare(
    servers: int, voters: int, is_ready: bool
) -> None:
    shop = ReadinessCluster(servers)
    shop.open(voters)
    (learner,) = [server for server in shop.servers if not votes(server)]
    absent, *others = shop.followers
    absent.crash()
    shop.until(lambda: shown(learner)[absent.name][0] == "unreachable")
    shop.watch(2 * SECOND, ready=[shop.leader, *others])
    assert shop.unready() == ([] if is_ready else [learner])
    absent.start()
    shop.wait_all_ready(ready=[shop.leader, *others])


@pytest.mark.slow
def test_removed_server_is_ready_once_a_learner_has_its_vote() -> None:
    shop = ReadinessCluster(4)
    shop.open(3)
    removed = shop.followers[0]
    shop.remove(removed)
    shop.wait(lambda: removed.engine.node.abstains and shop.are_all_ready())
    shop.watch(5 * SECOND, ready=shop.running)
    assert not votes(removed)


@pytest.mark.slow
def test_growing_from_one_voter_to_three() -> None:
    shop = ReadinessCluster(0)
    first, second, third = shop.servers = [CheckedServer(shop, number) for number in (1, 2, 3)]
    first.start()
    shop.open(1)
    second.start()
    shop.wait_all_ready(ready=[first])
    assert not votes(second)
    third.start()
    shop.wait_all_ready(ready=[first])
    first.crash()
    shop.sell()


@pytest.mark.slow
def test_first_server_of_a_restored_cluster_can_be_replaced_under_its_own_name() -> None:
    """`restore` does not know the server's name, so the log has another one at first."""
    shop = ReadinessCluster(0)
    first = CheckedServer(shop, 1, [first_entry(7, {9: 1})], node=1)
    shop.servers = [first, CheckedServer(shop, 2, expect=3), CheckedServer(shop, 3, expect=3)]
    for server in shop.servers:
        server.start()
    shop.open(3)
    new = shop.replace(first)
    shop.wait_all_ready()
    assert votes(new)


@pytest.mark.slow
def test_leader_is_not_ready_while_two_of_five_voters_are_down() -> None:
    shop = ReadinessCluster(5)
    shop.open(5)
    first, second, *others = shop.followers
    first.crash()
    shop.watch(2 * SECOND, ready=shop.running)
    second.crash()
    shop.until(lambda: shown(shop.leader)[second.name][0] == "unreachable")
    shop.watch(2 * SECOND, ready=others)
    assert shop.unready() == [shop.leader]
    # The dead voters are dropped. A follower that has not learned this still needs three of five.
    shop.slow_down(others[0])
    shop.remove(first)
    shop.wait_all_ready(ready=others)
    shop.leader.crash()
    shop.sell()


def test_voter_that_needs_a_snapshot_is_not_ready_although_its_lag_is_small() -> None:
    shop = ReadinessCluster(3, late=3)
    limits = evolve(shop.config.limits, log_keep_entries=2)
    for server in shop.servers:
        server.config = evolve(shop.config, limits=limits)
        server.start()
    shop.open(3)
    away = shop.followers[0]
    away.crash()
    for _ in range(10):
        shop.sell()
    end = away.engine.node.log.last_index
    shop.until(lambda: shop.leader.engine.node.log.base.index > end, 300 * SECOND)
    away.start()
    shop.till.submit(calls.adjust("mug", 1))  # Its entry can arrive before the first heartbeat.
    shop.wait(lambda: not shop.why_not_ready(away))
    assert away.engine.node.log.base.index > end


@pytest.mark.slow
def test_readiness_does_not_flap_under_load() -> None:
    shop = ReadinessCluster(4)
    shop.open(3)
    shop.followers[0].sync_us = 200 * MS
    for _ in range(50):
        shop.till.submit(calls.adjust("mug", 1))
        shop.watch(40 * MS, ready=shop.running)
