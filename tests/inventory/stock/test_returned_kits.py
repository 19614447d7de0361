"""A returned kit has the contents that were sold, and goods that have become a kit are unpacked."""

from typing import Any

import pytest
from support.checked_store import CheckedStore
from support.inventory.till_log import TillLog

from distinv import calls
from distinv.errors import NotFound, QuantityExceeded, Rejected
from distinv.wire.versions import Since

BOX_OF_SIX = calls.put_item("BOX", components={"CAN": 6})


@pytest.fixture
def sale(store: CheckedStore) -> int:
    """Order 1001 has got 2 boxes, which have since become a kit of 6 cans."""
    store.execute([calls.put_item("CAN"), calls.put_item("BOX"), calls.receive({"BOX": 2})])
    seq = store.ship({"BOX": 2}, reference="1001").seq
    store.execute([BOX_OF_SIX])
    return seq


def test_kit_is_taken_back_as_its_parts(shop: CheckedStore) -> None:
    shop.put_item("PAIR", components={"A": 2})
    shop.ship({"PAIR": 2}, reference="1001")
    shop.take_back("1001", {"PAIR": 1})
    assert shop.available("A") == 8
    with pytest.raises(QuantityExceeded):
        shop.take_back("1001", {"PAIR": 2})


@pytest.mark.parametrize(("lines", "boxes"), [(None, 2), ({"BOX": 1}, 1)])
@pytest.mark.parametrize("by_order", [True, False])
def test_units_from_before_a_kit_come_back_as_its_parts(
    store: CheckedStore, sale: int, lines: Any, boxes: int, by_order: bool
) -> None:
    if by_order:
        store.take_back("1001", lines)
    else:
        store.reverse(sale, lines, reason="returned")
    entries = [(e.kind, e.sku, e.delta) for e in store.iter_ledger() if e.seq == store.seq]
    unpacking = [("adjust", "BOX", -boxes), ("adjust", "CAN", 6 * boxes)]
    assert entries == [("reverse", "BOX", boxes), *unpacking]
    with pytest.raises(QuantityExceeded):
        store.take_back("1001", {"BOX": 3 - boxes})


@pytest.mark.usefixtures("sale")
def test_line_takes_the_old_units_and_then_the_parts(store: CheckedStore) -> None:
    store.receive({"BOX": 1})
    store.ship({"BOX": 1}, reference="1001")
    store.take_back("1001", {"BOX": 3})
    assert store.available("CAN") == 18


@pytest.mark.usefixtures("sale")
@pytest.mark.parametrize(("restock", "cans"), [(True, 12), (False, 0)])
def test_unpacked_return_can_be_undone(store: CheckedStore, restock: bool, cans: int) -> None:
    mistake = store.take_back("1001", restock=restock)
    assert store.available("CAN") == cans
    store.reverse(mistake)
    assert store.available("CAN") == 0
    store.take_back("1001")
    assert store.available("CAN") == 12


@pytest.mark.usefixtures("sale")
def test_unpacked_return_is_not_undone_by_its_lines(store: CheckedStore) -> None:
    store.execute([calls.put_item("MUG"), calls.receive({"MUG": 1})])
    store.ship({"MUG": 1}, reference="1001")
    mistake = store.take_back("1001")
    with pytest.raises(Rejected, match="Reverse it without lines"):
        store.reverse(mistake, {"BOX": 2})
    store.reverse(mistake, {"MUG": 1})
    assert (store.available("CAN"), store.available("MUG")) == (12, 0)


def test_correction_unpacks_nothing(store: CheckedStore, sale: int) -> None:
    for call in calls.reverse(sale), calls.take_back("1001", reason="correction"):
        with pytest.raises(Rejected, match="is a kit"):
            store.execute([call])


@pytest.mark.usefixtures("sale")
def test_kit_line_for_a_command_that_does_not_exist_is_rejected(store: CheckedStore) -> None:
    with pytest.raises(NotFound):
        store.reverse(99, {"BOX": 1})


def test_parts_to_unpack_count_as_work() -> None:
    parts = {f"PART-{number}": 1 for number in range(20)}
    with TillLog() as log:
        log.stock(BOX=1, **dict.fromkeys(parts, 0))
        sale = log.run(calls.ship({"BOX": 1}))
        log.run(calls.put_item("BOX", components=parts))
        log.configure(lines_per_command=3)
        assert log.rejection(calls.reverse(sale, reason="returned")).reason == "too_much_work"
        assert log.machine.problems() == []


def test_protocol_10_unpacks_nothing() -> None:
    with TillLog(protocol=Since.KITS) as log:
        log.stock(CAN=0, BOX=2)
        sale = log.run(calls.ship({"BOX": 2}))
        log.run(BOX_OF_SIX)
        assert log.rejection(calls.reverse(sale, reason="returned")).reason == "is_kit"
        assert type(log.rejection(calls.reverse(sale, {"BOX": 1}))) is QuantityExceeded
        log.configure()
        assert log.run(calls.reverse(sale, {"BOX": 1})).levels[-1].on_hand == 6
