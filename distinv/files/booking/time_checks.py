"""The questions about time, at their places among the steps of an import."""

from contextlib import suppress
from pathlib import Path

from distinv._util.messages import Message
from distinv.api.backend import Backend
from distinv.errors import DistinvError, Unavailable
from distinv.files.booking.counts.back_dated import BookedSpans, rebook_overtaken
from distinv.files.booking.counts.exported import skip_unedited_figures
from distinv.files.booking.counts.figures import check_figures
from distinv.files.booking.counts.moved import MovementCheck, begin_undated_sales
from distinv.files.booking.counts.overwrites import EarlierLists
from distinv.files.booking.jobs.batches import BatchImport
from distinv.files.booking.jobs.importing import MOVEMENT_KINDS, Import, RunOptions
from distinv.files.booking.orders.booking import OrderBooking
from distinv.files.reading.rows.departures import Departures
from distinv.files.reading.rows.table import Table

RECOUNT = Message(
    "some of these goods were counted while the file was being booked, so their stock may be "
    "wrong; count them again"
)


class TimeChecks:
    """Call the methods in their order. The first two raise AnswerNeeded."""

    def __init__(
        self, backend: Backend, table: Table, job: Import, booking: OrderBooking | BatchImport
    ) -> None:
        self._backend = backend
        self._table = table
        self._job = job
        self._booking = booking
        self._lists = EarlierLists(backend, table)
        self._booked = BookedSpans(backend, table.dates.spans)
        self._movements: MovementCheck | None = None
        self._may_book = not job.is_stopped
        """If invalid lines stop the import, their errors come before any question."""

    async def before_preview(self, path: Path) -> None:
        """Ask about figures, and tell the preview what the answers change."""
        backend = self._backend
        table = self._table
        job = self._job
        booking = self._booking
        if not self._may_book or table.kind in ("items", "expect"):
            return
        if isinstance(booking, OrderBooking):
            await begin_undated_sales(backend, table, job.spooled_rows())
        elif table.kind not in MOVEMENT_KINDS:
            await self._ask_about_figures(booking, path)
            return
        await self._lists.load(job.spooled_rows())
        job.preview.counts.assume(self._lists.counts)
        if isinstance(booking, OrderBooking):
            booking.assume_counts(self._lists.counts)

    async def _ask_about_figures(self, booking: BatchImport, path: Path) -> None:
        await skip_unedited_figures(
            self._backend, self._table, self._job.tally, booking.active_rows()
        )
        await booking.find_sent_batches()
        await check_figures(self._backend, self._table, path, booking.pending_rows())
        if self._table.dates.has_dated_rows:
            await self._booked.ask(booking.pending_rows())
            self._job.preview.included = self._booked.included_units

    async def after_preview(self, run: RunOptions) -> None:
        """Ask about movements. Only the preview shows which orders are new."""
        booking = self._booking
        if self._may_book and run.kind in MOVEMENT_KINDS:
            returns = []
            departures = Departures()
            if isinstance(booking, OrderBooking):
                returns = booking.other_spans()
                departures = booking.departures()
            else:
                await booking.find_sent_batches()
            movements = booking.datable_movements
            check = MovementCheck(self._backend, self._table, movements, returns, departures)
            await check.run(self._lists, happened=run.happened)
            self._movements = check
            if isinstance(booking, OrderBooking):
                booking.waiting_orders.ask()
                await booking.before_list.ask(booking.plans, self._lists.counts)

    async def before_sending(self) -> None:
        """Book what the answers have said about earlier imports."""
        await self._lists.record()
        await self._booked.rebook()

    async def after_sending(self, run: RunOptions) -> list[str]:
        """Settle the counts that came too late for a question. Return the SKUs to count again."""
        counts = []
        with suppress(Unavailable):  # The file is booked, so the import must not fail any more.
            if self._movements is not None:
                counts = await self._movements.new_counts()
        spans = self._table.dates.spans
        import_id = self._job.import_id
        doubtful = set(counts)
        for count in counts:
            with suppress(DistinvError):  # For example, the credential lacks the right `count`.
                if await rebook_overtaken(self._backend, import_id, spans, count, run.happened):
                    doubtful.remove(count)
        return sorted({count.sku for count in doubtful})
