"""Cancel the lines that were refunded before their goods left.

A meaning of `refunded`, such as "sold", says what becomes of the goods that a customer has
received. It does not cover those that are still on the shelf.
"""

from collections.abc import Sequence

from distinv._util.messages import Message
from distinv.files.booking.orders.books.ledger import BookedOrders
from distinv.files.booking.orders.comparing.shipping import Shipping
from distinv.files.booking.orders.reading.first_pass import OrderPass
from distinv.files.booking.orders.reading.line_roles import Verdict, verdict_of
from distinv.files.booking.orders.reading.order import FileOrder
from distinv.files.questions import answer
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.model import Question


class Refunds:
    """Call `judge` for each line, and `ask` for each order that is built from the verdicts."""

    def __init__(self, first_pass: OrderPass, ledger: BookedOrders, shipping: Shipping) -> None:
        self._first_pass = first_pass
        self._statuses = first_pass.statuses
        self._ledger = ledger
        self._shipping = shipping
        self._answers = first_pass.table.options.came_back or {}
        self._has_refunds = any(status.is_full_refund for status in self._statuses.of_file())

    def judge(self, row: ImportRow, order_rows: Sequence[ImportRow]) -> Verdict:
        """Return a line's verdict, which cancels it if it was refunded while it waited."""
        verdict = self._statuses.judge(row)
        if not self._has_refunds or not verdict.is_refunded:
            return verdict
        is_ordered = not row.column and bool(row.quantity or row.written)
        if verdict.line.counts_returns and not is_ordered:
            return verdict  # The line only reports a return.
        reference = row.about.reference
        if not self._shipping.says_whether_shipped(row):
            if verdict.line.counts_returns:
                return verdict  # The returned units say more than the status.
            is_released = self._ledger.is_cancelled(reference) or self._is_on_shelf(reference)
            if verdict.role != "sold" or not is_released:
                return verdict
        elif not self._shipping.is_unshipped(row, order_rows):
            return verdict
        statuses = [
            status._replace(meaning="cancelled") if status.is_full_refund else status
            for status in verdict.statuses
        ]
        return verdict_of(tuple(statuses), verdict.line)

    def _is_on_shelf(self, reference: str) -> bool:
        return self._answers.get(reference) == "yes" and reference in self._ledger.waiting

    def ask(self, order: FileOrder) -> None:
        """Ask about a waiting order whose only status is now a refund that counts as sold."""
        reference = order.reference
        if not self._has_refunds or reference in self._answers:
            return
        if reference not in self._ledger.waiting:
            return
        for row in order.of("sold"):
            verdict = self._statuses.judge(row)
            is_unclear = verdict.is_refunded and not verdict.line.counts_returns
            if is_unclear and not self._shipping.says_whether_shipped(row):
                self._first_pass.ask(reference, [row.line], _question(reference))


def _question(reference: str) -> Question:
    text = Message(
        "order {reference!r} was waiting and is now refunded, and the file does not say whether it "
        "was shipped first",
        reference=reference,
    )
    release = Message("release the order, because its goods are on the shelf")
    subtract = Message("subtract its goods, because they have left")
    answers = (
        answer(release, came_back={reference: "yes"}),
        answer(subtract, came_back={reference: "no"}),
    )
    return Question("on_shelf", reference, text, answers)
