"""The commands of the stocktake screen that change one line."""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from zlib import crc32

from distinv._util.times import parse_time
from distinv.api.backend import backend_of
from distinv.api.query_builders import PreparedQuery
from distinv.client.attempts import is_unsupported
from distinv.errors import DistinvError, IdempotencyKeyReused, Rejected, VersionMismatch
from distinv.inventory.protocol.queries import CountsQuery
from distinv.model import Count, CountLine, Item, datetime_of
from distinv.web.page.language import FormError
from distinv.web.page.visit import Visit
from distinv.wire.versions import Since


def counted_at(visit: Visit) -> datetime | None:
    """Return the time of the count that the visitor chose, or None for now."""
    _ = visit.language
    text = visit.query.get("at")
    if not text:
        return None
    if visit.has_server_before(Since.ONE_COUNT_RULE):
        raise FormError(_("The servers need an upgrade to accept the time of a count."))
    with suppress(ValueError):
        time = parse_time(text)
        latest = datetime.now(UTC) + timedelta(minutes=5)  # The visitor's clock may be ahead.
        if datetime_of(0) < time < latest:
            return time
    raise FormError(_("The time of the count must be an unambiguous time in the past."))


async def record_scan(visit: Visit, number: int, item: Item) -> None:
    """Add one to an item's count, or replace the count with the total that was entered."""
    _ = visit.language
    total = visit.form.get("total", "").strip()
    key = visit.form.get("key")
    if total:
        counted = visit.quantity(total, item)
        await visit.client.record_count(
            number, {item.sku: counted}, occurred_at=counted_at(visit), idempotency_key=key
        )
    elif item.scale:
        raise FormError(
            _("{sku} is measured in {unit}: enter the total.", sku=item.sku, unit=item.unit)
        )
    else:
        await add(visit, number, item.sku, 1)


async def add(visit: Visit, number: int, sku: str, quantity: int) -> None:
    """Add to an item's count. Adding 0 records that there are none, unless someone found some."""
    _ = visit.language
    client = visit.client
    key = visit.form.get("key")
    if key:  # The same form may be sent for different items.
        key = f"{key}-{crc32(sku.encode()):x}"
    record = partial(client.record_count, occurred_at=counted_at(visit), idempotency_key=key)
    # On servers that cannot add, a retried scan computes a different total, so its key is rejected
    # as reused. That means the scan was already counted.
    with suppress(IdempotencyKeyReused):
        try:
            await record(number, {sku: quantity}, add=True)
            return
        except DistinvError as error:
            if not is_unsupported(error) and type(error) is not Rejected:
                raise
            line = _line_of(await client.get_count(number), sku)
            if line is not None and line.superseded:
                raise FormError(
                    _("Not counted: the line for {sku} is superseded. Enter a new total.", sku=sku)
                ) from None
            if isinstance(error, Rejected):
                raise
        # These servers cannot add, so record the new total instead.
        total = quantity + (line.counted if line else 0)
        await record(number, {sku: total})


async def take_back(visit: Visit, number: int, sku: str, *, whole_line: bool) -> int:
    """Remove one scan or a whole line, unless the line has changed since the visitor saw it.

    The form repeats the line's difference, so a form that is sent twice removes only one scan.
    Returns the count of a line that was removed, and otherwise 0.
    """
    _ = visit.language
    client = visit.client
    shown = visit.form.get("difference")
    count = await client.get_count(number)
    line = _line_of(count, sku)
    if line is None:
        return 0
    if not whole_line and shown == str(line.variance + 1):
        return 0  # This form has already removed its scan.
    if shown != str(line.variance) or (line.superseded and not whole_line):
        raise FormError(_("The line has changed in the meantime. Check it, and try again."))
    # A line with a count of 0 would write off the item's stock.
    if whole_line or line.counted <= 1:
        try:
            await client.remove_from_count(number, [sku])
        except VersionMismatch:
            raise FormError(
                _("The servers need an upgrade to remove a line. Enter the right total instead.")
            ) from None
        return line.counted
    await _subtract_one(visit, count, line)
    return 0


async def _subtract_one(visit: Visit, count: Count, line: CountLine) -> None:
    """Lower a line's difference by exactly one, even if the stock has moved since the count."""
    _ = visit.language
    client = visit.client
    sku = line.sku
    if not visit.has_server_before(Since.ONE_COUNT_RULE):
        time = await _time_of(visit, count.id, sku)
        (new,) = await client.record_count(count.id, {sku: line.counted - 1}, occurred_at=time)
        if new.expected == line.expected or new.superseded:
            return
    # Protocol 3 compares a total with the current stock, which may have moved since the count.
    level = await client.level(sku, count.location)
    total = level.on_hand + line.variance - 1
    if total < 0:
        raise FormError(_("The stock has changed since the count. Enter a new total."))
    await client.record_count(count.id, {sku: total})


async def _time_of(visit: Visit, number: int, sku: str) -> datetime | None:
    """Return the time at which a line was counted, which a `CountLine` omits."""
    query = PreparedQuery(CountsQuery(number), lambda answer: answer.counts[0].lines)
    rows = await backend_of(visit.client).query(query)
    return next((datetime_of(row.time_us) for row in rows if row.sku == sku and row.seq), None)


def _line_of(count: Count, sku: str) -> CountLine | None:
    return next((line for line in count.lines if line.sku == sku), None)
