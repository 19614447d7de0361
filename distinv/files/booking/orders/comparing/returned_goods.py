"""Ask whether the goods of an order have come back, and whether the stock already has them.

- A parcel that is cancelled after it has left may be lost. If it is back, it is a return, which
  `counts/` places before or after a count.
- Somebody may have put returned or cancelled goods back by hand.

Goods that must add no stock get a ledger entry of 0 units, so that no later file asks again.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from attrs import evolve

from distinv._util.messages import Message
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.latest import BriefEntry, brief_entries_since, full_entries
from distinv.files.booking.counts.moved import listed, span_of
from distinv.files.booking.counts.overwrites import overwrite_times
from distinv.files.booking.history.marks import looks_marked
from distinv.files.booking.history.quantities import by_sku
from distinv.files.booking.history.rebookings import is_rebooking
from distinv.files.booking.orders.books.balance import OrderBalance
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.books.take_back import PLANNED_SEQ, TakeBack
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.comparing.restocking import Restocking
from distinv.files.booking.orders.comparing.shipping import Shipping
from distinv.files.booking.orders.reading.order import FileOrder
from distinv.files.booking.orders.reading.statuses import OrderStatuses
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.departures import LISTED, RETURNS_ARE_LISTED
from distinv.files.reading.rows.import_rows import ImportRow, key_of
from distinv.files.reading.rows.spans import OPEN
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.reasons import RETURNED, TRANSFER, meaning_of
from distinv.model import LedgerEntry, Question

_YES = "yes"
_NO = "no"
_BOOKED = "booked"
"""The values of the option `came_back`."""
_PARCEL_QUESTION = "came_back"
_FEW_ITEMS = 20
"""For more items, one pass through the ledger is faster than a search for each."""


class _Addition(NamedTuple):
    """Units of an item that somebody has added to the stock by hand."""

    seq: int
    time_us: int
    units: int
    is_return: bool
    """Whether the entry's reason says that the goods were returned."""
    kind: str


class ReturnedGoods:
    """Applies the option `came_back` to the plans of orders, or gives them a question."""

    def __init__(
        self,
        backend: Backend,
        table: Table,
        ledger: BookedOrders,
        statuses: OrderStatuses,
        restocking: Restocking,
        shipping: Shipping,
    ) -> None:
        self._shipping = shipping
        self._backend = backend
        self._table = table
        self._ledger = ledger
        self._statuses = statuses
        self._restocking = restocking
        self._answers = table.options.came_back or {}
        self._additions: dict[str, list[_Addition]] = {}
        """The additions of each SKU at any location, newest first."""
        self._overwritten_us: dict[LevelKey, int] = {}
        self._voided_units: Counter[str] = Counter()

    async def load(self, planned: Sequence[tuple[FileOrder, OrderPlan]]) -> None:
        """Find what may have put goods back since the sales that these plans take back."""
        since_us: dict[str, int] = {}
        removed_us: dict[LevelKey, int] = {}
        for order, plan in planned:
            sales = [(row.sku, self._start_us(row)) for row in self.unsold_returns(order)]
            for back in plan.back:
                if back.cause == "unshipped":
                    continue
                sold_us = self._sold_us(plan, back)
                sales.append((back.sku, sold_us))
                if self._restocking.is_removal(order, back):
                    level = back.sku, back.sold_at
                    removed_us[level] = min(sold_us, removed_us.get(level, OPEN))
                elif back.is_void_in(order):
                    self._voided_units[back.sku] += back.quantity
            for sku, sold_us in sales:
                if sold_us < since_us.get(sku, OPEN):
                    since_us[sku] = sold_us
        entries = await _increases(self._backend, since_us)
        for entry in filter(self._is_added_by_hand, entries):
            time_us = time_us_of(entry.occurred_at or entry.at)
            is_return = meaning_of(entry.reason) == RETURNED
            addition = _Addition(entry.seq, time_us, entry.delta, is_return, entry.kind)
            self._additions.setdefault(entry.sku, []).append(addition)
        if removed_us:
            self._overwritten_us = await overwrite_times(self._backend, removed_us)

    def _is_added_by_hand(self, entry: LedgerEntry) -> bool:
        if entry.kind not in ("receive", "adjust"):
            return False
        if looks_marked(entry.note or "") or is_rebooking(entry.reference):
            return False
        meaning = meaning_of(entry.reason)
        if entry.kind == "receive" and meaning == RETURNED:
            # Under the number of an order, such a receipt already counts as that order's return.
            return not self._ledger.has(entry.reference or "")
        return meaning != TRANSFER

    # --- the option `returns` -------------------------------------------------------------------

    def earliest_return_us(self, order: FileOrder) -> int:
        """Return a time before which the order's goods cannot have come back, or 0."""
        return (self._shipping.previous_file_us or 0) if self._are_returns_listed(order) else 0

    def _are_returns_listed(self, order: FileOrder) -> bool:
        """The option says nothing about cancelled goods, which can come back at any time."""
        return self._table.options.returns == LISTED and not order.of("cancelled")

    def _offering_option(self, question: Question, order: FileOrder, sku: str) -> Question:
        has_return_by_hand = any(addition.is_return for addition in self._additions_of(sku))
        if self._table.options.returns or order.of("cancelled") or has_return_by_hand:
            return question
        return evolve(question, answers=(*question.answers, RETURNS_ARE_LISTED))

    # --- goods whose sale the ledger lacks ------------------------------------------------------

    def unsold_returns(self, order: FileOrder) -> list[ImportRow]:
        """Return the lines of a new order that have both left and come back."""
        rows = order.of("returned")
        if not rows or self._ledger.is_cancelled(order.reference):
            return []
        return [] if self._ledger.balance(order.reference).sales else rows

    def rows_to_sell(self, order: FileOrder) -> list[ImportRow]:
        """Return the lines that are no longer sold, but whose departure must be booked.

        A sale and its return cancel out, unless a count or an entry by hand has followed the sale.
        """
        if self._ledger.is_cancelled(order.reference):
            return []
        rows = list(filter(self._statuses.is_cancelled_after_shipping, order.of("cancelled")))
        for row in self.unsold_returns(order):
            sold_us = self._start_us(row)
            is_counted = self._restocking.is_counted_since(key_of(row), sold_us)
            if is_counted or any(each.time_us > sold_us for each in self._additions_of(row.sku)):
                rows.append(row)
        return rows

    # --- answers and questions ------------------------------------------------------------------

    def apply_answers(self, order: FileOrder, plan: OrderPlan, booked: OrderBalance) -> None:
        """Turn cancelled parcels into returns, and keep goods out of the stock as answered."""
        of_order = self._answers.get(order.reference)
        unanswered = []
        for index, back in enumerate(plan.back):
            chosen = self._answers.get(_item_key(order, back), of_order)
            if self._is_cancelled_parcel(order, back, booked):
                back = back._replace(cause="returned")
                if chosen is None:
                    unanswered.append(back.sku)
            if chosen in (_NO, _BOOKED):
                back = back._replace(adds_stock=False)
            plan.back[index] = back
        if unanswered and plan.question is None:
            plan.question = _parcel_question(order, sorted(set(unanswered)))

    def _is_cancelled_parcel(self, order: FileOrder, back: TakeBack, booked: OrderBalance) -> bool:
        if back.cause != "cancelled":
            return False
        rows = [row for row in order.of("cancelled") if row.sku == back.sku]
        if any(map(self._statuses.is_cancelled_after_shipping, rows)):
            return True
        # A file with a single status, such as WooCommerce's, no longer says "completed".
        if not any(map(self._statuses.is_cancelled_line, rows)):
            return False
        return any(sale.has_left for sale in booked.sold_by if sale.seq == back.seq)

    def ask_if_put_back(self, order: FileOrder, plan: OrderPlan, booked: OrderBalance) -> None:
        """Ask about the first item that the plan would add, although the stock may have it."""
        if plan.question is not None:
            return
        for back in plan.back:
            key = _item_key(order, back)
            if key in self._answers or back.cause == "unshipped" or not self._changes_stock(back):
                continue
            cause = _return_elsewhere(order, back, booked)
            cause = cause or self._sign_of_putting_back(order, plan, back)
            if cause:
                units = Counter[str]()
                for each in plan.back:
                    units[each.sku] += each.quantity
                question = _put_back_question(order, back.sku, units[back.sku], key, cause)
                plan.question = self._offering_option(question, order, back.sku)
                return

    def _changes_stock(self, back: TakeBack) -> bool:
        """Goods that came back before a count change nothing, whoever has put them back."""
        moved_us = back.as_negative_sale().about.occurred_at_us or OPEN
        is_counted = self._restocking.is_counted_since((back.sku, back.location), moved_us)
        return back.adds_stock and not is_counted

    def _sign_of_putting_back(
        self, order: FileOrder, plan: OrderPlan, back: TakeBack
    ) -> Message | None:
        shown = self._table.dates.spans.shown
        sold_us = self._sold_us(plan, back)
        is_voided = back.is_void_in(order) and not self._restocking.is_removal(order, back)
        is_listed = bool(back.returned_us) or self._are_returns_listed(order)
        for addition in self._additions_of(back.sku):
            is_larger = addition.units > self._voided_units[back.sku]
            if is_voided and is_larger and addition.kind == "receive":
                continue  # So many units are a delivery.
            if is_listed and not addition.is_return:
                continue
            is_booked_later = bool(back.seq) and addition.seq > (back.seq or 0)
            if addition.time_us > sold_us or (is_booked_later and addition.time_us == sold_us):
                return Message(
                    "somebody added {quantity} by hand at {time}",
                    quantity=addition.units,
                    time=shown(addition.time_us),
                )
        # A file does not say when a line was removed, so a later stock list may have its goods.
        overwritten_us = self._overwritten_us.get((back.sku, back.sold_at), 0)
        if overwritten_us > sold_us and self._restocking.is_removal(order, back):
            return Message("a stock list replaced its stock at {time}", time=shown(overwritten_us))
        return None

    def _additions_of(self, sku: str) -> Iterable[_Addition]:
        return self._additions.get(sku, ())

    def _sold_us(self, plan: OrderPlan, back: TakeBack) -> int:
        """Return the earliest time at which goods can have left, or OPEN if they have no sale."""
        if back.seq == PLANNED_SEQ:
            return min([self._start_us(row) for row in plan.sale], default=OPEN)
        return back.sold_us or OPEN

    def _start_us(self, row: ImportRow) -> int:
        """A line without a date has no known start, and is taken for a new sale."""
        span = self._table.dates.spans.narrowed(span_of(self._table, row))
        return span.start_us or OPEN


async def _increases(backend: Backend, since_us: Mapping[str, int]) -> list[LedgerEntry]:
    """Return at least the entries that have raised the stock of each SKU since its time."""

    async def search(backend: Backend, sku: str) -> list[BriefEntry]:
        return await brief_entries_since(backend.cluster_of(sku), since_us[sku], sku=sku)

    if len(since_us) > _FEW_ITEMS:
        clusters = dict.fromkeys(map(backend.cluster_of, since_us))
        found = [await brief_entries_since(each, min(since_us.values())) for each in clusters]
    else:
        found = await backend.run_each(search, list(since_us))
    rows = [row for rows in found for row in rows if row.delta > 0 and row.sku in since_us]
    return full_entries(rows)


def _return_elsewhere(order: FileOrder, back: TakeBack, booked: OrderBalance) -> Message | None:
    """Describe a return under another reference that may have had a partial cancellation's goods.

    If none of an item stays sold, only what is left of its sale comes back, so there is no doubt.
    """
    if back.cause not in ("cancelled", "returned") or not by_sku(order.units("sold"))[back.sku]:
        return None
    unexplained = booked.unlisted - order.returned_in_total
    if units := unexplained[back.sku]:
        return Message("a return under another reference has put back {quantity}", quantity=units)
    return None


def _item_key(order: FileOrder, back: TakeBack) -> str:
    return f"{order.reference}: {back.sku}"


def ask_about_unbooked_parcels(plans: Iterable[OrderPlan]) -> None:
    """Raise AnswerNeeded for the orders that are first seen as both shipped and cancelled.

    Skipping such an order, like any other rejected one, would count its goods as back.
    """
    questions = [plan.question for plan in plans if plan.sale and plan.question]
    if parcels := [question for question in questions if question.kind == _PARCEL_QUESTION]:
        raise asking(*parcels)


def _parcel_question(order: FileOrder, skus: Sequence[str]) -> Question:
    reference = order.reference
    text = Message(
        "order {reference!r} was cancelled after it was shipped, and the file does not say whether "
        "its goods have come back ({skus})",
        reference=reference,
        skus=listed(skus),
    )
    answers = (
        answer(Message("book the goods as returned"), came_back={reference: _YES}),
        answer(Message("add no stock, because they are not back"), came_back={reference: _NO}),
    )
    return Question(_PARCEL_QUESTION, reference, text, answers)


def _put_back_question(
    order: FileOrder, sku: str, units: int, key: str, cause: Message
) -> Question:
    text = Message(
        "order {reference!r} puts back {quantity} of {sku!r}, but {cause}, possibly with the same "
        "goods",
        reference=order.reference,
        quantity=units,
        sku=sku,
        cause=cause,
    )
    answers = (
        answer(Message("add the goods, because the stock lacks them"), came_back={key: _YES}),
        answer(Message("add nothing, because the stock has them"), came_back={key: _BOOKED}),
    )
    return Question("put_back", key, text, answers)
