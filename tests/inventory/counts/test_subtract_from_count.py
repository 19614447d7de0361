"""`remove_from_count` with a quantity, which takes back scans."""

import pytest

from distinv import InventoryStore, calls
from distinv.errors import InvalidRequest, NotFound


@pytest.fixture
def store():
    with InventoryStore() as opened:
        for sku in "CUP", "MUG":
            opened.put_item(sku)
        opened.receive({"CUP": 5, "MUG": 5})
        opened.record_count(opened.open_count(), {"CUP": 2, "MUG": 6})
        yield opened


def counted(store):
    return {line.sku: line.counted for line in store.get_count(1).lines}


def test_quantity_lowers_a_line_and_removes_it_with_its_last_unit(store):
    store.ship({"MUG": 1})
    store.remove_from_count(1, ["CUP", "MUG"], quantity=2)
    assert counted(store) == {"MUG": 4}
    store.apply_count(1)
    assert (store.available("CUP"), store.available("MUG")) == (5, 3)


def test_lowered_line_stays_uncertain(store):
    store.ship({"MUG": 1})
    store.record_count(1, {"MUG": 1}, add=True)
    store.remove_from_count(1, ["MUG"], quantity=1)
    assert [line.uncertain for line in store.get_count(1).lines] == [False, True]


def test_missing_line_leaves_the_others_of_the_command_alone(store):
    with pytest.raises(NotFound):
        store.execute([calls.remove_from_count(1, [sku], quantity=1) for sku in ("MUG", "JUG")])
    assert counted(store) == {"CUP": 2, "MUG": 6}


@pytest.mark.parametrize("quantity", [0, -1])
def test_quantity_must_be_positive(store, quantity):
    with pytest.raises(InvalidRequest):
        store.remove_from_count(1, ["MUG"], quantity=quantity)
