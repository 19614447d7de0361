"""Compare a batch with the command for which an earlier run has used its key."""

from collections import Counter
from collections.abc import Iterable, Iterator

from attrs import evolve
from msgspec.structs import replace

from distinv.api.history.commands import PastCommand, PastEffect
from distinv.files.booking.history.marks import imported_kind, read_mark
from distinv.files.booking.jobs.batching import Batch
from distinv.files.reading.rows.import_rows import key_of
from distinv.inventory.protocol.commands import (
    Kind,
)
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.reasons import COUNT, meaning_of


def has_same_movements(batch: Batch, earlier: PastCommand, kind: str) -> bool:
    """Compare a batch with a command, except for the marks, whose spans depend on the clock.

    A file is the same file, whichever reference was typed for the rows that state none.
    """
    references = {row.about.reference for row in batch.rows}
    reasons = {row.about.reason for row in batch.rows}
    units: Counter[tuple[LevelKey, str, str]] = Counter()
    for row in batch.rows:
        units[key_of(row), row.about.reference, row.about.reason] += row.quantity
    for effect in earlier.operations:
        about = effect.about
        is_correction = effect.kind == Kind.ADJUST and read_mark(about.note).document.origin
        if not effect.lines:
            return False
        reason = about.reason if about.reason in reasons else ""
        reference = about.reference if about.reference in references else ""
        for line in effect.lines_outside_transit:
            if imported_kind(effect.kind_name, line.delta) != kind and not is_correction:
                return False
            units[(line.sku, line.location), reference, reason] -= line.delta
    return not any(units.values())


def variants_of(batch: Batch, earlier: PastCommand) -> Iterator[Batch]:
    """Yield the forms in which an earlier run of any release may have sent a batch."""
    file = read_mark(earlier.operations[0].about.note).document.file  # It may have been renamed.
    for reference in _default_references(batch, earlier):
        for variant in batch, _with_undated_counts(batch, earlier), _without_times(batch):
            yield evolve(variant, reference=reference, file=file)


def _default_references(batch: Batch, earlier: PastCommand) -> list[str]:
    """Return the references that an earlier run may have given to the rows without one.

    A file is the same file, whichever reference was typed for it.
    """
    references = {""}
    level = next((key_of(row) for row in batch.rows if not row.about.reference), None)
    for effect in earlier.effects:
        if level in affected_levels([effect]):
            references.add(effect.about.reference)
    return sorted(references)


def _without_times(batch: Batch) -> Batch:
    """Return the batch as it is sent if the file's dates are not used, as by release 1.1."""
    rows = []
    for row in batch.rows:
        reason = "" if row.about.reason == COUNT else row.about.reason
        rows.append(replace(row, about=replace(row.about, reason=reason, occurred=None)))
    return evolve(batch, rows=rows)


def _with_undated_counts(batch: Batch, earlier: PastCommand) -> Batch:
    """Return the batch as releases up to 0.5 sent it: a row with the reason "Count" had no time."""
    spellings = {
        (line.sku, line.location): effect.reason
        for effect in earlier.effects
        if effect.kind == Kind.SET_ON_HAND and effect.reason != COUNT
        for line in effect.lines
    }
    rows = []
    for row in batch.rows:
        spelling = spellings.get(key_of(row), "")
        # The earlier command has another spelling of "count" for this level, so the row is rebuilt
        # with that spelling and without its time.
        if row.about.reason == COUNT and meaning_of(spelling) == COUNT:
            row = replace(row, about=replace(row.about, reason=spelling, occurred=None))
        rows.append(row)
    return evolve(batch, rows=rows)


def affected_levels(effects: Iterable[PastEffect]) -> set[LevelKey]:
    """Return the levels that a command changed or counted. A saved item has the location "".

    The history has no line numbers, so a rerun tells by these levels which rows were sent.
    """
    levels: set[LevelKey] = set()
    for effect in effects:
        if effect.item is not None:
            levels.add((effect.item.sku, ""))
        levels.update((line.sku, line.location) for line in effect.lines)
        if (stocktake := effect.stocktake) is not None:
            levels.update((line.sku, stocktake.location) for line in stocktake.lines)
    return levels
