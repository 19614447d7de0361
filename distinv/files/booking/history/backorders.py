"""The backorder that an import keeps for each order whose goods are still on the shelf.

It has the order's reference, and a memo that tells it from the reservations of other programs.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial

import msgspec

from distinv.api import paging
from distinv.api.arguments import as_happened
from distinv.api.backend import Backend
from distinv.api.memos import WithMemo, list_with_memos
from distinv.files.booking.history.quantities import are_equal
from distinv.files.reading.rows.systems import ForSale, systems
from distinv.inventory.protocol.commands import (
    Amend,
    Backorder,
    FulfillLines,
    LineRow,
    Metadata,
    Operation,
    Release,
    SetMemo,
)
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import State
from distinv.model import MAIN, ReservationState

ETSY = "Etsy"
_MEMO_PREFIX = b"distinv:import:"
_STATES: tuple[ReservationState, ...] = ("waiting", "committed")
"""A person can commit the backorder, and its goods then still wait."""


class WaitingMemo(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """The facts about a waiting order. They are stored, so a new field needs a default."""

    source: str
    """The shop that the order is from. The files of another source say nothing about it."""
    import_id: str
    """The import that has reserved the order."""
    seen_us: int
    """The last time at which the goods are known to have been on the shelf."""
    is_subtracted_in_shop: bool = False
    """For a file of no known format, whether the web shop's stock figure lacks these units.

    WooCommerce subtracts an order that is processing or on hold, but not a pending one.
    """
    ordered_us: int = 0
    """The earliest time at which the order can have been placed, or 0 if the file has no date."""
    listed_us: int = 0
    """The time of the last import that has listed the order."""
    file: str = ""
    """The start of that file's hash. Importing it again does not prove that the order waits."""
    day: str = ""
    """The order's day, which tells it from another with its number. See `days.day_of`."""
    unlisted: tuple[str, ...] = ()
    """See `ImportMark.unlisted`."""
    is_released: bool = False
    """Whether an import or an undo has released the order, and not a person."""

    @property
    def system(self) -> str:
        """The name of the format that ends `source`, or "" for a file of no known format."""
        names = [ETSY, *[system.name for system in systems()]]
        return next(filter(self.source.endswith, names), "")

    @property
    def shop(self) -> str:
        """The user's name for the source, or ""."""
        return self.source.removesuffix(self.system).removesuffix("/")

    def is_missing_from(self, for_sale: ForSale) -> bool:
        """Return whether such a list of the order's shop lacks its units."""
        if for_sale.orders == "":
            return self.is_subtracted_in_shop
        return for_sale.orders in (None, self.system)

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


class WaitingOrder(msgspec.Struct, frozen=True, gc=False):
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
        stored = row.stored
        memo = WaitingMemo.decode(row.memo)
        if memo is None or stored.state not in (State.WAITING, State.COMMITTED):
            return None
        units: Counter[LevelKey] = Counter()
        for sku, location, quantity in stored.lines:
            units[sku, location] = quantity
        return cls(stored.reference, stored.id, stored.version, units, memo)


def lines_of(units: Mapping[LevelKey, int]) -> tuple[LineRow, ...]:
    return tuple([LineRow(sku, count, at) for (sku, at), count in sorted(units.items())])


def changing(
    order: WaitingOrder | None,
    units: Counter[LevelKey],
    memo: WaitingMemo,
    about: Metadata,
    parcels: Sequence[tuple[Counter[LevelKey], Metadata]] = (),
    reference: str = "",
) -> list[Operation]:
    """Return the operations that ship the `parcels` of an order, and leave `units` waiting.

    They are rejected if the reservation has changed since it was read. A new one has no parcels,
    and takes the `reference`, or else that of `about`.
    """
    if order is None:
        if not units:
            return []
        # `happened` lets a discontinued item wait, since its last units can still be sold.
        of_order = msgspec.structs.replace(about, reference=reference or about.reference)
        backorder = Backorder(lines_of(units), MAIN, None, as_happened(of_order, True))
        return [backorder, SetMemo(None, memo.encode(), about)]
    needed = dict(units)
    for parcel, _ in parcels:
        for level, quantity in parcel.items():
            needed[level] = needed.get(level, 0) + quantity
    operations: list[Operation] = []
    # Shipping exactly the open lines needs no guard, as it fails if any of them has gone.
    if units or not are_equal(needed, order.units):
        operations.append(Amend(order.id, lines_of(needed or order.units), order.version, about))
    if units:
        operations.append(SetMemo(order.id, memo.encode(), about))
    if not needed:
        released = msgspec.structs.replace(order.memo, is_released=True)
        operations += [SetMemo(order.id, released.encode(), about), Release(order.id, about)]
    for parcel, of_parcel in parcels:  # Goods that have left cannot be refused.
        operations.append(FulfillLines(order.id, lines_of(parcel), as_happened(of_parcel, True)))
    return operations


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
