"""A watch selects the commands that the ledger books under another kind."""

from itertools import takewhile

import pytest
from support.inventory.incoming_shop import send_truck

from distinv import Change, calls
from distinv.model import TRANSIT


def changes(shop, *kinds):
    events = shop.watch(after=0, kinds=kinds)
    return list(takewhile(lambda event: isinstance(event, Change), events))


def seqs(shop, *kinds):
    return [change.seq for change in changes(shop, *kinds)]


@pytest.mark.parametrize(("goods", "kind"), [("lost", "adjust"), ("returned", "transfer")])
def test_watch_selects_the_dispatch_and_the_close_of_a_shipment(shop, goods, kind):
    shop.transfer({"MUG": 1}, "main", "berlin")
    sent = send_truck(shop)
    shop.reverse(shop.receive({"MUG": 2}, against="truck"))
    shop.adjust("MUG", -1)
    closed = shop.close_incoming("truck", goods=goods)
    shop.reverse(closed)
    assert seqs(shop, "dispatch") == [sent]
    (change,) = changes(shop, "close_incoming")
    assert (change.seq, change.kind) == (closed.seq, kind)
    assert closed.seq in seqs(shop, kind)


def test_watch_keeps_only_the_entries_of_a_combined_dispatch(shop):
    truck = calls.dispatch({"MUG": 3}, "main", "berlin", reference="truck")
    shop.execute([truck, calls.transfer({"CUP": 1}, "main", "berlin")])
    (change,) = changes(shop, "dispatch")
    entries = [(entry.location, entry.delta) for entry in change.entries]
    assert entries == [("main", -3), (TRANSIT, 3)]


@pytest.mark.parametrize(
    "options",
    [{}, {"restock": False}, {"location": "damaged"}, {"reason": "correction"}, {"reason": "torn"}],
)
def test_watch_selects_take_back_but_not_other_reversals(shop, options):
    shop.ship({"MUG": 2}, reference="1001")
    shop.reverse(shop.adjust("MUG", -1))
    shop.reverse(shop.receive({"MUG": 1}))
    back = shop.take_back("1001", **options)
    shop.reverse(back)
    assert seqs(shop, "take_back") == [back.seq]
