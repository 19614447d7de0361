"""Views of stocktakes. Each scan is recorded in the cluster as soon as it arrives."""

from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import partial
from typing import Any, NamedTuple

from starlette.responses import Response

from distinv._util.times import UnknownZone, parse_time
from distinv.api.backend import backend_of
from distinv.api.history.line_parts import BOOKED, TOTAL, Part
from distinv.api.history.reversals import read_reversals
from distinv.api.history.stocktake_copies import StocktakeCopy
from distinv.errors import (
    AnswerNeeded,
    CountBelowCommitted,
    DistinvError,
    InsufficientStock,
    InvalidRequest,
    StaleVersion,
)
from distinv.inventory.protocol.rejections import Reason, reason_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Count, CountLine, Item, datetime_of
from distinv.web.page.counting import (
    counted_orders,
    counting_device,
    joining,
    late_counts,
    line_changes,
    recounts,
)
from distinv.web.page.counting.joining import read_stocktake
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.listing import (
    FilteredRows,
    Row,
    cooperatively,
    page_number,
    scanned_sku,
)
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit
from distinv.web.page.goods import header, queued
from distinv.web.page.goods.counted_deliveries import records_of_surplus

ROWS = 100
_STOCKTAKES_SHOWN = 20
_NAMES_SHOWN = 10
_FIELDS_MAX = LIMITS.lines_per_command + 40
"""The review may have an answer for every line."""
_CLOSED_OR_FULL = Reason.COUNT_APPLIED, Reason.COUNT_DISCARDED, Reason.COUNT_FULL
_SIDE_FIELD = "side-"
"""The prefix of the review's answer for an uncertain line. Its SKU follows."""


class Total(NamedTuple):
    """The differences of all items that have the same unit."""

    measure: Item
    """A substitute item with that unit, and the scale of the two sums."""
    surplus: int
    deficit: int


class Uncounted(NamedTuple):
    """The items that remain to be counted."""

    skus: list[str] | None
    """None if the list was not read."""
    since: datetime | None = None
    problem: str = ""
    """Why `since` cannot be used. An error status would make a recorded scan look refused."""


class Review(NamedTuple):
    """The questions and warnings that precede the booking of the differences."""

    orders: Sequence[counted_orders.CountedOrder] = ()
    expecting: Sequence[str] = ()
    """The references of the open records that may explain a surplus."""
    sums: Sequence[CountLine] = ()
    old_lines: int = 0


class Remedies(NamedTuple):
    """The next steps that the screen offers after a form has failed."""

    unknown_code: str = ""
    is_misplaced: bool = False
    """Whether another stocktake can take the entry."""
    rival: int = 0
    """The open stocktake that has already counted the item."""
    recount_skus: Sequence[str] = ()


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", "/ui/stocktakes", listing, "stocktakes"),
        PageRoute("POST", "/ui/stocktakes", begin, "stocktakes"),
        PageRoute("GET", "/ui/stocktake", stocktake, "stocktakes"),
        PageRoute(
            "POST",
            "/ui/stocktake",
            change,
            "stocktakes",
            fields_max=_FIELDS_MAX,
            books=True,
        ),
    ]


async def listing(visit: Visit) -> Response:
    visit.stop_if_unchanged(visit.stock.copy.counted_at)
    listed = visit.client.iter_counts(timeout=READ_TIMEOUT_S)
    newest_first = [count async for count in listed][::-1]
    if visit.location:
        newest_first = [count for count in newest_first if count.location == visit.location]
    still_open = [count for count in newest_first if count.state == "open"]
    closed = [count for count in newest_first if count.state != "open"]
    counts = still_open + closed
    page, pages = page_number(visit, len(counts), _STOCKTAKES_SHOWN)
    shown = counts[(page - 1) * _STOCKTAKES_SHOWN : page * _STOCKTAKES_SHOWN]
    undone = await _undone(visit, shown)
    continued = await joining.with_room(visit, visit.booking_location())
    return visit.render(
        "counting/stocktakes",
        counts=shown,
        undone=undone,
        page=page,
        pages=pages,
        continued=continued.count(with_lines=False) if continued else None,
        is_abandoned=continued and joining.is_old(visit, continued.last_entered_us),
    )


async def _undone(visit: Visit, counts: Sequence[Count]) -> list[int]:
    """Return the ids of the stocktakes that were applied, and of which nothing is left booked."""
    # Applying gave each stocktake its last version.
    applied = {count.version: count.id for count in counts if count.state == "applied"}
    reversals = await read_reversals(backend_of(visit.client), applied, READ_TIMEOUT_S)
    return [applied[seq] for seq, reversal in reversals.items() if reversal.totals is None]


async def begin(visit: Visit) -> Response:
    try:
        location = header.location(visit)
        async with visit.shared.counting_lock:
            if visit.number("discard"):
                await _discard_abandoned(visit, visit.number("discard"))
            joined = await joining.join(visit, location, key=visit.form.get("key"))
    except FormError as error:
        visit.fail(error)
        return await listing(visit)
    return visit.redirect("/ui/stocktake", id=joined.header.id)


async def _discard_abandoned(visit: Visit, number: int) -> None:
    _ = visit.language
    stocktake = await read_stocktake(visit, number)
    if not stocktake.is_open:
        return
    if not joining.is_old(visit, stocktake.last_entered_us):
        raise FormError(_("Not discarded: somebody has continued this stocktake."))
    await visit.client.discard_count(number)


async def stocktake(visit: Visit, remedies: Remedies | None = None) -> Response:
    """Show a stocktake, or the question that precedes counting one of its items again."""
    _stop_if_unchanged(visit, visit.query.get("show", ""))
    try:
        at = line_changes.typed_time(visit)
    except FormError as error:
        at = None
        visit.fail(error)
    stocktake = await read_stocktake(visit, visit.number("id"), READ_TIMEOUT_S)
    visit.template_values.update(
        stocktake=stocktake,
        at=at,
        when=line_changes.typed_text(visit),
        still_applies=partial(line_changes.still_applies, visit, at, stocktake),
        author_of=partial(_author_of, visit),
        name_of_part=line_changes.name_of_part,
        datetime_of=datetime_of,
    )
    if sku := visit.query.get("again"):
        return recounts.ask(visit, stocktake, sku)
    return await _show(visit, stocktake, remedies or Remedies())


async def _show(visit: Visit, stocktake: StocktakeCopy, remedies: Remedies) -> Response:
    """Show the counted lines, the items that are not counted yet, or the review before applying."""
    show = visit.query.get("show", "")
    # The browser's queue needs only the outcome of its entry. A live update brings the lists.
    is_brief = bool(visit.query.get("brief"))
    count = stocktake.count(with_lines=not is_brief)
    may_count = count.state == "open" and visit.may("count", [count.location])
    differences = [line for line in count.lines if _may_change_stock(line)]
    uncounted = Uncounted(None) if is_brief else await _uncounted(visit, count)
    rows: list[CountLine] | list[str]
    review = Review()
    if show == "review" and may_count:
        rows = sorted(differences, key=partial(_is_old, visit, stocktake), reverse=True)
        review = await _review(visit, stocktake, count, differences)
    elif show == "uncounted" and count.state == "open":
        rows = uncounted.skus or []
    else:
        show = ""
        rows = _differences_first(count)
    page, pages = page_number(visit, len(rows), ROWS)
    last_sku = visit.query.get("last", "")
    last_item = visit.item(last_sku)
    response = visit.render(
        "counting/stocktake",
        copy=visit.stock.copy,
        count=count,
        show=show,
        review=review,
        may_count=may_count,
        rows=rows[(page - 1) * ROWS : page * ROWS],
        page=page,
        pages=pages,
        uncounted=uncounted,
        expected=partial(_expected, visit, count),
        differences=len(differences),
        uncertain=[line for line in differences if line.uncertain],
        side_field=_SIDE_FIELD,
        totals=_totals(visit, [line for line in differences if not line.uncertain]),
        last=stocktake.lines.get(last_sku),
        last_kit=last_item if last_item.components else None,
        differences_of_kit=line_changes.differences_of_kit,
        is_undone=count.id in await _undone(visit, [count]),
        remedies=remedies,
        suggestion=_in_other_case(visit, remedies.unknown_code),
        time_cookie=counting_device.cookie_name(visit),
        time_cookie_age_s=counting_device.SETTING_AGE_S,
        in_use_cookie=counting_device.in_use_cookie_name(visit),
        pause_s=counting_device.PAUSE_S,
        has_time_lapsed=counting_device.has_lapsed(visit, line_changes.typed_text(visit)),
    )
    counting_device.identify(visit, response)
    return response


async def _review(
    visit: Visit, stocktake: StocktakeCopy, count: Count, differences: Sequence[CountLine]
) -> Review:
    orders = await counted_orders.unanswered(visit, count)
    return Review(
        orders=orders[: counted_orders.ORDERS_SHOWN],
        expecting=await records_of_surplus(visit, count),
        sums=_doubtful_sums(stocktake),
        old_lines=sum(_is_old(visit, stocktake, line) for line in differences),
    )


def _may_change_stock(line: CountLine) -> bool:
    return bool(line.variance or line.uncertain) and not line.superseded


def _is_old(visit: Visit, stocktake: StocktakeCopy, line: CountLine) -> bool:
    return joining.is_old(visit, stocktake.parts[line.sku].last_entered_us)


def _author_of(visit: Visit, part: Part) -> str:
    _ = visit.language
    if part.reason == BOOKED:
        return _("Already booked")
    if part.note and part.note == counting_device.note(visit):
        return _("You")
    return counting_device.name_in(part.note) or _("Someone else")


def _in_other_case(visit: Visit, code: str) -> str:
    """Return a SKU that differs from an unknown code only in upper and lower case, or ""."""
    if not code:
        return ""
    folded = code.casefold()
    return min([sku for sku in visit.stock.copy.items if sku.casefold() == folded], default="")


def _stop_if_unchanged(visit: Visit, show: str) -> None:
    """End a live update early if nothing has happened that this view shows.

    In the review, only the state is live, so that no difference can change just before a click.
    """
    copy = visit.stock.copy
    # Any movement can change which items have stock. With `since`, the list comes from the
    # servers, and is too costly to read again after every sale.
    follows_stock = show == "uncounted" and not visit.query.get("since")
    position = copy.position if follows_stock else copy.counted_at
    last_scanned = visit.item(visit.query.get("last", ""))  # A kit's notice lists its parts.
    visit.stop_if_unchanged(position, last_scanned.version)


async def change(visit: Visit) -> Response:
    """Handle the forms of a stocktake, and let the device remember what applies to later ones."""
    _ = visit.language
    when = line_changes.typed_text(visit)
    has_time_field = "has_time_field" in visit.form
    if visit.form.get("action") == "time":
        response = visit.redirect(visit.address(at=when))
    elif has_time_field and counting_device.has_lapsed(visit, when):
        visit.fail(FormError(_("Not counted: confirm the time of the count, or empty its field.")))
        return await stocktake(visit)
    else:
        response = await _book(visit)
    if has_time_field:
        counting_device.remember(visit, response, when)
    return response


async def _book(visit: Visit) -> Response:
    """Send the command of a form.

    Some commands depend on what was read just before them. The lock keeps the other requests of
    this process from getting in between.
    """
    _ = visit.language
    form = visit.form
    number = visit.number("id")
    action = form.get("action")
    sku = visit.query.get("sku", "")
    unknown_code = ""
    removed = 0
    added = 0
    when = line_changes.typed_text(visit)
    try:
        is_undated = not when and queued.is_undated(visit)  # A typed time needs no clock.
        async with visit.shared.counting_lock:
            if action == "apply":
                return await _apply(visit, number)
            if action == "orders":
                await counted_orders.book_answers(visit, await visit.client.get_count(number))
                return visit.redirect(visit.address())
            if action == "again" and await recounts.must_ask(visit, number, sku):
                return visit.redirect(visit.address(again=sku, sku="", last="", at=when))
            if action == "discard":
                await visit.client.discard_count(number, idempotency_key=form.get("key"))
            elif action in ("take-back", "remove-part", "again"):
                removed = await line_changes.take_back(visit, number, sku, action)
            elif action == "none":
                number = await line_changes.add(visit, number, sku, 0, reason=TOTAL)
            else:
                code = form.get("meant") or form.get("code", "")
                sku = scanned_sku(visit, code) or ""
                if not sku:
                    unknown_code = code.strip()
                    raise FormError(_("No item has the code “{code}”.", code=code[:80]))
                number, added = await line_changes.record_scan(
                    visit, number, visit.stock.get_item(sku)
                )
    except (InsufficientStock, CountBelowCommitted) as error:
        return await _offer_recount(visit, error)
    except (DistinvError, FormError) as error:
        visit.fail(error)
        if visit.may_send_again() and "arrived_at" in visit.form:
            return visit.render("frame/problem")  # Only its form keeps the time of this attempt.
        return await stocktake(visit, _remedies(visit, error, unknown_code))
    outcome = {"last": sku, "removed": removed, "undated": is_undated, "added": added}
    if action == "again":
        outcome["show"] = ""
    is_queued = "made_at" in form
    address = visit.address(id=number, sku="", part="", at=when, brief=is_queued, **outcome)
    return visit.redirect(address)


def _remedies(visit: Visit, error: DistinvError | FormError, unknown_code: str) -> Remedies:
    is_entry = visit.form.get("action") == "none" or "code" in visit.form
    if isinstance(error, FormError) or not is_entry:
        return Remedies(unknown_code)
    reason, values = reason_of(error)
    if reason is Reason.COUNTED_ELSEWHERE:
        _sku, rival = values
        return Remedies(is_misplaced=True, rival=int(rival))
    return Remedies(is_misplaced=reason in _CLOSED_OR_FULL)


async def _offer_recount(visit: Visit, error: InsufficientStock | CountBelowCommitted) -> Response:
    """Show why too few units would remain, with a button to count each of those items again."""
    _ = visit.language
    skus = [shortage.sku for shortage in error.shortages]
    if reason_of(error)[0] is Reason.COUNT_OUTDATED:
        items = _.some_of([visit.name_of(sku) for sku in skus], _NAMES_SHOWN)
        problem = _("Not booked: more was sold or removed than was counted: {items}.", items=items)
        visit.fail(FormError(problem))
    else:
        visit.fail(error)
    return await stocktake(visit, Remedies(recount_skus=skus[:_NAMES_SHOWN]))


async def _apply(visit: Visit, number: int) -> Response:
    """Book the differences, unless they have changed since the visitor reviewed them."""
    _ = visit.language
    if visit.stock.copy.waiting_levels:  # Most shops need no further queries.
        count = await visit.client.get_count(number)
        if await counted_orders.unanswered(visit, count):
            raise FormError(
                _("Nothing was booked. First say which orders had left when you counted.")
            )
    if "sums" not in visit.form and _doubtful_sums(await read_stocktake(visit, number)):
        raise FormError(
            _("Nothing was booked. Answer the questions in the review, or count again.")
        )
    apply = partial(
        visit.client.apply_count,
        number,
        sides=_sides(visit),
        moved=late_counts.answers(visit),
        reference=header.reference(visit),
        idempotency_key=visit.form.get("key"),
    )
    version = visit.number("version") if "version" in visit.query else None
    try:
        receipt = await apply(if_version=version)
    except AnswerNeeded as error:
        return late_counts.ask(visit, error, (await read_stocktake(visit, number)).lines)
    except StaleVersion:
        count = await visit.client.get_count(number)
        if count.state != "open" or version is None or version == count.version:
            raise
        text = _("Nothing was booked, because the differences have changed. Check them again.")
        if await late_counts.has_rebooked(visit, after_seq=version):
            done = _("The imported goods are now booked before the count.")
            advice = _("The stocktake is still open: check its new differences, and book them.")
            text = f"{done} {advice}"
        raise FormError(text) from None
    return await visit.booked(receipt, "/ui/stocktake", id=number)


def _doubtful_sums(stocktake: StocktakeCopy) -> list[CountLine]:
    """Return the lines that change the stock and may count a shelf twice, largest surplus first."""
    lines = [line for sku, line in stocktake.lines.items() if stocktake.may_overlap([sku])]
    return sorted(filter(_may_change_stock, lines), key=lambda line: -line.variance)


def _sides(visit: Visit) -> dict[str, Any]:
    """Return the review's answers for the uncertain lines, which `apply_count` validates."""
    return {
        name.removeprefix(_SIDE_FIELD): answer
        for name, answer in visit.form.items()
        if name.startswith(_SIDE_FIELD)
    }


async def table(visit: Visit) -> FilteredRows:
    """Return the counted lines for a download, or a sheet on which to count the others."""
    _ = visit.language
    count = await visit.client.get_count(visit.number("id"), timeout=READ_TIMEOUT_S)
    headings = [_("SKU"), _("Name"), _("Unit"), _("Location"), _("Expected"), _("Counted")]

    def blank(skus: list[str]) -> Iterator[Row]:
        for item in map(visit.item, skus):
            expected = item.from_units(_expected(visit, count, item.sku))
            yield item.sku, item.name, item.unit, count.location, expected, None

    def counted() -> Iterator[Row]:
        for line in _differences_first(count):
            item = visit.item(line.sku)
            amounts = map(item.from_units, (line.expected, line.counted))
            difference = _("Uncertain") if line.uncertain else item.from_units(line.variance)
            if line.superseded:
                difference = _("Superseded")
            yield item.sku, item.name, item.unit, count.location, *amounts, difference

    if visit.query.get("show") == "uncounted":
        uncounted = await _uncounted(visit, count)
        if uncounted.skus is None:
            raise FormError(uncounted.problem)
        rows = cooperatively(blank(uncounted.skus))
        return FilteredRows(f"stocktake-{count.id}-uncounted", headings, rows)
    return FilteredRows(
        f"stocktake-{count.id}", [*headings, _("Difference")], cooperatively(counted())
    )


def _expected(visit: Visit, count: Count, sku: str) -> int:
    """Return the quantity with which a count would be compared now. It can be negative."""
    level = visit.stock.copy.level(sku, count.location)
    return level.on_hand - level.shortfall


def _differences_first(count: Count) -> list[CountLine]:
    return sorted(count.lines, key=lambda line: not _may_change_stock(line))


async def _uncounted(visit: Visit, count: Count) -> Uncounted:
    """Return the SKUs that an open stocktake lacks, although they have stock or are oversold."""
    if count.state != "open":
        return Uncounted([])
    skus = visit.stock.copy.stocked(count.location)
    if visit.query.get("since") or len(skus) > LIMITS.lines_per_command:
        return await _uncounted_since(visit, count)
    counted = {line.sku for line in count.lines}
    return Uncounted([sku for sku in skus if sku not in counted])


async def _uncounted_since(visit: Visit, count: Count) -> Uncounted:
    """Ask the servers, because the page's copy of the stock lacks the times of counts."""
    _ = visit.language
    if not visit.query.get("show"):
        return Uncounted(None)  # Each scan loads this view, which must stay cheap.
    try:
        since = parse_time(visit.query["since"]) if visit.query.get("since") else None
    except UnknownZone as error:
        return Uncounted(None, problem=visit.explain(error))
    except ValueError, OverflowError:
        return Uncounted(None, problem=_("Enter an unambiguous date and time."))
    levels = visit.client.iter_uncounted(count, since=since, timeout=READ_TIMEOUT_S)
    try:
        return Uncounted([level.sku async for level in levels], since)
    except InvalidRequest:
        if since is not None:
            raise
        problem = _("This location needs several stocktakes. Enter when the first one began.")
        return Uncounted(None, problem=problem)


def _totals(visit: Visit, lines: list[CountLine]) -> list[Total]:
    """Add up the surpluses and the deficits by unit, at the finest scale of each unit."""
    by_unit: dict[str, list[tuple[int, int]]] = {}
    for line in lines:
        item = visit.item(line.sku)
        by_unit.setdefault(item.unit, []).append((line.variance, item.scale))
    totals = []
    for unit, variances in sorted(by_unit.items()):
        scale = max(item_scale for _, item_scale in variances)
        scaled = [variance * 10 ** (scale - item_scale) for variance, item_scale in variances]
        surplus = sum(variance for variance in scaled if variance > 0)
        totals.append(Total(Item("", unit=unit, scale=scale), surplus, sum(scaled) - surplus))
    return totals
