"""Suggest an ignored column as the items' barcodes, if its check digits are valid."""

import re
from collections.abc import Collection

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.formats.barcode_cells import barcodes_in
from distinv.files.questions import answer
from distinv.files.reading.layouts.doubts import POSSIBLE_BARCODES, UNUSED_BARCODES
from distinv.files.reading.layouts.ignored_cells import columns_of, is_settled, text_at
from distinv.files.reading.layouts.topics import mentions
from distinv.files.reading.rows.columns import ignore
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.gtins import gtin_of
from distinv.layout import IGNORE
from distinv.model import Question

_SAMPLED_CELLS = 500
_CELL_CHARS = 200
"""Number of characters of a cell that are examined."""
_LONG_NUMBER = re.compile(r"[0-9][0-9 -]{6}[0-9]")
_GTIN_LENGTHS = (8, 11, 12, 13, 14)
"""With 11 digits, a UPC has lost its leading zero."""
_CONCLUSIVE_CODES = 4
"""One in ten numbers has a valid check digit, so fewer codes than this need other evidence."""


def doubt_barcodes(table: Table, *, are_items_new: bool) -> None:
    """Add a doubt for each ignored column of barcodes, if a list of stock or items reads none."""
    if "barcode" not in table.wanted.all or table.heading_for("barcode"):
        return
    for label, cells in _samples(table).items():
        example = _example_in(cells.values())
        if not example or is_settled(label, table):
            continue
        text = Message(
            "column {label!r:.60} seems to hold barcodes, such as {example!r:.60}. Without it, "
            "scanning them finds no item",
            label=label,
            example=example,
        )
        caveat = _caveat(label, table, are_items_new=are_items_new)
        if caveat:
            text = Message("{cause}. {caveat}", cause=text, caveat=caveat)
        use = answer(Message("read it as the barcode"), columns={label: "barcode"})
        kind = POSSIBLE_BARCODES if caveat else UNUSED_BARCODES
        table.doubts.append(Question(kind, label, text, (use, ignore(label))))


def _caveat(label: str, table: Table, *, are_items_new: bool) -> str:
    """Return the reason why only a person may choose to read the column, or else ""."""
    if mentions(label, "heading_part_pack", "unit_pack", "topic_packs", "topic_packaging"):
        return Message("If they are on cases or packs, ignore them: a scan counts as one unit")
    if are_items_new:
        return ""
    if table.kind == "items":
        return Message("Reading it replaces the barcodes that existing items have")
    return Message("Existing items get barcodes only if the file is imported as a list of items")


def _samples(table: Table) -> dict[str, dict[tuple[str, ...], str]]:
    """Return the first filled cells of each ignored column by SKU, however far down they are."""
    pending = columns_of(table, IGNORE)
    for position in table.columns.unused:
        if not table.headings[position].strip():  # A layout does not list such a column.
            pending[table.columns.label(position)] = position
    samples: dict[str, dict[tuple[str, ...], str]] = {label: {} for label in pending}
    if not pending:
        return samples
    sku_positions = columns_of(table, "sku").values()
    for row in table.cell_rows():
        sku = tuple([text_at(row, position) for position in sku_positions])
        for label, position in list(pending.items()):
            text = text_at(row, position)[:_CELL_CHARS]
            if text:
                samples[label][sku] = "" if text in sku else text  # A SKU can be scanned anyway.
            if len(samples[label]) == _SAMPLED_CELLS:
                del pending[label]
        if not pending:
            break
    return samples


def _example_in(cells: Collection[str]) -> str:
    """Return a valid barcode if these cells of different items are barcodes, or else ""."""
    if not any(map(_LONG_NUMBER.search, cells)):
        return ""
    codes = [code for cell in cells for code in _codes_in(cell)]
    valid = [code for code in codes if len(code) in _GTIN_LENGTHS and gtin_of(code)]
    distinct = len(set(valid))
    if 2 * distinct <= len(set(codes)):  # A repeated placeholder counts only once.
        return ""
    if distinct < _CONCLUSIVE_CODES and distinct < len(valid):
        return ""  # A date or a supplier's number is the same for many items.
    if distinct == 1 and len(valid[0]) < 12:
        return ""
    return valid[0]


def _codes_in(cell: str) -> list[str]:
    try:
        return barcodes_in(cell, is_literal=False) or []
    except InvalidRequest:
        return [cell]
