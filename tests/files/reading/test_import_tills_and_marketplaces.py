"""Exports of tills and marketplaces are read without questions about their columns."""

from pathlib import Path
from typing import Any

import pytest

from distinv import InventoryStore

pytestmark = pytest.mark.usefixtures("current_files")

EXPORTS = {
    "Square sales": (
        "orders",
        """Item,Qty,Price Point Name,SKU,Transaction ID,Event Type,Location,Count
Cup,3.0,Regular,CUP,a7,Payment,quay,1
Custom Amount,1.0,,,a7,Payment,quay,1
""",
        {"CUP": 7, "110022": 10},
    ),
    "eBay orders, with the summary line of an order": (
        "orders",
        """Sales record number,Order number,Item number,Custom label,Quantity,Store
5,01-17,,,3,quay
5,01-17,110011,CUP,2,quay
5,01-17,110022,,1,quay
""",
        {"CUP": 8, "110022": 9},
    ),
    "Loyverse items in Spanish": (
        "set",
        """Handle,REF,Vendido por peso,Seguir el Inventario,En inventario [quay]
taza,CUP,N,Y,4
copia,110022,N,N,0
""",
        {"CUP": 4, "110022": 10},
    ),
}


@pytest.mark.parametrize(("kind", "text", "levels"), EXPORTS.values(), ids=EXPORTS)
def test_export_is_recognized(tmp_path: Path, kind: Any, text: str, levels: dict[str, int]) -> None:
    path = tmp_path / "export.csv"
    path.write_text(text, "utf-8")
    with InventoryStore() as store:
        store.put_location("quay")
        for sku in levels:
            store.put_item(sku)
        store.receive(dict.fromkeys(levels, 10), location="quay")
        columns = {"Store": "location"} if ",Store" in text else None
        assert store.import_file(path, kind=kind, columns=columns).errors == ()
        assert {each.sku: each.on_hand for each in store.iter_levels()} == levels
