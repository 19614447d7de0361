"""Convert the quantities of a kit's parts by the same rule as any other quantity in a file."""

from collections.abc import Iterator, Mapping, Sequence

from msgspec.structs import replace

from distinv.api import calls
from distinv.errors import InvalidRequest
from distinv.files.booking.report.tally import Tally
from distinv.files.booking.stock.units import UnitConverter
from distinv.files.formats.export_columns import COLUMNS, DETAIL_COLUMNS
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.commands import SetComponents
from distinv.inventory.protocol.outcomes import ItemRow


def with_converted_parts(
    kits: Sequence[ImportRow], table: Table, items: Mapping[str, ItemRow], tally: Tally
) -> list[ImportRow]:
    """Return the valid rows of kits, and reject the others. `items` has their parts."""
    in_units = table.options.in_units
    units = UnitConverter(table, items, table.layout.in_units if in_units is None else in_units)
    units.infer_unit(part for row in kits for part in _parts_of(row))
    converted = []
    for row in kits:
        components = {}
        is_exported = _is_exported(row, table)
        try:
            for part in _parts_of(row):
                # An export has integers in the smallest unit, whatever its reorder points are in.
                is_smallest = is_exported and part.written is None
                components[part.sku] = (part if is_smallest else units.convert(part)).quantity
            calls.put_item(row.sku, components=components)  # Building the call validates them.
        except InvalidRequest as error:
            tally.reject_for(row.line, error)
        else:
            converted.append(replace(row, kit=SetComponents(row.sku, components)))
    return converted


def _is_exported(row: ImportRow, table: Table) -> bool:
    """Return whether an export has written a kit's row. A person would not give it a scale."""
    assert row.item is not None
    has_own_columns = set(table.headings) <= {*COLUMNS["items"], *DETAIL_COLUMNS}
    return has_own_columns and row.item.unit is not None and row.item.scale is not None


def _parts_of(row: ImportRow) -> Iterator[ImportRow]:
    assert row.kit is not None
    written = row.written_parts or {}
    for sku, quantity in row.kit.components.items():
        yield ImportRow(row.line, sku, quantity=quantity, written=written.get(sku))
