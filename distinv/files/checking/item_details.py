"""The names, barcodes and reorder points that a file gives for its items.

An `items` import applies them to every item. A `set` import applies them only to the items that it
creates, so that a nightly stock file never overwrites the catalog, and never fails because of them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgspec
from msgspec.structs import astuple, replace

from distinv.api import calls, query_builders
from distinv.api.backend import Backend
from distinv.errors import (
    AnswerNeeded,
    InvalidQuantity,
    InvalidRequest,
    NotFound,
    Rejected,
    VersionMismatch,
)
from distinv.files.booking.tally import Tally
from distinv.files.checking.barcodes import barcodes_in
from distinv.files.checking.names import Names, ignoring, scan_items
from distinv.files.checking.units import Units
from distinv.files.export.exporting import reorder_point_pages
from distinv.files.reading.cell_formats import is_blank
from distinv.files.reading.import_rows import ImportRow, amount_of
from distinv.files.reading.table import Row, Table
from distinv.inventory.protocol.barcodes import codes_of, normal_form
from distinv.inventory.protocol.commands import (
    Operation,
    PutItem,
    PutItemWithBarcodes,
    SetThresholds,
)
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.rules import check_level

_LABELS = {"name": "names", "barcode": "barcodes", "reorder_point": "reorder points"}
_NEW_ITEM = ItemRow("", "", "each", 0, {}, False, 0)


class _Cells(msgspec.Struct, frozen=True, gc=False):
    """The details in one line, as written."""

    line: int
    sku: str
    barcode: Any
    reorder_point: Any
    unit: str


def with_barcodes(item: PutItem, barcodes: Sequence[str]) -> PutItemWithBarcodes:
    *fields, about = astuple(item)
    fields += tuple(barcodes), about
    return PutItemWithBarcodes(*fields)


class ItemDetails:
    """Collects, validates and previews the barcodes and reorder points of one import."""

    def __init__(self, table: Table, tally: Tally) -> None:
        self._table = table
        self._tally = tally
        self._only_new = table.kind != "items"
        self._cells: list[_Cells] = []
        self.has_barcode_column = False
        self.barcodes: dict[str, tuple[str, ...]] = {}
        """The valid barcodes, by SKU."""
        self.names: dict[str, tuple[int, str]] = {}
        """The first name that a stock list gives for each SKU, with its line."""
        self._points: dict[str, int] = {}
        self.notes: dict[str, str] = {}
        """Notes for the report, by topic."""
        self._removed: list[tuple[str, str]] = []
        """Each barcode that the import takes from an item, with the SKU."""
        self._unchanged = 0
        """Number of items that already have the file's barcodes."""
        self._owners: dict[str, list[str]] = {}
        """The SKUs that will have each of the file's barcodes."""

    def note(self, row: Row, parsed: ImportRow) -> None:
        """Keep the details of a row, if it has any."""
        if self._table.layout.kind == "set" and row.values.get("name"):
            self.names.setdefault(parsed.sku, (row.line, str(row.values["name"])))
        barcode, point = row.values.get("barcode"), row.values.get("reorder_point")
        if barcode is not None or point is not None:
            self.has_barcode_column |= barcode is not None
            unit = parsed.item.unit if parsed.item else None
            self._cells.append(_Cells(row.line, parsed.sku, barcode, point, unit or ""))

    # --- validation -----------------------------------------------------------------------------

    def validate(self, names: Names, parsed: Iterable[ImportRow], in_units: bool | None) -> None:
        """Read the details, and reject the lines in which they are invalid."""
        items = names.items
        rows = [each for each in self._cells if each.line not in self._tally.rejected]
        self._cells = []
        self.names = {sku: each for sku, each in self.names.items() if items.get(sku) is None}
        for sku, (line, name) in [*self.names.items()]:
            try:
                calls.put_item(sku, name=name)  # This validates it.
            except InvalidRequest as error:
                del self.names[sku]
                self._reject(line, "name", error)
        if self._only_new:
            new = [at for at in rows if items.get(at.sku) is None]
            if len(new) < len(rows):
                self.notes["existing"] = (
                    "the barcodes and reorder points of existing items stay as they are; to change "
                    "them, import the file as items"
                )
            rows = new
        for each in [at for at in rows if at.barcode is not None]:
            try:
                self._read_barcodes(each)
            except InvalidRequest as error:
                self._reject(each.line, "barcode", error)
        if rows := [each for each in rows if not is_blank(each.reorder_point)]:
            # A reorder point is in the unit that its item is about to have.
            after = {each.sku: items.get(each.sku) or _NEW_ITEM for each in rows}
            for item in [row.item for row in parsed if row.item and row.sku in after]:
                old = after[item.sku]
                scale = old.scale if item.scale is None else item.scale
                after[item.sku] = replace(old, unit=item.unit or old.unit, scale=scale)
            units = Units(self._table, after, in_units)
            units.defaults_to_smallest = False
            self._read_points(rows, units)
        for sku, codes in self.barcodes.items():
            for code in codes:
                self._owners.setdefault(normal_form(code), []).append(sku)

    def _read_barcodes(self, cells: _Cells) -> None:
        sku = cells.sku
        codes = barcodes_in(cells.barcode, is_literal=self._table.is_literal)
        if codes is not None:
            distinct: dict[str, str] = {}
            for code in (*self.barcodes.get(sku, ()), *codes):
                distinct.setdefault(normal_form(code), code)
            calls.put_item(sku, barcodes=[*distinct.values()])  # This validates them.
            self.barcodes[sku] = tuple(distinct.values())

    def _read_points(self, rows: Sequence[_Cells], units: Units) -> None:
        quantities = []
        for each in rows:
            try:
                quantity, written = amount_of(each.reorder_point, "reorder_point")
            except InvalidRequest as error:
                self._reject(each.line, "reorder_point", error)
                continue
            self._table.number_format.note(written)
            quantities.append(ImportRow(each.line, each.sku, "", quantity, written, each.unit))
        units.infer_unit(quantities)
        contradictory = set()
        for row in quantities:
            try:
                point = units.convert(row).quantity
                if point < 0:
                    raise InvalidQuantity(f"it cannot be negative ({point})")
                check_level(point)
                if self._points.setdefault(row.sku, point) != point:
                    contradictory.add(row.sku)
                    raise InvalidRequest(
                        f"an earlier line has another for {row.sku!r}, but one reorder point "
                        "covers all locations"
                    )
            except InvalidRequest as error:
                self._reject(row.line, "reorder_point", error)
        for sku in contradictory if self._only_new else ():
            del self._points[sku]

    def _reject(self, line: int, column: str, error: InvalidRequest) -> None:
        if self._only_new:
            cause = error.questions[0].text if isinstance(error, AnswerNeeded) else error
            note = f"ignored invalid {_LABELS[column]}, as in line {line}: {cause}"
            self.notes.setdefault(f"invalid {column}", note)
        elif isinstance(error, AnswerNeeded):
            self._tally.reject_for(line, error)
        else:
            cause = f"invalid reorder point: {error}" if column == "reorder_point" else str(error)
            question = ignoring(self._table, column, cause, f"import no {_LABELS[column]} from it")
            self._tally.reject(line, error.code, question or cause)

    # --- preview --------------------------------------------------------------------------------

    def _compare(self, items: Iterable[ItemRow]) -> None:
        """Compare the file's barcodes with those in a part of the catalog."""
        for item in items:
            codes = self.barcodes.get(item.sku)
            if codes is not None:
                kept = {*map(normal_form, codes)}
                self._unchanged += codes == item.barcodes
                self._removed += [
                    (at, item.sku) for at in item.barcodes if normal_form(at) not in kept
                ]
            for code in codes_of(item.sku, item.attributes, item.barcodes if codes is None else ()):
                if item.sku not in self._owners.get(code, [item.sku]):
                    self._owners[code].append(item.sku)

    async def preview(self, backend: Backend) -> None:
        """Describe the changes for the report."""
        if self.barcodes:
            await scan_items(backend, self._compare)
            try:
                await backend.query(query_builders.find_items("0"))
            except (InvalidRequest, VersionMismatch):
                self._drop_barcodes()
        if (changed := len(self.barcodes) - self._unchanged) > 0:
            self.notes["barcodes"] = "; ".join(self._describe_barcodes(changed))
        changes = dict(self._points)
        if changes:
            async for page in reorder_point_pages(backend):
                for each in page:
                    if changes.get(each.sku) == each.reorder_point:
                        del changes[each.sku]
        if changes:
            count, sku = _items(len(changes)), next(iter(changes))
            self.notes["points"] = f"the reorder point changes for {count}, such as {sku!r}"

    def _describe_barcodes(self, changed: int) -> Iterator[str]:
        yield f"the barcodes change for {_items(changed)}"
        if self._removed:
            code, sku = self._removed[0]
            yield (
                f"barcodes that the file does not list are removed ({len(self._removed)} in all, "
                f"such as {code!r} of {sku!r})"
            )
        if shared := [skus for skus in self._owners.values() if len(skus) > 1]:
            one, other = shared[0][:2]
            yield (
                f"some barcodes belong to several items ({len(shared)} in all, such as that of "
                f"{one!r} and {other!r})"
            )

    # --- sending --------------------------------------------------------------------------------

    async def check_servers(self, backend: Backend) -> None:
        """Leave out the barcodes unless every server supports them.

        Only a command can find that out, so this sends one that is certain to be rejected.
        """
        for sku in list(self.barcodes)[:1]:
            try:
                await backend.send(calls.put_item(sku, barcodes=(), if_version=2**62), None)
            except (Rejected, NotFound):
                pass
            except (InvalidRequest, VersionMismatch):
                self._drop_barcodes()

    def _drop_barcodes(self) -> None:
        self.barcodes.clear()
        self.notes["barcodes"] = (
            "the barcodes were left out, because a server is too old for them; upgrade all "
            "servers, and then import the file as items with a new import id"
        )

    def size_bytes(self, sku: str) -> int:
        """Return the approximate number of bytes that an item's barcodes add to a command."""
        return sum([4 * len(code) for code in self.barcodes.get(sku, ())])

    def complete(self, operation: Operation) -> list[Operation]:
        """Return the operations that put an item with its details."""
        assert isinstance(operation, PutItem)
        sku = operation.sku
        item = replace(operation, name=self.names[sku][1]) if sku in self.names else operation
        put: Operation = with_barcodes(item, self.barcodes[sku]) if sku in self.barcodes else item
        point = self._points.get(sku)
        return [put] if point is None else [put, SetThresholds(sku, point, item.about)]


def _items(count: int) -> str:
    return f"{count:,} {'item' if count == 1 else 'items'}"
