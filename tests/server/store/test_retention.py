"""Servers hold their logs for a server that is catching up, within a bound."""

import pytest
from attrs import evolve
from support.server.repair_kit import RepairCluster, damage_history, repairs, scrub_now

from distinv.api import calls
from distinv.config import SECOND
from distinv.wire.messages import DiskSpace


def slow_down_checks(server, duration_us):
    """Make each check of a received snapshot last this long."""
    install, network, ends = server._install, server.network, {}

    def install_later(head):
        if network.now >= ends.setdefault(head, network.now + duration_us):
            install(head)

    server._install = install_later
    finish_turn = server.finish_turn
    # A waiting snapshot would otherwise ask for another turn at once.
    server.finish_turn = lambda datagrams, due: finish_turn(
        datagrams, max(due, network.now + 5_000)
    )


def sell_for(shop, seconds):
    for _ in range(seconds):
        shop.do(calls.receive({"mug": 1}))
        shop.run(SECOND)


def base_of(server):
    return server.engine.node.log.base.index


def shop_with_a_slow_joiner(check_s):
    shop = RepairCluster(4, late=1, keep=2)
    new = shop.servers[3]
    slow_down_checks(new, check_s * SECOND)
    new.start()
    return shop, new


@pytest.mark.slow
@pytest.mark.parametrize("leader_crashes", [False, True])
def test_joiner_needs_one_snapshot_however_long_its_check_takes(leader_crashes):
    shop, new = shop_with_a_slow_joiner(check_s=50)
    sell_for(shop, 5)
    if leader_crashes:
        shop.leader.crash()
    sell_for(shop, 50)
    assert len(new.logged("requesting a snapshot")) == 1
    assert new.machine.seq == shop.leader.machine.seq
    sell_for(shop, 12)
    assert base_of(shop.leader) > 55, "the log is released once the joiner has caught up"


@pytest.mark.slow
def test_log_is_released_when_the_joiner_stops():
    shop, new = shop_with_a_slow_joiner(check_s=1_000)
    base = base_of(shop.leader)
    sell_for(shop, 12)
    assert base_of(shop.leader) == base
    new.crash()
    sell_for(shop, 42)
    assert base_of(shop.leader) > base + 30


@pytest.mark.slow
@pytest.mark.parametrize("bound", ["limit", "disk"])
def test_held_log_is_bounded(bound):
    shop, _ = shop_with_a_slow_joiner(check_s=1_000)
    context = shop.leader.engine.context
    if bound == "limit":
        context.limits = evolve(context.limits, log_hold_bytes=5_000)
    else:
        context.disk = DiskSpace(free_bytes=5_000, total_bytes=10**9)
    base = base_of(shop.leader)
    sell_for(shop, 22)
    assert base_of(shop.leader) > base
    assert shop.leader.logged("that a lagging server still needs")


@pytest.mark.slow
def test_damaged_server_holds_its_own_log_until_a_slow_snapshot_is_ready():
    """Compacting would outdate the request, and the server would start over with another peer."""
    shop = RepairCluster(keep=2)
    damaged = shop.followers[0]
    for server in shop.servers:
        server.engine.maintenance.sender._next_snapshot_at = shop.now + 25 * SECOND
    damage_history(damaged)
    scrub_now(damaged)
    sell_for(shop, 30)
    assert len(damaged.logged("requesting a snapshot")) == 1
    assert repairs(damaged) == 1
