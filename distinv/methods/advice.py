"""An error for `ship("MUG", 1)` that shows the right call, where Python only counts arguments.

The methods are wrapped after their definition. A parameter for surplus arguments would appear in
editors, and type checkers would demand it of every subclass.
"""

from collections.abc import Callable
from functools import wraps
from inspect import iscoroutinefunction, isfunction
from typing import Any


def advise_on_lines(cls: type) -> None:
    """Wrap each method of a class that takes `lines` by position."""
    for name, method in list(vars(cls).items()):
        if not isfunction(method):
            continue
        # `inspect.signature` would slow down the import.
        positional = method.__code__.co_varnames[1 : method.__code__.co_argcount]
        if "lines" in positional and name != "adjust":  # That does take a SKU and a number.
            setattr(cls, name, _with_advice(method, positional))


def _with_advice(method: Callable[..., Any], positional: tuple[str, ...]) -> Callable[..., Any]:
    example = ", ".join(positional).replace("lines", '{"MUG": 1}')
    advice = (
        f"too many positional arguments; call {method.__name__}({example}), "
        "with any options as keywords"
    )
    most = len(positional) + 1

    def blocking(*arguments: Any, **options: Any) -> Any:
        if len(arguments) > most:
            raise TypeError(advice)
        return method(*arguments, **options)

    async def asynchronous(*arguments: Any, **options: Any) -> Any:
        if len(arguments) > most:
            raise TypeError(advice)
        return await method(*arguments, **options)

    return wraps(method)(asynchronous if iscoroutinefunction(method) else blocking)
