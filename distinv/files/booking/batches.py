"""Book a file as numbered batches of rows. Only orders are booked in another way.

Rerunning an interrupted import never applies a batch twice, because batch `n` always contains the
same rows and uses the idempotency key `import_id:n`. The exception is a `set` import without an id,
which needs no keys.

If some rows of a batch are rejected, the remaining rows are sent under the batch's key. A rerun
finds the key used and skips the whole batch, including the rejected rows.

Adjustments may change their order within a batch, but never move to another batch, because the key
would then stand for other rows than in an earlier run.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from attrs import evolve, frozen

from distinv.api import calls, query_builders
from distinv.api.calls import Call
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
from distinv.files.booking.import_history import note_of_import
from distinv.files.booking.importing import (
    ATTEMPTS_MAX,
    BATCH_BYTES,
    IN_FLIGHT_MAX,
    Import,
    ShowProgress,
    in_parts,
)
from distinv.files.booking.reimport import without_booked
from distinv.files.checking.names import Problem
from distinv.files.checking.preview import key_of
from distinv.files.reading.cell_formats import is_total
from distinv.files.reading.import_rows import ImportRow, Op
from distinv.inventory.protocol.commands import (
    Adjust,
    Command,
    Kind,
    LineRow,
    Metadata,
    Operation,
    PutItem,
)
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.hashes import payload_hash
from distinv.inventory.protocol.history import Effect, KeyUse
from distinv.inventory.protocol.outcomes import Accepted, CountRow
from distinv.inventory.protocol.rejections import Reason, reason_of

BATCH_ROWS = 500
"""Maximum number of rows per batch. A server takes about 4 ms to apply a full batch."""
SPLIT = "split"
"""The reason of the no-op which uses a batch's key to record that it is sent in parts."""


@frozen
class Batch:
    """The rows that are sent as one command."""

    number: int
    rows: Sequence[ImportRow]
    part: str = ""
    """Suffix added to the idempotency key when an oversized batch is split into parts.

    A rerun may apply a part twice where that is harmless: for items, and for a `set` import without
    an id. Other batches leave a mark, see `SPLIT`.
    """

    def halves(self) -> list[Batch]:
        middle = len(self.rows) // 2
        parts = {"a": self.rows[:middle], "b": self.rows[middle:]}
        return [Batch(self.number, rows, self.part + name) for name, rows in parts.items()]

    def stable_halves(self) -> list[Batch]:
        """Split by a bit of each level's first line, which skipping other rows does not change."""
        bits = {key_of(row): row.line >> len(self.part) & 1 for row in reversed(self.rows)}
        return [
            Batch(self.number, rows, self.part + name)
            for bit, name in enumerate("ab")
            if (rows := [row for row in self.rows if bits[key_of(row)] == bit])
        ]

    def increases_first(self) -> Batch:
        return evolve(self, rows=sorted(self.rows, key=lambda row: row.quantity < 0))


_START = Batch(0, ())
"""Its key records that an import has begun, if the first batch was skipped."""


class BatchImport(Import):
    """An import whose commands are identified by their place in the file."""

    _has_id_conflict = False
    """Whether an earlier run used the same import id for different rows, which stops this one."""

    def _reject_names(self, items: Mapping[str, Problem], locations: Mapping[str, Problem]) -> None:
        total = since_total = 0
        for row in self._rows():
            if self.tally.is_excluded(row.line):
                continue
            if is_total(row.sku) and row.sku in items and row.quantity in (total, since_total):
                self.tally.ignore(row.line, "with a total")
                since_total = 0
                continue
            problem = items.get(row.sku) or locations.get(row.location)
            if problem is not None:
                self.tally.reject(row.line, *problem)
            total += row.quantity
            since_total += row.quantity

    async def prepare(self) -> None:
        """Preview the changes, and reject the rows that would fail against the current stock."""
        if self._is_rerun or self.kind.name in ("items", "count"):
            return
        run, parts = self._backend.run_blocking, self._parts()
        while part := await run(partial(next, parts, None)):
            rows = [row for batch in part for row in batch.rows]
            await self.preview.load(self._backend, await run(partial(self.preview.unknown, rows)))
            await run(partial(self._simulate, part))

    def _simulate(self, part: Iterable[Batch]) -> None:
        for each in part:
            batch = each.increases_first() if self.depends_on_order(each) else each
            groups = [batch.rows]
            if self.kind.name != "set":  # The rows of a `set` import are independent.
                groups = [rows for _, rows in self._ops(batch)]
            for rows in groups:
                if shortages := self.preview.simulate(rows):
                    self.reject_shortages(batch.rows, shortages)

    # --- batches --------------------------------------------------------------------------------

    def batches(self) -> Iterator[Batch]:
        """Yield the batches in file order. An empty one has only a key to use up."""
        for number, chunk in enumerate(self._chunks(), 1):
            active = [row for row in chunk if row.line not in self.tally.ignored]
            kept = [row for row in active if row.line not in self.tally.rejected]
            if kept or (active and self.tally.keeps_problems):
                yield Batch(number, kept)

    def _chunks(self) -> Iterator[list[ImportRow]]:
        """Split the rows by count and size. The same rows always give the same chunks."""
        rows, details, size = self._rows(), self.details, 0
        chunk: list[ImportRow] = []
        for row in without_booked(rows, self._booked, self.tally) if self._booked else rows:
            full = len(chunk) >= BATCH_ROWS or size > BATCH_BYTES
            if full and self.kind.count is None and row.line != chunk[-1].line:
                yield chunk
                chunk, size = [], 0
            chunk.append(row)
            size += row.size_bytes + (details.size_bytes(row.sku) if details.barcodes else 0)
        yield chunk

    def _parts(self) -> Iterator[list[Batch]]:
        return in_parts(self.batches(), lambda batch: len(batch.rows) or 1)

    def depends_on_order(self, batch: Batch) -> bool:
        """Return whether `increases_first` could avoid a shortage in this batch."""
        rows = batch.rows
        # Rows with equal metadata form one operation, which adds them up.
        if not self._may_reorder or all(row.about == rows[0].about for row in rows):
            return False
        last_increase = {key_of(row): at for at, row in enumerate(rows) if row.quantity > 0}
        return any(
            row.quantity < 0 and at < last_increase.get(key_of(row), 0)
            for at, row in enumerate(rows)
        )

    def _ops(self, batch: Batch) -> list[Op]:
        ops = self.kind.ops(batch.rows, Metadata(note=note_of_import(self.import_id)))
        if self.kind.name != "items":
            return ops
        return [(each, rows) for item, rows in ops for each in self.details.complete(item)]

    def _command(self, batch: Batch, no_op: Operation | None = None) -> Call[Accepted]:
        """Build the command for a batch, or a no-op with its key. It is safe to retry."""
        # An undo finds a batch by its key or by its note, which rows can replace with their own.
        needs_key = self._run.has_keys or all(row.about.note for row in batch.rows)
        key = f"{self.import_id}:{batch.number}{batch.part}" if needs_key else None
        return calls.together([no_op] if no_op else [each for each, _ in self._ops(batch)], key)

    # --- sending --------------------------------------------------------------------------------

    async def send(self, show: ShowProgress, *, skip: bool) -> None:
        """Send the batches. Stop at the first rejected line, unless `skip` is true."""
        backend, run = self._backend, self._backend.run_blocking
        await self.details.check_servers(backend)
        new = await run(partial(self._created, "location", self._names.new_locations))
        for names in in_parts(new, lambda _: 1, 1_000):
            puts = [calls.put_location(name, sellable=None) for name in names]
            await backend.send(calls.execute(puts), None)
        sent: deque[tuple[Batch, Any]] = deque()
        limit = 1 if self._is_rerun else IN_FLIGHT_MAX  # A rerun must stop at the first mismatch.
        parts, ready, has_begun = self._parts(), deque[Batch](), False
        while ready or (ready := deque(await run(partial(next, parts, ())))):
            batch = ready.popleft()
            # A batch that may be sent again in another order must not be overtaken.
            while sent and (len(sent) == limit or self.depends_on_order(sent[-1][0])):
                await self._complete(*sent.popleft())
                show(self.tally.settled, self.first_pass.lines)
            if self._has_id_conflict or (self.tally.rejected and not skip):
                break
            if not has_begun and batch.number > 1:
                await self._use_up_key(_START)
            has_begun = True
            if batch.rows:
                await self._create_items(batch)
                sent.append((batch, await self._begin(batch)))
            else:
                await self._use_up_key(batch)
        while sent:
            await self._complete(*sent.popleft())
            show(self.tally.settled, self.first_pass.lines)

    async def _begin(self, batch: Batch, no_op: Operation | None = None) -> Any:
        return await self._backend.begin(self._command(batch, no_op), None)

    async def _create_items(self, batch: Batch) -> None:
        """Create the missing items of a stock list, in the file's units."""
        skus = dict.fromkeys(row.sku for row in batch.rows) if self.kind.name == "set" else ()
        puts: list[Operation] = []
        for sku in filter(self._names.is_new, skus):
            puts += self.details.complete(PutItem(sku, unit=self._units.of_new_items.get(sku)))
        if puts:
            await self._backend.send(calls.together(puts, None), None)

    async def _use_up_key(self, batch: Batch) -> None:
        """Keep a rerun from applying a skipped batch, which the user imports from another file."""
        known = next((sku for sku, item in self._names.items.items() if item is not None), None)
        if known is not None and self.kind.name != "items" and self._run.has_keys:
            no_op = PutItem(known, about=Metadata(note=note_of_import(self.import_id)))
            with suppress(IdempotencyKeyReused):
                await self._backend.end(await self._begin(batch, no_op))

    async def _complete(self, batch: Batch, begun: Any) -> None:
        """Wait for a batch, and retry until each of its lines is applied or rejected."""
        rest, attempts = batch, 1
        while True:
            try:
                outcome = await self._backend.end(begun)
            except (Unavailable, OutcomeUnknown):  # The idempotency key makes a retry safe.
                if (attempts := attempts + 1) > ATTEMPTS_MAX:
                    raise
            except IdempotencyKeyReused as used:
                if self._backend.is_partitioned:
                    raise
                found = await self._backend.query(query_builders.command_at(used.original_seq))
                effects = effects_of(found.rows[0])
                is_mark = effects[0].about.reason == SPLIT and effects[0].kind != Kind.SET_ON_HAND
                if is_mark and self.kind.name in ("set", "count"):
                    return await self._send_parts(rest.stable_halves())
                return self._reconcile(batch, effects)
            except (Rejected, NotFound, InvalidRequest) as error:
                if isinstance(error, InsufficientStock) and self.depends_on_order(rest):
                    rest = rest.increases_first()
                elif parts := await self._split(rest, error):
                    return await self._send_parts(parts)
                else:
                    rest = await self._without_rejected(rest, error)
                    if not rest.rows or self.is_stopped:
                        return None
            else:
                self.tally.seq = max(self.tally.seq, outcome.seq)
                return self.tally.accept({row.line for row in rest.rows}, replayed=outcome.replayed)
            begun = await self._begin(rest)

    async def _split(self, batch: Batch, error: DistinvError) -> Sequence[Batch]:
        """Return the parts in which to retry a rejected batch, or nothing if that cannot help."""
        reason, _ = reason_of(error)
        # A rejection without a seq applies to the whole command, which may be too large.
        whole = type(error) is InvalidRequest and error.seq is None
        if self.kind.name == "items" or not self._run.has_keys:
            too_large = isinstance(error, TooManyLines) or reason == Reason.HISTORY_TOO_LONG
            return batch.halves() if (whole or too_large) and batch.rows[1:] else ()
        lines = set({key_of(row): row.line for row in batch.rows}.values())
        too_long = reason in (Reason.HISTORY_TOO_LONG, Reason.TOO_MUCH_WORK) and len(lines) > 1
        # A rerun finds the mark in the history, which needs a single cluster.
        if too_long and self.kind.name in ("set", "count") and not self._backend.is_partitioned:
            row, about = batch.rows[0], Metadata(SPLIT, note=note_of_import(self.import_id))
            mark: Operation = PutItem(row.sku, about=about)
            if self._claims is not None and not self._claims.may("catalogue"):
                mark = Adjust((LineRow(row.sku, 1), LineRow(row.sku, -1)), row.location, about)
            await self._backend.end(await self._begin(batch, mark))
            return batch.stable_halves()
        if whole and batch.rows[1:]:
            raise error  # No particular row is at fault, so none may be skipped.
        return ()

    async def _send_parts(self, parts: Sequence[Batch]) -> None:
        for part in parts:
            if not self.is_stopped:
                await self._complete(part, await self._begin(part))

    async def _without_rejected(self, batch: Batch, error: DistinvError) -> Batch:
        """Reject the rows that caused `error`, and return the rest of the batch."""
        rows, tally = batch.rows, self.tally
        if isinstance(error, InsufficientStock):
            await self._backend.run_blocking(partial(self.reject_shortages, rows, error.shortages))
        elif isinstance(error, NotFound | ItemDiscontinued):
            skus, locations = {row.sku for row in rows}, {row.location for row in rows}
            query = query_builders.unknown(sorted(skus), sorted(locations))
            self.reject_unknown(await self._backend.query(query), rows)
        if tally.rejected.keys().isdisjoint([row.line for row in rows]):
            _, suspects = self._ops(batch)[error.operation]
            # A rejection that concerns an item has its SKU as the first value.
            keys = {key_of(row) for row in suspects if row.sku in reason_of(error)[1][:1]}
            for row in [row for row in rows if key_of(row) in keys] or suspects:
                tally.reject_for(row.line, error)
        rest = [row for row in rows if row.line not in tally.rejected]
        is_first = batch.number == 1 and not batch.part
        if not rest and not self.is_stopped and (tally.keeps_problems or is_first):
            await self._use_up_key(batch if tally.keeps_problems else _START)
        return evolve(batch, rows=rest)

    def _reconcile(self, batch: Batch, effects: Sequence[Effect]) -> None:
        """Record the outcome of a batch whose key an earlier run has used for different rows."""
        affected = {(each.item.sku, "") for each in effects if each.item is not None}
        for each in effects:
            affected |= {(line.sku, line.location) for line in each.lines}
            if isinstance(each.subject, CountRow):
                affected |= {(line.sku, each.subject.location) for line in each.subject.lines}
        sent = [row for row in batch.rows if key_of(row) in affected]
        (use,) = [each.subject for each in effects if isinstance(each.subject, KeyUse)]
        earlier = evolve(batch, rows=sent)
        same = bool(sent) and any(
            use.hash == payload_hash(Command(self._command(each).operations))
            for each in (earlier, earlier.increases_first())
        )
        left_out = self.kind.name != "items" and not any(location for _, location in affected)
        self._has_id_conflict = not same and not left_out
        for row in batch.rows:
            if self._has_id_conflict:
                message = (
                    f"import id {self.import_id!r} was already used for different rows; the "
                    "file, the options or the distinv version may have changed. Check the "
                    "ledger to see which lines are missing"
                )
                self.tally.reject(row.line, IdempotencyKeyReused.code, message)
            elif not same or key_of(row) not in affected:
                message = "this line was skipped in an earlier run; import it from a separate file"
                self.tally.reject(row.line, InvalidRequest.code, message)
        if same:
            self.tally.accept({row.line for row in sent}, replayed=True)
