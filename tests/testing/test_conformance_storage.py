"""The built-in storages pass the suite, and each of its tests catches a broken plugin."""

import os
import threading
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import msgspec
import pytest
from attrs import evolve
from diary import Diary, frame

from distinv.entry import Entry, NodeId
from distinv.errors import CorruptLog, StorageError
from distinv.storage.api import (
    BaseRecord,
    BootstrapRecord,
    IdentityRecord,
    PromiseRecord,
    Record,
    Recovered,
    StorageContext,
    StorageFactory,
    TruncateRecord,
)
from distinv.storage.format import SECTOR_BYTES
from distinv.storage.journal import Journal, journal_storage
from distinv.storage.memory import MemoryStorage
from distinv.testing import StorageSuite


class MemoryStorages:
    """Factory that returns the same `MemoryStorage` for the same directory."""

    def __init__(self) -> None:
        self._kept: dict[tuple[str, Path], MemoryStorage] = {}

    def __call__(self, context: StorageContext) -> MemoryStorage:
        test = os.environ["PYTEST_CURRENT_TEST"]  # pytest 8 reuses the names of removed folders.
        return self._kept.setdefault((test, context.data_dir), MemoryStorage())


def small_journal(context: StorageContext) -> Journal:
    """Return a journal whose segments fill up after a few commits."""
    return Journal(context.data_dir, segment_bytes=8 * SECTOR_BYTES)


TestJournal = StorageSuite.of(journal_storage)
TestSmallJournal = StorageSuite.of(small_journal)
TestMemory = StorageSuite.of(MemoryStorages())
TestDiary = StorageSuite.of(Diary)


class InventsId(Diary):
    """Reports a server id for a new directory."""

    def recover(self) -> Recovered:
        found = super().recover()
        return evolve(found, node=found.node or NodeId(1))


class NewFileIsTorn(Diary):
    """Reports a new file as torn."""

    def recover(self) -> Recovered:
        found = super().recover()
        return evolve(found, torn=found.torn or found.node is None)


class DropsBootstrapRecords(Diary):
    def commit(self, records: Sequence[Record]) -> None:
        super().commit([record for record in records if not isinstance(record, BootstrapRecord)])


class KeepsFirstPromise(Diary):
    """Ignores every promise after the first."""

    def recover(self) -> Recovered:
        self.promised = False
        return super().recover()

    def commit(self, records: Sequence[Record]) -> None:
        kept = []
        for record in records:
            if not (isinstance(record, PromiseRecord) and self.promised):
                kept.append(record)
            self.promised = self.promised or isinstance(record, PromiseRecord)
        super().commit(kept)


class Overwriting(Diary):
    """Overwrites the start of the file after every restart."""

    def recover(self) -> Recovered:
        found = super().recover()
        self.before = 0
        return found

    def write(self, data: bytes) -> None:
        with self.path.open("r+b") as file:
            file.seek(self.before)
            file.write(data)
        self.before += len(data)


class ReadsTruncated(Diary):
    """Returns entries that were truncated."""

    def recover(self) -> Recovered:
        self.seen: dict[int, Entry] = {}
        return super().recover()

    def commit(self, records: Sequence[Record]) -> None:
        super().commit(records)
        self.seen |= {entry.index: entry for entry in self.kept._durable.entries}

    def read(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        self.check()
        return [self.seen[index] for index in range(first, last + 1)]


class TruncatesFirst(Diary):
    """Applies truncations before the other records of a commit."""

    def commit(self, records: Sequence[Record]) -> None:
        super().commit(sorted(records, key=lambda each: not isinstance(each, TruncateRecord)))


class IgnoresBases(Diary):
    """Ignores base records."""

    def commit(self, records: Sequence[Record]) -> None:
        super().commit([record for record in records if not isinstance(record, BaseRecord)])


class IgnoresDivergedBase(Diary):
    """Ignores a base record that does not match the log."""

    def commit(self, records: Sequence[Record]) -> None:
        log = self.kept._durable
        kept = [
            record
            for record in records
            if not isinstance(record, BaseRecord)
            or log.position(record.position.index) == record.position
        ]
        super().commit(kept)


class AppliesBaseFirst(Diary):
    """Applies base records before the other records of a commit."""

    def commit(self, records: Sequence[Record]) -> None:
        super().commit(sorted(records, key=lambda each: not isinstance(each, BaseRecord)))


class RejectsEmptyCommit(Diary):
    """Rejects empty commits."""

    def commit(self, records: Sequence[Record]) -> None:
        if not records:
            raise StorageError("nothing to commit")
        super().commit(records)


class RejectsLargeCommit(Diary):
    def write(self, data: bytes) -> None:
        if len(data) > 1 << 20:
            raise StorageError("too much for one commit")
        super().write(data)


class SharesLog(Diary):
    """Returns its mutable log as the recovered entries."""

    def recover(self) -> Recovered:
        return evolve(super().recover(), entries=self.kept._durable.entries)


class IgnoresMaxBytes(Diary):
    def read(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        return super().read(first, last, 1 << 30)


class ReturnsNoEntries(Diary):
    def read(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        return super().read(first, last, max_bytes) if max_bytes > 100 else []


class ShortReads(Diary):
    """Silently omits requested entries that do not exist."""

    def read(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        self.check()
        return self.kept._durable.entries[max(0, first - 1) : max(0, last)]


class SingleThreaded(Diary):
    """Works in only one thread, like an SQLite connection."""

    def recover(self) -> Recovered:
        self.thread = threading.get_ident()
        return super().recover()

    def read(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        if threading.get_ident() != self.thread:
            raise RuntimeError("wrong thread")
        return super().read(first, last, max_bytes)


class NotAtomic(Diary):
    """Commits each record separately."""

    def commit(self, records: Sequence[Record]) -> None:
        for record in records:
            super().commit([record])


class UsableAfterFailure(Diary):
    """Accepts further calls after a failed commit."""

    def commit(self, records: Sequence[Record]) -> None:
        self.check()
        before = self.kept
        try:
            super().commit(records)
        except StorageError:
            self.unusable_reason, self.kept = "", MemoryStorage()
            self.kept.recover()
            self.kept.commit([IdentityRecord(7, "shop")])
            assert before is not self.kept
            raise


class WrongException(Diary):
    """Raises `ValueError` instead of `StorageError`."""

    def check(self) -> None:
        if self.unusable_reason:
            raise ValueError(self.unusable_reason)


class ReadsAfterClose(Diary):
    """Allows reads after `close()`."""

    def read(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        return self.kept.read(first, last, max_bytes)


class Unlocked(Diary):
    def lock(self) -> None:
        pass


class Buffered(Diary):
    """Buffers writes until 20 kB have accumulated."""

    waiting = b""

    def write(self, data: bytes) -> None:
        self.waiting += data
        if len(self.waiting) > 20_000:
            self.drain()

    def drain(self) -> None:
        waiting, self.waiting = self.waiting, b""
        super().write(waiting)

    def close(self) -> None:
        if self.descriptor >= 0:
            self.drain()
        super().close()


class HidesCorruption(Diary):
    """Treats corruption as a torn tail."""

    def replay(self, data: bytes) -> int:
        try:
            return super().replay(data)
        except CorruptLog as error:
            return int(str(error).split("byte ")[1])


class NoChecksums(Diary):
    """Does not verify checksums."""

    def replay(self, data: bytes) -> int:
        at = 0
        decoder = msgspec.msgpack.Decoder(list[Record])
        while at + 12 <= len(data):
            length = int.from_bytes(data[at : at + 4], "big")
            body = data[at + 12 : at + 12 + length]
            if len(body) < length:
                break
            try:
                self.kept.commit(decoder.decode(body))
            except msgspec.MsgspecError as error:
                raise CorruptLog(str(error)) from error
            at += 12 + length
        return at


class PartialCommits(Diary):
    """Recovers part of an incomplete commit."""

    def write(self, data: bytes) -> None:
        records = msgspec.msgpack.Decoder(list[Record]).decode(data[12:])
        super().write(b"".join(frame(msgspec.msgpack.encode([record])) for record in records))


GAP = "a gap in the log"

BROKEN_PLUGINS: list[tuple[str, StorageFactory, dict[str, object]]] = [
    ("test_a_blank_directory_holds_nothing", InventsId, {}),
    ("test_a_blank_directory_holds_nothing", NewFileIsTorn, {}),
    ("test_what_is_committed_is_there_after_a_restart", DropsBootstrapRecords, {}),
    ("test_the_last_promise_and_the_last_birth_count", KeepsFirstPromise, {}),
    ("test_what_was_committed_goes_on_after_every_restart", Overwriting, {}),
    ("test_a_truncated_tail_is_replaced", ReadsTruncated, {}),
    ("test_one_commit_may_truncate_and_write_repeatedly", TruncatesFirst, {}),
    ("test_a_base_that_is_in_the_log_forgets_what_lies_before", IgnoresBases, {}),
    (
        "test_a_base_that_is_not_in_the_log_forgets_everything",
        IgnoresDivergedBase,
        {"what": "diverged history"},
    ),
    ("test_one_commit_may_move_the_base_among_other_records", AppliesBaseFirst, {}),
    ("test_reading_what_a_base_forgot_is_refused", ReadsTruncated, {"first": 1, "last": 1}),
    ("test_a_commit_of_nothing_changes_nothing", RejectsEmptyCommit, {}),
    ("test_a_large_commit_is_one", RejectsLargeCommit, {}),
    ("test_what_was_recovered_stays_what_it_was", SharesLog, {}),
    ("test_reading_gives_the_range_up_to_about_the_bytes_asked_for", IgnoresMaxBytes, {}),
    ("test_reading_gives_the_range_up_to_about_the_bytes_asked_for", ReturnsNoEntries, {}),
    ("test_reading_what_is_not_there_is_refused", ShortReads, {"first": 1, "last": 3}),
    ("test_other_threads_read_while_one_commits", SingleThreaded, {}),
    ("test_a_commit_that_does_not_fit_ends_it_and_leaves_nothing", NotAtomic, {"what": GAP}),
    (
        "test_a_commit_that_does_not_fit_ends_it_and_leaves_nothing",
        UsableAfterFailure,
        {"what": GAP},
    ),
    ("test_it_is_used_between_recover_and_close", WrongException, {}),
    ("test_it_is_used_between_recover_and_close", ReadsAfterClose, {}),
    ("test_a_directory_is_locked_while_it_is_open", Unlocked, {}),
    ("test_a_commit_that_returned_has_left_the_process", Buffered, {}),
    (
        "test_a_killed_process_loses_nothing_that_was_acknowledged",
        Buffered,
        {"acknowledged": 1},
    ),
    (
        "test_a_killed_process_that_forgets_loses_nothing_else",
        Buffered,
        {"acknowledged": 12},
    ),
    ("test_files_that_end_early_give_whole_commits_or_an_error", PartialCommits, {}),
    ("test_a_flipped_bit_is_never_served", NoChecksums, {}),
    ("test_a_flipped_bit_is_never_served", HidesCorruption, {}),
]


@pytest.mark.parametrize(("name", "factory", "arguments"), BROKEN_PLUGINS)
def test_suite_fails_for_broken_storage(
    name: str, factory: StorageFactory, arguments: dict[str, object], tmp_path: Path
) -> None:
    check = partial(getattr(StorageSuite.of(factory)(), name), tmp_path, **arguments)
    try:
        with pytest.raises((AssertionError, StorageError)) as raised:
            check()
    except pytest.skip.Exception as skipped:
        raise AssertionError("the test was skipped instead of failing") from skipped
    rule = raised.value.__notes__[-1].split('"')[1]
    manual = Path(__file__).parents[2] / "docs/reference/plugin-interfaces.md"
    assert f"- **{rule}.**" in manual.read_text("utf-8")


def test_each_conformance_test_is_checked_against_a_broken_plugin() -> None:
    names = {name for name in dir(StorageSuite) if name.startswith("test_")}
    assert names == {name for name, _, _ in BROKEN_PLUGINS}


def test_corruption_test_is_skipped_for_memory_storage(tmp_path: Path) -> None:
    with pytest.raises(pytest.skip.Exception, match="keeps nothing on disk"):
        StorageSuite.of(MemoryStorages())().test_a_flipped_bit_is_never_served(tmp_path)


def test_failure_message_names_the_flipped_bit(tmp_path: Path) -> None:
    with pytest.raises(
        AssertionError, match=r"flipped bit in diary \(byte \d+, bit \d\)"
    ) as raised:
        StorageSuite.of(HidesCorruption)().test_a_flipped_bit_is_never_served(tmp_path)
    assert "entries" in str(raised.value)
