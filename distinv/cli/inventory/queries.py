"""Commands that query the stock and the ledger."""

from __future__ import annotations

import argparse
import sys
from types import SimpleNamespace
from typing import TYPE_CHECKING

from distinv.cli.connection import with_client, with_partitions
from distinv.cli.inventory.amounts import amount_of, for_output, look_up_units, measured_item
from distinv.cli.inventory.common import add_command, add_keep, add_limit, add_local, names
from distinv.cli.inventory.handlers import arguments_of, lists, read_pages, rows_to_read, sends
from distinv.cli.inventory.tables import LEVEL_COLUMNS, show, show_page, show_receipt
from distinv.cli.options import Commands, reads_file, utf8_path, whole
from distinv.cli.output import say, say_aside, show_lines
from distinv.cli.times import add_moment, seq_or_time
from distinv.errors import InvalidRequest

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.model import Digest, Level, Receipt

_LEDGER_COLUMNS = (
    "seq",
    "at",
    "sku",
    "location",
    "delta",
    "on_hand_after",
    "kind",
    "reason",
    "reference",
    "actor",
    "note",
    "occurred_at",
)
_REORDER_COLUMNS = (
    "sku",
    "reorder_point",
    "up_to",
    "multiple",
    "incoming",
    "projected",
    "suggested",
)


def add_levels(commands: Commands) -> None:
    level = add_command(
        commands, "level", sends("level", _show_level), "show the stock of one SKU at one location"
    )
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
        commands,
        "available",
        sends("available", _show_available),
        "show how many units of a SKU can be sold",
    )
    available.add_argument("sku", metavar="SKU", help="item to show")
    sellable = add_command(
        commands,
        "sellable",
        sends("sellable", _show_sellable),
        "show how many units of several SKUs can be sold",
    )
    sellable.add_argument("skus", metavar="SKU", nargs="+", help="items to show")
    for parser in (available, sellable):
        parser.add_argument(
            "--locations",
            metavar="NAME,…",
            type=names,
            help="count only these locations (default: all sellable locations)",
        )
        add_keep(parser)
        add_local(parser)
    _add_shortages(commands)


def _add_shortages(commands: Commands) -> None:
    low_stock = lists("list_low_stock", "low_stock", ("sku", "available", "reorder_point"))
    low = add_command(
        commands, "low-stock", low_stock, "list items at or below their reorder point"
    )
    short = add_command(
        commands,
        "shortfalls",
        lists("shortfalls", "levels", LEVEL_COLUMNS),
        "list goods that are sold, but not in the books",
    )
    short.add_argument("--location", help="show only this location (default: all locations)")
    suggestions = lists("list_reorders", "reorders", _REORDER_COLUMNS)
    reorders = add_command(commands, "reorders", suggestions, "list the quantities to order now")
    reorders.add_argument("--location", help="use this location's points (default: whole items)")
    for parser in (low, reorders, short):
        parser.add_argument("--prefix", default="", help="only SKUs that start with this prefix")
        add_limit(parser)
        add_local(parser)


def add_ledger(commands: Commands) -> None:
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


def add_checks(commands: Commands) -> None:
    digest = add_command(
        commands,
        "digest",
        sends("digest", _show_digest),
        "show the digest (fingerprint) of all stock",
    )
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


def _show_level(options: argparse.Namespace, level: Level) -> int:
    return show(options, level, LEVEL_COLUMNS, [level])


def _show_available(options: argparse.Namespace, units: int) -> int:
    item = measured_item(options, options.sku)
    if item is not None and not sys.stdout.isatty():
        say_aside(f"note: {item.sku}: available {amount_of(item, units)}")
    return show_lines(options, {"sku": options.sku, "available": units}, for_output(item, units))


def _show_sellable(options: argparse.Namespace, units: dict[str, int]) -> int:
    rows = [SimpleNamespace(sku=sku, available=available) for sku, available in units.items()]
    return show(options, {"sellable": units}, ("sku", "available"), rows)


def _show_digest(options: argparse.Namespace, digest: Digest) -> int:
    return show_lines(
        options, {"digest": digest.value, "seq": digest.seq}, f"{digest.value} at seq {digest.seq}"
    )


def _levels(options: argparse.Namespace) -> int:
    if options.partitions is not None and isinstance(options.at, int):
        raise InvalidRequest("each partition has its own seqs; give --at a date or a time")
    if not options.sku:
        return show_page(options, read_pages(options, "list_levels"), "levels", LEVEL_COLUMNS)

    async def read(client: InventoryClient) -> list[Level]:
        levels = await _named_levels(client, options)
        await look_up_units(options, client, levels)
        return levels

    rows = with_client(options, read)
    return show(options, {"levels": rows, "as_of": rows[0].as_of}, LEVEL_COLUMNS, rows)


async def _named_levels(client: InventoryClient, options: argparse.Namespace) -> list[Level]:
    from distinv.api import query_builders
    from distinv.api.backend import backend_of

    keys = [(sku, options.location or "main") for sku in options.sku]
    at = options.at
    if at is None:
        return list(await client.levels(keys, read=options.read))
    first = await client.level(*keys[0], at=at, read=options.read)
    if options.partitions is None:
        # The stock at a time that has not passed yet can change between two queries.
        at = first.as_of
    queries = [query_builders.level(*key, at=at, read=options.read) for key in keys[1:]]
    return [first, *await backend_of(client).query_each(queries)]


def _ledger(options: argparse.Namespace) -> int:
    if reads_file(options, options.file, "--file FILE"):
        from distinv.runtime.maintenance.ledger_archive import read_ledger

        arguments = arguments_of(options, "ledger")
        arguments["limit"] = rows_to_read(options)
        page = read_ledger(options.file, **arguments)
    else:
        page = read_pages(options, "ledger")
    if page.archived_to:
        say(
            f"distinv: the entries up to seq {page.archived_to} have been archived; read their "
            "archive with --file",
            to=sys.stderr,
        )
    return show_page(options, page, "ledger", _LEDGER_COLUMNS)


def _resolve(options: argparse.Namespace) -> int:
    if options.all:
        return _finish_orders(options)

    async def resolve(client: InventoryClient) -> Receipt | Exception | None:
        outcome = await client.resolve(options.idempotency_key)
        await look_up_units(options, client, outcome)
        return outcome

    found = with_client(options, resolve)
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
