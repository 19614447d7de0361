"""The causes into which `LedgerEntry.breakdown` divides a change of stock."""

from __future__ import annotations

from typing import TypeAlias

from distinv.inventory.protocol import history
from distinv.inventory.protocol.kinds import Kind

RECEIVED = "received"
SOLD = "sold"
RETURNED = "returned"
NOT_RESTOCKED = "not_restocked"
TRANSFERRED = "transferred"
ADJUSTED = "adjusted"
COUNTED = "counted"
UNKNOWN = "unknown"

Breakdown: TypeAlias = dict[str, int]
"""Signed units by cause. Only `UNKNOWN` can have 0, because it may hide units that cancel out."""

_BY_KIND = {history.KIND_NAMES[kind]: SOLD for kind in history.SALE_KINDS} | {
    history.KIND_NAMES[Kind.RECEIVE]: RECEIVED,
    history.KIND_NAMES[Kind.TRANSFER]: TRANSFERRED,
    history.KIND_NAMES[Kind.APPLY_COUNT]: COUNTED,
    history.KIND_NAMES[Kind.ALREADY_COUNTED]: COUNTED,
    history.KIND_NAMES[Kind.REVERSE]: UNKNOWN,
}
_LOSSES = frozenset(["damaged", "expired", "shrinkage", "own use"])
"""The reasons with which the page writes goods off. Goods that are shipped so were not sold."""


def cause_of(kind: str, reason: str) -> str:
    """Return the cause of a movement. A reversal's is unknown without the reversed command."""
    if kind == "receive" and reason == history.RETURNED:
        return RETURNED
    if kind == "set_on_hand" and reason == history.COUNT:
        return COUNTED
    cause = _BY_KIND.get(kind, ADJUSTED)
    if cause == SOLD and reason in _LOSSES:
        return ADJUSTED
    return cause


def evident_breakdown(kind: str, reason: str, delta: int) -> Breakdown:
    """Return the breakdown of an entry, as far as the entry itself shows it."""
    cause = cause_of(kind, reason)
    if cause != UNKNOWN:
        return {cause: delta} if delta else {}
    if reason == history.RETURNED and delta > 0:
        return {RETURNED: delta}
    return {UNKNOWN: delta}


def combined(*parts: Breakdown) -> Breakdown:
    """Return the sum of breakdowns."""
    total: Breakdown = {}
    for part in parts:
        for cause, units in part.items():
            total[cause] = total.get(cause, 0) + units
    return {cause: units for cause, units in total.items() if units or cause == UNKNOWN}


def negated(breakdown: Breakdown) -> Breakdown:
    return {cause: -units for cause, units in breakdown.items()}
