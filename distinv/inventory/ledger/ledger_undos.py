"""The entries of an import's undo, as they count for the references of the import's rows.

An undo is booked under its own reference, by which programs and later imports find it. A query for
a row's reference must list it too, or an undone delivery would still count for its order. One entry
can undo the rows of several references, so such a query shows only that reference's *share*.
"""

from collections import Counter
from typing import NamedTuple, TypeAlias

from msgspec.structs import replace

from distinv._util.long_work.signs_of_life import report_work
from distinv.inventory.ledger.ledger_outlines import Outline, Outlines, OutlineStep
from distinv.inventory.ledger.ledger_reversals import DEPTH_MAX, ReversalTracer
from distinv.inventory.protocol.history import UNDO_REFERENCE, Kind
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.query_results import EntryFacts, LedgerRow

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


class _Original(NamedTuple):
    """The shares of an undone command at one level, by the line of the undo that undoes them."""

    moved: Shares
    """The undo's `REVERSE` line undoes these."""
    counted: Shares
    """The undo's `ALREADY_COUNTED` line undoes these."""


class _Divider:
    """Divides the lines at one level among references."""

    def __init__(self, outlines: Outlines, level: LevelKey) -> None:
        self._outlines = outlines
        self._level = level
        self._tracer = ReversalTracer(outlines, level)
        self._originals: dict[int, _Original] = {}

    def shares(self, step: OutlineStep, delta: int, depth: int = 0) -> Shares:
        """Return the shares of any line. That of an undo has the references of its original."""
        traced = self._tracer.trace(step, delta)
        reference = traced.reference
        reversal = step
        is_counted = step.kind == Kind.ALREADY_COUNTED
        if is_counted:
            reference = reference or self._tracer.reference_of_already_counted(step.seq)
            reversal = self._cancelled_by(step, delta)
        undone: Shares = {}
        if is_undo(reference) and depth < DEPTH_MAX:
            original = self._original(reversal.reverses, depth)
            undone = original.counted if is_counted else original.moved
        references = {owner for owner, _ in undone}
        # The undone command had several references at this level. Its units are undone in their
        # booked order, so this line continues where earlier reversals have stopped.
        if len(references) > 1:
            start = 0 if is_counted else self._reversed_before(reversal, undone)
            return _opposite_of_units(undone, start, start + abs(delta))
        reference = min(references, default=reference)
        return {(reference, cause): units for cause, units in traced.breakdown.items()}

    def _cancelled_by(self, counted: OutlineStep, delta: int) -> OutlineStep:
        """Return the step that an `ALREADY_COUNTED` line cancels; see `late.already_counted`."""
        steps = [step for step, _ in self._outlines.lines(counted.seq).deltas[self._level]]
        # A decrease is cancelled before it is booked, and an increase afterwards. A line of +2 thus
        # belongs to the next step, and a line of -2 to the previous one.
        if delta > 0:
            return next((step for step in steps if step.index > counted.index), counted)
        return next((step for step in reversed(steps) if step.index < counted.index), counted)

    def _original(self, seq: int, depth: int) -> _Original:
        if self._outlines.get(seq) is None:
            return _Original(moved={}, counted={})
        if seq not in self._originals:
            report_work()
            self._originals[seq] = self._add_up(seq, depth)
        return self._originals[seq]

    def _add_up(self, seq: int, depth: int) -> _Original:
        """Add up the shares of a command's lines."""
        everything: Counter[tuple[str, str]] = Counter()
        moved: Counter[tuple[str, str]] = Counter()
        counted: Counter[tuple[str, str]] = Counter()
        for step, delta in self._outlines.lines(seq).deltas.get(self._level, ()):
            shares = self.shares(step, delta, depth + 1)
            everything.update(shares)
            if step.kind == Kind.ALREADY_COUNTED:
                counted.update(shares)
            else:
                moved.update(shares)
        if counted.total() == 0:  # The undo needs no `ALREADY_COUNTED` line for these.
            return _Original(moved=everything, counted={})
        return _Original(moved, counted)

    def _reversed_before(self, reversal: OutlineStep, original: Shares) -> int:
        """Return the number of the original's units that earlier reversals have taken."""
        totals_before, _ = self._outlines.lines(reversal.seq).totals[reversal.index]
        all_units = abs(sum(original.values()))
        return totals_before.of(self._level, all_units, is_major=True)


def _opposite_of_units(shares: Shares, start: int, stop: int) -> Shares:
    """Return the shares that undo a slice of the units, in their booked order.

    If X received 4 and then Y received 5, the slice from 3 to 6 gives -1 for X and -2 for Y.
    """
    opposite = Counter(_first_units(shares, start))
    opposite.subtract(_first_units(shares, stop))
    return opposite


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
