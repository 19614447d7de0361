"""Lists of effect kinds that cannot be derived from the declarations must stay complete."""

from distinv import InventoryStore
from distinv.files.booking.history.marks import _IMPORTED
from distinv.files.reading.rows.import_rows import FILE_KINDS, ImportRow, kind_of
from distinv.inventory.protocol.commands import NO_METADATA, OPERATION_SINCE, Kind, PutItem
from distinv.inventory.protocol.history import LATE_KINDS, NON_MOVING_KINDS, SIDE_EFFECTS, SIGNALS
from distinv.inventory.protocol.kinds import MOVEMENTS, Role


def test_every_kind_that_changes_stock_has_one_role():
    assert MOVEMENTS.keys() == set(Kind) - NON_MOVING_KINDS
    overwriting = {kind for kind, each in MOVEMENTS.items() if each.role is Role.OVERWRITING}
    assert MOVEMENTS.keys() - LATE_KINDS == {*overwriting, Kind.ALREADY_COUNTED, Kind.SHORTFALL}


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
