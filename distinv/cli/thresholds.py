"""The commands about what is to be ordered anew: say when, and see what is."""

from __future__ import annotations

import argparse

from distinv.cli.inventory import (
    about_of,
    add_about,
    add_command,
    add_limit,
    add_local,
    parse_line,
    read_pages,
    reading_of,
    show,
    show_receipt,
)
from distinv.cli.options import Commands, with_client

_COLUMNS = ("sku", "available", "reorder_point")


def add_to(commands: Commands) -> None:
    low = add_command(commands, "low-stock", _low_stock, "list what is at its reorder point")
    low.add_argument("--prefix", default="", help="only skus that begin with it")
    add_limit(low)
    add_local(low)
    point = add_command(commands, "reorder-point", _reorder_point, "say when an item is low")
    point.add_argument(
        "point",
        nargs="+",
        metavar="SKU=QUANTITY",
        help="low when no more than this is available; none: never",
    )
    add_about(point)


def _low_stock(options: argparse.Namespace) -> int:
    rows, seq = read_pages(
        options,
        lambda client, after, limit: client.list_low_stock(
            options.prefix, after, limit, **reading_of(options)
        ),
    )
    return show(options, {"low_stock": rows, "as_of": seq}, _COLUMNS, rows)


def _reorder_point(options: argparse.Namespace) -> int:
    from distinv.api import calls

    ops = [
        calls.set_thresholds(sku, reorder_point=point)
        for sku, point in map(_parse_point, options.point)
    ]
    receipt = with_client(options, lambda client: client.execute(ops, **about_of(options)))
    return show_receipt(options, receipt)


def _parse_point(text: str) -> tuple[str, int | None]:
    """Raises InvalidRequest."""
    sku, equals, point = text.rpartition("=")
    if equals and point == "none":
        return sku, None
    line = parse_line(text)
    return line.sku, line.quantity
