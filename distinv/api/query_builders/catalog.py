"""Builders of the queries for items, locations and reorder points."""

from typing import Any, Unpack

from distinv.api.arguments import exact_int, text
from distinv.api.query_builders.base import PreparedQuery, ReadOptions, prepare, prepare_page
from distinv.api.values import item_of, location_of, low_stock_of, reorder_of
from distinv.errors import InvalidRequest
from distinv.inventory.protocol import queries, query_results
from distinv.inventory.protocol.gtins import gtin_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Cursor, Item, Location, LowStock, Page, Reorder

__all__ = [
    "find_items",
    "get_item",
    "get_reorder_point",
    "list_items",
    "list_locations",
    "list_low_stock",
    "list_reorder_points",
    "list_reorders",
]


def get_item(sku: str, **options: Unpack[ReadOptions]) -> PreparedQuery[Item]:
    """Get an item from the catalog.

    Args:
        sku: SKU of the item.
        **options: See `ReadOptions`.

    Raises:
        UnknownItem: The item does not exist.
    """
    return prepare(
        queries.ItemQuery(text(sku)), options, lambda answer: item_of(answer.items[0], answer.seq)
    )


def find_items(code: str, **options: Unpack[ReadOptions]) -> PreparedQuery[list[Item]]:
    """Find the items that have a barcode.

    The search covers each item's `barcodes`, and its attributes "barcode", "ean", "gtin" and "upc".
    A SKU that looks like a GTIN counts as a barcode too.

    A GTIN is the product number in an EAN or UPC barcode, and has 8 digits or 11 to 14. Its leading
    zeros are ignored. Other codes must match exactly.

    If nothing matches, the search looks for a GTIN with a valid check digit inside the code. This
    covers UPC-E, hyphenated ISBNs, the AIM prefixes that some scanners add, GS1-128 and GS1 Digital
    Link.

    In a GS1 code, the GTIN may follow a field of variable length, such as the lot number. The
    scanner must then send the separator character (GS), or brackets as in
    `(10)LOT7(01)04006381333931`.

    Args:
        code: The barcode, as a string.
        **options: See `ReadOptions`.

    Returns:
        Up to 1,000 items, sorted by SKU. Several items may share a barcode.
    """
    if isinstance(code, str) and ("\x1d" in code or len(code) > LIMITS.sku_chars):
        code = gtin_of(code) or code  # Such a scan is not valid in a query.
    return prepare(
        queries.BarcodeQuery(text(code)),
        options,
        lambda answer: [item_of(row, answer.seq) for row in answer.items],
    )


def list_items(
    prefix: str = "", after: Cursor | None = None, limit: int = 100, **options: Unpack[ReadOptions]
) -> PreparedQuery[Page[Item]]:
    """List the items in the catalog, sorted by SKU.

    Args:
        prefix: List only SKUs that start with this prefix.
        after: Start after this cursor, which is the previous page's `next` or a SKU.
        limit: Maximum number of items in the page, up to 1,000.
        **options: See `ReadOptions`.
    """
    if after is not None and not isinstance(after, str):
        raise InvalidRequest("`after` must be a SKU, or the `next` cursor of a previous page.")
    query = queries.ItemListQuery(text(prefix), text(after), exact_int(limit))
    return prepare_page(query, options, lambda page: [item_of(row, page.seq) for row in page.items])


def list_locations(**options: Unpack[ReadOptions]) -> PreparedQuery[tuple[Location, ...]]:
    """List all locations, sorted by name.

    Args:
        **options: See `ReadOptions`.
    """
    return prepare(
        queries.LocationsQuery(),
        options,
        lambda answer: tuple(location_of(row) for row in answer.locations),
    )


def list_low_stock(
    prefix: str = "", after: Cursor | None = None, limit: int = 100, **options: Unpack[ReadOptions]
) -> PreparedQuery[Page[LowStock]]:
    """List the items that are at or below their reorder point, sorted by SKU.

    Args:
        prefix: List only SKUs that start with this prefix.
        after: Start after this cursor, which is the previous page's `next` or a SKU.
        limit: Maximum number of items in the page, up to 1,000.
        **options: See `ReadOptions`.
    """
    return _thresholds(queries.LowStockQuery, prefix, after, limit, options)


def list_reorder_points(
    prefix: str = "", after: Cursor | None = None, limit: int = 100, **options: Unpack[ReadOptions]
) -> PreparedQuery[Page[LowStock]]:
    """List all items that have a reorder point, whether or not they are low, sorted by SKU.

    Args:
        prefix: List only SKUs that start with this prefix.
        after: Start after this cursor, which is the previous page's `next` or a SKU.
        limit: Maximum number of items in the page, up to 1,000.
        **options: See `ReadOptions`.
    """
    return _thresholds(queries.ReorderPointsQuery, prefix, after, limit, options)


def _thresholds(
    kind: type[queries.LowStockQuery],
    prefix: str,
    after: Cursor | None,
    limit: int,
    options: ReadOptions,
) -> PreparedQuery[Page[LowStock]]:
    if after is not None and not isinstance(after, str):
        raise InvalidRequest("`after` must be a SKU, or the `next` cursor of a previous page.")
    query = kind(text(prefix), text(after), exact_int(limit))
    return prepare_page(query, options, lambda page: map(low_stock_of, page.rows))


def get_reorder_point(sku: str, **options: Unpack[ReadOptions]) -> PreparedQuery[int | None]:
    """Get the reorder point of an item, or None if it has none.

    Args:
        sku: SKU of the item.
        **options: See `ReadOptions`.

    Raises:
        UnknownItem: The item does not exist.
    """
    # Only the catalog can tell an unknown item from one without a reorder point.
    if_absent = prepare(queries.ItemQuery(text(sku)), options, lambda _: None)

    def read(page: query_results.LowStocks) -> Any:
        return next((row.reorder_point for row in page.rows if row.sku == sku), if_absent)

    # A SKU sorts before all others that start with it.
    return prepare(queries.ReorderPointsQuery(text(sku), None, 1), options, read)


def list_reorders(
    prefix: str = "",
    location: str | None = None,
    after: Cursor | None = None,
    limit: int = 100,
    **options: Unpack[ReadOptions],
) -> PreparedQuery[Page[Reorder]]:
    """List reorder points with the quantities to order now, which may be 0, sorted by SKU.

    Args:
        prefix: List only SKUs that start with this prefix.
        location: List the points of this location, instead of those of whole items.
        after: Start after this cursor, which is the previous page's `next` or a SKU.
        limit: Maximum number of items in the page, up to 1,000.
        **options: See `ReadOptions`.
    """
    query = queries.ReordersQuery(text(prefix), text(location), text(after), exact_int(limit))
    return prepare_page(
        query, options, lambda page: [reorder_of(row, query.location) for row in page.rows]
    )
