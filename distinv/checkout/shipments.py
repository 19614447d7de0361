"""The rules that keep a shipment from being booked a second time.

A shop keeps repeating that an order has left. The books may lack those units because the shipment
is new, but also because it was undone, is archived, or happened before the shop used the checkout.
"""

from __future__ import annotations

from attrs import evolve
from msgspec.structs import replace

from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.reading import is_archived
from distinv.checkout.baskets import Demand, summed, without
from distinv.checkout.order_stock import Dispute, OrderStock
from distinv.checkout.statements import Shipment, Statement
from distinv.errors import InvalidRequest, ReservationClosed, UnknownReservation
from distinv.inventory.protocol.rules import GRACE_US
from distinv.model import datetime_of


def with_dispute_settled(stock: OrderStock, statement: Statement) -> OrderStock:
    """End a dispute if the shop has moved on. Raise ReservationClosed for its old answer."""
    dispute = stock.dispute
    is_shipped_again = False
    for shipment in statement.shipments:
        for line in stock.unshipped(shipment.total):
            is_old = not statement.is_answer and shipment.time_us in stock.undone_times_us
            if dispute is not None and line.sku in dispute.skus:
                is_old |= _may_be_undone(shipment, dispute, statement)
                is_shipped_again = True
            if is_old:
                raise ReservationClosed(
                    f"The shipment of {line.sku!r} for {stock.reference} was undone. Take the "
                    "order back to `placed`. When the goods really leave, give that later time as "
                    "`occurred_at`.",
                    state="fulfilled",
                )
    if dispute is None:
        return stock
    if is_shipped_again or (statement.is_placed and statement.is_answer):
        return evolve(stock, dispute=None)
    if statement.is_placed:
        return evolve(stock, dispute=replace(dispute, was_reserved=True))
    return stock


def _may_be_undone(shipment: Shipment, dispute: Dispute, statement: Statement) -> bool:
    if shipment.time_us is None:
        return not dispute.was_reserved
    if dispute.was_reserved and not statement.is_answer:
        return False
    return shipment.time_us <= dispute.until_us


def check_locations_agree(stock: OrderStock, statement: Statement) -> None:
    """Reject units that look new only because they were booked at another location."""
    stated = Demand(statement.shipped).take(stock.shipped)
    elsewhere = {line.sku: line.location for line in without(stock.shipped, stated)}
    for line in stock.missing(statement.shipped):
        if line.sku in elsewhere:
            raise ReservationClosed(
                f"{line.sku!r} of {stock.reference} is booked as shipped from "
                f"{elsewhere[line.sku]!r}, not from {line.location!r}. List those units too, or "
                "undo that shipment.",
                state="fulfilled",
            )


async def with_earlier_shipments(
    backend: Backend, stock: OrderStock, statement: Statement, since_us: int | None
) -> OrderStock:
    """Count the shipments as shipped that the stock already reflects. Raise if that is unknown."""
    is_known = bool(stock.version if statement.is_answer else stock.reservations)
    for shipment in statement.shipments:
        parcel = stock.unshipped(shipment.total)
        if not parcel:
            continue
        if is_known and not _precedes_reservations(shipment, stock):
            await _check_record_is_whole(backend, stock, shipment)
            break
        if not await _is_in_stock(backend, shipment, since_us):
            if not is_known:
                await _check_is_new(backend, stock.reference, statement, shipment, since_us)
            break
        stock = evolve(stock, shipped=summed(stock.shipped + parcel))
    return stock


def check_has_happened(backend: Backend, reference: str, shipment: Shipment) -> None:
    """Reject a future time. Such a shipment would look new once its record is archived."""
    if shipment.time_us is not None and shipment.time_us > backend.clock_us() + GRACE_US:
        raise InvalidRequest(
            f"The shipment of {reference} is dated {_text_of(shipment.time_us)}, which is in the "
            "future. Report it when the goods have left, and check the time zone."
        )


def _precedes_reservations(shipment: Shipment, stock: OrderStock) -> bool:
    if shipment.time_us is None:
        return False
    return shipment.time_us < time_us_of(stock.reservations[0].created_at)


async def _is_in_stock(backend: Backend, shipment: Shipment, since_us: int | None) -> bool:
    if shipment.time_us is None:
        return False
    if since_us is not None and shipment.time_us <= since_us:
        return True
    return await is_archived(backend, shipment.time_us)


async def _check_is_new(
    backend: Backend, reference: str, statement: Statement, shipment: Shipment, since_us: int | None
) -> None:
    """Reject the shipment of an unknown order, unless it cannot have been booked before."""
    problem = f"Cannot ship {reference}: it was never reserved, or has been archived."
    if statement.lines is None:  # The one time of `ship` says nothing about earlier parcels.
        raise UnknownReservation(f"{problem} Name it in the reconciler's `orders`.")
    needed = []
    if shipment.time_us is None:
        needed.append("the time of the shipment as `occurred_at`")
    if since_us is None:
        needed.append("the time from which the shop has used the checkout as `since`")
    if needed:
        raise UnknownReservation(f"{problem} Give {', and '.join(needed)}.")
    assert shipment.time_us is not None
    if await is_archived(backend, shipment.time_us - GRACE_US):  # The shop's clock may be ahead.
        raise UnknownReservation(
            f"{problem} It left within five minutes of the archive's end, so look for it there. "
            "If it is missing, reserve the order and ship it again."
        )


async def _check_record_is_whole(backend: Backend, stock: OrderStock, shipment: Shipment) -> None:
    """Reject an old shipment of an order of which only a released cart may be left."""
    if shipment.time_us is None or stock.open or stock.memo.number or stock.shipped:
        return
    if await is_archived(backend, shipment.time_us):
        raise UnknownReservation(
            f"Cannot ship {stock.reference}: it left before the archive's end, so look for it "
            "there. If it is missing, reserve the order and ship it again."
        )


def _text_of(time_us: int) -> str:
    return datetime_of(time_us).isoformat(timespec="seconds")
