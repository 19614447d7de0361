"""Reconstructs an import's changes, and any undo of them, from the history.

The history keeps each command's key and notes even after the key has expired. It is the only record
of an undo, so an undo can be repeated or resumed at any time and from any machine.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import NamedTuple

from msgspec.structs import replace

from distinv.files.preview import Key
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.history import SIGNALS, Effect, KeyUse, Kind, Reversed
from distinv.inventory.protocol.outcomes import CountRow, ItemRow
from distinv.inventory.protocol.queries import HistoryRow
from distinv.inventory.protocol.rules import LIMITS

_BATCH_KEY = re.compile(r"(.+):([0-9]+[ab]*)", re.DOTALL)
_UNKEYED_NOTE = re.compile(r"import ([0-9a-f]{16})")
_UNDO_KEY = "undo-import/"
_IMPORTED = frozenset(
    [Kind.PUT_ITEM, Kind.RECEIVE, Kind.ADJUST, Kind.SET_ON_HAND, Kind.SHIP, Kind.RECORD_COUNT]
)
_BOOKKEEPING = frozenset([Kind.KEY, *SIGNALS])
_RECENT_IDS = 5
_RESETS_MAX = 16
"""Number of resets to remember per level. A level with that many is never undone."""


def undo_reference(import_id: str) -> str:
    """Return the reference of the commands that undo an import."""
    return f"undo import {import_id}"


def undone_key(import_id: str) -> str:
    """Return the key that marks an `items` import as undone. Such an undo has no ledger entries."""
    return f"{_UNDO_KEY}{sha256(import_id.encode()).hexdigest()[:32]}"


class _Batch(NamedTuple):
    import_id: str
    number: str
    """The batch's part of its key, or "" if it has no key."""
    is_marked: bool
    """Whether a note names the import. Rows can replace that note with their own."""


def _work_of(row: HistoryRow) -> tuple[list[Effect], str]:
    """Return the effects of a command's operations, and its key or ""."""
    effects = effects_of(row)
    key = use.key if effects and isinstance(use := effects[-1].subject, KeyUse) else ""
    return [each for each in effects if each.kind not in _BOOKKEEPING], key


def import_id_of(row: HistoryRow) -> str | None:
    """Return the id of the import that a command seems to belong to."""
    batch = _batch_of(*_work_of(row))
    return None if batch is None else batch.import_id


def _batch_of(effects: Sequence[Effect], key: str) -> _Batch | None:
    """Return the batch of an import that has these effects, or None for any other command."""
    if not all(each.about.note and each.kind in _IMPORTED for each in effects):
        return None
    if found := _BATCH_KEY.fullmatch(key):
        note = f"import {found[1]}"
        return _Batch(found[1], found[2], any(each.about.note == note for each in effects))
    for each in () if key else effects:
        if each.kind == Kind.SET_ON_HAND and (found := _UNKEYED_NOTE.fullmatch(each.about.note)):
            return _Batch(found[1], "", True)
    return None


class Run:
    """One application of an import, including any reruns that resumed it."""

    def __init__(self) -> None:
        self.batches: set[str] = set()
        self.seqs: set[int] = set()
        """The import's commands, and their reversals."""
        self.time_us = 0
        """Time of the last batch."""
        self.is_certain = False
        """Whether this is an import, and not just commands with similar keys."""
        self.stocktake: int | None = None
        self.moved: Counter[Key] = Counter()
        """Net change of each level by `seqs`."""
        self.units: dict[str, tuple[str, int] | None] = {}
        """Unit and scale of each moved item at the time, or None if the history lacks them."""
        self.items: dict[str, tuple[ItemRow | None, ItemRow]] = {}
        """Each imported item before and after the import."""
        self.is_undone = False
        """Whether an undo has begun."""
        self.undo_seqs: set[int] = set()
        """The undo's commands, and their reversals."""
        self.taken_back: Counter[Key] = Counter()
        """Net change of each level by `undo_seqs`."""
        self.reverted: set[str] = set()
        self.resets: dict[Key, list[str]] = {}
        """Names of the later commands that set or counted each level."""
        self.withdrawn: set[str] = set()
        """Names of the resets that were undone, reversed or discarded."""

    def owed(self, key: Key) -> int:
        """Return the change that would complete the undo of a level."""
        # If a batch was reversed after it had been undone, this corrects the excess.
        return -self.moved[key] - self.taken_back[key]

    def reset_of(self, key: Key) -> str | None:
        """Name a later command that has replaced the level's quantity, and with it the mistake."""
        names = self.resets.get(key, [])
        valid = [name for name in names if name not in self.withdrawn] or names[_RESETS_MAX - 1 :]
        return valid[-1] if valid else None


class ImportHistory:
    """Follows one import id through the history. Memory use depends on the catalog."""

    def __init__(self, import_id: str) -> None:
        self.import_id = import_id
        self.run = Run()
        """The latest run. An id can be applied again once its keys have expired."""
        self.earlier_runs = 0
        self.items: dict[str, ItemRow] = {}
        """The catalog, as far as the history shows it."""
        self.recent_ids: dict[str, None] = {}
        self.last_undo = 0
        """Seq of the last command that undid a part of the import."""

    @property
    def next_key(self) -> str:
        """The key for the next command of the undo.

        All processes that have seen the same undo commands choose the same key. Only one of their
        commands is applied, and the others must read its effects before they get another key.
        """
        return f"{undone_key(self.import_id)}/{self.last_undo}"

    def read(self, rows: Iterable[HistoryRow]) -> None:
        for row in rows:
            if not row.number:
                self._read_command(row)

    def _read_command(self, row: HistoryRow) -> None:
        work, key = _work_of(row)
        if key.startswith(_UNDO_KEY) and work:
            self._read_undo(row.seq, work)
        elif (batch := _batch_of(work, key)) is not None and batch.import_id == self.import_id:
            self._read_batch(row, batch, work)
        else:
            if batch is not None and batch.is_marked:
                self.recent_ids = dict.fromkeys([batch.import_id, *self.recent_ids][:_RECENT_IDS])
            if self.run.moved:
                self._read_later(row.seq, batch, work)
        for each in work:
            if each.item is not None and each.kind == Kind.DELETE_ITEM:
                self.items.pop(each.item.sku, None)
            elif each.item is not None:
                self.items[each.item.sku] = each.item

    def _read_batch(self, row: HistoryRow, batch: _Batch, effects: Sequence[Effect]) -> None:
        run = self.run
        is_repeated = bool(batch.number) and batch.number in run.batches
        if run.seqs and (is_repeated or row.time_us - run.time_us >= LIMITS.keys_kept_us):
            run = self.run = Run()
            self.earlier_runs += 1
        run.batches.add(batch.number)
        run.seqs.add(row.seq)
        run.time_us = row.time_us
        run.is_certain |= batch.is_marked or batch.number in ("0", "1")
        for each in effects:
            for line in each.lines:
                run.moved[line.sku, line.location] += line.delta
                run.units.setdefault(line.sku, self.unit_of(line.sku))
            if (item := each.item) is not None:
                before = run.items.get(item.sku, (self.items.get(item.sku),))[0]
                run.items[item.sku] = before, item
            if isinstance(each.subject, CountRow):
                run.stocktake = each.subject.id

    def _read_undo(self, seq: int, effects: Sequence[Effect]) -> None:
        run, reference = self.run, effects[0].about.reference
        if reference != undo_reference(self.import_id):
            run.withdrawn.add(reference.removeprefix("undo "))
            return
        self.last_undo, run.is_undone = seq, True
        run.undo_seqs.add(seq)
        for each in effects:
            for line in each.lines:
                run.taken_back[line.sku, line.location] += line.delta
            if (item := each.item) is not None and not is_same(item, self.items.get(item.sku)):
                run.reverted.add(item.sku)

    def _read_later(self, seq: int, batch: _Batch | None, effects: Sequence[Effect]) -> None:
        run = self.run
        for each in effects:
            subject = each.subject
            if each.kind == Kind.SET_ON_HAND:
                name = f"seq {seq}" if batch is None else f"import {batch.import_id}"
                self._reset(name, [(line.sku, line.location) for line in each.lines])
            elif isinstance(subject, CountRow):
                name = f"stocktake {subject.id}"
                self._reset(name, [(line.sku, subject.location) for line in subject.lines])
                if each.kind == Kind.DISCARD_COUNT:
                    run.withdrawn.add(name)
            elif isinstance(subject, Reversed):
                run.withdrawn.add(f"seq {subject.seq}")
                for seqs, net in ((run.seqs, run.moved), (run.undo_seqs, run.taken_back)):
                    if subject.seq in seqs:
                        seqs.add(seq)
                        net.update({(at.sku, at.location): at.delta for at in each.lines})

    def _reset(self, name: str, keys: Iterable[Key]) -> None:
        for key in keys:
            if key in self.run.moved and len(self.run.resets.setdefault(key, [])) < _RESETS_MAX:
                self.run.resets[key].append(name)

    def unit_of(self, sku: str) -> tuple[str, int] | None:
        item = self.items.get(sku)
        return None if item is None else (item.unit, item.scale)


def is_same(item: ItemRow, other: ItemRow | None) -> bool:
    """Return whether two rows differ at most in their version."""
    return other is not None and item == replace(other, version=item.version)
