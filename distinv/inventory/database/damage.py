"""Recognition of the SQLite errors that mean bad bytes, as opposed to a full or failing disk."""

import sqlite3

from distinv.errors import StorageError, StoreDamaged

SQLITE_ERRORS = (sqlite3.Error, UnicodeDecodeError)
"""The errors that `sqlite3` raises. An error message of a damaged file may be invalid UTF-8."""
_DAMAGE_CODES = (
    sqlite3.SQLITE_CORRUPT,
    sqlite3.SQLITE_NOTADB,
    sqlite3.SQLITE_CONSTRAINT,
    sqlite3.SQLITE_TOOBIG,
)
_DAMAGE_TEXTS = ("Could not decode", "unsupported file format", "no such table", "no such column")
"""The beginnings of the messages for which SQLite or Python has no specific error code."""
_DISK_CODES = (sqlite3.SQLITE_IOERR, sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_FULL)


def is_disk_failure(error: BaseException | None) -> bool:
    """Return whether an error comes from this machine's disk, whatever the file contains.

    SQLite reports some failed reads as corruption, so False proves nothing.
    """
    if isinstance(error, sqlite3.Error):
        return getattr(error, "sqlite_errorcode", 0) & 0xFF in _DISK_CODES
    return isinstance(error, OSError)


def is_damage(error: BaseException) -> bool:
    """Return whether an error from reading or writing a store shows that the store is damaged."""
    if isinstance(error, sqlite3.Error):
        code = getattr(error, "sqlite_errorcode", 0) & 0xFF
        return code in _DAMAGE_CODES or str(error).startswith(_DAMAGE_TEXTS)
    return isinstance(error, StoreDamaged | UnicodeDecodeError)


def is_interruption(error: BaseException) -> bool:
    """Return whether a progress handler has aborted the statement."""
    return getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_INTERRUPT


def storage_error(what: str, error: BaseException) -> StorageError:
    """Return StoreDamaged or a plain StorageError for a cause, with `what` before its message."""
    return (StoreDamaged if is_damage(error) else StorageError)(f"{what}: {error}")
