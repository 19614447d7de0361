"""Tests that compaction deletes obsolete segments and nothing else."""

import errno
import os
from concurrent.futures import wait
from pathlib import Path
from random import Random

import pytest
from storage_kit import (
    SMALL_SEGMENT,
    CrashingFiles,
    FailingFiles,
    KeepingFiles,
    QuickFiles,
    journal,
    read_back,
    reopened,
    segment_names,
)
from support.sweeps import sweep

from distinv.entry import ORIGIN, Ballot, Entry, Position, make_entry
from distinv.errors import CorruptLog, StorageError
from distinv.storage.api import (
    BaseRecord,
    BootstrapRecord,
    EntryRecord,
    PromiseRecord,
    Record,
    TruncateRecord,
)
from distinv.storage.journal import Journal
from distinv.testing.conformance.storage_fixtures import (
    BOOTSTRAP,
    IDENTITY,
    PROMISE,
    base_at,
    contents_of,
    log_of,
    records_of,
)


def filled(path: Path, count: int = 20, size_bytes: int = 900) -> list[Entry]:
    """Write and close a journal with `count` entries, two or three per segment."""
    entries = log_of(*(bytes([number]) * size_bytes for number in range(count)))
    storage, _ = reopened(path)
    storage.commit([IDENTITY, PROMISE, BOOTSTRAP])
    for entry in entries:
        storage.commit(records_of([entry]))
    storage.close()
    return entries


def wait_for_removals(storage: Journal) -> None:
    """Wait until the background removal of segments has finished."""
    if storage._dropping is not None:
        wait([storage._dropping])


# --- which segments are deleted ---------------------------------------------------------------


@pytest.mark.parametrize("kept", [0, 1, 2, 3, 7, 19])
def test_segments_below_the_base_are_deleted(kept: int, tmp_path: Path) -> None:
    entries = filled(tmp_path)
    before = segment_names(tmp_path)
    storage, _ = reopened(tmp_path)
    base = base_at(entries[19 - kept].position)
    storage.commit([base])
    storage.close()
    after = segment_names(tmp_path)
    assert after == before[-len(after) :], "only the oldest segments may be deleted"
    assert len(after) <= 3 + kept // 2
    expected = (tuple(entries[20 - kept :]), BOOTSTRAP, base, PROMISE.ballot)
    found, _ = read_back(tmp_path)
    assert (found.entries, found.birth, found.base, found.promised) == expected


@pytest.mark.slow
def test_compaction_bounds_disk_and_memory_use(tmp_path: Path) -> None:
    storage, _ = reopened(tmp_path)
    entries = log_of(*(b"x" * (number * 7 % 1_500) for number in range(400)))
    for entry in entries:
        records = records_of([entry])
        if entry.index > 12:
            records.append(base_at(entries[entry.index - 11].position))
        storage.commit(records)
        wait_for_removals(storage)
        assert len(segment_names(tmp_path)) <= 12
        assert len(storage._state.locations) <= 12
        assert len(storage._state.starts) <= 12
    storage.close()
    assert list(read_back(tmp_path)[0].entries) == entries[390:]


def test_installed_snapshot_leaves_at_most_two_segments(tmp_path: Path) -> None:
    filled(tmp_path)
    storage, _ = reopened(tmp_path)
    base = base_at(Position(1_000, Ballot(4, 8), bytes(range(16))))
    storage.commit([base])
    entries = log_of(b"on", after=base.position, ballot=Ballot(4, 8))
    storage.commit(records_of(entries))
    storage.close()
    assert len(segment_names(tmp_path)) <= 2
    found, _ = read_back(tmp_path)
    assert (found.base, found.entries, found.node) == (base, tuple(entries), IDENTITY.node)


def test_segments_without_entries_are_deleted_after_compaction(tmp_path: Path) -> None:
    entries = filled(tmp_path, 4)
    storage, _ = reopened(tmp_path)
    storage.commit([base_at(entries[3].position)])
    for number in range(100):
        storage.commit([PromiseRecord(Ballot(10, number))])
        wait_for_removals(storage)
    storage.close()
    assert len(segment_names(tmp_path)) <= 3
    assert read_back(tmp_path)[0].promised == Ballot(10, 99)


def test_no_segment_is_deleted_without_a_base(tmp_path: Path) -> None:
    storage, _ = reopened(tmp_path)
    for number in range(50):
        storage.commit([PromiseRecord(Ballot(10, number))])
    storage.close()
    assert segment_names(tmp_path)[0] == 1
    assert len(segment_names(tmp_path)) > 5


def test_recovered_entries_are_readable_until_compacted(tmp_path: Path) -> None:
    entries = filled(tmp_path)
    storage, recovered = reopened(tmp_path)
    storage.commit([base_at(entries[14].position)])
    wait_for_removals(storage)
    assert list(recovered.entries[15:]) == entries[15:]
    with pytest.raises(StorageError):
        recovered.entries[0]
    storage.close()


class HookedFiles(QuickFiles):
    """Runs a one-time callback just before a segment is opened for reading."""

    def open(self, path: Path, flags: int) -> int:
        if flags == os.O_RDONLY and (first := self.__dict__.pop("first", None)) is not None:
            first()
        return super().open(path, flags)


def test_read_racing_with_compaction_reports_missing_entries(tmp_path: Path) -> None:
    """The error must say that the entries are gone, not that a file could not be opened."""
    entries = filled(tmp_path)
    files = HookedFiles()
    storage = journal(tmp_path, files)
    storage.recover()

    def compact() -> None:
        storage.commit([base_at(entries[14].position)])
        wait_for_removals(storage)

    files.__dict__["first"] = compact
    with pytest.raises(StorageError, match=r"entries 3\.\.4 are not in the log \(16\.\.20\)"):
        storage.read(3, 4, 10_000)
    assert storage.read(16, 20, 10_000) == entries[15:]
    storage.close()


# --- when segments are deleted ----------------------------------------------------------------


def test_segments_are_deleted_only_after_the_base_is_durable(tmp_path: Path) -> None:
    entries = filled(tmp_path)
    files = FailingFiles()
    storage = journal(tmp_path, files)
    storage.recover()
    files.calls.clear()
    storage.commit([base_at(entries[17].position)])
    storage.close()
    names = [name for name, _ in files.calls if name in ("sync_data", "remove", "sync_directory")]
    removed = [what for name, what in files.calls if name == "remove"]
    assert names[0] == "sync_data"
    assert names.count("remove") == len(removed) > 5
    assert removed == sorted(removed), "segments must be deleted oldest first"
    for at, name in enumerate(names):
        assert name != "remove" or names[at + 1] == "sync_directory", "each removal must be synced"


def test_no_segment_is_deleted_if_syncing_the_base_fails(tmp_path: Path) -> None:
    entries = filled(tmp_path)
    before, names = read_back(tmp_path), segment_names(tmp_path)
    files = FailingFiles(failing={"sync_data": errno.EIO})
    storage = journal(tmp_path, files)
    storage.recover()
    with pytest.raises(StorageError):
        storage.commit([base_at(entries[17].position)])
    storage.close()
    assert "remove" not in [name for name, _ in files.calls]
    assert segment_names(tmp_path) == names
    assert before[0].entries == tuple(entries)


@pytest.mark.parametrize("operation", ["remove", "sync_directory"])
def test_failure_to_delete_a_segment_stops_the_journal(operation: str, tmp_path: Path) -> None:
    entries = filled(tmp_path)
    files = FailingFiles()
    storage = journal(tmp_path, files)
    storage.recover()
    files.failing[operation] = errno.EIO
    base = base_at(entries[17].position)
    storage.commit([base])
    wait_for_removals(storage)
    files.failing.clear()
    for _ in range(2):
        with pytest.raises(StorageError, match="a file operation failed"):
            storage.commit([PROMISE])
    storage.close()
    found, _ = read_back(tmp_path)
    assert (found.base, found.entries) == (base, tuple(entries[18:]))


def test_leftover_segments_are_deleted_after_the_next_commit(tmp_path: Path) -> None:
    """A crash interrupted the compaction. Recovery alone must not delete anything."""
    entries = filled(tmp_path)
    storage = journal(tmp_path, KeepingFiles())
    storage.recover()
    storage.commit([base_at(entries[17].position)])
    storage.close()
    left = segment_names(tmp_path)
    assert left[0] == 1
    expected = read_back(tmp_path)
    assert segment_names(tmp_path) == left
    storage, _ = reopened(tmp_path)
    storage.commit([PROMISE])
    storage.close()
    assert len(segment_names(tmp_path)) <= 3
    assert read_back(tmp_path) == expected


# --- crashes ----------------------------------------------------------------------------------


class RandomLog:
    """Generates a random sequence of appends, truncations, compactions and snapshots."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.base: BaseRecord | None = None
        self.log: list[Entry] = []
        self.written = 0

    @property
    def before(self) -> Position:
        return self.base.position if self.base else ORIGIN

    @property
    def last(self) -> Position:
        return self.log[-1].position if self.log else self.before

    def commit(self) -> list[Record]:
        return [self.record() for _ in range(self.random.randint(1, 3))]

    def record(self) -> Record:
        self.written += 1
        random = self.random
        choice = random.random()
        if choice < 0.15:
            return PromiseRecord(Ballot(self.written, 1))
        if choice < 0.2:
            return BootstrapRecord(None, (self.written,))
        if choice < 0.3:
            del self.log[len(self.log) - min(len(self.log), random.randint(0, 6)) :]
            return TruncateRecord(self.last.index)
        if choice < 0.42 and self.log:
            at = random.randrange(len(self.log))
            self.base = base_at(self.log[at].position)
            del self.log[: at + 1]
            return self.base
        if choice < 0.46:
            index = max(self.before.index + 1, self.last.index + random.randint(-6, 6))
            digest = self.written.to_bytes(16, "big")
            self.base = base_at(Position(index, self.last.ballot, digest))
            self.log.clear()
            return self.base
        size_bytes = random.choice((10, 300, 900, 1_800, 4_000))
        payload = random.randbytes(size_bytes)
        self.log.append(make_entry(self.last, self.last.ballot, self.written, 2, payload))
        return EntryRecord(self.log[-1])


def torn(path: Path, files: CrashingFiles, records: list[Record]) -> None:
    """Crash a commit so that at most its first and third sectors are written."""
    storage = journal(path, files)
    storage.recover()
    files.survives = lambda part: part in (0, 2)
    with pytest.raises(StorageError, match="crashed while writing"):
        storage.commit(records)
    files.survives = None
    storage.close()


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(8), default=2))
def test_recovery_survives_crash_between_segment_removals(seed: int, tmp_path: Path) -> None:
    """The recovered state is the same however many obsolete segments remain."""
    model, files = RandomLog(seed), KeepingFiles()
    node = tmp_path / "node"
    storage = journal(node, files)
    storage.recover()
    checks = 0
    for _ in range(70):
        storage.commit(model.commit())
        if model.random.random() < 0.08:
            storage.close()
            large = make_entry(model.last, model.last.ballot, 1, 2, bytes(2_500))
            torn(node, files, [EntryRecord(large)])
            storage = journal(node, files)
            storage.recover()
        wait_for_removals(storage)
        if not files.removed:
            continue
        storage.close()
        for path in files.removed:
            path.unlink(missing_ok=True)
            found, _ = read_back(node)
            assert (found.base, list(found.entries)) == (model.base, model.log)
            checks += 1
        files.removed.clear()
        storage = journal(node, files)
        storage.recover()
    storage.close()
    assert checks > 20
    assert read_back(node)[0].entries == tuple(model.log)


def test_recovery_skips_the_oldest_segment_if_its_entries_were_truncated(tmp_path: Path) -> None:
    """The log was truncated to before the second segment, so a scan must start at the third.

    Recovery must still succeed if a crash leaves the second segment as the oldest.
    """
    storage = journal(tmp_path, KeepingFiles())
    storage.recover()
    old = log_of(*(b"x" * 1_000 for _ in range(4)))
    for entry in old:
        storage.commit(records_of([entry]))
    new = log_of(*(b"y" * 1_000 for _ in range(8)), after=old[0].position)
    storage.commit([TruncateRecord(1)])
    for entry in new:
        storage.commit(records_of([entry]))
    base = base_at(new[6].position)
    storage.commit([base])
    storage.close()
    expected = read_back(tmp_path)
    assert expected[0].base == base
    for number in segment_names(tmp_path)[:-2]:
        (tmp_path / "journal" / f"{number:010d}.segment").unlink()
        assert read_back(tmp_path) == expected, f"without 1..{number}"


# --- segments that are still needed -----------------------------------------------------------


def test_missing_live_segment_is_reported_as_corruption(tmp_path: Path) -> None:
    """Delete the oldest segment that survived compaction, then each later one in turn."""
    entries = filled(tmp_path)
    storage, _ = reopened(tmp_path)
    storage.commit([base_at(entries[9].position)])
    storage.close()
    names = segment_names(tmp_path)
    assert len(names) > 3
    for at, number in enumerate(names[:-1]):
        (tmp_path / "journal" / f"{number:010d}.segment").unlink()
        with pytest.raises(CorruptLog, match=f"{number:010d}.segment.*missing") as caught:
            read_back(tmp_path)
        if at == 0:
            assert "entries 11.." in str(caught.value)


def test_journal_is_corrupt_if_only_the_preallocated_segment_remains(tmp_path: Path) -> None:
    filled(tmp_path, 3)
    storage, _ = reopened(tmp_path)
    while storage._spare is None:
        storage.commit([PROMISE])
    storage.close()
    *used, spare = segment_names(tmp_path)
    assert spare > 1
    for number in used:
        (tmp_path / "journal" / f"{number:010d}.segment").unlink()
    with pytest.raises(CorruptLog, match="lacks all of its records"):
        read_back(tmp_path)


@pytest.mark.slow
def test_flipped_bit_in_compacted_journal_is_detected(tmp_path: Path) -> None:
    entries = filled(tmp_path)
    storage = journal(tmp_path, KeepingFiles())
    storage.recover()
    storage.commit([base_at(entries[14].position)])
    storage.commit(records_of(log_of(b"on", after=entries[-1].position)))
    storage.close()
    for number in segment_names(tmp_path)[:3]:
        (tmp_path / "journal" / f"{number:010d}.segment").unlink()
    random, found = Random(3), 0
    for path in sorted((tmp_path / "journal").iterdir()):
        data = path.read_bytes()
        end = len(data.rstrip(b"\0"))
        for at in random.sample(range(end), min(end, 40)):
            path.write_bytes(data[:at] + bytes((data[at] ^ 1 << at % 8,)) + data[at + 1 :])
            with pytest.raises(CorruptLog):
                read_back(tmp_path)
            found += 1
        path.write_bytes(data)
    assert found > 100
    assert read_back(tmp_path)[0].entries[:5] == tuple(entries[15:])


def test_base_can_be_committed_when_the_segment_is_full(tmp_path: Path) -> None:
    entries = filled(tmp_path, 4)
    storage, _ = reopened(tmp_path)
    large = base_at(entries[1].position)
    while storage._segment is not None and storage._segment.sectors_left:
        storage.commit([PROMISE])
    storage.commit([large, *records_of(log_of(b"z" * SMALL_SEGMENT, after=entries[3].position))])
    storage.close()
    storage, recovered = reopened(tmp_path)
    assert contents_of(recovered).base == large
    assert [entry.index for entry in recovered.entries] == [3, 4, 5]
    storage.close()
