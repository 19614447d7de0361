"""The sellable stock of many items, with a bound on the number of levels that one query reads."""

from collections.abc import Iterator, Mapping

from distinv.config import Limits
from distinv.errors import TooManyLines
from distinv.inventory.protocol.queries import SellableQuery
from distinv.inventory.protocol.sellable import sellable_units
from distinv.inventory.state.cells import COUNT_MAX, LocationCell
from distinv.inventory.state.tables import FEW_LOCATIONS, Tables

LEVELS_MAX = 20_000
"""This is not a setting, so that a server with short pages refuses no more than the others."""


def sellable_stock(tables: Tables, query: SellableQuery, limits: Limits) -> tuple[int, ...]:
    """Return the units of each SKU. Raises UnknownItem, UnknownLocation or TooManyLines."""
    for sku in query.skus:
        tables.item(sku)
    locations = None
    if query.locations is not None:
        locations = {name: tables.location(name) for name in query.locations}
    elif tables.count_locations() <= FEW_LOCATIONS:
        locations = {location.name: location for location in tables.locations()}
    # Lookups try every pair, even one without a level: 100 items at 4 locations take 400. If those
    # are too many, reading only the levels that exist keeps the work bounded.
    if locations is not None and len(query.skus) * len(locations) <= limits.page_scan_rows:
        totals = _look_up(tables, query, locations)
    else:
        totals = _scan(tables, query, locations, LEVELS_MAX)
    return tuple(min(total, COUNT_MAX) for total in totals)


def _look_up(
    tables: Tables, query: SellableQuery, locations: Mapping[str, LocationCell]
) -> Iterator[int]:
    """Yield each item's total from its level at every location, whether or not it was used."""
    for name, location in locations.items():
        if location.sellable:
            tables.preload(query.skus, name)
    for sku in query.skus:
        yield sellable_units(sku, locations, tables.level, query.keep)


def _scan(
    tables: Tables, query: SellableQuery, locations: Mapping[str, LocationCell] | None, most: int
) -> Iterator[int]:
    """Yield each item's total from its stored levels. None stands for all locations."""
    tables.write()
    find_location = tables.find_location if locations is None else locations.get
    scanned = 0
    for sku in query.skus:
        total = 0
        for row in tables.database.levels.scan((sku,), (sku,)):
            scanned += 1
            if scanned > most:
                raise TooManyLines(
                    f"These items have more than {most} stock levels. Ask for fewer SKUs at a time."
                )
            location = find_location(row[1])
            # The location is None if it has been deleted, or if the query does not name it.
            if location is not None and location.sellable:
                total += max(0, tables.available_in(row) - query.keep)
        yield total
