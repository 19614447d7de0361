"""Detects the undo of an import that a client before protocol 8 would book wrongly.

Clients of releases up to 0.7 need this module.

An undo must skip a level that has since been overwritten. These clients check that only where the
import changed `on_hand`, and so not where all of its units went into a shortfall.
"""

from __future__ import annotations

from collections import Counter

from distinv._util.work import report_work
from distinv.inventory.ledger.ledger_table import LedgerTable
from distinv.inventory.protocol.commands import Command, ReverseLines
from distinv.inventory.protocol.history import UNDO_REFERENCE, Kind, Record, is_count
from distinv.inventory.protocol.level_key import LevelKey


def undos_in(command: Command) -> list[ReverseLines]:
    """Return the reversals with which a command undoes an import."""
    return [
        operation
        for operation in command.operations
        if type(operation) is ReverseLines and operation.about.reference.startswith(UNDO_REFERENCE)
    ]


def misses_overwrite(ledger: LedgerTable, undo: ReverseLines) -> bool:
    """Return whether a reversal includes an overwritten level that its sender has not checked."""
    record = ledger.record(undo.seq)
    if record is None:
        return False
    levels = _unchecked_levels(record)
    if undo.lines:
        levels &= {(line.sku, line.location) for line in undo.lines}
    for location in sorted({location for _, location in levels}):
        for seq in ledger.landmark_candidates(location, undo.seq + 1):
            report_work()
            later = None if seq is None else ledger.record(seq)
            # An overwrite that has been reversed is no longer in force.
            if later and levels & _overwritten_levels(later) and not ledger.reverser_of(later.seq):
                return True
    return False


def _unchecked_levels(record: Record) -> set[LevelKey]:
    """Return the levels at which a command changed the shortfall, but not `on_hand`."""
    changes: Counter[LevelKey] = Counter()
    short = []
    for effect in record.effects:
        for line in effect.lines:
            changes[line.sku, line.location] += line.delta
            if effect.kind == Kind.SHORTFALL:
                short.append((line.sku, line.location))
    return {level for level in short if not changes[level]}


def _overwritten_levels(record: Record) -> set[LevelKey]:
    """Return the levels of a command's plain sets. A count absorbs a correction by itself."""
    return {
        (line.sku, line.location)
        for effect in record.effects
        if effect.kind == Kind.SET_ON_HAND and not is_count(effect)
        for line in effect.lines
    }
