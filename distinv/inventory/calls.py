"""Deprecated alias of `distinv.calls`. Type checkers read `calls.pyi` instead."""

from distinv._util.deprecation import deprecated_aliases

deprecated_aliases(
    __name__,
    moved_to=[
        "distinv.calls",
        "distinv.api.calls",
        "distinv.api.builders.stock",
        "distinv.api.builders.base",
    ],
)
