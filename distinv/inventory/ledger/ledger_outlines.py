"""Cached views of past commands, from which `ledger_facts` explains their entries.

An *outline* has a command's operations without their lines, so it is small even for a large
delivery. It explains most entries. The lines are decoded only for the others.
"""

from bisect import bisect_left, bisect_right
from operator import attrgetter

import msgspec

from distinv._util.long_work.signs_of_life import report_work
from distinv.errors import StoreDamaged
from distinv.inventory.ledger.ledger_blocks import Row
from distinv.inventory.ledger.ledger_cache import SizedCache
from distinv.inventory.protocol import causes, reasons
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.history import (
    DEFAULT_REASONS,
    KIND_NAMES,
    ORDER_KEY,
    SALE_KINDS,
    Counted,
    KeyUse,
    Kind,
    LineEffect,
    PartlyReversed,
    Record,
    Reversed,
    Subject,
    decode_effects,
    shipped_by,
)
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import CountRow
from distinv.inventory.state.side_tables import Quantities
from distinv.inventory.state.tables import Tables

_OUTLINES_CACHED_BYTES = 8 << 20
_LINES_CACHED_BYTES = 16 << 20
_TIMES_CACHED_BYTES = 8 << 20
_ROWS_CACHED_BYTES = 8 << 20
_STEP_BYTES = 400
_LEVEL_BYTES = 400
_TIME_BYTES = 120
_ROW_BYTES = 200
_ARRAY_OF_ONE = 0x91
"""First byte of a row with one effect. The effect's array header and its kind follow."""
_REVERSE = Kind.REVERSE.value
_TAKING_BACK = (reasons.RETURNED, reasons.CORRECTION, reasons.CANCELLED)


class _Effect(msgspec.Struct, array_like=True, gc=False):
    """An `Effect` whose lines stay encoded."""

    kind: int
    about: Metadata
    lines: list[msgspec.Raw]
    item: msgspec.Raw
    location: msgspec.Raw
    subject: Subject | None = None
    recounts: msgspec.Raw = msgspec.Raw()
    is_return: bool | None = None


class _EffectStart(msgspec.Struct, array_like=True, gc=False):
    kind: int


class _EffectAbout(_EffectStart, gc=False):
    about: Metadata


class _Reason(msgspec.Struct, array_like=True, gc=False):
    reason: str = ""


class _EffectReason(_EffectStart, gc=False):
    about: _Reason


_decode_reasons = msgspec.msgpack.Decoder(list[_EffectReason]).decode
_decode_abouts = msgspec.msgpack.Decoder(list[_EffectAbout]).decode
_decode_effects = msgspec.msgpack.Decoder(list[_Effect]).decode
_decode_line = msgspec.msgpack.Decoder(LineEffect).decode
_decode_starts = msgspec.msgpack.Decoder(list[_EffectStart]).decode
_FIRST_ENTRY = attrgetter("first_entry")


class OutlineStep(msgspec.Struct, gc=False):
    """An effect of a kind that can move stock."""

    seq: int
    index: int
    """Index among all effects of the command."""
    first_entry: int
    """Index of the first line among the `ledger_rows` of the command."""
    kind: int
    reason: str
    reference: str
    is_marked_return: bool
    cause: str | None
    """The cause of all lines. None for a reversal, and if the lines have several causes."""
    reverses: int = 0
    stocktake: int = 0
    counted_us: int = 0
    reverses_counts: bool = False

    def cause_of_line(self, delta: int) -> str:
        if self.cause is not None:
            return self.cause
        return causes.cause_of(KIND_NAMES[self.kind], self.reason, is_decrease=delta < 0)

    @property
    def evident_cause(self) -> str:
        return causes.evident_cause(KIND_NAMES[self.kind], self.reason)


class Outline(msgspec.Struct, gc=False):
    seq: int
    steps: list[OutlineStep]
    cause: str | None
    """The `OutlineStep.cause` that all operations share. None if they differ or only some ship."""
    reference: str | None
    """The reference that all operations share, or None."""
    has_already_counted: bool
    entries: int = 0
    """Number of the command's ledger entries."""
    only_ships: bool = False
    """Whether all operations ship goods, for whatever reason."""

    def step_of(self, entry: int) -> OutlineStep:
        return self.steps[bisect_right(self.steps, entry, key=_FIRST_ENTRY) - 1]


class ReversedTotals:
    """The units of a command that had been reversed at some point; see `apply.allowances`."""

    def __init__(self, stored: Quantities | None) -> None:
        """`stored` is None if everything had been reversed."""
        self._is_whole = stored is None
        self._units: dict[tuple[LevelKey, bool], int] = {}
        for sku, location, signed_units in stored or ():
            self._units[(sku, location), signed_units > 0] = abs(signed_units)

    def of(self, level: LevelKey, units: int, *, is_major: bool) -> int:
        """Return the reversed part of a line that has `units` in all."""
        if self._is_whole:
            return units
        return min(units, self._units.get((level, is_major), 0))


class CommandLines:
    """The movements of a command, by level."""

    def __init__(self, outline: Outline, record: Record, tables: Tables) -> None:
        self.shipped = shipped_by(record)
        self.shipping_levels: dict[str, list[LevelKey]] = {}
        """The levels from which each SKU was shipped."""
        for sku, location in self.shipped:
            self.shipping_levels.setdefault(sku, []).append((sku, location))
        self.unsold_skus: set[str] = set()
        """The SKUs that were shipped with a reason that means no sale."""
        self.deltas: dict[LevelKey, list[tuple[OutlineStep, int]]] = {}
        self.sale_references: dict[str, set[str]] = {}
        """The references under which each SKU was sold."""
        self.totals: dict[int, tuple[ReversedTotals, ReversedTotals]] = {}
        """The reversed command's totals before and after each reversal, by effect."""
        self.size_bytes = 0
        self._latest: dict[int, ReversedTotals] = {}
        for step in outline.steps:
            if step.kind == Kind.SHORTFALL:
                continue
            effect = record.effects[step.index]
            self.size_bytes += _LEVEL_BYTES * len(effect.lines)
            for line in effect.lines:
                self.deltas.setdefault((line.sku, line.location), []).append((step, line.delta))
                if step.kind in SALE_KINDS:
                    self.sale_references.setdefault(line.sku, set()).add(step.reference)
            if step.kind in SALE_KINDS and step.cause != causes.SOLD:
                self.unsold_skus.update([line.sku for line in effect.lines])
            if step.reverses:
                self._add_totals(step, effect.subject, tables)

    def _add_totals(self, step: OutlineStep, subject: Subject | None, tables: Tables) -> None:
        # If the command reverses one seq twice, the second step starts from the first one's totals.
        before = self._latest.get(step.reverses)
        if before is None:
            stored: Quantities = ()
            if tables.ledger.index is not None:  # Older schemas have no partial reversals.
                _, stored = tables.partial_reversals.get(step.reverses, step.seq - 1)
            before = ReversedTotals(stored)
            self.size_bytes += _LEVEL_BYTES * len(stored)
        after = ReversedTotals(None)
        if isinstance(subject, PartlyReversed):
            after = ReversedTotals(subject.lines)
            self.size_bytes += _LEVEL_BYTES * len(subject.lines)
        self._latest[step.reverses] = after
        self.totals[step.index] = before, after


class Outlines:
    """Reader of outlines and lines. Commands never change, so its caches affect only costs."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        self._outlines: SizedCache[int, Outline] = SizedCache(_OUTLINES_CACHED_BYTES)
        self._lines: SizedCache[int, CommandLines] = SizedCache(_LINES_CACHED_BYTES)
        self._times: SizedCache[int, int | dict[str, int]] = SizedCache(_TIMES_CACHED_BYTES)
        self._rows: dict[int, Row] = {}
        """The rows of recent blocks, because reads alternate between reversals and originals."""
        self._rows_bytes = 0
        self._focus = 0
        self._pinned_outlines: dict[int, Outline] = {}
        self._pinned_lines: dict[int, CommandLines] = {}

    def focus_on(self, seq: int) -> None:
        """Keep all that is read for this command, until the focus moves to another.

        If its originals did not fit into the caches, each of its entries would decode them again.
        """
        if seq != self._focus:
            self._focus = seq
            self._pinned_outlines = {}
            self._pinned_lines = {}

    def focus_on_row(self, seq: int, body: bytes) -> Outline:
        """Like `focus_on`, for a caller that has the row. Return the row's outline."""
        self.focus_on(seq)
        self._pinned_outlines[seq] = _outline(seq, body)
        return self._pinned_outlines[seq]

    def get(self, seq: int) -> Outline | None:
        """Return the outline of a command, or None if the command is archived or lost."""
        if seq <= self._tables.ledger.horizon.seq:
            return None
        outline = self._pinned_outlines.get(seq) or self._outlines.get(seq)
        if outline is None:
            body = self._body(seq)
            if body is None:
                return None
            outline = _outline(seq, body)
            self._outlines.put(seq, outline, _STEP_BYTES * len(outline.steps))
        self._pinned_outlines[seq] = outline
        return outline

    def lines(self, seq: int) -> CommandLines:
        """Return the lines of a command that has an outline."""
        lines = self._pinned_lines.get(seq) or self._lines.get(seq)
        if lines is None:
            outline = self.get(seq)
            body = self._body(seq)
            if outline is None or body is None:
                raise StoreDamaged(f"the ledger row at seq {seq} is missing")
            lines = CommandLines(
                outline, Record(seq, 0, "", decode_effects(seq, body)), self._tables
            )
            self._lines.put(seq, lines, lines.size_bytes)
        self._pinned_lines[seq] = lines
        return lines

    def counted_us(self, stocktake: int, sku: str) -> int:
        """Return the time of a line of an applied stocktake, or 0 if it is unknown."""
        times = self.count_times(stocktake)
        return times if isinstance(times, int) else times.get(sku, 0)

    def count_times(self, stocktake: int) -> int | dict[str, int]:
        """Return the time that all lines of a stocktake share, or else their times by SKU."""
        times = self._times.get(stocktake)
        if times is None:
            row = self._tables.counts.get(stocktake)
            if row is None:
                return 0
            times = {line.sku: line.time_us for line in row.lines}
            # Without the cap, a huge stocktake would evict itself, and be read for each line.
            size_bytes = min(_TIME_BYTES * len(times), _TIMES_CACHED_BYTES // 2)
            if len(set(times.values())) == 1:
                times = row.lines[0].time_us
                size_bytes = 0
            self._times.put(stocktake, times, size_bytes)
        return times

    def _body(self, seq: int) -> bytes | None:
        report_work()
        unwritten = self._tables.ledger.new
        index = bisect_left(unwritten, (seq,))
        # Watchers get a command before its row is written. Number 0 rules out an expiry row.
        if index < len(unwritten) and unwritten[index][:2] == (seq, 0):
            return unwritten[index][-1]
        row = self._rows.get(seq) or self._read(seq)
        return None if row is None else row[-1]

    def _read(self, seq: int) -> Row | None:
        if self._rows_bytes > _ROWS_CACHED_BYTES:
            self._rows = {}
            self._rows_bytes = 0
        block: dict[int, Row] = {}
        row = self._tables.ledger.reader.distant_row(seq, block)
        self._rows.update(block)
        self._rows_bytes += sum([_ROW_BYTES + len(body) for _, _, _, body in block.values()])
        return row


def has_kind(body: bytes, kinds: frozenset[int]) -> bool:
    """Return whether a row has an effect of these kinds. Damage is left to the full decoding."""
    try:
        starts = _decode_starts(body)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return False
    return not kinds.isdisjoint([start.kind for start in starts])


def may_need_facts(body: bytes, kinds: frozenset[int]) -> bool:
    """Like `has_kind`, but also true if a reason may override an effect's evident cause."""
    try:
        effects = _decode_reasons(body)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return has_kind(body, kinds)
    for effect in effects:
        if effect.kind in kinds:
            return True
        reason = effect.about.reason
        if reason and causes.may_override_evident(KIND_NAMES.get(effect.kind, ""), reason):
            return True
    return False


def may_inherit_reference(body: bytes) -> bool:
    """Return whether a row has a reversal, and an effect without a reference."""
    try:
        if body[0] == _ARRAY_OF_ONE and body[2] != _REVERSE:
            return False  # This rules out most rows without decoding them.
        effects = _decode_abouts(body)
    except msgspec.MsgspecError, ValueError, IndexError, RecursionError:
        return True  # Reading the outline reports the damage.
    for effect in effects:
        if not effect.about.reference:
            return _REVERSE in [each.kind for each in effects]
    return False


def _outline(seq: int, body: bytes) -> Outline:
    outline = Outline(seq, [], cause=None, reference=None, has_already_counted=False)
    try:
        effects = _decode_effects(body)
        for index, effect in enumerate(effects):
            # Only the kinds that can change `on_hand` have a default reason.
            if effect.kind in DEFAULT_REASONS:
                outline.steps.append(_step(seq, index, outline.entries, effect))
                outline.entries += len(effect.lines)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise StoreDamaged(f"the ledger row at seq {seq} is damaged: {error}") from error
    _keep_sales(outline.steps, effects)
    step_causes = set()
    ships = set()
    references = set()
    for step in outline.steps:
        # These two kinds only follow from other movements, so they do not make a command mixed.
        if step.kind == Kind.ALREADY_COUNTED:
            outline.has_already_counted = True
        elif step.kind != Kind.SHORTFALL:
            step_causes.add(step.cause)
            ships.add(step.kind in SALE_KINDS)
            references.add(step.reference)
    outline.only_ships = ships == {True}
    # A `ship` of damaged goods and an `adjust` have the same cause. They still count as mixed,
    # because shipped goods are reversed apart from the rest.
    if len(step_causes) == 1 and len(ships) == 1:
        outline.cause = step_causes.pop()
    if len(references) == 1:
        outline.reference = references.pop()
    return outline


def _keep_sales(steps: list[OutlineStep], effects: list[_Effect]) -> None:
    """Give a shipment its evident cause if its reason is about goods that came back.

    An exchange or a rebooking often has one reason for the whole command. Likewise, a row of an
    orders file has one reason for both its sale and its return.
    """
    shipments = [step for step in steps if step.kind in SALE_KINDS and step.cause != causes.SOLD]
    if not shipments:
        return
    is_imported = _is_imported_order(effects)
    taken_back = {reasons.meaning_of(step.reason) for step in steps if _takes_back(step)}
    for step in shipments:
        # An exchange with the reason "returned" takes back one mug and ships another. That shipment
        # is a sale, although its reason alone would mean a return to the supplier.
        if is_imported or reasons.meaning_of(step.reason) in taken_back:
            step.cause = step.evident_cause


def _is_imported_order(effects: list[_Effect]) -> bool:
    for effect in effects:
        if isinstance(effect.subject, KeyUse):
            return effect.subject.key.startswith(ORDER_KEY)
    return False


def _takes_back(step: OutlineStep) -> bool:
    if step.kind in (Kind.REVERSE, Kind.RECEIVE):
        return reasons.meaning_of(step.reason) in _TAKING_BACK
    return step.cause == causes.RETURNED


def _cause_of_all_lines(effect: _Effect) -> str | None:
    if effect.kind == _REVERSE:
        return None
    kind = KIND_NAMES[effect.kind]
    reason = effect.about.reason
    cause = causes.cause_of(kind, reason)
    # Only in this case does the cause depend on a line's sign. With the reason "returned", an
    # `adjust` of +2 came from a customer, and one of -2 went back to the supplier.
    if effect.kind != Kind.ADJUST or cause != causes.RETURNED:
        return cause
    directions = {_decode_line(line).delta < 0 for line in effect.lines}
    if len(directions) != 1:
        return None
    return causes.cause_of(kind, reason, is_decrease=directions.pop())


def _step(seq: int, index: int, first_entry: int, effect: _Effect) -> OutlineStep:
    step = OutlineStep(
        seq,
        index,
        first_entry,
        effect.kind,
        effect.about.reason,
        effect.about.reference,
        is_marked_return=bool(effect.is_return),
        cause=_cause_of_all_lines(effect),
    )
    subject = effect.subject
    if isinstance(subject, (Reversed, PartlyReversed)):
        step.reverses = subject.seq
        step.reverses_counts = len(effect.recounts) > 1  # An empty array is encoded in one byte.
    elif isinstance(subject, CountRow):
        step.stocktake = subject.id
    elif isinstance(subject, Counted):
        step.counted_us = subject.time_us
    return step
