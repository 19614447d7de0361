"""A single-file Django web shop.

python examples/django_shop.py runserver
python examples/django_shop.py finish    # Finish the checkouts of workers that were killed.
"""

import json
import sys
from typing import Any

from django.conf import settings
from django.core.management import execute_from_command_line
from django.http import HttpRequest, JsonResponse
from django.urls import path
from django.utils.deprecation import MiddlewareMixin
from django.views.decorators.http import require_GET, require_http_methods

from distinv import DistinvError, InvalidRequest, Reservation, to_json
from distinv.http_errors import problem_of
from distinv.sync import InventoryClient, LiveStock

settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["localhost", "127.0.0.1"],
    MIDDLEWARE=[f"{__name__}.InventoryErrors"],
)

inventory = InventoryClient("shop")
stock = LiveStock(inventory)


class InventoryErrors(MiddlewareMixin):
    def process_exception(self, request: HttpRequest, error: Exception) -> JsonResponse | None:
        if not isinstance(error, DistinvError):
            return None
        problem = problem_of(error)
        headers = dict(problem.headers)
        media = headers.pop("Content-Type")
        return JsonResponse(
            problem.body, status=problem.status, content_type=media, headers=headers
        )


@require_GET
def product(request: HttpRequest, sku: str) -> JsonResponse:
    return JsonResponse({"name": stock.get_item(sku).name, "available": stock.available(sku)})


def lines_of(request: HttpRequest) -> Any:
    try:
        return json.loads(request.body)
    except ValueError:
        raise InvalidRequest('The request body must be JSON, such as {"MUG": 2}.') from None


@require_http_methods(["PUT"])
def place_order(request: HttpRequest, order: str) -> JsonResponse:
    lines = lines_of(request)
    receipt = inventory.purchase(lines, reference=order, idempotency_key=f"order-{order}")
    return JsonResponse({"seq": receipt.seq})


@require_http_methods(["PUT"])
def check_out(request: HttpRequest, number: str) -> JsonResponse:
    lines, key = lines_of(request), f"checkout-{number}"
    order = finish(inventory.reserve(lines, commit=True, reference=key, idempotency_key=key))
    return JsonResponse(to_json(order), status=200 if order.state == "fulfilled" else 402)


def charge(order: Reservation) -> bool:
    """Return whether the order is paid. Replace this with a call to your payment provider.

    Pass `order.reference` as its idempotency key, so that every attempt gets the same answer.
    """
    return True


def finish(order: Reservation) -> Reservation:
    if order.state != "committed":  # Another attempt has finished it.
        return order
    if charge(order):  # After an exception the order may be paid, so it stays committed.
        return inventory.fulfill(order, idempotency_key=f"ship-{order.id}")
    return inventory.release(order)


def finish_checkouts() -> None:
    for order in inventory.iter_reservations("committed"):
        if (order.reference or "").startswith("checkout-"):
            finish(order)


urlpatterns = [
    path("products/<sku>", product),
    path("orders/<order>", place_order),
    path("checkouts/<number>", check_out),
]

if __name__ == "__main__":
    if sys.argv[1:] == ["finish"]:
        with inventory:
            finish_checkouts()
    else:
        execute_from_command_line()
