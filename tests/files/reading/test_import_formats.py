"""The conventions of scanners, shop systems and code pages."""

import json
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from struct import pack

import openpyxl
import pytest
from support.files.reports import report_of

from distinv import AnswerNeeded, InventoryStore, Layout
from fuzz.fuzzer.inputs.workbooks import packed

pytestmark = pytest.mark.usefixtures("current_files")


@pytest.fixture
def shop() -> Iterator[InventoryStore]:
    with InventoryStore() as store:
        store.put_item("PEN", name="Pen")
        store.receive({"PEN": 9})
        yield store


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "file.csv"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cell", "scan"),
    [
        ("1234567895", "001234567895"),
        ("01234565", "012345000065"),
        ("012345000065", "01234565"),
        ("978-3-16-148410-0", "9783161484100"),
        ("3-16-148410-X", "978-3-16-148410-0"),
        ("4006381333931", "]E04006381333931"),
        ("4006381333931", "(01)04006381333931(10)A"),
        ("4006381333931", "]C1010400638133393110A\x1d2177"),
        ("4006381333931", "https://example.com/01/04006381333931/10/A?17=270101"),
    ],
)
def test_scan_finds_the_item(shop: InventoryStore, path: Path, cell: str, scan: str) -> None:
    path.write_text(f"sku,barcode\nPEN,{cell}\n")
    shop.import_file(path, kind="items")
    assert [item.sku for item in shop.find_items(scan)] == ["PEN"]


def test_exact_barcode_wins(shop: InventoryStore) -> None:
    shop.put_item("PEN", barcodes=["1234565"])
    shop.put_item("INK", barcodes=["01234565"])
    assert [item.sku for item in shop.find_items("1234565")] == ["PEN"]


@pytest.mark.slow
def test_stock_list_names_only_new_items(shop: InventoryStore, path: Path) -> None:
    name = "杯" * 200
    rows = "".join(f"N{at},{name},1\n" for at in range(1_200))
    path.write_text(f"sku,name,on_hand\nPEN,Other,1\nINK,{'x' * 5_000},2\n{rows}", "utf-8")
    assert not shop.import_file(path, kind="set").errors
    assert [shop.get_item(sku).name for sku in ("PEN", "INK", "N7")] == ["Pen", "", name]


ODOO = "Location,Product,Lot/Serial Number,Quantity,Counted Quantity"
INVENTREE = "Part ID,Part Name,Quantity,Status,Location Name,Customer ID\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "stock"),
    [
        (f"{ODOO},Difference\nmain,[PEN] Pen,A,4,0.0,0.0\nmain,[PEN] Pen,B,3,2,-1", 6),
        (f"{ODOO},Difference\nmain,[PEN] Pen,A,4,0,-4", 0),
        (f"{ODOO}\nmain,[PEN] Pen,A,4,0", 9),
        (f"{INVENTREE}1,PEN,4,Attention needed,main,\n1,PEN,2,Lost,main,\n1,PEN,1,OK,,7", 4),
        (f"{INVENTREE}1,PEN,4,Lost,main,", 0),
        (f"{INVENTREE}1,PEN,4,Verloren,main,", 9),
    ],
)
def test_only_real_stock_is_set(shop: InventoryStore, path: Path, text: str, stock: int) -> None:
    path.write_text(text)
    layout = shop.import_file(path, kind="set", dry_run=True).layout
    assert layout is not None
    report = report_of(
        shop.import_file, path, kind="set", layout=Layout.from_toml(layout.to_toml())
    )
    assert (shop.available("PEN"), bool(report.errors)) == (stock, stock == 9)


def test_amazon_orders_with_an_asin_are_sold(shop: InventoryStore, path: Path) -> None:
    path.write_text("amazon-order-id,sku,asin,quantity\n1-2,PEN,B01,2\n")
    assert not shop.import_file(path, kind="orders").unconfirmed
    assert shop.available("PEN") == 7


@pytest.mark.parametrize("name", ["Čokoláda", "Ręcznik", "Łyżka", "Talíř příbor"])
def test_central_european_text_is_asked_about(shop: InventoryStore, path: Path, name: str) -> None:
    path.write_text(f"sku,name\nPEN,{name}\n", "cp1250")
    with pytest.raises(AnswerNeeded, match="encoding"):
        shop.import_file(path, kind="items")


def test_chardet_suggests_the_encoding(shop: InventoryStore, path: Path) -> None:
    path.write_text("sku,name\nPEN,Cană albă şi farfurie adâncă\n", "cp1250")
    with pytest.raises(AnswerNeeded) as caught:
        shop.import_file(path, kind="items", guess=False)
    assert caught.value.questions[0].answers[0].options == {"encoding": "cp1250"}


@pytest.mark.slow
def test_workbook_time_just_after_midnight(shop: InventoryStore, tmp_path: Path) -> None:
    book = openpyxl.Workbook()
    book.worksheets[0].append(["sku", "quantity", "occurred_at"])
    book.worksheets[0].append(["PEN", 1, datetime(2025, 3, 1, 0, 0, 5)])
    book.save(tmp_path / "a.xlsx")
    assert shop.import_file(tmp_path / "a.xlsx", kind="receive").applied == 1


RUSSIAN = "Синяя кружка для чая и большая белая тарелка из прочного стекла"


def test_answer_about_the_encoding_is_saved_and_named(shop: InventoryStore, path: Path) -> None:
    path.write_text(f"sku,name\nPEN,{RUSSIAN}\n", "cp1251")
    with pytest.raises(AnswerNeeded) as caught:
        shop.import_file(path, kind="items")
    first = shop.import_file(path, kind="items", **caught.value.questions[0].answers[0].options)
    assert shop.get_item("PEN").name == RUSSIAN
    path.write_text("sku,name\nPEN,Ян\n", "cp1251")
    later = shop.import_file(path, kind="items", layout=first.layout)
    assert shop.get_item("PEN").name == "Ян"
    assert "read as cp1251; check" in first.notes[0]
    assert "read as cp1251; check" in later.notes[0]


def test_encoding_of_a_mixed_file_is_not_guessed(shop: InventoryStore, path: Path) -> None:
    path.write_bytes("sku,name\nЧАЙ,\n".encode() + f"PEN,{RUSSIAN}\n".encode("cp1251"))
    with pytest.raises(AnswerNeeded, match="encoding"):
        shop.import_file(path, kind="items")


@pytest.mark.parametrize("line", ["Cană,main", "PEN,Győr"])
def test_misread_name_gets_no_stock(shop: InventoryStore, path: Path, line: str) -> None:
    shop.put_item("Cană")
    shop.put_location("Győr")
    path.write_text(f"sku,location,on_hand\n{line},3\n", "cp1250")
    assert (
        "did you mean"
        in report_of(shop.import_file, path, kind="set", encoding="cp1252").errors[0].message
    )
    assert [level.on_hand for level in shop.iter_levels()] == [9]


def excel_95(*rows: list[str], encoding: str = "cp1251") -> bytes:
    """Return a workbook that does not state its code page."""

    def record(kind: int, data: bytes = b"") -> bytes:
        return pack("<HH", kind, len(data)) + data

    stream = record(0x809, pack("<HH4x", 0x500, 5)) + record(0x85, pack("<IHB", 28, 0, 1) + b"S")
    stream += record(0x0A) + record(0x809, pack("<HH4x", 0x500, 16))
    for row, cells in enumerate(rows):
        for column, text in enumerate(cells):
            data = text.encode(encoding)
            stream += record(0x204, pack("<4H", row, column, 0, len(data)) + data)
    return packed({"Workbook": stream + record(0x0A)})


@pytest.mark.slow
def test_encoding_applies_to_excel_95(shop: InventoryStore, path: Path) -> None:
    path.write_bytes(excel_95(["sku", "on_hand"], ["Ђ-1", "3"]))
    with pytest.raises(AnswerNeeded, match="not in the encoding"):
        shop.import_file(path, kind="set", encoding="utf-8")
    layout = shop.import_file(path, kind="set", encoding="cp1251", dry_run=True).layout
    shop.import_file(path, kind="set", layout=layout)
    assert shop.available("Ђ-1") == 3


@pytest.mark.slow
def test_windows_code_page_is_offered_for_excel_95(shop: InventoryStore, path: Path) -> None:
    path.write_bytes(excel_95(["sku", "on_hand"], ["茶碗①", "3"], encoding="cp932"))
    with pytest.raises(AnswerNeeded, match="encoding='cp932'"):
        shop.import_file(path, kind="set", encoding="shift_jis")
    shop.import_file(path, kind="set", encoding="cp932")
    assert shop.available("茶碗①") == 3


@pytest.mark.slow
def test_guessed_encoding_of_excel_95_is_reported(shop: InventoryStore, path: Path) -> None:
    path.write_bytes(excel_95(["sku", "name"], ["PEN", "Große Tasse"], encoding="cp1252"))
    assert "read as Windows-1252" in shop.import_file(path, kind="items").notes[0]


@pytest.mark.parametrize(
    ("renamed", "key"), [({"depot": "north"}, "depot"), ({"to": {"id": "north"}}, "to.id")]
)
def test_renamed_key_around_a_json_list_is_asked_about(
    shop: InventoryStore, path: Path, renamed: dict[str, object], key: str
) -> None:
    shop.put_location("north")
    rest = {"version": 1, "lines": [{"sku": "PEN", "quantity": 2}]}
    path.write_text(json.dumps({"warehouse": "north", **rest}))
    layout = shop.import_file(path, kind="receive", dry_run=True).layout
    shop.import_file(path, kind="receive", layout=layout)
    path.write_text(json.dumps(renamed | rest))
    with pytest.raises(AnswerNeeded, match=key):
        shop.import_file(path, kind="receive", layout=layout)
    shop.import_file(path, kind="receive", layout=layout, columns={key: "location"}, import_id="2")
    assert shop.level("PEN", location="north").on_hand == 4


@pytest.mark.slow
def test_orders_that_amazon_fulfills_are_sold_on_request(shop: InventoryStore, path: Path) -> None:
    lines = "1,PEN,1,Merchant\n2,PEN,2,Amazon\n3,PEN,4,AFN\n"
    path.write_text(f"amazon-order-id,sku,quantity,fulfillment-channel\n{lines}")
    assert (shop.import_file(path, kind="orders").without_effect, shop.available("PEN")) == (2, 8)
    shop.import_file(path, kind="orders", columns={"fulfillment-channel": ""}, import_id="all")
    assert shop.available("PEN") == 2


def test_amazon_report_that_is_mapped_by_hand_books_every_channel(shop, path) -> None:
    path.write_text("amazon-order-id,sku,quantity,fulfillment-channel\n1,PEN,1,\n2,PEN,2,AFN\n")
    shop.import_file(path, kind="orders", columns={"amazon-order-id": "reference"})
    assert shop.available("PEN") == 6


PRODUCTS = "Internal Reference,Quantity On Hand,Forecasted Quantity"


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "seller-sku,asin1,quantity,fulfillment-channel\nPEN,B1,0,AMAZON_EU\nINK,B2,3,DEFAULT",
        f"{PRODUCTS},Product Type\nPEN,0.0,0,Consumable\nINK,3,3,Storable Product",
        f"{PRODUCTS},Track Inventory\nPEN,0.0,0,\nINK,3,3,True",
        "Item,SKU,Inventory Tracking,Current Stock\nProduct,PEN,variant,3\nVariant,INK,,3",
    ],
)
def test_row_without_own_stock_is_skipped(shop: InventoryStore, path: Path, text: str) -> None:
    path.write_text(text)
    shop.import_file(path, kind="set")
    assert (shop.available("PEN"), shop.available("INK")) == (9, 3)


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "Transaction ID,SKU,Qty,Date,Price Point Name,Event Type\n1,PEN,1,{},Regular,Payment",
        "Name,Lineitem sku,Lineitem quantity,Created at\n#1,PEN,1,{} 10:00:00 +0100",
        "SalesOrder Number,SKU,QuantityOrdered,Order Date\n1,PEN,1,{}",
    ],
)
def test_number_of_another_day_is_no_repeat(shop: InventoryStore, path: Path, text: str) -> None:
    path.write_text(text.format("2025-03-01"))
    shop.import_file(path, kind="orders")
    path.write_text(text.format("2025-03-02"))
    assert "daily_numbers" in report_of(shop.import_file, path, kind="orders").errors[0].message
    assert shop.import_file(path, kind="orders", daily_numbers=True).applied == 1


@pytest.mark.slow
def test_encoding_of_excel_95_is_not_guessed_on_request(shop: InventoryStore, path: Path) -> None:
    path.write_bytes(excel_95(["sku", "name"], ["PEN", RUSSIAN]))
    with pytest.raises(AnswerNeeded, match="encoding"):
        shop.import_file(path, kind="items", guess=False)
    assert shop.import_file(path, kind="items", guess=False, encoding="cp1251").applied == 1
