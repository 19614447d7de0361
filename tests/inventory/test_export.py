"""Exports: one moment of an inventory that goes on, and the same bytes wherever it is equal."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import openpyxl
import pytest
from inventory_kit import CheckedStore

from distinv.errors import InvalidRequest, StorageError
from distinv.inventory.store import InventoryStore


def test_the_file_holds_what_is_on_hand(shop: CheckedStore, tmp_path: Path) -> None:
    shop.transfer({"A": 3}, "main", "back")
    shop.reserve({"A": 1})
    path = tmp_path / "stock.csv"
    report = shop.export(path)
    assert path.read_text() == (
        '"sku","location","on_hand"\n"A","back",3\n"A","main",7\n"B","main",5\n'
    )
    digest = shop.digest()
    assert (report.rows, report.seq, report.digest) == (3, digest.seq, digest.value)
    beside = json.loads((tmp_path / "stock.csv.json").read_text())
    assert beside == {"what": "levels", "rows": 3, "seq": digest.seq, "digest": digest.value}
    assert sorted(each.name for each in tmp_path.iterdir()) == ["stock.csv", "stock.csv.json"]


@pytest.mark.parametrize("format", ["csv", "jsonl"])
def test_there_and_back_is_the_same_byte_for_byte(tmp_path: Path, format: Any) -> None:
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
        told = one.export(first, what=what, format=format)  # type: ignore[arg-type]
        report = two.import_file(first, kind=kind, format=format)  # type: ignore[arg-type]
        assert (report.applied, report.errors) == (told.rows, ())
        two.export(second, what=what, format=format)  # type: ignore[arg-type]
        assert second.read_bytes() == first.read_bytes()
    assert two.digest().value == one.digest().value


class Trading(InventoryStore):
    """Somebody sells, receives and tidies up between any two pages that are read."""

    trades: Callable[[int], None] | None = None
    pages = 0

    def _ask(self, ask: Any, options: Any) -> Any:
        value = super()._ask(ask, options)
        if self.trades is not None:
            trades, self.trades = self.trades, None
            self.pages += 1
            trades(self.pages)
            self.trades = trades
        return value


def test_it_is_one_moment_though_others_go_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("distinv.inventory.files.blocking_exchange.PAGE_ROWS", 2)
    with Trading() as store:
        skus = [f"sku-{number}" for number in range(9)]
        for sku in skus:
            store.put_item(sku)
        store.receive(dict.fromkeys(skus, 100))

        def trade(page: int) -> None:
            if page > 9:  # the export follows what happens only as far as its last page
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
        assert path.read_text().splitlines()[1:] == expected


def test_what_cannot_be_written_leaves_what_was_there(shop: CheckedStore, tmp_path: Path) -> None:
    with pytest.raises(StorageError, match="Cannot write"):
        shop.export(tmp_path / "nowhere" / "stock.csv")
    with pytest.raises(InvalidRequest, match="levels or items"):
        shop.export(tmp_path / "x", what="prices")  # type: ignore[arg-type]
    with pytest.raises(InvalidRequest, match="csv, jsonl or xlsx"):
        shop.export(tmp_path / "x", format="xls")  # type: ignore[arg-type]
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("path", ["", ".", "/"])
def test_a_path_that_names_no_file(shop: CheckedStore, path: str) -> None:
    with pytest.raises(InvalidRequest, match="names no file"):
        shop.export(path)


@pytest.mark.parametrize("grams", [1_125, 25_000])
def test_a_workbook_keeps_text_as_text_and_is_read_back(tmp_path: Path, grams: int) -> None:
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
        with pytest.raises(StorageError, match="Cannot write"):
            old.export(tmp_path / "nowhere" / "stock.xlsx", format="xlsx")
