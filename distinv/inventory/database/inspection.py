"""Read and check the file of a store, or a copy of it."""

import sqlite3
from collections.abc import Callable
from pathlib import Path

from distinv._util.long_work.progress import report
from distinv.errors import StorageError
from distinv.inventory.database.check import problems
from distinv.inventory.database.contents import Database, read_state
from distinv.inventory.database.read_only import read_store
from distinv.inventory.database.schema import NewerSchema, check_copy


def read_with[T](store: Path, read: Callable[[Database], T]) -> T:
    """Call `read` with a connection to the store. Raises StorageError."""
    try:
        return read_store(store, read)
    except (OSError, sqlite3.Error, UnicodeDecodeError) as error:
        raise StorageError(
            f"{store} cannot be read: {error}. It is damaged or is not a distinv store"
        ) from error


def find_damage(path: Path, origin: Path) -> str | None:
    """Run every check on `path`, which is `origin` or a copy of it, and describe the first problem.

    Raises StorageError if the file cannot be checked.
    """

    def check(database: Database) -> str | None:
        report("checking the file")
        try:
            check_copy(database, str(origin))
            if _is_blank(database):
                return None
        except NewerSchema:
            raise
        except (StorageError, sqlite3.Error, UnicodeDecodeError) as error:
            return str(error)
        return first_problem(database)

    return read_with(path, check)


def _is_blank(database: Database) -> bool:
    """Return whether nothing was ever written, not even the default location."""
    if read_state(database).index:
        return False
    return not any(next(table.scan(), None) for table in database.tables())


def first_problem(database: Database) -> str | None:
    """Describe the first inconsistency in a store that has passed `check_copy`, if there is one."""
    try:
        return next(problems(database), None)
    except (StorageError, sqlite3.Error, UnicodeDecodeError) as error:
        return str(error)
