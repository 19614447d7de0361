"""Tests of reading the end of a journal without holding its lock."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from storage_kit import reopened, segment_names

from distinv.entry import ORIGIN, Ballot, Entry, EntryKind, Position, make_entry
from distinv.storage.api import EntryRecord, IdentityRecord, TruncateRecord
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


def test_read_tail_omits_truncated_entries_in_all_segments(journal: Journal) -> None:
    log = append(journal, ORIGIN, 30)[:12]
    journal.commit([TruncateRecord(12)])
    log += append(journal, log[-1].position, 5, term=2)
    assert len(segment_names(journal.data_dir)) > 2
    for index, after in enumerate([ORIGIN, *[entry.position for entry in log]]):
        assert read_tail(journal.directory, after) == Tail(tuple(log[index:]), 7, None)


def test_read_tail_returns_nothing_if_the_start_position_has_a_wrong_hash(journal: Journal) -> None:
    first = append(journal, ORIGIN, 3)[0]
    assert read_tail(journal.directory, first.position._replace(hash=bytes(16))).entries == ()


@pytest.mark.parametrize(("written_bytes", "is_damage"), [(0, False), (10, True)])
def test_read_tail_stops_at_an_unfinished_write(
    journal: Journal, written_bytes: int, is_damage: bool
) -> None:
    """A reader can miss all or part of one write's sector, and still see the next write."""
    (first,) = append(journal, ORIGIN, 1)
    path = segment_path(journal.directory, 1)
    end = -(-len(path.read_bytes().rstrip(b"\0")) // 512) * 512
    append(journal, first.position, 2)
    with path.open("r+b") as file:
        file.seek(end + written_bytes)
        file.write(bytes(512 - written_bytes))
    tail = read_tail(journal.directory, ORIGIN)
    assert (tail.entries, tail.error is not None) == ((first,), is_damage)
