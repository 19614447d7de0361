"""Minimal workbooks in the four importable formats, built from parts that can be mutated.

Each workbook has one sheet, `Stock`. Rows and columns are numbered from 0.
"""

from collections.abc import Mapping
from io import BytesIO
from struct import pack
from typing import TypeAlias
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

type Cells = Mapping[tuple[int, int], str]
"""Text by (row, column), in row order."""
Parts: TypeAlias = dict[str, bytes]

TABLE: Cells = {(0, 0): "sku", (0, 1): "on_hand", (1, 0): "MUG", (1, 1): "12"}

_OFFICE = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"


def packed(parts: Parts) -> bytes:
    """Put the parts into their container: a compound file for xls, otherwise a zip archive."""
    if "Workbook" in parts:
        return _compound_file(parts["Workbook"])
    with ZipFile(output := BytesIO(), "w") as archive:
        for name, content in parts.items():
            archive.writestr(ZipInfo(name), content, ZIP_DEFLATED)
    return output.getvalue()


def _relationships(kind: str, target: str) -> bytes:
    one = f'<Relationship Id="r1" Type="{_OFFICE}/{kind}" Target="{target}"/>'
    return f"<Relationships>{one}</Relationships>".encode()


def xlsx(cells: Cells) -> Parts:
    def name(column: int) -> str:
        return "" if column < 0 else name(column // 26 - 1) + chr(65 + column % 26)

    rows = "".join(
        f'<row r="{row + 1}"><c r="{name(column)}{row + 1}" t="s"><v>{index}</v></c></row>'
        for index, (row, column) in enumerate(cells)
    )
    texts = "".join(f"<si><t>{text}</t></si>" for text in cells.values())
    return {
        "_rels/.rels": _relationships("officeDocument", "xl/workbook.xml"),
        "xl/_rels/workbook.xml.rels": _relationships("worksheet", "worksheets/sheet1.xml"),
        "xl/workbook.xml": (
            f'<workbook xmlns:r="{_OFFICE}"><sheets><sheet name="Stock" sheetId="1" r:id="r1"/>'
            "</sheets></workbook>"
        ).encode(),
        "xl/sharedStrings.xml": f'<sst uniqueCount="{len(cells)}">{texts}</sst>'.encode(),
        "xl/worksheets/sheet1.xml": (
            f'<worksheet><dimension ref="A1:B2"/><sheetData>{rows}</sheetData>'
            '<mergeCells count="1"><mergeCell ref="C1:D2"/></mergeCells></worksheet>'
        ).encode(),
    }


def ods(cells: Cells) -> Parts:
    def blank(tag: str, what: str, count: int, inner: str = "") -> str:
        repeated = f'table:number-{what}-repeated="{count}"'
        return f"<table:table-{tag} {repeated}>{inner}</table:table-{tag}>" if count else ""

    xml, next_row = "", 0
    for row in dict.fromkeys(row for row, _ in cells):
        xml += blank("row", "rows", row - next_row, "<table:table-cell/>")
        xml += '<table:table-row table:number-rows-repeated="1">'
        next_row, next_column = row + 1, 0
        for column in [column for each, column in cells if each == row]:
            xml += blank("cell", "columns", column - next_column)
            xml += '<table:table-cell office:value-type="string">'
            xml += f"<text:p>{cells[row, column]}</text:p></table:table-cell>"
            next_column = column + 1
        xml += "</table:table-row>"
    return {
        "mimetype": b"application/vnd.oasis.opendocument.spreadsheet",
        "META-INF/manifest.xml": b"<manifest:manifest/>",
        "content.xml": f'<table:table table:name="Stock">{xml}</table:table>'.encode(),
    }


def xlsb(cells: Cells) -> Parts:
    def record(kind: int, data: bytes = b"") -> bytes:
        head = [kind] if kind < 128 else [kind & 127 | 128, kind >> 7]
        return bytes([*head, len(data)]) + data

    def wide(text: str) -> bytes:
        return pack("<I", len(text)) + text.encode("utf-16-le")

    rows = b"".join(
        record(0, pack("<I13x", row)) + record(6, pack("<I4x", column) + wide(text))
        for (row, column), text in cells.items()
    )
    sheet = record(156, pack("<II", 0, 1) + wide("r1") + wide("Stock"))
    dimensions = record(148, pack("<4I", 0, 1, 0, 1))
    return {
        "xl/_rels/workbook.bin.rels": _relationships("worksheet", "worksheets/sheet1.bin"),
        "xl/workbook.bin": sheet + record(144) + record(132),
        "xl/worksheets/sheet1.bin": record(129) + dimensions + record(145) + rows + record(146),
    }


def xls(cells: Cells) -> Parts:
    def record(kind: int, data: bytes = b"") -> bytes:
        return pack("<HH", kind, len(data)) + data

    def head(sheet_offset: int) -> bytes:
        sheet = record(0x85, pack("<IHBB", sheet_offset, 0, 5, 0) + b"Stock")
        return record(0x809, pack("<HH12x", 0x600, 5)) + sheet + record(0x0A)

    labels = b"".join(
        record(0x204, pack("<4HB", row, column, 0, len(text), 1) + text.encode("utf-16-le"))
        for (row, column), text in cells.items()
    )
    start = record(0x809, pack("<HH12x", 0x600, 16)) + record(0x200, pack("<IIHH2x", 0, 2, 0, 2))
    return {"Workbook": head(len(head(0))) + start + labels + record(0x0A)}


def _compound_file(stream: bytes) -> bytes:
    """Build a compound file: one FAT sector, one directory sector and 16 sectors of stream data."""
    free, end = 0xFFFFFFFF, 0xFFFFFFFE

    def entry(name: str, kind: int, child: int, start: int, size: int) -> bytes:
        fields = name.encode("utf-16-le"), 2 * len(name) + 2, kind, 1, free, free, child
        return pack("<64sHBB3I36xIQ", *fields, start, size)

    header = pack(
        "<8s16x5H6x10I",
        *(b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", 0x3E, 3, 0xFFFE, 9, 6),
        *(0, 1, 1, 0, 4_096, end, 0, end, 0, 0),
    )
    table = pack("<18I", 0xFFFFFFFD, end, *range(3, 18), end)
    directory = entry("Root Entry", 5, 1, end, 0) + entry("Workbook", 2, free, 2, 8_192)
    sectors = header.ljust(512, b"\xff") + table.ljust(512, b"\xff") + directory.ljust(512, b"\0")
    return sectors + stream[:8_192].ljust(8_192, b"\0")


FORMATS = {"xlsx": xlsx, "xlsb": xlsb, "xls": xls, "ods": ods}
