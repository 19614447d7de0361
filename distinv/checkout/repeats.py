"""The rules that keep a shipment from being booked a second time.

A shop keeps repeating that an order has left. The books may lack those units because the shipment
is new, but also because it was undone, is archived, or happened before the shop used the checkout.
"""

from functools import partial

from attrs import evolve
from msgspec.structs import replace

from distinv.api.arguments import time_us_of
from distinv.api.history.reading import is_archived
from distinv.checkout import doubts
from distinv.checkout.baskets import of_items, outstanding, skus_of, summed, without
from distinv.checkout.context import SettlementContext
from distinv.checkout.kits import possible_kits, read_former_parts
from distinv.checkout.memo import Dispute
from distinv.checkout.orders import Order
from distinv.checkout.statements import Parcel, Rules, Statement, contents_of, without_skus
from distinv.errors import InvalidRequest, ReservationClosed, UnknownReservation
from distinv.inventory.protocol.rules import GRACE_US
from distinv.model import Line, datetime_of


def without_undone(context: SettlementContext, parcels: list[Parcel]) -> list[Parcel]:
    """Refuse the items whose undone shipment the shop still states, or else end the dispute."""
    order = context.order
    undone = _undone_lines(order, context.statement.rules, parcels)
    if not undone:
        dispute = _next_dispute(order.dispute, context.statement, parcels)
        context.writer.order = evolve(order, dispute=dispute)
        return parcels
    error = ReservationClosed(
        f"The shipment of {undone[0].sku!r} for {order.reference} was undone. Take the order back "
        "to `placed`. When the goods really leave, give that later time as `occurred_at`.",
        state="fulfilled",
    )
    context.refuse(undone, error)
    return without_skus(parcels, skus_of(undone))


def _undone_lines(order: Order, rules: Rules, parcels: list[Parcel]) -> list[Line]:
    undone_times_us = order.ledger.undone_times_us()
    dispute = order.dispute
    lines: list[Line] = []
    for parcel in parcels:
        if parcel.time_us in undone_times_us and not rules.is_current:
            lines += parcel.lines
        elif dispute is not None and _may_be_undone(parcel, dispute, rules):
            lines += [line for line in parcel.lines if line.sku in dispute.skus]
    return lines


def _may_be_undone(parcel: Parcel, dispute: Dispute, rules: Rules) -> bool:
    if parcel.time_us is None:
        return not dispute.was_reserved
    if dispute.was_reserved and not rules.is_current:
        return False  # Only the undone shipment's own time marks a request as a repetition.
    return parcel.time_us <= dispute.until_us


def _next_dispute(
    dispute: Dispute | None, statement: Statement, new_parcels: list[Parcel]
) -> Dispute | None:
    """Return what remains of a dispute after a statement that repeats no undone shipment."""
    if dispute is None:
        return None
    if skus_of(contents_of(new_parcels)) & set(dispute.skus):
        return None  # The goods have now really left.
    if not statement.is_placed:
        return dispute
    if statement.rules.is_current:
        return None
    return replace(dispute, was_reserved=True)


async def without_former_kits(context: SettlementContext, parcels: list[Parcel]) -> list[Parcel]:
    """Refuse the items that look new only because they were kits when their parts were booked."""
    order = context.order
    unstated = skus_of(outstanding(order.shipped, context.statement.all_units))
    if not unstated:
        return parcels
    lines = contents_of(parcels)
    skus = possible_kits(lines, order.open_lines)
    parts = await context.backend.run_each(partial(read_former_parts, order=order), skus)
    refused = [sku for sku, former in zip(skus, parts, strict=True) if former & unstated]
    if refused:
        error = ReservationClosed(
            f"{refused[0]!r} is no longer a kit, but {order.reference} has shipped its parts. "
            "List those parts in the order's lines instead of the kit.",
            state="fulfilled",
        )
        context.refuse(of_items(lines, set(refused)), error)
    return without_skus(parcels, refused)


def check_locations_agree(context: SettlementContext) -> None:
    """Refuse units that look new only because they were booked at another location."""
    order = context.order
    stated = context.statement.shipped
    booked_at = {line.sku: line.location for line in without(order.shipped, stated)}
    unbooked = without(stated, order.shipped)
    if context.statement.lines and not context.statement.rules.parcels_are_facts:
        # Each location may ship its own part, because the order's lines limit the total. Without
        # them, the reserved units may be those in whose place another location has sent goods.
        unbooked = without(unbooked, order.open_lines)
    for line in unbooked:
        if line.sku in booked_at:
            error = ReservationClosed(
                f"{line.sku!r} of {order.reference} is booked as shipped from "
                f"{booked_at[line.sku]!r}, not from {line.location!r}. List those units too, or "
                "undo that shipment.",
                state="fulfilled",
            )
            context.refuse([line], error)


async def without_earlier(context: SettlementContext, parcels: list[Parcel]) -> list[Parcel]:
    """Count the parcels as shipped that the stock already reflects, and return the others."""
    earlier: list[Parcel] = []
    for parcel in parcels:
        if _is_within_record(context, parcel) or not await _is_in_stock(context, parcel):
            break
        earlier.append(parcel)
    new = parcels[len(earlier) :]
    if new:
        await _check_oldest_new_parcel(context, new[0], is_first=not earlier)
    shipped = summed(context.order.shipped + contents_of(earlier))
    context.writer.order = evolve(context.order, shipped=shipped)
    return new


async def _check_oldest_new_parcel(
    context: SettlementContext, parcel: Parcel, *, is_first: bool
) -> None:
    """Reject or warn of a parcel that may have been booked before. Later ones are safer."""
    if _is_within_record(context, parcel):
        if is_first:
            await _check_record_is_whole(context, parcel)
        return
    if not _is_known(context):
        await _check_is_new(context, parcel)
    await doubts.check_age_of_ledger(context, parcel)


def check_is_past(context: SettlementContext, parcel: Parcel) -> None:
    """Reject a future time. Such a shipment would look new once its record is archived."""
    if parcel.time_us is not None and parcel.time_us > context.backend.clock_us() + GRACE_US:
        time = datetime_of(parcel.time_us).isoformat(timespec="seconds")
        raise InvalidRequest(
            f"The shipment of {context.order.reference} is dated {time}, which is in the "
            "future. Report it when the goods have left, and check the time zone."
        )


def _is_known(context: SettlementContext) -> bool:
    if context.statement.rules.parcels_are_facts:
        return context.order.version > 0  # A mere cart may belong to an archived order.
    return bool(context.order.reservations)


def _is_within_record(context: SettlementContext, parcel: Parcel) -> bool:
    """Return whether the order's reservations are old enough to show this parcel's booking."""
    if not _is_known(context):
        return False
    oldest = next(iter(context.order.reservations.values()))
    return parcel.time_us is None or parcel.time_us >= time_us_of(oldest.created_at)


async def _is_in_stock(context: SettlementContext, parcel: Parcel) -> bool:
    if parcel.time_us is None:
        return False
    since_us = context.shop.since_us
    if since_us is not None and parcel.time_us <= since_us:
        return True
    return await is_archived(context.backend, parcel.time_us)


async def _check_is_new(context: SettlementContext, parcel: Parcel) -> None:
    """Reject the parcel of an unknown order, unless it cannot have been booked before."""
    problem = f"Cannot ship {context.order.reference}: it was never reserved, or has been archived."
    if context.statement.lines is None:  # The time of `ship` says nothing about earlier parcels.
        raise UnknownReservation(f"{problem} Name it in the reconciler's `orders`.")
    needed = []
    if parcel.time_us is None:
        needed.append("the time of the shipment as `occurred_at`")
    if context.shop.since_us is None:
        needed.append("the time from which the shop has used the checkout as `since`")
    if needed:
        raise UnknownReservation(f"{problem} Give {', and '.join(needed)}.")
    assert parcel.time_us is not None
    earliest_us = parcel.time_us - GRACE_US  # The shop's clock may be ahead.
    if await is_archived(context.backend, earliest_us):
        raise UnknownReservation(
            f"{problem} It left within five minutes of the archive's end, so look for it there. "
            "If it is missing, reserve the order and ship it again."
        )


async def _check_record_is_whole(context: SettlementContext, parcel: Parcel) -> None:
    """Reject an old parcel of an order of which only a released cart may be left."""
    order = context.order
    if parcel.time_us is None or order.open or order.memo.number or order.shipped:
        return
    if await is_archived(context.backend, parcel.time_us):
        raise UnknownReservation(
            f"Cannot ship {order.reference}: it left before the archive's end, so look for it "
            "there. If it is missing, reserve the order and ship it again."
        )
