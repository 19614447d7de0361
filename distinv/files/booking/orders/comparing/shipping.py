"""Decide for each sold line whether its goods still wait, or else in which span they have left.

The date of an order is not its shipping time. Goods leave at their shipping date, or else between
the time when they were last seen waiting and now. If the option `times` chooses the order's date,
they are booked at the start of that span. Only in a file without any sign of shipping, such as a
till's, do the rows keep their own times.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import cached_property

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api.arguments import time_us_of
from distinv.errors import InvalidRequest
from distinv.files.booking.counts.moved import span_of
from distinv.files.booking.history.backorders import ETSY, WaitingMemo, WaitingOrder
from distinv.files.booking.history.quantities import by_sku, units_of
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.reading.first_pass import OrderPass
from distinv.files.booking.orders.reading.line_roles import Role, Verdict
from distinv.files.booking.orders.reading.order import FileOrder, undated
from distinv.files.booking.orders.reading.shipping_statuses import (
    Sign,
    is_partly_shipped,
    is_subtracted_in_shop,
    own_statuses,
    paid_question,
    sign_of,
    sign_of_line,
)
from distinv.files.questions import answer, asking
from distinv.files.reading.layouts.columns import system_of
from distinv.files.reading.rows.departures import dates_are_departures, order_dates, shipping_dates
from distinv.files.reading.rows.import_rows import LEFT, WAITING, ImportRow
from distinv.files.reading.rows.spans import DAY_US, OPEN, ORDER_OF, USUAL_WAIT_US, Span
from distinv.files.words import scope_of, words_for
from distinv.model import Answer

_UNKNOWN = Span(OPEN, OPEN)
"""The span of goods that are booked as of now."""
_ETSY_HEADINGS_MIN = 3
"""This many of its headings identify Etsy's export, which needs no format of its own."""


class Shipping:
    """Reads the signs of shipping in one file."""

    def __init__(self, first_pass: OrderPass, ledger: BookedOrders, import_id: str) -> None:
        table = first_pass.table
        self._first_pass = first_pass
        self._table = table
        self._statuses = first_pass.statuses
        self._ledger = ledger
        self._import_id = import_id
        self._signs: dict[Verdict, Sign] = {}
        system = system_of(table.headings)
        self._is_system = system is not None
        self.system_name = system.name if system else _marketplace_of(table.headings)
        self.source = f"{table.options.order_prefix}{self.system_name}"
        """The shop that the file is from. Its headings would not do, because they can change."""
        self._applies = not first_pass.is_unnumbered
        """Only an order with a number can be found again in a later file."""
        signs = {status: sign_of(status) for status in self._statuses.of_file()}
        self._shipped = shipping_dates(table) if self._applies else None
        if self._shipped is not None:  # Even if its dates are ignored, empty cells mean "not yet".
            table.other_uses[self._shipped.label] = "shipping"
        self._shipped_words = [each for each, sign in signs.items() if sign is Sign.SHIPPED]
        self._shows_waiting = self._shipped is not None or Sign.UNSHIPPED in signs.values()
        if self._shipped_words and Sign.PAID in signs.values():
            self._shows_waiting = True
        has_signs = self._shows_waiting or bool(set(signs.values()) - {Sign.NONE})
        self.may_show_waiting = self._shows_waiting or Sign.UNPAID in signs.values()
        self._ordered = order_dates(table) if self._applies and has_signs else None
        self._has_own_times = dates_are_departures(table)
        self.places_sales = self._applies and (self._shows_waiting or self._has_only_order_dates())
        """Whether the goods of the file's orders leave some time after they were ordered."""
        self.seen_us = self._export_time_us()
        """The earliest time at which the file can have been exported."""

    def _has_only_order_dates(self) -> bool:
        """Return whether a file of shipped orders is from a web shop, and not from a till."""
        if not self._shipped_words or self._ordered is None:
            return False
        if any(status.answer == "shipped" for status in self._shipped_words):
            return False
        headings = [self._table.heading_for(role) for role in ("reference", "date", "status")]
        return "order" in map(scope_of, filter(None, headings))

    def _export_time_us(self) -> int:
        """A file without dates is taken to be fresh."""
        spans = self._table.dates.spans
        latest_us = max([each.latest_us for each in (self._shipped, self._ordered) if each] or [0])
        stated = self._table.options.occurred_at
        if not latest_us and isinstance(stated, datetime):
            latest_us = time_us_of(stated)
        return min(latest_us or OPEN, spans.now_us)

    @cached_property
    def previous_file_us(self) -> int | None:
        """When the source's previous file was exported, as far as its waiting orders tell."""
        if self._table.options.missing_orders == "unchanged":
            return None  # That file need not have listed all returns so far.
        memos = [order.memo for order in self._ledger.waiting.values()]
        times_us = [
            min(memo.seen_us, memo.listed_us)  # A count can show them later than any file.
            for memo in memos
            if memo.source == self.source and not self._table.digest.startswith(memo.file)
        ]
        return max(times_us, default=None)

    @cached_property
    def last_ordered_us(self) -> int:
        """The date of the file's latest order, or 0. Unlike a shipping date, it is never a plan."""
        return self._ordered.latest_us if self._ordered else 0

    @cached_property
    def lacks_later_orders(self) -> bool:
        """Whether an order of the source waits that was placed after all dates in the file."""
        if self._table.options.missing_orders == "unchanged":
            return False  # Even a fresh file lacks such orders.
        memos = [order.memo for order in self._ledger.waiting.values()]
        return any(memo.source == self.source and memo.ordered_us > self.seen_us for memo in memos)

    def lasting_answers(self) -> list[Answer]:
        """Return the answers that would tell when the goods of this and later files have left."""
        if self._shipped is not None:
            return self._shipped.answers()
        if self._shows_waiting or not self.places_sales:
            return []
        label = Message("assume that such goods leave at the time of their sale, as at a till")
        return [answer(label, statuses={each.name: "shipped" for each in self._shipped_words})]

    # --- the lines of an order ------------------------------------------------------------------

    def place(self, order: FileOrder) -> None:
        """Give the order's rows their stages and times, or reject them. Raises AnswerNeeded."""
        if not self._applies:
            return
        reserved = self._ledger.waiting.get(order.reference)
        order.is_placed = self.places_sales or reserved is not None
        if rows := order.of("sold"):
            if order.is_placed and self._ledger.has_more_than_a_backorder(order.reference):
                # The planner sells the first rows, and takes the others for booked.
                rows.sort(key=lambda row: self._stated(order, row) or _UNKNOWN, reverse=True)
            order.rows["sold"] = [self._staged(order, row, reserved) for row in rows]
        if "sold" in order.rows and "return" in order.rows:
            order.rows["sold"] = list(self._without_refunded(order))
        role: Role
        for role in ("cancelled", "returned"):  # `returned_goods` may book their departure.
            if role in order.rows and order.is_placed:
                order.rows[role] = [self._placed(order, row, reserved) for row in order.rows[role]]

    def _staged(self, order: FileOrder, row: ImportRow, reserved: WaitingOrder | None) -> ImportRow:
        verdict = self._statuses.judge(row)
        sign = self._sign_of(verdict)
        if self._shipped is not None and sign not in (Sign.SHIPPED, Sign.UNSHIPPED):
            self._check_readable(row)
            sign = Sign.SHIPPED if self._shipping_date(order, row) else Sign.UNSHIPPED
        if sign is Sign.PAID and not self._shows_waiting and reserved is None:
            if not self._is_sold(order):
                raise asking(paid_question(verdict))
            return row
        if sign in (Sign.NONE, Sign.GONE):
            is_at_once = sign is Sign.GONE and reserved is None
            return self._placed(order, row, reserved) if order.is_placed and not is_at_once else row
        if self._statuses.removed.needs_no_shipping(row.line):
            return self._at_once(order, row)
        if sign is not Sign.SHIPPED:
            return replace(row, stage=WAITING)
        row = replace(row, stage=LEFT)
        return self._placed(order, row, reserved) if order.is_placed else row

    def denies_shipment(self, row: ImportRow, *, by_line: bool) -> bool:
        """Return whether the file says that none of a waiting row's units have left.

        `paid` and `on hold` do not, because they can follow a shipment. With `by_line`, neither
        does the status of the whole order.
        """
        verdict = self._statuses.judge(row)
        if is_partly_shipped(verdict) or (by_line and not own_statuses(verdict)):
            return False
        return self._shipped is not None or self._sign_of(verdict) is Sign.UNSHIPPED

    def fulfilled_us(self, order: FileOrder) -> int:
        """Return when a Shopify order that consists only of parcels has left, or else 0."""
        removed = self._statuses.removed
        rows = order.of("sold")
        if not removed.has_rule or any(removed.needs_no_shipping(row.line) for row in rows):
            return 0
        spans = [self._stated(order, row) if row.stage == LEFT else None for row in rows]
        return min([span.start_us if span else 0 for span in spans], default=0)

    def says_whether_shipped(self, row: ImportRow) -> bool:
        """Return whether a line has a status about its shipping, or a cell for its date."""
        sign = self._sign_of(self._statuses.judge(row))
        return self._shipped is not None or sign in (Sign.SHIPPED, Sign.UNSHIPPED)

    def is_unshipped(self, row: ImportRow, order_rows: Sequence[ImportRow]) -> bool:
        """Return whether none of a line's units have left, before its order has been built."""
        if not self.denies_shipment(row, by_line=False):
            return False
        sign = self._sign_of(self._statuses.judge(row))
        if sign is Sign.SHIPPED or self._statuses.removed.needs_no_shipping(row.line):
            return False
        if sign is Sign.UNSHIPPED:
            return True
        assert self._shipped is not None
        order = FileOrder(row.about.reference, {"sold": list(order_rows)})
        bare_rows = self._first_pass.bare_lines.get(order.reference, ())
        order.dating_lines = [each.line for each in bare_rows]
        return row.line not in self._shipped.unreadable and not self._shipping_date(order, row)

    def depends_on_answer(self, verdict: Verdict) -> bool:
        """Return whether only the meaning of an unknown status can show that a line waits."""
        has_return_type = any(each.meaning in ("return", "refund") for each in verdict.statuses)
        if verdict.line.is_negative or has_return_type:
            return False
        if not self._applies or self._shipped is not None:
            return False
        return self._sign_of(verdict) is Sign.NONE

    def _sign_of(self, verdict: Verdict) -> Sign:
        sign = self._signs.get(verdict)
        if sign is None:
            has_rule = self._statuses.removed.has_rule
            sign = self._signs[verdict] = sign_of_line(verdict, has_removal_rule=has_rule)
        return sign

    def _is_sold(self, order: FileOrder) -> bool:
        kept = order.units("sold")
        return kept <= self._ledger.balance(order.reference).match_sales(kept, kept)

    def _check_readable(self, row: ImportRow) -> None:
        assert self._shipped is not None
        if text := self._shipped.unreadable.get(row.line):
            problem = Message("{text!r:.60} is not a date; correct it", text=text)
            self._first_pass.reject(row, InvalidRequest(problem))

    def _without_refunded(self, order: FileOrder) -> Iterator[ImportRow]:
        """Let the waiting units that a return names leave at its time, so that both cancel out."""
        rows = order.of("sold")
        returns = {row.sku: row for row in order.of("return") if not order.sale_of(row)}
        left = units_of([row for row in rows if row.stage != WAITING])
        refunded = by_sku(order.units("return")) - by_sku(left)
        for row in rows:
            share = 0
            if row.stage == WAITING and row.sku in returns:
                share = min(row.quantity, refunded[row.sku])
                refunded[row.sku] -= share
            if share:
                returned = returns[row.sku]
                if returned.line == row.line or returned.returned_us:
                    returned = undated(returned)
                    self._table.dates.spans.record(row.line, _UNKNOWN)
                else:
                    self._table.dates.spans.record(row.line, span_of(self._table, returned))
                about = replace(row.about, occurred=returned.about.occurred)
                yield replace(row, quantity=share, about=about, stage=LEFT, is_placed=True)
            if share < row.quantity or not row.quantity:
                yield replace(row, quantity=row.quantity - share)

    # --- times ----------------------------------------------------------------------------------

    @cached_property
    def _is_order_date_chosen(self) -> bool:
        reading = self._table.dates.reading
        if reading is None or self._ordered is None:
            return False
        return reading.is_chosen and reading.column.label == self._ordered.label

    def _at_once(self, order: FileOrder, row: ImportRow) -> ImportRow:
        """Return a line that needs no shipping, and so leaves when it is ordered."""
        return self._within(replace(row, stage=LEFT), self._order_date(order) or _UNKNOWN)

    def _placed(self, order: FileOrder, row: ImportRow, reserved: WaitingOrder | None) -> ImportRow:
        """Give a row the span in which its goods have left."""
        spans = self._table.dates.spans
        seen_us = reserved.memo.seen_us if reserved else 0
        ordered = self._order_date(order)
        stated = self._stated(order, row)
        name = ORDER_OF + order.reference
        # Goods that were seen later have not left at that time, although their label was printed.
        if stated is not None and stated.end_us > seen_us:
            start_us = max(stated.start_us, seen_us)
            # A date whose day and month can be swapped spans both of its readings.
            is_one_day = min(stated.end_us, spans.now_us) - stated.start_us < 2 * DAY_US
            span = Span(start_us, stated.end_us, name if stated.name else "", is_one_day)
            return self._within(row, span)
        if ordered is None and self._table.options.occurred_at is not None:
            return replace(row, is_placed=True)
        start_us = seen_us or (ordered or spans.undated).start_us
        begins_on_order_date = ordered is not None and not seen_us
        span = Span(start_us, spans.open_end_us, name, begins_on_order_date)
        row = self._within(row, span)
        is_old = reserved is None and spans.now_us - start_us > USUAL_WAIT_US
        if ordered and (is_old or self._is_order_date_chosen):
            # Any time in the span gives the same stock, but reports need these on their own days.
            time_us = spans.narrowed(span).start_us
            if begins_on_order_date:
                time_us = spans.own_time_us(span) or time_us
            row = replace(row, about=replace(row.about, occurred=time_us))
        return row

    def _stated(self, order: FileOrder, row: ImportRow) -> Span | None:
        """Return when a row's goods have left, if the file says so."""
        stated = None
        if self._shipped is not None and not self._shipped.is_ignored:
            stated = self._shipping_date(order, row)
        if stated is None and self._has_own_times and self._ordered is not None:
            stated = self._ordered.spans.get(row.line, self._order_date(order))
        return stated

    def _within(self, row: ImportRow, span: Span) -> ImportRow:
        spans = self._table.dates.spans
        spans.record(row.line, span)
        time_us = spans.booking_time_us(span) if span.name or span.end_us == OPEN else span.end_us
        return replace(row, about=replace(row.about, occurred=time_us), is_placed=True)

    def ordered_us(self, order: FileOrder) -> int:
        """Return the earliest time at which an order can have been placed, or 0 without a date."""
        ordered = self._order_date(order)
        return ordered.start_us if ordered else 0

    def _order_date(self, order: FileOrder) -> Span | None:
        if self._ordered is None:
            return None
        if order.ordered is None:
            lines = [*order.lines, *order.dating_lines]
            order.ordered = min(filter(None, map(self._ordered.spans.get, lines)), default=None)
        return order.ordered

    def _shipping_date(self, order: FileOrder, row: ImportRow) -> Span | None:
        """Return a line's shipping date if it has passed. Some files state it once per order."""
        assert self._shipped is not None
        dates = self._shipped.spans
        if row.line in dates:
            return dates[row.line]
        lines = list(order.dating_lines) if self._is_system else []
        if self._states_dates_once(order, row):
            lines = [*order.dating_lines, *order.lines]
        return max(filter(None, map(dates.get, lines)), default=None)

    def _states_dates_once(self, order: FileOrder, row: ImportRow) -> bool:
        """Return whether a line lacks a shipping date only because it lacks all order details."""
        if self._table.layout.grouped or self._statuses.judge(row).line.place == "continuation":
            return True
        if self._ordered is None or row.line in self._ordered.spans:
            return False
        return self._order_date(order) is not None

    # --- the reservation ------------------------------------------------------------------------

    def memo_after_voiding(self, order: FileOrder, booked_us: int) -> WaitingMemo:
        """Return the memo of an order whose shipment, booked at that time, has been voided."""
        memo = self.memo_of(order, self._ledger.waiting.get(order.reference))
        if self._shipped is None:
            return memo  # A file with the next shipment need not have any later date.
        return replace(memo, seen_us=max(memo.seen_us, booked_us))

    def memo_of(self, order: FileOrder, reserved: WaitingOrder | None) -> WaitingMemo:
        """Return the memo of an order that this file shows as waiting."""
        rows = order.of("sold")
        is_subtracted = any(is_subtracted_in_shop(self._statuses.judge(row)) for row in rows)
        memo = WaitingMemo(
            source=self.source,
            import_id=self._import_id,
            seen_us=self.seen_us,
            is_subtracted_in_shop=not self.system_name and is_subtracted,
            ordered_us=self.ordered_us(order),
            listed_us=self._table.dates.spans.now_us,
            file=self._table.digest[:8],
            day=rows[0].day if rows else "",
        )
        if reserved is None:
            return memo
        known = reserved.memo
        if known.file == memo.file:
            return known
        if known.seen_us > memo.seen_us:  # This file is the older one.
            return replace(known, listed_us=memo.listed_us, file=memo.file)
        return replace(memo, import_id=known.import_id, unlisted=known.unlisted)


def _marketplace_of(headings: Sequence[object]) -> str:
    """Return the marketplace that an export is from, if its headings reveal it, or ""."""
    found = list(filter(words_for("fixed_etsy").matches, headings))
    return ETSY if len(found) >= _ETSY_HEADINGS_MIN else ""
