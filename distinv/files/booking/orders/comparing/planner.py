"""Compare an order in a file with what the ledger has for it, and plan what is missing.

A plan never sells again what has come back unless the user says that the order was reinstated, so
an older export can be imported after a newer one.

A line with the role `cancelled` or `returned` is an ordered line that is no longer sold, whereas a
`return` line reports goods coming back. `skip` and `void` lines are sales and returns that did not
take place. Units are `Counter`s: `a - b` stops at 0, `a & b` is the minimum, `a | b` the maximum.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import product

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.files.booking.history.quantities import by_sku, minus_skus, units_of
from distinv.files.booking.orders.books.balance import OrderBalance
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.books.take_back import PLANNED_SEQ, TakeBack
from distinv.files.booking.orders.comparing.archive import ArchiveCheck
from distinv.files.booking.orders.comparing.changes import (
    ChangeCheck,
    OrderComparison,
    contradiction,
)
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.comparing.reserving import Reserver
from distinv.files.booking.orders.comparing.restocking import Restocking
from distinv.files.booking.orders.comparing.return_dates import date_returns, date_stated_returns
from distinv.files.booking.orders.comparing.returned_goods import ReturnedGoods
from distinv.files.booking.orders.reading.alternative_dates import AlternativeDates
from distinv.files.booking.orders.reading.line_roles import Role
from distinv.files.booking.orders.reading.order import ORDERED, UNSOLD, FileOrder, undated
from distinv.files.questions import answer
from distinv.files.reading.rows.import_rows import WAITING, ImportRow
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import MAIN, Question

_UNMATCHED = Message("of returns whose sale was not found")
_VOIDED = Message("of shipments that a newer file has shown as cancelled")


class Planner:
    """Plans orders from the entries that `ledger` has loaded. It does no I/O."""

    def __init__(
        self,
        ledger: BookedOrders,
        table: Table,
        restocking: Restocking,
        returned_goods: ReturnedGoods,
        reserver: Reserver,
        import_id: str,
    ) -> None:
        self._returned_goods = returned_goods
        self._reserver = reserver
        self._import_id = import_id
        self._restocking = restocking
        self._spans = table.dates.spans
        self._ledger = ledger
        self._options = table.options
        has_numbers = bool(table.heading_for("reference"))
        self._is_unnumbered = bool(table.options.unnumbered_sales) and not has_numbers
        self._archive = ArchiveCheck(ledger, table.options)
        self._changes = ChangeCheck(ledger, table, AlternativeDates(table))

    def fill_in(self, order: FileOrder) -> list[int]:
        """Give the order's emptied lines the units that were sold, and return those lines.

        Some shops, such as Amazon, set the quantity of a cancelled line to 0.
        """
        unlisted = self._sold_but_unlisted(order)
        had_no_rows = not order.rows
        stands_for_order = had_no_rows and not any(line.row.sku for line in order.emptied)
        filled_lines = []
        # Cancelled lines go first, so that they get the units if an item is listed twice.
        for role, row in sorted(order.emptied, key=lambda line: line.role in (None, "sold")):
            for sku, location in list(unlisted):
                # A line gets the units of its own item. If the order has only lines without a SKU,
                # such as "order 17, cancelled", they stand for all its items.
                if sku != row.sku and not stands_for_order:
                    continue
                filled = ImportRow(
                    row.line, sku, location, about=row.about, day=row.day, status=row.status
                )
                if role in ("cancelled", "returned"):
                    order.add(role, replace(filled, quantity=unlisted.pop((sku, location))))
                    filled_lines.append(row.line)
                elif role in (None, "sold") and had_no_rows and row.sku:
                    # A row of 0 units lets the plan notice that the order has shrunk to nothing.
                    order.add("sold", filled)
                    filled_lines.append(row.line)
        return filled_lines

    def _sold_but_unlisted(self, order: FileOrder) -> Counter[LevelKey]:
        """Return the sold units for which no quantity in the file accounts.

        A cancelled line whose quantity the shop has set to 0 stands for these units.
        """
        ordered = order.units(*ORDERED)
        booked = self._ledger.balance(order.reference)
        known = booked.match_sales(order.units("sold"), ordered) + booked.comparable(
            booked.reserved
        )
        unlisted = known - ordered
        if order.is_cancelled and self._archive.is_unknown(order):
            # The sale may be archived. Asking about that needs a row, even one of 0 units.
            for line in order.emptied:
                unlisted.setdefault((line.row.sku, MAIN), 0)
        return unlisted

    def is_unrecorded_cancellation(self, order: FileOrder) -> bool:
        """Return whether an order was cancelled before any sale, and the ledger does not say so.

        It then needs an entry, or an older export in which it is still paid would sell it.
        """
        ledger = self._ledger
        if not order.is_cancelled:
            return False
        booked = ledger.balance(order.reference)
        is_sold = bool(booked.sales) and booked.amended != sum(booked.sales.values(), Counter())
        if is_sold or ledger.is_cancelled(order.reference):
            return False
        if self._options.archived_orders == "new" and not ledger.has(order.reference):
            return True  # The user has stated that the archive has no sale either.
        return not self._archive.is_unknown(order)

    def shortcut(self, order: FileOrder) -> OrderPlan | None:
        """Quickly plan a plain sale that is new, or is booked or reserved exactly as listed.

        Most orders are such sales, or were cancelled before any sale. Return None for any other,
        which needs `plan`.
        """
        if self._is_cancelled_unsold(order):
            return OrderPlan.ignoring(order, UNSOLD)
        if not order.is_plain_sale:
            return None
        ledger = self._ledger
        reference = order.reference
        rows = order.of("sold")
        # An order of which the ledger has any trace is not new. It needs nothing if its only
        # movement has the same units, time and day. Any difference may need a question.
        is_traced = ledger.is_cancelled(reference) or ledger.respellings(reference)
        if is_traced or ledger.has_more_than_a_backorder(reference):
            sale = ledger.only_movement(reference)
            if sale is None or sale.outgoing != units_of(rows) or sale.day != rows[0].day:
                return None
            if reference in ledger.waiting or self._reserver.may_convert(order):
                return None
            waits_again = sale.has_left and any(row.stage == WAITING for row in rows)
            if waits_again or self._reserver.voided.is_sent_again(order):
                return None  # The shipment may have been voided.
            is_same_time = sale.occurred_us == order.occurred_us
            return OrderPlan() if is_same_time or order.may_have_left_at(sale.happened_us) else None
        if self._archive.is_unknown(order):
            return None
        return self._reserver.shortcut(order)

    def _is_cancelled_unsold(self, order: FileOrder) -> bool:
        """Return whether all lines are cancelled, and their goods cannot have left or waited."""
        if order.rows.keys() != {"cancelled"}:
            return False
        if self._ledger.has(order.reference) or self._ledger.respellings(order.reference):
            return False
        return not self._archive.is_unknown(order) and not self._returned_goods.rows_to_sell(order)

    def plan(self, order: FileOrder, balances: dict[str, OrderBalance]) -> OrderPlan:
        """Plan an order, unless it needs an answer or is to be left out.

        `balances` caches the ledger by reference. It is updated as if the plan were applied, so
        that a preview can plan a return whose sale has not been sent yet.
        """
        for reference in (order.reference, *order.sales_named()):
            if reference not in balances:
                balances[reference] = self._ledger.balance(reference)
        if self._archive.is_unknown(order):
            return self._archive.plan_unknown(order)
        comparison = OrderComparison.of(order, balances[order.reference])
        if self._reserver.voided.is_outdated(comparison):
            return OrderPlan.ignoring(order, _VOIDED)
        self._reserver.expect_parcels(comparison)
        # With "add", the file holds a further part of the order. The booked lines that it lacks
        # then stay sold, and need no question.
        if self._options.changed_orders == "add" and comparison.may_be_other_part:
            comparison.disregard_unlisted()
        elif objection := self._changes.objection(comparison):
            return objection
        if question := contradiction(comparison):
            return OrderPlan(question=question)
        plan = _plan_sale(comparison)
        _plan_departure(plan, comparison, self._returned_goods.rows_to_sell(order))
        self._reserver.divide(plan, comparison)
        if plan.sale:
            comparison.booked.reversible[PLANNED_SEQ] = units_of(plan.sale)
        self._plan_goods_back(plan, comparison, balances)
        self._returned_goods.apply_answers(order, plan, comparison.booked)
        self._reserver.convert(plan, comparison)
        self._restocking.adapt(order, plan)
        # Staff count all goods that wait, so a count since a voided shipment needs no adapting.
        self._reserver.reserve_again(plan, comparison)
        date_stated_returns(order, plan, self._spans)
        self._returned_goods.ask_if_put_back(order, plan, comparison.booked)
        since_us = self._returned_goods.earliest_return_us(order)
        date_returns(order, plan, self._ledger, self._spans, self._import_id, since_us)
        return plan

    def sales_to_reverse(self, orders: Iterable[FileOrder]) -> set[tuple[int, str]]:
        """Return the seq and SKU of the sales from which these orders may take goods back.

        Those goods may already have come back under other references, which must be looked up.
        """
        found: set[tuple[int, str]] = set()
        for order in orders:
            balances: dict[str, OrderBalance] = {}  # The planner adds each order that it consults.
            plan = self.plan(order, balances)
            skus = {back.sku for back in plan.back}
            if plan.question:  # The order may look reduced only because goods have come back.
                surplus = OrderComparison.of(order, self._ledger.balance(order.reference)).surplus
                skus.update(by_sku(surplus))
            for balance in balances.values():
                found.update(product(balance.sales, skus))
        return found

    def _plan_goods_back(
        self, plan: OrderPlan, comparison: OrderComparison, balances: dict[str, OrderBalance]
    ) -> None:
        """Add the cancellations and returns that the ledger lacks to the plan of a sale."""
        order = comparison.order
        booked = comparison.booked
        sold_after_plan = (comparison.sold - comparison.surplus) | comparison.kept
        plan.ignored |= _unsold_lines(order, by_sku(sold_after_plan))
        no_longer_sold: Counter[LevelKey] = Counter()
        if comparison.ordered:  # A file of returns says nothing about the rest of the order.
            no_longer_sold = sold_after_plan - order.units("sold", "skip")
        plan.back += _take_back_by_status(order, booked, no_longer_sold)
        due = _due_returns(comparison, by_sku(sold_after_plan), by_sku(no_longer_sold))
        sold_lines = {row.line for row in order.of("sold")}
        for row in sorted(order.of("return"), key=_latest_first):
            wanted = min(row.quantity, due[row.sku])
            due[row.sku] -= wanted
            # A line such as "3 sold, 2 returned" has the time of the sale. The goods came back
            # later, possibly after a count, so they are booked as of now.
            if row.line in sold_lines:
                row = undated(row)
            self._plan_return(plan, order, row, wanted, balances)
        # Only an import's sale may be reversed whole. Other commands may cover several orders.
        imported = [sale.seq for sale in booked.sold_by if sale.import_id]
        plan.exhausted = {seq for seq in imported if not booked.reversible[seq].total()}
        for back in plan.back:
            # A later return of this file must see these units as back. Units that an amendment
            # removes count as never sold instead.
            if back.cause != "amended":
                booked.back[back.sku] += back.quantity

    def _plan_return(
        self,
        plan: OrderPlan,
        order: FileOrder,
        row: ImportRow,
        wanted: int,
        balances: dict[str, OrderBalance],
    ) -> None:
        """Take `wanted` units of a return from its own order, and then from the sale it names."""
        sale = order.sale_of(row)
        # Units that came back under the sale's own reference may be the same units.
        is_doubtful = bool(sale and balances[sale].back[row.sku])
        sources = [balances[order.reference]]
        if sale and not is_doubtful:
            sources.append(balances[sale])
        for source in sources:
            for back in source.take(row.sku, None, wanted, "return"):
                # Only a sale can be reversed to another location, and not the undo of a return.
                is_sale = back.seq == PLANNED_SEQ or back.seq in source.sales
                location = row.location if source.has_locations and is_sale else back.sold_at
                # A returned quantity with exactly the time of its sale only repeats the order's
                # date. With that time, a count after the sale would wrongly cancel out the return.
                if row.column and row.about.occurred_at_us == back.sold_us:
                    row = undated(row)
                plan.back.append(back._replace(location=location, row=row))
                wanted -= back.quantity
        if not wanted:
            return
        if self._options.unmatched_returns == "receive" or row.is_difference:
            plan.back.append(
                TakeBack(None, row.sku, row.location, wanted, row.location, "return", row)
            )
        elif self._options.unmatched_returns == "skip":
            plan.ignored[row.line] = _UNMATCHED
        else:
            plan.question = _unmatched_question(
                order, row, is_doubtful=is_doubtful, is_unnumbered=self._is_unnumbered
            )


def _latest_first(row: ImportRow) -> tuple[str, int, str, str]:
    """Sort returns so that those which are due come first, whatever the sequence of the lines."""
    return row.sku, -row.returned_us, row.location, row.sale or ""


def _plan_sale(comparison: OrderComparison) -> OrderPlan:
    """Plan to sell the missing units and to take back the surplus, and update the balance."""
    order = comparison.order
    booked = comparison.booked
    plan = OrderPlan(is_amendment=bool(booked.sales or booked.open))
    plan.back = booked.take_all(comparison.surplus, "amended")
    due = minus_skus(comparison.unsold, booked.open)  # Open reservations will sell their units.
    rows = order.of("sold")
    if booked.sales:  # The booked units are those that have left first; see `Shipping.place`.
        rows.sort(key=lambda row: row.stage != WAITING)
    plan.sale = list(_limited(rows, due))
    booked.back -= by_sku(comparison.reinstated)
    # The file lists 3 mugs as sold, but the ledger has 3 back, so the file is probably older than
    # the return. The report then says why the order is not sold again.
    plan.stays_back = order.is_plain_sale and 0 < comparison.kept.total() <= booked.back.total()
    return plan


def _plan_departure(plan: OrderPlan, comparison: OrderComparison, rows: list[ImportRow]) -> None:
    """Also sell the lines that left before they were cancelled or returned, if no import has."""
    if not rows:
        return
    booked = comparison.booked
    due = minus_skus(units_of(rows) - (comparison.sold - comparison.kept), booked.open)
    if sale := list(_limited(rows, due)):
        plan.sale = [*plan.sale, *sale]
        comparison.sold = (comparison.sold | comparison.kept) + units_of(sale)


def _limited(rows: Iterable[ImportRow], due: Counter[LevelKey]) -> Iterator[ImportRow]:
    """Yield the rows, reduced to the units that are still `due`, and use those units up.

    If a booked order has grown from 3 units to 5, only 2 are sold now.
    """
    for row in rows:
        if share := min(row.quantity, due[row.sku, row.location]):
            due[row.sku, row.location] -= share
            yield replace(row, quantity=share)


def _unsold_lines(order: FileOrder, sold: Counter[str]) -> dict[int, str]:
    """Return the lines to report as ignored, because they neither sell nor take back anything."""
    lines = {row.line for row in order.of("skip", "void")}
    lines |= {row.line for row in order.of("cancelled", "returned") if not sold[row.sku]}
    # A partly cancelled line also has a row in one of these roles.
    lines -= {row.line for row in order.of("sold", "return")}
    return dict.fromkeys(sorted(lines), UNSOLD)


def _take_back_by_status(
    order: FileOrder, booked: OrderBalance, no_longer_sold: Counter[LevelKey]
) -> list[TakeBack]:
    """Take back the sold units of returned and cancelled lines, unless they are already back."""
    missing = minus_skus(no_longer_sold, booked.back)
    taken = []
    role: Role
    for role in ("returned", "cancelled"):
        units = missing & order.units(role)
        taken += booked.take_all(units, role)
        missing -= units
    return taken


def _due_returns(
    comparison: OrderComparison, sold: Counter[str], back_by_status: Counter[str]
) -> Counter[str]:
    """Return the units of the order's return lines that still have to be booked.

    Exports overlap, so the same return appears in several files, and must add stock only once.
    """
    order = comparison.order
    booked = comparison.booked
    returns = by_sku(order.units("return"))
    of_this_order = returns & (sold | by_sku(comparison.ordered))
    of_other_orders = returns - of_this_order
    # A status and a return line may report the same units, but no more come back than were sold.
    should_be_back = ((back_by_status + of_this_order) & sold) + of_other_orders
    already_back = back_by_status | booked.back
    # An order's running total includes the returns that were booked under other references.
    back_elsewhere = booked.elsewhere & order.returned_in_total
    return should_be_back - already_back - back_elsewhere


def _unmatched_question(
    order: FileOrder, row: ImportRow, *, is_doubtful: bool, is_unnumbered: bool
) -> Question:
    """Ask about a return without a sale or, if `is_doubtful`, one that may be booked already."""
    returned = {"reference": order.reference, "quantity": row.quantity, "sku": row.sku}
    if is_doubtful:
        text = Message(
            "{reference!r} returns {quantity} of {sku!r}, but order {sale!r} already has a return "
            "or cancellation, possibly of the same units",
            **returned,
            sale=order.sale_of(row),
        )
    elif is_unnumbered and not row.sale:
        text = Message(
            "line {line} returns {quantity} of {sku!r}, but names no sale",
            line=row.line,
            quantity=row.quantity,
            sku=row.sku,
        )
    else:
        text = Message(
            "{reference!r} returns {quantity} of {sku!r}, but no sale with that many units left "
            "can be found",
            **returned,
        )
    answers = (
        answer(Message("leave such returns out"), unmatched_returns="skip"),
        answer(Message("put such goods back into stock anyway"), unmatched_returns="receive"),
    )
    return Question("unmatched_return", "", text, answers)
