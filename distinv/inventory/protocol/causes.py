"""The causes into which `LedgerEntry.breakdown` divides a change of stock."""

from __future__ import annotations

from functools import lru_cache
from typing import TypeAlias

from distinv.inventory.protocol import history, reasons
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

_SHIPPING_KINDS = [history.KIND_NAMES[kind] for kind in history.SALE_KINDS]
_BY_KIND = dict.fromkeys(_SHIPPING_KINDS, SOLD) | {
    history.KIND_NAMES[Kind.RECEIVE]: RECEIVED,
    history.KIND_NAMES[Kind.TRANSFER]: TRANSFERRED,
    history.KIND_NAMES[Kind.APPLY_COUNT]: COUNTED,
    history.KIND_NAMES[Kind.ALREADY_COUNTED]: COUNTED,
    history.KIND_NAMES[Kind.REVERSE]: UNKNOWN,
}
_OF_SHIPMENT = {
    reasons.LOSS: ADJUSTED,
    reasons.CORRECTION: ADJUSTED,
    reasons.COUNT: ADJUSTED,
    reasons.CANCELLED: ADJUSTED,
    reasons.RETURNED: RECEIVED,
    reasons.TRANSFER: TRANSFERRED,
}
_BY_MEANING = dict.fromkeys(_SHIPPING_KINDS, _OF_SHIPMENT) | {
    "receive": {
        reasons.COUNT: ADJUSTED,
        reasons.CANCELLED: SOLD,
        reasons.RETURNED: RETURNED,
        reasons.TRANSFER: TRANSFERRED,
    },
    "adjust": {reasons.RETURNED: UNKNOWN},
    "set_on_hand": {reasons.COUNT: COUNTED},
}
"""For each kind, the meanings of a reason that override `_BY_KIND`."""


@lru_cache(maxsize=256)  # This runs for every entry that is read.
def cause_of(kind: str, reason: str) -> str:
    """Return the cause of a movement, or `UNKNOWN` if its kind and reason are not enough.

    A reversal needs the reversed command. An `adjust` with the reason "returned" needs the sign of
    each line, which `evident_breakdown` has.
    """
    usual = _BY_KIND.get(kind, ADJUSTED)
    return _BY_MEANING.get(kind, {}).get(reasons.meaning_of(reason), usual)


def evident_breakdown(kind: str, reason: str, delta: int) -> Breakdown:
    """Return the breakdown of an entry, as far as the entry itself shows it."""
    cause = cause_of(kind, reason)
    if cause == UNKNOWN and reasons.meaning_of(reason) == reasons.RETURNED:
        if delta > 0:
            cause = RETURNED
        elif kind == "adjust":
            cause = RECEIVED
    if delta or cause == UNKNOWN:
        return {cause: delta}
    return {}


def combined(*parts: Breakdown) -> Breakdown:
    """Return the sum of breakdowns."""
    total: Breakdown = {}
    for part in parts:
        for cause, units in part.items():
            total[cause] = total.get(cause, 0) + units
    return {cause: units for cause, units in total.items() if units or cause == UNKNOWN}


def negated(breakdown: Breakdown) -> Breakdown:
    return {cause: -units for cause, units in breakdown.items()}
