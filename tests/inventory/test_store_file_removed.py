"""If an open store's file is removed or replaced, no data may be reported as durable."""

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


def replace_with_a_copy(path: Path) -> None:
    shutil.copy(path, path.with_name("copy"))
    path.with_name("copy").rename(path)


@pytest.mark.parametrize("happens", [remove, replace_with_a_copy])
def test_checkpoint_fails_if_the_file_was_removed_or_replaced(
    happens: Callable[[Path], None], tmp_path: Path
) -> None:
    """A server discards the log entries that a checkpoint reports as durable.

    If the checkpoint succeeded on the wrong file, a restart would find those entries in neither the
    log nor the store.
    """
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


@pytest.mark.parametrize("happens", [remove, replace_with_a_copy])
def test_commands_fail_if_the_file_was_removed_or_replaced(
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
