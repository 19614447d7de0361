"""The query parameters of an import, and their conversion from and to keyword arguments."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal
from urllib.parse import quote

import msgspec

from distinv.errors import InvalidRequest
from distinv.files.text_options import as_text, column_list, column_mapping, status_mapping
from distinv.layout import Layout


class ImportOptions(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """Import options; omitted ones are detected. The Idempotency-Key is the import id."""

    format: Literal["csv", "json", "jsonl", "xlsx"] | None = None
    layout: str | None = None
    """Text of a layout: TOML, or the JSON of a report's `layout`. Never a path."""
    guess: bool = True
    """If false, ask about each column whose role would be a guess."""
    dry_run: bool = False
    on_error: Literal["stop", "skip"] = "stop"
    create: bool | None = None
    in_units: bool | None = None
    decimal: Literal[".", ","] | None = None
    encoding: str | None = None
    separator: str | None = None
    sheet: str | None = None
    map: list[str] = []
    """Meaning of a column, as `HEADING=COLUMN`. `HEADING=` ignores the column."""
    columns: str | None = None
    """Column names of a file without headings, such as `sku,quantity`."""
    status: list[str] = []
    """Meaning of a status, as `NAME=MEANING`."""
    changed_orders: Literal["update", "add", "skip"] | None = None
    archived_orders: Literal["new", "skip"] | None = None
    unmatched_returns: Literal["receive", "skip"] | None = None
    repeated_lines: Literal["once", "add"] | None = None
    reference_prefix: str | None = None
    after_undo: Literal["rest", "all"] | None = None
    count: int | None = None
    """Id of the stocktake that receives the counts."""

    def arguments(self) -> dict[str, Any]:
        """Return the keyword arguments of `import_file`. Raises InvalidRequest."""
        found = msgspec.structs.asdict(self)
        found["statuses"] = status_mapping(found.pop("status")) or None
        found["columns"] = column_mapping(found.pop("map")) or None
        if self.columns is not None:
            if self.map or "=" in self.columns:
                raise InvalidRequest(
                    "`columns` lists the columns of a file without headings, as in "
                    "`columns=sku,quantity`. For a file with headings, use only "
                    "`map=HEADING=COLUMN`, once for each heading."
                )
            found["columns"] = column_list(self.columns)
        return found | {"layout": None if self.layout is None else _layout_of(self.layout)}


def _layout_of(text: str) -> Layout:
    try:
        is_json = text.lstrip().startswith("{")
        return Layout.from_dict(msgspec.json.decode(text)) if is_json else Layout.from_toml(text)
    except (InvalidRequest, msgspec.DecodeError, RecursionError) as error:
        raise InvalidRequest(f"`layout` must be the text of a layout: {error}") from None


def as_query(options: Mapping[str, Any]) -> str:
    """Spell keyword arguments of `import_file` as a query string, or as a path if `kind` is one."""
    query = "&".join(
        [
            f"{name}={str(value).lower() if isinstance(value, bool) else _encoded(value)}"
            for name, value in as_text(options)
            if name != "kind"
        ]
    )
    return f"/imports/{options['kind']}?{query}".removesuffix("?") if "kind" in options else query


def _encoded(value: str) -> str:
    return quote(value, safe="=,@", errors="replace")
