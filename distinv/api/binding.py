"""Helpers that derive a method from a function, so that its signature is written only once.

A derived method is an ordinary function with the name, signature and docstring of its source.
Type checkers get the signature through `ParamSpec`; `help`, Sphinx and `mock` read `__signature__`.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import update_wrapper
from inspect import Parameter, Signature, iscoroutinefunction, signature, unwrap
from types import CoroutineType, FunctionType
from typing import Any, Concatenate, ParamSpec, TypeAlias, TypeVar

P = ParamSpec("P")
T = TypeVar("T")

Method: TypeAlias = Callable[Concatenate[Any, P], T]
AsyncMethod: TypeAlias = Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]

MYPY = False
if not MYPY:
    # Only pyright infers this narrower type for `async def`. Without it, pyright would not match
    # these methods against a user's Protocol.
    AsyncMethod: TypeAlias = "Callable[Concatenate[Any, P], CoroutineType[Any, Any, T]]"


def described_as(source: Callable[..., Any], method: Callable[..., Any], returns: str) -> Any:
    """Give `method` the name, docstring and parameters of `source`, and a return annotation."""
    update_wrapper(method, source)
    shown = signature(source)
    parameters = {"self": Parameter("self", Parameter.POSITIONAL_OR_KEYWORD), **shown.parameters}
    method.__annotations__ = source.__annotations__ | {"return": returns}
    # `mock` and FastAPI follow `__wrapped__` to decide whether to await a method, so it must not
    # point to the source function. `get_type_hints` follows it to find the globals for the
    # annotations.
    code = (_async_stub if iscoroutinefunction(method) else _stub).__code__
    stub = FunctionType(code, unwrap(source).__globals__, source.__name__)
    vars(stub)["__signature__"] = Signature([*parameters.values()], return_annotation=returns)
    vars(method)["__wrapped__"] = stub
    return method


def _stub() -> None: ...
async def _async_stub() -> None: ...


def value_type(builder: Callable[..., Any]) -> str:
    """Return the `T` in a builder's return annotation, `Call[T]` or `PreparedQuery[T]`."""
    returns: str = builder.__annotations__["return"]
    return returns.partition("[")[2].removesuffix("]")


def blocking(method: AsyncMethod[P, T]) -> Method[P, T]:
    """Derive a blocking method from an async one, for a backend that never suspends."""

    def run(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run_now(method(self, *args, **kwargs))

    derived: Method[P, T] = described_as(method, run, method.__annotations__["return"])
    return derived


def run_now(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends, without an event loop, and return its value."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        value: T = stop.value
        return value
    coroutine.close()
    raise AssertionError("the backend of a blocking inventory must not suspend")
