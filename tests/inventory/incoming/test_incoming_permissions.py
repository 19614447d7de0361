"""The rights and locations that a credential needs for orders and shipments."""

import pytest
from support.inventory.incoming_shop import send_truck
from support.inventory.till_log import TillLog

from distinv import Line, calls
from distinv.credentials import RIGHTS, make_claims
from distinv.inventory.protocol.commands import decode_command_untrusted

ONE = {"MUG": 1}
LOCATIONS = {"main", "hamburg", "berlin"}
NEEDS = {
    "expect": (calls.expect(ONE, reference="PO-8"), "receive", {"main"}),
    "update": (calls.expect(ONE, reference="PO-7", update=True), "receive", {"hamburg"}),
    "move an order": (
        calls.expect(ONE, reference="PO-7", location="berlin", update=True),
        "receive",
        {"hamburg", "berlin"},
    ),
    "dispatch": (calls.dispatch(ONE, "berlin", "main", reference="van"), "receive", {"berlin"}),
    "arrive": (calls.receive(ONE, against="truck"), "receive", {"hamburg"}),
    "elsewhere": (
        calls.receive(ONE, against="truck", location="berlin"),
        "receive",
        {"hamburg", "berlin"},
    ),
    "located line": (
        calls.receive([Line("MUG", 1), Line("MUG", 1, "berlin")], against="PO-7"),
        "receive",
        {"hamburg", "berlin"},
    ),
    "close": (calls.close_incoming("PO-7"), "receive", {"hamburg"}),
    "lost": (calls.close_incoming("truck", goods="lost"), "count", {"hamburg"}),
    "returned": (calls.close_incoming("truck", goods="returned"), "receive", {"main"}),
    "preorder": (calls.backorder(ONE, location="berlin", at_most="incoming"), "sell", {"berlin"}),
}


def assert_needs(shop, call, right, locations):
    command = decode_command_untrusted(call.encode())

    def denial(rights, allowed):
        claims = make_claims("clerk", rights, locations=sorted(allowed))
        return shop.machine.check_command_access(command, claims)

    assert denial(right, locations) == ""
    assert denial([other for other in RIGHTS if other != right], ())
    for location in locations:
        assert denial(right, LOCATIONS - {location})


@pytest.mark.parametrize(("call", "right", "locations"), NEEDS.values(), ids=NEEDS)
def test_call_needs_exactly_its_right_and_locations(shop, call, right, locations):
    shop.expect({"MUG": 5}, reference="PO-7", location="hamburg")
    send_truck(shop)
    assert_needs(shop, call, right, locations)


def test_reversal_needs_the_location_of_the_original_command(shop):
    dispatch = send_truck(shop)
    arrival = shop.receive(ONE, against="truck", location="berlin").seq
    loss = shop.close_incoming("truck", goods="lost").seq
    needs = {dispatch: {"main"}, arrival: {"hamburg", "berlin"}, loss: {"hamburg"}}
    for seq, locations in needs.items():
        assert_needs(shop, calls.reverse(seq), "count", locations)


def test_arrival_elsewhere_is_allowed_before_protocol_12_and_its_retry_afterwards():
    log = TillLog(protocol=11)
    log.run(calls.execute([calls.put_item("MUG"), calls.put_location("berlin")]))
    log.run(calls.expect({"MUG": 5}, reference="PO-7"))
    claims = make_claims("clerk", "receive", locations=["berlin"])

    def arrival(key):
        return calls.receive(ONE, against="PO-7", location="berlin", idempotency_key=key)

    def denial(key):
        command = decode_command_untrusted(arrival(key).encode())
        return log.machine.check_command_access(command, claims)

    assert denial("first") == ""
    log.run(arrival("first"))
    log.configure(12)
    assert denial("first") == ""
    assert "not at main, which expects the goods of PO-7" in denial("second")


def test_denial_of_a_mistyped_reference_names_the_reference_as_a_cause(shop):
    send_truck(shop)
    command = decode_command_untrusted(calls.receive(ONE, against="trukc").encode())
    claims = make_claims("clerk", "receive", locations=["hamburg"])
    assert "reference that does not exist" in shop.machine.check_command_access(command, claims)
