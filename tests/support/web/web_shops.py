"""Models of Shopify and WooCommerce, and the page's view that sends them the stock."""

import base64
import csv
import io
import re
from dataclasses import dataclass
from datetime import datetime

from support.web.forms import MULTIPART, multipart

SHOPIFY = (
    "Handle,Title,Option1 Name,Option1 Value,SKU,Location,Incoming (not editable),"
    "Unavailable (not editable),Committed (not editable),Available (not editable),"
    "On hand (current),On hand (new)\n"
)
WOOCOMMERCE = '\ufeffID,Type,SKU,Name,Description,"In stock?",Stock,"Regular price"\n'


def shopify_row(sku, available, *, committed=0, unavailable=0, location="High Street"):
    on_hand = available + committed + unavailable
    product = f"{sku.lower()},A {sku.lower()},Title,Default Title,{sku}"
    return f"{product},{location},0,{unavailable},{committed},{available},{on_hand},\n"


def woo_row(sku, stock, *, kind="simple", description=""):
    return f"1,{kind},{sku},A {sku.lower()},{description},1,{stock},9\n"


async def send(tab, export, *, has_all_orders="yes", **fields):
    """Upload an export. Return the file that the preview offers, or "" if there is none."""
    await tab.open("/ui/web-shop")
    form = tab.form("web-shop")
    fields = form.fields | fields | ({"has_all_orders": has_all_orders} if has_all_orders else {})
    content = export.encode() if isinstance(export, str) else export
    await tab.open(form.address, "POST", body=multipart(content, **fields), content_type=MULTIPART)
    return "".join(offered_files(tab))


def offered_files(tab):
    found = re.findall(r'href="data:text/csv;base64,(.*?)"', tab.html)
    return [base64.b64decode(encoded).decode() for encoded in found]


def rows_of(file):
    return list(csv.DictReader(io.StringIO(file, newline="")))


@dataclass
class Order:
    number: int
    sku: str
    quantity: int
    created_at: datetime
    shipped_at: datetime | None = None
    cancelled_at: datetime | None = None

    @property
    def is_open(self):
        return not self.shipped_at and not self.cancelled_at


class Shopify:
    """An order commits units, and only shipping it reduces those on hand."""

    def __init__(self, on_hand, unavailable):
        self.on_hand = dict(on_hand)
        self.unavailable = unavailable
        self.orders = []

    def _committed(self, sku):
        return sum(order.quantity for order in self.orders if order.sku == sku and order.is_open)

    def available(self, sku):
        return self.on_hand[sku] - self._committed(sku) - self.unavailable.get(sku, 0)

    def place(self, order):
        self.orders.append(order)

    def ship(self, order, now):
        order.shipped_at = now
        self.on_hand[order.sku] -= order.quantity

    def cancel(self, order, now):
        order.cancelled_at = now

    def export_stock(self):
        return SHOPIFY + "".join(
            shopify_row(
                sku,
                self.available(sku),
                committed=self._committed(sku),
                unavailable=self.unavailable.get(sku, 0),
            )
            for sku in self.on_hand
        )

    def export_orders(self):
        text = (
            "Name,Financial Status,Fulfillment Status,Fulfilled at,Created at,Lineitem quantity,"
            "Lineitem sku,Lineitem fulfillment status,Cancelled at\n"
        )
        for order in self.orders:
            whole, line = ("fulfilled",) * 2 if order.shipped_at else ("unfulfilled", "pending")
            text += f"#{order.number},paid,{whole},{order.shipped_at or ''},{order.created_at},"
            text += f"{order.quantity},{order.sku},{line},{order.cancelled_at or ''}\n"
        return text

    def import_stock(self, file):
        for row in rows_of(file):
            if int(row["On hand (current)"]) == self.on_hand[row["SKU"]]:
                self.on_hand[row["SKU"]] = int(row["On hand (new)"])


class WooCommerce:
    """An order reduces the only figure at once. A plugin exports the order lines."""

    def __init__(self, on_hand):
        self.stock = dict(on_hand)
        self.unavailable = {}
        self.orders = []

    def available(self, sku):
        return self.stock[sku]

    def place(self, order):
        self.orders.append(order)
        self.stock[order.sku] -= order.quantity

    def ship(self, order, now):
        order.shipped_at = now

    def cancel(self, order, now):
        order.cancelled_at = now
        self.stock[order.sku] += order.quantity

    def export_stock(self):
        return WOOCOMMERCE + "".join(woo_row(sku, stock) for sku, stock in self.stock.items())

    def export_orders(self):
        text = "Order Number,Order Date,Order Status,SKU,Quantity\n"
        for order in self.orders:
            status = "on-hold" if order.number % 3 == 0 else "processing"
            if not order.is_open:
                status = "cancelled" if order.cancelled_at else "completed"
            text += f"{order.number},{order.created_at},{status},{order.sku},{order.quantity}\n"
        return text

    def import_stock(self, file):
        for row in rows_of(file):
            self.stock[row["SKU"]] = int(row["Stock"])
