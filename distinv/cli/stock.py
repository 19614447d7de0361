"""The commands about the stock itself: look at it, move it, read its ledger."""

from __future__ import annotations

import argparse
import sys
import warnings
from datetime import datetime
from typing import TYPE_CHECKING

from distinv.cli.inventory import (
    LEVEL_COLUMNS,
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
from distinv.cli.options import Commands, count, whole, with_client, with_partitions
from distinv.cli.output import say, show_lines
from distinv.errors import InvalidRequest

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.model import Item, Location, Receipt

_ITEM_COLUMNS = ("sku", "name", "unit", "scale", "discontinued", "version")
_LEDGER_COLUMNS = (
    *("seq", "at", "sku", "location", "delta", "on_hand_after", "kind", "reason", "reference"),
    *("actor", "note"),
)


def add_to(commands: Commands) -> None:
    _add_catalogue(commands)
    _add_looks(commands)
    _add_moves(commands)


# --- what the commands take -------------------------------------------------------------------


def _add_catalogue(commands: Commands) -> None:
    items = add_command(commands, "items", _items, "list items, or put, show or delete one")
    items.add_argument(
        "action", nargs="?", choices=("list", "put", "show", "delete"), default="list"
    )
    items.add_argument("sku", nargs="?")
    items.add_argument("--prefix", default="", help="list only skus that begin with it")
    add_limit(items)
    items.add_argument("--name", help="put: what it is called")
    items.add_argument("--unit", help="put: what is counted, such as kg (each)")
    items.add_argument("--scale", type=whole, help="put: decimal places of a quantity (0)")
    items.add_argument(
        "--discontinued",
        action=argparse.BooleanOptionalAction,
        default=None,
        help="put: nothing more of it is received",
    )
    items.add_argument("--if-version", type=whole, help="put, delete: only if this is its version")
    add_about(items)
    places = add_command(commands, "locations", _locations, "list locations, or put or delete one")
    places.add_argument("action", nargs="?", choices=("list", "put", "delete"), default="list")
    places.add_argument("name", nargs="?")
    sellable = places.add_mutually_exclusive_group()
    for flag, text in (
        ("--sellable", "put: on sale; the default, which warns if it reopens a location"),
        ("--not-sellable", "put: for quarantine and such"),
        ("--if-missing", "put: create it as sellable, and leave an existing one as it is"),
    ):
        sellable.add_argument(flag, action="store_true", help=text)
    add_about(places)


def _add_looks(commands: Commands) -> None:
    level = add_command(commands, "level", _level, "show the stock of one sku at one location")
    level.add_argument("sku")
    level.add_argument("--location", default="main")
    add_local(level)
    levels = add_command(
        commands, "levels", _levels, "show the stock of several skus, or list all of it"
    )
    levels.add_argument("sku", nargs="*", help="these, in one consistent cut; else a list")
    levels.add_argument("--location", help="only at this location")
    levels.add_argument("--prefix", default="", help="list only skus that begin with it")
    levels.add_argument("--below", type=whole, help="list only where less than this is available")
    add_limit(levels)
    add_local(levels)
    ledger = add_command(commands, "ledger", _ledger, "show what moved the stock, line by line")
    ledger.add_argument("--sku")
    ledger.add_argument("--location")
    ledger.add_argument("--reference", help="the order, invoice or other document")
    ledger.add_argument("--since", type=_since, help="a seq, or a time such as 2026-01-31T08:00")
    ledger.add_argument("--newest-first", action="store_true")
    add_limit(ledger)
    add_local(ledger)
    digest = add_command(commands, "digest", _digest, "show the fingerprint of all stock")
    add_local(digest)
    resolve = add_command(
        commands, "resolve", _resolve, "ask what became of a command whose outcome was unknown"
    )
    which = resolve.add_mutually_exclusive_group(required=True)
    which.add_argument("idempotency_key", metavar="KEY", nargs="?")
    which.add_argument(
        "--all", action="store_true", help="finish all interrupted orders over several partitions"
    )


def _add_moves(commands: Commands) -> None:
    for name, text in (
        ("receive", "add what came in"),
        ("ship", "take what goes out: all lines, or none"),
        ("adjust", "correct by signed quantities"),
    ):
        parser = add_command(commands, name, _move, text)
        parser.add_argument("line", nargs="+", metavar="SKU=QUANTITY")
        parser.add_argument("--location", default="main")
        parser.set_defaults(move=name)
        add_about(parser)
    transfer = add_command(
        commands, "transfer", _transfer, "move stock from one location to another"
    )
    transfer.add_argument("line", nargs="+", metavar="SKU=QUANTITY")
    transfer.add_argument("--from", dest="source", metavar="LOCATION", required=True)
    transfer.add_argument("--to", dest="destination", metavar="LOCATION", required=True)
    add_about(transfer)
    reverse = add_command(commands, "reverse", _reverse, "undo what an earlier command has moved")
    reverse.add_argument("seq", metavar="SEQ", type=count, help="its seq, as the ledger has it")
    add_about(reverse)


def _since(text: str) -> int | datetime:
    """A time without a zone is this machine's."""
    try:
        return int(text) if text.isdigit() else datetime.fromisoformat(text).astimezone()
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"{text!r} is neither a seq nor a time such as 2026-01-31T08:00"
        ) from None


# --- what they do -----------------------------------------------------------------------------


def _needed(value: str | None, what: str, options: argparse.Namespace) -> str:
    if value is None:
        raise InvalidRequest(f"{options.action} needs {what}")
    return value


def _items(options: argparse.Namespace) -> int:
    if options.action == "list":
        rows, seq = read_pages(
            options, lambda client, after, limit: client.list_items(options.prefix, after, limit)
        )
        return show(options, {"items": rows, "as_of": seq}, _ITEM_COLUMNS, rows)
    sku = _needed(options.sku, "a sku", options)
    if options.action == "delete":
        receipt = with_client(
            options,
            lambda client: client.delete_item(
                sku, if_version=options.if_version, **about_of(options)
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
        discontinued=options.discontinued,
        if_version=options.if_version,
        **about_of(options),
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
            with_client(options, lambda client: client.delete_location(name, **about_of(options))),
        )
    location = with_client(options, lambda client: _put_location(client, options, name))
    return show(options, location, columns, [location])


async def _put_location(
    client: InventoryClient, options: argparse.Namespace, name: str
) -> Location:
    from distinv.api.locations import LocationReopenedWarning

    if options.sellable or options.not_sellable or options.if_missing:
        sellable = None if options.if_missing else options.sellable
        return await client.put_location(name, sellable=sellable, **about_of(options))
    with warnings.catch_warnings(
        record=True, action="always", category=LocationReopenedWarning
    ) as caught:
        location = await client.put_location(name, **about_of(options))
    if any(each.category is LocationReopenedWarning for each in caught):
        say(
            f"warning: {name} was not sellable, and is on sale now. --not-sellable closes it "
            "again; --if-missing leaves an existing location as it is.",
            to=sys.stderr,
        )
    return location


def _level(options: argparse.Namespace) -> int:
    level = with_client(
        options, lambda client: client.level(options.sku, options.location, **reading_of(options))
    )
    return show(options, level, LEVEL_COLUMNS, [level])


def _levels(options: argparse.Namespace) -> int:
    reading = reading_of(options)
    if options.sku:
        keys = [(sku, options.location or "main") for sku in options.sku]
        rows = list(with_client(options, lambda client: client.levels(keys, **reading)))
        seq = rows[0].as_of
    else:
        rows, seq = read_pages(
            options,
            lambda client, after, limit: client.list_levels(
                options.prefix, options.location, options.below, after, limit, **reading
            ),
        )
    return show(options, {"levels": rows, "as_of": seq}, LEVEL_COLUMNS, rows)


def _ledger(options: argparse.Namespace) -> int:
    rows, seq = read_pages(
        options,
        lambda client, after, limit: client.ledger(
            sku=options.sku,
            location=options.location,
            reference=options.reference,
            since=options.since,
            newest_first=options.newest_first,
            after=after,
            limit=limit,
            **reading_of(options),
        ),
    )
    return show(options, {"ledger": rows, "as_of": seq}, _LEDGER_COLUMNS, rows)


def _digest(options: argparse.Namespace) -> int:
    digest = with_client(options, lambda client: client.digest(**reading_of(options)))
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
        return show_receipt(options, found)
    return show_lines(options, {"receipt": None}, "it has not been applied")


def _finish_orders(options: argparse.Namespace) -> int:
    if options.partitions is None:
        raise InvalidRequest("--all finishes orders over several partitions: give --partitions")
    report = with_partitions(options, lambda client: client.finish_orders())
    line = f"unfinished orders: {report.sold} sold, {report.released} released"
    return show_lines(options, {"sold": report.sold, "released": report.released}, line)


def _move(options: argparse.Namespace) -> int:
    lines = [parse_line(text) for text in options.line]
    about = about_of(options)

    async def work(client: InventoryClient) -> Receipt:
        command = {"receive": client.receive, "ship": client.ship, "adjust": client.adjust}
        return await command[options.move](lines, location=options.location, **about)

    return show_receipt(options, with_client(options, work))


def _transfer(options: argparse.Namespace) -> int:
    lines = [parse_line(text) for text in options.line]
    receipt = with_client(
        options,
        lambda client: client.transfer(
            lines, options.source, options.destination, **about_of(options)
        ),
    )
    return show_receipt(options, receipt)


def _reverse(options: argparse.Namespace) -> int:
    receipt = with_client(options, lambda client: client.reverse(options.seq, **about_of(options)))
    return show_receipt(options, receipt)
