"""Sample records for the storage suite, and helpers that damage files and kill writers."""

import os
import shutil
import signal
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from distinv._util.field_types import HASH_BYTES
from distinv.entry import (
    NO_BALLOT,
    ORIGIN,
    Ballot,
    Entry,
    Position,
    Voter,
    VoterSet,
    make_entry,
)
from distinv.errors import StorageError
from distinv.storage.api import (
    BaseRecord,
    BootstrapRecord,
    EntryRecord,
    IdentityRecord,
    PromiseRecord,
    Record,
    Recovered,
    Storage,
    TruncateRecord,
)

IDENTITY = IdentityRecord(7, "shop «süd»")
BALLOT = Ballot(3, 7)
PROMISE = PromiseRecord(BALLOT)
VOTERS = VoterSet("shop «süd»", 99, (Voter(7, "north"), Voter(8, "süd")))
BOOTSTRAP = BootstrapRecord(VOTERS, (5, 6))
BLOCK_BYTES = 512
COPY_TRIES = 100
STEPS_BEFORE_KILL = 10
"""Number of extra steps that the writer process may take while it waits to be killed.

The extra steps make it likely that the process is killed in the middle of a write.
"""


class Contents(NamedTuple):
    """The fields of `Recovered`, except `torn`, in a form that can be compared."""

    node: int | None
    cluster_name: str | None
    promised: Ballot
    entries: tuple[Entry, ...]
    birth: BootstrapRecord
    base: BaseRecord | None


EMPTY = Contents(None, None, NO_BALLOT, (), BootstrapRecord(None, ()), None)


# --- logs and records -------------------------------------------------------------------------


def log_of(*payloads: bytes, after: Position = ORIGIN, ballot: Ballot = BALLOT) -> list[Entry]:
    """Return one entry per payload, continuing the log from `after`."""
    entries: list[Entry] = []
    for payload in payloads:
        entries.append(make_entry(after, ballot, after.index * 10, 2, payload))
        after = entries[-1].position
    return entries


def records_of(entries: Sequence[Entry]) -> list[Record]:
    return [EntryRecord(entry) for entry in entries]


def base_at(position: Position, voters_index: int = 1) -> BaseRecord:
    return BaseRecord(position, position.index * 10, voters_index, BALLOT, VOTERS)


def end_of(entries: Sequence[Entry]) -> Position:
    return entries[-1].position if entries else ORIGIN


def contents_of(recovered: Recovered) -> Contents:
    return Contents(
        recovered.node,
        recovered.cluster_name,
        recovered.promised,
        tuple(recovered.entries),
        recovered.birth,
        recovered.base,
    )


def compare(when: str, found: Contents, expected: Contents) -> None:
    for name, actual, wanted in zip(Contents._fields, found, expected, strict=True):
        assert actual == wanted, f"{when}: {name} is {actual!r}, expected {wanted!r}"


def assert_reads(storage: Storage, entries: list[Entry], when: str) -> None:
    first, last = entries[0].index, entries[-1].index
    assert storage.read(first, last, 1 << 30) == entries, (
        f"read({first}, {last}) returned wrong entries {when}"
    )


def common_prefix_length(one: Sequence[Entry], other: Sequence[Entry]) -> int:
    pairs = zip(one, other, strict=False)
    return next((at for at, (a, b) in enumerate(pairs) if a != b), min(len(one), len(other)))


def summarize(found: Contents) -> str:
    birth = "no bootstrap record" if found.birth == EMPTY.birth else "bootstrap record set"
    after = f" after {found.base.position.index}" if found.base else ""
    entries = f"{len(found.entries)} entries{after}"
    return f"node {found.node}, promise {found.promised}, {entries}, {birth}"


def commits() -> list[tuple[list[Record], Contents]]:
    """Return commits that cover every kind of record.

    Each commit is paired with the contents that the storage should have after it.
    """
    entries = log_of(b"one", b"two" * 100, b"", b"four" * 200)
    other = log_of(b"2", b"3" * 900, after=entries[0].position, ballot=Ballot(4, 8))
    after, ballot = other[-1].position, Ballot(4, 8)
    later = log_of(*(bytes([number]) * 300 for number in range(6)), after=after, ballot=ballot)
    now = EMPTY._replace(node=7, cluster_name="shop «süd»")
    history: list[tuple[list[Record], Contents]] = [([IDENTITY], now)]
    now = now._replace(birth=BOOTSTRAP)
    history.append(([BOOTSTRAP], now))
    now = now._replace(promised=BALLOT, entries=tuple(entries[:2]))
    history.append(([PROMISE, *records_of(entries[:2])], now))
    now = now._replace(entries=tuple(entries))
    history.append((records_of(entries[2:]), now))
    now = now._replace(promised=Ballot(4, 8), entries=(entries[0], *other))
    history.append(([PromiseRecord(Ballot(4, 8)), TruncateRecord(1), *records_of(other)], now))
    for start in range(0, len(later), 2):
        now = now._replace(entries=(*now.entries, *later[start : start + 2]))
        history.append((records_of(later[start : start + 2]), now))
    base = base_at(now.entries[4].position)
    now = now._replace(base=base, entries=now.entries[5:])
    history.append(([base], now))
    base = base_at(Position(20, Ballot(5, 8), b"h" * HASH_BYTES), 17)
    fresh = log_of(b"on", b"and on", after=base.position, ballot=Ballot(5, 8))
    now = now._replace(base=base, entries=tuple(fresh))
    history.append(([base, *records_of(fresh)], now))
    return history


def compacting(count: int) -> list[tuple[list[Record], Contents]]:
    """Return a series of commits that append entries and periodically compact the log.

    Each compaction keeps the last seven entries.
    """
    entries = log_of(*(b"x" * (number * 37 % 700) for number in range(1, count + 1)))
    now = EMPTY._replace(node=7, cluster_name="shop «süd»")
    history: list[tuple[list[Record], Contents]] = [([IDENTITY], now)]
    for number in range(1, count + 1):
        records = records_of(entries[number - 1 : number])
        if number > 7 and number % 3 == 0:
            base = base_at(entries[number - 8].position)
            records.insert(number % 2, base)
            now = now._replace(base=base)
        first = now.base.position.index if now.base else 0
        now = now._replace(entries=tuple(entries[first:number]))
        history.append((records, now))
    return history


def invalid_commits() -> dict[str, list[Record]]:
    first, second, third = log_of(b"a", b"b", b"c")
    altered = Entry(2, BALLOT, 10, 2, b"not b", second.hash)
    base = base_at(third.position)
    return {
        "a gap in the log": [EntryRecord(third)],
        "a duplicate entry": [EntryRecord(first)],
        "a wrong hash": [EntryRecord(altered)],
        "a truncation past the end of the log": [TruncateRecord(2)],
        "a truncation at a negative index": [TruncateRecord(-1)],
        "a truncation of entries that were already compacted": [base, TruncateRecord(2)],
        "an entry whose index was already compacted": [base, EntryRecord(second)],
        "a compaction point that moves backwards": [base, base_at(second.position)],
        "a repeated compaction point with a different hash": [
            base,
            base_at(third.position._replace(hash=second.hash)),
        ],
        "two conflicting compaction records for the same entry": [base, base_at(third.position, 2)],
        "a compaction point before the first log entry": [base_at(ORIGIN)],
        "a different identity": [IdentityRecord(8, "shop")],
    }


@contextmanager
def must_reject(what: str) -> Iterator[None]:
    try:
        yield
    except StorageError:
        return
    except Exception as error:
        raise AssertionError(f"{what} raised {error!r} instead of StorageError") from error
    raise AssertionError(f"the storage must reject {what} with StorageError")


# --- files ------------------------------------------------------------------------------------


def files_in(directory: Path) -> list[Path]:
    """Return the non-empty files under `directory`, sorted by path."""
    found = directory.rglob("*") if directory.exists() else ()
    return sorted(path for path in found if path.is_file() and path.stat().st_size)


def copy_live(directory: Path, copy: Path) -> None:
    """Copy a directory, retrying if a storage thread renames a file during the copy."""
    for tries_left in reversed(range(COPY_TRIES)):
        try:
            shutil.copytree(directory, copy)
            return
        except shutil.Error:  # A file was renamed after it had been listed.
            if not tries_left:
                raise
            shutil.rmtree(copy)


def written_blocks(path: Path) -> Iterator[tuple[Path, int, int]]:
    """Yield (path, offset, length) for each block of the file that contains data.

    The first block of zeros is included too.
    """
    node = next(parent for parent in path.parents if parent.name == "node")
    data = path.read_bytes()
    blank = False
    for start in range(0, len(data), BLOCK_BYTES):
        block = data[start : start + BLOCK_BYTES]
        if any(block) or not blank:
            blank = blank or not any(block)
            yield path.relative_to(node), start, len(block)


def flip_bit(path: Path, at: int, bit: int) -> None:
    with path.open("r+b") as file:
        file.seek(at)
        (byte,) = file.read(1)
        file.seek(at)
        file.write(bytes([byte ^ (1 << bit)]))


def killed_after(count: int, work: Callable[[Callable[[int], None]], None]) -> int:
    """Run `work` in a child process, and kill the child after `count` steps.

    Return the number of the last completed step. The child is always killed before it can close its
    storage.
    """
    reading, writing = os.pipe()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # Python warns if threads are running.
        child = os.fork()
    if child == 0:
        try:
            work(lambda number: _report(writing, number, count))
        finally:
            os._exit(1)
    os.close(writing)
    last = 0
    with os.fdopen(reading, "rb") as reports:
        while last < count and (line := reports.readline()):
            last = int(line)
        os.kill(child, signal.SIGKILL)
        last = max([last, *map(int, reports.read().split())])
    os.waitpid(child, 0)
    assert last >= count, "the writer process exited before it was killed"
    return last


def _report(writing: int, number: int, count: int) -> None:
    os.write(writing, b"%d\n" % number)
    while number >= count + STEPS_BEFORE_KILL:
        signal.pause()
