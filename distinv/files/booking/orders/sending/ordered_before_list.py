"""Ask whether a list of what is for sale already lacks the units of a file's new orders.

If the list came first, it could not get their units; see `stock.for_sale_lists`. Reserving
or shipping them would then subtract them a second time. One answer therefore adds them to the
list's figures, with adjustments at the time of that list.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import datetime
from functools import partial
from typing import NamedTuple

from distinv._util.messages import Message
from distinv.api import calls
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.counts import LatestCount, latest_counts
from distinv.api.history.latest import brief_entries_since, full_entries
from distinv.files.booking.counts.moved import listed
from distinv.files.booking.history.booked_rows import entries_of, rows_in, undone_among
from distinv.files.booking.history.marks import ImportMark, read_mark
from distinv.files.booking.jobs.importing import in_parts
from distinv.files.booking.orders.books.ledger import order_key
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.reading.order import FileOrder
from distinv.files.booking.orders.sending.importing import OrderImport
from distinv.files.booking.stock.for_sale_lists import ANY_LIST, record_as_listed
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.import_rows import key_of
from distinv.files.reading.rows.spans import OPEN, USUAL_WAIT_US
from distinv.files.reading.rows.systems import ForSale, systems
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.commands import Adjust, LineRow, Metadata, Operation
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.reasons import CORRECTION
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import LedgerEntry, Question

Plans = Callable[[], Iterable[tuple[FileOrder, OrderPlan]]]
_ADJUSTMENTS_PER_COMMAND = 100
_ADDED = Message("the units of orders that the stock list lacked are added to the stock")


class _Figure(NamedTuple):
    """The figure of a list at one level."""

    seq: int
    time_us: int
    loaded_at: datetime
    rule: ForSale


class _OrderLine(NamedTuple):
    order: str
    level: LevelKey


class OrdersBeforeList:
    """Call `ask` once the times of the rows are settled, and `record` before the first command."""

    def __init__(self, backend: Backend, job: OrderImport, table: Table) -> None:
        self._backend = backend
        self._job = job
        self._table = table
        self._figures: dict[LevelKey, _Figure] = {}
        self._lacking: Counter[_OrderLine] = Counter()
        self._listed_us: dict[str, int] = {}
        """The time of the list that has, or gets, the units of each order."""
        self._first_ordered_us = OPEN
        """The earliest time of a new order. The lists before it can be many, and do not matter."""

    def note(self, order: FileOrder) -> None:
        """Call this for each order that may need a command, before `ask`."""
        if not self._job.ledger.has(order.reference):
            self._first_ordered_us = min(self._first_ordered_us, self._ordered_us(order))

    def _ordered_us(self, order: FileOrder) -> int:
        """An order without a date counts as recent, or the question would never stop."""
        return (
            self._job.shipping.ordered_us(order) or self._table.dates.spans.now_us - USUAL_WAIT_US
        )

    async def ask(self, plans: Plans, answered: Mapping[LevelKey, LatestCount]) -> None:
        """Raise AnswerNeeded if orders precede a list. `answered` dates the undated lists."""
        choice = self._table.options.ordered_units
        shipping = self._job.shipping
        if choice == "ignore" or not (shipping.places_sales or shipping.may_show_waiting):
            return
        if self._backend.is_partitioned:  # No order waits there.
            return
        if self._first_ordered_us == OPEN:
            return
        await self._find_figures(answered)
        if not self._figures:
            return
        self._lacking = await self._backend.run_blocking(partial(self._lacking_units, plans))
        await self._leave_out_recorded()
        if not self._lacking:
            return
        if choice is None:
            raise asking(self._question())
        self._job.first_pass.notes[_ADDED] = None

    async def _find_figures(self, answered: Mapping[LevelKey, LatestCount]) -> None:
        """Find the figures that have followed an order, and that no count has replaced."""
        backend = self._backend
        shipping = self._job.shipping
        exports = [system.for_sale for system in systems() if system.for_sale]
        own = [rule for rule in exports if rule.orders == shipping.system_name]
        rules = {rule.reference: rule for rule in [*own, ANY_LIST]}
        found = []
        for name in rules:
            found += await brief_entries_since(backend, self._first_ordered_us, reference=name)
        entries = [entry for entry in full_entries(found) if entry.kind == "set_on_hand"]
        if not entries:
            return
        undone = await undone_among(backend, set(map(_import_of, entries)))
        for entry in sorted(entries, key=lambda entry: entry.seq, reverse=True):
            if _import_of(entry) not in undone:
                time_us = time_us_of(entry.occurred_at or entry.at)
                figure = _Figure(entry.seq, time_us, entry.at, rules[entry.reference or ""])
                level = entry.sku, entry.location
                known = self._figures.get(level)
                if known is None or known.time_us < figure.time_us:
                    self._figures[level] = figure
        counts = await latest_counts(backend, sorted(self._figures))
        counts.update(answered)
        for level, count in counts.items():
            if level not in self._figures or not count.applied_seq:
                continue
            figure = self._figures[level]
            if count.time_us > figure.time_us:
                del self._figures[level]
            elif count.applied_seq > figure.seq:  # An answer has given an undated list its time.
                self._figures[level] = figure._replace(time_us=count.time_us)

    def _lacking_units(self, plans: Plans) -> Counter[_OrderLine]:
        reservations = self._job.ledger.reservations
        lacking: Counter[_OrderLine] = Counter()
        for order, plan in plans():
            if self._job.ledger.has(order.reference):
                continue  # The list has allowed for it, or an earlier import has asked.
            ordered_us = self._ordered_us(order)
            for level, units, left_us in self._departures(plan):
                figure = self._figures.get(level)
                if not figure or not ordered_us <= figure.time_us <= left_us:
                    continue
                known_us = self._listed_us.get(order.reference, 0)
                self._listed_us[order.reference] = max(known_us, figure.time_us)
                if not reservations.was_added_to_list(
                    order.reference, figure.rule, figure.loaded_at, figure.seq
                ):
                    lacking[_OrderLine(order.reference, level)] += units
        return lacking

    async def _leave_out_recorded(self) -> None:
        """An import may have been interrupted between its adjustments and their orders."""
        lines = {(self._reference_of(line), line.level): line for line in self._lacking}
        references = sorted({reference for reference, _ in lines})
        entries = await entries_of(self._backend, [{"reference": each} for each in references])
        for row in await rows_in(self._backend, entries):
            line = lines.get((row.entry.reference or "", row.level))
            if line is not None and row.entry.seq > self._figures[row.level].seq:
                self._lacking[line] -= row.units
        self._lacking = +self._lacking

    def _question(self) -> Question:
        time_us = max(self._figures[line.level].time_us for line in self._lacking)
        text = Message(
            "some orders ({orders}) were placed before the stock list of {time}. If that list "
            "showed what was for sale, it lacks units that were still on the shelf",
            orders=listed(sorted({line.order for line in self._lacking})),
            time=self._table.dates.spans.shown(time_us),
        )
        add = Message("add their units to the stock, because the shop had subtracted them")
        ignore = Message("add nothing, because the list included these units")
        answers = answer(add, ordered_units="add"), answer(ignore, ordered_units="ignore")
        return Question("ordered_units", "", text, answers)

    async def record(self) -> None:
        """Book the adjustments. They have the import's mark, so that its undo takes them back."""
        import_id = self._job.import_id
        note = ImportMark(import_id).note()
        for lines in in_parts(self._lacking, lambda line: 1, _ADJUSTMENTS_PER_COMMAND):
            operations: list[Operation] = []
            for line in lines:
                sku, location = line.level
                time_us = self._figures[line.level].time_us
                about = Metadata(CORRECTION, self._reference_of(line), note, time_us)
                operations.append(Adjust((LineRow(sku, self._lacking[line]),), location, about))
            key = order_key(self._figures[lines[0].level].rule.reference, [import_id, *lines])
            await self._backend.send(calls.together(operations, key), None)

    async def record_as_seen(self) -> None:
        """Call this once the orders are reserved."""
        await record_as_listed(self._backend, self._listed_us)

    def _departures(self, plan: OrderPlan) -> Iterator[tuple[LevelKey, int, int]]:
        """Yield the level, the units and the time of leaving of what the shop has subtracted."""
        for row in plan.dated_sale():
            if row.is_placed:
                yield key_of(row), row.quantity, row.about.occurred_at_us or OPEN
        if plan.reserving:
            for level, units in plan.reserving.units.items():
                figure = self._figures.get(level)
                if figure and plan.reserving.memo.is_missing_from(figure.rule):
                    yield level, units, OPEN

    def _reference_of(self, line: _OrderLine) -> str:
        return f"{self._figures[line.level].rule.reference}:{line.order}"[: LIMITS.reference_chars]


def _import_of(entry: LedgerEntry) -> str:
    return read_mark(entry.note or "").import_id
