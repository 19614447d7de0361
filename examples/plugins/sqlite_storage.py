"""A storage that keeps a server's log and promises in an SQLite database."""

import sqlite3
import threading
import zlib
from contextlib import contextmanager

import msgspec

from distinv import CorruptLog, StorageError, hookimpl
from distinv.entry import Ballot, Entry, Position, follows
from distinv.storage.api import (
    BaseRecord,
    BootstrapRecord,
    EntryRecord,
    IdentityRecord,
    PromiseRecord,
    Recovered,
    TruncateRecord,
)

NO_BALLOT = Ballot(0, 0)
ORIGIN = Position(0, NO_BALLOT, bytes(16))
NO_BOOTSTRAP = BootstrapRecord(None, ())


class State(msgspec.Struct):
    """Everything but the entries. It is a single row, so no part of it can vanish unnoticed."""

    identity: IdentityRecord | None = None
    promised: Ballot = NO_BALLOT
    birth: BootstrapRecord = NO_BOOTSTRAP
    base: BaseRecord | None = None
    end: Position = ORIGIN

    @property
    def start(self):
        return self.base.position if self.base else ORIGIN


def pack(value):
    """Serialize a value with a checksum, because SQLite has none."""
    data = msgspec.msgpack.encode(value)
    return zlib.crc32(data).to_bytes(4) + data


def unpack(blob, kind):
    if not isinstance(blob, bytes) or zlib.crc32(blob[4:]).to_bytes(4) != blob[:4]:
        raise CorruptLog("a row of the log is missing or fails its checksum")
    return msgspec.msgpack.decode(blob[4:], type=kind)


class SqliteStorage:
    file_names = ("log.sqlite3", "log.sqlite3-journal")

    def __init__(self, context):
        self.path = context.data_dir / "log.sqlite3"
        self.mutex = threading.Lock()
        self.database = None
        self.state = State()
        self.is_usable = False

    def recover(self):
        with self.exclusively():
            if self.database is not None:
                raise StorageError("recover() was already called")
            self.open()
            state = self.state = unpack(self.value("SELECT data FROM state"), State)
            entries = tuple(self.entries(state.start.index + 1, state.end.index))
            if not follows(state.start, entries):
                raise CorruptLog(f"{self.path} has a broken hash chain")
            self.database.execute("COMMIT")
            self.is_usable = True
            return Recovered(
                node=state.identity.node if state.identity else None,
                cluster_name=state.identity.cluster_name if state.identity else None,
                promised=state.promised,
                entries=entries,
                birth=state.birth,
                torn=False,
                base=state.base,
            )

    def commit(self, records):
        with self.exclusively():
            self.check_usable()
            self.is_usable = False  # After a failure it stays so, and `close` rolls back.
            self.database.execute("BEGIN")
            for record in records:
                self.apply(record)
            self.database.execute("UPDATE state SET data = ?", [pack(self.state)])
            self.database.execute("COMMIT")
            self.is_usable = True

    def read(self, first, last, max_bytes):
        with self.exclusively():
            self.check_usable()
            if not self.state.start.index < first <= last <= self.state.end.index:
                raise StorageError(f"entries {first}..{last} are not in the log")
            found, size = [], 0
            for entry in self.entries(first, last):
                size += len(entry.payload)
                if found and size > max_bytes:
                    break
                found.append(entry)
            return found

    def close(self):
        with self.mutex:
            self.is_usable = False
            if self.database is not None:
                self.database.close()

    def open(self):
        """Lock the database and begin a transaction. Create the tables if it is new."""
        self.path.parent.mkdir(0o700, parents=True, exist_ok=True)
        database = sqlite3.connect(self.path, timeout=0, autocommit=True, check_same_thread=False)
        self.database = database
        database.execute("PRAGMA locking_mode = EXCLUSIVE")  # Keep the lock until `close`.
        # No test notices if these two lines are missing, but a power failure would lose sales.
        database.execute("PRAGMA synchronous = EXTRA")
        database.execute("PRAGMA fullfsync = ON")  # For macOS.
        database.execute("BEGIN EXCLUSIVE")
        if self.path.stat().st_size == 0:
            database.execute("CREATE TABLE entries (number INTEGER PRIMARY KEY, data BLOB)")
            database.execute("CREATE TABLE state (data BLOB)")
            database.execute("INSERT INTO state VALUES (?)", [pack(State())])

    def apply(self, record):
        state = self.state
        match record:
            case IdentityRecord() if state.identity in (None, record):
                state.identity = record
            case PromiseRecord(ballot):
                state.promised = ballot
            case BootstrapRecord():
                state.birth = record
            case EntryRecord(entry) if follows(state.end, [entry]):
                row = (entry.index, pack(entry))
                self.database.execute("INSERT INTO entries VALUES (?, ?)", row)
                state.end = entry.position
            case TruncateRecord(index) if state.start.index <= index <= state.end.index:
                state.end = self.position(index)
                self.database.execute("DELETE FROM entries WHERE number > ?", [index])
            case BaseRecord() if record == state.base:
                pass
            case BaseRecord(position) if position.index > state.start.index:
                index = position.index
                if index <= state.end.index and self.position(index) == position:
                    self.database.execute("DELETE FROM entries WHERE number <= ?", [index])
                else:
                    self.database.execute("DELETE FROM entries")
                    state.end = position
                state.base = record
            case _:
                raise StorageError(f"this {type(record).__name__} does not fit the stored log")

    def position(self, index):
        start = self.state.start
        return start if index == start.index else self.entry(index).position

    def entries(self, first, last):
        return (self.entry(index) for index in range(first, last + 1))

    def entry(self, index):
        entry = unpack(self.value("SELECT data FROM entries WHERE number = ?", index), Entry)
        if entry.index != index:
            raise CorruptLog(f"{self.path} has entry {entry.index} in place of {index}")
        return entry

    def value(self, query, *parameters):
        row = self.database.execute(query, parameters).fetchone()
        return row[0] if row else None

    def check_usable(self):
        if not self.is_usable:
            raise StorageError(f"{self.path} is not open, or a commit has failed")

    @contextmanager
    def exclusively(self):
        """Keep other threads out, and convert errors to those that the server expects."""
        with self.mutex:
            try:
                yield
            except (OSError, sqlite3.OperationalError) as error:
                raise StorageError(f"{self.path} cannot be used: {error}") from error
            except (sqlite3.Error, UnicodeDecodeError) as error:
                raise CorruptLog(f"{self.path} is damaged: {error}") from error


@hookimpl
def distinv_storages():
    return {"sqlite": SqliteStorage}
