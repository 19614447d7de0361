"""The shop of the tests of incoming goods."""

import pytest
from support.inventory.incoming_shop import open_branches
from support.prepared_stores import prepared


@pytest.fixture
def shop(store):
    """20 mugs, 20 cups and no pots at `main`, two empty branches, and unsellable `damaged`."""
    return prepared(store, open_branches)
