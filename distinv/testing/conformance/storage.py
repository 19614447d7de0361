"""Conformance suite for storage plugins."""

import os
import shutil
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import wraps
from pathlib import Path
from random import Random
from typing import ClassVar, Self

import pytest

from distinv._util.plugin_errors.missing_results import required_result
from distinv.entry import NO_BALLOT, ORIGIN, Ballot, Entry
from distinv.errors import StorageError
from distinv.storage.api import (
    BaseRecord,
    BootstrapRecord,
    PromiseRecord,
    Recovered,
    Storage,
    StorageContext,
    StorageFactory,
    TruncateRecord,
)
from distinv.testing.conformance.storage_fixtures import (
    BALLOT,
    BOOTSTRAP,
    EMPTY,
    IDENTITY,
    PROMISE,
    Contents,
    assert_reads,
    base_at,
    commits,
    common_prefix_length,
    compacting,
    compare,
    contents_of,
    copy_live,
    end_of,
    files_in,
    flip_bit,
    invalid_commits,
    killed_after,
    log_of,
    must_reject,
    records_of,
    summarize,
    written_blocks,
)
from distinv.testing.conformance.suite import Suite

LARGE_BYTES = 3 << 20
"""Size of the data in the test of large commits."""
FLIPS = 80
CUTS = 40

_needs_fork = pytest.mark.skipif(
    not hasattr(os, "fork"), reason="the test kills a forked writer process"
)


def _rule[**P](name: str) -> Callable[[Callable[P, None]], Callable[P, None]]:
    """Make each failure of a test name the rule in the manual that the test checks."""

    def decorate(test: Callable[P, None]) -> Callable[P, None]:
        @wraps(test)
        def checked(*args: P.args, **kwargs: P.kwargs) -> None:
            try:
                test(*args, **kwargs)
            except Exception as error:
                error.add_note(
                    f'See the rule "{name}" in docs/reference/plugin-interfaces.md#storage-rules'
                )
                raise

        return checked

    return decorate


class StorageSuite(Suite):
    """Conformance tests for a storage plugin.

    A faulty storage can make a cluster unsafe. A record that it reports as durable counts as a vote
    or as a replica of a client's write, and must never be lost. The tests therefore concentrate on
    crashes and other failures.

    The suite cannot see whether a commit is synced: a storage that loses commits in a power failure
    passes it. Syncing before `commit` returns is the author's duty.
    """

    factory: ClassVar[StorageFactory]

    @classmethod
    def of(cls, factory: StorageFactory) -> type[Self]:
        """Return a test class for the storage plugin that `factory` creates.

        If the plugin keeps nothing on disk, `factory` must return the same instance for the same
        directory, so that data survives a simulated restart. Tests that need files are then
        skipped.
        """
        return cls._of(factory=staticmethod(factory))

    # --- persistence --------------------------------------------------------------------------

    @_rule("Empty storage")
    def test_a_blank_directory_holds_nothing(self, tmp_path: Path) -> None:
        """A new directory recovers as empty, so that the server generates a new id.

        Neither the directory nor its parent has to exist beforehand.
        """
        directory = tmp_path / "not" / "there"
        with self._open(directory) as (_, recovered):
            assert not recovered.torn, "a new directory must not be reported as torn"
            compare("in a new directory", contents_of(recovered), EMPTY)

    @_rule("Restart")
    def test_what_is_committed_is_there_after_a_restart(self, tmp_path: Path) -> None:
        """The identity, promise, bootstrap record and log all survive a restart."""
        entries = log_of(b"", b"one", b"x" * 700, "größer".encode())
        with self._open(tmp_path) as (storage, _):
            storage.commit([IDENTITY])
            storage.commit([PROMISE, *records_of(entries[:2])])
            storage.commit([BOOTSTRAP, *records_of(entries[2:])])
        whole = Contents(7, "shop «süd»", BALLOT, tuple(entries), BOOTSTRAP, None)
        compare("after a restart", self._recover(tmp_path), whole)

    @_rule("Restart")
    def test_the_last_promise_and_the_last_birth_count(self, tmp_path: Path) -> None:
        """Recovery returns the latest promise and the latest bootstrap record.

        A server that recovered an older promise could vote twice. The storage must also be able to
        store the largest possible ballot.
        """
        highest = Ballot(2**63 - 1, 2**63 - 1)
        with self._open(tmp_path) as (storage, _):
            storage.commit([IDENTITY, PROMISE, PromiseRecord(highest), BOOTSTRAP])
            storage.commit([BootstrapRecord(None, (1,))])
        found = self._recover(tmp_path)
        assert found.promised == highest, (
            f"recovery should have returned the highest promised ballot {highest}, but returned "
            f"{found.promised}"
        )
        assert found.birth == BootstrapRecord(None, (1,)), f"recovered outdated {found.birth}"

    @_rule("Restart")
    def test_what_was_committed_goes_on_after_every_restart(self, tmp_path: Path) -> None:
        """Reopening the storage never overwrites committed entries."""
        entries: list[Entry] = []
        for number in range(12):
            with self._open(tmp_path) as (storage, recovered):
                assert list(recovered.entries) == entries, (
                    f"the storage recovered the wrong entries after {number} restarts"
                )
                more = log_of(bytes([number]) * number * 50, after=end_of(entries))
                storage.commit(records_of(more))
                entries += more
        self._assert_recovers(tmp_path, entries)

    @_rule("Order")
    def test_a_truncated_tail_is_replaced(self, tmp_path: Path) -> None:
        """A truncated tail can be replaced, as when a follower adopts a new leader's log."""
        old = log_of(b"a", b"b", b"c", b"d")
        new = log_of(b"B", b"C", after=old[0].position, ballot=Ballot(4, 8))
        with self._open(tmp_path) as (storage, _):
            storage.commit([IDENTITY, *records_of(old)])
            storage.commit([TruncateRecord(1), *records_of(new)])
            assert_reads(storage, [old[0], *new], "after a commit")
            with must_reject("reading a truncated entry"):
                _read(storage, 4, 4, 100)
        self._assert_recovers(tmp_path, [old[0], *new])

    @_rule("Order")
    def test_one_commit_may_truncate_and_write_repeatedly(self, tmp_path: Path) -> None:
        """The records of a commit take effect in order, including repeated truncations."""
        old = log_of(b"a", b"b", b"c")
        middle = log_of(b"x", b"y", b"z", after=old[1].position)
        new = log_of(b"Y", after=middle[0].position)
        with self._open(tmp_path) as (storage, _):
            storage.commit(records_of(old))
            storage.commit(
                [
                    TruncateRecord(2),
                    *records_of(log_of(b"brief", after=old[1].position)),
                    TruncateRecord(2),
                    *records_of(middle),
                    TruncateRecord(5),  # Removes nothing.
                    TruncateRecord(3),  # Removes entries of this same commit.
                    *records_of(new),
                ]
            )
            whole = [*old[:2], middle[0], *new]
            assert_reads(storage, whole, "after a commit")
            storage.commit([TruncateRecord(1), TruncateRecord(0), *records_of(log_of(b"other"))])
        self._assert_recovers(tmp_path, log_of(b"other"))

    @_rule("Any commit")
    def test_a_commit_of_nothing_changes_nothing(self, tmp_path: Path) -> None:
        """An empty commit succeeds and changes nothing.

        A server may commit nothing just to find out when its earlier writes are durable.
        """
        with self._open(tmp_path) as (storage, _):
            storage.commit([])
            storage.commit([IDENTITY])
            storage.commit([])
        named = EMPTY._replace(node=7, cluster_name="shop «süd»")
        compare(
            "after a commit that contains only the identity record", self._recover(tmp_path), named
        )

    @_rule("Any commit")
    def test_a_large_commit_is_one(self, tmp_path: Path) -> None:
        """A commit of several megabytes succeeds. Busy servers write commits of that size."""
        entries = log_of(*(os.urandom(LARGE_BYTES // 3) for _ in range(3)), b"end")
        with self._open(tmp_path) as (storage, _):
            storage.commit([IDENTITY, PROMISE, *records_of(entries)])
            assert_reads(storage, entries, "after a commit")
        self._assert_recovers(tmp_path, entries)

    @_rule("Recovered entries")
    def test_what_was_recovered_stays_what_it_was(self, tmp_path: Path) -> None:
        """Later commits do not change the sequence of entries that `recover()` returned."""
        old = log_of(b"a", b"b", b"c")
        with self._open(tmp_path) as (storage, _):
            storage.commit(records_of(old))
        with self._open(tmp_path) as (storage, recovered):
            entries = recovered.entries
            storage.commit(records_of(log_of(b"d", after=old[-1].position)))
            assert len(entries) == 3, (
                "the list of entries from recover() must not change after a commit, but its "
                f"length went from 3 to {len(entries)}"
            )
            assert (entries[0], entries[-1]) == (old[0], old[2]), "indexing returned wrong entries"
            assert list(entries[1:]) == old[1:], "slicing returned wrong entries"
            assert list(entries) == old, "iteration returned wrong entries"

    # --- base records -------------------------------------------------------------------------

    @_rule("Base")
    def test_a_base_that_is_in_the_log_forgets_what_lies_before(self, tmp_path: Path) -> None:
        """A `BaseRecord` that refers to an existing entry compacts the log up to that entry.

        Later entries are kept. It is still possible to append entries, and to truncate the log back
        to the compaction point.
        """
        entries = log_of(*(bytes([number]) * 700 for number in range(9)))
        with self._open(tmp_path) as (storage, _):
            for entry in entries[:7]:
                storage.commit(records_of([entry]))
            storage.commit([base_at(entries[1].position)])
            storage.commit([base_at(entries[3].position)])
            assert_reads(storage, entries[4:7], "after the log was compacted")
            storage.commit([TruncateRecord(5), *records_of(entries[5:])])
            assert_reads(storage, entries[4:], "after an append")
        self._assert_recovers(tmp_path, entries[4:], base_at(entries[3].position))
        with self._open(tmp_path) as (storage, _):
            storage.commit([base_at(entries[3].position)])  # Repeat the current base.
            assert_reads(storage, entries[4:], "after the compaction point was repeated")
            storage.commit([TruncateRecord(4)])
        self._assert_recovers(tmp_path, [], base_at(entries[3].position))

    @pytest.mark.parametrize("what", ["past the end", "diverged history", "at the end"])
    @_rule("Base")
    def test_a_base_that_is_not_in_the_log_forgets_everything(
        self, tmp_path: Path, what: str
    ) -> None:
        """The whole log is discarded if a `BaseRecord` refers to an entry that is not in the log.

        This happens when a server installs a snapshot.
        """
        old = log_of(*(bytes([number]) * 700 for number in range(6)))
        other = log_of(b"A", b"B", b"C", ballot=Ballot(4, 8))[2].position
        positions = {
            "past the end": other._replace(index=50),
            "diverged history": other,
            "at the end": other._replace(index=6),
        }
        base = base_at(positions[what], 2)
        new = log_of(b"x" * 700, b"y" * 700, b"z", after=base.position, ballot=Ballot(4, 8))
        first = base.position.index + 1
        with self._open(tmp_path) as (storage, _):
            storage.commit([IDENTITY, PROMISE, BOOTSTRAP])
            for entry in old:
                storage.commit(records_of([entry]))
            storage.commit([base])
            with must_reject("reading a discarded entry"):
                _read(storage, 4, 6, 100)
        self._assert_recovers(tmp_path, [], base)
        with self._open(tmp_path) as (storage, _):
            storage.commit(records_of(new[:2]))
            storage.commit([TruncateRecord(first), *records_of(new[1:])])
            assert_reads(storage, new, "after a commit")
        whole = Contents(7, "shop «süd»", BALLOT, tuple(new), BOOTSTRAP, base)
        compare("after a new base", self._recover(tmp_path), whole)

    @_rule("Order")
    def test_one_commit_may_move_the_base_among_other_records(self, tmp_path: Path) -> None:
        """If a commit mixes `BaseRecord`s with other records, all of them take effect in order."""
        old = log_of(b"a", b"b", b"c", b"d")
        new = log_of(b"C", b"D", b"E", b"F", after=old[1].position)
        last = base_at(new[3].position._replace(index=30), 4)
        end = log_of(b"on", after=last.position)
        with self._open(tmp_path) as (storage, _):
            storage.commit(records_of(old))
            storage.commit(
                [
                    base_at(old[0].position),
                    TruncateRecord(2),
                    *records_of(new),
                    base_at(new[1].position),  # An entry of this same commit.
                    TruncateRecord(5),
                ]
            )
            assert_reads(storage, new[2:3], "after a commit")
        self._assert_recovers(tmp_path, new[2:3], base_at(new[1].position))
        with self._open(tmp_path) as (storage, _):
            storage.commit([*records_of(new[3:]), last, *records_of(end)])
            assert_reads(storage, end, "after a commit")
        self._assert_recovers(tmp_path, end, last)

    @pytest.mark.parametrize(("first", "last"), [(1, 1), (3, 3), (3, 5), (1, 4), (6, 6)])
    @_rule("Read range")
    def test_reading_what_a_base_forgot_is_refused(
        self, tmp_path: Path, first: int, last: int
    ) -> None:
        """Reading compacted entries raises `StorageError` instead of returning later ones.

        A follower that needs those entries must be sent a snapshot.
        """
        entries = log_of(b"a", b"b", b"c", b"d", b"e")
        with self._open(tmp_path) as (storage, _):
            storage.commit(records_of(entries))
            storage.commit([base_at(entries[2].position)])
            with must_reject(f"read({first}, {last})"):
                _read(storage, first, last, 100)
            assert_reads(storage, entries[3:], "after an earlier read had failed")

    # --- reading ------------------------------------------------------------------------------

    @_rule("Read size")
    def test_reading_gives_the_range_up_to_about_the_bytes_asked_for(self, tmp_path: Path) -> None:
        """`read()` stops after about `max_bytes`, but always returns at least one entry.

        The limit keeps messages to a lagging follower small. The minimum ensures that the follower
        makes progress.
        """
        entries = log_of(*(bytes([number]) * 1_000 for number in range(9)))
        with self._open(tmp_path) as (storage, _):
            storage.commit(records_of(entries))
            assert _read(storage, 1, 9, 1 << 20) == entries, "expected entries 1..9"
            assert _read(storage, 3, 7, 1 << 20) == entries[2:7], "expected entries 3..7"
            assert _read(storage, 2, 9, 0) == entries[1:2], (
                "read() with max_bytes=0 must return exactly one entry"
            )
            some = _read(storage, 2, 9, 3_500)
            assert some == entries[1 : 1 + len(some)], (
                "read() must return consecutive entries from the start of the requested range"
            )
            assert 2 <= len(some) <= 4, (
                "read() with max_bytes=3500 should return 2 to 4 entries of 1,000 bytes, but "
                f"returned {len(some)}"
            )

    @pytest.mark.parametrize(("first", "last"), [(0, 1), (2, 1), (1, 3), (3, 3), (-1, -1)])
    @_rule("Read range")
    def test_reading_what_is_not_there_is_refused(
        self, tmp_path: Path, first: int, last: int
    ) -> None:
        """Reading entries that are not in the log raises `StorageError`.

        The storage remains usable afterwards.
        """
        entries = log_of(b"a", b"b")
        with self._open(tmp_path) as (storage, _):
            storage.commit(records_of(entries))
            with must_reject(f"read({first}, {last})"):
                _read(storage, first, last, 100)
            assert_reads(storage, entries, "after an earlier read had failed")

    @_rule("Threads")
    def test_other_threads_read_while_one_commits(self, tmp_path: Path) -> None:
        """`read()` works from any thread, also during a commit.

        A server calls `recover()` and `commit()` in separate worker threads.
        """
        entries = log_of(*(b"%d" % number * 100 for number in range(60)))
        committed = 1
        done = threading.Event()

        def read() -> None:
            while not done.is_set():
                assert_reads(storage, entries[:committed], "during a commit")
            assert_reads(storage, entries[:committed], "in another thread")

        with closing(self._new(tmp_path)) as storage, ThreadPoolExecutor(2) as pool:
            with ThreadPoolExecutor(1) as opener:
                error = opener.submit(storage.recover).exception()
            assert error is None, f"recover() raised {error!r} in a worker thread"
            storage.commit(records_of(entries[:1]))
            readers = [pool.submit(read) for _ in range(2)]
            try:
                for entry in entries[1:]:
                    storage.commit(records_of([entry]))
                    committed = entry.index
            finally:
                done.set()
        for reader in readers:
            assert not reader.exception(), f"a reading thread raised {reader.exception()!r}"

    # --- invalid use --------------------------------------------------------------------------

    @pytest.mark.parametrize("what", [*invalid_commits()])
    @_rule("Invalid commits")
    def test_a_commit_that_does_not_fit_ends_it_and_leaves_nothing(
        self, tmp_path: Path, what: str
    ) -> None:
        """An invalid commit writes nothing, and the storage rejects all later calls.

        This keeps a bug in the server from corrupting the stored data. Reopening the directory
        recovers the state from before the invalid commit.
        """
        first = log_of(b"a")
        with self._open(tmp_path) as (storage, _):
            storage.commit([IDENTITY, *records_of(first)])
            with must_reject(what):
                storage.commit([PROMISE, *invalid_commits()[what]])
            with must_reject("a commit that follows a failed commit"):
                storage.commit([PROMISE])
            with must_reject("a read that follows a failed commit"):
                _read(storage, 1, 1, 100)
        found = self._recover(tmp_path)
        assert found.promised == NO_BALLOT, "part of the failed commit was kept"
        assert list(found.entries) == first, "the failed commit changed the log"

    @_rule("Lifetime")
    def test_it_is_used_between_recover_and_close(self, tmp_path: Path) -> None:
        """Calls before `recover()` or after `close()` are rejected, and `close()` is idempotent.

        A commit before recovery could overwrite existing data.
        """
        with closing(self._new(tmp_path)) as storage:
            with must_reject("commit() before recover()"):
                storage.commit([IDENTITY])
            storage.recover()
            with must_reject("a second recover()"):
                storage.recover()
            storage.commit([IDENTITY, *records_of(log_of(b"a"))])
        storage.close()
        with must_reject("commit() after close()"):
            storage.commit([PROMISE])
        with must_reject("read() after close()"):
            _read(storage, 1, 1, 100)

    @_rule("Lock")
    def test_a_directory_is_locked_while_it_is_open(self, tmp_path: Path) -> None:
        """An open directory is locked, because two servers using it would share one vote."""
        with self._open(tmp_path) as (storage, _):
            storage.commit([IDENTITY])
            second = self._new(tmp_path)
            try:
                with must_reject("recover() on a locked directory"):
                    second.recover()
            finally:
                if second is not storage:
                    second.close()
            storage.commit([PROMISE])
        kept = self._recover(tmp_path).promised
        assert kept == BALLOT, (
            "opening the locked directory a second time destroyed the stored promise; recovery "
            f"returned {kept}"
        )

    # --- crashes and corruption ---------------------------------------------------------------

    @_rule("Crashes")
    def test_a_commit_that_returned_has_left_the_process(self, tmp_path: Path) -> None:
        """When `commit()` returns, its records are in the files and not buffered in the process.

        The test reads through the operating system's cache, so it cannot see a missing sync.
        """
        node, history = tmp_path / "node", commits()
        with self._open(tmp_path) as (storage, _):
            for number, (records, _) in enumerate(history):
                storage.commit(records)
                if node.exists():
                    copy_live(node, tmp_path / f"copy-{number}" / "node")
        self._skip_without_files(node)
        for number, (_, expected) in enumerate(history):
            found = self._recover(tmp_path / f"copy-{number}")
            assert found == expected, (
                f"a copy of the directory taken after commit {number} contains "
                f"{summarize(found)}; expected {summarize(expected)}"
            )

    @_needs_fork
    @pytest.mark.parametrize("acknowledged", [1, 3, 20, 60])
    @_rule("Crashes")
    def test_a_killed_process_loses_nothing_that_was_acknowledged(
        self, tmp_path: Path, acknowledged: int
    ) -> None:
        """Acknowledged commits survive when the writing process is killed.

        Each commit holds a promise and two entries. An interrupted commit must be recovered
        completely or not at all.
        """
        with self._open(tmp_path) as (storage, _):
            storage.commit([IDENTITY])
        self._skip_without_files(tmp_path / "node")
        last = killed_after(acknowledged, lambda report: self._commit_forever(tmp_path, report))
        found = self._recover(tmp_path)
        count = len(found.entries)
        assert found.node == IDENTITY.node, "the identity record was lost"
        assert count in (2 * last, 2 * last + 2), (
            f"{last} commits were acknowledged, each with two entries, but {count} entries were "
            "recovered"
        )
        assert found.promised.term == count // 2, "a partial commit was recovered"
        with self._open(tmp_path) as (storage, recovered):
            storage.commit(records_of(log_of(b"on", after=end_of(recovered.entries))))
        again = len(self._recover(tmp_path).entries)
        assert again == count + 1, (
            f"the log had {count} entries and one more was appended, but {again} entries were "
            "recovered"
        )

    @_needs_fork
    @pytest.mark.parametrize("acknowledged", [12, 60])
    @_rule("Crashes")
    def test_a_killed_process_that_forgets_loses_nothing_else(
        self, tmp_path: Path, acknowledged: int
    ) -> None:
        """Acknowledged commits survive when the process is killed during compaction.

        The storage may delete compacted entries at any time after the compaction record is durable.
        """
        history = compacting(400)
        with self._open(tmp_path) as (storage, _):
            storage.commit(history[0][0])
        self._skip_without_files(tmp_path / "node")

        def commit_them(report: Callable[[int], None]) -> None:
            with self._open(tmp_path) as (storage, _):
                for number, (records, _) in enumerate(history[1:], 1):
                    storage.commit(records)
                    report(number)

        last = killed_after(acknowledged, commit_them)
        found = self._recover(tmp_path)
        possible = [expected for _, expected in history[last : last + 2]]
        assert found in possible, (
            f"{last} commits were acknowledged before the crash, but the storage recovered "
            f"{summarize(found)} instead of {summarize(possible[0])}"
        )
        with self._open(tmp_path) as (storage, _):
            storage.commit(records_of(log_of(b"on", after=end_of(found.entries))))
        again = len(self._recover(tmp_path).entries)
        assert again == len(found.entries) + 1, "an entry appended after recovery was lost"

    @_rule("Truncated files")
    def test_files_that_end_early_give_whole_commits_or_an_error(self, tmp_path: Path) -> None:
        """A file truncated by a crash recovers to a commit boundary or raises `StorageError`."""
        states = self._write_samples(tmp_path)
        random = Random(5)
        for _ in range(CUTS):
            copy = self._copy(tmp_path)
            path = random.choice(files_in(copy))
            size = path.stat().st_size
            ends = [random.randrange(size), size - 1, size - 1 - random.randrange(min(size, 600))]
            end = random.choice([max(0, end) for end in ends])
            os.truncate(path, end)
            found = self._recover_damaged(copy)
            assert found is None or found in states, (
                f"after {path.name} was truncated from {size} to {end} bytes, the storage "
                f"recovered a state that never existed: {summarize(found)}"
            )

    @_rule("Flipped bits")
    def test_a_flipped_bit_is_never_served(self, tmp_path: Path) -> None:
        """A flipped bit is either harmless or detected, so a server with a corrupt log never votes.

        Either all data is intact, or `recover()` or `read()` raises `StorageError`. Dropping the
        last commits is not acceptable, because they were acknowledged.
        """
        *_, whole = self._write_samples(tmp_path)
        random = Random(6)
        places = [place for path in files_in(tmp_path / "node") for place in written_blocks(path)]
        for _ in range(FLIPS):
            copy = self._copy(tmp_path)
            name, start, length = random.choice(places)
            at, bit = start + random.randrange(length), random.randrange(8)
            flip_bit(copy / name, at, bit)
            found = self._recover_damaged(copy)
            assert found is None or found == whole, (
                f"the storage did not detect a flipped bit in {name} (byte {at}, bit {bit}); it "
                f"recovered {summarize(found)} instead of {summarize(whole)}"
            )

    # --- helpers ------------------------------------------------------------------------------

    def _new(self, directory: Path) -> Storage:
        return self.factory(StorageContext(directory / "node"))

    @contextmanager
    def _open(self, directory: Path) -> Iterator[tuple[Storage, Recovered]]:
        with closing(self._new(directory)) as storage:
            yield storage, required_result("storage", "recover", storage.recover())

    def _recover(self, directory: Path) -> Contents:
        with self._open(directory) as (_, recovered):
            return contents_of(recovered)

    def _assert_recovers(
        self, directory: Path, entries: Sequence[Entry], base: BaseRecord | None = None
    ) -> None:
        _, _, _, found, _, found_base = self._recover(directory)
        assert found_base == base, (
            f"after a restart, the storage returned the compaction point {found_base!r} instead "
            f"of {base!r}"
        )
        assert found == tuple(entries), (
            f"{len(entries)} entries were written and {len(found)} were recovered after a "
            f"restart, but only the first {common_prefix_length(found, entries)} match"
        )

    def _recover_damaged(self, node: Path) -> Contents | None:
        """Return the contents of a damaged copy of the directory, and delete the copy.

        Return None if the storage raises `StorageError`.
        """
        storage = self.factory(StorageContext(node))
        try:
            found = contents_of(storage.recover())
            before = found.base.position.index if found.base else 0
            end = before + len(found.entries)
            if found.entries and tuple(_read(storage, before + 1, end, 1 << 30)) != found.entries:
                return found._replace(entries=())  # `recover()` and `read()` disagree.
            return found
        except StorageError:
            return None
        finally:
            storage.close()
            shutil.rmtree(node.parent)

    def _write_samples(self, directory: Path) -> list[Contents]:
        """Write the sample commits. Return the empty state, then the state after each commit."""
        states = [EMPTY]
        with self._open(directory) as (storage, _):
            for records, expected in commits():
                storage.commit(records)
                states.append(expected)
        self._skip_without_files(directory / "node")
        return states

    def _copy(self, directory: Path) -> Path:
        return shutil.copytree(directory / "node", directory / "copy" / "node")

    def _commit_forever(self, directory: Path, report: Callable[[int], None]) -> None:
        with self._open(directory) as (storage, _):
            end, number = ORIGIN, 0
            while True:
                number += 1
                entries = log_of(b"x" * (number * 37 % 1_500), b"y", after=end)
                ballot = PromiseRecord(Ballot(number, 7))
                storage.commit([records_of(entries)[0], ballot, records_of(entries)[1]])
                report(number)
                end = entries[-1].position

    def _skip_without_files(self, node: Path) -> None:
        if not files_in(node):
            pytest.skip("the storage keeps nothing on disk")


def _read(storage: Storage, first: int, last: int, max_bytes: int) -> list[Entry]:
    return required_result("storage", "read", storage.read(first, last, max_bytes))
