"""Backorders as an import of orders makes them, for tests that need no file."""

from distinv import calls
from distinv.api.memos import set_memo
from distinv.files.booking.history.backorders import WaitingMemo


def reserve_as_imported(client, reference, lines, location="main", seen_us=0):
    """Await the result if the client is asynchronous."""
    memo = WaitingMemo(source="shop", import_id="first", seen_us=seen_us)
    order = calls.backorder(lines, location=location, reference=reference)
    return client.execute([order, set_memo(None, memo.encode())])
