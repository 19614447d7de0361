"""Only a `Checkout` changes its orders, because no other program knows whether they are paid."""

import pytest
from support.inventory.history_kit import History

from distinv import calls
from distinv.inventory.protocol.rejections import Reason

ORDER = "checkout:web:1"
CHANGES = {
    "amend": calls.amend(1, {"MUG": 1}),
    "commit": calls.commit(1),
    "fulfill": calls.fulfill(1),
    "fulfill a part": calls.fulfill(1, {"MUG": 1}),
    "release": calls.release(1),
    "release a part": calls.release(1, {"MUG": 1}),
}
every_change = pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)


def with_backorder(reference=ORDER, protocol=10):
    history = History(protocol=protocol)
    history.run(calls.backorder({"MUG": 2}, reference=reference))
    return history


@every_change
def test_only_a_command_that_begins_like_a_checkout_changes_an_order(change):
    history = with_backorder()
    assert history.rejection(change) == Reason.ORDER_OF_CHECKOUT
    assert history.accepted(calls.amend(1, {"MUG": 2}), change)


def test_committed_order_is_not_released_but_its_shipment_is_booked():
    history = History(protocol=10)
    history.run(calls.reserve({"MUG": 2}, commit=True, reference=ORDER))
    assert history.rejection(calls.release(1)) == Reason.ORDER_OF_CHECKOUT
    history.run(calls.fulfill(1, happened=True))
    assert history.mugs() == 8


@every_change
def test_cart_can_be_changed(change):
    history = History(protocol=10)
    history.run(calls.reserve({"MUG": 2}, ttl=86_400, reference=ORDER))
    assert history.accepted(change)


@pytest.mark.parametrize(("reference", "protocol"), [("checkout:17", 10), (ORDER, 9)])
def test_other_references_and_older_protocols_are_not_protected(reference, protocol):
    assert with_backorder(reference, protocol).accepted(calls.release(1))
