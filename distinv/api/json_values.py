"""Conversion of results and errors to JSON values, for the command line and HTTP."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from functools import cache
from typing import Any

import attrs

from distinv.errors import (
    CountBelowCommitted,
    DistinvError,
    IdempotencyKeyReused,
    InsufficientStock,
    OutcomeUnknown,
    Overloaded,
    QuantityExceeded,
    ReservationClosed,
    StaleVersion,
    WatchCompacted,
)

_SCALARS = frozenset({str, int, bool, type(None)})


@cache
def _field_names(kind: type) -> tuple[str, ...] | None:
    return tuple(attrs.fields_dict(kind)) if attrs.has(kind) else None


def plain(value: Any) -> Any:
    """Convert a model value to JSON-compatible types. Times become ISO 8601 strings."""
    kind: type = type(value)
    if kind in _SCALARS:
        return value
    if (names := _field_names(kind)) is not None:
        return {name: plain(getattr(value, name)) for name in names}
    if isinstance(value, Mapping):
        return {str(name): plain(part) for name, part in value.items()}
    if isinstance(value, list | tuple):
        return [plain(part) for part in value]
    if isinstance(value, frozenset):
        return sorted(value)
    if isinstance(value, datetime):
        return value.isoformat()
    return value


def plain_error(error: DistinvError) -> dict[str, Any]:
    """Return an error's code and details, without its message, as a JSON-compatible dict."""
    found: dict[str, Any] = {"code": error.code, "retryable": error.retryable}
    if error.seq is not None:
        found["seq"] = error.seq
    match error:
        case InsufficientStock() | CountBelowCommitted() | QuantityExceeded():
            found["shortages"] = plain(error.shortages)
        case StaleVersion():
            found["current"] = plain(error.current)
        case ReservationClosed():
            found["state"] = error.state
        case IdempotencyKeyReused():
            found["original_seq"] = error.original_seq
        case Overloaded():
            found["retry_after"] = error.retry_after
        case OutcomeUnknown():
            found["idempotency_key"] = error.idempotency_key
        case WatchCompacted():
            found["oldest_token"] = error.oldest_token
    return found
