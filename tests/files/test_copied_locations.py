"""A copy by export and import sells only what the original sells."""

import pytest

from distinv import InventoryStore


@pytest.fixture
def shop():
    with InventoryStore() as shop:
        shop.put_item("MUG")
        shop.put_location("north")
        shop.put_location("quarantine", sellable=False)
        for units, location in enumerate(["main", "north", "quarantine"], 1):
            shop.receive({"MUG": units}, location=location)
        yield shop


def sellable(inventory):
    return {location.name: location.sellable for location in inventory.list_locations()}


@pytest.mark.parametrize("is_main_sellable", [True, False])
@pytest.mark.parametrize(
    ("name", "options"),
    [("a.csv", {}), ("a.csv", {"for_excel": True}), ("a.jsonl", {}), ("a.xlsx", {})],
)
def test_copy_keeps_locations_unsellable(shop, tmp_path, name, options, is_main_sellable):
    shop.put_location("main", sellable=is_main_sellable)
    shop.ship({"MUG": 5}, location="north", happened=True)  # This adds the column `shortfall`.
    shop.export(tmp_path / name, **options)
    with InventoryStore() as copy:
        report = copy.import_file(tmp_path / name, kind="set", shortfalls="keep", guess=False)
        assert report.doubts == ()
        assert sellable(copy) == sellable(shop)
        assert copy.available("MUG") == shop.available("MUG")
        assert copy.level("MUG", "quarantine").on_hand == 3


def test_layout_of_an_earlier_export_accepts_the_further_column(shop, tmp_path):
    path = tmp_path / "a.csv"
    shop.put_location("quarantine", sellable=True)
    shop.put_location("empty", sellable=False)
    shop.export(path)
    assert "sellable" not in path.read_text()
    with InventoryStore() as copy:
        layout = copy.import_file(path, kind="set", dry_run=True).layout
        shop.put_location("quarantine", sellable=False)
        shop.export(path)
        copy.import_file(path, kind="set", layout=layout, guess=False)
        assert not sellable(copy)["quarantine"]


def test_old_export_does_not_close_a_reopened_location(shop, tmp_path):
    shop.put_location("main", sellable=False)
    shop.export(tmp_path / "a.csv")
    shop.put_location("main", sellable=True)
    shop.put_location("quarantine", sellable=True)
    shop.import_file(tmp_path / "a.csv", kind="set", unedited_figures="restore", occurred_at="now")
    assert all(sellable(shop).values())
