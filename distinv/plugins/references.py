"""Factories that the command line names as `FILE.py:NAME` or `MODULE:NAME`.

Loading a reference runs its code, so `load_choice` gets only the options of the local command line.
`Plugins` knows no references, so no client, log entry or argument of the library can name code.
"""

import os
import sys
from importlib import import_module
from importlib.util import find_spec, module_from_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType
from typing import Any
from zlib import crc32

from distinv._util.disk.paths import expand_home
from distinv._util.plugin_errors.startup_failures import blaming
from distinv.errors import PluginError

LOADED: dict[tuple[str, str], Any] = {}
"""The factories that this process's command line has named, by kind and reference."""


def load_choice(kind: str, choice: str | None) -> Any:
    """Return the factory that a reference names, and any other choice unchanged.

    This runs the named code, so pass it only an option of your own command line.

    Raises:
        PluginError: The file, the module or the factory is missing, or the import fails.
    """
    if choice is None or not (":" in choice or choice.endswith(".py")):
        return choice
    from distinv.plugins.manager import plugins_with  # Importing pluggy is slow.

    installed = plugins_with(()).names(kind)
    if choice.partition(":")[0] in installed:
        return choice
    if choice.endswith(".py"):
        raise PluginError(f"the {kind} {choice} must also name its class, as in {choice}:NAME")
    source, _, name = choice.rpartition(":")  # A Windows path has a colon too.
    is_file = source.endswith(".py")
    if not is_file and not _is_module(source):
        plugins_with(()).report_load_errors()
        raise PluginError(
            f"unknown {kind} {choice.partition(':')[0]!r}; choose one of: {', '.join(installed)}, "
            "or give FILE.py:NAME or an importable MODULE:NAME"
        )
    try:
        with blaming(kind, choice):
            module = _import_file(source) if is_file else import_module(source)
    except SystemExit:
        raise PluginError(
            f"cannot load the {kind}: {source} exits when it is imported; "
            'put its script under `if __name__ == "__main__":`'
        ) from None
    factory = getattr(module, name, None)
    if not callable(factory):
        raise PluginError(f"cannot load the {kind}: {source} has no class or function {name!r}")
    LOADED[kind, choice] = factory
    return factory


def loaded_choice(kind: str, choice: str) -> Any:
    """Return the factory that the command line has loaded for `choice`, or else `choice`."""
    return LOADED.get((kind, choice), choice)


def _is_module(source: str) -> bool:
    parts = source.split(".")
    if not all(part.isidentifier() for part in parts):
        return False
    _search_last(os.getcwd())
    return parts[0] in sys.modules or find_spec(parts[0]) is not None


def _import_file(source: str) -> ModuleType:
    path = Path(expand_home(source)).resolve()
    if not path.is_file():
        raise PluginError(f"cannot load the plugin: there is no file {path}")
    # The suffix keeps a file such as `random.py` from replacing another module.
    name = f"{path.stem}_{crc32(bytes(path)):08x}"
    if name not in sys.modules:
        _search_last(str(path.parent))
        spec = spec_from_file_location(name, path)
        assert spec is not None
        assert spec.loader is not None
        sys.modules[name] = module_from_spec(spec)
        spec.loader.exec_module(sys.modules[name])
    return sys.modules[name]


def _search_last(directory: str) -> None:
    if directory not in sys.path:
        sys.path.append(directory)
