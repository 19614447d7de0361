"""Test the functions in the how-to guides with concurrent commands and expired keys."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from attrs import evolve
from documents import guide

from distinv import InsufficientStock, InventoryStore, ItemNotEmpty, StaleVersion, UnknownItem

MONTH_US = 30 * 86_400_000_000


class Interrupted:
    """A store on which another client acts just before each `execute`."""

    def __init__(self, store: InventoryStore, other: Callable[[InventoryStore], object]) -> None:
        self._store, self._other = store, other

    def __getattr__(self, name: str) -> Any:
        if name == "execute":
            self._other(self._store)
        return getattr(self._store, name)


@pytest.fixture
def now_us() -> list[int]:
    return [0]


@pytest.fixture
def store(now_us: list[int]) -> Iterator[InventoryStore]:
    with InventoryStore(clock=lambda: now_us[0]) as store:
        store.put_item("OLD")
        store.put_item("NEW")
        store.put_location("annex", sellable=True)
        store.receive({"OLD": 3, "NEW": 5})
        yield store


@pytest.mark.parametrize(
    ("other", "error"),
    [
        (lambda store: store.purchase({"OLD": 1}), InsufficientStock),
        (lambda store: store.reserve({"OLD": 1}), InsufficientStock),
        (lambda store: store.receive({"OLD": 1}, location="annex"), ItemNotEmpty),
        (lambda store: store.backorder({"OLD": 1}), ItemNotEmpty),
        (lambda store: store.put_item("OLD", barcodes=["1"]), StaleVersion),
        (lambda store: store.put_item("NEW", barcodes=["1"]), StaleVersion),
    ],
    ids=["sale", "reservation", "delivery", "backorder", "old-edited", "new-edited"],
)
def test_merge_is_rejected_if_an_item_changes_after_the_read(
    store: InventoryStore, other: Callable[[InventoryStore], object], error: type[Exception]
) -> None:
    with pytest.raises(error):
        guide("merge")(Interrupted(store, other), "OLD", "NEW")
    assert store.level("NEW").on_hand == 5


def test_concurrent_merges_move_the_stock_once(store: InventoryStore) -> None:
    merge = guide("merge")
    with pytest.raises(UnknownItem):
        merge(Interrupted(store, lambda store: merge(store, "OLD", "NEW")), "OLD", "NEW")
    assert store.level("NEW").on_hand == 8


def test_rename_keeps_the_stock_and_the_fields_of_an_item(store: InventoryStore) -> None:
    rename = guide("rename")
    rename.__globals__["merge"] = guide("merge")
    store.put_item("RYE", name="Rye", unit="kg", scale=3, attributes={"bin": 4}, barcodes=["17"])
    store.receive({"RYE": 1250}, location="annex")
    store.set_reorder_point("RYE", 500)
    old = store.put_item("RYE", discontinued=True)
    with pytest.raises(StaleVersion):
        rename(store, "RYE", "NEW")

    rename(store, "RYE", "FLOUR")
    (new,) = store.find_items("17")
    assert new == evolve(old, sku="FLOUR", version=new.version, as_of=new.as_of)
    assert store.level("FLOUR", "annex").on_hand == 1250
    assert store.get_reorder_point("FLOUR") == 500

    rename(store, "OLD", "PLAIN")  # This item has no reorder point.
    assert store.available("PLAIN") == 3


@pytest.mark.slow
def test_reversed_sale_gives_the_allowance_back(store: InventoryStore) -> None:
    buy = guide("buy")
    store.put_item("CONSOLE")
    store.receive({"CONSOLE": 9})
    assert [buy(store, "ada", "a", 2), buy(store, "ada", "b", 1)] == ["bought", "limit reached"]
    store.reverse(store.level("CONSOLE").version, reason="returned")
    assert [buy(store, "ada", "c", 2), buy(store, "ada", "d", 1)] == ["bought", "limit reached"]
