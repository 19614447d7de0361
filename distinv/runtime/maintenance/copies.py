"""Copy a store that is not in use. `inventory.database.copying` has the steps for any store."""

from pathlib import Path

from distinv._util.disk.failing_reads import copy_file
from distinv.inventory.database.copying import copy_in_use, publish, staging
from distinv.inventory.database.read_only import side_file

__all__ = ["copy_at_rest", "copy_in_use", "publish", "staging"]


def copy_at_rest(store: Path, path: Path) -> None:
    """Copy an unused store and its write-ahead log into a scratch directory. Raises OSError."""
    copy_file(store, path)
    if (wal := side_file(store, "-wal")).exists():
        copy_file(wal, side_file(path, "-wal"))
