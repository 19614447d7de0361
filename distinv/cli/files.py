"""`distinv import` and `distinv export`: files in and out."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Literal

from distinv.cli.mapping import add_mapping, columns_of, keep_columns
from distinv.cli.options import Commands, add_client, add_partitions, with_client
from distinv.cli.output import print_json, print_table, say, show_lines, shown
from distinv.cli.problems import DONE, REFUSED
from distinv.errors import InvalidRequest

if TYPE_CHECKING:
    from distinv.model import ImportReport

_SHOWN = 20


def add_to(commands: Commands) -> None:
    reading = commands.add_parser(
        "import",
        help="apply a file: items, goods received, corrections, stock as counted, orders",
        description="Apply the rows of FILE: CSV, a spreadsheet, or JSON. It is looked through "
        "first; what is wrong is told by its line.",
    )
    reading.add_argument("file", metavar="FILE")
    reading.add_argument(
        "--kind",
        choices=("items", "receive", "adjust", "set", "orders"),
        required=True,
        help="what its rows are",
    )
    add_reading(reading)
    reading.add_argument(
        "--create",
        action=argparse.BooleanOptionalAction,
        help="for items and set: create everything new, or nothing (unless it looks like a slip)",
    )
    writing = commands.add_parser(
        "export",
        help="write all stock, or all items, to a file",
        description="Write the stock of one moment to FILE. Equal stock makes equal files; "
        "`distinv import --kind set` reads them.",
    )
    writing.add_argument("file", metavar="FILE")
    writing.add_argument("--what", choices=("levels", "items"), default="levels", help="(levels)")
    writing.add_argument(
        "--format", choices=("csv", "jsonl", "xlsx"), help="(by the file's name; else csv)"
    )
    writing.add_argument(
        "--for",
        dest="reader",
        choices=("excel",),
        help="so that a spreadsheet leaves codes as they are, with names beside them",
    )
    writing.add_argument("--separator", metavar="CHARACTER", help="between two cells (,)")
    for parser, run in ((reading, _import), (writing, _export)):
        add_client(parser)
        add_partitions(parser)
        parser.set_defaults(run=run)


def add_reading(parser: argparse.ArgumentParser) -> None:
    """How a file is read, and what happens to its rows: also for `distinv count import`."""
    group = parser.add_argument_group("how the file is read", "It is found out what is not said.")
    group.add_argument(
        "--format",
        choices=("csv", "json", "jsonl", "xlsx"),
        help="(by what the file holds, and its name)",
    )
    add_mapping(group)
    group.add_argument(
        "--decimal",
        choices=(".", ","),
        help="the mark before decimals, where 1,250 may be two things",
    )
    group.add_argument(
        "--in-units",
        action=argparse.BooleanOptionalAction,
        help="25 of an item in kg is 25 kg, not 25 of its smallest unit",
    )
    group.add_argument("--encoding", metavar="NAME", help="such as cp1252 or utf-16")
    group.add_argument("--separator", metavar="CHARACTER", help="between two cells")
    group.add_argument("--sheet", metavar="NAME", help="of a spreadsheet")
    parser.add_argument(
        "--import-id", metavar="ID", help="names the import (by default the file's content does)"
    )
    parser.add_argument(
        "--skip-errors", action="store_true", help="leave out what is wrong, and go on"
    )
    parser.add_argument(
        "--refused",
        metavar="FILE",
        help="write what is left out to a file, to correct and import it",
    )
    parser.add_argument(
        "--dry-run", action="store_true", help="only look what would change, and what be refused"
    )


# --- import -----------------------------------------------------------------------------------


_CUT_SHORT = "Import the file again, unchanged: what has been applied of it is not applied again."
_CUT_SHORT_SET = (
    "Import the file again: it is applied from its first line, and replaces what was sold or "
    "received meanwhile."
)


def _import(options: argparse.Namespace) -> int:
    return run_import(options, kind=options.kind, create=options.create)


def run_import(options: argparse.Namespace, **arguments: Any) -> int:
    """Import the options' file, and tell what became of it."""
    begins_anew = arguments["kind"] == "set" and options.import_id is None
    if not options.dry_run:
        options.cut_short = _CUT_SHORT_SET if begins_anew else _CUT_SHORT
    with _bar(f"importing {options.file}") as progress:
        report: ImportReport = with_client(
            options,
            lambda client: client.import_file(
                options.file,
                format=options.format,
                import_id=options.import_id,
                on_error="skip" if options.skip_errors else "stop",
                dry_run=options.dry_run,
                progress=progress,
                columns=columns_of(options),
                in_units=options.in_units,
                decimal=options.decimal,
                encoding=options.encoding,
                separator=_separator_of(options),
                sheet=options.sheet,
                refused_to=options.refused,
                **arguments,
            ),
        )
    if options.remember:
        keep_columns(options)
    if options.json:
        print_json(report)
    else:
        _show(report, begins_anew=begins_anew)
    return REFUSED if report.errors else DONE


def _separator_of(options: argparse.Namespace) -> str | None:
    """`tab` and `\\t` are easier to type than the character."""
    return {"tab": "\t", "\\t": "\t"}.get(options.separator, options.separator)


def _show(report: ImportReport, *, begins_anew: bool) -> None:
    for note in report.notes:
        say(f"note: {note}")
    if report.unused_columns:
        say(f"not needed: {_some(report.unused_columns, len(report.unused_columns))}")
    for what, names, count in (
        ("items", report.new_items, report.new_item_count),
        ("locations", report.new_locations, len(report.new_locations)),
    ):
        if count and (report.dry_run or not report.errors):
            say(f"new {what}: {_some(names, count)}")
    if report.dry_run and report.largest_changes:
        rows = [
            (each.sku, each.location, each.before, each.after) for each in report.largest_changes
        ]
        title = f"{report.level_change_count} levels change; the largest:"
        print_table(("sku", "location", "before", "after"), rows, title=title)
    if report.errors:
        errors = [(error.line, error.code, error.message) for error in report.errors[:_SHOWN]]
        print_table(("line", "code", "message"), errors)
        if report.refused > len(errors):
            say(f"… and {report.refused - len(errors)} more")
    say(_summary(report, begins_anew=begins_anew))


def _some(names: Sequence[str], count: int) -> str:
    few = ", ".join(names[:5])
    return few if count <= 5 else f"{few} and {count - 5} more"


def _summary(report: ImportReport, *, begins_anew: bool = False) -> str:
    idle = [f"{report.without_effect} ask for nothing"] if report.without_effect else []
    if report.dry_run:
        return ", ".join([f"{report.lines} lines", *idle, f"{report.refused} would be refused"])
    parts = [f"{report.lines} lines", f"{report.applied} applied", *idle]
    if report.replayed:
        parts.append(f"{report.replayed} were there from an earlier run")
    if report.refused:
        parts.append(f"{report.refused} refused")
    told = ", ".join(parts)
    if not report.refused:
        if report.replayed and not report.applied:
            return f"{told}. To apply them once more, give another --import-id"
        return told
    if report.lines == report.applied + report.replayed + report.refused + report.without_effect:
        return f"{told}: import those in a file of their own"
    if not report.applied + report.replayed:
        return f"{told}: stopped. Correct the file, or import it with --skip-errors"
    if begins_anew:
        return f"{told}: stopped. Correct the file and import it again, from its first line"
    # Another file is another import: it would apply again what this one has.
    return f"{told}: stopped. Import this very file with --skip-errors; it goes on where it was"


@contextmanager
def _bar(title: str) -> Iterator[Callable[[int, int], object] | None]:
    """A progress bar on the terminal, beside what is printed; none without rich, or into a file."""
    if not sys.stderr.isatty():
        yield None
        return
    try:
        from rich.console import Console
        from rich.progress import (
            BarColumn,
            MofNCompleteColumn,
            Progress,
            TextColumn,
            TimeRemainingColumn,
        )
    except ImportError:
        yield None
        return
    text = TextColumn("{task.description}", markup=False)
    columns = (text, BarColumn(), MofNCompleteColumn(), TimeRemainingColumn())
    with Progress(*columns, console=Console(stderr=True), transient=True) as bar:
        task = bar.add_task(shown(title, sys.stderr), total=None)
        yield lambda done, lines: bar.update(task, completed=done, total=lines)


# --- export -----------------------------------------------------------------------------------


def _export(options: argparse.Namespace) -> int:
    if options.file == "-":
        raise InvalidRequest("an export is a file, whole or not there at all: give it a name")
    name = str(options.file).lower()
    is_json = name.endswith((".jsonl", ".ndjson"))
    format: Literal["csv", "jsonl", "xlsx"] = options.format or (
        "jsonl" if is_json else "xlsx" if name.endswith(".xlsx") else "csv"
    )
    report = with_client(
        options,
        lambda client: client.export(
            options.file,
            what=options.what,
            format=format,
            for_excel=options.reader == "excel",
            separator=_separator_of(options),
        ),
    )
    digest = f", digest {report.digest}" if report.digest else ""
    line = f"{report.path}: {report.rows} rows at seq {report.seq}{digest}"
    return show_lines(options, report, line)
