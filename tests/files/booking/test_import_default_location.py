"""An import books stock at `main` only if nothing in the file suggests another location."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from distinv import AnswerNeeded, InventoryStore

pytestmark = pytest.mark.slow


@pytest.fixture
def store() -> Iterator[InventoryStore]:
    with InventoryStore() as store:
        store.put_item("CUP")
        store.put_item("JUG")
        yield store


def written(folder: Path, text: str) -> Path:
    """Write a table whose rows are separated by ` / `. `NAME! ` in front makes it a sheet."""
    sheet, _, text = text.rpartition("! ")
    path = folder / "file"
    if not sheet:
        path.write_text(text.replace(" / ", "\n"), "utf-8")
        return path
    pytest.importorskip("python_calamine")
    book = pytest.importorskip("openpyxl").Workbook()
    book.active.title = sheet
    for line in text.split(" / "):
        book.active.append(line.split(","))
    book.save(path)
    return path


@pytest.mark.parametrize(
    ("kind", "text", "location"),
    [
        ("set", "sku,qty,Whse code / CUP,5,Oulu / JUG,6,Oulu", "Oulu"),
        ("set", "sku,qty,Physical location / CUP,5,Ulm / JUG,6,Hof", "Ulm"),
        ("receive", "sku,qty,Whse code / CUP,5,N1 / JUG,6,N2", "N1"),
        ("set", "sku,qty,Paikka / CUP,5,Oulu / JUG,6,main", "Oulu"),
        ("set", "Stock Branch South! sku,qty / CUP,5", "Branch South"),
        ("set", "Filiale Ulm! sku,qty / CUP,5", "Filiale Ulm"),
        ("set", "Depot B! sku,qty / CUP,5", "Depot B"),
        ("set", "East Shop! sku,qty / CUP,5", "East Shop"),
        ("set", "sku,qty,Sklad / CUP,5,Brno / JUG,6,Praha", "Brno"),
        ("set", "Filiale 2! sku,qty / CUP,5", "Filiale 2"),
        ("receive", "Date:,1 May,Warehouse:,Leeds / sku,qty / CUP,5", "Leeds"),
    ],
)
def test_import_asks_about_a_location_that_does_not_exist_yet(
    store: InventoryStore, tmp_path: Path, kind: Any, text: str, location: str
) -> None:
    path = written(tmp_path, text)
    with pytest.raises(AnswerNeeded) as raised:
        store.import_file(path, kind=kind)
    (question,) = raised.value.questions
    (way,) = [at for at in question.answers if "the location" in at.label or location in at.label]
    if kind != "set":  # Only a list of stock creates locations.
        store.put_location(location)
    store.import_file(path, **way.added_to({"kind": kind, "on_error": "skip"}))
    assert store.level("CUP", location=location).on_hand == 5


@pytest.mark.parametrize(
    "text",
    [
        "sku,qty,Paikka / CUP,5,Oulu",
        "Oulu! sku,qty / CUP,5",
        "sku,qty / OULU STORE, / CUP,5",
        "sku,name,qty / ,Warehouse: Oulu, / CUP,Cup,5",
    ],
)
def test_import_asks_about_a_name_of_an_existing_location(
    store: InventoryStore, tmp_path: Path, text: str
) -> None:
    store.put_location("Oulu store")
    path = written(tmp_path, text)
    with pytest.raises(AnswerNeeded, match=r"location.* 'Oulu") as raised:
        store.import_file(path, kind="receive")
    store.import_file(path, kind="receive", **raised.value.questions[0].answers[-1].options)
    assert store.level("CUP").on_hand == 5


@pytest.mark.parametrize(
    ("kind", "text", "is_noted"),
    [
        ("set", "sku,qty,Ryhmä / CUP,5,Keittiö / JUG,6,Piha", True),
        ("set", "sku,qty,Brand / CUP,5,Paper Depot", True),
        ("set", "sku,qty,Toimittaja,Batch / CUP,2,Aalto,7 / CUP,3,Berg,8", True),
        ("set", "sku,qty,Whse code / CUP,5,Main warehouse", True),
        ("set", "sku,qty,Web site / CUP,5,https://example.org/cup", True),
        ("set", "sku,qty,Store id / CUP,5,1", True),
        ("set", "sku,qty,Skład / CUP,5,100% bawełna / JUG,6,len", True),
        ("set", "Warehouse: All / sku,qty / CUP,5", True),
        ("set", "The Corner Shop / sku,qty / CUP,5", True),
        ("set", "Shop export 2026! sku,qty / CUP,5", True),
        ("receive", "Paper Depot! sku,qty / CUP,5", True),
        ("set", "Tabelle1! sku,qty,Price / CUP,5,2", False),
        ("set", "sku,qty,Supplier / CUP,5,Paper Depot", False),
        ("set", "sku,qty,location,Brand / CUP,5,main,Aalto", False),
    ],
)
def test_report_says_that_the_default_location_was_assumed(
    store: InventoryStore, tmp_path: Path, kind: Any, text: str, is_noted: bool
) -> None:
    report = store.import_file(written(tmp_path, text), kind=kind)
    assert store.level("CUP").on_hand == 5
    notes = [note for note in report.notes if "booked at 'main'" in note]
    assert len(notes) == is_noted


def test_sheet_that_only_sounds_like_a_location_is_asked_about_once(
    store: InventoryStore, tmp_path: Path
) -> None:
    path = written(tmp_path, "Lager Getränke! sku,qty / CUP,5")
    with pytest.raises(AnswerNeeded, match="Lager Getränke") as raised:
        store.import_file(path, kind="set")
    at_main = raised.value.questions[0].answers[-1]
    layout = store.import_file(path, kind="set", dry_run=True, **at_main.options).layout
    assert store.import_file(path, kind="set", layout=layout).new_locations == ()
    assert store.level("CUP").on_hand == 5


def test_sheet_that_is_named_like_an_existing_branch_stops_the_import(
    store: InventoryStore, tmp_path: Path
) -> None:
    store.put_location("Leeds Shop")
    with pytest.raises(AnswerNeeded, match="York Shop"):
        store.import_file(written(tmp_path, "York Shop! sku,qty / CUP,5"), kind="set")
