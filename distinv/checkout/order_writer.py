"""Sends the changes of one order, so that each takes effect only if the order is as it was read."""

from __future__ import annotations

from contextlib import suppress

from distinv.api import calls
from distinv.api.backend import Backend
from distinv.checkout.order_change import Operations, OrderChange
from distinv.checkout.order_stock import OrderStock, lines_of, read_reservations
from distinv.errors import (
    IdempotencyKeyReused,
    Rejected,
    TooManyLines,
    UnknownReservation,
    VersionMismatch,
)
from distinv.model import Receipt


class Overtaken(Exception):
    """The order has changed since it was read."""


class OrderWriter:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self.last_seq = 0
        """The seq of the last command that this writer has applied."""
        self.has_changed_stock = False

    async def send(
        self, change: OrderChange, *, renews: bool = False, needs_memo: bool = True
    ) -> None:
        """Apply a change, or raise Overtaken. With `renews`, even an empty one is sent."""
        plain = change.without_memo()
        try:
            await self._send_fenced(change, change.operations(), renews)
        except (VersionMismatch, TooManyLines):
            # Servers before protocol 7 have no memos, and that of a huge order may not fit.
            if needs_memo and plain and not change.ends_order:
                await self._try_to_merge(change.stock)
                raise
            await self._send_fenced(change, plain, renews)
        if plain:
            self.has_changed_stock = True

    async def _try_to_merge(self, stock: OrderStock) -> None:
        """Turn several carts into one reservation, which needs no memo, and raise Overtaken."""
        committed = [each for each in stock.open if each.state == "committed"]
        if len(committed) < 2 or any(each.fulfilled for each in committed[1:]):
            return
        first, *others = committed
        change = OrderChange(stock)
        for reservation in others:
            change.keep(reservation, ())
        change.keep(first, lines_of(committed))
        await self._send_fenced(change, change.without_memo(), renews=False)
        self.has_changed_stock = True
        raise Overtaken

    async def _send_fenced(self, change: OrderChange, operations: Operations, renews: bool) -> None:
        stock = change.stock
        if not (operations or (renews and stock.open)):
            return
        try:
            if stock.open:
                receipt = await self._backend.send(calls.execute(change.fence() + operations), None)
            else:
                receipt = await self._send_with_key(stock, operations)
        except (Rejected, UnknownReservation):
            await self._check_unchanged(stock)
            raise
        self.last_seq = receipt.seq

    async def _send_with_key(self, stock: OrderStock, operations: Operations) -> Receipt:
        """Send a command for an order that has no open reservation, and thus no version."""
        key = stock.next_key
        while True:
            with suppress(IdempotencyKeyReused):
                command = calls.execute(operations, idempotency_key=key)
                receipt = await self._backend.send(command, None)
                if not receipt.replayed:
                    return receipt
            await self._check_unchanged(stock)
            key += "+"  # The key has outlived its reservation, as it may after a salvage.

    async def _check_unchanged(self, stock: OrderStock) -> None:
        if await read_reservations(self._backend, stock.reference) != stock.reservations:
            raise Overtaken
