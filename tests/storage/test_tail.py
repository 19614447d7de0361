"""Tests of reading the end of a journal without holding its lock."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random

import pytest
from storage_kit import overwrite, reopened, segment_names

from distinv.entry import ORIGIN, Ballot, Entry, EntryKind, Position, VoterSet, make_entry
from distinv.storage.api import BaseRecord, EntryRecord, IdentityRecord, TruncateRecord
from distinv.storage.journal import Journal
from distinv.storage.segments import segment_path
from distinv.storage.tail import Tail, read_tail


@pytest.fixture
def journal(tmp_path: Path) -> Iterator[Journal]:
    with closing(reopened(tmp_path)[0]) as storage:
        storage.commit([IdentityRecord(7, "shop")])
        yield storage


def append(journal: Journal, previous: Position, count: int, term: int = 1) -> list[Entry]:
    entries = []
    for _ in range(count):
        entries.append(make_entry(previous, Ballot(term, 7), 0, EntryKind.COMMANDS, bytes(600)))
        journal.commit([EntryRecord(entries[-1])])
        previous = entries[-1].position
    return entries


@pytest.mark.slow
def test_read_tail_omits_truncated_entries_in_all_segments(journal: Journal) -> None:
    log = append(journal, ORIGIN, 30)[:12]
    journal.commit([TruncateRecord(12)])
    log += append(journal, log[-1].position, 5, term=2)
    assert len(segment_names(journal.data_dir)) > 2
    for index, after in enumerate([ORIGIN, *[entry.position for entry in log]]):
        assert read_tail(journal.directory, after) == Tail(tuple(log[index:]), 7, None, "shop", 17)


def test_read_tail_returns_nothing_if_the_start_position_has_a_wrong_hash(journal: Journal) -> None:
    first = append(journal, ORIGIN, 3)[0]
    assert read_tail(journal.directory, first.position._replace(hash=bytes(16))).entries == ()


@pytest.mark.parametrize("written_bytes", [0, 10])
def test_read_tail_stops_at_an_unfinished_write(journal: Journal, written_bytes: int) -> None:
    """A reader can miss all or part of one write's sector, and still see the next write."""
    (first,) = append(journal, ORIGIN, 1)
    path = segment_path(journal.directory, 1)
    end = -(-len(path.read_bytes().rstrip(b"\0")) // 512) * 512
    append(journal, first.position, 2)
    with path.open("r+b") as file:
        file.seek(end + written_bytes)
        file.write(bytes(512 - written_bytes))
    tail = read_tail(journal.directory, ORIGIN)
    assert (tail.entries, tail.error is not None) == ((first,), True)


def segments(journal: Journal) -> list[Path]:
    journal.close()  # This waits for the spare segment.
    return sorted(journal.directory.glob("*.segment"))


def sector_of(journal: Journal, entry: Entry) -> tuple[Path, int]:
    """Return the file and the offset of the sector in which an entry ends."""
    path = next(path for path in segments(journal) if entry.hash in path.read_bytes())
    return path, path.read_bytes().index(entry.hash) // 512 * 512


@pytest.mark.slow
def test_read_tail_is_unaffected_by_a_flipped_bit_in_any_sector(journal: Journal) -> None:
    log, random = append(journal, ORIGIN, 9), Random(1)
    for path in segments(journal):
        data = path.read_bytes()
        for start in range(0, len(data), 512):
            offset = start + random.randrange(512 if start else 32)
            overwrite(path, offset, bytes([data[offset] ^ 1 << random.randrange(8)]))
            assert read_tail(journal.directory, ORIGIN) == Tail(tuple(log), 7, None, "shop", 9)
            path.write_bytes(data)


@pytest.mark.slow
@pytest.mark.parametrize("filler", [b"\0", b"X"])
@pytest.mark.parametrize("index", range(1, 12))
def test_read_tail_reports_a_lost_sector_only_if_it_needs_the_entry(
    journal: Journal, index: int, filler: bytes
) -> None:
    log = append(journal, ORIGIN, 12)
    overwrite(*sector_of(journal, log[index - 1]), filler * 512)
    for stored, after in enumerate([ORIGIN, *[entry.position for entry in log]]):
        tail = read_tail(journal.directory, after)
        if stored >= index:
            assert (tail.entries, tail.error) == (tuple(log[stored:]), None)
        else:
            assert tail.entries == tuple(log[stored : index - 1])
            assert ".segment, byte " in str(tail.error)


def test_read_tail_finds_the_intact_entries_of_a_damaged_write(journal: Journal) -> None:
    old = make_entry(ORIGIN, Ballot(1, 7), 0, EntryKind.COMMANDS, bytes(600))
    new = make_entry(old.position, Ballot(1, 7), 0, EntryKind.COMMANDS, b"new")
    journal.commit([EntryRecord(old), EntryRecord(new)])
    (last,) = append(journal, new.position, 1)
    path, offset = sector_of(journal, old)
    overwrite(path, offset - 512, b"X" * 512)
    tail = read_tail(journal.directory, old.position)
    assert (tail.entries, tail.error) == ((new, last), None)


def test_read_tail_reports_a_lost_last_write_but_not_damage_in_unused_space(tmp_path: Path) -> None:
    journal = Journal(tmp_path, segment_bytes=64 * 512)
    journal.recover()
    journal.commit([IdentityRecord(7, "shop")])
    (entry,) = append(journal, ORIGIN, 1)
    path, offset = sector_of(journal, entry)
    overwrite(path, 0, b"X" * 512)
    overwrite(path, offset + 20 * 512, b"X" * 512)
    assert read_tail(journal.directory, ORIGIN) == Tail((entry,), 7, None, "shop", 1)
    overwrite(path, offset + 1024, b"X" * 512)
    assert read_tail(journal.directory, ORIGIN).error is not None


def test_read_tail_reports_a_segment_that_was_cut(journal: Journal) -> None:
    first, _ = append(journal, ORIGIN, 2)
    path, offset = sector_of(journal, first)
    path.write_bytes(path.read_bytes()[: offset + 512])
    assert read_tail(journal.directory, first.position).error is not None


def test_read_tail_reports_a_segment_that_was_zeroed(journal: Journal) -> None:
    path, _ = sector_of(journal, append(journal, ORIGIN, 1)[0])
    path.write_bytes(bytes(path.stat().st_size))
    assert read_tail(journal.directory, ORIGIN).error is not None


def test_read_tail_drops_replaced_entries_if_the_truncation_is_lost(journal: Journal) -> None:
    old = append(journal, ORIGIN, 2)
    journal.commit([TruncateRecord(1)])
    new = append(journal, old[0].position, 1, term=2)
    path, offset = sector_of(journal, old[1])
    overwrite(path, offset + 512, b"X" * 512)
    tail = read_tail(journal.directory, ORIGIN)
    assert (tail.entries, tail.error) == ((old[0], *new), None)


def test_read_tail_follows_a_snapshot_that_replaced_the_log(journal: Journal) -> None:
    old = append(journal, ORIGIN, 3)
    base = Position(2, Ballot(2, 7), b"s" * 16)
    assert read_tail(journal.directory, base).differs
    journal.commit([BaseRecord(base, 0, 1, Ballot(1, 7), VoterSet("shop", 1, ()))])
    assert read_tail(journal.directory, base) == Tail((), 7, None, "shop", 2)
    outdated = read_tail(journal.directory, old[0].position)
    assert (outdated.entries, outdated.error is not None) == ((), True)


@pytest.mark.parametrize("keeps_older", [True, False])
def test_read_tail_reports_that_the_last_used_segment_is_missing(
    journal: Journal, keeps_older: bool
) -> None:
    log = append(journal, ORIGIN, 30)
    last_used, _ = sector_of(journal, log[-1])
    assert segments(journal)[-1] > last_used  # Only the blank spare segment follows.
    for path in segments(journal):
        if path == last_used or (path < last_used and not keeps_older):
            path.unlink()
    assert "missing" in str(read_tail(journal.directory, log[0].position).error)
