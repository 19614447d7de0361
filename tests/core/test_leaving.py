"""Servers that leave or are removed, one or several at a time, while clients write and read."""

from __future__ import annotations

from typing import Any

import pytest
from scene import MS, Scene, Server
from sweeps import sweep
from test_changes import grown, voters_of
from test_changes_under_load import again_and_again, write_as_clients_do

from distinv.config import Timing
from distinv.core import events
from distinv.entry import NodeId
from distinv.server.leaving import Leaving
from distinv.wire.messages import Dismissed


def leave(scene: Scene, id: int, after_ms: int = 0) -> None:
    """The server wants to leave, and asks whoever leads until it has no vote."""
    server = scene[id]
    leaving = Leaving(server.node, scene.timing)
    waits_for: list[tuple[Server, int]] = []

    def look() -> None:
        for leader, ticket in waits_for:
            answer = leader.answers.get(ticket)
            if answer is not None and not answer.done:
                leaving.on_refused(answer.detail, answer.detail)
        waits_for[:] = [each for each in waits_for if each[1] not in each[0].answers]
        if leaving.on_deadline(scene.now) is not None and server.alive:
            leader, ticket = scene[server.node.leader], scene.now * 10 + id
            waits_for.append((leader, ticket))
            order = events.VoteChange(ticket, server.id, votes=False, stop=True)
            scene.after(0 if leader is server else scene.latency_us, leader.turn, order)
        scene.after(10 * MS, look)

    def begin() -> None:
        leaving.begin(scene.now)
        look()

    scene.after(after_ms * MS, begin)


def may_stop(scene: Scene, id: int) -> bool:
    return any(each.stop for each in scene.messages(Dismissed, to=id))


def terms(scene: Scene) -> int:
    return max([server.node.promised.term for server in scene.servers.values()])


@pytest.mark.parametrize("apart_ms", sweep([17, 0, 3, 10, 25, 33, 40, 49], default=1))
@pytest.mark.parametrize("leaving", [(1, 3), (3, 1), (1, 2, 3)])
def test_servers_that_leave_together_do_not_lead_in_turns(
    leaving: tuple[int, ...], apart_ms: int
) -> None:
    scene = grown(3, 3, Timing())
    scene[2].sync_us = 30 * MS
    write_as_clients_do(scene)
    scene.run(3_000)
    for number, id in enumerate(leaving):
        leave(scene, id, number * apart_ms)

    def done() -> bool:
        return scene.leader is not None and not {*leaving} & {*voters_of(scene.leader)}

    assert scene.run(20_000, done)


@pytest.mark.parametrize("at_ms", sweep([3_000, 3_200, 3_600, 3_800], default=1))
def test_no_vote_for_who_has_just_stopped_writing(at_ms: int) -> None:
    scene = Scene(1, learners=2)
    leader = scene.settle()
    write_as_clients_do(scene)
    scene.run(at_ms)
    assert voters_of(leader) == (1,)
    for id in (2, 3):
        scene[id].stalled = True
    scene.run(10_000)
    assert scene.leader is leader


def test_no_vote_for_a_dead_disk_while_nobody_writes() -> None:
    scene = Scene(1, learners=2)
    leader = scene.settle()
    scene.run(1_000)
    for id in (2, 3):
        scene[id].stalled = True
    scene.run(10_000)
    assert scene.leader is leader


def test_without_a_confirmation_three_do_not_become_one() -> None:
    """The replica that was to take the vote had just died."""
    scene = grown(3, 1, Timing())
    scene.run(3_000)
    scene[4].crash()
    scene[1].change_vote(7, 3, votes=False, confirmed=False)
    scene.run(3_000)
    assert voters_of(scene[1]) == (1, 2, 3)
    scene[1].change_vote(8, 3, votes=False, confirmed=False)
    assert scene[1].answers[8].detail.startswith("then only one server votes")


@pytest.mark.parametrize("slow_ms", [10, 30, 100])
def test_a_hand_over_does_not_wait_for_what_expires(slow_ms: int) -> None:
    scene = grown(3, 0, Timing())
    scene[2].sync_us = slow_ms * MS

    def expire(number: int) -> None:
        if scene.leader is not None:
            scene.leader.turn(events.Tick(scene.leader.node.log.last_time_us + 1))

    again_and_again(scene, 20, expire)
    scene.run(3_000)
    scene[1].transfer(5, 2)
    assert scene.run(3_000, lambda: scene.leader is scene[2])


def test_a_dead_voter_keeps_no_seat_that_a_replica_could_have() -> None:
    scene = grown(5, 1, Timing())
    write_as_clients_do(scene)
    scene.run(3_000)
    scene[3].crash()
    scene.run(1_000)
    scene[1].change_vote(7, 4, votes=False)
    scene[1].change_vote(8, 5, votes=False)
    scene.run(4_000)
    assert voters_of(scene[1]) == (1, 2, 6)


@pytest.mark.parametrize("away", [(2, 1), (3, 1)])
@pytest.mark.parametrize("after_ms", [100, 300, 900])
def test_who_leaves_is_not_the_only_voter(away: tuple[int, int], after_ms: int) -> None:
    """For a second: when it died then, the one that stays had no vote, and there was no cluster."""
    scene = grown(3, 0, Timing())
    scene.run(3_000)
    for id in away:
        scene[1].change_vote(id, id, votes=False)
    scene.run(after_ms)
    scene[1].crash()
    assert scene.run(15_000, lambda: scene.leader is not None)


@pytest.mark.parametrize("sync_ms", sweep([450, 700, 430, 490, 500, 900], default=2))
def test_a_slow_first_write_costs_no_vote(sync_ms: int) -> None:
    """Idle servers: below half a second the removal never ended, above it one voter was left."""
    scene = grown(3, 1, Timing())
    scene[4].sync_us = sync_ms * MS
    scene.run(3_000)
    leave(scene, 3)
    seen = set()
    scene.run(10_000, lambda: bool(seen.add(voters_of(scene[1]))))
    assert seen == {(1, 2, 3), (1, 2, 4)}


def test_a_pause_of_a_disk_costs_no_vote() -> None:
    scene = grown(3, 1, Timing())
    write_as_clients_do(scene)
    scene.run(3_000)
    scene[4].stalled = True
    scene.after(700 * MS, scene[4].resume)
    leave(scene, 3, 100)
    seen = set()
    scene.run(5_000, lambda: bool(seen.add(voters_of(scene[1]))))
    assert seen == {(1, 2, 3), (1, 2, 4)}


@pytest.mark.parametrize("apart_ms", sweep([17, 5, 34, 49], default=1))
def test_two_that_leave_do_not_hand_over_to_each_other(apart_ms: int) -> None:
    """Each asked itself first, 50 ms after it last had, and before the other had asked it."""
    scene = Scene(3, learners=1, preempt=True, timing=Timing())
    scene.elect(3)
    scene.settle()
    write_as_clients_do(scene)
    scene.run(3_000)
    leave(scene, 3)
    leave(scene, 2, apart_ms)

    def done() -> bool:
        return scene.leader is not None and not {2, 3} & {*voters_of(scene.leader)}

    assert scene.run(10_000, done)
    assert scene.leader.node.promised.term < 5


def test_nobody_hands_over_to_who_is_losing_its_vote() -> None:
    """It led without a vote; or it died, and the leader that had dropped it by then failed."""
    scene = grown(5, 0, Timing())
    for server in scene.servers.values():
        server.sync_us = 100 * MS
    for number in range(20):
        scene[1].submit(number)
        scene.run(300)
    scene[5].sync_us = 400 * MS
    scene[1].change_vote(7, 5, votes=False, confirmed=True)
    changes = scene[1].node.role.changes
    assert scene.run(3_000, lambda: changes.under_way)
    scene[1].transfer(8, 5)
    assert "has no vote, and cannot lead" in scene[1].answers[8].detail
    scene[1].transfer(9, None)
    assert scene.run(3_000, lambda: scene.leader is not None and scene.leader is not scene[1])
    assert scene.leader is not scene[5]


@pytest.mark.parametrize("sync_ms", sweep([100, 300, 0, 30, 200], default=2))
def test_who_should_lead_leaves_while_disks_are_slow(sync_ms: int) -> None:
    """It asked its successor before that one served, and led again before it asked anew."""
    scene = Scene(3, preempt=True, timing=Timing())
    for server in scene.servers.values():
        server.sync_us = sync_ms * MS
    scene.elect(1)
    scene.settle()
    write_as_clients_do(scene)
    scene.run(6_000)
    leave(scene, 3)
    assert scene.run(10_000, lambda: scene.leader is not None and 3 not in voters_of(scene.leader))


# --- when nobody is left who knows ----------------------------------------------------------------


def test_the_copy_that_got_the_vote_restarts_after_the_other_has_left() -> None:
    """That the change was committed was only in memory: it asked the one that had left for ever."""
    scene = grown(1, 1, Timing())
    write_as_clients_do(scene)
    scene.run(3_000)
    scene[2].shorten()
    leave(scene, 1)
    assert scene.run(5_000, lambda: scene.leader is scene[2] and may_stop(scene, 1))
    scene[1].crash()
    scene[2].restart()
    assert scene.run(20_000, lambda: scene.leader is scene[2])


def test_three_new_servers_lose_power_after_the_old_ones_have_left() -> None:
    scene = grown(3, 3, Timing())
    scene.run(3_000)
    for id in (4, 5, 6):
        scene[id].shorten()
    for id in (1, 2, 3):
        leave(scene, id)
    assert scene.run(10_000, lambda: all(may_stop(scene, id) for id in (1, 2, 3)))
    for server in scene.servers.values():
        server.crash()
    for id in (4, 5, 6):
        scene[id].start()
    assert scene.run(20_000, lambda: scene.leader is not None)


# --- who may go is told ---------------------------------------------------------------------------


def test_of_two_servers_the_leader_leaves_and_is_told() -> None:
    scene = grown(1, 1, Timing())
    scene.run(3_000)
    leave(scene, 1)
    assert scene.run(10_000, lambda: scene.leader is scene[2] and may_stop(scene, 1))


def test_who_was_removed_before_is_told_when_it_leaves() -> None:
    scene = grown(5, 0, Timing())
    scene.run(3_000)
    scene[1].change_vote(7, 5, votes=False)
    assert scene.run(3_000, lambda: 7 in scene[1].answers)
    leave(scene, 5)
    assert scene.run(10_000, lambda: may_stop(scene, 5))


def test_a_leader_that_has_no_vote_any_more_may_still_ask_to_leave() -> None:
    """It was told that it was not known, and gave up."""
    scene = grown(1, 1, Timing())
    for server in scene.servers.values():
        server.sync_us = 300 * MS
    write_as_clients_do(scene)
    scene.run(3_000)
    leave(scene, 1)
    assert scene.run(10_000, lambda: may_stop(scene, 1))


def test_a_confirmation_is_not_taken_back_by_asking_again_without_one() -> None:
    scene = grown(3, 1, Timing())
    scene.run(3_000)
    changes: Any = scene[1].node.role.changes
    scene[1].change_vote(7, 3, votes=False, confirmed=True)
    scene[1].change_vote(8, 3, votes=False, confirmed=False)
    assert NodeId(3) not in changes._unconfirmed


# --- leadership does not go back and forth --------------------------------------------------------


@pytest.mark.parametrize(("learners", "latency_ms"), [(0, 1), (1, 15)])
def test_all_voters_ask_a_new_leader_to_let_them_go(learners: int, latency_ms: int) -> None:
    scene = Scene(3, learners=learners, latency_us=latency_ms * MS)
    if not learners:
        scene.announce()
    write_as_clients_do(scene)
    scene.elect(1)
    for id in (1, 2, 3):
        leave(scene, id)
    scene.run(12_000)
    assert terms(scene) < 7


def test_a_leader_leaves_beside_a_wrong_clock() -> None:
    scene = Scene(3)
    scene.announce()
    scene[2].skew_us = 20_000 * MS
    scene[2].restart()
    scene.elect(3)
    write_as_clients_do(scene)
    scene.run(3_000)
    leave(scene, 3)
    scene.run(10_000)
    assert terms(scene) < 6
    assert 3 not in voters_of(scene.leader)


def test_the_highest_id_does_not_take_over_with_a_wrong_clock() -> None:
    scene = Scene(3, preempt=True)
    scene[3].skew_us = 20_000 * MS
    scene[3].restart()
    scene.elect(2)
    write_as_clients_do(scene)
    scene.run(30_000)
    assert terms(scene) < 6


def test_the_only_one_that_stays_may_be_slow() -> None:
    """By the leader's quick disk it never took over in time."""
    scene = grown(3, 0, Timing())
    scene[3].sync_us = 490 * MS
    write_as_clients_do(scene)
    scene.run(3_000)
    leave(scene, 1)
    leave(scene, 2)
    assert scene.run(30_000, lambda: scene.leader is scene[3] and voters_of(scene[3]) == (3,))
