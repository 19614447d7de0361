"""Lazy exports: a package loads each of its public names on first use."""

from importlib import import_module
from typing import Any


def export_lazily(namespace: dict[str, Any], exports: dict[str, str]) -> None:
    """Set a package's `__all__`, `__getattr__` and `__dir__`.

    `exports` maps each module to its names, separated by whitespace. The package imports the same
    names under `if TYPE_CHECKING`. Call this function in the `else` branch, because type checkers
    accept any misspelled name if they see `__getattr__`.
    """
    package = namespace["__name__"]
    sources = {name: source for source, names in exports.items() for name in names.split()}

    def load(name: str) -> object:
        if name not in sources:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        try:
            if sources[name] == package:
                return import_module(f"{package}.{name}")
            namespace[name] = getattr(import_module(sources[name]), name)
        except AttributeError as error:  # `from package import name` would discard this error.
            raise ImportError(f"cannot load {package}.{name}: {error}") from error
        return namespace[name]

    namespace.update(
        __all__=sorted(name for name in sources if not name.startswith("_")),
        __getattr__=load,
        __dir__=lambda: sorted({*namespace, *sources}),
    )
