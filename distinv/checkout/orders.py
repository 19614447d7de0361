"""The reserved and shipped units of one order, as its reservations and the ledger show them."""

from collections.abc import Iterable
from functools import partial
from hashlib import sha256

from attrs import Factory, evolve, frozen

from distinv.api import paging
from distinv.api.backend import Backend
from distinv.api.memos import WithMemo, list_with_memos
from distinv.checkout.baskets import (
    Basket,
    negated,
    netted,
    outstanding,
    shares_of,
    summed,
    unlocated,
    without,
)
from distinv.checkout.memo import Dispute, Memo
from distinv.checkout.order_ledger import OrderLedger, read_ledger, undone_lines
from distinv.inventory.protocol.checkout_references import CHECKOUT_PREFIX
from distinv.model import Line, Receipt, Reservation


@frozen
class Order:
    """An order according to the inventory."""

    reference: str
    reservations: dict[int, Reservation] = Factory(dict)
    """All that are not archived, by id, oldest first."""
    open: tuple[Reservation, ...] = ()
    """The reservations that may be changed, in the order in which their units are used."""
    spare_carts: tuple[Reservation, ...] = ()
    """The carts that a reconciler leaves to their customer. They are not in `open`."""
    shipped: Basket = ()
    """Returned units count as shipped, but those of an undone shipment do not."""
    dispute: Dispute | None = None
    reversals_to: int = 0
    """Seq of the last correction that `shipped` takes into account."""
    memo: Memo = Factory(Memo)
    memo_holders: tuple[int, ...] = ()
    ledger: OrderLedger = Factory(OrderLedger)
    """The entries at the time of the read."""
    has_unread_ids: bool = False
    """Whether an id below `last_id` may be a new cart of this order, which no memo must cover."""

    @property
    def last_id(self) -> int:
        return next(reversed(self.reservations), 0)

    @property
    def next_key(self) -> str:
        """The idempotency key of the next reservation, on which all racing attempts agree."""
        digest = sha256(self.reference.encode()).hexdigest()[:32]
        return f"{CHECKOUT_PREFIX}{digest}:{self.last_id}"

    @property
    def version(self) -> int:
        """The seq of the last change, or 0 if the order has only ever been a cart."""
        versions = [
            reservation.version
            for reservation in self.reservations.values()
            if reservation.fulfilled or reservation.state not in ("held", "expired")
        ]
        return max(versions, default=0)

    @property
    def open_lines(self) -> Basket:
        return lines_of(self.open)

    @property
    def committed_lines(self) -> Basket:
        return lines_of(row for row in self.open if row.state == "committed")

    def unshipped(self, basket: Basket) -> Basket:
        return outstanding(basket, self.shipped)

    def missing(self, basket: Basket) -> Basket:
        """Return the part of a basket that is neither shipped, reserved nor waited for."""
        return without(self.unshipped(basket), self.open_lines)

    def leaving_spare_carts(self, basket: Basket) -> Order:
        """Return the order without the carts of which a basket needs no item."""
        carts = [row for row in self.open if row.state == "held"]
        used = [row for row in self.open if row.state != "held"]
        needed = without(self.unshipped(basket), lines_of(used))
        shares = shares_of([cart.lines for cart in carts], unlocated(needed))
        used += [cart for cart, share in zip(carts, shares, strict=True) if share]
        spare = [cart for cart in carts if cart not in used]
        return evolve(self, open=tuple(used), spare_carts=tuple(spare))

    def after(self, receipt: Receipt, shipped: Basket, memo: Memo | None) -> Order:
        """Return the order after one of its commands, whose receipt lists all of `open`."""
        changed = {row.id: row for row in sorted(receipt.reservations, key=lambda row: row.id)}
        new_ids = [number for number in changed if number > self.last_id]
        order = evolve(
            self,
            reservations=self.reservations | changed,
            open=_open_in_order_of_use(changed.values()),
            shipped=summed(self.shipped + shipped),
            has_unread_ids=bool(new_ids) and new_ids[0] != self.last_id + 1,
        )
        if memo is None:
            return order
        holders = tuple(row.id for row in order.open if row.state != "held")
        return evolve(order, memo=memo, memo_holders=holders)


def lines_of(reservations: Iterable[Reservation]) -> Basket:
    return tuple(line for reservation in reservations for line in reservation.lines)


def is_open(reservation: Reservation) -> bool:
    return reservation.state in ("held", "committed", "waiting")


async def read_reservations(backend: Backend, reference: str) -> tuple[Reservation, ...]:
    return tuple(row.reservation for row in await _read_rows(backend, reference))


async def read_order(backend: Backend, reference: str, *, with_sales: bool = False) -> Order:
    """Read an order, with a single query if it has shipped nothing."""
    rows = await _read_rows(backend, reference)
    reservations = tuple(row.reservation for row in rows)
    memos = {row.id: Memo.decode(row.memo) for row in rows if row.memo}
    memo = max(memos.values(), key=lambda memo: memo.number, default=Memo())
    booked = [Line(*line) for line in memo.carried]
    for reservation in reservations:
        if not memo.covers(reservation):
            booked += reservation.fulfilled

    ledger = OrderLedger()
    corrections = []
    if booked or memos:
        ledger = await read_ledger(backend, reference, with_sales=with_sales)
        corrections = ledger.corrections_after(memo, reservations[0])
    return Order(
        reference,
        {reservation.id: reservation for reservation in reservations},
        open=_open_in_order_of_use(reservations),
        shipped=netted([*booked, *negated(undone_lines(corrections))]),
        dispute=ledger.dispute(memo.dispute, corrections),
        reversals_to=max([entry.seq for entry in corrections], default=memo.reversals_to),
        memo=memo,
        memo_holders=tuple(holder for holder in memos if memos[holder] == memo),
        ledger=ledger,
    )


def _open_in_order_of_use(reservations: Iterable[Reservation]) -> tuple[Reservation, ...]:
    """Put partly shipped reservations first, and backorders last."""
    rows = filter(is_open, reservations)
    return tuple(sorted(rows, key=lambda row: (row.state == "waiting", not row.fulfilled)))


async def _read_rows(backend: Backend, reference: str) -> list[WithMemo]:
    rows = paging.rows(backend, partial(list_with_memos, reference=reference))
    return [row async for row in rows]
