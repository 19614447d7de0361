"""Movements that have happened are booked where a request would be rejected."""

from msgspec.structs import replace
from support.inventory.history_kit import History
from support.inventory.till_log import TillLog

from distinv import calls
from distinv.api import query_builders as queries
from distinv.api.calls import together
from distinv.inventory.protocol.commands import Happened, Metadata
from distinv.inventory.protocol.rejections import Reason


def test_backorder_that_has_happened_may_be_for_a_discontinued_item():
    shop = History(8)
    shop.run(calls.put_item("CUP", discontinued=True))
    request = calls.backorder({"CUP": 2})
    assert shop.rejection(request) == Reason.DISCONTINUED
    report = replace(request.operations[0], about=Metadata(occurred=Happened(None)))
    shop.run(together([report], None))
    assert shop.read(queries.level("CUP")).waiting == 2


def test_shortfall_may_take_a_ledger_row_beyond_its_size_limit():
    units = dict.fromkeys("ABCDEFGHIJ", 1)
    sale = calls.ship(units, happened=True)
    unlimited, limited = TillLog(), TillLog()
    for log in unlimited, limited:
        log.stock(**units | {"A": 0})
    unlimited.run(sale)
    size = len(unlimited.history()[-1].body)
    limited.configure(effects_bytes=size - 10)
    limited.run(sale)
    assert limited.machine.limits.effects_bytes < len(limited.history()[-1].body)
