"""A valid request for each operation, for tests that run over all of them."""

from typing import Any

import msgspec

from distinv.web.app import OPERATIONS

_PARTS = {
    "sku": "MUG",
    "name": "back",
    "id": 1,
    "seq": 3,
    "key": "a",
    "code": "036000291452",
    "kind": "receive",
    "what": "levels",
    "shop": "web",
    "order": "7",
    "reference": "PO-7",
}
_BODIES = {
    "dispatch": {"lines": {"MUG": 1}, "source": "main", "destination": "back", "reference": "van"},
    "execute": {"ops": [{"op": "ship", "lines": {"MUG": 1}}]},
    "expect": {"lines": {"MUG": 1}, "reference": "PO-7", "due": "2027-02-01"},
    "put_checkout": {"state": "placed", "lines": {"MUG": 1}},
    "remove_from_count": {"skus": ["MUG"]},
    "set_on_hand": {"on_hand": 9, "force": True},
}
_FIELDS = {"lines": {"MUG": 1}, "server": "nobody", "source": "main", "destination": "back"}


def _body(operation: Any) -> Any:
    """Return a minimal body, with 1 for each required number and a SKU for other text."""
    required = [each for each in msgspec.structs.fields(operation.body) if each.required]
    return _BODIES.get(operation.name) or {
        each.name: _FIELDS.get(each.name, "MUG" if each.type is str else 1) for each in required
    }


def every_request() -> list[tuple[Any, str, Any]]:
    """Return each operation with a path and a JSON body (or None)."""
    return [
        (
            each,
            each.path.format(**_PARTS)
            + ("?sku=MUG" if each.name in ("levels", "sellable") else ""),
            None if each.body is None else _body(each),
        )
        for each in OPERATIONS
    ]


async def last_seq(call: Any) -> int:
    """Return the latest seq. Every command that reaches the cluster gets one, even if rejected."""
    return (await call("GET", "/items/MUG")).json["as_of"]
