"""Refuse to ship a claim: a backorder for goods that a till has sold without enough stock.

Needed by: stores with open claims, which only tills of release 0.7 made.

Only the till may fulfill its claim, because only the till knows the time of the sale.
"""

from distinv.api.till_references import is_of_till
from distinv.model import Reservation
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import Visit


def check_not_claim(visit: Visit, order: Reservation) -> None:
    _ = visit.language
    if is_of_till(order.reference):
        raise FormError(_("Nothing was booked, because only the till can book this sale."))
