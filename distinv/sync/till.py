"""`Till` for the blocking client and the store, which books in a background thread."""

import os
import weakref
from collections.abc import Callable
from datetime import datetime
from threading import Event, Lock, Thread, current_thread
from typing import Self
from uuid import UUID

from distinv._util.context_manager_advice import refuses
from distinv._util.setting_checks import checked_flag
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.methods.blocking_methods import BlockingInventory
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


@refuses("async with", "use `with`, or distinv.Till in asynchronous code")
class Till:
    """Blocking version of `distinv.Till`, for a blocking client or an `InventoryStore`.

    The till is open as soon as it is created, and any thread of that process can use it. Use it as
    a context manager, or call `close`. With a store, `clock` defaults to the store's.
    """

    def __init__(
        self,
        inventory: BlockingInventory,
        name: str,
        *,
        journal: str | os.PathLike[str],
        location: str = MAIN,
        background: bool = True,
        clock: Callable[[], int] | None = None,
    ) -> None:
        if not isinstance(inventory, BlockingInventory):
            raise TypeError(
                "distinv.sync.Till needs a blocking client or a store. "
                "For an asynchronous client, use distinv.Till."
            )
        settings = TillSettings.checked(backend_of(inventory), name, journal, location, clock)
        background = checked_flag("background", background)
        self._inventory = inventory  # A client closes when it is no longer referenced.
        self._register = Register(settings)
        self._worker = _Worker(self._register)
        weakref.finalize(self, self._worker.close)
        if background:
            self._worker.thread.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        self.close()

    def close(self) -> None:
        """Wait at most two seconds for the last receipts, and close the journal."""
        self._worker.close()

    def sell(
        self, number: ReceiptNumber, lines: Lines, *, occurred_at: datetime | None = None
    ) -> str:
        """Record a sale that has happened, and return its reference."""
        reference = self._register.sell(number, lines, self._register.stamp(occurred_at))
        self._worker.wakeup.set()
        return reference

    def take_back(
        self,
        number: ReceiptNumber,
        lines: Lines,
        *,
        sale: str | UUID | None = None,
        occurred_at: datetime | None = None,
    ) -> str:
        """Record goods that a customer has brought back, and return the reference."""
        reference = self._register.take_back(number, lines, sale, self._register.stamp(occurred_at))
        self._worker.wakeup.set()
        return reference

    def void(self, number: ReceiptNumber) -> None:
        """Record that a receipt never happened."""
        self._register.void(number)
        self._worker.wakeup.set()

    def sync(self) -> bool:
        """Book all that can be booked now, and return whether the inventory has every receipt."""
        self._register.file.check_open()
        bookkeeper = self._register.bookkeeper
        called_s = now_s()
        while bookkeeper.patience_s(called_s) != 0:
            if self._worker.booking.acquire(timeout=TURN_S):
                try:
                    return run_now(bookkeeper.sync(called_s))
                finally:
                    self._worker.booking.release()
        return False

    def unbooked(self) -> list[UnbookedReceipt]:
        """Return the open receipts, oldest first, without contacting a server."""
        return self._register.unbooked(self._register.stamp())

    def dismiss(self, number: ReceiptNumber) -> None:
        """Give up the lines that `unbooked` lists for a receipt, or a void that was refused."""
        self._register.dismiss(number)
        self._worker.wakeup.set()

    def book_anyway(self, number: ReceiptNumber) -> None:
        """Confirm that the inventory lacks a receipt's open lines, where the till cannot tell."""
        self._register.book_anyway(number)
        self._worker.wakeup.set()


class _Worker:
    """The background thread. It does not refer to the `Till`, so that a dropped one is closed."""

    def __init__(self, register: Register) -> None:
        self._register = register
        self._is_closing = False
        self.booking = Lock()
        self.wakeup = Event()
        self.thread = Thread(target=self._keep_booking, name="distinv till", daemon=True)

    def _keep_booking(self) -> None:
        while not self._is_closing:
            self.wakeup.wait(self._book())
            self.wakeup.clear()
        if self._register.bookkeeper.obstacle is None:
            self._book()

    def _book(self) -> float:
        with self.booking:
            if not self._register.file.is_open:
                return 0.0
            return run_now(self._register.bookkeeper.run_in_background())

    def close(self) -> None:
        """Close the journal. A thread that still waits for a server then sends nothing more."""
        if not self._register.file.is_open:
            return
        try:
            self._is_closing = True
            self.wakeup.set()
            can_join = self.thread.is_alive() and self.thread is not current_thread()
            if can_join and self._register.bookkeeper.obstacle is None:
                self.thread.join(CLOSE_S)
        finally:
            self._register.file.close()
