"""Find the lines of one order that may describe the same units.

Some exports are logs, which list an item again for each status. Others list further units, or add
a line that takes back an earlier one. The option `repeated_lines` says "once" for a log and "add"
for further units. The option `kit_parts` does the same for the parts that follow a kit.
"""

from collections import Counter
from collections.abc import Container, Mapping, Sequence
from itertools import chain
from typing import TypeAlias

from attrs import frozen
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.files.booking.history.quantities import by_sku, units_of
from distinv.files.booking.orders.reading.first_pass import OrderPass
from distinv.files.booking.orders.reading.line_roles import Role, Verdict, status_question
from distinv.files.booking.orders.reading.order import ORDERED, FileOrder, as_returned_units
from distinv.files.booking.orders.reading.shipping_statuses import Sign, sign_of_line
from distinv.files.questions import answer
from distinv.files.reading.rows.import_rows import ImportRow, key_of
from distinv.files.words import is_cancellation
from distinv.inventory.protocol.kits import Kits
from distinv.model import Question

_REPEATED = Message("repeating a line under another status")
_REPEATED_KIT = Message("of kits whose parts have lines of their own")

_Listing: TypeAlias = list[ImportRow]
"""The rows that list one item under one status, such as all of an order's "paid" mugs."""


@frozen
class RepeatedLines:
    first_pass: OrderPass
    order: FileOrder
    verdicts: Mapping[int, Verdict]
    """The verdict on each line of the order, by line number."""

    @property
    def _counts_once(self) -> bool:
        """Whether the user says that an item listed as "paid" and as "shipped" was sold once."""
        return self.first_pass.table.options.repeated_lines == "once"

    def settle_repeated_lines(self) -> None:
        """Count an item once if the order lists it under several statuses, or ask whether to."""
        if self.first_pass.table.options.repeated_lines == "add":
            return
        rows = self.order.of(*self.order.rows)
        if len({row.sku for row in rows}) == len(rows):
            return  # No item is listed twice.
        repeated: set[ImportRow] = set()
        for listings in self._listings_by_item():
            if len(listings) == 1:
                continue
            most_complete, *others = sorted(listings, key=self._most_complete_first)
            if self._counts_once and _covers_locations(most_complete, others):
                parcel = next(filter(self._has_left, others), None)
                if parcel and not self._has_left(most_complete):
                    others.remove(parcel)
                    repeated.update(self._deduct(parcel, most_complete))
                repeated.update(*others)
            else:
                self._ask_whether_repeated(most_complete, others)
        self._ignore_repeated(repeated)

    def settle_kits(self, kits: Kits, booked: Container[str]) -> None:
        """Leave out the kits whose parts the order lists too, or ask whether to."""
        order = self.order
        choice = self.first_pass.table.options.kit_parts
        repeated: set[ImportRow] = set()
        for role, rows in order.rows.items():
            # The ledger names a kit only if it was an ordinary item when it was booked.
            kit_rows = [row for row in rows if row.sku in kits and row.sku not in booked]
            # The parts of a kit that is sold or returned can have another status than the kit.
            listed = order.of(*ORDERED) if role in ("sold", "returned") else rows
            unclaimed = by_sku(units_of(listed))
            for row in kit_rows:
                parts = Counter({sku: units * row.quantity for sku, units in kits[row.sku]})
                is_unsold = role == "cancelled" and not self.verdicts[row.line].is_shipped
                if choice is None and not is_unsold and _has_exactly(listed, parts):
                    self.first_pass.ask(order.reference, [row.line], _kit_question(order, row.sku))
                elif choice == "repeat" and parts <= unclaimed:
                    repeated.add(row)
                    unclaimed -= parts
        self._drop_kits(repeated, kits)

    def _drop_kits(self, repeated: set[ImportRow], kits: Kits) -> None:
        """Remove the rows of kits, but keep the returns that their parts do not report."""
        order = self.order
        returned = [row for row in order.of("returned") if row in repeated]
        order.drop(repeated)
        # A kit's own line, which has the time of its sale, may be all that reports its return.
        kit_lines = {row.line for row in repeated}
        returned += [row for row in order.of("return") if row.line in kit_lines]
        order.drop(set(returned))
        for row in returned:
            if by_sku(order.units("returned")).keys().isdisjoint(dict(kits[row.sku])):
                order.add("return", as_returned_units(row))
        for line in sorted(kit_lines.difference(order.lines)):
            self.first_pass.tally.ignore(line, _REPEATED_KIT)

    def _most_complete_first(self, listing: _Listing) -> tuple[object, ...]:
        """Sort an item's listings by the most units ordered, then the most back, then if shipped.

        The further criteria only make the choice independent of the sequence of the lines.

        Only the first listing is booked, and in a log the fullest is most likely the latest state.
        """
        by_column = Counter[str]()
        for row in listing:
            by_column[row.column or "quantity"] += row.quantity
        not_cancelled = by_column["quantity"]
        ordered = not_cancelled + by_column["cancelled_quantity"]
        returned = by_column["returned_quantity"]
        times = sorted([row.about.occurred_at_us or 0 for row in listing])
        units = sorted(units_of(listing).items())
        return -ordered, -returned, not_cancelled, not self._has_left(listing), times, units

    def _has_left(self, listing: _Listing) -> bool:
        verdict = self.verdicts[listing[0].line]
        is_shipped = sign_of_line(verdict, has_removal_rule=False) is Sign.SHIPPED
        return is_shipped and verdict.role == "sold"

    def _deduct(self, parcel: _Listing, ordered: _Listing) -> list[ImportRow]:
        """Keep a parcel with a part of the ordered units. Return the rows that it replaces."""
        rows = self.order.rows.get("sold", [])
        replaced = [row for row in parcel if row not in rows]
        shipped = units_of([row for row in parcel if row in rows])
        for row in ordered:
            share = min(row.quantity, shipped[key_of(row)]) if row in rows else 0
            shipped[key_of(row)] -= share
            if share == row.quantity:
                replaced.append(row)
            elif share:
                rows[rows.index(row)] = replace(row, quantity=row.quantity - share)
        return replaced

    def _ask_whether_repeated(self, most_complete: _Listing, others: Sequence[_Listing]) -> None:
        lines = sorted({row.line for row in chain(most_complete, *others)})
        covers_locations = _covers_locations(most_complete, others)
        question = _repeated_question(self.order, most_complete[0].sku, covers_locations)
        self.first_pass.ask(self.order.reference, lines, question)

    def _ignore_repeated(self, rows: set[ImportRow]) -> None:
        """Remove rows from the order, and list their lines as ignored in the import's report."""
        for line in sorted({row.line for row in rows}):
            self.first_pass.tally.ignore(line, _REPEATED)
        self.order.drop(rows)

    def _listings_by_item(self) -> list[list[_Listing]]:
        """Return the listings of each item in each role, such as sold or returned."""
        items: dict[tuple[Role | None, str], dict[object, _Listing]] = {}
        for row in self.order.of("sold", "return", "returned", "cancelled"):
            verdict = self.verdicts[row.line]
            if verdict.role == "cancelled" and not self._counts_once:
                continue  # Repeating a cancelled line sells nothing, so it needs no question.
            # A line that inherits several statuses from one column may have any of them, so it
            # forms a listing of its own.
            is_mixed = len({status.column for status in verdict.statuses}) < len(verdict.statuses)
            stage = row.line if is_mixed else self.first_pass.statuses.stage_of(verdict)
            listings = items.setdefault((verdict.role, row.sku), {})
            listings.setdefault(stage, []).append(row)
        return [list(listings.values()) for listings in items.values()]

    def settle_undoing_lines(self) -> None:
        """Handle the returned or cancelled lines that may take back a sale in another line.

        "3 sold, 1 returned" can mean that the customer has kept 2 or 3. Such a returned line is
        subtracted as a return, but only if it names its sale or the user has explained its status.
        """
        order = self.order
        sold_skus = {row.sku for row in order.of("sold")}
        returns = [row for row in order.of("returned") if row.sku in sold_skus or row.sale]
        unclear = [row for row in returns if not row.sale] + self._unclear_cancellations()
        for row in unclear:
            status = self.verdicts[row.line].cause
            if status.is_answered:
                continue
            text = Message(
                "cannot tell whether the line of order {reference!r} with the status {status!r} "
                "takes back units that another line has sold",
                reference=order.reference,
                status=status.name,
            )
            labels = {
                "return": Message("subtract its units"),
                "cancel": Message("sell the others in full"),
            }
            self.first_pass.ask(order.reference, [row.line], status_question(status, text, labels))
        order.drop(set(returns))
        for row in returns:
            order.add("return", row)

    def _unclear_cancellations(self) -> list[ImportRow]:
        """Return the cancelled rows that may cancel another line, and not just themselves."""
        sold = self.order.units("sold")
        cancelled = self.order.units("cancelled")
        unclear = []
        for row in self.order.of("cancelled"):
            verdict = self.verdicts[row.line]
            if verdict.role != "cancelled":
                continue  # The row is the cancelled quantity of a sold line.
            level = key_of(row)
            if is_cancellation(verdict.cause.name):  # A type of line, such as "cancellation".
                is_unclear = bool(sold[level] or self.order.sale_of(row))
            else:  # Equal quantities look like the same line in a later state.
                may_be_same_line = self._counts_once or sold[level] == cancelled[level]
                is_unclear = bool(sold[level]) and may_be_same_line
            if is_unclear:
                unclear.append(row)
        return unclear


def _has_exactly(rows: Sequence[ImportRow], parts: Counter[str]) -> bool:
    """Return whether the rows have the units of each part, in one row or as their sum."""
    for sku, units in parts.items():
        quantities = [row.quantity for row in rows if row.sku == sku]
        if units not in quantities and units != sum(quantities):
            return False
    return True


def _covers_locations(listing: _Listing, others: Sequence[_Listing]) -> bool:
    """Return whether a listing names every location of the others.

    If it does not, dropping the others would guess where the goods left.
    """
    locations = {row.location for row in listing}
    return all(row.location in locations for row in chain(*others))


def _kit_question(order: FileOrder, sku: str) -> Question:
    text = Message(
        "order {reference!r} lists the kit {sku!r} and also its parts, which may be the same goods",
        reference=order.reference,
        sku=sku,
    )
    once = answer(Message("book them once, because such lines repeat the kit"), kit_parts="repeat")
    both = answer(Message("book both, because such lines are further goods"), kit_parts="extra")
    return Question("kit_parts", "", text, (once, both))


def _repeated_question(order: FileOrder, sku: str, covers_locations: bool) -> Question:
    """Ask whether the listings of an item add up. Counting them once needs a clear location."""
    add = answer(Message("add up such lines"), repeated_lines="add")
    if not covers_locations:
        text = Message(
            "order {reference!r} lists {sku!r} under several statuses and locations; if these are "
            "the same units, delete all but one of the lines",
            reference=order.reference,
            sku=sku,
        )
        return Question("repeated_line", "location", text, (add,))
    text = Message(
        "order {reference!r} lists {sku!r} under several statuses, which may be the same units",
        reference=order.reference,
        sku=sku,
    )
    once = answer(
        Message("count the units once, as in a log of status changes"), repeated_lines="once"
    )
    return Question("repeated_line", "", text, (once, add))
