"""An item with a reorder point is signalled once when it runs low, runs out or is restocked."""

from itertools import takewhile

import pytest
from support.inventory.inventory_kit import CheckedStore, Log

from distinv.api import calls, query_builders
from distinv.errors import InsufficientStock, InvalidQuantity, UnknownItem
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.history import Kind, decode_effects
from distinv.model import Change, Line, LowStock
from distinv.wire.batch import ClusterSettings

SIGNALS = ("low_stock", "out_of_stock", "back_in_stock", "no_longer_low")


def signals(store: CheckedStore, after: int) -> list[tuple[int, str, int]]:
    """Return (seq, kind, available) for each signal after the seq `after`."""
    changes = takewhile(
        lambda change: isinstance(change, Change), store.watch(after=after, kinds=SIGNALS)
    )
    return [
        (change.seq, change.kind, change.subject.available)
        for change in changes
        if isinstance(change, Change) and isinstance(change.subject, LowStock)
    ]


@pytest.mark.slow
def test_each_threshold_crossing_is_signalled_once(shop: CheckedStore) -> None:
    start = shop.set_reorder_point("A", reorder_point=4).seq
    shop.ship({"A": 5})
    low = shop.ship({"A": 1}).seq
    shop.ship({"A": 1})
    out = shop.ship({"A": 3}).seq
    back = shop.receive({"A": 1}).seq
    plenty = shop.receive({"A": 9}).seq
    again = shop.ship({"A": 10}).seq
    assert signals(shop, start) == [
        (low, "low_stock", 4),
        (out, "out_of_stock", 0),
        (back, "back_in_stock", 1),
        (plenty, "no_longer_low", 10),
        (again, "low_stock", 0),
        (again, "out_of_stock", 0),
    ]


@pytest.mark.slow
def test_new_reorder_point_above_current_stock_signals_immediately(shop: CheckedStore) -> None:
    assert signals(shop, shop.set_reorder_point("A", reorder_point=9).seq - 1) == []
    raised = shop.set_reorder_point("A", reorder_point=10).seq
    assert signals(shop, raised - 1) == [(raised, "low_stock", 10)]
    empty = shop.set_reorder_point("C", reorder_point=0).seq
    assert signals(shop, empty - 1) == [(empty, "low_stock", 0), (empty, "out_of_stock", 0)]
    changed = shop.set_reorder_point("A", reorder_point=20).seq
    assert signals(shop, changed - 1) == [], "the item was already low"


def test_reserve_and_expiry_raise_stock_signals(shop: CheckedStore) -> None:
    shop.set_reorder_point("A", reorder_point=0)
    held = shop.reserve({"A": 10}, ttl=1)
    shop.now.now_us += 1_000_000
    shop.put_location("elsewhere")
    assert signals(shop, held.version - 1) == [
        (held.version, "low_stock", 0),
        (held.version, "out_of_stock", 0),
        (held.version, "back_in_stock", 10),
        (held.version, "no_longer_low", 10),
    ]


@pytest.mark.slow
def test_threshold_applies_to_the_sum_of_sellable_locations(shop: CheckedStore) -> None:
    start = shop.set_reorder_point("A", reorder_point=3).seq
    shop.transfer({"A": 8}, "main", "back")
    assert signals(shop, start) == []
    low = shop.transfer({"A": 7}, "back", "quarantine").seq
    assert signals(shop, start) == [(low, "low_stock", 3)]
    assert shop.list_low_stock().items == (LowStock("A", 3, 3),)
    shop.put_location("back", sellable=False)
    assert shop.list_low_stock().items == (LowStock("A", 2, 3),)
    out = shop.ship({"A": 2}).seq
    assert signals(shop, low) == [(out, "out_of_stock", 0)]


@pytest.mark.slow
def test_rejected_command_raises_no_signal(shop: CheckedStore) -> None:
    start = shop.set_reorder_point("A", reorder_point=3).seq
    with pytest.raises(InsufficientStock):
        shop.execute([calls.ship({"A": 9}), calls.ship({"C": 1})])
    shop.ship({"A": 1})
    assert signals(shop, start) == []
    shop.ship({"A": 6})
    assert len(signals(shop, start)) == 1


@pytest.mark.slow
def test_threshold_is_removed_by_passing_none_or_deleting_the_item(shop: CheckedStore) -> None:
    start = shop.set_reorder_point("A", reorder_point=20).seq
    shop.set_reorder_point("A", reorder_point=None)
    shop.ship({"A": 10})
    assert signals(shop, start) == []
    shop.set_reorder_point("A", reorder_point=1)
    shop.delete_item("A")
    shop.put_item("A")
    assert shop.list_low_stock().items == ()
    with pytest.raises(UnknownItem):
        shop.set_reorder_point("nothing", reorder_point=1)
    with pytest.raises(InvalidQuantity):
        shop.set_reorder_point("A", reorder_point=-1)


@pytest.mark.slow
def test_reorder_point_can_be_read_while_the_item_is_not_low(store: CheckedStore) -> None:
    for sku in "A", "AB", "B":
        store.put_item(sku)
    store.receive({"AB": 9})
    store.set_reorder_point("AB", reorder_point=3)
    store.set_reorder_point("B", reorder_point=0)
    assert [store.get_reorder_point(sku) for sku in ("A", "AB", "B")] == [None, 3, 0]
    assert store.list_reorder_points().items == (LowStock("AB", 9, 3), LowStock("B", 0, 0))
    store.set_reorder_point("AB", reorder_point=None)
    assert store.get_reorder_point("AB") is None
    with pytest.raises(UnknownItem):
        store.get_reorder_point("C")


@pytest.mark.slow
def test_list_low_stock_is_paged(store: CheckedStore) -> None:
    for sku in ("A1", "A2", "A3", "B1"):
        store.put_item(sku)
        store.set_reorder_point(sku, reorder_point=5)
    store.receive({"A2": 6})
    page = store.list_low_stock("A", limit=1)
    assert [low.sku for low in page] == ["A1"]
    assert [low.sku for low in store.list_low_stock("A", after=page.next)] == ["A3"]


MANY = 2_100


def crossed_by_a_location(log: Log, session: int) -> None:
    """Close a location, so that more items run out than one ledger row can signal."""
    skus = [f"S{number:04}" for number in range(MANY)]
    log.send(session, 1, calls.execute([calls.put_item(sku) for sku in skus]))
    log.send(session, 2, calls.put_location("back", sellable=False))
    log.send(session, 3, calls.receive(dict.fromkeys(skus, 5)))
    points = [calls.set_reorder_point(sku, reorder_point=1) for sku in skus]
    log.send(session, 4, calls.execute(points))
    log.send(session, 5, calls.put_location("main", sellable=False))


def low_stock(machine: StateMachine) -> int:
    count, after = 0, None
    while True:
        ask = query_builders.list_low_stock(after=after, limit=1_000)
        page = ask.value(machine.query(ask.encode()))
        count, after = count + len(page.items), page.next
        if after is None:
            return count


@pytest.mark.slow
@pytest.mark.parametrize("agreed", ["before", "after"])
def test_low_stock_list_is_complete_after_a_location_becomes_unsellable(agreed: str) -> None:
    """Protocol 1 signals only the first 1,000 items, and protocol 2 signals all of them.

    Until every server is upgraded, the ledger must match that of the earlier releases.
    """
    log = Log()
    session = log.open()
    if agreed == "before":
        log.append(ClusterSettings(2))
    crossed_by_a_location(log, session)
    if agreed == "after":
        assert low_stock(log.machine) == 1_000
        log.append(ClusterSettings(2))
    assert low_stock(log.machine) == MANY
    signals = [
        row
        for line in log.machine._tables.ledger.rows_after((log.machine.seq - 1, 0))
        for row in decode_effects(line[0], line[4])
        if row.kind == Kind.OUT_OF_STOCK
    ]
    assert len(signals) == MANY
    assert log.machine.problems() == []
    log.send(session, 6, calls.put_location("main", sellable=True))
    assert low_stock(log.machine) == 0
    assert log.machine.problems() == []
    other = StateMachine()
    log.replay(other)
    assert other.state_digest() == log.machine.state_digest()


def test_no_longer_low_reports_the_total_and_follows_the_other_signals(shop: CheckedStore) -> None:
    shop.set_reorder_point("A", 10)
    start = shop.set_reorder_point("C", 5).seq
    shop.put_location("van")
    delivery = shop.receive([Line("A", 2, "back"), Line("A", 3, "van"), Line("C", 1)]).seq
    lowered = shop.set_reorder_point("C", 0).seq
    assert signals(shop, start) == [
        (delivery, "back_in_stock", 1),
        (delivery, "no_longer_low", 15),
        (lowered, "no_longer_low", 1),
    ]
