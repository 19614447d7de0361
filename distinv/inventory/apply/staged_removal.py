"""Dividing the removal of one large record into steps.

A record must be replayed and deleted in a single step (invariant 3 of `state.horizon`). Most of the
work, however, is reading and writing its opening balances, one row each. Earlier steps therefore
copy these rows into the `StagingTable`, the replay changes them, and later steps write them back.

The number of steps depends only on the record's size. The keys that `_balances_used` predicts
affect only how evenly the work is spread.
"""

from distinv.inventory.database.opening import BalanceKey, balance_key
from distinv.inventory.database.replay import StoredReplay
from distinv.inventory.protocol.history import Effect, Kind, Record, changes_counts
from distinv.inventory.protocol.outcomes import CountRow, ReservationRow, ThresholdRow

_STEPS_MAX = 4
"""Each step reads and writes the whole stage. With this many, the replay is the longest anyway."""


def steps_for(record: Record, replay: StoredReplay, step_lines: int) -> int:
    """Return the number of steps that reading a record's balances takes. Writing takes as many."""
    lines = 0
    for effect in record.effects:
        if effect.kind != Kind.KEY:  # Servers that were upgraded from schema 2 disagree about keys.
            lines += max(1, len(effect.lines)) + len(_counted_levels(effect, replay))
    return min((lines + step_lines - 1) // step_lines, _STEPS_MAX)


def open_stage(record: Record, replay: StoredReplay, *, reads: int, writes: int) -> None:
    """Plan to read and write a record's balances in these numbers of steps."""
    keys: list[BalanceKey] = []
    for effect in record.effects:
        keys += _balances_used(effect, replay)
    replay.stage.open(keys, reads=reads, writes=writes)


def _balances_used(effect: Effect, replay: StoredReplay) -> list[BalanceKey]:
    levels = [(line.sku, line.location) for line in effect.lines]
    keys = [balance_key("levels", level) for level in levels]
    if changes_counts(effect) or effect.kind == Kind.REVERSE:
        counted = _counted_levels(effect, replay) or levels
        keys += [balance_key("last_counts", level) for level in counted]
    if effect.item is not None:
        keys.append(balance_key("items", effect.item.sku))
    if isinstance(effect.subject, ThresholdRow):
        keys.append(balance_key("thresholds", effect.subject.sku))
    if isinstance(effect.subject, ReservationRow):
        keys.append(balance_key("reservations", effect.subject.id))
    return keys


def _counted_levels(effect: Effect, replay: StoredReplay) -> list[tuple[str, str]]:
    """Return the levels of the stocktake that an effect applies, including unchanged ones."""
    if effect.kind != Kind.APPLY_COUNT or not isinstance(effect.subject, CountRow):
        return []
    stocktake = replay.counts.get(effect.subject.id, effect.subject)
    return [(line.sku, stocktake.location) for line in stocktake.lines]
