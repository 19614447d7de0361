"""Importing real-world shop files: lines that are accepted, rejected as ambiguous, or ignored."""

import csv
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
from support.checked_store import CheckedStore
from support.files.reports import report_of
from support.prepared_stores import prepared

from distinv import AnswerNeeded
from distinv.errors import InvalidRequest
from distinv.model import LevelChange

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")


def stock_up(store: CheckedStore) -> None:
    for sku in ("MUG", "PLATE", "00417", "4006381333931"):
        store.put_item(sku)
    store.put_item("FLOUR", unit="kg", scale=3)
    store.receive({"MUG": 10, "PLATE": 5, "00417": 10, "4006381333931": 10})


@pytest.fixture
def goods(tmp_path: Path) -> Any:
    """A store with a few items in stock."""
    with CheckedStore() as store:
        yield prepared(store, stock_up)


def imported(store: CheckedStore, folder: Path, text: str, kind: Any, **options: Any) -> Any:
    path = folder / "file.csv"
    path.write_text(text, "utf-8", newline="")
    return report_of(store.import_file, path, kind=kind, **options)


def stock(store: CheckedStore) -> dict[str, int]:
    """Return the on-hand quantities, keyed by `SKU` for main and `SKU@location` otherwise."""
    return {
        level.sku if level.location == "main" else f"{level.sku}@{level.location}": level.on_hand
        for level in store.iter_levels()
    }


# --- accepted files ---------------------------------------------------------------------------

ACCEPTED: dict[str, tuple[str, str, dict[str, int]]] = {
    "trailing space in SKU": ("set", "sku,on_hand\nMUG ,12\n", {"MUG": 12}),
    "leading zeros in a formula": ("set", 'sku,on_hand\n="00417",12\n', {"00417": 12}),
    "leading zeros after an apostrophe": ("set", "sku,on_hand\n'00417,12\n", {"00417": 12}),
    "totals row": ("set", "sku,on_hand\nMUG,12\nPLATE,3\nTotal,15\n", {"MUG": 12, "PLATE": 3}),
    "decimals": ("receive", "sku,quantity\nMUG,12.00\n", {"MUG": 22}),
    "decimals with a comma": ("receive", "sku;quantity\nMUG;12,0\n", {"MUG": 22}),
    "a delivery note": (
        "receive",
        'sku,name,ordered,quantity,price\nMUG,Mug,99,"1,250",0.02\nPLATE,Plate,9,0,1.00\n',
        {"MUG": 1_260},
    ),
    "decimal separator from other lines": (
        "receive",
        'sku,quantity\nMUG,"1,250"\nPLATE,2.50E+00\nPLATE,8.0\n'.replace("2.50E+00", "2.0"),
        {"MUG": 1_260, "PLATE": 15},
    ),
    "unit after the number": (
        "receive",
        "sku,quantity\nMUG,12 pcs\nPLATE,3x\n",
        {"MUG": 22, "PLATE": 8},
    ),
    "alternative minus signs": (
        "adjust",
        "sku,quantity\nMUG,2-\nPLATE,(3)\n00417,−1\n",
        {"MUG": 8, "PLATE": 2, "00417": 9},
    ),
    "blank quantities": ("set", "sku,on_hand\nMUG,12\nPLATE,\n00417,N/A\n", {"MUG": 12}),
    "item with decimals": ("set", "sku,on_hand,unit\nFLOUR,1.25,kg\n", {"FLOUR": 1_250}),
    "one fraction implies whole units": (
        "receive",
        "sku,quantity\nFLOUR,1.5\nFLOUR,25\n",
        {"FLOUR": 26_500},
    ),
    "scans": ("receive", "4006381333931\n4006381333931\n", {"4006381333931": 12}),
    "scans as a full count": ("set", "4006381333931\n4006381333931\n", {"4006381333931": 2}),
    "a column for each location": (
        "set",
        "sku,name,main,back\nMUG,Mug,1,2\nPLATE,Plate,,4\n",
        {"MUG": 1, "MUG@back": 2, "PLATE@back": 4},
    ),
    "total next to location columns": (
        "set",
        "Code,main,back,Stock\nMUG,7,3,10\n",
        {"MUG": 7, "MUG@back": 3},
    ),
    "barcode next to SKU": (
        "set",
        "Code,Name,Barcode,Stock\nMUG,Mug,4006381333931,9\n",
        {"MUG": 9},
    ),
    "decimal separator from a price": (
        "set",
        'sku,on_hand,price\nMUG,"1,000",4.50\n',
        {"MUG": 1_000},
    ),
    "total labeled in another column": (
        "receive",
        "Artikelnummer;Bezeichnung;Menge\nMUG;Becher;5\nPLATE;Teller;7\n;Summe;12\n",
        {"MUG": 15, "PLATE": 12},
    ),
    "placeholder location": (
        "set",
        "sku,on_hand,location\nMUG,9,-\nPLATE,8,NULL\n",
        {"MUG": 9, "PLATE": 8},
    ),
    "a cancelled order": (
        "orders",
        "Name,Lineitem quantity,Lineitem sku,Cancelled at\n"
        "1,2,MUG,2026-03-01\n1,1,PLATE,\n2,1,MUG,\n",
        {"MUG": 9},
    ),
    "order cancelled by status": (
        "orders",
        "Order,Status,SKU,Qty\n1,storniert,MUG,2\n2,paid,MUG,1\n",
        {"MUG": 9},
    ),
    "lots of one item": (
        "set",
        '"Location","Product","Lot/Serial Number","Quantity"\n'
        '"back","[MUG] Mug","L1","3.0"\n"back","[MUG] Mug","L2","4.0"\n',
        {"MUG@back": 7},
    ),
    "scanner metadata": (
        "receive",
        "Barcode,Time\n4006381333931,12:01:33\n4006381333931,12:01:35\n",
        {"4006381333931": 12},
    ),
    "an order with a shipping line": (
        "orders",
        "Order,SKU,Description,Qty,Price\n1,MUG,Mug,2,4.00\n1,,Shipping,1,5.00\n",
        {"MUG": 8},
    ),
    "status with extra words": (
        "orders",
        "Order,Status,SKU,Qty\n1,Cancelled by customer,MUG,2\n2,Zrušeno,MUG,2\n",
        {},
    ),
    "reference on first line only": (
        "orders",
        "reference,sku,quantity\n17,MUG,2\n,PLATE,1\n",
        {"MUG": 8, "PLATE": 4},
    ),
    "Shopify inventory": (
        "set",
        "Handle,Option1 Name,SKU,Location,On hand (current),On hand (new)\n"
        "a,,MUG,back,14,15\na,,MUG,main,not stocked,not stocked\na,,'00417,main,3,\n",
        {"MUG@back": 15, "00417": 3},
    ),
    "WooCommerce": (
        "set",
        'ID,Type,SKU,Name,"In stock?",Stock\n1,simple,MUG,Mug,1,12\n2,variable,PLATE,Plate,1,7\n',
        {"MUG": 12, "PLATE": 7},
    ),
    "Square": (
        "set",
        "Token,Item Name,Variation Name,SKU,Current Quantity Back,New Quantity Back\n"
        "1,Mug,Regular,MUG,4,\n2,Plate,Regular,PLATE,4,6\n",
        {"MUG@back": 4, "PLATE@back": 6},
    ),
    "Lightspeed": (
        "set",
        "id,handle,sku,name,supply_price,retail_price,inventory_Back\n1,m,MUG,Mug,1,2,6.00000\n",
        {"MUG@back": 6},
    ),
    "Odoo": (
        "set",
        '"Location","Product","Lot/Serial Number","Quantity"\n"back","[MUG] Mug","","1,250.00"\n',
        {"MUG@back": 1_250},
    ),
    "InvenTree": (
        "set",
        "part,Part Name,quantity,Location Name\n1,MUG | a mug,250.00000,back\n",
        {"MUG@back": 250},
    ),
    "ERPNext": (
        "set",
        "Item,Item Name,Warehouse,Stock UOM,Balance Qty\nMUG,Mug,back,Nos,3.0\n",
        {"MUG@back": 3},
    ),
    "PrestaShop": (
        "set",
        "Product ID*;Nom*;Référence n°;Quantité\n1;Tasse;MUG;40\n",
        {"MUG": 40},
    ),
    "Magento": (
        "set",
        "source_code,sku,status,quantity\nback,MUG,1,7.0000\n",
        {"MUG@back": 7},
    ),
    "Amazon": (
        "set",
        "sku\tasin\tprice\tquantity\nMUG\tB0\t9.99\t7\nPLATE\tB1\t9.99\t\n",
        {"MUG": 7},
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", ACCEPTED.values(), ids=ACCEPTED)
def test_import_accepts_common_file_variants(
    goods: CheckedStore, tmp_path: Path, case: tuple[str, str, dict[str, int]]
) -> None:
    kind, text, changes = case
    goods.put_location("back")
    before = stock(goods)
    report = imported(goods, tmp_path, text, kind)
    assert report.errors == ()
    assert stock(goods) == before | changes
    assert report.lines == report.applied + report.without_effect


@pytest.mark.slow
def test_import_groups_non_adjacent_lines_of_an_order(goods: CheckedStore, tmp_path: Path) -> None:
    text = "reference,sku,quantity\n17,MUG,2\n18,MUG,1\n17,PLATE,9\n"
    report = imported(goods, tmp_path, text, "orders", on_error="skip")
    assert (report.applied, [error.line for error in report.errors]) == (1, [2, 4])
    assert stock(goods)["MUG"] == 9


# --- ambiguous and invalid files --------------------------------------------------------------

REJECTED: dict[str, tuple[str, str, str]] = {
    "letter case": ("set", "sku,on_hand\nmug,12\n", "'mug' does not exist; did you mean 'MUG'"),
    "lost zeros": ("set", "sku,on_hand\n417,12\n", "'417' does not exist; did you mean '00417'"),
    "letter case of location": (
        "set",
        "sku,location,on_hand\nMUG,Main,12\n",
        "'Main' does not exist; did you mean 'main'",
    ),
    "SKU in scientific notation": ("set", "sku,on_hand\n4.00638E+12,12\n", "shortened this SKU"),
    "SKU converted to a date": ("set", "sku,on_hand\n02. Jan,12\n", "converted this SKU to a date"),
    "total that does not add up": (
        "set",
        "sku,on_hand\nMUG,12\nTotal,5\n",
        "if this line is a total",
    ),
    "similar SKUs within the file": (
        "set",
        "sku,on_hand\nnew,1\nNEW,2\n",
        "'NEW' does not exist; did you mean 'new'",
    ),
    "ambiguous decimal separator": (
        "receive",
        'sku,quantity\nMUG,"1,250"\n',
        "could mean 1250 or a number with three decimal places",
    ),
    "shelf number does not set the decimal separator": (
        "set",
        "sku;on_hand;Regal\nMUG;1.000;3.2\n",
        "could mean 1000 or",
    ),
    "shelves": (
        "set",
        "Artikelnummer;Lagerplatz;Bestand\nMUG;A-01-3;9\n",
        "ignore the column 'Lagerplatz'",
    ),
    "yes as a location": ("set", "sku,on_hand,location\nMUG,9,yes\n", "unknown location 'yes'"),
    "boxes in a column": (
        "receive",
        "sku,quantity,unit\nMUG,2,box\n",
        "cannot convert '2 box' to a quantity of 'MUG'",
    ),
    "unquoted decimal comma": (
        "receive",
        "sku,price,quantity,note\nMUG,4,50,12,\n",
        "put quotation marks around",
    ),
    "placeholder SKU": ("set", "sku,name,on_hand\nN/A,Gift wrap,4\n", "does not look like a SKU"),
    "table border": ("items", "sku,name\nA,B\n```,\n", "does not look like a SKU"),
    "SKU converted to a number": (
        "set",
        "ean,on_hand\n4006381333932.0,4\n",
        "converted this SKU to a number",
    ),
    "page footer": (
        "items",
        "sku,name\nA,a\nB,b\nPrinted on 1.1. by Anna,\n",
        "does not look like",
    ),
    "negative delivery": (
        "receive",
        "sku,quantity\nMUG,-2\n",
        "a received quantity cannot be negative",
    ),
    "location on first line only": (
        "set",
        "Warehouse,Code,Stock\nback,MUG,3\n,PLATE,4\n",
        "the location is missing",
    ),
    "another unit": (
        "receive",
        "Code,Qty,Unit\nMUG,2,BX\n",
        "cannot convert '2 BX' to a quantity of 'MUG'",
    ),
    "unclear order status": (
        "orders",
        "Order,Status,SKU,Qty\n1,refunded,MUG,2\n",
        "whether this order was a sale",
    ),
    "half a mug": ("receive", "sku,quantity\nMUG,1.5\n", "is not a whole number"),
    "boxes": (
        "receive",
        "sku,quantity\nMUG,2 boxes\n",
        "cannot convert '2 boxes' to a quantity of 'MUG'",
    ),
    "negative on-hand quantity": (
        "set",
        "sku,on_hand\nMUG,-2\n",
        "on-hand quantity cannot be negative",
    ),
    "other units": (
        "receive",
        "sku,quantity,unit\nFLOUR,5,lb\n",
        "is measured in 'kg', but this line uses",
    ),
    "kilograms or grams": ("receive", "Item Code,Qty\nFLOUR,25\n", "could be in kg or"),
    "two lines for one level": (
        "set",
        "sku,on_hand\nMUG,1\nMUG,2\n",
        "Add up such lines",
    ),
    "order without a reference": (
        "orders",
        "reference,sku,quantity\n,MUG,1\n",
        "reference is missing",
    ),
    "order without a quantity": (
        "orders",
        "reference,sku,quantity\n1,MUG,\n",
        "quantity is missing",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", REJECTED.values(), ids=REJECTED)
def test_import_rejects_suspicious_lines(
    goods: CheckedStore, tmp_path: Path, case: tuple[str, str, str]
) -> None:
    kind, text, message = case
    goods.put_location("back")
    before = goods.seq
    report = imported(goods, tmp_path, text, kind)
    assert message in report.errors[0].message
    assert goods.seq == before


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "text", "message"),
    [
        ("receive", "Artikelnummer;Menge (g)\nFLOUR;250\n", "cannot find the required column"),
        ("set", "sku,Stock (min)\nMUG,3\n", "cannot find the required column"),
        ("set", "sku,main,Stock\nMUG,3,3\n", "'Stock' is ambiguous: .* at location 'main'"),
        (
            "set",
            "SKU,On hand,Location ID\nMUG,2,back\n",
            "'Location ID' contains location names, such as",
        ),
        ("set", "Artikelnummer,EAN,Stock\nX-1,00417,3\n", "the values in column 'EAN' do"),
    ],
)
def test_import_rejects_ambiguous_columns(
    goods: CheckedStore, tmp_path: Path, kind: str, text: str, message: str
) -> None:
    goods.put_location("back")
    with pytest.raises(InvalidRequest, match=message):
        imported(goods, tmp_path, text, kind)


def test_stocktake_import_rejects_other_locations(goods: CheckedStore, tmp_path: Path) -> None:
    text = "sku,counted,location\nMUG,9,main\nMUG,4,shop\n"
    report = imported(goods, tmp_path, text, "count", count=goods.open_count(), on_error="skip")
    assert [error.line for error in report.errors] == [3]


PLAIN: dict[str, tuple[str, dict[str, int]]] = {
    "location called NA": ('"sku","location","on_hand"\n"MUG","NA",3\n', {"MUG@NA": 3}),
    "SKUs that resemble dates": (
        "sku,on_hand\nMUG,4\nSET-100,3\n10.20.30,1\n",
        {"MUG": 4, "SET-100": 3, "10.20.30": 1},
    ),
    "padded SKU": ("sku,on_hand\nPAD ,3\n", {"PAD ": 3}),
    "location called note": ("sku,on_hand,note\nMUG,3,x\n", {"MUG": 3}),
    "numeric location": ("sku,location,on_hand\nMUG,1,3\n", {"MUG@1": 3}),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", PLAIN.values(), ids=PLAIN)
def test_import_takes_unusual_but_valid_names_literally(
    goods: CheckedStore, tmp_path: Path, case: tuple[str, dict[str, int]]
) -> None:
    for name in ("NA", "note", "1"):
        goods.put_location(name)
    goods.put_item("PAD ")
    before = stock(goods)
    text, changes = case
    assert imported(goods, tmp_path, text, "set").errors == ()
    assert stock(goods) == before | changes


def test_import_keeps_leading_apostrophe_in_item_name(goods: CheckedStore, tmp_path: Path) -> None:
    imported(goods, tmp_path, "sku,name\nMUG,'70s mug\n", "items")
    assert goods.get_item("MUG").name == "'70s mug"


@pytest.mark.slow
def test_import_asks_about_unknown_location_column_unless_create_is_set(
    goods: CheckedStore, tmp_path: Path
) -> None:
    text = "sku,main,van,price\nMUG,1,2,9.50\n"
    with pytest.raises(AnswerNeeded, match="'van'"):
        imported(goods, tmp_path, text, "set")
    assert imported(goods, tmp_path, text, "set", create=True).new_locations == ("van",)
    assert stock(goods)["MUG@van"] == 2


# --- import options ---------------------------------------------------------------------------


@pytest.mark.slow
def test_import_reports_new_items_and_rejects_them_if_create_is_false(
    goods: CheckedStore, tmp_path: Path
) -> None:
    text = "sku,location,on_hand\nMUG,main,12\nNEW,attic,3\n"
    report = imported(goods, tmp_path, text, "set", create=False)
    assert "creating items is turned off" in report.errors[0].message
    tried = imported(goods, tmp_path, text, "set", dry_run=True)
    assert (tried.new_item_count, tried.new_items, tried.new_locations) == (1, ("NEW",), ("attic",))
    assert tried.level_change_count == 2
    assert set(tried.largest_changes) == {
        LevelChange("MUG", "main", 10, 12),
        LevelChange("NEW", "attic", 0, 3),
    }
    assert goods.seq == 6
    assert imported(goods, tmp_path, text, "set").new_items == ("NEW",)


def test_import_accepts_all_new_names_if_create_is_true(
    goods: CheckedStore, tmp_path: Path
) -> None:
    report = imported(goods, tmp_path, "sku,on_hand\nmug,12\nTotal,1\n", "set", create=True)
    assert (report.applied, stock(goods)["mug"], stock(goods)["MUG"]) == (2, 12, 10)


@pytest.mark.parametrize(
    ("options", "quantity"),
    [
        ({"in_units": True}, 25_000),
        ({"in_units": False}, 25),
        ({"columns": {"Zahl": "quantity"}, "in_units": False}, 25),
    ],
)
def test_import_option_selects_the_unit_of_quantities(
    goods: CheckedStore, tmp_path: Path, options: Any, quantity: int
) -> None:
    text = "Artikelnummer,Zahl\nFLOUR,25\n" if "columns" in options else "sku,qty\nFLOUR,25\n"
    assert imported(goods, tmp_path, text, "receive", **options).errors == ()
    assert stock(goods)["FLOUR"] == quantity


@pytest.mark.parametrize(("choice", "grams"), [(0, 25_000), (1, 25)])
def test_import_asks_for_the_unit_under_standard_column_names(
    goods: CheckedStore, tmp_path: Path, choice: int, grams: int
) -> None:
    text = "sku,quantity\nFLOUR,25\n"
    (question,) = imported(goods, tmp_path, text, "receive").questions
    options = question.answers[choice].options
    layout = imported(goods, tmp_path, text, "receive", dry_run=True, **options).layout
    imported(goods, tmp_path, text, "receive", layout=layout)
    assert stock(goods)["FLOUR"] == grams


@pytest.mark.parametrize(("mark", "quantity"), [(",", 1), (".", 1_250)])
def test_decimal_option_sets_the_decimal_separator(
    goods: CheckedStore, tmp_path: Path, mark: Any, quantity: int
) -> None:
    text = "sku,quantity\n" + ('MUG,"1,250"\n' if mark == "." else 'MUG,"1,000"\n')
    imported(goods, tmp_path, text, "receive", decimal=mark)
    assert stock(goods)["MUG"] == 10 + quantity


def test_columns_can_be_listed_when_there_are_no_headings(
    goods: CheckedStore, tmp_path: Path
) -> None:
    text = "MUG;x;3\nPLATE;y;4\n"
    imported(goods, tmp_path, text, "receive", columns=["sku", "", "quantity"])
    assert (stock(goods)["MUG"], stock(goods)["PLATE"]) == (13, 9)
    imported(goods, tmp_path, "MUG\nMUG\n", "receive", columns=["sku"], source="scanner")
    assert stock(goods)["MUG"] == 15


# --- repeated imports -------------------------------------------------------------------------


@pytest.mark.slow
def test_import_that_sets_stock_is_applied_again_on_rerun(
    goods: CheckedStore, tmp_path: Path
) -> None:
    text = "sku,on_hand\nMUG,10\n"
    imported(goods, tmp_path, text, "set")
    goods.ship({"MUG": 3})
    assert imported(goods, tmp_path, text, "set").applied == 1
    assert stock(goods)["MUG"] == 10


def test_file_imported_by_an_older_release_is_not_applied_again(
    goods: CheckedStore, tmp_path: Path
) -> None:
    text = "sku,quantity,reference\nMUG,3,PO-1\n"
    import_id = sha256(text.encode() + b"receive").hexdigest()[:16]
    goods.receive({"MUG": 3}, reference="PO-1", idempotency_key=f"{import_id}:1")
    assert imported(goods, tmp_path, text, "receive").replayed == 1
    assert stock(goods)["MUG"] == 13


# --- rejected lines, stocktakes and exports ---------------------------------------------------


def test_rejected_lines_file_can_be_corrected_and_imported(
    goods: CheckedStore, tmp_path: Path
) -> None:
    text = 'Code,Qty,Note\n="00417",2.5,=1+1\nMUG,3,\nPLATE,"a, b",late\n'
    rest = tmp_path / "rest.csv"
    imported(goods, tmp_path, text, "receive", on_error="skip", refused_to=rest)
    rows = list(csv.reader(rest.read_text("utf-8-sig").splitlines()))
    assert [row[:3] for row in rows] == [
        ["Code", "Qty", "Note"],
        ['="00417"', '="2.5"', '="=1+1"'],
        ["PLATE", "a, b", "late"],
    ]
    assert rows[1][-1].startswith("'2.5' is not a whole number, but '00417'")
    rest.write_text(rest.read_text("utf-8-sig").replace("2.5", "2").replace("a, b", "4"), "utf-8")
    assert goods.import_file(rest, kind="receive").errors == ()
    assert (stock(goods)["00417"], stock(goods)["PLATE"]) == (12, 9)


@pytest.mark.slow
def test_stocktake_can_be_imported_from_a_file(goods: CheckedStore, tmp_path: Path) -> None:
    count = goods.open_count()
    text = "sku,counted\nMUG,7\nPLATE,0\nMUG,2\n"
    assert imported(goods, tmp_path, text, "count", count=count).applied == 3
    goods.ship({"MUG": 1})
    assert imported(goods, tmp_path, text, "count", count=count).replayed == 3
    other = imported(goods, tmp_path, "sku,counted\nMUG,5\n", "count", count=count.id)
    assert "was counted already" in other.errors[0].message
    goods.apply_count(count)
    assert (stock(goods)["MUG"], stock(goods)["PLATE"]) == (8, 0)


@pytest.mark.slow
@pytest.mark.parametrize("separator", [",", ";"])
def test_excel_csv_export_round_trips(goods: CheckedStore, tmp_path: Path, separator: str) -> None:
    goods.put_item("=1+1", name="-5 %")
    goods.receive({"=1+1": 3, "FLOUR": 1_125})
    path = tmp_path / "stock.csv"
    digest = goods.export(path, for_excel=True, separator=separator).digest
    assert path.read_bytes().startswith(b"\xef\xbb\xbf")
    lines = path.read_text("utf-8-sig").splitlines()
    row = next(row for row in csv.reader(lines, delimiter=separator) if "kg" in row)
    assert row[:-1] == ["FLOUR", "", "main", "1,1250" if separator == ";" else "1.1250", "kg"]
    goods.ship({"MUG": 1, "FLOUR": 100})
    assert goods.import_file(path, kind="set").errors == ()
    assert goods.digest().value == digest
