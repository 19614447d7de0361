"""Committed entries that a store's file lacks, for tools that read a data directory from outside.

A running server flushes them within moments. If it hangs or was killed, they are read from its
journal and applied to a copy of the store.
"""

from __future__ import annotations

import time
from contextlib import closing
from pathlib import Path

from attrs import frozen

from distinv.entry import Entry, EntryKind, VoterSet, decode_voters, follows
from distinv.errors import StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.schema import StoreState, read_state
from distinv.runtime.applied import Mark, has_writer, read_mark
from distinv.runtime.founding import read_with
from distinv.runtime.snapshots import STORE_FILE
from distinv.storage.tail import Tail, read_tail

_FLUSH_WAIT_S = 1.0
"""Five times the default `store_flush_us`."""
_POLL_S = 0.02


@frozen
class Backlog:
    entries: tuple[Entry, ...] = ()
    warning: str = ""
    """Why confirmed commands may be missing even with these entries."""

    def apply_to(self, copy: Path) -> None:
        """`copy` was made of the store after this backlog was read. Raises StorageError."""
        if not self.entries:
            return
        with closing(StateMachine(str(copy))) as machine:
            missing = [entry for entry in self.entries if entry.index > machine.position.index]
            if not follows(machine.position, missing):
                raise StorageError("the store was replaced while it was copied: try again")
            for entry in missing:
                machine.apply(entry, answers=False)


def read_backlog(data_dir: Path) -> Backlog:
    """The entries that bring the store up to everything its server has applied by now.

    Raises StorageError if they cannot be read, unless they are lost: then it only warns.
    """
    store = data_dir / STORE_FILE
    running, mark = has_writer(data_dir), read_mark(data_dir)
    applied = 0 if mark is None else mark.index
    running = running and mark is not None
    deadline = time.monotonic() + (_FLUSH_WAIT_S if running else 0)
    while (state := read_with(store, read_state)).index < applied and time.monotonic() < deadline:
        time.sleep(_POLL_S)
    if running and state.index >= applied:
        return Backlog()
    tail = read_tail(data_dir / "journal", state.position)
    marked = _count_marked(tail, state, mark)
    reason = f" ({tail.error})" if tail.error else ""
    if marked is None:
        lacking = (
            f"the server has applied log entry {applied}, but its store ends at {state.index} and "
            f"the rest cannot be read from the journal{reason}"
        )
        if running or isinstance(tail.error, PermissionError):
            raise StorageError(f"{data_dir}: {lacking}. Try again as the server's user")
        return Backlog((), f"{lacking}: those entries are left out. Use another server if you can")
    if running:
        return Backlog(tail.entries[:marked])
    committed = _count_committed(tail, state, marked)
    unknown = sum(entry.kind == EntryKind.COMMANDS for entry in tail.entries[committed:])
    warning = ""
    if unknown:
        warning = (
            f"the journal's last entries with commands ({unknown}) are left out, because this "
            "directory does not show whether they were committed. They may have been confirmed: "
            "use a running server of this release if you can, or see `distinv recover`"
        )
    elif tail.error:
        warning = f"the journal cannot be read{reason}, so the last commands may be left out"
    return Backlog(tail.entries[:committed], warning)


def _count_marked(tail: Tail, state: StoreState, mark: Mark | None) -> int | None:
    """How many entries of the tail the server has applied; None if the tail lacks some."""
    if mark is None or mark.index <= state.index:
        return 0
    count = mark.index - state.index
    reached = count <= len(tail.entries) and tail.entries[count - 1].hash == mark.hash
    return count if reached else None


def _count_committed(tail: Tail, state: StoreState, marked: int) -> int:
    """On a shared log, and at a sole voter, an entry is committed once it is in the journal."""

    def has_no_other(voters: VoterSet | None) -> bool:
        return voters is not None and all(node == tail.node for node in voters.ids)

    alone = not state.index or has_no_other(state.voters)
    for count, entry in enumerate(tail.entries):
        if entry.kind == EntryKind.VOTERS:
            alone = (alone or count < marked) and has_no_other(decode_voters(entry.payload))
        if count >= marked and not alone:
            return count
    return len(tail.entries)
