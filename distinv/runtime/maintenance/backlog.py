"""Committed entries that are not yet in the store file, for tools that read a data directory.

A running server flushes these entries within a second. If the server hangs or was killed, they
are read from its journal and applied to a copy of the store.
"""

from __future__ import annotations

import time
from contextlib import closing
from pathlib import Path

from attrs import frozen

from distinv._util.progress import tracked
from distinv.entry import Entry, EntryKind, VoterSet, decode_voters, follows
from distinv.errors import StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.contents import StoreState, read_state
from distinv.runtime.applied import Mark, has_writer, read_mark
from distinv.runtime.maintenance.replay_failure import reporting_crashes
from distinv.runtime.maintenance.stores import read_with
from distinv.runtime.snapshots import STORE_FILE
from distinv.storage.tail import Tail, read_tail

_FLUSH_WAIT_S = 2.0
"""Time to wait for the server to flush: twice the default `store_flush_us`."""
_POLL_S = 0.02


@frozen
class Backlog:
    entries: tuple[Entry, ...] = ()
    warning: str = ""
    """Warning for the user if acknowledged commands may be missing, otherwise ""."""
    undecided: tuple[Entry, ...] = ()
    """The entries after `entries`, which a stopped server did not know to be committed."""
    is_cut_short: bool = False
    """Whether further entries are or may be unreadable."""

    def apply_to(self, copy: Path) -> None:
        """Apply the entries to a copy of the store. Raises StorageError.

        The copy must have been made after the entries were read.
        """
        if not self.entries:
            return
        with reporting_crashes(), closing(StateMachine(str(copy))) as machine:
            missing = [entry for entry in self.entries if entry.index > machine.position.index]
            if not follows(machine.position, missing):
                raise StorageError("the store was replaced while it was being copied; try again")
            for entry in tracked("applying the journal", missing, lambda: len(missing)):
                machine.apply(entry, build_results=False)


def read_backlog(data_dir: Path, known: StoreState | None = None) -> Backlog:
    """Return the log entries that the server has applied but not yet saved to the store file.

    Raises StorageError if reading fails but a retry could succeed. If the entries are permanently
    lost, the result contains a warning instead. `known` stands in for the store's state row.
    """
    store = data_dir / STORE_FILE
    running, mark = has_writer(data_dir), read_mark(data_dir)
    applied = 0 if mark is None else mark.index
    running = running and mark is not None
    deadline = time.monotonic() + (_FLUSH_WAIT_S if running else 0)
    state = known or read_with(store, read_state)
    while state.index < applied and time.monotonic() < deadline:
        time.sleep(_POLL_S)
        state = read_with(store, read_state)
    if running and state.index >= applied:
        return Backlog()
    tail = read_tail(data_dir / "journal", state.position)
    marked = _count_marked(tail, state, mark)
    reason = f" ({tail.error})" if tail.error else ""
    if marked is None:
        lacking = (
            f"the store ends at log entry {state.index}, but the server has applied up to entry "
            f"{applied}. The missing entries cannot be read from the journal{reason}"
        )
        if running or isinstance(tail.error, PermissionError):
            raise StorageError(f"{data_dir}: {lacking}. Try again as the user that runs the server")
        readable = tail.entries[: _count_committed(tail, state, 0)]
        if state.index + len(readable) >= applied:
            readable = ()  # They contradict the entry that the server has applied.
        first = state.index + len(readable) + 1
        warning = f"{lacking}. Entries from {first} on are omitted; use another server if you can"
        return Backlog(readable, warning, is_cut_short=True)
    if running:
        return Backlog(tail.entries[:marked])
    committed = _count_committed(tail, state, marked)
    unknown = sum(entry.kind == EntryKind.COMMANDS for entry in tail.entries[committed:])
    warning = ""
    if unknown:
        warning = (
            f"some entries at the end of the journal ({unknown}) are omitted because they may be "
            "uncommitted. However, clients may have been told that these commands succeeded. If "
            "possible, use a running server of this release; otherwise see `distinv recover`"
        )
    if tail.error:
        unread = f"the journal cannot be read{reason}, so the latest commands may be missing"
        warning = f"{unread}; {warning}" if warning else unread
    undecided = tail.entries[committed:]
    return Backlog(tail.entries[:committed], warning, undecided, tail.error is not None)


def _count_marked(tail: Tail, state: StoreState, mark: Mark | None) -> int | None:
    """Return how many of the journal entries in `tail` the server has applied.

    Return None if `tail` lacks an entry that the server has applied.
    """
    if mark is None or mark.index <= state.index:
        return 0
    count = mark.index - state.index
    reached = count <= len(tail.entries) and tail.entries[count - 1].hash == mark.hash
    return count if reached else None


def _count_committed(tail: Tail, state: StoreState, marked: int) -> int:
    """Return how many of the journal entries in `tail` are known to be committed.

    With a shared log or a single voter, an entry is committed as soon as it is in the journal.
    """

    def has_no_other(voters: VoterSet | None) -> bool:
        return voters is not None and all(node == tail.node for node in voters.ids)

    alone = not state.index or has_no_other(state.voters)
    for count, entry in enumerate(tail.entries):
        if entry.kind == EntryKind.VOTERS:
            alone = (alone or count < marked) and has_no_other(decode_voters(entry.payload))
        if count >= marked and not alone:
            return count
    return len(tail.entries)
