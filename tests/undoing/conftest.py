"""A shop with 20 mugs and 20 jugs, and its clock."""

from datetime import UTC, datetime, timedelta

import pytest

from distinv import InventoryStore


class Clock:
    def __init__(self):
        self.now = datetime.now(UTC)

    def __call__(self):
        return int(self.now.timestamp() * 1_000_000)

    def advance(self, **time):
        self.now += timedelta(**time)
        return self.now


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def shop(clock):
    with InventoryStore(clock=clock) as store:
        for sku in "MUG", "JUG":
            store.put_item(sku, name=sku.lower())
        store.receive({"MUG": 20, "JUG": 20})
        yield store
