"""A level is its latest valid count plus the later movements, or the call is rejected."""

from contextlib import suppress
from datetime import timedelta
from itertools import permutations, product
from random import Random
from unittest.mock import patch

import pytest
from support.checked_store import ClockedStore
from support.inventory.archiving import archive_up_to
from support.inventory.inventory_kit import Log, outcome
from support.overwrites import send_overwrite

from distinv import AlreadyExists, QuantityExceeded, Rejected, calls
from distinv.inventory.apply import counting, timeline
from distinv.inventory.protocol.rejections import Reason
from distinv.model import datetime_of
from distinv.wire.batch import ClusterSettings
from distinv.wire.versions import NEWEST_PROTOCOL, Since


def mugs_in(shop):
    return shop.level("MUG").on_hand


@pytest.fixture
def shop():
    with ClockedStore() as shop:
        shop.put_location("kiosk")
        shop.put_item("MUG")
        shop.put_item("CUP")
        shop.receive({"MUG": 20, "CUP": 20})
        yield shop
        assert shop.machine.problems() == []


@pytest.fixture(params=["stocktake", "set_on_hand"])
def count(request, shop):
    def count(units, at=None, before=(), after=()):
        steps = [calls.set_on_hand("MUG", units, force=True, reason="count", occurred_at=at)]
        if request.param == "stocktake":
            sheet = shop.open_count()
            steps = [
                calls.record_count(sheet, {"MUG": units}, occurred_at=at),
                calls.apply_count(sheet),
            ]
        return shop.execute([*before, *steps, *after]).seq

    return count


def test_back_dated_count_keeps_later_sales(shop, count):
    morning = shop.moment()
    shop.purchase({"MUG": 5})
    count(19, morning, before=[calls.purchase({"MUG": 1})])
    assert mugs_in(shop) == 13


def test_superseded_count_applies_once_the_later_count_is_reversed(shop, count):
    monday = shop.moment()
    tuesday = count(11)
    count(18, monday)
    assert mugs_in(shop) == 11
    shop.reverse(tuesday)
    assert mugs_in(shop) == 18


@pytest.mark.parametrize("wrong", [20, 28])
def test_reversed_count_releases_the_delivery_that_it_absorbed(shop, count, wrong):
    delivered = shop.moment()
    seq = count(wrong)
    shop.receive({"MUG": 100}, occurred_at=delivered)
    shop.reverse(seq)
    assert mugs_in(shop) == 120


def test_reversed_count_does_not_revive_a_reversed_delivery(shop, count):
    delivery = shop.receive({"MUG": 100}).seq
    seq = count(28)
    shop.reverse(delivery)
    shop.reverse(seq)
    assert mugs_in(shop) == 20


def test_count_contains_only_the_earlier_operations_of_its_command(shop, count):
    seq = count(10, before=[calls.receive({"MUG": 7})], after=[calls.purchase({"MUG": 1})])
    wrong = count(99)
    redo = shop.reverse(seq).seq
    shop.reverse(wrong)
    assert mugs_in(shop) == 20
    shop.reverse(redo)
    assert mugs_in(shop) == 9


def test_count_contains_a_recent_movement_that_was_entered_before_it(shop, count):
    delivered, counted = shop.moment(1), shop.moment(1)
    shop.receive({"MUG": 5}, occurred_at=delivered)
    count(25, counted)
    assert mugs_in(shop) == 25


def test_count_cannot_lie_in_the_future(shop, count):
    count(20, shop.moment() + timedelta(days=365))
    shop.purchase({"MUG": 5}, occurred_at=shop.moment())
    assert mugs_in(shop) == 15


def test_late_shipment_of_a_backorder_needs_no_stock_if_a_count_contains_it(shop, count):
    order, shipped = shop.backorder({"MUG": 25}), shop.moment()
    count(0)
    assert shop.fulfill(order, occurred_at=shipped).state == "fulfilled"
    assert mugs_in(shop) == 0


def test_count_before_an_overwrite_is_superseded_and_cannot_be_reversed(shop, count):
    seq, then = count(28), shop.moment()
    overwrite = send_overwrite(shop, "MUG", 7).seq
    with pytest.raises(Rejected, match="Count it again"):
        shop.reverse(seq)
    hidden = count(3, then)
    assert mugs_in(shop) == 7
    shop.reverse(overwrite)
    assert mugs_in(shop) == 3
    shop.reverse(hidden)
    shop.reverse(seq)
    assert mugs_in(shop) == 20


def test_overwritten_line_without_a_variance_does_not_prevent_a_reversal(shop):
    shop.record_count(sheet := shop.open_count(), {"MUG": 5, "CUP": 20})
    seq = shop.apply_count(sheet).seq
    send_overwrite(shop, "CUP", 7)
    shop.reverse(seq)
    assert (mugs_in(shop), shop.available("CUP")) == (20, 7)


def test_count_is_rejected_across_a_change_of_unit(shop, count):
    then = shop.moment()
    shop.purchase({"MUG": 20})
    shop.put_item("MUG", unit="box")
    with pytest.raises(Rejected, match="Count it again"):
        count(25, then)


@pytest.mark.slow
def test_count_reads_only_the_history_after_its_time_and_within_a_budget(shop, count, monkeypatch):
    monkeypatch.setattr(timeline, "BUDGET", 500)
    long_ago = shop.moment()
    for _ in range(100):
        shop.receive({"MUG": 1})
    with pytest.raises(Rejected, match="or count again"):
        count(20, long_ago)
    for seq in count(1, shop.moment()), count(2):
        shop.reverse(seq)
    assert mugs_in(shop) == 120


def test_correction_gives_each_operation_its_own_time(shop, count):
    earlier = shop.moment()
    count(20)
    both = [calls.receive({"MUG": 5}, occurred_at=earlier), calls.receive({"MUG": 3})]
    seq = shop.execute(both).seq
    with pytest.raises(Rejected, match="ambiguous"):
        shop.reverse(seq, {"MUG": 2})
    shop.reverse(seq)
    assert mugs_in(shop) == 20


@pytest.mark.slow
def test_late_sale_with_locations_is_rejected_if_the_choice_matters(shop, count):
    options = {"locations": ["kiosk", "main"], "occurred_at": shop.moment()}
    shop.set_on_hand("MUG", 0, location="kiosk", force=True, reason="count")
    with pytest.raises(Rejected, match="Name the location"):
        shop.ship({"MUG": 5}, **options)
    count(15)
    sale = shop.ship({"MUG": 5}, **options).seq
    assert mugs_in(shop) == 15
    shop.reverse(sale, {"MUG": 1})
    assert mugs_in(shop) == 16


def test_late_sale_does_not_fall_back_to_a_location_that_never_had_the_item(shop):
    sold = shop.moment()
    shop.purchase({"MUG": 20})
    shop.set_on_hand("MUG", 0, location="kiosk", force=True, reason="count")
    with pytest.raises(Rejected, match="Name the location"):
        shop.ship({"MUG": 5}, locations=["main", "kiosk"], occurred_at=sold)


def test_count_that_is_reversed_in_parts_never_happened(shop, count):
    delivered = shop.moment()
    seq = count(28)
    shop.receive({"MUG": 100}, occurred_at=delivered)
    shop.reverse(seq, {"MUG": 3})
    assert mugs_in(shop) == 25
    rest = shop.reverse(seq).seq
    assert mugs_in(shop) == 120
    shop.reverse(rest)
    assert mugs_in(shop) == 25


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "seq"),
    [([], 3), ([calls.reverse(3, {"MUG": 3})], 3), ([calls.reverse(3), calls.reverse(4)], 5)],
)
def test_count_of_protocol_3_can_be_reversed_after_the_upgrade(old, seq):
    log, wrong = Log(), calls.set_on_hand("MUG", 28, force=True, reason="count")
    log.append(ClusterSettings(3))
    session, steps = log.open(), [calls.put_item("MUG"), calls.receive({"MUG": 20}), wrong, *old]
    for number, call in enumerate(steps, 1):
        log.send(session, number, call)
    log.append(ClusterSettings(4))
    assert outcome(log.send(session, len(steps) + 1, calls.reverse(seq))).levels[0].on_hand == 20
    assert log.machine.problems() == []


def test_movement_between_two_counts_of_one_command_is_not_lost(shop, count):
    draft = shop.open_count()
    seq = count(10, after=[calls.purchase({"MUG": 1}), calls.record_count(draft, {"MUG": 9})])
    shop.discard_count(draft)
    undo = shop.reverse(seq).seq
    with pytest.raises(Rejected, match="ambiguous"):
        shop.reverse(undo)


@pytest.mark.slow
@pytest.mark.parametrize("is_back_dated", [False, True])
def test_later_of_two_counts_in_one_command_wins_in_any_order_of_applying(
    shop, is_back_dated, monkeypatch
):
    # Stocktakes that were recorded before this rule can still share an item.
    monkeypatch.setattr(Since, "ONE_OPEN_LINE", NEWEST_PROTOCOL + 1)
    for kinds, order in product(product(["sheet", "set"], repeat=2), permutations([5, 7, 99])):
        at, steps, sheets = shop.moment() if is_back_dated else None, [], {}
        for kind, units in zip(kinds, [5, 7], strict=True):
            if kind == "sheet":
                sheets[units] = shop.open_count()
                steps.append(calls.record_count(sheets[units], {"MUG": units}))
            else:
                steps.append(calls.set_on_hand("MUG", units, force=True, reason="count"))
        shop.execute(steps, occurred_at=at)
        shop.reverse(shop.receive({"MUG": 1}))
        sheets[99] = shop.open_count()
        shop.record_count(sheets[99], {"MUG": 99})
        applied = {units: shop.apply_count(sheets[units]) for units in order if units in sheets}
        shop.reverse(applied[99])
        assert mugs_in(shop) == 7, (kinds, order)
        if 7 in applied:
            shop.reverse(applied[7])
            assert mugs_in(shop) == 5, (kinds, order)


def test_partial_reversal_of_counts_at_one_instant_matters_only_for_the_later_one(shop):
    first, second = [calls.set_on_hand("MUG", n, force=True, reason="count") for n in (30, 40)]
    sheet = shop.open_count()
    both = shop.execute([first, second, calls.record_count(sheet, {"MUG": 50})])
    shop.reverse(both, {"MUG": 1})
    assert mugs_in(shop) == 39
    shop.apply_count(sheet)
    shop.reverse(both, {"MUG": 1})
    assert mugs_in(shop) == 50


def test_reversal_of_a_stocktake_searches_only_the_levels_that_have_moved(shop):
    shop.record_count(sheet := shop.open_count(), {"MUG": 5, "CUP": 6})
    applied = shop.apply_count(sheet)
    shop.purchase({"MUG": 1})
    with patch.object(counting, "resolve", wraps=counting.resolve) as resolve:
        shop.reverse(applied)
    assert (resolve.call_count, mugs_in(shop), shop.available("CUP")) == (1, 19, 20)


def test_reversal_of_ordinary_movements_needs_no_search(shop, count):
    sale = shop.purchase({"MUG": 5, "CUP": 5})
    count(12)
    later_sale = shop.purchase({"MUG": 1})
    with patch.object(counting, "resolve", wraps=counting.resolve) as resolve:
        shop.reverse(sale, reason="correction")
        shop.reverse(later_sale)
    assert (resolve.call_count, mugs_in(shop), shop.available("CUP")) == (0, 12, 20)


def test_count_is_rejected_only_if_it_needs_archived_history(shop, count):
    before = shop.moment()
    sale = shop.purchase({"MUG": 5})
    after = shop.moment(minutes=10_000)
    archive_up_to(shop, sale.seq, step_lines=40)
    shop.purchase({"MUG": 1})
    with pytest.raises(Rejected, match="archived or lost"):
        count(19, before)
    seq = count(12, after)
    assert mugs_in(shop) == 11
    shop.reverse(seq)
    assert mugs_in(shop) == 14


@pytest.mark.slow
def test_back_dated_correction_does_not_date_an_archived_mistake(shop, count):
    long_ago = shop.moment()
    count(20)
    mistake = shop.receive({"MUG": 6})
    shop.moment(minutes=10_000)
    second = count(30)
    shop.reverse(mistake.seq, occurred_at=long_ago)
    archive_up_to(shop, mistake.seq, step_lines=40)
    with pytest.raises(Rejected):  # Nothing shows whether the first count saw the mistake.
        shop.reverse(second)
    assert mugs_in(shop) == 30


@pytest.mark.parametrize("reason", [None, "returned", "correction"])
def test_return_to_a_level_that_the_sale_also_counted_keeps_the_count(shop, count, reason):
    shop.transfer({"MUG": 5}, source="main", destination="kiosk")
    both = count(12, before=[calls.purchase({"MUG": 2}, location="kiosk")])
    shop.reverse(both, location="main", reason=reason)
    assert (mugs_in(shop), shop.machine.problems()) == (14, [])


@pytest.mark.slow
def test_command_pays_only_once_for_reading_its_own_operations(shop, monkeypatch):
    monkeypatch.setattr(timeline, "BUDGET", 1_000)
    about = {"force": True, "reason": "count", "occurred_at": shop.moment()}
    steps = []
    for sku in map(str, range(30)):
        steps += calls.put_item(sku), calls.receive({sku: 1}), calls.set_on_hand(sku, 5, **about)
    assert {level.on_hand for level in shop.execute(steps).levels} == {6}


@pytest.mark.slow
def test_restoring_allowances_is_within_the_budget(shop, monkeypatch):
    lines = dict.fromkeys(map(str, range(40)), 1)
    shop.execute([*map(calls.put_item, lines), calls.receive(lines)])
    sale = shop.purchase(lines).seq
    undo = [calls.reverse(shop.reverse(sale, {sku: 1}).seq) for sku in lines]
    monkeypatch.setattr(timeline, "BUDGET", 1_000)
    with pytest.raises(Rejected, match="fewer lines"):
        shop.execute(undo)
    shop.execute(undo[:5])


def test_return_replaces_a_plain_reversal_that_restocked_nothing(shop, count):
    sale = shop.purchase({"MUG": 3}).seq
    count(17)
    with patch.object(Since, "REASON_AFTER_COUNT", 99):  # Older protocols accept this call.
        shop.reverse(sale)
    assert mugs_in(shop) == 17
    shop.reverse(sale, {"MUG": 1}, reason="returned")
    shop.reverse(sale, reason="returned")
    with pytest.raises(AlreadyExists):
        shop.reverse(sale, reason="returned")
    assert mugs_in(shop) == 20


@pytest.mark.parametrize("how", [{}, {"restock": False}, {"location": "kiosk"}])
def test_reversing_a_return_restores_as_much_allowance_as_it_reverses(shop, how):
    sale = shop.purchase({"MUG": 3}).seq
    mistake = shop.reverse(sale, {"MUG": 3}, **how).seq
    shop.reverse(mistake, {"MUG": 1})
    with pytest.raises(QuantityExceeded):
        shop.reverse(sale, {"MUG": 2})
    rest = shop.reverse(mistake).seq
    shop.reverse(sale, {"MUG": 3})
    with pytest.raises(QuantityExceeded):
        shop.reverse(rest)
    assert (mugs_in(shop), shop.available("MUG")) == (20, 20)


@pytest.mark.parametrize("sku", ["MUG", "CUP"])
def test_item_that_left_in_an_exchange_can_be_returned_once(shop, count, sku):
    sale = shop.purchase({sku: 1}).seq
    exchange = shop.execute([calls.reverse(sale, {sku: 1}), calls.ship({"MUG": 1})]).seq
    count(19)
    shop.reverse(exchange, {"MUG": 1})
    with pytest.raises(QuantityExceeded, match=r"left to reverse\."):
        shop.reverse(exchange, reason="returned")
    assert (mugs_in(shop), shop.available("CUP")) == (20, 20)


def test_protocol_3_return_that_is_called_a_correction_has_no_certain_time():
    log = Log()
    log.set_voters()
    session = log.open()
    log.append(ClusterSettings(3))
    steps = [
        calls.put_item("MUG"),
        calls.receive({"MUG": 9}),
        calls.purchase({"MUG": 4}),
        calls.set_on_hand("MUG", 5, force=True, reason="count"),
        calls.reverse(3, location="main", reason="correction"),
    ]
    for number, call in enumerate(steps, 1):
        log.send(session, number, call)
    log.append(ClusterSettings(4))
    assert outcome(log.send(session, 6, calls.reverse(5))).reason == Reason.HISTORY_UNCERTAIN


def test_protocol_3_reversal_of_more_than_was_shipped_leaves_nothing_to_return():
    log = Log()
    log.append(ClusterSettings(3))
    session = log.open()
    both = calls.execute([calls.purchase({"MUG": 2}), calls.adjust("MUG", -5, reason="damaged")])
    steps = [calls.put_item("MUG"), calls.receive({"MUG": 9}), both, calls.reverse(3, {"MUG": 4})]
    for number, call in enumerate(steps, 1):
        log.send(session, number, call)
    log.append(ClusterSettings(4))
    returned = outcome(log.send(session, 5, calls.reverse(3, location="main")))
    assert returned.reason == Reason.NOT_RETURNABLE
    assert outcome(log.send(session, 6, calls.reverse(3))).levels[0].on_hand == 9


@pytest.mark.parametrize(("received", "sold"), [(6, 2), (2, 6)])
def test_partial_undo_restores_only_the_units_that_it_moves(shop, received, sold):
    both = shop.execute([calls.receive({"MUG": received}), calls.purchase({"MUG": sold})])
    shop.reverse(shop.reverse(both), {"MUG": 2})
    shop.reverse(both)
    assert mugs_in(shop) == 20


def test_part_that_equals_the_net_change_is_not_the_whole_command(shop, count):
    late = calls.receive({"MUG": 2}, occurred_at=shop.moment())
    count(20)
    both = shop.execute([late, calls.purchase({"MUG": 5})])
    with pytest.raises(Rejected, match="ambiguous"):
        shop.reverse(both, {"MUG": 3}, reason="correction")
    shop.reverse(shop.reverse(both))
    shop.reverse(both)
    assert mugs_in(shop) == 20


def test_partial_undo_of_a_reversal_that_moved_nothing_restores_nothing(shop):
    both = shop.execute([calls.receive({"MUG": 4}), calls.purchase({"MUG": 4})])
    shop.reverse(shop.reverse(both), {"MUG": 3})
    with pytest.raises(AlreadyExists):
        shop.reverse(both)


def test_undone_exchange_can_only_be_redone_as_a_whole(shop):
    delivery = shop.receive({"MUG": 4})
    exchange = shop.execute([calls.reverse(delivery.seq, {"MUG": 1}), calls.purchase({"MUG": 3})])
    undo = shop.reverse(exchange)
    with pytest.raises(Rejected, match="Use adjust"):
        shop.reverse(undo, {"MUG": 1})
    for each in (undo, exchange, delivery):
        shop.reverse(each)
    assert mugs_in(shop) == 20


def drift_after_reversing_everything(shop, seed):
    """Book and partly reverse at random, and then reverse the rest of every booking."""
    random, bookings, seqs = Random(seed), [], []
    before = shop.receive({"MUG": 1000}).levels[0].on_hand
    for _ in range(14):
        kinds = random.choices([calls.receive, calls.purchase], k=random.choice([0] * 6 + [1, 2]))
        steps = [kind({"MUG": random.randint(1, 5)}) for kind in kinds]
        if seqs and (not steps or random.random() < 0.5):
            lines = random.choice([None, {"MUG": random.randint(1, 3)}])
            steps.append(calls.reverse(random.choice(seqs[-3:]), lines))
        with suppress(Rejected):
            seqs += [shop.execute(steps).seq] if steps else []
            bookings += seqs[-1:] if kinds else []
    for seq in reversed(bookings):
        with suppress(AlreadyExists):
            shop.reverse(seq)
    return mugs_in(shop) - before


@pytest.mark.slow
def test_reversing_the_rest_of_every_booking_restores_the_level(shop):
    drifts = set()
    for seed in [*range(20), 81, 281, 763, 811, 1451]:
        with suppress(Rejected):  # A later booking may have used what a reversal needs.
            drifts.add(drift_after_reversing_everything(shop, seed))
    assert drifts == {0}


def test_archived_sale_cannot_be_returned_twice(shop):
    sale = shop.purchase({"MUG": 5})
    shop.moment(minutes=10_000)
    undo = shop.reverse(shop.reverse(sale, reason="returned"))
    second = shop.reverse(sale, reason="returned")
    archive_up_to(shop, sale.seq, step_lines=40)
    with pytest.raises(Rejected, match="Use adjust"):
        shop.reverse(undo)
    shop.reverse(second)
    assert mugs_in(shop) == 15


def test_partly_undone_write_off_of_an_archived_sale_has_nothing_left(shop):
    sale = shop.purchase({"MUG": 5})
    shop.moment(minutes=10_000)
    shop.reverse(write_off := shop.reverse(sale, restock=False), {"MUG": 2})
    archive_up_to(shop, sale.seq, step_lines=40)
    with pytest.raises(QuantityExceeded):
        shop.reverse(write_off)


def test_write_off_from_a_command_that_received_more_is_reversed_unit_by_unit(shop):
    sale = shop.execute([calls.receive({"MUG": 6}), calls.purchase({"MUG": 3})])
    mistake = shop.reverse(sale.seq, restock=False)
    shop.reverse(mistake.seq, lines={"MUG": 1})
    with pytest.raises(QuantityExceeded):
        shop.reverse(sale.seq, lines={"MUG": 2}, reason="returned")
    shop.reverse(mistake.seq, lines={"MUG": 2})
    shop.reverse(sale.seq, lines={"MUG": 3}, reason="returned")
    assert mugs_in(shop) == 26


def test_two_write_offs_in_one_command_are_counted_once_each(shop):
    sale = shop.purchase({"MUG": 5})
    mistake = shop.execute([calls.reverse(sale.seq, lines={"MUG": 2}, restock=False)] * 2)
    with pytest.raises(QuantityExceeded, match="4 left"):
        shop.reverse(mistake.seq, lines={"MUG": 5})


@pytest.mark.slow
def test_partial_reversal_reaches_the_sale_through_a_series_of_reversals(shop):
    sale = shop.purchase({"MUG": 6})
    again = shop.reverse(shop.reverse(shop.reverse(sale, {"MUG": 2})))
    shop.reverse(again, {"MUG": 1})
    shop.reverse(sale)
    assert mugs_in(shop) == 20


@pytest.mark.slow
def test_renaming_an_item_does_not_make_its_history_more_expensive(shop, count, monkeypatch):
    monkeypatch.setattr(timeline, "BUDGET", 1_500)
    morning = shop.moment()
    for _ in range(100):
        shop.receive({"MUG": 1})
    shop.put_item("MUG", name="Mug")
    count(19, morning)
    assert mugs_in(shop) == 119


@pytest.mark.parametrize("reason", ["count", "correction"])
def test_receipt_lists_a_superseded_set_on_hand_also_when_it_is_replayed(shop, reason):
    about = {"reason": "count", "occurred_at": shop.moment(), "idempotency_key": "monday"}
    assert not send_overwrite(shop, "MUG", 20, reason=reason).superseded
    for _ in range(2):
        (line,) = send_overwrite(shop, "MUG", 18, **about).superseded
        assert (line.sku, line.counted, line.superseded, mugs_in(shop)) == ("MUG", 18, True, 20)


def apply_after_upgrade(steps_of):
    """Run commands an hour apart under protocol 3, and apply their stocktake under protocol 4."""
    log, hour = Log(), 3_600_000_000
    log.append(ClusterSettings(3))
    opening = [calls.put_item("MUG"), calls.receive({"MUG": 20}), calls.open_count()]
    steps = [calls.execute(opening), *steps_of(datetime_of(log.now_us + hour + 1))]
    for nonce, call in enumerate(steps, 1):
        log.now_us += hour
        log.send(log.open(nonce), 1, call)
    log.append(ClusterSettings(4))
    result = outcome(log.send(log.open(999), 1, calls.apply_count(1)))
    assert log.machine.problems() == []
    return result


@pytest.mark.slow
def test_back_dated_line_of_protocol_3_keeps_later_sales_or_is_rejected(monkeypatch):
    def steps(morning):
        sales = [calls.purchase({"MUG": 1})] * 5
        return [*sales, calls.record_count(1, {"MUG": 19}, occurred_at=morning)]

    assert apply_after_upgrade(steps).levels[0].on_hand == 14
    monkeypatch.setattr(timeline, "BUDGET", 100)
    assert apply_after_upgrade(steps).reason == Reason.HISTORY_TOO_LONG


def test_line_that_protocol_3_superseded_by_an_earlier_count_is_applied():
    def steps(morning):
        earlier = calls.set_on_hand("MUG", 18, force=True, reason="count", occurred_at=morning)
        return [calls.record_count(1, {"MUG": 11}), earlier]

    assert apply_after_upgrade(steps).levels[0].on_hand == 11


def test_ordinary_line_of_protocol_3_does_not_need_the_later_history(monkeypatch):
    monkeypatch.setattr(timeline, "BUDGET", 100)
    steps = [calls.record_count(1, {"MUG": 19}), *[calls.purchase({"MUG": 1})] * 5]
    assert apply_after_upgrade(lambda _: steps).levels[0].on_hand == 14
