"""Rewind a copy of a store to the state just before a seq or a time, for `restore --until`.

The later history is deleted, and the remaining history is replayed to get the stock, the catalog
and the open reservations and stocktakes. Limits, revocations, dropped cluster keys and the choice
of plugins are not in the history, so they keep their latest values.

Memory use is that of `Replay`, and does not depend on the length of the history.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from contextlib import closing
from datetime import datetime
from pathlib import Path

import msgspec
from attrs import frozen
from msgspec.structs import astuple, replace

from distinv._util.progress import report
from distinv._util.times import (
    format_time,
)
from distinv.api.arguments import time_us_of
from distinv.entry import EntryKind, make_entry
from distinv.errors import ConfigError, StorageError
from distinv.inventory.database.contents import Database, StoreState, read_state
from distinv.inventory.database.replay import Replay, tracked_records
from distinv.inventory.database.schema import open_second
from distinv.inventory.database.scrub import (
    drop_checksums,
    renew_checksums,
    sum_of_rows,
)
from distinv.inventory.protocol.history import Kind
from distinv.inventory.protocol.outcomes import CountRow, LocationRow, ReservationRow
from distinv.inventory.protocol.rules import LIMITS
from distinv.inventory.state.cells import LOW, OUT
from distinv.inventory.state.horizon import Horizon, Salvage
from distinv.inventory.state.item_rows import stored_item
from distinv.inventory.state.keys import keys_forgotten_to
from distinv.inventory.state.ledger_blocks import LAST_SEQ, LedgerReader
from distinv.inventory.state.ledger_index import LedgerIndex, key_use, references_of
from distinv.inventory.state.numbered import encode_row
from distinv.inventory.state.numbering import Skip, is_lost
from distinv.model import MAIN, datetime_of
from distinv.wire.shared_limits import with_shared_limits

_encode = msgspec.msgpack.Encoder().encode
_NUMBERED = {
    Kind.RESERVE.value: "reservations",
    Kind.BACKORDER.value: "reservations",
    Kind.OPEN_COUNT.value: "counts",
}
"""For each kind of effect that assigns an id, the table of those ids."""


@frozen
class Dropped:
    """The part of a backup that a restore has left out."""

    commands: int
    """Number of accepted commands that were dropped."""
    seq: int
    """Seq of the backup's last command."""
    time_us: int
    """Log time at which the backup ends, in microseconds since 1970."""


def check_until(state: StoreState, until: int | datetime) -> None:
    """Raise ConfigError unless `until` lies within the history of a store."""
    horizon = _start_of(state)
    if isinstance(until, datetime):
        if until.utcoffset() is None:
            raise ConfigError("the time to restore until must have a time zone")
        is_archived = time_us_of(until) <= horizon.time_us
        is_later = time_us_of(until) > state.time_us
    elif type(until) is not int or until < 1:
        raise ConfigError(f"until must be a seq from 1 on, or a time, not {until!r:.60}")
    elif is_lost(state.skips, until):
        raise ConfigError(
            f"seq {until} is not in this backup, because an earlier restore skipped it; use a "
            "backup from before that restore"
        )
    else:
        is_archived, is_later = until <= horizon.seq, until > state.seq
    if is_archived and isinstance(horizon, Salvage):
        raise ConfigError(
            f"some history before seq {horizon.seq} was lost to damage, so the state at "
            f"{_name(until)} cannot be computed; use an earlier backup"
        )
    if horizon.seq and is_archived:
        raise ConfigError(
            f"the history up to seq {horizon.seq} has been archived, and {_name(until)} is part "
            "of it; restore the archive file or an earlier backup instead"
        )
    if is_later:
        raise ConfigError(
            f"the backup ends at seq {state.seq} ({_name(datetime_of(state.time_us))}), before "
            f"{_name(until)}; use a later backup, or restore all of this one without --until"
        )


def _start_of(state: StoreState) -> Horizon | Salvage:
    return state.salvage if state.salvage.seq > state.horizon.seq else state.horizon


def _name(point: int | datetime) -> str:
    return format_time(point) if isinstance(point, datetime) else f"seq {point}"


def rewind(store: Path, until: int | datetime) -> Dropped:
    """Remove the command with seq `until`, or everything from that time on, and all later history.

    `store` must be a consistent scratch copy, because a failure leaves it unusable. The caller must
    then call `StateMachine.skip_numbers`. Raises ConfigError if no command would remain, or
    StorageError.
    """
    try:
        with closing(open_second(str(store))) as database:
            database.execute("PRAGMA journal_mode = OFF")
            database.execute("BEGIN")
            dropped = _rewind(database, until)
            database.execute("COMMIT")
    except sqlite3.Error as error:
        raise StorageError(f"the copy of the backup cannot be written: {error}") from error
    return dropped


def _rewind(database: Database, until: int | datetime) -> Dropped:
    old = read_state(database)
    seq, number, time_us = _last_kept(database, until, _start_of(old))
    reservation = max(_last_id(database, "reservations"), old.horizon.last_reservation)
    count = max(_last_id(database, "counts"), old.horizon.last_count)
    # This skip tells `skip_numbers` which numbers were used, after their rows are gone.
    used = Skip(
        seq,
        max([old.seq, *[each.seq for each in old.skips]]),
        max([reservation, *[each.reservation for each in old.skips]]),
        max([count, *[each.count for each in old.skips]]),
    )
    # A client that has seen the backup's last entry must not find that entry in the new cluster.
    position = make_entry(old.position, old.ballot, time_us, EntryKind.COMMANDS, _encode(used))
    # A cutoff that lies in the restored store's future would make new keys expire at once.
    expired_us = old.keys_expired_us if old.keys_expired_us < time_us else -1
    state = replace(
        old,
        index=position.index,
        hash=position.hash,
        time_us=time_us,
        seq=seq,
        open_rows=None,
        last_row=None,
        repeated_commits=None,  # The history lacks replayed commits, so their number is unknown.
        keys_recorded_from=min(old.keys_recorded_from, seq + 1),
        keys_forgotten_to=min(keys_forgotten_to(database, old), seq),
        skips=(*[each for each in old.skips if each.after_seq < seq], used),
        indexed_after=old.indexed_after and min(old.indexed_after, seq),
        # The earlier time must not revive the keys of archived commands.
        keys_expired_us=max(expired_us, old.horizon.time_us if old.horizon.seq else -1),
    )
    drop_checksums(database)
    commands = _drop_after(database, state, number)
    replay = Replay.opened(database, state.horizon)
    for _ in replay.read(database, state.seq):
        pass  # Finished reservations and stocktakes are already stored in their last state.
    write_replay(database, state, replay)
    restore_keys(database, state)
    rebuild_indexes(database, state)
    write_totals(database, state)
    return Dropped(commands, old.seq, old.time_us)


def write_totals(database: Database, state: StoreState) -> None:
    """Write the state row, with the digest and the checksums of the rows as they are now."""
    (keys,) = database.execute("SELECT count(*) FROM keys").fetchone()
    state = replace(state, keys=keys, digest_sum=sum_of_rows(database).to_bytes(16, "big"))
    renew_checksums(database, state)


def _last_id(database: Database, table: str) -> int:
    return int(database.execute(f"SELECT coalesce(max(id), 0) FROM {table}").fetchone()[0])


def _last_kept(
    database: Database, until: int | datetime, horizon: Horizon | Salvage
) -> tuple[int, int, int]:
    """Return the seq, expiry number and time of the last history row before `until`."""
    report("finding the last command to keep")
    seq, time_us = (
        (LAST_SEQ, time_us_of(until)) if isinstance(until, datetime) else (until, LAST_SEQ)
    )
    rows = LedgerReader(database).rows(last=seq - 1, newest_first=True)
    command = next(((row[0], 0, row[1]) for row in rows if row[1] < time_us), None)
    if horizon.seq and (command is None or command[0] < horizon.seq):
        command = horizon.seq, 0, horizon.time_us  # Its row has been removed.
    if command is None:
        raise ConfigError(
            f"the backup has no command before {_name(until)}, so nothing would be restored; "
            "choose a later seq or time"
        )
    expiry = database.execute(
        "SELECT seq, number, time_us FROM expiries WHERE seq >= ? AND seq < ? AND time_us < ?"
        " ORDER BY seq DESC, number DESC LIMIT 1",
        (command[0], seq, time_us),
    ).fetchone()
    return expiry or command


def _drop_after(database: Database, state: StoreState, number: int) -> int:
    """Delete the history after `(state.seq, number)` and the rows that it created.

    Return the number of deleted commands.
    """
    seq, commands = state.seq, 0
    first_ids: dict[str, int] = {}
    for record in tracked_records("reading the later commands", database, seq + 1):
        commands += 1
        for effect in record.effects:
            if effect.kind in _NUMBERED and isinstance(effect.subject, ReservationRow | CountRow):
                first_ids.setdefault(_NUMBERED[effect.kind], effect.subject.id)
    report("dropping the later commands")
    for table, first in first_ids.items():
        database.execute(f"DELETE FROM {table} WHERE id >= ?", (first,))
    if state.indexed_after is not None:
        # One block may span the cut. The rows that remain of it become the tail.
        select = "SELECT coalesce(max(seq), 0) FROM ledger_blocks WHERE seq <= ?"
        (whole,) = database.execute(select, (seq,)).fetchone()
        if database.execute("SELECT 1 FROM ledger_blocks WHERE seq > ?", (seq,)).fetchone():
            rows = list(LedgerReader(database).rows(whole + 1, seq))
            database.ledger.put(rows)
        database.execute("DELETE FROM ledger_blocks WHERE seq > ?", (seq,))
        database.execute("DELETE FROM partial_reversals WHERE by_seq > ?", (seq,))
    for table in ("ledger", "ledger_references", "keys"):
        database.execute(f"DELETE FROM {table} WHERE seq > ?", (seq,))
    database.execute("DELETE FROM expiries WHERE (seq, number) > (?, ?)", (seq, number))
    database.execute("DELETE FROM reversals WHERE by_seq > ?", (seq,))
    database.execute("DELETE FROM sessions")  # Their results may refer to dropped commands.
    return commands


def write_replay(database: Database, state: StoreState, replay: Replay) -> None:
    """Replace every row that can still change with the result of replaying the history."""
    locations = {MAIN: LocationRow(MAIN, True, 0)} | dict(replay.locations)
    stocked: Counter[str] = Counter()
    available: Counter[str] = Counter()
    for (sku, name), level in replay.levels.items():
        stocked[name] += level.on_hand > 0
        if name in locations and locations[name].sellable:
            available[sku] += max(
                0, level.on_hand - level.reserved - level.committed - level.waiting
            )
    for table in ("items", "locations", "levels", "thresholds"):
        database.execute(f"DELETE FROM {table}")
    database.items.put(map(stored_item, replay.items.values()))
    database.locations.put(
        ((name, int(row.sellable), row.version, stocked[name]) for name, row in locations.items()),
    )
    database.levels.put(
        ((*key, *astuple(level)[:5]) for key, level in replay.levels.items()),
    )
    database.thresholds.put(
        (
            (sku, point, LOW * (available[sku] <= point) + OUT * (available[sku] <= 0))
            for sku, point in replay.thresholds.items()
        ),
    )
    if database.summaries is not None:
        database.execute("DELETE FROM low_items")
        database.low_items.put([row[:1] for row in database.thresholds.scan() if row[2]])
    if state.indexed_after is not None:
        database.execute("DELETE FROM barcodes")  # The store rebuilds this index as it runs.
        database.execute("DELETE FROM last_counts")
        database.last_counts.put(
            ((*key, *count) for key, count in replay.last_counts.items()),
        )
    counts = [(row.id, row.state, encode_row(row)) for row in replay.counts.values()]
    database.counts.put(counts)
    for row in replay.reservations.values():
        body = encode_row(_with_clock(database, row) if state.time_us else row)
        database.reservations.put([(row.id, row.state, body)])


def _with_clock(database: Database, row: ReservationRow) -> ReservationRow:
    """Repeat `ReservationTable.start_clock`, which the history does not record."""
    if row.created_us or (stored := database.reservations.get(row.id)) is None:
        return row
    start_us = msgspec.msgpack.decode(stored[2], type=ReservationRow).created_us
    deadline_us = row.deadline_us and row.deadline_us + start_us
    return replace(row, created_us=start_us, deadline_us=deadline_us)


def restore_keys(database: Database, state: StoreState) -> None:
    """Put back missing rows of `keys`, such as an expired key that a dropped command reused."""
    last = state.seq if state.indexed_after is None else state.indexed_after
    first = (state.keys_forgotten_to or 0) + 1
    report("restoring the keys")
    database.executemany(
        "INSERT OR IGNORE INTO keys (key, seq, time_us, hash) VALUES (?, ?, ?, ?)",
        (
            (use.key, record.seq, record.time_us, use.hash)
            for record in LedgerReader(database).records(first, last, newest_first=True)
            if (use := key_use(record)) is not None
        ),
    )


def rebuild_indexes(database: Database, state: StoreState) -> None:
    if state.indexed_after is None:
        return
    for table in ("key_index", "reference_index", "index_steps"):
        database.execute(f"DELETE FROM {table}")
    kept_us = with_shared_limits(LIMITS, state.limits).keys_kept_us
    expired_us = max(state.keys_expired_us, state.time_us - kept_us)
    index = LedgerIndex(database, state.seq)  # No command follows this seq, so it starts empty.
    for record in tracked_records("rebuilding the indexes", database, state.indexed_after + 1):
        if (use := key_use(record)) is not None and record.time_us > expired_us:
            index.keys.add(use.key, record.seq)
        for reference in references_of(record):
            index.references.add(reference, record.seq)
        index.on_rows_written(1, record.seq, LIMITS.index_step_rows, expired_us)
