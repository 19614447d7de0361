"""Options that map a file's headings to columns, and storage for named mappings."""

from __future__ import annotations

import argparse
import json
import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from distinv.cli.output import say
from distinv.errors import InvalidRequest


def add_mapping(parser: argparse._ActionsContainer) -> None:
    parser.add_argument(
        "--map",
        metavar="HEADING=COLUMN",
        action="append",
        default=[],
        help="map a heading to a column, as in --map Artikel=sku. Use HEADING= to ignore a "
        "column. Use HEADING=on_hand@LOCATION for a column that holds the stock at one "
        "location (can be repeated)",
    )
    parser.add_argument(
        "--remember",
        metavar="NAME",
        help="save the --map options under this name; without --map, load the saved options",
    )
    parser.add_argument(
        "--columns",
        metavar="COLUMN,…",
        help="column names for a file without headings, such as sku,quantity",
    )


def columns_of(options: argparse.Namespace) -> Mapping[str, str] | Sequence[str] | None:
    """Return the column mapping or column names from the options. Raises InvalidRequest."""
    given = {}
    for each in options.map:
        heading, equals, meaning = each.rpartition("=")
        if not equals:
            raise InvalidRequest(f"{each!r} is not HEADING=COLUMN, such as Artikel=sku")
        given[heading] = meaning.strip()
    if options.columns is not None:
        if given or options.remember:
            raise InvalidRequest(
                "--columns is for files without headings, and cannot be combined with --map or "
                "--remember"
            )
        return [name.strip() for name in options.columns.split(",")]
    if options.remember:
        columns = {**_read_kept().get(options.remember, {}), **given}
        if not columns:
            raise InvalidRequest(
                f"no mapping is saved as {options.remember!r}; define one with --map"
            )
        return columns
    return given or None


def save_mapping(options: argparse.Namespace) -> None:
    """Save the mapping that was used for an import. Raises InvalidRequest."""
    kept, path, columns = _read_kept(), _path(), columns_of(options)
    if kept.get(options.remember) == columns:
        return
    part = path.with_name(f".{path.name}.part")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        text = json.dumps({**kept, options.remember: columns}, ensure_ascii=False, indent=1)
        part.write_text(text, "utf-8")
        part.replace(path)
    except OSError as error:
        raise InvalidRequest(f"cannot write {path}: {error}") from None
    say(f"note: saved the mapping as {options.remember!r} in {path}")


def _path() -> Path:
    home = os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config"
    return Path(home, "distinv", "columns.json")


def _read_kept() -> dict[str, dict[str, str]]:
    """Return all saved mappings by name. Raises InvalidRequest."""
    import msgspec

    path = _path()
    try:
        if not path.exists():
            return {}
        return msgspec.json.decode(path.read_bytes(), type=dict[str, dict[str, str]])
    except (OSError, msgspec.DecodeError) as error:
        raise InvalidRequest(f"cannot read {path}: {error}. Fix or delete the file") from None
