"""Views of the goods that are sold, but not in the books: shortfalls, and the claims of tills.

Only the till may fulfill its claim, because only the till knows the time of the sale.
"""

from __future__ import annotations

from starlette.responses import Response

from distinv.api.compat.till_claims import is_open_claim
from distinv.errors import DistinvError, ReservationClosed
from distinv.model import Reservation
from distinv.web.page.language import FormError
from distinv.web.page.listing import ROWS, page_number
from distinv.web.page.visit import PageRoute, Visit


def routes() -> list[PageRoute]:
    return [PageRoute("GET", "/ui/claims", _list, "stock")]


async def _list(visit: Visit) -> Response:
    copy = visit.stock.copy
    visit.stop_if_unchanged(copy.position)
    sku = visit.query.get("sku", "")
    short_levels = copy.short_levels
    if sku:
        short_levels = [(each, location) for each, location in short_levels if each == sku]
    if visit.location:
        short_levels = [(each, place) for each, place in short_levels if place == visit.location]
    rows = [*short_levels, *copy.till_claims.oldest_first(sku, visit.location)]
    page, pages = page_number(visit, len(rows))
    shown = rows[(page - 1) * ROWS : page * ROWS]
    return visit.render(
        "claims",
        short_levels=[copy.level(*row) for row in shown if isinstance(row, tuple)],
        claims=[row for row in shown if isinstance(row, Reservation)],
        page=page,
        pages=pages,
    )


def show(visit: Visit, claim: Reservation) -> Response:
    return visit.render(
        "claim",
        claim=claim,
        is_open=is_open_claim(claim),
        may_release=visit.may("sell", [line.location for line in claim.lines]),
    )


async def release(visit: Visit, claim: Reservation) -> Response:
    """Release a claim whose till has lost its data, and reject any other action."""
    _ = visit.language
    try:
        if visit.form.get("action") != "cancel":
            raise FormError(_("Nothing was booked, because only the till can book this sale."))
        claim = await visit.client.release(claim.id, idempotency_key=f"page-claim-{claim.id}")
    except ReservationClosed:
        visit.fail(FormError(_("Nothing was released, because the sale has been booked.")))
        return show(visit, claim)
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return show(visit, claim)
    await visit.catch_up(claim.version)
    return visit.redirect("/ui/order", id=claim.id)
