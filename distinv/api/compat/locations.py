"""The fallback of `put_location` for servers of releases 0.1 and 0.2."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, TypeVar

from attrs import evolve

from distinv.api.builders.base import Call
from distinv.inventory.protocol.commands import (
    DeleteLocation,
    EnsureLocation,
    Operation,
    PutLocation,
)
from distinv.model import Location

T = TypeVar("T")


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
