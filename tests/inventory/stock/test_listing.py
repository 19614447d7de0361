"""Reading levels, items and locations."""

from typing import Any

import pytest
from support.inventory.inventory_kit import CheckedStore, Log

from distinv.api import calls, query_builders
from distinv.config import Limits
from distinv.errors import InvalidRequest, UnknownItem, UnknownLocation
from distinv.model import Level, Line
from distinv.store.inventory_store import InventoryStore

SKUS = ["", "A", "A1", "A2", "B", "a", "Ä", "\ud7ff", "\ue000", "\U0010ffff", "\U0010ffffx"]


def test_levels_are_read_consistently_in_the_requested_order(shop: CheckedStore) -> None:
    levels = shop.levels(["B", ("A", "back"), "A", "A"])
    assert [(level.sku, level.location, level.on_hand) for level in levels] == [
        ("B", "main", 5),
        ("A", "back", 0),
        ("A", "main", 10),
        ("A", "main", 10),
    ]
    assert {level.as_of for level in levels} == {shop.seq}
    assert shop.levels([]) == ()
    with pytest.raises(InvalidRequest, match=r"must be a list, not a string\. Use \['AB'\]"):
        shop.levels("AB")  # This must not be read as A and B.


def test_level_that_never_had_stock_has_zero_quantity_and_version(shop: CheckedStore) -> None:
    assert shop.level("C") == Level("C", "main", 0, version=0)
    with pytest.raises(UnknownItem) as caught:
        shop.level("NOPE")
    assert caught.value.seq is None
    with pytest.raises(UnknownLocation):
        shop.level("A", "nowhere")
    with pytest.raises(UnknownItem):
        shop.levels(["A", "NOPE"])
    with pytest.raises(UnknownItem):
        shop.get_item("NOPE")


def test_available_counts_sellable_locations(shop: CheckedStore) -> None:
    shop.receive([Line("A", 3, "back"), Line("A", 4, "quarantine")])
    assert shop.available("A") == 13
    assert shop.available("A", locations=["back", "back"]) == 3
    assert shop.available("A", locations=["quarantine"]) == 0
    assert shop.available("A", locations=[]) == 0
    assert shop.available("C") == 0
    with pytest.raises(UnknownItem):
        shop.available("NOPE")
    with pytest.raises(UnknownLocation):
        shop.available("A", locations=["nowhere"])


def filled() -> InventoryStore:
    store = InventoryStore()
    store.execute([calls.put_item(sku, name=sku * 2) for sku in SKUS if sku])
    store.put_location("back")
    store.receive([Line(sku, index + 1, "main") for index, sku in enumerate(SKUS) if sku])
    store.receive([Line(sku, 1, "back") for sku in ("A", "A2")])
    return store


def listed(store: InventoryStore, limit: int, **filters: Any) -> list[tuple[str, str]]:
    found: list[Level] = []
    after = None
    while True:
        page = store.list_levels(limit=limit, after=after, **filters)
        assert len(page) <= limit
        found += page
        after = page.next
        if after is None:
            return [(level.sku, level.location) for level in found]


@pytest.mark.parametrize("scan_rows", [20_000, 2])
@pytest.mark.parametrize("limit", [1, 3, 1_000])
@pytest.mark.parametrize("prefix", SKUS)
def test_list_levels_pages_through_all_matches(prefix: str, limit: int, scan_rows: int) -> None:
    with filled() as store:
        store.machine._reader._limits = Limits(page_scan_rows=scan_rows)
        levels = [level for level in store.iter_levels() if level.sku.startswith(prefix)]
        keys = [(level.sku, level.location) for level in levels]
        assert keys == sorted(keys)
        assert listed(store, limit, prefix=prefix) == keys
        main = [key for key in keys if key[1] == "main"]
        assert listed(store, limit, prefix=prefix, location="main") == main
        below = [key for key, level in zip(keys, levels) if level.available < 4]
        assert listed(store, limit, prefix=prefix, below=4) == below


@pytest.mark.parametrize("prefix", SKUS)
@pytest.mark.parametrize("limit", [1, 3, 1_000])
def test_list_items_pages_through_all_matches(prefix: str, limit: int) -> None:
    with filled() as store:
        found: list[str] = []
        after = None
        while True:
            page = store.list_items(prefix, after, limit)
            found += [item.sku for item in page]
            after = page.next
            if after is None:
                break
        assert found == sorted(sku for sku in SKUS if sku and sku.startswith(prefix))


def test_item_page_size_is_limited_in_bytes() -> None:
    with InventoryStore(limits=Limits(page_bytes=5_000)) as store:
        for number in range(9):
            store.put_item(f"{number}", attributes={"text": "x" * 1_000})
        first = store.list_items(limit=9)
        assert 1 <= len(first) <= 3
        assert first.next == first.items[-1].sku


def test_listing_levels_after_a_sku_skips_all_of_its_locations() -> None:
    with filled() as store:
        assert store.list_levels(after="A", limit=1).items[0].sku == "A1"


def test_list_levels_rejects_an_unknown_location() -> None:
    with filled() as store, pytest.raises(UnknownLocation):
        store.list_levels(location="nowhere")


@pytest.mark.parametrize("prefix", ["", "a", "\ud7ff", "\U0010ffff", "a\U0010ffff"])
def test_prefix_may_end_in_any_character(prefix: str) -> None:
    skus = ["a", "a\U0010ffffb", "b", "\ud7ffa", "\ue000", "\U0010ffff", "\U0010ffffa"]
    with InventoryStore() as store:
        store.execute([calls.put_item(sku) for sku in skus])
        listed = [item.sku for item in store.list_items(prefix=prefix)]
    assert listed == [sku for sku in skus if sku.startswith(prefix)]


def test_store_reads_accept_client_read_options(shop: CheckedStore) -> None:
    assert shop.level("A", read="local", min_seq=3, timeout=1.0).on_hand == 10
    with pytest.raises(InvalidRequest):
        shop.level("A", read="dirty")  # type: ignore[arg-type]


def test_small_level_cache_gives_the_same_results() -> None:
    with InventoryStore(limits=Limits(levels_cached=2)) as small, filled() as large:
        small.execute([calls.put_item(sku, name=sku * 2) for sku in SKUS if sku])
        small.put_location("back")
        small.receive([Line(sku, index + 1, "main") for index, sku in enumerate(SKUS) if sku])
        small.receive([Line(sku, 1, "back") for sku in ("A", "A2")])
        for sku in SKUS[1:]:
            assert small.level(sku).on_hand == large.level(sku).on_hand
            assert sum(map(len, small.machine._tables._levels.values())) <= 3
        small.ship({"A": 1, "B": 1})
        assert small.machine.problems() == []
        assert small.digest().value != large.digest().value
        large.ship({"A": 1, "B": 1})
        assert small.digest().value == large.digest().value


def test_cache_eviction_by_a_read_keeps_unflushed_changes() -> None:
    log = Log(limits=Limits(levels_cached=1))
    session = log.open()
    log.send(session, 1, calls.execute([calls.put_item(sku) for sku in "ABC"]))
    ask = query_builders.levels(["A", "B", "C"])
    for number in range(2, 6):
        log.send(session, number, calls.receive({"A": 1, "B": 2}))
        levels = ask.value(log.machine.query(ask.encode()))
        assert [level.on_hand for level in levels] == [number - 1, 2 * (number - 1), 0]
    assert log.machine.problems() == []
