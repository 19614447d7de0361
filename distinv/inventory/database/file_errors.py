"""Errors of the file system, worded for somebody who copies or checks a store."""

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from distinv._util.disk.failing_reads import UNREADABLE
from distinv.errors import StorageError
from distinv.storage.failures import DISK_FULL


def _os_error(path: Path, error: OSError) -> StorageError:
    # For a copy, `filename2` is the destination.
    where = error.filename2 or error.filename or path
    reason = error.strerror or str(error)
    if error.errno in DISK_FULL:
        return _disk_full_error(where, reason)
    if error.errno in UNREADABLE:
        return StorageError(
            f"{where}: the disk failed ({reason}). Check the disk, and run the command again. If a "
            "store or a backup stays unreadable, `distinv salvage` saves the rest of it"
        )
    return StorageError(
        f"{where}: file system error ({reason}). No data is lost; fix the problem and run the "
        "command again"
    )


def _disk_full_error(where: object, reason: str) -> StorageError:
    return StorageError(
        f"{where}: the disk is full ({reason}). No data is lost; free some space and run the "
        "command again"
    )


def _is_from_application(error: OSError) -> bool:
    """Return whether an error is of a kind that signal handlers raise, and not from the system."""
    return isinstance(error, TimeoutError | InterruptedError) and error.errno is None


@contextmanager
def reporting_os_errors(path: Path) -> Iterator[None]:
    """Convert OS errors into one-line messages that suit a CLI command rather than a server.

    The message names `path` only if the error itself names no file.
    """
    try:
        yield
    except OSError as error:
        if _is_from_application(error):
            raise
        raise _os_error(path, error) from error
    except StorageError as error:
        cause = error.__cause__
        # A lower layer has mistaken an exception from the application's signal handler, such as the
        # TimeoutError of an alarm, for a disk error.
        if isinstance(cause, OSError) and _is_from_application(cause):
            raise cause from None
        # BlockingIOError means that the directory is locked.
        if isinstance(cause, OSError) and not isinstance(cause, BlockingIOError):
            raise _os_error(path, cause) from error
        if getattr(cause, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL:
            raise _disk_full_error(path, str(cause)) from error
        raise
