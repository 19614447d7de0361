"""Votes, writes and what a leader looks after, while clients write and read without a pause."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from scene import MS, Scene, Server
from sweeps import sweep
from test_changes import QUICK, grown, propose, voters_of

from distinv.config import Timing
from distinv.entry import NodeId
from distinv.wire.messages import AppendAck, HeartbeatAck


def again_and_again(scene: Scene, every_ms: int, what: Callable[[int], None]) -> None:
    numbers = iter(range(1_000, 1_000_000))

    def do() -> None:
        what(next(numbers))
        scene.after(every_ms * MS, do)

    do()


def write_all_the_time(scene: Scene) -> None:
    def write(number: int) -> None:
        if scene.leader is not None:
            scene.leader.submit(number)

    again_and_again(scene, 25, write)


def write_as_clients_do(scene: Scene) -> None:
    """The front takes no commands during a hand-over."""

    def write(number: int) -> None:
        role: Any = scene.leader.node.role if scene.leader is not None else None
        if role is not None and not role.handing_over:
            scene.leader.submit(number)

    again_and_again(scene, 25, write)


def read_all_the_time(scene: Scene, server: Server) -> None:
    again_and_again(scene, 20, server.read)


# --- who is a little behind -------------------------------------------------------------------


@pytest.mark.parametrize("sync_ms", [30, 100, 200])
def test_learners_with_slower_disks_get_votes(sync_ms: int) -> None:
    """They hold what was committed a second ago, and never what was 50 ms ago."""
    scene = Scene(1, learners=2)
    leader = scene.settle()
    for id in (2, 3):
        scene[id].sync_us = sync_ms * MS
    write_all_the_time(scene)
    assert scene.run(9_000, lambda: len(voters_of(leader)) == 3)


@pytest.mark.parametrize("latency_ms", [20, 40, 310])
def test_learners_far_away_get_votes(latency_ms: int) -> None:
    scene = Scene(1, learners=2, latency_us=latency_ms * MS)
    leader = scene.settle(20_000)
    if latency_ms < 100:
        write_all_the_time(scene)
    assert scene.run(15_000, lambda: len(voters_of(leader)) == 3)


@pytest.mark.parametrize("at_ms", sweep([0, 300, 700, 900], default=1))
def test_a_replica_a_little_behind_takes_the_place_of_who_is_removed(at_ms: int) -> None:
    """It was taken for one that does not keep up: one voter was left of three."""
    scene = grown(3, 1, Timing())
    scene[4].sync_us = 200 * MS
    write_all_the_time(scene)
    scene.run(2_000 + at_ms)
    scene[1].change_vote(7, 3, votes=False, confirmed=False)
    seen = set()
    scene.run(1_500, lambda: bool(seen.add(voters_of(scene[1]))))
    assert (1,) not in seen


@pytest.mark.parametrize(("usual_ms", "slow_ms"), [(50, 450), (20, 600), (450, 450)])
def test_learners_whose_disks_are_slow_now_and_then_get_votes(usual_ms: int, slow_ms: int) -> None:
    """Each slow write took them for lost, and the time for which they had kept up began anew."""
    scene = Scene(1, learners=2)
    leader = scene.settle()

    def set_disks(number: int) -> None:
        for id in (2, 3):
            scene[id].sync_us = (usual_ms if number % 4 else slow_ms) * MS

    again_and_again(scene, 500, set_disks)
    write_all_the_time(scene)
    assert scene.run(20_000, lambda: len(voters_of(leader)) == 3)


# --- who does not write -----------------------------------------------------------------------


@pytest.mark.parametrize("at_ms", sweep([0, 300, 600, 900], default=1))
def test_who_has_written_nothing_for_a_second_loses_its_seat(at_ms: int) -> None:
    """And not one that writes, when there is a seat less."""
    scene = grown(5, 0, Timing())
    write_all_the_time(scene)
    scene.run(3_000 + at_ms)
    scene[2].stalled = True
    scene.run(1_200)
    scene[1].change_vote(7, 5, votes=False, confirmed=True)
    scene.run(1_000)
    assert voters_of(scene[1]) == (1, 3, 4)


@pytest.mark.parametrize("stood_ms", [2_000, 2_300, 2_600, 2_900, 3_200])
def test_no_vote_for_who_went_while_the_own_disk_stood_still(stood_ms: int) -> None:
    """Their answers had come, and the leader did not count itself: it counted them later."""
    scene = Scene(1, learners=2)
    leader = scene.settle()
    scene.run(2_500)
    assert voters_of(leader) == (1,)
    leader.stalled = True
    leader.submit(1)
    scene.run(stood_ms)
    for gone in (2, 3):
        scene[gone].crash()
    scene.run(200)
    leader.resume()
    scene.run(3_000)
    assert voters_of(leader) == (1,)
    assert scene.leader is leader


# --- reads put nothing off --------------------------------------------------------------------


def test_who_was_removed_and_has_gone_leaves_the_list() -> None:
    scene = grown(5, 0)
    scene[1].change_vote(7, 5, votes=False)
    assert scene.run(5_000, lambda: 7 in scene[1].answers)
    role: Any = scene[1].node.role
    scene[5].crash()
    read_all_the_time(scene, scene[1])
    assert scene.run(5_000, lambda: NodeId(5) not in role.peers)


def test_a_write_does_not_wait_for_the_reads_to_end() -> None:
    """A change of voters is committed; by the new set the write behind it is, too."""
    scene = grown(3, 2)
    scene[3].crash()
    late = scene.hold_between(
        lambda source, to, message: source == 2 and isinstance(message, AppendAck | HeartbeatAck)
    )
    propose(scene, 1, 4, 5)
    scene.run(100)
    scene.cut((1, 2))
    scene[1].submit(1)
    scene.run(100)
    scene.cut((2, 1))
    scene.release(late)
    read_all_the_time(scene, scene[1])
    assert scene.run(5_000, lambda: scene.numbers() == [1])


def test_a_read_is_as_quick_after_a_change_was_asked_for() -> None:
    """The question to the others is a round of its own; nobody has to wait for that one."""
    scene = grown(3, 2, QUICK)
    scene.run(2_000)
    leader = scene[1]
    leader.change_vote(7, 4, votes=True)
    leader.change_vote(8, 5, votes=True)
    scene.run(1)
    began = scene.now
    leader.read(100)
    assert scene.run(100, lambda: 100 in leader.ready)
    assert scene.now - began < 2 * MS


def test_a_sole_voters_read_waits_for_no_learner() -> None:
    scene = grown(1, 2, QUICK)
    scene.run(2_000)
    leader = scene[1]
    scene.hold(lambda message: isinstance(message, HeartbeatAck))
    leader.change_vote(7, 2, votes=True)
    leader.change_vote(8, 3, votes=True)
    leader.read(99)
    scene.run(1)
    began = scene.now
    leader.read(100)
    assert scene.run(100, lambda: 100 in leader.ready)
    assert scene.now - began < 2 * MS
