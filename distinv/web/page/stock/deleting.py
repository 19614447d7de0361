"""Deletion of an item or a location that was never used, such as one with a typing error.

The servers would also delete a used one once it is empty. The page does not, because its bookings
could then no longer be undone or returned.
"""

from starlette.responses import Response

from distinv.errors import DistinvError
from distinv.model import MAIN, Item
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import PageRoute, Visit
from distinv.web.page.goods.kits import kits_with


def routes() -> list[PageRoute]:
    return [
        PageRoute("POST", "/ui/delete-item", _delete_item, "stock", is_repeatable=True),
        PageRoute("POST", "/ui/delete-location", _delete_location, "stock", is_repeatable=True),
    ]


def may_be_unused(visit: Visit, item: Item) -> bool:
    """Return whether the copy of the stock knows of no use. The ledger may still know of one."""
    copy = visit.stock.copy
    return not copy.locations_of(item.sku) and not kits_with(copy, item.sku)


def unused_locations(visit: Visit) -> list[str]:
    """Return the locations of which the copy of the stock knows no use."""
    copy = visit.stock.copy
    used = {name for sku in copy.items for name in copy.locations_of(sku)}
    return [name for name in visit.all_locations() if name != MAIN and name not in used]


async def _delete_item(visit: Visit) -> Response:
    _ = visit.language
    sku = visit.query.get("sku", "")
    item = visit.stock.copy.items.get(sku)
    if item is None:  # The form was sent twice.
        return visit.redirect("/", deleted=1)
    try:
        if await _is_item_used(visit, item):
            raise FormError(
                _("{name} has been used. Mark it as discontinued instead.", name=visit.name_of(sku))
            )
        receipt = await visit.client.delete_item(sku, if_version=item.version)
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return visit.render("frame/problem")
    await visit.catch_up(receipt.seq)
    return visit.redirect("/", deleted=1)


async def _is_item_used(visit: Visit, item: Item) -> bool:
    client = visit.client
    if not may_be_unused(visit, item) or (await client.ledger(sku=item.sku, limit=1)).items:
        return True
    return await open_stocktake_with(visit, item.sku) is not None


async def open_stocktake_with(visit: Visit, sku: str) -> int | None:
    """Return the id of an open stocktake that has counted an item."""
    async for count in visit.client.iter_counts():
        if count.state == "open":
            lines = (await visit.client.get_count(count.id)).lines
            if any(line.sku == sku for line in lines):
                return count.id
    return None


async def _delete_location(visit: Visit) -> Response:
    _ = visit.language
    name = visit.form.get("name", "")
    try:
        if name in visit.stock.copy.locations:  # Otherwise, the form was sent twice.
            if await _is_location_used(visit, name):
                raise FormError(_("{name} has been used, so it cannot be deleted.", name=name))
            await visit.catch_up((await visit.client.delete_location(name)).seq)
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return visit.render("frame/problem")
    if name in (visit.workplace, visit.location):
        visit.work_at("")
    return visit.redirect("/ui/locations", deleted=1)


async def _is_location_used(visit: Visit, name: str) -> bool:
    client = visit.client
    if name not in unused_locations(visit) or (await client.ledger(location=name, limit=1)).items:
        return True
    async for count in client.iter_counts():
        if count.state == "open" and count.location == name:
            return True
    return False
