"""Commands to be carried out together, by `execute`: all of them, or none.

    from distinv.calls import receive, ship

    inventory.execute([ship({"CUP": 6}), receive({"SET": 6})])

Each takes what the method of its name does, but for `timeout` and `idempotency_key`.
"""

from __future__ import annotations

from distinv.api.calls import (
    Call,
    adjust,
    apply_count,
    commit,
    delete_item,
    delete_location,
    discard_count,
    execute,
    extend,
    fulfill,
    open_count,
    purchase,
    put_item,
    put_location,
    receive,
    record_count,
    release,
    reserve,
    reverse,
    set_on_hand,
    set_thresholds,
    ship,
    transfer,
)

__all__ = [
    "Call",
    "adjust",
    "apply_count",
    "commit",
    "delete_item",
    "delete_location",
    "discard_count",
    "execute",
    "extend",
    "fulfill",
    "open_count",
    "purchase",
    "put_item",
    "put_location",
    "receive",
    "record_count",
    "release",
    "reserve",
    "reverse",
    "set_on_hand",
    "set_thresholds",
    "ship",
    "transfer",
]
