"""Warn of orders that were cancelled after they were shipped.

A cancelled order is not sold. That is right for a shipped one only if its parcel has come back,
which the file does not say.
"""

from __future__ import annotations

from collections.abc import Iterable

from distinv._util.messages import Message, join_messages
from distinv.files.doubts import ALREADY_IN_STOCK
from distinv.files.orders.order import FileOrder
from distinv.files.orders.statuses import OrderStatuses
from distinv.files.questions import answer
from distinv.files.reading.import_rows import ImportRow
from distinv.model import Question

_NAMES_SHOWN = 20


def shipped_cancellations_doubt(
    orders: Iterable[FileOrder], statuses: OrderStatuses
) -> Question | None:
    """Return the doubt about those of the orders that are both cancelled and shipped, if any."""
    rows: list[ImportRow] = []
    for order in orders:
        if order.is_cancelled:
            rows += filter(statuses.is_cancelled_after_shipping, order.of("cancelled"))
    if not rows:
        return None
    text = Message(
        "these orders were cancelled after they were shipped, and are treated as not sold: "
        "{orders}. If their goods have not come back, the stock may be too high. In that case, "
        "count these items after the import: {skus}",
        orders=_listed(row.about.reference for row in rows),
        skus=_listed(row.sku for row in rows),
    )
    return Question(ALREADY_IN_STOCK, "", text, (answer(Message("book these lines anyway")),))


def _listed(names: Iterable[str]) -> Message:
    """List the first few distinct names."""
    distinct = [repr(name) for name in dict.fromkeys(names)]
    if len(distinct) > _NAMES_SHOWN:
        return join_messages(", ", [*distinct[:_NAMES_SHOWN], "…"])
    return join_messages(", ", distinct)
