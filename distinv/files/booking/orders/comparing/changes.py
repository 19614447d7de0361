"""Find out how an order in a file differs from the booked one, and ask what to do about it.

A difference can mean that the order has changed, that the file is older than the ledger, or that
another order has the same number. Only the user knows which. Units are `Counter`s: `a - b` stops
at 0, and `a & b` is the minimum.

Some shops update an order's date whenever its status changes, so a new date with a new status is
not a difference. That excludes dates that never change, such as an `Order date` or a receipt's.
"""

from collections import Counter
from collections.abc import Sequence
from itertools import product
from typing import NamedTuple

from attrs import define, frozen

from distinv._util.messages import Message, join_messages
from distinv.files.booking.history.quantities import by_sku, minus_skus
from distinv.files.booking.orders.books.balance import OrderBalance
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.books.reversals import BookedOperation
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.reading.alternative_dates import AlternativeDates
from distinv.files.booking.orders.reading.days import may_be_same_order
from distinv.files.booking.orders.reading.line_roles import status_question
from distinv.files.booking.orders.reading.order import ORDERED, FileOrder
from distinv.files.questions import answer
from distinv.files.reading.rows.date_headings import FIXED_DATE
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.table import Table
from distinv.files.words import heading_of, scope_of, words_for
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import MAIN, Question

_LEAVE = answer(Message("leave such orders as they are"), changed_orders="skip")
_UPDATE = answer(Message("change such orders to match this file"), changed_orders="update")
_LEFT_OUT = Message("of orders that were booked before with other lines")
_LEVELS_SHOWN = 3


@define
class OrderComparison:
    """The units of an order in the file and in the ledger."""

    order: FileOrder
    booked: OrderBalance
    ordered: Counter[LevelKey]
    """The units that the file lists, including cancelled and returned lines."""
    kept: Counter[LevelKey]
    """The units that the file lists as sold."""
    sold: Counter[LevelKey]
    """The units that the ledger has sold, including those that have come back."""
    surplus: Counter[LevelKey]
    """The sold units that the file no longer lists, although they have not come back."""
    reinstated: Counter[LevelKey]
    """The units that were cancelled earlier, but that the file lists as sold."""
    expected: Counter[LevelKey]
    """The units that earlier files have listed, but that have not been shipped."""
    keeps_unlisted: bool = False
    """Whether the booked lines that the file lacks stay as they are."""

    @classmethod
    def of(cls, order: FileOrder, booked: OrderBalance) -> OrderComparison:
        """Work out the differences once, for both the question about a change and its booking."""
        ordered = order.units(*ORDERED)
        kept = order.units("sold")
        sold = booked.match_sales(kept, ordered)
        surplus: Counter[LevelKey] = Counter()
        if ordered:  # A file of returns says nothing about the rest of the order.
            # A file may leave out units that have come back, but not those that it lists as back.
            back_in_file = order.back
            listed_as_back = Counter({sku: back_in_file[sku] for sku, _ in kept})
            # A till or a credit note takes goods back under a reference of its own.
            surplus = minus_skus(sold - ordered, booked.back + booked.unlisted - listed_as_back)
        reinstated = _reinstated(order, booked, sold)
        expected = booked.comparable(booked.reserved.copy())
        return cls(order, booked, ordered, kept, sold, surplus, reinstated, expected)

    @property
    def has_other_lines(self) -> bool:
        """Whether the ledger has sold or reserved more or less than the file lists."""
        is_no_longer_listed = "sold" in self.order.rows and self.expected - self.ordered
        return bool(self.surplus or is_no_longer_listed or self.kept - self.known)

    @property
    def known(self) -> Counter[LevelKey]:
        """The units that earlier imports have sold, or expect to ship."""
        return self.sold + self.expected

    @property
    def unsold(self) -> Counter[LevelKey]:
        """The units that must still leave the stock, by a sale or through a reservation."""
        return self.kept - self.sold + self.reinstated

    @property
    def may_be_other_part(self) -> bool:
        """Whether the order could be split over two exports, as their common lines agree."""
        # If the ledger has 2 mugs and the file has 1 cup, the file may hold the rest of the order.
        # If the file has 3 mugs, the order has changed. Reinstated units always need their
        # question.
        known = self.known
        if self.reinstated or not known or not self.has_other_lines:
            return False
        common = [level for level in known if level in self.ordered]
        return all(self.kept[level] <= known[level] <= self.ordered[level] for level in common)

    def disregard_unlisted(self) -> None:
        """Leave out the sold lines that the file lacks, so that they are not taken back."""
        self.sold = Counter(
            {level: units for level, units in self.sold.items() if level in self.ordered}
        )
        self.surplus = Counter()
        self.keeps_unlisted = True


def _reinstated(
    order: FileOrder, booked: OrderBalance, sold: Counter[LevelKey]
) -> Counter[LevelKey]:
    """Return the units that were cancelled earlier, but that the file lists as sold.

    They need a question, because an export from before the cancellation looks just the same.
    """
    cancelled = booked.comparable(booked.cancelled)
    still_sold = sold - cancelled
    listed_again = (order.units("sold") - still_sold) & cancelled
    # A return that only the file has may report the same units as the cancellation.
    booked_returns = booked.back - by_sku(cancelled) + (booked.elsewhere & order.returned_in_total)
    new_returns = by_sku(order.units("return")) - booked_returns
    return minus_skus(listed_again, new_returns)


class _Difference(NamedTuple):
    text: Message
    is_other_day: bool = False


@frozen
class ChangeCheck:
    """Keeps a changed order from being booked until the user has said how to treat it."""

    ledger: BookedOrders
    table: Table
    other_dates: AlternativeDates

    def objection(self, comparison: OrderComparison) -> OrderPlan | None:
        """Return a plan that asks about a changed order or leaves it out, or None to book it."""
        difference = self._difference(comparison)
        if difference is None:
            return None
        choice = self.table.options.changed_orders
        if choice == "skip":
            return OrderPlan.ignoring(comparison.order, _LEFT_OUT)
        if choice != "update":
            question = self._question(difference, may_add=comparison.may_be_other_part)
            has_lost_lines = comparison.kept and comparison.known - comparison.ordered
            # A lost line may have a number in another column. Other answers would sell it again.
            if has_lost_lines and len(self.table.columns.cells.get("reference", ())) > 1:
                question = Question("changed_order", "", difference.text, (_UPDATE,))
            return OrderPlan(question=question)
        # An import never changes a reservation, which would later ship the excess.
        if comparison.kept and comparison.booked.open - by_sku(comparison.unsold):
            text = Message(
                "order {reference!r} has more units reserved than this file needs; amend or "
                "release its reservation",
                reference=comparison.order.reference,
            )
            return OrderPlan(question=Question("changed_order", "", text, (_LEAVE,)))
        return None

    def _difference(self, comparison: OrderComparison) -> _Difference | None:
        """Describe the most important way in which the booked order differs from the file."""
        order = comparison.order
        if comparison.reinstated:
            return _Difference(
                Message(
                    "order {reference!r} had {units} cancelled in an earlier import; either this "
                    "file is older, or the order has been reinstated",
                    reference=order.reference,
                    units=_listed(comparison.reinstated),
                )
            )
        if self._is_other_day(order, comparison.booked):
            other_day = Message(
                "order {reference!r} was already booked with another date",
                reference=order.reference,
            )
            return _Difference(other_day, is_other_day=True)
        # A `void` line is a return that did not take place, so it does not make the order a sale.
        is_separate_return = order.rows.keys() - {"void"} == {"return"}
        if is_separate_return:
            text = _other_return(comparison, self.other_dates)
        elif comparison.booked.is_undone_but_for_returns(self.ledger.is_undone):
            text = None  # The file may correct the undone one, so its lines need not match.
        else:
            text = _other_sale(comparison, self.other_dates)
            text = text or self._doubt_about_new_sale(comparison)
        return None if text is None else _Difference(text)

    def _doubt_about_new_sale(self, comparison: OrderComparison) -> Message | None:
        """Say why an order without a sale in the ledger may still not be new.

        The file may predate a cancellation, or a spreadsheet may have turned order `0017` into
        `17`.
        """
        if comparison.known:
            return None
        order = comparison.order
        if "sold" in order.rows and self.ledger.is_cancelled(order.reference):
            return Message(
                "order {reference!r} was cancelled or returned in an earlier import; either this "
                "file is older, or the order has been reinstated",
                reference=order.reference,
            )
        for other in self.ledger.respellings(order.reference):
            units = order.units("sold", "cancelled", "returned")
            # A similar number alone proves nothing, so the other order must also have these lines.
            booked = self.ledger.balance(other)
            if units and booked.match_sales(units, units) + booked.reserved == units:
                return Message(
                    "order {reference!r} may be order {other!r}, which was already booked with "
                    "the same lines",
                    reference=order.reference,
                    other=other,
                )
        return None

    def _is_other_day(self, order: FileOrder, booked: OrderBalance) -> bool:
        """Return whether no date in the file fits a booked one, as when receipt numbers restart."""
        date_heading = heading_of(self.table.heading_for("date") or "")
        is_order_date = self.table.layout.grouped or bool(FIXED_DATE.fullmatch(date_heading))
        # These dates stay the same when the status changes.
        is_receipt = words_for("fixed_receipt").occurs_in(self.table.heading_for("reference") or "")
        is_fixed = is_order_date or is_receipt
        # A separate return has a date of its own, so it is compared with the booked returns.
        if order.rows.keys() == {"return"}:
            rows = order.of("return")
            earlier = booked.returned_by
        elif order.returned_in_total and not is_fixed:
            return False  # The date may be that of the latest return.
        else:
            # Under any other heading, a cancelled line may have the date of its cancellation.
            rows = order.of(*ORDERED) if is_order_date else order.of("sold")
            earlier = booked.sold_by
        listed_days = {row.day for row in rows} - {""}
        booked_days = _booked_days(earlier, rows)
        reserved = self.ledger.waiting.get(order.reference)
        if reserved and order.rows.keys() != {"return"}:
            booked_days.add(reserved.memo.day)
        if not listed_days or not booked_days:
            return False
        pairs = product(listed_days, booked_days)
        return not any(may_be_same_order(*pair, is_fixed=is_fixed) for pair in pairs)

    def _question(self, difference: _Difference, *, may_add: bool) -> Question:
        """Ask how to treat changed orders, with the most likely answer first."""
        table = self.table
        restart = answer(
            Message("treat all orders in this file as new ones whose numbers have restarted"),
            reference_prefix=f"{table.digest[:8]}/",
        )
        if table.heading_for("date") and not table.options.daily_numbers:
            # A prefix for the whole file would book the days again that an earlier file had.
            restart = answer(
                Message("tell the orders apart by their dates, because the numbers restart"),
                daily_numbers=True,
            )
        reference_heading = table.heading_for("reference") or ""
        # The date of an order, or one next to a status, may be that of the latest change.
        date_may_move = table.heading_for("status") or scope_of(reference_heading) == "order"
        if difference.is_other_day and not date_may_move:
            answers = [restart, _LEAVE, _UPDATE]
        else:
            answers = [_LEAVE, _UPDATE, restart]
        # This answer names the column of dates by its heading, so the file must have headings.
        if difference.is_other_day and table.layout.heading_row:
            label = Message("do not compare the dates")
            answers.append(answer(label, columns={table.heading_for("date") or "": ""}))
        if may_add:
            label = Message("add the lines, and keep the earlier ones")
            answers.append(answer(label, changed_orders="add"))
        has_receipts = words_for("fixed_receipt").occurs_in(reference_heading)
        if has_receipts and not difference.is_other_day and not table.options.source_name:
            label = Message("treat all receipts in this file as new ones from a second till")
            answers.append(answer(label, source="till 2"))
        return Question("changed_order", "", difference.text, tuple(answers))


def _booked_days(movements: Sequence[BookedOperation], rows: Sequence[ImportRow]) -> set[str]:
    """Return the days with which to compare the rows. An undated sale has "", which fits any."""
    notes = {row.about.note for row in rows}
    days = set()
    for movement in movements:
        if movement.is_amendment and not movement.day:
            continue  # It must not hide the date of the sale that it amends.
        # An earlier release may have booked a row's note that only looks like a day.
        is_users_text = movement.dated_text in notes
        days.add("" if is_users_text else movement.day)
    return days


def _other_sale(comparison: OrderComparison, other_dates: AlternativeDates) -> Message | None:
    """Say how the order's booked sale or reservation differs in its lines or its time."""
    reference = comparison.order.reference
    # `sold` excludes reserved units, so an order that is only reserved has "other lines" too.
    if comparison.booked.open and comparison.has_other_lines:
        return Message(
            "order {reference!r} already has an open reservation, which will sell it when it is "
            "fulfilled",
            reference=reference,
        )
    if not comparison.known:
        return None
    if comparison.has_other_lines:
        return Message(
            "order {reference!r} was already booked with other lines ({units})",
            reference=reference,
            units=_listed(comparison.known),
        )
    sales = comparison.booked.sold_by
    # A shipment is booked at its own time, and not at that of its order.
    if any(sale.is_parcel and sale.import_id for sale in sales):
        return None
    if any(comparison.order.may_have_left_at(sale.happened_us) for sale in sales):
        return None
    if _is_other_time(comparison.order, sales, other_dates):
        return Message(
            "order {reference!r} was already booked with another time", reference=reference
        )
    return None


def _other_return(comparison: OrderComparison, other_dates: AlternativeDates) -> Message | None:
    """Say how a return differs from one that is booked under the same reference.

    The second return may or may not include the first, so neither reading is safe.
    """
    order = comparison.order
    booked = comparison.booked
    returns = by_sku(order.units("return"))
    has_other_quantity = any(booked.back[sku] not in (0, units) for sku, units in returns.items())
    # The lines that add no stock are recorded first, in a command of their own.
    is_half_booked = returns > booked.back and all(
        each.is_only_recorded for each in booked.returned_by
    )
    if is_half_booked and not has_other_quantity:
        return None
    if _is_other_time(order, booked.returned_by, other_dates):
        return Message(
            "order {reference!r} already has a return with another time; a further return needs a "
            "reference of its own",
            reference=order.reference,
        )
    # A sale's items can come back one by one, but a credit note does not gain lines.
    has_grown = booked.back and not comparison.sold and returns - booked.back
    if not has_other_quantity and not has_grown:
        return None
    back = Counter({(sku, MAIN): units for sku, units in booked.back.items()})
    return Message(
        "order {reference!r} already has a return with other lines ({units}); a further return "
        "needs a reference of its own",
        reference=order.reference,
        units=_listed(back),
    )


def _is_other_time(
    order: FileOrder, booked: Sequence[BookedOperation], other_dates: AlternativeDates
) -> bool:
    """Return whether no booked movement fits the order's time. A missing time fits any other.

    Equal lines at another time may be a second sale with a reused number, and not a repetition.
    """
    if not booked or not order.occurred_us:
        return False
    times_us = {movement.occurred_us for movement in booked}
    # The order has the time of its earliest line, which need not be the first.
    other_times_us = {line.occurred_us for movement in booked for line in movement.other_times}
    if None in times_us or order.occurred_us in times_us | other_times_us:
        return False
    return not other_dates.give_any(order, filter(None, times_us))


def contradiction(comparison: OrderComparison) -> Question | None:
    """Ask about a booked sale or return that, according to the file, did not take place.

    A status such as "failed" does not say where the goods are, so nothing is reversed unasked.
    """
    order = comparison.order
    booked = comparison.booked
    if status := order.causes.get("skip"):  # A sale has a status such as "failed".
        not_back = minus_skus(order.units("skip"), booked.back)
        # The status contradicts the ledger only for units that are sold, have not come back, and
        # are not explained by a sold line of the same order.
        if not_back & (comparison.sold - comparison.kept):
            text = Message(
                "order {reference!r} was already sold, but now has the status {status!r}",
                reference=order.reference,
                status=status.name,
            )
            labels = {
                "skip": Message("leave such orders sold"),
                "cancel": Message("take them back"),
            }
            return status_question(status, text, labels)
    if status := order.causes.get("void"):  # A return has such a status.
        back_only_in_ledger = booked.back - order.back
        # A booked return is no contradiction if another line of the file accounts for it.
        if any(back_only_in_ledger[row.sku] for row in order.of("void")):
            text = Message(
                "{reference!r} already has a return, but now has the status {status!r}; if the "
                "goods did not come back, reverse that return by hand",
                reference=order.reference,
                status=status.name,
            )
            return status_question(
                status, text, {"skip": Message("leave such returns as they are")}
            )
    return None


def _listed(units: Counter[LevelKey]) -> Message:
    """List the first few levels for a message, as in "2 of 'MUG', 1 of 'CUP' at 'north'"."""
    parts = []
    for (sku, location), quantity in sorted(units.items())[:_LEVELS_SHOWN]:
        part = Message("{quantity} of {sku!r}", quantity=quantity, sku=sku)
        if location != MAIN:
            part = Message("{units} at {location!r}", units=part, location=location)
        parts.append(part)
    shown = join_messages(", ", parts)
    if len(units) <= _LEVELS_SHOWN:
        return shown
    return Message("{units} and {count} more", units=shown, count=len(units) - _LEVELS_SHOWN)
