"""The rules for when a leader's clock may provide log timestamps."""

import pytest
from support.core.core_harness import MS, CoreCluster
from support.core.core_harness_server import EPOCH_US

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


def test_unconfirmed_clock_is_not_trusted() -> None:
    assert not clocks().trusted(SETS)
    assert not clocks().outvoted(SETS)
    assert clocks().trusted([(A,)]), "a sole voter trusts its own clock"
    assert not clocks().trusted([])


def test_clock_that_agrees_with_a_majority_is_trusted() -> None:
    found = clocks(b=SKEW)
    assert found.trusted(SETS)
    assert found.differing(SETS) == ()


def test_one_differing_clock_is_reported_but_does_not_prevent_trust() -> None:
    found = clocks(b=1, c=-SKEW - 1)
    assert found.trusted(SETS)
    assert found.differing(SETS) == (C,)


def test_local_clock_is_not_trusted_if_the_only_responder_disagrees() -> None:
    """One follower disagrees and the other has not responded, which is not enough to trust the
    clock.

    In the schedule clock-ten-years-ahead with seed 34, a new leader otherwise stamped its first
    batch ten years ahead.
    """
    found = clocks(b=-2 * SKEW)
    assert not found.outvoted(SETS)
    assert not found.trusted(SETS)
    found.observe(C, EPOCH, 0)
    assert found.trusted(SETS), "two of three clocks now agree"


def test_local_clock_is_not_trusted_if_a_majority_disagrees() -> None:
    found = clocks(b=SKEW + 1, c=SKEW + 2)
    assert found.outvoted(SETS)
    assert not found.trusted(SETS)
    assert found.agree_with_majority(B, SETS)
    assert found.agree_with_majority(C, SETS)
    assert not found.agree_with_majority(A, SETS)


def test_unknown_clock_does_not_agree_with_the_majority() -> None:
    """Leadership must not be transferred to a server whose clock is unknown."""
    assert not clocks(b=0).agree_with_majority(C, SETS)


def test_no_clock_has_a_majority_if_all_three_differ() -> None:
    found = clocks(b=-2 * SKEW, c=2 * SKEW)
    assert found.outvoted(SETS)
    assert not any(found.agree_with_majority(node, SETS) for node in (A, B, C))


def test_clock_majority_counts_all_voters_not_only_responders() -> None:
    five = [(A, B, C, D, NodeId(5))]
    assert not clocks(b=0).trusted(five)
    assert clocks(b=0, c=0).trusted(five)
    assert not clocks(b=2 * SKEW, c=2 * SKEW).outvoted(five), "two of five are not a majority"


def test_clock_needs_a_majority_in_both_voter_sets() -> None:
    found = clocks(b=0)
    assert found.trusted([(A, B, C), (A, B, D)])
    assert not found.trusted([(A, B, C), (A, C, D)])


def test_clock_of_a_non_voter_is_ignored() -> None:
    assert clocks(b=0, d=3 * SKEW).differing(SETS) == ()


def test_latest_clock_reading_replaces_earlier_readings() -> None:
    found = clocks(b=2 * SKEW)
    found.observe(B, EPOCH + 1_000, 1_000)
    assert found.differing(SETS) == ()


def test_setting_the_local_clock_does_not_shift_the_peers_clocks() -> None:
    """If readings were relative to the local clock, all peers would seem to jump with it, and so
    would log time.
    """
    found = clocks(b=0, c=0)
    found.read_own(EPOCH + HOUR, 0)
    assert found.trusted(SETS), "the jump is not accepted yet"
    found.read_own(EPOCH + HOUR, SETTLED_US)
    assert not found.trusted(SETS)
    assert found.outvoted(SETS)
    assert found.differing(SETS) == (B, C)
    assert found.agree_with_majority(B, SETS)
    found.read_own(EPOCH, SETTLED_US)
    found.read_own(EPOCH, 2 * SETTLED_US)
    assert found.trusted(SETS), "the corrected clock must be trusted again"


def test_campaign_discards_earlier_clock_readings() -> None:
    found = clocks(b=0, c=0)
    found.begin()
    assert not found.trusted(SETS)
    assert found.own_offset_us == EPOCH


def log_time_us(cluster: CoreCluster) -> int:
    """Return the offset of the last committed entry's timestamp from the true time."""
    return cluster.committed[-1].time_us - EPOCH_US - cluster.now


@pytest.mark.slow
def test_leader_does_not_stamp_entries_with_a_jumped_clock() -> None:
    """All three servers are running, and a command arrives before any follower can contradict the
    clock.
    """
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    leader.submit(1)
    cluster.run(200)
    leader.skew_us = 24 * 3650 * HOUR
    leader.submit(2)
    cluster.run(300)
    assert abs(log_time_us(cluster)) < SKEW
    leader.skew_us = 0
    cluster.run(60_000)
    cluster.settle().submit(3)
    cluster.run(500)
    assert cluster.numbers() == [1, 2, 3]
    assert abs(log_time_us(cluster)) < SKEW, "log time must follow the corrected clock immediately"


@pytest.mark.slow
def test_leader_does_not_trust_a_clock_jump_while_a_voter_is_down() -> None:
    """The crashed voter agreed with the leader before the jump, and the remaining voter has the
    correct time.
    """
    cluster = CoreCluster()
    leader = cluster.elect(1)
    cluster.settle()
    cluster[3].crash()
    cluster.run(60_000)
    leader.submit(1)
    cluster.run(1_000)
    assert abs(log_time_us(cluster)) < SKEW, "two agreeing clocks are enough"
    leader.skew_us = HOUR
    cluster.run(100_000)
    for number in (2, 3, 4):
        cluster.settle().submit(number)
        cluster.run(1_000)
    assert cluster.numbers() == [1, 2, 3, 4]
    lost_us = -log_time_us(cluster)
    assert 1_000 * MS < lost_us < 10_000 * MS, (
        "either clock may be wrong, so log time must follow neither"
    )


# --- clock jumps ------------------------------------------------------------------------------


def wall_clock() -> WallClock:
    found = WallClock(SKEW)
    assert not found.read(EPOCH, 0), "the first reading is not a jump"
    return found


def test_clock_jump_is_accepted_once_it_persists() -> None:
    found = wall_clock()
    assert found.read(EPOCH + HOUR, 1)
    assert not found.read(EPOCH + HOUR, SETTLED_US), "a jump is reported only once"
    assert (found.offset_us, found.raw_us) == (EPOCH, EPOCH + HOUR)
    found.read(EPOCH + HOUR, SETTLED_US + 1)
    assert found.offset_us == EPOCH + HOUR


def test_brief_clock_jump_is_never_accepted() -> None:
    found = wall_clock()
    found.read(EPOCH + HOUR, 1)
    assert not found.read(EPOCH, 5_000 * MS)
    assert found.read(EPOCH + HOUR, SETTLED_US + 1), "a second jump restarts the wait"
    assert found.offset_us == EPOCH


def test_clock_that_keeps_jumping_is_not_accepted() -> None:
    found = wall_clock()
    for number in range(1, 10):
        assert found.read(EPOCH + number * HOUR, number * SETTLED_US)
    assert found.offset_us == EPOCH


def test_small_clock_adjustment_is_accepted_immediately() -> None:
    found = wall_clock()
    for number in range(1, 10):
        assert not found.read(EPOCH + number * SKEW, number)
    assert found.offset_us == found.raw_us == EPOCH + 9 * SKEW


def test_suspension_of_the_machine_is_not_a_clock_jump() -> None:
    found = wall_clock()
    assert not found.read(EPOCH + HOUR, 1, HOUR)
    assert found.offset_us == EPOCH + HOUR
    assert not found.read(EPOCH + 9 * HOUR, 2, 9 * HOUR)
    assert found.read(EPOCH + HOUR, 3, 9 * HOUR)


def test_clock_jump_is_accepted_on_time_even_if_the_machine_sleeps() -> None:
    found = wall_clock()
    found.read(EPOCH + HOUR, 1)
    assert not found.read(EPOCH + 2 * HOUR, 2, HOUR), "this is still the same jump"
    assert found.offset_us == EPOCH + HOUR
    found.read(EPOCH + 2 * HOUR, SETTLED_US + 1, HOUR)
    assert found.offset_us == EPOCH + 2 * HOUR


def test_log_time_converts_to_monotonic_time_and_back() -> None:
    found = LogTime()
    assert found.at(5) == 0, "the log has no timestamp yet"
    found.observe(EPOCH, 1_000)
    for due_us in range(EPOCH + 1, EPOCH + 100):
        at = found.when(due_us)
        assert found.at(at - 1) < due_us <= found.at(at)
    found.observe(EPOCH + 1, 11_000)
    assert found.at(11_000) == EPOCH + 9_000, "an old entry must not set log time back"


# --- log time ---------------------------------------------------------------------------------

DAY = 24 * HOUR


def write(cluster: CoreCluster, number: int) -> int:
    """Commit a command, and return the offset of its timestamp from the true time."""
    cluster.settle().submit(number)
    assert cluster.run(1_000, lambda: number in cluster.numbers())
    return log_time_us(cluster)


def test_time_us_of_leader_and_follower_advances_between_entries() -> None:
    cluster = CoreCluster()
    write(cluster, 1)
    cluster.run(1_000)
    for server in cluster.servers.values():
        assert 800 * MS < server.node.time_us - cluster.committed[-1].time_us <= 1_001 * MS


def set_clocks(cluster: CoreCluster, skew_us: int) -> None:
    for server in cluster.servers.values():
        server.skew_us = skew_us


@pytest.mark.parametrize("count", [1, 3])
def test_brief_jump_of_all_clocks_does_not_affect_log_time(count: int) -> None:
    """The clocks jump together, or there is only one clock, so the majority rule does not help."""
    cluster = CoreCluster(count)
    write(cluster, 1)
    set_clocks(cluster, DAY)
    for number in range(2, 7):
        assert abs(write(cluster, number)) < SKEW
        cluster.run(1_000)
    set_clocks(cluster, 0)
    assert abs(write(cluster, 7)) < SKEW


@pytest.fixture
def quick_settling(monkeypatch: pytest.MonkeyPatch) -> None:
    """Accept a jump after three seconds instead of sixty, which saves most of the heartbeats."""
    monkeypatch.setattr("distinv.core.clocks.SETTLED_US", 3_000 * MS)


def ahead(count: int) -> CoreCluster:
    """Return a cluster whose clocks were a day ahead for long enough to be accepted, and were then
    corrected.
    """
    cluster = CoreCluster(count)
    write(cluster, 1)
    set_clocks(cluster, DAY)
    cluster.run(5_000)
    assert abs(write(cluster, 2) - DAY) < SKEW, "a persistent jump must be accepted"
    set_clocks(cluster, 0)
    cluster.run(5_000)
    return cluster


def assert_time_advances(cluster: CoreCluster) -> None:
    """Assert that log time advances slightly slower than real time."""
    before, began = cluster.committed[-1].time_us, cluster.now
    cluster.run(60_000)
    write(cluster, 100)
    passed_us, took_us = cluster.committed[-1].time_us - before, cluster.now - began
    assert took_us * 8 // 10 < passed_us < took_us


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.usefixtures("quick_settling")
def test_log_time_advances_even_if_it_is_ahead_of_the_wall_clocks(count: int) -> None:
    """If log time waited for the clocks to catch up, nothing would expire for a day."""
    cluster = ahead(count)
    write(cluster, 3)
    assert_time_advances(cluster)


@pytest.mark.slow
@pytest.mark.usefixtures("quick_settling")
def test_log_time_advances_after_a_leader_change() -> None:
    cluster = ahead(3)
    write(cluster, 3)
    cluster.settle().crash()
    assert_time_advances(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.usefixtures("quick_settling")
def test_log_time_advances_after_all_servers_restart(count: int) -> None:
    cluster = ahead(count)
    for server in cluster.servers.values():
        server.crash()
    for server in cluster.servers.values():
        server.start()
    write(cluster, 3)
    assert_time_advances(cluster)


@pytest.mark.slow
@pytest.mark.usefixtures("quick_settling")
def test_log_time_advances_after_a_snapshot() -> None:
    cluster = ahead(3)
    leader = cluster.settle()
    late = cluster[1 if leader.id != 1 else 2]
    late.crash()
    write(cluster, 3)
    late.start()
    late.install(leader)
    leader.crash()
    cluster.elect(late.id)
    assert_time_advances(cluster)


@pytest.mark.slow
@pytest.mark.usefixtures("quick_settling")
def test_clocks_eventually_catch_up_with_log_time() -> None:
    cluster = CoreCluster()
    write(cluster, 1)
    set_clocks(cluster, 2 * SKEW)
    cluster.run(5_000)
    write(cluster, 2)
    set_clocks(cluster, 0)
    cluster.run(3_000 + 10 * 2 * SKEW // MS + 1_000)
    assert abs(write(cluster, 3)) < 100 * MS
