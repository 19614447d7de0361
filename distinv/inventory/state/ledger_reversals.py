"""Tracing a line of a reversal back to the movements that it undid.

A reversal stores only the reversed seq, its net change at each level, and the new totals of
`apply.allowances`. As there, a level of the original has two *lines*: shipped goods, and the rest.

Invariant: a breakdown adds up to its entry's delta. The corrections that together undo a line have
the opposite of that line's breakdown.
"""

from __future__ import annotations

import msgspec

from distinv._util.work import report_work
from distinv.inventory.protocol import causes
from distinv.inventory.protocol.causes import Breakdown, combined, evident_breakdown, negated
from distinv.inventory.protocol.history import CORRECTION, KIND_NAMES, RETURNED, SALE_KINDS, Kind
from distinv.inventory.state.cells import LevelKey
from distinv.inventory.state.ledger_outlines import Outline, Outlines, Step

DEPTH_MAX = 100
"""Longest series of reversals to follow, in which each reverses the one before."""


class Traced(msgspec.Struct, gc=False):
    breakdown: Breakdown
    reference: str


class _Original(msgspec.Struct, gc=False):
    """The movements of a reversed command at one level."""

    shipped: int
    written_off: int = 0
    """Units of `shipped` that were losses. They are undone after those that were sold."""
    references: set[str] = set()
    rest: Breakdown = {}
    not_restocked: int = 0
    """Units of `rest` that were taken back from a sale, and so can be undone one by one."""

    @property
    def rest_change(self) -> int:
        return sum(self.rest.values())

    @property
    def rest_units(self) -> int:
        return abs(self.rest_change) or self.not_restocked or 1

    @property
    def is_sale_major(self) -> bool:
        return self.shipped > 0 and self.rest_change <= self.shipped

    def part_of_rest(self, units: int) -> Breakdown:
        """Return the first units of `rest`. Several causes are undone in their booked order."""
        if units == self.rest_units:
            return self.rest
        if not self.rest_change:
            return {causes.RETURNED: units, causes.NOT_RESTOCKED: -units}
        direction = 1 if self.rest_change > 0 else -1
        part = {}
        for cause, change in self.rest.items():
            taken = min(units, max(0, direction * change))
            part[cause] = direction * taken
            units -= taken
        return part


class Tracer:
    """Follows reversals at one level."""

    def __init__(self, outlines: Outlines, level: LevelKey) -> None:
        self._outlines = outlines
        self._level = level
        self._originals: dict[int, _Original] = {}

    def trace(self, step: Step, delta: int, depth: int = 0) -> Traced:
        """Return the breakdown and the reference of any line."""
        is_restocked_return = step.only_returns and delta > 0
        if is_restocked_return and step.reference:  # The usual return needs nothing from its sale.
            return Traced({causes.RETURNED: delta}, step.reference)
        outline = self._outlines.get(step.reverses) if depth < DEPTH_MAX else None
        if outline is None:
            kind = KIND_NAMES[step.kind]
            reason = RETURNED if step.is_marked_return else step.reason
            return Traced(evident_breakdown(kind, reason, delta), step.reference)
        traced = _from_outline(step, outline, delta)
        if traced is None:
            traced = self._from_lines(step, outline, delta, depth)
        if is_restocked_return:
            traced.breakdown = {causes.RETURNED: delta}
        if step.reference:
            traced.reference = step.reference
        return traced

    def reference_of_already_counted(self, seq: int) -> str:
        """Return the reference for the `ALREADY_COUNTED` line of a reversal that has none.

        If a count had cancelled the original, this line undoes that cancellation, and so takes its
        reference. Otherwise the line corrects a count, and is no part of the original's total.
        """
        for _ in range(DEPTH_MAX):
            steps = self._steps_at(seq)
            targets = {step.reverses for step in steps if step.kind != Kind.ALREADY_COUNTED}
            outline = self._outlines.get(targets.pop()) if len(targets) == 1 else None
            if outline is None or not outline.has_already_counted:
                break
            seq = outline.seq
            steps = self._steps_at(seq)
            references = {step.reference for step in steps if step.kind == Kind.ALREADY_COUNTED}
            if references != {""}:
                return _only(references)
        return ""

    def _steps_at(self, seq: int) -> list[Step]:
        return [step for step, _ in self._outlines.lines(seq).deltas.get(self._level, ())]

    def _from_lines(self, step: Step, outline: Outline, delta: int, depth: int) -> Traced:
        lines = self._outlines.lines(outline.seq)
        if step.is_marked_return or self._level not in lines.deltas:
            sku, _ = self._level  # The goods may have left another location.
            reference = _only(lines.sale_references.get(sku, set()))
            if delta:
                return Traced({causes.RETURNED: delta}, reference)
        else:
            reference = _only(self._original(outline.seq, depth).references)
        return Traced(self._breakdown(step, outline, delta, depth), reference)

    def _breakdown(self, step: Step, outline: Outline, delta: int, depth: int) -> Breakdown:
        original = self._original(outline.seq, depth)
        before, after = self._reversed(step, original.shipped, is_major=original.is_sale_major)
        shipped = after - before
        if shipped and not delta and (step.is_marked_return or not original.rest):
            return {causes.RETURNED: shipped, causes.NOT_RESTOCKED: -shipped}
        cause = cause_for_sale(step, outline)
        all_sold = original.shipped - original.written_off
        written_off = max(0, after - max(before, all_sold))
        if original.shipped and not original.rest:
            return combined({cause: delta - written_off, causes.ADJUSTED: written_off})
        of_shipped = {cause: shipped - written_off, causes.ADJUSTED: written_off}
        return combined(of_shipped, self._undone_rest(step, original, delta - shipped))

    def _undone_rest(self, step: Step, original: _Original, delta: int) -> Breakdown:
        """Return the breakdown of the part of a reversal that does not concern shipped goods."""
        if len(original.rest) == 1:
            (cause,) = original.rest
            return combined({cause: delta})
        is_major = not original.is_sale_major
        before, after = self._reversed(step, original.rest_units, is_major=is_major)
        undone = combined(original.part_of_rest(before), negated(original.part_of_rest(after)))
        unexplained = delta - sum(undone.values())
        if unexplained:  # Protocol 3 stored one total for both lines.
            return combined(undone, {causes.UNKNOWN: unexplained})
        return undone

    def _reversed(self, step: Step, units: int, *, is_major: bool) -> tuple[int, int]:
        """Return how many of a line's units had been reversed before a step, and after it."""
        if not units:
            return 0, 0
        before, after = self._outlines.lines(step.seq).totals[step.index]
        return (
            before.of(self._level, units, is_major=is_major),
            after.of(self._level, units, is_major=is_major),
        )

    def _original(self, seq: int, depth: int) -> _Original:
        if seq in self._originals:
            return self._originals[seq]
        report_work()
        lines = self._outlines.lines(seq)
        original = _Original(lines.shipped.get(self._level, 0))
        for step, delta in lines.deltas.get(self._level, ()):
            if step.kind in SALE_KINDS and original.shipped:
                original.references.add(step.reference)
                if causes.cause_of(KIND_NAMES[step.kind], step.reason) != causes.SOLD:
                    original.written_off -= delta
            elif step.kind != Kind.ALREADY_COUNTED:
                traced = self.trace(step, delta, depth + 1)
                original.rest = combined(original.rest, traced.breakdown)
                original.references.add(traced.reference)
                not_restocked = -traced.breakdown.get(causes.NOT_RESTOCKED, 0)
                if not_restocked > 0 and self._originals[step.reverses].shipped:
                    original.not_restocked += not_restocked
        self._originals[seq] = original
        return original


def _from_outline(step: Step, original: Outline, delta: int) -> Traced | None:
    """Trace the reversal of a command whose lines are all alike, or else return None."""
    if original.cause == causes.UNKNOWN or original.reference is None:
        return None
    if original.cause != causes.SOLD:
        return Traced({original.cause: delta} if delta else {}, original.reference)
    if not delta:
        return None  # Only the totals show how many units were not restocked.
    return Traced({cause_for_sale(step, original): delta}, original.reference)


def cause_for_sale(step: Step, original: Outline) -> str:
    """Return the cause of reversing shipped goods, by the rule of `reversal_steps.classify`."""
    if step.is_marked_return or step.reason == RETURNED:
        return causes.RETURNED
    if original.cause == causes.SOLD and step.reason not in ("", CORRECTION):
        return causes.RETURNED  # Protocol 3 did not mark its returns.
    return causes.SOLD


def _only(references: set[str]) -> str:
    """Return the only reference, or "" if there is none or there are several."""
    return min(references) if len(references) == 1 else ""
