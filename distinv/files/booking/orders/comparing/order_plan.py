"""The plan that makes the ledger agree with an order in a file."""

from collections import Counter
from collections.abc import Sequence, Set

from attrs import Factory, define
from msgspec import Struct
from msgspec.structs import replace

from distinv.api.arguments import with_defaults
from distinv.files.booking.history.backorders import WaitingMemo, WaitingOrder
from distinv.files.booking.history.quantities import are_equal, units_of
from distinv.files.booking.orders.books.take_back import TakeBack
from distinv.files.booking.orders.reading.order import FileOrder, earliest_time
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import MEMO_BYTES_PER_LINE
from distinv.model import Question


class Reserving(Struct, frozen=True):
    """An order's backorder before and after a plan."""

    reference: str
    before: WaitingOrder | None
    units: Counter[LevelKey]
    """The units that wait afterwards."""
    memo: WaitingMemo

    @property
    def units_before(self) -> Counter[LevelKey]:
        return self.before.units if self.before else Counter()

    @property
    def growth(self) -> int:
        """The change of size, as `Limits.reservations_max` counts it."""
        size = _size_of(self.units, self.memo)
        return size - _size_of(self.before.units, self.before.memo) if self.before else size


def _size_of(units: Counter[LevelKey], memo: WaitingMemo) -> int:
    return len(units) + len(memo.encode()) // MEMO_BYTES_PER_LINE if units else 0


@define
class OrderPlan:
    """The commands that an order still needs. `next_step` has their sequence."""

    sale: Sequence[ImportRow] = ()
    is_amendment: bool = False
    """Whether the sale adds to an earlier sale or reservation of the order."""
    back: list[TakeBack] = Factory(list)
    question: Question | None = None
    ignored: dict[int, str] = Factory(dict)
    """The lines that need no command and never had one, each with the reason."""
    exhausted: Set[int] = frozenset()
    """Seqs of the sales of which the plan leaves nothing."""
    leaving_now: Set[int] = frozenset()
    """The lines whose units are subtracted as of now, whatever their dates; see `restocking`."""
    stays_back: bool = False
    """Whether the file lists the order as sold, although all of it has been taken back."""
    reserving: Reserving | None = None

    @classmethod
    def ignoring(cls, order: FileOrder, reason: str) -> OrderPlan:
        """Return a plan that books nothing, and reports all lines of the order as ignored."""
        return cls(ignored=dict.fromkeys(order.lines, reason))

    @property
    def is_settled(self) -> bool:
        """Whether the order needs neither a command nor an answer."""
        return not self.sells_or_reserves and not self.back and self.question is None

    @property
    def sells_or_reserves(self) -> bool:
        if self.reserving and not are_equal(self.reserving.units, self.reserving.units_before):
            return True
        return bool(self.sale)

    @property
    def conversions(self) -> list[TakeBack]:
        """The units that were sold before they left, and are to be reserved instead."""
        return [back for back in self.back if back.cause == "unshipped"]

    @property
    def fulfills(self) -> bool:
        """Whether the sale ships a reservation, and so needs no stock."""
        return bool(self.reserving and (self.reserving.before or self.conversions))

    def next_step(self) -> OrderPlan:
        """Return the part of the plan for one command.

        A conversion comes first, then the sale with the reservation, and then the other goods that
        come back, which may need the seq of that sale.
        """
        if self.reserving and self.conversions:
            units = self.reserving.units + units_of(self.sale)
            return OrderPlan(back=self.conversions, reserving=replace(self.reserving, units=units))
        if self.sells_or_reserves:
            return OrderPlan(self.sale, self.is_amendment, reserving=self.reserving)
        return self

    def dated_sale(self) -> Sequence[ImportRow]:
        """Return the sale as it is booked: a row without a time has the earliest of the others."""
        undated = [row for row in self.sale if row.about.occurred is None]
        if len(undated) in (0, len(self.sale)):
            return self.sale
        common = Metadata(occurred=earliest_time(self.sale))
        return [
            row if row.is_placed else replace(row, about=with_defaults(row.about, common))
            for row in self.sale
        ]

    def moved_back(self) -> list[ImportRow]:
        return [back.as_negative_sale() for back in self.back]
