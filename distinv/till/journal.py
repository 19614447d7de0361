"""The receipts of a till, and what it knows of the inventory's history.

Receipts and a person's decisions are synced at once. Progress is not, because the till can read it
from the servers again.
"""

import sqlite3
from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec

from distinv.errors import NotFound
from distinv.till.clock import set_by_us
from distinv.till.journal_file import JournalFile
from distinv.till.journal_recovery import JournalError
from distinv.till.records import (
    UNKNOWN_INVENTORY,
    EntryState,
    JournalEntry,
    JournalMark,
    ReceiptProgress,
    Sale,
    Stamp,
    TillPosition,
)

_COLUMNS = "id, number, sale, stamp, state, inventory, checked_seq, progress, revision"
_PRUNED_AT_ONCE = 200


class Fork(NamedTuple):
    """The last known point that a history shares with one of the till's inventories."""

    inventory: int
    seq: int
    is_traceable: bool
    """Whether the ledger shows every receipt that the history has booked since."""


class Journal:
    def __init__(self, file: JournalFile) -> None:
        self.file = file
        with file.connection() as database:
            position, clock = database.execute("SELECT position, clock FROM till").fetchone()
            (newest_id,) = database.execute("SELECT max(id) FROM receipts").fetchone()
        self.position = self._decode(position, TillPosition)
        self.last_stamp = self._decode(clock, Stamp)
        """The state of the clock when an earlier process last saved any progress."""
        self.inherited_id: int = newest_id or 0
        """The last receipt that an earlier process recorded."""
        self.has_decisions = False
        """Whether a person has decided about any receipt in this process."""

    # --- receipts -----------------------------------------------------------------------------

    def add(self, number: str, sale: Sale, stamp: Stamp) -> JournalEntry | None:
        """Record a receipt durably. If its number is known, return the existing entry instead."""
        receipt = number, _json(sale), _json(stamp)
        with self.file.transaction(synced=True) as database:
            self.file.check_in_place()
            cursor = database.execute(
                "INSERT OR IGNORE INTO receipts VALUES (NULL, ?, ?, ?, 'new', ?, ?, '{}', 0, 0)",
                (*receipt, self.position.inventory, self.position.last.seq),
            )
        return None if cursor.rowcount else self.find(number)

    def find(self, number: str) -> JournalEntry | None:
        return next(iter(self._select("number = ?", number)), None)

    def returns_of(self, reference: str) -> list[JournalEntry]:
        candidates = self._select("instr(sale, ?)", _json(reference))
        return [entry for entry in candidates if entry.sale.original == reference]

    def page(self, state: EntryState, after_id: int, limit: int) -> list[JournalEntry]:
        return self._select("state = ? AND id > ? ORDER BY id LIMIT ?", state, after_id, limit)

    def open_page(self, after_id: int, limit: int) -> list[JournalEntry]:
        entries = []
        with self.file.connection():
            for state in (EntryState.NEW, EntryState.DUE, EntryState.WAITING):
                entries += self.page(state, after_id, limit)
        return sorted(entries, key=lambda entry: entry.id)[:limit]

    def save(self, entry: JournalEntry, last: JournalMark, now: Stamp) -> bool:
        """Store an entry's progress. Return False if a person has changed the entry meanwhile."""
        progress = entry.state, entry.inventory, entry.checked_seq, _json(entry.progress)
        position = msgspec.structs.replace(self.position, last=last)
        with self.file.lock:
            with self.file.transaction(synced=False) as database:
                cursor = database.execute(
                    "UPDATE receipts SET state = ?, inventory = ?, checked_seq = ?, progress = ?, "
                    "saved_us = ? WHERE id = ? AND revision = ?",
                    (*progress, now.time_us, entry.id, entry.revision),
                )
                database.execute(
                    "UPDATE till SET position = ?, clock = ?", (_json(position), _json(now))
                )
            self.position = position
        return cursor.rowcount == 1

    def decide(self, number: str, change: Callable[[JournalEntry], ReceiptProgress]) -> None:
        """Record a person's decision durably."""
        self.has_decisions = True
        with self.file.connection():
            entry = self.find(number)
            if entry is None:
                raise NotFound(f"This till's journal has no receipt with the number {number!r}.")
            progress = change(entry)
            if progress == entry.progress:
                return
            with self.file.transaction(synced=True) as database:
                database.execute(
                    "UPDATE receipts SET state = 'due', progress = ?, revision = revision + 1 "
                    "WHERE id = ?",
                    (_json(progress), entry.id),
                )

    def note_clock_setting(self, now: Stamp, last_step_us: int) -> None:
        """Tell the undated receipts that the clock was set, because a reboot would hide that."""
        with self.file.transaction(synced=True) as database:
            query = "SELECT id, stamp FROM receipts WHERE state = 'new'"
            for id, text in database.execute(query).fetchall():
                stamp = self._decode(text, Stamp)
                step_us = set_by_us(stamp, now)
                if step_us is None:  # The clock may have been just as wrong in an earlier run.
                    step_us = stamp.set_by_us or last_step_us
                if step_us != stamp.set_by_us:
                    text = _json(msgspec.structs.replace(stamp, set_by_us=step_us))
                    database.execute("UPDATE receipts SET stamp = ? WHERE id = ?", (text, id))

    def prune(self, before_us: int) -> bool:
        """Delete some receipts that were closed before a time. Return whether more may be left."""
        with self.file.transaction(synced=False) as database:
            database.execute("DELETE FROM marks WHERE taken_us < ?", (before_us,))
            cursor = database.execute(
                "DELETE FROM receipts WHERE id IN "
                "(SELECT id FROM receipts WHERE state = 'closed' AND saved_us < ? LIMIT ?)",
                (before_us, _PRUNED_AT_ONCE),
            )
        return cursor.rowcount == _PRUNED_AT_ONCE

    # --- the history --------------------------------------------------------------------------

    def marks(self) -> list[tuple[int, JournalMark]]:
        """Return each mark with its inventory, latest first."""
        with self.file.connection() as database:
            query = "SELECT inventory, mark FROM marks ORDER BY inventory DESC, seq DESC"
            rows = database.execute(query).fetchall()
        return [(inventory, self._decode(mark, JournalMark)) for inventory, mark in rows]

    def move_to(
        self, position: TillPosition, first: JournalMark, now_us: int, fork: Fork | None
    ) -> None:
        """Record the start and the end of the current history, and reopen what it may lack."""
        insert = "INSERT OR IGNORE INTO marks VALUES (NULL, ?, ?, ?, ?)"
        last = position.last
        with self.file.lock:
            with self.file.transaction(synced=True) as database:
                if fork is not None:
                    _reopen_after(database, fork)
                # The start has no time, so that it is never pruned.
                database.execute(insert, (position.inventory, first.seq, _json(first), None))
                database.execute(insert, (position.inventory, last.seq, _json(last), now_us))
                database.execute("UPDATE till SET position = ?", (_json(position),))
            self.position = position

    def save_position(self, position: TillPosition) -> None:
        with self.file.lock:
            with self.file.transaction(synced=False) as database:
                database.execute("UPDATE till SET position = ?", (_json(position),))
            self.position = position

    # --- rows ---------------------------------------------------------------------------------

    def _select(self, condition: str, *values: object) -> list[JournalEntry]:
        with self.file.connection() as database:
            query = f"SELECT {_COLUMNS} FROM receipts WHERE {condition}"
            rows = database.execute(query, values).fetchall()
        return [self._entry_of(row) for row in rows]

    def _entry_of(self, row: tuple[Any, ...]) -> JournalEntry:
        id, number, sale, stamp, state, inventory, checked_seq, progress, revision = row
        return JournalEntry(
            id=id,
            number=number,
            sale=self._decode(sale, Sale),
            stamp=self._decode(stamp, Stamp),
            state=EntryState(state),
            inventory=inventory,
            checked_seq=checked_seq,
            progress=self._decode(progress, ReceiptProgress),
            revision=revision,
        )

    def _decode[T](self, text: str, kind: type[T]) -> T:
        try:
            return msgspec.json.decode(text, type=kind)
        except (msgspec.MsgspecError, TypeError) as error:
            raise JournalError(
                f"the till's journal {self.file.path} is damaged: {error}; replace it with a copy"
            ) from None


def _reopen_after(database: sqlite3.Connection, fork: Fork) -> None:
    reopen = (
        "UPDATE receipts SET state = CASE state WHEN 'new' THEN 'new' ELSE 'due' END, "
        "inventory = ?, checked_seq = min(checked_seq, ?)"
    )
    inventory = fork.inventory if fork.is_traceable else UNKNOWN_INVENTORY
    database.execute(
        f"{reopen} WHERE inventory = ? AND (checked_seq > ? OR state != 'closed')",
        (inventory, fork.seq, fork.inventory, fork.seq),
    )
    database.execute(f"{reopen} WHERE inventory > ?", (UNKNOWN_INVENTORY, -1, fork.inventory))
    database.execute(
        "DELETE FROM marks WHERE (inventory, seq) > (?, ?)", (fork.inventory, fork.seq)
    )


def _json(value: object) -> str:
    return msgspec.json.encode(value).decode()
