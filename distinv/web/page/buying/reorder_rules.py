"""The form for an item's supplier, and for its reorder point and order quantities at each location.

Saving changes only the rules that the visitor has changed, so a form can be sent twice.
"""

from typing import Any, NamedTuple

from starlette.responses import Response

from distinv import calls
from distinv.errors import DistinvError
from distinv.inventory.protocol.incoming import ALL_LOCATIONS
from distinv.model import Item, Reorder
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.typed_quantities import typed_quantity
from distinv.web.page.frame.visit import READ_TIMEOUT_S, PageRoute, Visit
from distinv.web.page.stock.item_supplier import named_supplier, supplier_names, with_supplier

_LOCATIONS_MAX = 10
"""A shop with more locations edits them one at a time, because each takes a query."""


class _Rule(NamedTuple):
    """The texts of one rule's fields."""

    point: str = ""
    up_to: str = ""
    multiple: str = ""


def routes() -> list[PageRoute]:
    fields_max = 10 + 2 * len(_Rule._fields) * (_LOCATIONS_MAX + 1)
    return [
        PageRoute("GET", "/ui/reorder-rules", _show, "stock"),
        PageRoute("POST", "/ui/reorder-rules", _save, "stock", fields_max=fields_max),
    ]


async def _show(visit: Visit) -> Response:
    visit.stop_if_unchanged()
    item = await _item(visit)
    stored = {}
    fields = {"supplier": named_supplier(item)}
    for location in _locations(visit):
        page = await visit.client.list_reorders(
            item.sku, location or None, limit=1, timeout=READ_TIMEOUT_S
        )
        stored[location] = next((rule for rule in page if rule.sku == item.sku), None)
        for name, text in _texts_of(visit, item, stored[location])._asdict().items():
            fields[f"{name}:{location}"] = text
    fields |= {f"was_{name}": text for name, text in fields.items()}
    return visit.render(
        "buying/reorder_rules",
        item=item,
        stored=stored,
        suppliers=await supplier_names(visit),
        fields=visit.form or fields,
        has_many_locations=len(visit.locations()) > _LOCATIONS_MAX,
    )


async def _save(visit: Visit) -> Response:
    item = await _item(visit)
    try:
        operations = _supplier_change(visit, item)
        for location in _locations(visit):
            operations += _rule_change(visit, item, location)
        if operations:
            await visit.catch_up((await visit.client.execute(operations)).seq)
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return await _show(visit)
    return visit.redirect("/ui/reorder-rules", sku=item.sku, back=visit.query.get("back"), saved=1)


async def _item(visit: Visit) -> Item:
    return await visit.client.get_item(visit.query.get("sku", ""), timeout=READ_TIMEOUT_S)


def _locations(visit: Visit) -> list[str]:
    """Return the locations whose rules the form shows."""
    if visit.is_partitioned or not visit.has_several_locations():
        return [ALL_LOCATIONS]
    names = visit.locations()
    if len(names) > _LOCATIONS_MAX:
        names = [name for name in names if name == visit.location]
    return [ALL_LOCATIONS, *names]


def _texts_of(visit: Visit, item: Item, rule: Reorder | None) -> _Rule:
    if rule is None:
        return _Rule()
    entry = visit.language.entry
    return _Rule(
        point=entry(rule.reorder_point, item),
        up_to="" if rule.up_to is None else entry(rule.up_to, item),
        multiple="" if rule.multiple == 1 else entry(rule.multiple, item),
    )


def _submitted(visit: Visit, prefix: str, location: str) -> _Rule:
    texts = [visit.form.get(f"{prefix}{name}:{location}", "") for name in _Rule._fields]
    return _Rule(*map(str.strip, texts))


def _supplier_change(visit: Visit, item: Item) -> list[calls.Call[Any]]:
    supplier = visit.form.get("supplier", "").strip()
    if supplier in (visit.form.get("was_supplier", ""), named_supplier(item)):
        return []
    attributes = with_supplier(item, supplier)
    return [calls.put_item(item.sku, attributes=attributes, if_version=item.version)]


def _rule_change(visit: Visit, item: Item, location: str) -> list[calls.Call[Any]]:
    _ = visit.language
    before = _submitted(visit, "was_", location)
    entered = _submitted(visit, "", location)
    if entered == before:
        return []
    removal = calls.set_reorder_point(item.sku, None, location=location or None)
    if not any(entered):
        return [removal]
    point, up_to, multiple = (
        typed_quantity(visit, text, item) if text else None for text in entered
    )
    if point is None:
        raise FormError(_("Enter a reorder point, or empty the two fields beside it."))
    if up_to is not None and up_to < point:
        raise FormError(_("The level to fill up to must not be below the reorder point."))
    if multiple == 0:
        raise FormError(_("Enter a pack size above 0, or none."))
    change = calls.set_reorder_point(
        item.sku, point, location=location or None, up_to=up_to, multiple=multiple
    )
    # An omitted value would stay, unless the rule is removed first.
    has_emptied_field = any(old and not new for old, new in zip(before, entered, strict=True))
    return [removal, change] if has_emptied_field else [change]
