"""Files whose obvious reading gives the wrong stock, and similar files that must not stop."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, ImportReport, InventoryStore

pytestmark = pytest.mark.usefixtures("current_files")


def load(shop: TextImporter, kind: str, text: str, **options: Any) -> ImportReport:
    """Import a table whose rows are separated by ` / `."""
    return shop.run(text.replace(" / ", "\n") + "\n", kind, **options)


def first_answer(shop: TextImporter, kind: str, text: str) -> dict[str, Any]:
    with pytest.raises(AnswerNeeded) as raised:
        load(shop, kind, text)
    (question,) = raised.value.questions
    return dict(question.answers[0].options)


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[TextImporter]:
    with InventoryStore() as store:
        store.put_item("CUP")
        store.put_item("JUG")
        yield TextImporter(store, tmp_path / "file.csv", create=True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "text"),
    [
        ("set", "SKU,Opening balance,Received,Issued,Closing balance / CUP,50,10,30,30"),
        ("set", "SKU,Endbestand,Anfangsbestand,Geliefert / CUP,30,20,10"),
        ("set", "SKU,Alku,Delivered,Loppu / CUP,20,10,30"),
        ("set", "SKU,Qty shipped,Available / CUP,2,30"),
        ("set", "SKU,Stock,Stock after / CUP,2,30"),
        ("set", "SKU,Stock,In,Out,Closing / CUP,25,10,5,30"),
        ("set", "SKU,Stock,Stock checked / CUP,32,30"),
        ("receive", "SKU,Menge,Menge geliefert / CUP,3,30"),
        ("receive", "SKU,Menge,Gutmenge / CUP,100,30"),
        ("set", "Code; / CUP;30"),
        ("set", "Code, / CUP,30"),
        ("set", "|Code / 30|CUP"),
        ("receive", "Code\t# / CUP\t30"),
    ],
)
def test_import_asks_and_offers_the_true_quantity_first(
    shop: TextImporter, kind: str, text: str
) -> None:
    assert load(shop, kind, text, **first_answer(shop, kind, text)).errors == ()
    assert shop.stock == {"CUP": 30}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "text"),
    [
        ("set", "SKU,Received,PO,Price / CUP,30,4711,25"),
        ("set", "SKU,Stock,Stock value,Min stock / CUP,30,45,20"),
        ("receive", "SKU,Received,Closing balance / CUP,30,40"),
        ("receive", "SKU,Qty,Qty ordered,Qty 2 / CUP,30,40,30"),
        ("receive", "SKU,Qty,Colour,Teil,Fragile / CUP,30,broken white,Broken heart mug,yes"),
        ("receive", "SKU,Qty,QC / CUP,10,undamaged / CUP,20,not damaged / JUG,0,damaged"),
        ("receive", "SKU,Qty,Condition,Quality / CUP,10,good,A / CUP,20,used,B"),
    ],
)
def test_harmless_column_beside_the_quantity_is_ignored(
    shop: TextImporter, kind: str, text: str
) -> None:
    load(shop, kind, text)
    assert shop.stock == {"CUP": 30}


@pytest.mark.parametrize(
    ("text", "sku"),
    [("Code; / CUP; / CUP;", "CUP"), ("Code; / CUP / CUP", "CUP"), ("Code / M|6 / M|6", "M|6")],
)
def test_scans_with_a_stray_separator_are_counted(shop: TextImporter, text: str, sku: str) -> None:
    load(shop, "set", text)
    assert shop.stock == {sku: 2}


def test_import_asks_about_a_shortfall(shop: TextImporter) -> None:
    with pytest.raises(AnswerNeeded, match="subtract it"):
        load(shop, "receive", "SKU,Qty,Short / CUP,30,2")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "text"),
    [
        ("set", "SKU,Received,Cartons,Paid / CUP,30,3,1"),
        ("set", "SKU,Stock,Stock target,Stock in,Stock turn / CUP,30,40,20,4"),
        ("set", "SKU,Stock,Free stock,Stock lanes / CUP,30,28,2"),
        ("set", "SKU,Qty,Closing balance / CUP,30,450"),
        ("receive", "SKU,Qty,Qty on hand,Qty (kg) / CUP,30,35,20"),
    ],
)
def test_one_answer_ignores_all_other_numbers(shop: TextImporter, kind: str, text: str) -> None:
    with pytest.raises(AnswerNeeded) as raised:
        load(shop, kind, text)
    load(shop, kind, text, **raised.value.questions[0].answers[-1].options)
    assert shop.stock == {"CUP": 30}


def test_quantities_under_a_lone_heading_do_not_become_skus(shop: TextImporter) -> None:
    assert load(shop, "set", "Code / CUP;30").errors
    assert shop.stock == {}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("heading", "good", "bad"),
    [
        ("Quality", "fine", "defective"),
        ("Condition", "new", "water damage"),
        ("Befund", "einwandfrei", "beschädigt"),
        ("Laatu", "OK", "rikki"),
        ("QC passed", "yes", "no"),
        ("Faulty", "no", "yes"),
    ],
)
def test_import_asks_about_defective_lines(
    shop: TextImporter, heading: str, good: str, bad: str
) -> None:
    text = f"SKU,Received,{heading} / CUP,30,{good} / JUG,5,{bad}"
    options = first_answer(shop, "receive", text)
    load(shop, "receive", text, statuses={good: "in", bad: "skip"}, **options)
    assert shop.stock == {"CUP": 30}


def test_defective_lines_that_go_to_quarantine_raise_no_question(shop: TextImporter) -> None:
    shop.store.put_location("cage", sellable=False)
    load(shop, "receive", "SKU,Qty,Location,QC / CUP,30,main,ok / CUP,5,cage,defective")
    assert shop.stock == {"CUP": 30, "CUP@cage": 5}


def odoo(location: str, quantity: int = 3, shelf: str = "WH/Stock") -> str:
    return (
        f"Location,Product,Quantity,Unit of Measure / {shelf},[CUP] Cup,7,Units"
        f" / {location},[CUP] Cup,{quantity},Units"
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        odoo("Partners/Customers"),
        odoo("Partner Locations/Vendors", -10),
        odoo("Virtual Locations/Samples"),
        odoo("Emplacements virtuels/Ma société: Rebut"),
        odoo("Physical Locations/Inter-warehouse transit"),
        odoo("WH/Scrap"),
        odoo("Customers/Export"),
        "Location,SKU,Quantity / WH/Stock,CUP,7 / Virtual Locations/Samples,CUP,3",
        "Location,SKU,Quantity / WH/Stock,CUP,7 / Partners/Customers/Export,CUP,3",
        odoo("Production"),
        "Location,Internal Reference,Quantity / WH/Stock,CUP,7 / Partners/Customers,CUP,3",
    ],
)
def test_virtual_locations_of_odoo_are_skipped(shop: TextImporter, text: str) -> None:
    layout = load(shop, "set", text).layout
    report = load(shop, "set", text, layout=layout)
    assert shop.stock == {"CUP@WH/Stock": 7}
    assert "virtual locations" in " ".join(report.notes)


@pytest.mark.parametrize(
    "text",
    [
        odoo("WH/Production"),
        odoo("Production", shelf="Cellar"),
        "Location,SKU,Quantity / Partners/Leeds,CUP,7 / Scrap,CUP,3",
    ],
)
def test_real_locations_with_similar_names_are_booked(shop: TextImporter, text: str) -> None:
    load(shop, "set", text)
    assert sum(shop.stock.values()) == 10


def test_new_location_outside_the_warehouses_of_odoo_is_asked_about(shop: TextImporter) -> None:
    with pytest.raises(AnswerNeeded, match="'Samples' may be a virtual"):
        load(shop, "set", odoo("Samples"), create=None)
    shop.store.put_location("Samples", sellable=False)
    assert load(shop, "set", odoo("Samples"), create=None).errors == ()
    assert any(level.endswith("@Samples") for level in shop.stock)


@pytest.mark.parametrize(("sellable", "on_hand"), [(True, 0), (False, 3)])
def test_existing_virtual_location_has_stock_only_if_unsellable(
    shop: TextImporter, sellable: bool, on_hand: int
) -> None:
    scrap = "Virtual Locations/Scrap"
    shop.store.put_location(scrap, sellable=sellable)
    shop.store.receive({"CUP": 2}, location=scrap)
    report = load(shop, "set", odoo(scrap))
    assert shop.stock.get(f"CUP@{scrap}", 0) == on_hand
    assert ("read as 0" in " ".join(report.notes)) == sellable
