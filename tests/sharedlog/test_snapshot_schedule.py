"""The rules by which a relay decides to save a snapshot, or to hold the log for a peer."""

from random import Random

from distinv.config import Limits, Timing
from distinv.entry import NO_BALLOT, NO_HASH, ClusterId, Position, SnapshotHead, VoterSet
from distinv.sharedlog.snapshot_schedule import SnapshotSchedule

LIMITS = Limits()
DUE_ENTRIES = 2 * LIMITS.log_keep_entries


def new_schedule() -> SnapshotSchedule:
    return SnapshotSchedule(Timing(), LIMITS, 0, Random(1))


def head(index: int, size_bytes: int = 1) -> SnapshotHead:
    return SnapshotHead(
        position=Position(index, NO_BALLOT, NO_HASH),
        time_us=0,
        voters_index=1,
        voters_ballot=NO_BALLOT,
        voters=VoterSet("shop", ClusterId(1), ()),
        size_bytes=size_bytes,
        digest=bytes(16),
    )


def test_snapshot_is_due_after_twice_the_kept_entries_or_bytes() -> None:
    schedule = new_schedule()
    schedule.end_saving(head(100))
    assert not schedule.has_grown_enough(100 + DUE_ENTRIES - 1, rank=1)
    assert schedule.has_grown_enough(100 + DUE_ENTRIES, rank=1)
    schedule.payload_bytes = 2 * LIMITS.log_keep_bytes
    assert schedule.has_grown_enough(100, rank=1)
    schedule.begin_saving()
    assert not schedule.has_grown_enough(100, rank=1)


def test_second_server_waits_twice_as_long_for_a_snapshot() -> None:
    schedule = new_schedule()
    assert not schedule.has_grown_enough(2 * DUE_ENTRIES - 1, rank=2)
    assert schedule.has_grown_enough(2 * DUE_ENTRIES, rank=2)


def test_snapshot_of_a_large_store_waits_for_the_log_to_grow_in_proportion() -> None:
    schedule = new_schedule()
    schedule.end_saving(head(100, size_bytes=100 << 30))
    schedule.payload_bytes = (LIMITS.log_growth_percent << 30) - 1
    assert not schedule.has_grown_enough(100, rank=1)
    schedule.payload_bytes += 1
    assert schedule.has_grown_enough(100, rank=1)


def test_log_is_held_until_the_peer_falls_silent_or_the_log_is_too_large() -> None:
    schedule = new_schedule()
    schedule.peer_lags_until_us = 50
    schedule.payload_bytes = LIMITS.log_hold_bytes - 1
    assert schedule.must_hold_log(applied=0, time_us=49)
    assert not schedule.must_hold_log(applied=0, time_us=50)
    schedule.payload_bytes += 1
    assert not schedule.must_hold_log(applied=0, time_us=49)


def test_snapshot_that_ends_a_hold_does_not_start_another_one() -> None:
    schedule = new_schedule()
    schedule.peer_lags_until_us = 50
    schedule.payload_bytes = LIMITS.log_hold_bytes
    schedule.begin_saving()
    assert not schedule.must_hold_log(applied=0, time_us=49)
    schedule.end_saving(head(1))
    assert schedule.must_hold_log(applied=1, time_us=49)


def test_unusable_snapshot_counts_only_once_it_is_replaced() -> None:
    schedule = new_schedule()
    assert not schedule.has_usable_snapshot
    schedule.latest = schedule.unusable = head(100)
    schedule.end_saving(None)
    assert not schedule.has_usable_snapshot
    schedule.end_saving(head(200))
    assert schedule.has_usable_snapshot
