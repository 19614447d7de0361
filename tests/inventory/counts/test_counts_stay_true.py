"""The books end at the shelf's figure despite overlapping stocktakes and late entries."""

from collections.abc import Callable
from datetime import datetime, timedelta

import pytest
from support.inventory.inventory_kit import CheckedStore, on_hand
from support.overwrites import send_overwrite

from distinv import (
    AlreadyExists,
    Count,
    CountBelowCommitted,
    InsufficientStock,
    InvalidRequest,
    Line,
    NotFound,
    Receipt,
    Reservation,
    StaleVersion,
    calls,
)
from distinv.model import datetime_of


def after(store: CheckedStore, **duration: float) -> datetime:
    """Let time pass, and return the time at which it began to pass."""
    began = datetime_of(store.now.now_us)
    store.now.now_us += timedelta(**duration) // timedelta(microseconds=1)
    return began


def an_hour_ago(store: CheckedStore) -> datetime:
    return after(store, hours=1)


def recorded(store: CheckedStore, location: str = "main", **lines: int) -> Count:
    """Record a stocktake, a day after any other that is open, so that they may share items."""
    if any(other.state == "open" for other in store.iter_counts()):
        after(store, days=1)
    count = store.open_count(location=location)
    store.record_count(count, lines)
    return count


def counted(store: CheckedStore, location: str = "main", **lines: int) -> Receipt:
    return store.apply_count(recorded(store, location, **lines))


# --- Overlapping stocktakes -------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_two_stocktakes_apply_the_same_difference_once(
    shop: CheckedStore, order: tuple[int, int]
) -> None:
    counts = [recorded(shop, A=13), recorded(shop, A=13)]
    for number in order:
        shop.apply_count(counts[number])
    assert on_hand(shop) == 13


@pytest.mark.slow
def test_later_count_supersedes_only_the_lines_of_its_levels(shop: CheckedStore) -> None:
    earlier = recorded(shop, A=13, B=4)
    counted(shop, A=12)
    counted(shop, "back", B=1)
    assert [line.superseded for line in shop.get_count(earlier).lines] == [True, False]
    receipt = shop.apply_count(earlier, idempotency_key="apply")
    assert [(line.sku, line.counted) for line in receipt.superseded] == [("A", 13)]
    assert (on_hand(shop), on_hand(shop, "B")) == (12, 4)
    assert shop.apply_count(earlier, idempotency_key="apply").superseded == receipt.superseded


def test_later_count_without_a_difference_supersedes_a_line(shop: CheckedStore) -> None:
    earlier = recorded(shop, A=3)
    counted(shop, A=10)
    assert shop.apply_count(earlier).superseded
    assert on_hand(shop) == 10


def test_discarded_stocktake_supersedes_nothing(shop: CheckedStore) -> None:
    earlier = recorded(shop, A=13)
    shop.discard_count(recorded(shop, A=12))
    assert not shop.apply_count(earlier).superseded
    assert on_hand(shop) == 13


@pytest.mark.slow
@pytest.mark.parametrize("reason", [None, "count", "correction"])
@pytest.mark.parametrize("quantity", [10, 13])
def test_any_set_on_hand_supersedes_a_line(
    shop: CheckedStore, reason: str | None, quantity: int
) -> None:
    count = recorded(shop, A=13)
    send_overwrite(shop, "A", quantity, reason=reason)
    assert [line.sku for line in shop.apply_count(count).superseded] == ["A"]
    assert on_hand(shop) == quantity


@pytest.mark.slow
def test_recording_again_revives_a_superseded_line(shop: CheckedStore) -> None:
    count = recorded(shop, A=13)
    send_overwrite(shop, "A", 12)
    shop.record_count(count, {"A": 11})
    assert not shop.apply_count(count).superseded
    assert on_hand(shop) == 11


@pytest.mark.slow
def test_applying_a_line_adds_its_delta_to_lines_recorded_later(shop: CheckedStore) -> None:
    earlier = recorded(shop, A=13)
    shop.ship({"A": 2})
    later = recorded(shop, A=10)
    shop.apply_count(earlier)
    (line,) = shop.get_count(later).lines
    assert (line.expected, line.variance, line.superseded) == (11, -1, False)
    shop.apply_count(later)
    assert on_hand(shop) == 10


# --- Late movements ---------------------------------------------------------------------------


def test_delivery_note_entered_after_the_count_is_not_added_again(shop: CheckedStore) -> None:
    delivered = an_hour_ago(shop)
    counted(shop, C=56)
    after(shop, days=1)
    receipt = shop.receive({"C": 56, "B": 1}, occurred_at=delivered, idempotency_key="note")
    assert receipt.already_counted == (Line("C", 56, "main"),)
    assert (on_hand(shop, "C"), shop.available("C"), on_hand(shop, "B")) == (56, 56, 6)
    entries = [(e.kind, e.delta) for e in shop.ledger(sku="C") if e.seq == receipt.seq]
    assert entries == [("receive", 56), ("already_counted", -56)]
    replay = shop.receive({"C": 56, "B": 1}, occurred_at=delivered, idempotency_key="note")
    assert (replay.already_counted, replay.levels) == (receipt.already_counted, receipt.levels)


def test_offline_sale_is_accepted_after_its_empty_shelf_was_counted(shop: CheckedStore) -> None:
    sold = an_hour_ago(shop)
    counted(shop, A=0)
    receipt = shop.purchase({"A": 10}, occurred_at=sold)
    assert (receipt.already_counted, on_hand(shop)) == ((Line("A", -10, "main"),), 0)
    assert [e.delta for e in shop.ledger(sku="A") if e.reason == "sold"] == [-10]
    assert min(e.on_hand_after for e in shop.ledger(sku="A")) == 0


@pytest.mark.slow
@pytest.mark.parametrize(("reason", "expected"), [("count", 8), ("correction", 6), (None, 6)])
def test_set_on_hand_is_a_physical_count_only_with_that_reason(
    shop: CheckedStore, reason: str | None, expected: int
) -> None:
    sold = an_hour_ago(shop)
    send_overwrite(shop, "A", 8, reason=reason)
    shop.purchase({"A": 2}, occurred_at=sold)
    assert on_hand(shop) == expected


def test_movement_between_recording_and_applying_is_not_in_the_count(shop: CheckedStore) -> None:
    count = recorded(shop, A=9)
    after(shop, hours=1)
    sold = an_hour_ago(shop)
    shop.apply_count(count)
    assert not shop.purchase({"A": 2}, occurred_at=sold).already_counted
    assert on_hand(shop) == 7


def test_movement_before_an_open_line_moves_on_hand_and_expected(shop: CheckedStore) -> None:
    sold = an_hour_ago(shop)
    count = recorded(shop, A=8)
    assert not shop.purchase({"A": 2}, occurred_at=sold).already_counted
    assert (on_hand(shop), shop.get_count(count).lines[0].expected) == (8, 8)
    shop.apply_count(count)
    assert on_hand(shop) == 8


def test_late_transfer_moves_only_the_end_that_was_not_counted(shop: CheckedStore) -> None:
    moved = an_hour_ago(shop)
    counted(shop, A=6)
    shop.transfer({"A": 4}, "main", "back", occurred_at=moved)
    assert (on_hand(shop), on_hand(shop, "A", "back")) == (6, 4)


@pytest.mark.slow
@pytest.mark.parametrize("place", [calls.reserve, calls.backorder])
def test_late_shipment_ends_its_reservation_without_moving_stock(
    shop: CheckedStore, place: Callable[..., calls.Call[Reservation]]
) -> None:
    (order,) = shop.execute([place({"A": 3})]).reservations
    if order.state == "held":
        shop.commit(order)
    shipped = an_hour_ago(shop)
    counted(shop, A=7)
    assert shop.fulfill(order, occurred_at=shipped).state == "fulfilled"
    assert (on_hand(shop), shop.available("A")) == (7, 7)


@pytest.mark.slow
@pytest.mark.parametrize(("age_s", "expected"), [(299, 6), (300, 8)])
def test_movement_under_five_minutes_old_is_never_late(
    shop: CheckedStore, age_s: int, expected: int
) -> None:
    sold = after(shop, seconds=age_s)
    counted(shop, A=8)
    shop.purchase({"A": 2}, occurred_at=sold)
    assert on_hand(shop) == expected


@pytest.mark.slow
def test_late_apply_turns_the_rule_off(shop: CheckedStore) -> None:
    sold = an_hour_ago(shop)
    counted(shop, A=8)
    count = recorded(shop, A=8)
    assert not shop.purchase({"A": 2}, occurred_at=sold, late="apply").already_counted
    shop.execute([calls.purchase({"A": 1})], occurred_at=sold, late="apply")
    assert (on_hand(shop), shop.get_count(count).lines[0].expected) == (5, 8)
    assert shop.ledger(newest_first=True).items[0].occurred_at == sold
    with pytest.raises(InvalidRequest, match="'auto' or 'apply'"):
        shop.purchase({"A": 1}, late="never")


@pytest.mark.slow
def test_rejected_command_leaves_no_count_behind(shop: CheckedStore) -> None:
    sold = an_hour_ago(shop)
    earlier, later = recorded(shop, A=9), recorded(shop, A=8)
    before = shop.get_count(earlier)
    with pytest.raises(InsufficientStock):
        shop.execute([calls.apply_count(later), calls.ship({"C": 1})])
    assert shop.get_count(earlier) == before
    assert not shop.purchase({"A": 2}, occurred_at=sold).already_counted


# --- Mistaken entries -------------------------------------------------------------------------


@pytest.mark.slow
def test_reversing_a_mistake_from_before_a_count_leaves_on_hand(shop: CheckedStore) -> None:
    mistake = shop.receive({"A": 90})
    after(shop, hours=1)
    counted(shop, A=10)
    assert shop.reverse(mistake.seq).already_counted == (Line("A", -90, "main"),)
    assert on_hand(shop) == 10


def test_reversing_a_mistake_from_before_an_open_line_moves_expected(shop: CheckedStore) -> None:
    mistake = shop.receive({"A": 90})
    after(shop, hours=1)
    count = recorded(shop, A=10)
    shop.reverse(mistake.seq)
    assert (on_hand(shop), shop.get_count(count).lines[0].variance) == (10, 0)


@pytest.mark.slow
def test_goods_that_come_back_after_a_count_move_the_stock(shop: CheckedStore) -> None:
    sale = shop.purchase({"A": 3})
    after(shop, hours=1)
    counted(shop, A=7)
    shop.reverse(sale.seq, {"A": 1})
    assert on_hand(shop) == 8
    shop.reverse(sale.seq, reason="returned")
    assert on_hand(shop) == 10


# --- Working on a stocktake -------------------------------------------------------------------


@pytest.mark.slow
def test_removed_line_leaves_its_sku_unchanged(shop: CheckedStore) -> None:
    sold = an_hour_ago(shop)
    count = recorded(shop, A=1, B=4)
    with pytest.raises(NotFound, match="'C'"):
        shop.remove_from_count(count, ["A", "C"])
    shop.remove_from_count(count, ["A"])
    shop.apply_count(count)
    assert (on_hand(shop), on_hand(shop, "B")) == (10, 4)
    assert not shop.purchase({"A": 1}, occurred_at=sold).already_counted
    with pytest.raises(AlreadyExists):
        shop.remove_from_count(count, ["B"])


def test_sku_on_two_shelves_is_added_up(shop: CheckedStore) -> None:
    count = recorded(shop, A=4)
    lines = shop.record_count(count, {"A": 5, "B": 2}, add=True)
    assert [(line.sku, line.counted) for line in lines] == [("A", 9), ("B", 2)]
    shop.apply_count(count)
    assert (on_hand(shop), on_hand(shop, "B")) == (9, 2)


def test_uncounted_lists_the_stocked_levels_without_a_line(shop: CheckedStore) -> None:
    shop.receive({"C": 1}, location="back")
    count = shop.open_count()
    first = shop.list_uncounted(count, limit=1)
    rest = shop.list_uncounted(count, after=first.next)
    assert [level.sku for level in (*first, *rest)] == ["A", "B"]
    shop.record_count(count, {"A": 0})
    assert [level.sku for level in shop.list_uncounted(count)] == ["B"]


@pytest.mark.slow
def test_commitments_are_blamed_only_if_there_are_some(shop: CheckedStore) -> None:
    count = recorded(shop, A=2)
    shop.ship({"A": 5})
    with pytest.raises(InsufficientStock) as rejection:
        shop.apply_count(count)
    assert "commit" not in str(rejection.value)
    shop.reserve({"B": 4}, commit=True)
    with pytest.raises(CountBelowCommitted):
        counted(shop, B=3)


@pytest.mark.slow
@pytest.mark.parametrize(
    "change",
    [
        lambda store, count: store.record_count(count, {"A": 1}, add=True),
        lambda store, count: store.remove_from_count(count, ["A"]),
        lambda store, count: counted(store, A=3),
        lambda store, count: send_overwrite(store, "A", 3),
    ],
)
def test_stocktake_that_changed_after_its_review_is_not_applied(store: CheckedStore, change):
    store.put_item("A")
    store.receive({"A": 10})
    seen = store.get_count(recorded(store, A=8))
    change(store, seen)
    before = store.level("A").on_hand
    with pytest.raises(StaleVersion, match="Review it again") as caught:
        store.apply_count(seen, if_version=seen.version)
    assert store.level("A").on_hand == before
    assert caught.value.current == store.get_count(seen).version
    store.apply_count(seen, if_version=store.get_count(seen).version)
    assert store.get_count(seen).state == "applied"


def test_apply_count_is_rejected_unless_if_version_is_the_current_version(store: CheckedStore):
    store.put_item("A")
    seen = store.get_count(recorded(store, A=8))
    store.record_count(seen, {"A": 80})
    with pytest.raises(StaleVersion, match="Review it again"):
        store.apply_count(seen, if_version=seen.version)
    assert store.level("A").on_hand == 0


def test_sales_do_not_outdate_the_review_of_a_stocktake(store: CheckedStore):
    store.put_item("A")
    store.receive({"A": 10})
    seen = store.get_count(recorded(store, A=8))
    store.purchase({"A": 1})
    first = store.apply_count(seen, if_version=seen.version, idempotency_key="k")
    assert store.apply_count(seen, if_version=seen.version, idempotency_key="k").seq == first.seq
    assert store.level("A").on_hand == 7
