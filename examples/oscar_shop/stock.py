from django.conf import settings
from django.db import transaction
from oscar.apps.basket.models import Basket
from oscar.apps.order.models import Order
from oscar.apps.partner.availability import StockRequired

from distinv import InsufficientStock, Line, OrderStatus
from distinv.sync import Checkout, InventoryClient

checkout = Checkout(InventoryClient("sandbox"), "oscar", since=settings.CHECKOUT_SINCE)


def stocked(lines):
    tracked = [line for line in lines if line.product.get_product_class().track_stock]
    return [Line(line.stockrecord.partner_sku, line.quantity) for line in tracked]


class AvailabilityMixin:
    def availability_policy(self, product, stockrecord):
        if not stockrecord or not product.get_product_class().track_stock:
            return super().availability_policy(product, stockrecord)
        basket = getattr(self.request, "_basket_cache", None) or Basket()
        return StockRequired(checkout.available(basket.id, stockrecord.partner_sku))


class ReservationMixin:
    def generate_order_number(self, basket):
        return basket.id

    def submit(self, basket, **kwargs):
        open_basket = Basket.open.select_for_update().filter(id=basket.id)
        if not open_basket.exists() or basket.order_set.exists():
            return self.render_preview(self.request, error="This order was already submitted.")
        try:
            checkout.reserve(basket.id, stocked(basket.all_lines()))
        except InsufficientStock:
            return self.render_preview(self.request, error="An item has just sold out.")
        response = super().submit(basket=basket, **kwargs)
        if open_basket.exists() and not basket.order_set.exists():  # The attempt failed.
            checkout.cancel(basket.id)
        return response


@transaction.atomic
def status_of(number):
    basket = Basket.objects.select_for_update().filter(id=number).first()  # Waits for `submit`.
    if order := Order.objects.filter(number=number).first():
        at = order.status_changes.values_list("date_created", flat=True).first()  # The latest.
        state = settings.CHECKOUT_STATES.get(order.status, "placed")
        return OrderStatus(state, stocked(order.lines.all()), occurred_at=at)
    return OrderStatus("pending" if basket and basket.status == Basket.FROZEN else "cancelled")
