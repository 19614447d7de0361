"""The names, barcodes, suppliers and reorder points that a file gives for its items.

An `items` import applies them to every item. A `set` import applies them only to the items that it
creates, so that a nightly stock file never overwrites the catalog, and never fails because of them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import astuple, replace

from distinv._util.messages import Message, join_messages, text_of
from distinv.api import calls
from distinv.api.backend import Backend
from distinv.api.reorder_points import reorder_point_pages
from distinv.errors import (
    AnswerNeeded,
    InvalidQuantity,
    InvalidRequest,
    UnknownLocation,
)
from distinv.files.booking.report.tally import Tally
from distinv.files.booking.stock.names import Names, ignoring, scan_items
from distinv.files.booking.stock.units import NEW_ITEM, UnitConverter
from distinv.files.formats.barcode_cells import barcodes_in
from distinv.files.formats.cell_formats import is_blank, number_of
from distinv.files.questions import CREATE_AS_WRITTEN, creating
from distinv.files.reading.rows.import_rows import ImportRow, UnreadNumber, amount_of
from distinv.files.reading.rows.roles import REORDER_TERMS
from distinv.files.reading.rows.row_reader import Row
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.barcodes import codes_of, normal_form
from distinv.inventory.protocol.commands import (
    NO_METADATA,
    Metadata,
    Operation,
    PutItem,
    PutItemWithBarcodes,
    SetComponents,
    SetReorderRule,
    SetThresholds,
)
from distinv.inventory.protocol.incoming import ALL_LOCATIONS
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.rules import LIMITS, check_level
from distinv.layout import IGNORE

_LABELS = {
    "name": Message("names"),
    "barcode": Message("barcodes"),
    "reorder_point": Message("reorder points"),
    "reorder_up_to": Message("levels to fill up to"),
    "reorder_multiple": Message("order multiples"),
    "reorder_location": Message("locations"),
    "supplier": Message("suppliers"),
}
SUPPLIER = "supplier"
"""The role of a column, and the attribute that it sets."""


class _Point(NamedTuple):
    """A reorder point with its terms. The fields are named after the roles of their columns."""

    reorder_point: int
    reorder_up_to: int | None = None
    reorder_multiple: int | None = None


class _Cells(msgspec.Struct, frozen=True, gc=False):
    """The details in one line, as written."""

    line: int
    sku: str
    barcode: Any
    figures: dict[str, Any]
    """The filled cells of a reorder point, by role."""
    location: str
    """The location of that point."""
    unit: str


class _Name(msgspec.Struct, frozen=True, gc=False):
    line: int
    text: str


def with_barcodes(item: PutItem, barcodes: Sequence[str]) -> PutItemWithBarcodes:
    """Return an operation that also sets barcodes, which the older `PutItem` cannot carry.

    Both operations have the same fields, except for the barcodes before the last one.
    """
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
        self.is_partitioned = False
        self.barcodes: dict[str, tuple[str, ...]] = {}
        """The valid barcodes, by SKU."""
        self._names: dict[str, _Name] = {}
        """The first name that the file gives for each SKU. Only a stock list keeps them."""
        self.names_by_line: dict[int, str] = {}
        """The names that the import gives, in the first line of each item that is listed so."""
        self.are_items_new = False
        """Whether none of the file's items exists yet."""
        self._points: dict[str, dict[str, _Point]] = {}
        """The valid reorder points, by SKU and location."""
        self.new_locations: dict[str, None] = {}
        """The locations that must be created for them."""
        self._suppliers: dict[str, _Name] = {}
        self._attributes: dict[str, Mapping[str, Any]] = {}
        """The present attributes of the items that get a supplier."""
        self.notes: dict[str, str] = {}
        """Notes for the report, by topic."""
        self._removed: list[tuple[str, str]] = []
        """Each barcode that the import takes from an item, with the SKU."""
        self._unchanged = 0
        """Number of items that already have the file's barcodes."""
        self._owners: dict[str, list[str]] = {}
        """The SKUs that will have each of the file's barcodes."""

    def note(self, row: Row, parsed: ImportRow) -> None:
        """Keep the details of a row. They are judged once it is known which items exist."""
        if self._table.kind in ("set", "items") and row.values.get("name"):
            self._names.setdefault(parsed.sku, _Name(row.line, str(row.values["name"])))
        barcode = row.values.get("barcode")
        if self._table.kind in ("set", "items") and not is_blank(row.values.get(SUPPLIER)):
            self._note_supplier(parsed.sku, _Name(row.line, str(row.values[SUPPLIER])))
        roles = [role for role in _Point._fields if role in row.values]
        figures = {
            role: row.values[role] for role in roles if self._is_stated(role, row.values[role])
        }
        if barcode is None and not figures:
            return
        if barcode is not None:
            self.has_barcode_column = True
        unit = parsed.item.unit if parsed.item else None
        location = str(row.values.get("reorder_location") or ALL_LOCATIONS)
        if is_blank(location) and location not in self._table.locations:
            location = ALL_LOCATIONS
        self._cells.append(_Cells(row.line, parsed.sku, barcode, figures, location, unit or ""))

    def _is_stated(self, role: str, cell: Any) -> bool:
        """Return whether a figure is set. Other programs export 0 for a missing term."""
        if role in REORDER_TERMS and number_of(str(cell)) == 0:
            return self._table.heading_for(role) == role
        return not is_blank(cell)

    def _note_supplier(self, sku: str, supplier: _Name) -> None:
        if supplier.text != self._suppliers.setdefault(sku, supplier).text:
            self.notes["suppliers"] = Message(
                "items with several suppliers get the first one, such as {sku!r}", sku=sku
            )

    def name_of(self, sku: str) -> str:
        """Return the name that a stock list gives for an item, or ""."""
        return self._names[sku].text if sku in self._names else ""

    def has_reorder_point(self, sku: str) -> bool:
        return sku in self._points

    # --- validation -----------------------------------------------------------------------------

    def validate(
        self,
        names: Names,
        parsed: Iterable[ImportRow],
        in_units: bool | None,
        new_scaled_items: Mapping[str, ItemRow],
    ) -> None:
        """Read the details that the import will apply, and report those that are invalid."""
        rows = [cells for cells in self._cells if cells.line not in self._tally.rejected]
        self._cells = []  # This can be large.
        self.are_items_new = all(item is None for item in names.items.values())
        self._index_names(names)
        if self._only_new:
            self._names = self._valid_texts("name", self._names, names)
            rows = self._of_new_items(rows, names.items)
            self._suppliers = self._valid_texts(SUPPLIER, self._suppliers, names)
        else:
            self._names = {}  # The rows of a list of items carry their names.
        self._read_barcodes(rows)
        with_points = [cells for cells in rows if cells.figures and self._can_have_point(cells)]
        if with_points:
            # A reorder point is in the unit that its item is about to have.
            skus = [cells.sku for cells in with_points]
            items = items_after_import(skus, {**names.items, **new_scaled_items}, parsed)
            units = UnitConverter(self._table, items, in_units)
            units.defaults_to_smallest = False
            self._read_points(with_points, units)

    def _index_names(self, names: Names) -> None:
        """Keep the names that an ignored column could extend."""
        if IGNORE not in self._table.layout.columns.values():
            return
        given = {
            name.text
            for sku, name in self._names.items()
            if not self._only_new or names.is_new(sku)
        }
        self.names_by_line = {
            name.line: name.text for name in self._names.values() if name.text in given
        }

    def _valid_texts(self, role: str, texts: Mapping[str, _Name], names: Names) -> dict[str, _Name]:
        """Return the valid names or suppliers of new items. A stock list changes no other item."""
        valid = {}
        for sku, cell in texts.items():
            if names.items.get(sku) is not None:
                continue
            item = PutItem(sku, cell.text)
            if role == SUPPLIER:
                item = PutItem(sku, attributes={SUPPLIER: cell.text})
            try:
                item.check(LIMITS)
            except InvalidRequest as error:
                self._report_invalid(cell.line, role, error)
            else:
                valid[sku] = cell
        return valid

    def _of_new_items(
        self, rows: list[_Cells], items: Mapping[str, ItemRow | None]
    ) -> list[_Cells]:
        """Return the rows of new items, and tell the user if the details of others are ignored."""
        new = [cells for cells in rows if items.get(cells.sku) is None]
        if len(new) < len(rows) or any(map(items.get, self._suppliers)):
            self.notes["existing"] = Message(
                "the barcodes, suppliers and reorder points of existing items stay as they are; to "
                "change them, import the file as items"
            )
        return new

    def _read_barcodes(self, rows: Sequence[_Cells]) -> None:
        """Collect the barcodes of each item, and index them so that shared ones can be reported."""
        for cells in rows:
            if cells.barcode is None:
                continue
            try:
                self._add_barcodes(cells.sku, cells.barcode)
            except InvalidRequest as error:
                self._report_invalid(cells.line, "barcode", error)
        for sku, codes in self.barcodes.items():
            for code in codes:
                self._owners.setdefault(normal_form(code), []).append(sku)

    def _add_barcodes(self, sku: str, cell: Any) -> None:
        """Add a cell's barcodes to those from the item's earlier lines. Raises InvalidRequest."""
        codes = barcodes_in(cell, is_literal=self._table.is_literal)
        if codes is None:
            return
        first_spellings: dict[str, str] = {}
        for code in (*self.barcodes.get(sku, ()), *codes):
            first_spellings.setdefault(normal_form(code), code)
        distinct = tuple(first_spellings.values())
        calls.put_item(sku, barcodes=distinct)  # Building the call validates the barcodes.
        self.barcodes[sku] = distinct

    def _can_have_point(self, cells: _Cells) -> bool:
        """Return whether a line's figures can be applied, and else report why not."""
        if "reorder_point" not in cells.figures:
            cause = Message("a level to fill up to or a multiple needs a reorder point in its line")
            self._report_invalid(cells.line, next(iter(cells.figures)), InvalidRequest(cause))
            return False
        if cells.location in (ALL_LOCATIONS, *self._table.locations):
            return True
        table = self._table
        # Under a plain `Location`, an unknown name may be that of a shelf.
        is_own_key = table.is_json and table.heading_for("reorder_location") == "reorder_location"
        if table.has_export_headings or is_own_key or table.options.create:
            self.new_locations[cells.location] = None
            return True
        cause = Message("unknown location {name!r}", name=cells.location)
        effect = Message("let each reorder point cover all locations")
        question = ignoring(table, "reorder_location", cause, effect, CREATE_AS_WRITTEN)
        self._tally.reject(cells.line, UnknownLocation.code, question or creating(cause))
        return False

    def _read_points(self, rows: Sequence[_Cells], units: UnitConverter) -> None:
        """Collect the reorder points of each item, and report invalid or contradictory ones."""
        quantities = self._points_as_quantities(rows)
        units.infer_unit(quantities)
        by_line: dict[int, dict[str, int]] = {}
        for row in quantities:
            assert row.column is not None
            try:
                by_line.setdefault(row.line, {})[row.column] = _valid_point(row, units)
            except InvalidRequest as error:
                self._report_invalid(row.line, row.column, error)
        contradictory = set()
        for cells in rows:
            figures = by_line.get(cells.line, {})
            if "reorder_point" not in figures:
                continue
            point = self._with_valid_terms(cells, _Point(**figures))
            if cells.line in self._tally.rejected:
                continue
            first = self._points.setdefault(cells.sku, {}).setdefault(cells.location, point)
            if point != first:
                self._report_invalid(cells.line, "reorder_point", _second_point(cells))
            # A stock list keeps all these lines, and the first is no more right than the others.
            if self._only_new and point.reorder_point != first.reorder_point:
                contradictory.add(cells.sku)
        for sku in contradictory:
            del self._points[sku]

    def _with_valid_terms(self, cells: _Cells, point: _Point) -> _Point:
        """Return a reorder point, but without its terms after reporting that they are invalid."""
        setting = _setting(cells.sku, cells.location, point, NO_METADATA)
        try:
            setting.check(LIMITS)
            if self.is_partitioned and isinstance(setting, SetReorderRule):
                raise InvalidRequest(Message("partitions have only plain reorder points"))
        except InvalidRequest as error:
            terms = [role for role in REORDER_TERMS if role in cells.figures]
            self._report_invalid(cells.line, terms[0] if terms else "reorder_location", error)
            return _Point(point.reorder_point)
        return point

    def _points_as_quantities(self, rows: Sequence[_Cells]) -> list[ImportRow]:
        """Return a row for each figure of a reorder point, to convert it like a quantity."""
        quantities = []
        for cells in rows:
            for role, cell in cells.figures.items():
                try:
                    amount = amount_of(cell, role)
                except InvalidRequest as error:
                    self._report_invalid(cells.line, role, error)
                    continue
                if isinstance(amount, UnreadNumber):  # The number may reveal the decimal mark.
                    self._table.number_format.note(amount.text)
                row = ImportRow(cells.line, cells.sku, unit=cells.unit, column=role)
                quantities.append(row.with_amount(amount))
        return quantities

    def _report_invalid(self, line: int, role: str, error: InvalidRequest) -> None:
        """Reject a line for an invalid detail. A stock list keeps the line, and gets a note."""
        cause = error.questions[0].text if isinstance(error, AnswerNeeded) else text_of(error)
        if self._only_new:
            note = Message(
                "ignored invalid {details}, as in line {line}: {cause}",
                details=_LABELS[role],
                line=line,
                cause=cause,
            )
            self.notes.setdefault(f"invalid_{role}", note)
        elif isinstance(error, AnswerNeeded):
            self._tally.reject_for(line, error)
        else:
            if role == "reorder_point":
                cause = Message("invalid reorder point: {cause}", cause=cause)
            effect = Message("import no {details} from it", details=_LABELS[role])
            question = ignoring(self._table, role, cause, effect)
            self._tally.reject(line, error.code, question or cause)

    # --- preview --------------------------------------------------------------------------------

    async def preview(self, backend: Backend) -> None:
        """Add notes to the report that say which barcodes and reorder points will change."""
        if self.barcodes:
            await self._preview_barcodes(backend)
        if self._points:
            await self._preview_points(backend)
        if self._suppliers and not self._only_new:
            await scan_items(backend, self._keep_attributes)

    def _keep_attributes(self, items: Iterable[ItemRow]) -> None:
        """Keep the attributes that a supplier joins, because `put_item` replaces them all."""
        for item in items:
            if item.sku in self._suppliers:
                self._attributes[item.sku] = item.attributes

    async def _preview_barcodes(self, backend: Backend) -> None:
        """Describe how the barcodes differ from the catalog."""
        await scan_items(backend, self._compare)
        changed = len(self.barcodes) - self._unchanged
        if changed > 0:
            self.notes["barcodes"] = join_messages("; ", self._describe_barcodes(changed))

    def _compare(self, items: Iterable[ItemRow]) -> None:
        """Find the barcodes that these existing items will lose, or share with the file's items."""
        for item in items:
            untouched = item.barcodes
            if item.sku in self.barcodes:
                self._note_replacement(item, self.barcodes[item.sku])
                untouched = ()
            # An item's SKU and some of its attributes act as barcodes too.
            for code in codes_of(item.sku, item.attributes, untouched):
                owners = self._owners.get(code)
                if owners is not None and item.sku not in owners:
                    owners.append(item.sku)

    def _note_replacement(self, item: ItemRow, new_codes: tuple[str, ...]) -> None:
        """Record for the report what replacing an item's barcodes by the file's will do."""
        if new_codes == item.barcodes:
            self._unchanged += 1
        kept = {normal_form(code) for code in new_codes}
        for code in item.barcodes:
            if normal_form(code) not in kept:
                self._removed.append((code, item.sku))

    def _describe_barcodes(self, changed: int) -> Iterator[str]:
        """Yield the parts of the note, with warnings about changes that will affect scanning."""
        yield Message("the barcodes change for {items}", items=_items(changed))
        if self._removed:
            code, sku = self._removed[0]
            yield Message(
                "barcodes that the file does not list are removed ({count} in all, "
                "such as {code!r} of {sku!r})",
                count=len(self._removed),
                code=code,
                sku=sku,
            )
        if shared := [skus for skus in self._owners.values() if len(skus) > 1]:
            one, other = shared[0][:2]
            yield Message(
                "some barcodes belong to several items ({count} in all, such as that of "
                "{one!r} and {other!r})",
                count=len(shared),
                one=one,
                other=other,
            )

    async def _preview_points(self, backend: Backend) -> None:
        """Add a note if any of the file's reorder points differs from the current one."""
        changes = {
            sku: points[ALL_LOCATIONS].reorder_point
            for sku, points in self._points.items()
            if ALL_LOCATIONS in points
        }
        async for page in reorder_point_pages(backend):
            for sku, point in page:
                if changes.get(sku) == point:
                    del changes[sku]
        if changes:
            self.notes["points"] = Message(
                "the reorder point changes for {items}, such as {sku!r}",
                items=_items(len(changes)),
                sku=next(iter(changes)),
            )

    # --- sending --------------------------------------------------------------------------------

    def size_bytes(self, sku: str) -> int:
        """Estimate what an item's barcodes add to a command, at UTF-8's 4 bytes per character."""
        return sum([4 * len(code) for code in self.barcodes.get(sku, ())])

    def complete(self, item: Operation, kit: SetComponents | None = None) -> list[Operation]:
        """Return the operations that put an item with its name and its other details."""
        assert isinstance(item, PutItem)
        sku = item.sku
        if sku in self._names:
            item = replace(item, name=self.name_of(sku))
        if sku in self._suppliers:
            others = self._attributes.get(sku, {}) if item.attributes is None else item.attributes
            item = replace(item, attributes={**others, SUPPLIER: self._suppliers[sku].text})
        operations: list[Operation] = [item]
        if sku in self.barcodes:
            operations = [with_barcodes(item, self.barcodes[sku])]
        if kit is not None:
            operations.append(replace(kit, about=replace(item.about, reason=kit.about.reason)))
        for location, point in self._points.get(sku, {}).items():
            operations.append(_setting(sku, location, point, item.about))
        return operations


def _setting(sku: str, location: str, point: _Point, about: Metadata) -> Operation:
    """Return the operation that sets a reorder point. Partitions can apply only the plain one."""
    if location == ALL_LOCATIONS and point == _Point(point.reorder_point):
        return SetThresholds(sku, point.reorder_point, about)
    return SetReorderRule(sku, location or None, *point, about)


def _second_point(cells: _Cells) -> InvalidRequest:
    cause = Message(
        "an earlier line has another for {sku!r}, but one reorder point covers all locations",
        sku=cells.sku,
    )
    if cells.location != ALL_LOCATIONS:
        cause = Message(
            "an earlier line has another for {sku!r} at {location!r}",
            sku=cells.sku,
            location=cells.location,
        )
    return InvalidRequest(cause)


def items_after_import(
    skus: Iterable[str], existing: Mapping[str, ItemRow | None], parsed: Iterable[ImportRow]
) -> dict[str, ItemRow]:
    """Return some items, with the unit and scale that the `parsed` file gives them.

    One line can set both a scale and a reorder point, so `1.5` must be read by the new scale.
    """
    items = {sku: existing.get(sku) or NEW_ITEM for sku in skus}
    for row in parsed:
        update = row.item
        if update and row.sku in items:
            old = items[update.sku]
            scale = old.scale if update.scale is None else update.scale
            items[update.sku] = replace(old, unit=update.unit or old.unit, scale=scale)
    return items


def _valid_point(row: ImportRow, units: UnitConverter) -> int:
    """Return a reorder point in its item's smallest unit. Raises InvalidRequest."""
    point = units.convert(row).quantity
    if point < 0:
        raise InvalidQuantity(Message("it cannot be negative ({point})", point=point))
    check_level(point)
    return point


def _items(count: int) -> Message:
    return Message("1 item") if count == 1 else Message("{count:,} items", count=count)
