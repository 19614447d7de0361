"""The connection of a state machine to its store, which is a file or a database in memory."""

import logging
import sqlite3
import weakref
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from distinv.entry import Position
from distinv.errors import DistinvError, StorageError
from distinv.inventory.database import inherited
from distinv.inventory.database.contents import read_state
from distinv.inventory.database.copying import copy_in_use
from distinv.inventory.database.damage import (
    SQLITE_ERRORS,
    is_damage,
    is_interruption,
    storage_error,
)
from distinv.inventory.database.file import StoreFile
from distinv.inventory.database.schema import (
    MEMORY,
    WAL_KEPT_BYTES,
    WAL_PAGES_MAX,
    Template,
    open_database,
    open_private,
)
from distinv.inventory.database.snapshot import Snapshot, serialize, snapshot_of, write_snapshot

_WAL_FRAME_BYTES = 4_096 + 24
_WAL_BYTES_WITH_READERS = WAL_PAGES_MAX * _WAL_FRAME_BYTES
"""From this size on, every commit checkpoints, so the log shrinks as soon as its readers end."""


class StoreConnection:
    """An open store. After a failure, `guard` raises the same error until the store is reopened."""

    file: StoreFile | None = None

    def __init__(
        self,
        path: str,
        *,
        durable: bool,
        template: Template | None = None,
        is_private: bool = False,
    ) -> None:
        """Open the store, or raise StorageError. For the options, see `schema.open_database`."""
        self._path = path
        self.fatal_error: DistinvError | None = None
        """Error raised by every call once the store has failed or been closed."""
        self._interruption: BaseException | None = None
        """The exception that was raised in the progress handler."""
        self._interruption_error: DistinvError | None = None
        """The `fatal_error`, if its cause was an exception that is no fault of the store."""
        self.is_checkpointing = False
        self._changes_checkpointed = 0
        self.file = None if path == MEMORY else StoreFile(path)
        self._is_durable = durable
        try:
            self.database = open_database(
                path, durable=durable, template=template, is_private=is_private
            )
            if self.file is not None:
                self.file.watch(self.database)
                self._opened_version = self._data_version()
                # A program that never closes its store must still leave a complete file.
                weakref.finalize(self, self.file.release_guard)
        except BaseException:
            self.close()
            raise

    def __del__(self) -> None:
        if self.file is not None:
            self.close()

    def commit(self) -> None:
        """Commit the open transaction. Raises StorageError if the files are not in their place."""
        self.check_in_place()  # This keeps a refused command from taking effect.
        self.database.execute("COMMIT")
        self.check_in_place()

    def check_in_place(self) -> None:
        """Raise StorageError if the store's files are not in their place. Use this in `guard`."""
        if self.file is None:
            return
        try:
            self.file.check_in_place()
            self.file.restore_lock(self._has_other_writer)
        except StorageError:
            if self._is_durable:  # A server has the same changes in its journal.
                self._rescue_wal(self.file)
            raise

    def _has_other_writer(self) -> bool:
        return self._data_version() != self._opened_version

    def _data_version(self) -> int:
        """Return a number that changes when another connection commits a change."""
        (version,) = self.database.execute("PRAGMA data_version").fetchone()
        return int(version)

    def _rescue_wal(self, file: StoreFile) -> None:
        """Copy the commits into the store's file, while SQLite still has a deleted log open."""
        with suppress(OSError, *SQLITE_ERRORS):
            self.database.rollback()
            checkpoint = self.database.execute("PRAGMA wal_checkpoint(PASSIVE)")
            busy, frames, copied = checkpoint.fetchone()
            if not busy and frames == copied:
                file.remove_foreign_wal()

    def checkpoint(self) -> bool:
        """Copy the commits into the file. Return False if a reader or a transaction delays that.

        A failure leaves the store usable, because the commits are durable in the write-ahead log.
        Raises StorageError if the store has failed, or if its files are not in their place.
        """
        self.check_usable()
        assert self.file is not None, "a store in memory has no checkpoints"
        self.file.check_in_place()
        if self.database.in_transaction:
            return False
        try:
            checkpoint = self.database.execute("PRAGMA wal_checkpoint(PASSIVE)")
            busy, frames, copied = checkpoint.fetchone()
        except SQLITE_ERRORS as error:
            logging.getLogger("distinv").warning(
                "the latest changes of the store %s are only in its -wal file: %s. Check the "
                "disk and its free space",
                self._path,
                error,
            )
            return True  # The next commit leads to another attempt.
        return bool(not busy and frames == copied)

    def close(self) -> None:
        """Close without committing. Calling this again has no effect."""
        # This keeps `forget_interruption` from making a closed store usable.
        self._interruption_error = None
        self.fatal_error = self.fatal_error or StorageError(f"the store {self._path} is closed")
        if self.file is not None:
            self.file.prepare_to_close()
        # There is no connection yet if opening has failed.
        database = getattr(self, "database", None)
        if database is not None:
            inherited.close_own(database)
        if self.file is not None:
            self.file.close()

    def set_progress_handler(self, handler: Callable[[], None], steps: int) -> None:
        """Make SQLite call `handler` after every `steps` instructions.

        Python runs signal handlers inside this callback, and `sqlite3` replaces their exceptions
        with the error "interrupted". The callback therefore keeps the exception for `fail`. It is
        a generator, because a function could be interrupted before it has entered its `try`.
        """

        def callbacks() -> Iterator[None]:
            try:
                while True:
                    yield
                    handler()
            except GeneratorExit:
                raise
            except BaseException as error:
                self._interruption = error  # The end of the generator aborts the statement.

        started = callbacks()
        next(started)
        self.database.set_progress_handler(started.__next__, steps)

    # --- work for other threads ---------------------------------------------------------------

    def needs_checkpoint(self, rows: int) -> bool:
        """Return whether at least `rows` rows were written to a file since its last checkpoint."""
        written = self.database.total_changes - self._changes_checkpointed
        return self.file is not None and written >= rows

    def admits_reader(self) -> bool:
        """Return whether a page may be read on a second connection.

        Readers that overlap keep every checkpoint from completing. Without a limit, the write-ahead
        log and the server's journal would grow for as long as clients keep reading.
        """
        return self.file is not None and not self._wal_exceeds(_WAL_BYTES_WITH_READERS)

    def shrink_wal(self) -> bool:
        """Try to shrink a grown write-ahead log. Return False if that needs a checkpoint first."""
        if self._wal_exceeds(WAL_KEPT_BYTES):
            # SQLite shrinks the log in the first commit after a checkpoint, so write something.
            with self.guard():
                (version,) = self.database.execute("PRAGMA user_version").fetchone()
                self.database.execute(f"PRAGMA user_version = {version}")
        return not self._wal_exceeds(WAL_KEPT_BYTES)

    def _wal_exceeds(self, size_bytes: int) -> bool:
        with suppress(OSError):
            return bool(self.file) and Path(f"{self._path}-wal").stat().st_size > size_bytes
        return False

    def checkpointer(self, position: Position) -> Callable[[], Position]:
        """Return a function that checkpoints the store, which is committed up to `position`."""
        self._changes_checkpointed = self.database.total_changes
        file = self.file
        if file is None:
            return lambda: position
        self.is_checkpointing = True

        def checkpoint() -> Position:
            try:
                return file.checkpoint(position)
            except StorageError as error:
                self.fail(error)
                raise
            finally:
                self.is_checkpointing = False

        return checkpoint

    def snapshot_writer(self, path: Path) -> Callable[[], Snapshot]:
        """Return a function that makes a snapshot of the committed state."""
        file = self.file
        if file is None:
            with self.guard():
                data, state = serialize(self.database), read_state(self.database)
            return lambda: snapshot_of(data, state)

        def write() -> Snapshot:
            with file.in_use():
                file.check_in_place()
                return write_snapshot(file.path, path)

        return write

    def copy_to(self, path: Path) -> None:
        """Copy the committed state to a new, private file. Raises StorageError or OSError.

        A file is read through a second connection, so other threads can keep using the store, but
        must not close it. A store in memory must not be used meanwhile.
        """
        self.check_usable()
        if self.file is None:
            try:
                with closing(open_private(path)) as copy:
                    self.database.backup(copy)
            except sqlite3.Error as error:
                raise StorageError(f"the copy {path} cannot be written: {error}") from error
            return
        copy_in_use(Path(self.file.path), path)
        self.file.check_in_place()  # The second connection found the files by their names.

    # --- failures -----------------------------------------------------------------------------

    @contextmanager
    def guard(self) -> Iterator[None]:
        """Make the store unusable if the `with` block raises an exception.

        After such a failure, the state in memory may differ from the file. All later calls raise
        the same error.
        """
        self.check_usable()
        try:
            yield
        except BaseException as error:
            self.fail(error)
            raise

    def check_usable(self) -> None:
        if self.fatal_error is not None:
            # Clear the traceback, which would otherwise grow with each call.
            raise self.fatal_error.with_traceback(None)

    def forget_interruption(self) -> None:
        """Become usable after an exception such as Ctrl-C. The caller must rebuild its state."""
        if self.fatal_error is self._interruption_error:
            self.fatal_error = None

    def fail(self, error: BaseException) -> None:
        """Record a fatal error. A SQLite error is raised again as StorageError.

        If the progress handler has caused that error, its own exception is raised instead.
        """
        if isinstance(error, GeneratorExit):
            return  # A guard whose `with` was interrupted is being collected, possibly much later.
        if self._interruption is not None and is_interruption(error):
            self.fail(self._interruption)
            raise self._interruption from None
        if is_damage(error):
            self.database.note_damage(error)
        if isinstance(error, SQLITE_ERRORS):
            failure: DistinvError = storage_error(f"the store {self._path} failed", error)
            self.fatal_error = self.fatal_error or failure  # A checkpoint may have failed first.
            raise failure from error
        # Later calls keep raising the first failure.
        if self.fatal_error is not None:
            return
        if isinstance(error, DistinvError):
            self.fatal_error = error
            return
        # Any other exception, such as Ctrl-C, is no fault of the file. `forget_interruption` can
        # therefore clear this error.
        self._interruption_error = StorageError(f"the store {self._path} failed earlier: {error!r}")
        self.fatal_error = self._interruption_error
