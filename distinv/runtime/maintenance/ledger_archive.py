"""Move old history into a file, and read that file. For data of dissolved clusters, see `archive`.

An archive file is a complete copy of the store, so `verify` and `restore` accept it too. It is
marked with the end of the archived range, and `read_ledger` shows only that range.

A request to the cluster for archived history has one of these results:

- `ledger` from the beginning returns the remaining entries, and sets `archived_to`.
- `ledger` with `since`, `after` or `until`, and stock at a date, raise `InvalidRequest`.
- `watch` raises `WatchCompacted`, and `reverse` raises `NotFound`.
- A back-dated or reversed count raises `Rejected`.
- A finished reservation or stocktake raises `UnknownReservation` or `UnknownCount`.

Invariant: the `Archive` command is sent only after a verified file that contains the history is
durable under its final name. Before that, a crash changes nothing. After that, a second run finds
the file, verifies it again and repeats the command, which is harmless.
"""

import os
import sqlite3
from collections.abc import Awaitable, Callable
from contextlib import closing
from datetime import datetime
from pathlib import Path
from time import sleep, time_ns
from typing import Any

from attrs import frozen
from msgspec.structs import replace

from distinv._util.long_work.progress import report
from distinv.api import query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend, backend_of
from distinv.api.blocking import run_now
from distinv.api.calls import Call
from distinv.api.values import receipt_of
from distinv.client.client import InventoryClient
from distinv.entry import NO_BALLOT
from distinv.errors import ConfigError, Rejected, StorageError
from distinv.inventory.database.contents import (
    EMPTY_STATE,
    Database,
    StoreState,
    read_state,
    write_state,
)
from distinv.inventory.database.file import sync_directory, sync_file
from distinv.inventory.database.file_checksum import verify_checksum
from distinv.inventory.database.schema import checked_version, open_private
from distinv.inventory.ledger.ledger import ledger_page
from distinv.inventory.ledger.ledger_blocks import LedgerReader
from distinv.inventory.ledger.ledger_facts import LedgerFacts
from distinv.inventory.ledger.moments import check_not_a_date
from distinv.inventory.protocol.commands import Archive, Metadata
from distinv.inventory.protocol.history import Kind, Record, fingerprint
from distinv.inventory.protocol.queries import LedgerQuery
from distinv.inventory.protocol.rejections import Reason, error_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.inventory.state.horizon import NEVER
from distinv.inventory.state.tables import Tables
from distinv.model import LedgerEntry, Page, datetime_of
from distinv.runtime.maintenance.copies import (
    copy_in_use,
    publish,
    staging,
)
from distinv.runtime.maintenance.download import download_backup
from distinv.runtime.maintenance.stores import check_file, read_with, reporting_os_errors
from distinv.store.inventory_store import InventoryStore
from distinv.wire.key_lifetime import archivable_age_us
from distinv.wire.shared_limits import with_shared_limits

_POLL_S = 0.01
_CLUSTER_STEP_LINES = 250
"""Sales wait for each step of the removal, so a cluster takes small steps."""
_STORE_STEP_LINES = 5_000


@frozen
class Archived:
    """The history that a file has taken over."""

    path: Path
    seq: int
    """Seq of the last archived command."""
    time_us: int
    """Time of that command, in microseconds since 1970."""


async def archive_cluster(
    client: InventoryClient, before: int | datetime, path: Path
) -> Archived | None:
    """Save a cluster's history to `path`, and remove the part before a seq or time.

    This needs the right `operate`. The servers free the space in the background. Returns None, and
    writes no file, if there is nothing to archive.

    Raises:
        ConfigError: `path` exists, and is not from an earlier attempt at the same archive.
        Rejected: The history is too recent, or is not the one in the file.
        StorageError: The file cannot be written, or is damaged.
    """
    return await _archive(
        backend_of(client),
        lambda copy: download_backup(client, copy),
        before,
        path,
        _CLUSTER_STEP_LINES,
    )


def archive_store(
    store: Path, before: int | datetime, path: Path, *, name: str = ""
) -> Archived | None:
    """Like `archive_cluster`, but for the file of an `InventoryStore` that is not in use.

    This function returns once the rows have been removed. `name` is the actor in the ledger.
    """

    async def save(copy: Path) -> None:
        copy_in_use(store, copy)
        check_file(copy, store, "no history was removed")

    state = _state_of(store)
    # An `InventoryStore` holds no elections, so a ballot shows that the file comes from a cluster.
    if state.ballot != NO_BALLOT or state.archived_before is not None:
        raise ConfigError(
            f"{store} is a server's store, a backup or an archive, and must not be changed; to "
            "archive a cluster's history, use --cluster"
        )
    with InventoryStore(store, name=name) as opened:
        archived = run_now(_archive(backend_of(opened), save, before, path, _STORE_STEP_LINES))
        start = opened.machine.horizon.removed[0]
        # The command only moves the horizon. The rows are removed in steps that fall due later.
        while (horizon := opened.machine.horizon).due_us != NEVER:
            report("removing the history", horizon.removed[0] - start, horizon.seq - start)
            sleep(_POLL_S)
            opened.list_locations()  # Any call takes the steps that are due.
    return archived


async def _archive(
    backend: Backend,
    save: Callable[[Path], Awaitable[object]],
    before: int | datetime,
    path: Path,
    step_lines: int,
) -> Archived | None:
    """`save` must write a verified copy of the store to the path that it is given."""
    with reporting_os_errors(path):
        if os.path.lexists(path):
            last = await backend.run_blocking(lambda: _resume(path, before))
        else:
            with staging(path) as copy:
                await save(copy)
                if (found := _last_before(copy, before)) is None:
                    return None
                _check_age(found, _state_of(copy))
                await backend.run_blocking(lambda: _mark_as_archive(copy, found.seq + 1))
                await backend.run_blocking(lambda: publish(copy, path))
                last = found
    note = f"up to seq {last.seq}, in {path.name!a}"[: LIMITS.note_chars]
    operation = Archive(
        last.seq, fingerprint(last), _state_of(path).horizon.seq, step_lines, Metadata(note=note)
    )
    try:
        await backend.send(Call((operation,), None, receipt_of), None)
    except Rejected as error:
        raise Rejected(
            f"{error} Nothing was removed, and {path} was kept.", seq=error.seq
        ) from None
    return Archived(path, last.seq, last.time_us)


def _resume(path: Path, before: int | datetime) -> Record:
    """Check that the existing file `path` can be the archive, and return its last old record."""
    taken = f"{path} already exists and {{}}; choose another file name"
    verify_checksum(path)
    try:
        state = _state_of(path)
    except ConfigError, StorageError:
        state = EMPTY_STATE
    if state.archived_before is None:
        raise ConfigError(taken.format("is not an archive"))
    check_file(path, path, "no history was removed")
    last = _last_before(path, before)
    if last is None or last.seq + 1 != state.archived_before:
        raise ConfigError(taken.format("holds another part of the history"))
    # The earlier attempt may have crashed before its file was durable.
    sync_file(path)
    sync_directory(path.absolute().parent)
    return last


def _check_age(last: Record, state: StoreState) -> None:
    """Reject recent history before the inventory does, so that no useless file is left."""
    now_us = max(state.time_us, time_ns() // 1_000)
    limits = with_shared_limits(LIMITS, state.limits)
    latest_us = now_us - archivable_age_us(limits, state.protocol)
    if last.time_us > latest_us:
        latest = datetime_of(max(0, latest_us)).isoformat(timespec="seconds")
        raise Rejected(f"{error_of(Reason.TOO_RECENT, latest)} Nothing was removed.")


def _last_before(path: Path, before: int | datetime) -> Record | None:
    """Return the last command before a seq or time, unless it was archived earlier."""

    def find(database: Database) -> Record | None:
        state, ledger = read_state(database), LedgerReader(database)
        if isinstance(before, datetime):
            end = ledger.first_seq_at(time_us_of(before), state.seq)
        else:
            check_not_a_date(before, state.seq, state.skipped_ranges)
            end = min(before, state.seq + 1)
        last = ledger.last_record(end - 1)
        # An expiry at a short level has a seq too, but `Horizon.covers` expects a command's.
        while last is not None and last.effects[0].kind == Kind.EXPIRE:
            last = ledger.last_record(last.seq - 1)
        return state.horizon.remaining(last)

    return read_with(path, find)


def _state_of(path: Path) -> StoreState:
    if not path.is_file():
        raise ConfigError(f"the file {path} does not exist")
    return read_with(path, read_state)


def _mark_as_archive(copy: Path, before: int) -> None:
    """Mark the file. A live store or a rotating backup must never pass for an archive."""
    try:
        with closing(open_private(copy)) as database:
            state = replace(read_state(database), archived_before=before)
            write_state(database, state)
            database.execute("PRAGMA journal_mode = DELETE")  # The data must not stay in a log.
    except sqlite3.Error as error:
        raise StorageError(f"the archive cannot be written: {error}") from error


def read_ledger(path: Path, limit: int, **filters: Any) -> Page[LedgerEntry]:
    """Read up to `limit` ledger entries (all if 0) from an archive, a backup or a store's file.

    An archive gives only the entries that it took over. `filters` are those of `ledger`. The file
    is checked first, by its checksum or else in full, and is not changed.

    Raises ConfigError, InvalidRequest or StorageError.
    """

    def read(database: Database) -> Page[LedgerEntry]:
        checked_version(database, str(path))  # A later release's file has a valid checksum too.
        state = read_state(database)
        tables = Tables(database, LIMITS, state)
        # An archive is a complete copy of the store, but shows only the history before its mark.
        seq = state.seq if state.archived_before is None else state.archived_before - 1
        facts = LedgerFacts(tables)
        entries: list[LedgerEntry] = []
        after = None
        if type(until := filters.get("until")) is int and seq < until <= state.seq:
            filters["until"] = seq  # The later entries were not archived in this file.
        while True:
            prepared = query_builders.ledger(after=after, limit=LIMITS.page_rows, **filters)
            assert isinstance(prepared.query, LedgerQuery)
            found = ledger_page(tables, prepared.query, seq, LIMITS, state.skipped_ranges, facts)
            page = prepared.read(found)
            entries += page
            if (after := page.next) is None or 0 < limit <= len(entries):
                return Page(tuple(entries[: limit or None]), None, seq, page.archived_to)

    with reporting_os_errors(path):
        if not verify_checksum(path):
            _state_of(path)  # This reports a missing file.
            check_file(path, path, "cannot be read")
    return read_with(path, read)
