"""Compare an order in a file with what the ledger has for it, and plan what is missing.

A plan never sells again what has come back unless the user says that the order was reinstated, so
an older export can be imported after a newer one.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence, Set
from itertools import product
from typing import NamedTuple

from attrs import Factory, define
from msgspec.structs import replace

from distinv.files.checking.preview import Key
from distinv.files.orders.days import day_in, may_be_same_day, with_day
from distinv.files.orders.ledger import AMENDED, Booked, OrderLedger, by_sku
from distinv.files.orders.statuses import Role, Status, status_question
from distinv.files.questions import answer
from distinv.files.reading.import_rows import ImportRow
from distinv.files.reading.table import Table
from distinv.model import MAIN, Question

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
    def is_cancelled(self) -> bool:
        """Whether the order has cancelled or returned lines, and no sold ones."""
        roles = {*self.rows, *[role for role, _ in self.emptied]}
        return "sold" not in self.rows and not roles.isdisjoint(("cancelled", "returned"))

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

    def sales_named(self, prefix: str) -> list[str]:
        """Return the references of the other orders to which the returns may belong."""
        names = {row.sale for row in self.rows.get("return", ())}
        return sorted({sale_named(self.reference, name, prefix) for name in names} - {""})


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
    is_rest: bool = False
    """Whether the plan takes back all that is left of the sale."""


@define
class Plan:
    """The commands that an order still needs: first a sale, and then one that takes goods back."""

    sale: Sequence[ImportRow] = ()
    back: list[TakeBack] = Factory(list)
    question: Question | None = None
    ignored: dict[int, str] = Factory(dict)
    """The lines that need no command and never had one, each with the reason."""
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

    @property
    def prefix(self) -> str:
        return self.table.options.reference_prefix or ""

    def fill_in(self, order: Order) -> list[int]:
        """Give the order's emptied lines the units that were sold, and return those lines.

        Some shops, such as Amazon, set the quantity of a cancelled line to 0.
        """
        kept = units_of(order.of("sold"))
        ordered = units_of(order.of("sold", "cancelled", "returned", "skip"))
        rest = self._sold(self.ledger.booked(order.reference), kept, ordered) - ordered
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

    def is_new_sale(self, order: Order) -> bool:
        """Return whether the order is simply to be sold. This shortcut is for speed."""
        return (
            order.rows.keys() == {"sold"}
            and not self.ledger.has(order.reference)
            and not self.ledger.is_cancelled(order.reference)
            and not self.ledger.respellings(order.reference)
            and not self.is_unknown(order)
        )

    def is_replay(self, order: Order) -> bool:
        """Return whether the order was simply sold before. This shortcut is for speed."""
        rows = order.of("sold")
        return order.rows.keys() == {"sold"} and self.ledger.has_only_sale(
            order.reference, units_of(rows), (order.occurred_us, day_in(rows[0].about.note))
        )

    def is_unknown(self, order: Order) -> bool:
        """Return whether archived history could change what is to be booked for the order."""
        if not self.ledger.may_be_archived(order.reference, order.occurred_us):
            return False
        booked = self.ledger.booked(order.reference)
        listed = by_sku(units := units_of(order.of("sold", "cancelled", "returned")))
        if listed and (seen := by_sku(self._sold(booked, units, units)) + booked.open):
            return not seen - booked.back <= listed <= seen
        if self.table.options.archived_orders == "new":
            return False
        if order.is_cancelled:
            is_back = booked.back and listed <= booked.back
            return not is_back and not self.ledger.is_cancelled(order.reference)
        sales = order.sales_named(self.prefix) or [order.reference]
        is_old = any(self.ledger.may_be_archived(name, None) for name in sales)
        return bool(listed or (is_old and order.back - booked.back))

    def plan(self, order: Order, states: dict[str, Booked]) -> Plan:
        """Plan an order, and update `states`, which caches the ledger, as if it were applied."""
        for name in (order.reference, *order.sales_named(self.prefix)):
            if name not in states:
                states[name] = self.ledger.booked(name)
        booked, plan = states[order.reference], Plan()
        choice, is_begun = self.table.options.changed_orders, bool(booked.sales or booked.open)
        if self.is_unknown(order):
            is_partial = is_begun and bool(order.of("sold", "cancelled", "returned"))
            if self.table.options.archived_orders == "skip" or (is_partial and choice == "skip"):
                return _ignoring(order, "of orders that may be in the archived history")
            return Plan(question=_archived_question(order, is_partial=is_partial))
        kept = units_of(order.of("sold"))
        ordered = units_of(order.of("sold", "cancelled", "returned", "skip"))
        sold = self._sold(booked, kept, ordered)
        # A file may leave out the units that have come back, but not those that it lists as back.
        back = order.back
        listed = Counter({sku: back[sku] for sku, _ in kept})
        surplus = _without(sold - ordered, booked.back - listed) if ordered else Counter()
        differs = bool(surplus or kept - sold)
        # The file may hold another part of the order, if it agrees about the lines that both have.
        shared = Counter({key: each for key, each in sold.items() if key in ordered})
        may_add = (
            bool(sold) and differs and all(kept[at] <= sold[at] <= ordered[at] for at in shared)
        )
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
        plan.sale = _limited(order.of("sold"), _without(kept - sold + reinstated, booked.open))
        booked.back -= by_sku(reinstated)
        if is_begun:
            plan.sale = [_amending(row) for row in plan.sale]
        if plan.sale:
            booked.reversible[0] = units_of(plan.sale)
        plan.stays_back = order.rows.keys() == {"sold"} and 0 < kept.total() <= booked.back.total()
        sold = (sold - surplus) | kept
        self._plan_returns(plan, order, states, sold, ordered)
        for each in [each for each in plan.back if each.cause != "amended"]:
            booked.back[each.key[0]] += each.quantity
        return plan

    def _sold(self, booked: Booked, kept: Counter[Key], ordered: Counter[Key]) -> Counter[Key]:
        """Return the units that have been sold for the order."""
        sales = {seq: self._comparable(units) for seq, units in booked.sales.items()}
        sold = sum(sales.values(), Counter()) - self._comparable(booked.amended)
        is_changed = booked.amended or booked.is_extended
        if len(sales) > 1 and not is_changed and not kept <= sold <= ordered:
            # Earlier releases sold an order again, and sold orders that reuse a reference.
            for seq in reversed(sales):
                if sales[seq] in (kept, ordered):
                    for other in sales.keys() - {seq}:
                        del booked.reversible[other]
                    return sales[seq]
        return sold

    def _reinstated(self, order: Order, booked: Booked, sold: Counter[Key]) -> Counter[Key]:
        """Return the units that were cancelled earlier, but that the file lists as sold."""
        cancelled = self._comparable(booked.cancelled)
        units = (units_of(order.of("sold")) - (sold - cancelled)) & cancelled
        # A return in the file may report the same units as the cancellation.
        returned = booked.back - by_sku(cancelled)
        return _without(units, by_sku(units_of(order.of("return"))) - returned)

    def _comparable(self, units: Counter[Key]) -> Counter[Key]:
        if self.has_locations:
            return units
        return Counter({(sku, MAIN): each for sku, each in by_sku(units).items()})

    def _difference(self, order: Order, booked: Booked, sold: Counter[Key], differs: bool) -> str:
        """Describe how the booked order differs from the file, or return "" if it does not."""
        days = product({day_in(row.about.note) for row in order.of("sold")}, booked.days)
        if {may_be_same_day(*pair) for pair in days} == {False}:
            return _OTHER_DAY
        if booked.open and differs:
            return "already has an open reservation, which will sell it when it is fulfilled"
        if sold and differs:
            return f"was already booked with other lines ({self._listed(sold)})"
        if order.rows.keys() - {"void"} == {"return"}:
            # A second return under the same reference may or may not include the first.
            returns = by_sku(units_of(order.of("return")))
            times = booked.return_times
            if times and order.occurred_us and times.isdisjoint([None, order.occurred_us]):
                return f"already has a return with another time{_FURTHER}"
            if any(booked.back[sku] not in (0, each) for sku, each in returns.items()) or (
                booked.back and not sold and returns - booked.back
            ):
                back = Counter({(sku, MAIN): each for sku, each in booked.back.items()})
                return f"already has a return with other lines ({self._listed(back)}){_FURTHER}"
        elif sold and order.occurred_us and booked.times.isdisjoint([None, order.occurred_us]):
            return "was already booked with another time"
        elif "sold" in order.rows and not sold and self.ledger.is_cancelled(order.reference):
            return f"was cancelled or returned {_REINSTATED}"
        for name in () if sold else self.ledger.respellings(order.reference):
            ordered = units_of(order.of("sold", "cancelled", "returned"))
            if ordered and self._sold(self.ledger.booked(name), ordered, ordered) == ordered:
                return f"may be order {name!r}, which was already booked with the same lines"
        return ""

    def _plan_returns(
        self,
        plan: Plan,
        order: Order,
        states: dict[str, Booked],
        sold: Counter[Key],
        ordered: Counter[Key],
    ) -> None:
        """Plan the cancellations and returns that the ledger lacks."""
        booked, sold_skus = states[order.reference], by_sku(sold)
        kept = units_of(order.of("sold", "skip"))
        gone = sold - kept if ordered else Counter()
        skipped = {row.line for row in order.of("skip", "void")}
        for row in order.of("cancelled", "returned", "skip", "void"):
            if not sold_skus[row.sku] or row.line in skipped:
                plan.ignored[row.line] = UNSOLD
        for row in order.of("sold", "return"):
            plan.ignored.pop(row.line, None)
        missing = _without(gone, booked.back)
        roles: tuple[Role, ...] = ("returned", "cancelled")
        for role in roles:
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
            sale = sale_named(order.reference, row.sale, self.prefix)
            # Units that came back under the sale's own reference may be the same units.
            is_doubtful = bool(sale and states[sale].back[row.sku])
            for name in (order.reference, "" if is_doubtful else sale):
                for seq, key, quantity in _take(states.get(name), row.sku, None, wanted):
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
        for at, each in enumerate(plan.back):
            if each.seq in booked.imported and not +booked.reversible[each.seq]:
                plan.back[at] = each._replace(is_rest=True)

    def _take_back(self, plan: Plan, booked: Booked, units: Counter[Key], cause: str) -> None:
        for (sku, location), wanted in sorted(units.items()):
            place = location if self.has_locations else None
            for seq, key, quantity in _take(booked, sku, place, wanted):
                plan.back.append(TakeBack(seq, key, quantity, key[1], cause))

    def _listed(self, units: Counter[Key]) -> str:
        lines = [
            f"{each} of {sku!r}" + (f" at {location!r}" if location != MAIN else "")
            for (sku, location), each in sorted(units.items())[:3]
        ]
        return ", ".join(lines) + (f" and {len(units) - 3} more" if len(units) > 3 else "")

    def _changed_question(self, order: Order, difference: str, *, may_add: bool) -> Question:
        answers = [_LEAVE, answer("change such orders to match this file", changed_orders="update")]
        # Next to a status, a date may be that of the latest change to the same order.
        is_receipt = difference == _OTHER_DAY and "status" not in self.table.layout.columns.values()
        label = "treat all orders in this file as new ones whose numbers have restarted"
        restart = answer(label, reference_prefix=f"{self.table.digest[:8]}/")
        answers.insert(0 if is_receipt else 2, restart)
        if may_add:
            answers.append(answer("add the lines, and keep the earlier ones", changed_orders="add"))
        text = f"order {order.reference!r} {difference}"
        return Question("changed_order", "", text, tuple(answers))


UNSOLD = "belonging to cancelled or unsold orders"


def units_of(rows: Iterable[ImportRow]) -> Counter[Key]:
    units: Counter[Key] = Counter()
    for row in rows:
        units[row.sku, row.location] += row.quantity
    return units


def _without(units: Counter[Key], skus: Counter[str]) -> Counter[Key]:
    """Subtract quantities by SKU from quantities by level."""
    if not units or not skus:
        return units
    skus, rest = skus.copy(), Counter[Key]()
    for key, each in sorted(units.items()):
        share = min(each, skus[key[0]])
        skus[key[0]] -= share
        rest[key] = each - share
    return +rest


def _limited(rows: Iterable[ImportRow], units: Counter[Key]) -> list[ImportRow]:
    """Return the rows, with their quantities reduced so that they add up to `units`."""
    limited = []
    for row in rows:
        if share := min(row.quantity, units[row.sku, row.location]):
            units[row.sku, row.location] -= share
            limited.append(replace(row, quantity=share))
    return limited


def _take(
    booked: Booked | None, sku: str, location: str | None, wanted: int
) -> list[tuple[int, Key, int]]:
    """Use up reversible units, the latest first, and return them as (seq, level, quantity)."""
    taken = []
    for seq, units in reversed(booked.reversible.items()) if booked and wanted else ():
        for key in [(sku, location)] if location else sorted([at for at in units if at[0] == sku]):
            if share := min(wanted, units[key]):
                units[key] -= share
                wanted -= share
                taken.append((seq, key, share))
    return taken


def _amending(row: ImportRow) -> ImportRow:
    return replace(row, about=replace(row.about, note=with_day(AMENDED, day_in(row.about.note))))


def _ignoring(order: Order, reason: str) -> Plan:
    return Plan(ignored=dict.fromkeys(order.lines, reason))


def _contradiction(order: Order, booked: Booked, unlisted: Counter[Key]) -> Question | None:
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


def _archived_question(order: Order, *, is_partial: bool) -> Question:
    text = (
        f"cannot tell whether order {order.reference!r} was booked before, because old history "
        "has been archived; if it was, book any change or return by hand"
    )
    skip = answer("leave such orders out", archived_orders="skip")
    new = answer("book the orders that the ledger does not have", archived_orders="new")
    return Question("archived_order", "", text, (skip,) if is_partial else (skip, new))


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
