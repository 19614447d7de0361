"""The router's list of the operations that create a reservation."""

from distinv.inventory.protocol.commands import OPERATION_SINCE
from distinv.partitions.routing import RESERVING


def test_reserving_has_every_sell_operation_that_neither_moves_stock_nor_names_a_reservation():
    holding = [each for each in OPERATION_SINCE if each.right == "sell" and each.reason is None]
    creating = {each.kind for each in holding if "reservation" not in each.__struct_fields__}
    assert creating == set(RESERVING)
