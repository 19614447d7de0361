"""Implementation of `undo_import` on top of a `Backend`.

An undo sends ordinary adjustments and item updates, so the servers keep every level at or above its
reserved and committed units. Each command is planned from the history (`import_history`), which
includes the undo's own earlier commands.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial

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
    PermissionDenied,
    Rejected,
    StaleVersion,
    TooManyKeys,
    Unavailable,
)
from distinv.files.import_export import ATTEMPTS_MAX, PAGE_ROWS
from distinv.files.import_history import (
    ImportHistory,
    import_id_of,
    is_same,
    undo_reference,
    undone_key,
)
from distinv.files.importing import BATCH_ROWS
from distinv.files.preview import Key
from distinv.inventory.protocol.commands import (
    Adjust,
    LineRow,
    Metadata,
    Operation,
    PutItem,
    SetOnHand,
)
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.outcomes import ItemRow, LevelRow
from distinv.inventory.protocol.queries import HistoryRow
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import MAIN, Line, Remainder, UndoReport

_BATCH_ITEMS = 50
"""Number of items per command. This many fit even if all have the largest attributes."""

Plan = Callable[[], Awaitable[Sequence[Operation]]]


async def undo_import(backend: Backend, import_id: str, *, dry_run: bool) -> UndoReport:
    """See `AsyncInventory.undo_import`."""
    if backend.is_partitioned:
        raise InvalidRequest(
            "an import into a partitioned inventory cannot be undone; import the opposite "
            "quantities with kind='adjust' (--kind adjust) instead"
        )
    if not is_text(import_id, LIMITS.key_chars, 1):
        raise InvalidRequest(f"import_id must be the id of an import, not {import_id!r:.60}")
    return await _Undo(backend, import_id, dry_run).run()


async def check_not_undone(backend: Backend, seq: int) -> None:
    """Raise AlreadyExists if reversing a command would repeat what an undo has done."""
    if backend.is_partitioned:
        return
    # The reversal itself reports an invalid seq, and does not need the right to read.
    with suppress(InvalidRequest, PermissionDenied):
        for row in (await backend.query(query_builders.command_at(seq))).rows:
            if row.seq == seq and (import_id := import_id_of(row)):
                undos = query_builders.ledger(reference=undo_reference(import_id), limit=1)
                if await backend.query(undos) and await _Undo(backend, import_id, True).covers(row):
                    raise AlreadyExists(
                        f"seq {seq} is part of import {import_id!r}, which has been undone; to "
                        "take back what remains of it, repeat the undo"
                    )


class _Undo:
    def __init__(self, backend: Backend, import_id: str, dry_run: bool) -> None:
        self._backend = backend
        self._dry_run = dry_run
        self._history = ImportHistory(import_id)
        self._position = 0, 0
        self._has_archive = False
        self._about = Metadata(reference=undo_reference(import_id))
        self._caution = 1
        """The undo takes at most the available units divided by this number."""
        self._changes: dict[Key, int] = {}
        """The latest plan for each level. A dry run reports it."""
        self._reverted: set[str] = set()
        self._rejected: dict[str, str] = {}
        """The error for each item that the inventory would not revert."""
        self._remaining: dict[Key, Remainder] = {}
        self._notes: list[str] = []

    async def run(self) -> UndoReport:
        await self._catch_up()
        self._check_found()
        run = self._history.run
        taken_back, reverted = run.taken_back.copy(), set(run.reverted)
        if run.is_undone:
            self._notes.append("this import was undone before, entirely or in part")
        keys, skus = sorted(run.moved), [] if run.moved else sorted(run.items)
        if not keys:
            await self._apply(self._plan_item_mark, undone_key(self._history.import_id))
        for at in range(0, len(keys), BATCH_ROWS):
            report("undoing the import", at, len(keys))
            await self._apply(partial(self._plan_levels, keys[at : at + BATCH_ROWS]))
        for at in range(0, len(skus), _BATCH_ITEMS):
            report("undoing the import", at, len(skus))
            await self._apply(partial(self._plan_items, skus[at : at + _BATCH_ITEMS]))
        if keys:
            await self._apply(self._plan_stock_mark)
        if not self._dry_run:
            self._changes = {key: run.taken_back[key] - taken_back[key] for key in keys}
            self._reverted = run.reverted - reverted
        return self._report(
            [sku for sku in skus if run.items[sku][0] is None and not self._has_archive]
        )

    async def covers(self, row: HistoryRow) -> bool:
        """Return whether the undo has changed a level that this batch of the import changed."""
        await self._catch_up()
        run = self._history.run
        lines = [line for each in effects_of(row) for line in each.lines]
        return row.seq in run.seqs and any(run.taken_back[at.sku, at.location] for at in lines)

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

    def _report(self, new_items: Sequence[str]) -> UndoReport:
        history = self._history
        if history.earlier_runs:
            self._notes.append("the id was also imported earlier; only its latest import is undone")
        return UndoReport(
            history.import_id,
            tuple([Line(sku, by, at) for (sku, at), by in sorted(self._changes.items()) if by]),
            tuple(sorted(self._reverted)),
            tuple([self._remaining[key] for key in sorted(self._remaining)]),
            tuple([sku for sku in new_items if sku in history.items]),
            history.last_undo,
            self._dry_run,
            tuple(self._notes),
        )

    # --- reading and sending --------------------------------------------------------------------

    async def _catch_up(self) -> None:
        """Read the history up to its current end."""
        # Ask for the end first, because a server delays a query that has no new rows.
        end = (await self._backend.query(query_builders.history(None, 1))).end
        is_first = self._position == (0, 0)
        while self._position < end:
            if is_first:
                report("searching the history", self._position[0], end[0])
            page = await self._backend.query(query_builders.history(self._position, PAGE_ROWS))
            if page.archived_to and self._position == (0, 0):
                self._position, self._has_archive = (page.archived_to, 0), True
                self._notes.append(
                    f"the history up to seq {page.archived_to} has been archived; any part of the "
                    "import from that time stays"
                )
                continue
            if page.archived_to or page.end <= self._position:
                raise Unavailable("the history changed while it was being read; try again")
            await self._backend.run_blocking(partial(self._history.read, page.rows))
            self._position = page.end

    async def _apply(self, plan: Plan, key: str | None = None) -> None:
        """Send the commands that `plan` returns, until it has nothing more to do."""
        history, run, failures = self._history, self._history.run, 0
        while (operations := await plan()) and not self._dry_run:
            last_undo = history.last_undo
            failure = await self._send(operations, key or history.next_key)
            await self._catch_up()
            if history.run is not run:
                raise InvalidRequest("the id has just been imported again; repeat the undo")
            failures = failures + 1 if failure and history.last_undo == last_undo else 0
            if failure and failures == ATTEMPTS_MAX:
                raise failure

    async def _send(self, operations: Sequence[Operation], key: str) -> DistinvError | None:
        """Send a command. Return an error if the next plan may turn out to be the same."""
        try:
            outcome = await self._backend.send(calls.together(operations, key), None)
        except InsufficientStock:
            # Asking for every unit again could keep failing until the tills had sold them all.
            self._caution *= 2
            return None
        except (IdempotencyKeyReused, NotFound, OutcomeUnknown, StaleVersion, Unavailable) as error:
            return error
        except Rejected as error:
            item = operations[error.operation]
            if isinstance(error, TooManyKeys) or not isinstance(item, PutItem):
                raise
            self._rejected[item.sku] = str(error)
            return None
        self._caution = 1
        if outcome.replayed:
            return InvalidRequest(
                f"the history lacks seq {outcome.seq}, an earlier part of the undo"
            )
        return None

    # --- planning -------------------------------------------------------------------------------

    async def _plan_levels(self, keys: Sequence[Key]) -> Sequence[Operation]:
        lines: list[LineRow] = []
        large: list[Operation] = []
        for level in await self._open_levels(keys):
            sku, location = key = level.sku, level.location
            owed = self._history.run.owed(key)
            held = level.reserved + level.committed
            least = -(level.on_hand - held) // self._caution  # This rounds away from zero.
            change = self._changes[key] = min(max(owed, least), LIMITS.level_max - level.on_hand)
            if change != owed:
                reason = "the level would overflow" if owed > 0 else "sold or moved since"
                if owed < 0 and held:
                    reason = "reserved" if held >= change - owed else f"{reason}; {held} reserved"
                self._remaining[key] = Remainder(sku, location, owed - change, reason)
            if abs(change) > LIMITS.quantity_max:
                target = level.on_hand + change
                large.append(SetOnHand(sku, target, location, level.version, about=self._about))
            elif change:
                lines.append(LineRow(sku, change, location))
        return [Adjust(tuple(lines), lines[0].location or MAIN, self._about)] if lines else large

    async def _open_levels(self, keys: Sequence[Key]) -> Sequence[LevelRow]:
        """Read the levels that are still to be undone, and record those that cannot be."""
        history, run = self._history, self._history.run
        for key in keys:
            self._remaining.pop(key, None)
        if not (keys := [key for key in keys if run.owed(key)]):
            return ()
        skus, locations = [list(dict.fromkeys(names)) for names in zip(*keys, strict=True)]
        unknown = await self._backend.query(query_builders.unknown(skus, locations))
        for key in keys:
            sku, location = key
            if sku in unknown.skus or location in unknown.locations:
                reason = f"the {'item' if sku in unknown.skus else 'location'} has been deleted"
            elif run.units[sku] != history.unit_of(sku):
                reason = f"the item's unit {'has' if run.units[sku] else 'may have'} changed"
            elif reset := run.reset_of(key):
                reason = f"the quantity has been replaced by {reset}"
            else:
                continue
            self._remaining[key] = Remainder(sku, location, run.owed(key), reason)
        keys = [key for key in keys if key not in self._remaining]
        return await self._backend.query(query_builders.level_rows(keys)) if keys else ()

    async def _plan_items(self, skus: Sequence[str]) -> Sequence[Operation]:
        run, operations = self._history.run, []
        for sku in skus:
            (old, imported), now = run.items[sku], self._history.items.get(sku)
            if old is None and self._has_archive:
                reason = "any earlier values of the item have been archived"
                self._remaining[sku, ""] = Remainder(sku, "", 0, reason)
            if old is None or is_same(old, imported) or is_same(old, now) or sku in run.reverted:
                continue
            if now is None or not is_same(imported, now) or sku in self._rejected:
                reason = self._rejected.get(sku, "the item has been changed or deleted since")
                self._remaining[sku, ""] = Remainder(sku, "", 0, reason)
                continue
            self._reverted.add(sku)
            fields = old.name, old.unit, old.scale, old.attributes, old.discontinued
            operations.append(PutItem(sku, *fields, now.version, self._about))
        return operations

    async def _plan_item_mark(self) -> Sequence[Operation]:
        """Plan a no-op that tells the next import with this id to apply its rows again."""
        history = self._history
        if history.run.is_undone or await self._backend.resolve(
            undone_key(history.import_id), None
        ):
            return ()
        items = await self._one_item(next(iter(history.run.items), ""))
        return [PutItem(each.sku, if_version=each.version, about=self._about) for each in items]

    async def _plan_stock_mark(self) -> Sequence[Operation]:
        """Like `_plan_item_mark`, for an undo that could change no level."""
        run = self._history.run
        if run.is_undone:
            return ()
        sku, location = next(iter(run.moved))
        if (await self._backend.query(query_builders.unknown((), [location]))).locations:
            location = MAIN
        return [
            Adjust((LineRow(each.sku, 1), LineRow(each.sku, -1)), location, self._about)
            for each in await self._one_item(sku)
        ]

    async def _one_item(self, preferred: str) -> Sequence[ItemRow]:
        """Return an existing item for a no-op, or nothing if the catalog is empty."""
        for prefix in (preferred, ""):
            items, _ = await self._backend.query(query_builders.item_rows(prefix, None, 1))
            if items:
                return items
        self._notes.append("to import the file again, use a different import id")
        return ()
