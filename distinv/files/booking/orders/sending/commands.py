"""Build the commands that sell an order, take its goods back, or record it as cancelled."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import groupby
from typing import NamedTuple

from attrs import frozen
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api import calls
from distinv.api.arguments import all_happened
from distinv.api.calls import Call
from distinv.errors import TooManyLines
from distinv.files.booking.history.backorders import WaitingMemo, WaitingOrder, changing
from distinv.files.booking.history.marks import DocumentMark, FileMark, ImportMark
from distinv.files.booking.history.quantities import units_of
from distinv.files.booking.jobs.importing import BATCH_BYTES
from distinv.files.booking.orders.books.ledger import order_key
from distinv.files.booking.orders.books.take_back import TakeBack
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.reading.order import FileOrder
from distinv.files.reading.rows.import_rows import LEFT, FileKind, ImportRow
from distinv.inventory.protocol.commands import (
    NO_METADATA,
    Adjust,
    LineRow,
    Metadata,
    Operation,
    Receive,
    Reverse,
    ReverseLines,
    SetMemo,
)
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import Accepted
from distinv.inventory.protocol.reasons import CORRECTION
from distinv.inventory.protocol.rules import LIMITS


class _Group(NamedTuple):
    """The properties that goods must share to come back in one operation."""

    seq: int | None
    """The command to reverse, or None to receive the goods."""
    location: str | None
    """The destination, or None if each unit returns to where it left."""
    about: Metadata


def _empty_entry(level: LevelKey, about: Metadata) -> Operation:
    """Return an adjustment of 0 units. A line cannot be 0, so two lines cancel out."""
    sku, location = level
    return Adjust((LineRow(sku, 1), LineRow(sku, -1)), location, about)


@lru_cache(16)
def _plain_note(import_id: str, file: FileMark) -> str:
    return ImportMark(import_id, document=DocumentMark(file=file)).note()


@lru_cache(256)
def _sale_note(
    import_id: str,
    day: str,
    is_amendment: bool,
    unlisted: tuple[str, ...],
    document: DocumentMark,
    text: str,
) -> str:
    """Return the note of a sold row. It is cached, because the orders of one day share it."""
    mark = ImportMark(
        import_id, day, is_amendment=is_amendment, unlisted=unlisted, document=document
    )
    return mark.note(text)


@frozen
class OrderCommands:
    """Every operation carries the import's mark, by which later imports and an undo find it."""

    import_id: str
    kind: FileKind
    unlisted_in: Callable[[str], tuple[str, ...]]
    """Returns the SKUs that were left out of the order with a reference."""
    mark_of: Callable[[ImportRow], DocumentMark]
    file: FileMark
    happened: bool = False

    def sale(self, plan: OrderPlan, key: str) -> Call[Accepted]:
        """Build the command that sells the planned rows of one order, and reserves the rest."""
        if not plan.sale:
            return calls.together(self._reserving(plan), key)
        if plan.fulfills:
            parcels = [(units_of(rows), about) for about, rows in self._marked(plan)]
            return calls.together(self._reserving(plan, parcels), key)
        rows = [replace(row, about=about) for about, alike in self._marked(plan) for row in alike]
        operations = [operation for operation, _ in self.kind.ops(rows, NO_METADATA)]
        operations = all_happened(operations, self.happened)
        return calls.together([*operations, *self._reserving(plan)], key)

    def _marked(self, plan: OrderPlan) -> Iterator[tuple[Metadata, Iterator[ImportRow]]]:
        """Yield the runs of sold rows that are alike, each with its metadata in the ledger."""
        sale = plan.dated_sale()
        # Lines whose statuses differ still leave in one parcel.
        common_day = sale[0].day if plan.fulfills else None

        def facts_of(row: ImportRow) -> tuple[Metadata, str, DocumentMark]:
            return row.about, row.day if common_day is None else common_day, self.mark_of(row)

        for (about, day, document), alike in groupby(sale, facts_of):
            unlisted = self.unlisted_in(about.reference)
            note = _sale_note(
                self.import_id, day, plan.is_amendment, unlisted, document, about.note
            )
            yield replace(about, note=note), alike

    def _reserving(
        self, plan: OrderPlan, parcels: Sequence[tuple[Counter[LevelKey], Metadata]] = ()
    ) -> list[Operation]:
        """Return the operations that change an order's backorder."""
        reserving = plan.reserving
        if reserving is None:
            return []
        reference = reserving.reference
        memo = reserving.memo
        if unlisted := self.unlisted_in(reference):
            memo = replace(memo, unlisted=unlisted)
        return changing(reserving.before, reserving.units, memo, self._about(reference), parcels)

    def _about(self, reference: str) -> Metadata:
        return Metadata(reference=reference, note=_plain_note(self.import_id, self.file))

    def shipping(
        self, order: WaitingOrder, rows: Sequence[ImportRow], since_us: int, key: str
    ) -> Call[Accepted]:
        """Build the command that ships all the rows of an order which the file does not list."""
        document = DocumentMark(since_us=since_us, stage=LEFT)
        memo = order.memo
        mark = ImportMark(self.import_id, memo.day, unlisted=memo.unlisted, document=document)
        parcel = order.units, replace(rows[0].about, note=mark.note())
        operations = changing(order, Counter(), memo, self._about(order.reference), [parcel])
        return calls.together(operations, key)

    def remembering(self, memos: Sequence[tuple[WaitingOrder, WaitingMemo]]) -> Call[Accepted]:
        """Build the command that gives waiting orders new memos."""
        operations = [
            SetMemo(order.id, memo.encode(), self._about(order.reference)) for order, memo in memos
        ]
        states = [(order.id, order.version) for order, _ in memos]
        return calls.together(operations, order_key("", [self.import_id, *states]))

    def taking_back(self, order: FileOrder, plan: OrderPlan, key: str) -> Call[Accepted]:
        """Build the command that takes goods back, with as few operations as possible."""
        groups: dict[_Group, list[TakeBack]] = {}
        operations: list[Operation] = []
        for back in plan.back:
            if not back.adds_stock:
                level = back.sku, back.location
                operations.append(_empty_entry(level, self._about_taking_back(order, back)))
                continue
            # A reversal puts goods back where they left, so it needs a location only if they return
            # elsewhere. A receipt (`seq` is None) always needs one.
            location = back.location if back.seq is None or back.changes_location else None
            group = _Group(back.seq, location, self._about_taking_back(order, back))
            groups.setdefault(group, []).append(back)
        groups_per_seq = Counter([group.seq for group in groups])
        for (seq, location, about), goods in groups.items():
            if seq is None:
                # There is no sale that can be reversed, for example because the inventory is
                # partitioned. The goods are received instead.
                lines = tuple([LineRow(back.sku, back.quantity) for back in goods])
                operations.append(Receive(lines, goods[0].location, about).without_record())
            elif seq in plan.exhausted and groups_per_seq[seq] == 1 and location is None:
                # `Reverse` is preferred because every server can book it, but it takes back all
                # that is left of the sale, with one reason and no destination. It does not fit a
                # sale of 5 units of which only 2 come back, or of which 2 are returned and 3 are
                # cancelled.
                operations.append(Reverse(seq, about))
            else:
                lines = tuple([LineRow(back.sku, back.quantity, back.sold_at) for back in goods])
                operations.append(ReverseLines(seq, lines, location, about=about))
        operations = all_happened(operations, self.happened)
        if plan.conversions:
            operations += self._reserving(plan)
        return calls.together(operations, key)

    def _about_taking_back(self, order: FileOrder, back: TakeBack) -> Metadata:
        """Return the metadata for goods that come back, either physically or only in the books."""
        reason = back.reason
        recorded_units = None if back.adds_stock else back.quantity
        # Only a return has a row, with a note and a time of its own. The other goods come back
        # because of a status, or because the order has shrunk.
        if back.row is None:
            document = DocumentMark(recorded_units=recorded_units)
            is_amendment = back.cause in ("amended", "unshipped")
            mark = ImportMark(self.import_id, is_amendment=is_amendment, document=document)
            if back.seq is None and back.is_correction:
                # A reversal has the time of its sale, but a receipt must be told that time.
                return Metadata(reason, order.reference, mark.note(), back.sold_us)
            return Metadata(reason, order.reference, mark.note(), back.moved_us)
        about = back.row.about
        unlisted = self.unlisted_in(order.reference)
        document = self.mark_of(back.row)._replace(recorded_units=recorded_units)
        if back.span is not None:  # The row's date is that of the sale.
            document = document._replace(dated_us=None)
        if back.returned_us:
            document = document._replace(since_us=self._since_us(order, back))
        mark = ImportMark(self.import_id, back.row.day, unlisted=unlisted, document=document)
        occurred = back.moved_us or about.occurred
        return Metadata(reason, order.reference, mark.note(about.note), occurred)

    def _since_us(self, order: FileOrder, back: TakeBack) -> int | None:
        """Return the start of a dated return's span. Only units that never left have one."""
        sold = [row for row in order.of("sold") if row.sku == back.sku]
        if back.moved_us == back.returned_us or not sold:
            return None
        return self.mark_of(sold[0]).since_us

    def cancelling(self, reference: str, level: LevelKey, key: str) -> Call[Accepted]:
        """Build the command that records an unsold order as cancelled, with an entry of 0 units."""
        note = ImportMark(self.import_id, is_cancellation=True).note()
        return calls.together([_empty_entry(level, Metadata(CORRECTION, reference, note))], key)

    def recording(self, marks: Mapping[str, ImportMark], level: LevelKey) -> Call[Accepted]:
        """Build the command that books an entry of 0 units with the mark of each order."""
        notes = [(reference, mark.note()) for reference, mark in marks.items()]
        operations = [
            _empty_entry(level, Metadata(CORRECTION, reference, note)) for reference, note in notes
        ]
        return calls.together(operations, order_key("", [level, *notes]))

    def size_error(self, plan: OrderPlan) -> Message | None:
        """Return an error message if a sale exceeds one command, and so cannot be atomic."""
        waiting = plan.reserving.units if plan.reserving else ()
        if len(plan.sale) + len(waiting) > LIMITS.lines_per_command:
            return Message(
                "an order can have at most {limit} lines; split it into several orders",
                limit=LIMITS.lines_per_command,
            )
        if sum([row.size_bytes for row in plan.sale]) <= BATCH_BYTES:
            return None  # Such an order always fits, so it need not be encoded.
        longest_key = "k" * LIMITS.key_chars
        try:
            self.sale(plan, longest_key).encode()
        except TooManyLines:
            return Message(
                "this order exceeds the limit of {limit} bytes; shorten its notes",
                limit=LIMITS.batch_bytes,
            )
        return None
