"""Send the commands whose result depends on which side of a count imported goods have moved.

The importer books a row at the end of its span; see `files.booking.counts.back_dated`. This module
loads the importer only once the ledger shows an imported row.
"""

from attrs import evolve

from distinv.api import query_builders
from distinv.api.arguments import Timeout, time_us_of
from distinv.api.backend import Backend
from distinv.api.builders.base import Call
from distinv.api.history.latest import brief_entries_since
from distinv.api.history.names import RETURNED
from distinv.api.history.reading import command_pages, read_command, seqs_since
from distinv.api.sending import send
from distinv.api.timed_backend import TimedBackend
from distinv.errors import (
    AnswerNeeded,
    DistinvError,
    InvalidRequest,
    OutcomeUnknown,
    StoreDamaged,
    Unavailable,
    UnknownCount,
)
from distinv.inventory.protocol.commands import Kind, Operation, Reverse, ReverseLines, SetOnHand
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.operations.stocktakes import AddToCount, AnyApplyCount, RecordCount
from distinv.inventory.protocol.reasons import meaning_of
from distinv.model import Receipt

_REVERSALS = Reverse, ReverseLines
_COUNT_KINDS = Kind.SET_ON_HAND, Kind.RECORD_COUNT, Kind.APPLY_COUNT
_CHECKED_KINDS = frozenset([Kind.REVERSE, *_COUNT_KINDS])
_SPAN_FACT = " since_us="
"""Part of the note of each imported row that has a span; see `files.booking.history.marks`."""
_IMPORT_MARK = "import "
"""Part of the note of every imported row."""


async def send_checked(backend: Backend, call: Call[Receipt], timeout: Timeout) -> Receipt:
    """Like `send`, for a count. A credential without `read` skips the checks."""
    if call.moved or _may_read(backend):
        try:
            await _settle_spans(TimedBackend(backend, timeout), call)
        except DistinvError as error:
            raise backend.error_before_sending(call.idempotency_key, error) from None
    return await send(backend, call, timeout)


async def send_with_checked_reversals(
    backend: Backend, call: Call[Receipt], timeout: Timeout
) -> Receipt:
    """Like `send_checked`, for any command. It refuses a count that would need an answer."""
    checked = [index for index, each in enumerate(call.operations) if each.kind in _CHECKED_KINDS]
    if checked and _may_read(backend):
        timed = TimedBackend(backend, timeout)
        skus = dict(call.receipt_skus)

        async def check(backend: Backend, index: int) -> None:
            operation = call.operations[index]
            if isinstance(operation, _REVERSALS):
                await _check_reversal(backend, call, operation, skus.get(index))
            elif operation.kind == Kind.APPLY_COUNT or imported & _dated_skus(operation):
                await _check_combined_count(backend, call, operation)

        try:
            imported = await _skus_with_spans(timed, _earliest_counts(call))
            await timed.run_each(check, checked)
        except DistinvError as error:
            raise backend.error_before_sending(call.idempotency_key, error) from None
    return await send(backend, call, timeout)


def _dated_skus(operation: Operation) -> set[str]:
    """Return the items that an operation counts at a stated time."""
    if operation.about.occurred_at_us is None:
        return set()
    if isinstance(operation, RecordCount | AddToCount):
        return {line.sku for line in operation.lines}
    return {operation.sku} if isinstance(operation, SetOnHand) else set()


def _earliest_counts(call: Call[Receipt]) -> dict[LevelKey, int]:
    """Return the first time at which each item is counted, so that one search serves all."""
    times: dict[LevelKey, int] = {}
    for operation in call.operations:
        time_us = operation.about.occurred_at_us or 0
        for sku in _dated_skus(operation):
            times[sku, ""] = min(time_us, times.get((sku, ""), time_us))
    return times


def _may_read(backend: Backend) -> bool:
    return backend.claims is None or backend.claims.may("read")


async def _is_retry(backend: Backend, call: Call[Receipt]) -> bool:
    key = call.idempotency_key
    return key is not None and await backend.resolve(key, None) is not None


async def _check_combined_count(backend: Backend, call: Call[Receipt], count: Operation) -> None:
    """Raise InvalidRequest if a count inside `execute` may include imported goods."""
    is_applied = any(each.kind == Kind.APPLY_COUNT for each in call.operations)
    if count.kind == Kind.RECORD_COUNT and not is_applied:
        return  # A later `apply_count` will ask.
    try:
        await _settle_spans(backend, evolve(call, operations=(count,)))
    except AnswerNeeded as error:
        raise InvalidRequest(
            "A count may include imported goods, and execute cannot ask about that. Send "
            f"set_on_hand or apply_count on its own. It will ask: {error.questions[0].text}."
        ) from None


async def _settle_spans(backend: Backend, call: Call[Receipt]) -> None:
    """Move the imported goods that a count includes before it. Raises AnswerNeeded."""
    counted_us = await _count_times(backend, call)
    skus = await _skus_with_spans(backend, counted_us)
    if not skus or await _is_retry(backend, call):
        return
    from distinv.files.booking.counts.back_dated import BookedSpans, imported_lines
    from distinv.files.reading.rows.spans import Spans

    (operation,) = call.operations
    booked = BookedSpans(backend, Spans(moved=call.moved))
    if isinstance(operation, AnyApplyCount):
        skus -= await imported_lines(backend, operation.count, skus)
        await booked.load_parts(operation.count)
    await booked.ask_about(
        {(sku, location): time_us for (sku, location), time_us in counted_us.items() if sku in skus}
    )
    try:
        await booked.rebook()
    except OutcomeUnknown:  # Its key would resolve to the adjustments, and not to the count.
        raise Unavailable("The servers did not respond. Send the count again.") from None


async def _count_times(backend: Backend, call: Call[Receipt]) -> dict[LevelKey, int]:
    (operation,) = call.operations
    time_us = operation.about.occurred_at_us
    if isinstance(operation, SetOnHand):
        return {(operation.sku, operation.location): time_us} if time_us else {}
    assert isinstance(operation, AnyApplyCount | RecordCount | AddToCount)
    try:
        count = await backend.query(query_builders.get_count(operation.count))
    except UnknownCount:  # The command will be rejected or replayed.
        return {}
    if isinstance(operation, RecordCount | AddToCount):
        return {(line.sku, count.location): time_us for line in operation.lines if time_us}
    return {
        (line.sku, count.location): time_us_of(line.counted_at)
        for line in count.lines
        if count.state == "open" and line.counted_at and not line.superseded
    }


async def _skus_with_spans(backend: Backend, counted_us: dict[LevelKey, int]) -> set[str]:
    """Return the counted items for which a row with a span was booked since the first count."""
    skus = {sku for sku, _ in counted_us}
    since_us = min(counted_us.values(), default=0)
    if len(skus) == 1:
        (sku,) = skus
        entries = await brief_entries_since(backend.cluster_of(sku), since_us, sku=sku)
        return {entry.sku for entry in entries if _SPAN_FACT in entry.note}
    found: set[str] = set()
    for cluster in {backend.cluster_of(sku) for sku in skus}:
        found |= await _all_skus_with_spans(cluster, since_us)
    return found & skus


async def _all_skus_with_spans(cluster: Backend, since_us: int) -> set[str]:
    """Search the raw history, because building the ledger entries of all sales takes far longer."""
    found: set[str] = set()
    after_seq, last_seq = await seqs_since(cluster, since_us)
    async for commands in command_pages(cluster, after_seq, last_seq, containing=_SPAN_FACT):
        for command in commands:
            for effect in command.effects:
                if effect.moves_stock and _SPAN_FACT in effect.about.note:
                    found.update(line.sku for line in effect.lines)
    return found


async def _check_reversal(
    backend: Backend, call: Call[Receipt], reversal: Reverse | ReverseLines, sku: str | None
) -> None:
    """Raise InvalidRequest for the correction of a row that has been moved before a count.

    `sku` is an item of the reversed receipt, and selects its partition.
    """
    is_elsewhere = isinstance(reversal, ReverseLines) and reversal.is_elsewhere
    if is_elsewhere or meaning_of(reversal.about.reason) == RETURNED:
        return  # The goods move now, whenever the row's goods have moved.
    if sku:
        backend = backend.cluster_of(sku)
    try:
        command = await read_command(backend, reversal.seq, containing=_IMPORT_MARK)
    except InvalidRequest:
        return  # A seq alone names no partition. The reversal is refused too, with better advice.
    except StoreDamaged:
        return  # The reversal needs the same record, and its error says that it had no effect.
    if command is None or not any(_IMPORT_MARK in each.about.note for each in command.operations):
        return
    lines = reversal.lines if isinstance(reversal, ReverseLines) else ()
    is_sale = all(effect.is_sale for effect in command.operations)
    if is_sale and lines and not reversal.about.reason:
        return  # This is a return by default.
    from distinv.files.booking.counts.back_dated import check_not_rebooked

    if not await _is_retry(backend, call):
        await check_not_rebooked(backend, command, {line.sku for line in lines})
