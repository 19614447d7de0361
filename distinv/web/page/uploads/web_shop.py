"""The view that turns a web shop's stock export into a file with distinv's figures."""

import secrets
from base64 import b64encode
from datetime import datetime, timedelta
from io import BytesIO
from typing import NamedTuple, get_args

import anyio.lowlevel
import anyio.to_thread
from starlette.responses import Response

from distinv._util.messages import text_of
from distinv.errors import InvalidRequest, Unavailable
from distinv.files.export.web_shops.comparison import Comparison, Effect
from distinv.files.export.web_shops.shop_export import ShopExport
from distinv.web.bodies import FILE_BYTES_MAX
from distinv.web.guards import ConcurrencyLimit
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import PageRoute, Visit
from distinv.web.page.uploads.multipart import read_form
from distinv.web.problems import RequestError

_EXPORTS_MAX = 2
"""Maximum number of exports that are compared at the same time. Each is held in memory."""
_ROWS_PER_TURN = 500
_CHANGES_SHOWN = 500
_ANSWER_WITHIN = timedelta(minutes=15)
"""After this time, the web shop has probably taken orders that the export lacks."""


class _KeptExport(NamedTuple):
    """An export that waits for the answer about sales at another location."""

    content: bytes
    location: str
    expires_at: datetime


def routes() -> list[PageRoute]:
    views = _Exports()
    return [
        PageRoute("GET", "/ui/web-shop", _show, "files"),
        PageRoute("POST", "/ui/web-shop", views.receive, "files", reads_body=True),
        PageRoute("POST", "/ui/web-shop-answer", views.answer, "files"),
    ]


class _Exports:
    def __init__(self) -> None:
        self._limit = ConcurrencyLimit(_EXPORTS_MAX, "exports")
        self._kept: dict[str, _KeptExport] = {}
        """The latest exports that have raised a question, by the secret id in its form."""

    async def receive(self, visit: Visit) -> Response:
        try:
            with self._limit:
                return await self._receive(visit)
        except (FormError, RequestError, Unavailable) as error:
            visit.fail(error)
            return _render_form(visit)

    async def _receive(self, visit: Visit) -> Response:
        content = await _read_file(visit)
        if not _says_yes(visit, "has_all_orders"):
            return visit.render("uploads/web_shop", step="orders_first")
        export = await _read_export(visit, content)
        await _catch_up(visit)
        comparison = await _compare(visit, export, _chosen_location(visit, export))
        if not comparison.short_elsewhere:
            return await _render_preview(visit, export, comparison)
        export_id = self._keep(visit, content, comparison.location)
        return visit.render(
            "uploads/web_shop", step="question", comparison=comparison, export_id=export_id
        )

    def _keep(self, visit: Visit, content: bytes, location: str) -> str:
        if len(self._kept) == _EXPORTS_MAX:
            del self._kept[next(iter(self._kept))]
        export_id = secrets.token_hex(16)
        self._kept[export_id] = _KeptExport(content, location, visit.now() + _ANSWER_WITHIN)
        return export_id

    async def answer(self, visit: Visit) -> Response:
        try:
            with self._limit:
                return await self._answer(visit)
        except (FormError, RequestError, Unavailable) as error:
            visit.fail(error)
            return _render_form(visit)

    async def _answer(self, visit: Visit) -> Response:
        _ = visit.language
        kept = self._kept.pop(visit.form.get("export_id", ""), None)
        if _says_yes(visit, "has_misplaced_sales"):
            return visit.render("uploads/web_shop", step="misplaced_sales")
        if kept is None or visit.now() > kept.expires_at:
            raise FormError(_("This export is no longer kept. Start again with a new export."))
        export = await _read_export(visit, kept.content)
        await _catch_up(visit)
        comparison = await _compare(visit, export, kept.location)
        return await _render_preview(visit, export, comparison)


async def _show(visit: Visit) -> Response:
    visit.stop_if_unchanged()
    return _render_form(visit)


def _render_form(visit: Visit) -> Response:
    return visit.render(
        "uploads/web_shop",
        step="form",
        locations=_sellable_locations(visit),
        megabytes=FILE_BYTES_MAX >> 20,
    )


def _sellable_locations(visit: Visit) -> list[str]:
    return [name for name in visit.all_locations() if visit.stock.copy.is_sellable(name)]


def _says_yes(visit: Visit, field: str) -> bool:
    """Return the answer to a question that has no default. Raises FormError."""
    _ = visit.language
    answer = visit.form.get(field)
    if answer not in ("yes", "no"):
        raise FormError(_("Answer the question, and choose the file again."))
    return answer == "yes"


async def _read_file(visit: Visit) -> bytes:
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
    return content.getvalue()


async def _read_export(visit: Visit, content: bytes) -> ShopExport:
    _ = visit.language
    try:
        return await anyio.to_thread.run_sync(ShopExport, content)
    except InvalidRequest as error:
        raise FormError(_.message(text_of(error))) from None


async def _catch_up(visit: Visit) -> None:
    if not visit.stock.is_current:
        raise Unavailable  # The last known stock must not reach the web shop.
    await visit.stock.catch_up()  # The owner has just booked the orders.


async def _compare(visit: Visit, export: ShopExport, location: str) -> Comparison:
    items = list(visit.stock.copy.items.values())
    arguments = export.listings, items, location, export.locations()
    comparison = await anyio.to_thread.run_sync(Comparison, *arguments)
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
    contents = await anyio.to_thread.run_sync(export.files_with, figures)
    changes = {effect: comparison.with_effect(effect) for effect in get_args(Effect)}
    in_order = [change for group in changes.values() for change in group]
    made_at = visit.now().astimezone()
    return visit.render(
        "uploads/web_shop",
        step="preview",
        comparison=comparison,
        web_shop=export.web_shop,
        has_figures=any(listing.is_tracked for listing in export.listings),
        changes=changes,
        shown=in_order[:_CHANGES_SHOWN],
        file_stem=f"stock-for-{export.web_shop.lower()}-{made_at:%Y-%m-%d-%H%M}",
        # The preview holds the files, so the server keeps nothing that could go out of date.
        encoded_files=[b64encode(content).decode() for content in contents],
    )
