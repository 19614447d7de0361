"""The stock that nobody has counted since a time."""

import pytest
from support.counting_shop import CountingShop, at
from support.inventory.archiving import archive_up_to
from support.inventory.history_kit import History
from support.overwrites import send_overwrite

from distinv import InvalidRequest, InventoryStore
from distinv.api import calls, query_builders
from distinv.api.arguments import time_us_of
from distinv.inventory.state import recent_counts


@pytest.fixture
def shop(tmp_path):
    with CountingShop(tmp_path) as store:
        yield store


def stocktake(shop, skus, hour=10, location="main"):
    """Open a stocktake that finds no variance."""
    count = shop.open_count(location=location)
    shop.record_count(count, dict.fromkeys(skus, 30), occurred_at=at(hour))
    return count


def uncounted(shop, count, hour=10):
    return "".join(level.sku for level in shop.iter_uncounted(count, since=at(hour)))


@pytest.mark.parametrize("searches", [1, 50, 5_000])
def test_only_valid_counts_of_the_location_are_left_out(shop, monkeypatch, searches):
    monkeypatch.setattr(recent_counts, "_SEARCHES_PER_PAGE", searches)
    shop.count(30, occurred_at=at(10))
    shop.apply_count(stocktake(shop, "B"))
    stocktake(shop, "C")
    shop.discard_count(stocktake(shop, "D"))
    shop.reverse(shop.apply_count(stocktake(shop, "BE", hour=12)).seq)
    shop.put_location("back")
    stocktake(shop, "F", location="back")
    send_overwrite(shop, "G", 7)
    count = stocktake(shop, "H", hour=7)
    assert uncounted(shop, count) == "DEFG"
    assert uncounted(shop, count, hour=11) == "ABCDEFG"


def test_archived_count_is_left_out():
    now = at(6)
    with InventoryStore(clock=lambda: time_us_of(now)) as shop:
        shop.execute([*map(calls.put_item, "AB"), calls.receive({"A": 30, "B": 30})])
        now = at(12)
        seq = shop.apply_count(stocktake(shop, "A")).seq
        now = now.replace(month=5)
        archive_up_to(shop, seq)
        assert uncounted(shop, shop.open_count()) == "B"


@pytest.mark.parametrize("since", [0, "today", at(9).replace(tzinfo=None)])
def test_since_must_be_a_time_with_a_zone(since):
    with pytest.raises(InvalidRequest, match="time zone"):
        query_builders.list_uncounted(1, since=since)


def test_second_stocktake_of_a_location_that_needs_several_requires_since():
    history = History(protocol=10, lines_per_command=3)
    for sku in "ABC":
        history.run(calls.put_item(sku), calls.receive({sku: 1}))
    began = history.moment()
    first = history.open_stocktake()
    history.run(calls.record_count(first, {"A": 1, "B": 1}))

    def listed(count, **options):
        return [
            level.sku for level in history.read(query_builders.list_uncounted(count, **options))
        ]

    assert "C" in listed(first)
    second = history.open_stocktake()
    with pytest.raises(InvalidRequest, match="Pass `since`"):
        listed(second)
    assert listed(second, prefix="C") == ["C"]
    assert listed(second, since=began)[0] == "C"
