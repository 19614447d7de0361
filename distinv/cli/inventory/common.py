"""Options shared by the inventory commands."""

import argparse
import csv
from collections.abc import Callable, Mapping

from distinv.cli.options import Commands, add_client, add_partitions, row_count
from distinv.cli.times import exact_time
from distinv.errors import DistinvError


def add_command(
    commands: Commands,
    name: str,
    run: Callable[[argparse.Namespace], int],
    text: str,
    *,
    needs_cluster: bool = True,
    advice: Mapping[type[DistinvError], str] | None = None,
) -> argparse.ArgumentParser:
    """Add an inventory command with the client options. `text` is its one-line help.

    `handlers.call` adds the `advice` for an error to its message, and fills in each `{option}`.
    """
    parser: argparse.ArgumentParser = commands.add_parser(
        name, help=text, description=text[:1].upper() + text[1:] + "."
    )
    add_client(parser, required=needs_cluster)
    add_partitions(parser)
    parser.set_defaults(run=run, advice=advice or {})
    return parser


def add_steps(commands: Commands, name: str, text: str) -> Commands:
    """Add a command that has subcommands. `text` is its one-line help."""
    parser = commands.add_parser(name, help=text, description=text[:1].upper() + text[1:] + ".")
    steps: Commands = parser.add_subparsers(title="steps", required=True, help="the step to run")
    return steps


def add_metadata(parser: argparse.ArgumentParser) -> None:
    """Add the options for a command's metadata."""
    parser.add_argument("--reason", help="reason for the change, such as sold, returned or damaged")
    parser.add_argument("--reference", help="related order, invoice or other document")
    parser.add_argument("--note", help="free-text note for the ledger")
    parser.add_argument(
        "--idempotency-key",
        metavar="KEY",
        help="key that makes retries safe: commands with the same key take effect only once",
    )


def add_timing(parser: argparse.ArgumentParser) -> None:
    """Add the options for a movement that is entered late."""
    parser.add_argument(
        "--occurred-at",
        metavar="TIME",
        type=exact_time,
        help="time at which the goods moved, such as 2026-01-31T08:00 (default: now)",
    )
    parser.add_argument(
        "--late",
        choices=("auto", "apply"),
        default="auto",
        help="for a movement from before the last count: `auto` leaves the stock unchanged, "
        "because the count contains the movement, and `apply` changes the stock anyway. "
        "`auto` also changes it for a movement of the last five minutes that lacks --happened",
    )


def add_happened(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--happened",
        action="store_true",
        help="the goods have already moved: book them whatever the stock, with any missing units "
        "as a shortfall; --occurred-at must then be exact",
    )


def add_lines(parser: argparse.ArgumentParser, text: str, *, required: bool = True) -> None:
    """Add the SKU=QUANTITY arguments, which `lines.parse_line` reads."""
    parser.add_argument(
        "lines",
        nargs="+" if required else "*",
        metavar="SKU=QUANTITY",
        # Without a default, argparse would list optional lines among the missing arguments.
        default=None if required else [],
        help=text,
    )
    add_smallest_unit(parser)


def add_smallest_unit(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--smallest-unit",
        action="store_true",
        help="read quantities in the item's smallest unit, so that FLOUR=25 is 25 g; otherwise, "
        "write FLOUR=25kg or FLOUR=25.0 for an item with decimals",
    )


def add_route(parser: argparse.ArgumentParser) -> None:
    for option, end in ("--from", "source"), ("--to", "destination"):
        text = f"{end} location"
        parser.add_argument(option, dest=end, metavar="LOCATION", required=True, help=text)


def add_sourcing(parser: argparse.ArgumentParser) -> None:
    """Add the options that choose where an order is taken from."""
    where = parser.add_mutually_exclusive_group()
    where.add_argument("--location", help="location of the stock (default: main)")
    where.add_argument(
        "--locations",
        metavar="NAME,…",
        type=names,
        help="locations in order of preference; the first that has the whole order is used, and "
        "otherwise the order is split (default: only --location)",
    )
    parser.add_argument(
        "--no-split",
        dest="split",
        action="store_false",
        help="with --locations, reject the order unless one location has all of it",
    )
    add_keep(parser)


def add_keep(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--keep",
        metavar="N",
        type=row_count,
        default=0,
        help="safety stock: units of each SKU to leave available at each location",
    )


def add_limit(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--limit",
        metavar="N",
        type=row_count,
        default=100,
        help="maximum number of rows, or 0 for all",
    )


def add_local(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--local",
        dest="read",
        action="store_const",
        const="local",
        default="linearizable",
        help="read from one server without consulting the leader; the result may be stale",
    )


def names(text: str) -> list[str]:
    """Parse names that are separated by commas. A name in double quotes may contain commas."""
    try:
        found = [name.strip() for name in next(csv.reader([text], skipinitialspace=True))]
    except csv.Error:
        found = []
    if not found or not all(found):
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of names, such as berlin,hamburg")
    return found
