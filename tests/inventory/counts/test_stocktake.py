"""Stocktakes preserve the stock movements that happen between counting and applying."""

import pytest
from support.inventory.inventory_kit import CheckedStore

from distinv.api import calls
from distinv.config import Limits
from distinv.errors import (
    AlreadyExists,
    CountBelowCommitted,
    InsufficientStock,
    InvalidLocation,
    InvalidRequest,
    Rejected,
    TooManyLines,
    UnknownCount,
    UnknownItem,
    UnknownLocation,
)
from distinv.model import CountLine, Line


def test_stocktake_preserves_sales_made_after_counting(shop: CheckedStore) -> None:
    count = shop.open_count(reference="2026-Q4")
    assert (count.id, count.location, count.state) == (1, "main", "open")
    shop.ship({"A": 2})
    assert shop.record_count(count, {"A": 7, "B": 5}) == (
        CountLine("A", 7, 8),
        CountLine("B", 5, 5),
    )
    shop.ship({"A": 3})
    shop.receive({"B": 10})
    receipt = shop.apply_count(count)
    assert [(level.sku, level.on_hand) for level in receipt.levels] == [("A", 4), ("B", 15)]
    assert shop.get_count(count).state == "applied"
    (line, *_) = shop.ledger(sku="A", newest_first=True)
    assert (line.kind, line.delta, line.reason) == ("apply_count", -1, "count")


def test_discarded_stocktake_leaves_the_stock_unchanged(shop: CheckedStore) -> None:
    before = shop.digest().value
    count = shop.open_count()
    shop.record_count(count, {"A": 0})
    shop.discard_count(count)
    assert shop.digest().value == before
    assert shop.get_count(count).state == "discarded"


def test_recount_replaces_the_earlier_line(shop: CheckedStore) -> None:
    count = shop.open_count()
    shop.record_count(count, {"B": 4, "A": 9})
    shop.ship({"A": 1})
    shop.record_count(count, {"A": 9})
    assert shop.get_count(count).lines == (CountLine("A", 9, 9), CountLine("B", 4, 5))


@pytest.mark.slow
def test_stocktake_covers_only_its_own_location(shop: CheckedStore) -> None:
    shop.transfer({"A": 4}, "main", "back")
    count = shop.open_count(location="back")
    assert shop.record_count(count, {"A": 5, "C": 1}) == (
        CountLine("A", 5, 4),
        CountLine("C", 1, 0),
    )
    shop.apply_count(count)
    assert [level.on_hand for level in shop.levels([("A", "back"), ("A", "main")])] == [5, 6]
    with pytest.raises(InvalidLocation):
        shop.record_count(count, [Line("A", 1, "main")])
    with pytest.raises(UnknownLocation):
        shop.open_count(location="attic")


# --- counts below the reserved quantity -----------------------------------------------------------


@pytest.mark.slow
def test_stocktake_cannot_go_below_the_committed_quantity(shop: CheckedStore) -> None:
    shop.commit(shop.reserve({"A": 6, "B": 1}))
    count = shop.open_count()
    shop.record_count(count, {"A": 5, "B": 1})
    for policy in ("reject", "release_held"):
        with pytest.raises(CountBelowCommitted) as caught:
            shop.apply_count(count, on_shortage=policy)  # type: ignore[arg-type]
        (shortage,) = caught.value.shortages
        assert (shortage.sku, shortage.requested, shortage.available) == ("A", 5, 4)


@pytest.mark.slow
def test_stocktake_shortage_is_rejected_or_releases_newest_reservations(shop: CheckedStore) -> None:
    for lines in ({"A": 3}, {"A": 3, "B": 2}, {"B": 1}, {"A": 3}):
        shop.reserve(lines)
    count = shop.open_count()
    shop.record_count(count, {"A": 5})
    with pytest.raises(InsufficientStock) as caught:
        shop.apply_count(count)
    (shortage,) = caught.value.shortages
    assert (shortage.requested, shortage.available) == (5, 1)
    receipt = shop.apply_count(count, on_shortage="release_held")
    assert [(each.id, each.state) for each in receipt.reservations] == [
        (4, "released"),
        (2, "released"),
    ]
    assert [each.id for each in shop.list_reservations("held")] == [1, 3]
    level = shop.level("A")
    assert (level.on_hand, level.reserved, level.available) == (5, 3, 2)


@pytest.mark.slow
def test_stocktake_stays_open_if_a_later_operation_is_rejected(shop: CheckedStore) -> None:
    shop.reserve({"A": 10})
    count = shop.open_count()
    shop.record_count(count, {"A": 4})
    with pytest.raises(InsufficientStock):
        shop.execute([calls.apply_count(count, on_shortage="release_held"), calls.ship({"C": 1})])
    assert shop.get_count(count).state == "open"
    assert shop.get_reservation(1).state == "held"


# --- rejections and limits ------------------------------------------------------------------------


@pytest.mark.slow
def test_closed_or_unknown_stocktake_rejects_commands(shop: CheckedStore) -> None:
    count = shop.open_count()
    shop.apply_count(count)
    for command in (
        shop.apply_count,
        shop.discard_count,
        lambda it: shop.record_count(it, {"A": 1}),
    ):
        with pytest.raises(AlreadyExists, match="was applied at seq"):
            command(count)
    with pytest.raises(UnknownCount):
        shop.apply_count(7)
    with pytest.raises(UnknownCount):
        shop.get_count(7)
    with pytest.raises(UnknownItem):
        shop.record_count(shop.open_count(), {"nothing": 1})
    with pytest.raises(InvalidRequest, match="release_held"):
        shop.apply_count(count, on_shortage="clamp")  # type: ignore[arg-type]


@pytest.mark.slow
def test_stocktakes_are_limited_in_number_and_size() -> None:
    with CheckedStore(limits=Limits(counts_max=1, lines_per_command=2)) as store:
        for sku in "ABC":
            store.put_item(sku)
        count = store.open_count()
        store.record_count(count, {"A": 1, "B": 1})
        store.record_count(count, {"A": 2})
        with pytest.raises(TooManyLines):
            store.record_count(count, {"C": 1})
        with pytest.raises(Rejected, match="1 stocktakes are open"):
            store.open_count()
        store.apply_count(count)
        assert store.open_count().id == 2
        assert [each.state for each in store.list_counts()] == ["applied", "open"]
        assert store.list_counts(limit=1).next == 1
        assert [each.id for each in store.list_counts(after=1)] == [2]
