"""Goes through a till's open receipts, new ones first, with as few requests as is safe."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from distinv._util.clock import monotonic_us
from distinv.api.history.counts import LatestCount
from distinv.api.history.reading import latest_seq
from distinv.config import SECOND
from distinv.errors import DistinvError, Rejected
from distinv.till.booking import Booking
from distinv.till.context import LOGGER, Context
from distinv.till.continuity import follow_history
from distinv.till.journal_file import JournalError
from distinv.till.ledger_search import LedgerSearch
from distinv.till.records import KEPT_US, Entry, State, Trace
from distinv.till.shelf import Age, Shelf, read_counts, read_shelf
from distinv.till.situation import WAIT_FOR_TIME
from distinv.till.traces import ClaimWatch, read_entries

_HOUR_US = 3_600 * SECOND
_DAY_US = 24 * _HOUR_US
_FRESH_US = SECOND
"""An online till does not look for a count that is even younger than this."""
_PAGE_RECEIPTS = 50
_POLL_S = 2.0
_POLL_PAUSE_FACTOR = 10
"""The pause after a look at the waiting receipts, as a multiple of its duration."""
_RETRY_S = 1.0
_RETRY_REJECTED_S = 300.0
"""The pause after a rejection that concerns all receipts, because each attempt is logged."""


class Bookkeeper:
    """Only one of its coroutines may run at a time."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._journal = context.journal
        self.obstacle: Exception | None = None
        """The error that keeps the till from booking anything."""
        self._unsaved: set[int] = set()
        """The receipts with a command whose outcome the journal lacks."""
        self._offline_id = self._journal.inherited_id
        """The last receipt that was recorded before the current connection."""
        self._confirmed_id = 0
        """The last new receipt, if it was new to the servers too, and otherwise 0."""
        self._followed_us: int | None = None
        self._reviewed_us: int | None = None
        self._pruned_us: int | None = None
        self._poll_at_s = 0.0
        self._polled_seq = 0
        self._search = LedgerSearch(context)

    async def run_in_background(self) -> float:
        """Do the work that is due, and return the seconds until there may be more."""
        try:
            await self.run(polls=_now_s() >= self._poll_at_s)
        except Exception as error:  # Nobody else would see it, and it may pass.
            self._on_failure(error)
        if self.obstacle is not None:
            return _RETRY_REJECTED_S if isinstance(self.obstacle, Rejected) else _RETRY_S
        return max(0.0, self._poll_at_s - _now_s())

    async def run(self, *, polls: bool = True) -> None:
        """Book the new receipts, and with `polls` the waiting ones. Only the journal can raise."""
        try:
            await self._follow_history()
            if polls or not self._search.has_begun:
                await self._search.advance()
            await self._book_new()
            await self._book_due()
            if polls:
                await self._poll()
            await self._prune()
        except JournalError:
            raise
        except DistinvError as error:
            self._on_failure(error)
        else:
            self._on_success()

    def _on_failure(self, error: Exception) -> None:
        if type(error) is not type(self.obstacle) and self._journal.file.is_open:
            LOGGER.warning(
                "%s keeps selling, but cannot book its receipts: %s",
                self._context.name,
                error,
                exc_info=not isinstance(error, DistinvError),
            )
        self.obstacle = error.with_traceback(None)
        self._followed_us = None
        self._context.clock.on_outage()

    def _on_success(self) -> None:
        if self.obstacle is not None:
            LOGGER.info("%s books its receipts again", self._context.name)
        self.obstacle = None

    def _has_passed(self, span_us: int, since_us: int | None) -> bool:
        return since_us is None or abs(self._context.clock.local_us() - since_us) >= span_us

    async def _follow_history(self) -> None:
        if self._has_passed(_HOUR_US, self._followed_us):
            await follow_history(self._context, is_first_contact=not self._search.has_begun)
            self._polled_seq = 0
            self._offline_id = await self._context.on_disk(self._journal.newest_id)
            self._followed_us = self._context.clock.local_us()

    async def _prune(self) -> None:
        clock = self._context.clock
        if clock.is_current and self._has_passed(_DAY_US, self._pruned_us):
            before_us = clock.stamp().contact_us - KEPT_US  # The till's own clock may jump.
            while await self._context.on_disk(self._journal.prune, before_us):
                pass
            self._pruned_us = clock.local_us()

    async def _page(self, state: State, after_id: int) -> list[Entry]:
        return await self._context.on_disk(self._journal.page, state, after_id, _PAGE_RECEIPTS)

    async def _is_unchanged(self, entry: Entry) -> bool:
        """Return whether no person has decided about a receipt since it was read."""
        if not self._journal.has_decisions:
            return True
        current = await self._context.on_disk(self._journal.find, entry.number)
        return current is not None and current.revision == entry.revision

    def _knows_all_commands(self, entry: Entry) -> bool:
        if entry.id <= self._journal.inherited_id or entry.id in self._unsaved:
            return False
        return entry.state is State.NEW or entry.inventory == self._journal.position.inventory

    @contextmanager
    def _visit(self, entry: Entry) -> Iterator[Booking]:
        booking = Booking(self._context, entry, knows_all_commands=self._knows_all_commands(entry))
        try:
            yield booking
        finally:
            if booking.has_sent and not booking.is_saved:
                self._unsaved.add(entry.id)
        if booking.has_sent:
            self._on_success()

    # --- receipts that the servers probably lack ----------------------------------------------

    async def _book_new(self) -> None:
        after_id = 0
        while page := await self._page(State.NEW, after_id):
            await self._book_page(page)
            if len(page) < _PAGE_RECEIPTS:
                break
            after_id = page[-1].id

    async def _book_due(self) -> None:
        after_id = 0
        while page := await self._page(State.DUE, after_id):
            await self._book_page(page)
            await self._book_new()
            after_id = page[-1].id

    async def _book_page(self, page: list[Entry]) -> None:
        await self._context.clock.measure()
        skus = {sku for entry in page if self._needs_counts(entry) for sku in entry.sale.lines}
        counts = await read_counts(self._context, sorted(skus))
        for entry in page:
            await self._context.clock.measure()
            if await self._is_unchanged(entry):
                with self._visit(entry) as booking:
                    await self._book(booking, counts)

    def _needs_counts(self, entry: Entry) -> bool:
        clock = self._context.clock
        age_us = clock.now_us() - clock.time_of(entry)
        if entry.id > self._offline_id and age_us < _FRESH_US:
            return False
        return Age.of(age_us) is Age.PROMPT

    async def _book(self, booking: Booking, counts: dict[str, LatestCount]) -> None:
        entry = booking.entry
        if not await self._is_evidently_unbooked(booking):
            reading = await booking.read()
            progress = booking.entry.progress
            if progress.trace != Trace() or reading.has_other_sale or progress.doubt:
                self._confirmed_id = 0
                await booking.settle(reading)
                return
        counted_us = [counts[sku].time_us for sku in entry.sale.lines if sku in counts]
        is_counted = max(counted_us, default=0) > booking.time_us
        is_decided = entry.progress.is_dismissed or entry.progress.ignores_original
        if is_counted or is_decided or not await booking.try_whole():
            await booking.settle()
        elif entry.state is State.NEW:
            self._confirmed_id = entry.id

    async def _is_evidently_unbooked(self, booking: Booking) -> bool:
        """Return whether a receipt has no trace, as far as a single request or none can tell.

        An older copy of the journal takes booked receipts for new ones. They are booked in order,
        so such receipts end where the first really new one begins.
        """
        entry = booking.entry
        if entry.state is not State.NEW or not self._confirmed_id:
            return False
        if self._journal.position.may_lack_receipts(booking.time_us):
            return False
        if self._knows_all_commands(entry):
            return self._confirmed_id > self._journal.inherited_id
        if entry.inventory != self._journal.position.inventory or booking.age_us > _HOUR_US:
            return False
        # The key of a claim that the ledger does not show has not expired yet.
        ledger = await read_entries(self._context.backend, self._context.reference(entry.number))
        return not ledger.entries and ledger.archived_to <= entry.checked_seq

    # --- receipts that wait -------------------------------------------------------------------

    async def _poll(self) -> None:
        """Look at the waiting receipts until nothing moves, because one may help another."""
        # A daily reading stays ahead of any archive, and a new process may have new rights.
        reads_all = self._has_passed(_DAY_US, self._reviewed_us)
        while True:
            began_s = _now_s()
            has_moved = await self._poll_once(reads_all=reads_all)
            if reads_all:
                self._reviewed_us = self._context.clock.local_us()
            if not has_moved:
                break
            reads_all = False
        now_s = _now_s()
        self._poll_at_s = now_s + max(_POLL_S, _POLL_PAUSE_FACTOR * (now_s - began_s))

    async def _poll_once(self, *, reads_all: bool) -> bool:
        page = await self._page(State.WAITING, 0)
        if not page:
            return False
        has_moved = False
        seq = await latest_seq(self._context.backend)
        claims = ClaimWatch(self._context, self._polled_seq)
        while page:
            shelf = await read_shelf(self._context, [sku for each in page for sku in each.missing])
            for entry in page:
                with self._visit(entry) as booking:
                    if reads_all:
                        booking.forget_refusal()
                    has_changed = await claims.has_changed(entry, shelf)
                    await self._continue(booking, shelf, reads_all, has_changed)
                has_moved |= booking.has_sent
                if booking.is_saved:
                    await self._book_new()
            page = await self._page(State.WAITING, page[-1].id)
        self._polled_seq = seq
        return has_moved

    async def _continue(
        self, booking: Booking, shelf: Shelf, must_read: bool, has_changed: bool
    ) -> None:
        entry = booking.entry
        clock = self._context.clock
        if booking.age_us < 0:  # The clock has been set back, and the receipt would wait for it.
            await clock.measure()
        situation = await booking.situation(shelf)
        wait = entry.progress.wait
        assert wait is not None
        if not (must_read or has_changed) and wait.situation == situation.fingerprint():
            return
        if not await self._is_unchanged(entry):
            return
        is_as_saved = not has_changed and entry.inventory == self._journal.position.inventory
        if wait == WAIT_FOR_TIME and is_as_saved:  # The whole receipt is claimed.
            if situation.age is Age.DELAYED and situation.wait() == WAIT_FOR_TIME:
                return
            if clock.is_current and await booking.try_claim(situation):
                return
        await booking.settle()


def _now_s() -> float:
    return monotonic_us() / SECOND
