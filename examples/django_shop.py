"""A single-file Django web shop. Run it with `python examples/django_shop.py runserver`."""

import json

from django.conf import settings
from django.core.management import execute_from_command_line
from django.http import HttpRequest, JsonResponse
from django.urls import path
from django.utils.deprecation import MiddlewareMixin
from django.views.decorators.http import require_GET, require_http_methods

from distinv import DistinvError, InvalidRequest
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


@require_http_methods(["PUT"])
def place_order(request: HttpRequest, order: str) -> JsonResponse:
    try:
        lines = json.loads(request.body)
    except ValueError:
        raise InvalidRequest('The request body must be JSON, such as {"MUG": 2}.') from None
    receipt = inventory.purchase(lines, reference=order, idempotency_key=f"order-{order}")
    return JsonResponse({"seq": receipt.seq})


urlpatterns = [path("products/<sku>", product), path("orders/<order>", place_order)]

if __name__ == "__main__":
    execute_from_command_line()
