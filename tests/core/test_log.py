"""`Log` compared with a plain list, and the search for the point where two logs diverge."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.core.core_harness import bootstrap_entry, log_of, voter_set

from distinv.config import Limits
from distinv.core.events import InvariantBroken
from distinv.core.log import Log, more_up_to_date
from distinv.entry import (
    NO_BALLOT,
    ORIGIN,
    Ballot,
    Entry,
    EntryKind,
    NodeId,
    Position,
    encode_voters,
    make_entry,
)
from distinv.storage.api import BaseRecord

CACHE = 1 << 20


def entry_after(previous: Position, ballot: Ballot, payload: bytes) -> Entry:
    return make_entry(previous, ballot, 0, EntryKind.NOOP, payload)


def log_from(entries: list[Entry], cache_bytes: int = CACHE) -> Log:
    return Log(entries, cache_bytes=cache_bytes)


steps = st.lists(
    st.one_of(
        st.tuples(st.just("append"), st.integers(0, 2)),
        st.tuples(st.just("truncate"), st.integers(0, 12)),
    ),
    max_size=30,
)


@given(steps)
def test_log_behaves_like_a_list_under_append_and_truncate(script: list[tuple[str, int]]) -> None:
    log, model, term = log_from([]), list[Entry](), 1
    for step, (kind, number) in enumerate(script):
        if kind == "append":
            term += number
            entry = entry_after(log.last, Ballot(term, NodeId(1)), str(step).encode())
            log.append(entry)
            model.append(entry)
        else:
            kept = min(number, len(model))
            log.truncate(kept)
            del model[kept:]
        assert log.last_index == len(model)
        assert [log.position(index + 1) for index in range(len(model))] == [
            entry.position for entry in model
        ]
        assert log.last == (model[-1].position if model else ORIGIN)
        assert [log.body(index + 1) for index in range(len(model))] == model
        assert log.position(len(model) + 1) is None
        assert all(log.holds(entry.position) for entry in model)


def test_invalid_append_or_truncate_breaks_an_invariant() -> None:
    log = log_from(log_of([1], (2, 1)))
    with pytest.raises(InvariantBroken, match="does not follow"):
        log.append(entry_after(Position(5, NO_BALLOT, b""), Ballot(3, NodeId(1)), b""))
    with pytest.raises(InvariantBroken, match="does not follow"):
        log.append(entry_after(log.last, Ballot(1, NodeId(1)), b""))
    with pytest.raises(InvariantBroken, match="cannot truncate"):
        log.truncate(3)


def test_applied_bodies_are_evicted_except_for_voter_entries() -> None:
    entries = [bootstrap_entry([1])]
    for _ in range(10):
        entries.append(entry_after(entries[-1].position, Ballot(1, NodeId(1)), bytes(100)))
    log = log_from(entries, cache_bytes=300)
    log.evict_bodies(0)
    assert log.body(2) is not None, "not applied yet"
    log.evict_bodies(11)
    assert log.body(1) is not None, "voter entries are never evicted"
    assert log.body(2) is None
    assert log.body(11) is not None
    assert log.bodies(2, 11, 10_000) is None, "evicted entries must be read from storage"
    assert log.bodies(10, 11, 10_000) == entries[9:]
    log.truncate(9)
    log.append(entry_after(log.last, Ballot(2, NodeId(1)), b"other"))
    assert log.body(10) is not None


def test_log_returns_at_least_one_entry_despite_the_size_limit() -> None:
    log = log_from(log_of([1], *[(1, 1)] * 5))
    assert log.bodies(2, 6, 0) == [log.body(2)]
    assert log.bodies(5, 4, 100) == []


@pytest.mark.parametrize(
    ("payload_bytes", "keep_entries", "kept"), [(100, 10, 10), (10_000, 1_000, 4), (0, 12, 12)]
)
def test_log_is_bounded_in_entries_and_in_bytes(
    payload_bytes: int, keep_entries: int, kept: int
) -> None:
    """With megabyte batches, a limit on the number of entries alone would let the log grow to
    gigabytes.
    """
    limits = Limits(log_keep_entries=keep_entries, log_keep_bytes=40_000)
    log, longest, compacted = log_from(log_of([1])), 0, 0
    for _ in range(200):
        log.append(entry_after(log.last, Ballot(2, NodeId(1)), bytes(payload_bytes)))
        if log.should_compact(limits):
            log.compact(
                log.base_at(log.compactable_index(limits.log_keep_entries, limits.log_keep_bytes))
            )
            compacted += 1
            assert log.last_index - log.base.index == kept
        longest = max(longest, log.last_index - log.base.index)
    assert compacted > 1
    assert kept < longest <= kept + kept // 4 + 2


logs = st.lists(st.integers(0, 3), max_size=12).map(
    lambda jumps: log_of([1, 2], *[(1 + sum(jumps[: at + 1]), 1) for at in range(len(jumps))])
)


@given(logs, st.integers(0, 15), st.integers(0, 20))
def test_log_finds_the_last_index_that_could_match_another_log(
    entries: list[Entry], index: int, term: int
) -> None:
    log, ballot = log_from(entries), Ballot(term, NodeId(1))
    fitting = [entry.index for entry in entries if entry.index <= index and entry.ballot <= ballot]
    assert log.guess_match(index, ballot) == max(fitting, default=0)


def agreement(one: list[Entry], other: list[Entry]) -> int:
    pairs = zip(one, other, strict=False)
    return next((at for at, (a, b) in enumerate(pairs) if a != b), min(len(one), len(other)))


@given(logs, logs)
def test_probing_finds_a_common_prefix_of_two_logs(mine: list[Entry], theirs: list[Entry]) -> None:
    """Simulate a leader that probes a follower, going back to the follower's guess after each
    mismatch.
    """
    leader, follower = log_from(mine), log_from(theirs)
    at, probes = leader.last_index, 0
    while True:
        probe = leader.position(at)
        assert probe is not None
        if follower.holds(probe):
            break
        conflict = follower.position(at) is not None
        guess = follower.guess_match(at - conflict, probe.ballot)
        assert guess < at, "every response must lead further back"
        at, probes = guess, probes + 1
    assert at <= agreement(mine, theirs)
    assert probes <= len(mine)


def test_log_with_a_newer_ballot_is_more_up_to_date_than_a_longer_log() -> None:
    low, high = Ballot(1, NodeId(9)), Ballot(2, NodeId(1))
    longer, newer = Position(50, low, b""), Position(3, high, b"")
    assert more_up_to_date(newer, longer)
    assert not more_up_to_date(longer, newer)
    assert more_up_to_date(Position(4, high, b""), newer)
    assert not more_up_to_date(newer, newer)


def test_bytes_after_counts_only_later_payloads() -> None:
    entries = log_of((1, 2, 3), (1, 1), (1, 1))
    sizes = [len(entry.payload) for entry in entries]
    log = log_from(entries)
    assert [log.bytes_after(index) for index in range(4)] == [sum(sizes[at:]) for at in range(4)]
    assert log_from([]).bytes_after(0) == 0


@pytest.mark.parametrize(("index", "voters"), [(1, (1, 2, 3)), (2, (1, 2, 3)), (3, (1, 2, 4))])
def test_base_has_the_voters_in_effect_after_its_entry(index: int, voters: tuple[int, ...]) -> None:
    log = log_from(log_of((1, 2, 3), (1, 1)))
    swap = encode_voters(voter_set((1, 2, 4)))
    log.append(make_entry(log.last, log.last.ballot, 0, EntryKind.VOTERS, swap))
    assert log.base_at(index).voters.ids == voters


def varied_entries() -> list[Entry]:
    """Return 8 entries, each with its own ballot, time and size. 1, 3 and 6 are voter sets."""
    entries = [bootstrap_entry((1, 2, 3))]
    for index in range(2, 9):
        kind, payload = EntryKind.NOOP, bytes(index)
        if index in (3, 6):
            kind, payload = EntryKind.VOTERS, encode_voters(voter_set((1, 2, 10 + index)))
        ballot = Ballot(index, NodeId(1))
        entries.append(make_entry(entries[-1].position, ballot, 100 * index, kind, payload))
    return entries


def indexes_in_memory(log: Log) -> list[int]:
    return [index for index in range(1, 9) if log.body(index) is not None]


def test_base_has_the_time_of_its_entry_and_the_ballot_of_its_voters() -> None:
    entries = varied_entries()
    expected = BaseRecord(entries[4].position, 500, 3, entries[2].ballot, voter_set((1, 2, 13)))
    assert log_from(entries).base_at(5) == expected


@pytest.mark.parametrize("index", [3, 4])
@pytest.mark.parametrize("is_installed", [False, True])
def test_log_keeps_its_voter_sets_after_a_compaction_or_snapshot(
    index: int, is_installed: bool
) -> None:
    entries = varied_entries()
    whole, log = log_from(entries), log_from(entries)
    if is_installed:
        log.install(whole.base_at(index))
        for entry in entries[index:]:
            log.append(entry)
    else:
        log.compact(whole.base_at(index))
    assert log.voter_indexes == (3, 6)
    assert [log.voters_at(at).ids for at in (3, 6)] == [(1, 2, 13), (1, 2, 16)]
    assert [log.ballot_at(at).term for at in (3, 6)] == [3, 6]
    assert log.ballot_at(2) == NO_BALLOT
    assert [log.base_at(at) for at in (5, 7)] == [whole.base_at(at) for at in (5, 7)]
    assert indexes_in_memory(log) == list(range(index + 1, 9))


@pytest.mark.parametrize("index", [4, 5, 7])
def test_truncation_of_a_compacted_log_leaves_nothing_of_the_dropped_entries(index: int) -> None:
    entries = varied_entries()
    log = log_from(entries)
    log.compact(log.base_at(4))
    log.truncate(index)
    assert log.last_time_us == 100 * index
    assert not log.holds(entries[index].position)
    assert indexes_in_memory(log) == list(range(5, index + 1))
    other = make_entry(log.last, Ballot(9, NodeId(2)), 999, EntryKind.NOOP, b"abc")
    log.append(other)
    assert log.holds(other.position)
    assert log.base_at(other.index).time_us == 999
    assert log.bytes_after(index) == 3


def test_first_dissolution_stands_until_its_own_entry_is_truncated() -> None:
    log = log_from(log_of([1], (1, 1)))
    first = make_entry(log.last, log.last.ballot, 0, EntryKind.DISSOLVED, b"first")
    log.append(first)
    log.append(make_entry(log.last, log.last.ballot, 0, EntryKind.DISSOLVED, b"second"))
    assert log.dissolved == first
    log.truncate(first.index)
    assert log.dissolved == first
    log.truncate(first.index - 1)
    assert log.dissolved is None


def test_size_limit_of_bodies_applies_to_their_sum() -> None:
    entries = varied_entries()
    assert log_from(entries).bodies(4, 8, max_bytes=4 + 5) == entries[3:5]


def test_bodies_end_before_the_first_evicted_entry() -> None:
    entries = varied_entries()
    log = log_from(entries, cache_bytes=0)
    log.evict_bodies(4)
    assert indexes_in_memory(log) == [1, 3, 5, 6, 7, 8]
    assert log.bodies(3, 8, CACHE) == [entries[2]]
