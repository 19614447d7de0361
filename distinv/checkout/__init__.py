"""The checkout, which keeps the stock in step with a shop's orders, on any `Backend`.

Every call becomes a `Statement` of what an order is now. `settlement` has the one operation that
makes the stock agree with a statement, and its invariants.
"""

from distinv.checkout.statements import OrderNumber, OrderStatus
from distinv.checkout.steps import CheckoutSteps

__all__ = ["CheckoutSteps", "OrderNumber", "OrderStatus"]
