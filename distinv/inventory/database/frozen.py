"""A second connection to a store, which keeps showing one state while commands continue."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from traceback import clear_frames

from distinv.errors import StoreDamaged
from distinv.inventory.database.contents import Database, read_state
from distinv.inventory.database.damage import SQLITE_ERRORS, storage_error
from distinv.inventory.database.file import StoreFile
from distinv.inventory.database.schema import open_reader


@contextmanager
def frozen_state(file: StoreFile) -> Iterator[Database]:
    """Open the last committed state. SQLite's errors in the block become StorageError."""
    with file.in_use(), closing(open_reader(file.path)) as database:
        try:
            database.execute("BEGIN")
            database.state = read_state(database)  # The first read fixes the transaction's state.
            yield database
        except StoreDamaged as error:
            clear_frames(error.__traceback__)  # An unfinished scan would keep the file open.
            raise
        except SQLITE_ERRORS as error:
            clear_frames(error.__traceback__)
            raise storage_error(f"the store {file.path} cannot be read", error) from error
