"""State of an import of orders: it turns the spooled rows into orders, and plans into commands."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import chain, groupby

from attrs import evolve
from msgspec.structs import replace

from distinv.api import calls
from distinv.api.calls import Call
from distinv.errors import (
    InvalidLocation,
    InvalidQuantity,
    InvalidRequest,
    PermissionDenied,
    TooManyLines,
)
from distinv.files.booking.importing import BATCH_BYTES, Import
from distinv.files.booking.marks import note_of_import
from distinv.files.checking.names import Problem
from distinv.files.checking.preview import Key, key_of
from distinv.files.orders.balance import by_sku
from distinv.files.orders.first_pass import OrderPass
from distinv.files.orders.ledger import AMENDED, CANCELLED, order_key
from distinv.files.orders.plan import ORDERED, UNSOLD, Order, Plan, TakeBack, sale_named, units_of
from distinv.files.orders.statuses import Role, Verdict, doubt_about, status_question
from distinv.files.questions import answer
from distinv.files.reading.cell_formats import is_total
from distinv.files.reading.first_pass import FirstPass
from distinv.files.reading.import_rows import ImportRow, NothingToDo
from distinv.files.words import TOTALS, is_cancellation, status_key
from distinv.inventory.protocol.commands import (
    NO_METADATA,
    Adjust,
    LineRow,
    Metadata,
    Operation,
    Receive,
    Reverse,
    ReverseLines,
)
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import ImportReport, LevelChange, Question

_CHARGE = "with a total, a shipping charge or a fee"
_STAYS_BACK = "orders whose goods have come back were not sold again"
_PREFIX_CHARS = 100


class OrderImport(Import):
    """An import whose commands are identified by their order, and not by their place in a file."""

    first_pass: OrderPass

    def _first_pass(self) -> FirstPass:
        self.prefix = self._table.options.reference_prefix or ""
        if not is_text(self.prefix, _PREFIX_CHARS, 0):
            raise InvalidRequest(
                f"reference_prefix must be a string of at most {_PREFIX_CHARS} characters"
            )
        self._problems: tuple[Mapping[str, Problem], Mapping[str, Problem]] = {}, {}
        first = OrderPass(self._table, self.kind, self.tally, self._spool)
        self.statuses = first.statuses
        return first

    def _reject_names(self, items: Mapping[str, Problem], locations: Mapping[str, Problem]) -> None:
        # An order that was booked before may name an item that has been deleted since.
        self._problems = items, locations

    def report(self, changes: Sequence[LevelChange], *, dry_run: bool) -> ImportReport:
        report = super().report(changes, dry_run=dry_run)
        return evolve(report, statuses=self.statuses.counts())

    # --- orders ---------------------------------------------------------------------------------

    def references(self) -> set[str]:
        """Return the references of the file's orders, and of the sales that they may return."""
        first = self.first_pass
        marked = {sale_named(name, "", self.prefix) for name in first.references}
        return {*first.references, *first.emptied, *first.sales, *marked} - {""}

    def orders(self) -> Iterator[Order]:
        """Yield the valid orders, and reject or ignore all other lines. Call this only once."""
        first, tally = self.first_pass, self.tally
        for row, error in first.unreadable:
            self.statuses.uses[verdict := self.statuses.judge(row)] += 1
            if verdict.role == "charge" or (self._is_charge(row) and not self._is_item(row)):
                tally.ignore(row.line, _CHARGE)
            elif verdict.role in ("skip", "cancelled", "returned", "void"):
                tally.ignore(row.line, UNSOLD)
            else:
                first.reject(row, error)
        first.unreadable.clear()
        groups = groupby(self._spool, lambda row: row.about.reference)
        empty = [(name, ()) for name in first.emptied if name not in first.references]
        for reference, rows in chain(groups, empty):
            order = self._order_of(reference, list(rows))
            if reference in tally.invalid_orders:
                self.reject_names(order)
                self.reject_order(order)
            elif order.rows or order.emptied:
                yield order

    def _order_of(self, reference: str, rows: Sequence[ImportRow]) -> Order:
        order, statuses = Order(reference, {}, self.prefix), self.statuses
        verdicts: dict[int, Verdict] = {}
        known: dict[str, set[Role]] = {}
        for row in self.first_pass.emptied.get(reference, ()):
            order.emptied.append((statuses.judge(row).role, row))
        for line, group in groupby(rows, lambda row: row.line):
            first, *others = group
            verdict = verdicts[line] = statuses.judge(first)
            statuses.uses[verdict] += 1
            role, cause = verdict.role, verdict.cause
            if first.sku in self._problems[0] and (role == "charge" or self._is_label(first, rows)):
                self.tally.ignore(line, _CHARGE)
                continue
            if role is None and cause.meaning == "cancelled" and not first.sale:
                # Both readings of this negative line agree if its sale is cancelled too.
                known = known or self._roles_by_sku(rows)
                role = "void" if known.get(first.sku, known[""]) == {"cancelled"} else None
            if role is None or role == "charge":
                self.ask(order, [line], doubt_about(cause))
                continue
            if verdict.is_returned_sale and not order.sale_of(first):
                role, cause = "returned", cause._replace(is_answered=True)
                verdicts[line] = verdict._replace(cause=cause)
            if role in ("skip", "void") and not cause.is_answered:
                order.causes[role] = min(cause, order.causes.get(role, cause), key=str)
            try:
                self._add(order, role, [first, *others])
            except NothingToDo as nothing:
                self.tally.ignore(line, str(nothing))
                order.emptied.append((role, first))
            except InvalidRequest as error:
                if role in ("sold", "return"):
                    self.first_pass.reject(first, error)
                else:
                    self.tally.ignore(line, UNSOLD)
        if any(row.status != rows[0].status for row in rows):
            self._find_repeated_lines(order, verdicts)
        if order.of("returned", "cancelled"):
            self._find_undoing_lines(order, verdicts)
        order.occurred_us = _time_of(order.of(*ORDERED)) or _time_of(order.of("return"))
        return order

    def _roles_by_sku(self, rows: Sequence[ImportRow]) -> dict[str, set[Role]]:
        """Return the clear roles of each item's lines, and under "" those of all lines."""
        found: dict[str, set[Role]] = {"": set()}
        for row in rows:
            if role := self.statuses.judge(row).role:
                for sku in (row.sku, ""):
                    found.setdefault(sku, set()).add(role)
        return found

    def _add(self, order: Order, role: Role, rows: Sequence[ImportRow]) -> None:
        """Add the quantities of one line to an order. Raises InvalidRequest or NothingToDo."""
        if len(rows) == 1 and role == "sold" and not rows[0].column:
            order.rows.setdefault(role, []).append(self._converted(rows[0]))
            return
        parts = {}
        for row in rows:
            with suppress(NothingToDo):
                row = self._converted(row)
                parts[row.column] = replace(row, quantity=abs(row.quantity))
        found: dict[Role, ImportRow | None] = {role: parts.get("")}
        ordered, returned = parts.get(""), parts.get("returned_quantity")
        if role == "return" and self.statuses.judge(rows[0]).line.counts_returns:
            found = {role: returned}
        elif role == "sold":
            cancelled = parts.get("cancelled_quantity")
            found |= {"return": returned, "cancelled": cancelled}
            gone = sum([row.quantity for row in (returned, cancelled) if row])
            if ordered and gone > ordered.quantity:
                raise InvalidQuantity(
                    f"more units of {ordered.sku!r} are returned or cancelled than were ordered; "
                    "correct the quantities"
                )
            if ordered and cancelled:
                found["sold"] = replace(ordered, quantity=ordered.quantity - cancelled.quantity)
        if not (kept := {role: row for role, row in found.items() if row and row.quantity}):
            raise NothingToDo("with a quantity of 0")
        for role, row in kept.items():
            order.rows.setdefault(role, []).append(row)

    def _find_repeated_lines(self, order: Order, verdicts: Mapping[int, Verdict]) -> None:
        """Find the items that are listed under several statuses, as in a log of status changes."""
        if (choice := self._table.options.repeated_lines) == "add":
            return
        items: dict[tuple[Role | None, str], dict[object, list[ImportRow]]] = {}
        for row in order.of("sold", "return", "returned", "cancelled"):
            verdict = verdicts[row.line]
            if verdict.role != "cancelled" or choice == "once":
                # A line that inherits several statuses from one column may have any of them.
                is_mixed = len({at.column for at in verdict.statuses}) < len(verdict.statuses)
                stage = row.line if is_mixed else self.statuses.stage_of(verdict)
                items.setdefault((verdict.role, row.sku), {}).setdefault(stage, []).append(row)
        repeated: set[ImportRow] = set()
        for (_, sku), stages in items.items():
            if len(stages) == 1:
                continue
            kept, *others = sorted(stages.values(), key=_progress)
            is_comparable = all(units_of(at).keys() <= units_of(kept).keys() for at in others)
            if choice == "once" and is_comparable:
                repeated.update(*others)
            else:
                lines = sorted({row.line for rows in stages.values() for row in rows})
                self.ask(order, lines, _repeated_question(order, sku, is_comparable))
        for line in sorted({row.line for row in repeated}):
            self.tally.ignore(line, "repeating a line under another status")
        order.drop(repeated)

    def _find_undoing_lines(self, order: Order, verdicts: Mapping[int, Verdict]) -> None:
        """Find the returned or cancelled lines that may undo a sale in another line."""
        sold, cancelled = units_of(order.of("sold")), units_of(order.of("cancelled"))
        skus, is_log = by_sku(sold), self._table.options.repeated_lines == "once"
        labels = {"return": "subtract its units", "cancel": "sell the others in full"}
        returns = [row for row in order.of("returned") if row.sku in skus or row.sale]
        unsure = [row for row in returns if not row.sale]
        for row in [at for at in order.of("cancelled") if verdicts[at.line].role == "cancelled"]:
            key, is_type = key_of(row), is_cancellation(verdicts[row.line].cause.name)
            is_beside_sale = sold[key] and (is_type or is_log or sold[key] == cancelled[key])
            if is_beside_sale or (is_type and order.sale_of(row)):
                unsure.append(row)
        for row in unsure:
            if not (cause := verdicts[row.line].cause).is_answered:
                text = (
                    f"cannot tell whether the line of order {order.reference!r} with the status "
                    f"{cause.name!r} takes back units that another line has sold"
                )
                self.ask(order, [row.line], status_question(cause, text, **labels))
        if returns:
            order.drop(set(returns))
            order.rows.setdefault("return", []).extend(returns)

    def _is_item(self, row: ImportRow) -> bool:
        return self._names.items.get(row.sku) is not None

    def _is_charge(self, row: ImportRow) -> bool:
        return self._table.meaning_of(status_key(row.sku)) == "charge"

    def _is_label(self, row: ImportRow, order: Sequence[ImportRow]) -> bool:
        """Return whether an unknown SKU is the label of a total or of a charge."""
        if not is_total(row.sku):
            return self._is_charge(row)
        # A line that has only a quantity gets this label too, but may have lost its SKU instead.
        is_supplied = row.sku == "Total" and self.statuses.judge(row).line.place == "continuation"
        if is_supplied or not (self._is_charge(row) or row.sku.casefold() in TOTALS):
            return row.quantity in (_sum_of(order), *self._totals)
        return True

    @cached_property
    def _totals(self) -> tuple[int, int]:
        """The total quantity of all lines, and that of the sold ones."""
        sold = (row for row in self._spool if self.statuses.judge(row).role == "sold")
        return _sum_of(self._spool), _sum_of(sold)

    # --- outcomes -------------------------------------------------------------------------------

    def ask(self, order: Order, lines: Iterable[int], question: Question) -> None:
        for line in lines:
            self.tally.reject(line, InvalidRequest.code, question)
        self.tally.invalid_orders.add(order.reference)

    def reject_order(self, order: Order) -> None:
        """Reject all lines of an order, so that the file of rejected lines has the whole order."""
        text = "this order has an error in another line; correct that line first"
        for line in [*order.lines, *self.first_pass.status_lines.get(order.reference, ())]:
            self.tally.reject(line, InvalidRequest.code, text)

    def reject_names(self, order: Order) -> bool:
        """Reject the lines that name a wrong item or location. Return whether there are any."""
        (items, locations), found = self._problems, False
        for row in order.of("sold", "return") if items or locations else ():
            if problem := items.get(row.sku) or locations.get(row.location):
                self.tally.reject(row.line, *problem)
                found = True
        return found

    def accepts(self, order: Order, plan: Plan) -> bool:
        """Return whether the plan can be sent, and otherwise reject the order."""
        tally, count = self.tally, len(self.tally.rejected)
        if not self.reject_names(order) and plan.question is not None:
            self.ask(order, order.lines, plan.question)
        if plan.back and self._claims is not None and not self._claims.may("receive"):
            for row in [each.row for each in plan.back if each.seq is None and each.row]:
                tally.reject(row.line, PermissionDenied.code, self._claims.lacks("receive"))
        for row in plan.sale if self._names.unsellable else ():
            if row.location in self._names.unsellable:
                text = (
                    f"location {row.location!r} is not sellable; choose another location for "
                    "this order"
                )
                tally.reject(row.line, InvalidLocation.code, text)
        for row in plan.sale if (too_long := self._size_error(plan.sale)) else ():
            tally.reject(row.line, TooManyLines.code, too_long)
        if len(tally.rejected) > count:
            self.reject_order(order)
        return len(tally.rejected) == count

    def simulate_plans(self, plans: Iterable[tuple[Order, Plan]]) -> None:
        """Add plans to the preview. Reject the orders for which stock is short."""
        for order, plan in plans:
            if shortages := self.preview.simulate(plan.sale):
                self.reject_shortages(plan.sale, shortages)
                self.reject_order(order)
            elif plan.back:
                self.preview.simulate(moved_back(plan))

    def settle(self, order: Order, plan: Plan) -> None:
        """Count the lines of an order that needs no further command."""
        if plan.stays_back:
            self.first_pass.notes[_STAYS_BACK] = None
        for line in order.lines:
            if line in order.applied:
                self.tally.ignored.pop(line, None)
                self.tally.applied += 1
            elif line in plan.ignored:
                self.tally.ignore(line, plan.ignored[line])
            else:
                self.tally.replayed += 1

    # --- commands -------------------------------------------------------------------------------

    def sale(self, rows: Sequence[ImportRow], key: str | None) -> Call[Accepted]:
        """Build the command that sells the rows of one order."""
        common = Metadata(note=note_of_import(self.import_id), occurred=_time_of(rows))
        if any(row.about.note for row in rows):  # An undo finds the command by its note.
            rows = [replace(row, about=self._marked(row.about)) for row in rows]
        operations = [operation for operation, _ in self.kind.ops(rows, common)]
        return calls.together(operations, key)

    def taking_back(self, order: Order, plan: Plan, key: str) -> Call[Accepted]:
        """Build the command that takes goods back."""
        groups: dict[tuple[int | None, str | None, Metadata], list[TakeBack]] = {}
        for each in plan.back:
            # Cancelled goods never left, so a count since the sale has already included them.
            reason = "returned" if each.cause.startswith("return") else "correction"
            about = each.row.about if each.row else NO_METADATA
            note = AMENDED if each.cause == "amended" else about.note
            about = self._marked(Metadata(reason, order.reference, note, about.occurred))
            seq = each.seq
            is_moved = seq is None or each.location != each.key[1]
            groups.setdefault((seq, each.location if is_moved else None, about), []).append(each)
        operations: list[Operation] = []
        uses = Counter([seq for seq, _, _ in groups])
        for (seq, location, about), group in groups.items():
            if seq is None:
                lines = tuple([LineRow(each.key[0], each.quantity) for each in group])
                operations.append(Receive(lines, group[0].location, about))
            elif seq in plan.exhausted and uses[seq] == 1 and location is None:
                operations.append(Reverse(seq, about))  # Servers of every release know this.
            else:
                lines = tuple([LineRow(at.key[0], at.quantity, at.key[1]) for at in group])
                operations.append(ReverseLines(seq, lines, location, about=about))
        return calls.together(operations, key)

    def level_of(self, order: Order) -> Key | None:
        """Return a level of a cancelled order, if its item and its location exist."""
        rows = [*order.of("cancelled", "returned"), *[row for _, row in order.emptied]]
        known = [at for at in rows if self._is_item(at) and at.location not in self._problems[1]]
        return min(map(key_of, known), default=None)

    def cancelling(self, levels: Mapping[str, Key]) -> Call[Accepted]:
        """Build the command that records unsold orders as cancelled, with ledger entries of 0."""
        operations: list[Operation] = []
        for reference, (sku, location) in levels.items():
            about = self._marked(Metadata("correction", reference, CANCELLED))
            operations.append(Adjust((LineRow(sku, 1), LineRow(sku, -1)), location, about))
        return calls.together(operations, order_key("", [self.import_id, *levels]))

    def _marked(self, about: Metadata) -> Metadata:
        return replace(about, note=note_of_import(self.import_id, about.note))

    def _size_error(self, rows: Sequence[ImportRow]) -> str:
        """Return an error message if the order is too large for one command, or "" if it fits."""
        if len(rows) > LIMITS.lines_per_command:
            return (
                f"an order can have at most {LIMITS.lines_per_command} lines; split it into "
                "several orders"
            )
        if sum([row.size_bytes for row in rows]) > BATCH_BYTES:  # Smaller orders always fit.
            try:
                self.sale(rows, "k" * LIMITS.key_chars).encode()
            except TooManyLines:
                return (
                    f"this order exceeds the limit of {LIMITS.batch_bytes} bytes; shorten its notes"
                )
        return ""


def moved_back(plan: Plan) -> list[ImportRow]:
    """Return the goods that a plan takes back, as rows that sell a negative quantity."""
    return [ImportRow(0, each.key[0], each.location, -each.quantity) for each in plan.back]


def _progress(rows: Sequence[ImportRow]) -> tuple[object, ...]:
    """Sort the listings of an item: first by the most units ordered, then by the most back."""
    units = Counter[str]()
    for row in rows:
        units[row.column] += row.quantity
    ordered = units[""] + units["cancelled_quantity"]
    times = sorted([row.about.occurred_at_us or 0 for row in rows])
    return -ordered, -units.total(), units[""], times, sorted(units_of(rows).items())


def _repeated_question(order: Order, sku: str, is_comparable: bool) -> Question:
    text = f"order {order.reference!r} lists {sku!r} under several statuses"
    add = answer("add up such lines", repeated_lines="add")
    if not is_comparable:
        text += " and locations; if these are the same units, delete all but one of the lines"
        return Question("repeated_line", "location", text, (add,))
    once = answer("count the units once, as in a log of status changes", repeated_lines="once")
    return Question("repeated_line", "", f"{text}, which may be the same units", (once, add))


def _time_of(rows: Iterable[ImportRow]) -> int | None:
    return min(filter(None, [row.about.occurred_at_us for row in rows]), default=None)


def _sum_of(rows: Iterable[ImportRow]) -> int:
    return sum([row.quantity for row in rows if not row.column and not is_total(row.sku)])
