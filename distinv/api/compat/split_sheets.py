"""Resolve the key of a count sheet that was sent in parts, on servers before release 0.5."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, TypeAlias

from attrs import evolve

from distinv.api import query_builders
from distinv.api.query_builders import PreparedQuery
from distinv.api.values import Resolution
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.split_sheets import LAST_HALF, is_mark, key_of_half

RunQuery: TypeAlias = Callable[[PreparedQuery[Any]], Awaitable[Any]]


async def last_part(found: Resolution, query: RunQuery) -> Resolution | None:
    """Follow the marks to the outcome of the last part. Return None if that part is missing."""
    last = found
    while isinstance(last.outcome, Accepted) and await _is_mark(last.outcome, query):
        key = key_of_half(last.key, last.outcome.seq, LAST_HALF)
        last = await query(query_builders.resolve(key))
        if last.outcome is None:
            return None
    return evolve(last, key=found.key)


async def _is_mark(accepted: Accepted, query: RunQuery) -> bool:
    """Look for the reason of a mark in the history, if the command has counted a single line."""
    if not any(len(stocktake.lines) == 1 for stocktake in accepted.counts):
        return False
    history = await query(query_builders.command_at(accepted.seq))
    return any(is_mark(effects_of(row)) for row in history.rows)
