"""The orders table."""

from django.db import models


class State(models.TextChoices):
    UNPAID = "unpaid"
    PAID = "paid"
    SHIPPED = "shipped"
    CANCELLED = "cancelled"


class Order(models.Model):
    number = models.TextField(primary_key=True)
    state = models.TextField(choices=State.choices, default=State.UNPAID)
    changed_at = models.DateTimeField(auto_now=True)
    shipped_at = models.DateTimeField(null=True)
    # These fields describe the attempt that was paid.
    payment = models.TextField(default="")
    basket = models.JSONField(default=dict)
    cents = models.BigIntegerField(default=0)
