"""Commands that manage items and locations, query and move stock, and read the ledger."""

from __future__ import annotations

import argparse
import sys
import warnings
from typing import TYPE_CHECKING

from distinv.cli.inventory.common import (
    LEVEL_COLUMNS,
    add_command,
    add_keep,
    add_limit,
    add_lines,
    add_local,
    add_metadata,
    add_sourcing,
    add_timing,
    lines_of,
    metadata_of,
    names,
    read_options_of,
    read_pages,
    show,
    show_receipt,
    sourcing_of,
)
from distinv.cli.options import (
    Commands,
    count,
    reads_file,
    utf8_path,
    whole,
    with_client,
    with_partitions,
)
from distinv.cli.output import say, show_lines
from distinv.cli.problems import advising
from distinv.cli.times import add_moment, seq_or_time
from distinv.errors import InvalidRequest, QuantityExceeded

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.model import Cursor, Item, LedgerEntry, Level, Location, Page, Receipt

_ITEM_COLUMNS = ("sku", "name", "unit", "scale", "discontinued", "barcodes", "version")
_LEDGER_COLUMNS = (
    *("seq", "at", "sku", "location", "delta", "on_hand_after", "kind", "reason", "reference"),
    *("actor", "note", "occurred_at"),
)


def add_to(commands: Commands) -> None:
    _add_catalog(commands)
    _add_queries(commands)
    _add_moves(commands)


# --- parsers ----------------------------------------------------------------------------------


def _add_catalog(commands: Commands) -> None:
    items = add_command(
        commands, "items", _items, "list, create, update, show, find or delete items"
    )
    items.add_argument(
        "action",
        nargs="?",
        choices=("list", "put", "show", "find", "delete"),
        default="list",
        help="action to perform (`put` creates or updates an item, and `find` looks up a barcode)",
    )
    items.add_argument(
        "sku", metavar="SKU", nargs="?", help="item to put, show or delete, or barcode to find"
    )
    items.add_argument(
        "--prefix", default="", help="with list, only SKUs that start with this prefix"
    )
    add_limit(items)
    items.add_argument("--name", help="with put, the name of the item")
    items.add_argument(
        "--unit", help="with put, the unit of measure, such as kg (default: `each` for a new item)"
    )
    items.add_argument(
        "--scale",
        type=whole,
        help="with put, the decimal places of a quantity (default: 0 for a new item)",
    )
    barcodes = items.add_mutually_exclusive_group()
    barcodes.add_argument(
        "--barcode",
        dest="barcodes",
        metavar="CODE",
        action="append",
        help="with put, a barcode of the item; repeat the option to give all of them, because they "
        "replace the existing ones (default: unchanged)",
    )
    barcodes.add_argument(
        "--no-barcodes", action="store_true", help="with put, remove all barcodes of the item"
    )
    items.add_argument(
        "--discontinued",
        action=argparse.BooleanOptionalAction,
        default=None,
        help="with put, mark the item as discontinued, which blocks new deliveries (default: "
        "unchanged)",
    )
    items.add_argument(
        "--if-version", type=whole, help="with put or delete, require the item to have this version"
    )
    add_metadata(items)
    locations = add_command(
        commands, "locations", _locations, "list, create, update or delete locations"
    )
    locations.add_argument(
        "action",
        nargs="?",
        choices=("list", "put", "delete"),
        default="list",
        help="action to perform (`put` creates or updates a location)",
    )
    locations.add_argument("name", metavar="NAME", nargs="?", help="location to put or delete")
    sellable = locations.add_mutually_exclusive_group()
    for flag, text in (
        (
            "--sellable",
            "with put, allow sales from the location (this is the default, but the flag "
            "suppresses the warning about reopening a location)",
        ),
        ("--not-sellable", "with put, block sales from the location, such as a quarantine area"),
        (
            "--if-missing",
            "with put, create the location only if it does not exist yet; the new location is "
            "sellable",
        ),
    ):
        sellable.add_argument(flag, action="store_true", help=text)
    add_metadata(locations)


def _add_queries(commands: Commands) -> None:
    level = add_command(commands, "level", _level, "show the stock of one SKU at one location")
    level.add_argument("sku", metavar="SKU", help="item to show")
    level.add_argument("--location", default="main", help="location of the stock")
    add_moment(level, "--at", "show the stock as it was at")
    add_local(level)
    levels = add_command(
        commands, "levels", _levels, "show the stock of several SKUs, or list all stock"
    )
    levels.add_argument(
        "sku",
        metavar="SKU",
        nargs="*",
        help="SKUs to read in one consistent snapshot (default: list all)",
    )
    levels.add_argument(
        "--location",
        help="show only this location (default: `main` if SKUs are given, otherwise all locations)",
    )
    levels.add_argument("--prefix", default="", help="list only SKUs that start with this prefix")
    levels.add_argument(
        "--below", type=whole, help="list only levels with fewer units available than this"
    )
    add_moment(levels, "--at", "show the stock as it was at")
    add_limit(levels)
    add_local(levels)
    available = add_command(
        commands, "available", _available, "show how many units of a SKU can be sold"
    )
    available.add_argument("sku", metavar="SKU", help="item to show")
    available.add_argument(
        "--locations",
        metavar="NAME,…",
        type=names,
        help="count only these locations (default: all sellable locations)",
    )
    add_keep(available)
    add_local(available)
    ledger = add_command(
        commands, "ledger", _ledger, "show the history of stock movements", needs_cluster=False
    )
    ledger.add_argument(
        "--file",
        type=utf8_path,
        help="read an archive, a backup or the file of an InventoryStore, instead of --cluster",
    )
    ledger.add_argument("--sku", help="filter by SKU")
    ledger.add_argument("--location", help="filter by location")
    ledger.add_argument("--reference", help="filter by order, invoice or other document")
    ledger.add_argument(
        "--since", type=seq_or_time, help="start at this seq, or at a time such as 2026-01-31T08:00"
    )
    add_moment(ledger, "--until", "list the entries up to and including")
    ledger.add_argument("--newest-first", action="store_true", help="list the newest first")
    add_limit(ledger)
    add_local(ledger)
    digest = add_command(commands, "digest", _digest, "show the digest (fingerprint) of all stock")
    add_local(digest)
    resolve = add_command(
        commands, "resolve", _resolve, "look up a command whose outcome is unknown"
    )
    which = resolve.add_mutually_exclusive_group(required=True)
    which.add_argument(
        "idempotency_key", metavar="KEY", nargs="?", help="idempotency key of the command"
    )
    which.add_argument(
        "--all", action="store_true", help="finish all interrupted orders that span partitions"
    )


def _add_moves(commands: Commands) -> None:
    for name, text in (
        ("receive", "add incoming goods to the stock"),
        ("ship", "remove outgoing goods from stock (all lines or none)"),
        ("adjust", "correct the stock by positive or negative quantities"),
    ):
        parser = add_command(commands, name, _move, text)
        add_lines(parser, "an item and its quantity")
        if name == "ship":
            add_sourcing(parser)
        else:
            parser.add_argument("--location", default="main", help="location of the stock")
        parser.set_defaults(move=name)
        add_timing(parser)
        add_metadata(parser)
    transfer = add_command(
        commands, "transfer", _transfer, "move stock from one location to another"
    )
    add_lines(transfer, "an item and its quantity")
    transfer.add_argument(
        "--from", dest="source", metavar="LOCATION", required=True, help="source location"
    )
    transfer.add_argument(
        "--to", dest="destination", metavar="LOCATION", required=True, help="destination location"
    )
    add_timing(transfer)
    add_metadata(transfer)
    reverse = add_command(
        commands, "reverse", _reverse, "take back sold goods, or undo a mistaken command"
    )
    reverse.add_argument(
        "seq", metavar="SEQ", type=count, help="seq of the command, as shown in the ledger"
    )
    add_lines(
        reverse, "an item and the quantity to reverse (default: all that remains)", required=False
    )
    goods = reverse.add_mutually_exclusive_group()
    goods.add_argument(
        "--location",
        help="location that receives the goods of a sale, such as a quarantine (default: the "
        "locations that they left)",
    )
    goods.add_argument(
        "--no-restock",
        action="store_true",
        help="record the return of a sale without adding the goods to the stock",
    )
    add_timing(reverse)
    add_metadata(reverse)


# --- handlers ---------------------------------------------------------------------------------


def _needed(value: str | None, what: str, options: argparse.Namespace) -> str:
    if value is None:
        raise InvalidRequest(f"{options.action} requires {what}")
    return value


def _items(options: argparse.Namespace) -> int:
    if options.action != "put" and (options.barcodes or options.no_barcodes):
        raise InvalidRequest(
            "barcodes can be set only with put; to look one up, run `distinv items find CODE`"
        )
    if options.action == "find":
        code = _needed(options.sku, "a barcode", options)
        found = with_client(options, lambda client: client.find_items(code))
        return show(options, {"items": found}, _ITEM_COLUMNS, found)
    if options.action == "list":
        rows, seq = read_pages(
            options, lambda client, after, limit: client.list_items(options.prefix, after, limit)
        )
        return show(options, {"items": rows, "as_of": seq}, _ITEM_COLUMNS, rows)
    sku = _needed(options.sku, "a SKU", options)
    if options.action == "delete":
        receipt = with_client(
            options,
            lambda client: client.delete_item(
                sku, if_version=options.if_version, **metadata_of(options)
            ),
        )
        return show_receipt(options, receipt)
    item = with_client(options, lambda client: _item(client, options, sku))
    return show(options, item, _ITEM_COLUMNS, [item])


async def _item(client: InventoryClient, options: argparse.Namespace, sku: str) -> Item:
    if options.action == "show":
        return await client.get_item(sku)
    return await client.put_item(
        sku,
        name=options.name,
        unit=options.unit,
        scale=options.scale,
        barcodes=[] if options.no_barcodes else options.barcodes,
        discontinued=options.discontinued,
        if_version=options.if_version,
        **metadata_of(options),
    )


def _locations(options: argparse.Namespace) -> int:
    columns = ("name", "sellable", "version")
    if options.action == "list":
        rows = with_client(options, lambda client: client.list_locations())
        return show(options, {"locations": rows}, columns, rows)
    name = _needed(options.name, "a name", options)
    if options.action == "delete":
        return show_receipt(
            options,
            with_client(
                options, lambda client: client.delete_location(name, **metadata_of(options))
            ),
        )
    location = with_client(options, lambda client: _put_location(client, options, name))
    return show(options, location, columns, [location])


async def _put_location(
    client: InventoryClient, options: argparse.Namespace, name: str
) -> Location:
    from distinv.api.locations import LocationReopenedWarning

    if options.sellable or options.not_sellable or options.if_missing:
        sellable = None if options.if_missing else options.sellable
        return await client.put_location(name, sellable=sellable, **metadata_of(options))
    with warnings.catch_warnings(
        record=True, action="always", category=LocationReopenedWarning
    ) as caught:
        location = await client.put_location(name, **metadata_of(options))
    if any(each.category is LocationReopenedWarning for each in caught):
        say(
            f"warning: location {name} was not sellable and is now sellable. Use --not-sellable "
            "to close it again, or --if-missing to leave existing locations unchanged.",
            to=sys.stderr,
        )
    return location


def _level(options: argparse.Namespace) -> int:
    level = with_client(
        options,
        lambda client: client.level(
            options.sku, options.location, at=options.at, **read_options_of(options)
        ),
    )
    return show(options, level, LEVEL_COLUMNS, [level])


def _levels(options: argparse.Namespace) -> int:
    reading = read_options_of(options)
    if options.partitions is not None and isinstance(options.at, int):
        raise InvalidRequest("each partition has its own seqs; give --at a date or a time")
    if options.sku:
        rows = with_client(options, lambda client: _named_levels(client, options))
        seq = rows[0].as_of
    else:
        rows, seq = read_pages(
            options,
            lambda client, after, limit: client.list_levels(
                options.prefix,
                options.location,
                options.below,
                after,
                limit,
                at=options.at,
                **reading,
            ),
        )
    return show(options, {"levels": rows, "as_of": seq}, LEVEL_COLUMNS, rows)


async def _named_levels(client: InventoryClient, options: argparse.Namespace) -> list[Level]:
    keys = [(sku, options.location or "main") for sku in options.sku]
    at, reading = options.at, read_options_of(options)
    if at is None:
        return list(await client.levels(keys, **reading))
    rows = []
    for sku, location in keys:
        rows.append(await client.level(sku, location, at=at, **reading))
        if options.partitions is None:
            # The stock at a time that has not passed yet can change between two queries.
            at = rows[0].as_of
    return rows


def _available(options: argparse.Namespace) -> int:
    units = with_client(
        options,
        lambda client: client.available(
            options.sku, locations=options.locations, keep=options.keep, **read_options_of(options)
        ),
    )
    return show_lines(options, {"sku": options.sku, "available": units}, units)


def _ledger(options: argparse.Namespace) -> int:
    fields = ("sku", "location", "reference", "since", "until", "newest_first")
    filters = {name: getattr(options, name) for name in fields} | read_options_of(options)
    archived_to = 0

    async def read(client: InventoryClient, after: Cursor | None, limit: int) -> Page[LedgerEntry]:
        nonlocal archived_to
        page = await client.ledger(after=after, limit=limit, **filters)
        archived_to = page.archived_to
        return page

    if reads_file(options, options.file, "--file FILE"):
        from distinv.runtime.maintenance.ledger_archive import read_ledger

        page = read_ledger(options.file, options.limit, **filters)
        rows, seq, archived_to = list(page), page.as_of, page.archived_to
    else:
        rows, seq = read_pages(options, read)
    if archived_to:
        say(
            f"distinv: the entries up to seq {archived_to} have been archived; read their archive "
            "with --file",
            to=sys.stderr,
        )
    return show(options, {"ledger": rows, "as_of": seq}, _LEDGER_COLUMNS, rows)


def _digest(options: argparse.Namespace) -> int:
    digest = with_client(options, lambda client: client.digest(**read_options_of(options)))
    return show_lines(
        options, {"digest": digest.value, "seq": digest.seq}, f"{digest.value} at seq {digest.seq}"
    )


def _resolve(options: argparse.Namespace) -> int:
    if options.all:
        return _finish_orders(options)
    found = with_client(options, lambda client: client.resolve(options.idempotency_key))
    if isinstance(found, Exception):
        raise found
    if found is not None:
        return show_receipt(options, found, may_undo=True)
    return show_lines(options, {"receipt": None}, "the command has not been applied")


def _finish_orders(options: argparse.Namespace) -> int:
    if options.partitions is None:
        raise InvalidRequest("--all requires --partitions")
    report = with_partitions(options, lambda client: client.finish_orders())
    line = f"unfinished orders: {report.sold} sold, {report.released} released"
    return show_lines(options, {"sold": report.sold, "released": report.released}, line)


def _move(options: argparse.Namespace) -> int:
    lines, metadata = lines_of(options), metadata_of(options)

    async def work(client: InventoryClient) -> Receipt:
        if options.move == "ship":
            return await client.ship(lines, **sourcing_of(options), **metadata)
        command = client.receive if options.move == "receive" else client.adjust
        return await command(lines, location=options.location, **metadata)

    return show_receipt(options, with_client(options, work))


def _transfer(options: argparse.Namespace) -> int:
    lines = lines_of(options)
    receipt = with_client(
        options,
        lambda client: client.transfer(
            lines, options.source, options.destination, **metadata_of(options)
        ),
    )
    return show_receipt(options, receipt)


def _reverse(options: argparse.Namespace) -> int:
    lines = lines_of(options) or None

    async def reverse(client: InventoryClient) -> Receipt:
        return await client.reverse(
            options.seq,
            lines,
            location=options.location,
            restock=not options.no_restock,
            **metadata_of(options),
        )

    advice = "Nothing was changed; omit the lines to reverse all that remains."
    with advising(QuantityExceeded, advice):
        receipt = with_client(options, reverse)
    return show_receipt(options, receipt, may_undo=True)
