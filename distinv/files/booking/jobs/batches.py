"""Send a file as numbered batches of rows. Only orders are booked in another way.

Rerunning an interrupted import never applies a batch twice, because `batching` gives it the same
rows and the same idempotency key. The exception is a `set` import without an id, which needs no
keys.

If some rows of a batch are rejected, the remaining rows are sent under the batch's key. A rerun
finds the key used and skips the whole batch, including the rejected rows.
"""

from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from attrs import evolve, frozen

from distinv._util.messages import Message
from distinv.api import calls, query_builders
from distinv.api.history.commands import PastCommand
from distinv.api.history.reading import (
    history_changed,
    read_command,
)
from distinv.api.open_orders import read_obstacles
from distinv.api.splitting import send_in_parts
from distinv.api.values import receipt_of
from distinv.errors import (
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    InvalidRequest,
    ItemDiscontinued,
    NotFound,
    OutcomeUnknown,
    Rejected,
    TooManyLines,
    Unavailable,
)
from distinv.files.booking.history.marks import (
    CREATED,
    SPLIT,
    note_of_import,
)
from distinv.files.booking.history.reimport import rebook, was_used
from distinv.files.booking.jobs.batching import Batch, BatchedFile
from distinv.files.booking.jobs.copied_partition import suspend_ownership
from distinv.files.booking.jobs.earlier_batches import (
    affected_levels,
    has_same_movements,
    variants_of,
)
from distinv.files.booking.jobs.importing import (
    ATTEMPTS_MAX,
    MOVEMENT_KINDS,
    ShowProgress,
    in_parts,
    read_parts,
)
from distinv.files.booking.jobs.name_records import NameRecord, record_names, records_of
from distinv.files.booking.jobs.pacing import Pacing
from distinv.files.booking.stock.listed_stock import exported_as_unsellable
from distinv.files.booking.stock.preview import sum_by_level
from distinv.files.reading.rows.import_rows import key_of
from distinv.inventory.protocol.commands import (
    Adjust,
    Kind,
    LineRow,
    Metadata,
    Operation,
    PutItem,
)
from distinv.inventory.protocol.ownership import LAYOUT_SKU
from distinv.inventory.protocol.rejections import Reason, is_of_other_credential, reason_of
from distinv.model import MAIN


@frozen
class _InFlight:
    """A batch that has been sent, with the backend's handle for awaiting its outcome."""

    batch: Batch
    begun: Any
    is_new: bool
    """Whether no earlier run had booked the batch."""


_START = Batch(0, ())
"""Its key records that an import has begun, if the first batch was skipped."""


class BatchImport(BatchedFile):
    """Sends the batches, and repeats or reduces those that fail. This is a `Splitter`."""

    async def send(self, show: ShowProgress, *, skip: bool) -> None:
        """Send the batches. Stop at the first rejected line, unless `skip` is true."""
        # The file is the export of a partition, and contains the record of which SKUs it owns.
        # Unless that rule is suspended, a cluster that merges several such files would reject the
        # items of all partitions but one.
        if LAYOUT_SKU in self._names.items and not self._backend.is_partitioned:
            await suspend_ownership(self._backend, self._spool)
        await self._create_locations()
        # Existing items get their records first, because an undo spares an item that changed later.
        name_records = await self._backend.run_blocking(self._name_records)
        await record_names(self._backend, name_records, self.import_id)
        # If this file was undone after a count, the stock still contains some of its rows, and
        # `rebook` restores them in the books only. A stopped import must not send that either.
        if not self.is_stopped:
            self._table.notes.extend(await rebook(self._backend, self._booked))
        in_flight: deque[_InFlight] = deque()
        pacing = Pacing(self._backend)
        is_first = True
        async for batch in read_parts(self._backend, self._parts()):
            while self._must_wait_for(in_flight, pacing.in_flight_max):
                await self._complete_oldest(in_flight, show)
                await pacing.on_completed()
            if self._has_id_conflict or (self.tally.rejected and not skip):
                break
            # A rerun tells that the import has begun from the key of batch 1. If all lines of that
            # batch were skipped, the key of batch 0 (`_START`) takes its place.
            if is_first and batch.number > 1:
                await self._mark_start()
            is_first = False
            if batch.rows:
                await self._create_items(batch)
                pacing.on_sending()
                in_flight.append(await self._first_attempt(batch))
            else:
                # All its lines were rejected, and the user will import them from the file of
                # rejected lines. Using up the key keeps a rerun from booking them as well.
                await self._use_up_key(batch)
        while in_flight:
            await self._complete_oldest(in_flight, show)
        if self._names.has_new or self.kind.name == "items":  # Those may replace the attributes.
            await record_names(self._backend, name_records, self.import_id)
        if self.kind.name == "set" and (self.tally.applied or self.tally.replayed):
            await self.listed.after_booking(self.active_rows)

    def _name_records(self) -> dict[str, NameRecord]:
        """Return the records, by SKU, with which later files find the items known by name."""
        records = records_of(self._names, self._skus_by_name)
        if not records:
            return {}
        valid = {row.sku for row in self._spool if not self.tally.is_excluded(row.line)}
        return {sku: record for sku, record in records.items() if sku in valid}

    def _must_wait_for(self, in_flight: Sequence[_InFlight], in_flight_max: int) -> bool:
        """Return whether a batch must complete before the next one can be sent."""
        if not in_flight:
            return False
        if self._is_rerun:
            return True  # A rerun must stop at the first batch that differs from the earlier run.
        # A batch that may be sent again in another order must not be overtaken.
        return len(in_flight) >= in_flight_max or self.depends_on_order(in_flight[-1].batch)

    async def _complete_oldest(self, in_flight: deque[_InFlight], show: ShowProgress) -> None:
        """Wait for the earliest batch in flight, which makes room for the next."""
        await self._complete(in_flight.popleft())
        show(self.tally.settled, self.first_pass.lines)

    async def _create_locations(self) -> None:
        """Create the missing locations that valid rows name, before any batch needs them."""
        find_new = partial(self._created, "location", self._names.new_locations)
        new = await self._backend.run_blocking(find_new)
        if not self.is_stopped:
            new += self.details.new_locations
        find_unsellable = partial(exported_as_unsellable, self._table, self.spooled_rows)
        unsellable = await self._backend.run_blocking(find_unsellable)
        note = note_of_import(self.import_id)
        for names in in_parts(new, lambda name: 1, limit=1_000):
            puts = [
                calls.put_location(
                    name, sellable=False if name in unsellable else None, reason=CREATED, note=note
                )
                for name in names
            ]
            await self._backend.send(calls.execute(puts), None)
        if MAIN in unsellable:
            await self._close_main()

    async def _close_main(self) -> None:
        """Make `main` unsellable, unless somebody has set it up. No import has to create it."""
        locations = await self._backend.query(query_builders.list_locations())
        if any(location.name == MAIN and not location.version for location in locations):
            await self._backend.send(calls.put_location(MAIN, sellable=False), None)

    async def _first_attempt(self, batch: Batch) -> _InFlight:
        """Send a batch. After a lost reply, it is too late to ask which run has booked it."""
        is_new = not self._is_rerun
        if self._is_rerun:
            with suppress(Unavailable):  # Only the report depends on the answer.
                is_new = not await was_used(self._backend, self._key_of(batch))
        return _InFlight(batch, await self._begin(batch), is_new)

    async def _begin(self, batch: Batch, no_op: Operation | None = None) -> Any:
        """Send a batch, or a no-op with its key. Return the handle for awaiting the outcome."""
        return await self._backend.begin(self._command(batch, no_op), None)

    async def _create_items(self, batch: Batch) -> None:
        """Create the missing items of a stock list, in the file's units.

        They get a separate command, so that the batch is the same in a rerun, when the items exist.
        """
        if self.kind.name != "set":
            return
        skus = dict.fromkeys(row.sku for row in batch.rows)
        about = Metadata(CREATED, note=note_of_import(self.import_id))
        puts: list[Operation] = []
        for sku in filter(self._names.is_new, skus):
            unit = self._units.of_new_items.get(sku)
            scaled = self._units.new_scaled_items.get(sku)
            scale = scaled.scale if scaled else None
            puts += self.details.complete(PutItem(sku, unit=unit, scale=scale, about=about))
        if puts:
            await self._backend.send(calls.together(puts, None), None)

    async def _mark_start(self) -> None:
        """Send `_START` if the credential may. Without it, a rerun still finds its keys used."""
        if self._claims is None or self._claims.may("catalogue"):
            await self._use_up_key(_START)

    async def _use_up_key(self, batch: Batch) -> None:
        """Keep a rerun from applying a skipped batch, which the user imports from another file."""
        if self.kind.name == "items" or not self._run.has_keys:
            return  # Applying such rows twice is harmless.
        existing = next((sku for sku, item in self._names.items.items() if item is not None), None)
        if existing is None:
            return  # The no-op needs an item to leave unchanged.
        no_op = PutItem(existing, about=Metadata(note=note_of_import(self.import_id)))
        with suppress(IdempotencyKeyReused):
            await self._backend.end(await self._begin(batch, no_op))

    async def _complete(self, sent: _InFlight) -> None:
        """Wait for a batch, and retry until each of its lines is applied or rejected."""
        rest = sent.batch
        begun = sent.begun
        attempts = 1
        while True:
            try:
                outcome = await self._backend.end(begun)
            except Unavailable, OutcomeUnknown:  # The idempotency key makes a retry safe.
                attempts += 1
                if attempts > ATTEMPTS_MAX:
                    raise
            except IdempotencyKeyReused as used:
                # The servers do not recognize a batch whose rows all have notes of their own.
                if is_of_other_credential(used):
                    self.tally.accept({row.line for row in rest.rows}, replayed=True)
                    return
                # The key is used, so this can only replay a batch that release 1.1 has booked.
                if rest.has_marks and self.kind.name in MOVEMENT_KINDS:
                    rest = evolve(rest, has_marks=False)
                    begun = await self._begin(rest)
                    continue
                if self._backend.is_partitioned:
                    raise  # Reading the earlier command needs a single cluster.
                if not await send_in_parts(self, rest, used):
                    await self._reconcile(sent.batch, await self._earlier_command(used))
                return
            except (Rejected, NotFound, InvalidRequest) as error:
                retry = await self._handle_rejection(rest, error)
                if retry is None:
                    return
                rest = retry
            else:
                self.tally.seq = max(self.tally.seq, outcome.seq)
                # If the first reply was lost, the retry is replayed although this run has booked
                # the batch. The report then counts its lines as applied.
                is_own_retry = sent.is_new and attempts > 1
                is_repeated = outcome.replayed and not is_own_retry
                self.tally.accept({row.line for row in rest.rows}, replayed=is_repeated)
                # The report's changes of stock leave out what an earlier run has booked.
                is_earlier = is_repeated and self._is_rerun
                if self.reports_outcomes and not is_earlier:
                    self.figures.add_booked(sum_by_level(rest.rows), outcome)
                if self.kind.name == "set":
                    superseded = receipt_of(outcome, None).superseded
                    self.tally.superseded += [line.sku for line in superseded]
                return
            begun = await self._begin(rest)

    async def _handle_rejection(self, batch: Batch, error: DistinvError) -> Batch | None:
        """Reorder, split or reduce a rejected batch. Return what to send again under its key."""
        if isinstance(error, InsufficientStock) and self.depends_on_order(batch):
            return batch.increases_first()
        if await self._send_split(batch, error):
            return None
        rest = await self._without_rejected(batch, error)
        # If rejected lines stop the import, the valid rows are not sent either. The batch's key
        # then stays unused, so a rerun can still book the whole batch.
        if not rest.rows or self.is_stopped:
            return None
        return rest

    async def _send_split(self, batch: Batch, error: DistinvError) -> bool:
        """Send a rejected batch in parts. Return False instead if that cannot help."""
        if len(batch.rows) <= 1:
            return False
        reason, _ = reason_of(error)
        # A rejection without a seq applies to the whole command, which may be too large.
        concerns_whole = type(error) is InvalidRequest and error.seq is None
        is_harmless_twice = self.kind.name == "items" or not self._run.has_keys
        if is_harmless_twice:
            is_too_large = isinstance(error, TooManyLines) or reason == Reason.HISTORY_TOO_LONG
            if not concerns_whole and not is_too_large:
                return False
            await self._send_parts(batch.halves())  # These need no mark.
            return True
        if await send_in_parts(self, batch, error):
            return True
        if concerns_whole:
            raise error  # No particular row is at fault, so none may be skipped.
        return False

    def can_split(self, batch: Batch) -> bool:
        """Return whether a batch of counted quantities can be split so that a rerun can follow."""
        if self.kind.name not in ("set", "count"):
            return False
        if self._backend.is_partitioned:
            return False  # A rerun finds the split in the history, which needs a single cluster.
        # `stable_halves` separates neither the rows of one level nor those of one line.
        line_by_level = {key_of(row): row.line for row in batch.rows}
        return len(set(line_by_level.values())) > 1

    async def mark_split(self, batch: Batch) -> None:
        """Use the batch's key for a no-op that tells a rerun to send the parts instead."""
        row = batch.rows[0]
        about = Metadata(SPLIT, note=note_of_import(self.import_id))
        no_op: Operation = PutItem(row.sku, about=about)
        if self._claims is not None and not self._claims.may("catalogue"):
            # This needs no further right, but shows up in the ledger.
            no_op = Adjust((LineRow(row.sku, 1), LineRow(row.sku, -1)), row.location, about)
        await self._backend.end(await self._begin(batch, no_op))

    async def was_split(self, batch: Batch, used: IdempotencyKeyReused) -> bool:
        """Return whether an earlier run has used the batch's key for `mark_split`."""
        if self.kind.name not in ("set", "count"):
            return False
        first = (await self._earlier_command(used)).effects[0]
        # A row of a stock list can have the same reason as the no-op.
        return first.about.reason == SPLIT and first.kind != Kind.SET_ON_HAND

    async def send_halves(self, batch: Batch) -> None:
        await self._send_parts(batch.stable_halves())

    async def _send_parts(self, parts: Sequence[Batch]) -> None:
        """Send the parts of a split batch one by one, until a rejected line stops the import."""
        for part in parts:
            if not self.is_stopped:
                await self._complete(await self._first_attempt(part))

    async def _without_rejected(self, batch: Batch, error: DistinvError) -> Batch:
        """Reject the rows that caused `error`, and return the rest of the batch.

        A command fails as a whole, so its valid rows must be sent again.
        """
        rows = batch.rows
        if isinstance(error, InsufficientStock):
            obstacles = await read_obstacles(self._backend, error)
            await self._backend.run_blocking(
                partial(self.reject_shortages, rows, error.shortages, obstacles)
            )
        elif isinstance(error, NotFound | ItemDiscontinued):
            # One query finds all such rows, which saves a retry for each of them.
            skus = sorted({row.sku for row in rows})
            locations = sorted({row.location for row in rows})
            unknown = await self._backend.query(query_builders.unknown(skus, locations))
            self.reject_unknown(unknown, rows)
        # The steps above found no row to blame, for example because the error is of another kind.
        if not any(row.line in self.tally.rejected for row in rows):
            self._reject_suspects(batch, error)
        rest = [row for row in rows if row.line not in self.tally.rejected]
        if not rest and not self.is_stopped:
            await self._record_skipped(batch)
        return evolve(batch, rows=rest)

    def _reject_suspects(self, batch: Batch, error: DistinvError) -> None:
        """Reject the rows of the item that an error names, or else all of the failed operation.

        Each retry must lose at least one row, or the same batch would be sent forever.
        """
        _, suspects = self._ops(batch)[error.operation]
        _, values = reason_of(error)
        # A rejection that concerns an item has its SKU as the first value.
        levels = {key_of(row) for row in suspects if row.sku in values[:1]}
        if levels:
            suspects = [row for row in batch.rows if key_of(row) in levels]
        for row in suspects:
            self.tally.reject_for(row.line, error)

    async def _record_skipped(self, batch: Batch) -> None:
        """Leave the key that a rerun needs, after all rows of a batch have been rejected."""
        if self.tally.keeps_problems:  # The rows will be imported from the file of rejected lines.
            await self._use_up_key(batch)
        # The key of batch 1 stays free for another attempt, but a rerun must still see that the
        # import has begun, because later batches may be booked.
        elif batch.number == 1 and not batch.part:
            await self._mark_start()

    # --- reruns ---------------------------------------------------------------------------------

    async def _earlier_command(self, used: IdempotencyKeyReused) -> PastCommand:
        """Return the command for which an earlier run has used a key."""
        command = await read_command(self._backend, used.original_seq)
        if command is None:
            raise history_changed()
        return command

    async def _reconcile(self, batch: Batch, earlier: PastCommand) -> None:
        """Tell from an earlier run's effects whether it skipped rows, or imported another file.

        Both make a batch differ from the command that used its key. Only another file must stop the
        import, because its keys do not show which of these rows are booked.
        """
        affected = affected_levels(earlier.effects)
        sent = [row for row in batch.rows if key_of(row) in affected]
        is_same = bool(sent) and self._is_command_of(evolve(batch, rows=sent), earlier)
        # The no-op of `_use_up_key` affects an item, but no location.
        was_no_op = self.kind.name != "items" and not any(location for _, location in affected)
        if not is_same and self.kind.name == "items" and not self._run.import_id:
            # The id is the file's hash, so this is the same list, which is now read differently.
            # As a part, the batch has a key of its own.
            await self._send_parts([evolve(batch, part=batch.part + "a")])
            return
        self._has_id_conflict = not is_same and not was_no_op
        if self._has_id_conflict:
            self._reject_id_conflict(batch)
            return
        skipped = Message("this line was skipped in an earlier run; import it from a separate file")
        for row in batch.rows:
            # After a no-op, the earlier run has skipped the whole batch. Otherwise, it has skipped
            # the rows whose levels its command did not touch.
            if not is_same or key_of(row) not in affected:
                self.tally.reject(row.line, InvalidRequest.code, skipped)
        if is_same:
            self.tally.accept({row.line for row in sent}, replayed=True)

    def _is_command_of(self, batch: Batch, earlier: PastCommand) -> bool:
        """Return whether a command came from this batch."""
        if self.kind.name in MOVEMENT_KINDS:
            return has_same_movements(batch, earlier, self.kind.name)
        commands = map(self._command, variants_of(batch, earlier))
        return any(earlier.was_sent_as(command.operations) for command in commands)

    def _reject_id_conflict(self, batch: Batch) -> None:
        """Reject a batch whose key has booked other rows, since it is unknown which are missing."""
        message = Message(
            "import id {import_id!r} was already used for different rows; the file, the options or "
            "the distinv version may have changed. Check the ledger to see which lines are missing",
            import_id=self.import_id,
        )
        for row in batch.rows:
            self.tally.reject(row.line, IdempotencyKeyReused.code, message)
