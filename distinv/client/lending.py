"""Lending an idle event loop's session to a blocking caller, which saves two thread switches.

While the loop sleeps, one caller at a time may borrow the session and the socket to the current
server. The caller sends its request and reads the response. If anything else happens, such as a
timeout or a call from another thread, it returns the loan, and the loop continues the call.

A signal handler can raise or block at any instruction of a caller. Three rules make that safe:

1. A caller touches only the session and the line, and never an object of the event loop.
2. Ownership changes by single operations on a dict, so there is no lock to leave locked.
3. If a caller stops inside the session, the loop replaces the session and repeats the call under
   the same command number. A caller therefore sends only a call's first attempt.
"""

from __future__ import annotations

import selectors
from _thread import LockType
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, cast

import msgspec

from distinv._util.clock import monotonic_us
from distinv._util.threads import native_lock
from distinv.client.attempts import Attempt
from distinv.client.driver import ClientDriver
from distinv.client.open_calls import Completion
from distinv.client.reads import PendingRead
from distinv.client.session import ClientSession
from distinv.config import SECOND
from distinv.errors import DistinvError
from distinv.transport.api import Address
from distinv.transport.lines import Line

if TYPE_CHECKING:
    import asyncio

_NAPS_PER_TURN = 10
"""Naps after which the loop insists on a turn, to run its timers."""
_NAPS_MAX = 50
"""Naps after which the loop gives up on a caller that is stuck inside the session."""
_TURN_S = 0.002
"""Time for which a caller waits for the loop to finish a turn."""


class Loan(msgspec.Struct, eq=False):
    """One call that its caller tries to run."""

    submit: Callable[[ClientSession, int], int]
    is_command: bool = False
    attempt: Attempt | None = None
    progress: tuple[int, int, int] = (0, 0, 0)
    """The session's `progress` before the call."""
    token: dict[str, bool] = {}
    """Has the key "inside" while the caller (True) or the loop (False) uses the session."""
    call: int = 0
    unsent: Sequence[tuple[Address, bytes]] = ()
    is_returned: bool = False
    future: asyncio.Future[Completion] | None = None
    """The future of the call, if the loop has taken it over."""


class _Offer(msgspec.Struct, eq=False):
    """The session and its line, for the duration of one sleep of the loop."""

    session: ClientSession
    address: Address
    line: Line
    long_polls: list[PendingRead]
    loop_polls: bool
    """Whether the loop waits on the sockets, and so may not notice a loan."""
    was_used: bool = False
    slot: dict[str, Loan | None] = {}
    """Has the key "owner" while a loan or the loop (None) owns the session."""


class Lender(selectors.DefaultSelector):
    """The selector of an asyncio loop, which offers the session whenever the loop sleeps.

    While callers keep borrowing, the loop naps instead of waiting on the sockets. Otherwise, every
    response would wake it.
    """

    def __init__(self, driver: Callable[[], ClientDriver | None], wake: Callable[[], None]) -> None:
        """`wake` must schedule a callback on the loop, and then call `recall`."""
        super().__init__()
        self._poll = super().select
        self._driver, self._wake = driver, wake
        self._offer: _Offer | None = None
        self._is_recalled = self._is_in_demand = self._has_line = False
        self._bell = native_lock()
        self._next_caller: LockType | None = None

    def recall(self) -> None:
        """Stop lending until the loop has had a turn. Any thread may call this."""
        self._is_recalled = True
        with suppress(RuntimeError):  # The bell has already been rung.
            self._bell.release()

    # --- Code that runs on a caller's thread --------------------------------------------------

    def run(self, loan: Loan) -> Completion | None:
        """Run a call, and return its completion if it succeeds without the loop's help.

        Otherwise, the caller must wake the loop, which sets `loan.future` if the call has begun.
        """
        try:
            offer = self._offer
            if offer is None or offer.slot.setdefault("owner", loan) is not loan:
                return None
            session = offer.session
            loan.progress = session.progress
            if self._is_recalled or offer is not self._offer:
                return None
            if loan.is_command and not session.session:
                return None
            if not loan.token.setdefault("inside", True):
                return None
            offer.was_used = True
            completion = self._exchange(offer, loan)
            if completion is None:
                loan.token.clear()
                return None
            if session.completions or session.traffic.notices or offer.line.needs_loop:
                self._is_recalled = True
            offer.slot.clear()
            if self._is_recalled or offer.loop_polls:
                self._wake()
            return completion
        finally:
            loan.is_returned = True

    def is_offering(self) -> bool:
        """Return whether the session is free to borrow.

        This waits briefly for a loop that is about to sleep, because a call would keep it awake.
        """
        if (offer := self._offer) is not None and not self._is_recalled:
            return not offer.slot
        driver = self._driver()
        if driver is None or not self._has_line or not driver.session.is_idle:
            return False
        offered = native_lock()
        offered.acquire()
        self._next_caller = offered
        if self._offer is None or self._is_recalled:
            offered.acquire(timeout=_TURN_S)
        return self._offer is not None and not self._is_recalled

    def _exchange(self, offer: _Offer, loan: Loan) -> Completion | None:
        session, line, now = offer.session, offer.line, monotonic_us()
        try:
            call = loan.call = loan.submit(session, now)
        except DistinvError:
            return None  # The loop will report the same error.
        resends = session.resends
        while True:
            datagrams = session.traffic.flush(now)
            output = [data for address, data in datagrams if address == offer.address]
            if len(output) < len(datagrams) or session.resends != resends or self._is_recalled:
                loan.unsent = datagrams
                return None
            line.send(output)
            wait_us = session.traffic.deadline() - now
            if wait_us <= 0 or line.needs_loop or not self._wait(offer, loan, wait_us):
                return None
            now = monotonic_us()
            for data, address in line.receive(offer.address):
                session.traffic.receive(data, address, now)
            for completion in session.completions:
                if completion.call == call:
                    if completion.error is not None:
                        return None
                    session.completions.remove(completion)
                    session.traffic.update_timers(now)
                    return completion

    def _wait(self, offer: _Offer, loan: Loan, wait_us: int) -> bool:
        """Wait outside the session. Return whether only the line has input, and the loan stands."""
        loan.token.clear()
        try:
            events = self._poll(wait_us / SECOND)
        except (OSError, ValueError):
            if offer is self._offer:
                raise
            return False  # The loop has ended the loan, and closed the selector.
        is_input = len(events) == 1 and events[0][0].fd == offer.line.descriptor
        return is_input and offer is self._offer and loan.token.setdefault("inside", True)

    # --- Code that runs in the loop -----------------------------------------------------------

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        driver = self._driver()
        if not timeout or driver is None or not driver.session.is_idle:
            return self._poll(timeout)
        # A recall follows a wakeup of the loop, so the poll finds every recall that is reset here.
        self._bell.acquire(blocking=False)
        self._is_recalled = False
        if events := self._poll(0):
            return events
        session, route = driver.session, driver.lend_line()
        self._has_line = route is not None
        if route is None:
            return self._poll(timeout)
        offer = self._offer = _Offer(session, *route, session.pending_reads, not self._is_in_demand)
        caller, self._next_caller = self._next_caller, None
        if caller is not None:
            caller.release()
        # A response must be acknowledged before the server retransmits it.
        timing = session.timing
        nap_us = timing.watch_pace_us if offer.long_polls else timing.link_retransmit_us // 2
        if offer.loop_polls:
            self._poll(timeout)
            offer.loop_polls = False
        else:
            self._bell.acquire(timeout=min(timeout, nap_us / SECOND))
        loan, is_damaged = self._reclaim(offer, nap_us / SECOND)
        self._offer, self._is_in_demand = None, offer.was_used
        offer.line.take_back(is_damaged=is_damaged)
        if loan is not None:
            _take_over(driver, offer, loan, is_damaged=is_damaged)
        if offer.was_used or is_damaged:
            driver.resume(() if loan is None or is_damaged else loan.unsent)
        return self._poll(0)

    def _reclaim(self, offer: _Offer, nap_s: float) -> tuple[Loan | None, bool]:
        """Wait for the session. Return any unfinished loan, and whether it stopped inside."""
        naps = 0
        while (loan := offer.slot.setdefault("owner", None)) is not None:
            is_over = loan.is_returned or naps >= _NAPS_MAX
            if is_over or naps > _NAPS_PER_TURN:
                is_inside = loan.token.setdefault("inside", False)
                if offer.slot.get("owner") is not loan:
                    continue  # The call has just succeeded.
                if is_over or not is_inside:
                    return loan, is_inside
            if naps >= _NAPS_PER_TURN:
                self._is_recalled = True
            naps += not self._bell.acquire(timeout=nap_s)
        return None, False


def _take_over(driver: ClientDriver, offer: _Offer, loan: Loan, *, is_damaged: bool) -> None:
    call, now = loan.call, monotonic_us()
    if is_damaged:
        session = driver.replace_session()
        session.succeed(offer.session, loan.progress, offer.long_polls)
        try:
            call = loan.submit(session, now)
        except DistinvError:
            return
        session.assume_sent(now)
    if call:
        loan.future = cast("asyncio.Future[Completion]", driver.track(call, now, loan.attempt))
