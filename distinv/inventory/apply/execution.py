"""Commands in, outcomes out: each all or nothing, in one order, and once for each key.

`execute` gives what every server keeps of an outcome, `tell` what one of them answers with.
"""

from __future__ import annotations

import msgspec

from distinv.config import Limits
from distinv.errors import NotFound, StorageError
from distinv.inventory.apply import holds, operations, stocktake  # noqa: F401 (they fill APPLY)
from distinv.inventory.apply.transaction import APPLY, Refusal, Transaction
from distinv.inventory.protocol.commands import NOTHING, OPERATION_SINCE, Command
from distinv.inventory.protocol.declarations import require_all
from distinv.inventory.protocol.hashes import payload_hash
from distinv.inventory.protocol.history import KeyUse, Kind, accepted_again, with_subjects
from distinv.inventory.protocol.outcomes import (
    Accepted,
    Declined,
    Detail,
    Executed,
    OriginalSeq,
    Refused,
    ReservationRow,
    in_words,
)
from distinv.inventory.protocol.refusals import Reason, Value, code_of, reason_of
from distinv.inventory.state.keys import KeyRow, KeyTable
from distinv.inventory.state.tables import Tables

require_all(OPERATION_SINCE, APPLY, "write a function with @applies(...) in inventory/apply/")

_encode = msgspec.msgpack.Encoder().encode
_FEW_LINES = 100
"""Whatever they name, what is done to so few fits into every limit."""


class Execution:
    __slots__ = (
        "_keys",
        "_limits",
        "_tables",
        "_transaction",
        "protocol",
        "seq",
        "skipped_to",
        "time_us",
    )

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
        """The last that was given."""
        self.skipped_to = 0
        """The next seq is above this one as well: see `numbering`."""
        self.time_us = time_us
        """The log's; whoever applies an entry moves it first."""
        self.protocol = protocol
        """From 2 on a refusal is recorded without words; from 3 on see `units`."""
        self._transaction: Transaction | None = None
        """What the last accepted command did; None when it had been done before."""

    def expire(self) -> None:
        """What is due, in the order of (deadline, number): it bears the last seq.

        After an outage that may be every reservation there is. Then the rest follows with the next
        entries, and is no longer anybody's: see `holds`.
        """
        if self._next_due() is None:
            return
        transaction = self._between_commands()
        most = self._limits.reservations_expired
        while transaction.weight < most and (row := self._next_due()) is not None:
            holds.expire(transaction, row)
        self._add_signals(transaction)
        self._tables.ledger.add_expiry(self.seq, self.time_us, _encode(transaction.effects))

    def _between_commands(self) -> Transaction:
        """A transaction for effects that belong to no command."""
        return Transaction(
            self._tables, self._limits, self.seq, self.time_us, "", False, self.protocol
        )

    def _next_due(self) -> ReservationRow | None:
        row = self._tables.reservations.first()
        return row if row is not None and row.deadline_us <= self.time_us else None

    def execute(self, command: Command, actor: str) -> Executed:
        """Carry out the next command. Of an accepted one only its place is told: see `tell`.

        The outcome is replicated, so it may depend on nothing but the log: not on who waits for
        it, and not on what is in memory here.
        """
        key, payload = command.key, b""
        if key:
            payload = payload_hash(command)
            if (outcome := self._look_up(key, payload)) is not None:
                return outcome
        limits, first = self._limits, command.operations[0]
        # One by itself is taken back only if it turns out to be too much.
        undoable = (
            len(command.operations) > 1
            or not first.bounded
            or len(getattr(first, "lines", ())) > _FEW_LINES
        )
        transaction = Transaction(
            self._tables,
            limits,
            max(self.seq, self.skipped_to) + 1,
            self.time_us,
            actor,
            undoable=undoable,
            protocol=self.protocol,
        )
        try:
            for transaction.at, operation in enumerate(command.operations):
                if transaction.weight > 4 * limits.lines_per_command:
                    raise Refusal(Reason.DOES_TOO_MUCH)
                APPLY[type(operation)](transaction, operation)
            if undoable and len(_encode(transaction.effects)) > limits.effects_bytes:
                raise Refusal(Reason.DOES_TOO_MUCH)
        except Refusal as refusal:
            transaction.undo()
            return self.refuse(refusal.reason, refusal.values, refusal.detail, transaction.at)
        except NotFound as error:
            transaction.undo()
            return self.refuse(*reason_of(error), operation=transaction.at)
        self.seq = transaction.seq
        thresholds = self._tables.thresholds
        last = self._tables.find_crossed() if thresholds.places_changed else ""
        if thresholds.crossed:
            self._add_signals(transaction)
        if key:
            transaction.record(Kind.KEY, NOTHING, subject=KeyUse(key, payload))
            self._keys.put(KeyRow(key, self.seq, self.time_us, payload))
        self._tables.ledger.add(self.seq, self.time_us, actor, transaction.effects)
        if last and self.protocol >= 2:
            self.tell_crossed(last)
        self._transaction = transaction
        return Accepted(self.seq, self.time_us)

    def _look_up(self, key: str, payload: bytes) -> Executed | None:
        """What comes of a command whose key was used before, or has no room; else None."""
        known = self._keys.get(key, self.time_us)
        if known is None:
            full = self._keys.full
            return self.refuse(Reason.KEYS_FULL, (self._limits.keys_max,)) if full else None
        if known.hash != payload:
            return self.refuse(Reason.KEY_REUSED, (key, known.seq), OriginalSeq(known.seq))
        self._transaction = None
        return Accepted(known.seq, known.time_us, replayed=True)

    def tell(self, accepted: Accepted) -> Accepted:
        """All that the command did which `execute` has just accepted, for whoever waits for it.

        Raises StorageError for a store that is damaged.
        """
        transaction = self._transaction
        if transaction is None:
            record = self._tables.ledger.record(accepted.seq)
            if record is None:
                message = f"The store is damaged: a key leads to no ledger row {accepted.seq}."
                raise StorageError(message)
            return accepted_again(record)
        places = transaction.locations
        whole = Accepted(
            accepted.seq,
            accepted.time_us,
            tuple([cell.row() for cell in {shift[0]: None for shift in transaction.shifts}]),
            tuple([cell.row() for cell in transaction.items]) if transaction.items else (),
            (*transaction.reopened, *[cell.row() for cell in places]) if places else (),
        )
        return with_subjects(whole, transaction.subjects) if transaction.subjects else whole

    def tell_crossed(self, last: str = "") -> None:
        """Tell of all other items, behind the sku `last`, that crossed a threshold unnoticed.

        The signals have rows of their own behind the last command, like what expires. By protocol 1
        a command told of the first thousand only, and of the others when their stock changed.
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
        """Tell of the items that crossed a threshold by what was done."""
        for kind, row in self._tables.thresholds.take_signals():
            transaction.record(kind, NOTHING, subject=row)

    def refuse(
        self,
        reason: Reason,
        values: tuple[Value, ...],
        detail: Detail | None = None,
        operation: int = 0,
        code: str = "",
    ) -> Refused | Declined:
        """The next command has no effect; it has a place in the order all the same.

        `code`: of a reason that does not say it.
        """
        self.seq = max(self.seq, self.skipped_to) + 1
        code = code or code_of(reason)
        declined = Declined(self.seq, self.time_us, code, reason, values, detail, operation)
        return declined if self.protocol >= 2 else in_words(declined)
