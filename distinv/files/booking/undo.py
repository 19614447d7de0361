"""Implementation of `undo_import` on top of a `Backend`.

An undo reverses the import's commands as far as the stock allows, so the servers never let a later
reversal take the same units again. Each command is planned from the history (`import_history`),
which includes the undo's own earlier commands.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice, product

from msgspec import msgpack

from distinv._util.progress import report
from distinv.api import calls, query_builders
from distinv.api.backend import Backend
from distinv.errors import (
    AlreadyExists,
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    QuantityExceeded,
    Rejected,
    StaleVersion,
    TooManyKeys,
    Unavailable,
)
from distinv.files.booking.batches import BATCH_ROWS
from distinv.files.booking.import_history import (
    ImportHistory,
    Movement,
    is_same,
    undo_reference,
    undone_key,
)
from distinv.files.booking.importing import ATTEMPTS_MAX, BATCH_BYTES, in_parts
from distinv.files.checking.item_details import with_barcodes
from distinv.files.checking.preview import Key
from distinv.inventory.protocol.commands import (
    Adjust,
    LineRow,
    Metadata,
    Operation,
    PutItem,
    PutItemWithBarcodes,
    ReverseLines,
    SetThresholds,
)
from distinv.inventory.protocol.outcomes import LevelRow
from distinv.inventory.protocol.rejections import Reason, reason_of
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import MAIN, Line, Remainder, UndoReport

_BATCH_ITEMS = 50
"""Maximum number of items per command."""

Plan = Callable[[], Awaitable[Sequence[Operation]]]


async def undo_import(
    backend: Backend, import_id: str, *, dry_run: bool, after: int = 0
) -> UndoReport:
    """See `AsyncInventory.undo_import`. The import's commands up to the seq `after` stay booked."""
    if backend.is_partitioned:
        raise InvalidRequest(
            "an import into a partitioned inventory cannot be undone; import the opposite "
            "quantities as adjustments instead"
        )
    if not is_text(import_id, LIMITS.key_chars, 1):
        raise InvalidRequest(f"import_id must be the id of an import, not {import_id!r:.60}")
    return await _Undo(backend, ImportHistory(import_id, after), dry_run).run()


class _Undo:
    def __init__(self, backend: Backend, history: ImportHistory, dry_run: bool) -> None:
        self._backend = backend
        self._dry_run = dry_run
        self._history = history
        self._about = Metadata("correction", undo_reference(history.import_id))
        """The reason keeps the reversal of an imported order from counting as a return."""
        self._caution = 1
        """The undo takes at most the available units divided by this number."""
        self._lines_max = LIMITS.lines_per_command
        self._blocked: dict[Key, str] = {}
        """The error for each level that the inventory would not reverse."""
        self._planned: Counter[Key] = Counter()
        """In a dry run, the changes that would have been made so far."""
        self._obstacles: dict[Key, str | int] = {}
        """Why a level could not be undone in full: a reason, or the number of reserved units."""
        self._reverted: set[str] = set()
        self._rejected: dict[str, str] = {}
        """The error for each item that the inventory would not revert."""
        self._remaining: dict[Key, Remainder] = {}
        self._notes: list[str] = []

    async def run(self) -> UndoReport:
        await self._history.catch_up(self._backend)
        self._check_found()
        run = self._history.run
        taken_back, reverted = run.taken_back.copy(), set(run.reverted)
        if archived_to := self._history.archived_to:
            self._notes.append(
                f"the history up to seq {archived_to} has been archived; any part of the import "
                "from that time stays"
            )
        if run.is_undone:
            self._notes.append("this import was undone before, entirely or in part")
        groups = list(in_parts(run.movements.values(), lambda each: len(each.moved), BATCH_ROWS))
        skus = [] if groups else sorted(run.items)
        if not groups:
            await self._apply(self._plan_mark, undone_key(self._history.import_id))
        # Increases come first, because a decrease in another group may need their units.
        for at, (sign, group) in enumerate(product((+1, 0, -1), groups)):
            report("undoing the import", at, 3 * len(groups))
            await self._apply(partial(self._plan_reversals, group, sign))
        for at in range(0, len(skus), _BATCH_ITEMS):
            report("undoing the import", at, len(skus))
            await self._apply(partial(self._plan_items, skus[at : at + _BATCH_ITEMS]))
        if groups:
            await self._apply(self._plan_mark)
        self._note_remaining_levels()
        changes = self._planned
        if not self._dry_run:
            changes = run.taken_back.copy()
            changes.subtract(taken_back)
            self._reverted = run.reverted - reverted
        return self._report(changes, [at for at in skus if not (run.items[at][0] or archived_to)])

    def _note_remaining_levels(self) -> None:
        left = self._history.run.owed()
        left.subtract(self._planned)
        reasons = {key: _reason(at, left[key]) for key, at in self._obstacles.items() if left[key]}
        for key, reason in (reasons | self._blocked).items():
            self._remaining[key] = Remainder(*key, left[key], reason)

    def _check_found(self) -> None:
        history = self._history
        if not history.run.is_certain:
            recent = ", ".join(history.recent_ids)
            raise NotFound(
                f"the history has no import with the id {history.import_id!r}; it may have "
                "changed nothing, or have been archived"
                + (f". The latest imports are: {recent}" if recent else "")
            )
        if (number := history.run.stocktake) is not None:
            raise InvalidRequest(
                f"import {history.import_id!r} only recorded counts in stocktake {number}; "
                "discard the stocktake or, if it was applied, reverse the command that applied it"
            )

    def _report(self, changes: Mapping[Key, int], new_items: Sequence[str]) -> UndoReport:
        history = self._history
        if history.earlier_runs:
            self._notes.append("the id was also imported earlier; only its latest import is undone")
        return UndoReport(
            history.import_id,
            tuple([Line(sku, by, at) for (sku, at), by in sorted(changes.items()) if by]),
            tuple(sorted(self._reverted)),
            tuple([self._remaining[key] for key in sorted(self._remaining)]),
            tuple([sku for sku in new_items if sku in history.items]),
            history.last_undo,
            self._dry_run,
            tuple(self._notes),
        )

    # --- sending --------------------------------------------------------------------------------

    async def _apply(self, plan: Plan, key: str | None = None) -> None:
        """Send the commands that `plan` returns, until it has nothing more to do."""
        history, run, failures = self._history, self._history.run, 0
        while (operations := await plan()) and not self._dry_run:
            last_undo = history.last_undo
            failure = await self._send(operations, key or history.next_key)
            await self._history.catch_up(self._backend)
            if history.run is not run:
                raise InvalidRequest("the id has just been imported again; repeat the undo")
            failures = failures + 1 if failure and history.last_undo == last_undo else 0
            if failure and failures == ATTEMPTS_MAX:
                raise failure

    async def _send(self, operations: Sequence[Operation], key: str) -> DistinvError | None:
        """Send a command. Return an error if the next plan may turn out to be the same."""
        try:
            outcome = await self._backend.send(calls.together(operations, key), None)
        except InsufficientStock as error:
            # Asking for every unit again could keep failing until the tills had sold them all.
            self._caution *= 2
            if self._caution > LIMITS.level_max:  # Withdrawing a count can take more than it added.
                self._blocked |= {(at.sku, at.location): str(error) for at in error.shortages}
                self._caution = 1
            return None
        except (
            AlreadyExists,
            IdempotencyKeyReused,
            NotFound,
            OutcomeUnknown,
            QuantityExceeded,
            StaleVersion,
            Unavailable,
        ) as error:
            return error
        except Rejected as error:
            item = operations[error.operation]
            if isinstance(item, ReverseLines) and self._narrow(item, error):
                return None
            if not isinstance(item, PutItem | PutItemWithBarcodes) or type(error) is TooManyKeys:
                raise
            self._rejected[item.sku] = str(error)
            return None
        self._caution = 1
        if outcome.replayed:
            return InvalidRequest(
                f"the history lacks seq {outcome.seq}, an earlier part of the undo"
            )
        return None

    def _narrow(self, reversal: ReverseLines, error: Rejected) -> bool:
        """Plan less after an error about a level's history. Return False for any other error."""
        reason, values = reason_of(error)
        if reason in (Reason.HISTORY_MISSING, Reason.HISTORY_UNCERTAIN):
            self._blocked[str(values[0]), str(values[1])] = str(error)
        elif reason != Reason.HISTORY_TOO_LONG:
            return False
        elif self._lines_max > 1:
            self._lines_max = min(self._lines_max, BATCH_ROWS) // 2
        else:
            self._blocked |= {(at.sku, at.location or MAIN): str(error) for at in reversal.lines}
        return True

    # --- planning -------------------------------------------------------------------------------

    async def _plan_reversals(self, group: Sequence[Movement], sign: int) -> Sequence[Operation]:
        """Plan the increases (`sign` is 1) or the decreases (-1) that reverse a group.

        The sign 0 stands for the lines that changed nothing, but would if a count were reversed.
        """
        run, owed = self._history.run, [_with_sign(movement, sign) for movement in group]
        keys = {key: None for each in owed for key in each if key not in self._blocked}
        levels = {(at.sku, at.location): at for at in await self._open_levels(keys)}
        room = {key: self._room(level, sign) for key, level in levels.items()}
        operations, lines_left = [], self._lines_max
        is_narrowed = self._blocked or self._lines_max < LIMITS.lines_per_command
        for movement, changes in zip(group, owed, strict=True):
            part: dict[Key, int] = {}
            for key in [key for key in changes if key in room]:
                if not sign:
                    part[key] = 0
                    continue
                if reset := run.reset_of(movement, key):
                    self._obstacles[key] = f"the quantity has been replaced by {reset}"
                    continue
                if abs(changes[key]) > room[key]:
                    held = levels[key].reserved + levels[key].committed
                    self._obstacles[key] = "the level would overflow" if sign > 0 else held
                if quantity := min(abs(changes[key]), room[key]):
                    part[key] = sign * quantity
                    room[key] -= quantity
            if self._dry_run:
                self._planned.update(part)
            if part and lines_left:
                is_rest = movement.is_batch and part == movement.owed() and not is_narrowed
                part |= {key: movement.left(key) for key in part if part[key] == changes[key]}
                lines = () if is_rest else tuple(islice(_lines(part), lines_left))
                operations.append(ReverseLines(movement.seq, lines, about=self._about))
                lines_left -= len(lines) or 1
        return operations

    def _room(self, level: LevelRow, sign: int) -> int:
        """Return the number of units by which the next command may raise or lower a level."""
        on_hand = level.on_hand + self._planned[level.sku, level.location]
        if sign > 0:
            return LIMITS.level_max - on_hand
        return -((level.reserved + level.committed - on_hand) // self._caution)  # This rounds up.

    async def _open_levels(self, keys: Collection[Key]) -> Sequence[LevelRow]:
        """Read the levels that can be undone, and record the obstacles of the others."""
        if not keys:
            return ()
        run, usable = self._history.run, []
        skus, locations = [list(dict.fromkeys(names)) for names in zip(*keys, strict=True)]
        unknown = await self._backend.query(query_builders.unknown(skus, locations))
        for key in keys:
            sku, location = key
            if sku in unknown.skus or location in unknown.locations:
                deleted = "item" if sku in unknown.skus else "location"
                self._obstacles[key] = f"the {deleted} has been deleted"
            elif sku in run.other_units:
                verb = "has" if run.units[sku] else "may have"
                self._obstacles[key] = f"the item's unit {verb} changed"
            else:
                usable.append(key)
        return await self._backend.query(query_builders.level_rows(usable)) if usable else ()

    async def _plan_items(self, skus: Sequence[str]) -> Sequence[Operation]:
        operations: list[Operation] = []
        size = 0
        for sku in skus:
            if size < BATCH_BYTES or self._dry_run:
                operations += (planned := self._plan_item(sku))
                size += len(msgpack.encode(planned))
        return operations

    def _plan_item(self, sku: str) -> list[Operation]:
        run = self._history.run
        (old, imported), now = run.items[sku], self._history.items.get(sku)
        point = self._history.points.get(sku, -1)
        old_point, imported_point = run.points.get(sku, (point, point))
        if self._history.archived_to and (old is None or old_point is None):
            what = "values of the item have" if old is None else "reorder point has"
            self._remaining[sku, ""] = Remainder(sku, "", 0, f"any earlier {what} been archived")
            old_point = point
        if old is None or sku in run.reverted:
            return []
        old_point = -1 if old_point is None else old_point
        # Barcodes and reorder points are compared only if the import has changed them.
        barcodes = old.barcodes != imported.barcodes
        states = (imported, imported_point), (now, point)
        if any(is_same(old, item, barcodes=barcodes) and old_point == at for item, at in states):
            return []
        is_changed = not is_same(imported, now, barcodes=barcodes) or point != imported_point
        if now is None or is_changed or sku in self._rejected:
            reason = self._rejected.get(sku, "the item has been changed or deleted since")
            self._remaining[sku, ""] = Remainder(sku, "", 0, reason)
            return []
        self._reverted.add(sku)
        fields = old.name, old.unit, old.scale, old.attributes, old.discontinued
        item = PutItem(sku, *fields, now.version, self._about)
        put: Operation = with_barcodes(item, old.barcodes) if barcodes else item
        if sku not in run.points or (self._history.archived_to and run.points[sku][0] is None):
            return [put]
        if old_point < 0:  # The unit cannot change while the item has a reorder point.
            return [SetThresholds(sku, None, self._about), put]
        return [put, SetThresholds(sku, old_point, self._about)]

    async def _plan_mark(self) -> Sequence[Operation]:
        """Plan a no-op that tells the next import with this id to apply its rows again."""
        backend, run, key = self._backend, self._history.run, undone_key(self._history.import_id)
        if run.is_undone or (not run.movements and await backend.resolve(key, None)):
            return ()
        sku, location = next(iter(run.resets), (next(iter(run.items), ""), MAIN))
        if (await backend.query(query_builders.unknown((), [location]))).locations:
            location = MAIN
        for prefix in (sku, ""):  # Any item will do if that of the import has been deleted.
            for item in (await backend.query(query_builders.item_rows(prefix, None, 1)))[0]:
                if not run.movements:
                    return [PutItem(item.sku, if_version=item.version, about=self._about)]
                lines = LineRow(item.sku, 1), LineRow(item.sku, -1)
                return [Adjust(lines, location, self._about)]
        self._notes.append("to import the file again, use a different import id")
        return ()


def _with_sign(movement: Movement, sign: int) -> dict[Key, int]:
    """Return the changes with one sign that are owed, and that a reversal can make."""
    owed = movement.owed() if sign else {key: 0 for key, by in movement.moved.items() if not by}
    return {key: by for key, by in owed.items() if by * sign >= 0 and movement.left(key)}


def _lines(changes: Mapping[Key, int]) -> Iterator[LineRow]:
    """Yield the lines of a partial reversal. A `set` import can exceed the limit of one line."""
    for (sku, location), change in changes.items():
        for left in range(abs(change), 0, -LIMITS.quantity_max):
            yield LineRow(sku, min(left, LIMITS.quantity_max), location)


def _reason(obstacle: str | int, change: int) -> str:
    if isinstance(obstacle, str):
        return obstacle
    if obstacle >= -change:
        return "reserved"
    return f"sold or moved since; {obstacle} reserved" if obstacle else "sold or moved since"
