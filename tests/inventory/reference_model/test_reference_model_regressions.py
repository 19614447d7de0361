"""Minimal regression tests for bugs that testing against the reference model found."""

from itertools import islice

import anyio
import pytest
from attrs import evolve
from support.checked_store import DAY_US, START_US
from support.inventory.inventory_kit import CheckedStore, Log, outcome

from distinv import TooManyLines
from distinv.api import calls
from distinv.config import Limits
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.outcomes import Accepted
from distinv.model import Change, Line, LowStock, datetime_of
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick
from distinv.testing.reference.model import OPENING, ReferenceModel, all_pages

SMALL = Limits(reservations_expired=50, page_bytes=4_000, message_bytes=16_000)


def test_record_count_sums_lines_for_the_same_sku(shop: CheckedStore) -> None:
    """Four mugs on one shelf and three on another must be counted as seven, not three."""
    count = shop.open_count()
    (line,) = shop.record_count(count, [Line("A", 4), Line("A", 3)])
    assert (line.counted, line.expected) == (7, 10)


@pytest.mark.slow
def test_retry_may_reorder_or_merge_its_lines(shop: CheckedStore) -> None:
    """The payload hash must normalize the lines of `reserve` and `record_count` too.

    Otherwise a retry with the same cart in a different order is rejected, and the sale is lost.
    """
    cart = [Line("A", 1), Line("B", 2), Line("A", 1, "main")]
    first = shop.reserve(cart, idempotency_key="cart-7")
    assert shop.reserve({"B": 2, "A": 2}, idempotency_key="cart-7") == first
    count = shop.open_count()
    shop.record_count(count, {"A": 9, "B": 5}, idempotency_key="shelf-1")
    again = shop.record_count(count, {"B": 5, "A": 9}, idempotency_key="shelf-1")
    assert [line.sku for line in again] == ["A", "B"]
    assert shop.seq == first.version + 2


def test_model_keeps_a_stocktake_line_certain_if_an_adjustment_moves_nothing() -> None:
    """Measuring the line again would find its history archived, and make it uncertain."""
    model = ReferenceModel()
    model.pass_time(START_US)
    model.execute([*OPENING, ("open_count", {})])
    part = ("record_count", {"count": 1, "lines": [Line("A", 3)], "add": True})
    model.execute([part])
    model.pass_time(START_US + DAY_US)
    delivery = model.execute([("receive", {"lines": [Line("A", 1)]})]).receipt["seq"]
    model.execute([("reverse", {"seq": delivery, "reason": "correction"})])
    model.pass_time(START_US + 3 * DAY_US)
    model.execute([part])
    model.state.archived_to = delivery
    between_parts = datetime_of(START_US + 2 * DAY_US)
    lines = [Line("A", -1), Line("A", 1)]
    assert not model.execute([("adjust", {"lines": lines, "occurred_at": between_parts})]).code
    (line,) = model.query("get_count", count=1)["lines"]
    assert not line["uncertain"]


def test_changing_sellable_raises_stock_signals_immediately(shop: CheckedStore) -> None:
    """Signals cannot wait for the item's next movement, as a closed location has none.

    After the location reopens, the items must also leave the low-stock list.
    """
    shop.set_reorder_point("A", reorder_point=3)
    shop.set_reorder_point("B", reorder_point=3)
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


@pytest.mark.slow
def test_stocktake_does_not_inherit_the_reference_of_a_previous_operation(
    shop: CheckedStore,
) -> None:
    """A change of kind `apply_count` must not report the reference of the preceding release."""
    held = shop.reserve({"A": 1}, reference="cart")
    count = shop.open_count()
    shop.record_count(count, {"A": 9})
    ops = [calls.release(held, reference="cart"), calls.apply_count(count, reference="May")]
    shop.execute(ops)
    (change,) = islice(shop.watch(after=shop.seq - 1), 1)
    assert isinstance(change, Change)
    assert (change.kind, change.reason, change.reference) == ("apply_count", "count", "May")


@pytest.mark.slow
def test_list_reservations_is_complete_for_a_heavily_used_reference() -> None:
    """Paging must continue when more commands use the reference than one page can scan."""
    with CheckedStore(limits=Limits(page_scan_rows=5)) as store:
        store.put_item("A")
        store.receive({"A": 9}, reference="web")
        for _ in range(9):
            store.reserve({"A": 1}, reference="web")
        assert len(all_pages(store.list_reservations, reference="web")) == 9


@pytest.mark.parametrize("newest_first", [False, True])
def test_ledger_paging_always_makes_progress(newest_first: bool) -> None:
    """A page that starts inside a command with many lines must not return its own cursor."""
    with CheckedStore(limits=Limits(page_scan_rows=5)) as store:
        store.execute([calls.put_item(sku) for sku in "ABCDEFG"])
        for _ in range(3):
            store.receive(dict.fromkeys("ABCDEFG", 1), reference="PO-7")
        found = all_pages(store.ledger, reference="PO-7", newest_first=newest_first)
        assert len(found) == 21


def test_outcome_does_not_depend_on_when_a_server_flushes() -> None:
    """Stock checks must ignore the stale database rows of an emptied and deleted location.

    Only some servers have such rows. A command that one leader acknowledged could then be rejected
    by the next leader, and be lost.
    """
    log, other = Log(), StateMachine()
    steps = [
        calls.put_item("A"),
        calls.set_reorder_point("A", reorder_point=1),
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
        result = log.send(session, number, call)
        assert log.replay(other)[-1] == result
        assert isinstance(outcome(result), Accepted)
        if number == 4:
            other.flush()
    assert other.state_digest() == log.machine.state_digest()


# --- results that exceed the message size -----------------------------------------------------


@pytest.mark.slow
def test_mass_expiry_does_not_overflow_a_watch_message() -> None:
    """Expiries must be split into rows that each fit into a message.

    After an outage, 70,000 due reservations would make a single 6 MB row. The server that sent it
    to a watcher would fail, and the watcher would then bring down each remaining server in turn.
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
        raise AssertionError("the watch ended unexpectedly")

    backend, options = jumping_clock()
    assert anyio.run(outage, backend=backend, backend_options=options) == 200


def test_query_with_oversized_result_is_rejected() -> None:
    with CheckedStore(limits=SMALL) as store:
        location = "x" * 100
        store.put_location(location)
        skus = [f"{number:0100}" for number in range(50)]
        store.execute([calls.put_item(sku) for sku in skus])
        with pytest.raises(TooManyLines):
            store.levels([(sku, location) for sku in skus] * 2)
        assert len(store.levels([(sku, location) for sku in skus[:10]])) == 10
