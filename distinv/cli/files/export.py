"""`distinv export`."""

from __future__ import annotations

import argparse
import sys
from typing import TYPE_CHECKING

from distinv._util.disk.paths import expand_home
from distinv._util.messages import FOR_EXCEL, USE_ORDER_DATES, translate
from distinv.cli.connection import with_client
from distinv.cli.files.file_options import separator_of
from distinv.cli.options import Commands, add_client, add_partitions
from distinv.cli.output import say, show_lines
from distinv.cli.problems import DONE
from distinv.cli.times import add_moment, seq_or_time
from distinv.errors import InvalidRequest

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.model import ExportReport


def add_export(commands: Commands) -> None:
    parser = commands.add_parser(
        "export",
        help="export all stock, all items or a stock report to a file",
        description="Write a consistent snapshot of the stock to FILE, which `distinv import "
        "--kind set` can read. With --what report, write each item's opening stock, "
        "movements and closing stock for a period.",
    )
    parser.add_argument("file", metavar="FILE", type=expand_home, help="file to write")
    parser.add_argument(
        "--what", choices=("levels", "items", "report"), default="levels", help="data to export"
    )
    parser.add_argument(
        "--format",
        choices=("csv", "jsonl", "xlsx"),
        help="file format (default: from the file extension, otherwise csv)",
    )
    parser.add_argument(
        "--for",
        dest="reader",
        choices=("excel",),
        help="add item names, and format codes so that a spreadsheet does not alter them",
    )
    parser.add_argument(
        "--separator", metavar="CHARACTER", help="CSV field separator (default: comma)"
    )
    add_moment(parser, "--at", "export the stock as it was at")
    _add_report(parser)
    add_client(parser)
    add_partitions(parser)
    parser.set_defaults(run=_export)


def _add_report(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--since",
        metavar="SEQ|TIME",
        type=seq_or_time,
        help="start a report at this seq or booking time; a date means the start of that day in "
        "local time (default: the start of the history)",
    )
    add_moment(parser, "--until", "end a report with")
    parser.add_argument(
        "--by-location", action="store_true", help="give a report one row per item and location"
    )
    parser.add_argument(
        "--dated-by",
        choices=("booking", "event"),
        default="booking",
        help="count a report's movements when they were booked, or when they happened; with "
        "`event`, --since and --until are dates or times of events",
    )


def _export(options: argparse.Namespace) -> int:
    from distinv.api.periods import describe_moment, describe_period

    if options.file == "-":
        raise InvalidRequest(
            "cannot export to standard output, because an export is written atomically; give a "
            "file name"
        )
    report = with_client(options, lambda client: _export_file(client, options))
    digest = f", digest {report.digest}" if report.digest else ""
    show_lines(options, report, f"{report.path}: {report.rows} rows at seq {report.seq}{digest}")
    # Scripts read the line above, so nothing else goes to standard output.
    if report.period and not options.json:
        as_text = describe_period if options.what == "report" else describe_moment
        say(f"{options.what} {as_text(report.period)}", to=sys.stderr)
    for warning in report.warnings:
        say(f"warning: {warning}", to=sys.stderr)
    return DONE


async def _export_file(client: InventoryClient, options: argparse.Namespace) -> ExportReport:
    """Run the export, and put its warnings in the terms of the command line."""
    from attrs import evolve

    from distinv.files.plain_texts import keeping_messages

    with keeping_messages():
        report = await client.export(
            options.file,
            what=options.what,
            format=options.format,
            for_excel=options.reader == "excel",
            at=options.at,
            since=options.since,
            until=options.until,
            by_location=options.by_location,
            dated_by=options.dated_by,
            separator=separator_of(options),
        )
    own_terms = {
        FOR_EXCEL.template: "--for excel",
        USE_ORDER_DATES.template: "--when 'Created at=use'",
    }
    return evolve(report, warnings=tuple(translate(text, own_terms) for text in report.warnings))
