"""A code is read as the spreadsheet shows it, and a typing error is not taken for a unit."""

from io import BytesIO
from struct import pack

import pytest
import xlsxwriter
from support.files.reports import report_of

from distinv import InventoryStore
from distinv.files.formats import workbook
from fuzz.fuzzer.inputs import workbooks

TABLE = {(0, 0): "on_hand", (0, 1): "sku", (1, 0): "3", (1, 1): "CODE"}
CODE = "CODE".encode("utf-16-le")
FORMAT = "00000".encode("utf-16-le")


def replaced(part: bytes, old: bytes, new: bytes) -> bytes:
    assert old in part
    return part.replace(old, new)


def xlsx() -> bytes:
    with xlsxwriter.Workbook(output := BytesIO(), {"in_memory": True}) as book:
        sheet = book.add_worksheet()
        sheet.write_row("B1", ["on_hand", "sku"])
        sheet.write("B2", 3, book.add_format({"num_format": "000"}))
        sheet.write("C2", 417, book.add_format({"num_format": "00000"}))
    return output.getvalue()


def xlsb() -> bytes:
    parts = workbooks.xlsb(TABLE)
    name = "xl/worksheets/sheet1.bin"
    text = pack("<BBI4xI", 6, 20, 1, 4) + CODE
    parts[name] = replaced(parts[name], text, pack("<BBIId", 5, 16, 1, 1, 417))
    formats = pack("<3BI", 0xE7, 4, 4, 1) + pack("<BBHI", 44, 16, 164, 5) + FORMAT
    styles = pack("<3BI", 0xE9, 4, 4, 2) + pack("<BB16x", 47, 16) + pack("<BB2xH12x", 47, 16, 164)
    parts["xl/styles.bin"] = formats + styles
    return workbooks.packed(parts)


def xls(number: bytes) -> bytes:
    stream = workbooks.xls(TABLE)["Workbook"]
    stream = replaced(stream, pack("<6HB", 0x204, 17, 1, 1, 0, 4, 1) + CODE, number)
    styles = pack("<4HB", 0x41E, 15, 164, 5, 1) + FORMAT
    styles += pack("<HH20x", 0xE0, 20) + pack("<HH2xH16x", 0xE0, 20, 164)
    sheet = pack("<HH", 0x85, 13)
    old = sheet + pack("<I", 41)
    stream = replaced(stream, old, styles + sheet + pack("<I", 41 + len(styles)))
    return workbooks.packed({"Workbook": stream})


def ods() -> bytes:
    parts = workbooks.ods(TABLE)
    number = b'"float" office:value="417"><text:p>00417'
    parts["content.xml"] = replaced(parts["content.xml"], b'"string"><text:p>CODE', number)
    return workbooks.packed(parts)


WORKBOOKS = {
    "xlsx": xlsx(),
    "xlsb": xlsb(),
    "xls": xls(pack("<5Hd", 0x203, 14, 1, 1, 1, 417)),
    "xls with adjacent numbers": xls(pack("<5HIH", 0xBD, 12, 1, 1, 1, 417 << 2 | 2, 1)),
    "ods": ods(),
}


@pytest.mark.parametrize("data", WORKBOOKS.values(), ids=WORKBOOKS)
def test_number_keeps_the_leading_zeros_of_its_format(tmp_path, monkeypatch, data):
    monkeypatch.setattr(workbook, "_interpreter", lambda: None)
    (tmp_path / "file").write_bytes(data)
    with InventoryStore() as store:
        store.import_file(tmp_path / "file", kind="set")
        assert {level.sku: level.on_hand for level in store.iter_levels()} == {"00417": 3}


@pytest.mark.parametrize("sku", ["MUG", "NEW"])
@pytest.mark.parametrize("quantity", ["3O", "3o", "1OO", "2I"])
def test_letter_in_place_of_a_digit_is_not_a_number(tmp_path, sku, quantity):
    (tmp_path / "file").write_text(f"sku,on_hand\n{sku},{quantity}\n")
    with InventoryStore() as store:
        store.put_item("MUG")
        (error,) = report_of(store.import_file, tmp_path / "file", kind="set").errors
        assert error.message == f"the quantity '{quantity}' is not a number"
        assert list(store.iter_levels()) == []
