"""What the holder of a credential may not import.

It is found out before anything is sent: of a file that is refused half-way, a part would be
applied.
"""

from __future__ import annotations

from distinv.credentials import Claims
from distinv.errors import PermissionDenied
from distinv.files.names import Names, Problem

_RIGHT_FOR = {
    "items": "catalogue",
    "receive": "receive",
    "adjust": "count",
    "set": "count",
    "count": "count",
    "orders": "sell",
}


def check_kind(kind: str, claims: Claims | None) -> None:
    """Raises PermissionDenied when no line of such a file can be applied."""
    right = _RIGHT_FOR[kind]
    if claims is not None and not claims.may(right):
        raise PermissionDenied(claims.lacks(right))


def forbidden(
    names: Names, kind: str, claims: Claims
) -> tuple[dict[str, Problem], dict[str, Problem]]:
    """What is wrong with items and with locations, by name."""
    items: dict[str, Problem] = {}
    places: dict[str, Problem] = {}
    if kind == "set" and not claims.may("catalogue"):
        lacks = PermissionDenied.code, f"it is new. {claims.lacks('catalogue')}"
        items |= dict.fromkeys([sku for sku in names.items if names.is_new(sku)], lacks)
        places |= dict.fromkeys(names.new_locations, lacks)
    for place in names.locations if claims.locations else ():
        if place not in claims.locations:
            may = f"{claims.name} may change stock at {', '.join(claims.locations)} only"
            places[place] = PermissionDenied.code, f"{may}, and not at {place}."
    return items, places
