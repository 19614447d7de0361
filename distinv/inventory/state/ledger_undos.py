"""The entries of an import's undo, as they count for the references of the import's rows.

An undo is booked under its own reference, by which programs and later imports find it. A query for
a row's reference must list it too, or an undone delivery would still count for its order. One entry
can undo the rows of several references, so such a query shows only that reference's *share*.
"""

from __future__ import annotations

from collections import Counter
from typing import TypeAlias

from msgspec.structs import replace

from distinv._util.work import report_work
from distinv.inventory.protocol.history import UNDO_REFERENCE, Kind
from distinv.inventory.protocol.queries import EntryFacts, LedgerRow
from distinv.inventory.state.cells import LevelKey
from distinv.inventory.state.ledger_outlines import Outline, Outlines, Step
from distinv.inventory.state.ledger_reversals import DEPTH_MAX, Tracer

Shares: TypeAlias = dict[tuple[str, str], int]
"""Signed units by reference and cause, in their booked order."""


def is_undo(reference: str) -> bool:
    """Return whether a reference is that of an import's undo. Its reversals inherit it."""
    return reference.startswith(UNDO_REFERENCE)


def share_of(
    outlines: Outlines, row: LedgerRow, number: int, reference: str
) -> tuple[LedgerRow, EntryFacts] | None:
    """Return the part of an undo's entry that counts for a reference, or None if no part does."""
    outlines.focus_on(row.seq)
    outline = outlines.get(row.seq)
    if outline is None:
        return None
    step = outline.step_of(number)
    if step.reverses and not _may_have(outlines.get(step.reverses), reference):
        return None  # One command undoes hundreds of orders, so this saves most of the work.
    shares = _Divider(outlines, (row.sku, row.location)).shares(step, row.delta)
    breakdown = {
        cause: units for (owner, cause), units in shares.items() if owner == reference and units
    }
    if not breakdown:
        return None
    share = replace(row, delta=sum(breakdown.values()))
    return share, EntryFacts(step.reverses, breakdown, reference)


def _may_have(original: Outline | None, reference: str) -> bool:
    if original is None:
        return False
    return any(step.reference == reference or step.reverses for step in original.steps)


class _Divider:
    """Divides the lines at one level among references."""

    def __init__(self, outlines: Outlines, level: LevelKey) -> None:
        self._outlines = outlines
        self._level = level
        self._tracer = Tracer(outlines, level)
        self._originals: dict[tuple[int, bool], Shares] = {}

    def shares(self, step: Step, delta: int, depth: int = 0) -> Shares:
        """Return the shares of any line. That of an undo has the references of its original."""
        traced = self._tracer.trace(step, delta)
        reference = traced.reference
        reversal = step
        is_counted = step.kind == Kind.ALREADY_COUNTED
        if is_counted:
            reference = reference or self._tracer.reference_of_already_counted(step.seq)
            reversal = self._cancelled_by(step, delta)
        original: Shares = {}
        if is_undo(reference) and depth < DEPTH_MAX:
            original = self._original(reversal.reverses, depth, is_counted=is_counted)
        references = {owner for owner, _ in original}
        if len(references) > 1:
            return self._undone_part(original, reversal, delta, is_counted=is_counted)
        reference = min(references, default=reference)
        return {(reference, cause): units for cause, units in traced.breakdown.items()}

    def _cancelled_by(self, counted: Step, delta: int) -> Step:
        """Return the step that an `ALREADY_COUNTED` line cancels; see `late.already_counted`."""
        steps = [step for step, _ in self._outlines.lines(counted.seq).deltas[self._level]]
        if delta > 0:
            return next((step for step in steps if step.index > counted.index), counted)
        return next((step for step in reversed(steps) if step.index < counted.index), counted)

    def _original(self, seq: int, depth: int, *, is_counted: bool) -> Shares:
        """Add up either a command's `ALREADY_COUNTED` lines, or its other lines."""
        if self._outlines.get(seq) is None:
            return {}
        if (seq, is_counted) not in self._originals:
            report_work()
            total: Counter[tuple[str, str]] = Counter()
            lines = self._outlines.lines(seq).deltas.get(self._level, ())
            counted = sum(delta for step, delta in lines if step.kind == Kind.ALREADY_COUNTED)
            for step, delta in lines:
                # If these lines cancel out, the undo has no such line, and its reversal stands in.
                has_own_undo = step.kind == Kind.ALREADY_COUNTED and counted != 0
                if has_own_undo == is_counted:
                    total.update(self.shares(step, delta, depth + 1))
            self._originals[seq, is_counted] = total
        return self._originals[seq, is_counted]

    def _undone_part(
        self, original: Shares, reversal: Step, delta: int, *, is_counted: bool
    ) -> Shares:
        """Return the opposite of the units that follow those of earlier reversals."""
        before = 0
        if not is_counted:
            totals, _ = self._outlines.lines(reversal.seq).totals[reversal.index]
            before = totals.of(self._level, abs(sum(original.values())), is_major=True)
        part = Counter(_first_units(original, before))
        part.subtract(_first_units(original, before + abs(delta)))
        return part


def _first_units(shares: Shares, units: int) -> Shares:
    """Return the first units of a net change. Shares that oppose it come with the last unit."""
    net_change = sum(shares.values())
    if units >= abs(net_change):
        return shares
    direction = 1 if net_change > 0 else -1
    part = {}
    for key, change in shares.items():
        taken = min(units, max(0, direction * change))
        part[key] = direction * taken
        units -= taken
    return part
