"""The store's tables, the row that says how far it has come, and opening it safely.

One writer holds the file (`distinv.inventory.database.file`): the store keeps levels in memory, so
a second writer would not be seen. Readers in other threads use connections of their own
(`open_reader`).
"""

from __future__ import annotations

import os
import sqlite3
from contextlib import closing
from functools import cache
from urllib.parse import quote

import msgspec

from distinv.entry import NO_BALLOT, NO_HASH, Ballot, Position, VoterSet
from distinv.errors import StorageError
from distinv.inventory.state.numbering import Skip
from distinv.wire.batch import Revoked
from distinv.wire.shared_limits import Limit

MEMORY = ":memory:"
APPLICATION_ID = 0x64496E76
SCHEMA_VERSION = 5
"""2: the state's row remembers the voters. 3: reservations, stocktakes, thresholds, reversals. 4:
the tables of 3, with refusals that earlier releases cannot read (`outcomes.Declined`). 5: the
same tables, written under protocol 3."""
TABLES_VERSION = 3
"""Of a store until its log holds the first `Agreement`: until then earlier releases may take it."""
SCHEMA_OF_PROTOCOL = {1: TABLES_VERSION, 2: 4, 3: SCHEMA_VERSION}
"""A store is marked by its agreed protocol, so that releases that lack it refuse the file."""
OLDEST_READ = 1
"""Opening a file of this version makes it one of `TABLES_VERSION`: its rows need no change."""
OLDEST_SQLITE = (3, 26)
"""Of RHEL 8 and what is made from it."""

_TABLES = """
CREATE TABLE state (id INTEGER PRIMARY KEY, body BLOB NOT NULL);
CREATE TABLE items (
    sku TEXT PRIMARY KEY, name TEXT NOT NULL, unit TEXT NOT NULL, scale INTEGER NOT NULL,
    attributes BLOB NOT NULL, discontinued INTEGER NOT NULL, version INTEGER NOT NULL
) WITHOUT ROWID;
CREATE TABLE locations (
    name TEXT PRIMARY KEY, sellable INTEGER NOT NULL, version INTEGER NOT NULL,
    stocked INTEGER NOT NULL
) WITHOUT ROWID;
CREATE TABLE levels (
    sku TEXT NOT NULL, location TEXT NOT NULL, on_hand INTEGER NOT NULL,
    reserved INTEGER NOT NULL, committed INTEGER NOT NULL, version INTEGER NOT NULL,
    chain INTEGER NOT NULL, PRIMARY KEY (sku, location)
) WITHOUT ROWID;
CREATE TABLE ledger (
    seq INTEGER PRIMARY KEY, time_us INTEGER NOT NULL, actor TEXT NOT NULL, body BLOB NOT NULL
);
CREATE TABLE ledger_references (
    reference TEXT NOT NULL, seq INTEGER NOT NULL, PRIMARY KEY (reference, seq)
) WITHOUT ROWID;
CREATE TABLE keys (
    key TEXT PRIMARY KEY, seq INTEGER NOT NULL, time_us INTEGER NOT NULL, hash BLOB NOT NULL
) WITHOUT ROWID;
CREATE UNIQUE INDEX keys_by_seq ON keys (seq);
CREATE TABLE sessions (id INTEGER PRIMARY KEY, body BLOB NOT NULL);
"""
_TABLES_SINCE_3 = """
CREATE TABLE expiries (
    seq INTEGER NOT NULL, number INTEGER NOT NULL, time_us INTEGER NOT NULL, body BLOB NOT NULL,
    PRIMARY KEY (seq, number)
) WITHOUT ROWID;
CREATE TABLE reservations (id INTEGER PRIMARY KEY, state INTEGER NOT NULL, body BLOB NOT NULL);
CREATE INDEX live_reservations ON reservations (id) WHERE state < 3;
CREATE TABLE counts (id INTEGER PRIMARY KEY, state INTEGER NOT NULL, body BLOB NOT NULL);
CREATE INDEX open_counts ON counts (id) WHERE state < 2;
CREATE TABLE thresholds (
    sku TEXT PRIMARY KEY, reorder_point INTEGER NOT NULL, signals INTEGER NOT NULL
) WITHOUT ROWID;
CREATE INDEX low_stock ON thresholds (sku) WHERE signals > 0;
CREATE TABLE reversals (seq INTEGER PRIMARY KEY, by_seq INTEGER NOT NULL);
"""

_CREATE = (
    f"PRAGMA application_id = {APPLICATION_ID}; PRAGMA user_version = {TABLES_VERSION};"
    f" {_TABLES} {_TABLES_SINCE_3}"
)

WAL_AUTOCHECKPOINT_PAGES = 8_000
"""Of a store by itself: 32 MB, and whoever commits then waits for it."""
WAL_PAGES_MAX = 64_000
"""Of a store that has its log copied by `StateMachine.checkpointer`, should nobody do that."""
CACHE_KIB = 64_000


class StoreState(msgspec.Struct, frozen=True, array_like=True):
    """The row that says how far the store has come. Append only, with defaults: it is on disk."""

    index: int
    ballot: Ballot
    hash: bytes
    time_us: int
    seq: int
    keys: int
    digest_sum: bytes
    voters_index: int = 0
    """Where the voters were set: that entry is at or below `index`."""
    voters_ballot: Ballot = NO_BALLOT
    voters: VoterSet | None = None
    """The committed set in force at `index`. None: none was set, or the file is older."""
    keys_told_from: int = 0
    """Ledger rows from this seq on name the idempotency key of their command."""
    protocol: int = 1
    """This and the next: those of the last `batch.Agreement`."""
    limits: tuple[Limit, ...] = ()
    keys_forgotten_to: int | None = None
    """Idempotency keys up to this seq may be forgotten, all later ones are there. None: the file is
    older, and does not say."""
    revoked: tuple[tuple[str, Revoked], ...] = ()
    """The names that may sign nothing any more."""
    skips: tuple[Skip, ...] = ()
    """One for each restore in this store's past."""
    dropped_keys: tuple[bytes, ...] = ()
    """The fingerprints of cluster keys that no server may accept."""

    @property
    def position(self) -> Position:
        return Position(self.index, self.ballot, self.hash)


BLANK = StoreState(0, NO_BALLOT, NO_HASH, 0, 0, 0, bytes(16))
_decode_state = msgspec.msgpack.Decoder(StoreState).decode


def read_state(database: sqlite3.Connection) -> StoreState:
    """`BLANK` for an empty store. Raises StorageError, sqlite3.Error."""
    row = database.execute("SELECT body FROM state").fetchone()
    try:
        return BLANK if row is None else _decode_state(row[0])
    except (msgspec.MsgspecError, TypeError, ValueError) as error:
        raise StorageError(
            f"The row that says how far the store is, is damaged: {error}."
        ) from error


def open_database(path: str, *, durable: bool) -> sqlite3.Connection:
    """Open or create a store's file, or an empty one in memory.

    `durable`: a commit survives a power cut by itself; otherwise a journal is replayed behind
    it. Raises StorageError when the file is no store, or one of another version.
    """
    if sqlite3.sqlite_version_info < OLDEST_SQLITE:
        oldest = ".".join(map(str, OLDEST_SQLITE))
        raise StorageError(
            f"distinv needs SQLite {oldest} or later, and this Python has "
            f"{sqlite3.sqlite_version}: upgrade SQLite, or use another Python."
        )
    try:
        database = _in_memory() if path == MEMORY else _in_file(path)
        try:
            _prepare(database, path, durable)
        except BaseException:
            database.close()
            raise
    except sqlite3.Error as error:
        raise StorageError(f"The store {path} cannot be opened: {error}.") from error
    return database


def _prepare(database: sqlite3.Connection, path: str, durable: bool) -> None:
    if path == MEMORY:
        _template().backup(database)  # cheaper than creating the tables
        return
    version = _checked_version(database, path)
    database.execute("PRAGMA journal_mode = WAL")
    database.execute(f"PRAGMA synchronous = {'FULL' if durable else 'NORMAL'}")
    pages = WAL_AUTOCHECKPOINT_PAGES if durable else WAL_PAGES_MAX
    database.execute(f"PRAGMA wal_autocheckpoint = {pages}")
    database.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
    if version == 0:
        database.executescript(f"BEGIN; {_CREATE} COMMIT;")
    elif version < TABLES_VERSION:
        _upgrade(database)


def _upgrade(database: sqlite3.Connection) -> None:
    """From version 1 or 2: what is there stays as it is."""
    state = read_state(database)
    database.executescript(f"BEGIN IMMEDIATE; {_TABLES_SINCE_3}")
    state = msgspec.structs.replace(state, keys_told_from=state.seq + 1)
    database.execute("REPLACE INTO state VALUES (1, ?)", (msgspec.msgpack.encode(state),))
    database.execute(f"PRAGMA user_version = {TABLES_VERSION}")
    database.execute("COMMIT")


class _Forgotten(sqlite3.Connection):
    """Of a database in memory: who forgets it has left nothing open, and need not be warned."""

    def __del__(self) -> None:
        self.close()


def _in_memory() -> sqlite3.Connection:
    return sqlite3.connect(
        MEMORY, isolation_level=None, check_same_thread=False, factory=_Forgotten
    )


def _in_file(path: str) -> sqlite3.Connection:
    return sqlite3.connect(path, isolation_level=None, check_same_thread=False)


def _empty() -> sqlite3.Connection:
    database = _in_memory()
    database.executescript(_CREATE)
    return database


@cache
def _template() -> sqlite3.Connection:
    """An empty store in memory, to copy."""
    return _empty()


def check_copy(database: sqlite3.Connection, name: str) -> None:
    """Whether a store that was copied from another server is one of ours, and sound as a file.

    Reads all of it. Raises StorageError, sqlite3.Error.
    """
    if _checked_version(database, name) == 0:
        raise StorageError(f"{name} is empty.")
    (found,) = database.execute("PRAGMA quick_check(1)").fetchone()
    if found != "ok":
        raise StorageError(f"{name} is damaged: {found}.")
    with closing(_empty()) as own:  # in a thread: the template belongs to the loop
        if _definitions(own) != _definitions(database):
            raise StorageError(f"{name} has not the tables of an inventory store.")


def _definitions(database: sqlite3.Connection) -> list[tuple[str, str, str]]:
    return database.execute("SELECT type, name, sql FROM sqlite_master ORDER BY name").fetchall()


def _checked_version(database: sqlite3.Connection, path: str) -> int:
    """The file's schema version; 0 when it is empty."""
    (application,) = database.execute("PRAGMA application_id").fetchone()
    (version,) = database.execute("PRAGMA user_version").fetchone()
    (tables,) = database.execute("SELECT count(*) FROM sqlite_master").fetchone()
    if application == 0 and version == 0 and tables == 0:
        return 0
    if application != APPLICATION_ID:
        raise StorageError(f"{path} is a SQLite file, but not an inventory store: name another.")
    if version > SCHEMA_VERSION:
        raise StorageError(
            f"{path} was written by a later release of distinv (schema {version}, this one reads "
            f"up to {SCHEMA_VERSION}): upgrade distinv here."
        )
    if version < OLDEST_READ:
        raise StorageError(
            f"{path} was written by an older version of distinv (schema {version}, this one reads "
            f"{OLDEST_READ} and later): open it with that version, or move it away and let the "
            "server fetch the data from its peers."
        )
    return int(version)


def open_reader(path: str, *, immutable: bool = False) -> sqlite3.Connection:
    """A connection that only reads; each transaction on it is one consistent cut.

    `immutable`: nobody writes the file and there is no write-ahead log beside it; then nothing
    is locked, and nothing but the file itself is looked at.
    """
    return _connect(path, "mode=ro&immutable=1" if immutable else "mode=ro")


def open_second(path: str) -> sqlite3.Connection:
    """A second connection to a file that is there, which may write. Raises StorageError."""
    return _connect(path, "mode=rw")


def _connect(path: str, options: str) -> sqlite3.Connection:
    try:
        return sqlite3.connect(
            f"file:{quote(os.path.abspath(path))}?{options}", uri=True, isolation_level=None
        )
    except sqlite3.Error as error:
        raise StorageError(f"The store {path} cannot be read: {error}.") from error
