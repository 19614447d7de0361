"""The changes and signals that a watch reports, without their resume tokens."""

from collections.abc import Sequence
from typing import Any

from distinv.testing.reference.inheritance import watched_entries
from distinv.testing.reference.rows import Row
from distinv.testing.reference.state import Effects, Signals, State
from distinv.wire.versions import Since


def change_of(state: State) -> Row:
    """Return the single change that reports all operations of the last command, or an expiry."""
    effects = state.effects
    operations = _reported_operations(effects)
    # The reason and the reference are those of the operations that affected stock, if any did.
    described = [about for index, about in operations.items() if index in effects.touched_by]
    described += effects.implied
    if not described:
        described = list(operations.values())
    lines = []
    for key, delta in effects.moved.items():
        line = state.levels[key] | {"delta": delta}
        del line["version"], line["projected"], line["uncovered"]
        lines.append(line)
    return {
        "seq": state.seq,
        "at": state.time_us,
        "kind": _common_value([*operations.values(), *effects.implied], "kind", "execute"),
        "subjects": [row for _, row in effects.subjects],
        "reason": _common_value(described, "reason", otherwise=""),
        "reference": _common_value(described, "reference", otherwise=None),
        "lines": lines,
        "entries": watched_entries(state, effects),
    }


def _reported_operations(effects: Effects) -> dict[int, Row]:
    """Return the operations that describe a command to a watch, by their index.

    Applying a stocktake may release reservations, so any release in its command counts as a part
    of the stocktake.
    """
    operations = dict(enumerate(effects.operations))
    if not effects.has_operation("apply_count"):
        return operations
    return {index: about for index, about in operations.items() if about["kind"] != "release"}


def _common_value(rows: Sequence[Row], name: str, otherwise: Any) -> Any:
    """Return the value of a field if all rows agree on it."""
    first = rows[0][name]
    if all(row[name] == first for row in rows):
        return first
    return otherwise


def raise_stock_signals(state: State) -> list[Row]:
    """Return a signal for each item that has run low, run out or come back since the last call.

    Only items with a reorder point have signals.
    """
    raised = []
    recovered = []
    for sku in sorted(state.reorder_points):
        row = state.threshold(sku)
        before = state.signals.get(sku, Signals())
        now = Signals(is_low=row["available"] <= row["reorder_point"], is_out=row["available"] <= 0)
        state.signals[sku] = now
        if now.is_low and not before.is_low:
            raised.append(signal(state, "low_stock", row))
        if now.is_out and not before.is_out:
            raised.append(signal(state, "out_of_stock", row))
        if before.is_out and not now.is_out:
            raised.append(signal(state, "back_in_stock", row))
        if before.is_low and not now.is_low and state.protocol >= Since.RECOVERY_SIGNALS:
            recovered.append(signal(state, "no_longer_low", row))
    return raised + recovered


def signal(state: State, kind: str, subject: Row, reference: str | None = None) -> Row:
    """Return a change that moves nothing, and only draws attention to its subject."""
    return {
        "seq": state.seq,
        "at": state.time_us,
        "kind": kind,
        "subjects": [subject],
        "reason": "",
        "reference": reference,
        "lines": [],
        "entries": [],
    }
