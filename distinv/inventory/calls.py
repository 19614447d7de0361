"""Deprecated alias of `distinv.calls`. Type checkers read `calls.pyi` instead."""

from distinv._util.deprecation import deprecated_aliases

deprecated_aliases(
    __name__,
    {"warn_if_not_restocked": "distinv.api.corrections.warn_of_doubtful_corrections"},
    moved_to=[
        "distinv.calls",
        "distinv.api.calls",
        "distinv.api.builders.stock",
        "distinv.api.builders.base",
    ],
)
