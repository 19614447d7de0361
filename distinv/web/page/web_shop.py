"""The view that turns a web shop's stock export into a file with distinv's figures."""

from __future__ import annotations

from base64 import b64encode
from functools import partial
from io import BytesIO
from typing import get_args

import anyio.lowlevel
import anyio.to_thread
from starlette.responses import Response

from distinv._util.messages import text_of
from distinv.errors import InvalidRequest, Unavailable
from distinv.files.web_shops.comparison import Comparison, Effect
from distinv.files.web_shops.shop_export import ShopExport
from distinv.web.bodies import FILE_BYTES_MAX
from distinv.web.guards import ConcurrencyLimit
from distinv.web.page.language import FormError
from distinv.web.page.multipart import read_form
from distinv.web.page.visit import PageRoute, Visit
from distinv.web.problems import RequestError

_EXPORTS_MAX = 2
"""Maximum number of exports that are compared at the same time. Each is held in memory."""
_ROWS_PER_TURN = 500
_CHANGES_SHOWN = 500


def routes() -> list[PageRoute]:
    receive = partial(_receive, ConcurrencyLimit(_EXPORTS_MAX, "exports"))
    return [
        PageRoute("GET", "/ui/web-shop", _show, "files"),
        PageRoute("POST", "/ui/web-shop", receive, "files", reads_body=True),
    ]


async def _show(visit: Visit) -> Response:
    visit.stop_if_unchanged()
    return _render_form(visit)


def _render_form(visit: Visit) -> Response:
    return visit.render(
        "web_shop",
        comparison=None,
        locations=_sellable_locations(visit),
        megabytes=FILE_BYTES_MAX >> 20,
    )


def _sellable_locations(visit: Visit) -> list[str]:
    return [name for name in visit.all_locations() if visit.stock.copy.is_sellable(name)]


async def _receive(limit: ConcurrencyLimit, visit: Visit) -> Response:
    try:
        with limit:
            export = await _read_export(visit)
            comparison = await _compare(visit, export)
            return await _render_preview(visit, export, comparison)
    except (FormError, RequestError, Unavailable) as error:
        visit.fail(error)
        return _render_form(visit)


async def _read_export(visit: Visit) -> ShopExport:
    _ = visit.language
    content = BytesIO()
    try:
        name = await read_form(visit, content)
    except RequestError as error:
        if error.status == 413:
            error.detail = _(
                "The file is larger than {size} MB. Export fewer products at a time.",
                size=FILE_BYTES_MAX >> 20,
            )
        raise
    if not content.tell():
        raise FormError(_("The file is empty.") if name else _("Choose a file."))
    try:
        return await anyio.to_thread.run_sync(ShopExport, content.getvalue())
    except InvalidRequest as error:
        raise FormError(_.message(text_of(error))) from None


async def _compare(visit: Visit, export: ShopExport) -> Comparison:
    if not visit.stock.is_current:
        raise Unavailable  # The last known stock must not reach the web shop.
    await visit.stock.catch_up()  # The owner has just booked the orders.
    location = _chosen_location(visit, export)
    has_all_orders = visit.form.get("has_all_orders") == "yes"
    items = list(visit.stock.copy.items.values())
    comparison = await anyio.to_thread.run_sync(
        partial(Comparison, export, items, location, has_all_orders=has_all_orders)
    )
    # This runs on the event loop, because a thread could see a move at both of its locations.
    for listing in export.listings:
        comparison.add(listing, visit.stock.copy)
        if listing.row % _ROWS_PER_TURN == 0:
            await anyio.lowlevel.checkpoint()
    return comparison


def _chosen_location(visit: Visit, export: ShopExport) -> str:
    """Return the location whose stock is sent, or "" for all. Raises FormError."""
    _, stock = visit.language, visit.stock.copy
    choice = visit.form.get("stock_of", "")
    exported = export.locations()
    if choice == "all":
        return ""
    if choice:
        location = choice.removeprefix("at ")
    elif len(exported) != 1:
        return ""  # Each location has its namesake's stock, or no row has a figure.
    elif exported[0] in stock.locations:
        location = exported[0]
    elif len(_sellable_locations(visit)) > 1:
        raise FormError(_("Choose which stock the web shop may sell, and choose the file again."))
    else:
        return ""
    if not stock.is_sellable(location):
        raise FormError(_("The location “{name}” is unknown or not sellable.", name=location))
    return location


async def _render_preview(visit: Visit, export: ShopExport, comparison: Comparison) -> Response:
    figures = {change.listing.row: change.on_hand for change in comparison.changes}
    content = await anyio.to_thread.run_sync(export.file_with, figures)
    changes = {effect: comparison.with_effect(effect) for effect in get_args(Effect)}
    in_order = [change for group in changes.values() for change in group]
    made_at = visit.now().astimezone()
    return visit.render(
        "web_shop",
        comparison=comparison,
        web_shop=export.web_shop,
        has_figures=any(listing.is_tracked for listing in export.listings),
        changes=changes,
        shown=in_order[:_CHANGES_SHOWN],
        file_name=f"stock-for-{export.web_shop.lower()}-{made_at:%Y-%m-%d-%H%M}.csv",
        # The preview holds the file, so the server keeps nothing that could go out of date.
        encoded=b64encode(content).decode(),
    )
