"""The write-ahead log is copied beside the commits: what may happen at the same time."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any, ClassVar

import pytest
from inventory_kit import Log

from distinv.api import calls
from distinv.inventory.apply.machine import StateMachine

CHECKPOINT = "PRAGMA wal_checkpoint(PASSIVE)"


class Watched(sqlite3.Connection):
    """Calls somebody before each checkpoint."""

    before: ClassVar[Callable[[], None]]

    def execute(self, sql: str, *parameters: Any) -> sqlite3.Cursor:
        if sql == CHECKPOINT:
            Watched.before()
        return super().execute(sql, *parameters)


def salt(path: Path) -> bytes:
    """Another one each time that the log is begun anew."""
    return Path(f"{path}-wal").read_bytes()[16:24]


def frames_copied(path: Path) -> int:
    """By a checkpoint that runs now."""
    with closing(sqlite3.Connection(path)) as database:
        _, _, copied = database.execute(CHECKPOINT).fetchone()
    return int(copied)


@pytest.mark.parametrize("call", [1, 2, 3])
def test_no_checkpoint_can_copy_when_a_commit_has_begun_the_log_anew_under_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: int
) -> None:
    """The story: everything is copied, and the next checkpoint has just read how long the log is.
    If a commit now begins it anew, SQLite up to 3.51.2 copies frames that are not there any more,
    and leaves out later ones: the file is damaged, and nobody says so."""
    path = tmp_path / "store.db"
    log = Log(StateMachine(str(path)))
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    log.machine.checkpointer()()
    seen: list[tuple[bool, int]] = []

    def commit_at_the_call() -> None:
        seen.append((False, 0))
        if len(seen) == call:
            before = salt(path)
            log.send(session, 2, calls.receive({"A": 1}))
            log.machine.flush()
            seen[-1] = (salt(path) != before, frames_copied(path))

    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Watched))
    Watched.before = commit_at_the_call
    while len(seen) < call:
        log.machine.checkpointer()()
    monkeypatch.undo()
    assert seen[call - 1] == (True, 0), "begun anew, and nothing can be copied"
    log.send(session, 3, calls.receive({"A": 1}))
    assert log.machine.checkpointer()() == log.machine.position
    assert log.machine.problems() == []
    log.machine.close()
