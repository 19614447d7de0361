"""The statements that a shop makes about its orders."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Literal, TypeAlias
from uuid import UUID

from attrs import field, frozen

from distinv._util.pickles import load_older_pickles
from distinv.api.arguments import flag, time_us_of
from distinv.checkout.baskets import Basket, basket_of, without
from distinv.errors import InvalidRequest
from distinv.model import Lines

OrderNumber: TypeAlias = str | int | UUID


@frozen
class OrderStatus:
    """A shop's answer to `Checkout.reconcile`, which says what has become of an order."""

    state: Literal["pending", "placed", "shipped", "cancelled"]
    """`pending` leaves the order alone, `placed` keeps `lines` reserved, and `shipped` ships them.
    `cancelled` releases the goods, and is also the answer for an order that was never placed.
    """
    lines: Lines | None = None
    """All stocked lines of the order. Required for `placed` and `shipped`, and otherwise unused."""
    shipped: Lines = field(default=(), kw_only=True)
    """The units that have left so far, if a `placed` or `cancelled` order is partly shipped."""
    occurred_at: datetime | None = field(default=None, kw_only=True)
    """Timezone-aware time at which the goods left. It applies to all units that are not booked."""
    parcels: Sequence[tuple[datetime, Lines]] = field(default=(), kw_only=True)
    """The time and the contents of each parcel, instead of `shipped` and `occurred_at`."""
    preorder: bool = field(default=False, kw_only=True)
    """Whether a `placed` order waits for the units that are not available."""

    def __attrs_post_init__(self) -> None:
        if self.state not in ("pending", "placed", "shipped", "cancelled"):
            raise InvalidRequest(
                f"The state must be pending, placed, shipped or cancelled, not {self.state!r}."
            )
        if self.lines is None and self.state in ("placed", "shipped"):
            raise InvalidRequest(f"The status of a {self.state} order must have its lines.")
        flag("preorder", self.preorder)


@frozen
class Shipment:
    """All units of an order that had left at some time, including those of earlier parcels."""

    total: Basket
    time_us: int | None

    @classmethod
    def of(cls, lines: Lines, occurred_at: datetime | None) -> Shipment:
        return cls(basket_of(lines), None if occurred_at is None else time_us_of(occurred_at))


@frozen
class Statement:
    """The present state of an order, according to its shop."""

    lines: Basket | None
    """All units, including shipped ones. Empty cancels the rest, and None leaves it as it is."""
    shipments: tuple[Shipment, ...] = ()
    """The shipments, oldest first."""
    is_placed: bool = False
    may_wait: bool = False
    read_at: int | None = None
    """For an answer to a reconciler, a seq that was current before the shop was asked."""
    grace_from_us: int | None = None
    """A basket that has changed after this time is not corrected."""

    @property
    def is_answer(self) -> bool:
        return self.read_at is not None

    @property
    def shipped(self) -> Basket:
        return self.shipments[-1].total if self.shipments else ()


def statement_of(
    status: OrderStatus, read_at: int | None = None, grace_from_us: int | None = None
) -> Statement:
    """Validate and convert a status other than `pending`."""
    lines: Basket = ()
    if status.state != "cancelled":
        assert status.lines is not None
        lines = basket_of(status.lines)
    shipments = _shipments_of(status.parcels)
    latest = Shipment.of(lines if status.state == "shipped" else status.shipped, status.occurred_at)
    in_parcels = shipments[-1].total if shipments else ()
    if without(latest.total, in_parcels):
        shipments.append(latest)
    return Statement(
        lines,
        tuple(shipments),
        is_placed=status.state == "placed" and bool(lines),
        may_wait=status.preorder,
        read_at=read_at,
        grace_from_us=grace_from_us,
    )


def _shipments_of(parcels: Sequence[tuple[datetime, Lines]]) -> list[Shipment]:
    dated = []
    for parcel in parcels:
        if not isinstance(parcel, tuple | list) or len(parcel) != 2:
            raise InvalidRequest(f"A parcel must be a pair (time, lines), not {parcel!r:.60}.")
        occurred_at, lines = parcel
        dated.append((time_us_of(occurred_at), basket_of(lines)))
    shipments = []
    total: Basket = ()
    for time_us, contents in sorted(dated, key=lambda parcel: parcel[0]):
        total += contents
        shipments.append(Shipment(total, time_us))
    return shipments


load_older_pickles(globals())
