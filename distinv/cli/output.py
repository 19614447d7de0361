"""Command output: lines and tables for people, or one JSON object for programs.

Names, SKUs and notes are untrusted, and may contain terminal escape sequences. All human-readable
output therefore goes through `sanitize`, and no other CLI module prints directly.
"""

from __future__ import annotations

import argparse
import json
import logging
import sys
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Literal, TextIO

from distinv._util.times import (
    format_short_time,
    format_time,
)
from distinv.api.json_values import plain
from distinv.cli.problems import DONE

_WORD_MAX = 16
"""Words up to this length are never split when a table column is wrapped."""


def print_json(value: object) -> None:
    """Print one line of JSON, escaping control characters and any that stdout cannot encode."""
    text = json.dumps(plain(value), ensure_ascii=False)
    if not text.isprintable():
        text = "".join([char if char.isprintable() else json.dumps(char)[1:-1] for char in text])
    try:
        text.encode(sys.stdout.encoding or "utf-8")
    except UnicodeEncodeError:
        text = json.dumps(plain(value))
    print(text, flush=True)


def sanitize(text: object, out: TextIO | None = None) -> str:
    """Return `text` in a form that is safe to print on one line of `out` (default: stdout).

    Unprintable characters, such as escapes and newlines, become U+FFFD. Characters that `out`
    cannot encode are escaped here rather than when printed, so that column widths are correct.
    """
    found = str(text)
    if not found.isprintable():
        hole = "\N{REPLACEMENT CHARACTER}"
        found = "".join([char if char.isprintable() else hole for char in found])
    encoding = (out or sys.stdout).encoding or "utf-8"
    return found.encode(encoding, "backslashreplace").decode(encoding)


def say(*lines: object, to: TextIO | None = None) -> None:
    """Print sanitized lines to `to`, or to standard output by default."""
    out = to or sys.stdout
    print(*[sanitize(line, out) for line in lines], sep="\n", file=out, flush=True)


def show_lines(
    options: argparse.Namespace, value: object, *lines: object, to: TextIO | None = None
) -> int:
    """Print `value` with `--json` and otherwise `lines`, then return the success status."""
    if options.json:
        print_json(value)
    else:
        say(*lines, to=to)
    return DONE


class LogFormatter(logging.Formatter):
    """Log formatter that sanitizes messages for display on a terminal."""

    def formatTime(self, record: logging.LogRecord, datefmt: str | None = None) -> str:
        return format_short_time(datetime.fromtimestamp(record.created, UTC), "milliseconds")

    def formatMessage(self, record: logging.LogRecord) -> str:
        return sanitize(super().formatMessage(record), sys.stderr)

    def formatException(self, ei: Any) -> str:
        lines = super().formatException(ei).split("\n")
        return "\n".join([sanitize(line, sys.stderr) for line in lines])


class JsonLogFormatter(logging.Formatter):
    """Log formatter that writes one JSON object per line, for log collectors."""

    def format(self, record: logging.LogRecord) -> str:
        fields = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
        }
        if record.exc_info:
            fields["traceback"] = self.formatException(record.exc_info)
        return json.dumps(fields)


def print_table(
    columns: Sequence[str], rows: Sequence[Sequence[object]], *, title: str = ""
) -> None:
    """Print a table with right-aligned numbers. On a terminal, use rich if it is installed."""
    title = sanitize(title)
    cells = [[_cell(value) for value in row] for row in rows]
    right = [
        any(row[at] is not None for row in rows)
        and all(isinstance(row[at], int | float | None) for row in rows)
        for at in range(len(columns))
    ]
    prose = [
        any(isinstance(row[at], str) and " " in str(row[at]) for row in rows)
        for at in range(len(columns))
    ]
    if not (sys.stdout.isatty() and _draw(columns, cells, right, prose, title)):
        _print_plain(columns, cells, right, title)


def _cell(value: object) -> str:
    if value is None:
        return ""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, tuple):
        return ", ".join(map(_cell, value))
    if isinstance(value, datetime):
        return format_time(value)
    return sanitize(value)


def _draw(
    columns: Sequence[str],
    cells: Sequence[Sequence[str]],
    right: Sequence[bool],
    prose: Sequence[bool],
    title: str,
) -> bool:
    """Draw a table with rich, or return False if rich is not installed.

    Only columns of free text are wrapped, because a broken address cannot be copied. A table that
    is too wide loses its frame, then its empty columns, then its wide gaps. After that, the
    terminal wraps the lines.
    """
    try:
        from rich import box
        from rich.cells import cell_len
        from rich.console import Console
        from rich.table import Table
        from rich.text import Text
    except ImportError:
        return False
    console = Console()
    widths, least = [], []
    for at, column in enumerate(columns):
        texts = [column, *(row[at] for row in cells)]
        widths.append(max(map(cell_len, texts)))
        longest = max(cell_len(word) for text in texts for word in text.split(" "))
        least.append(min(longest, _WORD_MAX) if prose[at] else widths[-1])
    shown_columns = list(range(len(columns)))
    framed = sum(widths) + 3 * len(columns) + 1 <= console.width
    if cells and not framed:
        shown_columns = [at for at in shown_columns if any(row[at] for row in cells)]
    needed = sum(least[at] for at in shown_columns)
    gap = 2 if needed + 2 * len(shown_columns) <= console.width else 1
    table = Table(
        title=Text(title) if title else None,
        title_justify="left",
        box=box.HEAVY_HEAD if framed else None,
        padding=(0, 1) if framed else (0, gap, 0, 0),
        pad_edge=framed,
    )
    for at in shown_columns:
        justify: Literal["left", "right"] = "right" if right[at] else "left"
        table.add_column(
            Text(columns[at]), justify=justify, no_wrap=not prose[at], min_width=least[at]
        )
    for row in cells:
        table.add_row(*(Text(row[at]) for at in shown_columns))
    if not framed:
        console.width = max(console.width, needed + gap * len(shown_columns))
    console.print(table, crop=False)
    return True


def _print_plain(
    columns: Sequence[str], cells: Sequence[Sequence[str]], right: Sequence[bool], title: str
) -> None:
    widths = [
        max(len(text) for text in (column, *(row[at] for row in cells)))
        for at, column in enumerate(columns)
    ]
    if title:
        print(title)
    for row in ([*columns], ["-" * width for width in widths], *cells):
        print(_aligned(row, widths, right))


def _aligned(row: Sequence[str], widths: Sequence[int], right: Sequence[bool]) -> str:
    return "  ".join(
        text.rjust(width) if is_number else text.ljust(width)
        for text, width, is_number in zip(row, widths, right)
    ).rstrip()


class RunningTable:
    """A table whose rows are printed as they arrive. Columns widen as needed."""

    def __init__(self, columns: Mapping[str, object]) -> None:
        """Print the header. `columns` maps each name to a typical value, which sets its width."""
        self._right = [isinstance(value, int) for value in columns.values()]
        self._widths = [len(_cell(value)) for value in columns.values()]
        self.add(*columns)

    def add(self, *row: object) -> None:
        """Print a row. Trailing cells may be omitted."""
        cells = [_cell(value) for value in row]
        for at, text in enumerate(cells):
            self._widths[at] = max(self._widths[at], len(text))
        print(_aligned(cells, self._widths, self._right), flush=True)
