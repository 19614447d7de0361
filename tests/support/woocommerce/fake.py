"""An ASGI app that behaves like the REST API of WooCommerce 10.5, including its traps.

Tests play the customers and the staff through its methods. It shares no code with the link.
"""

import json
import re
from base64 import b64encode
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from itertools import count
from typing import Any

from attrs import Factory, define
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

URL = "https://shop.example"
KEY = "ck_" + "1a" * 20
SECRET = "cs_" + "2b" * 20
_ROOT = "/wp-json/wc/v3/"
_OFFSET = timedelta(hours=1)
"""The shop's time zone."""
_TAKES_STOCK = ("on-hold", "processing", "completed")
_RETURNS_STOCK = ("cancelled", "pending")

type Json = dict[str, Any]
type Hook = Callable[[Request], Awaitable[Response | None]]


@define
class FakeProduct:
    id: int
    sku: str
    name: str
    stock: int | None
    """None if the product does not track its own stock."""
    parent: int
    modified: datetime
    type: str


@define
class FakeLine:
    product: int
    name: str
    quantity: int
    reduced: int = 0
    restocked: int = 0


@define
class FakeOrder:
    id: int
    lines: list[FakeLine]
    created: datetime
    modified: datetime
    via: str
    status: str = "pending"
    before_trash: str = ""
    completed: datetime | None = None
    has_stock: bool = False
    refunds: list[datetime] = Factory(list)


class FakeShop:
    def __init__(self, clock: Callable[[], datetime] = lambda: datetime.now(UTC)) -> None:
        self.clock = clock
        self._ids = count(101)
        self.products: dict[int, FakeProduct] = {}
        self.orders: dict[int, FakeOrder] = {}
        self.requests: list[str] = []
        """The method and path of each request, such as "GET orders"."""
        self.updates: list[Json] = []
        """The entries of all batches."""
        self.before: Hook | None = None
        """Runs before each request, and may answer it instead."""
        self.after: Hook | None = None
        """Runs after each request has taken effect, and may replace the response."""
        self.skipped_hour: datetime | None = None
        """The start of the hour that daylight saving skips, if it is read as a local time."""

    def now(self) -> datetime:
        return self.clock().replace(microsecond=0)

    # --- the staff and the customers ------------------------------------------------------------

    def add_product(self, sku: str, stock: int | None, *, parent: int = 0, name: str = "") -> int:
        taken = [product.sku.lower() for product in self.products.values()]
        if sku and sku.lower() in taken:
            raise ValueError("Invalid or duplicated SKU.")
        key = next(self._ids)
        kind = "variation" if parent else "simple"
        self.products[key] = FakeProduct(key, sku, name or sku, stock, parent, self.now(), kind)
        if parent:
            self.products[parent].type = "variable"
        return key

    def edit_product(self, key: int, **fields: Any) -> None:
        for name, value in (fields | {"modified": self.now()}).items():
            setattr(self.products[key], name, value)

    def figure(self, key: int) -> int | None:
        return self.products[key].stock

    def offered(self, key: int) -> int:
        """Return the units that a customer can buy. The checkout holds those of pending orders."""
        pending = [each for each in self.orders.values() if each.status == "pending"]
        lines = [line for order in pending if order.via == "checkout" for line in order.lines]
        held = sum(line.quantity for line in lines if line.product == key)
        return max(0, (self.figure(key) or 0) - held)

    def place(
        self, lines: dict[int, int], status: str = "processing", via: str = "checkout"
    ) -> int:
        key = next(self._ids)
        ordered = [FakeLine(each, self.products[each].name, lines[each]) for each in lines]
        self.orders[key] = FakeOrder(key, ordered, self.now(), self.now(), via)
        self.set_status(key, status)
        return key

    def set_status(self, key: int, status: str) -> None:
        self.save_status(key, status)
        self.update_stock(key)

    def save_status(self, key: int, status: str) -> None:
        """Do the first half of `set_status`. A request can come between the two."""
        order = self.orders[key]
        order.before_trash = order.status
        order.status = status
        order.modified = self.now()
        if status == "completed":
            order.completed = self.now()

    def update_stock(self, key: int) -> None:
        order = self.orders[key]
        if order.status in _TAKES_STOCK:
            order.has_stock = True
        elif order.status in _RETURNS_STOCK:
            order.has_stock = False
        for line in order.lines:
            wanted = line.quantity - line.restocked if order.has_stock else 0
            self._move(line.product, line.reduced - wanted)
            line.reduced = wanted

    def edit_line(self, key: int, product: int, quantity: int) -> None:
        """Change a quantity. As in the older storage of orders, the order keeps its date."""
        self._line(key, product).quantity = quantity
        self.update_stock(key)

    def refund(self, key: int, restocked: dict[int, int] | None = None) -> None:
        order = self.orders[key]
        order.refunds.append(self.now())
        order.modified = self.now()
        for product, units in (restocked or {}).items():
            self._line(key, product).restocked += units
        self.update_stock(key)

    def _line(self, key: int, product: int) -> FakeLine:
        return next(line for line in self.orders[key].lines if line.product == product)

    def _move(self, key: int, units: int) -> None:
        product = self.products.get(key)
        if product is None or not units:
            return
        if product.stock is None:
            self._move(product.parent, units)
        else:
            self.edit_product(key, stock=product.stock + units)

    # --- the API --------------------------------------------------------------------------------

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        request = Request(scope, receive)
        body = await request.body()
        path = request.url.path.removeprefix(_ROOT)
        self.requests.append(f"{request.method} {path}")
        response = await self.before(request) if self.before else None
        now = self.now()
        if response is None:
            response = self._respond(request, path, body)
        if self.after:
            response = await self.after(request) or response
        response.headers.setdefault("date", format_datetime(now, usegmt=True))
        await response(scope, receive, send)

    def _respond(self, request: Request, path: str, body: bytes) -> Response:
        token = b64encode(f"{KEY}:{SECRET}".encode()).decode()
        is_known = request.headers.get("authorization") == f"Basic {token}"
        query = dict(request.query_params)
        if not is_known or request.url.scheme != "https" or "rest_route" in query:
            return _error(401, "Consumer secret is invalid.")
        if request.method == "POST":
            found = re.fullmatch(r"products(?:/(\d+)/variations)?/batch", path)
            if found:
                return self._batch(int(found[1] or 0), json.loads(body)["update"])
        elif path in ("products", "variations"):
            is_variation = path == "variations"
            rows = [each for each in self.products.values() if bool(each.parent) == is_variation]
            return self._page(rows, query, self._product_json)
        elif path == "orders":
            return self._page(self._with_status(query), query, self._order_json)
        elif (found := re.fullmatch(r"orders/(\d+)/refunds", path)) and int(
            found[1]
        ) in self.orders:
            times = reversed(self.orders[int(found[1])].refunds)
            return JSONResponse([{"date_created_gmt": _written(time)} for time in times])
        return _error(404, "No route was found matching the URL and request method.")

    def _with_status(self, query: Json) -> list[FakeOrder]:
        wanted = query.get("status", "any").split(",")
        if "any" in wanted:  # Even "any,trash" lacks the trash.
            hidden = "trash", "checkout-draft"
            return [order for order in self.orders.values() if order.status not in hidden]
        return [order for order in self.orders.values() if order.status in wanted]

    def _page(self, rows: list[Any], query: Json, as_json: Callable[[Any], Json]) -> Response:
        size = int(query.get("per_page", 10))
        if size > 100:
            return _error(400, "Invalid parameter(s): per_page")
        if "include" in query:
            rows = [row for row in rows if str(row.id) in query["include"].split(",")]
        if "modified_after" in query:
            after = self._time_in(query)
            rows = [row for row in rows if row.modified > after]
        if (query.get("orderby"), query.get("order")) != ("id", "asc"):
            rows = rows[::-1]
        offset = int(query.get("offset", (int(query.get("page", 1)) - 1) * size))
        page = list(map(as_json, rows[offset : offset + size]))
        if "_fields" in query:
            fields = query["_fields"].split(",")
            page = [{name: row[name] for name in fields if name in row} for row in page]
        return JSONResponse(page)

    def _time_in(self, query: Json) -> datetime:
        given = datetime.fromisoformat(query["modified_after"])
        time = given.replace(tzinfo=UTC)
        if query.get("dates_are_gmt") != "true":
            return time - _OFFSET
        if given.tzinfo is not None:
            return time + _OFFSET
        hour = timedelta(hours=1)
        if self.skipped_hour and self.skipped_hour <= time < self.skipped_hour + hour:
            return time + hour
        return time

    def _batch(self, parent: int, updates: list[Json]) -> Response:
        if len(updates) > 100:
            return _error(413, "Unable to accept more than 100 items for this request.")
        self.updates += updates
        results = []
        for update in updates:
            product = self.products.get(update["id"])
            if product is None or product.parent != parent:
                results.append({"id": update["id"], "error": {"message": "Invalid ID."}})
                continue
            if product.stock is not None:
                figure = product.stock + update.get("inventory_delta", 0)
                self.edit_product(product.id, stock=update.get("stock_quantity", figure))
            results.append(self._product_json(product))
        return JSONResponse({"update": results})

    def _sku(self, product: FakeProduct) -> str:
        parent = self.products.get(product.parent)
        return product.sku or (parent.sku if parent else "")

    def _product_json(self, product: FakeProduct) -> Json:
        parent = self.products.get(product.parent)
        is_shared = product.stock is None and parent is not None and parent.stock is not None
        return {
            "id": product.id,
            "parent_id": product.parent,
            "type": product.type,
            "name": product.name,
            "sku": self._sku(product),
            "manage_stock": "parent" if is_shared else product.stock is not None,
            "stock_quantity": parent.stock if is_shared and parent else product.stock,
        }

    def _order_json(self, order: FakeOrder) -> Json:
        meta = {"_wp_trash_meta_status": f"wc-{order.before_trash}"}
        return {
            "id": order.id,
            "number": str(order.id),
            "status": order.status,
            "created_via": order.via,
            "date_created": _written(order.created + _OFFSET),
            "date_created_gmt": _written(order.created),
            "date_modified_gmt": _written(order.modified),
            "date_completed_gmt": order.completed and _written(order.completed),
            "meta_data": _meta(meta if order.status == "trash" else {}),
            "line_items": list(map(self._line_json, order.lines)),
        }

    def _line_json(self, line: FakeLine) -> Json:
        product = self.products.get(line.product)
        meta = {"_reduced_stock": line.reduced, "_restock_refunded_items": line.restocked}
        return {
            "name": line.name,
            "product_id": (product.parent or product.id) if product else 0,
            "variation_id": product.id if product and product.parent else 0,
            "sku": self._sku(product) if product else None,
            "quantity": line.quantity,
            "meta_data": _meta(meta),
        }


def _meta(values: Json) -> list[Json]:
    return [{"id": 1, "key": key, "value": str(value)} for key, value in values.items() if value]


def _written(time: datetime) -> str:
    return f"{time:%FT%T}"


def _error(status: int, message: str) -> Response:
    return JSONResponse({"code": "error", "message": message, "data": {"status": status}}, status)
