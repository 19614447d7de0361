"""Changes to a reservation at the limits of its size, its quantities and its deadline."""

import msgspec
from support.inventory.till_log import TillLog

from distinv import calls
from distinv.api import query_builders as queries
from distinv.config import SECOND


def with_cart(**limits):
    """Return a log with stock of A, B and C, and a reservation of one A and one B."""
    log = TillLog(protocol=3)
    log.stock(A=5, B=5, C=5)
    cart = log.run(calls.reserve({"A": 1, "B": 1}))
    log.configure(3, **limits)
    return log, cart


def test_amendment_cannot_add_a_line_beyond_the_limit_for_all_reservations():
    log, cart = with_cart(reservations_max=2)
    error = log.rejection(calls.amend(cart.id, {"A": 1, "B": 1, "C": 1}))
    assert str(error).startswith("2 lines of reservations are open")


def test_amendment_that_adds_no_line_is_accepted_after_the_limit_was_lowered():
    log, cart = with_cart(reservations_max=1)
    assert [line.sku for line in log.run(calls.amend(cart.id, {"A": 2, "C": 1})).lines] == [
        "A",
        "C",
    ]


def test_open_and_shipped_levels_together_may_reach_the_line_limit():
    log, cart = with_cart(lines_per_command=2)
    log.run(calls.fulfill(cart, {"A": 1}))
    assert len(log.run(calls.amend(cart.id, {"A": 1, "B": 2})).lines) == 2
    error = log.rejection(calls.amend(cart.id, {"B": 2, "C": 1}))
    assert str(error) == "A command has at most 2 lines, not 3."


def test_names_of_the_levels_of_a_reservation_may_take_half_of_effects_bytes():
    log, shipped = TillLog(protocol=3), ["A" * 128, "B" * 128, "C" * 128]
    log.stock(**dict.fromkeys([*shipped, "D"], 5))
    cart = log.run(calls.reserve(dict.fromkeys([*shipped, "D"], 1)))
    log.run(calls.fulfill(cart, dict.fromkeys(shipped, 1)))
    size = len(msgspec.msgpack.encode([(sku, "main") for sku in [*shipped, "D"]]))
    log.configure(3, effects_bytes=2 * size - 1)
    assert log.rejection(calls.amend(cart.id, {"D": 2})).reason == "too_much_work"
    log.configure(3, effects_bytes=2 * size)
    assert log.run(calls.amend(cart.id, {"D": 2})).lines[0].quantity == 2


def test_shipped_units_of_a_reservation_may_add_up_to_level_max():
    log, cart = with_cart(level_max=2)
    log.run(calls.amend(cart.id, {"A": 3}))
    log.run(calls.fulfill(cart, {"A": 1}))
    assert log.run(calls.fulfill(cart, {"A": 1})).fulfilled[0].quantity == 2
    assert log.rejection(calls.fulfill(cart)).reason == "level_overflow"


def test_shipment_has_the_reference_of_its_reservation_unless_it_has_its_own():
    log = TillLog(protocol=3)
    log.stock(A=5)
    cart = log.run(calls.reserve({"A": 2}, reference="order"))
    log.run(calls.fulfill(cart, {"A": 1}, reference="parcel"))
    log.run(calls.fulfill(cart))
    entries = log.read(queries.ledger()).items
    assert [entry.reference for entry in entries] == [None, "parcel", "order"]


def test_reservation_that_awaits_its_expiry_counts_as_expired_from_its_deadline_on():
    log = TillLog(protocol=2, reservations_expired=0)
    log.stock(A=5)
    in_time, too_late = (log.run(calls.reserve({"A": 1}, ttl=1)) for _ in range(2))
    log.now_us += SECOND - 1
    assert log.run(calls.commit(in_time)).state == "committed"
    log.now_us += 1
    assert log.rejection(calls.commit(too_late)).reason == "reservation_expired"
