"""Disks that take seconds for every sync (an SD card, a network drive, a RAID that rebuilds).

Slow, and not closed: what is sold is sold a little later. And a disk that ends no write at all ends
its server's leadership all the same.
"""

from __future__ import annotations

from functools import partial

import pytest
from scene import MS, Scene, Server
from scene_server import EPOCH_US
from sweeps import sweep

from distinv.config import Timing
from distinv.core import events
from distinv.core.durability import Durability
from distinv.entry import NO_BALLOT, Ballot, NodeId
from distinv.storage.api import PromiseRecord
from distinv.wire.messages import NominateHint, Prepare, Promise

TIMING = Timing()
SLOW = pytest.mark.parametrize("sync_ms", [1_200, 3_000])


def slow_down(scene: Scene, sync_ms: int, *ids: int) -> None:
    for server in scene.servers.values():
        if server.id in ids or not ids:
            server.sync_us = sync_ms * MS


def sell(scene: Scene, leader: Server, *numbers: int, within_ms: int) -> None:
    """One after the other, each in time."""
    for number in numbers:
        leader.submit(number)
        sold = partial(_is_last, scene, number)
        assert scene.run(within_ms, sold), leader.tells[-3:]


def _is_last(scene: Scene, number: int) -> bool:
    return scene.numbers()[-1:] == [number]


def leaderships(scene: Scene) -> int:
    return sum(
        line.startswith("serving clients") for each in scene.servers.values() for line in each.tells
    )


@SLOW
@pytest.mark.parametrize("count", sweep([1, 3, 5], default=2))
def test_a_cluster_whose_disks_are_all_slow_sells(count: int, sync_ms: int) -> None:
    """Today's failure: no campaign had time for its promises, and each leader, one that votes alone
    as well, stepped down after a second."""
    scene = Scene(count, sync_us=sync_ms * MS)
    assert scene.run(1_500 + 5 * sync_ms, lambda: scene.leader is not None)
    leader = scene.leader
    assert leader is not None
    sell(scene, leader, *range(10), within_ms=sync_ms + 100)
    assert scene.leader is leader
    assert leaderships(scene) == 1


@pytest.mark.parametrize("count", [1, 3, 5])
def test_disks_that_become_slow_cost_no_leadership(count: int) -> None:
    scene = Scene(count)
    leader = scene.elect(1)
    scene.settle()
    slow_down(scene, 1_200)
    sell(scene, leader, *range(10), within_ms=1_300)
    assert scene.leader is leader


def test_disks_that_become_very_slow_cost_one_leadership_at_most() -> None:
    """The followers' disks seem dead at first: after that it is known what they need."""
    scene = Scene()
    scene.elect(1)
    scene.settle()
    slow_down(scene, 3_000)
    scene[1].submit(1)
    scene.run(30_000)
    leader = scene.leader
    assert leader is not None
    sell(scene, leader, *range(2, 10), within_ms=3_100)
    assert leaderships(scene) <= 2


@SLOW
def test_a_leader_whose_disk_alone_is_slow_leaves_to_a_quick_one(sync_ms: int) -> None:
    scene = Scene()
    leader = scene.elect(1)
    scene.settle()
    slow_down(scene, sync_ms, 1)
    for number in range(3):
        leader.submit(number)
    assert scene.run(1_100, lambda: not leader.leads)
    assert scene.run(1_500, lambda: scene.leader is not None)
    quick = scene.leader
    assert quick is not None
    sell(scene, quick, 3, 4, within_ms=10)


@SLOW
def test_a_slow_leader_stays_where_the_others_cannot_do_better(sync_ms: int) -> None:
    """Without it there are two: one of them is as slow, and they need both."""
    scene = Scene()
    leader = scene.elect(1)
    scene.settle()
    slow_down(scene, sync_ms, 1, 2)
    sell(scene, leader, *range(10), within_ms=sync_ms + 100)
    assert scene.leader is leader


def test_a_write_that_waited_for_another_is_not_slow() -> None:
    """The others had both entries on their disks when the leader's began with the second."""
    scene = Scene()
    leader = scene.elect(1)
    scene.settle()
    slow_down(scene, 2_000, 1)
    slow_down(scene, 900, 2, 3)
    leader.submit(1)
    scene.run(50)
    leader.turn(events.Tick(EPOCH_US + scene.now))
    assert leader.writes_under_way == 2
    scene.run(5_000)
    assert leader.leads
    assert leaderships(scene) == 1


@SLOW
def test_who_is_nominated_has_time_for_its_first_promise(sync_ms: int) -> None:
    """Nobody hears of it before it is durable; the others once began campaigns of their own."""
    scene = Scene(5, sync_us=sync_ms * MS)
    scene.run(20_000)
    leader = scene.leader
    assert leader is not None
    leader.crash()
    scene.run(350)
    successor, other, *_ = (each for each in scene.servers.values() if each is not leader)
    successor.turn(events.Received(other.id, NominateHint("scene")))
    scene.sent.clear()
    assert scene.run(1_000 + 3 * sync_ms, lambda: successor.leads)
    assert {source for source, _, message in scene.sent if isinstance(message, Prepare)} == {
        successor.id
    }


@SLOW
def test_a_campaign_in_vain_keeps_nobody_waiting_for_long(sync_ms: int) -> None:
    """A server that restarts again and again once kept the others quiet for a minute each time."""
    scene = Scene(sync_us=sync_ms * MS)
    scene.run(20_000)
    scene.isolate(3)
    server = scene[3]
    for term in range(50, 60):
        server.turn(events.Received(NodeId(1), Prepare(Ballot(term, NodeId(1)), NO_BALLOT, 1)))
        scene.run(3_000)
    assert server.node.campaigns.quiet_until - scene.now < (3_300 + 2 * sync_ms) * MS


def with_a_later_promise(scene: Scene, leader: Server) -> Server:
    """A follower that nobody heard while it promised another ballot, and that is back."""
    other = next(each for each in scene.servers.values() if each is not leader)
    scene.isolate(other.id)
    scene.run(1_000)
    third = next(each for each in scene.servers if each not in (leader.id, other.id))
    later = Prepare(Ballot(leader.node.promised.term + 7, NodeId(third)), NO_BALLOT, 1)
    other.turn(events.Received(NodeId(third), later))
    scene.run(4_000)
    scene.heal()
    return other


@SLOW
def test_a_new_leader_sells_before_it_takes_in_who_promised_another(sync_ms: int) -> None:
    """That takes two writes, in which nobody is served."""
    scene = Scene(sync_us=sync_ms * MS)
    assert scene.run(1_500 + 5 * sync_ms, lambda: scene.leader is not None)
    leader = scene.leader
    assert leader is not None
    other = with_a_later_promise(scene, leader)
    sell(scene, leader, 1, within_ms=2 * sync_ms + 100)
    assert leaderships(scene) == 1
    assert scene.run(20 * sync_ms, lambda: other.node.leader == leader.id), "it is not forgotten"


@SLOW
def test_who_promised_another_is_taken_in_at_once_where_it_is_needed(sync_ms: int) -> None:
    scene = Scene(sync_us=sync_ms * MS)
    scene[3].crash()
    assert scene.run(5_000 + 5 * sync_ms, lambda: scene.leader is not None)
    leader = scene.leader
    assert leader is not None
    other = scene[3 - leader.id]
    scene.isolate(other.id)
    scene.run(400)
    later = Prepare(Ballot(leader.node.promised.term + 7, NodeId(3)), NO_BALLOT, 1)
    other.turn(events.Received(NodeId(3), later))
    scene.heal()
    assert scene.run(1_000 + 3 * sync_ms, lambda: other.node.leader == leader.id)


@SLOW
def test_another_one_leads_when_a_leader_with_a_slow_disk_dies(sync_ms: int) -> None:
    scene = Scene(sync_us=sync_ms * MS)
    scene.run(20_000)
    leader = scene.leader
    assert leader is not None
    leader.crash()
    assert scene.run(2_000 + 5 * sync_ms, lambda: scene.leader is not None)
    assert scene.leader is not leader


@SLOW
@pytest.mark.parametrize("alive", [2, 3])
def test_leadership_is_handed_over_on_slow_disks(alive: int, sync_ms: int) -> None:
    """What is queued is two writes behind, then come two promises: that takes longer than the half
    second of quick disks. While the successor writes its promise it follows nobody."""
    scene = Scene(sync_us=sync_ms * MS)
    scene.run(20_000)
    leader = scene.leader
    assert leader is not None
    others = [each for each in scene.servers.values() if each is not leader]
    if alive == 2:
        others.pop().crash()
        scene.run(1_000)
    leader.submit(1)
    leader.submit(2)
    leader.transfer(1, others[0].id)
    assert scene.run(1_000 + 5 * sync_ms, lambda: scene.leader is others[0]), leader.tells
    assert leader.answers[1].done
    assert scene.numbers() == [1, 2]


@SLOW
def test_one_becomes_three_on_slow_disks(sync_ms: int) -> None:
    """Also while commands come without a pause: the leader's disk is never idle then."""
    scene = Scene(1, learners=2, sync_us=sync_ms * MS)
    scene.run(20_000)
    leader = scene.leader
    assert leader is not None
    for number in range(200):
        leader.submit(number)
        scene.run(200)
    assert leader.node.voters == (1, 2, 3)
    assert scene.leader is leader


# --- dead disks -------------------------------------------------------------------------------


@pytest.mark.parametrize("count", [1, 3])
def test_disks_that_end_no_write_end_the_leadership_within_a_bound(count: int) -> None:
    """However slow they were before."""
    scene = Scene(count, sync_us=3_000 * MS)
    scene.run(20_000)
    leader = scene.leader
    assert leader is not None
    for server in scene.servers.values():
        server.stalled = True
    leader.submit(1)
    assert scene.run(10 * TIMING.disk_stall_us // MS + 100, lambda: not leader.leads)


def test_a_disk_is_given_the_time_that_it_has_needed_lately() -> None:
    """One write that stands still says nothing, two slow ones do; nor does one that hung."""
    durability = Durability(0, hung_us=10_000 * MS)
    lasted_ms = [5, 1_200, 10, 1_300, *[10] * 7, 60_000, 60_000]
    now = 0
    slowest = []
    for ticket, each in enumerate(lasted_ms, start=1):
        durability.record(PromiseRecord(Ballot(ticket, NodeId(1))))
        durability.take_write(0, now)
        now += each * MS
        durability.persisted(ticket, now)
        slowest.append(durability.slowest_us // MS)
    assert slowest == [5, 5, 10, *[1_200] * 6, *[10] * 4]


@pytest.mark.parametrize("hang_s", [2, 60])
def test_a_hang_that_is_over_costs_no_time_later(hang_s: int) -> None:
    """The storage of all servers stood still, and works. Then a candidate dies that the others
    have promised: they wait for it as long as for any, not as long as the storage stood still."""
    scene = Scene()
    leader = scene.elect(1)
    scene.settle()
    for server in scene.servers.values():
        server.stalled = True
    leader.submit(1)
    scene.run(hang_s * 1_000)
    for server in scene.servers.values():
        server.resume()
    scene.lose = lambda source, to, message: isinstance(message, Promise)

    assert scene.run(60_000, lambda: promised_by_all(scene))
    promised_by_all(scene)[0].crash()
    scene.heal()
    assert scene.run(10_000, lambda: scene.leader is not None)


def promised_by_all(scene: Scene) -> list[Server]:
    """Candidates whose present ballot both others have promised."""
    said = {
        (source, message.ballot)
        for source, _, message in scene.sent
        if isinstance(message, Promise)
    }
    return [
        each
        for each in scene.servers.values()
        if all((peer, each.node.promised) in said for peer in scene.servers if peer != each.id)
    ]
