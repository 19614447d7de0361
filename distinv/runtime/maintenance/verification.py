"""Verify a store against its own ledger. The server may be running or stopped."""

import sqlite3
from contextlib import aclosing
from itertools import islice
from pathlib import Path

from attrs import evolve, frozen

from distinv._util.disk.scratch import remove_abandoned, scratch_dir
from distinv._util.long_work.progress import report
from distinv._util.setting_checks import checked_path
from distinv.entry import EntryKind, decode_voters
from distinv.errors import ConfigError, CorruptLog, StorageError, StoreDamaged
from distinv.inventory.database.check import problems
from distinv.inventory.database.contents import Database, read_state
from distinv.inventory.database.read_only import read_store
from distinv.inventory.database.schema import NewerSchema, check_copy
from distinv.inventory.ledger.ledger_blocks import LedgerReader
from distinv.plugins.manager import Plugins
from distinv.runtime.data_dir.applied_file import applied_index
from distinv.runtime.data_dir.storage_file import describe_plugin
from distinv.runtime.maintenance.backlog import UnappliedEntries, read_backlog
from distinv.runtime.maintenance.copies import copy_in_use
from distinv.runtime.maintenance.stores import (
    outvoted_problem,
    reporting_os_errors,
    state_of,
    store_in,
)
from distinv.runtime.snapshots import STORE_FILE
from distinv.sharedlog import records
from distinv.sharedlog.api import LogFactory
from distinv.sharedlog.worker import read_range
from distinv.storage.files import Files
from distinv.storage.remains import read_remains
from distinv.storage.scan import scan
from distinv.storage.tail import read_tail

_PROBLEMS_MAX = 10_000
"""Number of problems after which verification stops, so that they cannot fill the memory."""
_JOURNAL_SCANS_MAX = 5


@frozen
class Verified:
    """The result of verifying one store."""

    path: Path
    seq: int
    """Seq of the last applied command."""
    records: int
    """Number of ledger records from which the state was derived."""
    problems: tuple[str, ...]
    """Descriptions of the differences found; empty if the store is consistent."""
    warning: str = ""
    """Warning for the user if the latest commands may not have been checked, otherwise ""."""
    journal_problem: str = ""
    """The one of `problems` that concerns a server's journal instead of its store, or ""."""


def verify(path: Path) -> Verified:
    """Recompute a store's state from its ledger, and compare it with the stored state.

    The check covers levels, reservations, stocktakes, idempotency keys and items, up to the last
    entry that the server has applied, and the server's journal. The server can keep running.

    The data directory is never changed. If the server hangs or was killed, the check uses a copy
    in `TMPDIR`. A running server's write-ahead log grows during the check. On a busy server with
    little space, take a backup instead, which runs the same checks on a copy.

    Args:
        path: A server's data directory, or the file of an `InventoryStore`.

    Returns:
        The result, whose `problems` is empty if the store is consistent.

    Raises:
        ConfigError: There is no store at `path`.
        StorageError: The store cannot be opened. This does not imply that it is damaged.
    """
    path = Path(checked_path("path", path))
    remove_abandoned()  # This run may need no copy of its own.
    with reporting_os_errors(path):
        if path.is_file():
            return _verified(path)
        store = store_in(path)
        try:
            backlog = read_backlog(path)
        # The store can still be checked, and may be the cause of this error.
        except StorageError as error:
            backlog = UnappliedEntries(warning=str(error))
        found = _verified_with(backlog, store)
        return _with_journal(found, path)


def _verified_with(backlog: UnappliedEntries, store: Path) -> Verified:
    """Verify the store, and then a copy of it to which the backlog has been applied."""
    found = _verified(store)
    if found.problems:
        return found
    if backlog.entries:
        try:
            with scratch_dir() as folder:
                copy = folder / STORE_FILE
                copy_in_use(store, copy)
                backlog.apply_to(copy)
                found = evolve(_verified(copy), path=store)
        except (OSError, StorageError) as error:
            return evolve(
                found, warning=f"commands after seq {found.seq} were not checked: {error}"
            )
    return evolve(found, warning=backlog.warning)


def _with_journal(found: Verified, data_dir: Path) -> Verified:
    """Add the result of checking the journal. A storage plugin may have none."""
    directory = data_dir / "journal"
    if not directory.is_dir() or describe_plugin(data_dir):
        return found
    report("checking the journal")
    try:
        applied = applied_index(data_dir)  # Read this first, because the server may be running.
        problem, last_index = _scan_journal(directory)
        is_harmless = False
        if problem:  # Damage is harmless if it lies outside every record.
            remains = read_remains(_CachedFiles(), directory)
            is_harmless = remains.is_intact
            last_index = 0 if remains.end is None else remains.end.index
        # A journal that has lost its last write without a trace passes the scan.
        if last_index < applied:
            is_harmless = False
            if not problem:
                problem = f"{directory} lacks entry {applied}, which the server has applied."
        if not problem:
            return found
        if not is_harmless:
            return evolve(found, problems=(*found.problems, problem), journal_problem=problem)
        warning = f"unused space in the journal is damaged, which costs nothing: {problem}"
    except StorageError as error:
        warning = f"the journal was not checked: {error.__cause__ or error}"
    return evolve(found, warning="; ".join(filter(None, (found.warning, warning))))


def _scan_journal(directory: Path) -> tuple[str, int]:
    """Return the first damage in the journal, or "" and its last index. Raises StorageError.

    A running server may write while a scan reads, which looks like damage. Only real damage stays
    in the same place.
    """
    before: StorageError | None = None
    for _ in range(_JOURNAL_SCANS_MAX):
        try:
            return "", scan(_CachedFiles(), directory).state.last.index
        except StorageError as error:
            if str(error) != str(before):
                before = error
                continue
            if isinstance(error, CorruptLog):
                return str(error), 0
            raise
    raise StorageError("it changes faster than it can be read")


class _CachedFiles(Files):
    """Reads without syncing or emptying the page cache, which would slow down a running server."""

    def read_durable(self, path: Path) -> bytes:
        return path.read_bytes()


def _verified(store: Path) -> Verified:
    if problem := outvoted_problem(store):
        return Verified(store, 0, 0, (problem,))
    try:
        return read_store(store, lambda database: _compared(store, database))
    except (sqlite3.Error, StoreDamaged) as error:
        return Verified(store, 0, 0, (str(error),))


def _compared(store: Path, database: Database) -> Verified:
    """Compare an open store with its ledger. An unreadable row counts as one more problem."""
    found: list[str] = []
    seq = 0
    rows = 0
    try:
        report("checking the file")
        check_copy(database, str(store))
        state = read_state(database)
        seq = state.seq
        rows = sum(1 for _ in LedgerReader(database).rows())
        # Until its first flush, a new server's store is empty and lacks even the default location.
        if state.index or rows or database.execute("SELECT 1 FROM locations").fetchone():
            for problem in islice(problems(database), _PROBLEMS_MAX):
                found.append(problem)  # One at a time, because a later row may be unreadable.
    except NewerSchema:
        raise
    except (StorageError, sqlite3.Error, UnicodeDecodeError) as error:
        found.append(str(error).rstrip("."))
    return Verified(store, seq, rows, tuple(dict.fromkeys(found)))


async def compare_with_log(store: Path, log: str | LogFactory) -> str:
    """Check that a store matches the current contents of a shared log.

    Entries that are so far only in the server's journal count as part of the store.

    Args:
        store: Path of the store file.
        log: URL or factory of the shared log.

    Returns:
        A description of the mismatch, or "" if the store matches the log.

    Raises:
        ConfigError: The store is not from a shared log, or the log has been trimmed past it.
        LogUnavailable: The log service cannot be reached.
    """
    state = state_of(store)
    last = state.position
    voters = state.voters
    voters_index = state.voters_index
    # A server's store has a journal next to it, whereas a backup has none.
    if store.name == STORE_FILE:
        for entry in read_tail(store.with_name("journal"), last).entries:
            last = entry.position
            if entry.kind == EntryKind.VOTERS:
                voters = decode_voters(entry.payload)
                voters_index = entry.index
    if voters is None or voters.voters:  # On a shared log, the voter set is empty.
        raise ConfigError(f"{store} does not belong to a server on a shared log; omit --log")
    chosen = Plugins().log(log, voters.cluster_name)
    number = last.index - voters_index  # Record 1 became the entry after the one with the voters.
    async with aclosing(await chosen.open_read_only()) as opened:
        header = await opened.get(records.HEADER)
        if header is None or records.decode_header_untrusted(header).voters != voters:
            return f"{chosen.label} is not the log of this store; check the URL"
        if not number:
            return ""  # The store has not received any record yet.
        # `read_range` would wait for a record that the log does not have. It skips trimmed records,
        # and so returns a later one if this record is gone.
        if await opened.last_index() >= number:
            record = (await read_range(opened, number, number))[0]
            if record.number > number:
                raise ConfigError(
                    f"this store is older than the oldest record in {chosen.label}; start the "
                    "server so that the store catches up"
                )
            if records.is_source(record, last):
                return ""
    return (
        f"{chosen.label} has lost record {number}, which this store received earlier; see "
        "`distinv recover`"
    )
