"""Read the stock export of Shopify or WooCommerce, and write the file that it imports.

Unlike the importer, this module accepts only the CSV that the web shop wrote. A file that has been
through a spreadsheet may name other items, and its cells go back to the web shop unchanged.
"""

import csv
import io
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import NamedTuple

from attrs import frozen

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.formats.cell_formats import clean
from distinv.files.formats.cells import SEPARATORS, parse_csv
from distinv.files.reading.layouts.row_names import RowNames
from distinv.files.reading.rows.systems import System, systems
from distinv.files.words import heading_of

ROWS_MAX = 1_000_000
SHOPIFY_BYTES_MAX = 15_000_000
"""The size of the largest file that Shopify imports."""
_ESCAPED_SKU = re.compile(r"'[=+\-@]")
_WHOLE_NUMBER = re.compile(r"-?[0-9]{1,15}")


class Figures(NamedTuple):
    offered: int
    """The units that are on sale. Backorders make the figure negative."""
    unshipped: int = 0
    """The ordered units that the web shop still counts as on hand."""
    unavailable: int = 0
    """The units that the web shop counts as on hand, but does not offer, such as damaged ones."""


@frozen
class Listing:
    """One row of an export: a product or a variant, at one location."""

    row: int
    """The row's number, in which the headings are row 1."""
    sku: str
    """The SKU in the web shop, or ""."""
    name: str
    """The full name, with the variant."""
    shop_id: str | None
    is_identified: bool
    """Whether the web shop would find the product from this row."""
    location: str
    is_tracked: bool
    """Whether the web shop counts this stock. Writing a figure would switch that on."""
    figures: Figures | None
    """None if the row has no figures, or one that is not a whole number."""
    has_variations: bool


class ShopExport:
    """An export, whose rows are in `listings`. Raises InvalidRequest for any other file."""

    def __init__(self, content: bytes) -> None:
        self._text = _decode(content)
        _, self._headings = next(_rows(self._text, width=None), (0, []))
        system = _system_of(self._headings)
        assert system.web_shop is not None
        self.web_shop = system.web_shop
        self._untracked = system.untracked
        self._columns = _find_columns(system, self._headings)
        assert system.naming is not None
        self._names = RowNames(system.naming, self._headings)
        self.listings = [self._listing(number, cells) for number, cells in self._product_rows()]

    def locations(self) -> list[str]:
        """Return the locations of the rows that can be sent. WooCommerce's only one is ""."""
        products = [each for each in self.listings if each.sku or each.name]
        return sorted({each.location for each in products if each.figures})

    def files_with(self, on_hand: Mapping[int, int]) -> list[bytes]:
        """Return files with only these rows, given by number, and their new figures.

        There are several only if one would be too large for Shopify.
        """
        headings, *lines = map(_csv_line, self._rows_with(on_hand))
        files: list[bytearray] = []
        for line in lines:
            if not files or self._is_too_large(len(files[-1]) + len(line)):
                files.append(bytearray(headings))
            files[-1] += line
        return list(map(bytes, files))

    def _is_too_large(self, size: int) -> bool:
        return self.web_shop == "Shopify" and size > SHOPIFY_BYTES_MAX

    def _rows_with(self, on_hand: Mapping[int, int]) -> Iterator[list[str]]:
        """Yield the headings, and then the cells of each of these rows."""
        sku_column = self._columns["sku"]
        figure_column = self._columns["on_hand"]
        kept: Sequence[int] = range(len(self._headings))
        if self.web_shop == "WooCommerce":
            kept = sku_column, figure_column  # Other columns would revert prices, for example.
            if any(not listing.sku for listing in self.listings if listing.row in on_hand):
                kept = self._columns["id"], *kept
        yield [self._headings[column] for column in kept]
        for number, cells in self._product_rows():
            if number not in on_hand:
                continue
            cells[figure_column] = str(on_hand[number])
            if self.web_shop == "WooCommerce" and _ESCAPED_SKU.match(cells[sku_column]):
                # Its export adds this apostrophe, but its importer strips it only since 11.4.
                cells[sku_column] = cells[sku_column].removeprefix("'")
            yield [cells[column] for column in kept]

    def _product_rows(self) -> Iterator[tuple[int, list[str]]]:
        return islice(_rows(self._text, width=len(self._headings)), 1, None)

    def _listing(self, number: int, cells: Sequence[str]) -> Listing:
        # WooCommerce leaves out the last cells of a row if only later products have those columns.
        if not max(self._columns.values()) < len(cells) <= len(self._headings):
            raise _unsuitable(Message("row {row} does not fit the headings", row=number))
        if cells[self._columns["sku"]].startswith('="'):
            raise _unsuitable(Message("the SKU in row {row} is a formula", row=number))
        row = {role: clean(cells[column]) for role, column in self._columns.items()}
        texts = [row[role] for role in Figures._fields if role in row]
        is_readable = all(map(_WHOLE_NUMBER.fullmatch, texts))
        name = self._names.read(cells)
        # WooCommerce finds a product without a SKU only by its id.
        is_identified = row["sku"] or self.web_shop != "WooCommerce" or row.get("id")
        return Listing(
            row=number,
            sku=row["sku"],
            name=name.text if name else "",
            shop_id=name.shop_id if name else None,
            is_identified=bool(is_identified),
            location=row.get("location", ""),
            is_tracked=any(texts) and row["offered"].lower() != self._untracked,
            figures=Figures(*map(int, texts)) if is_readable else None,
            # The type can be "variable", "variable, virtual" or "variable-subscription".
            has_variations="variable" in row.get("type", "").lower(),
        )


def _decode(content: bytes) -> str:
    not_text = _unsuitable(Message("the file is a workbook, or its encoding is not UTF-8"))
    try:
        text = content.decode("utf-8-sig")
    except UnicodeDecodeError:
        raise not_text from None
    first_line = text.partition("\n")[0]
    if "\0" in first_line:  # UTF-16 without a byte order mark can pass for UTF-8.
        raise not_text
    if max(SEPARATORS, key=first_line.count) != ",":
        raise _unsuitable(Message("the file's separator is not a comma"))
    return text


def _rows(text: str, width: int | None) -> Iterator[tuple[int, list[str]]]:
    """Yield the number and the cells of each row that is not empty."""
    rows = parse_csv(io.StringIO(text, newline=""), ",", width=width, keeps_spaces=True)
    for number, row in enumerate(rows, 1):
        if number > ROWS_MAX:
            raise InvalidRequest(
                Message(
                    "the export has more than {limit:,} rows; export fewer products at a time",
                    limit=ROWS_MAX,
                )
            )
        if row.problem:
            raise _unsuitable(Message("row {row} is not valid CSV", row=number))
        if any(map(str.strip, row.cells)):
            yield number, row.cells


def _csv_line(cells: Sequence[str]) -> bytes:
    text = io.StringIO()
    csv.writer(text).writerow(cells)
    # A byte order mark would hide the first heading from WooCommerce's importer.
    return text.getvalue().encode()


def _system_of(headings: Sequence[str]) -> System:
    names = set(map(heading_of, headings))
    for system in systems():
        if system.web_shop and system.has_markers_in(names):
            return system
    raise _unsuitable(Message("the first row does not have the headings of a stock export"))


def _find_columns(system: System, headings: Sequence[str]) -> dict[str, int]:
    """Return the position of each role's column. `on_hand` is the one to write."""
    if any(heading != heading.strip() for heading in headings):
        # The headings go back to the web shop, which might not recognize them.
        raise _unsuitable(Message("the headings have spaces around them"))
    normalized = [heading_of(heading) for heading in headings]
    columns = {}
    for role in "sku", "location", "type", "on_hand":
        found = [name for name in system.columns.get(role, ()) if name in normalized]
        if found:
            columns[role] = normalized.index(found[0])
    if not system.states:  # WooCommerce has only one figure.
        if "on_hand" not in columns:
            raise _missing("Stock")
        columns["offered"] = columns["on_hand"]
        if "id" in normalized:
            columns["id"] = normalized.index("id")
        return columns
    lowered = [heading.lower() for heading in headings]
    for role, candidates in system.states.items():
        found = [name.lower() for name in candidates if name.lower() in lowered]
        if not found:
            raise _missing(candidates[0])
        columns[role] = lowered.index(found[0])
    return columns


def _missing(heading: str) -> InvalidRequest:
    return _unsuitable(Message("the column {name!r} is missing", name=heading))


def _unsuitable(cause: str) -> InvalidRequest:
    return InvalidRequest(
        Message(
            "{cause}. Upload the CSV of Shopify's inventory with all states, or of WooCommerce's "
            "products, as the web shop wrote it. Do not save it in a spreadsheet, which turns the "
            "SKU 00417 into another item's 417.",
            cause=cause,
        )
    )
