"""The goods that an upload may repeat, for the question "Are these rows already booked?"."""

from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from typing import NamedTuple

from distinv._util.messages import Message
from distinv.api.backend import Backend
from distinv.errors import InvalidRequest
from distinv.files.booking.documents.expected import INCOMING, RECEIVED
from distinv.files.booking.documents.records import record_named
from distinv.files.booking.documents.rules import REPEATED_FILE
from distinv.files.booking.history.booked_rows import BookedRow, entries_of
from distinv.model import TRANSIT, LedgerEntry, Question


class EarlierGoods(NamedTuple):
    units: dict[str, int]
    """The change of stock by SKU."""
    at: datetime | None
    """The time of the latest booking, unless that has been archived."""


async def earlier_goods(backend: Backend, question: Question) -> EarlierGoods | None:
    """Return the booked goods that a question is about, if it is about any."""
    if question.kind == REPEATED_FILE and isinstance(question.text, Message):
        rows: Sequence[BookedRow] = question.text.values.get("rows", ())  # type: ignore[assignment]
        changes = [(row.entry.sku, row.units) for row in rows]
        return _added_up(changes, [row.entry for row in rows])
    if question.kind != INCOMING:
        return None
    if question.subject.startswith(RECEIVED):
        entries = await entries_of(
            backend, [{"reference": question.subject.removeprefix(RECEIVED)}]
        )
        entries = list(filter(_is_of_delivery, entries))
        return _added_up([(entry.sku, entry.delta) for entry in entries], entries)
    record = await record_named(backend, question.subject)
    if record is None or record.last_delivery is None:
        return None
    last = {"since": record.last_delivery, "until": record.last_delivery}
    entries = []
    with suppress(InvalidRequest):  # The delivery has been archived.
        entries = await entries_of(backend, [last])
    return _added_up([(line.sku, line.received) for line in record.lines], entries)


def _is_of_delivery(entry: LedgerEntry) -> bool:
    """Return whether an entry is an arrival or a reversal. A sale may have the same number."""
    is_arrival = entry.delta > 0 and entry.kind in ("receive", "transfer")
    return entry.location != TRANSIT and (is_arrival or entry.kind == "reverse")


def _added_up(
    changes: Iterable[tuple[str, int]], entries: Iterable[LedgerEntry]
) -> EarlierGoods | None:
    totals: Counter[str] = Counter()
    for sku, change in changes:
        totals[sku] += change
    units = {sku: total for sku, total in totals.items() if total}
    latest = max((entry.at for entry in entries), default=None)
    return EarlierGoods(units, latest) if units else None
