"""An in-memory storage with a separate sync step, so that a simulator can crash it mid-commit.

It has the same contract as the journal but shares no code with it, so tests can check each against
the other. Records are immutable and therefore need no defensive copies. The storage is
deterministic and not thread-safe.
"""

from collections import deque
from collections.abc import Sequence
from typing import ClassVar

from attrs import Factory, define, evolve, field
from msgspec.structs import replace

from distinv.entry import NO_BALLOT, ORIGIN, Ballot, Entry, NodeId, Position, follows
from distinv.errors import CorruptLog, StorageError
from distinv.storage.api import (
    BaseRecord,
    BootstrapRecord,
    EntryRecord,
    IdentityRecord,
    PromiseRecord,
    Record,
    Recovered,
    TruncateRecord,
)

_NO_BOOTSTRAP = BootstrapRecord(None, ())


@define
class _Image:
    """The stored state after a sequence of commits."""

    base: BaseRecord | None = None
    identity: IdentityRecord | None = None
    promised: Ballot = NO_BALLOT
    birth: BootstrapRecord = _NO_BOOTSTRAP
    entries: list[Entry] = Factory(list)
    """The entries that have not been compacted."""

    def apply(self, record: Record) -> None:
        if isinstance(record, EntryRecord):
            self.entries.append(record.entry)
        elif isinstance(record, TruncateRecord):
            del self.entries[record.index - self.before.index :]
        elif isinstance(record, BaseRecord):
            self.entries = self.entries_after(record.position)
            self.base = record
        elif isinstance(record, PromiseRecord):
            self.promised = record.ballot
        elif isinstance(record, BootstrapRecord):
            self.birth = record
        else:
            self.identity = record

    def check(self, record: Record) -> None:
        """Raise StorageError if the record is inconsistent with the existing log."""
        if isinstance(record, EntryRecord):
            fits = follows(self.last, (record.entry,))
        elif isinstance(record, TruncateRecord):
            fits = self.before.index <= record.index <= self.last.index
        elif isinstance(record, BaseRecord):
            fits = record == self.base or record.position.index > self.before.index
        elif isinstance(record, IdentityRecord):
            fits = self.identity is None
        else:
            fits = True
        if not fits:
            raise StorageError(f"cannot store {record!r}: inconsistent with the existing log")

    @property
    def before(self) -> Position:
        return ORIGIN if self.base is None else self.base.position

    @property
    def last(self) -> Position:
        return self.entries[-1].position if self.entries else self.before

    def part(self, first: int, last: int) -> list[Entry]:
        """Return the entries `first..last`, which must exist."""
        return self.entries[first - self.before.index - 1 : last - self.before.index]

    def position(self, index: int) -> Position | None:
        """Return the position of the entry or base at `index`, or None if there is none."""
        if index == self.before.index:
            return self.before
        is_there = self.before.index < index <= self.last.index
        return self.part(index, index)[0].position if is_there else None

    def entries_after(self, position: Position) -> list[Entry]:
        """Return the entries after `position`, or an empty list if the log lacks that position."""
        if self.position(position.index) != position:
            return []
        return self.part(position.index + 1, self.last.index)

    def copy(self) -> _Image:
        return evolve(self, entries=list(self.entries))


@define(eq=False)
class MemoryStorage:
    """An in-memory implementation of `distinv.storage.api.Storage`.

    A commit consists of `stage` followed by `make_durable`, and `crash` loses commits that are only
    staged. After `crash`, `fail` or `close`, calls raise StorageError. `recover` reopens the
    storage after a crash or close.
    """

    in_memory: ClassVar[bool] = True

    _durable: _Image = field(init=False, factory=_Image)
    _written: _Image = field(init=False, factory=_Image)
    """The state including all staged commits. New records are validated against it."""
    _staged: deque[tuple[int, tuple[Record, ...]]] = field(init=False, factory=deque)
    _last_ticket: int = field(init=False, default=0)
    _torn: bool = field(init=False, default=False)
    _failure: str = field(init=False, default="recover() has not been called yet")

    def recover(self) -> Recovered:
        """See `Storage.recover`."""
        if not self._failure:
            raise StorageError("recover() was already called")
        if not follows(self._durable.before, self._durable.entries):
            raise CorruptLog("a stored entry does not match its hash")
        self._failure = ""
        return self.contents()

    def contents(self) -> Recovered:
        """Return the durable state without checking it, even if the storage is not open."""
        identity = self._durable.identity
        return Recovered(
            node=None if identity is None else NodeId(identity.node),
            cluster_name=None if identity is None else identity.cluster_name,
            promised=self._durable.promised,
            entries=tuple(self._durable.entries),
            birth=self._durable.birth,
            torn=self._torn,
            base=self._durable.base,
        )

    def stage(self, records: Sequence[Record]) -> int:
        """Begin a commit, and return a number that identifies it to `make_durable`."""
        self._check_usable()
        records = tuple(records)
        try:
            for record in records:
                self._written.check(record)
                self._written.apply(record)
        except StorageError as error:
            self._failure = str(error)
            raise
        self._last_ticket += 1
        self._staged.append((self._last_ticket, records))
        return self._last_ticket

    def make_durable(self, ticket: int) -> None:
        """Complete all commits staged up to and including `ticket`, in order."""
        self._check_usable()
        while self._staged and self._staged[0][0] <= ticket:
            self._complete_oldest()

    def commit(self, records: Sequence[Record]) -> None:
        """See `Storage.commit`."""
        self.make_durable(self.stage(records))

    def read(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        """See `Storage.read`. Only durable entries can be read."""
        self._check_usable()
        before, end = self.base_index, self.last_index
        if not before < first <= last <= end:
            raise StorageError(f"entries {first}..{last} are not in the log ({before + 1}..{end})")
        found: list[Entry] = []
        rest = max_bytes
        for entry in self._durable.part(first, last):
            rest -= len(entry.payload)
            # The first entry is returned even if it exceeds `max_bytes`.
            if found and rest < 0:
                break
            found.append(entry)
        previous = self._durable.position(first - 1)
        if previous is None or not follows(previous, found):
            raise CorruptLog(f"an entry in {first}..{last} does not match its hash")
        return found

    def close(self) -> None:
        """Close the storage. Commits that are only staged are lost, as in a crash."""
        self.crash()
        self._failure = "the storage is closed"

    # --- fault injection ----------------------------------------------------------------------

    def crash(self, kept: int = 0, *, torn: bool = False) -> None:
        """Simulate a crash that loses staged commits. Each commit is kept or lost as a whole.

        Args:
            kept: Number of staged commits that survive, oldest first.
            torn: Make `recover` report that the first lost commit was partly written.
        """
        for _ in range(min(kept, len(self._staged))):
            self._complete_oldest()
        self._torn = self._torn or (torn and any(records for _, records in self._staged))
        self._staged.clear()
        self._written = self._durable.copy()
        self._failure = "the storage has crashed"

    @property
    def base_index(self) -> int:
        """Index after which the durable log starts, or 0 if it has not been compacted."""
        return self._durable.before.index

    @property
    def last_index(self) -> int:
        """Index of the last durable entry."""
        return self._durable.last.index

    def flip(self, index: int) -> None:
        """Corrupt a durable entry by flipping a bit in its payload (or its time, if it is empty).

        Raises:
            IndexError: There is no entry at `index`.
        """
        at = index - self.base_index - 1
        if at < 0:
            raise IndexError(
                f"entry {index} is not in the log, which starts after index {self.base_index}"
            )
        entry = self._durable.entries[at]
        if entry.payload:
            corrupted = replace(
                entry, payload=bytes((entry.payload[0] ^ 0x80,)) + entry.payload[1:]
            )
        else:
            corrupted = replace(entry, time_us=entry.time_us ^ 1)
        self._durable.entries[at] = corrupted

    def fail(self, why: str = "the disk failed") -> None:
        """Make all calls fail, as after a failed sync. To reopen, call `crash`, then `recover`."""
        self._failure = why

    # --- internals ----------------------------------------------------------------------------

    def _complete_oldest(self) -> None:
        _, records = self._staged.popleft()
        for record in records:
            self._durable.apply(record)
            self._torn = False  # Like the journal, report a torn write only until the next commit.

    def _check_usable(self) -> None:
        if self._failure:
            raise StorageError(self._failure)
