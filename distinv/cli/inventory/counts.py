"""`distinv count`: open, record, review and apply stocktakes."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from distinv._util.disk.paths import expand_home
from distinv.cli.files.commands import report_questions, run_import
from distinv.cli.files.file_options import add_reading
from distinv.cli.inventory.common import (
    add_command,
    add_limit,
    add_local,
    add_metadata,
    add_smallest_unit,
    add_steps,
)
from distinv.cli.inventory.handlers import call, lists, sends
from distinv.cli.inventory.tables import LEVEL_COLUMNS, show, show_receipt
from distinv.cli.options import Commands, add_client, count, whole
from distinv.cli.output import show_lines
from distinv.cli.times import exact_time, opening_time
from distinv.errors import AnswerNeeded, InsufficientStock

if TYPE_CHECKING:
    from distinv.model import Count

_COLUMNS = ("id", "location", "state", "created_at", "reference", "version")
_LINE_COLUMNS = (
    "sku",
    "expected",
    "counted",
    "variance",
    "superseded",
    "uncertain",
    "left_between",
    "arrived_between",
)


def add_to(commands: Commands) -> None:
    steps = add_steps(commands, "count", "run a stocktake without stopping sales")
    opened = add_command(
        steps, "open", sends("open_count", _show_opened), "start a stocktake of one location"
    )
    opened.add_argument("--location", default="main", help="location to count")
    add_metadata(opened)
    for name, text in (
        ("record", "record counted quantities (with --occurred-at if they were counted earlier)"),
        ("add", "add to counted quantities, for a SKU that is on several shelves"),
    ):
        record = add_command(steps, name, _record, text)
        _add_id(record)
        record.add_argument(
            "lines",
            nargs="+",
            metavar="SKU=COUNTED",
            help="an item and its counted quantity, which may be 0",
        )
        add_smallest_unit(record)
        record.add_argument(
            "--occurred-at",
            metavar="TIME",
            type=exact_time,
            help="time of the count, such as 2026-01-31T08:00 (default: now)",
        )
        record.set_defaults(add=name == "add")
        add_metadata(record)
    removed = add_command(
        steps, "remove", sends("remove_from_count"), "remove lines, leaving their stock unchanged"
    )
    _add_id(removed)
    removed.add_argument("skus", nargs="+", metavar="SKU", help="item whose line to remove")
    add_metadata(removed)
    reading = steps.add_parser(
        "import",
        help="record counted quantities or scans from a file",
        description="Record the counts in FILE. Each line holds a code and a quantity, or just "
        "a scanned code, which counts as one unit. Lines for the same item are "
        "added up.",
    )
    _add_id(reading)
    reading.add_argument(
        "file", metavar="FILE", type=expand_home, help="CSV, spreadsheet or JSON file of counts"
    )
    add_reading(reading)
    add_client(reading)
    reading.set_defaults(run=_import)
    shown = add_command(
        steps, "show", sends("get_count", _show), "compare counted and expected quantities"
    )
    _add_id(shown)
    add_local(shown)
    uncounted = add_command(
        steps,
        "uncounted",
        lists("list_uncounted", "levels", LEVEL_COLUMNS),
        "list the stock that is not counted yet",
    )
    _add_id(uncounted)
    uncounted.add_argument("--prefix", default="", help="only SKUs that start with this prefix")
    uncounted.add_argument(
        "--since",
        metavar="TIME",
        type=opening_time,
        help="leave out items that have any count since this time, as in another stocktake; a "
        "date such as 2026-01-31 means the start of that day",
    )
    add_limit(uncounted)
    add_local(uncounted)
    listed = add_command(
        steps,
        "list",
        lists("list_counts", "counts", _COLUMNS),
        "list stocktakes, including closed ones",
    )
    add_limit(listed)
    add_local(listed)
    applied = add_command(
        steps, "apply", _apply, "correct the stock by the differences that a stocktake found"
    )
    _add_id(applied)
    applied.add_argument(
        "--release-held",
        action="store_true",
        help="if less stock was counted than is reserved, release uncommitted reservations, "
        "newest first",
    )
    applied.add_argument(
        "--if-version", type=whole, help="require the stocktake to have this version"
    )
    applied.add_argument(
        "--side",
        dest="sides",
        metavar="SKU=SIDE",
        type=_sku_and_side,
        action="append",
        help="for an uncertain line, whether the goods moved on shelves that were already "
        "'counted' or still 'uncounted'; repeat it for each such line (default: refuse them)",
    )
    applied.add_argument(
        "--moved",
        metavar="NAME=SIDE",
        type=_name_and_side,
        action="append",
        help="say whether the count includes imported goods, as a question shows it; can be "
        "repeated (default: ask)",
    )
    add_metadata(applied)
    discarded = add_command(
        steps, "discard", sends("discard_count"), "close a stocktake without changing the stock"
    )
    _add_id(discarded)
    add_metadata(discarded)


def _add_id(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("count", metavar="ID", type=count, help="stocktake id")


def _sku_and_side(text: str) -> tuple[str, str]:
    sku, _, side = text.rpartition("=")
    if not sku:
        raise argparse.ArgumentTypeError(f"expected SKU=counted or SKU=uncounted, not {text!r}")
    return sku, side


def _name_and_side(text: str) -> tuple[str, str]:
    name, _, side = text.rpartition("=")
    if not name:
        raise argparse.ArgumentTypeError(f"expected NAME=SIDE, not {text!r}")
    return name, side


def _show_opened(options: argparse.Namespace, opened: Count) -> int:
    return show_lines(
        options, opened, f"{_title(opened)}: distinv count record {opened.id} SKU=COUNTED …"
    )


def _record(options: argparse.Namespace) -> int:
    is_dated_sheet = options.occurred_at is not None and len(options.lines) > 1
    is_repeatable = options.idempotency_key or not options.add
    if is_dated_sheet and is_repeatable:  # It may be sent in parts.
        options.cut_short = "Lines may have been recorded. The same command counts none twice."
    recorded = call(options, "record_count")
    return show(options, {"count": options.count, "lines": recorded}, _LINE_COLUMNS, recorded)


def _show(options: argparse.Namespace, found: Count) -> int:
    return show(options, found, _LINE_COLUMNS, found.lines, title=_title(found), owner=found)


def _title(found: Count) -> str:
    return f"stocktake {found.id} at {found.location} is {found.state}"


def _import(options: argparse.Namespace) -> int:
    return run_import(options, kind="count", count=options.count)


def _apply(options: argparse.Namespace) -> int:
    on_shortage = "release_held" if options.release_held else "reject"
    sides = dict(options.sides or ())
    moved = dict(options.moved or ())
    try:
        receipt = call(options, "apply_count", sides=sides, moved=moved, on_shortage=on_shortage)
    except AnswerNeeded as error:
        return report_questions(options, error)
    except InsufficientStock as rejection:
        if rejection.reason != "count_outdated":
            rejection.add_note(
                "The remaining units are reserved; use --release-held to release the newest "
                "reservations."
            )
        elif others := [repr(each.sku) for each in rejection.shortages[1:]]:
            rejection.add_note(f"The same applies to {', '.join(others)}.")
        raise
    return show_receipt(options, receipt)
