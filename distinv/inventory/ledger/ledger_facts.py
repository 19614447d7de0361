"""The facts about ledger entries that their own rows do not show.

They are derived when the ledger is read. The stored rows therefore stay as released clients expect
them, and the history of earlier releases has the facts too. Only reversals and counts need any,
and the movements whose cause differs from `causes.evident_cause`.
"""

import msgspec
from msgspec.structs import asdict, replace

from distinv._util.long_work.signs_of_life import reporting_work
from distinv.config import Limits
from distinv.errors import StoreDamaged
from distinv.inventory.ledger.inheritance_index import InheritanceIndex
from distinv.inventory.ledger.ledger_cache import SizedCache
from distinv.inventory.ledger.ledger_outlines import Outline, Outlines, OutlineStep, may_need_facts
from distinv.inventory.ledger.ledger_references import ReferenceSearch
from distinv.inventory.ledger.ledger_reversals import ReversalTracer, cause_of_undoing
from distinv.inventory.ledger.ledger_undos import is_undo, share_of
from distinv.inventory.protocol import causes
from distinv.inventory.protocol.history import (
    COUNT,
    KIND_NAMES,
    Kind,
    Record,
    decode_effects,
    ledger_rows,
)
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.query_results import (
    CommandFacts,
    EntryFacts,
    History,
    HistoryRow,
    HistoryWithFacts,
    LedgerRow,
    row_checksum,
)
from distinv.inventory.state.tables import Tables

_KINDS = frozenset([Kind.REVERSE.value, Kind.APPLY_COUNT.value, Kind.SET_ON_HAND.value])
KINDS_WITH_FACTS = frozenset(KIND_NAMES[kind] for kind in [*sorted(_KINDS), Kind.ALREADY_COUNTED])

_CACHED_BYTES = 16 << 20
_ENTRY_BYTES = 300
_ROW_BYTES = 50
_HISTORY_ENTRIES_MAX = 5_000
"""Number of explained entries after which a page of history ends, to bound its cost."""


class LedgerFacts:
    def __init__(self, tables: Tables) -> None:
        self._outlines = Outlines(tables)
        self._tables = tables
        self._commands: SizedCache[tuple[int, int], CommandFacts] = SizedCache(_CACHED_BYTES)
        """Facts of recently watched commands, so that only the first subscriber pays for them."""
        self.inheritance_index = InheritanceIndex(tables, self._outlines)
        self._search: ReferenceSearch | None = None
        """The latest search. Without the index, each page would otherwise start from scratch."""

    def _key(self, seq: int) -> tuple[int, int]:
        """Return a command's cache key. Archiving an original changes its reversals' facts."""
        return seq, self._tables.ledger.horizon.seq

    def search(self, reference: str) -> ReferenceSearch:
        self.inheritance_index.add_new()
        if self._search is None or not self._search.is_valid_for(reference):
            self._search = ReferenceSearch(self._tables.ledger, self._outlines, reference)
        return self._search

    def of(self, row: LedgerRow, number: int) -> EntryFacts | None:
        """Return the facts of an entry, given its index among the entries of its command."""
        cached = self._commands.get(self._key(row.seq))
        if cached is None:
            return self._derive(row, number)
        # A single element is shared by all entries of the command.
        facts = cached.entries[number if len(cached.entries) > 1 else 0]
        if facts is None or not facts.cause:
            return facts
        # Spell out shared facts, so that a page's bytes do not depend on what is cached.
        breakdown = {facts.cause: row.delta} if row.delta else {}
        return EntryFacts(facts.reverses, breakdown, facts.reference)

    def under(
        self, reference: str, row: LedgerRow, number: int
    ) -> tuple[LedgerRow, EntryFacts | None] | None:
        """Return an entry with another reference or none, as far as it counts for `reference`."""
        shown = row.reference
        if not shown and (facts := self.of(row, number)):
            shown = facts.reference
            if shown == reference:
                return row, facts
        if is_undo(shown):
            return share_of(self._outlines, row, number, reference)
        return None

    def _derive(self, row: LedgerRow, number: int) -> EntryFacts | None:
        if causes.may_override_evident(row.kind, row.reason):
            return self._of_reason(row, number)
        if row.kind not in KINDS_WITH_FACTS:
            return None
        # A `set_on_hand` has a time of counting only if its reason makes it a physical count.
        if row.kind == "set_on_hand" and (row.reason != COUNT or row.occurred_at_us is None):
            return None  # The entry itself shows the time of a count that is not dated.
        # The only possible fact of such a line is an inherited reference.
        if row.kind == "already_counted" and row.reference:
            return None
        self._outlines.focus_on(row.seq)
        outline = self._outlines.get(row.seq)
        if outline is None:
            return None
        step = outline.step_of(number)
        level = row.sku, row.location
        if step.reverses:
            traced = ReversalTracer(self._outlines, level).trace(step, row.delta)
            inherited = "" if row.reference else traced.reference
            return EntryFacts(step.reverses, traced.breakdown, inherited)
        if step.kind == Kind.ALREADY_COUNTED:
            return self._of_already_counted(outline, level)
        if step.stocktake:
            return EntryFacts(counted_us=self._outlines.counted_us(step.stocktake, row.sku))
        return EntryFacts(counted_us=step.counted_us)

    def _of_reason(self, row: LedgerRow, number: int) -> EntryFacts | None:
        self._outlines.focus_on(row.seq)
        outline = self._outlines.get(row.seq)
        if outline is None:
            return None
        step = outline.step_of(number)
        cause = step.cause_of_line(row.delta)
        if cause == step.evident_cause:
            return None
        return EntryFacts(breakdown=causes.combined({cause: row.delta}))

    def _of_already_counted(self, outline: Outline, level: LevelKey) -> EntryFacts | None:
        if outline.cause is not None:
            return None  # The command reverses nothing.
        reference = ReversalTracer(self._outlines, level).reference_of_already_counted(outline.seq)
        return EntryFacts(reference=reference)

    def added_to(self, history: History, limits: Limits) -> History:
        """Return a page of history with its facts. The page may be shortened to make room."""
        commands: list[CommandFacts] = []
        room_bytes = limits.message_bytes * 3 // 4
        entries = 0
        for index, row in enumerate(history.rows):
            room_bytes -= _ROW_BYTES + len(row.body)
            facts = self._of_command(row) if may_need_facts(row.body, _KINDS) else None
            if facts is not None:
                room_bytes -= len(msgspec.msgpack.encode(facts))
                entries += len(facts.entries)
                if room_bytes >= 0:  # A huge row must go without its facts, or it would never fit.
                    commands.append(facts)
            # This row is left to the next page. The first row stays, so that the position advances.
            if room_bytes < 0 and index > 0:
                history = _shortened(history, index)
                break
            if entries >= _HISTORY_ENTRIES_MAX:
                history = _shortened(history, index + 1)
                break
        if not commands:
            return history
        return HistoryWithFacts(**asdict(history), facts=tuple(commands))

    def _of_command(self, row: HistoryRow) -> CommandFacts | None:
        cached = self._commands.get(self._key(row.seq))
        if cached is not None:
            # A command without facts is cached too, so that it is not examined again.
            return cached if any(cached.entries) else None
        try:
            facts = self._derive_all(row)
        except StoreDamaged:
            return None  # Damage to an old command must not stop those who follow the stock.
        command = CommandFacts(row.seq, facts)
        size_bytes = min(_ENTRY_BYTES * len(facts), _CACHED_BYTES // 2)
        self._commands.put(self._key(row.seq), command, size_bytes)
        return command if any(facts) else None

    def _derive_all(self, row: HistoryRow) -> tuple[EntryFacts | None, ...]:
        shared = self._shared(row)
        if shared is not None:
            return (shared,)
        record = Record(row.seq, row.time_us, row.actor, decode_effects(row.seq, row.body))
        entries = reporting_work(ledger_rows(record))
        return tuple([self._derive(entry, number) for number, entry in enumerate(entries)])

    def _shared(self, row: HistoryRow) -> EntryFacts | None:
        """Return the facts of all entries, if the command is one operation with uniform lines."""
        outline = self._outlines.focus_on_row(row.seq, row.body)
        if len(outline.steps) != 1:
            return None
        (step,) = outline.steps
        if step.reverses:
            return self._of_plain_undo(step, row)
        if step.cause is not None and step.cause != step.evident_cause:
            return EntryFacts(cause=step.cause)
        if step.stocktake:
            times = self._outlines.count_times(step.stocktake)
            # The result is a single time only if all lines were counted at the same time.
            if isinstance(times, int):
                return EntryFacts(counted_us=times)
        return None

    def _of_plain_undo(self, step: OutlineStep, row: HistoryRow) -> EntryFacts | None:
        original = self._outlines.get(step.reverses)
        # If the original's operations differ in reference or cause, each line must be traced.
        if original is None or original.reference is None:
            return None
        if original.cause is None:
            return None
        if original.only_ships:
            lines = decode_effects(row.seq, row.body)[step.index].lines
            if not all(line.delta > 0 for line in lines):
                return None  # Some goods were taken back without being restocked.
        cause = cause_of_undoing(step, original)
        inherited = "" if step.reference else original.reference
        return EntryFacts(step.reverses, reference=inherited, cause=cause)


def _shortened(history: History, length: int) -> History:
    if length == len(history.rows):
        return history
    last = history.rows[length - 1]
    return replace(
        history,
        rows=history.rows[:length],
        end=(last.seq, last.number),
        end_checksum=row_checksum(last.time_us, last.body),
    )
