"""Changing an item's unit or scale never changes the meaning of a stored quantity."""

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from support.inventory.inventory_kit import CheckedStore, Log, outcome

from distinv import ItemNotEmpty, LowStock, Rejected, StaleVersion, UnknownItem, calls
from distinv.api import query_builders
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.stock_copy import StockCopy
from distinv.inventory.database.contents import read_state
from distinv.inventory.database.schema import open_second
from distinv.inventory.database.scrub import renew_checksums
from distinv.inventory.protocol.outcomes import Accepted
from distinv.wire.batch import ClusterSettings

Changes = list[calls.Call[Any]]

CHANGES: dict[str, Changes] = {
    "scale": [calls.put_item("FLOUR", scale=3)],
    "unit": [calls.put_item("FLOUR", unit="lb")],
    "new item": [calls.delete_item("FLOUR"), calls.put_item("FLOUR", unit="lb")],
    "then renamed": [calls.put_item("FLOUR", unit="lb"), calls.put_item("FLOUR", name="Flour")],
}
HARMLESS: dict[str, Changes] = {
    "renamed": [calls.put_item("FLOUR", name="Flour", unit="kg", scale=0)],
    "same item": [calls.delete_item("FLOUR"), calls.put_item("FLOUR", unit="kg")],
    "other sku": [calls.put_item("FLOUR-2"), calls.put_item("FLOUR-2", scale=3)],
}


def each_of(changes: dict[str, Changes]) -> Callable[..., Any]:
    return pytest.mark.parametrize("changes", changes.values(), ids=changes)


@pytest.fixture
def mill() -> Iterator[CheckedStore]:
    """A store with flour in whole kilograms, which sold out at seq 3."""
    with CheckedStore() as store:
        store.put_item("FLOUR", unit="kg")
        store.receive({"FLOUR": 5})
        store.ship({"FLOUR": 5})
        yield store


def reorder_point(store: CheckedStore) -> int | None:
    (low,) = store.list_low_stock()
    return low.reorder_point


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "point", "after", "expected"),
    [(0, 20, 3, 20_000), (3, 20_500, 0, 20), (0, 2**62, 12, 2**63 - 1)],
)
def test_reorder_point_is_converted_when_the_scale_changes(
    mill: CheckedStore, before: int, point: int, after: int, expected: int
) -> None:
    mill.put_item("FLOUR", scale=before)
    mill.set_reorder_point("FLOUR", reorder_point=point)
    item = mill.put_item("FLOUR", scale=after)
    assert reorder_point(mill) == expected
    change = next(mill.watch(after=item.version - 1))
    assert (change.kind, change.subject) == ("put_item", item)
    copy = StockCopy()
    copy.apply(run_now(backend_of(mill).query(query_builders.history((0, 0), 100))))
    assert copy.reorder_points == {"FLOUR": expected}


@pytest.mark.slow
def test_new_unit_is_rejected_while_there_is_a_reorder_point(mill: CheckedStore) -> None:
    mill.set_reorder_point("FLOUR", reorder_point=20)
    with pytest.raises(Rejected, match="reorder point of 'FLOUR' is measured in 'kg'"):
        mill.put_item("FLOUR", unit="g")
    mill.execute(
        [
            calls.set_reorder_point("FLOUR", reorder_point=None),
            calls.put_item("FLOUR", unit="g"),
            calls.set_reorder_point("FLOUR", reorder_point=20_000),
        ]
    )
    assert mill.list_low_stock().items == (LowStock("FLOUR", 0, 20_000),)


def test_rejected_command_restores_the_scale_and_every_other_field_of_an_item(
    mill: CheckedStore,
) -> None:
    before = mill.get_item("FLOUR")
    change = calls.put_item(
        "FLOUR",
        name="Rye flour",
        unit="lb",
        scale=3,
        attributes={"grain": "rye"},
        discontinued=True,
        barcodes=["4006381333931"],
    )
    with pytest.raises(UnknownItem):
        mill.execute([change, calls.receive({"nothing": 1})])
    assert mill.get_item("FLOUR") == before


@pytest.mark.slow
def test_rejected_command_rolls_back_its_scale_change(mill: CheckedStore) -> None:
    mill.set_reorder_point("FLOUR", reorder_point=20)
    there_and_back = [calls.put_item("FLOUR", scale=scale) for scale in (3, 1)]
    with pytest.raises(UnknownItem):
        mill.execute([*there_and_back, calls.receive({"nothing": 1})])
    assert reorder_point(mill) == 20
    mill.put_item("FLOUR", name="Flour")
    assert mill.reverse(3).levels[0].on_hand == 5


@pytest.mark.slow
@each_of(CHANGES)
def test_reservation_blocks_a_unit_change(mill: CheckedStore, changes: Changes) -> None:
    mill.receive({"FLOUR": 1})
    mill.reserve({"FLOUR": 1})
    with pytest.raises(ItemNotEmpty):
        mill.execute(changes)


@pytest.mark.slow
@each_of(CHANGES)
def test_unit_change_requires_a_recount(mill: CheckedStore, changes: Changes) -> None:
    count = mill.open_count()
    mill.record_count(count, {"FLOUR": 7})
    mill.execute(changes)
    with pytest.raises(StaleVersion, match="count it again"):
        mill.apply_count(count)
    mill.record_count(count, {"FLOUR": 15})
    assert mill.apply_count(count).levels[0].on_hand == 15


@pytest.mark.slow
@each_of(CHANGES)
def test_reverse_is_rejected_across_a_unit_change(mill: CheckedStore, changes: Changes) -> None:
    with pytest.raises(StaleVersion, match="has changed since seq 3"):
        mill.execute([*changes, calls.reverse(3)])
    later = mill.execute([*changes, calls.receive({"FLOUR": 9})])
    with pytest.raises(StaleVersion, match="has changed since seq 3"):
        mill.reverse(3)
    assert mill.reverse(later.seq).levels[0].on_hand == 0


@pytest.mark.slow
def test_reverse_is_rejected_if_the_command_itself_changed_the_scale(mill: CheckedStore) -> None:
    mill.receive({"FLOUR": 2})
    receipt = mill.execute([calls.ship({"FLOUR": 2}), *CHANGES["scale"]])
    with pytest.raises(StaleVersion):
        mill.reverse(receipt.seq)


@pytest.mark.slow
@each_of(HARMLESS)
def test_item_changes_that_keep_the_unit_do_not_block_reversal_or_stocktake(
    mill: CheckedStore, changes: Changes
) -> None:
    count = mill.open_count()
    mill.record_count(count, {"FLOUR": 7})
    mill.execute(changes)
    mill.reverse(3, reason="returned")
    assert mill.apply_count(count).levels[0].on_hand == 12


def test_unit_change_rules_apply_only_from_protocol_3_onward() -> None:
    log = Log()
    log.append(ClusterSettings(2))
    session, numbers = log.open(), iter(range(1, 100))

    def accepted(*commands: calls.Call[Any]) -> bool:
        results = [outcome(log.send(session, next(numbers), each)) for each in commands]
        return all(isinstance(each, Accepted) for each in results)

    def point() -> int | None:
        ask = query_builders.list_low_stock()
        return ask.value(log.machine.query(ask.encode())).items[0].reorder_point

    assert accepted(
        calls.put_item("FLOUR"),
        calls.receive({"FLOUR": 5}),
        calls.ship({"FLOUR": 5}),
        calls.set_reorder_point("FLOUR", reorder_point=20),
        calls.put_item("FLOUR", unit="kg", scale=1),
        calls.reverse(3),
        calls.ship({"FLOUR": 5}),
        calls.open_count(),
        calls.record_count(1, {"FLOUR": 0}),
    )
    assert point() == 20
    log.append(ClusterSettings(3))
    assert accepted(calls.apply_count(1), calls.put_item("FLOUR", scale=2))
    assert point() == 200
    assert not accepted(calls.reverse(7))
    assert log.machine.problems() == []


@pytest.mark.slow
def test_verify_finds_a_gap_in_the_index_of_changed_units(tmp_path: Path) -> None:
    path = str(tmp_path / "store")
    with CheckedStore(path) as store:
        for scale in (0, 1, 2):
            store.put_item("FLOUR", scale=scale)
    with closing(open_second(path)) as database, database:
        database.execute("DELETE FROM ledger_references WHERE seq = 3")
        renew_checksums(database, read_state(database))
    with CheckedStore(path) as store:
        assert store.machine.problems() == [
            "the index of unit changes does not match the ledger at seq 3"
        ]
