"""An item's former scale is found after any series of changes within one command."""

from itertools import product

import pytest
from support.inventory.history_kit import History

from distinv import calls
from distinv.inventory.ledger.ledger_units import former_item
from distinv.inventory.protocol.outcomes import Accepted

CHANGES = [calls.delete_item("OIL"), *[calls.put_item("OIL", scale=scale) for scale in (1, 2, 3)]]


@pytest.mark.slow
@pytest.mark.parametrize("is_archived", [False, True])
@pytest.mark.parametrize("length", [1, 2, 3, 4])
def test_scale_before_a_command(length, is_archived):
    history = History(5, keys_kept_us=1)
    for changes in product(CHANGES, repeat=length):
        seq = history.run(calls.put_item("OIL", scale=2))
        if is_archived:
            seq = history.run(history.archiving(seq))
        if not isinstance(history.attempt(*changes), Accepted):
            continue
        history.machine.flush()
        tables = history.machine._tables
        item = former_item(tables, "OIL", seq) or tables.item("OIL")
        assert item.scale == 2, changes
