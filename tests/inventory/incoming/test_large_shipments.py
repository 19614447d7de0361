"""The work of a command on a shipment follows its number of lines."""

import pytest
from support.inventory.work_meter import counted_work

from distinv import InventoryStore, calls


def work_of_undoing_a_dispatch(count):
    lines = {f"SKU-{number}": 5 for number in range(count)}
    with InventoryStore() as store:
        store.execute([calls.put_location("hamburg"), *map(calls.put_item, lines)])
        store.receive(lines)
        dispatch = store.dispatch(lines, "main", "hamburg", reference="truck-3")
        store.reverse(store.receive(lines, against="truck-3"))
        with counted_work(store.machine._database) as work:
            store.reverse(dispatch)
        assert store.available("SKU-0", location="main") == 5
    return work["lines"]


@pytest.mark.slow
def test_undoing_a_dispatch_after_its_arrival_is_not_quadratic():
    assert work_of_undoing_a_dispatch(400) < 5 * work_of_undoing_a_dispatch(100)
