"""An import looks up only what its file needs."""

import pytest

from distinv import InventoryStore, calls
from distinv.files.checking import names
from distinv.files.suggesting import row_checks


def test_list_of_items_is_not_searched_for_section_titles(tmp_path, monkeypatch):
    monkeypatch.setattr(row_checks, "section_place", lambda *_: pytest.fail("searched"))
    path = tmp_path / "items.csv"
    path.write_text("sku,name\nA,Apple\nB,Bean\n")
    with InventoryStore() as store:
        assert store.import_file(path, kind="items").applied == 2


@pytest.mark.slow
def test_items_beyond_the_scanned_pages_are_looked_up(tmp_path, monkeypatch):
    monkeypatch.setattr(names, "_LOOKUPS_MAX", 10)
    skus = [f"S{number:04}" for number in range(1100)]
    path = tmp_path / "delivery.csv"
    path.write_text("sku,quantity\n" + "".join(f"{sku},1\n" for sku in skus[970:1030]))
    with InventoryStore() as store:
        for part in skus[:550], skus[550:]:
            store.execute([calls.put_item(sku) for sku in part])
        assert store.import_file(path, kind="receive").applied == 60
