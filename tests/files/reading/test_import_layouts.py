"""Tests of layouts: their files, imports that use one, and the guesses of imports without one."""

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve
from support.files.text_imports import TextImporter

from distinv import AnswerNeeded, ImportReport, InvalidRequest, InventoryStore, Layout, SkipRule
from distinv.files.reading.layouts.draft import draft

pytestmark = pytest.mark.usefixtures("current_files")

DELIVERY = Layout(kind="receive", columns={"Code": "sku", "Qty": "quantity", "Driver": "ignore"})


def workbook(path: Path, sheet: str) -> bytes:
    pytest.importorskip("python_calamine")
    with pytest.importorskip("xlsxwriter").Workbook(path) as book:
        cells = book.add_worksheet(sheet)
        cells.write_row(0, 0, ["Code", "Qty"])
        cells.write_row(1, 0, ["CUP", 2])
    return path.read_bytes()


def cups(shop: TextImporter) -> int:
    return shop.store.level("CUP", location="main").on_hand


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[TextImporter]:
    with InventoryStore() as store:
        store.put_location("north")
        store.put_item("CUP")
        store.receive({"CUP": 100})
        # No file corrects another, although most have the same item.
        yield TextImporter(store, tmp_path / "file", kind="receive", repeated_file="book")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_layout_survives_an_editor(tmp_path: Path, encoding: str) -> None:
    layout = Layout(
        kind="adjust",
        columns={'Größe "a.b"\n\\\x7f😀': "sku", "x": "ignore"},
        statuses={"(empty)": "out"},
        separator="\t",
        in_units=False,
        skip=(SkipRule(unless={"x": ("ok", "")}),),
    )
    layout.save(path := tmp_path / "layout.toml")
    path.write_text(path.read_text("utf-8"), encoding, newline="\r\n")
    assert Layout.load(path) == layout


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('"sku"', "sku", "invalid TOML.*line 4"),
        ('"sku"', '"skew"', "'Code'.*choose one of: sku"),
        ('"sku"', '"ignore"', "no column for sku"),
        ('"Code"', "Item.no", "quotation marks"),
        ('"receive"', '"set"', "is for the kind 'set'"),
        ("kind", 'decimal = ";"\nkind', "invalid decimal: choose one of"),
        ("kind", 'seperator = ";"\nkind', "unknown setting 'seperator'"),
        ('"ignore"', '"quantity@north"', "cannot have both"),
        ("kind", "heading_row = 0\nkind", "column 1"),
        ("kind", 'encoding = "ansii"\nkind', "unsupported encoding"),
        ('"ignore"', '"ignore"\ndecimal = ","', "belongs above"),
        ('"ignore"', '"ignore"\n[statuses]\nx = "y"', "must be one of sold"),
        ('"ignore"', '"ignore"\n[[skip]]\nwhen.Van = ["1"]', "skip rule.*Van"),
    ],
)
def test_bad_edit_is_explained(shop: TextImporter, old: str, new: str, message: str) -> None:
    (path := shop.path.with_suffix(".toml")).write_text(DELIVERY.to_toml().replace(old, new))
    with pytest.raises(InvalidRequest, match=message):
        shop.run("Code,Qty,Driver\nCUP,1,Al\n", layout=path)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("data", "added"),
    [
        ("Driver;QTY;Code\nBo;2,00;CUP\n", 2),
        ("Tuesday\n\nCode,Qty\nCUP,2\n", 2),
        ("Code,Qty,Driver,problem\nCUP,2,Bo,\n", 2),
        ("Code,Qty,Driver\nCUP,2,Ян\n".encode("cp1251"), 2),
        ('{"Code": "CUP", "Qty": 2, "note": "late", "Van": null}', 2),
        ("Code,Qty,Driver\n", 0),
        ("", 0),
    ],
)
def test_layout_reads_a_later_file(shop: TextImporter, data: str | bytes, added: int) -> None:
    layout = shop.run("Code,Qty,Driver\nCUP,1,Al\n", dry_run=True).layout
    report = shop.run(data, layout=layout)
    assert (report.errors, report.unconfirmed, cups(shop)) == ((), (), 100 + added)


@pytest.mark.parametrize(
    "text",
    ["Code,Sent\nCUP,2\n", "Code,Qty,Sent\nCUP,2,7\n", '{"Code": "CUP", "Qty": 2, "Sent": 7}'],
)
def test_changed_heading_is_asked_about_once(shop: TextImporter, text: str) -> None:
    with pytest.raises(AnswerNeeded, match="Sent") as asked:
        shop.run(text, layout=DELIVERY)
    report = shop.run(text, layout=DELIVERY, **asked.value.questions[0].answers[0].options)
    assert (shop.run(text, layout=report.layout).replayed, cups(shop)) == (1, 102)


def test_layout_asks_only_about_unknown_directions(shop: TextImporter) -> None:
    layout = shop.run("sku,qty,direction\nCUP,1,Abgang\n", "adjust").layout
    shop.run("sku,qty,direction\nCUP,2,ABGANG\nCUP,10,Zugang\n", "adjust", layout=layout)
    with pytest.raises(AnswerNeeded, match="Sonstiges"):
        shop.run("sku,qty,direction\nCUP,4,Sonstiges\n", "adjust", layout=layout)
    assert cups(shop) == 107


def test_decimal_mark_holds_unless_the_file_contradicts_it(shop: TextImporter) -> None:
    layout = shop.run("Code;Qty\nCUP;1,00\n").layout
    shop.run("Code;Qty\nCUP;2,000\n", layout=layout)
    assert shop.run("Code;Qty\nCUP;2,000\nCUP;1.00\n", layout=layout).refused == 1
    assert cups(shop) == 103


@pytest.mark.parametrize("price", ["3,50", "1.003,50", "3,50 €"])
def test_later_prices_reveal_the_decimal_mark(shop: TextImporter, price: str) -> None:
    shop.run(f"Code;Qty;Price\nCUP;1.200;{price}\n", layout=shop.run("Code;Qty;Price\n").layout)
    assert cups(shop) == 1_300


@pytest.mark.parametrize(
    "text",
    [
        "SKU,Lot,Stock\nCUP,a,3\nCUP,a,4",
        "SKU,Lot,Stock,Day\nCUP,,3,Mon\nCUP,,4,Mon",
        "SKU,Lot,Stock,Rack,Value\nCUP,a,3,r1,30\nCUP,a,4,r2,40",
        '{"sku": "CUP", "lot": 1, "stock": 3}\n{"lot": 1, "sku": "CUP", "stock": 4}',
    ],
)
def test_lot_that_is_listed_twice_is_added_up(shop: TextImporter, text: str) -> None:
    layout = shop.run(text, "set", dry_run=True).layout
    assert (shop.run(text, "set", layout=layout).applied, cups(shop)) == (2, 7)


@pytest.mark.parametrize("day", ["Day", "Valuation date"])
def test_lot_on_two_days_is_not_added_up(shop: TextImporter, day: str) -> None:
    text = f"SKU,Lot,Stock,Value,{day}\nCUP,a,3,30,Mon\n"
    for layout in (None, shop.run(text, "set").layout):
        report = shop.run(f"{text}CUP,a,4,40,Tue\n", "set", layout=layout)
        assert ([each.kind for each in report.questions], cups(shop)) == (["repeated_level"], 3)


@pytest.mark.parametrize("kind", ["receive", "adjust"])
def test_new_status_of_a_delivery_stops_a_layout(shop: TextImporter, kind: str) -> None:
    text = "SKU,Qty,Status,State\nCUP,{}\n".format
    layout = shop.run(text("1,Received,Ohio"), kind).layout
    shop.run(text("2,Received,Utah"), kind, layout=layout)
    with pytest.raises(AnswerNeeded, match="Not received"):
        shop.run(text("4,Not received,Ohio"), kind, layout=layout)
    assert cups(shop) == 103


def test_scans_are_no_orders_with_or_without_a_layout(shop: TextImporter) -> None:
    first = shop.run("12345678\n", "orders")
    assert shop.run("12345678\n", "orders", layout=first.layout).errors == first.errors != ()


@pytest.mark.parametrize("encoding", ["cp1250", "utf-8"])
def test_saved_encoding_gives_way_only_to_unicode(shop: TextImporter, encoding: str) -> None:
    text = "sku,on_hand\nČAJ,1\n"
    layout = shop.run(text.encode("cp1250"), "set", encoding="cp1250", dry_run=True).layout
    assert shop.run(text.encode(encoding), "set", layout=layout).new_items == ("ČAJ",)


@pytest.mark.slow
def test_sheet_may_be_renamed_unless_it_is_the_location(shop: TextImporter) -> None:
    monday = shop.run(data := workbook(shop.path, "Monday"))
    assert shop.run(data, layout=monday.layout).replayed == 1
    assert "'Tuesday'" in shop.run(workbook(shop.path, "Tuesday"), layout=monday.layout).notes[0]
    assert cups(shop) == 104
    north = shop.run(workbook(shop.path, "North")).layout
    with pytest.raises(AnswerNeeded, match="sheet"):
        shop.run(workbook(shop.path, "South"), layout=north)


def test_layout_skips_rows_and_gives_the_location(shop: TextImporter) -> None:
    layout = evolve(DELIVERY, location="north", skip=(SkipRule(when={"Driver": ("", "0")}),))
    report = shop.run("Code,Qty,Driver\nCUP,1,Al\nCUP,2,\nCUP,4,0.00\n", layout=layout)
    assert (report.without_effect, shop.store.level("CUP", location="north").on_hand) == (2, 1)


@pytest.mark.parametrize(
    ("text", "columns"),
    [("Code;Qty\nCUP;2\n", None), ("Code\nCUP\n", None), ("2,x,CUP\n", ["quantity", "", "sku"])],
)
def test_import_id_does_not_depend_on_the_layout(
    shop: TextImporter, text: str, columns: Any
) -> None:
    again = shop.run(text, layout=shop.run(text, columns=columns).layout)
    released = hashlib.sha256(f"{text}receive".encode()).hexdigest()[:16]
    assert (again.import_id, again.replayed) == (released, 1)


@pytest.mark.slow
def test_guesses_cause_one_warning(shop: TextImporter, caplog: pytest.LogCaptureFixture) -> None:
    assert shop.run("SKU,Quantity\nCUP,1\n", guess=False).unconfirmed == ()
    text = "SKU,Qty,Price\nCUP,1,3\n"
    assert shop.run(text).unconfirmed == ("Qty", "Price")
    with pytest.raises(AnswerNeeded) as asked:
        shop.run(text, guess=False)
    assert [each.subject for each in asked.value.questions] == ["Qty", "Price"]
    shop.run(text, guess=False, columns={"Qty": "quantity", "Price": "ignore"})
    assert ["layout.save" in message for message in caplog.messages] == [True]


@pytest.mark.parametrize("above", ["Code,Qty\nJUG,3", "Artikel,Menge\nJUG,3", "CUP,3"])
def test_data_above_the_headings_is_rejected(shop: TextImporter, above: str) -> None:
    with pytest.raises(InvalidRequest, match="above the headings"):
        shop.run(f"{above}\nCode,Qty,Comment\nCUP,1,late\n")


def test_title_above_the_headings_is_reported(shop: TextImporter) -> None:
    report = shop.run(f"Delivery,4711\n,5\n{'x' * 900},6\nCode,Qty\nCUP,1\n")
    assert (report.applied, "Delivery 4711" in report.notes[0]) == (1, True)


@pytest.mark.parametrize("heading", ["Nr", "Data", "Change"])
def test_unclear_numbers_are_neither_scans_nor_stock(shop: TextImporter, heading: str) -> None:
    with pytest.raises(AnswerNeeded, match=heading):
        shop.run(f"Code,{heading}\nCUP,7\nJUG,2\nPOT,3\n", "set")


def test_numbered_scans_are_counted(shop: TextImporter) -> None:
    text = "Nr,Code\n1,CUP\n2,CUP\n3,CUP\n"
    layout = shop.run(text).layout
    assert cups(shop) == 103
    shop.run(text, layout=layout, columns={"Nr": "quantity"}, import_id="corrected")
    assert cups(shop) == 109


@pytest.mark.parametrize(
    "text",
    ["Lista\nTuote;Kpl\nCUP;7\n", "CUP;7\n", '{"a": "CUP", "b": 7}', "Qty,Menge\nCUP,7\n"],
)
def test_corrected_draft_reads_an_unfamiliar_file(shop: TextImporter, text: str) -> None:
    shop.path.write_text(text)
    found = draft(shop.path, "receive", ["main"])
    assert [*found.samples.values()] == [["CUP"], ["7"]]
    roles = dict(zip(found.unconfirmed, found.roles, strict=False))
    shop.run(text, layout=evolve(found.layout, columns=roles))
    assert cups(shop) == 107


@pytest.mark.slow
def test_daily_orders_need_one_layout(shop: TextImporter) -> None:
    headings = "Invoice,Code,Qty,Town\n"
    layout = shop.run(headings, "orders", unmatched_returns="receive").layout
    for day in ("1,CUP,2,Hull\n", "", "2,CUP,3,north\n3,CUP,1,Sale\n", "C9,CUP,-10,Hull\n"):
        assert shop.run(headings + day, "orders", layout=layout).errors == ()
    assert cups(shop) == 104


def test_layout_of_an_empty_json_file_can_be_saved(shop: TextImporter) -> None:
    layout = shop.run("[]").layout
    assert layout is not None
    assert Layout.from_toml(layout.to_toml()) == layout


def saved(report: ImportReport) -> Layout:
    assert report.layout is not None
    return Layout.from_toml(report.layout.to_toml())


LINE = {"sku": "CUP", "quantity": 2}


@pytest.mark.slow
@pytest.mark.parametrize("first", [[LINE], []])
def test_only_a_new_outer_key_is_asked_about(shop: TextImporter, first: list[object]) -> None:
    known = {"quantity": 7, "status": "ok", "page": {"next": None}, "tags": ["a"]}
    layout = saved(shop.run(json.dumps({**known, "lines": first}), dry_run=True))
    later = {**known, "page": {"next": 2}, "lines": [LINE]}
    shop.run(json.dumps(later), layout=layout)
    text = json.dumps({**later, "warehouse": "north"})
    with pytest.raises(AnswerNeeded) as asked:
        shop.run(text, layout=layout)
    (question,) = asked.value.questions
    assert question.subject == "warehouse"
    assert not shop.run(text, layout=layout, dry_run=True, **question.answers[0].options).errors
    placed = saved(shop.run(text, layout=layout, **question.answers[1].options))
    assert (cups(shop), shop.store.level("CUP", location="north").on_hand) == (102, 2)
    with pytest.raises(AnswerNeeded, match="warehouse"):
        shop.run(json.dumps(later), layout=placed)
    with pytest.raises(AnswerNeeded, match="status"):
        shop.run(json.dumps({**known, "lines": [{**LINE, "status": "lost"}]}), layout=layout)


BIGCOMMERCE = "Item,SKU,Inventory Tracking,Current Stock\nProduct,P,variant,3\nVariant,A,,3\n"
EBAY = "Item number,Variation details,Custom label (SKU),Available quantity\n"


@pytest.mark.slow
@pytest.mark.parametrize("has_layout", [False, True])
@pytest.mark.parametrize(
    "text",
    [
        BIGCOMMERCE + "Product,B,product,4\nImage,,,\nVariant,CUP,,0",
        BIGCOMMERCE + "Product,Q,none,0\nVariant,CUP,,0\nProduct,R,variant,4\nVariant,B,,4",
        EBAY + "1,Size=S;M|Color=Red,CUP,7\n1,Size=S|Color=Red,A,3\n1,Size=M|Color=Red,B,4",
        EBAY + "1,Size=S,A,3\n1,Size=M,B,4\n1,Size=S;M,CUP,7",
        EBAY + "1,Size=S,CUP,3\n1,Size=S,A,3\n2,,B,4",
        EBAY + "1,Size=S,A,3\n1,Size=M,B,4",
        EBAY + "1,Size=S;M,A,3\n1,Size=S,,1\n1,Size=M,,2\n2,,B,4",
        EBAY + "2.2E+11,,A,3\n2.2E+11,Size=S;M,CUP,4\n2.2E+11,Size=M,B,4",
    ],
)
def test_stock_goes_to_parent_or_variants(shop: TextImporter, text: str, has_layout: bool) -> None:
    layout = saved(shop.run(text.partition("\n")[0], "set")) if has_layout else None
    shop.run(text, "set", layout=layout, create=True)
    assert {at.sku: at.on_hand for at in shop.store.iter_levels()} == {"A": 3, "B": 4, "CUP": 100}


@pytest.mark.parametrize("first", ["", "CUP,1,\n"])
def test_layout_watches_an_empty_status_column(shop: TextImporter, first: str) -> None:
    headings = "SKU,Qty,Status\n"
    layout = saved(shop.run(headings + first, dry_run=True))
    shop.run(headings + "CUP,2,\n", layout=layout)
    with pytest.raises(AnswerNeeded, match="Not received"):
        shop.run(headings + "CUP,5,Not received\n", layout=layout)
    assert cups(shop) == 102


@pytest.mark.slow
@pytest.mark.parametrize("has_layout", [False, True])
@pytest.mark.parametrize("is_outer", [False, True])
def test_json_receipt_of_another_day(shop: TextImporter, is_outer: bool, has_layout: bool) -> None:
    def receipt(day: int, exported: int) -> str:
        keys = {"reference": "7", "exported": f"2026-04-0{exported}", "rung": f"2026-03-0{day}"}
        if is_outer:
            return json.dumps({**keys, "lines": [LINE]})
        return json.dumps({"date": keys["exported"], "lines": [{**keys, **LINE}]})

    first = shop.run(receipt(1, 1), "orders")
    layout = saved(first) if has_layout else None
    assert shop.run(receipt(1, 2), "orders", layout=layout).replayed == 1
    report = shop.run(receipt(2, 2), "orders", layout=layout)
    assert [each.kind for each in report.questions] == ["changed_order"]


@pytest.mark.slow
@pytest.mark.parametrize("has_layout", [False, True])
@pytest.mark.parametrize("order", ["0213", "2013", "3210", "1032"])
def test_sorted_variants_are_rejected(shop: TextImporter, order: str, has_layout: bool) -> None:
    headings = BIGCOMMERCE.partition("\n")[0]
    rows = "Product,P,variant,3", "Variant,P-1,,3", "Product,Q,none,0", "Variant,Q-1,,0"
    layout = saved(shop.run(headings, "set")) if has_layout else None
    report = shop.run("\n".join([headings, *[rows[int(at)] for at in order]]), "set", layout=layout)
    assert (report.applied, len(report.errors)) == (0, 2)
    assert "original order" in report.errors[0].message
    assert shop.run("\n".join([headings, rows[1], rows[0]]), "set", layout=layout).applied == 1


@pytest.mark.slow
@pytest.mark.parametrize("has_layout", [False, True])
@pytest.mark.parametrize("first", ["Direction", "Status"])
@pytest.mark.parametrize("second", ["Delivery status", "QC status", "Status"])
def test_second_status_column_counts(
    shop: TextImporter, first: str, second: str, has_layout: bool
) -> None:
    text = f"SKU,Qty,{first},{second}\nCUP,1,Received,OK\n"
    layout = saved(shop.run(text))
    options: dict[str, Any] = {"layout": layout} if has_layout else {}
    text += "CUP,10,Received,Cancelled\nCUP,20,Cancelled,OK\n"
    for _ in range(3):
        try:
            shop.run(text, **options)
        except AnswerNeeded as error:
            for each in error.questions:
                options = each.answers[2 if "Cancelled" in each.subject else 0].added_to(options)
    assert cups(shop) == 102


def test_one_unknown_status_is_asked_about(shop: TextImporter) -> None:
    text = "SKU,Qty,Status\nCUP,1,Embargo\n"
    with pytest.raises(AnswerNeeded, match="Embargo"):
        shop.run(text)
    with pytest.raises(AnswerNeeded, match="Embargo"):
        shop.run(text + "CUP,2,\n")


def test_layout_of_signed_movements_asks_about_a_positive_sale(shop: TextImporter) -> None:
    text = "SKU,Qty,Type\nCUP,5,Purchase\nCUP,{},Sale\n".format
    layout = saved(shop.run(text(-1), "adjust"))
    layout = saved(shop.run(text(-2), "adjust", layout=layout))
    with pytest.raises(AnswerNeeded, match="Sale"):
        shop.run(text(2), "adjust", layout=layout)
    assert cups(shop) == 107


@pytest.mark.parametrize("text", ["sku,on_hand,lot\nCUP,3,#N/A", '"sku",on_hand,lot\nCUP,3,a\n,3,'])
def test_column_of_lots_rejects_no_line(shop: TextImporter, text: str) -> None:
    assert (shop.run(text, "set").errors, cups(shop)) == ((), 3)
