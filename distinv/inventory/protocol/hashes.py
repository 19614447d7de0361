"""Hashes that clients and servers must compute alike: of all stock, and of a command."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cache
from hashlib import blake2b, sha256
from itertools import islice
from json.encoder import encode_basestring_ascii as quote

import msgspec

from distinv.inventory.protocol.commands import Command, LineRow, Operation

_encode = msgspec.msgpack.Encoder().encode
_AT_ONCE = 1_000
"""Rows to a piece: a million of them take a second, and not three."""


def digest_of(stock: Iterable[tuple[str, int]]) -> str:
    """Return the inventory digest of (sku, on_hand) pairs, sorted by sku and without zeros.

    The digest is the first 16 hex digits of the SHA-256 of the list of `[sku, on_hand]`, as
    `json.dumps` writes it. Quantities are summed over all locations.
    """
    digest, separator = sha256(b"["), ""
    rows = iter(stock)
    while piece := [f"[{quote(sku)}, {on_hand}]" for sku, on_hand in islice(rows, _AT_ONCE)]:
        digest.update(f"{separator}{', '.join(piece)}".encode())
        separator = ", "
    digest.update(b"]")
    return digest.hexdigest()[:16]


def payload_hash(command: Command) -> bytes:
    """What two commands must share to count as the same: 16 bytes.

    Lines are summed and sorted, with the location that they get from the operation; note and
    occurred_at do not count.
    """
    parts: list[object] = []
    for operation in command.operations:
        about = operation.about
        tag, has_lines, home, names = _form_of(type(operation))
        part: list[object] = [tag, about.reason, about.reference]
        if has_lines:
            place = getattr(operation, home) if home else ""
            part.append(_sums(operation.lines, place))  # type: ignore[attr-defined]
        for name in names:
            value = getattr(operation, name)
            part.append(sorted(value.items()) if isinstance(value, dict) else value)
        parts.append(part)
    return blake2b(_encode(parts), digest_size=16).digest()


@cache
def _form_of(operation: type[Operation]) -> tuple[object, bool, str, tuple[str, ...]]:
    """Its tag, whether it has lines, which field says where these are, and its other fields."""
    names = [name for name in operation.__struct_fields__ if name not in ("about", "lines")]
    has_lines = "lines" in operation.__struct_fields__
    homes = [name for name in ("source", "location") if has_lines and name in names]
    for home in homes[:1]:
        names.remove(home)
    return operation.__struct_config__.tag, has_lines, "".join(homes[:1]), tuple(names)


def _sums(lines: Sequence[LineRow], home: str) -> list[tuple[tuple[str, str], int]]:
    if len(lines) == 1:
        line = lines[0]
        return [((line.sku, line.location or home), line.quantity)]
    sums: dict[tuple[str, str], int] = {}
    for line in lines:
        place = line.sku, line.location or home
        sums[place] = sums.get(place, 0) + line.quantity
    return sorted(sums.items())
