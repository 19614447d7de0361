"""Reconstructs an import's changes, and any undo of them, from the history.

The history keeps each command's key and notes even after the key has expired. It is the only record
of an undo, so an undo can be repeated or resumed at any time and from any machine.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial

from msgspec.structs import replace

from distinv._util.long_work.progress import report
from distinv._util.messages import Message
from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand, PastEffect
from distinv.api.history.mentions import Subject
from distinv.api.history.names import RETURNED, Kind
from distinv.api.history.reading import (
    archived_to,
    command_pages,
    latest_seq,
    read_command,
)
from distinv.config import KEYS_KEPT_LEAST_US
from distinv.files.booking.history.backorder_history import BackorderHistory, is_conversion
from distinv.files.booking.history.created_history import CreatedHistory
from distinv.files.booking.history.import_run import (
    CommandToUndo,
    ImportedItemChange,
    LateChange,
    PointChange,
    Posting,
    Reset,
    RuleChange,
    Run,
)
from distinv.files.booking.history.marks import (
    COUNTED_SINCE,
    CREATED,
    ORDER_KEY,
    BatchId,
    batch_of,
    catalog_step_of,
    import_undone_by,
    is_listed_shortfall,
    read_mark,
    undone_key,
)
from distinv.inventory.protocol.causes import cause_of
from distinv.inventory.protocol.incoming import ReorderRule
from distinv.inventory.protocol.outcomes import Accepted, CountRow, CountState, ItemRow
from distinv.inventory.protocol.rules import GRACE_US, LIMITS

_RECENT_IDS = 5


class ImportHistory:
    """Follows one import id through the history. Memory use depends on the catalog and on the size
    of the import.
    """

    def __init__(self, import_id: str, after: int = 0) -> None:
        """The import's commands up to the seq `after` are left out."""
        self.import_id = import_id
        self._after = after
        self._read_to = 0
        """Seq up to which the history has been read."""
        self._time_us = 0
        """Time of the command that is being read."""
        self.archived_to = 0
        self.run = Run()
        """The latest run. An id can be applied again once its keys have expired."""
        self.earlier_runs = 0
        self.unmarked_seqs: list[int] = []
        """Commands with a key like a batch's, which any program may have sent; see `is_proven`."""
        self.items: dict[str, ItemRow] = {}
        """The catalog, as far as the history shows it."""
        self.points: dict[str, int] = {}
        """The reorder points that the history shows. A removed one is -1."""
        self.rules: dict[tuple[str, str], ReorderRule] = {}
        """The reorder rules that the history shows, by SKU and location."""
        self.recent_ids: dict[str, None] = {}
        """Ids of the latest other imports, to suggest if this id is not found."""
        self.backorders = BackorderHistory()
        self.created = CreatedHistory()
        self.last_undo = 0
        """Seq of the last command that undid a part of the import."""

    @property
    def next_key(self) -> str:
        """The key for the next command of the undo.

        All processes that have seen the same undo commands choose the same key. Only one of their
        commands is applied, and the others must read its effects before they get another key.
        """
        return f"{undone_key(self.import_id)}/{self.last_undo}"

    @classmethod
    async def read(cls, backend: Backend, import_id: str, after: int = 0) -> ImportHistory:
        """Read what an undo needs. A small delivery or adjustment needs no earlier command."""
        if start := await _seq_of_only_batch(backend, import_id):
            history = cls(import_id, after)
            await history.catch_up(backend, start)
            # If an item has been edited since, only the earlier history has its former unit.
            if not history.run.other_units:
                return history
        history = cls(import_id, after)
        await history.catch_up(backend)
        return history

    async def catch_up(self, backend: Backend, start: int = 1) -> None:
        """Read the history up to its current end. The first call begins at the seq `start`."""
        last_seq = await latest_seq(backend)
        is_first = not self._read_to
        # The archived commands cannot be read, so the first search begins after them.
        if is_first and last_seq:
            self.archived_to = await archived_to(backend)
            self._read_to = max(self.archived_to, start - 1)
        async for page in command_pages(backend, self._read_to, last_seq):
            if is_first:
                report(Message("searching the history"), self._read_to, last_seq)
            await backend.run_blocking(partial(self._read, page))
        self._read_to = max(self._read_to, last_seq)

    def _read(self, commands: Iterable[PastCommand]) -> None:
        """Read a page of the history. This is one call so that it can run in a worker thread."""
        for command in commands:
            self._read_command(command)
            self._read_to = command.seq

    def _read_command(self, command: PastCommand) -> None:
        """Record a command as a part of the import, or as something that may affect its undo."""
        self._time_us = command.time_us
        batch = batch_of(command)
        if batch and batch.import_id == self.import_id:
            if not batch.is_proven:
                self.unmarked_seqs.append(command.seq)
                batch = None
            elif self._only_quotes_id(command):
                batch = None
        # A batch up to `_after` stays booked, so it is read like any other program's command.
        if batch is not None and batch.import_id == self.import_id and command.seq > self._after:
            self._read_batch(batch, command)
            # An item that looks new may have been created in the archived history.
            self.created.read_own(command, None if self.archived_to else self.items)
        elif command.seq > self._after and (step := catalog_step_of(command, self.import_id)):
            self.created.read_own(command, self.items if step == CREATED else None)
        else:
            self._read_other(command.seq, batch, command)
        self._note_shortfalls(command)
        # This comes last, because the steps above compare with the catalog before the command.
        for effect in command.effects:
            self._update_catalog(effect)

    def _note_shortfalls(self, command: PastCommand) -> None:
        movement = self.run.movements.get(command.seq)
        if movement is None:
            return
        for effect in command.effects:
            if effect.changes_shortfall:
                levels = [(line.sku, line.location) for line in effect.lines]
                movement.changed_shortfalls.update(levels)

    def _only_quotes_id(self, command: PastCommand) -> bool:
        """Return whether a command without a key has the import's note, but is not its batch.

        Only a `set` import sends batches without keys. It runs once, in one client, and names each
        level once. A batch may arrive twice, though, if it was retried after an outage.
        """
        run = self.run
        # Before the first batch, there is nothing that the command could contradict.
        if command.key or not run.batches:
            return False
        if run.has_keys or command.actor != run.actor:
            return True
        levels = {(line.sku, line.location) for effect in command.effects for line in effect.lines}
        # `run.resets` has a key for each level that the import has named. A command that names one
        # again is foreign, unless it has exactly the levels of a batch, as a retry does.
        repeats_level = any(level in run.resets for level in levels)
        return repeats_level and not any(
            levels == batch.moved.keys() for batch in run.movements.values()
        )

    def _read_other(self, seq: int, batch: BatchId | None, command: PastCommand) -> None:
        """Record how a command from outside the import changes what remains to be undone."""
        run = self.run
        if batch is not None and batch.is_marked:
            self.recent_ids = dict.fromkeys([batch.import_id, *self.recent_ids][:_RECENT_IDS])
            if batch.number:
                self._read_correction(batch.import_id, command)
        undone_import = import_undone_by(command)
        if undone_import == self.import_id:
            self._read_undo(seq, command.effects)
            self.backorders.read_undo(command, run.backorders)
            self.created.read_undo(command, self.points)
        else:
            self.created.read_other(command)
            self.backorders.read_other(command, run.backorders)
        if undone_import and undone_import != self.import_id:
            run.undone_imports.add(undone_import)
        if run.movements:
            run.rebookings.read(command)
            for effect, restores in command.effects_with_restoring():
                self._read_later(seq, batch, effect, restores)
            self._read_late_changes(command)
        # The command takes goods back and ships others. `_read_reversal` needs to know that,
        # because a later reversal of it may return only the goods that it shipped.
        if seq in run.reversals and any(effect.is_sale for effect in command.effects):
            run.exchanges.add(seq)

    def _read_correction(self, later_id: str, batch: PastCommand) -> None:
        """Record whether another import's batch changes or replaces a document of this one."""
        documents = [read_mark(effect.about.note).document for effect in batch.operations]
        if any(document.origin == self.import_id for document in documents):
            self.run.corrected_by.append(later_id)
        if any(document.file.replaces == self.import_id for document in documents):
            self.run.replaced_by.append(later_id)

    def _read_late_changes(self, command: PastCommand) -> None:
        """Record the movements that the import's counts contain, and that an undo releases."""
        for effect in command.effects:
            if effect.kind != Kind.ALREADY_COUNTED:
                continue
            reversed_seqs = [each.reverses for each in command.operations if each.reverses]
            time_us = effect.about.occurred_at_us
            for line in effect.lines:
                changes = self.run.late_changes.get((line.sku, line.location))
                if changes is not None:
                    changes.append(LateChange(-line.delta, time_us, max(reversed_seqs, default=0)))

    def _update_catalog(self, effect: PastEffect) -> None:
        """Track the items and reorder points, and notice when a moved item changes its unit.

        The import's quantities are in the earlier unit, so an undo must not take them back.
        """
        if effect.reorder_point is not None:
            sku, point = effect.reorder_point
            self.points[sku] = point
        if isinstance(rule := effect.subject, ReorderRule):
            self.rules[rule.sku, rule.location] = rule
        if effect.item is None:
            return
        sku = effect.item.sku
        if effect.kind == Kind.DELETE_ITEM:
            self.points.pop(sku, None)
            self.items.pop(sku, None)
            return
        self.items[sku] = effect.item
        if sku in self.run.units and self.run.units[sku] != self.unit_of(sku):
            self.run.other_units.add(sku)

    def _read_batch(self, batch: BatchId, command: PastCommand) -> None:
        """Add one of the import's own commands to its run."""
        if self._begins_another_run(batch, command):
            self._begin_run()
            self.earlier_runs += 1
        self._update_run(batch, command)
        self._add_changes(command)

    def _begin_run(self) -> None:
        """Forget the commands so far. They stay booked, and so need their items and locations."""
        self.created.keep(Subject("item", sku) for sku in [*self.run.items, *self.run.units])
        self.created.keep(Subject("location", name) for _, name in self.run.resets)
        self.run = Run()

    def _update_run(self, batch: BatchId, command: PastCommand) -> None:
        """Count a batch, and record what it shows about the run as a whole."""
        run = self.run
        run.batches.add(batch.number)
        run.time_us = command.time_us
        run.actor = command.actor
        if batch.number and run.replaces is None:
            run.replaces = read_mark(command.operations[0].about.note).document.file.replaces
        if command.key.startswith(ORDER_KEY) or _is_numbered_sale(batch, command):
            run.has_orders = True
        # An import without keys uses one only for a batch in which no note names the import.
        if command.key and batch.is_marked:
            run.has_keys = True

    def _add_changes(self, command: PastCommand) -> None:
        """Remember the stock, items and stocktake that a batch changed, for an undo to restore."""
        run = self.run
        self.backorders.read_own(command, run.backorders)
        run.rebookings.watch(command)
        stays = is_conversion(command)
        for effect in command.effects:
            if effect.reverses in run.movements:
                # A cancellation corrects the import's own sale, so less remains to be undone.
                if effect.about.reason == RETURNED:
                    self._add_own_return(command.seq, effect)
                self._read_reversal(command.seq, effect, restores=False)
                continue
            if stays:
                continue
            self._add_movement(command.seq, command.seq, effect)
            self._add_catalog_change(effect)
            if effect.is_operation and effect.stocktake is not None:
                run.stocktake = effect.stocktake.id
        self._add_offsetting(command)

    def _add_own_return(self, seq: int, effect: PastEffect) -> None:
        """Remember a return of the import's own sale. Both count in reports until reversed."""
        self._add_movement(seq, seq, effect)
        for line in effect.lines:
            own_sales = self.run.movements[seq].own_sales
            own_sales.setdefault((line.sku, line.location), Counter())[effect.reverses] += (
                line.delta
            )

    def _add_offsetting(self, batch: PastCommand) -> None:
        """Remember the adjustments that left a level unchanged, which no reversal can name."""
        if not any(effect.kind == Kind.ADJUST for effect in batch.effects):
            return
        for effect in batch.effects:
            if effect.changes_shortfall or not effect.moves_stock:
                continue
            for line in effect.lines_outside_transit:
                level = line.sku, line.location
                movement = self.run.movements[batch.seq]
                # The batch's lines for this level add up to 0, such as +5 for one reference and -5
                # for another. The stock needs no undo, but the totals of both references do.
                if not movement.booked[level] and not movement.moved[level]:
                    self.run.offsetting[level, effect.about.reference] += line.delta
                    postings = self.run.offsetting_postings.setdefault(level, Counter())
                    cause = cause_of(effect.kind_name, effect.reason, is_decrease=line.delta < 0)
                    postings[Posting(self._time_of(effect), cause)] += line.delta

    def _time_of(self, effect: PastEffect) -> int:
        """Return the time at which an effect of the current command happened."""
        if isinstance(effect.about.occurred, int):
            return min(effect.about.occurred, self._time_us)
        return self._time_us

    def _begins_another_run(self, batch: BatchId, command: PastCommand) -> bool:
        """Return whether the id was applied again, because the keys of its run had expired.

        A job may use one id every month, and an undo must take back only the latest file.
        """
        if not self.run.batches:
            return False
        # A key is applied only once while it is remembered, so a second `shop:7` proves that it had
        # expired. Orders and batches without keys have no number, and only the pause can tell.
        if batch.number and batch.number in self.run.batches:
            return True
        # A new run would have begun with its first batch, so this one was resumed.
        if batch.number not in ("", "0", "1"):
            return False
        return command.time_us - self.run.time_us >= KEYS_KEPT_LEAST_US

    def _add_catalog_change(self, effect: PastEffect) -> None:
        """Remember an imported item or reorder point, with the state that an undo restores."""
        run = self.run
        if effect.item is not None:
            sku = effect.item.sku
            # If the import saves an item twice, the undo restores the state before the first time.
            before = run.items[sku].before if sku in run.items else self.items.get(sku)
            run.items[sku] = ImportedItemChange(before, effect.item)
        if effect.reorder_point is not None:
            sku, point = effect.reorder_point
            run.points[sku] = PointChange(self.points.get(sku), point)
        if isinstance(rule := effect.subject, ReorderRule):
            change = RuleChange(self.rules.get((rule.sku, rule.location)), rule)
            run.rules.setdefault(rule.sku, {})[rule.location] = change

    def _add_movement(self, seq: int, booked_seq: int, effect: PastEffect) -> None:
        """Add an effect's changes of stock to what an undo must reverse, and watch their levels."""
        if not effect.lines or effect.changes_shortfall or not effect.moves_stock:
            return
        run = self.run
        if seq not in run.movements:
            run.movements[seq] = CommandToUndo(seq, booked_seq)
        movement = run.movements[seq]
        time_us = self._time_of(effect)
        # So recent a movement counts as happening "now". The servers treat it as late only if it
        # was sent with `happened`, and this test makes no exception for that.
        if effect.is_operation and time_us > self._time_us - GRACE_US:
            movement.is_back_dated = False
        if not movement.is_batch:
            time_us = 0  # Restoring a batch moves no goods, so a count of any time replaces it.
        for line, recount in zip(effect.lines, effect.recounts):
            if effect.kind == Kind.SET_ON_HAND and not recount.is_superseded:
                earlier_us = recount.before.time_us if recount.before else 0
                movement.earlier_counts_us[line.sku, line.location] = earlier_us
                run.late_changes[line.sku, line.location] = []
        for line in effect.lines_outside_transit:
            level = line.sku, line.location
            movement.moved[level] += line.delta
            if is_listed_shortfall(effect):  # It is reversed as one line with the level's figure.
                movement.booked[level] = movement.moved[level]
                if effect.about.occurred is not None and not movement.moved[level]:
                    movement.booked[level] = 1  # The figure is a count without a variance.
            # `ALREADY_COUNTED` offsets a late movement, whose units can still be reversed.
            elif effect.kind != Kind.ALREADY_COUNTED:
                movement.booked[level] += line.delta
                if effect.has_reversible_counts and not line.delta:
                    movement.booked[level] += 1  # Even a count without a variance is reversible.
                movement.times_us[level] = max(time_us, movement.times_us.get(level, 0))
            run.resets.setdefault(level, [])
            run.units.setdefault(line.sku, self.unit_of(line.sku))

    def _read_undo(self, seq: int, effects: Sequence[PastEffect]) -> None:
        """Record what the undo has taken back, so that a repeated undo reports it once."""
        run = self.run
        self.last_undo = seq
        run.is_undone = True
        for effect in effects:
            if effect.changes_shortfall:
                continue
            for line in effect.lines_outside_transit:
                level = line.sku, line.location
                run.taken_back[level] += line.delta
                # Apart from its no-ops, an undo adjusts only to cancel offsetting rows.
                if effect.kind == Kind.ADJUST:
                    run.offsetting[level, effect.about.reference] += line.delta
            item = effect.item
            # An unchanged item is only the no-op that marks the import as undone, and a missing one
            # is being restored by `undo_created`.
            if item is not None and not is_same(item, self.items.get(item.sku, item)):
                run.reverted.add(item.sku)
            if effect.reorder_point is not None and effect.reorder_point[0] in self.items:
                run.reverted.add(effect.reorder_point[0])
            if isinstance(rule := effect.subject, ReorderRule):
                run.rules.get(rule.sku, {}).pop(rule.location, None)
                run.reverted.add(rule.sku)

    def _read_later(
        self, seq: int, batch: BatchId | None, effect: PastEffect, restores: bool
    ) -> None:
        """Record an effect that resets a level or reverses a command, and so limits an undo."""
        if effect.kind == Kind.SET_ON_HAND:
            import_id = None if batch is None else batch.import_id
            time_us = effect.counted_us
            reset = Reset(
                seq,
                seq,
                is_count=time_us is not None,
                time_us=time_us,
                import_id=import_id,
                absorbs_corrections=time_us is not None and effect.has_reversible_counts,
            )
            for line in effect.lines:
                self.run.add_reset((line.sku, line.location), reset)
        elif effect.is_operation and effect.stocktake is not None:
            self._read_stocktake(seq, effect, effect.stocktake)
        elif effect.reverses:
            self._read_reversal(seq, effect, restores)

    def _read_stocktake(self, seq: int, effect: PastEffect, count: CountRow) -> None:
        """Remember the lines of a stocktake, and turn them into resets once it is applied.

        An open stocktake is no obstacle to an undo, as a reversal corrects what its lines expect.
        """
        run = self.run
        recorded = run.recorded.setdefault(count.id, {})
        if effect.kind == Kind.REVISE_COUNT:  # The side of an uncertain line can change its time.
            recorded |= {line.sku: line for line in count.lines if line.sku in recorded}
        elif effect.kind == Kind.RECORD_COUNT:
            for line in count.lines:
                level = line.sku, count.location
                if not line.seq:  # A reversal does not correct lines from before protocol 3.
                    run.add_reset(level, Reset(seq, seq, is_count=False, stocktake=count.id))
                # Only the levels that the import has named matter to its undo.
                elif level in run.resets:
                    recorded[line.sku] = line
        for applied in effect.lines:  # Only `APPLY_COUNT` has lines.
            if counted := recorded.get(applied.sku):
                reset = Reset(
                    seq,
                    counted.seq,
                    is_count=True,
                    time_us=counted.time_us,
                    stocktake=count.id,
                    absorbs_corrections=effect.has_reversible_counts,
                )
                run.add_reset((applied.sku, applied.location), reset)
        if count.state == CountState.DISCARDED:
            run.discarded_stocktakes.add(count.id)
        if count.state != CountState.OPEN:
            del run.recorded[count.id]

    def _read_reversal(self, seq: int, effect: PastEffect, restores: bool) -> None:
        """Record the reversal of a reset, of one of the import's movements, or of its reversal.

        For `restores`, see `PastCommand.effects_with_restoring`.
        """
        run = self.run
        self._drop_reversed_resets(effect)
        if effect.reverses in run.absorbed:
            self._read_rebooking(effect)
        # A return of the goods that left in an exchange does not concern the import.
        is_replacement = effect.reverses in run.exchanges and all(
            line.delta >= 0 for line in effect.lines
        )
        movement = run.movements.get(effect.reverses)
        if effect.reverses in run.reversals and not restores and not is_replacement:
            # Before protocol 4, the batch stayed reversed, so this command takes its place.
            self._add_movement(seq, effect.reverses, effect)
            if movement is not None and movement.own_sales:
                _update_done(movement, effect)
        elif movement is not None:
            run.reversals.add(seq)
            # The undo has corrected only the books, so the stock still contains these units. A new
            # import of the file must not add them again; see `reimport.still_booked`.
            if seq == self.last_undo and effect.about.note == COUNTED_SINCE:
                owed = movement.owed()
                absorbed = run.absorbed.setdefault(seq, Counter())
                for line in effect.lines:
                    level = line.sku, line.location
                    absorbed[level] += owed.get(level, 0)
            _update_done(movement, effect)

    def _drop_reversed_resets(self, effect: PastEffect) -> None:
        for line in effect.lines:
            if resets := self.run.resets.get((line.sku, line.location)):
                resets[:] = [reset for reset in resets if reset.seq != effect.reverses]

    def _read_rebooking(self, reversal: PastEffect) -> None:
        """Record that changes which the undo had only taken off the books are booked again."""
        for line in reversal.lines_outside_transit:
            self.run.absorbed[reversal.reverses][line.sku, line.location] += line.delta
        if reversal.completes_reversal:
            del self.run.absorbed[reversal.reverses]

    def unit_of(self, sku: str) -> tuple[str, int] | None:
        """Return an item's unit and scale at this point of the history, if they are known."""
        item = self.items.get(sku)
        return None if item is None else (item.unit, item.scale)


async def _seq_of_only_batch(backend: Backend, import_id: str) -> int:
    """Return the seq of an import that is a single batch of deliveries or adjustments, or 0.

    Several batches can have been booked in any order, and the undo of another kind needs the
    earlier items or backorders.
    """
    start, first, second = await backend.run_each(_seq_of, [f"{import_id}:{n}" for n in (0, 1, 2)])
    # An earlier run may have skipped the first batch, and booked rows that this one has skipped.
    command = await read_command(backend, first) if first and not start and not second else None
    if command is None or not command.operations:
        return 0
    mark = read_mark(command.operations[0].about.note)
    document = mark.document
    # Only deliveries and adjustments have a version. Up to release 2.0, no mark described the file.
    is_only = document.file.documents is not None and not document.file.has_more
    return first if mark.import_id == import_id and document.version and is_only else 0


async def _seq_of(backend: Backend, key: str) -> int:
    """Return the seq of the accepted command that has used a key, or 0."""
    if len(key) > LIMITS.key_chars:  # The id of an import of orders may leave no room for a number.
        return 0
    outcome = (await backend.query(query_builders.resolve(key))).outcome
    return outcome.seq if isinstance(outcome, Accepted) else 0


def _update_done(movement: CommandToUndo, reversal: PastEffect) -> None:
    """Take over the totals that the history states. They fall when a reversal is reversed."""
    totals = reversal.reversed_so_far
    if totals is None:
        totals = {level: LIMITS.level_max for level, units in movement.booked.items() if units}
    movement.done = totals


def _is_numbered_sale(batch: BatchId, command: PastCommand) -> bool:
    """Return whether a batch is a sale, which only imports before release 0.3 have numbered."""
    return bool(batch.number) and any(effect.kind == Kind.SHIP for effect in command.effects)


def is_same(item: ItemRow, other: ItemRow | None, *, barcodes: bool = True) -> bool:
    """Return whether two rows agree in all the fields that an import can change.

    If `barcodes` is false, their barcodes may differ.
    """
    if other is None:
        return False
    if not barcodes:
        other = replace(other, barcodes=item.barcodes)
    return item == replace(other, version=item.version)
