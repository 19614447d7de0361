"""An order's life, and how each kind of web shop or till exports it."""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime

from attrs import define, field, frozen


@define(eq=False)
class Order:
    number: str
    created: datetime
    lines: dict[str, int]
    left: dict[str, datetime] = field(factory=dict)
    """When each item has left the shelf."""
    removed: set[str] = field(factory=set)
    shipped: datetime | None = None
    """When the last parcel has left."""
    cancelled: datetime | None = None
    returned: datetime | None = None
    """When the goods were back on the shelf."""
    is_put_back_by_hand: bool = False
    is_exported: bool = False

    def waiting(self) -> Counter[str]:
        if self.cancelled:
            return Counter()
        done = self.left.keys() | self.removed
        return Counter({sku: units for sku, units in self.lines.items() if sku not in done})

    def sent(self) -> dict[str, int]:
        return {sku: self.lines[sku] for sku in self.left}


Rows = Iterator[Sequence[object]]


@frozen(kw_only=True)
class Export:
    headings: str
    rows_of: Callable[[Order], Rows]
    is_till: bool = False
    """Whether the goods leave at the time of the sale."""
    shows_cancellations: bool = True
    shows_returns: bool = True
    shows_parcels: bool = False
    """Whether each line has a status of its own."""
    lists_only_new: bool = False
    true_dates: str = ""
    """The heading of the column that says when the goods have left, if there is one."""
    is_month_first: bool = False


def _to_the_second(time: datetime | None) -> str:
    return f"{time:%F %T %z}" if time else ""


def _to_the_minute(time: datetime | None) -> str:
    return f"{time:%F %R}" if time else ""


def _shopify(order: Order) -> Rows:
    is_restocked = order.returned and not order.cancelled
    progress = "partial" if order.left else "unfulfilled"
    if order.shipped:
        progress = "restocked" if is_restocked else "fulfilled"
    payment = "refunded" if order.cancelled or order.returned else "paid"
    of_order = [payment, progress, _to_the_second(order.shipped), _to_the_second(order.cancelled)]
    for sku, units in order.lines.items():
        status = "pending"
        if sku in order.left:
            status = "restocked" if is_restocked else "fulfilled"
        yield [order.number, *of_order, _to_the_second(order.created), units, sku, "true", status]
        of_order = [""] * len(of_order)


def _status(order: Order, *, waiting: str, shipped: str) -> str:
    if order.cancelled:
        return "cancelled"
    if order.returned:
        return "returned"
    return shipped if order.shipped else waiting


def _woocommerce(order: Order) -> Rows:
    status = _status(order, waiting="processing", shipped="completed")
    for sku, units in order.lines.items():
        yield [order.number, status, _to_the_minute(order.created), sku, units]


def _woocommerce_with_completion(order: Order) -> Rows:
    for row in _woocommerce(order):
        yield [*row, _to_the_minute(order.shipped)]


def _etsy(order: Order) -> Rows:
    if order.cancelled and not order.shipped:
        return
    shipped = f"{order.shipped:%m/%d/%Y}" if order.shipped else ""
    for sku, units in order.lines.items():
        yield [f"{order.created:%m/%d/%y}", units, shipped, order.number, sku]


def _without_dates(order: Order) -> Rows:
    for sku, units in order.lines.items():
        yield [order.number, sku, units, _status(order, waiting="paid", shipped="shipped")]


def _square(order: Order) -> Rows:
    def row(time: datetime, sku: str, units: int, number: str, event: str) -> Sequence[object]:
        return [f"{time:%F}", f"{time:%T}", units, "Regular", sku, number, event]

    for sku, units in order.lines.items():
        yield row(order.created, sku, units, order.number, "Payment")
    if order.returned:
        for sku, units in order.lines.items():
            yield row(order.returned, sku, -units, f"R{order.number}", "Refund")


def _paid_at_till(order: Order) -> Rows:
    status = "returned" if order.returned else "paid"
    for sku, units in order.lines.items():
        yield [order.number, _to_the_second(order.created), sku, units, status]


_SHOPIFY = (
    "Name,Financial Status,Fulfillment Status,Fulfilled at,Cancelled at,Created at,"
    "Lineitem quantity,Lineitem sku,Lineitem requires shipping,Lineitem fulfillment status"
)
_WOOCOMMERCE = "Order Number,Order Status,Order Date,SKU,Quantity"

EXPORTS = {
    "shopify": Export(
        headings=_SHOPIFY, rows_of=_shopify, shows_parcels=True, true_dates="Fulfilled at"
    ),
    "only-new": Export(
        headings=_SHOPIFY,
        rows_of=_shopify,
        shows_cancellations=False,
        shows_returns=False,
        lists_only_new=True,
        true_dates="Fulfilled at",
    ),
    "woo-completion": Export(
        headings=f"{_WOOCOMMERCE},Completed Date",
        rows_of=_woocommerce_with_completion,
        true_dates="Completed Date",
    ),
    "woo": Export(headings=_WOOCOMMERCE, rows_of=_woocommerce),
    "etsy": Export(
        headings="Sale Date,Quantity,Date Shipped,Order ID,SKU",
        rows_of=_etsy,
        shows_cancellations=False,
        shows_returns=False,
        true_dates="Date Shipped",
        is_month_first=True,
    ),
    "no-dates": Export(headings="reference,sku,quantity,status", rows_of=_without_dates),
    "square": Export(
        headings="Date,Time,Qty,Price Point Name,SKU,Transaction ID,Event Type",
        rows_of=_square,
        is_till=True,
        true_dates="Date",
    ),
    "paid-till": Export(
        headings="Order,Date,SKU,Qty,Status", rows_of=_paid_at_till, is_till=True, true_dates="Date"
    ),
}
