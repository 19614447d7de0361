"""Reconstructs an import's changes, and any undo of them, from the history.

The history keeps each command's key and notes even after the key has expired. It is the only record
of an undo, so an undo can be repeated or resumed at any time and from any machine.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from hashlib import sha256
from itertools import pairwise
from typing import NamedTuple

from msgspec.structs import replace

from distinv._util.progress import report
from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.errors import Unavailable
from distinv.files.checking.preview import Key
from distinv.inventory.protocol.commands import OPERATION_SINCE
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.history import (
    SALE_KINDS,
    Counted,
    Effect,
    KeyUse,
    Kind,
    PartlyReversed,
    Reversed,
)
from distinv.inventory.protocol.outcomes import (
    CountLineRow,
    CountRow,
    CountState,
    ItemRow,
    ThresholdRow,
)
from distinv.inventory.protocol.queries import HistoryRow
from distinv.inventory.protocol.rules import LIMITS

_BATCH_KEY = re.compile(r"(.+):([0-9]+[ab]*)", re.DOTALL)
_UNKEYED_NOTE = re.compile(r"import ([0-9a-f]{16})")
_ORDER_NOTE = re.compile(r"(?:.*; )?import (.{1,128})", re.DOTALL)
ORDER_KEY = "import-order/"
"""Start of the key of each command of an `orders` import. Only the note names the import."""
_UNDO_KEY = "undo-import/"
_OPERATIONS = frozenset(each.kind for each in OPERATION_SINCE)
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
_RECENT_IDS = 5
_RESETS_MAX = 16
"""Number of resets to remember per level. Older ones count as never withdrawn."""


def undo_reference(import_id: str) -> str:
    """Return the reference of the commands that undo an import."""
    return f"undo import {import_id}"


def undone_key(import_id: str) -> str:
    """Return the key that marks an `items` import as undone. Such an undo has no ledger entries."""
    return f"{_UNDO_KEY}{sha256(import_id.encode()).hexdigest()[:32]}"


def note_of_import(import_id: str, note: str = "") -> str:
    """Return a note that names an import, after the note that the row has."""
    mark = f"import {import_id}"
    return f"{note[: LIMITS.note_chars - len(mark) - 2]}; {mark}" if note else mark


def import_in_note(note: str) -> str:
    """Return the id of the import that a note names, or ""."""
    return found[1] if (found := _ORDER_NOTE.fullmatch(note)) else ""


def import_of(row: HistoryRow) -> str:
    """Return the id of the import that has sent a command, or ""."""
    return "" if (batch := _batch_of(*_work_of(row))) is None else batch.import_id


def with_restoring(effects: Sequence[Effect]) -> Iterator[tuple[Effect, bool]]:
    """Yield each effect, and whether it reverses a reversal and restores the original's allowance.

    The new totals of the original then follow, in a `REVERSE` effect without lines.
    """
    reversals = [at for at, each in enumerate(effects) if each.kind == Kind.REVERSE]
    restoring = {at for at, following in pairwise(reversals) if not effects[following].lines}
    return ((each, at in restoring) for at, each in enumerate(effects))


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
    return [each for each in effects if each.kind in _OPERATIONS or each.lines], key


def _batch_of(effects: Sequence[Effect], key: str) -> _Batch | None:
    """Return the batch of an import that has these effects, or None for any other command."""
    if key.startswith(ORDER_KEY):
        return _Batch(import_in_note(effects[0].about.note), "", True)
    effects = [each for each in effects if each.kind in _OPERATIONS]
    if not all(each.about.note and each.kind in _IMPORTED for each in effects):
        return None
    if found := _BATCH_KEY.fullmatch(key):
        note = f"import {found[1]}"
        return _Batch(found[1], found[2], any(each.about.note == note for each in effects))
    for each in () if key else effects:
        if each.kind == Kind.SET_ON_HAND and (found := _UNKEYED_NOTE.fullmatch(each.about.note)):
            return _Batch(found[1], "", True)
    return None


class Movement(NamedTuple):
    """A command that an undo must reverse.

    This is a batch of the import, or a command that restored a batch by reversing its reversal.
    """

    seq: int
    booked_seq: int
    """A count or `set_on_hand` after this seq has replaced what the command moved."""
    moved: Counter[Key]
    done: dict[Key, int]
    """Number of units of each level that have been reversed."""
    booked: Counter[Key]
    """Like `moved`, but including what a count had absorbed. A count without a variance has 1."""
    times_us: dict[Key, int]
    """The time at which the last change of each level happened."""

    def left(self, key: Key) -> int:
        """Return the number of booked units that can still be reversed."""
        return max(0, abs(self.booked[key]) - self.done.get(key, 0))

    def owed(self) -> dict[Key, int]:
        """Return the changes that would complete the reversal, leaving out zeros."""
        return {
            key: -left if moved > 0 else left
            for key, moved in self.moved.items()
            if (left := abs(moved) - self.done.get(key, 0)) > 0
        }

    @property
    def is_batch(self) -> bool:
        return self.seq == self.booked_seq


class _Reset(NamedTuple):
    """A command that set a level, or applied a count to it."""

    seq: int
    read_seq: int
    """Seq of the command that entered the quantity. For a stocktake, that is an earlier one."""
    name: str
    is_count: bool
    """Whether the servers keep it as the level's last count, which only a reversal withdraws."""
    time_us: int | None = None
    """The time of a physical count, which does not replace what happened later."""


class Run:
    """One application of an import, including any reruns that resumed it."""

    def __init__(self) -> None:
        self.batches: set[str] = set()
        self.time_us = 0
        """Time of the last batch."""
        self.is_certain = False
        """Whether this is an import, and not just commands with similar keys."""
        self.stocktake: int | None = None
        self.movements: dict[int, Movement] = {}
        """The movements by seq."""
        self.reversals: set[int] = set()
        """Seqs of the commands that have reversed a movement, including those of the undo."""
        self.exchanges: set[int] = set()
        """Seqs of the reversals that also shipped goods."""
        self.resets: dict[Key, list[_Reset]] = {}
        """The later resets of each level that the import named, except for reversed ones."""
        self.withdrawn: set[str] = set()
        """Names of the undone imports and discarded stocktakes."""
        self.recorded: dict[int, dict[str, CountLineRow]] = {}
        """Each line that was recorded for such a level, by open stocktake and SKU."""
        self.units: dict[str, tuple[str, int] | None] = {}
        """Unit and scale of each moved item at the time, or None if the history lacks them."""
        self.other_units: set[str] = set()
        """The moved items that have, or may have, had another unit or scale since."""
        self.items: dict[str, tuple[ItemRow | None, ItemRow]] = {}
        """Each imported item before and after the import."""
        self.points: dict[str, tuple[int | None, int]] = {}
        """Each imported reorder point before and after the import. See `ImportHistory.points`."""
        self.is_undone = False
        """Whether an undo has begun."""
        self.taken_back: Counter[Key] = Counter()
        """Net change of each level by the undo's commands."""
        self.reverted: set[str] = set()

    def owed(self) -> Counter[Key]:
        """Return the changes that would complete the undo."""
        changes: Counter[Key] = Counter()
        for movement in self.movements.values():
            changes.update(movement.owed())
        return changes

    def reset_of(self, movement: Movement, key: Key) -> str | None:
        """Name a later command that has replaced the level's quantity, and with it the mistake."""
        names = [
            each.name
            for each in self.resets[key]
            if each.read_seq > movement.booked_seq
            and (each.time_us is None or each.time_us >= movement.times_us.get(key, 0))
            and (each.is_count or each.name not in self.withdrawn)
        ]
        return names[-1] if names else None


class ImportHistory:
    """Follows one import id through the history. Memory use depends on the catalog and on the size
    of the import.
    """

    def __init__(self, import_id: str, after: int = 0) -> None:
        """The import's commands up to the seq `after` are left out."""
        self.import_id = import_id
        self._after = after
        self._position = 0, 0
        self._time_us = 0
        self.archived_to = 0
        self.run = Run()
        """The latest run. An id can be applied again once its keys have expired."""
        self.earlier_runs = 0
        self.items: dict[str, ItemRow] = {}
        """The catalog, as far as the history shows it."""
        self.points: dict[str, int] = {}
        """The reorder points that the history shows. A removed one is -1."""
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

    async def catch_up(self, backend: Backend) -> None:
        """Read the history up to its current end."""
        # Ask for the end first, because a server delays a query that has no new rows.
        end = (await backend.query(query_builders.history(None, 1))).end
        is_first = self._position == (0, 0)
        while self._position < end:
            if is_first:
                report("searching the history", self._position[0], end[0])
            page = await backend.query(query_builders.history(self._position, LIMITS.page_rows))
            if page.archived_to and self._position == (0, 0):
                self._position, self.archived_to = (page.archived_to, 0), page.archived_to
                continue
            if page.archived_to or page.end <= self._position:
                raise Unavailable("the history changed while it was being read; try again")
            await backend.run_blocking(partial(self._read, page.rows))
            self._position = page.end

    def _read(self, rows: Iterable[HistoryRow]) -> None:
        for row in rows:
            if not row.number:
                self._read_command(row)

    def _read_command(self, row: HistoryRow) -> None:
        work, key = _work_of(row)
        self._time_us = row.time_us
        batch = _batch_of(work, key)
        if batch is not None and batch.import_id == self.import_id and row.seq > self._after:
            self._read_batch(row, batch, work)
        else:
            if batch is not None and batch.is_marked:
                self.recent_ids = dict.fromkeys([batch.import_id, *self.recent_ids][:_RECENT_IDS])
            if key.startswith(_UNDO_KEY) and work:
                self._read_undo(row.seq, work)
            for each, restores in with_restoring(work) if self.run.movements else ():
                self._read_later(row.seq, batch, each, restores)
            if row.seq in self.run.reversals and any(each.kind in SALE_KINDS for each in work):
                self.run.exchanges.add(row.seq)
        for each in work:
            if isinstance(each.subject, ThresholdRow):
                self.points[each.subject.sku] = each.subject.reorder_point
            if each.item is not None and each.kind == Kind.DELETE_ITEM:
                self.points.pop(each.item.sku, None)
                self.items.pop(each.item.sku, None)
            elif each.item is not None:
                sku = each.item.sku
                self.items[sku] = each.item
                if sku in self.run.units and self.run.units[sku] != self.unit_of(sku):
                    self.run.other_units.add(sku)

    def _read_batch(self, row: HistoryRow, batch: _Batch, effects: Sequence[Effect]) -> None:
        run = self.run
        is_repeated = bool(batch.number) and batch.number in run.batches
        if run.batches and (is_repeated or row.time_us - run.time_us >= LIMITS.keys_kept_us):
            run = self.run = Run()
            self.earlier_runs += 1
        run.batches.add(batch.number)
        run.time_us = row.time_us
        run.is_certain |= batch.is_marked or bool(self._after) or batch.number in ("0", "1")
        for each in effects:
            subject = each.subject
            if isinstance(subject, Reversed | PartlyReversed) and subject.seq in run.movements:
                # The import has returned a part of its own sale, so less remains to be undone.
                self._read_reversal(row.seq, each, subject, restores=False)
                continue
            self._add_movement(row.seq, row.seq, each)
            if (item := each.item) is not None:
                before = run.items.get(item.sku, (self.items.get(item.sku),))[0]
                run.items[item.sku] = before, item
            if each.kind == Kind.SET_THRESHOLDS and isinstance(subject, ThresholdRow):
                run.points[subject.sku] = self.points.get(subject.sku), subject.reorder_point
            if isinstance(each.subject, CountRow):
                run.stocktake = each.subject.id

    def _add_movement(self, seq: int, booked_seq: int, effect: Effect) -> None:
        run = self.run
        stated = effect.about.occurred
        time_us = min(stated, self._time_us) if isinstance(stated, int) else self._time_us
        for line in effect.lines:
            if seq not in run.movements:
                run.movements[seq] = Movement(seq, booked_seq, Counter(), {}, Counter(), {})
            movement, key = run.movements[seq], (line.sku, line.location)
            movement.moved[key] += line.delta
            if effect.kind != Kind.ALREADY_COUNTED:
                movement.booked[key] += line.delta or bool(effect.recounts)
                own_us = time_us if movement.is_batch else 0
                movement.times_us[key] = max(own_us, movement.times_us.get(key, 0))
            run.resets.setdefault(key, [])
            run.units.setdefault(line.sku, self.unit_of(line.sku))

    def _read_undo(self, seq: int, effects: Sequence[Effect]) -> None:
        run, reference = self.run, effects[0].about.reference
        if reference != undo_reference(self.import_id):
            run.withdrawn.add(reference.removeprefix("undo "))
            return
        self.last_undo, run.is_undone = seq, True
        for each in effects:
            for line in each.lines:
                run.taken_back[line.sku, line.location] += line.delta
            if (item := each.item) is not None and not is_same(item, self.items.get(item.sku)):
                run.reverted.add(item.sku)
            if isinstance(each.subject, ThresholdRow):
                run.reverted.add(each.subject.sku)

    def _read_later(self, seq: int, batch: _Batch | None, effect: Effect, restores: bool) -> None:
        subject = effect.subject
        if effect.kind == Kind.SET_ON_HAND:
            name = f"seq {seq}" if batch is None else f"import {batch.import_id}"
            time_us = subject.time_us if isinstance(subject, Counted) else None
            for line in effect.lines:
                reset = _Reset(seq, seq, name, time_us is not None, time_us)
                self._reset((line.sku, line.location), reset)
        elif isinstance(subject, CountRow):
            self._read_stocktake(seq, effect, subject)
        elif isinstance(subject, Reversed | PartlyReversed):
            self._read_reversal(seq, effect, subject, restores)

    def _read_stocktake(self, seq: int, effect: Effect, count: CountRow) -> None:
        """Note the resets that a stocktake makes.

        An open stocktake is no obstacle, because a reversal corrects what its lines expect.
        """
        run, name = self.run, f"stocktake {count.id}"
        recorded = run.recorded.setdefault(count.id, {})
        for line in count.lines if effect.kind == Kind.RECORD_COUNT else ():
            if not line.seq:  # A reversal does not correct lines from before protocol 3.
                self._reset((line.sku, count.location), _Reset(seq, seq, name, False))
            elif (line.sku, count.location) in run.resets:
                recorded[line.sku] = line
        for at in effect.lines:  # Only `APPLY_COUNT` has lines.
            if found := recorded.get(at.sku):
                reset = _Reset(seq, found.seq, name, True, found.time_us)
                self._reset((at.sku, at.location), reset)
        if count.state == CountState.DISCARDED:
            run.withdrawn.add(name)
        if count.state != CountState.OPEN:
            del run.recorded[count.id]

    def _read_reversal(
        self, seq: int, effect: Effect, subject: Reversed | PartlyReversed, restores: bool
    ) -> None:
        run = self.run
        for line in effect.lines:
            if resets := run.resets.get((line.sku, line.location)):
                resets[:] = [each for each in resets if each.seq != subject.seq]
        # A return of the goods that left in an exchange does not concern the import.
        is_replacement = subject.seq in run.exchanges and all(at.delta >= 0 for at in effect.lines)
        if subject.seq in run.reversals and not restores and not is_replacement:
            # Before protocol 4, the batch stayed reversed, so this command takes its place.
            self._add_movement(seq, subject.seq, effect)
        elif (movement := run.movements.get(subject.seq)) is not None:
            run.reversals.add(seq)
            movement.done.clear()  # The totals fall when a reversal is reversed.
            if isinstance(subject, Reversed):
                movement.done.update(dict.fromkeys(movement.moved, LIMITS.level_max))
            else:
                movement.done.update({(sku, at): each for sku, at, each in subject.lines})

    def _reset(self, key: Key, reset: _Reset) -> None:
        if (resets := self.run.resets.get(key)) is not None:
            resets.append(reset)
            if len(resets) > _RESETS_MAX:  # No reversal or undo can match the forgotten reset.
                resets[:2] = [resets[1]._replace(seq=0, is_count=True)]

    def unit_of(self, sku: str) -> tuple[str, int] | None:
        item = self.items.get(sku)
        return None if item is None else (item.unit, item.scale)


def is_same(item: ItemRow, other: ItemRow | None, *, barcodes: bool = True) -> bool:
    """Return whether two rows agree in all the fields that an import can change.

    If `barcodes` is false, their barcodes may differ.
    """
    return other is not None and item == replace(
        other, version=item.version, barcodes=(other if barcodes else item).barcodes
    )
