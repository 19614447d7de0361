"""Lazy exports: a package lists its public names once, as imports, and loads them on first use."""

from __future__ import annotations

import dis
import sys
from importlib import import_module


def export_lazily() -> None:
    """Give the calling package the names that it imports from distinv under `TYPE_CHECKING`.

    Sets the package's `__all__`, `__getattr__` and `__dir__`. Call this in the `else` branch, so
    that type checkers do not see `__getattr__`: they would accept any misspelled name.

    The imports are read from the caller's bytecode, as `modulefinder` reads them. Unlike the source
    or a stub file, bytecode is also present in a frozen or source-less installation.
    """
    frame = sys._getframe(1)
    namespace, package = frame.f_globals, frame.f_globals["__name__"]
    sources: dict[str, str] = {}
    source = ""
    for instruction in dis.get_instructions(frame.f_code):
        if instruction.opname == "IMPORT_NAME":
            source = instruction.argval
        elif instruction.opname == "IMPORT_FROM" and source.startswith("distinv"):
            sources[instruction.argval] = source
    del sources[export_lazily.__name__]

    def load(name: str) -> object:
        if name not in sources:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        if sources[name] == package:
            return import_module(f"{package}.{name}")
        namespace[name] = getattr(import_module(sources[name]), name)
        return namespace[name]

    namespace.update(
        __all__=sorted(name for name in sources if not name.startswith("_")),
        __getattr__=load,
        __dir__=lambda: sorted({*namespace, *sources}),
    )
