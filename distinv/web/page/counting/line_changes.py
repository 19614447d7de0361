"""The commands of the stocktake screen that change one line. Every entry adds to its line."""

from collections.abc import Collection, Mapping
from datetime import datetime
from functools import partial
from itertools import zip_longest
from typing import Any, NamedTuple
from zlib import crc32

from distinv import calls
from distinv.api.history.line_parts import AGAIN, CORRECTED, SCAN, TOTAL, Part
from distinv.api.history.stocktake_copies import StocktakeCopy
from distinv.errors import Rejected, TooManyLines
from distinv.inventory.protocol.rejections import Reason, reason_of
from distinv.model import CountLine, Item, datetime_of
from distinv.web.idempotency import is_stored
from distinv.web.page.counting import counting_device, joining
from distinv.web.page.counting.joining import read_stocktake
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.typed_quantities import typed_total
from distinv.web.page.frame.typed_times import FIELD_CHARS, past_time
from distinv.web.page.frame.visit import Visit
from distinv.web.page.goods import header, queued
from distinv.web.page.goods.kits import in_parts
from distinv.web.page.goods.movements import moved_since


def typed_text(visit: Visit) -> str:
    """Return the time of the count from the form's field if it has one, or from the address.

    A view falls back to the time that the device remembers. A form never does, because a queued
    entry may be older than that setting.
    """
    in_address = visit.query.get("at", "")
    if visit.route.method == "GET":
        return in_address or counting_device.recall(visit)
    if "has_time_field" not in visit.form:  # An empty field is missing from the form.
        return in_address
    in_field = visit.form.get("at", "")
    if in_field == in_address[:FIELD_CHARS]:
        return in_address  # The field is unchanged, and cannot hold the UTC offset.
    return in_field


def typed_time(visit: Visit) -> datetime | None:
    """Return the time of the count that the visitor typed, if any. Raises FormError."""
    _ = visit.language
    text = typed_text(visit)
    if not text:
        return None
    problem = _("The time of the count must be an unambiguous time in the past.")
    return past_time(visit, text, problem)


class Recorded(NamedTuple):
    stocktake: int
    quantity: int


async def record_scan(visit: Visit, number: int, item: Item) -> Recorded:
    """Add one unit or the typed quantity to an item's count."""
    _ = visit.language
    total = visit.form.get("total", "").strip()
    if former_unit := await _former_unit(visit, item):
        if await _was_sent(visit, item.sku):
            return Recorded(number, 0)  # An earlier attempt arrived before the change.
        advice = _("Count it again.")
        raise FormError(f"{_.unit_change(item, former_unit)} {advice}")
    if item.scale and not total:
        cause = _("{sku} is measured in {unit}: enter the total.", sku=item.sku, unit=item.unit)
        advice = _("Type it in the Total field, and scan the item again.")
        raise FormError(f"{cause} {advice}")
    quantity = typed_total(visit, total, item) if total else 1
    if item.components and not quantity:  # This would record that there are none of the parts.
        raise FormError(_("Enter a quantity above 0."))
    stocktake = await add(visit, number, item.sku, quantity, reason=TOTAL if total else SCAN)
    return Recorded(stocktake, quantity)


async def _former_unit(visit: Visit, item: Item) -> str:
    """Return the unit of an entry that has waited, if the item has another one now, or else ""."""
    made_at = queued.made_at(visit)
    if made_at is None or not queued.has_waited(visit, made_at):
        return ""
    unit = (await queued.scanned_units(visit, [item.sku])).get(item.sku, item.unit)
    return "" if unit == item.unit else unit


def _key_for(visit: Visit, sku: str) -> str | None:
    """Return the idempotency key of a form that may be sent for different items."""
    key = visit.form.get("key")
    return f"{key}-{crc32(sku.encode()):x}" if key else None


async def _was_sent(visit: Visit, sku: str) -> bool:
    """Return whether the form has already been recorded."""
    key = _key_for(visit, sku)
    return key is not None and await is_stored(visit.client, key)


async def add(visit: Visit, number: int, sku: str, quantity: int, *, reason: str) -> int:
    """Add to an item's count. Adding 0 records that there are none, unless someone found some.

    Returns the id of the stocktake that has the entry.
    """
    _ = visit.language
    # Outside the queue, a total can be changed and sent again. The servers then reject its key.
    may_be_edited = visit.form.get("total") and queued.made_at(visit) is None
    if not may_be_edited and await _was_sent(visit, sku):
        return number
    stocktake = await read_stocktake(visit, number)
    location = stocktake.header.location
    units = in_parts(visit.stock.copy, {sku: quantity})
    typed = typed_time(visit)
    scanned = queued.made_at(visit) or header.time(visit)
    units_by_time: dict[datetime | None, dict[str, int]] = {}
    for counted_sku in units:
        time = typed if still_applies(visit, typed, stocktake, counted_sku) else scanned
        units_by_time.setdefault(time, {})[counted_sku] = units[counted_sku]
    if scanned in units_by_time:
        await _check_doubt(visit, location, units_by_time[scanned])
    steps: list[calls.Call[Any]] = []
    if "elsewhere" in visit.form:
        stocktake, steps = await joining.continuation(visit, stocktake, units)
    _check_age(visit, stocktake, units)
    record = partial(calls.record_count, stocktake.header.id, add=True, reason=reason)
    send = partial(
        visit.client.execute,
        note=counting_device.note(visit) or None,
        idempotency_key=_key_for(visit, sku),
    )
    try:
        await send(steps + [record(each, occurred_at=at) for at, each in units_by_time.items()])
    except Rejected as error:
        cause, values = reason_of(error)
        if cause is Reason.LINE_SUPERSEDED:
            text = _("Not counted: the line for {sku} is superseded.", sku=values[0])
            advice = _("Press “Count again” in its row.")
            raise FormError(f"{text} {advice}") from None
        if typed or not scanned or not (error.reason or "").startswith("history_"):
            raise
        # The history is incomplete, as after a salvage. A count of the present needs none.
        for counted_sku in units:
            if await moved_since(visit, counted_sku, location, scanned - queued.doubt(visit)):
                raise FormError(_("The stock has changed since. Count the item again.")) from None
        await send([*steps, record(units)])
    return stocktake.header.id


def still_applies(visit: Visit, typed: datetime | None, stocktake: StocktakeCopy, sku: str) -> bool:
    """Return whether a time is typed, and this device has not chosen to count the shelf since."""
    if typed is None:
        return False
    if sku not in stocktake.parts:
        return True
    recount_us = stocktake.parts[sku].recounts_us.get(counting_device.note(visit), 0)
    return typed >= datetime_of(recount_us)


async def _check_doubt(visit: Visit, location: str, skus: Collection[str]) -> None:
    """Raise FormError if the stock moved between the two possible times of a queued entry."""
    _ = visit.language
    latest = queued.made_at(visit)
    if latest is None or not queued.is_undated(visit):
        return
    earliest = latest - queued.doubt(visit)
    for sku in skus:
        for entry in await moved_since(visit, sku, location, earliest):
            if earliest < (entry.occurred_at or entry.at) <= latest:
                raise FormError(
                    _("The time of this entry is unknown, because the device’s clock was changed.")
                )


def _check_age(visit: Visit, stocktake: StocktakeCopy, skus: Collection[str]) -> None:
    """Raise FormError if a line may already contain a queued entry, under a forgotten key."""
    made_at = queued.made_at(visit)
    keys_kept_since = visit.now() - queued.AGE_MAX
    if made_at is None or made_at - queued.doubt(visit) >= keys_kept_since:
        return
    for sku in skus:
        line = stocktake.parts.get(sku)
        if line and datetime_of(line.first_entered_us) < keys_kept_since:
            raise queued.too_old(visit)


def differences_of_kit(kit: Item, lines: Mapping[str, CountLine]) -> str:
    """Return the field `difference` for `take_back`, or "" if the lines do not hold a whole kit."""
    for sku, units in kit.components.items():
        if sku not in lines or lines[sku].superseded or lines[sku].counted < units:
            return ""
    return " ".join(str(lines[sku].variance) for sku in kit.components)


async def take_back(visit: Visit, number: int, sku: str, action: str) -> int:
    """Remove one scan, a part or a whole line, unless a line has changed since the visitor saw it.

    The form names the part, or repeats the difference of each line. The servers do the subtraction,
    so an entry that another process adds meanwhile remains. Returns the count of a removed line, or
    else 0.
    """
    _ = visit.language
    if await _was_sent(visit, sku):
        return 0
    stocktake = await read_stocktake(visit, number)
    lines = stocktake.lines
    if not stocktake.is_open:
        raise FormError(_("This stocktake is closed."))
    # The item may have become a kit since it was counted.
    scan = {sku: 1} if sku in lines else in_parts(visit.stock.copy, {sku: 1})
    differences = visit.form.get("difference", "").split()
    for counted_sku, shown in zip_longest(scan, differences):
        line = lines.get(counted_sku)
        if line is None or (line.superseded and action != "again"):
            raise _line_changed(visit)
        if action != "remove-part" and shown != str(line.variance):
            raise _line_changed(visit)
    counted = lines[sku].counted if sku in lines else 0
    remove = partial(calls.remove_from_count, number, note=counting_device.note(visit) or None)
    steps: list[calls.Call[Any]]
    if action == "take-back":
        steps = [remove([counted_sku], quantity=units) for counted_sku, units in scan.items()]
        is_removed = counted == 1
    elif action == "again":
        keeps_time = visit.form.get("recount") == "figure"
        steps = [remove([sku], reason=CORRECTED if keeps_time else AGAIN)]
        is_removed = True
    else:
        # Subtracting only the part would keep its time, so the other parts are recorded again.
        others = _other_parts(visit, stocktake, sku)
        steps = [remove([sku], quantity=counted or None), *others]
        is_removed = not others
    try:
        await visit.client.execute(steps, idempotency_key=_key_for(visit, sku))
    except TooManyLines:  # The servers weigh each step by the size of the stocktake.
        text = _("Not removed: this line has too many parts for such a large stocktake.")
        advice = _("Press “Count again” in its row.")
        raise FormError(f"{text} {advice}") from None
    return counted if is_removed else 0


def name_of_part(part: Part) -> str:
    """Identify a part by its content, because its position changes when another is removed."""
    return f"{part.first_us}-{part.quantity}-{crc32(part.note.encode()):x}"


def _other_parts(visit: Visit, stocktake: StocktakeCopy, sku: str) -> list[calls.Call[Any]]:
    """Return the calls that record all parts of a line, except the one in the address."""
    parts = list(stocktake.parts[sku].parts) if sku in stocktake.lines else []
    names = [name_of_part(part) for part in parts]
    if visit.query.get("part") not in names:
        raise _line_changed(visit)
    del parts[names.index(visit.query["part"])]
    steps: list[calls.Call[Any]] = []
    for part in parts:
        record = partial(
            calls.record_count,
            stocktake.header.id,
            add=True,
            reason=part.reason or None,
            note=part.note or None,
        )
        steps.append(record({sku: part.quantity}, occurred_at=datetime_of(part.first_us)))
        if part.last_us > part.first_us:  # A movement during the part must keep the line uncertain.
            steps.append(record({sku: 0}, occurred_at=datetime_of(part.last_us)))
    return steps


def _line_changed(visit: Visit) -> FormError:
    _ = visit.language
    return FormError(_("The line has changed in the meantime. Check it, and try again."))
