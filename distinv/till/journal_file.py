"""The SQLite file of a till's journal: its format, its owner, its lock and its transactions."""

import os
import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from threading import RLock
from typing import NamedTuple

from distinv._util import under_test
from distinv._util.concurrency.forks import process_key
from distinv._util.disk.descriptors import Descriptor
from distinv._util.disk.paths import real_path
from distinv._util.disk.permissions import PRIVATE, prepare_database
from distinv.errors import ConfigError, UpgradeNeeded
from distinv.till.journal_recovery import (
    FIRST_VERSION,
    LOGGER,
    JournalError,
    advance_version,
    has_tables,
    recover,
)

_APPLICATION_ID = int.from_bytes(b"DTIL")
_FORMAT_1 = (
    "CREATE TABLE till(name TEXT, location TEXT, cluster TEXT, position TEXT, clock TEXT)",
    """CREATE TABLE receipts(
        id INTEGER PRIMARY KEY AUTOINCREMENT, number TEXT UNIQUE, sale TEXT, stamp TEXT, state TEXT,
        inventory INTEGER, checked_seq INTEGER, progress TEXT, revision INTEGER, saved_us INTEGER
    )""",
    "CREATE INDEX receipts_by_state ON receipts(state)",
    """CREATE TABLE marks(
        id INTEGER PRIMARY KEY, inventory INTEGER, seq INTEGER, mark TEXT, taken_us INTEGER,
        UNIQUE(inventory, mark)
    )""",
    f"PRAGMA application_id = {_APPLICATION_ID}",
)
_FORMAT_2 = (
    "CREATE TABLE version(previous BLOB, current BLOB)",
    f"INSERT INTO version VALUES (NULL, x'{FIRST_VERSION.hex()}')",
)
_MIGRATIONS = (_FORMAT_1, _FORMAT_2)
"""The statements that lead to each format from the one before. A new file runs them all."""
FORMAT = len(_MIGRATIONS)

_WRITER_WAIT_MS = 5_000
_READER_WAIT_MS = 100
"""The time that a sale waits for another program, such as a backup, to stop reading."""


class JournalOwner(NamedTuple):
    name: str
    location: str
    cluster: str
    """The cluster's name, or "" for a store."""

    def __str__(self) -> str:
        cluster = f" in the cluster {self.cluster!r}" if self.cluster else ""
        return f"the till {self.name!r} at {self.location!r}{cluster}"


class JournalFile:
    """The open file, which any thread of this process can use."""

    def __init__(self, path: str, owner: JournalOwner) -> None:
        if path in ("", ":memory:"):
            raise ConfigError("a till's journal must be a file, so that it survives a restart")
        self.path = real_path(path)
        self._cluster_name = owner.cluster
        under_test.check_journal(self.path, owner.cluster)
        self.lock = RLock()
        self._process = process_key()
        self._is_closed = False
        self._needs_checkpoint = False
        """Whether a synced commit is only in the `-wal` file."""
        with self._reporting_errors(), ExitStack() as resources:
            is_lone_copy = not any(os.path.exists(self.path + end) for end in (".lock", "-wal"))
            self._lock_file(resources)
            recover(Path(self.path), lambda database: self._check_identity(database, owner))
            prepare_database(self.path)
            self._database = sqlite3.connect(
                self.path, isolation_level=None, check_same_thread=False
            )
            resources.callback(self._database.close)
            if is_lone_copy:
                self._warn_of_missing_log()
            self._prepare(owner)
            self._identity = os.stat(self.path)
            self._resources = resources.pop_all()

    def _lock_file(self, resources: ExitStack) -> None:
        lock = Descriptor(f"{self.path}.lock", os.O_RDWR | os.O_CREAT, PRIVATE)
        resources.callback(lock.close)
        try:
            lock.lock()
        except BlockingIOError:
            raise JournalError(
                f"the journal {self.path} is in use by another Till {lock.describe_holder()}; "
                "close that one, or give each till its own name and journal"
            ) from None
        lock.record_holder()

    def _warn_of_missing_log(self) -> None:
        """Format 1 does not show whether its till was closed, or left receipts in a log."""
        if self._database.execute("PRAGMA user_version").fetchone() == (1,):
            LOGGER.warning(
                "the journal %s was copied from a till of distinv 0.7.0. If the original has a "
                "-wal file, this copy lacks the latest receipts, so copy both files",
                self.path,
            )

    def _prepare(self, owner: JournalOwner) -> None:
        database = self._database
        database.execute("PRAGMA fullfsync = ON")
        # A reused log must not keep the versions of earlier transactions at its end.
        database.execute("PRAGMA journal_size_limit = 0")
        is_new = not has_tables(database)
        with self.transaction(synced=True):
            (stored_format,) = database.execute("PRAGMA user_version").fetchone()
            for statements in _MIGRATIONS[stored_format:]:
                for statement in statements:
                    database.execute(statement)
            database.execute(f"PRAGMA user_version = {FORMAT}")
            if is_new:
                database.execute(
                    "INSERT INTO till(name, location, cluster, position, clock) "
                    "VALUES (?, ?, ?, '{}', '{}')",
                    owner,
                )
            database.execute("UPDATE till SET cluster = ? WHERE cluster = ''", (owner.cluster,))
        # This comes last, so that a new file has its tables without a `-wal` file.
        database.execute("PRAGMA journal_mode = WAL")

    def _check_identity(self, database: sqlite3.Connection, owner: JournalOwner) -> None:
        if database.execute("PRAGMA application_id").fetchone() != (_APPLICATION_ID,):
            raise JournalError(f"{self.path} is not a till's journal; choose another file")
        (version,) = database.execute("PRAGMA user_version").fetchone()
        if not 1 <= version <= FORMAT:
            raise UpgradeNeeded(
                f"the journal {self.path} has format version {version}, but this release reads "
                f"version {FORMAT}; upgrade distinv"
            )
        stored = JournalOwner(
            *database.execute("SELECT name, location, cluster FROM till").fetchone()
        )
        # A store can be restored into a cluster, and the other way round.
        is_other_cluster = owner.cluster and stored.cluster not in ("", owner.cluster)
        if (stored.name, stored.location) != (owner.name, owner.location) or is_other_cluster:
            raise ConfigError(
                f"the journal {self.path} belongs to {stored}, not to {owner}; correct these "
                "settings, or use a new journal"
            )

    @property
    def is_open(self) -> bool:
        return not self._is_closed and self._process == process_key()

    def check_open(self) -> None:
        if self._is_closed:
            raise ConfigError("this Till is closed; create a new one")
        if not self.is_open:
            raise JournalError(
                f"the journal {self.path} belongs to the process that opened it before forking; "
                "give each process its own till and journal"
            )

    def check_in_place(self) -> None:
        """Raise if the next start would not find what is written now."""
        with self._reporting_errors():
            if not os.path.samestat(os.stat(self.path), self._identity):
                raise OSError("the file was replaced while the till was open")

    def close(self) -> None:
        if not self.is_open:
            return
        with self.lock:
            self._is_closed = True
            self._resources.close()

    @contextmanager
    def connection(self) -> Iterator[sqlite3.Connection]:
        """Lend the connection for reading. Do not call this within a `transaction`."""
        self.check_open()  # In a forked child, nobody may ever release the lock.
        with self.lock, self._reporting_errors():
            self.check_open()
            if self._database.in_transaction:  # Ctrl-C can interrupt even a rollback.
                self._database.rollback()
            if self._needs_checkpoint:
                self._checkpoint(wait_ms=0)
            yield self._database

    @contextmanager
    def transaction(self, *, synced: bool) -> Iterator[sqlite3.Connection]:
        """Lend the connection for writing.

        A `synced` commit costs four syncs, and is then in the file itself. The others can be
        missing after a power cut, and from a copy of the file.
        """
        if under_test.may_have_begun_testing():
            under_test.check_journal(self.path, self._cluster_name)
        with self.connection() as database:
            database.execute(f"PRAGMA synchronous = {'FULL' if synced else 'NORMAL'}")
            with database:
                database.execute("BEGIN IMMEDIATE")
                yield database
                advance_version(database)
            if synced and not self._needs_checkpoint:
                self._needs_checkpoint = True
                self._checkpoint(wait_ms=_READER_WAIT_MS)
                if self._needs_checkpoint:
                    LOGGER.warning(
                        "another program is reading the journal %s, or its disk is full. Until "
                        "that ends, new receipts are only in its -wal file",
                        self.path,
                    )

    def _checkpoint(self, wait_ms: int) -> None:
        """Try to move the log into the file. Its commits are durable even if this fails."""
        database = self._database
        database.execute(f"PRAGMA busy_timeout = {wait_ms}")
        with suppress(sqlite3.OperationalError):
            is_busy = database.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]
            self._needs_checkpoint = bool(is_busy)
        database.execute(f"PRAGMA busy_timeout = {_WRITER_WAIT_MS}")

    @contextmanager
    def _reporting_errors(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, OSError) as error:
            raise JournalError(
                f"cannot use the till's journal {self.path}: {error}; check the path and the disk"
            ) from error
