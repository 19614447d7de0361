"""Tracing a line of a reversal back to the movements that it undid.

A reversal stores only the reversed seq, its net change at each level, and the new totals of
`apply.allowances`. As there, a level of the original has two *lines*: shipped goods, and the rest.

Invariant: a breakdown adds up to its entry's delta. The corrections that together undo a line have
the opposite of that line's breakdown. So have other reversals, except that sold goods can come
back as returned, and shipped goods can be left out of the stock.
"""

import msgspec

from distinv._util.long_work.signs_of_life import report_work
from distinv.inventory.ledger.ledger_outlines import Outline, Outlines, OutlineStep
from distinv.inventory.protocol import causes, reasons
from distinv.inventory.protocol.causes import Breakdown, combined, negated
from distinv.inventory.protocol.history import SALE_KINDS, Kind
from distinv.inventory.protocol.level_key import LevelKey

DEPTH_MAX = 100
"""Longest series of reversals to follow, in which each reverses the one before."""


class Traced(msgspec.Struct, gc=False):
    breakdown: Breakdown
    reference: str


class _Original(msgspec.Struct, gc=False):
    """The movements of a reversed command at one level."""

    shipped: int
    unsold: Breakdown = {}
    """Units of `shipped` that were no sales. They are undone after those that were sold."""
    references: set[str] = set()
    rest: Breakdown = {}
    not_restocked: Breakdown = {}
    """Units of `rest` that were taken back from a sale, and so can be undone one by one."""

    @property
    def rest_change(self) -> int:
        return sum(self.rest.values())

    @property
    def rest_units(self) -> int:
        return abs(self.rest_change) or sum(self.not_restocked.values()) or 1

    @property
    def is_sale_major(self) -> bool:
        return self.shipped > 0 and self.rest_change <= self.shipped

    def unsold_among(self, units: int) -> Breakdown:
        """Return the part of `unsold` that is among the first units of `shipped`."""
        sold = self.shipped - sum(self.unsold.values())
        return _first_units(self.unsold, max(0, units - sold))

    def part_of_rest(self, units: int) -> Breakdown:
        """Return the first units of `rest`. Several causes are undone in their booked order."""
        if units == self.rest_units:
            return self.rest
        # The original may be a return that was not restocked, and so changed no stock. Two of its
        # units are then {returned: 2, not_restocked: -2}.
        if not self.rest_change:
            return _first_units(self.not_restocked, units) | {causes.NOT_RESTOCKED: -units}
        if self.rest_change > 0:
            return _first_units(self.rest, units)
        return negated(_first_units(negated(self.rest), units))


class _Taken(msgspec.Struct, gc=False):
    """The shipped units that one reversal has taken back."""

    units: int
    unsold: Breakdown


class ReversalTracer:
    """Follows reversals at one level."""

    def __init__(self, outlines: Outlines, level: LevelKey) -> None:
        self._outlines = outlines
        self._level = level
        self._originals: dict[tuple[int, LevelKey], _Original] = {}

    def trace(self, step: OutlineStep, delta: int, depth: int = 0) -> Traced:
        """Return the breakdown and the reference of any line."""
        outline = self._outlines.get(step.reverses) if depth < DEPTH_MAX else None
        # The line reverses nothing, or its original is gone, or the series is too long to follow.
        if outline is None:
            return Traced(_without_original(step, delta), step.reference)
        traced = _from_outline(step, outline, delta)
        if traced is None:
            traced = self._from_lines(step, outline, delta, depth)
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
            # With several originals at this level, it is unknown to which one the line belongs.
            outline = self._outlines.get(targets.pop()) if len(targets) == 1 else None
            if outline is None or not outline.has_already_counted:
                break
            seq = outline.seq
            steps = self._steps_at(seq)
            references = {step.reference for step in steps if step.kind == Kind.ALREADY_COUNTED}
            # If that line has no reference either, it may inherit one, so the loop goes further
            # back.
            if references != {""}:
                return _only(references)
        return ""

    def _steps_at(self, seq: int) -> list[OutlineStep]:
        return [step for step, _ in self._outlines.lines(seq).deltas.get(self._level, ())]

    def _from_lines(self, step: OutlineStep, outline: Outline, delta: int, depth: int) -> Traced:
        lines = self._outlines.lines(outline.seq)
        if step.is_marked_return or self._level not in lines.deltas:
            sku, _ = self._level  # The goods may have left another location.
            reference = _only(lines.sale_references.get(sku, set()))
            if delta:
                unsold = self._unsold_arriving(step, delta, depth)
                return Traced(_of_shipped(step, outline, delta, unsold), reference)
        else:
            reference = _only(self._original(outline.seq, depth).references)
        return Traced(self._breakdown(step, outline, delta, depth), reference)

    def _breakdown(self, step: OutlineStep, outline: Outline, delta: int, depth: int) -> Breakdown:
        original = self._original(outline.seq, depth)
        taken = self._taken(step, depth)
        of_shipped = _of_shipped(step, outline, taken.units, taken.unsold)
        # Shipped goods were taken back, but the stock is unchanged, so they were not restocked. If
        # the original also moved other goods here, a correction may instead have undone both: +2
        # for a shipment and -2 for a receipt.
        if taken.units and not delta and (step.is_marked_return or not original.rest):
            return of_shipped | {causes.NOT_RESTOCKED: -taken.units}
        # The original only shipped from this level, so the whole delta is shipped goods.
        if original.shipped and not original.rest:
            return _of_shipped(step, outline, delta, taken.unsold)
        of_rest = self._undone_rest(step, original, delta - taken.units)
        resold = of_rest.get(causes.SOLD, 0)
        if resold > 0:  # The original had restored a sale, whose goods can be returned too.
            cause = _cause_for_sale(step, outline)
            of_rest = combined(of_rest, {causes.SOLD: -resold}, {cause: resold})
        return combined(of_shipped, of_rest)

    def _taken(self, step: OutlineStep, depth: int) -> _Taken:
        """Return what a reversal has taken back of the goods that left this level."""
        original = self._original(step.reverses, depth)
        before, after = self._reversed(step, original.shipped, is_major=original.is_sale_major)
        unsold = combined(original.unsold_among(after), negated(original.unsold_among(before)))
        return _Taken(after - before, unsold)

    def _unsold_arriving(self, step: OutlineStep, delta: int, depth: int) -> Breakdown:
        """Return the unsold units among those that a return brings here, from whichever level."""
        lines = self._outlines.lines(step.reverses)
        sku, _ = self._level
        if sku not in lines.unsold_skus:
            return {}
        own = self._taken(step, depth)
        if own.units == delta:
            return own.unsold
        # The return has named this location for all of its goods.
        sources = [self._at(level) for level in lines.shipping_levels.get(sku, ())]
        return combined(*[source._taken(step, depth).unsold for source in sources])

    def _at(self, level: LevelKey) -> ReversalTracer:
        """Return a tracer for another level, which shares what this one has read."""
        tracer = ReversalTracer(self._outlines, level)
        tracer._originals = self._originals
        return tracer

    def _undone_rest(self, step: OutlineStep, original: _Original, delta: int) -> Breakdown:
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

    def _reversed(self, step: OutlineStep, units: int, *, is_major: bool) -> tuple[int, int]:
        """Return how many of a line's units had been reversed before a step, and after it."""
        if not units:
            return 0, 0
        before, after = self._outlines.lines(step.seq).totals[step.index]
        return (
            before.of(self._level, units, is_major=is_major),
            after.of(self._level, units, is_major=is_major),
        )

    def _original(self, seq: int, depth: int) -> _Original:
        if (seq, self._level) in self._originals:
            return self._originals[seq, self._level]
        report_work()
        lines = self._outlines.lines(seq)
        original = _Original(lines.shipped.get(self._level, 0))
        for step, delta in lines.deltas.get(self._level, ()):
            # `shipped` is 0 if the command also counted this level. Its sale is then in `rest`.
            if step.kind in SALE_KINDS and original.shipped:
                original.references.add(step.reference)
                cause = step.cause_of_line(delta)
                if cause != causes.SOLD:
                    original.unsold = combined(original.unsold, {cause: -delta})
            elif step.kind != Kind.ALREADY_COUNTED:
                traced = self.trace(step, delta, depth + 1)
                original.rest = combined(original.rest, traced.breakdown)
                original.references.add(traced.reference)
                not_restocked = -traced.breakdown.get(causes.NOT_RESTOCKED, 0)
                # This step took back shipped goods without restocking them. Its delta does not show
                # those units, but `rest_units` needs them for a partial reversal.
                if not_restocked > 0 and self._originals[step.reverses, self._level].shipped:
                    taken_back = _first_units(traced.breakdown, not_restocked)
                    original.not_restocked = combined(original.not_restocked, taken_back)
        self._originals[seq, self._level] = original
        return original


def _from_outline(step: OutlineStep, original: Outline, delta: int) -> Traced | None:
    """Trace the reversal of a command whose lines are all alike, or else return None."""
    if original.cause is None or original.reference is None:
        return None
    if delta:
        return Traced({cause_of_undoing(step, original): delta}, original.reference)
    if original.only_ships:
        return None  # Only the totals show how many units were not restocked.
    return Traced({}, original.reference)


def _without_original(step: OutlineStep, delta: int) -> Breakdown:
    """Return the breakdown of a line that reverses nothing, or a command that is gone."""
    if step.kind != Kind.REVERSE:
        return combined({step.cause_of_line(delta): delta})
    # Even without the original, the mark shows that shipped goods have come back.
    if step.is_marked_return and delta > 0:
        return {causes.SOLD if _withdraws_sale(step) else causes.RETURNED: delta}
    return causes.evident_breakdown("reverse", reasons.meaning_of(step.reason), delta)


def cause_of_undoing(step: OutlineStep, original: Outline) -> str:
    """Return the cause of reversing a command whose operations all have the same cause."""
    assert original.cause is not None
    if original.cause == causes.SOLD and original.only_ships:
        return _cause_for_sale(step, original)
    return original.cause


def _of_shipped(step: OutlineStep, original: Outline, units: int, unsold: Breakdown) -> Breakdown:
    """Return the breakdown of taking back shipped units, of which all but `unsold` were sold."""
    sold = units - sum(unsold.values())
    return combined({_cause_for_sale(step, original): sold}, unsold)


def _cause_for_sale(step: OutlineStep, original: Outline) -> str:
    """Return the cause of reversing sold goods."""
    if _withdraws_sale(step):
        return causes.SOLD
    if step.is_marked_return or reasons.meaning_of(step.reason) == reasons.RETURNED:
        return causes.RETURNED
    # Any other stated reason, such as "too small", also means a return. Without a reason, the
    # reversal is a correction, which lowers the units sold.
    if original.only_ships and step.reason:
        return causes.RETURNED  # Protocol 3 did not mark its returns.
    return causes.SOLD


def _withdraws_sale(step: OutlineStep) -> bool:
    """Return whether a reversal says that the goods were not sold after all."""
    if step.reverses_counts:
        return True  # Such a reversal is a correction, whatever its reason.
    return reasons.meaning_of(step.reason) in (reasons.CORRECTION, reasons.CANCELLED)


def _first_units(breakdown: Breakdown, units: int) -> Breakdown:
    """Return the first units of a breakdown's positive causes, in their booked order."""
    part = {}
    for cause, change in breakdown.items():
        part[cause] = min(units, max(0, change))
        units -= part[cause]
    return part


def _only(references: set[str]) -> str:
    """Return the only reference, or "" if there is none or there are several."""
    return min(references) if len(references) == 1 else ""
