"""Send the arrival of a record's goods, after asking about a count that may already have them."""

__lazy_modules__ = [
    "distinv.api.deliveries",
    "distinv.api.history.surplus",
    "distinv.api.kits",
    "distinv.files.questions",
]

from contextlib import suppress

from distinv.api import query_builders
from distinv.api.arguments import Timeout
from distinv.api.backend import Backend
from distinv.api.builders.base import Call
from distinv.api.deliveries import refusal_of
from distinv.api.history.surplus import CountWithSurplus, count_with_surplus, surplus_at
from distinv.api.kits import read_kits
from distinv.api.sending import send
from distinv.api.timed_backend import TimedBackend
from distinv.errors import AnswerNeeded, DistinvError, UnknownIncoming
from distinv.files.questions import answer, asking
from distinv.inventory.protocol.commands import CloseAsReturned, Operation, Receive, ReceiveAgainst
from distinv.inventory.protocol.reasons import may_settle_record
from distinv.model import Incoming, Question, Receipt, datetime_of

_ITEMS_NAMED = 3


async def send_arrival(backend: Backend, call: Call[Receipt], timeout: Timeout) -> Receipt:
    """Like `send`, for `receive` and `close_incoming`. Raises AnswerNeeded."""
    (operation,) = call.operations
    reference = _record_named_by(operation)
    may_read = backend.claims is None or backend.claims.may("read")
    is_undated = operation.about.stated_time is None
    if not (reference and is_undated and may_read) or backend.is_partitioned:
        return await send(backend, call, timeout)
    timed = TimedBackend(backend, timeout)
    with backend.keeping_place(call):
        try:
            with suppress(UnknownIncoming):  # The command settles nothing, or will be refused.
                await _ask(timed, call, await timed.query(query_builders.get_incoming(reference)))
        except DistinvError as error:
            raise backend.error_before_sending(call.idempotency_key, error) from None
        return await send(backend, call, timeout)


def _record_named_by(operation: Operation) -> str:
    """Return the reference of the record whose goods an operation may put on a shelf, or ""."""
    if isinstance(operation, ReceiveAgainst):
        return operation.against
    if isinstance(operation, CloseAsReturned):
        return operation.incoming
    if isinstance(operation, Receive) and may_settle_record(operation.about.reason):
        return operation.about.reference
    return ""


async def _ask(backend: Backend, call: Call[Receipt], record: Incoming) -> None:
    (operation,) = call.operations
    count = None
    if isinstance(operation, Receive | ReceiveAgainst):
        levels = await _expected_levels(backend, operation, record)
        count = await surplus_at(backend, levels, record.created_at)
    elif record.source:
        count = await count_with_surplus(backend, record, record.source)
    key = call.idempotency_key
    if count is None or (key and await backend.resolve(key, None) is not None):
        return
    # One answer has `happened=True`, which must not take a delivery past the servers' checks.
    if isinstance(operation, Receive | ReceiveAgainst) and not operation.about.has_happened:
        refusal = await refusal_of(backend, operation)
        if refusal is not None:
            raise refusal
    raise _question(backend, record, count, is_closing=isinstance(operation, CloseAsReturned))


async def _expected_levels(
    backend: Backend, delivery: Receive | ReceiveAgainst, record: Incoming
) -> list[tuple[str, str]]:
    """Return the levels that a delivery adds to, for the items that its record has outstanding."""
    outstanding = {line.sku for line in record.lines if line.outstanding}
    others = [line.sku for line in delivery.lines if line.sku not in outstanding]
    kits = await read_kits(backend, others)
    levels = []
    for line in delivery.lines:
        location = line.location or delivery.location or record.location
        parts = dict(kits.get(line.sku, ())) or [line.sku]
        levels += [(sku, location) for sku in parts if sku in outstanding]
    return list(dict.fromkeys(levels))


def _question(
    backend: Backend, record: Incoming, count: CountWithSurplus, *, is_closing: bool
) -> AnswerNeeded:
    text = (
        f"a count on {count.at.astimezone():%F %H:%M} found more than the books had of "
        f"{', '.join(map(repr, count.skus[:_ITEMS_NAMED]))}, so it may already include the goods "
        f"of {record.reference!r}"
    )
    if count.has_later_count:
        text += (
            f". If they arrived between it and the count on "
            f"{count.last_counted_at.astimezone():%F %H:%M}, state their time instead of answering"
        )
    exact = {} if is_closing else {"happened": True}
    # The clock of this machine may be behind that of the count.
    now = max(datetime_of(backend.clock_us()), count.last_counted_at)
    answers = (
        answer("do not add them again", occurred_at=count.time_before, **exact),
        answer("add them, because they arrived after the count", occurred_at=now),
    )
    return asking(Question("counted", record.reference, text, answers))
