"""Advice for a program that confuses `with` and `async with`.

An ordinary `__enter__` that raises an error would make the class look like a context manager.
Frameworks that choose between the two statements by `isinstance` or `hasattr` would then choose the
wrong one. A class therefore gets only the method that Python looks up first, and the lookup fails.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

_FIRST_LOOKUP = {"with": "__exit__", "async with": "__aexit__"}


class WrongWithStatement(TypeError, AttributeError):
    """A `TypeError` like Python's own, which `hasattr` takes for a missing attribute."""


def refuses[Class: type](statement: str, advice: str) -> Callable[[Class], Class]:
    """Return a class decorator that adds advice to the error of "with" or "async with"."""

    method = _FIRST_LOOKUP[statement]

    def decorate(cls: Class) -> Class:
        def look_up(self: Any) -> Any:
            with suppress(AttributeError):
                return getattr(super(cls, self), method)  # A mixin may support the statement.
            name = type(self).__name__
            raise WrongWithStatement(f"this {name} does not support `{statement}`; {advice}")

        setattr(cls, method, property(look_up))
        return cls

    return decorate
