"""Check a journal, and the logs that a killed process left beside it, before SQLite opens them.

SQLite applies any `-wal` or `-journal` file that has the right name, and then deletes it. That
corrupts a journal which was replaced by a copy, so each log is first tried on a temporary copy.
"""

import logging
import os
import shutil
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from urllib.parse import quote

from distinv.errors import StorageError

LOGGER = logging.getLogger("distinv.till")

FIRST_VERSION = b"\xffversion" + bytes(16)
"""The version of a file that has no `version` table yet."""
_VERSION_PREFIX = FIRST_VERSION[:8]
_WAL_HEADER_BYTES = 32

Check = Callable[[sqlite3.Connection], None]


class JournalError(StorageError):
    """A failure of the till's own disk, as opposed to that of a store."""


def advance_version(database: sqlite3.Connection) -> None:
    """Name the states before and after this transaction, which ties the log to its file."""
    version = _VERSION_PREFIX + os.urandom(16)
    database.execute("UPDATE version SET previous = current, current = ?", (version,))


def recover(path: Path, check_identity: Check) -> None:
    """Set aside the logs that do not belong to a journal.

    If this raises `JournalError` or an error of `check_identity`, no file has changed.
    """
    logs = [Path(f"{path}-wal"), Path(f"{path}-journal")]
    unusable = [log for log in logs if _size(log) > _WAL_HEADER_BYTES]
    if _size(path):
        with closing(sqlite3.connect(_uri_without_logs(path), uri=True)) as alone:
            with _unless_damaged():
                if has_tables(alone):
                    check_identity(alone)
            unusable = _unusable_files(path, alone, unusable, check_identity)
    for file in unusable:
        kept = Path(f"{file}.unused-{os.urandom(4).hex()}")
        file.rename(kept)
        LOGGER.warning(
            "%s does not fit the till's journal, and was renamed to %s. If the journal was moved "
            "or replaced, keep this file with the former one, because it may hold receipts",
            file,
            kept.name,
        )


def has_tables(database: sqlite3.Connection) -> bool:
    return database.execute("SELECT 1 FROM sqlite_master").fetchone() is not None


def _unusable_files(
    path: Path, alone: sqlite3.Connection, logs: list[Path], check_identity: Check
) -> list[Path]:
    wal = Path(f"{path}-wal")
    if wal in logs and _has_version_of(alone, wal.read_bytes()):
        with _trial(path, wal) as joined:
            if _is_whole(joined) and _has_commits(joined) and _continues(path, alone, joined):
                check_identity(joined)
                return [log for log in logs if log != wal]
    if _is_whole(alone):
        return logs
    rollback = Path(f"{path}-journal")
    if rollback in logs:
        with _trial(path, rollback) as joined, _unless_damaged():
            if not has_tables(joined):  # The process was killed while it created the journal.
                return [path, *logs]
            if _is_whole(joined):
                check_identity(joined)
                return [log for log in logs if log != rollback]
    raise JournalError(
        f"{path} is not a complete journal of a till. If it is a copy, also copy the original's "
        "-wal file, which may hold its receipts. Otherwise, keep it, and use an older copy or a "
        "new journal"
    )


def _has_version_of(alone: sqlite3.Connection, wal: bytes) -> bool:
    """Return False if the log neither starts from the file's state nor passes through it."""
    with _unless_damaged():
        if _format_of(alone) <= 1:
            return FIRST_VERSION in wal or _VERSION_PREFIX not in wal
        return all(version in wal for (version,) in alone.execute("SELECT current FROM version"))
    return True  # An interrupted checkpoint can leave the version unreadable.


def _has_commits(joined: sqlite3.Connection) -> bool:
    """Return False if SQLite ignores the whole log, as it does if the start is damaged."""
    _is_busy, frames, _copied = joined.execute("PRAGMA wal_checkpoint").fetchone()
    return bool(frames > 0)


def _continues(path: Path, alone: sqlite3.Connection, joined: sqlite3.Connection) -> bool:
    """Return whether the log keeps the file's receipts. Format 1 has no better evidence."""
    with _unless_damaged():
        if not has_tables(alone):
            return True
        owner = "SELECT name, location FROM till"
        if alone.execute(owner).fetchall() != joined.execute(owner).fetchall():
            return False
        if _last_id(joined) < _last_id(alone):
            return False
        joined.execute("ATTACH ? AS alone", (_uri_without_logs(path),))
        differs = (
            "SELECT 1 FROM alone.receipts AS old JOIN main.receipts AS new USING (id) "
            "WHERE new.number != old.number OR new.revision < old.revision "
            "OR (new.revision = 0 AND new.sale != old.sale)"
        )
        if joined.execute(differs).fetchone():
            return not _is_whole(alone)
    return True


def _format_of(database: sqlite3.Connection) -> int:
    return int(database.execute("PRAGMA user_version").fetchone()[0])


def _last_id(database: sqlite3.Connection) -> int:
    query = "SELECT max(seq) FROM sqlite_sequence WHERE name = 'receipts'"
    return int(database.execute(query).fetchone()[0] or 0)


def _is_whole(database: sqlite3.Connection) -> bool:
    with _unless_damaged():
        verdict = database.execute("PRAGMA integrity_check(1)").fetchall()
        return verdict == [("ok",)] and has_tables(database)
    return False


def _uri_without_logs(path: Path) -> str:
    return f"file:{quote(bytes(path))}?mode=ro&immutable=1"


@contextmanager
def _trial(path: Path, log: Path) -> Iterator[sqlite3.Connection]:
    """Open a copy of the file with a copy of the log."""
    folder = Path(f"{path}.recovery-trial")
    with suppress(FileNotFoundError):
        shutil.rmtree(folder)
    folder.mkdir(mode=0o700)
    try:
        for file in (path, log):
            shutil.copyfile(file, folder / file.name)
        with closing(sqlite3.connect(folder / path.name, uri=True)) as database:
            with _unless_damaged():
                database.execute("PRAGMA synchronous = OFF")
            yield database
    finally:
        shutil.rmtree(folder)


@contextmanager
def _unless_damaged() -> Iterator[None]:
    """Leave the block if the content is damaged. A failing or full disk still raises."""
    try:
        yield
    except UnicodeDecodeError:
        pass  # SQLite's message quotes a damaged schema.
    except sqlite3.DatabaseError as error:
        code = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_CORRUPT) & 0xFF
        if code not in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR):
            raise


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return 0
