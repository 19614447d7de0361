"""The file of an open store is removed or replaced: nothing may be believed to be in it."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from inventory_kit import Log

from distinv import InventoryStore
from distinv.api import calls
from distinv.errors import StorageError
from distinv.inventory.apply.machine import StateMachine


def remove(path: Path) -> None:
    path.unlink()


def put_back_a_copy(path: Path) -> None:
    shutil.copy(path, path.with_name("copy"))
    path.with_name("copy").rename(path)


@pytest.mark.parametrize("happens", [remove, put_back_a_copy])
def test_nothing_is_durable_in_a_file_that_is_another_one(
    happens: Callable[[Path], None], tmp_path: Path
) -> None:
    """A server forgets the log of what its store holds durably. That was said of the new file,
    and meant the old one: a restart found neither."""
    path = tmp_path / "store.db"
    log = Log(StateMachine(str(path)))
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.machine.checkpointer()()
    log.send(session, 2, calls.receive({"A": 1}))
    log.machine.flush()
    happens(path)
    with pytest.raises(StorageError, match=r"removed, moved or replaced"):
        log.machine.checkpointer()()
    log.machine.abandon()


@pytest.mark.parametrize("happens", [remove, put_back_a_copy])
def test_a_store_confirms_nothing_that_nobody_would_find(
    happens: Callable[[Path], None], tmp_path: Path
) -> None:
    path = tmp_path / "store.db"
    with InventoryStore(path) as store:
        store.put_item("A")
        happens(path)
        with pytest.raises(StorageError, match="removed, moved or replaced"):
            store.receive({"A": 1})
        with pytest.raises(StorageError, match="removed, moved or replaced"):
            store.receive({"A": 1})
