"""One atomic change of an order's reservations, and the memo that goes with it. No I/O."""

from msgspec.structs import replace

from distinv.api import calls
from distinv.api.builders.base import Call
from distinv.api.memos import set_memo
from distinv.checkout.baskets import Basket, joined, negated, summed, without
from distinv.checkout.memo import Memo
from distinv.checkout.orders import Order
from distinv.model import Reservation, datetime_of

Operations = list[Call[Reservation]]


class OrderChange:
    def __init__(self, order: Order, *, happened: bool = False) -> None:
        self.order = order
        self.happened = happened
        """Whether the change reports goods that have left."""
        self._changes: Operations = []
        self._creations: Operations = []
        self._new_lines: dict[int, Basket] = {}
        self._fulfilled: dict[int, Basket] = {}
        self._committing: set[int] = set()

    def set_lines(self, reservation: Reservation, lines: Basket) -> None:
        """Replace the open lines of a reservation, or release it if there are none."""
        if not lines:
            self._changes.append(calls.release(reservation))
        elif lines != self.lines_of(reservation):
            # The writer checks the version, and this change may already have shipped some lines.
            self._changes.append(calls.amend(reservation.id, lines))
        self._new_lines[reservation.id] = lines

    def commit(self, reservation: Reservation) -> None:
        self._changes.append(calls.commit(reservation))
        self._committing.add(reservation.id)

    def fulfill(self, reservation: Reservation, part: Basket, time_us: int | None) -> None:
        if not part:
            return
        rest = without(reservation.lines, part)
        fulfill = calls.fulfill(
            reservation,
            part if rest else None,  # Listing all lines again could exceed a command's limit.
            occurred_at=None if time_us is None else datetime_of(time_us),
            happened=self.happened,
        )
        self._changes.append(fulfill)
        self._new_lines[reservation.id] = rest
        self._fulfilled[reservation.id] = part

    def create(self, operation: Call[Reservation]) -> None:
        self._creations.append(operation)

    def lines_of(self, reservation: Reservation) -> Basket:
        """Return the lines that stay open after this change."""
        return self._new_lines.get(reservation.id, reservation.lines)

    @property
    def shipped(self) -> Basket:
        return joined(self._fulfilled.values())

    @property
    def is_empty(self) -> bool:
        return not (self._changes or self._creations)

    @property
    def ends_order(self) -> bool:
        """Whether nothing but carts stays open."""
        return not (self._creations or self._staying())

    def operations(self, memo: Memo | None) -> Operations:
        """Return the operations, with those that store a new memo."""
        if memo is None:
            return self._changes + self._creations
        data = memo.encode()
        updates = [set_memo(holder, data) for holder in self._memo_holders()]
        if self.ends_order:
            return updates + self._changes  # An ended reservation cannot get a memo.
        operations = self._changes + updates
        for creation in self._creations:
            operations += [creation, set_memo(None, data)]
        return operations

    def next_memo(self) -> Memo | None:
        """Return the memo that invariant 6 requires, or None if no new one is needed."""
        order = self.order
        uncovered = self._uncovered()
        memo = replace(
            order.memo,
            carried=self._shipped_outside(uncovered),
            reversals_to=order.reversals_to,
            dispute=order.dispute,
        )
        if memo == Memo():
            return None  # The open reservations show everything, as they do for most orders.
        if not self._is_lacking_somewhere(memo):
            return None
        open_ids = tuple(sorted(reservation.id for reservation in uncovered))
        return replace(memo, number=memo.number + 1, last_id=order.last_id, open_ids=open_ids)

    def _shipped_outside(
        self, reservations: list[Reservation]
    ) -> tuple[tuple[str, int, str | None], ...]:
        """Return the shipped units that some reservations will not show, as rows of a memo."""
        units = self.order.shipped + self.shipped
        for reservation in reservations:
            units += negated(reservation.fulfilled + self._fulfilled.get(reservation.id, ()))
        return tuple((line.sku, line.quantity, line.location) for line in summed(units))

    def _is_lacking_somewhere(self, memo: Memo) -> bool:
        """Return whether a reservation that must hold this memo does not hold it yet."""
        if self._creations:
            return True
        up_to_date = self.order.memo_holders if memo == self.order.memo else ()
        return any(holder not in up_to_date for holder in self._memo_holders())

    def _uncovered(self) -> list[Reservation]:
        """Return the reservations whose shipped units the next memo leaves out."""
        reservations = [*self.order.open, *self.order.spare_carts]
        if self.ends_order:
            return reservations  # Those that end together are archived together.
        return [reservation for reservation in reservations if self.lines_of(reservation)]

    def _memo_holders(self) -> list[int]:
        if self.ends_order:
            return [row.id for row in self.order.open if row.state != "held"]
        return self._staying()

    def _staying(self) -> list[int]:
        """Return the existing reservations that will be committed or waiting."""
        return [
            reservation.id
            for reservation in self.order.open
            if self.lines_of(reservation)
            if reservation.state != "held" or reservation.id in self._committing
        ]
