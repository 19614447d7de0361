"""Lists of effect kinds that cannot be derived from the declarations must stay complete."""

from __future__ import annotations

from distinv import InventoryStore
from distinv.files.booking.import_history import _IMPORTED
from distinv.files.reading.import_rows import FILE_KINDS, ImportRow, kind_of
from distinv.inventory.protocol.commands import NO_METADATA, OPERATION_SINCE, Kind, PutItem
from distinv.inventory.protocol.history import (
    LATE_KINDS,
    NON_MOVING_KINDS,
    SALE_KINDS,
    SIDE_EFFECTS,
    SIGNALS,
)

MOVEMENTS = {
    # These need no further code.
    "plain": {Kind.RECEIVE, Kind.ADJUST},
    # Customers can return these goods, and an import of orders must not sell them again.
    "sale": set(SALE_KINDS),
    # See `_wanted` in apply/reversals.py, and database/replay.py.
    "between locations": {Kind.TRANSFER},
    # See `is_count` in protocol/history.py, apply/timeline.py, and files/booking/import_history.py.
    "overwriting": {Kind.SET_ON_HAND, Kind.APPLY_COUNT},
    # See apply/allowances.py, apply/timeline.py, and files/orders/balance.py.
    "cancelling": {Kind.REVERSE, Kind.ALREADY_COUNTED},
}


def test_every_kind_that_changes_stock_has_one_role():
    listed = sorted(kind for kinds in MOVEMENTS.values() for kind in kinds)
    assert listed == sorted(set(Kind) - NON_MOVING_KINDS), "add the new kind to MOVEMENTS"
    assert set(listed) - LATE_KINDS == {*MOVEMENTS["overwriting"], Kind.ALREADY_COUNTED}


def test_every_kind_without_an_operation_is_classified():
    between_commands = Kind.EXPIRE, Kind.BACKORDER_READY
    undeclared = set(Kind) - {each.kind for each in OPERATION_SINCE}
    assert undeclared == {*SIGNALS, *SIDE_EFFECTS, Kind.KEY, *between_commands}


def test_undo_recognizes_the_operations_of_every_kind_of_import():
    with InventoryStore() as store:
        kinds = *FILE_KINDS, kind_of("count", store.open_count())
    rows = [ImportRow(2, "A", "main", 1, item=PutItem("A"))]
    sent = {operation.kind for each in kinds for operation, _ in each.ops(rows, NO_METADATA)}
    assert sent | {Kind.SET_THRESHOLDS} == _IMPORTED
