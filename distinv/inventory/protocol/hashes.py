"""The stock digest and the command hash, which clients and servers must compute identically."""

from collections.abc import Iterable, Sequence
from functools import cache
from hashlib import blake2b, sha256
from itertools import islice, starmap
from json.encoder import encode_basestring_ascii as quote
from typing import TypeAlias

import msgspec

from distinv.inventory.protocol.commands import (
    AmendIfUnchanged,
    Command,
    ExpectIfVersion,
    LineRow,
    Operation,
)

_encode = msgspec.msgpack.Encoder().encode
_EMPTY_HASH = blake2b(digest_size=16)
_CHUNK_ROWS = 1_000
"""Number of rows to hash at a time.

Hashing in chunks reduces the time for a million rows from three seconds to one.
"""

ItemTotal: TypeAlias = tuple[str, int] | tuple[str, int, int]
"""A SKU, its units on hand and optionally its shortfall, summed over all locations."""


def digest_of(stock: Iterable[ItemTotal]) -> str:
    """Return the inventory digest of the items with stock or a shortfall, sorted by SKU.

    The digest is the first 16 hex digits of the SHA-256 of the list of `[sku, on_hand, shortfall]`,
    formatted as by `json.dumps`. A shortfall of 0 is left out.
    """
    hashed = StockHash()
    hashed.add(stock)
    return hashed.digest()


class StockHash:
    """Computes `digest_of` from consecutive parts of the stock."""

    def __init__(self) -> None:
        self._hash = sha256(b"[")
        self._separator = ""

    def add(self, stock: Iterable[ItemTotal]) -> None:
        rows = iter(stock)
        while chunk := list(starmap(_as_json, islice(rows, _CHUNK_ROWS))):
            self._hash.update(f"{self._separator}{', '.join(chunk)}".encode())
            self._separator = ", "

    def digest(self) -> str:
        closed = self._hash.copy()
        closed.update(b"]")
        return closed.hexdigest()[:16]


def _as_json(sku: str, on_hand: int, shortfall: int = 0) -> str:
    if shortfall:
        return f"[{quote(sku)}, {on_hand}, {shortfall}]"
    return f"[{quote(sku)}, {on_hand}]"


def payload_hash(command: Command) -> bytes:
    """Return a 16-byte hash of the command, used to check that a retry matches the original.

    Lines are normalized first: default locations are filled in, duplicates are summed, and the
    lines are sorted. The options `note`, `occurred_at` and `happened` are ignored.
    """
    parts: list[object] = []
    for operation in command.operations:
        if type(operation) is AmendIfUnchanged or type(operation) is ExpectIfVersion:
            # A retry may have read the order again, after the first attempt had changed it.
            operation = operation.without_condition()
        about = operation.about
        tag, has_lines, location_field, names = _layout_of(type(operation))
        part: list[object] = [tag, about.reason, about.reference]
        if has_lines:
            location = getattr(operation, location_field) if location_field else None
            part.append(_sums(operation.lines, location or ""))  # type: ignore[attr-defined]
        for name in names:
            value = getattr(operation, name)
            # A retry may list an item's attributes in another order.
            part.append(sorted(value.items()) if isinstance(value, dict) else value)
        parts.append(part)
    hashed = _EMPTY_HASH.copy()
    hashed.update(_encode(parts))
    return hashed.digest()


@cache
def _layout_of(operation: type[Operation]) -> tuple[object, bool, str, tuple[str, ...]]:
    """Return an operation's tag, whether it has lines, its location field and its other fields."""
    names = [name for name in operation.__struct_fields__ if name not in ("about", "lines")]
    has_lines = "lines" in operation.__struct_fields__
    # The default location of the lines is hashed only through `_sums`, so a retry may name it in
    # the lines instead. In a transfer, that field is `source`.
    location_fields = [name for name in ("source", "location") if has_lines and name in names]
    for location_field in location_fields[:1]:
        names.remove(location_field)
    return operation.__struct_config__.tag, has_lines, "".join(location_fields[:1]), tuple(names)


def _sums(lines: Sequence[LineRow], default_location: str) -> list[tuple[tuple[str, str], int]]:
    """Return the total quantity of each (sku, location), in sorted order."""
    rows = []
    for line in lines:
        rows.append((line.sku, line.location or default_location, line.quantity))
    rows.sort()  # Flat tuples sort much faster than nested ones.
    sums: list[tuple[tuple[str, str], int]] = []
    last_sku = last_location = None
    for sku, location, quantity in rows:
        total = quantity
        if sku == last_sku and location == last_location:  # Sorting has made duplicates adjacent.
            _, earlier_total = sums.pop()
            total = quantity + earlier_total
        sums.append(((sku, location), total))
        last_sku, last_location = sku, location
    return sums
