"""Use queries to predict whether a partition would reject its share of a command."""

from collections.abc import Mapping
from functools import partial
from itertools import batched

from attrs import evolve
from msgspec.structs import replace

from distinv.api import query_builders
from distinv.api.shortages import shortage_error
from distinv.errors import DistinvError
from distinv.inventory.protocol import commands as c
from distinv.inventory.protocol.declarations import ItemEntry, Stock
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.rejections import Reason, error_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import MAIN, Level, Shortage
from distinv.partitions.requests import PartitionRequests
from distinv.partitions.results import NO_SEQ, may_be_late


async def precheck(
    requests: PartitionRequests, number: int, share: Mapping[int, c.Operation]
) -> None:
    """Raise the error for an unknown name, a discontinued item or insufficient stock, if any."""
    named = {index: _levels_named(operation) for index, operation in share.items()}
    keys = list(dict.fromkeys(key for changes in named.values() for key in changes))
    skus = list(dict.fromkeys(sku for sku, _ in keys))
    for operation in share.values():
        if isinstance(operation, c.DeleteLocation):
            await _check_empty(requests, number, operation.name)

    # Query even if there are no SKUs, to confirm that the partition is reachable.
    unknown = await requests.query(number, query_builders.unknown(skus))
    for index, operation in share.items():
        for sku, _ in named[index]:
            _check_item(sku, operation, index, unknown)

    levels = await _read_levels(requests, number, keys)
    for index, operation in share.items():
        spares_backorders = await _spares_backorders(requests, number, operation)
        shortages = _try_on_levels(
            operation, named[index], levels, spares_backorders=spares_backorders
        )
        if shortages:
            error = shortage_error(shortages, seq=NO_SEQ)
            error.operation = index
            raise error


async def _read_levels(
    requests: PartitionRequests, number: int, keys: list[LevelKey]
) -> dict[LevelKey, Level]:
    """Read levels, in as many queries as the limit requires. Raises UnknownLocation."""
    levels: dict[LevelKey, Level] = {}
    for part in batched(keys, LIMITS.lines_per_command):
        prepared = query_builders.levels(part)
        for level in await requests.query(number, prepared):
            levels[level.sku, level.location] = level
    return levels


async def _spares_backorders(
    requests: PartitionRequests, number: int, operation: c.Operation
) -> bool:
    """Return whether an operation must leave the units for which backorders wait."""
    if not isinstance(operation, c.Transfer):
        return isinstance(operation, c.Ship)
    locations = await requests.query(number, query_builders.list_locations())
    return any(each.name == operation.destination and each.sellable for each in locations)


def _try_on_levels(
    operation: c.Operation,
    changes: Mapping[LevelKey, Stock],
    levels: dict[LevelKey, Level],
    *,
    spares_backorders: bool,
) -> list[Shortage]:
    """Return an operation's shortages, and update `levels` for the operations that follow it."""
    shortages = []
    for key, change in changes.items():
        level = levels[key]
        delta = change.delta
        if change.on_hand is not None:  # The operation sets the quantity, instead of moving units.
            delta = change.on_hand - level.on_hand
        if spares_backorders:
            supply = level.available
        else:
            supply = level.on_hand - level.reserved - level.committed
        if supply + delta < 0:
            shortages.append(Shortage(*key, -delta, supply))
        # Later operations cannot rely on units that a count may already contain.
        if delta < 0 or not may_be_late(operation):
            levels[key] = _after_movement(level, delta)
    return shortages


def _after_movement(level: Level, delta: int) -> Level:
    """Return a level after a movement. Incoming units first pay off its shortfall."""
    paid = min(max(delta, 0), level.shortfall)
    return evolve(level, on_hand=level.on_hand + delta - paid, shortfall=level.shortfall - paid)


def _levels_named(operation: c.Operation) -> dict[LevelKey, Stock]:
    """Return the stock levels that an operation uses, together with the net change to each
    level.
    """
    levels: dict[LevelKey, Stock] = {}
    for target in operation.touches():
        if isinstance(target, ItemEntry) and not target.may_create:
            target = Stock(target.sku, MAIN)  # This changes nothing, but requires the item.
        if isinstance(target, Stock):
            key = target.sku, target.location
            before = levels[key].delta if key in levels else 0
            levels[key] = replace(target, delta=before + target.delta)
    return levels


def _check_item(
    sku: str, operation: c.Operation, index: int, unknown: query_builders.UnknownNames
) -> None:
    if sku in unknown.skus:
        raise _rejection(Reason.NO_ITEM, sku, index)
    if sku in unknown.discontinued and isinstance(operation, c.Receive):
        raise _rejection(Reason.DISCONTINUED, sku, index)


async def _check_empty(requests: PartitionRequests, number: int, location: str) -> None:
    """Raise the error for deleting a location with stock, backorders or a shortfall."""
    if location == MAIN:
        return  # Every partition rejects deleting the main location anyway.
    async for page in requests.pages(number, partial(query_builders.list_levels, "", location)):
        if any(level.on_hand for level in page):
            raise _rejection(Reason.LOCATION_HAS_STOCK, location, 0)
        if any(level.waiting for level in page):
            raise _rejection(Reason.HAS_BACKORDERS, location, 0)
        if any(level.shortfall for level in page):
            raise _rejection(Reason.HAS_SHORTFALL, location, 0)


def _rejection(reason: Reason, name: str, index: int) -> DistinvError:
    error = error_of(reason, name)
    error.seq, error.operation = NO_SEQ, index
    return error
