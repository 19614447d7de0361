"""Leave the lines of SKUs that are not items, such as a carrier bag, out of their orders.

The sale's note names these SKUs, so the order does not look changed once they have become items.
An order without any other items gets a ledger entry of 0 units with that note.
Amendments and other programs' sales have no such note. For them, the option keeps covering an item
whose first ledger entry is later than the order's sale.
"""

from collections.abc import Collection, Sequence
from functools import partial

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.files.booking.history.marks import ImportMark
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.reading.days import may_be_same_order
from distinv.files.booking.orders.reading.first_pass import OrderPass
from distinv.files.booking.orders.reading.order import ORDERED, FileOrder
from distinv.files.booking.stock.names import Names
from distinv.files.questions import answer
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.model import Question

_LEFT_OUT = Message("of unlisted items")
_SKUS_SHOWN = 100
_SKUS_MAX = 10_000
"""Maximum number of SKUs in an answer, well below what a layout can hold."""


class UnlistedItems:
    """Applies the option `unlisted_items` to one file, and offers it for further SKUs."""

    def __init__(self, first_pass: OrderPass, names: Names, ledger: BookedOrders) -> None:
        self._first_pass = first_pass
        self._names = names
        self._ledger = ledger
        self.chosen = frozenset(first_pass.table.options.unlisted_items or ())
        self._rejected: set[str] = set()
        self._left_out: dict[str, list[ImportRow]] = {}
        """The rows that were left out of each order."""
        self.unrecorded: list[str] = []
        """The orders that have only unlisted items, and no entry that says so."""
        self._first_entries: dict[str, tuple[int, int]] = {}
        """The time and seq at which each chosen SKU that is now an item entered the ledger."""

    async def load(self, backend: Backend) -> None:
        """Find out since when the chosen SKUs that have become items are in use."""
        # A kit has no ledger entries, so only the notes show which orders were booked without it.
        skus = sorted(self.chosen - self._names.kits.keys())
        listed = [sku for sku in skus if self._names.items.get(sku)]
        stamps = await backend.run_each(_first_entry, listed)
        self._first_entries = dict(zip(listed, stamps, strict=True))

    def _listed_since_sale(self, reference: str, rows: Sequence[ImportRow]) -> set[str]:
        """Return the chosen SKUs among the rows that came into use after the order was sold."""
        skus = {row.sku for row in rows if row.sku in self._first_entries}
        sales = self._ledger.balance(reference).sold_by if skus else []
        if not sales:
            return set()
        return {sku for sku in skus if (sales[0].time_us, sales[0].seq) < self._first_entries[sku]}

    def _is_unlisted(self, sku: str) -> bool:
        """Return whether a code is neither an item, nor a barcode or name that several share."""
        names = self._names
        return names.is_new(sku) and not names.barcodes.get(sku) and sku not in names.by_name

    def _recorded(self, reference: str, rows: Sequence[ImportRow]) -> set[str]:
        """Return the SKUs in an order's entries of 0 units, unless its number has been reused."""
        skus: set[str] = set()
        for mark in self._ledger.unlisted_marks(reference):
            days = {row.day for row in rows} - {""}
            if not days or any(may_be_same_order(day, mark.day, is_fixed=False) for day in days):
                skus.update(mark.unlisted)
        return skus

    def _skus_to_leave_out(self, reference: str, rows: Sequence[ImportRow]) -> set[str]:
        skus: set[str] = set()
        if self.chosen:
            skus = set(filter(self._is_unlisted, self.chosen & {row.sku for row in rows}))
            # A bag that has become an item stays out of the orders that were booked without it.
            # Otherwise, they would all look changed.
            skus |= self._listed_since_sale(reference, rows)
        for code in self._ledger.unlisted_items(reference) | self._recorded(reference, rows):
            skus.add(self._first_pass.skus.get(code, code))  # It may have become a barcode.
        if skus and self._ledger.has(reference):
            # An item may have been deleted since its sale, which must not be taken back.
            for units in self._ledger.balance(reference).sales.values():
                skus -= {sku for sku, _ in units}
        return skus

    def without(self, reference: str, rows: Sequence[ImportRow]) -> Sequence[ImportRow]:
        """Ignore the unlisted lines among some rows of an order, and return the other rows."""
        skus = self._skus_to_leave_out(reference, rows)
        if not skus:
            return rows
        statuses = self._first_pass.statuses
        kept = []
        for row in rows:
            # A cancelled line needs no item, and may be all that tells of the cancellation.
            if row.sku in skus and statuses.judge(row).role != "cancelled":
                self._left_out.setdefault(reference, []).append(row)
                self._first_pass.tally.ignore(row.line, _LEFT_OUT)
            else:
                kept.append(row)
        return kept

    def skus_of(self, reference: str) -> tuple[str, ...]:
        """Return the SKUs that were left out of an order."""
        if reference not in self._left_out:
            return ()
        return tuple(sorted({row.sku for row in self._left_out[reference]}))

    def ordered_rows(self, reference: str) -> list[ImportRow]:
        """Return the ordered lines that were left out."""
        judge = self._first_pass.statuses.judge
        return [row for row in self._left_out.get(reference, ()) if judge(row).role in ORDERED]

    def keep_if_emptied(self, order: FileOrder) -> None:
        """Add a row of 0 units if a booked order has lost its listed items, so a plan notices."""
        if order.rows or not self._ledger.has(order.reference):
            return
        if left_out := self.ordered_rows(order.reference):
            order.add("sold", replace(left_out[0], quantity=0))
            self._first_pass.tally.ignored.pop(left_out[0].line, None)

    def note_if_unrecorded(self, order: FileOrder) -> None:
        """Remember a valid order if no sale will name the items that were left out of it."""
        if "sold" in order.rows:
            return
        rows = self.ordered_rows(order.reference)
        unlisted = {row.sku for row in rows if self._is_unlisted(row.sku)}
        # An earlier import may have recorded these items, and one entry is enough.
        if unlisted - self._recorded(order.reference, rows):
            self.unrecorded.append(order.reference)

    def mark_of(self, reference: str, import_id: str) -> ImportMark:
        """Return the mark for the entry of an order in `unrecorded`."""
        day = self.ordered_rows(reference)[0].day
        return ImportMark(import_id, day, unlisted=self.skus_of(reference))

    def note_rejected(self, sku: str) -> None:
        """Remember the SKU of a rejected line, if an answer could leave it out."""
        if self._is_unlisted(sku) and sku not in self.chosen:
            self._rejected.add(sku)

    def questions(self) -> list[Question]:
        """Offer to leave out the rejected SKUs. The answer replaces the earlier one."""
        skus = sorted(self._rejected | self.chosen)
        if not self._rejected or len(skus) > _SKUS_MAX:
            return []
        text = Message(
            "these SKUs are not items, so their orders are rejected as a whole: {skus}",
            skus=_listed(self._rejected),
        )
        if not self._rejected.isdisjoint(self._names.file_names.products):
            text = Message(
                "{cause}. Leave out only lines that are no goods, and not a product that was "
                "renamed",
                cause=text,
            )
        label = Message("leave out just the lines of these items")
        return [Question("unlisted_items", "", text, (answer(label, unlisted_items=skus),))]

    def notes(self) -> list[str]:
        skus = {row.sku for rows in self._left_out.values() for row in rows}
        if not skus:
            return []
        return [Message("these items were left out of their orders: {skus}", skus=_listed(skus))]


async def _first_entry(backend: Backend, sku: str) -> tuple[int, int]:
    """Return the time and seq of an item's first ledger entry, or a later time than any."""
    listing = partial(query_builders.ledger, sku=sku, limit=1)
    async for page in paging.pages(backend, lambda after, limit: listing(after=after)):
        for entry in page:
            return time_us_of(entry.at), entry.seq
    return 1 << 63, 0


def _listed(skus: Collection[str]) -> str:
    shown = ", ".join(map(repr, sorted(skus)[:_SKUS_SHOWN]))
    if len(skus) <= _SKUS_SHOWN:
        return shown
    return Message("{units} and {count} more", units=shown, count=len(skus) - _SKUS_SHOWN)
