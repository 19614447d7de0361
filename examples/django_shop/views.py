"""The shop's URLs. Add your own login: here, anybody may pay for, ship or cancel any order."""

import json

from django.db import transaction
from django.http import HttpRequest, JsonResponse
from django.shortcuts import get_object_or_404
from django.urls import path
from django.utils.deprecation import MiddlewareMixin
from django.views.decorators.http import require_GET, require_POST

from distinv import DistinvError, InvalidRequest
from distinv.http_errors import problem_of
from distinv.sync import LiveStock

from . import checkout
from .models import Order, State
from .payments import PaymentUnknown

stock = LiveStock(checkout.inventory)


@transaction.non_atomic_requests
@require_GET
def product(request: HttpRequest, sku: str) -> JsonResponse:
    return JsonResponse({"name": stock.get_item(sku).name, "available": stock.available(sku)})


@transaction.non_atomic_requests
@require_GET
def show(request: HttpRequest, number: str) -> JsonResponse:
    return respond(get_object_or_404(Order, number=number), 200)


@transaction.non_atomic_requests
@require_GET
def sellable(request: HttpRequest, number: str) -> JsonResponse:
    """Return the units that this order can get of each stocked product in its basket."""
    skus = [sku for sku in request.GET.getlist("sku") if sku not in checkout.DOWNLOADS]
    return JsonResponse(checkout.stock().sellable(number, skus))


@require_POST
def pay(request: HttpRequest, number: str) -> JsonResponse:
    basket, card = read_form(request)
    order = checkout.check_out(number, basket, card)
    if order.state == State.UNPAID:
        return respond(order, 402)
    if order.state == State.CANCELLED:
        return respond(order, 409)
    if order.basket != basket or order.cents != checkout.price_of(basket):
        return respond(order, 409)  # An earlier attempt has paid for another basket or total.
    return respond(order, 200)


@require_POST
def ship(request: HttpRequest, number: str) -> JsonResponse:
    order = checkout.ship(number)
    return respond(order, 200 if order.state == State.SHIPPED else 409)


@require_POST
def cancel(request: HttpRequest, number: str) -> JsonResponse:
    order = checkout.cancel(number)
    return respond(order, 200 if order.state == State.CANCELLED else 409)


def read_form(request: HttpRequest) -> tuple[dict[str, int], str]:
    """Return the basket and the card. The inventory validates the SKUs."""
    try:
        form = json.loads(request.body)
        basket = dict(form["basket"])
        card = form["card"]
    except ValueError, TypeError, KeyError:
        raise InvalidRequest('Send JSON such as {"basket": {"MUG": 2}, "card": "ok"}.') from None
    if not basket or not all(type(units) is int and 0 < units < 1000 for units in basket.values()):
        raise InvalidRequest("The basket must have at least one line, each with 1 to 999 units.")
    return basket, card


def respond(order: Order, status: int) -> JsonResponse:
    body = {"state": order.state, "basket": order.basket, "cents": order.cents}
    return JsonResponse(body, status=status)


class ErrorResponses(MiddlewareMixin):
    """Convert errors to responses, after Django has rolled back the request's transaction."""

    def process_exception(self, request: HttpRequest, error: Exception) -> JsonResponse | None:
        if isinstance(error, PaymentUnknown):
            return JsonResponse({"detail": "Try again. You will not pay twice."}, status=504)
        if not isinstance(error, DistinvError):
            return None
        problem = problem_of(error)
        headers = dict(problem.headers)
        media = headers.pop("Content-Type")
        return JsonResponse(
            problem.body, status=problem.status, content_type=media, headers=headers
        )


urlpatterns = [
    path("products/<sku>", product),
    path("orders/<slug:number>", show),
    path("orders/<slug:number>/sellable", sellable),
    path("orders/<slug:number>/pay", pay),
    path("orders/<slug:number>/ship", ship),
    path("orders/<slug:number>/cancel", cancel),
]
