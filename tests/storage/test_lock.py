"""Tests of the errors raised when a data directory or store cannot be locked."""

import errno
import fcntl
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from distinv.errors import StorageError
from distinv.storage.lock import lock_directory, locked_for_reading
from distinv.store.inventory_store import InventoryStore


def lock_directory_and_close(directory: Path) -> None:
    lock_directory(directory).close()


def _open_store(directory: Path) -> None:
    InventoryStore(directory / "stock.sqlite3").close()


@pytest.mark.parametrize("take", [lock_directory_and_close, _open_store])
def test_missing_lock_support_is_not_reported_as_in_use(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, take: Callable[[Path], None]
) -> None:
    """On a network file system without locks, users must not go looking for another server."""
    take(tmp_path)

    def refuse(descriptor: int, kind: int) -> None:
        raise OSError(errno.ENOLCK, os.strerror(errno.ENOLCK))

    monkeypatch.setattr(fcntl, "flock", refuse)
    with pytest.raises(StorageError, match=r"cannot be locked: .*local disk"):
        take(tmp_path)


def test_shared_lock_fails_while_a_server_holds_the_directory(tmp_path: Path) -> None:
    with locked_for_reading(tmp_path):
        pass
    held = lock_directory(tmp_path)
    with (
        pytest.raises(StorageError, match=rf"in use .*pid {os.getpid()}"),
        locked_for_reading(tmp_path),
    ):
        pass
    held.close()
