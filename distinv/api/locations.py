"""Client-side logic for `put_location`: the fallback for older servers, and the warning.

This module does no I/O.
"""

from __future__ import annotations

import warnings
from collections.abc import Iterable
from typing import Any, TypeVar

from attrs import evolve

from distinv.api.builders.base import Call
from distinv.api.caller_warnings import frames_to_caller
from distinv.inventory.protocol.commands import (
    DeleteLocation,
    EnsureLocation,
    Operation,
    PutLocation,
)
from distinv.inventory.protocol.outcomes import Accepted
from distinv.model import Location

T = TypeVar("T")


class LocationReopenedWarning(UserWarning):
    """`put_location` made an existing location sellable because `sellable` was omitted.

    Pass `sellable=None` to leave an existing location unchanged, or `sellable=True` if the change
    is intended.
    """


def needs_fallback(call: Call[Any]) -> bool:
    """Return whether the command contains `EnsureLocation`, which older servers do not support."""
    return any(isinstance(each, EnsureLocation) for each in call.operations)


def without_ensure(call: Call[T], existing: Iterable[Location]) -> Call[T]:
    """Replace each `EnsureLocation` with an equivalent `PutLocation`, which older servers
    support.
    """
    sellable = {each.name: each.sellable for each in existing}
    operations: list[Operation] = []
    for each in call.operations:
        if isinstance(each, EnsureLocation):
            operations.append(PutLocation(each.name, sellable.get(each.name, True), each.about))
            continue
        if isinstance(each, PutLocation):
            sellable[each.name] = each.sellable
        elif isinstance(each, DeleteLocation):
            sellable.pop(each.name, None)
        operations.append(each)
    return evolve(call, operations=tuple(operations))


def with_outcome(call: Call[T]) -> Call[tuple[T, Accepted]]:
    """Wrap a call so that it returns the raw outcome along with its usual result."""
    changed: Call[Any] = call
    return evolve(changed, read=lambda accepted, key: (call.read(accepted, key), accepted))


def warn_if_reopened(call: Call[Any], accepted: Accepted) -> None:
    """Warn if an existing location became sellable because the caller omitted `sellable`."""
    if accepted.replayed:
        return
    closed = {row.name for row in accepted.locations if not row.sellable}
    sellable = {row.name: row.sellable for row in accepted.locations}
    for name in call.sellable_by_default:
        if name in closed and sellable[name]:
            message = (
                f"put_location made the existing location {name!r} sellable. Pass sellable=None "
                "to leave an existing location unchanged, or sellable=True if this is intended."
            )
            warnings.warn(message, LocationReopenedWarning, stacklevel=frames_to_caller())
