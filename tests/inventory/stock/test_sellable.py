"""`sellable` gives the figures of `available`, whether it looks levels up or scans them."""

from itertools import product

import pytest

from distinv import InvalidRequest, InventoryStore, TooManyLines, UnknownItem, UnknownLocation
from distinv.config import Limits

SKUS = ["VASE", "MUG", "CUP"]


def stock(store, shops):
    for sku in SKUS:
        store.put_item(sku)
    for name in ["main", "damaged", *[f"shop-{number}" for number in range(shops)]]:
        store.put_location(name, sellable=name != "damaged")
        store.receive({"MUG": 9, "CUP": 1}, location=name)
    store.reserve({"MUG": 1})
    store.reserve({"MUG": 2}, commit=True)
    store.backorder({"MUG": 3, "CUP": 5})


@pytest.mark.parametrize(("shops", "scan_rows"), [(1, 100), (6, 100), (1, 6)])
def test_sellable_equals_available(shops, scan_rows):
    with InventoryStore(limits=Limits(page_scan_rows=scan_rows)) as store:
        stock(store, shops)
        assert store.sellable(iter(SKUS)) == {"VASE": 0, "MUG": 3 + 9 * shops, "CUP": shops}
        assert store.sellable([]) == {}
        for locations, keep in product([None, [], ["main", "damaged", "shop-0", "main"]], [0, 2]):
            expected = [(sku, store.available(sku, locations=locations, keep=keep)) for sku in SKUS]
            assert list(store.sellable(SKUS, locations=locations, keep=keep).items()) == expected


def test_sellable_reads_a_bounded_number_of_levels(monkeypatch):
    monkeypatch.setattr("distinv.inventory.state.sellable_stock.LEVELS_MAX", 15)
    with InventoryStore(limits=Limits(page_scan_rows=15)) as store:
        stock(store, 6)
        with pytest.raises(TooManyLines, match="fewer SKUs"):
            store.sellable(SKUS)
        assert store.sellable(["CUP"]) == {"CUP": 6}
        assert store.sellable(SKUS, locations=["main"])["MUG"] == 3


@pytest.mark.parametrize(
    ("skus", "options", "error"),
    [
        (["MUG", "JUG"], {}, UnknownItem),
        (["JUG"], {"locations": ["damaged"]}, UnknownItem),
        (SKUS, {"locations": ["attic"]}, UnknownLocation),
        (SKUS, {"locations": "main"}, InvalidRequest),
        (SKUS, {"keep": -1}, InvalidRequest),
        ("MUG", {}, InvalidRequest),
        (["MUG"] * 5_001, {}, TooManyLines),
    ],
)
def test_sellable_rejects_invalid_arguments(skus, options, error):
    with InventoryStore() as store:
        stock(store, 0)
        with pytest.raises(error):
            store.sellable(skus, **options)
