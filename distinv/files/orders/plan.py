"""Compare an order in a file with what the ledger has for it, and plan what is missing.

A plan never sells again what has come back unless the user says that the order was reinstated, so
an older export can be imported after a newer one.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence, Set
from itertools import product
from typing import NamedTuple

from attrs import Factory, define
from msgspec.structs import replace

from distinv.files.checking.preview import Key
from distinv.files.orders.balance import Balance, Movement, by_sku
from distinv.files.orders.days import FIXED_DATE, day_in, may_be_same_order, with_day
from distinv.files.orders.ledger import AMENDED, OrderLedger
from distinv.files.orders.statuses import Role, Status, status_question
from distinv.files.questions import answer
from distinv.files.reading.import_rows import ImportRow
from distinv.files.reading.table import Table
from distinv.files.words import heading_of, scope_of
from distinv.model import MAIN, Question

ORDERED: tuple[Role, ...] = ("sold", "cancelled", "returned", "skip")
UNSOLD = "belonging to cancelled or unsold orders"
_FURTHER = "; a further return needs a reference of its own"
_REINSTATED = "in an earlier import; either this file is older, or the order has been reinstated"
_OTHER_DAY = "was already booked with another date"
_LEAVE = answer("leave such orders as they are", changed_orders="skip")
_MARK = r"(?:c|cn|cr|r|rt|ret|return|refund|rma|gs|storno)"
_MARKED = re.compile(
    rf"{_MARK}[-_/ ]?(\W?\d.*)|(.*\d)[-_/ ]?{_MARK}[-_/ ]?\d{{0,2}}", re.IGNORECASE
)


@define
class Order:
    """The lines of a file that have one reference."""

    reference: str
    rows: dict[Role, list[ImportRow]]
    """The rows by role. All quantities are positive."""
    prefix: str = ""
    occurred_us: int | None = None
    causes: dict[Role, Status] = Factory(dict)
    """The statuses, such as "failed", that contradict an earlier sale or return."""
    applied: set[int] = Factory(set)
    """The lines for which this import has applied a command."""
    emptied: list[tuple[Role | None, ImportRow]] = Factory(list)
    """The lines without units, which matter only if the order was sold before."""

    def of(self, *roles: Role) -> list[ImportRow]:
        return [row for role in roles for row in self.rows.get(role, ())]

    def drop(self, dropped: Set[ImportRow]) -> None:
        kept = {role: [at for at in rows if at not in dropped] for role, rows in self.rows.items()}
        self.rows = {role: rows for role, rows in kept.items() if rows}

    @property
    def roles(self) -> set[Role | None]:
        return {*self.rows, *[role for role, _ in self.emptied]}

    @property
    def is_cancelled(self) -> bool:
        """Whether the order has cancelled or returned lines, and no sold ones."""
        return "sold" not in self.rows and not self.roles.isdisjoint(("cancelled", "returned"))

    @property
    def lines(self) -> list[int]:
        return sorted({row.line for rows in self.rows.values() for row in rows})

    @property
    def back(self) -> Counter[str]:
        """The units of all cancelled and returned lines, and of all returns."""
        return by_sku(units_of(self.of("cancelled", "returned", "return")))

    @property
    def returned_in_total(self) -> Counter[str]:
        """The units that the order itself reports as back. These include all separate returns."""
        sold = {row.sku for row in self.of("sold")}
        rows = [row for row in self.of("cancelled", "returned") if row.sku not in sold]
        return by_sku(units_of(rows + [row for row in self.of("return") if row.column and sold]))

    def sale_of(self, row: ImportRow) -> str:
        return sale_named(self.reference, row.sale, self.prefix)

    def sales_named(self) -> list[str]:
        """Return the references of the other orders to which the returns may belong."""
        return sorted({*map(self.sale_of, self.of("return"))} - {""})


def sale_named(reference: str, stated: str, prefix: str) -> str:
    """Return the order to which a return belongs: the stated one, or 17 for `17-R` or `C17`."""
    if stated:
        return "" if stated == reference else stated
    found = _MARKED.fullmatch(reference.removeprefix(prefix))
    return prefix + (found[1] or found[2]) if found else ""


class TakeBack(NamedTuple):
    """Units that return to the stock."""

    seq: int | None
    """The command to reverse, 0 for a sale that is only planned, or None if there is none."""
    key: Key
    """The level that the units left."""
    quantity: int
    location: str
    """The location that the units return to."""
    cause: str
    """`amended`, or the role of the line."""
    row: ImportRow | None = None
    """The line of a return."""


@define
class Plan:
    """The commands that an order still needs: first a sale, and then one that takes goods back."""

    sale: Sequence[ImportRow] = ()
    back: list[TakeBack] = Factory(list)
    question: Question | None = None
    ignored: dict[int, str] = Factory(dict)
    """The lines that need no command and never had one, each with the reason."""
    exhausted: Set[int] = frozenset()
    """Seqs of the sales of which the plan leaves nothing."""
    stays_back: bool = False
    """Whether the file lists the order as sold, although all of it has been taken back."""

    @property
    def is_settled(self) -> bool:
        return not self.sale and not self.back and self.question is None


@define
class Planner:
    ledger: OrderLedger
    table: Table
    has_locations: bool
    """Whether the file names locations. If not, an earlier sale matches at any location."""

    def fill_in(self, order: Order) -> list[int]:
        """Give the order's emptied lines the units that were sold, and return those lines.

        Some shops, such as Amazon, set the quantity of a cancelled line to 0.
        """
        kept, ordered = units_of(order.of("sold")), units_of(order.of(*ORDERED))
        rest = self._sold(self.ledger.balance(order.reference), kept, ordered) - ordered
        if order.is_cancelled and self.is_unknown(order):  # The question needs a line.
            rest.update({(row.sku, MAIN): 0 for _, row in order.emptied})
        is_bare, lines = not order.rows, []
        is_header = is_bare and not any(row.sku for _, row in order.emptied)
        for role, row in sorted(order.emptied, key=lambda at: at[0] in (None, "sold")):
            for key in [key for key in rest if key[0] == row.sku or is_header]:
                if role in ("cancelled", "returned"):
                    quantity = rest.pop(key)
                elif role in (None, "sold") and is_bare and row.sku:
                    role, quantity = "sold", 0
                else:
                    continue
                filled = ImportRow(row.line, *key, quantity, about=row.about)
                order.rows.setdefault(role, []).append(filled)
                lines.append(row.line)
        return lines

    def shortcut(self, order: Order) -> Plan | None:
        """Quickly plan an order that is simply to be sold, or was simply sold before."""
        ledger, name, rows = self.ledger, order.reference, order.of("sold")
        if order.rows.keys() != {"sold"}:
            return None
        if ledger.has(name) or ledger.is_cancelled(name) or ledger.respellings(name):
            when = order.occurred_us, day_in(rows[0].about.note)
            return Plan() if ledger.has_only_sale(name, units_of(rows), when) else None
        return None if self.is_unknown(order) else Plan(rows)

    def is_unknown(self, order: Order, *, is_new: bool = False) -> bool:
        """Return whether archived history could change what is to be booked for the order.

        `is_new` assumes the answer that an order was never booked if the ledger lacks it.
        """
        ledger, options, name = self.ledger, self.table.options, order.reference
        if not ledger.may_be_archived(None) or (booked := ledger.balance(name)).history == "whole":
            return False
        is_new |= options.archived_orders == "new"
        is_old = ledger.may_be_archived(order.occurred_us)
        if "sold" not in order.rows and not order.is_cancelled:
            # A return cannot be in the archive unless a part of its sale is.
            sales = [*map(ledger.balance, order.sales_named())] or [booked]
            is_left_out = options.unmatched_returns == "skip"
            is_old &= any(at.history == "cut" if at.sales else not is_left_out for at in sales)
            return is_old and not is_new and bool(order.back - booked.back)
        units = units_of(order.of("returned", "cancelled" if order.is_cancelled else "sold"))
        listed, seen = by_sku(units), by_sku(self._sold(booked, units, units)) + booked.open
        if order.is_cancelled and booked.back and listed | seen <= booked.back:
            return False
        if booked.history == "cut" or not is_old:
            return booked.history == "cut"
        if seen or booked.back:
            ordered = by_sku(units_of(order.of(*ORDERED)))
            is_reduced = options.changed_orders == "update" and seen - ordered - booked.back
            is_taken_back = "cancelled" in order.roles or "returned" in order.roles
            needs_all = is_reduced or (is_taken_back and (order.emptied or ordered - seen))
            return not listed <= seen or bool(needs_all and booked.history == "near" and not is_new)
        if ledger.is_cancelled(name):
            return False
        if order.is_cancelled:  # Goods can be returned long after their sale.
            return "returned" in order.roles or not (is_new or name in ledger.reservations)
        return not is_new

    def _plan_unknown(self, order: Order) -> Plan:
        options = self.table.options
        text = (
            f"cannot tell whether order {order.reference!r} was booked before, because old history "
            "has been archived; if it was, book any change or return by hand"
        )
        skip = answer("leave such orders out", archived_orders="skip")
        new = answer("book the orders that the ledger does not have", archived_orders="new")
        answers, choices = [skip, new], [options.archived_orders]
        if self.is_unknown(order, is_new=True):
            # Another option leaves this order out, so that the file's new orders can be booked.
            other = "changed_orders" if self.ledger.has(order.reference) else "unmatched_returns"
            answers = [answer(skip.label, **{other: "skip"})]
            choices.append(getattr(options, other))
        if "skip" in choices:
            return _ignoring(order, "of orders that may be in the archived history")
        subject = "" if new in answers else other
        return Plan(question=Question("archived_order", subject, text, tuple(answers)))

    def plan(self, order: Order, states: dict[str, Balance]) -> Plan:
        """Plan an order, and update `states`, which caches the ledger, as if it were applied."""
        for name in (order.reference, *order.sales_named()):
            if name not in states:
                states[name] = self.ledger.balance(name)
        booked, plan = states[order.reference], Plan()
        choice, is_begun = self.table.options.changed_orders, bool(booked.sales or booked.open)
        if self.is_unknown(order):
            return self._plan_unknown(order)
        kept, ordered = units_of(order.of("sold")), units_of(order.of(*ORDERED))
        sold = self._sold(booked, kept, ordered)
        # A file may leave out the units that have come back, but not those that it lists as back.
        back = order.back
        listed = Counter({sku: back[sku] for sku, _ in kept})
        surplus = _without(sold - ordered, booked.back - listed) if ordered else Counter()
        differs = bool(surplus or kept - sold)
        # The file may hold another part of the order, if it agrees about the lines that both have.
        shared = Counter({key: each for key, each in sold.items() if key in ordered})
        agrees = all(kept[at] <= sold[at] <= ordered[at] for at in shared)
        may_add = bool(sold) and differs and agrees
        if reinstated := self._reinstated(order, booked, sold):
            difference, may_add = f"had {self._listed(reinstated)} cancelled {_REINSTATED}", False
        elif may_add and choice == "add":
            difference, sold, surplus = "", shared, Counter()
        else:
            difference = self._difference(order, booked, sold, differs)
        if difference:
            if choice == "skip":
                return _ignoring(order, "of orders that were booked before with other lines")
            if choice != "update":
                return Plan(question=self._changed_question(order, difference, may_add=may_add))
            if kept and booked.open - by_sku(kept - sold + reinstated):
                text = f"order {order.reference!r} has more units reserved than this file needs"
                text += "; amend or release its reservation"
                return Plan(question=Question("changed_order", "", text, (_LEAVE,)))
        if question := _contradiction(order, booked, sold - kept):
            return Plan(question=question)
        self._take_back(plan, booked, surplus, "amended")
        due = _without(kept - sold + reinstated, booked.open)
        plan.sale = [*_limited(order.of("sold"), due, is_begun)]
        booked.back -= by_sku(reinstated)
        if plan.sale:
            booked.reversible[0] = units_of(plan.sale)
        plan.stays_back = order.rows.keys() == {"sold"} and 0 < kept.total() <= booked.back.total()
        sold = (sold - surplus) | kept
        self._plan_returns(plan, order, states, sold)
        for each in [each for each in plan.back if each.cause != "amended"]:
            booked.back[each.key[0]] += each.quantity
        return plan

    def _sold(self, booked: Balance, kept: Counter[Key], ordered: Counter[Key]) -> Counter[Key]:
        """Return the units that have been sold for the order."""
        sales = {seq: self._comparable(units) for seq, units in booked.sales.items()}
        sold = sum(sales.values(), Counter()) - self._comparable(booked.amended)
        if len(sales) > 1 and not (booked.amended or booked.is_composed or kept <= sold <= ordered):
            # Earlier releases sold an order again, and sold orders that reuse a reference.
            for seq in reversed(sales):
                if sales[seq] in (kept, ordered):
                    for other in sales.keys() - {seq}:
                        booked.reversible[other].clear()
                    return sales[seq]
        return sold

    def _reinstated(self, order: Order, booked: Balance, sold: Counter[Key]) -> Counter[Key]:
        """Return the units that were cancelled earlier, but that the file lists as sold."""
        cancelled = self._comparable(booked.cancelled)
        units = (units_of(order.of("sold")) - (sold - cancelled)) & cancelled
        # A return in the file may report the same units as the cancellation.
        returned = booked.back - by_sku(cancelled) + (booked.elsewhere & order.returned_in_total)
        return _without(units, by_sku(units_of(order.of("return"))) - returned)

    def _comparable(self, units: Counter[Key]) -> Counter[Key]:
        if self.has_locations:
            return units
        return Counter({(sku, MAIN): each for sku, each in by_sku(units).items()})

    def _difference(self, order: Order, booked: Balance, sold: Counter[Key], differs: bool) -> str:
        """Describe how the booked order differs from the file, or return "" if it does not."""
        if self._is_other_day(order, booked):
            return _OTHER_DAY
        if booked.open and differs:
            return "already has an open reservation, which will sell it when it is fulfilled"
        if sold and differs:
            return f"was already booked with other lines ({self._listed(sold)})"
        if order.rows.keys() - {"void"} == {"return"}:
            # A second return under the same reference may or may not include the first.
            returns = by_sku(units_of(order.of("return")))
            if _is_other_time(order, booked.returned_by):
                return f"already has a return with another time{_FURTHER}"
            if any(booked.back[sku] not in (0, each) for sku, each in returns.items()) or (
                booked.back and not sold and returns - booked.back
            ):
                back = Counter({(sku, MAIN): each for sku, each in booked.back.items()})
                return f"already has a return with other lines ({self._listed(back)}){_FURTHER}"
        elif sold and _is_other_time(order, booked.sold_by):
            return "was already booked with another time"
        elif "sold" in order.rows and not sold and self.ledger.is_cancelled(order.reference):
            return f"was cancelled or returned {_REINSTATED}"
        for name in () if sold else self.ledger.respellings(order.reference):
            ordered = units_of(order.of("sold", "cancelled", "returned"))
            if ordered and self._sold(self.ledger.balance(name), ordered, ordered) == ordered:
                return f"may be order {name!r}, which was already booked with the same lines"
        return ""

    def _is_other_day(self, order: Order, booked: Balance) -> bool:
        heading = heading_of(self.table.heading_for("date"))
        is_fixed = self.table.layout.grouped or bool(FIXED_DATE.fullmatch(heading))
        rows, earlier = order.of(*ORDERED) if is_fixed else order.of("sold"), booked.sold_by
        is_fixed |= "receipt" in heading_of(self.table.heading_for("reference"))
        if order.rows.keys() == {"return"}:
            rows, earlier = order.of("return"), booked.returned_by
        elif order.returned_in_total and not is_fixed:  # The date may be that of the latest return.
            return False
        known = {each.day for each in earlier if each.day or not each.is_amendment}
        days = product({day_in(row.about.note) for row in rows} - {""}, known)
        return {may_be_same_order(*pair, is_fixed=is_fixed) for pair in days} == {False}

    def _plan_returns(
        self, plan: Plan, order: Order, states: dict[str, Balance], sold: Counter[Key]
    ) -> None:
        """Plan the cancellations and returns that the ledger lacks."""
        booked, sold_skus = states[order.reference], by_sku(sold)
        kept, ordered = units_of(order.of("sold", "skip")), units_of(order.of(*ORDERED))
        gone = sold - kept if ordered else Counter()
        skipped = {row.line for row in order.of("skip", "void")}
        for row in order.of("cancelled", "returned", "skip", "void"):
            if not sold_skus[row.sku] or row.line in skipped:
                plan.ignored[row.line] = UNSOLD
        for row in order.of("sold", "return"):
            plan.ignored.pop(row.line, None)
        missing = _without(gone, booked.back)
        for role in ("returned", "cancelled"):
            part = missing & units_of(order.of(role))
            self._take_back(plan, booked, part, role)
            missing = missing - part
        # A status and a return line may report the same units, but none comes back twice.
        returns, gone_skus = by_sku(units_of(order.of("return"))), by_sku(gone)
        own = returns & (sold_skus | by_sku(ordered))
        due = ((gone_skus + own) & sold_skus) + (returns - own) - (gone_skus | booked.back)
        due -= booked.elsewhere & order.returned_in_total
        for row in sorted(order.of("return"), key=lambda row: (row.sku, row.location, row.sale)):
            wanted = min(row.quantity, due[row.sku])
            due[row.sku] -= wanted
            sale = order.sale_of(row)
            # Units that came back under the sale's own reference may be the same units.
            is_doubtful = bool(sale and states[sale].back[row.sku])
            for name in [order.reference, sale] if sale and not is_doubtful else [order.reference]:
                for seq, key, quantity in states[name].take(row.sku, None, wanted):
                    # Only a sale can be reversed to another location.
                    is_moved = self.has_locations and (not seq or seq in states[name].sales)
                    location = row.location if is_moved else key[1]
                    plan.back.append(TakeBack(seq, key, quantity, location, "return", row))
                    wanted -= quantity
            if wanted and self.table.options.unmatched_returns == "receive":
                key = row.sku, row.location
                plan.back.append(TakeBack(None, key, wanted, row.location, "return", row))
            elif wanted and self.table.options.unmatched_returns == "skip":
                plan.ignored[row.line] = "of returns whose sale was not found"
            elif wanted:
                plan.question = _unmatched_question(order, row, sale if is_doubtful else "")
        # A command of another program may cover several orders.
        imported = [each.seq for each in booked.sold_by if each.import_id]
        plan.exhausted = {seq for seq in imported if not +booked.reversible[seq]}

    def _take_back(self, plan: Plan, booked: Balance, units: Counter[Key], cause: str) -> None:
        for (sku, location), wanted in sorted(units.items()):
            place = location if self.has_locations else None
            for seq, key, quantity in booked.take(sku, place, wanted):
                plan.back.append(TakeBack(seq, key, quantity, key[1], cause))

    def _listed(self, units: Counter[Key]) -> str:
        lines = [
            f"{each} of {sku!r}" + (f" at {location!r}" if location != MAIN else "")
            for (sku, location), each in sorted(units.items())[:3]
        ]
        return ", ".join(lines) + (f" and {len(units) - 3} more" if len(units) > 3 else "")

    def _changed_question(self, order: Order, difference: str, *, may_add: bool) -> Question:
        answers = [_LEAVE, answer("change such orders to match this file", changed_orders="update")]
        # The date of an order, or one next to a status, may be that of the latest change.
        heading = self.table.heading_for
        may_move = heading("status") or scope_of(heading("reference")) == "order"
        label = "treat all orders in this file as new ones whose numbers have restarted"
        restart = answer(label, reference_prefix=f"{self.table.digest[:8]}/")
        answers.insert(0 if difference == _OTHER_DAY and not may_move else 2, restart)
        if difference == _OTHER_DAY and self.table.layout.heading_row:
            answers.append(answer("do not compare the dates", columns={heading("date"): ""}))
        if may_add:
            answers.append(answer("add the lines, and keep the earlier ones", changed_orders="add"))
        text = f"order {order.reference!r} {difference}"
        return Question("changed_order", "", text, tuple(answers))


def units_of(rows: Iterable[ImportRow]) -> Counter[Key]:
    units: Counter[Key] = Counter()
    for row in rows:
        units[row.sku, row.location] += row.quantity
    return units


def _without(units: Counter[Key], skus: Counter[str]) -> Counter[Key]:
    """Subtract quantities by SKU from quantities by level."""
    skus, rest = skus.copy(), Counter[Key]()
    for key, each in sorted(units.items()):
        share = min(each, skus[key[0]])
        skus[key[0]] -= share
        rest[key] = each - share
    return +rest


def _limited(rows: Iterable[ImportRow], units: Counter[Key], is_begun: bool) -> Iterator[ImportRow]:
    """Yield the rows, reduced so that they add up to `units`, and marked if they amend an order."""
    for row in rows:
        if share := min(row.quantity, units[row.sku, row.location]):
            units[row.sku, row.location] -= share
            note = with_day(AMENDED, day_in(row.about.note)) if is_begun else row.about.note
            yield replace(row, quantity=share, about=replace(row.about, note=note))


def _is_other_time(order: Order, booked: Sequence[Movement]) -> bool:
    times = {each.occurred_us for each in booked}
    return bool(times and order.occurred_us) and times.isdisjoint([None, order.occurred_us])


def _ignoring(order: Order, reason: str) -> Plan:
    return Plan(ignored=dict.fromkeys(order.lines, reason))


def _contradiction(order: Order, booked: Balance, unlisted: Counter[Key]) -> Question | None:
    """Ask about a booked sale or return that, according to the file, did not take place."""
    skipped = _without(units_of(order.of("skip")), booked.back)
    if (status := order.causes.get("skip")) and unlisted & skipped:
        text = f"order {order.reference!r} was already sold, but now has the status {status.name!r}"
        return status_question(status, text, skip="leave such orders sold", cancel="take them back")
    back = booked.back - order.back
    if (status := order.causes.get("void")) and any(back[row.sku] for row in order.of("void")):
        text = (
            f"{order.reference!r} already has a return, but now has the status {status.name!r}; if "
            "the goods did not come back, reverse that return by hand"
        )
        return status_question(status, text, skip="leave such returns as they are")
    return None


def _unmatched_question(order: Order, row: ImportRow, returned_sale: str) -> Question:
    text = f"{order.reference!r} returns {row.quantity} of {row.sku!r}, but " + (
        f"order {returned_sale!r} already has a return or cancellation, possibly of the same units"
        if returned_sale
        else "no sale with that many units left can be found"
    )
    answers = (
        answer("leave such returns out", unmatched_returns="skip"),
        answer("put such goods back into stock anyway", unmatched_returns="receive"),
    )
    return Question("unmatched_return", "", text, answers)
