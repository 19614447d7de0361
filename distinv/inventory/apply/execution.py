"""Execute commands atomically, in log order, and at most once per idempotency key.

`execute` returns a short outcome, which every server stores. `build_outcome` adds the details for
the reply to the client.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from distinv.config import Limits
from distinv.errors import NotFound, StoreDamaged
from distinv.inventory.apply import archiving, holds, operations, reversals, sourcing, stocktake  # noqa: F401 (they fill APPLY)
from distinv.inventory.apply.transaction import APPLY, OperationRejected, Transaction
from distinv.inventory.protocol.commands import (
    NO_METADATA,
    OPERATION_SINCE,
    Command,
    Commit,
    Metadata,
)
from distinv.inventory.protocol.compatibility import in_protocol_2
from distinv.inventory.protocol.declarations import require_all
from distinv.inventory.protocol.hashes import payload_hash
from distinv.inventory.protocol.history import KeyUse, Kind, replayed_outcome, with_subjects
from distinv.inventory.protocol.original_messages import with_original_message
from distinv.inventory.protocol.outcomes import (
    Accepted,
    CodedRejection,
    Detail,
    Executed,
    OriginalSeq,
    ReservationRow,
    TextRejection,
)
from distinv.inventory.protocol.rejections import Reason, Value, reason_of
from distinv.inventory.state.keys import KeyTable
from distinv.inventory.state.tables import Tables
from distinv.wire.versions import Since

require_all(OPERATION_SINCE, APPLY, "write a function with @applies(...) in inventory/apply/")

_encode = msgspec.msgpack.Encoder().encode
_KEY = Kind.KEY
_FEW_LINES = 100
"""A command with at most this many lines is small enough to skip the size checks."""


class Execution:
    def __init__(
        self,
        tables: Tables,
        keys: KeyTable,
        limits: Limits,
        seq: int,
        time_us: int,
        protocol: int,
    ) -> None:
        self._tables = tables
        self._keys = keys
        self._limits = limits
        self.seq = seq
        """The last seq that was assigned."""
        self.is_routine = False
        """The caller sets this for each entry, and work that may take long clears it."""
        self.skipped_to = 0
        """The highest seq that was skipped after a restore from a backup; see `numbering`."""
        self.time_us = time_us
        """Current log time. The caller updates it before applying an entry."""
        self.protocol = protocol
        """Protocol version in force.

        Version 2 stores rejections as codes, and version 3 adds the rules in `units`.
        """
        self._transaction: Transaction | None = None
        """Transaction of the last accepted command, or None if that command was a replay."""

    def expire(self, delay_us_of: Callable[[int], int]) -> None:
        """Expire the reservations whose deadline has passed, in order of (deadline, id).

        The expiries are recorded under the seq of the last command. After an outage, all
        reservations may be overdue at once, but each log entry expires only a limited number. Later
        entries expire the rest. Until then, the `holds` module treats overdue reservations as
        expired. A reservation is extended instead if `delay_us_of` returns a delay for its id.
        """
        if self._next_due() is None:
            return
        transaction = self._between_commands()
        most = self._limits.reservations_expired
        while transaction.weight < most and (row := self._next_due()) is not None:
            if delay_us := delay_us_of(row.id):
                holds.postpone(transaction, row, delay_us)
            else:
                holds.expire(transaction, row)
        self._add_signals(transaction)
        self._tables.ledger.add_expiry(self.seq, self.time_us, _encode(transaction.effects))
        self._signal_ready_backorders()

    def _signal_ready_backorders(self) -> None:
        """Record a signal for each backorder whose goods have arrived.

        A delivery can serve many orders, so like expiries, these signals get their own rows.
        """
        tables = self._tables
        ready = tables.backorders.take_ready(tables.reservations.rows.live, tables.level)
        transaction = self._between_commands()
        for row in ready:
            transaction.record(Kind.BACKORDER_READY, Metadata("", row.reference), subject=row)
            if transaction.weight >= self._limits.reservations_expired or row is ready[-1]:
                tables.ledger.add_expiry(self.seq, self.time_us, _encode(transaction.effects))
                transaction = self._between_commands()

    def _between_commands(self) -> Transaction:
        """Return a transaction for effects that do not belong to a command."""
        self.is_routine = False
        return Transaction(
            self._tables, self._limits, self.seq, self.time_us, "", False, self.protocol
        )

    def _next_due(self) -> ReservationRow | None:
        row = self._tables.reservations.first()
        return row if row is not None and row.deadline_us <= self.time_us else None

    def execute(self, command: Command, actor: str) -> Executed:
        """Execute the next command.

        If it is accepted, the outcome contains only its seq and time; `build_outcome` adds the
        details. The outcome is replicated, so it must depend only on the log, and not on waiting
        clients or on cached data.
        """
        key, payload = command.key, b""
        if key:
            payload = payload_hash(command)
            if not self._keys.is_free(key) and (outcome := self._look_up(key, payload, command)):
                return outcome
        limits, first = self._limits, command.operations[0]
        # A single operation needs an undo log only if its effects might turn out too large.
        undoable = (
            len(command.operations) > 1
            or not first.bounded
            or len(getattr(first, "lines", ())) > _FEW_LINES
            or (first.about.occurred is not None and self.protocol >= Since.ORDERS)
        )
        transaction = Transaction(
            self._tables,
            limits,
            (self.seq if self.seq > self.skipped_to else self.skipped_to) + 1,
            self.time_us,
            actor,
            undoable,
            self.protocol,
        )
        try:
            for operation in command.operations:
                transaction.at += 1
                if transaction.weight > 4 * limits.lines_per_command:
                    raise OperationRejected(Reason.TOO_MUCH_WORK)
                APPLY[type(operation)](transaction, operation)
            if undoable and len(_encode(transaction.effects)) > limits.effects_bytes:
                raise OperationRejected(Reason.TOO_MUCH_WORK)
        except OperationRejected as rejection:
            transaction.undo()
            return self.reject(rejection.reason, rejection.values, rejection.detail, transaction.at)
        except NotFound as error:
            transaction.undo()
            return self.reject(*reason_of(error), operation=transaction.at)
        finally:
            if undoable or transaction.weight > _FEW_LINES:
                self.is_routine = False
        self.seq = transaction.seq
        thresholds = self._tables.thresholds
        last = self._tables.find_crossed() if thresholds.locations_changed else ""
        if thresholds.crossed:
            self._add_signals(transaction)
        if key:
            transaction.effects.append((_KEY, NO_METADATA, (), None, None, KeyUse(key, payload)))
            self._keys.put(key, self.seq, self.time_us, payload)
        self._tables.ledger.add(self.seq, self.time_us, actor, transaction.effects)
        if last and self.protocol >= Since.SIGNALS_AT_ONCE:
            self.emit_pending_signals(last)
        if self._tables.backorders.touched:
            self._signal_ready_backorders()
        self._transaction = transaction
        return Accepted(self.seq, self.time_us)

    def _look_up(self, key: str, payload: bytes, command: Command) -> Executed | None:
        """Check an idempotency key. Return None if the command should run, or else its final
        outcome.
        """
        known = self._keys.get(key, self.time_us)
        if known is None:
            full = self._keys.full
            return self.reject(Reason.KEYS_FULL, (self._keys.limit,)) if full else None
        if not known.hash:
            return self.reject(Reason.KEY_OF_LOST_COMMAND, (key, known.seq), OriginalSeq(known.seq))
        if known.hash != payload:
            return self.reject(Reason.KEY_REUSED, (key, known.seq), OriginalSeq(known.seq))
        for operation in command.operations:
            if type(operation) is Commit:
                self._tables.reservations.count_repeated_commit(operation.reservation)
        self._transaction = None
        return Accepted(known.seq, known.time_us, replayed=True)

    def build_outcome(self, accepted: Accepted) -> Accepted:
        """Build the full outcome of the command that `execute` has just accepted.

        Raises StoreDamaged if the store is damaged.
        """
        transaction = self._transaction
        if transaction is None:
            record = self._tables.ledger.record(accepted.seq)
            if record is None:
                message = (
                    "the store is damaged: an idempotency key refers to ledger row "
                    f"{accepted.seq}, which is missing"
                )
                raise StoreDamaged(message)
            return replayed_outcome(record)
        locations, levels = transaction.locations, {}
        for cell, _, _, _ in transaction.shifts:
            levels[cell] = cell.row()
        whole = Accepted(
            accepted.seq,
            accepted.time_us,
            tuple(levels.values()),
            tuple([cell.row() for cell in transaction.items]) if transaction.items else (),
            (*transaction.reopened, *[cell.row() for cell in locations]) if locations else (),
        )
        if transaction.already_counted:
            whole = msgspec.structs.replace(whole, already_counted=transaction.already_counted)
        return with_subjects(whole, transaction.subjects) if transaction.subjects else whole

    def emit_pending_signals(self, last: str = "") -> None:
        """Emit the pending stock signals for all SKUs after `last`.

        Signals can be pending because protocol 1 emitted them for at most 1,000 items per command.
        Like expiries, these signals are stored in their own ledger rows.
        """
        more = True
        while more:
            last = self._tables.find_crossed(last)
            more = bool(last)
            transaction = self._between_commands()
            self._add_signals(transaction)
            if transaction.effects:
                self._tables.ledger.add_expiry(self.seq, self.time_us, _encode(transaction.effects))

    def _add_signals(self, transaction: Transaction) -> None:
        """Record a signal for each item that crossed a threshold in this transaction."""
        for kind, row in self._tables.thresholds.take_signals():
            transaction.record(kind, NO_METADATA, subject=row)

    def reject(
        self,
        reason: Reason,
        values: tuple[Value, ...],
        detail: Detail | None = None,
        operation: int = 0,
        code: str = "",
    ) -> TextRejection | CodedRejection:
        """Reject the next command. It has no effect, but is still assigned a seq.

        `code` is the error code to use when the reason does not determine one.
        """
        self.seq = max(self.seq, self.skipped_to) + 1
        code = code or reason.error.code
        if self.protocol < Since.ORDERS:
            detail = in_protocol_2(detail)  # Sessions store the encoded rejection.
        rejection = CodedRejection(self.seq, self.time_us, code, reason, values, detail, operation)
        is_coded = self.protocol >= Since.CODED_REJECTIONS
        return rejection if is_coded else with_original_message(rejection)
