"""Rewind a copy of a store to the state just before a seq or a time, for `restore --until`.

The later history is deleted, and the remaining history is replayed to get the stock, the catalog
and the open reservations and stocktakes. Limits, revocations, dropped cluster keys and the choice
of plugins are not in the history, so they keep their latest values.

Memory use is that of `Replay`, and does not depend on the length of the history.
"""

import sqlite3
from contextlib import closing
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

import msgspec
from attrs import frozen
from msgspec.structs import replace

from distinv._util.long_work.progress import report
from distinv._util.times import format_time
from distinv.api.arguments import time_us_of
from distinv.entry import EntryKind, make_entry
from distinv.errors import ConfigError, StorageError
from distinv.inventory.database.contents import Database, StoreState, read_state
from distinv.inventory.database.replay import Replay, tracked_records
from distinv.inventory.database.schema import open_second
from distinv.inventory.database.scrub import drop_checksums
from distinv.inventory.ledger.ledger_blocks import LAST_SEQ, LedgerReader
from distinv.inventory.migrations.older_stores import keys_forgotten_to
from distinv.inventory.protocol.history import Kind
from distinv.inventory.protocol.outcomes import CountRow, ReservationRow
from distinv.inventory.state.horizon import Horizon, Salvage
from distinv.inventory.state.numbering import SkippedRange, is_lost
from distinv.model import datetime_of
from distinv.runtime.maintenance.derived_rows import (
    rebuild_indexes,
    restore_keys,
    write_replay,
    write_totals,
)

_encode = msgspec.msgpack.Encoder().encode
_NOTHING_EXPIRED = -1
_NO_BOUND = LAST_SEQ
"""A number above every seq and every time."""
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


class _HistoryRow(NamedTuple):
    """The position and time of a command, or of an expiry that follows the command `seq`."""

    seq: int
    expiry_number: int
    """Number of the expiry among those after the command, or 0 for the command itself."""
    time_us: int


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
    elif is_lost(state.skipped_ranges, until):
        raise ConfigError(
            f"seq {until} is not in this backup, because an earlier restore skipped it; use a "
            "backup from before that restore"
        )
    else:
        is_archived = until <= horizon.seq
        is_later = until > state.seq
    if is_archived and isinstance(horizon, Salvage):
        raise ConfigError(
            f"some history before seq {horizon.seq} was lost to damage, so the state at "
            f"{_name(until)} cannot be computed; use an earlier backup"
        )
    # A horizon at seq 0 means that nothing is archived. `_last_kept` then rejects a time that is
    # too early.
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
    """Return the point at which a replay starts: the later of the last archiving and salvage."""
    if state.salvage.seq > state.horizon.seq:
        return state.salvage
    return state.horizon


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
    last_kept = _last_kept(database, until, _start_of(old))
    state = _rewound_state(database, old, last_kept)
    drop_checksums(database)  # The plain SQL below does not maintain them.
    commands = _drop_after(database, state, last_kept.expiry_number)
    replay = Replay.opened(database, state.horizon)
    for _ in replay.read(database, state.seq):
        pass  # Finished reservations and stocktakes are already stored in their last state.
    write_replay(database, state, replay)
    restore_keys(database, state)
    rebuild_indexes(database, state)
    write_totals(database, state)
    return Dropped(commands, old.seq, old.time_us)


def _rewound_state(database: Database, old: StoreState, last_kept: _HistoryRow) -> StoreState:
    """Return the state row of a store whose history ends at `last_kept`."""
    seq = last_kept.seq
    used = _used_numbers(database, old, seq)
    earlier_ranges = [skip for skip in old.skipped_ranges if skip.after_seq < seq]
    # A client that has seen the backup's last entry must not find that entry in the new cluster.
    new_entry = make_entry(
        old.position, old.ballot, last_kept.time_us, EntryKind.COMMANDS, _encode(used)
    )
    # The next two seqs mark the extent of an index, and must not point into the dropped history.
    indexed_after = old.indexed_after
    if indexed_after is not None:
        indexed_after = min(indexed_after, seq)
    inheritance_missing_from = old.inheritance_missing_from
    if inheritance_missing_from is not None:
        inheritance_missing_from = min(inheritance_missing_from, seq + 1)
    return replace(
        old,
        index=new_entry.index,
        hash=new_entry.hash,
        time_us=last_kept.time_us,
        seq=seq,
        open_rows=None,
        last_row=None,
        repeated_commits=None,  # The history lacks replayed commits, so their number is unknown.
        keys_recorded_from=min(old.keys_recorded_from, seq + 1),
        keys_forgotten_to=min(keys_forgotten_to(database, old), seq),
        skipped_ranges=(*earlier_ranges, used),
        indexed_after=indexed_after,
        inheritance_missing_from=inheritance_missing_from,
        keys_expired_us=_keys_expired_us(old, last_kept.time_us),
    )


def _used_numbers(database: Database, old: StoreState, after_seq: int) -> SkippedRange:
    """Return the highest seq and ids that the backup has issued or skipped.

    This skip tells `skip_numbers` which numbers were used, after their rows are gone.
    """
    seq = old.seq
    reservation = max(_last_id(database, "reservations"), old.horizon.last_reservation)
    count = max(_last_id(database, "counts"), old.horizon.last_count)
    for skip in old.skipped_ranges:
        seq = max(seq, skip.seq)
        reservation = max(reservation, skip.reservation)
        count = max(count, skip.count)
    return SkippedRange(after_seq, seq, reservation, count)


def _keys_expired_us(old: StoreState, time_us: int) -> int:
    """Return the time up to which keys stay expired in a store that is rewound to `time_us`."""
    expired_us = old.keys_expired_us
    if expired_us >= time_us:
        # A cutoff that lies in the restored store's future would make new keys expire at once.
        expired_us = _NOTHING_EXPIRED
    # The earlier time must not revive the keys of archived commands.
    archived_us = old.horizon.time_us if old.horizon.seq else _NOTHING_EXPIRED
    return max(expired_us, archived_us)


def _last_id(database: Database, table: str) -> int:
    return int(database.execute(f"SELECT coalesce(max(id), 0) FROM {table}").fetchone()[0])


def _last_kept(
    database: Database, until: int | datetime, horizon: Horizon | Salvage
) -> _HistoryRow:
    """Return the last command or expiry before `until`. Raises ConfigError if there is none."""
    report("finding the last command to keep")
    if isinstance(until, datetime):
        before_seq = _NO_BOUND
        before_us = time_us_of(until)
    else:
        before_seq = until
        before_us = _NO_BOUND
    command = _last_command(database, before_seq, before_us)
    if horizon.seq and (command is None or command.seq < horizon.seq):
        command = _HistoryRow(horizon.seq, 0, horizon.time_us)  # Its row has been removed.
    if command is None:
        raise ConfigError(
            f"the backup has no command before {_name(until)}, so nothing would be restored; "
            "choose a later seq or time"
        )
    # Reservations may have expired between that command and `until`.
    expiry = database.execute(
        "SELECT seq, number, time_us FROM expiries WHERE seq >= ? AND seq < ? AND time_us < ?"
        " ORDER BY seq DESC, number DESC LIMIT 1",
        (command.seq, before_seq, before_us),
    ).fetchone()
    return command if expiry is None else _HistoryRow(*expiry)


def _last_command(database: Database, before_seq: int, before_us: int) -> _HistoryRow | None:
    """Return the last command in the ledger that precedes both a seq and a time."""
    for seq, time_us, *_ in LedgerReader(database).rows(last=before_seq - 1, newest_first=True):
        if time_us < before_us:
            return _HistoryRow(seq, 0, time_us)
    return None


def _drop_after(database: Database, state: StoreState, expiry_number: int) -> int:
    """Delete the history after `(state.seq, expiry_number)` and the rows that it created.

    Return the number of deleted commands.
    """
    seq = state.seq
    commands = 0
    first_ids: dict[str, int] = {}
    for record in tracked_records("reading the later commands", database, seq + 1):
        if record.effects[0].kind != Kind.EXPIRE:  # An expiry at a short level has a seq too.
            commands += 1
        for effect in record.effects:
            if effect.kind in _NUMBERED and isinstance(effect.subject, ReservationRow | CountRow):
                first_ids.setdefault(_NUMBERED[effect.kind], effect.subject.id)
    report("dropping the later commands")
    for table, first_id in first_ids.items():
        # Ids only increase, so the dropped commands created every row from this id on.
        database.execute(f"DELETE FROM {table} WHERE id >= ?", (first_id,))
    if state.indexed_after is not None:  # Stores before schema 5 lack these two tables.
        _drop_blocks_after(database, seq)
        database.execute("DELETE FROM partial_reversals WHERE by_seq > ?", (seq,))
    for table in ("ledger", "ledger_references", "keys"):
        database.execute(f"DELETE FROM {table} WHERE seq > ?", (seq,))
    database.execute("DELETE FROM expiries WHERE (seq, number) > (?, ?)", (seq, expiry_number))
    database.execute("DELETE FROM reversals WHERE by_seq > ?", (seq,))
    database.execute("DELETE FROM sessions")  # Their results may refer to dropped commands.
    return commands


def _drop_blocks_after(database: Database, seq: int) -> None:
    """Delete the compressed ledger blocks that end after `seq`.

    One block may span the cut. Its rows up to `seq` are kept as plain rows of the ledger.
    """
    select = "SELECT coalesce(max(seq), 0) FROM ledger_blocks WHERE seq <= ?"
    (end_of_kept_blocks,) = database.execute(select, (seq,)).fetchone()
    if database.execute("SELECT 1 FROM ledger_blocks WHERE seq > ?", (seq,)).fetchone():
        rows = list(LedgerReader(database).rows(end_of_kept_blocks + 1, seq))
        database.ledger.put(rows)
    database.execute("DELETE FROM ledger_blocks WHERE seq > ?", (seq,))
