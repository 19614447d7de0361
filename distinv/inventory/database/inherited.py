"""Keep a forked child from closing the SQLite connections of its parent.

Closing rolls back the parent's transaction in their shared memory. It can also delete a later
write-ahead log that has the same name, and with it acknowledged commands.
"""

import atexit
import os
import sqlite3
from contextlib import closing, suppress
from typing import NamedTuple

from distinv._util.concurrency.forks import process_key
from distinv._util.disk.descriptors import Descriptor
from distinv.inventory.database.wal_guard import forbid_deleting_wal


class _Origin(NamedTuple):
    process: int
    file: os.stat_result


_origins: dict[sqlite3.Connection, _Origin] = {}
"""The open connections. This reference keeps a child's garbage collector from closing them."""


def register(database: sqlite3.Connection, file: os.stat_result) -> None:
    _origins[database] = _Origin(process_key(), file)


def close_own(database: sqlite3.Connection) -> None:
    """Close a connection, unless another process has registered it."""
    origin = _origins.get(database)
    if origin is None or origin.process == process_key():
        # While a traceback keeps a cursor alive, `close` would not end the transaction.
        with suppress(sqlite3.Error):
            database.rollback()
        database.close()
        _origins.pop(database, None)


def close_before_opening(path: str) -> None:
    """Close the inherited connections to a store that this process has locked. Raises OSError.

    A new connection would otherwise share their outdated view of the write-ahead log.
    """
    for database, file in _inherited().items():
        if os.path.exists(path) and os.path.samestat(os.stat(path), file):
            with closing(Descriptor(path, os.O_RDONLY)) as store:
                forbid_deleting_wal(store.number)
                database.close()
            del _origins[database]


def close_if_idle(path: str) -> None:
    """Close the inherited connections to a store, unless that would roll back a transaction.

    A daemon goes on to close all descriptors, so a later attempt would close other files.
    """
    with suppress(OSError, sqlite3.Error):
        if not any(database.in_transaction for database in _inherited()):
            close_before_opening(path)


def _inherited() -> dict[sqlite3.Connection, os.stat_result]:
    process = process_key()
    origins = _origins.copy()  # Other threads may open and close stores.
    return {key: origin.file for key, origin in origins.items() if origin.process != process}


@atexit.register
def _keep_open_at_exit() -> None:
    """Leak the inherited connections, which the interpreter would close as it shuts down."""
    for database in _inherited():
        import ctypes

        ctypes.pythonapi.Py_IncRef(ctypes.py_object(database))
