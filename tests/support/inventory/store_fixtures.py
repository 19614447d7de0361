"""Store fixtures, which a `conftest.py` imports for its folder."""

from collections.abc import Iterator

import pytest

from support.checked_store import CheckedStore, open_shop
from support.prepared_stores import prepared


@pytest.fixture
def store() -> Iterator[CheckedStore]:
    """An empty in-memory store that checks its invariants after every command."""
    with CheckedStore() as opened:
        yield opened


@pytest.fixture
def shop(store: CheckedStore) -> CheckedStore:
    """Items A and B in stock and C without stock, at `main`, `back` and unsellable `quarantine`."""
    return prepared(store, open_shop)
