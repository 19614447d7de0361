"""The servers refuse a delivery that may be booked already, or whose time or place loses goods."""

from datetime import timedelta

import pytest
from support.inventory.archiving import archive_up_to
from support.inventory.incoming_shop import lines_of, on_hand, send_truck
from support.inventory.till_log import TillLog

from distinv import Line, Rejected, StaleVersion, calls
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.deliveries import refusal_of
from distinv.inventory.apply import timeline
from distinv.inventory.protocol.queries import DeliveryQuery, encode_query
from distinv.inventory.protocol.query_results import Number, decode_query_result
from distinv.wire.batch import SessionCommand

HOUR = timedelta(hours=1)
MINUTE = timedelta(minutes=1)
POTS = {"POT": 4}
NOTE = {"against": "PO-7", "reference": "DN-1"}


@pytest.fixture
def order(shop):
    shop.expect({"POT": 20, "CUP": 5}, reference="PO-7")


def refused(method, *arguments, **options):
    with pytest.raises(Rejected) as caught:
        method(*arguments, **options)
    return caught.value.reason


def count(shop, quantity, location, sku="MUG", **options):
    shop.set_on_hand(sku, quantity, location=location, force=True, reason="count", **options)


# --- where the goods belong -------------------------------------------------------------------


def test_delivery_of_expected_goods_must_say_where_it_belongs(shop, order):
    shop.expect({"POT": 1}, reference="PO-6")
    shop.expect({"POT": 1}, reference="PO-5", location="berlin")
    shop.expect({"CUP": 1}, reference="PO-4")
    with pytest.raises(Rejected, match=r'in PO-6, PO-7\. .*against="PO-6".*against="none"'):
        shop.receive({"MUG": 1, "POT": 4}, reference="DN-1")
    shop.receive({"MUG": 1, "POT": 4}, reference="DN-1", against="none")
    assert (on_hand(shop, "POT"), lines_of(shop, "PO-7")["POT"]) == ({"main": 4}, (20, 0, 20))


def test_refusal_names_only_a_few_records(shop):
    for number in range(7):
        shop.expect(POTS, reference=f"PO-{number}")
    with pytest.raises(Rejected, match=r"PO-3, PO-4, \.\.\."):
        shop.receive(POTS)


@pytest.mark.parametrize(
    "options", [{"happened": True}, {"reason": "returned"}, {"location": "berlin"}]
)
def test_report_return_or_other_location_needs_no_record(shop, order, options):
    shop.receive(POTS, **options)
    assert lines_of(shop, "PO-7")["POT"] == (20, 0, 20)


def test_kit_needs_the_record_of_its_parts(shop, order):
    shop.put_item("SET", components={"POT": 2})
    assert refused(shop.receive, {"SET": 1}) == "record_needed"
    shop.receive({"SET": 1}, against="none")
    assert on_hand(shop, "POT") == {"main": 2}


def test_none_keeps_the_locations_of_the_lines(shop, order):
    shop.receive([Line("POT", 1), Line("POT", 2, "main")], location="berlin", against="none")
    assert on_hand(shop, "POT") == {"berlin": 1, "main": 2}


def test_reference_settles_its_record_in_spite_of_none(shop, order):
    shop.receive(POTS, reference="PO-7", against="none")
    assert lines_of(shop, "PO-7")["POT"] == (20, 4, 16)


def test_delivery_elsewhere_must_leave_the_backorders_covered(shop, order):
    shop.backorder({"POT": 15}, at_most="incoming")
    elsewhere = {"against": "PO-7", "location": "berlin"}
    assert refused(shop.receive, {"POT": 6}, **elsewhere) == "promised_at_destination"
    shop.receive([Line("POT", 5), Line("POT", 3, "main"), Line("MUG", 1)], **elsewhere)
    assert shop.level("POT").uncovered == 0
    shop.receive({"POT": 1}, against="PO-7", location="damaged")
    shop.receive({"POT": 1}, happened=True, **elsewhere)
    assert shop.level("POT").uncovered == 2


# --- delivery notes ---------------------------------------------------------------------------


def test_note_is_booked_once_unless_it_has_a_second_pallet(shop, order):
    first = shop.receive(POTS, **NOTE)
    with pytest.raises(Rejected, match=f"seq {first.seq}.*happened=True"):
        shop.receive([Line("POT", 1), Line("POT", 3)], location="berlin", **NOTE)
    shop.receive({"POT": 3}, **NOTE)
    shop.receive(POTS, against="PO-7", reference="DN-2")
    shop.receive(POTS, happened=True, **NOTE)
    assert on_hand(shop, "POT") == {"main": 15}


def test_note_of_a_shipment_is_booked_once(shop):
    send_truck(shop)
    shop.receive({"MUG": 5}, against="truck", reference="DN-1")
    assert refused(shop.receive, {"MUG": 5}, against="truck", reference="DN-1") == "note_is_booked"


@pytest.mark.parametrize("reference", [None, "PO-7", "unnumbered"])
def test_equal_deliveries_without_a_note_number_are_booked(shop, order, reference):
    for _pallet in range(2):
        shop.receive(POTS, against="PO-7", reference=reference)
    assert on_hand(shop, "POT") == {"main": 8}


def test_note_number_belongs_to_one_record(shop, order):
    shop.expect({"POT": 20}, reference="PO-8")
    shop.receive({"POT": 1}, against="PO-8")
    shop.receive(POTS, **NOTE)
    shop.ship({"MUG": 1}, reference="DN-1")
    shop.receive(POTS, against="PO-8", reference="DN-1")
    assert on_hand(shop, "POT") == {"main": 9}


def test_note_is_booked_again_only_after_all_of_it_is_reversed(shop, order):
    shop.receive({"POT": 1}, against="PO-7")
    first = shop.receive(POTS, **NOTE)
    shop.reverse(first.seq, {"POT": 1}, reference="DN-1")
    assert refused(shop.receive, POTS, **NOTE) == "note_is_booked"
    shop.reverse(first.seq)
    shop.receive(POTS, **NOTE)
    assert on_hand(shop, "POT") == {"main": 5}


def test_note_in_several_operations_is_recognized_whole_and_in_parts(shop, order):
    shop.execute([calls.receive(POTS, **NOTE), calls.receive({"CUP": 1}, **NOTE)])
    for lines in POTS, POTS | {"CUP": 1}:
        assert refused(shop.receive, lines, **NOTE) == "note_is_booked"


def test_batches_of_one_import_are_not_compared(shop, order):
    for key in "monday:1", "monday:2":
        shop.receive(POTS, idempotency_key=key, note="import monday", **NOTE)
    again = {"idempotency_key": "tuesday:1", "note": "import tuesday"}
    assert refused(shop.receive, POTS, **again, **NOTE) == "note_is_booked"
    shop.receive({"CUP": 1}, idempotency_key="delivery:17", **NOTE)
    assert refused(shop.receive, {"CUP": 1}, idempotency_key="delivery:18", **NOTE)


def test_note_that_an_import_has_sent_in_batches_is_recognized_whole(shop, order):
    for key, lines in ("monday:1", POTS), ("monday:2", {"CUP": 1}):
        shop.receive(lines, idempotency_key=key, note="import monday", **NOTE)
    assert refused(shop.receive, POTS | {"CUP": 1}, **NOTE) == "note_is_booked"
    for pots in 1, 2, 3:  # Pallets that were entered by hand are not added up.
        shop.receive({"POT": pots}, against="PO-7", reference="DN-2")


def test_search_for_a_note_gives_up_instead_of_refusing(shop, order, monkeypatch):
    shop.receive(POTS, **NOTE)
    monkeypatch.setattr(timeline, "BUDGET", 0)
    shop.execute([calls.receive(POTS, **NOTE)] * 2)
    assert on_hand(shop, "POT") == {"main": 12}


def test_false_candidate_of_the_index_is_passed_over(shop, order, monkeypatch):
    other = shop.receive(POTS, against="PO-7", reference="DN-0")
    ledger = type(shop.machine._tables.ledger)
    with monkeypatch.context() as patch:
        patch.setattr(ledger, "seqs_of_reference", lambda *_, **__: iter([other.seq]))
        assert preview(shop, calls.receive(POTS, **NOTE)) is None


# --- times ------------------------------------------------------------------------------------


def test_arrival_cannot_precede_the_stated_time_of_its_dispatch(shop):
    now = shop.wait(1)
    shop.dispatch({"MUG": 6}, "main", "hamburg", reference="truck", occurred_at=now - 5 * HOUR)
    early = {"occurred_at": now - 5 * HOUR - 6 * MINUTE}
    for happened in False, True:
        reason = refused(shop.receive, {"MUG": 1}, against="truck", happened=happened, **early)
        assert reason == "arrives_before_dispatch"
    reason = refused(shop.close_incoming, "truck", goods="returned", **early)
    assert reason == "arrives_before_dispatch"
    shop.receive({"MUG": 6}, against="truck", occurred_at=now - 5 * HOUR - 5 * MINUTE)


@pytest.mark.parametrize(
    ("age", "key"),
    [(None, None), (-HOUR, None), (timedelta(seconds=1.5), "page-1")],
    ids=["no time", "ahead", "queued"],
)
def test_undated_dispatch_refuses_only_an_arrival_before_a_count(shop, age, key):
    now = shop.wait(1)
    count(shop, 0, "hamburg", occurred_at=now - 24 * HOUR)
    time = None if age is None else now - age
    route = {"MUG": 6}, "main", "hamburg"
    seq = shop.dispatch(*route, reference="truck", occurred_at=time, idempotency_key=key).seq
    with pytest.raises(Rejected, match=f"reverse seq {seq}, and dispatch"):
        shop.receive({"MUG": 3}, against="truck", occurred_at=now - 48 * HOUR)
    shop.receive({"MUG": 3}, against="truck", occurred_at=now - 48 * HOUR, late="apply")
    shop.receive({"MUG": 3}, against="truck", occurred_at=now - 2 * HOUR)
    assert on_hand(shop) == {"main": 14, "hamburg": 6}


def test_time_that_was_typed_on_the_page_is_a_stated_one(shop):
    left = shop.wait(1).replace(second=0) - HOUR
    route = {"MUG": 6}, "main", "hamburg"
    shop.dispatch(*route, reference="truck", occurred_at=left, idempotency_key="page-1")
    assert refused(shop.receive, {"MUG": 6}, against="truck", occurred_at=left - HOUR)


def test_arrival_is_compared_with_its_own_dispatch_of_a_command(shop):
    now = shop.wait(1)
    vans = [
        calls.dispatch({"MUG": 1}, "main", "hamburg", reference=name, occurred_at=now - age)
        for name, age in (("late", HOUR), ("early", 9 * HOUR))
    ]
    shop.execute(vans)
    shop.receive({"MUG": 1}, against="early", occurred_at=now - 5 * HOUR)
    assert refused(shop.receive, {"MUG": 1}, against="late", occurred_at=now - 5 * HOUR)


def test_dispatch_that_is_archived_counts_as_undated(shop):
    left = shop.wait(1) - HOUR
    shop.dispatch({"MUG": 6}, "main", "hamburg", reference="truck", occurred_at=left)
    shop.wait(timedelta(days=30).total_seconds())
    archive_up_to(shop, shop.seq)
    shop.receive({"MUG": 6}, against="truck", occurred_at=left - HOUR)
    assert on_hand(shop)["hamburg"] == 6


@pytest.mark.parametrize("against", [None, "PO-8"])
@pytest.mark.parametrize("is_applied", [True, False], ids=["applied", "open"])
def test_delivery_just_before_a_count_is_not_added_again(shop, against, is_applied):
    if against:
        shop.expect({"MUG": 5}, reference=against)
    arrived = shop.wait(1)
    shop.wait(60)
    stocktake = shop.open_count()
    shop.record_count(stocktake, {"MUG": 25})
    if is_applied:
        shop.apply_count(stocktake)
    shop.wait(120)
    with pytest.raises(Rejected, match=r"happened=True.*give no time"):
        shop.receive({"MUG": 5}, against=against, occurred_at=arrived)
    shop.receive({"MUG": 5}, against=against, occurred_at=arrived, happened=True)
    if not is_applied:
        shop.apply_count(stocktake)
    assert on_hand(shop) == {"main": 25}


def test_recent_delivery_after_the_count_and_recent_sale_are_booked(shop):
    before = shop.wait(1)
    shop.wait(1)
    count(shop, 20, "main")
    shop.receive({"MUG": 5}, occurred_at=shop.wait(1))
    shop.ship({"MUG": 1}, occurred_at=before)
    assert on_hand(shop) == {"main": 24}


def test_shipment_that_came_back_just_before_a_count_waits(shop):
    send_truck(shop)
    back = shop.wait(1)
    shop.wait(1)
    count(shop, 20, "main")
    returned = {"goods": "returned", "occurred_at": back}
    assert refused(shop.close_incoming, "truck", **returned) == "counted_since_return"
    shop.wait(300)
    shop.close_incoming("truck", **returned)
    assert on_hand(shop) == {"main": 20}


# --- editing an order -------------------------------------------------------------------------


def test_order_is_changed_only_in_the_version_that_was_read(shop):
    shop.expect(POTS, reference="PO-7", if_version=0)
    read = shop.get_incoming("PO-7").version
    edit = {"reference": "PO-7", "idempotency_key": "edit"}
    saved = shop.expect({"POT": 5}, if_version=read, **edit)
    for version in 0, read:
        with pytest.raises(StaleVersion, match=f"has version {saved.seq}"):
            shop.expect({"POT": 6}, reference="PO-7", if_version=version)
    assert shop.expect({"POT": 5}, if_version=saved.seq, **edit).replayed
    assert shop.expect({"POT": 5}, update=True, **edit).replayed
    assert lines_of(shop, "PO-7") == {"POT": (5, 0, 5)}


# --- previews ---------------------------------------------------------------------------------


def delivery_query(call):
    return DeliveryQuery(call.operations[0], "", 0)


def preview(shop, call):
    refusal = run_now(refusal_of(backend_of(shop), call.operations[0]))
    return refusal and refusal.reason


def test_preview_gives_the_refusal_of_a_checked_delivery_and_changes_nothing(shop, order):
    shop.put_item("SET", components={"POT": 2})
    shop.receive(POTS, **NOTE)
    before = shop.seq, shop.state_digest()
    assert preview(shop, calls.receive({"SET": 2}, happened=True, **NOTE)) == "note_is_booked"
    assert preview(shop, calls.receive(POTS)) == "record_needed"
    for passing in {"reference": "PO-7"}, {"against": "none"}, {"against": "PO-9"}:
        assert preview(shop, calls.receive(POTS, **passing)) is None
    assert preview(shop, calls.receive({"JUG": 1})) is None
    assert (shop.seq, shop.state_digest()) == before


# --- release 3.0 ------------------------------------------------------------------------------


def log_with_order(protocol):
    log = TillLog(protocol=protocol)
    log.run(calls.put_item("POT"))
    log.run(calls.expect({"POT": 20}, reference="PO-7"))
    return log


def test_protocol_11_refuses_nothing_new():
    log = log_with_order(11)
    for call in calls.receive(POTS), *[calls.receive(POTS, **NOTE)] * 2:
        log.run(call)
        answer = log.machine.query(encode_query(delivery_query(call)))
        assert isinstance(decode_query_result(answer), Number)
    assert log.run(calls.receive(POTS, against="none")).levels[0].on_hand == 16


def test_client_of_release_3_is_not_refused_and_its_delivery_is_replayed():
    log = log_with_order(12)
    plain = calls.receive(POTS, idempotency_key="monday")
    log.number += 1
    (applied,) = log.append(SessionCommand(log.session, log.number, 0, plain.encode()))
    assert not plain.value(applied.result).replayed
    assert log.run(plain).replayed
    assert log.run(calls.receive(POTS, against="none", idempotency_key="monday")).replayed
