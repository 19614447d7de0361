"""The list of locations, and the form that creates one."""

from starlette.responses import Response

from distinv.errors import DistinvError
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import PageRoute, Visit
from distinv.web.page.stock import deleting


def routes() -> list[PageRoute]:
    return [
        PageRoute("GET", "/ui/locations", _show, "stock"),
        PageRoute("POST", "/ui/locations", _create, "stock"),
    ]


async def _show(visit: Visit) -> Response:
    visit.stop_if_unchanged(visit.stock.copy.locations)
    return visit.render("stock/locations", unused=deleting.unused_locations(visit))


async def _create(visit: Visit) -> Response:
    """Create a location. A form that is sent twice finds it as requested, and succeeds."""
    _, name, sellable = visit.language, visit.form.get("name", "").strip(), "sellable" in visit.form
    try:
        if not name:
            raise FormError(_("Enter a name."))
        known = {each.name.casefold(): each for each in await visit.client.list_locations()}
        location = known.get(name.casefold()) or await visit.client.put_location(
            name, sellable=None if sellable else False
        )
        if (location.name, location.sellable) != (name, sellable):
            raise FormError(_("The location “{name}” already exists.", name=location.name))
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return await _show(visit)
    await visit.catch_up(location.version)
    return visit.redirect(visit.back("/ui/locations"))
