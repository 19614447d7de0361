"""Deprecated aliases of public names, which keep working but emit a `DeprecationWarning`."""

from __future__ import annotations

import sys
import warnings
from collections.abc import Mapping, Sequence
from importlib import import_module


def deprecated_aliases(
    module: str, names: Mapping[str, str] | None = None, *, moved_to: Sequence[str] = ()
) -> None:
    """Make old names available in a module. Each use warns, and names the replacement.

    Call this at the end of the module, with its `__name__`. `names` maps an old name to the dotted
    path of the new one. `moved_to` is for a whole module that has moved: it lists the modules that
    now have its names, the preferred one first.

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
            message = f"{module}.{name} is deprecated: use {aliases[name]}"
            warnings.warn(message, DeprecationWarning, stacklevel=2)
            source, _, new_name = aliases[name].rpartition(".")
            return getattr(import_module(source), new_name)
        if get_other is None:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        return get_other(name)

    namespace.update(__getattr__=get, __dir__=lambda: sorted({*list_others(), *aliases}))
    if moved:
        namespace["__all__"] = sorted(moved)  # for `from module import *`
