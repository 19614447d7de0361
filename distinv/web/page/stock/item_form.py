"""The form that creates or edits an item.

The form repeats the values that it was opened with. Saving changes only the fields that the visitor
has changed, and asks first if someone else has changed the same field. A form that is sent twice
finds nothing left to change.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, TypeAlias

from attrs import evolve
from starlette.responses import Response

from distinv import calls
from distinv.errors import DistinvError, ItemNotEmpty, StaleVersion, UnknownItem
from distinv.inventory.protocol.barcodes import BARCODE_ATTRIBUTES, BARCODES_MAX, normal_form
from distinv.inventory.protocol.reasons import CORRECTION
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Item
from distinv.web.page.frame.language import FormError, QuantityQuestioned
from distinv.web.page.frame.typed_quantities import typed_quantity
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit
from distinv.web.page.goods.kits import kits_with
from distinv.web.page.stock import deleting, part_fields
from distinv.web.page.stock.item_supplier import named_supplier, supplier_names, with_supplier

Fields: TypeAlias = Mapping[str, str]
"""The values of an item as text, by the name of the form's field."""

_ATTEMPTS = 3
_SINGLE_VALUES = ("name", "unit", "scale", "reorder_point", "discontinued", "parts", "supplier")
_FIELDS_MAX = 40 + 2 * part_fields.ROWS_MAX
_LARGE_UNITS = (
    "kg kgs kilo kilos kilogram kilograms kilogramm t ton tons tonne tonnes lb lbs pound pounds "
    "pfund oz ounce ounces l ltr liter liters litre litres hl gal gallon gallons qt m³ m3 cbm "
    "m meter meters metre metres lfm km ft foot feet yd yard yards in inch inches m² m2 qm"
)
_SMALL_UNITS = "g gr gram grams gramm mg ml cl dl cm mm"
_PROPOSED_SCALES = {
    **dict.fromkeys(_LARGE_UNITS.split(), "3"),
    **dict.fromkeys(_SMALL_UNITS.split(), "1"),
}
"""The decimal places that the form proposes for units of weight, length, area and volume."""


class _Conflict(FormError):
    """Someone else has changed a field that the visitor has changed too."""

    def __init__(self, message: str, current: Fields) -> None:
        super().__init__(message)
        self.current = current


class _DecimalsProposed(FormError):
    """A unit that is measured has no decimal places. The first booking would make that final."""

    def __init__(self, message: str, scale: str) -> None:
        super().__init__(message)
        self.scale = scale


class _SharedCodes(FormError):
    """Other items have some of the new codes. The visitor can accept that."""

    def __init__(self, message: str, codes: str) -> None:
        super().__init__(message)
        self.codes = codes


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", "/ui/new-item", _new, "stock"),
        PageRoute("POST", "/ui/new-item", _save, "stock", fields_max=_FIELDS_MAX),
        PageRoute("GET", "/ui/edit-item", _edit, "stock"),
        PageRoute("POST", "/ui/edit-item", _save, "stock", fields_max=_FIELDS_MAX),
    ]


async def _new(visit: Visit) -> Response:
    visit.stop_if_unchanged()
    blank = _fields_of(visit, Item(""), None)
    return await _render(visit, None, blank, blank)


async def _edit(visit: Visit) -> Response:
    visit.stop_if_unchanged()
    item, point = await _read(visit, visit.query.get("sku", ""))
    fields = _fields_of(visit, item, point)
    return await _render(visit, item, fields, fields)


async def _save(visit: Visit) -> Response:
    """Create or update the item, or show the form again with the problem."""
    _ = visit.language
    is_new = visit.route.path == "/ui/new-item"
    sku = visit.form.get("sku", "").strip() if is_new else visit.query.get("sku", "")
    before = _submitted(visit, "was_")
    entered: Fields = {**_submitted(visit, ""), "parts": part_fields.submitted(visit)}
    shared = visit.form.get("shared", "")
    proposed_for = visit.form.get("proposed_for", "")
    may_correct = "correction" in visit.form
    try:
        _check_decimals(visit, sku, before, entered)
        if may_correct:
            corrected = part_fields.changed(visit, before["parts"], entered["parts"])
        if is_new:
            seq = await _create(visit, sku, entered)
        else:
            seq = await _update(visit, sku, before, entered)
    except _Conflict as conflict:
        # The visitor has now seen the other values, so saving again replaces them.
        entered = _merged(conflict.current, before, entered)
        before = conflict.current
        visit.fail(conflict)
    except _DecimalsProposed as proposal:
        entered = {**entered, "scale": proposal.scale}
        proposed_for = entered["unit"]
        visit.fail(proposal)
    except ItemNotEmpty:
        problem = _("The unit can change only while the item has no stock or orders.")
        if entered["parts"]:
            problem = _("An item can become a kit only while it has no stock or orders.")
        visit.fail(FormError(problem))
    except _SharedCodes as warning:
        shared = warning.codes  # The form returns them, so saving again accepts them.
        visit.fail(warning)
    except (DistinvError, FormError) as error:
        if isinstance(error, DistinvError) and error.reason == "kit_is_fixed":
            may_correct = True
        visit.fail(error)
    else:
        await visit.catch_up(seq)
        if may_correct and corrected:
            return visit.redirect("/ui/article", sku=sku, saved=1, recount="\n".join(corrected))
        code = visit.query.get("barcode", "")
        if code and not visit.stock.copy.scanned(code):  # The code may be that of a pack.
            return visit.redirect("/ui/barcode", code=code, sku=sku, back=visit.back())
        if visit.query.get("back"):
            return visit.redirect(visit.back())
        return visit.redirect("/ui/article", sku=sku, saved=1)
    item = None if is_new else visit.stock.get_item(sku)
    return await _render(visit, item, entered, before, shared, proposed_for, may_correct)


async def _render(
    visit: Visit,
    item: Item | None,
    fields: Fields,
    before: Fields,
    shared: str = "",
    proposed_for: str = "",
    may_correct: bool = False,
) -> Response:
    attributes = item.attributes.items() if item else ()
    return visit.render(
        "stock/item_form",
        item=item,
        fields=fields,
        before=before,
        shared=shared,
        similar_sku=None if item else _similar_sku(visit, visit.form.get("sku", "").strip()),
        proposed_for=proposed_for,
        may_correct=may_correct,
        proposed_scales=_PROPOSED_SCALES,
        limits=LIMITS,
        suppliers=await supplier_names(visit),
        part_rows=part_fields.shown_rows(fields["parts"]),
        part_rows_max=part_fields.ROWS_MAX,
        is_part=bool(item and kits_with(visit.stock.copy, item.sku)),
        has_stock=bool(item and _has_stock(visit, item.sku)),
        may_be_unused=bool(item and deleting.may_be_unused(visit, item)),
        other_codes=[code for name, code in attributes if name.lower() in BARCODE_ATTRIBUTES],
    )


def _has_stock(visit: Visit, sku: str) -> bool:
    levels = visit.stock.copy.levels(sku)
    return any(level.on_hand or level.waiting or level.shortfall for level in levels)


# --- Commands ---------------------------------------------------------------------------------


async def _create(visit: Visit, sku: str, entered: Fields) -> int:
    """Create an item, and return the seq that shows it. A repeated form is no error."""
    _ = visit.language
    if not sku:
        raise FormError(_("Enter a SKU."))
    item = _item_with(visit, Item(sku), entered)
    point = _reorder_point(visit, item, entered)
    with suppress(UnknownItem):
        return await _check_is_repeated(visit, item, point)
    similar = _similar_sku(visit, sku)
    if similar and visit.form.get("distinct") != sku:
        name = visit.name_of(similar)
        raise FormError(_("{name} already exists. Is “{sku}” another item?", name=name, sku=sku))
    _check_codes(visit, sku, [sku, *item.barcodes])
    try:
        return await _send(visit, Item(sku), None, item, point)
    except StaleVersion:
        return await _check_is_repeated(visit, item, point)


async def _check_is_repeated(visit: Visit, item: Item, point: int | None) -> int:
    """Accept a new item that already exists with the same values, and return its version."""
    _ = visit.language
    stored, stored_point = await _read(visit, item.sku)
    if (evolve(stored, version=0), stored_point) != (item, point):
        raise FormError(_("An item with the SKU “{sku}” already exists.", sku=item.sku))
    return stored.version


async def _update(visit: Visit, sku: str, before: Fields, entered: Fields) -> int:
    """Apply the visitor's changes to the latest item, and return the seq that shows them."""
    _ = visit.language
    for _attempt in range(_ATTEMPTS):
        stored, stored_point = await _read(visit, sku)
        current = _fields_of(visit, stored, stored_point)
        _check_conflicts(visit, current, before, entered)
        fields = _merged(current, before, entered)
        item = _item_with(visit, stored, fields)
        await _check_is_not_being_counted(visit, stored, item)
        _check_point_fits_unit(visit, current, fields)
        point = stored_point
        if any(fields[name] != current[name] for name in ("reorder_point", "unit", "scale")):
            point = _reorder_point(visit, item, fields)
        _check_codes(visit, sku, [code for code in item.barcodes if code not in stored.barcodes])
        with suppress(StaleVersion):
            return await _send(visit, stored, stored_point, item, point)
    raise FormError(_("Someone else is changing this item. Save again."))


async def _read(visit: Visit, sku: str) -> tuple[Item, int | None]:
    item = await visit.client.get_item(sku, timeout=READ_TIMEOUT_S)
    return item, await visit.client.get_reorder_point(sku, timeout=READ_TIMEOUT_S)


async def _send(
    visit: Visit, old: Item, old_point: int | None, new: Item, point: int | None
) -> int:
    """Store an item and its reorder point in one command, if `old` is still current."""
    _ = visit.language
    if old.version and (old, old_point) == (new, point):
        return old.version
    if new.components and (new.scale or point is not None):
        raise FormError(_("A kit has no decimal places and no reorder point. Its parts have them."))
    put = calls.put_item(
        new.sku,
        name=new.name,
        unit=new.unit,
        scale=new.scale,
        discontinued=new.discontinued,
        attributes=None if new.attributes == old.attributes else new.attributes,
        barcodes=None if new.barcodes == old.barcodes else new.barcodes,
        components=None if new.components == old.components else new.components,
        if_version=old.version,
        reason=CORRECTION if "correction" in visit.form else None,
    )
    # An item cannot change its unit or become a kit while it has a reorder point.
    changes_unit = (new.unit, new.scale) != (old.unit, old.scale)
    must_clear_point = old_point is not None and (changes_unit or bool(new.components))
    operations: list[calls.Call[Any]] = []
    if must_clear_point:
        operations.append(calls.set_reorder_point(new.sku, reorder_point=None))
    operations.append(put)
    if must_clear_point or point != old_point:
        operations.append(calls.set_reorder_point(new.sku, reorder_point=point))
    return (await visit.client.execute(operations)).seq


# --- Fields -----------------------------------------------------------------------------------


def _fields_of(visit: Visit, item: Item, point: int | None) -> Fields:
    return {
        "name": _line(item.name),
        "unit": _line(item.unit),
        "scale": str(item.scale),
        "reorder_point": "" if point is None else visit.language.entry(point, item),
        "discontinued": "yes" if item.discontinued else "",
        "barcodes": "\n".join(map(_line, item.barcodes)),
        "parts": part_fields.of_components(visit, item.components),
        "supplier": named_supplier(item),
    }


def _submitted(visit: Visit, prefix: str) -> Fields:
    """Return the entered values, or with the prefix "was_", those that the form opened with."""
    fields = {name: _line(visit.form.get(prefix + name, "")) for name in _SINGLE_VALUES}
    stored = visit.form.get("was_barcodes", "").splitlines()
    codes: list[str] = []
    for line in map(_line, visit.form.get(f"{prefix}barcodes", "").split("\n")):
        codes += [line] if line in stored else re.split("[,;\t]", line)
    fields["unit"] = fields["unit"] or "each"
    return fields | {"barcodes": "\n".join(filter(None, map(_line, codes)))}


def _line(text: str) -> str:
    """Return text as it comes back from a field of one line."""
    return text.replace("\r", "").replace("\n", "").strip()


def _codes(fields: Fields) -> list[str]:
    return [*filter(None, fields["barcodes"].split("\n"))]


def _merged(current: Fields, before: Fields, entered: Fields) -> Fields:
    """Apply the visitor's changes, from `before` to `entered`, to the current values."""
    changes = {name: entered[name] for name in _SINGLE_VALUES if entered[name] != before[name]}
    old = dict.fromkeys(_codes(before))
    new = dict.fromkeys(_codes(entered))
    removed = old.keys() - new.keys()
    added = [code for code in new if code not in old]
    codes = [code for code in _codes(current) if code not in removed]
    # One barcode can have several spellings, and someone else may have added another of them.
    known = {*map(normal_form, codes)}
    codes += [code for code in added if normal_form(code) not in known]
    return {**current, **changes, "barcodes": "\n".join(codes)}


def _item_with(visit: Visit, item: Item, fields: Fields) -> Item:
    """Return `item` with the fields' values. Text that the visitor left alone stays exact."""
    _ = visit.language
    codes = dict.fromkeys(_codes(fields))
    name = fields["name"]
    unit = fields["unit"]
    scale = fields["scale"] or "0"
    if scale not in map(str, range(LIMITS.scale_max + 1)):
        raise FormError(_("Enter 0 to {most} decimal places.", most=LIMITS.scale_max))
    if len(codes) > BARCODES_MAX:
        raise FormError(_("An item can have at most {most} barcodes.", most=BARCODES_MAX))
    exact = {_line(code): code for code in item.barcodes}
    if fields["supplier"] != named_supplier(item):
        item = evolve(item, attributes=with_supplier(item, fields["supplier"]))
    return evolve(
        item,
        name=item.name if name == _line(item.name) else name,
        unit=item.unit if unit == _line(item.unit) else unit,
        scale=int(scale),
        discontinued=bool(fields["discontinued"]),
        barcodes=tuple(exact.get(code, code) for code in codes),
        components=part_fields.components_in(visit, fields["parts"]),
    )


def _reorder_point(visit: Visit, item: Item, fields: Fields) -> int | None:
    return typed_quantity(visit, fields["reorder_point"], item) if fields["reorder_point"] else None


def _check_conflicts(visit: Visit, current: Fields, before: Fields, entered: Fields) -> None:
    """Raise _Conflict if someone else has changed a field on which the visitor relies."""
    _ = visit.language
    labels = [_("Name"), _("Unit"), _("Decimal places"), _("Reorder point")]
    labels += [_("Discontinued"), _("Parts"), _("Supplier")]
    shown = {**current, "parts": part_fields.described(current["parts"])}
    relied_on = {name for name in _SINGLE_VALUES if entered[name] != before[name]}
    if "reorder_point" in relied_on:
        # A reorder point that was entered for another unit would mean another quantity.
        relied_on.add("unit")
    conflicts = [
        f"{label}: {shown[name] or '–'}"
        for name, label in zip(_SINGLE_VALUES, labels, strict=True)
        if name in relied_on and current[name] not in (before[name], entered[name])
    ]
    if conflicts:
        message = _(
            "Not saved: someone else has changed this item ({values}).", values="; ".join(conflicts)
        )
        advice = _("Check the form, and save it again to keep your values.")
        raise _Conflict(f"{message} {advice}", current)


def _check_decimals(visit: Visit, sku: str, before: Fields, entered: Fields) -> None:
    """Propose decimal places for a new unit, unless the form or its script has done so."""
    _ = visit.language
    unit = entered["unit"]
    if unit in (before["unit"], visit.form.get("proposed_for")):
        return
    has_chosen_scale = entered["scale"] not in ("", "0") or before["scale"] not in ("", "0")
    if has_chosen_scale or entered["parts"] or _has_stock(visit, sku):
        return
    if scale := _PROPOSED_SCALES.get(unit.lower()):
        message = _(
            "Not saved yet: {unit} usually needs decimal places. Check them, and save again.",
            unit=unit,
        )
        raise _DecimalsProposed(message, scale)


async def _check_is_not_being_counted(visit: Visit, old: Item, new: Item) -> None:
    """Refuse a new unit or scale, in which an open stocktake's line would be misread."""
    _ = visit.language
    if (old.unit, old.scale) == (new.unit, new.scale):
        return
    number = await deleting.open_stocktake_with(visit, old.sku)
    if number is not None:
        cause = _("Not saved: stocktake {id} has counted this item in its present unit.", id=number)
        advice = _("Remove its line there first.")
        raise FormError(f"{cause} {advice}")


def _check_point_fits_unit(visit: Visit, current: Fields, fields: Fields) -> None:
    """Ask before the figure of a reorder point is kept for another unit."""
    _ = visit.language
    point = fields["reorder_point"]
    if fields["unit"] == current["unit"] or point != current["reorder_point"]:
        return
    if point in ("", "0", visit.form.get("confirmed")):
        return
    unit = _.unit_name(fields["unit"])
    question = _(
        "The unit changes. Is the reorder point really {point} {unit}?", point=point, unit=unit
    )
    raise QuantityQuestioned(question, point)


def _similar_sku(visit: Visit, sku: str) -> str | None:
    """Return an existing SKU that differs from a new one only in upper and lower case."""
    items = visit.stock.copy.items
    if not sku or sku in items:
        return None
    folded = sku.casefold()
    return next((other for other in items if other.casefold() == folded), None)


def _check_codes(visit: Visit, sku: str, codes: Sequence[str]) -> None:
    """Ask before a code is added that already leads to another item."""
    _ = visit.language
    copy = visit.stock.copy
    owners = {code: owner for code in codes for owner in copy.scanned(code) if owner != sku}
    if not owners:
        return
    shared = " ".join(owners)
    if visit.form.get("shared") == shared:
        return  # The visitor has seen the warning for exactly these codes.
    warnings = [
        _("{code} already belongs to {name}.", code=code, name=visit.name_of(owner))
        for code, owner in owners.items()
    ]
    raise _SharedCodes(_.some_of(warnings, 5, " "), shared)
