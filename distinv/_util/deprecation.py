"""Deprecated aliases of public names, which keep working but emit a `DeprecationWarning`."""

from __future__ import annotations

import sys
import warnings
from collections.abc import Callable, Mapping, Sequence
from functools import wraps
from importlib import import_module
from inspect import iscoroutinefunction, signature
from typing import Any, TypeVar

_Class = TypeVar("_Class", bound=type)


def _warn(old: str, new: str) -> None:
    """Emit a DeprecationWarning that points to the line where the deprecated name was used."""
    warnings.warn(f"{old} is deprecated: use {new}", DeprecationWarning, stacklevel=3)


def deprecated_aliases(
    module: str,
    names: Mapping[str, str] | None = None,
    *,
    moved_to: Sequence[str] = (),
    warn: bool = True,
) -> None:
    """Make old names available in a module. Using an old name emits a warning that gives the new
    name, unless `warn` is false.

    Call this at the end of the module, and pass the module's `__name__`. `names` maps each old name
    to its new name. A new name in another module is written as a dotted path.

    Do not use `moved_to`, which aliases every name of other modules and so grows with them. It
    remains because public modules export this function.

    Type checkers do not see the aliases, unless the module also imports them under `TYPE_CHECKING`.
    """
    namespace = vars(sys.modules[module])
    moved = {
        name: f"{source}.{name}"
        for source in reversed(moved_to)
        for name in dir(import_module(source))
        if not name.startswith("_")
    }
    aliases = {**moved, **(names or {})}
    # A package with lazy exports already defines these hooks.
    get_other, list_others = namespace.get("__getattr__"), namespace.get("__dir__", namespace.keys)

    def get(name: str) -> object:
        if name in aliases:
            if warn:
                _warn(f"{module}.{name}", aliases[name])
            source, _, new_name = aliases[name].rpartition(".")
            return getattr(import_module(source or module), new_name)
        if name == "__all__":  # `import *` falls back to the namespace, which lacks the aliases.
            return [each for each in (*namespace, *aliases) if not each.startswith("_")]
        if get_other is None:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        return get_other(name)

    namespace.update(__getattr__=get, __dir__=lambda: sorted({*list_others(), *aliases}))
    if moved or "__all__" in namespace:
        namespace["__all__"] = sorted({*namespace.get("__all__", ()), *aliases})


def renamed_members(**names: str) -> Callable[[_Class], _Class]:
    """Return a class decorator that keeps old member names working, given as `old="new"`.

    A member may be a method, a property, or a keyword-only field of an attrs class.
    """

    def decorate(cls: _Class) -> _Class:
        type.__setattr__(cls, "_renamed_members", names)  # For `compat.pickles`.
        for old, new in names.items():
            setattr(cls, old, _member_alias(cls, old, new))
        fields = {field.name for field in getattr(cls, "__attrs_attrs__", ())}
        if arguments := {old: new for old, new in names.items() if new in fields}:
            _accept_old_arguments(cls, arguments)
        return cls

    return decorate


def _member_alias(cls: type, old: str, new: str) -> object:
    member = getattr(cls, new)

    def get(self: object) -> Any:
        _warn(f"{cls.__name__}.{old}", new)
        return getattr(self, new)

    # A method stays a function, so that `mock.create_autospec` and `inspect` treat it as before.
    def call(self: object, /, *args: Any, **kwargs: Any) -> Any:
        _warn(f"{cls.__name__}.{old}", new)
        return getattr(self, new)(*args, **kwargs)

    async def call_async(self: object, /, *args: Any, **kwargs: Any) -> Any:
        _warn(f"{cls.__name__}.{old}", new)
        return await getattr(self, new)(*args, **kwargs)

    alias: object = property(get)
    if callable(member):
        alias = wraps(member)(call_async if iscoroutinefunction(member) else call)
    alias.__doc__ = f"Deprecated alias of `{new}`.\n\n:meta private:"
    return alias


def _accept_old_arguments(cls: Any, names: Mapping[str, str]) -> None:
    original = cls.__init__

    @wraps(original)
    def init(self: object, /, **kwargs: Any) -> None:
        for old, new in names.items():
            if old in kwargs:
                _warn(f"{cls.__name__}.{old}", new)
                # `attrs.evolve` also passes the current value under the new name, so the value
                # given under the old name must take precedence.
                kwargs[new] = kwargs.pop(old)
        original(self, **kwargs)

    shown = signature(original)
    aliases = [shown.parameters[new].replace(name=old) for old, new in names.items()]
    vars(init)["__signature__"] = shown.replace(parameters=[*shown.parameters.values(), *aliases])
    cls.__init__ = init
