"""Rerunning an import never applies a line twice, even after upgrades or inventory changes."""

import csv
from pathlib import Path
from typing import Any

import pytest
from support.checked_store import CheckedStore
from support.files.reports import report_of
from support.files.text_imports import TextImporter

from distinv.errors import InvalidRequest
from distinv.files.booking.jobs import batching

pytestmark = pytest.mark.usefixtures("current_files")


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.setattr(batching, "BATCH_ROWS", 2)
    with CheckedStore() as store:
        for sku in "AB":
            store.put_item(sku)
        store.receive({"A": 10, "B": 10})
        yield TextImporter(store, tmp_path / "file.csv", on_error="skip")


@pytest.mark.slow
def test_batch_numbers_stay_the_same_when_a_rejected_row_is_retried(shop: TextImporter) -> None:
    text = "reference,sku,quantity\n1,FLOUR,1.5\n2,A,1\n3,B,4\n"
    shop.run(text, "orders")
    shop.store.put_item("FLOUR", unit="kg", scale=3)
    shop.store.receive({"FLOUR": 5_000})
    shop.run(text, "orders")
    assert shop.on_hand("A", "B", "FLOUR") == [9, 6, 3_500]


@pytest.mark.slow
@pytest.mark.parametrize("options", [{"in_units": True}, {"decimal": "."}])
def test_rerun_with_other_options_keeps_batch_boundaries(shop: TextImporter, options: Any) -> None:
    shop.store.put_item("FLOUR", unit="kg", scale=3)
    text = 'Code,Qty\nFLOUR,25\nA,"1,000"\nA,1\nB,1\nB,1\n'
    shop.run(text, "receive")
    before = shop.on_hand("A", "B")
    shop.run(text, "receive", **options)
    assert shop.on_hand("B") == [12]
    assert shop.on_hand("A", "B")[1] == before[1]


@pytest.mark.slow
def test_rerun_stops_at_a_batch_with_different_rows(shop: TextImporter) -> None:
    """An older version may have skipped a row that this version accepts, shifting the batches."""
    shop.store.receive({"A": 1, "B": 1}, idempotency_key="night:1")
    shop.store.receive({"B": 1}, idempotency_key="night:2")
    text = "sku,quantity\nA,12.00\nA,1\nB,1\nB,1\nB,1\n"
    report = shop.run(text, "receive", import_id="night")
    assert report.applied == 0
    assert "Check the ledger" in report.errors[0].message
    assert shop.on_hand("A", "B") == [11, 12]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "text"),
    [
        ("orders", "reference,sku,quantity\n1,A,15\n2,B,1\n3,A,11\n"),
        ("receive", "sku,quantity\nnew,15\nnew,1\nB,-1\nB,1\n".replace("B,-1\n", "")),
    ],
)
def test_rerun_skips_lines_imported_from_the_rejected_lines_file(
    shop: TextImporter, kind: str, text: str
) -> None:
    rest = shop.folder / "rest.csv"
    shop.run(text, kind, refused_to=rest)
    shop.store.put_item("new")
    shop.store.receive({"A": 100})
    assert shop.store.import_file(rest, kind=kind).errors == ()  # type: ignore[arg-type]
    once = shop.on_hand("A", "B", "new")
    report = shop.run(text, kind, refused_to=rest)
    assert shop.on_hand("A", "B", "new") == once
    assert (report.replayed, report.errors) == (3, ())


@pytest.mark.slow
def test_rerun_does_not_reject_an_order_already_applied(shop: TextImporter) -> None:
    """The first order was rejected for lack of stock, so its key cannot reveal the earlier run."""
    text = "reference,sku,quantity\n1,A,100\n2,B,10\n"
    assert shop.run(text, "orders").applied == 1
    shop.store.receive({"A": 100})
    report = shop.run(text, "orders", on_error="stop")
    assert (report.applied, report.replayed, report.errors) == (1, 1, ())
    assert shop.on_hand("A", "B") == [10, 0]


@pytest.mark.slow
def test_rerun_does_not_repeat_orders_imported_by_an_older_release(shop: TextImporter) -> None:
    for number, (reference, sku) in enumerate(zip("121", "ABA", strict=True), 1):
        shop.store.ship({sku: 1}, reference=reference, idempotency_key=f"day:{number}")
    text = "reference,sku,quantity\n1,A,1\n2,B,1\n1,A,1\n3,B,1\n"
    assert shop.run(text, "orders", import_id="day").applied == 1
    assert shop.on_hand("A", "B") == [8, 8]


# --- the file of rejected lines ---------------------------------------------------------------


@pytest.mark.slow
def test_rejected_lines_file_includes_inherited_values(shop: TextImporter) -> None:
    rest = shop.folder / "rest.csv"
    shop.run("reference,sku,quantity\n1,nope,1\n2,A,1\n,nope,1\n", "orders", refused_to=rest)
    rows = list(csv.reader(rest.read_text("utf-8-sig").splitlines()))
    assert [row[:3] for row in rows[1:]] == [
        ["1", "nope", "1"],
        ["2", "A", "1"],
        ["2", "nope", "1"],
    ]
    shop.store.put_item("FLOUR", unit="kg", scale=3)
    shop.run("sku,quantity\nFLOUR,1.5\nRICE,2\n", "receive", refused_to=rest)
    shop.store.put_item("RICE", unit="kg", scale=3)
    report = report_of(shop.store.import_file, rest, kind="receive")
    assert "could be in kg" in report.errors[0].message


def test_rejected_lines_file_is_written_even_if_empty(shop: TextImporter) -> None:
    rest = shop.folder / "rest.csv"
    rest.write_text("of yesterday")
    shop.run("sku,quantity\nA,1\n", "receive", refused_to=rest)
    assert shop.store.import_file(rest, kind="receive").lines == 0


def test_rejected_lines_path_is_checked_before_sending(shop: TextImporter) -> None:
    seq = shop.store.seq
    for path in (shop.folder / "file.csv", shop.folder, shop.folder / "no" / "rest.csv"):
        with pytest.raises(InvalidRequest):
            shop.run("sku,quantity\nA,1\n", "receive", refused_to=path)
    assert shop.store.seq == seq


# --- files exported by distinv ----------------------------------------------------------------


@pytest.mark.slow
def test_import_of_an_export_accepts_unusual_skus(shop: TextImporter, tmp_path: Path) -> None:
    for sku in ("a", "Total", "2024-01-02", "00417", "417"):
        shop.store.put_item(sku)
        shop.store.receive({sku: 20})
    for_excel: Any
    for for_excel in (False, True):
        with CheckedStore() as copy:
            for what, kind in (("items", "items"), ("levels", "set")):
                path = tmp_path / f"{what}.csv"
                shop.store.export(path, what=what, for_excel=for_excel)  # type: ignore[arg-type]
                create = True if for_excel else None
                assert copy.import_file(path, kind=kind, create=create).errors == ()  # type: ignore[arg-type]
            assert copy.digest().value == shop.store.digest().value


@pytest.mark.slow
def test_export_resaved_by_a_spreadsheet_is_checked_for_typos(shop: TextImporter) -> None:
    shop.store.put_item("00417")
    shop.store.receive({"00417": 20})
    report = shop.run(
        '"sku","location","on_hand"\n"A","main",5\n417,"main",20\n1.20E+11,"main",7\n',
        "set",
    )
    assert [error.line for error in report.errors] == [3, 4]
    assert "did you mean '00417'" in report.errors[0].message


def test_rejected_delivery_gains_no_reference_from_the_line_above(shop: TextImporter) -> None:
    rest = shop.folder / "rest.csv"
    shop.run("sku,quantity,reference\nA,1,DN-7\nC,1,\n", "receive", refused_to=rest)
    assert "DN-7" not in rest.read_text("utf-8")


@pytest.mark.slow
@pytest.mark.parametrize("more", [[], ["location"]])
def test_rejected_line_keeps_the_location_of_its_sheet(shop: TextImporter, more: list[str]) -> None:
    path, rest = shop.folder / "file.xlsx", shop.folder / "rest.csv"
    with pytest.importorskip("xlsxwriter").Workbook(path) as book:
        sheet = book.add_worksheet("north")
        sheet.write_row(0, 0, ["sku", "quantity", *more])
        sheet.write_row(1, 0, ["C", 3])
    shop.store.put_location("north")
    report_of(shop.store.import_file, path, kind="receive", refused_to=rest)
    shop.store.put_item("C")
    shop.store.import_file(rest, kind="receive")
    assert shop.store.level("C", "north").on_hand == 3
