"""The view of the link to WooCommerce. The link has its own credential, so this checks rights."""

from typing import TYPE_CHECKING

from msgspec import DecodeError, json
from starlette.responses import Response

from distinv._util.messages import text_of
from distinv.errors import DistinvError
from distinv.model import MAIN
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.typed_times import past_time
from distinv.web.page.frame.visit import PageRoute, Visit
from distinv.web.problems import RequestError
from distinv.woocommerce.state import Confirmation

if TYPE_CHECKING:
    from distinv.woocommerce.link import Link


def routes() -> list[PageRoute]:
    return [PageRoute(method, "/ui/woocommerce", _view, "files") for method in ("GET", "POST")]


def needs_somebody(visit: Visit) -> bool:
    if visit.web_shop_link is None:
        return False
    try:
        status = visit.web_shop_link.status
    except DistinvError, OSError:  # A damaged file must not hide the stock.
        return True
    return status.awaits_confirmation or any([status.problem, status.questions, status.sell_out])


async def _view(visit: Visit) -> Response:
    _, link = visit.language, visit.web_shop_link
    if link is None:
        raise RequestError(404, "not_found", _("There is no page at this address."))
    try:
        if visit.request.method != "POST":
            visit.stop_if_unchanged(link.status, link.confirmation)
        elif visit.form.get("action") == "preview":
            return await _preview(visit, link)
        else:
            await _decide(visit, link)
            return visit.redirect("/ui/woocommerce", saved=1)
    except (FormError, DistinvError) as error:
        visit.fail(error)
    return visit.render("uploads/woocommerce", preview=None)


def _check_rights(visit: Visit, location: str) -> None:
    _ = visit.language
    if not visit.may("sell", [location or MAIN]):
        raise RequestError(403, "permission_denied", _("You may not book orders at this location."))


async def _preview(visit: Visit, link: Link) -> Response:
    from distinv.woocommerce.api import ShopError  # Other pages run without httpx.

    _, form = visit.language, visit.form
    if saved := link.confirmation:
        source, location, start = saved.source, saved.location, saved.start
    else:
        source, location = form.get("source", "").strip(), form.get("stock_of", "")
        time = form.get("arrived_at", "") + form.get("utc_offset", "")
        start = past_time(visit, time, _("The start must be an unambiguous time in the past."))
    _check_rights(visit, location)
    try:
        preview = await link.preview(source, location, start)
    except ShopError as error:
        raise FormError(_.message(text_of(error))) from None
    shown = json.encode(preview.confirmation).decode()
    return visit.render("uploads/woocommerce", preview=preview, shown=shown)


async def _decide(visit: Visit, link: Link) -> None:
    """Apply a form, whose field `shown` has the settings, answer or products that it displayed."""
    _, action, shown = visit.language, visit.form.get("action"), visit.form.get("shown", "")
    try:
        if action == "confirm":
            settings = json.decode(shown, type=Confirmation)
            _check_rights(visit, settings.location)
            await link.confirm(settings)
            return
        _check_rights(visit, link.confirmation.location if link.confirmation else "")
        if action == "answer":
            link.answer(visit.form.get("question", ""), json.decode(shown, type=int))
        else:
            link.accept(json.decode(shown, type=list[int]))
    except DecodeError:
        raise FormError(_("Invalid form data. Reload the page.")) from None
