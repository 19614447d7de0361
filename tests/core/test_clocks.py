"""Whose clock may stamp the log?"""

from __future__ import annotations

import pytest
from scene import MS, Scene
from scene_server import EPOCH_US

from distinv.core.clocks import SETTLED_US, Clocks, LogTime, WallClock
from distinv.entry import NodeId

A, B, C, D = (NodeId(number) for number in (1, 2, 3, 4))
SETS = [(A, B, C)]
SKEW = 5_000 * MS
HOUR = 3_600_000 * MS
EPOCH = 10**15


def clocks(**offsets: int) -> Clocks:
    found = Clocks(A, SKEW)
    found.read_own(EPOCH, 0)
    for name, offset in offsets.items():
        found.observe({"b": B, "c": C, "d": D}[name], EPOCH + 77 + offset, 77)
    return found


def test_a_clock_alone_is_not_trusted() -> None:
    assert not clocks().trusted(SETS)
    assert not clocks().outvoted(SETS)
    assert clocks().trusted([(A,)]), "unless it is all there is"
    assert not clocks().trusted([])


def test_a_majority_near_each_other_is_trusted() -> None:
    found = clocks(b=SKEW)
    assert found.trusted(SETS)
    assert found.differing(SETS) == ()


def test_one_that_differs_is_named_and_does_not_stop_the_stamps() -> None:
    found = clocks(b=1, c=-SKEW - 1)
    assert found.trusted(SETS)
    assert found.differing(SETS) == (C,)


def test_a_silent_one_is_no_reason_to_believe_the_own_clock() -> None:
    """The third had not been heard yet: one promise that differed was "fewer than a majority", and
    a new leader whose clock was ten years ahead stamped its first batch (schedule
    clock-ten-years-ahead, seed 34)."""
    found = clocks(b=-2 * SKEW)
    assert not found.outvoted(SETS)
    assert not found.trusted(SETS)
    found.observe(C, EPOCH, 0)
    assert found.trusted(SETS), "now two of three say so"


def test_a_majority_that_differs_is_right() -> None:
    found = clocks(b=SKEW + 1, c=SKEW + 2)
    assert found.outvoted(SETS)
    assert not found.trusted(SETS)
    assert found.agree_with_majority(B, SETS)
    assert found.agree_with_majority(C, SETS)
    assert not found.agree_with_majority(A, SETS)


def test_a_clock_that_nobody_knows_agrees_with_nobody() -> None:
    """Leadership is not left to it."""
    assert not clocks(b=0).agree_with_majority(C, SETS)


def test_three_clocks_of_three_minds_elect_nobody() -> None:
    found = clocks(b=-2 * SKEW, c=2 * SKEW)
    assert found.outvoted(SETS)
    assert not any(found.agree_with_majority(node, SETS) for node in (A, B, C))


def test_a_majority_of_all_voters_and_not_of_those_who_spoke() -> None:
    five = [(A, B, C, D, NodeId(5))]
    assert not clocks(b=0).trusted(five)
    assert clocks(b=0, c=0).trusted(five)
    assert not clocks(b=2 * SKEW, c=2 * SKEW).outvoted(five), "two of five"


def test_both_sets_of_a_change_must_trust() -> None:
    found = clocks(b=0)
    assert found.trusted([(A, B, C), (A, B, D)])
    assert not found.trusted([(A, B, C), (A, C, D)])


def test_a_stranger_to_the_set_has_no_say() -> None:
    assert clocks(b=0, d=3 * SKEW).differing(SETS) == ()


def test_the_last_observation_counts() -> None:
    found = clocks(b=2 * SKEW)
    found.observe(B, EPOCH + 1_000, 1_000)
    assert found.differing(SETS) == ()


def test_a_clock_that_is_set_anew_takes_nobody_with_it() -> None:
    """What was known of the others was known by the own clock: it was set an hour ahead, all the
    others seemed to be with it, and the next batch took the log's time there."""
    found = clocks(b=0, c=0)
    found.read_own(EPOCH + HOUR, 0)
    assert found.trusted(SETS), "the jump does not count yet"
    found.read_own(EPOCH + HOUR, SETTLED_US)
    assert not found.trusted(SETS)
    assert found.outvoted(SETS)
    assert found.differing(SETS) == (B, C)
    assert found.agree_with_majority(B, SETS)
    found.read_own(EPOCH, SETTLED_US)
    found.read_own(EPOCH, 2 * SETTLED_US)
    assert found.trusted(SETS), "and when it is set right, nothing has happened"


def test_a_campaign_knows_no_clock_of_before() -> None:
    found = clocks(b=0, c=0)
    found.begin()
    assert not found.trusted(SETS)
    assert found.own_offset_us == EPOCH


def log_time_us(scene: Scene) -> int:
    """Of the last committed entry, as it differs from the right time."""
    return scene.committed[-1].time_us - EPOCH_US - scene.now


def test_a_leader_whose_clock_jumps_stamps_nothing_by_it() -> None:
    """All three are there, and a command comes before anybody can say that the clock is wrong."""
    scene = Scene()
    leader = scene.elect(1)
    scene.settle()
    leader.submit(1)
    scene.run(200)
    leader.skew_us = 24 * 3650 * HOUR
    leader.submit(2)
    scene.run(300)
    assert abs(log_time_us(scene)) < SKEW
    leader.skew_us = 0
    scene.run(60_000)
    scene.settle().submit(3)
    scene.run(500)
    assert scene.numbers() == [1, 2, 3]
    assert abs(log_time_us(scene)) < SKEW, "it goes on at once when the clock is right again"


def test_a_leader_whose_clock_jumps_is_not_believed_for_a_dead_servers_sake() -> None:
    """The dead one had its time when it lived; the other says what is right."""
    scene = Scene()
    leader = scene.elect(1)
    scene.settle()
    scene[3].crash()
    scene.run(60_000)
    leader.submit(1)
    scene.run(1_000)
    assert abs(log_time_us(scene)) < SKEW, "two that agree go on"
    leader.skew_us = HOUR
    scene.run(100_000)
    for number in (2, 3, 4):
        scene.settle().submit(number)
        scene.run(1_000)
    assert scene.numbers() == [1, 2, 3, 4]
    lost_us = -log_time_us(scene)
    assert 1_000 * MS < lost_us < 10_000 * MS, "either may be wrong: time goes on without both"


# --- a clock that jumps -----------------------------------------------------------------------


def wall_clock() -> WallClock:
    found = WallClock(SKEW)
    assert not found.read(EPOCH, 0), "the first reading is no jump"
    return found


def test_a_jump_counts_when_it_has_lasted() -> None:
    found = wall_clock()
    assert found.read(EPOCH + HOUR, 1)
    assert not found.read(EPOCH + HOUR, SETTLED_US), "it is told once"
    assert (found.offset_us, found.shown_us) == (EPOCH, EPOCH + HOUR)
    found.read(EPOCH + HOUR, SETTLED_US + 1)
    assert found.offset_us == EPOCH + HOUR


def test_a_jump_for_seconds_never_counts() -> None:
    found = wall_clock()
    found.read(EPOCH + HOUR, 1)
    assert not found.read(EPOCH, 5_000 * MS)
    assert found.read(EPOCH + HOUR, SETTLED_US + 1), "another one: it begins anew"
    assert found.offset_us == EPOCH


def test_a_clock_that_goes_on_jumping_is_not_believed() -> None:
    found = wall_clock()
    for number in range(1, 10):
        assert found.read(EPOCH + number * HOUR, number * SETTLED_US)
    assert found.offset_us == EPOCH


def test_a_clock_that_is_adjusted_by_little_counts_at_once() -> None:
    found = wall_clock()
    for number in range(1, 10):
        assert not found.read(EPOCH + number * SKEW, number)
    assert found.offset_us == found.shown_us == EPOCH + 9 * SKEW


def test_a_machine_that_has_slept_has_the_right_time() -> None:
    found = wall_clock()
    assert not found.read(EPOCH + HOUR, 1, HOUR)
    assert found.offset_us == EPOCH + HOUR
    assert not found.read(EPOCH + 9 * HOUR, 2, 9 * HOUR)
    assert found.read(EPOCH + HOUR, 3, 9 * HOUR)


def test_a_machine_that_sleeps_while_its_clock_is_wrong() -> None:
    found = wall_clock()
    found.read(EPOCH + HOUR, 1)
    assert not found.read(EPOCH + 2 * HOUR, 2, HOUR), "the same jump still"
    assert found.offset_us == EPOCH + HOUR
    found.read(EPOCH + 2 * HOUR, SETTLED_US + 1, HOUR)
    assert found.offset_us == EPOCH + 2 * HOUR


def test_the_logs_time_comes_when_it_says() -> None:
    found = LogTime()
    assert found.at(5) == 0, "it has not begun"
    found.saw(EPOCH, 1_000)
    for due_us in range(EPOCH + 1, EPOCH + 100):
        at = found.when(due_us)
        assert found.at(at - 1) < due_us <= found.at(at)
    found.saw(EPOCH + 1, 11_000)
    assert found.at(11_000) == EPOCH + 9_000, "an old entry sets nothing back"


# --- the log's time behind it -----------------------------------------------------------------

DAY = 24 * HOUR


def write(scene: Scene, number: int) -> int:
    """A command from whoever leads; the time it got, as it differs from the right one."""
    scene.settle().submit(number)
    assert scene.run(1_000, lambda: number in scene.numbers())
    return log_time_us(scene)


def test_time_us_of_leader_and_follower_advances_between_entries() -> None:
    scene = Scene()
    write(scene, 1)
    scene.run(1_000)
    for server in scene.servers.values():
        assert 800 * MS < server.node.time_us - scene.committed[-1].time_us <= 1_001 * MS


def set_clocks(scene: Scene, skew_us: int) -> None:
    for server in scene.servers.values():
        server.skew_us = skew_us


@pytest.mark.parametrize("count", [1, 3])
def test_clocks_that_are_a_day_ahead_for_seconds_leave_no_trace(count: int) -> None:
    """They jumped together, or there was one only: each believed itself."""
    scene = Scene(count)
    write(scene, 1)
    set_clocks(scene, DAY)
    for number in range(2, 7):
        assert abs(write(scene, number)) < SKEW
        scene.run(1_000)
    set_clocks(scene, 0)
    assert abs(write(scene, 7)) < SKEW


@pytest.fixture
def quick_settling(monkeypatch: pytest.MonkeyPatch) -> None:
    """Believe a jump after three seconds instead of sixty, which saves most of the heartbeats."""
    monkeypatch.setattr("distinv.core.clocks.SETTLED_US", 3_000 * MS)


def ahead(count: int) -> Scene:
    """Clocks that were a day ahead for so long that they were believed, and are right again."""
    scene = Scene(count)
    write(scene, 1)
    set_clocks(scene, DAY)
    scene.run(5_000)
    assert abs(write(scene, 2) - DAY) < SKEW, "legitimate jumps exist"
    set_clocks(scene, 0)
    scene.run(5_000)
    return scene


def goes_on(scene: Scene) -> None:
    """Time passes by, a little slower than it is, until the clocks have come so far."""
    before, began = scene.committed[-1].time_us, scene.now
    scene.run(60_000)
    write(scene, 100)
    passed_us, took_us = scene.committed[-1].time_us - before, scene.now - began
    assert took_us * 8 // 10 < passed_us < took_us


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.usefixtures("quick_settling")
def test_the_logs_time_goes_on_though_it_is_ahead(count: int) -> None:
    """It stood still until the clocks had come so far: for a day nothing expired."""
    scene = ahead(count)
    write(scene, 3)
    goes_on(scene)


@pytest.mark.usefixtures("quick_settling")
def test_it_goes_on_with_another_leader() -> None:
    scene = ahead(3)
    write(scene, 3)
    scene.settle().crash()
    goes_on(scene)


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.usefixtures("quick_settling")
def test_it_goes_on_when_all_were_restarted(count: int) -> None:
    scene = ahead(count)
    for server in scene.servers.values():
        server.crash()
    for server in scene.servers.values():
        server.start()
    write(scene, 3)
    goes_on(scene)


@pytest.mark.usefixtures("quick_settling")
def test_it_goes_on_from_a_snapshot() -> None:
    scene = ahead(3)
    leader = scene.settle()
    late = scene[1 if leader.id != 1 else 2]
    late.crash()
    write(scene, 3)
    late.start()
    late.install(leader)
    leader.crash()
    scene.elect(late.id)
    goes_on(scene)


@pytest.mark.usefixtures("quick_settling")
def test_they_meet_again() -> None:
    scene = Scene()
    write(scene, 1)
    set_clocks(scene, 2 * SKEW)
    scene.run(5_000)
    write(scene, 2)
    set_clocks(scene, 0)
    scene.run(3_000 + 10 * 2 * SKEW // MS + 1_000)
    assert abs(write(scene, 3)) < 100 * MS
