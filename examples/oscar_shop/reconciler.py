"""The job that runs every minute."""

from datetime import timedelta

from django.conf import settings
from django.utils import timezone
from oscar.apps.order.models import Order

from . import stock


def reconcile():
    yesterday = timezone.now() - timedelta(days=1)
    numbers = Order.objects.values_list("number", flat=True).order_by("date_placed")
    unfinished = numbers.exclude(status__in=settings.CHECKOUT_STATES)
    changed = numbers.filter(status_changes__date_created__gt=yesterday)
    return stock.checkout.reconcile(stock.status_of, orders=[*changed, *unfinished], grace=0)
