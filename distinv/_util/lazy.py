"""Lazy exports: a package lists its public names once, as imports, and loads them on first use."""

from __future__ import annotations

import dis
import sys
from importlib import import_module


def export_lazily() -> None:
    """Make the calling package export its public names lazily.

    The public names are those that the package imports from distinv under `if TYPE_CHECKING`. This
    function sets the package's `__all__`, `__getattr__` and `__dir__`. Call it in the `else`
    branch, because type checkers accept any misspelled name if they see `__getattr__`.

    The imports are read from the caller's bytecode, as `modulefinder` does. Bytecode is present
    even in a frozen installation, which has no source or stub files.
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
