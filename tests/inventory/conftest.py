"""Fixtures for the inventory tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from inventory_kit import CheckedStore


@pytest.fixture
def store() -> Iterator[CheckedStore]:
    """An empty in-memory store that checks its invariants after every command."""
    with CheckedStore() as opened:
        yield opened


@pytest.fixture
def shop(store: CheckedStore) -> CheckedStore:
    """Items A and B in stock and C without stock, at `main`, `back` and unsellable `quarantine`."""
    for sku in "ABC":
        store.put_item(sku)
    store.put_location("back")
    store.put_location("quarantine", sellable=False)
    store.receive({"A": 10, "B": 5})
    return store
