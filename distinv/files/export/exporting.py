"""Build a consistent export while the inventory keeps changing.

The inventory is read page by page, so early pages may be out of date by the end. To correct them,
the export replays all changes made since the first page was read. Rows are buffered in a temporary
database rather than in memory.
"""

from __future__ import annotations

import json
import os
import sqlite3
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import closing
from datetime import datetime
from itertools import compress, groupby
from operator import itemgetter
from pathlib import Path
from typing import Any, Literal, TypeAlias, cast

from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.errors import InvalidRequest, StorageError, VersionMismatch
from distinv.files.checking.barcodes import cell_of
from distinv.files.export.writing import (
    Numeral,
    WrittenFormat,
    replacing,
    spreadsheet_rows,
    write_rows,
)
from distinv.files.parsing.cells import check_separator
from distinv.files.parsing.workbook_loader import EXACT_IN_A_CELL
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.hashes import digest_of
from distinv.inventory.protocol.history import SIGNALS, Kind
from distinv.inventory.protocol.outcomes import ItemRow, ThresholdRow
from distinv.inventory.protocol.queries import HistoryRow
from distinv.model import ExportReport, Item, Level, LowStock, Page

ExportKind: TypeAlias = Literal["levels", "items"]

COLUMNS: dict[ExportKind, tuple[str, ...]] = {
    "levels": ("sku", "location", "on_hand"),
    "items": ("sku", "name", "unit", "scale", "attributes", "discontinued"),
}
"""Columns of each kind of export. Their values depend only on the inventory's contents, not on
which cluster holds it.
"""
DETAIL_COLUMNS = ("barcode", "reorder_point")
"""Columns at the end of an export of items. A plain file has each only if an item needs it."""
SPREADSHEET_COLUMNS = ("sku", "name", "location", "on_hand", "unit")
"""Columns of a levels export for spreadsheets, where quantities are given in the item's unit."""
_ITEMS = "FROM rows LEFT JOIN points USING (sku) WHERE row IS NOT NULL"


def is_exported(headings: Sequence[str], *, is_workbook: bool) -> bool:
    """Return whether a plain file or a workbook that distinv has exported has these headings."""
    levels = SPREADSHEET_COLUMNS if is_workbook else COLUMNS["levels"]
    base = tuple([each for each in headings if each not in DETAIL_COLUMNS])
    return base == COLUMNS["items"] or tuple(headings) == levels


class ConsistentExport:
    """The rows collected so far for an export. The caller must close it."""

    def __init__(
        self,
        path: str | os.PathLike[str],
        what: str,
        format: str,
        *,
        for_excel: bool = False,
        separator: str | None = None,
    ) -> None:
        """Raise InvalidRequest if an argument is invalid."""
        if format not in ("csv", "jsonl", "xlsx"):
            raise InvalidRequest(f"format must be csv, jsonl or xlsx, not {format!r:.60}")
        check_separator(separator)
        if format == "jsonl" and (for_excel or separator is not None):
            raise InvalidRequest(
                "for_excel and separator cannot be used with jsonl; use csv instead"
            )
        if what not in COLUMNS:
            raise InvalidRequest(
                f"the argument 'what' must be {' or '.join(COLUMNS)}, not {what!r:.60}"
            )
        self.what: ExportKind = "levels" if what == "levels" else "items"
        self._path = Path(path)
        if not self._path.name:
            raise InvalidRequest(f"the export path {os.fspath(path)!r} must include a file name")
        self._format = cast(WrittenFormat, format)
        self._for_excel = for_excel or format == "xlsx"
        self._separator = separator or ","
        self._rows = sqlite3.connect("", isolation_level=None, check_same_thread=False)
        try:
            self._rows.execute(
                "CREATE TABLE rows (sku TEXT, location TEXT, row, PRIMARY KEY (sku, location))"
                " WITHOUT ROWID"
            )
            self._rows.execute(
                "CREATE TABLE items (sku TEXT PRIMARY KEY, name TEXT, unit TEXT, scale INTEGER)"
                " WITHOUT ROWID"
            )
            self._rows.execute("CREATE TABLE points (sku TEXT PRIMARY KEY, point) WITHOUT ROWID")
        except BaseException:
            self._rows.close()
            raise

    def close(self) -> None:
        self._rows.close()

    async def read(self, backend: Backend) -> int:
        """Add a consistent snapshot of the inventory, and return the snapshot's seq."""
        seqs = []

        async def store(pages: AsyncIterator[Page[Any]], add: Callable[[Any], None]) -> None:
            async for page in pages:
                add(page)
                seqs.append(page.as_of)

        if self.needs_items:
            await store(paging.pages(backend, query_builders.list_items), self.describe)
        if self.what == "items":
            await store(reorder_point_pages(backend), self._add_reorder_points)
        listing = query_builders.list_levels if self.what == "levels" else query_builders.list_items
        await store(paging.pages(backend, listing), self.add)
        position = seqs[0], 0
        while position[0] < seqs[-1]:
            history = await backend.query(query_builders.history(position, paging.PAGE_ROWS))
            self._replay(row for row in history.rows if row.seq <= seqs[-1])
            position = history.end
        return seqs[-1]

    def add(self, page: Iterable[Level | Item]) -> None:
        """Add one page of levels or items."""
        self._put(
            [
                (each.sku, each.location, each.on_hand)
                if isinstance(each, Level)
                else (each.sku, "", _text_of(each))
                for each in page
            ]
        )

    def _add_reorder_points(self, page: Page[LowStock]) -> None:
        self._put_points([(each.sku, each.reorder_point) for each in page])

    def _put_points(self, points: Iterable[tuple[str, int | None]]) -> None:
        self._rows.executemany("REPLACE INTO points VALUES (?, ?)", points)

    def _replay(self, history: Iterable[HistoryRow]) -> None:
        """Replay, in order, the changes made since the first page was read."""
        for entry in history:
            for effect in effects_of(entry):
                if effect.item is not None and self.needs_items:
                    self.describe([effect.item])
                if self.what == "levels":
                    self._put([(line.sku, line.location, line.on_hand) for line in effect.lines])
                elif effect.item is not None:
                    deleted = effect.kind == Kind.DELETE_ITEM
                    self._put([(effect.item.sku, "", None if deleted else _text_of(effect.item))])
                    self._put_points([(effect.item.sku, None)] if deleted else [])
                if isinstance(at := effect.subject, ThresholdRow) and effect.kind not in SIGNALS:
                    self._put_points([(at.sku, None if at.reorder_point < 0 else at.reorder_point)])

    def exclude(self, sku: str) -> None:
        self._rows.execute("DELETE FROM rows WHERE sku = ?", (sku,))

    def _put(self, rows: Iterable[tuple[str, str, int | str | None]]) -> None:
        """Store rows.

        A value is an on-hand quantity, an item as JSON, or None for a deleted item.
        """
        self._rows.executemany("REPLACE INTO rows VALUES (?, ?, ?)", rows)

    @property
    def needs_items(self) -> bool:
        return self._for_excel and self.what == "levels"

    def describe(self, items: Iterable[ItemRow | Item]) -> None:
        """Store the names, units and scales of items."""
        rows = [(item.sku, item.name, item.unit, item.scale) for item in items]
        self._rows.executemany("REPLACE INTO items VALUES (?, ?, ?, ?)", rows)

    def write(self, seq: int) -> ExportReport:
        """Write the export, and a JSON summary next to it with the seq and the digest.

        Raises StorageError if writing fails, or InvalidRequest if the format cannot hold the data.
        """
        columns = SPREADSHEET_COLUMNS if self.needs_items else COLUMNS[self.what]
        rows = self._described() if self.needs_items else self._sorted()
        if self.what == "items":
            details = DETAIL_COLUMNS if self._for_excel else self._used_details()
            columns, rows = (*columns, *details), self._items(details)
        if self._for_excel:
            rows = spreadsheet_rows(columns, rows, is_csv=self._format == "csv")
        summary_path = self._path.with_name(f"{self._path.name}.json")
        try:
            with replacing(summary_path) as summary, replacing(self._path) as part:
                count = write_rows(
                    *(part, self._format, columns, rows),
                    separator=self._separator,
                    bom=self._for_excel,
                )
                digest = digest_of(self._stock()) if self.what == "levels" else ""
                metadata = {"what": self.what, "rows": count, "seq": seq, "digest": digest}
                summary.write_text(json.dumps(metadata) + "\n", "utf-8")
                # A crash between the two renames must not leave the old summary with new rows.
                summary_path.unlink(missing_ok=True)
        except OSError as error:
            raise StorageError(
                f"cannot write {self._path} and {summary_path.name}: {error.strerror}"
            ) from None
        return ExportReport(os.fspath(self._path), count, seq, digest)

    def _sorted(self) -> Iterator[Sequence[Any]]:
        yield from self._rows.execute(
            "SELECT sku, location, row FROM rows WHERE row <> 0 ORDER BY sku, location"
        )

    def _items(self, details: Sequence[str]) -> Iterator[Sequence[Any]]:
        for sku, row, point in self._rows.execute(f"SELECT sku, row, point {_ITEMS} ORDER BY sku"):
            name, unit, scale, *fields, barcodes = json.loads(row)
            values = {
                "barcode": (barcodes or None) if self._format == "jsonl" else cell_of(barcodes),
                "reorder_point": None if point is None else self._in_units(point, scale),
            }
            yield sku, name, unit, scale, *fields, *[values[each] for each in details]

    def _used_details(self) -> list[str]:
        used = self._rows.execute(f"SELECT max(row NOT LIKE '%[]]'), count(point) {_ITEMS}")
        return list(compress(DETAIL_COLUMNS, used.fetchone()))

    def _described(self) -> Iterator[Sequence[Any]]:
        rows = self._rows.execute(
            "SELECT sku, name, location, row, unit, scale FROM rows LEFT JOIN items USING (sku)"
            " WHERE row <> 0 ORDER BY sku, location"
        )
        for sku, name, location, on_hand, unit, scale in rows:
            yield sku, name, location, self._in_units(on_hand, scale), unit

    def _in_units(self, on_hand: int, scale: int) -> int | float | str:
        """Format a quantity in the item's unit, as `1.25`, or `1,25` if the separator is `;`."""
        if not scale:
            return on_hand
        if self._format != "csv" and on_hand < EXACT_IN_A_CELL:
            return float(on_hand / 10**scale)
        whole, part = divmod(on_hand, 10**scale)
        decimals = f"{part:0{scale}}".rstrip("0")
        if len(decimals) == 3:
            decimals += "0"  # Otherwise 1.125 could be read as 1125.
        mark = "," if self._separator == ";" else "."
        return Numeral(f"{whole}{mark}{decimals}") if decimals else whole

    def _stock(self) -> Iterator[tuple[str, int]]:
        for sku, group in groupby(self._sorted(), itemgetter(0)):
            yield sku, sum(on_hand for *_, on_hand in group)


async def reorder_point_pages(backend: Backend) -> AsyncIterator[Page[LowStock]]:
    """Yield all reorder points, or none if the servers are too old to list them."""
    page = None
    try:
        async for page in paging.pages(backend, query_builders.list_reorder_points):
            yield page
    except (InvalidRequest, VersionMismatch):
        if page is not None:
            raise


async def export_past(
    backend: Backend, open_export: Callable[[], ConsistentExport], at: int | datetime
) -> ExportReport:
    """Export the levels at a seq or time. All pages show that moment, so nothing is replayed."""
    with closing(open_export()) as export:
        if export.what != "levels":
            raise InvalidRequest("only levels can be exported at an earlier seq or time, not items")
        after = None
        while True:
            query = query_builders.past_stock(at, after, with_items=export.needs_items)
            page, items = await backend.query(query)
            export.describe(items)
            export.add(page)
            if (after := page.next) is None:
                break
        return await backend.run_blocking(lambda: export.write(page.as_of))


def _text_of(item: Item | ItemRow) -> str:
    """Encode all of an item's fields except the SKU as JSON.

    Unset attributes and flags become null.
    """
    unset = dict(item.attributes) or None, item.discontinued or None
    return json.dumps([item.name, item.unit, item.scale, *unset, item.barcodes])
