"""What random commands have found, each as the short scene that it came down to."""

from __future__ import annotations

from itertools import islice

import anyio
import pytest
from attrs import evolve
from inventory_kit import CheckedStore, Log, outcome

from distinv import TooManyLines
from distinv.api import calls
from distinv.config import Limits
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.outcomes import Accepted
from distinv.model import Change, Line, LowStock
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick
from distinv.testing.reference.model import all_pages

SMALL = Limits(reservations_expired=50, page_bytes=4_000, message_bytes=16_000)


def test_a_sku_on_two_shelves_is_counted_together(shop: CheckedStore) -> None:
    """Of two lines for one sku the first was forgotten: 4 mugs on one shelf, 3 on another, were 3.

    Applying that took 4 mugs off the books that were there.
    """
    count = shop.open_count()
    (line,) = shop.record_count(count, [Line("A", 4), Line("A", 3)])
    assert (line.counted, line.expected) == (7, 10)


def test_a_retry_may_write_the_lines_of_a_cart_otherwise(shop: CheckedStore) -> None:
    """The same cart in another order was refused as another payload: a retry lost the sale.

    Lines were summed and sorted for commands that move stock, not for `reserve` and
    `record_count`.
    """
    cart = [Line("A", 1), Line("B", 2), Line("A", 1, "main")]
    first = shop.reserve(cart, idempotency_key="cart-7")
    assert shop.reserve({"B": 2, "A": 2}, idempotency_key="cart-7") == first
    count = shop.open_count()
    shop.record_count(count, {"A": 9, "B": 5}, idempotency_key="shelf-1")
    again = shop.record_count(count, {"B": 5, "A": 9}, idempotency_key="shelf-1")
    assert [line.sku for line in again] == ["A", "B"]
    assert shop.seq == first.version + 2


def test_a_location_that_closes_leaves_items_out_of_stock(shop: CheckedStore) -> None:
    """Nothing was told until an item's next movement, which never came: nothing was sold any more.

    And once it was open again, the list of what is low went on naming what there was plenty of.
    """
    shop.set_thresholds("A", reorder_point=3)
    shop.set_thresholds("B", reorder_point=3)
    shop.receive({"B": 9}, location="back")
    before = shop.seq
    shop.put_location("main", sellable=False)
    assert list(shop.list_low_stock()) == [LowStock("A", 0, 3)]
    shop.put_location("main", sellable=True)
    assert list(shop.list_low_stock()) == []
    changes = [each for each in islice(shop.watch(after=before), 5) if isinstance(each, Change)]
    assert [(each.seq - before, each.kind) for each in changes] == [
        (1, "put_location"),
        (1, "low_stock"),
        (1, "out_of_stock"),
        (2, "put_location"),
        (2, "back_in_stock"),
    ]


def test_a_count_that_is_applied_beside_a_release_keeps_its_reason(shop: CheckedStore) -> None:
    """The change said that it was a count, and gave the reference of the release before it."""
    held = shop.reserve({"A": 1}, reference="cart")
    count = shop.open_count()
    shop.record_count(count, {"A": 9})
    ops = [calls.release(held, reference="cart"), calls.apply_count(count, reference="May")]
    shop.execute(ops)
    (change,) = islice(shop.watch(after=shop.seq - 1), 1)
    assert isinstance(change, Change)
    assert (change.kind, change.reason, change.reference) == ("apply_count", "count", "May")


def test_no_reservation_of_a_document_that_has_many_is_left_out() -> None:
    """Only the first commands that named a reference were looked at, and no page followed."""
    with CheckedStore(limits=Limits(page_scan_rows=5)) as store:
        store.put_item("A")
        store.receive({"A": 9}, reference="web")
        for _ in range(9):
            store.reserve({"A": 1}, reference="web")
        assert len(all_pages(store.list_reservations, reference="web")) == 9


@pytest.mark.parametrize("newest_first", [False, True])
def test_every_page_of_the_ledger_comes_further(newest_first: bool) -> None:
    """One that began in a command of many lines had seen enough, and named itself as the next."""
    with CheckedStore(limits=Limits(page_scan_rows=5)) as store:
        store.execute([calls.put_item(sku) for sku in "ABCDEFG"])
        for _ in range(3):
            store.receive(dict.fromkeys("ABCDEFG", 1), reference="PO-7")
        found = all_pages(store.ledger, reference="PO-7", newest_first=newest_first)
        assert len(found) == 21


def test_when_a_server_writes_decides_nothing() -> None:
    """An acknowledged command was lost: the leader had done it, and the next leader refused it.

    Whether there is stock of an item was read from the database, where a location that was emptied
    and deleted since was as full as when it was last written: on some servers, on others not.
    """
    log, other = Log(), StateMachine()
    steps = [
        calls.put_item("A"),
        calls.set_thresholds("A", reorder_point=1),
        calls.put_location("back"),
        calls.receive({"A": 5}, location="back"),
        calls.ship({"A": 5}, location="back"),
        calls.delete_location("back"),
        calls.put_item("A", unit="kg", scale=3),
        calls.receive({"A": 2}),
        calls.ship({"A": 1}),
    ]
    session = log.open()
    for number, call in enumerate(steps, 1):
        answer = log.send(session, number, call)
        assert log.replay(other)[-1] == answer
        assert isinstance(outcome(answer), Accepted)
        if number == 4:
            other.flush()
    assert other.state_digest() == log.machine.state_digest()


# --- what does not fit a message --------------------------------------------------------------


def test_carts_that_all_expire_at_once_do_not_stop_the_servers() -> None:
    """After an outage 70,000 reservations were due at once, and were told as one: 6 MB.

    No message holds that. The server that was asked by somebody who watched failed, he turned to
    the next one, and so on until none was left.
    """

    async def outage() -> int:
        config = evolve(quick(), limits=SMALL)
        async with MemoryCluster(1, config=config) as cluster, cluster.client() as inventory:
            await inventory.put_item("A")
            await inventory.receive({"A": 200})
            for _ in range(4):
                await inventory.execute([calls.reserve({"A": 1}, ttl=1)] * 50)
            await anyio.sleep(2)
            expired = 0
            async for change in inventory.watch(after=0):
                expired += isinstance(change, Change) and change.kind == "expire"
                if expired == 200:
                    return (await inventory.level("A")).available
        raise AssertionError("a watch does not end")

    backend, options = jumping_clock()
    assert anyio.run(outage, backend=backend, backend_options=options) == 200


def test_an_answer_that_no_message_holds_is_refused() -> None:
    with CheckedStore(limits=SMALL) as store:
        place = "x" * 100
        store.put_location(place)
        skus = [f"{number:0100}" for number in range(50)]
        store.execute([calls.put_item(sku) for sku in skus])
        with pytest.raises(TooManyLines):
            store.levels([(sku, place) for sku in skus] * 2)
        assert len(store.levels([(sku, place) for sku in skus[:10]])) == 10
