"""`Checkout` for the asynchronous client. `api/checkout.py` has the logic and its invariants."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from datetime import timedelta

from distinv.api.backend import backend_of
from distinv.api.checkout import CheckoutSteps, OrderNumber, OrderStatus
from distinv.methods.async_inventory import AsyncInventory
from distinv.model import MAIN, Lines


class Checkout:
    """Keep the stock in step with a shop's orders. See "Checkout" in the manual.

    Every call is safe to repeat, also after `OutcomeUnknown`. The object has no state of its own.

    Args:
        inventory: An asynchronous client, which must not be partitioned.
        shop: A name without a colon. Each database of orders needs its own.
        locations: Locations for lines that do not specify one, in order of preference.
        keep: Number of available units to leave at each level, as a safety stock. A basket that
            grows at the moment of another sale can take some of them.
    """

    def __init__(
        self,
        inventory: AsyncInventory,
        shop: str,
        *,
        locations: Sequence[str] = (MAIN,),
        keep: int = 0,
    ) -> None:
        if not isinstance(inventory, AsyncInventory):
            raise TypeError(
                "distinv.Checkout needs an asynchronous client. "
                "For a blocking client or a store, use distinv.sync.Checkout."
            )
        self._steps = CheckoutSteps(backend_of(inventory), shop, locations, keep)

    async def reserve(self, order: OrderNumber, lines: Lines) -> None:
        """Reserve exactly these goods for an order, in place of its earlier basket.

        A delayed command cannot overwrite a later reservation, and a cancelled task needs no
        cleanup. The number of an archived order starts a new order. If a shipment was undone by
        hand, cancel the order and use a new number.

        Args:
            order: The shop's order number.
            lines: All stocked lines, including any units that are shipped. They may be empty.

        Raises:
            InsufficientStock: Too few units are available, and the earlier basket stays reserved.
            ReservationClosed: The lines lack units that are already shipped, they add goods to a
                finished order, or a shipment of the order was undone.
            UnknownItem: An item does not exist.
        """
        await self._steps.reserve(order, lines)

    async def available(self, order: OrderNumber | None, sku: str) -> int:
        """Return the units that an order can get, including those that it has reserved.

        Pass None for a visitor who has no order number yet.

        Raises:
            UnknownItem: The item does not exist.
        """
        return await self._steps.available(order, sku)

    async def ship(self, order: OrderNumber, lines: Lines) -> None:
        """Record that goods have left. Call this after the shop's transaction has committed.

        Args:
            order: The shop's order number.
            lines: All units that have left so far, including earlier parcels. Any other units stay
                reserved. Units that are no longer reserved are taken from the available stock.

        Raises:
            InsufficientStock: Some units are neither reserved nor available, so none were shipped.
                Backorders can also delay a partial shipment of an order made of several carts.
            ReservationClosed: An earlier shipment of the order was undone.
            UnknownReservation: The order was never reserved, or has been archived.
        """
        await self._steps.ship(order, lines)

    async def cancel(self, order: OrderNumber) -> None:
        """Release the units of an order that are not shipped. It can be reserved again later."""
        await self._steps.reserve(order, ())

    async def reconcile(
        self,
        status_of: Callable[[str], Awaitable[OrderStatus]],
        *,
        grace: float | timedelta = 900.0,
    ) -> list[str]:
        """Ask the shop about each order that has reserved goods, and make the stock agree.

        Several reconcilers may run at once. An answer is discarded if the order has been reserved
        again in the meantime. An order that needs no correction costs one query and one call of
        `status_of`. The grace period is measured by this machine's clock.

        An order whose goods were released by hand is no longer reconciled. `reserve` and `ship`
        take its goods again, or raise `InsufficientStock`.

        Args:
            status_of: A function from an order number, as a string, to its committed status. It
                must wait for a request that is working on the order, or answer `pending`.
            grace: Seconds after an order's last change in which its basket is not corrected. This
                limits the harm of a function that overlooks a running request. Otherwise, pass 0.

        Returns:
            The numbers of the orders whose stock was corrected.

        Raises:
            ExceptionGroup: Some orders failed. Each error has a note with the order number. The
                other orders were reconciled, unless the cluster became unavailable.
            Unavailable: The open orders could not be listed.
        """
        return await self._steps.reconcile(status_of, grace)

    def reference(self, order: OrderNumber) -> str:
        """Return the reference of an order's reservations and sales."""
        return self._steps.reference(order)
