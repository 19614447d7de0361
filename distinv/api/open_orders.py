"""The message for a command that cannot lower the stock because open orders need the units.

Servers reject such a command like a sale, with the wanted and the available units. The rejection is
replicated state and cannot change, so the client reads the levels and rewords only the message.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple, TypeAlias

from distinv._util.messages import set_text
from distinv.api import query_builders
from distinv.api.arguments import Timeout, seconds_of
from distinv.api.backend import Backend
from distinv.api.query_builders import PreparedQuery
from distinv.errors import CountBelowCommitted, DistinvError, InsufficientStock
from distinv.inventory.protocol.commands import Kind, Operation
from distinv.inventory.protocol.rejections import SHORTAGES, Reason, reason_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Level, Shortage

_TIMEOUT_S = 1.0
"""An outage must not hold up the rejection for long."""

ShortageError: TypeAlias = InsufficientStock | CountBelowCommitted

_SETTING = (Kind.SET_ON_HAND, Kind.APPLY_COUNT)
_LOWERING = (*_SETTING, Kind.ADJUST, Kind.TRANSFER, Kind.REVERSE)
_REASONS = (*SHORTAGES, Reason.BELOW_COMMITTED, Reason.SEVERAL_BELOW_COMMITTED)
_RULE = "Units that open orders have reserved or committed are not available."


class Obstacle(NamedTuple):
    """The figures of a level that could be lowered if it had no open orders."""

    on_hand: int
    target: int
    ordered: int


def obstacles_of(error: ShortageError) -> dict[Shortage, Obstacle]:
    """Return the shortages that `explain_open_orders` has traced to open orders."""
    obstacles: dict[Shortage, Obstacle] = vars(error).get("_obstacles", {})
    return obstacles


async def explain_open_orders(
    backend: Backend, operations: Sequence[Operation], error: ShortageError, timeout: Timeout = None
) -> None:
    """Reword the error if open orders caused it. A rejected sale stays as it is, at no cost."""
    reason, _ = reason_of(error)
    if reason not in _REASONS or operations[error.operation].kind not in _LOWERING:
        return
    levels = await _read_levels(backend, error.shortages, timeout)
    obstacles = _obstacles_among(levels, error)
    if operations[error.operation].kind not in _SETTING:
        for shortage, level in zip(error.shortages, levels, strict=False):
            # Ending the orders would not help, because their units pay off the shortfall first.
            if shortage.requested > level.on_hand - level.shortfall:
                obstacles.pop(shortage, None)
    if obstacles:
        vars(error)["_obstacles"] = obstacles
        set_text(error, _reworded(error))
    elif _may_have_orders(levels, operations):
        set_text(error, f"{error} {_RULE}")


async def read_obstacles(backend: Backend, error: ShortageError) -> dict[Shortage, Obstacle]:
    """Return the shortages of a command other than a sale that open orders have caused."""
    return _obstacles_among(await _read_levels(backend, error.shortages), error)


def _obstacles_among(levels: Sequence[Level], error: ShortageError) -> dict[Shortage, Obstacle]:
    obstacles = {}
    for shortage, level in zip(error.shortages, levels, strict=False):
        ordered = level.committed
        if isinstance(error, InsufficientStock):
            ordered += level.reserved
        # Earlier operations of the command, or later commands, can make the level differ.
        is_as_rejected = level.on_hand - ordered == shortage.available
        target = level.on_hand - shortage.requested
        if is_as_rejected and target >= 0:
            obstacles[shortage] = Obstacle(level.on_hand, target, ordered)
    return obstacles


async def _read_levels(
    backend: Backend, shortages: Sequence[Shortage], timeout: Timeout = None
) -> Sequence[Level]:
    """Return the levels of the first shortages, or none if they cannot be read."""
    keys = [(short.sku, short.location) for short in shortages[: LIMITS.lines_per_command]]
    query = query_builders.levels(keys, timeout=_short_timeout(timeout))
    return await _try_query(backend, query) or ()


def _may_have_orders(levels: Sequence[Level], operations: Sequence[Operation]) -> bool:
    if not levels:
        return True
    if any(operation.kind == Kind.RESERVE for operation in operations):
        return True
    return any(level.reserved or level.committed for level in levels)


def _reworded(error: ShortageError) -> str:
    """Return a message that describes the first obstacle, and keeps any advice of the old one."""
    shortage, obstacle = next(iter(obstacles_of(error).items()))
    state = "committed" if isinstance(error, CountBelowCommitted) else "reserved or committed"
    text = (
        f"Cannot lower the stock of {shortage.sku!r} at {shortage.location!r} from "
        f"{obstacle.on_hand} to {obstacle.target}, because open orders have "
        f"{obstacle.ordered} {state}."
    )
    if len(error.shortages) > 1:
        text += f" In all, {len(error.shortages)} levels are short."
    reason, values = reason_of(error)
    advice = str(error).removeprefix(reason.template.format(*values))
    return text + advice


def _short_timeout(of_command: Timeout) -> float:
    """Return the timeout for a query that only improves the message."""
    if of_command is None:
        return _TIMEOUT_S
    return min(_TIMEOUT_S, seconds_of(of_command))


async def _try_query[T](backend: Backend, query: PreparedQuery[T]) -> T | None:
    """Return the result of a query, or None if it fails or the caller may not read."""
    if backend.claims is None or backend.claims.may("read"):
        with suppress(DistinvError):
            return await backend.query(query)
    return None
