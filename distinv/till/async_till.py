"""`Till` for the asynchronous client, which books in a background task."""

import os
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack
from datetime import datetime
from uuid import UUID

import anyio

from distinv._util.concurrency.lifecycle import Lifecycle
from distinv._util.context_manager_advice import refuses
from distinv._util.setting_checks import checked_flag
from distinv.api.backend import backend_of
from distinv.errors import ConfigError
from distinv.methods.async_inventory import AsyncInventory
from distinv.model import MAIN, Lines
from distinv.till.bookkeeper import now_s
from distinv.till.register import (
    CLOSE_S,
    TURN_S,
    ReceiptNumber,
    Register,
    TillSettings,
    UnbookedReceipt,
)


@refuses("with", "use `async with`, or distinv.sync.Till in blocking code")
class Till(Lifecycle):
    """Record sales on this machine's disk, and book them when possible. See "Tills" in the manual.

    Use `async with`, or `open` and `aclose`, while the client is open. Opening does not wait for
    the servers, and closing waits at most two seconds for the last receipts.

    Args:
        inventory: An asynchronous client, which must not be partitioned.
        name: A name without a colon, which no other till of the inventory has.
        journal: The till's own SQLite file, which is created if necessary.
        location: The location whose stock the till sells.
        background: Whether to book automatically. Otherwise, only `sync` books.
        clock: Function that returns the current time in microseconds since 1970, for tests.

    Raises:
        ConfigError: The journal belongs to another till, location or cluster.
        StorageError: The journal is in use, cannot be opened, or has a newer format.
    """

    def __init__(
        self,
        inventory: AsyncInventory,
        name: str,
        *,
        journal: str | os.PathLike[str],
        location: str = MAIN,
        background: bool = True,
        clock: Callable[[], int] | None = None,
    ) -> None:
        if not isinstance(inventory, AsyncInventory):
            raise TypeError(
                "distinv.Till needs an asynchronous client. "
                "For a blocking client or a store, use distinv.sync.Till."
            )
        self._settings = TillSettings.checked(backend_of(inventory), name, journal, location, clock)
        self._background = checked_flag("background", background)
        self._register: Register | None = None
        self._failure: Exception | None = None

    async def _open_resources(self, stack: AsyncExitStack) -> None:
        def open_register() -> Register:
            register = Register(self._settings)
            stack.callback(register.file.close)  # This task may be cancelled meanwhile.
            return register

        self._register = await self._settings.backend.run_blocking(open_register)
        self._failure = None
        self._booking = anyio.Lock()
        self._wakeup = anyio.Event()
        if self._background:
            group = await stack.enter_async_context(anyio.create_task_group())
            stack.callback(group.cancel_scope.cancel)
            stack.push_async_callback(self._book_last_receipts)
            group.start_soon(self._keep_booking)

    def _on_early_end(self, failure: Exception | None) -> None:
        self._failure = failure

    async def sell(
        self, number: ReceiptNumber, lines: Lines, *, occurred_at: datetime | None = None
    ) -> str:
        """Record a sale that has happened. This waits only for the till's disk.

        Args:
            number: The receipt's number, which this till has never used for another receipt.
                Repeating a call within an hour, or with the same `occurred_at`, has no effect.
            lines: The goods, in units. They need not be in stock, or even in the catalog.
            occurred_at: The true time of a receipt that is entered later, with a time zone. It
                decides whether a count already includes the sale.

        Returns:
            The reference of the sale in the ledger, which `take_back` accepts at any till.

        Raises:
            InvalidRequest: An argument is malformed, or the number is that of a void receipt, or
                of one with other lines or another time.
            StorageError: The journal cannot be written.
        """
        stamp = self._opened().stamp(occurred_at)
        lines = _fetched(lines)
        return await self._change(lambda register: register.sell(number, lines, stamp))

    async def take_back(
        self,
        number: ReceiptNumber,
        lines: Lines,
        *,
        sale: str | UUID | None = None,
        occurred_at: datetime | None = None,
    ) -> str:
        """Record goods that a customer has brought back, like `sell`, and return the reference.

        Args:
            number: The return's own receipt number.
            lines: The goods, which go into the stock of this till's location.
            sale: The reference of their sale. The return then waits until that sale is booked, and
                cannot exceed it. Without a sale, the till needs the right `receive`.
            occurred_at: The true time of a return that is entered later.
        """
        stamp = self._opened().stamp(occurred_at)
        lines = _fetched(lines)
        return await self._change(lambda register: register.take_back(number, lines, sale, stamp))

    async def void(self, number: ReceiptNumber) -> None:
        """Record that a receipt never happened. This waits only for the till's disk.

        Its booked units are corrected, even after a restore, and its number stays used. If the
        servers refuse the correction, the receipt waits for a person.

        Raises:
            NotFound: The journal has no such receipt.
        """
        await self._change(lambda register: register.void(number))

    async def sync(self) -> bool:
        """Book all that can be booked now, and return whether the inventory has every receipt.

        True means that the inventory has confirmed this during the call. After one timeout of the
        client without progress, this returns False, and `unbooked` says why.
        """
        bookkeeper = self._opened().bookkeeper
        called_s = now_s()
        while bookkeeper.patience_s(called_s) != 0:
            with anyio.move_on_after(TURN_S) as waiting:
                await self._booking.acquire()
            if not waiting.cancelled_caught:
                try:
                    return await bookkeeper.sync(called_s)
                finally:
                    self._booking.release()
        return False

    async def unbooked(self) -> list[UnbookedReceipt]:
        """Return the open receipts, oldest first, without contacting a server."""
        now = self._opened().stamp()
        return await self._call(lambda register: register.unbooked(now))

    async def dismiss(self, number: ReceiptNumber) -> None:
        """Give up the lines that `unbooked` lists for a receipt, or a void that was refused.

        Booked units stay booked. If a restore loses them, they wait for a person.

        Dismissing a fully booked receipt keeps it from being booked again after a restore. If some
        of its units are still short, those are taken back instead, as if they were unbooked.

        Raises:
            NotFound: The journal has no such receipt.
        """
        await self._change(lambda register: register.dismiss(number))

    async def book_anyway(self, number: ReceiptNumber) -> None:
        """Confirm that the inventory lacks a receipt's open lines, where the till cannot tell.

        A return that waits for its sale is booked without that sale instead. A sale that the
        servers have rejected, for example because of a limit, is sent again. A receipt that
        waits because of a wrong clock is dated after the count.

        Raises:
            NotFound: The journal has no such receipt.
            InvalidRequest: The receipt waits for none of these.
        """
        await self._change(lambda register: register.book_anyway(number))

    def _opened(self) -> Register:
        if self._failure is not None:
            raise self._failure
        if self._register is None:
            raise ConfigError("the Till is not open; use `async with Till(...)`")
        self._register.file.check_open()
        return self._register

    async def _call[T](self, work: Callable[[Register], T]) -> T:
        register = self._opened()
        return await self._settings.backend.run_blocking(lambda: work(register))

    async def _change[T](self, work: Callable[[Register], T]) -> T:
        result = await self._call(work)
        self._wakeup.set()
        return result

    async def _keep_booking(self) -> None:
        bookkeeper = self._opened().bookkeeper
        while True:
            self._wakeup = anyio.Event()
            async with self._booking:
                pause_s = await bookkeeper.run_in_background()
            with anyio.move_on_after(pause_s):
                await self._wakeup.wait()

    async def _book_last_receipts(self) -> None:
        with anyio.move_on_after(CLOSE_S):
            if await self._call(Register.has_unsent):
                async with self._booking:
                    await self._opened().bookkeeper.run_in_background()


def _fetched(lines: Lines) -> Lines:
    """Read an iterator in the caller's thread, which is the only one that a cursor may allow."""
    return tuple(lines) if isinstance(lines, Iterator) else lines
