"""The orders table."""

from django.db import models

REFERENCE_PREFIX = "web-"
"""Marks this shop's reservations. The reconciler leaves those of other sales channels alone."""


class State(models.TextChoices):
    UNPAID = "unpaid"
    PAID = "paid"
    SHIPPED = "shipped"
    CANCELLED = "cancelled"


class Order(models.Model):
    number = models.TextField(primary_key=True)
    state = models.TextField(choices=State.choices, default=State.UNPAID)
    # The basket and the reservation of the attempt that was paid.
    basket = models.JSONField(default=dict)
    reservation_id = models.BigIntegerField(null=True)

    @property
    def reference(self) -> str:
        return REFERENCE_PREFIX + self.number
