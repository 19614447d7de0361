"""The backorder that an import keeps for each order whose goods are still on the shelf.

It has the order's reference, and a memo that tells it from the reservations of other programs.
"""

from __future__ import annotations

from collections import Counter
from functools import partial
from typing import NamedTuple

import msgspec

from distinv.api import paging
from distinv.api.backend import Backend
from distinv.api.memos import WithMemo, list_with_memos
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import ReservationState

_MEMO_PREFIX = b"distinv:import:"
_STATES: tuple[ReservationState, ...] = ("waiting", "committed")
"""A person can commit the backorder, and its goods then still wait."""


class WaitingMemo(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What imports know about a waiting order. This is stored, so a new field needs a default."""

    source: str
    """The shop that the order is from. The files of another source say nothing about it."""
    import_id: str
    """The import that has reserved the order."""
    seen_us: int
    """The last time at which the goods are known to have been on the shelf."""
    is_subtracted_in_shop: bool = False
    """Whether the web shop's own stock figure already lacks these units.

    WooCommerce subtracts an order that is processing or on hold, but not a pending one.
    """

    def encode(self) -> bytes:
        return _MEMO_PREFIX + msgspec.json.encode(self)

    @classmethod
    def decode(cls, data: bytes) -> WaitingMemo | None:
        """Return None for the memo of another program."""
        if not data.startswith(_MEMO_PREFIX):
            return None
        try:
            return msgspec.json.decode(data.removeprefix(_MEMO_PREFIX), type=cls)
        except msgspec.DecodeError:
            return None


class WaitingOrder(NamedTuple):
    """An open reservation that an import has made."""

    reference: str
    id: int
    version: int
    units: Counter[LevelKey]
    """The units that still wait."""
    memo: WaitingMemo

    @classmethod
    def of(cls, row: WithMemo) -> WaitingOrder | None:
        """Return None if the reservation has ended, or no import has made it."""
        reservation = row.reservation
        memo = WaitingMemo.decode(row.memo)
        if memo is None or reservation.state not in _STATES:
            return None
        units: Counter[LevelKey] = Counter()
        for line in reservation.lines:
            units[line.sku, line.location or ""] += line.quantity
        return cls(reservation.reference or "", reservation.id, reservation.version, units, memo)


async def waiting_orders(backend: Backend, location: str | None = None) -> list[WaitingOrder]:
    """Return the imported orders that wait, the oldest reservation first.

    With a location, return only those that wait for goods there. Their `units` are still complete.
    """
    orders = {}
    for state in _STATES:
        async for row in paging.rows(backend, partial(list_with_memos, state)):
            order = WaitingOrder.of(row)
            if order and (location is None or any(at == location for _, at in order.units)):
                orders[order.id] = order
    return [orders[number] for number in sorted(orders)]
