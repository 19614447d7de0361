"""The index of the reversals that inherit a reference from the commands that they undo.

After an upgrade, or after `salvage` has found the table damaged, a *backfill* scans the history in
steps of a few thousand commands, and keeps its position in the state row. A server takes at least
ten steps a second, and an `InventoryStore` takes one with each command. Queries take none. A
history without reversals needs no scan.

Invariants:

1. Every unarchived reversal is listed under each reference that it inherits, unless it is in
   `LedgerTable.new_reversals`, or at or after `LedgerTable.inheritance_missing_from`. Archiving
   can only take a reference away. Surplus entries are harmless, because pages filter them out.
2. The state row is written only when `new_reversals` is empty, so a crash loses no entry.
3. Reversals are indexed in order. Each builds on the entries of its originals, at any depth.
4. No command reads or builds the index, and the digest omits it, so it may differ between servers.
   Like other optional work, indexing stops at the first damage.
"""

from collections.abc import Iterator

from distinv._util.long_work.signs_of_life import reporting_work
from distinv.inventory.ledger.ledger_blocks import LAST_SEQ, Row
from distinv.inventory.ledger.ledger_outlines import Outline, Outlines, may_inherit_reference
from distinv.inventory.ledger.ledger_reversals import ReversalTracer
from distinv.inventory.ledger.ledger_undos import is_undo
from distinv.inventory.protocol.history import Kind
from distinv.inventory.state.tables import Tables

STEP_COST = 8_000
"""Size of a step of the backfill, in the units of `LedgerReader.cost`. It takes about 10 ms."""
_REVERSAL_COST = 30
"""Cost of reading a reversal and its original, and also of writing one entry."""
_CANDIDATES_PER_ENTRY = 2
"""Tracing a ledger entry costs as much as listing one surplus reference."""


class InheritanceIndex:
    """The tables must be written before any method is called."""

    def __init__(self, tables: Tables, outlines: Outlines) -> None:
        self._database = tables.database
        self._ledger = tables.ledger
        self._outlines = outlines

    def add_new(self) -> None:
        """Index the new reversals in the open transaction, or leave them to the backfill."""
        ledger = self._ledger
        for seq, body in reporting_work(ledger.new_reversals):
            # An unfinished backfill will reach this seq too, and keeps the order of invariant 3.
            if ledger.inheritance_missing_from is not None or not may_inherit_reference(body):
                continue
            if self._database.damage:
                ledger.inheritance_missing_from = seq
            else:
                self._add(seq, body)
        ledger.new_reversals = []

    def backfill(self) -> None:
        """Index some more of the history, in the open transaction."""
        ledger = self._ledger
        assert ledger.inheritance_missing_from is not None
        cost_limit = ledger.reader.cost + STEP_COST
        cost = 0
        for seq, _, _, body in self._rows(ledger.inheritance_missing_from, LAST_SEQ):
            cost += 1
            if may_inherit_reference(body):
                cost += _REVERSAL_COST * (1 + self._add(seq, body))
            if ledger.reader.cost + cost >= cost_limit:
                ledger.inheritance_missing_from = seq + 1
                return
        ledger.inheritance_missing_from = None

    def problems(self) -> Iterator[str]:
        """Yield a description of each violation of invariant 1."""
        missing_from = self._ledger.inheritance_missing_from
        last = LAST_SEQ if missing_from is None else missing_from - 1
        for seq, _, _, body in self._rows(0, last):
            if may_inherit_reference(body) and not self._is_listed(seq, body):
                yield f"seq {seq} is missing from the index of inherited references"

    def _rows(self, first: int, last: int) -> Iterator[Row]:
        ledger = self._ledger
        if not ledger.reversal_tables():
            return iter(())
        return ledger.reader.rows(max(first, ledger.horizon.seq + 1), last)

    def _is_listed(self, seq: int, body: bytes) -> bool:
        rows = self._ledger.inheritance
        stored = rows.references_of(seq)
        listed = {reference for reference in stored if seq in rows.seqs_of(reference, seq, seq)}
        if self._candidates(self._outlines.focus_on_row(seq, body)) <= listed:
            return True
        return self._inherited(seq) <= listed

    def _add(self, seq: int, body: bytes) -> int:
        """Index a command, and return its number of entries."""
        # A new reversal may have been archived before its turn came.
        if seq <= self._ledger.horizon.seq:
            return 0
        outline = self._outlines.focus_on_row(seq, body)
        references = self._candidates(outline)
        # An entry of an import's undo can count for any number of references.
        own_references = [step.reference for step in outline.steps]
        concerns_undo = any(map(is_undo, [*own_references, *references]))
        if not concerns_undo and len(references) > _CANDIDATES_PER_ENTRY * outline.entries:
            references = self._inherited(seq)  # For example, one return from a batch of orders.
        if references:
            self._ledger.inheritance.put(seq, references)
        return len(references)

    def _candidates(self, reversal: Outline) -> set[str]:
        """Return all references that a command's originals have or may inherit."""
        references: set[str] = set()
        for seq in dict.fromkeys([step.reverses for step in reversal.steps]):
            original = self._outlines.get(seq)
            if original is None:
                continue
            references.update([step.reference for step in original.steps])
            if any(step.reverses for step in original.steps):
                references.update(self._ledger.inheritance.references_of(seq))
        return references - {""}

    def _inherited(self, seq: int) -> set[str]:
        """Trace each line of a command, and return only the references that they inherit."""
        references = set()
        for level, deltas in reporting_work(self._outlines.lines(seq).deltas.items()):
            for step, delta in deltas:
                # A line with its own reference inherits none.
                if step.reference:
                    continue
                tracer = ReversalTracer(self._outlines, level)
                if step.reverses:
                    references.add(tracer.trace(step, delta).reference)
                elif step.kind == Kind.ALREADY_COUNTED:
                    references.add(tracer.reference_of_already_counted(seq))
        return references - {""}
