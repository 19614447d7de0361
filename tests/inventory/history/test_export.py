"""Exports are consistent snapshots of a live inventory, and equal inventories give equal bytes."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import openpyxl
import pytest
from support.files.exports import without_time
from support.inventory.inventory_kit import CheckedStore, intercept

from distinv.errors import InvalidRequest, StorageError
from distinv.files.formats import writing
from distinv.store.inventory_store import InventoryStore


def test_export_writes_on_hand_levels_and_summary(shop: CheckedStore, tmp_path: Path) -> None:
    shop.transfer({"A": 3}, "main", "back")
    shop.reserve({"A": 1})
    path = tmp_path / "stock.csv"
    report = shop.export(path)
    assert without_time(path) == (
        '"sku","location","on_hand"\n"A","back",3\n"A","main",7\n"B","main",5\n'
    )
    digest = shop.digest()
    assert (report.rows, report.seq, report.digest) == (3, digest.seq, digest.value)
    summary = json.loads((tmp_path / "stock.csv.json").read_text())
    assert summary == {"what": "levels", "rows": 3, "seq": digest.seq, "digest": digest.value}
    assert sorted(each.name for each in tmp_path.iterdir()) == ["stock.csv", "stock.csv.json"]


@pytest.mark.slow
@pytest.mark.parametrize("format", ["csv", "jsonl"])
def test_export_import_round_trip_is_byte_identical(tmp_path: Path, format: Any) -> None:
    one, two = CheckedStore(), CheckedStore()
    one.put_item("ä,b", name='say "yes"', attributes={"b": 1, "a": None}, unit="kg", scale=3)
    one.put_item("#1\r", discontinued=True)
    one.put_item("=1+1\n", name=" x ")
    one.put_location("Åbo; 2", sellable=False)
    one.adjust({"ä,b": 1, "#1\r": 2})
    one.adjust({"ä,b": 7}, location="Åbo; 2")
    one.set_on_hand("=1+1\n", 2**62, force=True)
    for what, kind in (("items", "items"), ("levels", "set")):
        first, second = (tmp_path / f"{number}.{what}" for number in (1, 2))
        exported = one.export(first, what=what, format=format)  # type: ignore[arg-type]
        report = two.import_file(first, kind=kind, format=format)  # type: ignore[arg-type]
        assert (report.applied, report.errors) == (exported.rows, ())
        two.export(second, what=what, format=format)  # type: ignore[arg-type]
        assert second.read_bytes() == first.read_bytes()
    assert two.digest().value == one.digest().value


class Trading(InventoryStore):
    """A store that runs `trades` after each query, to simulate writes during an export."""

    trades: Callable[[int], None] | None = None
    pages = 0

    def query(self, ask: Any, query: Any) -> Any:
        value = ask(query)
        if self.trades is not None:
            trades, self.trades = self.trades, None
            self.pages += 1
            trades(self.pages)
            self.trades = trades
        return value


def test_export_is_consistent_during_concurrent_writes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("distinv.api.paging.PAGE_ROWS", 2)
    with Trading() as store:
        intercept(store, "query", store.query)
        skus = [f"sku-{number}" for number in range(9)]
        for sku in skus:
            store.put_item(sku)
        store.receive(dict.fromkeys(skus, 100))

        def trade(page: int) -> None:
            if page > 9:  # The export replays changes only up to its last page.
                return
            store.ship({skus[0]: 1, skus[8]: 1})
            empty = skus[1 + page % 3]
            store.adjust(empty, -store.level(empty).on_hand or page)
            store.put_item(f"new-{page}")
            store.receive({f"new-{page}": page, skus[4]: 2})

        store.trades = trade
        path = tmp_path / "stock.csv"
        report = store.export(path)
        store.trades = None
        assert store.pages > 3
        replayed: dict[str, int] = {}
        for entry in store.ledger(limit=1_000):
            if entry.seq <= report.seq:
                replayed[entry.sku] = entry.on_hand_after
        expected = [f'"{sku}","main",{many}' for sku, many in sorted(replayed.items()) if many]
        assert without_time(path).splitlines()[1:] == expected


def test_failed_export_leaves_no_files(shop: CheckedStore, tmp_path: Path) -> None:
    with pytest.raises(StorageError, match="cannot write"):
        shop.export(tmp_path / "nowhere" / "stock.csv")
    with pytest.raises(InvalidRequest, match="levels or items"):
        shop.export(tmp_path / "x", what="prices")  # type: ignore[arg-type]
    with pytest.raises(InvalidRequest, match="csv, jsonl or xlsx"):
        shop.export(tmp_path / "x", format="xls")  # type: ignore[arg-type]
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("path", ["", ".", "/"])
def test_export_rejects_path_without_file_name(shop: CheckedStore, path: str) -> None:
    with pytest.raises(InvalidRequest, match="must include a file name"):
        shop.export(path)


@pytest.mark.slow
@pytest.mark.parametrize("grams", [1_125, 25_000])
def test_xlsx_export_keeps_text_and_can_be_imported(tmp_path: Path, grams: int) -> None:
    codes = ["00417", "1E5", "<r>&</r>", "=1+1", "MAR-12"]
    with InventoryStore() as old, InventoryStore() as new:
        for sku in codes:
            old.put_item(sku, name=sku, attributes={"ean": "0012"})
            old.receive({sku: 3})
        old.put_item("flour", unit="kg", scale=3)
        old.receive({"flour": grams})
        old.export(tmp_path / "items.xlsx", what="items", format="xlsx")
        report = old.export(tmp_path / "stock.xlsx", format="xlsx")
        cells = openpyxl.load_workbook(tmp_path / "stock.xlsx").active["A"][1:-1]
        assert [(cell.value, cell.data_type) for cell in cells] == [(sku, "s") for sku in codes]
        assert new.import_file(tmp_path / "items.xlsx", kind="items").errors == ()
        assert new.import_file(tmp_path / "stock.xlsx", kind="set").errors == ()
        assert new.digest().value == report.digest
        with pytest.raises(StorageError, match="cannot write"):
            old.export(tmp_path / "nowhere" / "stock.xlsx", format="xlsx")


# --- nothing is lost or altered silently ------------------------------------------------------

FOR_SPREADSHEETS = pytest.mark.parametrize(
    "options", [{"format": "xlsx"}, {"for_excel": True}], ids=["xlsx", "csv"]
)


@pytest.mark.slow
@FOR_SPREADSHEETS
def test_export_keeps_long_non_ascii_attributes(tmp_path: Path, options: Any) -> None:
    attributes = {"description": "ж" * 8_000}
    path = tmp_path / "items"
    with InventoryStore() as old, InventoryStore() as new:
        old.put_item("MUG", attributes=attributes)
        old.export(path, what="items", **options)
        assert path.stat().st_size < 32_767
        assert new.import_file(path, kind="items").errors == ()
        assert new.get_item("MUG").attributes == attributes


@pytest.mark.slow
@FOR_SPREADSHEETS
def test_export_rejects_oversized_cell_and_keeps_old_files(
    shop: CheckedStore, tmp_path: Path, options: Any
) -> None:
    shop.export(tmp_path / "items", what="items", **options)
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}
    shop.put_item("B", attributes={"raw": "\x01" * 6_000})  # Each is six characters in JSON.
    with pytest.raises(InvalidRequest, match=r"attributes of 'B'.*32,767 characters"):
        shop.export(tmp_path / "items", what="items", **options)
    assert {path: path.read_bytes() for path in tmp_path.iterdir()} == before


@pytest.mark.parametrize("name", ["_x0041_x0042_", "_x0041\x01", "<r>\r</r>", "<r>_x0041_</r>"])
def test_export_rejects_text_that_xlsx_would_alter(
    shop: CheckedStore, tmp_path: Path, name: str
) -> None:
    shop.put_item("A", name=name)
    with pytest.raises(InvalidRequest, match=r"name of 'A'.*would alter"):
        shop.export(tmp_path / "stock.xlsx", format="xlsx")


def test_export_rejects_more_rows_than_a_sheet_holds(
    shop: CheckedStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writing, "_SHEET_ROWS_MAX", 1)
    with pytest.raises(InvalidRequest, match="rows per sheet"):
        shop.export(tmp_path / "stock.xlsx", format="xlsx")
    assert list(tmp_path.iterdir()) == []


def test_write_rows_checks_the_status_of_xlsxwriter(tmp_path: Path) -> None:
    with pytest.raises(InvalidRequest, match="the note of 'A' does not fit in a cell"):
        writing.write_rows(tmp_path / "t.xlsx", "xlsx", ("sku", "note"), [("A", "x" * 40_000)])


@pytest.mark.slow
@FOR_SPREADSHEETS
def test_export_keeps_every_digit_of_large_quantities(tmp_path: Path, options: Any) -> None:
    path = tmp_path / "stock"
    levels = {"A": ("each", 0, 2**62 + 1), "B": ("kg", 3, 10**16 + 1)}
    with InventoryStore() as store:
        for sku, (unit, scale, on_hand) in levels.items():
            store.put_item(sku, unit=unit, scale=scale)
            store.set_on_hand(sku, on_hand, force=True)
        store.export(path, **options)
        if "for_excel" in options:  # A spreadsheet would round a bare number to 15 digits.
            assert '"=""4611686018427387905"""' in path.read_text("utf-8")
            assert '"=""10000000000000.0010"""' in path.read_text("utf-8")
        report = store.import_file(path, kind="set", dry_run=True)
        assert (report.errors, report.largest_changes) == ((), ())


def test_export_uses_item_scale_as_of_the_exported_seq(tmp_path: Path) -> None:
    with Trading() as store:
        intercept(store, "query", store.query)
        store.put_item("FLOUR", unit="kg", scale=3)
        store.receive({"FLOUR": 25_000})

        def rescale(page: int) -> None:
            if page == 1:
                store.set_on_hand("FLOUR", 0, force=True)
                store.put_item("FLOUR", scale=1)
                store.receive({"FLOUR": 250})

        store.trades = rescale
        store.export(tmp_path / "stock.csv", for_excel=True)
    assert without_time(tmp_path / "stock.csv").splitlines()[1:] == ['"FLOUR","","main",25,"kg"']


def test_export_keeps_the_old_file_if_its_summary_cannot_be_written(
    shop: CheckedStore, tmp_path: Path
) -> None:
    (tmp_path / "stock.csv").write_text("old")
    (tmp_path / "stock.csv.json").mkdir()
    with pytest.raises(StorageError, match="not a regular file"):
        shop.export(tmp_path / "stock.csv")
    assert (tmp_path / "stock.csv").read_text() == "old"


def test_concurrent_exports_to_one_path_do_not_mix(
    shop: CheckedStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, write = tmp_path / "out.csv", writing._cell

    def interrupted(*arguments: Any) -> Any:
        monkeypatch.undo()
        shop.export(path, what="items")
        return write(*arguments)

    monkeypatch.setattr(writing, "_cell", interrupted)
    shop.export(path)
    assert without_time(path) == '"sku","location","on_hand"\n"A","main",10\n"B","main",5\n'


@pytest.mark.slow
def test_exported_workbook_is_imported_literally(tmp_path: Path) -> None:
    texts = [" A", "A", "a", "'1", '="7"', "N/A", "two\nlines "]
    with InventoryStore() as old, InventoryStore() as new:
        for number, text in enumerate(texts, 1):
            old.put_item(text, name=text)
            old.receive({text: number})
        old.export(tmp_path / "items.xlsx", what="items", format="xlsx")
        report = old.export(tmp_path / "stock.xlsx", format="xlsx")
        assert new.import_file(tmp_path / "items.xlsx", kind="items").errors == ()
        assert new.import_file(tmp_path / "stock.xlsx", kind="set").errors == ()
        assert [new.get_item(text).name for text in texts] == texts
        assert new.digest().value == report.digest

        book = openpyxl.load_workbook(tmp_path / "stock.xlsx")
        book.active.append(["'1 ", "", "main", 1])
        book.save(tmp_path / "edited.xlsx")
        assert new.import_file(tmp_path / "edited.xlsx", kind="set", dry_run=True).errors


def test_plain_levels_are_exported_without_converting_each_one(
    shop: CheckedStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "distinv.api.query_builders.stock.level_of", lambda *_: pytest.fail("a Level")
    )
    monkeypatch.setattr(writing, "_cell", lambda _: pytest.fail("a converted cell"))
    assert shop.export(tmp_path / "stock.csv").rows == 2
