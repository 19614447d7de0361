"""Salvage the only copy of a damaged store into a new file, and report what was lost."""

import os
import sqlite3
from contextlib import ExitStack, closing
from pathlib import Path

from attrs import evolve, frozen
from msgspec.structs import replace

from distinv._util.disk.failing_reads import copy_file, copy_readable
from distinv.entry import Entry
from distinv.errors import ConfigError, InsufficientStock, StorageError, StoreDamaged
from distinv.inventory.apply.entries import Applied
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database import schema
from distinv.inventory.database.contents import (
    EMPTY_STATE,
    Database,
    StoreState,
    read_state,
    write_state,
)
from distinv.inventory.database.file import FileLock
from distinv.inventory.database.read_only import side_file
from distinv.inventory.database.remains import HISTORY, copy_remains, remaining_state
from distinv.inventory.database.replay import OPENING_TYPES, Replay, StoredReplay
from distinv.inventory.database.wal_remains import merge_readable_frames
from distinv.inventory.protocol.outcomes import decode_recorded
from distinv.inventory.state.horizon import LostRange
from distinv.runtime.data_dir.applied_file import read_mark
from distinv.runtime.maintenance.backlog import UnappliedEntries, read_backlog
from distinv.runtime.maintenance.copies import (
    publish,
    staging,
)
from distinv.runtime.maintenance.derived_rows import write_totals
from distinv.runtime.maintenance.rebuild import Rebuild
from distinv.runtime.maintenance.replay_failure import (
    OmittedCommand,
    ReplayFailed,
    commands_in,
    find_crash,
)
from distinv.runtime.maintenance.stores import (
    check_not_outvoted,
    first_problem,
    read_with,
    reporting_os_errors,
    store_in,
    summarize,
)
from distinv.runtime.snapshots import STORE_FILE
from distinv.storage.lock import locked_for_reading
from distinv.wire.versions import NEWEST_PROTOCOL, SCHEMA_OF_PROTOCOL


@frozen
class Salvaged:
    """The report of a salvage."""

    rebuilt: tuple[str, ...]
    """The damaged tables that were rebuilt without loss."""
    incomplete: tuple[str, ...] = ()
    """The damaged tables whose rows may still be missing or outdated."""
    lost: tuple[LostRange, ...] = ()
    recount: tuple[tuple[str, str, int], ...] = ()
    """The levels that were taken off sale, as (sku, location, last known units on hand)."""
    warning: str = ""
    """Reason why acknowledged commands may be missing."""
    cluster_name: str = ""
    seq: int = 0
    omitted: tuple[OmittedCommand, ...] = ()
    """The commands from the first entry on that crashes the state machine."""


def salvage(source: Path, target: Path) -> Salvaged:
    """Write all that can be proved of a damaged store to the new file `target`.

    Nothing is lost if the history is intact, or if the journal still starts at the first command.
    If only history is damaged, the stock is kept. If both are damaged, a level that cannot be
    verified keeps only its reserved units. Lost history has these consequences:

    - A retry of a lost command raises `IdempotencyKeyReused`, unless its key was lost too. The keys
      of the last 512 commands before a crash or a backup are most at risk.
    - A lost command cannot be reversed. If records of reversals were lost, no command from before
      the salvage can.
    - `at=`, `watch` and `restore --until` reject points before the salvage.

    Unreadable sectors count as damage. The target's disk needs room for three copies of the store,
    or four if a part of the write-ahead log is unreadable. A store cannot be salvaged if it was
    outvoted, or if its first page or its state row is destroyed.

    Args:
        source: A stopped server's data directory, the file of a closed `InventoryStore`, or a
            backup. It is not changed.
        target: The file to create, which can be restored or opened as an `InventoryStore`.

    Raises:
        ConfigError: `target` exists, or there is no store at `source`.
        StorageError: The source is in use or too damaged, or the file cannot be written.
    """
    with reporting_os_errors(target), ExitStack() as stack:
        if not source.exists():
            raise ConfigError(f"{source} does not exist")
        store = (source if source.is_file() else store_in(source)).resolve()
        check_not_outvoted(store)
        if target.resolve().is_relative_to(source.resolve()):
            raise ConfigError(f"{source} must stay unchanged; choose a path outside it")
        # The lock keeps a server or an `InventoryStore` from writing during the copy.
        if source.is_dir():
            stack.enter_context(locked_for_reading(source))
        elif os.access(f"{store}.lock", os.W_OK):
            # A backup has no lock file and must not get one. A read-only file cannot be locked.
            stack.enter_context(closing(FileLock(str(store))))
        made = stack.enter_context(staging(target))
        try:
            found = _salvage_readable(source, store, made)
        except sqlite3.Error as error:
            raise StorageError(f"{target} cannot be written: {error}") from error
        info = summarize(made)
        publish(made, target)
    return evolve(found, cluster_name=info.cluster_name, seq=info.seq)


def _salvage_readable(source: Path, store: Path, made: Path) -> Salvaged:
    """Copy what the disk can read of a store and its write-ahead log, and salvage the copy."""
    copy = made.with_name("damaged")
    copy_readable(store, copy)  # Unreadable sectors become zeros, and are found as damage.
    wal = side_file(store, "-wal")
    wal_copy = side_file(copy, "-wal")
    unreadable = copy_readable(wal, wal_copy) if wal.exists() else []
    if not unreadable:
        return _salvage_and_check(source, copy, made)
    if source.is_dir():
        wal_copy.unlink()  # The journal holds every entry since the last checkpoint.
        return _salvage_and_check(source, copy, made)
    # Without a journal, only the write-ahead log has the latest commands. Its readable frames may
    # not give a consistent store, so they are merged into a second copy.
    merged = made.with_name("merged")
    copy_file(copy, merged)
    has_last_commit = merge_readable_frames(wal_copy, unreadable, merged)
    try:
        found = _salvage_and_check(source, merged, made)
    except StoreDamaged:
        made.unlink(missing_ok=True)
        found = _salvage_and_check(source, copy, made)  # SQLite stops at the first bad frame.
        loss = "all later commands are missing"
    else:
        if has_last_commit:
            return found
        loss = "the latest commands may be missing"
    warning = f"a part of {wal} cannot be read, so {loss}"
    return evolve(found, warning=_joined(warning, found.warning))


def _joined(*warnings: str) -> str:
    return "; ".join(filter(None, warnings))


def _salvage_and_check(source: Path, copy: Path, made: Path) -> Salvaged:
    """Salvage `copy` into `made`, and raise StoreDamaged unless the result is consistent."""
    try:
        found = _salvage(source, copy, made)
        if problem := read_with(made, first_problem):
            raise StoreDamaged(problem)
    # Rows without checksums can hold values of any type.
    except (StoreDamaged, TypeError, ValueError) as error:
        message = f"{source} cannot be salvaged: {error}. Keep it, and restore a backup"
        raise StoreDamaged(message) from error
    return found


def _salvage(source: Path, copy: Path, made: Path) -> Salvaged:
    """Write the store `made` from the journal if that suffices, and otherwise from `copy`."""
    state = remaining_state(copy)
    if state is not None and state.protocol > NEWEST_PROTOCOL:
        raise StorageError(f"{source} was written by a later release; upgrade distinv")
    if source.is_dir():
        found = _from_journal(source, state, made)
        if found is not None:
            return found
    if state is None or not state.index:
        raise StoreDamaged("it is not a store, or has lost the state row that proves the others")
    return _from_intact_rows(source, copy, state, made)


def _from_intact_rows(source: Path, copy: Path, state: StoreState, made: Path) -> Salvaged:
    """Rebuild the store from the intact rows of `copy`, and apply the journal's later entries."""
    backlog = _backlog_of(source, state)
    database = schema.open_database(str(made), durable=False, is_private=True)
    with closing(database), database:
        database.execute("BEGIN")
        database.execute(f"PRAGMA user_version = {SCHEMA_OF_PROTOCOL[state.protocol]}")
        rebuild = Rebuild(database, state, copy_remains(copy, state, database))
        rebuild.run()
    backlog, omitted = _before_crash(source, backlog, made)
    if backlog.entries and not _apply_exactly(backlog, made, rebuild):
        raise StorageError(
            f"the last {len(backlog.entries)} entries of the journal depend on lost data. To go "
            f"on without them, salvage {source / STORE_FILE}, and check the latest orders by hand"
        )
    if not rebuild.can_replay:
        # A history with gaps no longer adds up to the stock, so later checks need a new start.
        with closing(schema.open_private(made)) as database, database:
            database.execute("BEGIN")
            _restart_history(database)
    recount = [(sku, location, units) for (sku, location), units in rebuild.recount.items()]
    return Salvaged(
        rebuilt=tuple(sorted(rebuild.damaged - rebuild.incomplete - set(HISTORY))),
        incomplete=tuple(sorted(rebuild.incomplete)),
        lost=tuple(rebuild.gaps),
        recount=tuple(sorted(recount)),
        warning=backlog.warning,
        omitted=omitted,
    )


def _backlog_of(source: Path, state: StoreState) -> UnappliedEntries:
    """Return the journal's entries after `state`, unless the user named only the store file."""
    backlog = read_backlog(source, state) if source.is_dir() else UnappliedEntries()
    if source.name == STORE_FILE and source.with_name("journal").is_dir():
        return UnappliedEntries(
            warning="commands that are only in the server's journal are omitted"
        )
    return backlog


def _from_journal(data_dir: Path, state: StoreState | None, made: Path) -> Salvaged | None:
    """Build the store from the journal alone, if that is complete and leads to `state`."""
    journal = read_backlog(data_dir, EMPTY_STATE)
    if state is None and journal.is_cut_short:
        return None  # Nothing shows how much of the history is missing.
    stored = 0 if state is None else state.index
    if len(journal.entries) < max(1, stored):
        return None  # The journal has been compacted, or ends before the store does.
    if state is not None and stored and not _leads_to(state, journal.entries[:stored], made):
        made.unlink()
        return None
    after_store = evolve(journal, entries=journal.entries[stored:])
    rest, omitted = _before_crash(data_dir, after_store, made)
    rest.apply_to(made)
    return Salvaged(("everything, from the journal",), warning=rest.warning, omitted=omitted)


def _leads_to(state: StoreState, entries: tuple[Entry, ...], made: Path) -> bool:
    """Apply the entries to a new store, and return whether the result agrees with `state`."""
    try:
        UnappliedEntries(entries).apply_to(made)
    except ReplayFailed:
        return False  # The damaged store is already past that entry.
    # A command that the server rejected because of the damage would succeed now.
    return read_with(made, read_state).digest_sum == state.digest_sum


def _before_crash(
    data_dir: Path, backlog: UnappliedEntries, made: Path
) -> tuple[UnappliedEntries, tuple[OmittedCommand, ...]]:
    """Cut the backlog before an entry that crashes the state machine, and list what is cut off.

    `recover` fails on such a journal, so the undecided entries before the crash are kept here.
    """
    entries = (*backlog.entries, *backlog.undecided)
    crash = find_crash(made, entries)
    if crash is None:
        return backlog, ()
    kept = crash.index - entries[0].index
    mark = read_mark(data_dir)
    if mark is not None and mark.index >= crash.index:
        answers = f"This server once applied them up to entry {mark.index}, and answered clients"
    else:
        answers = "Clients got no answer to them, unless a server once applied that entry"
    warning = (
        f"log entry {crash.index} cannot be applied ({crash.error}), which is a bug in distinv. "
        f"The entries {crash.index} to {entries[-1].index} are omitted. {answers}"
    )
    if backlog.is_cut_short:
        warning = _joined(warning, "later entries may be unreadable, and are not listed")
    return UnappliedEntries(entries[:kept], warning), tuple(commands_in(entries[kept:]))


def _apply_exactly(backlog: UnappliedEntries, made: Path, rebuild: Rebuild) -> bool:
    """Apply the journal's last entries. Return False if a loss may have changed an outcome.

    Clients may have been told the original outcomes, so the salvaged store must not have others.
    """
    has_exact_state = _has_exact_state(rebuild)
    with closing(StateMachine(str(made), is_private=True)) as machine:
        for entry in backlog.entries:
            for applied in machine.apply(entry):
                if _may_differ(applied, rebuild, has_exact_state):
                    return False
    return True


def _has_exact_state(rebuild: Rebuild) -> bool:
    """Return whether the stock, the catalog and the idempotency keys were all recovered."""
    if rebuild.recount:
        return False
    if rebuild.incomplete - {"sessions", "expiries"}:
        return False
    return all(gap.keys_kept for gap in rebuild.gaps)


def _may_differ(applied: Applied, rebuild: Rebuild, has_exact_state: bool) -> bool:
    """Return whether the undamaged store may have given a command another outcome."""
    rejection_code = ""
    if applied.result:
        rejection_code = getattr(decode_recorded(applied.result), "code", "")
    is_command = applied.number != 0  # The others open or close a session.
    # If stock or keys are in doubt, even a command that succeeds now may have been rejected then.
    if is_command and not has_exact_state:
        return True
    if applied.kind in ("expired", "gap") and "sessions" in rebuild.incomplete:
        return True  # The command was skipped, perhaps only because its session's row is lost.
    # A lack of stock depends only on the state. Other rejections may be due to the lost history.
    return bool(rebuild.gaps) and rejection_code not in ("", InsufficientStock.code)


def _restart_history(database: Database) -> None:
    """Make the current state the opening balances, at a seq of its own; see `horizon.Salvage`."""
    # Earlier releases do not know salvage points, so the store moves to the newest format.
    write_state(database, replace(database.state, protocol=NEWEST_PROTOCOL))
    database.execute(f"PRAGMA user_version = {SCHEMA_OF_PROTOCOL[NEWEST_PROTOCOL]}")
    state = schema.follow_protocol(database)
    if not state.has_opening:
        schema.add_opening(database)
    database.opening.delete(())
    stock = Replay.of_tables(database)
    opening = StoredReplay(database, state.horizon)
    for name in OPENING_TYPES:
        getattr(opening, name).update(getattr(stock, name))
    opening.write()
    old = state.salvage
    last_used_seq = max([state.seq, *[skip.seq for skip in state.skipped_ranges]])
    point = replace(
        old,
        seq=last_used_seq + 1,
        time_us=state.time_us,
        last_reservation=max([old.last_reservation, *database.reservations.last_key()]),
        last_count=max([old.last_count, *database.counts.last_key()]),
    )
    write_totals(database, replace(state, seq=point.seq, salvage=point, repeated_commits=None))
