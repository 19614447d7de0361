"""The conventions of scanners, shop systems and code pages."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

import openpyxl
import pytest

from distinv import AnswerNeeded, InventoryStore, Layout


@pytest.fixture
def shop() -> Iterator[InventoryStore]:
    with InventoryStore() as store:
        store.put_item("PEN", name="Pen")
        store.receive({"PEN": 9})
        yield store


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "file.csv"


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


def test_stock_list_names_only_new_items(shop: InventoryStore, path: Path) -> None:
    name = "杯" * 200
    rows = "".join(f"N{at},{name},1\n" for at in range(1_200))
    path.write_text(f"sku,name,on_hand\nPEN,Other,1\nINK,{'x' * 5_000},2\n{rows}", "utf-8")
    assert not shop.import_file(path, kind="set").errors
    assert [shop.get_item(sku).name for sku in ("PEN", "INK", "N7")] == ["Pen", "", name]


ODOO = "Location,Product,Lot/Serial Number,Quantity,Counted Quantity"
INVENTREE = "Part ID,Part Name,Quantity,Status,Location Name,Customer ID\n"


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
    report = shop.import_file(path, kind="set", layout=Layout.from_toml(layout.to_toml()))
    assert (shop.available("PEN"), bool(report.errors)) == (stock, stock == 9)


def test_amazon_orders_with_an_asin_are_sold(shop: InventoryStore, path: Path) -> None:
    path.write_text("amazon-order-id,sku,asin,quantity\n1-2,PEN,B01,2\n")
    assert not shop.import_file(path, kind="orders").unconfirmed
    assert shop.available("PEN") == 7


@pytest.mark.parametrize("name", ["Čokoláda", "Ręcznik", "Łopata", "Talíř příbor"])
def test_central_european_text_is_asked_about_without_chardet(
    shop: InventoryStore, path: Path, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "chardet", None)
    path.write_text(f"sku,name\nPEN,{name}\n", "cp1250")
    with pytest.raises(AnswerNeeded, match="encoding"):
        shop.import_file(path, kind="items")


def test_chardet_suggests_the_encoding(shop: InventoryStore, path: Path) -> None:
    path.write_text("sku,name\nPEN,Cană albă şi farfurie adâncă\n", "cp1250")
    with pytest.raises(AnswerNeeded) as caught:
        shop.import_file(path, kind="items")
    assert caught.value.questions[0].answers[0].options == {"encoding": "cp1250"}


def test_workbook_time_just_after_midnight(shop: InventoryStore, tmp_path: Path) -> None:
    book = openpyxl.Workbook()
    book.worksheets[0].append(["sku", "quantity", "occurred_at"])
    book.worksheets[0].append(["PEN", 1, datetime(2025, 3, 1, 0, 0, 5)])
    book.save(tmp_path / "a.xlsx")
    assert shop.import_file(tmp_path / "a.xlsx", kind="receive").applied == 1
