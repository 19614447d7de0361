"""A valid request for each operation, for tests that run over all of them."""

from __future__ import annotations

from typing import Any

from distinv.web.app import OPERATIONS

_ONE = {"lines": {"MUG": 1}}
_NOBODY = {"server": "nobody"}
_PARTS = {
    "sku": "MUG",
    "name": "back",
    "id": 1,
    "seq": 3,
    "key": "a",
    "kind": "receive",
    "what": "levels",
}
_BODIES = {
    **dict.fromkeys(("receive", "ship", "purchase", "adjust", "reserve", "record_count"), _ONE),
    **dict.fromkeys(("promote_server", "remove_server", "dismiss_server"), _NOBODY),
    "transfer": {**_ONE, "source": "main", "destination": "back"},
    "execute": {"ops": [{"op": "ship", **_ONE}]},
    "set_on_hand": {"on_hand": 9, "force": True},
    "set_thresholds": {"reorder_point": 1},
}


def every_request() -> list[tuple[Any, str, Any]]:
    """Each operation, with a path and a JSON body (or None)."""
    return [
        (
            each,
            each.path.format(**_PARTS) + ("?sku=MUG" if each.name == "levels" else ""),
            None if each.body is None else _BODIES.get(each.name, {}),
        )
        for each in OPERATIONS
    ]


async def last_seq(call: Any) -> int:
    """Every command that reaches the cluster takes a seq, also a refused one."""
    return (await call("GET", "/items/MUG")).json["as_of"]
