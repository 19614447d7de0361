"""Implementation of `undo_import` on top of a `Backend`.

An undo reverses the import's commands as far as the stock allows, so the servers never let a later
reversal take the same units again. Each command is planned from the history (`import_history`),
which includes the undo's own earlier commands.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence, Set
from contextlib import suppress
from functools import partial
from itertools import product

from distinv._util.long_work.progress import report
from distinv._util.messages import Message, text_of
from distinv.api import calls, query_builders
from distinv.api.backend import Backend
from distinv.api.history.mentions import Subject
from distinv.errors import (
    AlreadyExists,
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    PermissionDenied,
    QuantityExceeded,
    Rejected,
    ReservationClosed,
    StaleVersion,
    TooManyKeys,
    Unavailable,
)
from distinv.files.booking.history.import_history import (
    ImportHistory,
)
from distinv.files.booking.history.import_run import CommandToUndo
from distinv.files.booking.history.marks import undo_reference, undone_key
from distinv.files.booking.jobs.batching import BATCH_ROWS
from distinv.files.booking.jobs.importing import ATTEMPTS_MAX, in_parts
from distinv.files.booking.report.reporting import shortfall_note
from distinv.files.booking.undo.undo_backorders import BackorderUndo
from distinv.files.booking.undo.undo_created import CreatedUndo
from distinv.files.booking.undo.undo_items import ItemUndo
from distinv.files.booking.undo.undo_levels import LevelUndo
from distinv.inventory.protocol.commands import (
    DeleteItem,
    DeleteLocation,
    Metadata,
    Operation,
    PutItem,
    PutItemWithBarcodes,
    ReverseLines,
    SetComponents,
    SetReorderRule,
)
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import MAIN, Line, UndoReport

_BATCH_ITEMS = 50
"""Maximum number of items per command."""

REMOVES_BOTH_VERSIONS = Message(
    "this import has replaced another, which stays undone, so the undo leaves neither version "
    "booked; to get the original back, import its file again"
)
_VALUES_SHOWN = 10
_ROUNDS_MAX = 100
"""Limit for undoing returns, in case a level has a gram left and a ton was returned."""

_MAY_PASS = (
    AlreadyExists,
    IdempotencyKeyReused,
    NotFound,
    OutcomeUnknown,
    QuantityExceeded,
    ReservationClosed,
    StaleVersion,
    Unavailable,
)
"""Errors from an outage or a concurrent change, after which a fresh plan may succeed."""

Plan = Callable[[], Awaitable[Sequence[Operation]]]


async def undo_import(
    backend: Backend, import_id: str, *, dry_run: bool, after: int = 0, happened: bool = False
) -> UndoReport:
    """See `AsyncInventory.undo_import`. The import's commands up to the seq `after` stay booked."""
    history = await undoable_history(backend, import_id, after)
    return await Undo(backend, history, dry_run, happened).run()


async def undoable_history(backend: Backend, import_id: str, after: int = 0) -> ImportHistory:
    """Read an import from the history. Raises InvalidRequest or NotFound unless it has an undo."""
    # An undo names the commands to reverse by their seqs, but each partition has its own seqs.
    if backend.is_partitioned:
        raise InvalidRequest(
            Message(
                "an import into a partitioned inventory cannot be undone; import the opposite "
                "quantities as adjustments instead"
            )
        )
    if not is_text(import_id, LIMITS.key_chars, 1):
        raise InvalidRequest(
            Message("import_id must be the id of an import, not {value!r:.60}", value=import_id)
        )
    history = await ImportHistory.read(backend, import_id, after)
    _check_undoable(history)
    return history


def _check_undoable(history: ImportHistory) -> None:
    """Raise an error if the history lacks the import, or if the import only recorded counts.

    Either undo would change nothing, and the user must not take that for a success.
    """
    if not history.run.batches:
        text = Message(
            "the history has no import with the id {import_id!r}; it may have changed nothing, or "
            "have been archived",
            import_id=history.import_id,
        )
        if history.unmarked_seqs:
            text = Message("{problem}; {detail}", problem=text, detail=unmarked_note(history))
        if recent := ", ".join(history.recent_ids):
            text = Message("{problem}. The latest imports are: {ids}", problem=text, ids=recent)
        raise NotFound(text)
    if later := history.run.standing(history.run.corrected_by):
        text = Message(
            "import {later} has corrected import {import_id}; undo that one first",
            later=later[-1],
            import_id=history.import_id,
        )
        raise InvalidRequest(text)
    if history.run.stocktake is not None:
        text = Message(
            "import {import_id!r} only recorded counts in stocktake {number}; discard the "
            "stocktake or, if it was applied, reverse the command that applied it",
            import_id=history.import_id,
            number=history.run.stocktake,
        )
        raise InvalidRequest(text)


def unmarked_note(history: ImportHistory) -> Message:
    """Name the commands that an import of an earlier release may have sent, or another program."""
    return Message(
        "commands with keys like the import's, but without its mark, are not undone (seq {seqs}); "
        "reverse those that belong to it",
        seqs=_listed(history.unmarked_seqs),
    )


class Undo:
    """One call of `undo_import`, for an import that has been found in the history."""

    def __init__(
        self, backend: Backend, history: ImportHistory, dry_run: bool, happened: bool
    ) -> None:
        self._backend = backend
        self._dry_run = dry_run
        self._happened = happened
        self._history = history
        self._about = Metadata("correction", undo_reference(history.import_id))
        """The reason keeps the reversal of an imported order from counting as a return."""
        self._levels = LevelUndo(
            backend, history.run, self._about, dry_run=dry_run, happened=happened
        )
        self._items = ItemUndo(history, self._about, dry_run=dry_run)
        self._backorders = BackorderUndo(history, self._about, dry_run=dry_run)
        self._created = CreatedUndo(history, self._about)
        self._notes: list[str] = []

    async def run(self) -> UndoReport:
        """Undo the import, and report only what this call adds to any earlier undo."""
        run = self._history.run
        taken_back_before = run.taken_back.copy()
        reverted_before = set(run.reverted)
        deleted_before = set(self._history.created.deleted)
        if self._history.archived_to:
            note = Message(
                "the history up to seq {seq} has been archived; any part of the import from that "
                "time stays",
                seq=self._history.archived_to,
            )
            self._notes.append(note)
        if run.is_undone:
            self._notes.append(Message("this import was undone before, entirely or in part"))
        elif run.replaces:
            self._notes.append(REMOVES_BOTH_VERSIONS)
        if self._history.unmarked_seqs:
            self._notes.append(unmarked_note(self._history))
        if run.has_goods:
            await self._undo_movements()
        else:
            await self._undo_items()
        backorders = self._backorders
        for references in in_parts(backorders.references(), backorders.size_of, _BATCH_ITEMS):
            await self._apply(partial(backorders.plan, references))
        await self._delete_created()
        if self._dry_run:
            planned = self._levels.planned
            return await self._report(planned, self._items.planned, self._created.planned)
        changes = run.taken_back.copy()
        changes.subtract(taken_back_before)
        deleted = self._history.created.deleted.keys() - deleted_before
        return await self._report(changes, run.reverted - reverted_before, deleted)

    async def _undo_movements(self) -> None:
        """Reverse the changes of stock. Mark the import as undone even if none can be reversed."""
        await self._reverse_all_but_own_returns()
        await self._undo_own_returns()
        await self._undo_offsetting()
        if returns := self._history.run.own_returns():
            note = Message(
                "some of the file's returns could not be reversed, so their units still count as "
                "sold and returned (seq {seqs})",
                seqs=_listed([movement.seq for movement in returns]),
            )
            self._notes.append(note)
        skus = self._levels.short_skus
        if skus and not self._happened:  # Otherwise, `_report` names the shortfalls.
            note = Message(
                "without the import, some goods are sold, but not in the books (items {skus})",
                skus=_listed(sorted(skus)),
            )
            self._notes.append(note)
        await self._apply(self._plan_mark)

    async def _undo_own_returns(self) -> None:
        """Reverse the file's returns, and then the units of its sales that they had taken.

        Each step is a command of its own. The first step borrows its units from the stock, so a low
        stock needs several rounds.
        """
        for _ in range(_ROUNDS_MAX):
            returns = self._history.run.own_returns()
            done_before = [dict(movement.done) for movement in returns]
            with suppress(PermissionDenied):  # The right to undo sales may not cover returns.
                await self._reverse(returns)
            if done_before == [movement.done for movement in returns]:
                return
            await self._reverse_all_but_own_returns()

    async def _undo_offsetting(self) -> None:
        offsetting = self._history.run.offsetting
        levels = dict.fromkeys(level for (level, _), units in offsetting.items() if units)
        for group in in_parts(levels, lambda level: 1, BATCH_ROWS):
            with suppress(PermissionDenied, Rejected):  # The stock is right without this step.
                await self._apply(partial(self._levels.plan_offsetting, group))
        postings = self._history.run.offsetting_postings
        # Rows with the same time and cause cancel out in reports too, and need no note.
        if skus := {sku for (sku, _), units in postings.items() if any(units.values())}:
            note = Message(
                "rows that cancel out cannot be reversed, so reports still show them under their "
                "dates and reasons (items {skus})",
                skus=_listed(sorted(skus)),
            )
            self._notes.append(note)

    async def _reverse_all_but_own_returns(self) -> None:
        movements = self._history.run.movements.values()
        await self._reverse([movement for movement in movements if not movement.own_sales])

    async def _reverse(self, movements: Sequence[CommandToUndo]) -> None:
        signs = [+1, 0, -1]  # A decrease may need the units of an increase in another group.
        if any(movement.changed_shortfalls for movement in movements):
            # Only the batch that paid off a shortfall can restore it, so later batches must get the
            # free units. Once the level is short again, a second pass can take their rest.
            movements = movements[::-1]
            signs.append(-1)
        groups = list(in_parts(movements, lambda movement: len(movement.moved), BATCH_ROWS))
        steps = list(product(signs, groups))
        for done, (sign, group) in enumerate(steps):
            report(Message("undoing the import"), done, len(steps))
            await self._apply(partial(self._levels.plan, group, sign))
        for sign, group in product((+1, -1), groups):
            await self._apply(partial(self._levels.plan_counted, group, sign))

    async def _undo_items(self) -> None:
        """Revert the items. That leaves no ledger entry, so a fixed key records the undo first."""
        changes = self._history.run.items
        # Kits come before their parts, in the opposite order of the import.
        skus = sorted(changes, key=lambda sku: (not changes[sku].after.components, sku))
        await self._apply(self._plan_mark, undone_key(self._history.import_id))
        for start in range(0, len(skus), _BATCH_ITEMS):
            report(Message("undoing the import"), start, len(skus))
            await self._apply(partial(self._items.plan, skus[start : start + _BATCH_ITEMS]))

    async def _delete_created(self) -> None:
        """Delete the items and locations that the import has created, unless they are in use."""
        remainders = self._levels.remainders() + self._items.remainders()
        unused = self._created.unused(remainders, self._items.planned if self._dry_run else ())
        claims = self._backend.claims
        if claims is not None and not claims.may("catalogue"):
            if unused:
                note = Message(
                    "the new items and locations stay; to delete them, repeat the undo with the "
                    "right 'catalogue'"
                )
                self._notes.append(note)
            return
        await self._apply(partial(self._created.plan, ()))  # An undo may have been interrupted.
        for start in range(0, len(unused), _BATCH_ITEMS):
            report(Message("undoing the import"), start, len(unused))
            await self._apply(partial(self._created.plan, unused[start : start + _BATCH_ITEMS]))

    async def _report(
        self, changes: Mapping[LevelKey, int], reverted_skus: Collection[str], deleted: Set[Subject]
    ) -> UndoReport:
        """Report the changes that were made, and all that remains of the import."""
        history = self._history
        if history.earlier_runs:
            self._notes.append(
                Message("the id was also imported earlier; only its latest import is undone")
            )
        shortfalls = await self._levels.new_shortfalls(changes)
        if shortfalls and self._happened:
            self._notes.append(shortfall_note(shortfalls, items={}))
        remainders = self._levels.remainders() + self._items.remainders()
        remainders.sort(key=lambda remainder: (remainder.sku, remainder.location))
        return UndoReport(
            history.import_id,
            tuple(_lines(changes)),
            tuple(sorted(reverted_skus)),
            tuple(remainders),
            _names("item", history.created.existing.keys() - deleted),
            history.last_undo,
            self._dry_run,
            tuple(self._notes),
            tuple(shortfalls),
            tuple(_lines(self._backorders.changes())),
            deleted_items=_names("item", deleted),
            deleted_locations=_names("location", deleted),
        )

    # --- sending --------------------------------------------------------------------------------

    async def _apply(self, plan: Plan, key: str | None = None) -> None:
        """Send the commands that `plan` returns, until it has nothing more to do.

        Give up after several failures in a row during which no process has advanced the undo.
        """
        if self._dry_run:
            await plan()  # The planners remember what they would have done.
            return
        history = self._history
        run = history.run
        failures = 0
        while operations := await plan():
            last_undo = history.last_undo
            failure = await self._send(operations, key or history.next_key)
            await history.catch_up(self._backend)
            # The history now has another run of this id, but the planners still hold the old one.
            if history.run is not run:
                raise InvalidRequest(
                    Message("the id has just been imported again; repeat the undo")
                )
            # An error does not count if the undo has advanced anyway. Either only the reply was
            # lost, or another process is undoing the same import.
            if failure is None or history.last_undo != last_undo:
                failures = 0
                continue
            failures += 1
            if failures == ATTEMPTS_MAX:
                raise failure

    async def _send(self, operations: Sequence[Operation], key: str) -> DistinvError | None:
        """Send a command. Return an error if the next plan may turn out to be the same."""
        try:
            outcome = await self._backend.send(calls.together(operations, key), None)
        except InsufficientStock as error:
            self._levels.take_less(error)
            return None
        except _MAY_PASS as error:
            return error
        except Rejected as error:
            if not self._plan_around(operations[error.operation], error):
                raise
            return None
        self._levels.caution = 1
        if outcome.replayed:  # This persists only if reading the history does not find the command.
            return InvalidRequest(
                Message("the history lacks seq {seq}, an earlier part of the undo", seq=outcome.seq)
            )
        return None

    def _plan_around(self, operation: Operation, error: Rejected) -> bool:
        """Make the next plan avoid a rejection. Return False if no plan can.

        One item or level that cannot be undone must not keep the rest of the import booked.
        """
        if isinstance(operation, ReverseLines):
            return self._levels.narrow(operation, error)
        # Running out of idempotency keys is not the fault of one item.
        if type(error) is TooManyKeys:
            return False
        if isinstance(operation, DeleteItem):
            self._created.rejected.add(Subject("item", operation.sku))
            return True
        if isinstance(operation, DeleteLocation):
            self._created.rejected.add(Subject("location", operation.name))
            return True
        if self._history.created.to_restore:
            return False  # The next plan would be the same.
        if isinstance(operation, PutItem | PutItemWithBarcodes | SetComponents | SetReorderRule):
            self._items.rejected[operation.sku] = text_of(error)
            return True
        return False

    # --- marking the import as undone -----------------------------------------------------------

    async def _plan_mark(self) -> Sequence[Operation]:
        """Plan a no-op that tells the next import with this id to apply its rows again."""
        backend = self._backend
        run = self._history.run
        if run.is_undone:
            return ()  # Any command of the undo serves as the mark.
        # The undo of items is marked by a fixed key, which can be used only once.
        if not run.has_goods and await backend.resolve(undone_key(self._history.import_id), None):
            return ()
        sku, location = await self._level_for_mark()
        # Any item will do if that of the import has been deleted.
        item = await self._first_item(prefix=sku) or await self._first_item(prefix="")
        if item is None:
            self._notes.append(Message("to import the file again, use a different import id"))
            return ()
        if not run.has_goods:
            return [PutItem(item.sku, if_version=item.version, about=self._about)]
        # An import of stock looks for the mark in the ledger, so this books an entry of 0 units.
        return [self._levels.no_op((item.sku, location))]

    async def _level_for_mark(self) -> LevelKey:
        """Choose a SKU and an existing location for the no-op, preferably the import's own."""
        run = self._history.run
        if not run.resets:  # These are keyed by the levels that the import named.
            return next(iter(run.items), ""), MAIN
        sku, location = next(iter(run.resets))
        unknown = await self._backend.query(query_builders.unknown((), [location]))
        return sku, (MAIN if unknown.locations else location)

    async def _first_item(self, *, prefix: str) -> ItemRow | None:
        """Find an item for the no-op to name. Unlike a lookup, this accepts a missing SKU."""
        items, _ = await self._backend.query(query_builders.item_rows(prefix, None, 1))
        return items[0] if items else None


def _lines(changes: Mapping[LevelKey, int]) -> list[Line]:
    return [
        Line(sku, units, location) for (sku, location), units in sorted(changes.items()) if units
    ]


def _names(kind: str, subjects: Iterable[Subject]) -> tuple[str, ...]:
    return tuple(sorted(subject.name for subject in subjects if subject.kind == kind))


def _listed(values: Sequence[int | str]) -> str:
    """List only the first seqs or SKUs for a note, because there may be thousands."""
    shown = ", ".join(map(str, values[:_VALUES_SHOWN]))
    return shown if len(values) <= _VALUES_SHOWN else f"{shown}, ..."
