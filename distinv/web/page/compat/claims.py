"""Show and release a claim, which only a till of release 0.7 makes.

Only the till may fulfill its claim, because only the till knows the time of the sale.
"""

from __future__ import annotations

from starlette.responses import Response

from distinv.api.compat.till_claims import is_open_claim
from distinv.errors import DistinvError, ReservationClosed
from distinv.model import Change, Reservation
from distinv.web.page.language import FormError
from distinv.web.page.visit import Visit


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


def leaves_claim(change: Change) -> bool:
    """Return whether a change has opened a till's claim, or changed one that is still open."""
    reservations = [subject for subject in change.subjects if isinstance(subject, Reservation)]
    return any(map(is_open_claim, reservations))
