"""Races between commits and concurrent checkpoints of the write-ahead log."""

import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any, ClassVar

import pytest
from support.inventory.inventory_kit import Log

from distinv.api import calls
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database import schema

CHECKPOINT = "PRAGMA wal_checkpoint(PASSIVE)"


class Watched(schema.Database):
    """A connection that calls a hook before each checkpoint."""

    before: ClassVar[Callable[[], None]]

    def execute(self, sql: str, *parameters: Any) -> sqlite3.Cursor:
        if sql == CHECKPOINT:
            Watched.before()
        return super().execute(sql, *parameters)


def salt(path: Path) -> bytes:
    """Return the salt of the write-ahead log, which changes each time the log is reset."""
    return Path(f"{path}-wal").read_bytes()[16:24]


def frames_copied(path: Path) -> int:
    """Run a checkpoint, and return the number of frames that it copied."""
    with closing(sqlite3.Connection(path)) as database:
        _, _, copied = database.execute(CHECKPOINT).fetchone()
    return int(copied)


@pytest.mark.parametrize("call", [1, 2, 3])
def test_checkpoint_copies_nothing_after_a_concurrent_wal_reset(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: int
) -> None:
    """Guard against the WAL-reset bug in SQLite up to 3.51.2.

    Everything has been copied, and the next checkpoint has just read the length of the log. If a
    commit resets the log at that moment, SQLite copies frames that no longer exist and skips later
    frames, which silently corrupts the file.
    """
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

    monkeypatch.setattr(schema, "Database", Watched)
    Watched.before = commit_at_the_call
    while len(seen) < call:
        log.machine.checkpointer()()
    monkeypatch.undo()
    assert seen[call - 1] == (True, 0), "the log was reset, and no frames can be copied"
    log.send(session, 3, calls.receive({"A": 1}))
    assert log.machine.checkpointer()() == log.machine.position
    assert log.machine.problems() == []
    log.machine.close()
