"""Property test: by a saved layout, a file gives the same stock as without one, or the import asks.

Nobody decides anything about the first file, so its layout holds only guesses.
"""

from copy import deepcopy
from pathlib import Path
from random import Random
from typing import Any

import pytest
from attrs import define
from support.sweeps import sweep

from distinv import InvalidRequest, InventoryStore, Layout
from distinv.files.formats import workbook

pytestmark = pytest.mark.usefixtures("current_files", "paid_at_till")

SKUS = ["MUG", "CUP"]
EXTRAS = {
    "adjust": [("Type", "IN", "OUT"), ("Flow", "IN", "OUT"), ("Direction", "Zugang", "Abgang")],
    "receive": [("Pack size", 1, 12), ("Damaged", 0, 1), ("Status", "Received", "Cancelled")],
    "orders": [("Type", "Sale", "Return"), ("Refunded", "no", "yes"), ("Status", "paid", "voided")],
    "set": [("Recount", "", 77), ("Track stock", "yes", "no"), ("Depot 2", "", 4)],
}
"""Columns with a harmless value for the first file, and one that matters for the second."""
COMMON_EXTRAS = [("Outlet code", "main", "south"), ("Where", "", "north"), ("Color", "red", "blue")]


@define
class Paper:
    """The content of a file. It is a workbook if it has sheets."""

    kind: Any
    amount: str
    columns: dict[str, list[Any]]
    sheets: list[str]
    is_german: bool
    title: str = ""

    def write(self, path: Path) -> Path:
        rows = [[self.title]] if self.title else []
        rows += [list(self.columns), *map(list, zip(*self.columns.values(), strict=True))]
        if self.sheets:
            with pytest.importorskip("xlsxwriter").Workbook(path, {"in_memory": True}) as book:
                for sheet in map(book.add_worksheet, self.sheets):
                    for number, row in enumerate(rows):
                        sheet.write_row(number, 0, row)
            return path
        separator = ";" if self.is_german else ","
        path.write_text("\n".join(separator.join(map(self._cell, row)) for row in rows))
        return path

    def _cell(self, value: Any) -> str:
        if isinstance(value, str):
            return value
        text = f"{value:,}" if isinstance(value, int) else f"{value:.2f}"
        return text.translate(str.maketrans(".,", ",.")) if self.is_german else f'"{text}"'


def first_paper(random: Random) -> Paper:
    kind = random.choice(list(EXTRAS))
    amount = random.choice(["Qty", "on_hand" if kind == "set" else "quantity"])
    columns: dict[str, list[Any]] = {"SKU": list(SKUS), amount: [2, 3], "Price": [4.5, 3.1]}
    if kind == "orders":
        columns["Order"] = ["A1", "B2"]
    if random.random() < 0.2:
        columns["SKU"][0] = "RICE"
        columns[amount][0] = 1.5
    for heading, harmless, _ in random.sample(EXTRAS[kind] + COMMON_EXTRAS, 2):
        columns[heading] = [harmless, harmless]
    sheets = random.choice([[], [], [], [], ["Week 1"], ["north"]])
    return Paper(kind, amount, columns, sheets, is_german=random.random() < 0.5)


def change(paper: Paper, random: Random) -> None:
    """Change the values, sheets, title, locale or columns."""
    extras = EXTRAS[paper.kind] + COMMON_EXTRAS
    present = [extra for extra in extras if extra[0] in paper.columns]
    match random.choice(["value", "value", "amount", "sheet", "title", "locale", "add", "drop"]):
        case "value":
            heading, harmless, telling = random.choice(present)
            paper.columns[heading] = [random.choice([harmless, telling]), telling]
            if heading == "Track stock":  # A layout may skip every line without asking.
                paper.columns[heading][0] = harmless
        case "amount":
            paper.columns[paper.amount] = ["", ""] if random.random() < 0.5 else [5, 6]
            has_foreign_headings = paper.amount == "Qty" or paper.kind == "orders"
            if has_foreign_headings:
                paper.columns["SKU"][0] = "MUG"  # Only the layout could tell the unit of 5 RICE.
        case "sheet":
            paper.sheets = random.choice([["Week 1", "Week 2"], ["south"], ["Stock south"], []])
        case "title":
            paper.title = random.choice(["Store: south", "List for south", "Daily report"])
        case "locale":
            paper.is_german = not paper.is_german
            paper.columns[paper.amount][1] = 2_000
        case "add":
            heading, harmless, telling = random.choice(extras)
            paper.columns[heading] = [harmless, telling]
        case "drop":
            del paper.columns[random.choice(present)[0]]


def new_shop() -> InventoryStore:
    store = InventoryStore()
    store.put_item("RICE", unit="kg", scale=3)
    for sku in SKUS:
        store.put_item(sku)
    for location in ("main", "north", "south"):
        store.put_location(location)
        store.receive(dict.fromkeys([*SKUS, "RICE"], 9_000), location=location)
    return store


def stock_after(path: Path, kind: Any, layout: Layout | None) -> list[object] | None:
    """Return the stock after an import into a new shop, or None if the import stops."""
    with new_shop() as store:
        try:
            if store.import_file(path, kind=kind, layout=layout).errors:
                return None
        except InvalidRequest:
            return None
        return [(level.sku, level.location, level.on_hand) for level in store.iter_levels()]


@pytest.mark.parametrize("seed", sweep(range(150), default=15))
def test_layout_gives_the_same_stock_or_asks(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pytest.importorskip("python_calamine")
    monkeypatch.setattr(workbook, "_interpreter", lambda: None)  # A child process is slow.
    random = Random(seed)
    first = first_paper(random)
    path = first.write(tmp_path / "first")
    with new_shop() as store:
        guessed = store.import_file(path, kind=first.kind, dry_run=True)
        assert guessed.layout is not None
        layout = Layout.from_toml(guessed.layout.to_toml())
        again = store.import_file(path, kind=first.kind, dry_run=True, layout=layout)
        assert (again.errors, again.layout) == ((), layout)

    second = deepcopy(first)
    for _ in range(random.randint(1, 2)):
        change(second, random)
    path = second.write(tmp_path / "second")
    by_layout = stock_after(path, first.kind, layout)
    without = stock_after(path, first.kind, None)
    if by_layout is not None:
        assert by_layout == without, f"misread {second} after {first}"
