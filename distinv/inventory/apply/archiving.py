"""The `Archive` operation, and the gradual removal of the history that it has archived.

The operation only moves the horizon. Later log entries remove the rows, one step at a time. On an
idle cluster, the leader appends empty entries for this, as it does when reservations expire. The
invariants are in `state.horizon`.
"""

from __future__ import annotations

from msgspec.structs import replace

from distinv.config import MILLISECOND
from distinv.inventory.apply.transaction import OperationRejected, Transaction, applies
from distinv.inventory.database.replay import PartialReversal, Replay, Reversal, Row, StoredReplay
from distinv.inventory.database.schema import add_opening
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import Effect, Kind, Record, decode_effects, fingerprint
from distinv.inventory.protocol.outcomes import CountRow, ReservationRow
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.horizon import NEVER, Horizon
from distinv.inventory.state.ledger_index import references_of
from distinv.inventory.state.ledger_table import HistoryPosition
from distinv.inventory.state.tables import Tables
from distinv.model import datetime_of

_PAUSE_US = 40 * MILLISECOND
"""Log time between two steps, which leaves most of the processor to other commands."""
_COUNT_LINES_PER_LINE = 16
"""Number of a stocktake's lines that cost about as much to merge as one ledger line to remove."""


@applies(Archive)
def _archive(transaction: Transaction, operation: Archive) -> None:
    """Move the horizon to the end of an archive file, and schedule the removal of its history."""
    tables = transaction.tables
    before = tables.ledger.horizon
    if operation.seq > before.seq:  # Otherwise this history has already been archived.
        record = _last_saved_record(tables, operation)
        _check_keys_expired(transaction, record)
        horizon = replace(
            before,
            seq=record.seq,
            time_us=record.time_us,
            checksum=tables.ledger.checksum((record.seq, 0)),
            step_lines=operation.step_lines,
            due_us=min(before.due_us, transaction.time_us + _PAUSE_US),
        )
        transaction.add_undo(use_horizon, tables, before)
        use_horizon(tables, horizon)
    transaction.record(operation.kind, operation.about)


def _last_saved_record(tables: Tables, operation: Archive) -> Record:
    """Return the command at which the file ends. Reject a file that would not save all history."""
    record = tables.ledger.record(operation.seq)
    if record is None or fingerprint(record) != operation.fingerprint:
        raise OperationRejected(Reason.OTHER_HISTORY, operation.seq)
    if operation.after_seq > tables.ledger.horizon.seq:  # The file lacks the oldest commands.
        raise OperationRejected(Reason.OTHER_HISTORY, operation.seq)
    return record


def _check_keys_expired(transaction: Transaction, record: Record) -> None:
    """Reject the command unless every key that was used up to `record` has expired."""
    used_us = record.time_us
    # A key from before the log's first timestamp is newer than its ledger row.
    table = transaction.tables.database.keys
    for _, _, key_us, *_ in table.select("WHERE seq <= ? ORDER BY seq DESC LIMIT 1", record.seq):
        used_us = max(used_us, key_us)
    latest_us = transaction.time_us - transaction.limits.keys_kept_us
    if used_us > latest_us:
        latest = datetime_of(max(0, latest_us)).isoformat(timespec="seconds")
        raise OperationRejected(Reason.TOO_RECENT, latest)


def use_horizon(tables: Tables, horizon: Horizon) -> None:
    """Make the tables treat everything up to `horizon` as archived."""
    reservations = tables.reservations.rows
    counts = tables.counts
    tables.ledger.horizon = horizon
    reservations.horizon = horizon
    counts.horizon = horizon
    # The ids of removed and lost rows must not be issued again.
    salvage = tables.database.state.salvage
    reservations.last = max(reservations.last, horizon.last_reservation, salvage.last_reservation)
    counts.last = max(counts.last, horizon.last_count, salvage.last_count)


def remove_archived(tables: Tables, time_us: int) -> None:
    """Take the next step of the removal."""
    tables.begin()
    tables.write()
    horizon = _remove_rows(tables, tables.ledger.horizon)
    is_done = horizon.removed == (horizon.seq, 0)
    use_horizon(tables, replace(horizon, due_us=NEVER if is_done else time_us + _PAUSE_US))


def _remove_rows(tables: Tables, horizon: Horizon) -> Horizon:
    """Add the oldest rows to the opening balances, and delete them and what they finished."""
    if not (horizon.has_opening or tables.database.state.salvage.seq):
        add_opening(tables.database)
    replay = StoredReplay(tables.database, horizon)
    records, removed = _replay_step(tables, horizon, replay)
    replay.write()
    references = [(text, record.seq) for record in records for text in references_of(record)]
    tables.ledger.remove(removed, references)
    return replace(
        horizon,
        removed=removed,
        last_reservation=replay.last_ids[ReservationRow],
        last_count=replay.last_ids[CountRow],
    )


def _replay_step(
    tables: Tables, horizon: Horizon, replay: StoredReplay
) -> tuple[list[Record], HistoryPosition]:
    """Replay the records of one step and delete what they finished. Return them and their end."""
    records: list[Record] = []
    end = horizon.removed
    lines_left = horizon.step_lines
    for seq, number, time_us, actor, body in tables.ledger.rows_after(end):
        if (seq, number) > (horizon.seq, 0):
            break
        if lines_left <= 0:
            return records, end
        record = Record(seq, time_us, actor, decode_effects(seq, body))
        lines_left -= sum([_lines_of(effect, replay) for effect in record.effects])
        if seq < tables.database.state.salvage.seq:
            # The balances already contain the record, so it is only replayed to find its rows.
            findings = Replay(last_ids=replay.last_ids).add(record)
        else:
            findings = replay.add(record)
        for finding in findings:
            # A string is an inconsistency, which remains in the balances for `verify` to find.
            if not isinstance(finding, str):
                _delete(tables, finding)
        records.append(record)
        end = seq, number
    return records, (horizon.seq, 0)


def _lines_of(effect: Effect, replay: StoredReplay) -> int:
    """Return the cost of replaying an effect, in ledger lines."""
    if effect.kind == Kind.KEY:
        return 0  # Servers that were upgraded from schema 2 disagree about keys.
    subject = effect.subject
    lines = 1 + len(effect.lines) + len(getattr(subject, "lines", ()))
    # Recording a single line rebuilds the whole stocktake.
    if isinstance(subject, CountRow) and (whole := replay.counts.get(subject.id)) is not None:
        lines += len(whole.lines) // _COUNT_LINES_PER_LINE
    return lines


def _delete(tables: Tables, row: Row) -> None:
    """Delete a row that only the removed history refers to."""
    database = tables.database
    if isinstance(row, Reversal):
        database.reversals.delete((row.seq,))
    elif isinstance(row, PartialReversal):
        database.partial_reversals.delete((row.seq, row.by_seq))
    elif isinstance(row, CountRow):
        database.counts.delete((row.id,))
    else:
        database.reservations.delete((row.id,))
