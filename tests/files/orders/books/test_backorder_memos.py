"""The backorders of imported orders are told from other reservations by their memos."""

from distinv import calls
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.memos import set_memo
from distinv.files.booking.history.backorders import WaitingMemo, waiting_orders

MEMO = WaitingMemo(source="shop", import_id="first", seen_us=5, is_subtracted_in_shop=True)


def test_only_open_backorders_of_imports_are_listed(shop):
    for reference, location, memo in [
        ("committed", "main", MEMO.encode()),
        ("released", "main", MEMO.encode()),
        ("elsewhere", "back", MEMO.encode()),
        ("foreign", "main", b"other"),
        ("damaged", "main", MEMO.encode()[:-1]),
    ]:
        order = calls.backorder({"A": 2}, location=location, reference=reference)
        shop.execute([order, set_memo(None, memo)])
    shop.commit(1)
    shop.release(2)

    everywhere = run_now(waiting_orders(backend_of(shop)))
    assert [order.reference for order in everywhere] == ["committed", "elsewhere"]
    (order,) = run_now(waiting_orders(backend_of(shop), "back"))
    assert (order.id, order.units, order.memo) == (3, {("A", "back"): 2}, MEMO)
