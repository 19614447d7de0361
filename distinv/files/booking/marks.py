"""Write and read the marks by which the importer recognizes its own commands in the history."""

from __future__ import annotations

import re
from collections.abc import Sequence
from hashlib import sha256
from typing import NamedTuple

from distinv.inventory.protocol.commands import OPERATION_SINCE
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.history import Effect, KeyUse, Kind
from distinv.inventory.protocol.queries import HistoryRow
from distinv.inventory.protocol.rules import LIMITS

ORDER_KEY = "import-order/"
"""Start of the key of each command of an `orders` import. Only the note names the import."""
_UNDO_KEY = "undo-import/"
_UNDO_REFERENCE = "undo import "
_BATCH_KEY = re.compile(r"(?P<import_id>.+):(?P<number>[0-9]+[ab]*)", re.DOTALL)
_UNKEYED_NOTE = re.compile(r"import (?P<import_id>[0-9a-f]{16})")
_ORDER_NOTE = re.compile(r"(?:.*; )?import (?P<import_id>.{1,128})", re.DOTALL)
_OPERATIONS = frozenset(operation.kind for operation in OPERATION_SINCE)
_IMPORTED = frozenset(
    [
        Kind.PUT_ITEM,
        Kind.SET_THRESHOLDS,
        Kind.RECEIVE,
        Kind.ADJUST,
        Kind.SET_ON_HAND,
        Kind.SHIP,
        Kind.RECORD_COUNT,
    ]
)
"""The kinds of operation that a numbered batch can contain."""


def undo_reference(import_id: str) -> str:
    """Return the reference of the commands that undo an import."""
    return _UNDO_REFERENCE + import_id


def undone_key(import_id: str) -> str:
    """Return the key that marks an `items` import as undone. The other undo keys extend it."""
    return _UNDO_KEY + sha256(import_id.encode()).hexdigest()[:32]


def note_of_import(import_id: str, note: str = "") -> str:
    """Return a note that names an import, after the note that the row has."""
    mark = f"import {import_id}"
    return f"{note[: LIMITS.note_chars - len(mark) - 2]}; {mark}" if note else mark


def import_in_note(note: str) -> str:
    """Return the id of the import that a note names, or ""."""
    found = _ORDER_NOTE.fullmatch(note)
    return found["import_id"] if found else ""


class BatchId(NamedTuple):
    """The place of a command in an import."""

    import_id: str
    number: str
    """The batch's part of its key, or "" if its key has no number."""
    is_marked: bool
    """Whether a note names the import. Rows can replace that note with their own."""


class PastCommand(NamedTuple):
    """A command in the history, which an import or an undo may have sent."""

    effects: Sequence[Effect]
    """The effects of its operations, and any further changes of stock."""
    key: str
    """The idempotency key, or ""."""

    @classmethod
    def of(cls, row: HistoryRow) -> PastCommand:
        """Decode a row of the history, which records the use of a key as the last effect."""
        effects = effects_of(row)
        key = ""
        if effects and isinstance(effects[-1].subject, KeyUse):
            key = effects[-1].subject.key
        work = [effect for effect in effects if effect.kind in _OPERATIONS or effect.lines]
        return cls(work, key)

    def undone_import(self) -> str:
        """Return the id of the import that the command undoes, or "" if no undo has sent it."""
        if not self.key.startswith(_UNDO_KEY) or not self.effects:
            return ""
        return self.effects[0].about.reference.removeprefix(_UNDO_REFERENCE)

    def batch(self) -> BatchId | None:
        """Return the command's place in an import, or None if no import can have sent it."""
        if self.key.startswith(ORDER_KEY):
            return BatchId(import_in_note(self.effects[0].about.note), "", is_marked=True)
        operations = [effect for effect in self.effects if effect.kind in _OPERATIONS]
        # Every operation of a batch has a note: the import's, or that of its row.
        if not all(effect.about.note and effect.kind in _IMPORTED for effect in operations):
            return None
        if not self.key:
            return _unkeyed_batch(operations)
        found = _BATCH_KEY.fullmatch(self.key)
        if found is None:
            return None
        note = note_of_import(found["import_id"])
        is_marked = any(effect.about.note == note for effect in operations)
        return BatchId(found["import_id"], found["number"], is_marked)


def _unkeyed_batch(operations: Sequence[Effect]) -> BatchId | None:
    """Recognize a `set` import without keys, by the random id in its notes."""
    for effect in operations:
        found = _UNKEYED_NOTE.fullmatch(effect.about.note)
        if found and effect.kind == Kind.SET_ON_HAND:
            return BatchId(found["import_id"], "", is_marked=True)
    return None


def import_of(row: HistoryRow) -> str:
    """Return the id of the import that has sent a command, or ""."""
    batch = PastCommand.of(row).batch()
    return "" if batch is None else batch.import_id
