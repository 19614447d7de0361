"""Overwrites of the stock, which only the importer and older clients send."""

from distinv.testing.reference.stock import overwrite_call

__all__ = ["overwrite_call", "send_overwrite"]


def send_overwrite(inventory, sku, quantity, *, idempotency_key=None, **options):
    """Send a `SetOnHand` with the given reason. It is a count only if that reason is "count"."""
    call = overwrite_call(sku, quantity, **options)
    return inventory.execute([call], idempotency_key=idempotency_key)
