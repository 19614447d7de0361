"""The SQLite file of a till's journal: its format, its owner, its lock and its transactions."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from threading import RLock
from typing import NamedTuple

from distinv._util.descriptors import Descriptor
from distinv._util.forks import process_key
from distinv._util.paths import real_path
from distinv.errors import ConfigError, StorageError, UpgradeNeeded

FORMAT = 1
_APPLICATION_ID = int.from_bytes(b"DTIL")
_SCHEMA = (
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
    f"PRAGMA user_version = {FORMAT}",
)


class Owner(NamedTuple):
    name: str
    location: str
    cluster: str
    """The cluster's name, or "" for a store."""

    def __str__(self) -> str:
        cluster = f" in the cluster {self.cluster!r}" if self.cluster else ""
        return f"the till {self.name!r} at {self.location!r}{cluster}"


class JournalError(StorageError):
    """A failure of the till's own disk, as opposed to that of a store."""


class JournalFile:
    """The open file, which any thread of this process can use."""

    def __init__(self, path: str, owner: Owner) -> None:
        if path in ("", ":memory:"):
            raise ConfigError("a till's journal must be a file, so that it survives a restart")
        self.path = real_path(path)
        self.lock = RLock()
        self._process = process_key()
        self._is_closed = False
        self._is_synced = True
        with self._reporting_errors(), ExitStack() as resources:
            self._lock_file(resources)
            self._database = sqlite3.connect(
                self.path, isolation_level=None, check_same_thread=False
            )
            resources.callback(self._database.close)
            self._prepare(owner)
            self._check_owner(owner)
            self._identity = os.stat(self.path)
            self._resources = resources.pop_all()

    def _lock_file(self, resources: ExitStack) -> None:
        lock = Descriptor(f"{self.path}.lock", os.O_RDWR | os.O_CREAT, 0o666)
        resources.callback(lock.close)
        try:
            lock.lock()
        except BlockingIOError:
            raise JournalError(
                f"the journal {self.path} is in use by another Till {lock.describe_holder()}; "
                "close that one, or give each till its own name and journal"
            ) from None
        lock.record_holder()

    def _prepare(self, owner: Owner) -> None:
        database = self._database
        is_empty = database.execute("SELECT count(*) FROM sqlite_master").fetchone() == (0,)
        if not is_empty:
            self._check_format()
        database.execute("PRAGMA synchronous = FULL")
        database.execute("PRAGMA fullfsync = ON")
        database.execute("PRAGMA journal_mode = WAL")
        if is_empty:
            with self.transaction(synced=True):
                for statement in _SCHEMA:
                    database.execute(statement)
                database.execute("INSERT INTO till VALUES (?, ?, ?, '{}', '{}')", owner)

    def _check_format(self) -> None:
        if self._database.execute("PRAGMA application_id").fetchone() != (_APPLICATION_ID,):
            raise JournalError(f"{self.path} is not a till's journal; choose another file")
        (version,) = self._database.execute("PRAGMA user_version").fetchone()
        if version != FORMAT:
            raise UpgradeNeeded(
                f"the journal {self.path} has format version {version}, but this release reads "
                f"version {FORMAT}; upgrade distinv"
            )

    def _check_owner(self, owner: Owner) -> None:
        stored = Owner(
            *self._database.execute("SELECT name, location, cluster FROM till").fetchone()
        )
        # A store can be restored into a cluster, and the other way round.
        is_other_cluster = owner.cluster and stored.cluster not in ("", owner.cluster)
        if (stored.name, stored.location) != (owner.name, owner.location) or is_other_cluster:
            raise ConfigError(
                f"the journal {self.path} belongs to {stored}, not to {owner}; correct these "
                "settings, or use a new journal"
            )
        if owner.cluster and not stored.cluster:
            self._database.execute("UPDATE till SET cluster = ?", (owner.cluster,))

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
    def connection(self, *, synced: bool | None = None) -> Iterator[sqlite3.Connection]:
        """Lend the connection. A power cut can undo the last commits that are not `synced`."""
        self.check_open()  # In a forked child, nobody may ever release the lock.
        with self.lock, self._reporting_errors():
            self.check_open()
            if self._database.in_transaction:  # Ctrl-C can interrupt even a rollback.
                self._database.rollback()
            if synced is False:
                self._is_synced = False
                self._database.execute("PRAGMA synchronous = NORMAL")
            if synced and not self._is_synced:
                self._database.execute("PRAGMA synchronous = FULL")
                self._is_synced = True
            yield self._database

    @contextmanager
    def transaction(self, *, synced: bool) -> Iterator[sqlite3.Connection]:
        with self.connection(synced=synced) as database, database:
            database.execute("BEGIN IMMEDIATE")
            yield database

    @contextmanager
    def _reporting_errors(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, OSError) as error:
            raise JournalError(
                f"cannot use the till's journal {self.path}: {error}; check the path and the disk"
            ) from error
