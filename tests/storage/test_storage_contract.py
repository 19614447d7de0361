"""Tests of the Storage contract, run against both built-in storages."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from storage_kit import journal

from distinv.entry import NO_BALLOT, Ballot
from distinv.errors import StorageError
from distinv.storage.api import (
    BootstrapRecord,
    PromiseRecord,
    Record,
    Storage,
    TruncateRecord,
)
from distinv.storage.memory import MemoryStorage
from distinv.testing.conformance.storage_fixtures import (
    BALLOT,
    BOOTSTRAP,
    IDENTITY,
    PROMISE,
    invalid_commits,
    log_of,
    records_of,
)

Reopen = Callable[[], Storage]
"""Closes the storage and returns one with the same content. The test must call `recover`."""


@pytest.fixture(params=["journal", "memory"])
def reopen(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Reopen]:
    memory = MemoryStorage()
    opened: list[Storage] = []

    def build() -> Storage:
        for storage in opened:
            storage.close()
        opened.append(memory if request.param == "memory" else journal(tmp_path))
        return opened[-1]

    yield build
    for storage in opened:
        storage.close()


def test_new_storage_is_empty(reopen: Reopen) -> None:
    recovered = reopen().recover()
    assert recovered.node is None
    assert recovered.cluster_name is None
    assert recovered.promised == NO_BALLOT
    assert list(recovered.entries) == []
    assert recovered.birth == BootstrapRecord(None, ())
    assert not recovered.torn


def test_committed_records_survive_a_restart(reopen: Reopen) -> None:
    storage = reopen()
    storage.recover()
    entries = log_of(b"", b"one", b"x" * 700)
    storage.commit([IDENTITY])
    storage.commit([PROMISE, *records_of(entries[:2])])
    storage.commit([BOOTSTRAP, *records_of(entries[2:])])
    recovered = reopen().recover()
    assert (recovered.node, recovered.cluster_name) == (IDENTITY.node, IDENTITY.cluster_name)
    assert recovered.promised == BALLOT
    assert list(recovered.entries) == entries
    assert recovered.birth == BOOTSTRAP
    assert not recovered.torn


def test_recovery_returns_the_latest_promise_and_bootstrap_record(reopen: Reopen) -> None:
    storage = reopen()
    storage.recover()
    storage.commit([IDENTITY, PROMISE, PromiseRecord(Ballot(2**63 - 1, 2**63 - 1)), BOOTSTRAP])
    storage.commit([BootstrapRecord(None, (1,))])
    recovered = reopen().recover()
    assert recovered.promised == Ballot(2**63 - 1, 2**63 - 1)
    assert recovered.birth == BootstrapRecord(None, (1,))


def test_truncated_entries_can_be_replaced(reopen: Reopen) -> None:
    storage = reopen()
    storage.recover()
    old = log_of(b"a", b"b", b"c", b"d")
    storage.commit([IDENTITY, *records_of(old)])
    new = log_of(b"B", b"C", after=old[0].position, ballot=Ballot(4, 8))
    storage.commit([TruncateRecord(1), *records_of(new)])
    assert storage.read(1, 3, 10_000) == [old[0], *new]
    with pytest.raises(StorageError):
        storage.read(4, 4, 10_000)
    recovered = reopen().recover()
    assert list(recovered.entries) == [old[0], *new]


def test_one_commit_can_contain_several_truncations(reopen: Reopen) -> None:
    storage = reopen()
    storage.recover()
    old = log_of(b"a", b"b", b"c")
    storage.commit(records_of(old))
    middle = log_of(b"x", b"y", b"z", after=old[1].position)
    new = log_of(b"Y", after=middle[0].position)
    storage.commit(
        [
            TruncateRecord(2),
            *records_of(log_of(b"brief", after=old[1].position)),
            TruncateRecord(2),  # back to the previous truncation
            *records_of(middle),
            TruncateRecord(5),  # at the end, so it has no effect
            TruncateRecord(3),  # into entries from this commit
            *records_of(new),
        ]
    )
    expected = [*old[:2], middle[0], *new]
    assert storage.read(1, 4, 10_000) == expected
    storage.commit([TruncateRecord(1), TruncateRecord(0), *records_of(log_of(b"other"))])
    assert list(reopen().recover().entries) == log_of(b"other")


def test_read_respects_max_bytes(reopen: Reopen) -> None:
    storage = reopen()
    storage.recover()
    entries = log_of(*(bytes([number]) * 1_000 for number in range(9)))
    storage.commit(records_of(entries))
    assert storage.read(1, 9, 1 << 20) == entries
    assert storage.read(3, 7, 1 << 20) == entries[2:7]
    assert storage.read(2, 9, 0) == entries[1:2]
    some = storage.read(2, 9, 3_500)
    assert some == entries[1 : 1 + len(some)]
    assert 2 <= len(some) <= 3


@pytest.mark.parametrize(("first", "last"), [(0, 1), (2, 1), (1, 3), (3, 3), (-1, -1)])
def test_read_rejects_range_outside_the_log(reopen: Reopen, first: int, last: int) -> None:
    storage = reopen()
    storage.recover()
    storage.commit(records_of(log_of(b"a", b"b")))
    with pytest.raises(StorageError):
        storage.read(first, last, 100)
    assert storage.read(1, 2, 1_000) == log_of(b"a", b"b"), "a failed read must be harmless"


@pytest.mark.parametrize(("what", "misfit"), invalid_commits().items())
def test_inconsistent_record_stops_the_storage(
    reopen: Reopen, what: str, misfit: list[Record]
) -> None:
    storage = reopen()
    storage.recover()
    first = log_of(b"a")
    storage.commit([IDENTITY, *records_of(first)])
    with pytest.raises(StorageError):
        storage.commit([PROMISE, *misfit])
    with pytest.raises(StorageError):
        storage.commit([PROMISE])
    with pytest.raises(StorageError):
        storage.read(1, 1, 100)
    recovered = reopen().recover()
    assert list(recovered.entries) == first
    assert recovered.promised == NO_BALLOT, "none of the commit's records were kept"


def test_calls_before_recover_and_after_close_are_rejected(reopen: Reopen) -> None:
    storage = reopen()
    with pytest.raises(StorageError):
        storage.commit([IDENTITY])
    storage.recover()
    with pytest.raises(StorageError):
        storage.recover()
    storage.commit([IDENTITY, *records_of(log_of(b"a"))])
    storage.close()
    storage.close()
    with pytest.raises(StorageError):
        storage.commit([PROMISE])
    with pytest.raises(StorageError):
        storage.read(1, 1, 100)


def test_empty_commit_changes_nothing(reopen: Reopen) -> None:
    storage = reopen()
    storage.recover()
    storage.commit([])
    storage.commit([IDENTITY])
    storage.commit([])
    assert reopen().recover().node == IDENTITY.node


def test_recovered_entries_are_unchanged_after_the_log_is_truncated(reopen: Reopen) -> None:
    storage = reopen()
    storage.recover()
    old = log_of(b"a", b"b", b"c")
    storage.commit(records_of(old))
    storage = reopen()
    entries = storage.recover().entries
    storage.commit([TruncateRecord(0), *records_of(log_of(b"other"))])
    assert list(entries) == old
    assert (len(entries), entries[0], entries[-1]) == (3, old[0], old[2])
    assert (list(entries[1:]), list(entries[::-2])) == (old[1:], old[::-2])
    with pytest.raises(IndexError):
        entries[3]
