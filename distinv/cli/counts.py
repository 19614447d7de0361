"""`distinv count`: a stocktake, from the first shelf to the corrected stock."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Literal

from distinv.cli.files import add_reading, run_import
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
from distinv.cli.options import Commands, add_client, count, with_client
from distinv.cli.output import show_lines
from distinv.errors import InsufficientStock

if TYPE_CHECKING:
    from distinv.model import Count

_COLUMNS = ("id", "location", "state", "created_at", "reference", "version")
_LINE_COLUMNS = ("sku", "expected", "counted", "variance")


def add_to(commands: Commands) -> None:
    text = "take stock while the shop is open"
    steps: Commands = commands.add_parser(
        "count", help=text, description=text[:1].upper() + text[1:] + "."
    ).add_subparsers(title="steps", required=True)
    opened = add_command(steps, "open", _open, "begin a stocktake of one location")
    opened.add_argument("--location", default="main")
    add_about(opened)
    record = add_command(steps, "record", _record, "say what was counted, right when it was")
    _add_id(record)
    record.add_argument("line", nargs="+", metavar="SKU=COUNTED", help="record: 0 for none")
    add_about(record)
    reading = steps.add_parser(
        "import",
        help="record what a file says was counted, or scanned",
        description="Record what FILE says was counted: codes and numbers, or scanned codes, each "
        "of which is one. What stands in several lines is added up.",
    )
    _add_id(reading)
    reading.add_argument("file", metavar="FILE")
    add_reading(reading)
    add_client(reading)
    reading.set_defaults(run=_import)
    shown = add_command(steps, "show", _show, "compare what was counted with what was expected")
    _add_id(shown)
    add_local(shown)
    listed = add_command(steps, "list", _list, "list stocktakes, also those that are over")
    add_limit(listed)
    add_local(listed)
    applied = add_command(steps, "apply", _apply, "correct the stock by every variance")
    _add_id(applied)
    applied.add_argument(
        "--release-held",
        action="store_true",
        help="apply: where too little is left, release held reservations, the newest first",
    )
    add_about(applied)
    discarded = add_command(steps, "discard", _discard, "end a stocktake without any effect")
    _add_id(discarded)
    add_about(discarded)


def _add_id(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("count", metavar="ID", type=count, help="the stocktake's number")


def _open(options: argparse.Namespace) -> int:
    opened = with_client(
        options, lambda client: client.open_count(location=options.location, **about_of(options))
    )
    return show_lines(
        options, opened, f"{_title(opened)}: distinv count record {opened.id} SKU=COUNTED …"
    )


def _record(options: argparse.Namespace) -> int:
    lines = [parse_line(text) for text in options.line]
    recorded = with_client(
        options, lambda client: client.record_count(options.count, lines, **about_of(options))
    )
    return show(options, {"count": options.count, "lines": recorded}, _LINE_COLUMNS, recorded)


def _import(options: argparse.Namespace) -> int:
    return run_import(options, kind="count", count=options.count)


def _show(options: argparse.Namespace) -> int:
    found = with_client(
        options, lambda client: client.get_count(options.count, **reading_of(options))
    )
    return show(options, found, _LINE_COLUMNS, found.lines, title=_title(found))


def _title(found: Count) -> str:
    return f"stocktake {found.id} at {found.location} is {found.state}"


def _list(options: argparse.Namespace) -> int:
    rows, seq = read_pages(
        options,
        lambda client, after, limit: client.list_counts(after, limit, **reading_of(options)),
    )
    return show(options, {"counts": rows, "as_of": seq}, _COLUMNS, rows)


def _apply(options: argparse.Namespace) -> int:
    on_shortage: Literal["reject", "release_held"]
    on_shortage = "release_held" if options.release_held else "reject"
    try:
        receipt = with_client(
            options,
            lambda client: client.apply_count(
                options.count, on_shortage=on_shortage, **about_of(options)
            ),
        )
    except InsufficientStock as refusal:
        refusal.add_note("Reservations hold the rest: --release-held gives the newest back.")
        raise
    return show_receipt(options, receipt)


def _discard(options: argparse.Namespace) -> int:
    receipt = with_client(
        options, lambda client: client.discard_count(options.count, **about_of(options))
    )
    return show_receipt(options, receipt)
