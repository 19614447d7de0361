"""Which partition a sku, a reservation or an operation belongs to. Nothing here does I/O.

Partitions are numbered from 1. The hash and the ids are stored by users: they never change.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from hashlib import sha256
from typing import TypeAlias, assert_never

from msgspec.structs import replace

from distinv.errors import InvalidRequest, InvalidSku, UnknownReservation
from distinv.inventory.protocol import commands as c
from distinv.inventory.protocol import declarations as d
from distinv.inventory.protocol.outcomes import ReservationRow

PARTITIONS_MAX = 64
"""A client has sockets for each, and the reference of an order lists their numbers."""
RESERVED = "distinv:"
"""Idempotency keys and references of reservations that begin with it are distinv's own."""
LAYOUT_SKU = f"{RESERVED}partition"
"""The item in which a partition records its number: see `layout`."""
NO_STOCKTAKES = (
    "A stocktake belongs to one partition: use .partition(sku) or .partitions (--cluster NAME-1)."
)

_IDS = 10**12
"""Reservation 7 of partition 2 has the id 2000000000007. No partition has so many, so an id that is
given to the wrong kind of client is unknown there, and never somebody else's reservation."""

Parts: TypeAlias = dict[int, dict[int, c.Operation]]
"""By partition: its share of each operation, by the operation's index in the command."""


@lru_cache(maxsize=16_384)
def partition_number(sku: str, count: int) -> int:
    """1 + (the first 8 bytes of the SHA-256 of the sku in UTF-8, big-endian) modulo `count`."""
    if sku == LAYOUT_SKU:
        raise InvalidSku(f"The sku {sku!r} is reserved in a partitioned inventory.")
    return 1 + int.from_bytes(sha256(sku.encode()).digest()[:8]) % count


def global_id(number: int, local: int) -> int:
    """The id by which users know a reservation of partition `number`."""
    return number * _IDS + local


def with_global_ids(number: int, rows: Sequence[ReservationRow]) -> tuple[ReservationRow, ...]:
    return tuple(replace(row, id=global_id(number, row.id)) for row in rows)


def local_id(reservation: int, count: int) -> tuple[int, int]:
    """The partition of a reservation, and its id there. Raises UnknownReservation."""
    number, local = divmod(reservation, _IDS)
    if not (1 <= number <= count and local):
        raise UnknownReservation(f"There is no reservation {reservation}.")
    return number, local


def split(operations: Sequence[c.Operation], count: int) -> Parts:
    """Raises InvalidRequest for an operation that belongs to no partition."""
    parts: Parts = {}
    for index, operation in enumerate(operations):
        for number, share in _split_operation(operation, count).items():
            parts.setdefault(number, {})[index] = share
    return parts


def partitions_of(target: d.Target, count: int) -> Sequence[int]:
    """Raises InvalidRequest for a target whose number has no meaning across partitions."""
    match target:
        case d.Stock() | d.ItemEntry():
            return (partition_number(target.sku, count),)
        case d.LocationEntry():
            return range(1, count + 1)
        case d.OfReservation():
            return local_id(target.id, count)[:1]
        case d.OfStocktake() | d.NewStocktake():
            raise InvalidRequest(NO_STOCKTAKES)
        case d.OfCommand():
            raise InvalidRequest(
                "Each partition has its own seq: use .partition(sku).reverse(seq) "
                "(--cluster NAME-1), with the seq that the ledger has for the sku."
            )
        case _:
            assert_never(target)


def _split_operation(operation: c.Operation, count: int) -> dict[int, c.Operation]:
    if isinstance(operation, c.Reserve) and operation.about.reference.startswith(RESERVED):
        raise InvalidRequest(f"A reservation's reference must not begin with {RESERVED!r}.")
    targets = operation.touches()
    if hasattr(operation, "lines") and all(type(each) is d.Stock for each in targets):
        lines: dict[int, list[c.LineRow]] = {}
        for line in operation.lines:
            lines.setdefault(partition_number(line.sku, count), []).append(line)
        return {number: replace(operation, lines=tuple(own)) for number, own in lines.items()}
    numbers, *others = {partitions_of(each, count): None for each in targets}
    if others:
        raise InvalidRequest(
            f"This {operation.kind.name.lower()} concerns several partitions and cannot be split. "
            "Name only skus of one partition: .split(lines) groups them."
        )
    if hasattr(operation, "reservation"):
        operation = replace(operation, reservation=local_id(operation.reservation, count)[1])
    return dict.fromkeys(numbers, operation)
