"""A shop's worker for release 0.7 or later. It runs each line of its input as a call of `work`.

Usage: any_release_checkout.py CLUSTER ADDRESS
"""

import json
import sys
from datetime import UTC, datetime

from distinv import Line, OrderStatus
from distinv.sync import Checkout, InventoryClient


def work(client, method, number, lines, parcels=()):
    """Call `reserve` or `ship`, or report a state to the reconciler. Return the errors' names."""
    since = datetime(2020, 1, 1, tzinfo=UTC)
    checkout = Checkout(client, "web", locations=["main", "north"], since=since)
    if method in ("reserve", "ship"):
        options = {"preorder": True} if method == "reserve" else {}
        getattr(checkout, method)(number, lines, **options)
        return []
    dated = [(datetime.fromisoformat(time), [Line(*line)]) for time, *line in parcels]
    statuses = {number: OrderStatus(method, lines, parcels=dated)}
    pending = OrderStatus("pending")
    try:
        checkout.reconcile(lambda asked: statuses.get(asked, pending), orders=statuses, grace=0)
    except ExceptionGroup as group:
        return [type(error).__name__ for error in group.exceptions]
    return []


if __name__ == "__main__":
    with InventoryClient(sys.argv[1], servers=[sys.argv[2]], timeout=60) as client:
        for call in sys.stdin:
            print(json.dumps(work(client, *json.loads(call))), flush=True)
