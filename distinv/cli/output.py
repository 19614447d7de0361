"""Command output: lines and tables for people, or one JSON object for programs.

Names, SKUs and notes are untrusted, and may contain terminal escape sequences. All human-readable
output therefore goes through `sanitize`, and no other CLI module prints directly.
"""

import argparse
import json
import logging
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import Any, NamedTuple, TextIO

from distinv._util.times import (
    format_short_time,
    format_time,
)
from distinv.api.json_values import plain
from distinv.cli.problems import DONE

_WORD_MAX = 16
"""Words up to this length are never split when a table column is wrapped."""


class Amount(str):
    """A number with its unit, which a table aligns like a number."""

    __slots__ = ()


class PrintFailed(OSError):
    """The output cannot be written, for example because the disk is full."""


@contextmanager
def printing() -> Iterator[None]:
    """Raise PrintFailed for a failed write, so that it can be told from other system errors."""
    try:
        yield
    except BrokenPipeError:
        raise  # The reading program has exited, which needs no message.
    except OSError as error:
        raise PrintFailed(*error.args) from error


def print_json(value: object) -> None:
    """Print one line of JSON, escaping control characters and any that stdout cannot encode."""
    text = json.dumps(plain(value), ensure_ascii=False)
    if not text.isprintable():
        text = "".join([char if char.isprintable() else json.dumps(char)[1:-1] for char in text])
    try:
        text.encode(sys.stdout.encoding or "utf-8")
    except UnicodeEncodeError:
        text = json.dumps(plain(value))
    with printing():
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
    with printing():
        print(*[sanitize(line, out) for line in lines], sep="\n", file=out, flush=True)


def say_white_on_black(lines: Sequence[str]) -> None:
    """Print sanitized lines. A terminal shows them in white on black, whatever its theme."""
    # Themes change the first 16 colors, but not the others of the 256.
    start, end = ("\x1b[38;5;231;48;5;16m", "\x1b[0m") if sys.stdout.isatty() else ("", "")
    with printing():
        print(*[f"{start}{sanitize(line)}{end}" for line in lines], sep="\n", flush=True)


def say_aside(line: str) -> None:
    """Print a remark to standard error, after the output so far. Its loss is not an error."""
    with printing():
        sys.stdout.flush()
    if sys.stderr is not None:
        with suppress(OSError):
            say(line, to=sys.stderr)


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
        if hasattr(record, "election_ns"):
            from distinv.core.events import ELECTION_FIELDS  # Only a server loads the core.

            fields |= {name: getattr(record, name) for name in ELECTION_FIELDS}
        if record.exc_info:
            fields["traceback"] = self.formatException(record.exc_info)
        return json.dumps(fields)


class _Column(NamedTuple):
    heading: str
    cells: Sequence[str]
    is_numeric: bool
    """Whether the column is aligned to the right."""
    is_prose: bool
    """Whether the column has free text, which may be wrapped."""


def print_table(
    columns: Sequence[str], rows: Sequence[Sequence[object]], *, title: str = ""
) -> None:
    """Print a table with right-aligned numbers. On a terminal, use rich if it is installed."""
    title = sanitize(title)
    table = [
        _column(heading, [row[index] for row in rows]) for index, heading in enumerate(columns)
    ]
    if sys.stdout.isatty() and _draw(table, len(rows), title):
        return
    with printing():
        _print_plain(table, title)


def _column(heading: str, values: Sequence[object]) -> _Column:
    present = [value for value in values if value is not None]
    texts = [value for value in present if not isinstance(value, int | float | Amount)]
    return _Column(
        heading,
        [_cell(value) for value in values],
        is_numeric=bool(present) and not texts,
        is_prose=any(isinstance(value, str) and " " in str(value) for value in texts),
    )


def _cell(value: object) -> str:
    if value is None:
        return ""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, tuple):
        return ", ".join(map(_cell, value))
    if isinstance(value, dict):
        return ", ".join(f"{_cell(name)}={_cell(units)}" for name, units in value.items())
    if isinstance(value, datetime):
        return format_time(value)
    return sanitize(value)


def _draw(columns: Sequence[_Column], row_count: int, title: str) -> bool:
    """Draw a table with rich, or return False if rich is not installed.

    A table that is too wide loses its frame, then its empty columns, then its wide gaps. After
    that, the terminal wraps the lines.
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
    table = Table(title=Text(title) if title else None, title_justify="left", box=box.HEAVY_HEAD)
    # A frame adds a rule and two spaces to each column, and one more rule at the end.
    framed_width = sum(_width(column, cell_len) + 3 for column in columns) + 1
    if framed_width > console.width:
        if row_count:
            columns = [column for column in columns if any(column.cells)]
        text_width = sum(_least_width(column, cell_len) for column in columns)
        gap = 2 if text_width + 2 * len(columns) <= console.width else 1
        table.box = None
        table.padding = (0, gap, 0, 0)
        table.pad_edge = False
        # With less room than this, rich would cut cells short.
        console.width = max(console.width, text_width + gap * len(columns))
    for column in columns:
        table.add_column(
            Text(column.heading),
            justify="right" if column.is_numeric else "left",
            no_wrap=not column.is_prose,
            min_width=_least_width(column, cell_len),
        )
    for index in range(row_count):
        table.add_row(*(Text(column.cells[index]) for column in columns))
    with printing():
        console.print(table, crop=False)
    return True


def _width(column: _Column, measure: Callable[[str], int]) -> int:
    """Return the width that a column needs without wrapping."""
    return max(map(measure, (column.heading, *column.cells)))


def _least_width(column: _Column, measure: Callable[[str], int]) -> int:
    """Return the width to which a column can be wrapped.

    Only columns of free text are wrapped, because a broken address cannot be copied.
    """
    if not column.is_prose:
        return _width(column, measure)
    words = [word for text in (column.heading, *column.cells) for word in text.split(" ")]
    return min(max(map(measure, words)), _WORD_MAX)


def _print_plain(columns: Sequence[_Column], title: str) -> None:
    widths = [_width(column, len) for column in columns]
    right = [column.is_numeric for column in columns]
    headings = [column.heading for column in columns]
    rules = ["-" * width for width in widths]
    rows = zip(*[column.cells for column in columns])
    if title:
        print(title)
    for row in (headings, rules, *rows):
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
        for index, text in enumerate(cells):
            self._widths[index] = max(self._widths[index], len(text))
        with printing():
            print(_aligned(cells, self._widths, self._right), flush=True)
