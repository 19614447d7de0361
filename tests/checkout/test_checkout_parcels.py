"""The reconciler books parcels as facts, and warns where the stock may be wrong."""

import sys
from collections import Counter
from contextlib import suppress
from datetime import timedelta
from unittest.mock import DEFAULT, patch

import pytest
from support.checkout_shop import answer, archive, count, mugs, net
from support.parcel_histories import ParcelHistory
from support.sweeps import sweep

from distinv import (
    InsufficientStock,
    InvalidRequest,
    InventoryStore,
    Line,
    OrderStatus,
    OutcomeUnknown,
    PermissionDenied,
    ReservationClosed,
    UnknownItem,
    UnknownLocation,
    calls,
)
from distinv.api.backend import backend_of
from distinv.model import datetime_of
from distinv.sync import Checkout

ONE = {"MUG": 1}
TWO = {"MUG": 2}
FIVE = {"MUG": 5}
LAMP = {"LAMP": 1}


def at(location, units=1):
    return [Line("MUG", units, location)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(200), default=4))
def test_books_equal_the_shelves_of_two_locations(seed, tmp_path):
    ParcelHistory(seed, tmp_path, Checkout).run(steps=80)


# --- whatever the stock -----------------------------------------------------------------------


def test_short_parcel_is_booked_whole_and_once(store, checkout, clock, caplog):
    left = clock.later()
    for expected in ["1"], []:
        assert answer(checkout, "shipped", TWO | LAMP, occurred_at=left) == expected
    assert (net(store), net(store, sku="LAMP")) == (3, -1)
    assert len({entry.seq for entry in store.iter_ledger(reference=checkout.reference(1))}) == 1
    assert "shortfall of 'LAMP'" in caplog.text


@pytest.mark.parametrize(
    ("line", "error"),
    [
        (Line("GIFT", 1), UnknownItem),
        (Line("LAMP", 1, "moon"), UnknownLocation),
        (Line("", 1), InvalidRequest),
    ],
)
def test_refused_line_holds_up_no_other_item(store, checkout, clock, line, error):
    parcels = [(clock.later(), [line, Line("MUG", 1)]), (clock.later(), ONE)]
    for _ in range(2):
        with pytest.raises(error):
            answer(checkout, "placed", [line, Line("MUG", 3)], parcels=parcels)
        assert mugs(store) == (3, 1)


def test_parcel_is_booked_although_its_goods_are_not_for_sale(store, checkout, clock):
    store.put_item("LAMP", discontinued=True)
    store.put_location("back", sellable=False)
    lines = [Line("LAMP", 1), *at("back")]
    checkout.reserve(1, ONE)
    with pytest.raises(InvalidRequest, match="sellable"):
        checkout.ship(1, lines)
    for _ in range(2):
        answer(checkout, "shipped", lines)
    assert (mugs(store), net(store, "back"), net(store, sku="LAMP")) == ((5, 0), -1, -1)


def test_line_is_booked_once_its_item_exists(store, checkout, clock):
    left = clock.later()
    with pytest.raises(UnknownItem):
        answer(checkout, "shipped", {"GIFT": 1} | ONE, occurred_at=left)
    store.put_item("GIFT")
    answer(checkout, "shipped", {"GIFT": 1} | ONE, occurred_at=left)
    assert (net(store), net(store, sku="GIFT")) == (4, -1)


def test_undone_parcel_holds_up_no_other_item(store, checkout, clock):
    parcels = [(clock.later(), ONE)]
    answer(checkout, "shipped", ONE, parcels=parcels)
    store.reverse(store.seq, reason="correction")
    parcels.append((clock.later(), LAMP))
    for _ in range(2):
        with pytest.raises(ReservationClosed, match="undone"):
            answer(checkout, "shipped", ONE | LAMP, parcels=parcels)
        assert (net(store), net(store, sku="LAMP")) == (5, -1)


def test_refused_parcel_keeps_its_reservation(store, checkout, clock):
    checkout.reserve(1, TWO)
    with pytest.raises(InvalidRequest, match="future"):
        answer(checkout, "cancelled", shipped=TWO, occurred_at=clock.later() + timedelta(hours=1))
    assert mugs(store) == (5, 2)


def test_run_books_all_parcels_before_it_reserves(store, checkout, clock):
    orders = {
        "1": OrderStatus("placed", TWO),
        "2": OrderStatus("placed", FIVE, shipped={"MUG": 4}, occurred_at=clock.later()),
    }
    with pytest.raises(ExceptionGroup) as raised:
        checkout.reconcile(orders.get, orders=orders)
    assert list(map(type, raised.value.exceptions)) == [InsufficientStock]
    assert (mugs(store), net(store)) == ((1, 1), 1)


def test_grace_delays_the_basket_but_not_the_parcel(store, checkout):
    checkout.reserve(1, FIVE)
    checkout.reconcile(lambda number: OrderStatus("shipped", TWO))
    assert mugs(store) == (3, 3)


def test_grace_does_not_drop_the_rest_of_an_order_that_its_parcel_ends(store, checkout):
    checkout.reserve(1, ONE)
    checkout.reconcile(lambda number: OrderStatus("placed", FIVE, shipped=ONE))
    assert mugs(store) == (4, 4)


def test_query_that_is_refused_after_a_booking_does_not_repeat_it(store, checkout, clock):
    with patch("distinv.checkout.doubts.check_booking", side_effect=PermissionDenied):
        answer(checkout, "shipped", ONE | LAMP, occurred_at=clock.later())
    assert (net(store), net(store, sku="LAMP")) == (4, -1)


def test_order_at_a_short_level_keeps_its_units_and_is_warned_of(store, checkout, caplog):
    checkout.reserve(1, FIVE)
    store.purchase(TWO, happened=True)
    assert answer(checkout, "placed", FIVE) == []
    assert "reserved for 'checkout:web:1' may be missing" in caplog.text
    answer(checkout, "placed", FIVE, shipped=ONE)
    assert mugs(store) == (4, 4)


def test_cart_that_is_filled_during_a_settlement_ships_once(store, checkout, clock):
    backend = backend_of(store)
    send = backend.send
    carts = [calls.reserve(TWO, ttl=9000, reference=checkout.reference(1))]

    async def send_after_cart(call, timeout):
        if carts:
            await send(carts.pop(), timeout)
        return await send(call, timeout)

    parcels = [(clock.later(), LAMP), (clock.later(), LAMP)]
    with patch.object(backend, "send", send_after_cart):
        answer(checkout, "cancelled", parcels=parcels)
    for _ in range(2):
        checkout.ship(1, {"LAMP": 2} | ONE)
    assert net(store) == 4


# --- locations --------------------------------------------------------------------------------


def test_reserve_returns_the_reserved_lines(chain):
    expected = (*at("main", 5), *at("north", 2))
    for _ in range(2):
        assert chain.reserve(1, {"MUG": 7} | LAMP, preorder=True) == expected
    assert chain.cancel(1) is None


def test_orders_can_swap_their_locations(store, chain, clock):
    orders = {}
    for number, origin in ("1", "north"), ("2", "main"):
        lines = chain.reserve(number, FIVE)
        orders[number] = OrderStatus("shipped", lines, parcels=[(clock.later(), at(origin, 5))])
    assert chain.reconcile(orders.get) == ["1", "2"]
    assert chain.reconcile(orders.get, orders=orders) == []
    assert (net(store), net(store, "north"), mugs(store)) == (0, 0, (0, 0))


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_parcel_ends_its_reservation_elsewhere_in_the_same_command(store, chain, is_interrupted):
    lines = chain.reserve(1, TWO)
    backend = backend_of(store)
    if is_interrupted:
        crash = patch.object(
            backend, "send", wraps=backend.send, side_effect=[DEFAULT, OutcomeUnknown]
        )
        with crash, pytest.raises(OutcomeUnknown):
            answer(chain, "placed", lines, shipped=at("north"))
    answer(chain, "placed", lines, shipped=at("north"))
    (sale,) = store.iter_ledger(reference=chain.reference(1))
    assert sale.seq == store.seq
    assert (mugs(store), mugs(store, "north")) == ((5, 1), (4, 0))


def test_parcel_without_a_location_leaves_the_units_that_a_later_one_names(store, chain, clock):
    chain.reserve(1, at("main") + at("north"))
    answer(chain, "shipped", TWO, parcels=[(clock.later(), ONE), (clock.later(), at("main"))])
    assert (mugs(store), mugs(store, "north")) == ((4, 0), (4, 0))


def test_reported_preorder_leaves_from_where_its_goods_arrived(store, chain):
    chain.reserve(1, LAMP, preorder=True)
    store.receive(LAMP, location="north")
    answer(chain, "shipped", LAMP)
    assert (net(store, sku="LAMP"), net(store, "north", "LAMP")) == (0, 0)


@pytest.mark.parametrize(("units", "expected"), [(2, (3, 5)), (7, (0, 3)), (12, (-2, 0))])
def test_guessed_location_is_warned_of(store, chain, clock, caplog, units, expected):
    answer(chain, "shipped", {"MUG": units}, occurred_at=clock.later())
    assert (net(store), net(store, "north")) == expected
    assert "guessed" in caplog.text


def test_origin_of_a_late_parcel_is_not_guessed_beside_a_short_level(store, chain, clock):
    left = clock.later()
    count(store, clock, 5)
    store.purchase(at("north", 6), happened=True)
    with pytest.raises(InvalidRequest, match="Give the line a location"):
        answer(chain, "shipped", ONE, occurred_at=left)


def test_origin_of_a_late_parcel_is_not_guessed_beside_a_fully_reserved_level(store, chain, clock):
    left = clock.later()
    count(store, clock, 5)
    chain.reserve(2, at("north", 5))
    with pytest.raises(InvalidRequest, match="Give the line a location"):
        answer(chain, "shipped", ONE, occurred_at=left)
    assert (mugs(store), mugs(store, "north")) == ((5, 0), (5, 5))


def test_only_a_request_warns_of_a_reservation_outside_its_locations(store, chain, caplog):
    pickup = Checkout(store, "web", locations=["north"])
    lines = chain.reserve(1, TWO)
    pickup.reserve(1, lines)
    answer(pickup, "placed", ONE)
    assert not caplog.text
    assert pickup.reserve(1, ONE) == (*at("main"),)
    assert "`locations` excludes" in caplog.text
    assert pickup.reserve(1, at("north")) == (*at("north"),)


def test_preorder_does_not_queue_behind_backorders_of_another_location(store, chain):
    store.backorder({"LAMP": 5}, location="north")
    for number in 1, 2:
        chain.reserve(number, LAMP, preorder=True)
    store.receive(LAMP)
    assert chain.reconcile(lambda number: OrderStatus("placed", LAMP)) == ["1"]


def test_preorder_sees_a_changed_queue_with_the_same_totals(store, checkout):
    first = store.backorder(LAMP)
    checkout.reserve(1, LAMP, preorder=True)
    store.receive(LAMP)
    assert checkout.available(1, "LAMP") == 0
    store.execute([calls.release(first), calls.backorder(LAMP)])
    assert checkout.available(1, "LAMP") == 1


# --- times and totals -------------------------------------------------------------------------


def test_parcel_that_is_reported_after_a_later_one_has_its_own_time(store, checkout, clock, caplog):
    checkout.reserve(1, TWO)
    first = clock.later(), ONE
    count(store, clock, 4)
    second = clock.later(), ONE
    answer(checkout, "placed", TWO, parcels=[second])
    for _ in range(2):
        answer(checkout, "shipped", TWO, parcels=[second, first])
    assert (mugs(store), caplog.text) == ((3, 0), "")


def test_parcels_may_be_listed_newest_first(store, checkout, clock):
    checkout.reserve(1, TWO)
    first = clock.later() - timedelta(seconds=1), ONE
    checkout.ship(1, ONE)
    count(store, clock, 4)
    answer(checkout, "shipped", TWO, parcels=[(clock.later(), ONE), first])
    assert mugs(store) == (3, 0)


def test_retry_with_a_new_time_books_nothing(store, checkout, clock, caplog):
    for _ in range(2):
        answer(checkout, "shipped", TWO, occurred_at=clock.later())
    assert (net(store), caplog.text) == (3, "")
    clock.minutes += 24 * 60
    assert answer(checkout, "shipped", TWO, occurred_at=clock.later()) == []
    assert "only a higher total" in caplog.text


def test_total_with_the_time_of_its_last_parcel_is_not_warned_of(store, checkout, clock, caplog):
    store.receive(LAMP)
    checkout.reserve(1, ONE | LAMP)
    checkout.ship(1, ONE, occurred_at=clock.later())
    count(store, clock, 4)
    clock.minutes += 24 * 60
    last = clock.later()
    for _ in range(2):
        answer(checkout, "shipped", ONE | LAMP, occurred_at=last)
    assert (net(store), net(store, sku="LAMP"), caplog.text) == (4, 0, "")
    answer(checkout, "shipped", ONE | LAMP, parcels=[(last, ONE | LAMP)])
    assert "only a higher total" in caplog.text


def test_other_reserved_location_is_no_higher_total(store, chain):
    chain.reserve(1, at("main") + at("north"))
    chain.ship(1, ONE)
    with pytest.raises(ReservationClosed, match="not from 'north'"):
        answer(chain, "placed", TWO, shipped=at("north"))
    assert mugs(store, "north") == (5, 1)


def test_replacement_does_not_block_later_parcels(store, checkout, clock, caplog):
    store.receive(LAMP)
    parcels = []
    for contents in ONE, ONE, LAMP:
        parcels.append((clock.later(), contents))
        answer(checkout, "placed", ONE | LAMP, parcels=parcels)
    assert (net(store), net(store, sku="LAMP")) == (3, 0)
    assert caplog.text.count("Add a replacement") == 1


def test_second_attempt_is_warned_of_until_both_parcels_are_listed(store, checkout, clock, caplog):
    first = clock.later()
    answer(checkout, "shipped", ONE, occurred_at=first)
    clock.later()
    store.reverse(store.seq, reason="returned")
    answer(checkout, "shipped", ONE, occurred_at=first)
    assert not caplog.text
    second = clock.later()
    checkout.reserve(1, ONE)
    answer(checkout, "placed", ONE)
    checkout.ship(1, ONE, occurred_at=second)
    answer(checkout, "shipped", ONE, occurred_at=second)
    assert (net(store), caplog.text.count("list both")) == (5, 4)
    caplog.clear()
    for _ in range(2):
        answer(checkout, "shipped", TWO, parcels=[(first, ONE), (second, ONE)])
    assert (net(store), caplog.text) == (4, "")


def test_count_between_the_stated_and_the_booked_time_is_warned_of(store, checkout, clock, caplog):
    checkout.reserve(1, ONE)
    left = clock.later()
    count(store, clock, 4)
    checkout.ship(1, ONE)
    answer(checkout, "shipped", ONE, occurred_at=left)
    assert "a count lies between" in caplog.text


@pytest.mark.parametrize("is_second_archived", [False, True])
def test_archive_that_hides_which_parcel_is_new_is_warned_of(
    store, checkout, clock, caplog, is_second_archived
):
    checkout.reserve(1, TWO)
    first = clock.later()
    count(store, clock, 4)
    second = clock.later()
    clock.later()
    answer(checkout, "placed", TWO, parcels=[(second if is_second_archived else first, ONE)])
    archive(store, clock)
    if not is_second_archived:
        second = clock.later()
    answer(checkout, "shipped", TWO, parcels=[(first, ONE), (second, ONE)])
    assert ("a count lies between" in caplog.text) == is_second_archived


def test_five_minute_rule_applies_to_ship_but_not_to_a_report(store, checkout, clock, caplog):
    checkout.reserve(2, ONE)
    count(store, clock, 4)
    left = datetime_of(clock()) - timedelta(minutes=1)
    answer(checkout, "shipped", ONE, occurred_at=left)
    assert net(store) == 4
    assert "under five minutes old" in caplog.text
    checkout.ship(2, ONE, occurred_at=left)
    assert net(store) == 3


@pytest.mark.parametrize("is_stock_dated", [False, True])
def test_parcel_before_the_opening_stock_is_booked_with_a_warning(clock, caplog, is_stock_dated):
    friday = clock.later()
    saturday = clock.later()
    clock.later()
    with InventoryStore(clock=clock) as store:
        store.put_item("MUG")
        store.receive(FIVE, occurred_at=friday if is_stock_dated else None)
        answer(Checkout(store, "web", since=friday), "shipped", ONE, occurred_at=saturday)
        assert net(store) == 4
    assert ("`since`" in caplog.text) != is_stock_dated


def test_first_entry_after_an_archive_is_no_opening_stock(store, checkout, clock, caplog):
    archive(store, clock)
    left = clock.later()
    clock.later()
    store.receive(ONE)
    answer(checkout, "shipped", ONE, occurred_at=left)
    assert (net(store), caplog.text) == (5, "")


# --- costs ------------------------------------------------------------------------------------


def function_calls_of(call, *arguments, **options):
    events = Counter()
    sys.setprofile(lambda frame, event, argument: events.update([event]))
    try:
        with suppress(UnknownItem):
            call(*arguments, **options)
    finally:
        sys.setprofile(None)
    return events["call"]


@pytest.mark.slow
@pytest.mark.parametrize("sku", ["MUG", "LAMP", "UNKNOWN-{}"])
def test_work_grows_linearly_with_the_parcels(store, clock, sku):
    work = []
    for size in 40, 160:
        checkout = Checkout(store, f"web-{size}", since=clock.later())
        parcels = [(clock.later(), {sku.format(number): 1}) for number in range(size)]
        lines = Counter(sku.format(number) for number in range(size))
        store.receive({"MUG": size})
        work.append(function_calls_of(answer, checkout, "shipped", lines, parcels=parcels))
    assert work[1] < 5 * work[0]


@pytest.mark.slow
def test_idle_preorders_share_one_reading_of_their_queue(store, checkout, requests_of):
    store.execute([calls.backorder(LAMP, reference=checkout.reference(n)) for n in range(300)])
    store.receive({"LAMP": 250})
    requests = [requests_of(checkout.reserve, n, LAMP, preorder=True) for n in (260, 270, 299)]
    assert requests == [7, 4, 4]
