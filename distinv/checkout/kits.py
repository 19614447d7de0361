"""Replaces the kits in a statement, because reservations and the ledger have only their parts."""

from collections import Counter
from contextlib import suppress

from attrs import evolve

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.units import deleted_parts
from distinv.api.kits import read_kits
from distinv.checkout.baskets import Basket, skus_of, summed, unlocated, without
from distinv.checkout.orders import Order
from distinv.checkout.statements import Parcel, Statement
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.kits import Kits, parts_of
from distinv.model import Line


async def read_kits_of(backend: Backend, statement: Statement, order: Order) -> Kits:
    """Return the kits that a settlement must replace. Most orders need no query for that."""
    if not (order.open or order.shipped or statement.parcels or statement.may_wait):
        return {}  # The lines go into one new reservation, where the servers replace them.
    unshipped = without(unlocated(statement.all_units), order.shipped)
    return await read_kits(backend, possible_kits(unshipped, order.open_lines))


def possible_kits(lines: Basket, open_lines: Basket) -> list[str]:
    """Return the SKUs of some lines, except those in a reservation, which cannot be kits."""
    return sorted(skus_of(lines) - skus_of(open_lines))


async def read_former_parts(backend: Backend, sku: str, order: Order) -> set[str]:
    """Return the parts that an ordinary item's SKU stood for while they moved."""
    first_seq = min([row.version for row in order.reservations.values()], default=0)
    with suppress(InvalidRequest):  # A malformed SKU is refused when its line is booked.
        # A SKU sorts before all others that start with it.
        items, _ = await backend.query(query_builders.item_rows(sku, None, 1))
        for item in items:
            if item.sku == sku and item.part_set is not None:
                return set(item.part_set.skus)
            if item.sku == sku and item.version > first_seq:  # It may have replaced a kit.
                return set(await deleted_parts(backend.cluster_of(sku), first_seq, sku))
    return set()


async def read_deleted_parts(backend: Backend, sku: str) -> set[str]:
    """Return the parts of the deleted kit that had an unknown SKU, if the history has one."""
    # The whole history counts, because an order's reservations may have changed since the deletion.
    return set(await deleted_parts(backend.cluster_of(sku), 0, sku))


def in_parts(statement: Statement, kits: Kits, shipped: Basket = ()) -> Statement:
    """Replace the kits, except for the units that were `shipped` before their item became one."""
    if not kits:
        return statement
    sold: Counter[str] = Counter()
    for line in shipped:
        sold[line.sku] += line.quantity
    lines = statement.lines
    if lines is not None:
        lines = _basket_in_parts(lines, kits, sold.copy())  # The lines include the parcels.
    parcels = [
        Parcel(_basket_in_parts(parcel.lines, kits, sold), parcel.time_us)
        for parcel in statement.parcels
    ]
    return evolve(statement, lines=lines, parcels=tuple(parcels))


def _basket_in_parts(basket: Basket, kits: Kits, sold: Counter[str]) -> Basket:
    return summed(
        Line(sku, quantity, line.location)
        for line in basket
        for sku, quantity in parts_of(line.sku, line.quantity, kits, sold)
    )
