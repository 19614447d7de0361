"""A file without rows succeeds, because a day may have no orders."""

from pathlib import Path
from typing import Any

import pytest

from distinv import InventoryStore


@pytest.mark.parametrize("kind", ["set", "receive", "orders"])
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("file.csv", "order,sku,location,quantity\n"),
        ("file.csv", "order,sku,quantity\n,,\n,Total,0\n"),
        ("file.csv", ""),
        ("file.csv", "\n \n"),
        ("file.jsonl", ""),
        ("file.json", "[]"),
        ("file.json", '{"items": []}'),
    ],
)
def test_file_without_rows_changes_nothing(tmp_path: Path, kind: Any, name: str, text: str) -> None:
    (tmp_path / name).write_text(text)
    with InventoryStore() as store:
        assert store.import_file(tmp_path / name, kind=kind).outcome == "unchanged"


@pytest.mark.slow
@pytest.mark.parametrize(("what", "kind"), [("levels", "set"), ("items", "items")])
@pytest.mark.parametrize(
    "options", [{}, {"format": "jsonl"}, {"for_excel": True}, {"format": "xlsx"}], ids=str
)
def test_export_of_an_empty_inventory_can_be_imported(
    tmp_path: Path, what: Any, kind: Any, options: Any
) -> None:
    if "xlsx" in options.values():
        pytest.importorskip("python_calamine")
    path = tmp_path / f"export.{options.get('format', 'csv')}"
    with InventoryStore() as store:
        store.export(path, what=what, **options)
        assert store.import_file(path, kind=kind).outcome == "unchanged"
