"""The messages of a long turn claim nothing that the node could not claim between turns."""

import pytest
from support.core.core_harness import MS, CoreCluster

from distinv.core.events import Received, TimeReached
from distinv.core.sequencer import Sequencer
from distinv.wire.messages import Heartbeat


def test_signs_of_life_of_a_leader_are_its_heartbeats() -> None:
    node = CoreCluster().elect(1).node
    signs = node.signs_of_life(node.now)
    assert [(send.to, type(send.message)) for send in signs] == [(2, Heartbeat), (3, Heartbeat)]
    assert Sequencer.signs_of_life(node, node.now) == []


def test_signs_of_life_acknowledge_only_durable_entries_and_end_with_a_stalled_disk() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.run(100)
    node = cluster[2].node
    cluster[2].stalled = True
    leader.submit(1)
    cluster.run(100)
    (send,) = node.signs_of_life(node.now + 9_000 * MS)
    assert send.to == leader.id
    assert send.message.verified == node.log.last_index - 1
    assert send.message.clock_us == node.clock_us + 9_000 * MS
    cluster.run(1_500)
    assert node.signs_of_life(node.now) == []


def test_signs_of_life_wait_for_a_durable_promise() -> None:
    cluster = CoreCluster()
    cluster[2].stalled = True
    cluster.elect(1)
    cluster.run(100)
    node = cluster[2].node
    assert node.leader == 1
    assert not node.stalled
    assert node.signs_of_life(node.now) == []


def test_no_signs_of_life_without_a_leader() -> None:
    node = CoreCluster()[1].node
    assert node.signs_of_life(node.now) == []
    node.become_candidate("it is nominated")
    assert node.signs_of_life(node.now) == []


@pytest.mark.parametrize("runs_timers_first", [False, True])
def test_leader_ignores_clock_readings_that_waited_during_its_turn(runs_timers_first: bool) -> None:
    """Old readings made the leader distrust its own clock, and transfer its leadership."""
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.run(100)
    node = leader.node
    (waiting,) = cluster[2].node.signs_of_life(cluster.now)
    cluster.now += 8_000 * MS
    if runs_timers_first:
        leader.step(TimeReached())
    leader.step(Received(cluster[2].id, waiting.message))
    assert not node.clocks.differing(node.sets)

    cluster[2].skew_us = 4_000 * MS
    cluster.run(200)
    cluster[2].skew_us = 8_000 * MS  # Two small steps are not held back as a jump.
    cluster.run(200)
    assert list(node.clocks.differing(node.sets)) == [2]


def test_leader_keeps_clock_readings_after_a_short_pause() -> None:
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster[2].skew_us = 4_000 * MS
    cluster.run(200)
    cluster.now += 1_000 * MS
    (waiting,) = cluster[2].node.signs_of_life(cluster.now + 4_000 * MS)
    leader.step(TimeReached())
    leader.step(Received(cluster[2].id, waiting.message))
    assert list(leader.node.clocks.differing(leader.node.sets)) == [2]
