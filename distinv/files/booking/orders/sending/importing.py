"""State of an import of orders: accept or reject each order, and tally its lines."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache, partial
from hashlib import sha256
from itertools import batched

from attrs import evolve
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api import query_builders
from distinv.errors import (
    InvalidLocation,
    InvalidRequest,
    PermissionDenied,
    TooManyLines,
    UnknownItem,
    UnknownLocation,
)
from distinv.files.booking.documents.continued import continue_spans
from distinv.files.booking.documents.sales import Sales, line_reference
from distinv.files.booking.history.marks import DocumentMark
from distinv.files.booking.history.reimport import id_after_undos
from distinv.files.booking.jobs.first_pass import FirstPass
from distinv.files.booking.jobs.importing import Import
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.comparing.order_builder import OrderBuilder
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.comparing.shipping import Shipping
from distinv.files.booking.orders.comparing.unlisted_items import UnlistedItems
from distinv.files.booking.orders.reading.daily_numbers import PlainReceipt, plain_receipts
from distinv.files.booking.orders.reading.first_pass import OrderPass
from distinv.files.booking.orders.reading.line_roles import Role
from distinv.files.booking.orders.reading.order import (
    FileOrder,
    as_returned_units,
    sale_named,
)
from distinv.files.booking.orders.sending.commands import OrderCommands
from distinv.files.booking.stock.kits import rows_of_parts
from distinv.files.booking.stock.names import Problem
from distinv.files.booking.stock.rights import lacking_right
from distinv.files.questions import answer
from distinv.files.reading.rows.import_rows import WAITING, ImportRow, Stage, key_of
from distinv.files.reading.rows.spans import RETURN_OF
from distinv.import_report import ImportReport
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import Count, Question, datetime_of

_STAYS_BACK = Message("orders whose goods have come back were not sold again")
_PREFIX_CHARS = 100


class OrderImport(Import):
    """An import whose commands are identified by their order, and not by their place in a file."""

    first_pass: OrderPass

    def _first_pass(self) -> FirstPass:
        """Check the prefix, and create a reader that groups the lines by order."""
        self.prefix = self._table.options.order_prefix
        if not is_text(self.prefix, _PREFIX_CHARS, 0):
            raise InvalidRequest(
                Message(
                    "reference_prefix must be a string of at most {limit} characters",
                    limit=_PREFIX_CHARS,
                )
            )
        self._item_problems: Mapping[str, Problem] = {}
        self._location_problems: Mapping[str, Problem] = {}
        self._deleted_skus: set[str] = set()
        self._deleted_locations: set[str] = set()
        self._remaining: list[FileOrder] | None = None
        """For unnumbered sales, the lines that no other file has booked."""
        self._plain_receipts: Mapping[str, PlainReceipt] = {}
        self._file_id = self._first_file_id()
        today = datetime_of(self._backend.clock_us()).date()
        first_pass = OrderPass(
            self._table, self.kind, self.tally, self._spool, self._file_id, today
        )
        self.statuses = first_pass.statuses
        return first_pass

    def _first_file_id(self) -> str:
        """Return a short id of the file. Unlike `import_id`, it stays the same after an undo."""
        digest = self._table.digest
        chosen_id = self._run.import_id
        # Only an id that the user has chosen makes an equal file count as other sales. The live
        # page's random id does not, and neither does `HASH~2`, which the file gets after an undo.
        if not chosen_id or self._run.upload.is_id_random or chosen_id.partition("~")[0] == digest:
            return digest
        return sha256(chosen_id.encode()).hexdigest()[:16]

    def validate(self, stocktake: Count | None) -> None:
        """Check the names, and set up the parts that depend on the whole file."""
        super().validate(stocktake)
        self._names.check_ignored_branches()
        self.ledger = BookedOrders(
            self._backend, self.first_pass.references, has_locations=self.first_pass.has_locations
        )
        self.shipping = Shipping(self.first_pass, self.ledger, self.import_id)
        self.unlisted = UnlistedItems(self.first_pass, self._names, self.ledger)
        self._builder = OrderBuilder(
            self.first_pass,
            self.ledger,
            self.shipping,
            self.unlisted,
            self._names,
            self._item_problems,
            self._converted,
        )
        self.dating_lines = self._builder.dating_lines
        self.commands = OrderCommands(
            self.import_id,
            self.kind,
            self.unlisted.skus_of,
            self.mark_of,
            self.file_mark,
            self._run.happened,
        )

    def _reject_names(self, items: Mapping[str, Problem], locations: Mapping[str, Problem]) -> None:
        """Only remember the problems, until it is clear which orders need a command.

        An order that was booked before may name an item that has been deleted since.
        """
        self._item_problems = items
        self._location_problems = locations

    def report(self, *, dry_run: bool) -> ImportReport:
        """Return the report, including how each status was treated."""
        report = super().report(dry_run=dry_run)
        assert report.layout is not None
        layout = evolve(
            report.layout,
            unnumbered_sales=self.first_pass.is_unnumbered or None,
            unlisted_items=tuple(sorted(self.unlisted.chosen)),
        )
        return evolve(
            report,
            statuses=self.statuses.counts(),
            waiting_changes=self.figures.waiting_changes(),
            layout=layout,
            notes=(*report.notes, *self.unlisted.notes()),
            questions=(*report.questions, *self.unlisted.questions()),
        )

    @property
    def skips_unclear_orders(self) -> bool:
        """Whether a question about a count rejects only its order. The live page asks first."""
        if self.is_attended or self.first_pass.is_unnumbered:
            return False
        return self._run.on_error == "skip"

    # --- orders ---------------------------------------------------------------------------------

    def references(self) -> set[str]:
        """Return the references of the file's orders, and of the sales that they may return."""
        found = self.first_pass
        # A reference such as `17-R` implies the sale 17.
        implied_sales = {
            sale_named(reference, stated=None, prefix=self.prefix) for reference in found.references
        }
        return {*found.references, *found.emptied, *found.sales, *implied_sales} - {""}

    def all_rows(self) -> Iterator[ImportRow]:
        """Yield the rows as they were read, including those without units."""
        yield from rows_of_parts(self._spool, self._names.kits)
        for rows in self.first_pass.emptied.values():
            yield from rows_of_parts(rows, self._names.kits)

    async def recognize(self) -> None:
        """Compare unnumbered sales with those of other files. Raises AnswerNeeded.

        Call this after `ledger` is loaded, and before `orders`.
        """
        if self.first_pass.daily_numbers:
            self._plain_receipts = await plain_receipts(
                self._backend, self.first_pass.daily_numbers
            )
            await self.ledger.load({each.reference for each in self._plain_receipts.values()})
        if not self.first_pass.is_unnumbered:
            return
        backend = self._backend
        orders = await backend.run_blocking(lambda: list(self._orders_in_file()))
        valid = [order for order in orders if not self._has_wrong_name(order)]
        rows = [row for order in valid for row in _changes_of(order)]
        sales = await backend.run_blocking(
            partial(Sales, backend, self._table, rows, self._names.kits)
        )
        if self._file_id != self._table.digest:  # A new id means further goods.
            self.plan = await backend.run_blocking(sales.as_new)
        else:
            self._file_id = await sales.file_id(self._file_id)
            is_whole = len(valid) == len(orders) and not self.tally.rejected
            self.plan = await sales.plan(self._file_id, is_whole=is_whole)
            if self._file_id != self._table.digest and not self._run.import_id:
                self.import_id, _ = await id_after_undos(backend, self._file_id, "orders")
        await sales.resume(self.plan, self._file_id)
        continue_spans(self._table, self.plan)
        self.tally.accept(self.plan.booked_lines(), replayed=True)
        self._remaining = await backend.run_blocking(lambda: list(self._rest_of(orders)))
        await self.ledger.load({order.reference for order in self._remaining} - self.references())

    def _has_wrong_name(self, order: FileOrder) -> bool:
        return any(map(self.is_misnamed, order.of("sold", "return")))

    def is_misnamed(self, row: ImportRow) -> bool:
        """Return whether a row's item or location cannot be booked, as after its deletion."""
        return row.sku in self._item_problems or row.location in self._location_problems

    def _rest_of(self, orders: Iterable[FileOrder]) -> Iterator[FileOrder]:
        """Yield what remains to be booked of each line, under the file's final id."""
        for order in orders:
            line = int(order.reference.rpartition(":")[2])
            rest = self.plan.rest_of(line)
            if rest == []:
                continue
            if changes := [row for row in rest or () if row.quantity]:
                is_returned = "returned" in order.rows
                order.rows = {}
                for row in changes:
                    role: Role = "sold" if row.quantity < 0 else "return"
                    if is_returned and role == "return":
                        row = as_returned_units(row)
                    order.add(role, replace(row, quantity=abs(row.quantity)))
            order.rename(line_reference(self.prefix, self._file_id, line))
            yield order

    def _id_of_documents(self) -> str:
        return self._file_id if self.first_pass.is_unnumbered else ""

    def orders(self) -> Iterator[FileOrder]:
        """Yield the valid orders, and reject or ignore all other lines.

        Call this only once, after `recognize`.
        """
        return self._orders_in_file() if self._remaining is None else iter(self._remaining)

    def _orders_in_file(self) -> Iterator[FileOrder]:
        self._builder.settle_unreadable_lines()
        for reference, rows in self._builder.rows_by_order():
            order = self._builder.order_of(reference, rows)
            # The order is rejected anyway, but checking its names reports all its errors at once.
            if reference in self.tally.invalid_orders:
                self._reject_wrong_names(order)
                self.reject_order(order)
                continue
            self.unlisted.note_if_unrecorded(order)
            if self._names.kits:
                self._builder.replace_kits(order)
            receipt = self._plain_receipts.get(reference)
            if receipt and not receipt.is_alone:
                self._settle_merged_receipt(order, receipt)
            elif order.rows or order.emptied:
                if receipt:
                    order.rename(receipt.reference)
                    self.statuses.add_name(reference, receipt.reference)
                self.shipping.place(order)
                waiting = {row.line: row for row in order.of("sold") if row.stage == WAITING}
                self.statuses.waiting.update(map(self.statuses.judge, waiting.values()))
                subjects = order.reference, RETURN_OF + order.reference
                for question in filter(None, map(self._run.unclear_orders.get, subjects)):
                    emptied = [line.row.line for line in order.emptied]
                    self.first_pass.ask(reference, [*order.lines, *emptied], question)
                if reference in self.tally.invalid_orders:
                    self._reject_wrong_names(order)
                    self.reject_order(order)
                else:
                    yield order

    def _settle_merged_receipt(self, order: FileOrder, receipt: PlainReceipt) -> None:
        """Skip a receipt that is booked together with those of other days, and cannot change."""
        if order.units("sold") == receipt.sold or self._table.options.changed_orders == "skip":
            self.tally.accept(order.lines, replayed=True)
            return
        text = Message(
            "receipt {reference!r} was booked with other lines, and together with other days; "
            "book the change by hand",
            reference=order.reference,
        )
        leave = answer(Message("leave such receipts as they are booked"), changed_orders="skip")
        self.first_pass.ask(
            order.reference, order.lines, Question("changed_order", "", text, (leave,))
        )

    # --- outcomes -------------------------------------------------------------------------------

    def reject_order(self, order: FileOrder) -> None:
        """Reject all lines of an order, so that the file of rejected lines has the whole order."""
        text = Message("this order has an error in another line; correct that line first")
        for line in [*order.lines, *self.first_pass.status_lines.get(order.reference, ())]:
            self.tally.reject(line, InvalidRequest.code, text)

    def _reject_wrong_names(self, order: FileOrder, sale: Sequence[ImportRow] = ()) -> bool:
        """Reject the sales and returns with a wrong item or location. Return whether any has."""
        if not self._item_problems and not self._location_problems:
            return False
        has_wrong_name = False
        for row in [*self._not_booked(order), *order.of("return"), *sale]:
            problem = self._item_problems.get(row.sku) or self._location_problems.get(row.location)
            # `keep_if_emptied` adds a row of 0 units for an unlisted SKU. That row is never sold,
            # so its unknown SKU must not reject the order.
            is_placeholder = not row.quantity and row.sku in self.unlisted.chosen
            if problem and not is_placeholder:
                self.unlisted.note_rejected(row.sku)
                self.tally.reject(row.line, *problem)
                has_wrong_name = True
        return has_wrong_name

    def _not_booked(self, order: FileOrder) -> list[ImportRow]:
        """Return the sold rows that the ledger lacks. The others may name a deleted item."""
        kept = order.units("sold")
        unsold = kept - self.ledger.balance(order.reference).match_sales(kept, kept)
        return [row for row in order.of("sold") if unsold[key_of(row)] or not row.quantity]

    async def without_deleted(self, rows: Sequence[ImportRow]) -> list[ImportRow]:
        """Leave out the rows that name a deleted item or location, and remember those names.

        Only goods that come back are looked up, because their names need not be in the file.
        """
        levels = sorted({key_of(row) for row in rows if row.quantity < 0 and not self._exists(row)})
        for part in batched(levels, LIMITS.lines_per_command):
            skus, locations = zip(*part, strict=True)
            query = query_builders.unknown(sorted(set(skus)), sorted(set(locations)))
            unknown = await self._backend.query(query)
            self._deleted_skus.update(unknown.skus)
            self._deleted_locations.update(unknown.locations)
        return [row for row in rows if not self._is_deleted(row)]

    def _exists(self, row: ImportRow) -> bool:
        """Return whether reading the file has already found a row's item and location."""
        return self._names.is_item(row.sku) and row.location in self._names.existing_locations

    def _is_deleted(self, row: ImportRow) -> bool:
        return row.sku in self._deleted_skus or row.location in self._deleted_locations

    def _reject_deleted(self, order: FileOrder, plan: OrderPlan) -> None:
        """Reject an order whose goods cannot come back, before its sale is booked without that."""
        if row := next(filter(self._is_deleted, plan.moved_back()), None):
            is_item = row.sku in self._deleted_skus
            text = Message(
                "order {reference!r} was booked with {name!r}, which no longer exists; delete the "
                "order's lines, and book any change by hand",
                reference=order.reference,
                name=row.sku if is_item else row.location,
            )
            code = UnknownItem.code if is_item else UnknownLocation.code
            for line in order.lines:
                self.tally.reject(line, code, text)

    def accept_or_reject(self, order: FileOrder, plan: OrderPlan) -> bool:
        """Return whether the plan can be sent, and otherwise reject the order."""
        rejected_before = len(self.tally.rejected)
        has_wrong_name = self._reject_wrong_names(order, plan.sale)
        # A mistyped SKU makes an order look changed, so the question would mislead.
        if plan.question is not None and not has_wrong_name:
            self.first_pass.ask(order.reference, order.lines, plan.question)
        self._reject_forbidden_returns(plan)
        if not has_wrong_name:
            self._reject_deleted(order, plan)
        # A sale that has already happened is booked even at a location that must not sell.
        if not self._run.happened:
            self._reject_unsellable(order, plan)
        if size_error := self.commands.size_error(plan):
            for row in plan.sale or order.of("sold"):
                self.tally.reject(row.line, TooManyLines.code, size_error)
        if len(self.tally.rejected) == rejected_before:
            return True
        self.reject_order(order)
        return False

    def _reject_forbidden_returns(self, plan: OrderPlan) -> None:
        """Reject the returns without a sale to reverse, if the caller may not receive goods."""
        if self._claims is None or self._claims.may("receive"):
            return
        for back in plan.back:
            if back.seq is None and back.row and back.adds_stock:
                self.tally.reject(
                    back.row.line, PermissionDenied.code, lacking_right(self._claims, "receive")
                )

    def _reject_unsellable(self, order: FileOrder, plan: OrderPlan) -> None:
        """Reject the lines that would sell from a location such as a quarantine."""
        for row in [*plan.sale, *_newly_waiting(order, plan)]:
            if row.location in self._names.unsellable:
                text = Message(
                    "location {location!r} is not sellable; choose another location for this order",
                    location=row.location,
                )
                self.tally.reject(row.line, InvalidLocation.code, text)

    def settle(self, order: FileOrder, plan: OrderPlan) -> None:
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
                self.tally.replayed += 1  # The ledger already had this line.

    def unsettle(self, order: FileOrder) -> None:
        """Take the lines of a settled order out of the tally, because it is planned again."""
        for line in order.lines:
            if line in order.applied:
                self.tally.applied -= 1
            elif self.tally.ignored.pop(line, None) is None:
                self.tally.replayed -= 1

    def count_reserving(self, plan: OrderPlan) -> None:
        """Add an applied change of a backorder to the report."""
        if plan.reserving:
            self.figures.add_waiting(plan.reserving.units_before, plan.reserving.units)

    def mark_of(self, row: ImportRow) -> DocumentMark:
        return _at_stage(super().mark_of(row), row.stage)

    def level_of(self, order: FileOrder) -> LevelKey | None:
        """Choose a level for the entry that records a cancelled order, if it names a valid one."""
        rows = order.of("cancelled", "returned") + [line.row for line in order.emptied]
        levels = [
            key_of(row)
            for row in rows
            if self._names.is_item(row.sku) and row.location not in self._location_problems
        ]
        return min(levels, default=None)


@lru_cache(256)
def _at_stage(mark: DocumentMark, stage: Stage | None) -> DocumentMark:
    """Most rows have one of a few marks, and copying one takes longer than finding it."""
    return mark._replace(stage=stage or "")


def _newly_waiting(order: FileOrder, plan: OrderPlan) -> list[ImportRow]:
    if plan.reserving is None:
        return []
    added = plan.reserving.units - plan.reserving.units_before
    return [row for row in order.of("sold") if key_of(row) in added]


def _changes_of(order: FileOrder) -> Iterator[ImportRow]:
    """Yield the sales and returns of an order, each with its change of stock as its quantity."""
    for row in order.of("sold"):
        yield replace(row, quantity=-row.quantity)
    yield from order.of("return")
    if order.is_cancelled:  # Another file may have booked this sale.
        yield from [replace(row, quantity=0) for row in order.of("cancelled", "returned")]
