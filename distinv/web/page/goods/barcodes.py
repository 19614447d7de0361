"""Assignment of an unknown barcode, for the scan screen and for stocktakes.

The visitor chooses an item, and then says whether the code stands for one unit or for a pack. A
pack becomes a kit. The code itself cannot tell, because many cases have an ordinary EAN-13.
"""

from collections.abc import Iterator
from contextlib import suppress
from itertools import count

from starlette.responses import Response

from distinv.errors import DistinvError, StaleVersion, UnknownItem
from distinv.inventory.protocol.gtins import gtin_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Item
from distinv.web.page.frame.language import LANGUAGES, FormError
from distinv.web.page.frame.typed_quantities import typed_quantity
from distinv.web.page.frame.visit import PageRoute, Visit
from distinv.web.page.goods.draft import CODE_CHARS_MAX
from distinv.web.page.goods.kits import in_parts, kits_with

ROWS = 20
_ATTEMPTS = 3
_GTIN_DIGITS_MAX = 14


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", "/ui/barcode", _show),
        PageRoute("POST", "/ui/barcode", _assign),
    ]


async def _show(visit: Visit) -> Response:
    """List the items to choose from, or ask what the code stands for once `sku` is chosen."""
    copy, code = visit.stock.copy, visit.query.get("code", "").strip()
    visit.stop_if_unchanged()
    text = visit.query.get("q", "").strip()[:CODE_CHARS_MAX]
    total, items = copy.find(text, "all", 0, ROWS)
    return visit.render(
        "goods/barcode",
        code=code,
        text=text,
        total=total,
        items=items,
        owners=copy.scanned(code),
        chosen=copy.items.get(visit.query.get("sku", "")),
    )


async def _assign(visit: Visit) -> Response:
    code = visit.query.get("code", "").strip()
    action = visit.form.get("action")
    if action not in ("unit", "pack"):  # The visitor has only chosen the item.
        return visit.redirect(visit.address(sku=visit.form.get("sku")))
    try:
        item = visit.stock.get_item(visit.query.get("sku", ""))
        target = item if action == "unit" else await _pack_of(visit, item)
        _check_is_free(visit, code, target)
        await visit.catch_up(await _add_barcode(visit, target, code))
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return await _show(visit)
    return visit.redirect(visit.back())


def _check_is_free(visit: Visit, code: str, target: Item) -> None:
    """Refuse a second, different answer, with which every scan would be ambiguous."""
    _ = visit.language
    owners = visit.stock.copy.scanned(code)
    if owners and target.sku not in owners:
        raise FormError(_("Not saved. To move the code, first remove it from its item."))


async def _pack_of(visit: Visit, item: Item) -> Item:
    """Return the item that stands for the form's quantity of `item`. It may not exist yet."""
    _ = visit.language
    copy = visit.stock.copy
    quantity = typed_quantity(visit, visit.form.get("quantity") or "0", item)
    if not quantity:
        raise FormError(_("Enter a quantity above 0."))
    if quantity == 1 and not item.scale:
        return item
    # Kits cannot be nested, so a pallet of cases lists the cans.
    components = dict(in_parts(copy, {item.sku: quantity}))
    for kit in kits_with(copy, min(components)):
        if kit.components == components and not kit.discontinued:
            return kit
    skus = _pack_skus(item, quantity)
    while True:
        sku = next(skus)
        try:
            stored = await visit.client.get_item(sku)
        except UnknownItem:
            return Item(sku, name=_pack_name(visit, item, quantity), components=components)
        if stored.components == components:
            return stored


def _pack_skus(item: Item, quantity: int) -> Iterator[str]:
    """Yield the SKUs to try. They are the same in every language, so a pack is created once."""
    size = LANGUAGES["en"].entry(quantity, item)
    for number in count(1):
        suffix = f"-PACK-{size}" if number == 1 else f"-PACK-{size}-{number}"
        yield item.sku[: LIMITS.sku_chars - len(suffix)] + suffix


def _pack_name(visit: Visit, item: Item, quantity: int) -> str:
    _ = visit.language
    suffix = ", " + _("pack of {quantity}", quantity=_.number(quantity, item))
    return (item.name or item.sku)[: LIMITS.name_chars - len(suffix)] + suffix


async def _add_barcode(visit: Visit, target: Item, code: str) -> int:
    """Add a barcode without losing one that someone else adds. Return the item's version."""
    _ = visit.language
    client = visit.client
    if len(code) > _GTIN_DIGITS_MAX:
        code = gtin_of(code) or code  # The rest of a GS1 code, such as the lot, varies.
    if not target.version:
        with suppress(StaleVersion):  # The form was sent twice.
            created = await client.put_item(
                target.sku,
                name=target.name,
                components=target.components,
                barcodes=[code],
                if_version=0,
            )
            return created.version
    for _attempt in range(_ATTEMPTS):
        item = await client.get_item(target.sku)
        if item.components != target.components:
            break
        if code in item.barcodes:
            return item.version
        with suppress(StaleVersion):
            barcodes = [*item.barcodes, code]
            changed = await client.put_item(item.sku, barcodes=barcodes, if_version=item.version)
            return changed.version
    raise FormError(_("Someone else is changing this item. Save again."))
