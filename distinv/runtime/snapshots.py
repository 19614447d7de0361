"""Storage for a server's outgoing and incoming snapshots.

`snapshot-<n>.sqlite3` is an outgoing copy, which is removed when it is closed or at the next start.
`incoming.sqlite3` holds the chunks received so far, and `incoming.head` identifies their snapshot,
so that the transfer can resume after a restart.

The file `outvoted` exists from the moment when a majority contradicts the store until its
replacement. `kept_stores.py` keeps the stores that were replaced.
"""

import os
from collections.abc import Callable
from contextlib import closing, suppress
from enum import Enum, auto
from functools import partial
from pathlib import Path
from typing import NamedTuple, Protocol, cast

import msgspec

from distinv._util.disk.permissions import PRIVATE, keep_mode
from distinv.config import Limits
from distinv.entry import SnapshotHead
from distinv.errors import StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.contents import Database, read_state
from distinv.inventory.database.damage import SQLITE_ERRORS
from distinv.inventory.database.file import start_writeback, sync_directory, sync_file
from distinv.inventory.database.read_only import read_store
from distinv.inventory.database.schema import open_reader
from distinv.inventory.database.snapshot import (
    Snapshot,
    install_snapshot,
    verify_snapshot,
)
from distinv.inventory.ledger.ledger_blocks import LedgerReader
from distinv.inventory.protocol.history import Record
from distinv.inventory.state.horizon import Horizon
from distinv.runtime.data_dir import kept_stores
from distinv.runtime.data_dir.own_files import OUTGOING_SNAPSHOT
from distinv.server.context import Stores
from distinv.server.engine import Engine
from distinv.server.store.snapshot_fetch import NoRoom
from distinv.sharedlog.events import SnapshotDiffers
from distinv.storage.failures import disk_failure

STORE_FILE = "store.sqlite3"
HEAD_FILE = "incoming.head"
_INCOMING = "incoming.sqlite3"
_OUTVOTED = "outvoted"
_RESERVE_BYTES = 16 << 20
"""Minimum space that a snapshot must leave for the journal and the store."""

_head_decoder = msgspec.msgpack.Decoder(SnapshotHead)


class HistoryAt(NamedTuple):
    """The part of a snapshot's history that shows whether it continues a store."""

    last: Record | None
    """The last accepted command up to the store's seq."""
    horizon: Horizon

    def ends_with(self, record: Record | None) -> bool:
        """Return whether `record` is the last command, or both have been archived."""
        return self.horizon.remaining(self.last) == self.horizon.remaining(record)


class _Continuity(Enum):
    """Whether a snapshot has the last accepted command of the store that it replaces."""

    CONTINUES = auto()
    CONTRADICTS = auto()
    UNKNOWN = auto()
    """The store cannot be read, perhaps only for the moment."""


class Snapshots(Stores, Protocol):
    """Creates outgoing snapshots, and turns received chunks into a store."""

    def maker(self, machine: StateMachine, *, verify: bool = False) -> Callable[[], Snapshot]: ...
    def stand_in(self) -> StateMachine: ...
    def check_not_outvoted(self) -> None:
        """Raise StoreDamaged if `mark_outvoted` was called for the current store."""
        ...

    def set_aside(self) -> None:
        """Move the closed store out of the way. Raises StorageError."""
        ...

    def keep_contradicted(self) -> None:
        """Move the closed store to a place from which it is never deleted. Raises StorageError."""
        ...

    def keep_uncompared(self) -> None:
        """Move the closed store to a place where it awaits its comparison. Raises StorageError."""
        ...

    def verify(self, head: SnapshotHead) -> None:
        """Verify the received snapshot and make it durable.

        Call this in a thread. Raises StorageError if the snapshot is invalid.
        """
        ...

    def last_of_lost_store(self) -> Record | None:
        """Return the last accepted command of a store that is given up, if that can be trusted.

        Raises StorageError if the store cannot be read.
        """
        ...

    def history_at(self, seq: int) -> HistoryAt:
        """Read the verified snapshot's history at `seq`. Raises StorageError."""
        ...

    def install(self, head: SnapshotHead) -> StateMachine:
        """Replace the closed store with the verified snapshot. This takes only milliseconds."""
        ...

    def installed(self) -> SnapshotHead | None:
        """Return the head of the snapshot that was last installed or is about to be installed.

        The head is kept until the next snapshot transfer begins.
        """
        ...

    def discard(self) -> None:
        """Discard the received snapshot, so that the next transfer starts from scratch."""
        ...


def replace_store(
    engine: Engine, snapshots: Snapshots, head: SnapshotHead, now: int, *, from_log: bool = False
) -> bool:
    """Install a verified snapshot or discard it, and return whether it was installed.

    Invariant: no snapshot overwrites a command that it lacks. A history can lose commands if a disk
    is rolled back or a shared log loses records, and the store may then be their only copy. On a
    shared log (`from_log`), all servers stop. Otherwise the majority has moved on, so the server
    keeps its store for the operator and follows the majority. A store that cannot be read is kept
    and compared later, so that it does not hold up its own repair.
    """
    # The server may have caught up from the log while the snapshot was being transferred.
    if not engine.wants(head):
        snapshots.discard()
        engine.maintenance.fetch.stop()
        return False
    try:
        continuity = _compare(engine, snapshots, head)
    except StorageError as error:
        snapshots.discard()
        engine.snapshot_rejected(error, now)
        engine.context.log(f"cannot compare the received snapshot: {error}", "warning")
        return False
    if continuity is _Continuity.CONTRADICTS and from_log:
        snapshots.discard()
        engine.on_log_event(SnapshotDiffers(), now)
        return False
    engine.machine.abandon()
    if continuity is _Continuity.CONTRADICTS:
        snapshots.keep_contradicted()
        engine.context.log(f"this server {engine.maintenance.contradiction()}", "error")
    elif continuity is _Continuity.UNKNOWN:
        snapshots.keep_uncompared()
    elif engine.repair.damage:
        # A damaged store is kept for the operator. One that is merely behind is overwritten.
        snapshots.set_aside()
    engine.installed(snapshots.install(head), head, now)
    return True


def _compare(engine: Engine, snapshots: Snapshots, head: SnapshotHead) -> _Continuity:
    """Look for the store's last accepted command in the snapshot. Raises StorageError."""
    if head.position.index <= engine.node.commit:
        # `Engine.wants` has found the snapshot's last entry in this server's log.
        return _Continuity.CONTINUES
    if engine.node.has_store:
        machine = cast("StateMachine", engine.machine)
        seq = machine.seq
        try:
            own_last = machine.last_record(seq)
        except StoreDamaged as damage:
            engine.repair.on_damage(damage)
            return _Continuity.UNKNOWN
    else:
        try:
            # The server has given up its store, but the file's last command may still be readable.
            own_last = snapshots.last_of_lost_store()
        except StorageError:
            return _Continuity.UNKNOWN
        if own_last is None:
            # The file has no trusted command that the snapshot could lack.
            return _Continuity.CONTINUES
        seq = own_last.seq
    if snapshots.history_at(seq).ends_with(own_last):
        return _Continuity.CONTINUES
    return _Continuity.CONTRADICTS


def last_trusted_record(directory: Path) -> Record | None:
    """Return the last accepted command of the closed store in `directory`.

    Return None if there is no store, if it has no command, or if a majority has outvoted it.
    Raises StorageError if the store cannot be read.
    """

    def read(database: Database) -> Record | None:
        last = LedgerReader(database).last_record(read_state(database).seq)
        if last is not None and type(last.time_us) is not int:
            raise TypeError("the time of its last command is not a number")
        return last

    store = directory / STORE_FILE
    try:
        if (directory / _OUTVOTED).exists() or _is_missing(store):
            return None
        return read_store(store, read)
    except (OSError, TypeError, *SQLITE_ERRORS) as error:
        # In a store without checksums, damage can show as a value of the wrong type.
        raise StorageError(f"{store} cannot be read: {error}") from error


def _is_missing(store: Path) -> bool:
    """Tell a missing file from a read error, which `Path.exists` hides."""
    try:
        store.stat()
    except FileNotFoundError, NotADirectoryError:
        return True
    return False


class FileSnapshots:
    """Snapshot storage in the data directory."""

    def __init__(self, data_dir: Path, limits: Limits) -> None:
        self.data_dir = data_dir
        self._limits = limits
        self._incoming = data_dir / _INCOMING
        self._head = data_dir / HEAD_FILE
        self._outvoted = data_dir / _OUTVOTED
        self._made = 0
        self._moved_store: os.stat_result | None = None
        """The status of the store that a repair has moved away, whose successor keeps its mode."""
        try:
            for left in data_dir.iterdir() if data_dir.exists() else ():
                if OUTGOING_SNAPSHOT.fullmatch(left.name):
                    left.unlink()  # This file is left over from an earlier run.
        except OSError as error:
            raise disk_failure(data_dir, error) from error

    # --- outgoing -----------------------------------------------------------------------------

    def maker(self, machine: StateMachine, *, verify: bool = False) -> Callable[[], Snapshot]:
        """Return a function that snapshots `machine` in a thread. Call this on the loop."""
        self._made += 1
        path = self.data_dir / f"snapshot-{self._made}.sqlite3"
        write = machine.snapshot_writer(path)

        def make() -> Snapshot:
            _check_room(self.data_dir)
            snapshot = write()
            try:
                if verify:
                    verify_snapshot(path, snapshot.head, replay=True)
            except StorageError:
                snapshot.close()
                raise
            finally:
                path.unlink(missing_ok=True)  # A killed process then leaves no file behind.
            return snapshot

        return make

    # --- repair -------------------------------------------------------------------------------

    def stand_in(self) -> StateMachine:
        return StateMachine(limits=self._limits)

    def mark_outvoted(self) -> None:
        try:
            self._outvoted.touch(PRIVATE)
            sync_directory(self.data_dir)
        except OSError as error:
            raise disk_failure(self.data_dir, error) from error

    def check_not_outvoted(self) -> None:
        if self._outvoted.exists():
            raise StoreDamaged(f"a majority contradicted the store, as {self._outvoted} records")

    def set_aside(self) -> None:
        self._move_store(kept_stores.keep_damaged)
        self._clear_outvoted()

    def keep_uncompared(self) -> None:
        self._move_store(kept_stores.keep_uncompared)
        self._clear_outvoted()

    def _move_store(self, move: Callable[[Path], None]) -> None:
        store = self.data_dir / STORE_FILE
        with suppress(OSError):  # The store may be lost.
            self._moved_store = store.stat()
        move(store)

    def _clear_outvoted(self) -> None:
        try:
            self._outvoted.unlink(missing_ok=True)
        except OSError as error:
            raise disk_failure(self.data_dir, error) from error

    def keep_contradicted(self) -> None:
        self._move_store(kept_stores.keep_contradicted)

    def contradicted(self) -> list[str]:
        return [str(folder) for folder in kept_stores.contradicted_stores(self.data_dir)]

    # --- incoming -----------------------------------------------------------------------------

    def resume(self) -> tuple[SnapshotHead, int] | None:
        try:
            head = _head_decoder.decode(self._head.read_bytes())
            return head, min(self._incoming.stat().st_size, head.size_bytes)
        except OSError, msgspec.MsgspecError, ValueError:
            return None  # There is no transfer that can be resumed.

    def begin(self, head: SnapshotHead) -> None:
        self.discard()
        self._make_room(head.size_bytes + head.size_bytes // 10)
        try:
            self._incoming.touch(PRIVATE)
            self._head.touch(PRIVATE)
            self._head.write_bytes(msgspec.msgpack.encode(head))
        except OSError as error:
            raise disk_failure(self.data_dir, error) from error

    def write(self, offset: int, data: bytes) -> None:
        self._make_room(len(data))  # The disk may have filled up since the transfer began.
        try:
            with self._incoming.open("r+b") as file:
                file.seek(offset)
                file.write(data)
                file.flush()
                start_writeback(file.fileno(), offset, len(data))
        except OSError as error:
            raise disk_failure(self.data_dir, error) from error

    def _make_room(self, size_bytes: int) -> None:
        """Raise NoRoom unless that much fits. A full disk would stop the journal and the server."""
        needed_bytes = size_bytes + self._limits.journal_segment_bytes
        if shortfall := kept_stores.make_room(self.data_dir, needed_bytes):
            self.discard()
            raise NoRoom(f"its own disk has no room for one {shortfall}")

    def verify(self, head: SnapshotHead) -> None:
        verify_snapshot(self._incoming, head)
        try:  # Sync here, in a thread, so that the loop does not have to wait for it.
            sync_file(self._head)
            sync_directory(self.data_dir)
        except OSError as error:
            raise disk_failure(self.data_dir, error) from error

    def last_of_lost_store(self) -> Record | None:
        return last_trusted_record(self.data_dir)

    def history_at(self, seq: int) -> HistoryAt:
        try:
            with closing(open_reader(str(self._incoming), immutable=True)) as database:
                last = LedgerReader(database).last_record(seq)
                return HistoryAt(last, read_state(database).horizon)
        except SQLITE_ERRORS as error:
            raise StorageError(f"{self._incoming} cannot be read: {error}") from error

    def install(self, head: SnapshotHead) -> StateMachine:
        store = self.data_dir / STORE_FILE
        if self._moved_store is not None:
            with suppress(OSError):  # The new store then stays private.
                keep_mode(self._incoming, self._moved_store)
        # The head file stays, because `reconcile` needs it.
        install_snapshot(self._incoming, store)
        return StateMachine(str(store), self._limits)

    def installed(self) -> SnapshotHead | None:
        try:
            return _head_decoder.decode(self._head.read_bytes())
        except OSError, msgspec.MsgspecError, ValueError:
            return None

    def discard(self) -> None:
        try:
            self._head.unlink(missing_ok=True)
            self._incoming.unlink(missing_ok=True)
        except OSError as error:
            raise disk_failure(self.data_dir, error) from error


def _check_room(data_dir: Path) -> None:
    """Raise StorageError unless a copy of the store fits.

    A copy that filled the disk would make the next journal write fail, which stops the server.
    """
    size = 0
    for name in (STORE_FILE, f"{STORE_FILE}-wal"):
        with suppress(OSError):
            size += (data_dir / name).stat().st_size
    needed = size + max(size // 10, _RESERVE_BYTES)
    if shortfall := kept_stores.make_room(data_dir, needed):
        raise StorageError(f"its disk has no room for a copy of the store {shortfall}")


class MemorySnapshots:
    """Snapshot storage for a server that keeps nothing on disk."""

    def __init__(
        self,
        limits: Limits,
        open_copy: Callable[[bytes, SnapshotHead], StateMachine] | None = None,
    ) -> None:
        """Create the storage. `open_copy` is a function that turns a received snapshot into a
        store.
        """
        self._open_copy = open_copy or partial(StateMachine.from_snapshot, limits=limits)
        self._head: SnapshotHead | None = None
        self._data = bytearray()
        self._found: StateMachine | None = None
        self._installed: SnapshotHead | None = None
        self._limits = limits
        self._is_outvoted = False
        self._has_contradicted = False

    def maker(self, machine: StateMachine, *, verify: bool = False) -> Callable[[], Snapshot]:
        write = machine.snapshot_writer(Path())
        if verify:
            copy = write()
            self._open_copy(copy.read(0, copy.size_bytes), copy.head).abandon()
        return write

    def stand_in(self) -> StateMachine:
        return StateMachine(limits=self._limits)

    def mark_outvoted(self) -> None:
        self._is_outvoted = True

    def check_not_outvoted(self) -> None:
        if self._is_outvoted:
            raise StoreDamaged("a majority contradicted the store")

    def set_aside(self) -> None:
        self._is_outvoted = False

    def keep_uncompared(self) -> None:
        self.set_aside()

    def keep_contradicted(self) -> None:
        self._has_contradicted = True  # Without a disk, only the alarm can be kept.

    def contradicted(self) -> list[str]:
        return ["(not kept, because the storage is in memory)"] if self._has_contradicted else []

    def resume(self) -> tuple[SnapshotHead, int] | None:
        return None if self._head is None else (self._head, len(self._data))

    def begin(self, head: SnapshotHead) -> None:
        self._head, self._data = head, bytearray()
        self._installed = None

    def write(self, offset: int, data: bytes) -> None:
        self._data[offset : offset + len(data)] = data

    def verify(self, head: SnapshotHead) -> None:
        self._found = self._open_copy(bytes(self._data), head)

    def last_of_lost_store(self) -> Record | None:
        return None

    def history_at(self, seq: int) -> HistoryAt:
        assert self._found is not None, "the snapshot has not been verified"
        return HistoryAt(self._found.last_record(seq), self._found.horizon)

    def install(self, head: SnapshotHead) -> StateMachine:
        found, self._found = self._found, None
        if found is None:
            raise StorageError("the snapshot has not been verified")
        self.discard()
        self._installed = head
        return found

    def installed(self) -> SnapshotHead | None:
        return self._installed

    def discard(self) -> None:
        if self._found is not None:
            self._found.abandon()
        self._head, self._data, self._found = None, bytearray(), None
