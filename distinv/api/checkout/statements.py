"""The module in which pickles of release 0.7 look for `OrderStatus`."""

from importlib import import_module


def __getattr__(name: str) -> object:
    if name not in ("CheckoutSteps", "OrderNumber", "OrderStatus"):
        raise AttributeError(f"{name!r} is not in distinv.api.checkout; see distinv.checkout.")
    return getattr(import_module("distinv.checkout"), name)  # That package imports `api`.
