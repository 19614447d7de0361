"""Finds the parcels of a statement that are not booked yet. No I/O.

Parcels have no ids, and a shop may report them in any order. Each booked unit therefore cancels
one stated unit: preferably one with the same time, and otherwise the oldest (invariant 9).
"""

from collections import defaultdict
from collections.abc import Sequence
from itertools import groupby

from distinv.checkout.baskets import Basket, joined, shares_of, unlocated, without
from distinv.checkout.orders import Order
from distinv.checkout.statements import Parcel, Statement
from distinv.model import Line


def unbooked_parcels(order: Order, statement: Statement) -> list[Parcel]:
    """Return the unbooked part of each parcel, oldest first."""
    parcels, booked = _cancel_by_time(statement.parcels, order)
    parcels, booked = _cancel_oldest(parcels, booked)
    if statement.rules.parcels_are_facts:
        # A request fails if its units are booked at another location, but a report continues.
        parcels, booked = _cancel_oldest(parcels, unlocated(booked))
    return parcels


def _cancel_by_time(parcels: Sequence[Parcel], order: Order) -> tuple[list[Parcel], Basket]:
    """Return the parcels and the booked units that have no counterpart with the same time."""
    sold_at = _booked_units_by_time(order)
    remaining: list[Parcel] = []
    cancelled: list[Line] = []
    for time_us, group in groupby(parcels, key=lambda parcel: parcel.time_us):
        sold = tuple(sold_at.pop(time_us, ()))
        unbooked, spare = _cancel_oldest(list(group), sold)
        remaining += unbooked
        cancelled += without(sold, spare)
    return remaining, without(order.shipped, tuple(cancelled))


def _booked_units_by_time(order: Order) -> dict[int | None, list[Line]]:
    sales = order.ledger.standing_sales()
    shares = shares_of([(sale.line,) for sale in sales], order.shipped)
    sold_at: dict[int | None, list[Line]] = defaultdict(list)
    for sale, share in zip(sales, shares, strict=True):
        sold_at[sale.time_us] += share
    return sold_at


def _cancel_oldest(parcels: Sequence[Parcel], booked: Basket) -> tuple[list[Parcel], Basket]:
    """Subtract booked units from the oldest parcels, and return what remains of both."""
    shares = shares_of([parcel.lines for parcel in parcels], booked)
    remaining = []
    for parcel, share in zip(parcels, shares, strict=True):
        if lines := without(parcel.lines, share):
            remaining.append(Parcel(lines, parcel.time_us))
    return remaining, without(booked, joined(shares))
