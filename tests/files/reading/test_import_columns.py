"""The columns of an import: which are read, which are ignored, and which are asked about."""

import csv
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from support.files.reports import report_of
from support.prepared_stores import prepared

from distinv import AnswerNeeded, InventoryStore, Question
from distinv.files.reading.layouts import heading_row
from distinv.files.reading.layouts.evidence import CHUNK_ROWS
from distinv.files.reading.rows.systems import systems

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")

START = {"CUP": 50, "JUG": 50, "CUP@harbour": 50}


def stock_up(store: InventoryStore) -> None:
    store.put_location("harbour")
    store.put_item("CUP")
    store.put_item("JUG")
    store.receive({"CUP": 50, "JUG": 50})
    store.receive({"CUP": 50}, location="harbour")


@pytest.fixture
def store() -> Iterator[InventoryStore]:
    with InventoryStore() as store:
        yield prepared(store, stock_up)


def changes(store: InventoryStore) -> dict[str, int]:
    levels = {
        f"{each.sku}@{each.location}".removesuffix("@main"): each.on_hand
        for each in store.iter_levels()
    }
    return {key: count for key, count in levels.items() if START.get(key) != count}


def written(folder: Path, text: str, form: str = "csv") -> Path:
    """Write a table whose rows are separated by ` / `, as it is, reversed or as JSON."""
    headings, *rows = text.split(" / ")
    lines = [headings, *(reversed(rows) if form == "reversed" else rows)]
    if form == "json":
        objects = csv.DictReader(lines)
        lines = [json.dumps({key: cell for key, cell in each.items() if cell}) for each in objects]
    path = folder / "file.txt"
    path.write_text("\n".join(lines) + "\n", "utf-8")
    return path


def asked(store: InventoryStore, path: Path, kind: Any, **options: Any) -> tuple[Question, ...]:
    with pytest.raises(AnswerNeeded) as raised:
        store.import_file(path, kind=kind, on_error="skip", **options)
    assert changes(store) == {}
    return raised.value.questions


def settle(store: InventoryStore, path: Path, kind: Any, *labels: str) -> None:
    """Answer one question after another with the answer whose label contains the given text."""
    options: dict[str, Any] = {"kind": kind}
    for label in labels:
        question = asked(store, path, **options)[0]
        chosen = next(each for each in question.answers if label in each.label)
        options = chosen.added_to(options)
    assert store.import_file(path, **options).errors == ()


# Kind, file, the column in question, the answers, and the levels that then change.
ASKED: dict[str, tuple[str, str, str, list[str], dict[str, int]]] = {
    "known directions": (
        "adjust",
        "sku,qty,Beweging / CUP,5,uit / JUG,3,in",
        "Beweging",
        ["direction"],
        {"CUP": 45, "JUG": 53},
    ),
    "signs": (
        "adjust",
        "sku,qty,Sign / CUP,5,- / JUG,3,+",
        "Sign",
        ["direction"],
        {"CUP": 45, "JUG": 53},
    ),
    "unknown types of movement": (
        "adjust",
        "sku,qty,Type / CUP,5,WA / JUG,3,WE",
        "Type",
        ["direction", "subtract", "add"],
        {"CUP": 45, "JUG": 53},
    ),
    "goods on their way": (
        "receive",
        "sku,qty,Status / CUP,5,In transit",
        "Status",
        ["ign"],
        {"CUP": 55},
    ),
    "goods not delivered": (
        "receive",
        "sku,qty,Lieferstatus / CUP,5,noch nicht geliefert",
        "Lieferstatus",
        ["direction", "skip"],
        {},
    ),
    "flag of an arrival": (
        "receive",
        "sku,qty,Received? / CUP,5,no",
        "Received?",
        ["direction", "skip"],
        {},
    ),
    "unit that is a pack": (
        "receive",
        "sku,qty,Bestelleinheit / CUP,5,Karton",
        "Bestelleinheit",
        ["ignore"],
        {"CUP": 55},
    ),
    "refused order": (
        "orders",
        "Order,sku,qty,Review status / 1,CUP,2,Refused",
        "Review status",
        ["ignore"],
        {"CUP": 48},
    ),
    "only outgoing lines": (
        "adjust",
        "sku,qty,E/A / CUP,5,Abgang",
        "E/A",
        ["direction"],
        {"CUP": 45},
    ),
    "sale as a reason": ("adjust", "sku,qty,reason / CUP,5,sale", "reason", ["dir"], {"CUP": 45}),
    "cancelled line of a delivery": (
        "receive",
        "sku,qty,Stand / CUP,5,received / JUG,3,cancelled",
        "Stand",
        ["direction", "skip"],
        {"CUP": 55},
    ),
    "rejected units": (
        "receive",
        "sku,qty,Rejected / CUP,5,2 / JUG,3,",
        "Rejected",
        ["subtract"],
        {"CUP": 53, "JUG": 53},
    ),
    "units that have not come yet": (
        "receive",
        "sku,qty,Back-ordered / CUP,5,0 / JUG,3,2",
        "Back-ordered",
        ["subtract"],
        {"CUP": 55, "JUG": 51},
    ),
    "pack size": ("receive", "sku,qty,VPE / CUP,2,12", "VPE", ["multiply"], {"CUP": 74}),
    "count that is far off": (
        "set",
        "sku,Stock,Zählung / CUP,40,2",
        "Zählung",
        ["ign"],
        {"CUP": 40},
    ),
    "tracking flag that is empty for no": (
        "set",
        "sku,Stock,Suivi du stock / CUP,0, / JUG,4,x",
        "Suivi du stock",
        ["with a no", "skip"],
        {"JUG": 4},
    ),
    "known location": ("set", "sku,Stock,Wo / CUP,7,Harbour", "Wo", ["ignore"], {"CUP": 7}),
    "plausible locations": (
        "set",
        "sku,Stock,Whse Code / CUP,7,N1",
        "Whse Code",
        ["location"],
        {"CUP@N1": 7},
    ),
    "values that name places": (
        "set",
        "sku,Stock,Where / CUP,7,Depot 2",
        "Where",
        ["location"],
        {"CUP@Depot 2": 7},
    ),
    "new location beside an existing one": (
        "set",
        "sku,Qty harbour,Qty Returns / CUP,7,2",
        "Qty Returns",
        ["per location"],
        {"CUP@harbour": 7, "CUP@Returns": 2},
    ),
    "headings that contain new locations": (
        "set",
        "sku,Voorraad magazijn (Oost),Voorraad magazijn (West) / CUP,7,2",
        "column stock",
        ["per location"],
        {"CUP@Oost": 7, "CUP@West": 2},
    ),
    "delivery to two locations": (
        "receive",
        "sku,Qty,Qty harbour / CUP,1,20",
        "Qty harbour",
        ["per location"],
        {"CUP": 51, "CUP@harbour": 70},
    ),
    "directions as 1 and -1": (
        "adjust",
        "sku,qty,Flow / CUP,5,-1 / JUG,3,1",
        "Flow",
        ["direction"],
        {"CUP": 45, "JUG": 53},
    ),
    "loss as a category": (
        "adjust",
        "sku,qty,Category / CUP,5,Bruch / JUG,3,Fund",
        "Category",
        ["direction", "subtract", "add"],
        {"CUP": 45, "JUG": 53},
    ),
    "policy of not tracking": (
        "set",
        "sku,Stock,Policy / CUP,0,Don't track / JUG,4,Deny",
        "Policy",
        ["ignore"],
        {"CUP": 0, "JUG": 4},
    ),
    "failed payment": (
        "orders",
        "Order,sku,qty,Zahlung / 1,CUP,2,erhalten / 2,JUG,3,fehlgeschlagen",
        "Zahlung",
        ["ignore"],
        {"CUP": 48, "JUG": 47},
    ),
    "location as a channel": (
        "orders",
        "Order,sku,qty,Channel / 1,CUP,2,HARBOUR",
        "Channel",
        ["ignore"],
        {"CUP": 48},
    ),
    "direction as a note": ("adjust", "sku,qty,Note / CUP,5,Ausgang", "Note", ["dir"], {"CUP": 45}),
    "service without stock": (
        "set",
        "sku,Stock,Item type / CUP,0,Service / JUG,4,Goods",
        "Item type",
        ["with a no", "import", "skip"],
        {"JUG": 4},
    ),
    "order without a number": ("orders", "sku,qty / CUP,2", "reference", ["subtract"], {"CUP": 48}),
    "two location columns": (
        "set",
        "sku,Stock,Location,Depot / CUP,7,A1,north",
        "Depot",
        ["Depot"],
        {"CUP@north": 7},
    ),
    "heading that mentions a SKU": (
        "set",
        "Item no,Own SKU,Stock / 1001,CUP,7",
        "Own SKU",
        ["Own SKU"],
        {"CUP": 7},
    ),
    "existing SKUs in another column": (
        "set",
        "Item no,Tunnus,Stock / 1001,CUP,7",
        "Tunnus",
        ["that column"],
        {"CUP": 7},
    ),
    "known statuses": (
        "orders",
        "Order,sku,qty,Payment / 1,CUP,2,paid / 2,JUG,3,voided",
        "Payment",
        ["status"],
        {"CUP": 48},
    ),
    "date of a cancellation": (
        "orders",
        "Order,sku,qty,Date d'annulation / 1,CUP,2, / 2,JUG,3,2026-03-01",
        "annulation",
        ["skip"],
        {"CUP": 48},
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("form", ["csv", "reversed", "json"])
@pytest.mark.parametrize("case", ASKED.values(), ids=ASKED)
def test_import_asks_about_a_column_that_could_change_the_result(
    store: InventoryStore, tmp_path: Path, case: Any, form: str
) -> None:
    kind, text, heading, answers, levels = case
    path = written(tmp_path, text, form)
    (question,) = asked(store, path, kind)
    assert heading in question.text
    settle(store, path, kind, *answers)
    assert changes(store) == levels


READ: dict[str, tuple[str, str, dict[str, int]]] = {
    "backorders beside the shipped units": (
        "receive",
        "sku,Qty shipped,Backorder / CUP,5,0 / JUG,3,2",
        {"CUP": 55, "JUG": 53},
    ),
    "ids and postage of orders": (
        "orders",
        "order,sku,qty,Transaction,Postage / 1,CUP,5,tx-88123,£4.10 / 2,JUG,3,tx-88124,£0.00",
        {"CUP": 45, "JUG": 47},
    ),
    "attributes of items": (
        "set",
        "sku,Stock,Price,Ryhmä,Active,Min,Available,Pack size / CUP,0,1,Keittiö,no,1,0,6"
        " / JUG,9,9,Puutarha,yes,8,7,12",
        {"CUP": 0, "JUG": 9},
    ),
    "the page's German download": (
        "set",
        "Artikelnummer;Name;Einheit;Lagerort;Auf Lager;Reserviert;Vorbestellt;Verfügbar;"
        "Meldebestand / CUP;Tasse;each;harbour;9;1;1;7;8",
        {"CUP@harbour": 9},
    ),
    "heading that contains a location": (
        "set",
        "sku,Stock at Harbour,Min stock harbour,Stock value / CUP,7,2,30",
        {"CUP@harbour": 7},
    ),
    "colours in a delivery": (
        "receive",
        "sku,qty,Colour / CUP,1,red / CUP,2,green / JUG,3,blue",
        {"CUP": 53, "JUG": 53},
    ),
    "type with known directions": (
        "adjust",
        "sku,qty,Type / CUP,5,outbound / JUG,3,inbound",
        {"CUP": 45, "JUG": 53},
    ),
    "German order number": ("orders", "Bestellnummer;Artikelnummer;Menge / 1;CUP;2", {"CUP": 48}),
    "scientific notation": ("set", "sku,Stock / CUP,1.200E+03", {"CUP": 1200}),
    "counted beside expected": ("set", "sku,Stock,Counted / CUP,50,47", {"CUP": 47}),
    "second quantity that agrees": ("set", "sku,Stock,Count / CUP,7,7", {"CUP": 7}),
    "delivery note": (
        "receive",
        "Pos,sku,Colour,Ordered,Qty,Returned,Supplier / 1,CUP,red,9,5,0,A / 2,JUG,blue,3,3,,B",
        {"CUP": 55, "JUG": 53},
    ),
    "details of orders": (
        "orders",
        "Order,sku,qty,Payment method,City,State,Refunded,Type / 1,CUP,2,Credit,Reno,NV,no,Sale"
        " / 2,JUG,3,Cash,Waco,TX,no,Sale",
        {"CUP": 48, "JUG": 47},
    ),
    "flag of a cancellation": (
        "orders",
        "Order,sku,qty,is_voided / 1,CUP,2,0 / 2,JUG,3,1",
        {"CUP": 48},
    ),
    "category of items that recur": (
        "adjust",
        "sku,qty,Ryhmä / CUP,1,Keittiö / JUG,1,Piha / CUP,1,Keittiö / JUG,1,Piha",
        {"CUP": 52, "JUG": 52},
    ),
    "direction": ("adjust", "sku,qty,Richtung / CUP,5,Aus / JUG,3,Ein", {"CUP": 45, "JUG": 53}),
    "total of movements and prices": (
        "adjust",
        "Date,sku,qty,direction,Price / 1.3.,CUP,5,out,2.50 / Total,,5,,2.50",
        {"CUP": 45},
    ),
    "direction beside signs": (
        "adjust",
        "sku,qty,direction / CUP,-5,out / JUG,3,correction",
        {"CUP": 45, "JUG": 53},
    ),
    "tracking": ("set", "sku,Stock,Track inventory / CUP,0,No / JUG,4,Yes", {"JUG": 4}),
    "WooCommerce in French": (
        "set",
        "Type,UGS,Nom,En stock ?,Stock / variable,CUP,Tasse,1,40 / variation,CUP-S,S,1,parent"
        " / variable,JUG,Pot,1,",
        {"CUP": 40},
    ),
    "WooCommerce in Italian": (
        "set",
        'Tipo,SKU,Nome,In stock?,Magazzino / "simple, virtual",CUP,Tazza,1,4',
        {"CUP": 4},
    ),
    "Shopify without tracking": (
        "set",
        "URL handle,SKU,Inventory tracker,Inventory quantity / a,CUP,,0 / b,JUG,shopify,4",
        {"JUG": 4},
    ),
    "Shopify with a column per location": (
        "set",
        "Handle,Option1 Name,Option1 Value,SKU,HS Code,Harbour,1 High St / a,Size,S,CUP,6912,5,6",
        {"CUP@harbour": 5, "CUP@1 High St": 6},
    ),
    "Magento without tracking": (
        "set",
        "sku,attribute_set_code,product_type,qty,manage_stock,use_config_manage_stock"
        " / CUP,Default,simple,0,0,0 / JUG,Default,simple,4,0,1",
        {"JUG": 4},
    ),
    "Odoo in German": (
        "set",
        "Lagerort,Produkt,Los-/Seriennummer,Menge / harbour,[CUP] Tasse,1,3 / harbour,[CUP] T,2,4",
        {"CUP@harbour": 7},
    ),
    "list with the headings of Odoo": (
        "set",
        "Code,Product,Location,Unit of measure,Quantity / CUP,Tea cup,main,pcs,3",
        {"CUP": 3},
    ),
    "Zoho": (
        "set",
        "Item Name,SKU,Item Type,Warehouse Name,Stock On Hand,Location"
        " / Cup,CUP,Inventory,harbour,5,A1 / Jug,JUG,Sales,harbour,0,",
        {"CUP@harbour": 5},
    ),
    "Loyverse": (
        "set",
        "Handle,SKU,Sold by weight,Track stock,In stock [Pier 2] / a,CUP,N,Y,5 / b,JUG,N,N,0",
        {"CUP@Pier 2": 5},
    ),
    "eBay": ("set", "Item number,Custom label (SKU),Available quantity / 1,CUP,5", {"CUP": 5}),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", READ.values(), ids=READ)
def test_import_does_not_ask_about_a_clear_file(
    store: InventoryStore, tmp_path: Path, case: Any
) -> None:
    kind, text, levels = case
    assert store.import_file(written(tmp_path, text), kind=kind).errors == ()
    assert changes(store) == levels


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "heading", "first", "second"),
    [
        ("receive", "Herkunft", "AUS", "DE"),
        ("adjust", "Suunta", "ulos", "sisään"),
        ("set", "Paikka", "Oulu", "Turku"),
        ("orders", "State", "OK", "TX"),
        ("orders", "Visitor", "New", "Returning"),
        ("orders", "Newsletter", "yes", "no"),
    ],
)
def test_unknown_contents_are_only_unconfirmed(
    store: InventoryStore, tmp_path: Path, kind: Any, heading: str, first: str, second: str
) -> None:
    path = written(tmp_path, f"Order,sku,qty,{heading} / 1,CUP,5,{first} / 2,JUG,3,{second}")
    assert heading in [each.subject for each in asked(store, path, kind, guess=False)]
    report = store.import_file(path, kind=kind)
    assert report.applied == 2
    assert heading in report.unconfirmed


@pytest.mark.slow
@pytest.mark.parametrize("form", ["csv", "json"])
@pytest.mark.parametrize(
    "text",
    ["sku,Stock,Erä / CUP,7,a / CUP,2,b", "sku,Stock,Erä,Shelf / CUP,7,a,S1 / CUP,2,b,S1"],
)
def test_repeated_lines_are_added_up_only_on_request(
    store: InventoryStore, tmp_path: Path, text: str, form: str
) -> None:
    path = written(tmp_path, text, form)
    report = store.import_file(path, kind="set", on_error="skip")
    assert (report.refused, changes(store)) == (2, {})
    add, locate, split = report.questions[0].answers
    for options in (add.options, {"columns": {"Erä": "lot"}}):
        assert store.import_file(path, kind="set", **options).applied == 2
        assert changes(store) == {"CUP": 9}
    store.import_file(path, kind="set", **locate.options)
    assert changes(store) == {"CUP": 9, "CUP@a": 7, "CUP@b": 2}
    assert store.import_file(path, kind="set", **split.options).new_items == ("CUP-a", "CUP-b")


@pytest.mark.slow
@pytest.mark.parametrize("has_layout", [False, True])
@pytest.mark.parametrize(
    ("text", "refused"),
    [
        ("sku,Stock / CUP,7 / JUG,2 / YHTEENSÄ,9", 1),
        ("sku,Stock / N-1,7 / N-2,2 / 合計,9", 1),
        ("sku,main,harbour / CUP,7,1 / JUG,2,1 / Celkem,9,2", 1),
        ("sku,name,Stock / CUP,Cup,7 / JUG,Jug,2 / TOPLAM,2 adet,9", 1),
        ("sku,name,Stock / CUP,Cup,7 / JUG,Jug,2 / Celkem,Vše,9", 1),
        ("sku,name,Stock / CUP,Cup,7 / JUG,Jug,2 / BOWL,Red bowl,9", 0),
        ("sku,Stock / CUP,7 / JUG,2 / BOWL-RED,9", 0),
        ("sku,Stock / CUP,7 / JUG,2 / Bowl,8", 0),
        ("sku,Stock / PAN,7 / POT,2 / LID,9", 0),
        ("sku,Stock / PAN,7 / CUP,2 / JUG,9", 0),
    ],
)
def test_sum_in_the_last_line_does_not_become_an_item(
    store: InventoryStore, tmp_path: Path, text: str, refused: int, has_layout: bool
) -> None:
    path = written(tmp_path, text)
    layout = store.import_file(path, kind="set", dry_run=True).layout if has_layout else None
    assert report_of(store.import_file, path, kind="set", layout=layout).refused == refused
    assert store.import_file(path, kind="set", layout=layout, create=True).applied == 3


@pytest.mark.slow
@pytest.mark.parametrize("step", [1, 10])
def test_line_numbers_do_not_become_items(store: InventoryStore, tmp_path: Path, step: int) -> None:
    path = written(tmp_path, f"Artikel,Malli,Stock / {step},P-7,5 / {2 * step},P-9,6")
    settle(store, path, "set", "Malli")
    assert changes(store) == {"P-7": 5, "P-9": 6}


def test_pack_word_beside_each_is_a_question_only_with_a_size(
    store: InventoryStore, tmp_path: Path
) -> None:
    text = "sku,quantity,Packaging / CUP,3,{} / JUG,4,Each"
    with pytest.raises(AnswerNeeded, match="packs"):
        store.import_file(written(tmp_path, text.format("Box of 6")), kind="receive")
    report = store.import_file(written(tmp_path, text.format("Box")), kind="receive")
    assert (report.applied, report.unconfirmed) == (2, ("Packaging",))


def test_numbered_items_without_other_codes_are_created(
    store: InventoryStore, tmp_path: Path
) -> None:
    settle(store, written(tmp_path, "Item no,Product name,Stock / 1,Tea,5 / 2,Rice,6"), "set")
    assert changes(store) == {"1": 5, "2": 6}


@pytest.mark.parametrize(
    ("text", "counts"),
    [
        ("Report / sku,Stock / CUP,7 / sku,Stock / JUG,x / PAN,", (5, 1, 1, 3)),
        ("sku,Lot,main,harbour / CUP,a,1, / CUP,b,,2 / CUP,c,3,4", (3, 3, 0, 0)),
        ("sku,Lot,main,harbour / CUP,a,1, / CUP,b,1,2", (2, 2, 0, 0)),
    ],
)
def test_report_counts_every_row_once(
    store: InventoryStore, tmp_path: Path, text: str, counts: tuple[int, ...]
) -> None:
    columns = {"Lot": "lot"} if "Lot" in text else None
    report = store.import_file(
        written(tmp_path, text), kind="set", on_error="skip", columns=columns
    )
    assert (report.lines, report.applied, report.refused, report.without_effect) == counts


@pytest.mark.slow
def test_evidence_in_the_last_line_of_a_long_file_counts(
    store: InventoryStore, tmp_path: Path
) -> None:
    text = "sku,qty,Flow,Where" + " / CUP,1,in," * (2 * CHUNK_ROWS) + " / CUP,1,out,harbour"
    questions = asked(store, written(tmp_path, text), "adjust")
    assert [question.subject for question in questions] == ["Flow", "Where"]


@pytest.mark.slow
def test_directions_are_recognized_in_any_order(store: InventoryStore, tmp_path: Path) -> None:
    text = "sku,qty,Type" + " / CUP,1,in" * 300 + " / JUG,1,out / Total,301,"
    assert store.import_file(written(tmp_path, text), kind="adjust").errors == ()
    assert changes(store) == {"CUP": 350, "JUG": 49}


def test_question_about_a_column_does_not_hide_an_invalid_line(
    store: InventoryStore, tmp_path: Path
) -> None:
    column, line = asked(store, written(tmp_path, "sku,Stock,Count / CUP,=1+1,2 / JUG,5,4"), "set")
    assert (column.subject, line.text[:26]) == ("Count", "line 2: stock is a formula")


@pytest.mark.slow
def test_status_in_a_line_without_goods_is_evidence(store: InventoryStore, tmp_path: Path) -> None:
    text = "Order,sku,qty,Stand / 1,CUP,2, / 2,,,storniert / 2,JUG,3,"
    settle(store, written(tmp_path, text), "orders", "status")
    assert changes(store) == {"CUP": 48}


def test_direction_of_an_enclosing_json_object_applies(
    store: InventoryStore, tmp_path: Path
) -> None:
    text = '{"direction": "out", "lines": [{"sku": "CUP", "qty": 5}]}'
    settle(store, written(tmp_path, text), "adjust")
    assert changes(store) == {"CUP": 45}


def test_nested_json_stock_is_read_by_location(store: InventoryStore, tmp_path: Path) -> None:
    text = '[{"id": "CUP", "width": 9, "stockByStore": {"pier": 1, "quay": 2}}]'
    settle(store, written(tmp_path, text), "set", "'id'", "per location")
    assert changes(store) == {"CUP@pier": 1, "CUP@quay": 2}


def test_nested_json_list_is_named_as_the_cause(store: InventoryStore, tmp_path: Path) -> None:
    (question,) = asked(store, written(tmp_path, '[{"sku": "CUP", "at": [{"qty": 1}]}]'), "set")
    assert "nested in 'at'" in question.text


def test_dates_and_amounts_are_not_offered_as_skus(store: InventoryStore, tmp_path: Path) -> None:
    text = "Day,Price,Teil,qty / 2026-03-01,2.50,CUP,1"
    (question,) = asked(store, written(tmp_path, text), "receive")
    assert [each.label for each in question.answers] == ["use 'Teil'"]


def test_codes_are_offered_as_skus_before_names(store: InventoryStore, tmp_path: Path) -> None:
    text = "Department,Zipcode,Item title,Listing,qty / toys,N1,Red cup,CUP,5"
    (question,) = asked(store, written(tmp_path, text), "receive")
    assert question.answers[0].label == "use 'Listing'"


def test_list_of_serial_numbers_can_be_counted(store: InventoryStore, tmp_path: Path) -> None:
    path = written(tmp_path, "Code,Serial / CUP,S1 / JUG,S2 / CUP,S3")
    settle(store, path, "receive", "one unit")
    assert changes(store) == {"CUP": 52, "JUG": 51}


def test_negative_quantity_is_not_subtracted(store: InventoryStore, tmp_path: Path) -> None:
    path = written(tmp_path, "sku,qty / CUP,-2")
    (error,) = report_of(store.import_file, path, kind="adjust", columns={"qty": "subtract"}).errors
    assert "cannot be negative" in error.message


def test_list_of_stock_imported_as_a_delivery_offers_the_right_kind(
    store: InventoryStore, tmp_path: Path
) -> None:
    settle(store, written(tmp_path, "sku,on_hand / CUP,7"), "receive", "overwrite")
    assert changes(store) == {"CUP": 7}


def test_column_without_a_heading_is_selected_by_its_number(
    store: InventoryStore, tmp_path: Path
) -> None:
    settle(store, written(tmp_path, "sku,Stock, / CUP,7,harbour"), "set", "location")
    assert changes(store) == {"CUP@harbour": 7}


def test_mapping_adds_to_a_recognized_system(store: InventoryStore, tmp_path: Path) -> None:
    text = "Name,Lineitem quantity,Lineitem sku,Location / #1,2,CUP,harbour / #1,1,CUP, / #2,4,JUG,"
    settle(store, written(tmp_path, text), "orders", "location")
    assert changes(store) == {"CUP@harbour": 47, "JUG": 46}


@pytest.mark.parametrize("form", ["csv", "reversed"])
def test_missing_location_is_rejected_in_any_line(
    store: InventoryStore, tmp_path: Path, form: str
) -> None:
    path = written(tmp_path, "sku,Stock,Warehouse / CUP,1, / JUG,2,harbour", form)
    (error,) = report_of(store.import_file, path, kind="set").errors
    assert "the location is missing" in error.message


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "cause", "answer"),
    [
        ("SKU,Tunnus,Stock / ,CUP,7", "no line has a SKU in column 'SKU'", "Tunnus"),
        ("SKU,Stock,Saldo / CUP,,7", "no line has a quantity in column 'Stock'", "Saldo"),
        ("SKU,Stock,Tracked / CUP,7,no", "only lines whose stock is not tracked", "ignore"),
        ("SKU,Name,Price,Saldo / CUP,Cup,3,7", "the required column stock among", "use"),
        ("Inventory / Clerk:,Ann / Code,Saldo / CUP,7", "line 3: .* 'Code', 'Saldo'", "use"),
        ("SKU,Name,Location,Saldo / CUP,Tea cup,main,7", "line 1: .* stock", "Saldo"),
        ("Stock, Quay, May / SKU;Saldo / CUP;7", "line 2: .* 'SKU', 'Saldo'", "Saldo"),
        ("Teil;Zahl;Fach / CUP;7;main", "line 1: .* column SKU", "Teil Zahl"),
        ("CUP,7", "may have no headings", "stock"),
    ],
)
def test_file_without_a_usable_row_names_the_cause(
    store: InventoryStore, tmp_path: Path, text: str, cause: str, answer: str
) -> None:
    path = written(tmp_path, text)
    with pytest.raises(AnswerNeeded, match=cause):
        store.import_file(path, kind="set")
    settle(store, path, "set", *answer.split())
    assert changes(store) == {"CUP": 7}


@pytest.mark.slow
@pytest.mark.parametrize(("name", "answers"), [("Harbour", []), ("Count harbour", ["harbour"])])
def test_sheet_named_after_a_location_is_not_booked_at_main(
    store: InventoryStore, tmp_path: Path, name: str, answers: list[str]
) -> None:
    pytest.importorskip("python_calamine")
    book = pytest.importorskip("openpyxl").Workbook()
    book.active.title = name
    book.active.append(["SKU", "Qty"])
    book.active.append(["CUP", 7])
    book.save(tmp_path / "file.xlsx")
    settle(store, tmp_path / "file.xlsx", "receive", *answers)
    assert changes(store) == {"CUP@harbour": 57}


def test_title_that_names_a_location_is_asked_about(store: InventoryStore, tmp_path: Path) -> None:
    settle(store, written(tmp_path, "Count at Harbour / SKU,Stock / CUP,7"), "set", "harbour")
    assert changes(store) == {"CUP@harbour": 7}


def test_each_system_is_the_first_to_match_its_own_headings() -> None:
    for system in systems():
        headings = {names[0] for names in (*system.markers, *system.columns.values())}
        assert next(each for each in systems() if each.wrote(headings)) is system


def test_rows_of_data_are_not_made_into_candidate_tables(
    store: InventoryStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_unsplit = Mock(wraps=heading_row.is_unsplit)
    monkeypatch.setattr(heading_row, "is_unsplit", is_unsplit)
    path = tmp_path / "note.csv"
    path.write_text("sku,quantity\nCUP,1\nJUG,2\n")
    assert store.import_file(path, kind="receive").applied == 2
    assert is_unsplit.call_count == 1
