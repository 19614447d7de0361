"""`StorageInline` behaves like the storage thread, but commits synchronously."""

from collections.abc import Sequence

import pytest

from distinv.entry import ORIGIN, Ballot, make_entry
from distinv.errors import StorageError
from distinv.runtime.storage_thread import StorageInline
from distinv.storage.api import EntryRecord, PromiseRecord, Record
from distinv.storage.memory import MemoryStorage

PROMISE = PromiseRecord(Ballot(1, 7))
ENTRY = EntryRecord(make_entry(ORIGIN, Ballot(1, 7), 5, 2, b"payload"))


class Answers(list[int | StorageError]):
    def __call__(self, answer: int | StorageError) -> None:
        self.append(answer)


def opened() -> MemoryStorage:
    storage = MemoryStorage()
    storage.recover()
    return storage


def test_inline_commit_is_durable_immediately() -> None:
    storage, answers = opened(), Answers()
    inline = StorageInline(storage, answers)
    assert inline.submit(3, [PROMISE, ENTRY])
    assert inline.submit(4, [])
    assert answers == []
    assert storage.read(1, 1, 100) == [ENTRY.entry]


class Broken(MemoryStorage):
    error: Exception = StorageError("the disk is full")

    def commit(self, records: Sequence[Record]) -> None:
        raise self.error


@pytest.mark.parametrize("error", [StorageError("the disk is full"), RuntimeError("a bug")])
def test_inline_storage_ignores_writes_after_a_failure(error: Exception) -> None:
    class Failing(Broken):
        pass

    Failing.error = error
    answers = Answers()
    inline = StorageInline(Failing(), answers)
    inline.submit(1, [PROMISE])
    inline.submit(2, [PROMISE])
    (answer,) = answers
    assert isinstance(answer, StorageError)
    assert str(error) in str(answer)


def test_inline_storage_ignores_writes_after_close() -> None:
    answers = Answers()
    inline = StorageInline(opened(), answers)
    inline.close()
    inline.submit(1, [PROMISE])
    assert answers == []
