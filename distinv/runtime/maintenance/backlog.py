"""Committed entries that are not yet in the store file, for tools that read a data directory.

A running server flushes these entries within a second. If the server hangs or was killed, they
are read from its journal and applied to a copy of the store.
"""

import time
from contextlib import closing
from pathlib import Path

from attrs import frozen

from distinv._util.long_work.progress import tracked
from distinv.entry import Entry, EntryKind, VoterSet, decode_voters, follows
from distinv.errors import StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.contents import StoreState, read_state
from distinv.runtime.data_dir.applied_file import AppliedMark, has_writer, read_mark
from distinv.runtime.data_dir.storage_file import describe_plugin
from distinv.runtime.maintenance.replay_failure import reporting_crashes
from distinv.runtime.maintenance.stores import read_with
from distinv.runtime.snapshots import STORE_FILE
from distinv.storage.tail import Tail, read_tail

_FLUSH_WAIT_S = 2.0
"""Time to wait for the server to flush: twice the default `store_flush_us`."""
_POLL_S = 0.02


@frozen
class UnappliedEntries:
    """The committed entries that follow the store's position, and any doubts about the rest."""

    entries: tuple[Entry, ...] = ()
    warning: str = ""
    """Warning for the user if acknowledged commands may be missing, otherwise ""."""
    undecided: tuple[Entry, ...] = ()
    """The entries after `entries`, which a stopped server did not know to be committed."""
    is_cut_short: bool = False
    """Whether further entries are or may be unreadable."""

    def apply_to(self, copy: Path) -> None:
        """Apply the entries to a private copy of the store. Raises StorageError.

        The copy must have been made after the entries were read.
        """
        if not self.entries:
            return
        with reporting_crashes(), closing(StateMachine(str(copy), is_private=True)) as machine:
            # The server may have flushed some of the entries before the copy was made.
            missing = [entry for entry in self.entries if entry.index > machine.position.index]
            if not follows(machine.position, missing):
                raise StorageError("the store was replaced while it was being copied; try again")
            for entry in tracked("applying the journal", missing, lambda: len(missing)):
                machine.apply(entry, build_results=False)


def read_backlog(data_dir: Path, known: StoreState | None = None) -> UnappliedEntries:
    """Return the log entries that the server has applied but not yet saved to the store file.

    Raises StorageError if reading fails but a retry could succeed. If the entries are permanently
    lost, the result contains a warning instead. `known` stands in for the store's state row.
    """
    is_running = has_writer(data_dir)
    mark = read_mark(data_dir)
    if mark is None:
        # Nothing shows how far a running server is, so it is treated like a stopped one.
        is_running = False
        applied = 0
    else:
        applied = mark.index
    wait_s = _FLUSH_WAIT_S if is_running else 0
    state = _wait_for_flush(data_dir / STORE_FILE, known, applied, wait_s)
    # A running server's mark covers every command that it has answered. A stopped server's journal
    # is read in any case, because a power failure can leave an earlier mark.
    if is_running and state.index >= applied:
        return UnappliedEntries()

    if plugin := describe_plugin(data_dir):
        unread = f"the log is in {plugin}, which only its server can read"
        if is_running:
            raise StorageError(f"{data_dir}: the store is not up to date, and {unread}. Try again")
        is_behind = state.index < applied
        loss = "are omitted" if is_behind else "may be omitted after a power failure"
        warning = f"{unread}. The latest commands {loss}; start the server to include them"
        return UnappliedEntries(warning=warning, is_cut_short=is_behind)

    tail = read_tail(data_dir / "journal", state.position)
    marked = _count_marked(tail, state, mark)
    if marked is None:
        # A running server may be in the middle of a write, and another user may have access.
        if is_running or isinstance(tail.error, PermissionError):
            missing = _describe_missing(tail, state, applied)
            raise StorageError(f"{data_dir}: {missing}. Try again as the user that runs the server")
        return _backlog_with_loss(tail, state, applied)
    if is_running:
        # The server answers only after it has updated the mark, so later entries do not matter.
        return UnappliedEntries(tail.entries[:marked])
    return _backlog_of_stopped_server(tail, state, marked)


def _wait_for_flush(
    store: Path, known: StoreState | None, applied: int, wait_s: float
) -> StoreState:
    """Return the store's state as soon as it includes entry `applied`, or after `wait_s`."""
    deadline = time.monotonic() + wait_s
    state = read_with(store, read_state) if known is None else known
    while state.index < applied and time.monotonic() < deadline:
        time.sleep(_POLL_S)
        state = read_with(store, read_state)
    return state


def _backlog_with_loss(tail: Tail, state: StoreState, applied: int) -> UnappliedEntries:
    """Return the usable part of a journal that has lost an entry that the server has applied."""
    readable = tail.entries[: _count_committed(tail, state, 0)]
    if state.index + len(readable) >= applied:
        # They reach the index of the applied entry with another hash, so they are another history.
        readable = ()
    first_omitted = state.index + len(readable) + 1
    warning = (
        f"{_describe_missing(tail, state, applied)}. Entries from {first_omitted} on are omitted; "
        "use another server if you can"
    )
    return UnappliedEntries(readable, warning, is_cut_short=True)


def _backlog_of_stopped_server(tail: Tail, state: StoreState, marked: int) -> UnappliedEntries:
    """Return the entries that are known to be committed, with a warning about any others.

    The other servers may have committed the remaining entries, or may have replaced them.
    """
    count = _count_committed(tail, state, marked)
    committed = tail.entries[:count]
    undecided = tail.entries[count:]
    warnings = []
    if tail.error:
        warnings.append(
            f"the journal cannot be read ({tail.error}), so the latest commands may be missing"
        )
    with_commands = [entry for entry in undecided if entry.kind == EntryKind.COMMANDS]
    if with_commands:
        warnings.append(
            f"some entries at the end of the journal ({len(with_commands)}) are omitted because "
            "they may be uncommitted. However, clients may have been told that these commands "
            "succeeded. If possible, use a running server of this release; otherwise see "
            "`distinv recover`"
        )
    return UnappliedEntries(
        committed, "; ".join(warnings), undecided, is_cut_short=tail.error is not None
    )


def _describe_missing(tail: Tail, state: StoreState, applied: int) -> str:
    reason = f" ({tail.error})" if tail.error else ""
    return (
        f"the store ends at log entry {state.index}, but the server has applied up to entry "
        f"{applied}. The missing entries cannot be read from the journal{reason}"
    )


def _count_marked(tail: Tail, state: StoreState, mark: AppliedMark | None) -> int | None:
    """Return how many of the journal entries in `tail` the server has applied.

    Return None if `tail` lacks an entry that the server has applied.
    """
    if mark is None or mark.index <= state.index:
        return 0
    count = mark.index - state.index
    if count > len(tail.entries):
        return None
    if tail.entries[count - 1].hash != mark.hash:
        # The journal has an entry at that index, but not the one that the server applied.
        return None
    return count


def _count_committed(tail: Tail, state: StoreState, marked: int) -> int:
    """Return how many of the journal entries in `tail` are known to be committed.

    The first `marked` entries are committed, because the server has applied them. With a shared
    log or a single voter, an entry is committed as soon as it is in the journal.
    """
    # An empty store has no voters yet. The first entry of the log names them.
    decides_alone = state.index == 0 or _has_no_other_voter(tail, state.voters)
    for count, entry in enumerate(tail.entries):
        is_applied = count < marked
        # An unapplied change of voters may never have been committed, so it cannot make this
        # server the only voter.
        if entry.kind == EntryKind.VOTERS and (decides_alone or is_applied):
            decides_alone = _has_no_other_voter(tail, decode_voters(entry.payload))
        if not (is_applied or decides_alone):
            return count
    return len(tail.entries)


def _has_no_other_voter(tail: Tail, voters: VoterSet | None) -> bool:
    """Return whether nobody but the journal's server votes. A shared log has no voters at all."""
    if voters is None:
        return False
    return all(node == tail.node for node in voters.ids)
