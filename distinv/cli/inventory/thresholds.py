"""Commands that set reorder points and list low stock."""

from __future__ import annotations

import argparse

from distinv.cli.inventory.common import (
    add_command,
    add_limit,
    add_local,
    add_metadata,
    metadata_of,
    parse_line,
    read_options_of,
    read_pages,
    show,
    show_receipt,
)
from distinv.cli.options import Commands, with_client
from distinv.errors import InvalidRequest

_COLUMNS = ("sku", "available", "reorder_point")


def add_to(commands: Commands) -> None:
    low = add_command(
        commands, "low-stock", _low_stock, "list items at or below their reorder point"
    )
    low.add_argument("--prefix", default="", help="only SKUs that start with this prefix")
    add_limit(low)
    add_local(low)
    point = add_command(
        commands, "reorder-point", _reorder_point, "set the reorder points of items"
    )
    point.add_argument(
        "point",
        nargs="+",
        metavar="SKU=QUANTITY",
        help="an item and its reorder point (the available quantity at which stock is low); use "
        "SKU=none to remove the reorder point",
    )
    add_metadata(point)


def _low_stock(options: argparse.Namespace) -> int:
    rows, seq = read_pages(
        options,
        lambda client, after, limit: client.list_low_stock(
            options.prefix, after, limit, **read_options_of(options)
        ),
    )
    return show(options, {"low_stock": rows, "as_of": seq}, _COLUMNS, rows)


def _reorder_point(options: argparse.Namespace) -> int:
    from distinv.api import calls

    ops = [
        calls.set_thresholds(sku, reorder_point=point)
        for sku, point in map(_parse_point, options.point)
    ]
    receipt = with_client(options, lambda client: client.execute(ops, **metadata_of(options)))
    return show_receipt(options, receipt)


def _parse_point(text: str) -> tuple[str, int | None]:
    """Parse SKU=QUANTITY or SKU=none. Raises InvalidRequest."""
    sku, equals, point = text.rpartition("=")
    if equals and point == "none":
        return sku, None
    line = parse_line(text)
    if line.location is not None:
        raise InvalidRequest(f"a reorder point covers all locations; omit @{line.location}")
    return line.sku, line.quantity
