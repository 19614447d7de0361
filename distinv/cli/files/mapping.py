"""Options that map a file's headings and statuses, or name its layout."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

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
        "--status",
        metavar="NAME=MEANING",
        action="append",
        default=[],
        help="say what a status means, as in --status Versandt=sold. The meaning is sold, cancel, "
        "return or skip for orders, and in, out or skip for movements (can be repeated)",
    )
    parser.add_argument(
        "--remember",
        metavar="NAME",
        help="read the file by the layout with this name, and save the layout that was used",
    )
    parser.add_argument(
        "--layout", metavar="FILE", help="read the file by this TOML layout (default: detected)"
    )
    parser.add_argument(
        "--guess",
        action=argparse.BooleanOptionalAction,
        help="guess the roles of columns without asking, or never guess (default: use the layout "
        "that was confirmed for these headings; otherwise ask at a terminal, and guess elsewhere)",
    )
    parser.add_argument(
        "--columns",
        metavar="COLUMN,…",
        help="column names for a file without headings, such as sku,quantity",
    )


def mappings_of(options: argparse.Namespace) -> dict[str, Any]:
    """Return the `columns` and `statuses` arguments of an import. Raises InvalidRequest."""
    from distinv.files.text_options import column_list, column_mapping, status_mapping

    given = {"columns": column_mapping(options.map), "statuses": status_mapping(options.status)}
    if options.columns is not None:
        if options.map:
            raise InvalidRequest(
                "--columns is for files without headings, and cannot be combined with --map"
            )
        return {"columns": column_list(options.columns), "statuses": given["statuses"] or None}
    return {what: mapping or None for what, mapping in given.items()}


def old_mappings(folder: Path, name: str) -> dict[str, dict[str, str]]:
    """Return the `columns` and `statuses` that `--remember` saved up to release 0.3."""
    kept = {what: _read_kept(folder / f"{what}.json") for what in ("columns", "statuses")}
    return {what: each[name] for what, each in kept.items() if each.get(name)}


def _read_kept(path: Path) -> dict[str, dict[str, str]]:
    """Return the saved mappings in a file, by name. Raises InvalidRequest."""
    import msgspec

    try:
        if not path.exists():
            return {}
        return msgspec.json.decode(path.read_bytes(), type=dict[str, dict[str, str]])
    except (OSError, msgspec.DecodeError) as error:
        raise InvalidRequest(f"cannot read {path}: {error}. Fix or delete the file") from None
