"""Advice for a program that confuses `with` and `async with`.

An ordinary `__enter__` that raises an error would make the class look like a context manager.
Frameworks that choose between the two statements by `isinstance` or `hasattr` would then choose the
wrong one. A class therefore gets only the method that Python looks up first, and the lookup fails.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import NoReturn, TypeVar

_Class = TypeVar("_Class", bound=type)

if sys.version_info >= (3, 14):
    _FIRST_LOOKUP = {"with": "__exit__", "async with": "__aexit__"}
else:
    _FIRST_LOOKUP = {"with": "__enter__", "async with": "__aenter__"}


class WrongWithStatement(TypeError, AttributeError):
    """A `TypeError` like Python's own, which `hasattr` takes for a missing attribute."""


def refuses(statement: str, advice: str) -> Callable[[_Class], _Class]:
    """Return a class decorator that adds advice to the error of "with" or "async with"."""

    def refuse(self: object) -> NoReturn:
        name = type(self).__name__
        raise WrongWithStatement(f"this {name} does not support `{statement}`; {advice}")

    def decorate(cls: _Class) -> _Class:
        setattr(cls, _FIRST_LOOKUP[statement], property(refuse))
        return cls

    return decorate
