"""Build each order from its spooled rows, and settle the lines that belong to none.

Each line gets a role. A `cancelled` or `returned` line is an ordered line that is no longer sold,
whereas a `return` line reports goods coming back. `skip` and `void` lines are sales and returns
that did not take place. The role None means that the user must explain a status.
"""

from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import groupby

from msgspec.structs import replace

from distinv._util.messages import Message, text_of
from distinv.errors import (
    InvalidQuantity,
    InvalidRequest,
)
from distinv.files.booking.history.quantities import by_sku
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.comparing.refunds import Refunds
from distinv.files.booking.orders.comparing.shipping import Shipping
from distinv.files.booking.orders.comparing.unlisted_items import UnlistedItems
from distinv.files.booking.orders.reading.first_pass import OrderPass
from distinv.files.booking.orders.reading.line_roles import Role, Verdict, doubt_about
from distinv.files.booking.orders.reading.order import (
    ORDERED,
    UNSOLD,
    EmptiedLine,
    FileOrder,
    earliest_time,
)
from distinv.files.booking.orders.reading.repeated_lines import RepeatedLines
from distinv.files.booking.stock.kits import rows_of_parts
from distinv.files.booking.stock.names import Names
from distinv.files.formats.cell_formats import is_total
from distinv.files.reading.rows.import_rows import ImportRow, NothingToDo
from distinv.files.words import TOTALS, status_key

_CHARGE = Message("with a total, a shipping charge or a fee")


class OrderBuilder:
    """Call `settle_unreadable_lines`, and then `order_of` for each result of `rows_by_order`."""

    def __init__(
        self,
        first_pass: OrderPass,
        ledger: BookedOrders,
        shipping: Shipping,
        unlisted: UnlistedItems,
        names: Names,
        unusable_skus: Container[str],
        converted: Callable[[ImportRow], ImportRow],
    ) -> None:
        """`converted` returns a row in its item's smallest unit."""
        self._first_pass = first_pass
        self._table = first_pass.table
        self._statuses = first_pass.statuses
        self._tally = first_pass.tally
        self._spool = first_pass.spool
        self._prefix = first_pass.table.options.order_prefix
        self._ledger = ledger
        self._shipping = shipping
        self._refunds = Refunds(first_pass, ledger, shipping)
        self._unlisted = unlisted
        self._names = names
        self._unusable_skus = unusable_skus
        self._converted = converted
        self.dating_lines: dict[str, list[int]] = {}
        """For each order, the lines that sell nothing, but may have the date of its sale."""

    def rows_by_order(self) -> Iterator[tuple[str, list[ImportRow]]]:
        """Yield each reference with its rows. An order without any may still cancel a sale."""
        for reference, rows in groupby(self._spool, lambda row: row.about.reference):
            yield reference, list(rows)
        for reference in self._first_pass.emptied:
            if reference not in self._first_pass.references:
                yield reference, []

    def order_of(self, reference: str, rows: Sequence[ImportRow]) -> FileOrder:
        """Build an order from its rows, and settle the lines that may describe the same units."""
        order = FileOrder(reference, {}, self._prefix)
        for row in self._first_pass.emptied.get(reference, ()):
            order.emptied.append(EmptiedLine(self._statuses.judge(row).role, row))
        verdicts = self._add_lines(order, rows)
        if len(rows) > 1 and any(row.sku in self._names.kits for row in rows):
            booked = {sku for sku, _ in self._ledger.levels_of(reference)}
            RepeatedLines(self._first_pass, order, verdicts).settle_kits(self._names.kits, booked)
        self._refunds.ask(order)
        has_equal_statuses = len({row.status for row in rows}) <= 1
        if has_equal_statuses and order.is_plain_sale and not order.emptied:  # The usual case.
            sold = order.rows["sold"]
            if len(sold) < len(rows) or reference in self._first_pass.bare_lines:
                self._date_by_other_lines(order, rows)
            order.occurred_us = earliest_time(order.rows["sold"])
            return order
        if "cancelled" in order.roles:
            order.cancelled_us = self._first_pass.cancelled_us.get(reference)
            listed = [*order.of("cancelled"), *self._first_pass.emptied.get(reference, ())]
            order.voided_lines = {row.line for row in listed if self._statuses.judge(row).is_voided}
        repeated = RepeatedLines(self._first_pass, order, verdicts)
        # Only lines with different statuses can be a log, which lists one mug as both "paid" and
        # "shipped".
        if not has_equal_statuses:
            repeated.settle_repeated_lines()
        if order.of("returned", "cancelled"):
            repeated.settle_undoing_lines()
        if not order.is_plain_sale:
            order.drop_reasons_of_returns()
        self._unlisted.keep_if_emptied(order)
        self._date_by_other_lines(order, rows)
        order.occurred_us = earliest_time(order.of(*ORDERED)) or earliest_time(order.of("return"))
        return order

    def replace_kits(self, order: FileOrder) -> None:
        """Name the parts of kits, except for the units booked before an item became a kit."""
        kits = self._names.kits
        booked: Counter[str] = Counter()
        for reference in order.reference, *order.sales_named():
            balance = self._ledger.balance(reference)
            booked |= by_sku(sum(balance.sales.values(), Counter())) | balance.back
            booked |= by_sku(balance.reserved)
        for role, rows in order.rows.items():
            order.rows[role] = list(rows_of_parts(rows, kits, booked.copy()))
        emptied = []
        for line in order.emptied:
            rows = [line.row] if booked[line.row.sku] else list(rows_of_parts([line.row], kits))
            emptied += [EmptiedLine(line.role, row) for row in rows]
        order.emptied = emptied

    def settle_unreadable_lines(self) -> None:
        """Reject the lines that could not be parsed, unless they are charges or are not sold.

        This waits until the whole file is read, because a later line can cancel the order.
        """
        for row, error in self._first_pass.unreadable:
            verdict = self._statuses.judge(row)
            self._statuses.uses[verdict] += 1
            # A SKU such as "Shipping" means a fee, unless the catalog has an item of that name.
            if verdict.role == "charge" or (
                self._is_charge(row) and not self._names.is_item(row.sku)
            ):
                self._tally.ignore(row.line, _CHARGE)
            elif verdict.role in ("skip", "cancelled", "returned", "void"):
                self._tally.ignore(row.line, UNSOLD)
            # `without` ignores the line if its item is unlisted, and then returns no rows.
            elif self._unlisted.without(row.about.reference, [row]):
                self._first_pass.reject(row, error)
        self._first_pass.unreadable.clear()

    def _date_by_other_lines(self, order: FileOrder, rows: Sequence[ImportRow]) -> None:
        """Give an undated sale the time of its other lines, such as a summary or the postage."""
        sold = order.of("sold")
        sold_lines = {row.line for row in sold}
        every_row = [*rows, *self._first_pass.bare_lines.pop(order.reference, ())]
        others = [row for row in every_row if row.line not in sold_lines and self._dates_sale(row)]
        if not others:
            return
        order.dating_lines = [row.line for row in others]
        self.dating_lines[order.reference] = order.dating_lines
        # A time in any sold line takes precedence, as it already dates the whole sale.
        if sold and not earliest_time(sold) and (time_us := earliest_time(others)):
            self._table.dates.has_dated_rows = True
            order.rows["sold"] = [
                replace(row, about=replace(row.about, occurred=time_us)) for row in sold
            ]

    def _dates_sale(self, row: ImportRow) -> bool:
        """Return whether a line has the date of its order, unlike a return or a refund."""
        verdict = self._statuses.judge(row)
        return verdict.role in (*ORDERED, "charge") and not verdict.line.is_negative

    def _add_lines(self, order: FileOrder, rows: Sequence[ImportRow]) -> dict[int, Verdict]:
        """Add each line to the order in its role, or ask about it. Return the verdicts by line."""
        verdicts: dict[int, Verdict] = {}
        cancelled_skus: set[str] | None = None  # Few orders need this.
        listed_rows = self._unlisted.without(order.reference, rows)
        for line, group in groupby(listed_rows, lambda row: row.line):
            line_rows = list(group)
            row = line_rows[0]
            verdict = self._refunds.judge(row, rows)
            self._statuses.uses[verdict] += 1
            role = verdict.role
            # A fee or a total is ignored only if its SKU is no usable item. See below for one that
            # is.
            if row.sku in self._unusable_skus and (role == "charge" or self._is_label(row, rows)):
                self._tally.ignore(line, _CHARGE)
                continue
            if role is None and verdict.cause.meaning == "cancelled" and not row.sale:
                # This negative line cancels a sale, or is a cancelled return. Both readings agree
                # if its sale is cancelled too.
                if cancelled_skus is None:
                    cancelled_skus = self._cancelled_skus(rows)
                if row.sku in cancelled_skus:
                    role = "void"
            if role is None or role == "charge":  # A charge with a real item's SKU is unclear too.
                may_wait = self._shipping.depends_on_answer(verdict)
                question = doubt_about(verdict.cause, may_wait=may_wait)
                self._first_pass.ask(order.reference, [line], question)
                continue
            if verdict.is_returned_sale and not order.sale_of(row):
                # The user's answer "return" describes the state of this sale, not a separate line.
                role = "returned"
                verdict = replace(verdict, cause=verdict.cause._replace(is_answered=True))
            verdicts[line] = verdict
            self._add_line(order, role, verdict, line_rows)
        return verdicts

    def _cancelled_skus(self, rows: Sequence[ImportRow]) -> set[str]:
        """Return the items of an order whose lines with a clear role are all cancelled.

        An item without such a line follows the order as a whole.

        A cancelled negative line of such an item needs no question, since nothing was sold to take
        back.
        """
        roles_by_sku: dict[str, set[Role]] = {}
        all_roles: set[Role] = set()
        for row in rows:
            if role := self._statuses.judge(row).role:
                roles_by_sku.setdefault(row.sku, set()).add(role)
                all_roles.add(role)
        return {row.sku for row in rows if roles_by_sku.get(row.sku, all_roles) == {"cancelled"}}

    def _add_line(
        self, order: FileOrder, role: Role, verdict: Verdict, rows: Sequence[ImportRow]
    ) -> None:
        """Add the rows of one line. A wrong quantity is an error only if it would be booked."""
        first = rows[0]
        if role in ("skip", "void") and not verdict.cause.is_answered:
            # The import asks about this status if the ledger contradicts it. Taking the minimum
            # makes the question independent of the sequence of the lines.
            order.causes[role] = min(verdict.cause, order.causes.get(role, verdict.cause), key=str)
        try:
            if role == "sold" and len(rows) == 1 and not first.column:  # The usual case.
                order.add(role, self._converted(first))
            else:
                for row_role, row in self._rows_by_role(role, verdict, rows).items():
                    order.add(row_role, row)
        except NothingToDo as nothing:
            self._tally.ignore(first.line, text_of(nothing))
            order.emptied.append(EmptiedLine(role, first))
        except InvalidRequest as error:
            if role in ("sold", "return"):
                self._first_pass.reject(first, error)
                self._unlisted.note_rejected(first.sku)
            else:
                self._tally.ignore(first.line, UNSOLD)

    def _rows_by_role(
        self, role: Role, verdict: Verdict, rows: Sequence[ImportRow]
    ) -> dict[Role, ImportRow]:
        """Choose among a line's ordered, returned and cancelled quantities, and make them positive.

        Raises InvalidRequest, or NothingToDo if no units remain.
        """
        by_column = {}
        for row in rows:
            with suppress(NothingToDo):
                row = self._converted(row)
                by_column[row.column or "quantity"] = replace(row, quantity=abs(row.quantity))
        if role == "sold":
            by_role = _split_sold_line(by_column)
        # In a return with "ordered 3, returned 1", only 1 unit comes back.
        elif role == "return" and verdict.line.counts_returns:
            by_role = {role: by_column.get("returned_quantity")}
        else:
            by_role = {role: by_column.get("quantity")}
        with_units = {role: row for role, row in by_role.items() if row and row.quantity}
        if not with_units:
            raise NothingToDo(Message("with a quantity of 0"))
        return with_units

    def _is_charge(self, row: ImportRow) -> bool:
        """Return whether the SKU is a word such as "Shipping", which needs no item."""
        return self._table.meaning_of(status_key(row.sku)) == "charge"

    def _is_label(self, row: ImportRow, order_rows: Sequence[ImportRow]) -> bool:
        """Return whether an unknown SKU is the label of a total or a charge, and not a mistake."""
        if not is_total(row.sku) or row.sku in self._names.file_names.products:
            return self._is_charge(row)
        # The reader calls a line with only a quantity "Total", but it may have lost its SKU.
        is_supplied = row.sku == "Total" and self._statuses.judge(row).line.place == "continuation"
        is_exact_word = self._is_charge(row) or row.sku.casefold() in TOTALS
        if is_exact_word and not is_supplied:
            return True
        # A doubtful label counts only if its quantity is the sum of the order or of the file.
        return row.quantity in (_sum_of(order_rows), *self._totals)

    @cached_property
    def _totals(self) -> tuple[int, int]:
        """The quantity of all lines, and that of the sold ones. A footer may state either sum."""
        sold = (row for row in self._spool if self._statuses.judge(row).role == "sold")
        return _sum_of(self._spool), _sum_of(sold)


def _split_sold_line(by_column: Mapping[str, ImportRow]) -> dict[Role, ImportRow | None]:
    """Give each quantity of a sold line its role. Raises InvalidQuantity if they conflict.

    Cancelled units never left, so they reduce the sale. Returned ones are sold and come back.
    """
    sold = by_column.get("quantity")
    returned = by_column.get("returned_quantity")
    cancelled = by_column.get("cancelled_quantity")
    units_back = sum([row.quantity for row in (returned, cancelled) if row])
    if sold and units_back > sold.quantity:
        text = Message(
            "more units of {sku!r} are returned or cancelled than were ordered; correct the "
            "quantities",
            sku=sold.sku,
        )
        raise InvalidQuantity(text)
    if sold and cancelled:
        sold = replace(sold, quantity=sold.quantity - cancelled.quantity)
    return {"sold": sold, "return": returned, "cancelled": cancelled}


def _sum_of(rows: Iterable[ImportRow]) -> int:
    """Add up the ordered quantities as a line with a total would, leaving out other totals."""
    return sum([row.quantity for row in rows if not row.column and not is_total(row.sku)])
