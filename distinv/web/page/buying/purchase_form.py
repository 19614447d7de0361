"""The form that creates or changes a purchase order. It keeps its whole state in its fields."""

import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import date
from functools import partial

from attrs import Factory, define
from starlette.responses import Response

from distinv.api.backend import backend_of
from distinv.errors import (
    AlreadyExists,
    DistinvError,
    PermissionDenied,
    StaleVersion,
    VersionMismatch,
)
from distinv.files.booking.documents.records import record_named
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Incoming, Item, Receipt
from distinv.web.page.buying.incoming import RECORD, is_outdated, read_record
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit, new_key
from distinv.web.page.goods import header
from distinv.web.page.stock.item_supplier import supplier_names
from distinv.web.problems import RequestError

_PATH = "/ui/incoming/order"
_LINE_FIELD = "order:"
"""The start of the name of a quantity's field, which ends with the SKU."""
FIELDS_MAX = LIMITS.lines_per_command + 20
_PREFIX = "PO-"
_NUMBER = re.compile("[0-9]{1,15}")
_NUMBERS_TRIED = 100
_CANDIDATES = 10


@define
class _Form:
    order: Incoming | None
    """The saved order, or None for a new one."""
    supplier: str = ""
    location: str = ""
    due: str = ""
    lines: dict[str, str] = Factory(dict)
    """The typed quantities, by SKU."""
    version: str = ""
    """The version of the order that the visitor has seen."""
    number: str = ""
    """The first number that was free when a new order's form was opened."""
    code: str = ""
    """The text that names an item to add."""
    quantity: str = ""
    candidates: Sequence[Item] = ()
    """The items that `code` may mean."""
    is_outdated: bool = False


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", _PATH, _open, "incoming"),
        PageRoute("POST", _PATH, _submit, "incoming", fields_max=FIELDS_MAX),
    ]


async def _open(visit: Visit) -> Response:
    visit.stop_if_unchanged()
    order = await _order_to_edit(visit)
    if order is None:
        return await _show(visit, _Form(None, location=visit.booking_location()))
    form = _Form(order, order.supplier or "", order.location, version=str(order.version))
    if order.due is not None:
        form.due = order.due.isoformat()
    for line in order.lines:
        if line.expected:
            form.lines[line.sku] = visit.language.entry(line.expected, visit.item(line.sku))
    return await _show(visit, form)


async def show_draft(visit: Visit, further_lines: Mapping[str, str]) -> Response:
    """Show the form with the quantities from Reordering. This books nothing."""
    _ = visit.language
    form = _submitted(visit, await _order_to_edit(visit))
    form.location = form.location or visit.booking_location()
    lines = dict(form.lines)
    for sku, suggested in further_lines.items():
        lines.setdefault(sku, suggested)
    form.lines = {sku: text for sku, text in lines.items() if text.strip("0.,")}
    if len(form.lines) > LIMITS.lines_per_command:
        problem = _("These are too many items for one order. Go back, and search for some of them.")
        raise RequestError(400, "invalid_request", problem)
    return await _show(visit, form)


async def _submit(visit: Visit) -> Response:
    form = _submitted(visit, await _order_to_edit(visit))
    action, _space, sku = visit.form.get("do", "").partition(" ")
    try:
        if action == "remove":
            form.lines.pop(sku, None)
        elif action == "pick":
            _add_line(visit, form, sku)
        elif form.code:  # Saving must not drop an item that was typed, but not yet added.
            _add_line(visit, form, _typed_sku(visit, form))
        if action == "save":
            return await _save(visit, form)
    except (DistinvError, FormError) as error:
        visit.fail(error)
    visit.stop_if_unchanged()
    return await _show(visit, form)


async def _show(visit: Visit, form: _Form) -> Response:
    if form.order is None and not form.number:
        form.number = str(await _next_number(visit))
    received = {line.sku: line.received for line in form.order.lines} if form.order else {}
    suppliers = await supplier_names(visit)
    return visit.render("buying/purchase_form", form=form, received=received, suppliers=suppliers)


async def _order_to_edit(visit: Visit) -> Incoming | None:
    """Return the order that the address names, if any. Reject a visitor who could not save it."""
    _ = visit.language
    order = await read_record(visit) if visit.query.get("reference") else None
    if order is not None and order.source is not None:
        raise RequestError(409, "invalid_request", _("A shipment cannot be edited."))
    if not visit.may("receive", [order.location] if order else []):
        problem = _("Your credential does not allow you to order goods for this location.")
        raise RequestError(403, "permission_denied", problem)
    return order


def _submitted(visit: Visit, order: Incoming | None) -> _Form:
    fields = visit.form
    form = _Form(
        order,
        supplier=fields.get("supplier", "").strip(),
        location=fields.get("location", ""),
        due=fields.get("due", "").strip(),
        version=fields.get("version", ""),
        code=fields.get("code", "").strip(),
        quantity=fields.get("quantity", "").strip(),
    )
    if _NUMBER.fullmatch(fields.get("number", "")):
        form.number = fields["number"]
    for name, text in fields.items():
        if name.startswith(_LINE_FIELD):
            form.lines[name.removeprefix(_LINE_FIELD)] = text.strip()
    return form


def _typed_sku(visit: Visit, form: _Form) -> str:
    """Return the item that a code or a name means. Raises FormError, and may leave candidates."""
    _ = visit.language
    copy = visit.stock.copy
    items = [copy.items[sku] for sku in copy.scanned(form.code)]
    total = len(items)
    if not items:
        total, items = copy.find(form.code, "all", 0, _CANDIDATES)
    if not items:
        raise FormError(_("There is no such item."))
    if total > 1:
        form.candidates = items
        raise FormError(
            _("{count} items match. Choose one, or type more of its name.", count=_.number(total))
        )
    return items[0].sku


def _add_line(visit: Visit, form: _Form, sku: str) -> None:
    _ = visit.language
    if sku in form.lines:
        name = visit.name_of(sku)
        raise FormError(_("{name} is already in the list. Change its quantity there.", name=name))
    form.lines = {sku: form.quantity or "1", **form.lines}  # It appears next to the field.
    form.code = ""
    form.quantity = ""


async def _save(visit: Visit, form: _Form) -> Response:
    key = visit.form.get("key") or new_key()
    send = partial(
        visit.client.expect,
        _quantities(visit, form),
        location=header.location(visit),
        supplier=form.supplier,
        due=_due(visit, form),
    )
    if form.order is None:
        reference, receipt = await _create(visit, form, send, key)
    else:
        reference = form.order.reference
        receipt = await _update(visit, form, partial(send, reference=reference), key)
    await visit.catch_up(receipt.seq)
    return visit.redirect(RECORD, reference=reference, saved=1)


async def _update(
    visit: Visit, form: _Form, send: Callable[..., Awaitable[Receipt]], key: str
) -> Receipt:
    order = await _unchanged_order(visit, form, key)
    try:
        return await send(if_version=order.version, idempotency_key=key)
    except StaleVersion:
        await _unchanged_order(visit, form, key)
        raise
    except VersionMismatch:  # Until all servers run 4.0, only this process can keep edits apart.
        async with visit.shared.counting_lock:
            await _unchanged_order(visit, form, key)
            return await send(update=True, idempotency_key=key)


async def _unchanged_order(visit: Visit, form: _Form, key: str) -> Incoming:
    """Raise FormError if the order has changed. The form then shows it, and may replace it."""
    _ = visit.language
    form.order = await read_record(visit)
    if await is_outdated(visit, form.order, key):
        form.is_outdated = True
        form.version = str(form.order.version)
        raise FormError(_("Not saved: this purchase order has changed in the meantime."))
    return form.order


async def _create(
    visit: Visit, form: _Form, send: Callable[..., Awaitable[Receipt]], key: str
) -> tuple[str, Receipt]:
    """Save a new order under the first free number, and return its reference.

    A repeated form tries the same numbers with the same keys, so it finds its own order again.
    """
    _ = visit.language
    if not form.number:
        raise FormError(_("Invalid form data. Reload the page."))
    first = int(form.number)
    for number in range(first, first + _NUMBERS_TRIED):
        reference = f"{_PREFIX}{number}"
        try:
            return reference, await send(reference=reference, idempotency_key=f"{key}-{number}")
        except AlreadyExists:
            continue
        except PermissionDenied:
            # A branch's credential is also denied if another location's order has this number.
            if not await record_named(backend_of(visit.client), reference, timeout=READ_TIMEOUT_S):
                raise
    form.number = ""
    raise FormError(_("Not saved: many other orders were saved in the meantime. Save again."))


async def _next_number(visit: Visit) -> int:
    highest = 0
    async for record in visit.client.iter_incoming(None, timeout=READ_TIMEOUT_S):
        digits = record.reference.removeprefix(_PREFIX)
        if record.reference.startswith(_PREFIX) and _NUMBER.fullmatch(digits):
            highest = max(highest, int(digits))
    return highest + 1


def _quantities(visit: Visit, form: _Form) -> dict[str, int]:
    """Return the units of each line that has any. Raises FormError, which names the wrong line."""
    _ = visit.language
    ordered = {line.sku: line.expected for line in form.order.lines} if form.order else {}
    quantities = {}
    for sku, text in form.lines.items():
        item = visit.stock.copy.items.get(sku)
        try:
            if item is None:
                raise FormError(_("There is no such item."))
            units = _.quantity(text, item)
            if item.discontinued and units > ordered.get(sku, 0):
                raise FormError(_("This item is discontinued."))
        except FormError as error:
            raise FormError(f"{visit.name_of(sku)}: {error}") from None
        if units:
            quantities[sku] = units
    if not quantities:
        raise FormError(_("Add at least one item with a quantity above 0."))
    return quantities


def _due(visit: Visit, form: _Form) -> date | None:
    _ = visit.language
    if not form.due:
        if form.order is not None and form.order.due is not None:
            raise FormError(_("The due date can be changed, but not removed."))
        return None
    try:
        return date.fromisoformat(form.due)
    except ValueError:
        raise FormError(_("Enter the due date in the form 2027-03-31.")) from None
